/*
 * The limit on the keys of a cache (ADR 51).
 *
 * Problem: With small values, keys fill the memory long before the disk is full. Only the cleaner
 * can evict without putting other objects at risk (gc/evict_keys.h), and that takes a sync.
 *
 * Method: Keys may take a share of the memory that could hold them. The rest is for values, and
 * lets writers continue while the cleaner works. A write that finds the keys above the limit wakes
 * the cleaner. A little higher, or if the catalog has no memory for it, a write that adds a key
 * waits for the cleaner's next step and tries again. So does a reader or stream that does not fit.
 * Writers may refill half of what each step frees, so they only slow down while the keys are far
 * above their limit.
 *
 * Invariants: Nothing is evicted until a write or a grant has met the limit, so a cache keeps all
 * that it was opened with. No caller waits with a lock, or for more than one step that fails.
 */
#ifndef GB_ENGINE_KEY_LIMIT_H
#define GB_ENGINE_KEY_LIMIT_H

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

struct goblin;

/* An internal result: the write should call gb_key_limit_await without locks, and try again. */
#define GB_MUST_EVICT (-ETOOMANYREFS)

enum gb_key_limit_phase {
    GB_KEY_LIMIT_DORMANT,  /* nothing has met the limit since the open */
    GB_KEY_LIMIT_OVERFULL, /* likewise, and the open found the keys above it */
    GB_KEY_LIMIT_ACTIVE,
    GB_KEY_LIMIT_STALLED, /* the last step failed, so keys may take all memory */
};

struct gb_key_limit {
    /* Of gb_catalog_key_bytes; a relaxed hint. 0: the store does not evict for memory, or not
     * yet. */
    _Atomic uint64_t bytes;
    void (*take_step)(struct goblin *store); /* for a store without threads; set at open */
    pthread_mutex_t lock;                    /* a leaf; held to change the fields below */
    pthread_cond_t stepped;
    uint64_t steps;
    _Atomic enum gb_key_limit_phase phase;
    _Atomic uint64_t refill_bytes; /* what the last step lets the keys reach, whatever the limit */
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

/* Computes the limit from the budget. */
void gb_key_limit_update(struct goblin *store);

/* Returns the memory of the keys as a share of the limit. */
double gb_key_limit_fill(const struct goblin *store);

/* Checks a write of `bytes` of keys and headers, to which the catalog has given `result`. Returns
 * that, or GB_MUST_EVICT. */
int gb_key_limit_admit(struct goblin *store, int result, uint64_t bytes);

/* Returns whether `bytes` more stay within half of what the cleaner's last step has freed. */
bool gb_key_limit_may_refill(const struct goblin *store, uint64_t bytes);

/* Waits for the cleaner's next step, and returns whether that has made progress.
 * Blocks: on the drive. Hold no lock. Threads: any but the cleaner. */
bool gb_key_limit_await(struct goblin *store);

/* The cleaner calls these before and after a step. The first drops an optional ordered set for
 * which the limit has no space, and returns whether a step is needed. */
bool gb_key_limit_needs_step(struct goblin *store);
void gb_key_limit_end_step(struct goblin *store, bool made_progress, uint64_t removed_objects);

#endif
