/*
 * Computes how much memory the keys of a cache may take, and holds writers back when the keys
 * exceed that limit. Every key is in RAM, so with small values the memory is full long before the
 * disk is. The limit is a share of the memory that could hold keys; the rest is for values.
 *
 * Writers do not evict. They wake the *cleaner*, a background thread that evicts many objects in
 * one *step*, and if the keys are more than 1/16 above the limit they wait for its next step. After
 * each step, writers may *refill* half of the memory that it freed, even above the limit. For
 * example, with a limit of 160 MiB writers wait from 170 MiB. If a step reduces the keys from 200
 * to 190 MiB, they may write again up to 195 MiB.
 *
 * The limit is *dormant* after an open, and nothing is evicted until a write or a request for
 * buffers meets it. It is then *active*, or *stalled* after a step that made no progress; writers
 * then no longer wait at the limit. key_limit.h has the full method.
 */
#include "engine/core/memory/key_limit.h"

#include "base/assert.h"
#include "engine/core/memory/budget.h"
#include "engine/util/memory_shares.h"

void gb_key_limit_init(struct gb_key_limit *limit)
{
    (void)pthread_mutex_init(&limit->lock, NULL);
    (void)pthread_cond_init(&limit->stepped, NULL);
}

void gb_key_limit_fini(struct gb_key_limit *limit)
{
    (void)pthread_cond_destroy(&limit->stepped);
    (void)pthread_mutex_destroy(&limit->lock);
}

/* Returns the limit in bytes. Short-lived buffers, such as those of scans, should displace values
 * from RAM and not cause evictions, so their memory still counts as available to keys. That holds
 * only up to a share, because freeing the memory of values needs some spare memory itself. */
static uint64_t compute_limit(const struct goblin *store)
{
    uint64_t capacity = gb_catalog_key_capacity(store);
    capacity +=
        gb_min(gb_budget_passing_bytes(store), gb_memory_share(GB_MEMORY_CACHE_PASSING, capacity));
    /* A store in volatile mode evicts only keys with an expiry. The others keep their memory, and
     * the cache's share applies only to the rest. */
    uint64_t unevictable_bytes = 0;
    if (store->options.mode == GOBLIN_MODE_VOLATILE) {
        unevictable_bytes = gb_min(capacity, (uint64_t)((double)gb_catalog_key_bytes(store) *
                                                        gb_evict_lasting_share(store)));
    }
    return gb_max(unevictable_bytes +
                      gb_memory_share(GB_MEMORY_CACHE_KEYS, capacity - unevictable_bytes),
                  store->arena.block_bytes);
}

/* While a backup is restored, keys may fill all memory, because they may have done so in the store
 * that it came from. */
void gb_key_limit_update(struct goblin *store)
{
    uint64_t bytes = 0;
    if (gb_evict_serves_memory(store) && gb_budget_has_reserves(store)) {
        bytes = gb_budget_is_restoring(store) ? store->budget.total : compute_limit(store);
    }
    atomic_store_explicit(&store->evictions.key_limit.bytes, bytes, memory_order_relaxed);
}

double gb_key_limit_fill(const struct goblin *store)
{
    return (double)gb_catalog_key_bytes(store) / (double)compute_limit(store);
}

void gb_key_limit_start(struct goblin *store)
{
    bool is_overfull = gb_key_limit_fill(store) > 1;
    atomic_store(&store->evictions.key_limit.phase,
                 is_overfull ? GB_KEY_LIMIT_OVERFULL : GB_KEY_LIMIT_DORMANT);
}

static bool is_dormant(const struct gb_key_limit *limit)
{
    return atomic_load(&limit->phase) < GB_KEY_LIMIT_ACTIVE;
}

static void activate(struct gb_key_limit *limit)
{
    (void)pthread_mutex_lock(&limit->lock);
    if (is_dormant(limit)) {
        atomic_store(&limit->phase, GB_KEY_LIMIT_ACTIVE);
    }
    (void)pthread_mutex_unlock(&limit->lock);
}

/* Returns whether evictions should pause because the daily limit on the drive's writes is nearly
 * used up. A step could then not write the popular objects to the log again, and would lose them.
 * At such a time new values are not written to disk, and so their keys do not count against the
 * limit. Steps resume at half of `kept_for_moves`, the bytes that must be left before puts may
 * write again. */
static bool is_paused(const struct goblin *store)
{
    const struct gb_admission *admission = &store->admission;
    return admission->day_bytes != 0 && store->options.durability <= GOBLIN_DURABILITY_NONE &&
           atomic_load(&admission->left) < atomic_load(&admission->kept_for_moves) / 2;
}

