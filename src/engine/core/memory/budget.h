/*
 * Divides a store's memory limit, its *budget*, among three uses while the store is open:
 * - Buffers and tables are *charged* to *accounts*, such as one for all reads.
 * - The *catalog* is the index of all keys. It cannot drop a key without losing the object.
 * - The *arena* gets the rest, in blocks. It holds cached values, and with the default index also
 *   the keys. It can shrink at any time by dropping values from RAM.
 *
 * So a new buffer normally displaces cached values, but it is refused if the keys would no longer
 * fit. In turn, keys may never take the *reserves*: the memory for the buffers without which a full
 * store could neither be read nor written. Values may use a reserve while it is not charged. For
 * example, with a budget of 100 MiB, 10 MiB charged and 5 MiB of unused reserves, the keys must fit
 * in the *remaining* 85 MiB, while keys and values together may take 90 MiB.
 *
 * The buffers belong to *readers* (the threads' handles for reads), *streams* (writes of a value in
 * pieces), *lanes* (the logs to which writers append), the *cleaner* (the thread that frees disk
 * space) and the *warmer* (the thread that loads values into RAM after an open). The top of
 * budget.c explains the rules in full.
 */
#ifndef GB_ENGINE_BUDGET_H
#define GB_ENGINE_BUDGET_H

#include "engine/core/store.h"

/* Sets the reserves, and starts to enforce the limit on keys. Call it after the recovery of a
 * writable store, before it has threads. `reserves.other` is in addition to what is charged. */
void gb_budget_reserve(struct goblin *store, struct gb_reserves reserves);

/* The uses of memory besides the catalog and the arena. */
enum gb_budget_account {
    GB_ACCOUNT_WRITE,
    GB_ACCOUNT_LANES, /* the lanes' buffers, which also count as GB_ACCOUNT_WRITE */
    GB_ACCOUNT_READ,
    GB_ACCOUNT_OTHER,
    GB_ACCOUNT_LOANS,   /* lent to the program; counts as OTHER, but uses none of its reserve */
    GB_ACCOUNT_SCANS,   /* scans of keys; counts as OTHER, but a cache evicts no key for it */
    GB_ACCOUNT_CLEANER, /* the cleaner's buffers, which also count as OTHER */
};

/* Shrinks the arena and charges `bytes` to `account`. Returns false if the account would exceed
 * max_bytes, or if keys need the memory. It never fails if max_bytes is UINT64_MAX, which is for
 * memory that has a reserve. Blocks: may wait for an RCU grace period, until no thread still reads
 * the freed blocks. */
bool gb_budget_take(struct goblin *store, enum gb_budget_account account, uint64_t bytes,
                    uint64_t max_bytes);

/* These only change the account. The arena's limit follows at the next gb_store_rebudget. */
void gb_budget_charge(struct goblin *store, enum gb_budget_account account, uint64_t bytes);
void gb_budget_refund(struct goblin *store, enum gb_budget_account account, uint64_t bytes);

/* Returns whether gb_budget_reserve has been called: the store is recovered and writable. */
static inline bool gb_budget_has_reserves(const struct goblin *store)
{
    return store->budget.reserved.read > 0;
}

/* Returns whether nothing has been put since the open. */
bool gb_budget_is_before_first_put(const struct goblin *store);

/* Returns the sum of the accounts, including the bytes that are being freed for them. */
uint64_t gb_budget_charged_bytes(const struct goblin *store);

/* Returns the memory for the catalog and the arena: the budget less accounts and reserves. */
uint64_t gb_budget_remaining_bytes(const struct goblin *store);

/* Returns the same plus `change`, and at least 0. */
static inline uint64_t gb_budget_remaining_after(const struct goblin *store, int64_t change)
{
    int64_t bytes = (int64_t)gb_budget_remaining_bytes(store) + change;
    return bytes > 0 ? (uint64_t)bytes : 0;
}

/* Returns the bytes beyond the reserves that are charged only for a short time: those of streams,
 * scans and the warmer. */
uint64_t gb_budget_passing_bytes(const struct goblin *store);

/* These return the memory that the lanes, or they and the cleaner, will take again when they have
 * work. */
uint64_t gb_budget_idle_lane_bytes(const struct goblin *store);
uint64_t gb_budget_idle_buffer_bytes(const struct goblin *store);

enum gb_buffers { GB_BUFFERS_OF_LANES, GB_BUFFERS_OF_CLEANER_TOO };

/* Returns whether the present keys leave memory for the given buffers and for `more` bytes. Unlike
 * the usual check, this leaves the keys no slack, the spare memory that keeps overwrites cheap. */
bool gb_budget_barely_fits(const struct goblin *store, enum gb_buffers buffers, int64_t more);

/* Returns the bytes that the arena may hold now. Unlike its limit in blocks, this includes reserves
 * that are not in use. Negative if the accounts and the catalog alone exceed the budget. */
int64_t gb_budget_arena_bytes(const struct goblin *store);

/* Returns whether the keys leave so little of the arena that the lanes cannot each have their own
 * blocks to fill. Values then no longer use the reserves. */
static inline bool gb_budget_is_tight(const struct goblin *store)
{
    return atomic_load_explicit(&store->budget.tight, memory_order_relaxed);
}

/* Returns whether a backup is being restored. Its keys may then take the memory reserved for the
 * cleaner, for overwrites and for a large reader, because the store that it came from may have
 * reserved less. */
static inline bool gb_budget_is_restoring(const struct goblin *store)
{
    return atomic_load_explicit(&store->budget.restoring, memory_order_relaxed);
}

/* Returns whether the warmer must exit: the store is closing, or needs its memory. */
static inline bool gb_budget_warming_is_over(const struct goblin *store)
{
    return atomic_load(&store->stopping) || atomic_load(&store->budget.warmer_must_stop);
}

/* Ends the warming, to get the warmer's memory back. Returns false if an earlier call has ended it.
 * Blocks: until the warmer's reads have completed. Threads: any but the warmer. */
bool gb_budget_stop_warmer(struct goblin *store);

/* Returns whether new data must leave disk space and memory for changes that add no data, such as
 * giving a key an expiry (ADR 16). A cache evicts instead. */
static inline bool gb_budget_has_shrink_reserve(const struct goblin *store)
{
    return store->options.shrink_reserve && store->options.mode != GOBLIN_MODE_CACHE;
}

#endif
