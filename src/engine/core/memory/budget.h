/*
 * The memory budget: how it is divided among the accounts (budget_state.h), the keys and the arena.
 * The top of budget.c explains the rules.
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
    GB_ACCOUNT_LANES, /* the lanes' write blocks, which also count as GB_ACCOUNT_WRITE */
    GB_ACCOUNT_READ,
    GB_ACCOUNT_OTHER,
    GB_ACCOUNT_LOANS, /* these also count as GB_ACCOUNT_OTHER, but use none of its reserve */
    GB_ACCOUNT_SCANS, /* these also count as GB_ACCOUNT_OTHER, but a cache evicts no key for them */
};

/* Shrinks the arena and charges `bytes` to `account`. Fails if that would pass max_bytes or take
 * memory that keys need, but never if max_bytes is UINT64_MAX: such memory has a reserve.
 * Blocks: may wait for an RCU grace period. */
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

/* Returns the charges beyond the reserves that will end soon: of streams, scans and the warmer. */
uint64_t gb_budget_passing_bytes(const struct goblin *store);

/* Returns the memory that the lanes and the cleaner will take again when they have work. */
uint64_t gb_budget_idle_buffer_bytes(const struct goblin *store);

enum gb_buffers { GB_BUFFERS_OF_LANES, GB_BUFFERS_OF_CLEANER_TOO };

/* Returns whether the present keys leave memory for those buffers and for `more` bytes. They may
 * then have no slack. */
bool gb_budget_barely_fits(const struct goblin *store, enum gb_buffers buffers, int64_t more);

/* Returns the bytes that the arena may hold now. Unlike its limit in blocks, this includes reserves
 * that are not in use. Negative if the accounts and the catalog alone exceed the budget. */
int64_t gb_budget_arena_bytes(const struct goblin *store);

/* Returns whether the arena has too little memory besides keys for the lanes' open blocks. */
static inline bool gb_budget_is_tight(const struct goblin *store)
{
    return atomic_load_explicit(&store->budget.tight, memory_order_relaxed);
}

/* Returns whether a backup is being restored. Its keys may then take the memory reserved for
 * the cleaner, for overwrites and for a large reader, because the source may have reserved less. */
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

/* Returns whether new data must leave space and memory for changes that add none (ADR 16). */
static inline bool gb_budget_has_shrink_reserve(const struct goblin *store)
{
    return store->options.shrink_reserve && store->options.mode != GOBLIN_MODE_CACHE;
}

#endif
