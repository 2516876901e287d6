/*
 * Limits the memory that the keys of a cache may take, and makes writers wait for evictions when
 * the keys exceed it (ADR 51). A volatile store, which evicts only objects with an expiry, uses it
 * too.
 *
 * Problem: Every key is in RAM, so with small values the keys fill the memory long before the disk
 * is full. A writer cannot simply drop some, because their records stay in the log, where recovery
 * would find them again. Only the *cleaner*, the background thread that frees disk space, can evict
 * without putting other objects at risk (gc/evict_keys.h), and that takes a sync. It evicts many
 * objects at a time, in one *step*.
 *
 * Method: Keys may take a share of the memory that could hold them. The rest is for values, and
 * lets writers continue while the cleaner works.
 * - A write that finds the keys above the limit wakes the cleaner, and continues.
 * - If the keys are a little higher still, or the index has no memory left, a write that adds a key
 *   waits for the cleaner's next step and tries again. So does a request for the buffers of a
 *   reader or of a streamed write that do not fit.
 * - After each step, writers may *refill* half of the memory that it freed, even above the limit.
 *   So while the keys are far above their limit, writers slow down but do not stop.
 *
 * For example, with a limit of 160 MiB writers wait from 170 MiB. If a step reduces the keys from
 * 200 to 190 MiB, they may write again up to 195 MiB.
 *
 * Invariants: Nothing is evicted until a write or a request for buffers has met the limit, so a
 * cache keeps all objects that it was opened with. No caller waits while it holds a lock, or for
 * more than one step that fails.
 */
#ifndef GB_ENGINE_KEY_LIMIT_H
#define GB_ENGINE_KEY_LIMIT_H

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

struct goblin;

/* An internal result: the write should call gb_key_limit_await without locks, and try again. */
#define GB_MUST_EVICT (-ETOOMANYREFS)

enum gb_key_limit_phase {
    GB_KEY_LIMIT_DORMANT,  /* nothing has met the limit since the open */
    GB_KEY_LIMIT_OVERFULL, /* likewise, and the open found the keys above it */
    GB_KEY_LIMIT_ACTIVE,   /* the cleaner evicts whenever the keys exceed the limit */
    GB_KEY_LIMIT_STALLED,  /* the last step failed, so keys may take all memory */
};

struct gb_key_limit {
    /* The limit on gb_catalog_key_bytes. It is a hint, read in relaxed order. 0: the store does not
     * evict for lack of memory, or not yet. */
    _Atomic uint64_t bytes;
    void (*take_step)(struct goblin *store); /* used if no cleaner runs; set at open */
    pthread_mutex_t lock;   /* held to change the fields below; last in the lock order */
    pthread_cond_t stepped; /* signalled at the end of each step */
    uint64_t steps;         /* finished so far */
    _Atomic enum gb_key_limit_phase phase;
    _Atomic uint64_t refill_bytes; /* the last step lets keys reach this size, even above `bytes` */
    _Atomic uint32_t waiting;      /* callers that wait for the next step */
};

void gb_key_limit_init(struct gb_key_limit *limit);
void gb_key_limit_fini(struct gb_key_limit *limit);

static inline bool gb_key_limit_applies(const struct gb_key_limit *limit)
{
    return atomic_load_explicit(&limit->bytes, memory_order_relaxed) > 0;
}

static inline bool gb_key_limit_is_active(const struct gb_key_limit *limit)
{
    return atomic_load(&limit->phase) == GB_KEY_LIMIT_ACTIVE;
}

static inline bool gb_key_limit_is_overfull(const struct gb_key_limit *limit)
{
    return atomic_load(&limit->phase) == GB_KEY_LIMIT_OVERFULL;
}

/* Sets the first phase. Call it at the end of a cache's open. */
void gb_key_limit_start(struct goblin *store);

/* Computes the limit again from the present state of the memory budget. */
void gb_key_limit_update(struct goblin *store);

/* Returns the memory of the keys as a share of the limit. */
double gb_key_limit_fill(const struct goblin *store);

/* Checks a write that adds `bytes` of keys and their headers. `result` is the outcome of the
 * index's own check for memory, such as -ENOMEM. Returns `result`, or GB_MUST_EVICT. */
int gb_key_limit_admit(struct goblin *store, int result, uint64_t bytes);

/* Returns whether `bytes` of further keys stay within half of the memory that the cleaner's last
 * step has freed. */
bool gb_key_limit_may_refill(const struct goblin *store, uint64_t bytes);

/* Waits for the cleaner's next step, and returns whether that has made progress.
 * Blocks: on the drive. Hold no lock. Threads: any but the cleaner. */
bool gb_key_limit_await(struct goblin *store);

/* Returns whether the cleaner should take a step. It first drops the sorted copy of the keys that
 * speeds up scans (catalog/ordered.h), if that copy is optional and does not fit within the
 * limit. */
bool gb_key_limit_needs_step(struct goblin *store);
/* Records the outcome of the cleaner's step, and wakes the callers that wait for it. */
void gb_key_limit_end_step(struct goblin *store, bool made_progress, uint64_t removed_objects);

#endif