/* Checks a write that adds `bytes` of keys. `result` is the outcome of the index's own check for
 * memory. Returns `result`, or GB_MUST_EVICT if the writer should wait for a step and try again. */
int gb_key_limit_admit(struct goblin *store, int result, uint64_t bytes)
{
    struct gb_key_limit *limit = &store->evictions.key_limit;
    uint64_t max_bytes = atomic_load_explicit(&limit->bytes, memory_order_relaxed);
    if (result == -ENOMEM && !gb_evict_is_enabled(store) && gb_evict_count_candidates(store) == 0) {
        return result;
    }
    if (result == -ENOMEM) {
        /* A batch that may never fit must not empty the cache. */
        return bytes < compute_limit(store) / 2 ? GB_MUST_EVICT : result;
    }
    uint64_t key_bytes = gb_catalog_key_bytes(store);
    if (key_bytes <= max_bytes || atomic_load(&limit->phase) == GB_KEY_LIMIT_STALLED ||
        is_paused(store)) {
        return result;
    }
    if (is_dormant(limit)) {
        activate(limit);
    }
    gb_store_wake(store, GB_CLEANER);
    max_bytes += gb_memory_share(GB_MEMORY_CACHE_AHEAD, max_bytes);
    max_bytes = gb_max(max_bytes, atomic_load(&limit->refill_bytes));
    return key_bytes > max_bytes ? GB_MUST_EVICT : result;
}

bool gb_key_limit_may_refill(const struct goblin *store, uint64_t bytes)
{
    const struct gb_key_limit *limit = &store->evictions.key_limit;
    return gb_key_limit_is_active(limit) &&
           gb_catalog_key_bytes(store) + bytes <= atomic_load(&limit->refill_bytes);
}

/* Waits for the next step, or takes one itself if no cleaner runs. Returns whether the step has
 * made progress. */
bool gb_key_limit_await(struct goblin *store)
{
    struct gb_key_limit *limit = &store->evictions.key_limit;
    GB_DEV_ASSERT(!store->cleaner.running || !pthread_equal(pthread_self(), store->cleaner.thread));
    gb_counters_add_shared(&store->counters, GB_COUNT_puts_delayed, 1);
    (void)pthread_mutex_lock(&limit->lock);
    uint64_t steps = limit->steps;
    atomic_fetch_add(&limit->waiting, 1);
    (void)pthread_mutex_unlock(&limit->lock);
    bool has_cleaner = store->cleaner.running;
    if (has_cleaner) {
        gb_store_wake(store, GB_CLEANER);
    } else {
        limit->take_step(store);
    }
    (void)pthread_mutex_lock(&limit->lock);
    while (has_cleaner && limit->steps == steps) {
        (void)pthread_cond_wait(&limit->stepped, &limit->lock);
    }
    GB_ASSERT(limit->steps != steps);
    bool made_progress = atomic_load(&limit->phase) == GB_KEY_LIMIT_ACTIVE;
    (void)pthread_mutex_unlock(&limit->lock);
    return made_progress;
}

/* Returns whether the cleaner should take a step. Before objects are evicted, this drops the
 * optional sorted copy of the keys (`ordered`) if that does not fit within the limit. */
bool gb_key_limit_needs_step(struct goblin *store)
{
    struct gb_key_limit *limit = &store->evictions.key_limit;
    gb_key_limit_update(store);
    uint64_t max_bytes = atomic_load_explicit(&limit->bytes, memory_order_relaxed);
    if (max_bytes == 0) {
        return false;
    }
    uint64_t key_bytes = gb_catalog_key_bytes(store);
    if (store->options.ordered != GOBLIN_ORDERED_ALWAYS &&
        key_bytes + gb_ordered_bytes(&store->ordered) > max_bytes) {
        gb_ordered_abandon(store);
    }
    return atomic_load(&limit->waiting) > 0 ||
           (key_bytes > max_bytes && !is_dormant(limit) && !is_paused(store));
}

void gb_key_limit_end_step(struct goblin *store, bool made_progress, uint64_t removed_objects)
{
    struct gb_key_limit *limit = &store->evictions.key_limit;
    uint64_t key_bytes = gb_catalog_key_bytes(store);
    uint64_t freed_bytes = key_bytes / gb_max(1, gb_catalog_count(store)) * removed_objects;
    (void)pthread_mutex_lock(&limit->lock);
    limit->steps++;
    atomic_store(&limit->refill_bytes, key_bytes + freed_bytes / 2);
    atomic_store(&limit->phase, made_progress ? GB_KEY_LIMIT_ACTIVE : GB_KEY_LIMIT_STALLED);
    atomic_store(&limit->waiting, 0);
    (void)pthread_cond_broadcast(&limit->stepped);
    (void)pthread_mutex_unlock(&limit->lock);
}
