/*
 * Evicts objects while a store is being opened, if their keys do not fit in its memory. That
 * applies to a cache, which may evict any object, and to a *volatile* store, which may evict those
 * with an expiry.
 *
 * Recovery rebuilds the index in RAM from the log on disk, and calls gb_oldest_evict whenever the
 * memory is full. Every write has a rising *sequence number*, so a low number means an old object.
 * Each call raises the *cutoff*, a limit on these numbers, and evicts the objects that the cutoff
 * *covers*: they are removed from the index, or not loaded at all.
 *
 * A running cache *reinserts* an object that has been read: it writes the object to the log again
 * instead of evicting it, up to four times for the most popular. The cutoff imitates that with a
 * separate limit for each number of earned reinsertions. For example, with the limits 900 for none
 * and 600 for one, the object with sequence number 700 stays only if it has earned a reinsertion.
 *
 * At the end of the open, the evictions are recorded on disk, so that the next open does not bring
 * the objects back. oldest.h has the reasons and the invariant.
 */
#include "engine/recovery/oldest.h"

#include "base/assert.h"
#include "base/parts.h"
#include "engine/core/memory/budget.h"
#include "engine/gc/dropped_keys.h"
#include "engine/recovery/renewals.h"

#define EVICTED_SHARE 8u /* each call evicts 1/8 of the loaded objects */

/* A cache may evict any object. A volatile store may evict only an object with an expiry, and only
 * if no later record may remove that expiry. */
static bool may_evict(const struct goblin *store, uint64_t sequence, int64_t expires_ms)
{
    return store->options.mode == GOBLIN_MODE_CACHE ||
           (expires_ms != 0 && !gb_renewals_may_persist(store, sequence));
}

/* Returns the number of reinsertions that the object's access count, `heat`, has earned. A *part*,
 * a hidden object with a piece of a large value (base/parts.h), gets the most. It must not be
 * evicted before the object that owns it, which may not be loaded yet. */
static unsigned count_reinsertions(struct goblin_slice key, uint8_t marks, uint32_t flags,
                                   uint8_t heat)
{
    return gb_parts_is_part(key, marks, flags) ? GB_REINSERTIONS_MAX : gb_heat_reinsertions(heat);
}

/* Describes an item, an object's entry in the index, for gb_cutoff_raise. The weight is 1 if the
 * object may be evicted and otherwise 0, so a sum of weights is a count of objects. */
static struct gb_cutoff_rank rank_of(const struct goblin *store, const struct gb_item *item)
{
    struct goblin_info info;
    gb_item_describe(item, &info);
    return (struct gb_cutoff_rank){
        .weight = may_evict(store, atomic_load(&item->sequence), info.expires_ms) ? 1 : 0,
        .reinsertions = count_reinsertions(gb_item_key_slice(item), info.marks, info.flags,
                                           atomic_load(&item->accesses)),
    };
}

bool gb_oldest_covers(const struct goblin *store, const struct gb_entry *entry)
{
    const struct gb_cutoff *cutoff = &store->budget.overflow.evicted;
    const struct gb_record *record = &entry->record;
    if (!gb_cutoff_covers(cutoff, record->sequence, 0)) {
        return false;
    }
    const struct goblin_slice key = {entry->key, record->key_len};
    return may_evict(store, record->sequence, record->expires_ms) &&
           gb_cutoff_covers(cutoff, record->sequence,
                            count_reinsertions(key, record->marks, record->flags, entry->heat));
}

static void evict_if_covered(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    struct goblin *store = arg;
    const struct gb_cutoff_rank rank = rank_of(store, item);
    if (rank.weight > 0 && gb_cutoff_covers(&store->budget.overflow.evicted,
                                            atomic_load(&item->sequence), rank.reinsertions)) {
        gb_evict_locked(store, locked, item, GOBLIN_EVICTION_RAM);
    }
}

static void cover_all(struct gb_cutoff *cutoff, uint64_t sequence)
{
    for (unsigned reinsertions = 0; reinsertions <= GB_REINSERTIONS_MAX; reinsertions++) {
        cutoff->sequences[reinsertions] = sequence;
    }
}

bool gb_oldest_evict(struct goblin *store)
{
    GB_DEV_ASSERT(!store->cleaner.running);
    struct gb_cutoff *cutoff = &store->budget.overflow.evicted;
    const uint64_t wanted = gb_catalog_count(store) / EVICTED_SHARE + 1;
    if (!gb_evict_serves_memory(store)) {
        return false;
    }
    const uint64_t candidates = gb_cutoff_raise(cutoff, store, rank_of, NULL, wanted);
    if (candidates == 0) {
        return false;
    }
    /* Few objects are left to evict, so cover all that are still to come. Otherwise each of the
     * remaining records might need a walk of the index of its own. */
    if (candidates < wanted && store->options.mode == GOBLIN_MODE_VOLATILE) {
        cover_all(cutoff, UINT64_MAX);
    }
    gb_catalog_warn_full(store);
    gb_catalog_walk(store, evict_if_covered, store);
    gb_catalog_compact(store);
    return true;
}

/* ---- recording the evictions ----------------------------------------------------------------- */

struct older_object_search {
    uint64_t sequence;
    bool exists;
};

static void note_if_older(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)locked;
    struct older_object_search *older = arg;
    if (atomic_load(&item->sequence) <= older->sequence) {
        older->exists = true;
    }
}

/* Raises the *eviction watermark* of each lane (an append stream of the log) to `sequence`. Later
 * opens drop all objects up to the watermark. So the older objects that have stayed are first
 * written again, which gives them new sequence numbers. A cache that cannot write them, as on a
 * failing drive, evicts them too. */
static void record_in_cache(struct goblin *store, uint64_t sequence)
{
    struct older_object_search older = {sequence, false};
    gb_catalog_walk(store, note_if_older, &older);
    if (older.exists) {
        (void)gb_dropped_keys_collect(store, sequence, GB_DROPPED_MOVE_ALL, NULL, NULL);
        cover_all(&store->budget.overflow.evicted, sequence);
        gb_catalog_walk(store, evict_if_covered, store);
    }
    for (unsigned lane = 0; lane < store->lane_count; lane++) {
        gb_pending_file_raise(store, lane, sequence);
    }
    gb_pending_file_sync_watermarks(store);
}

/* Makes the evictions permanent, and resets the cutoff. sequences[0], the limit for unread objects,
 * is the highest. A volatile store cannot use a watermark, which would also drop objects without an
 * expiry. It garbage-collects the log files that hold evicted records instead. */
static int record_evictions(struct goblin *store)
{
    const uint64_t sequence = store->budget.overflow.evicted.sequences[0];
    if (sequence == 0) {
        return 0;
    }
    const bool had_unindexed = atomic_exchange(&store->log_has_unindexed, true);
    int rc = 0;
    if (store->options.mode == GOBLIN_MODE_CACHE) {
        record_in_cache(store, sequence);
    } else {
        rc = gb_dropped_keys_collect(store, sequence, GB_DROPPED_MOVE_STALE, NULL, NULL);
        atomic_store(&store->log_has_unindexed, had_unindexed);
    }
    store->budget.overflow.evicted = (struct gb_cutoff){};
    return rc < 0 ? rc : 0;
}

/* Returns whether the keys leave enough memory for the I/O buffers, including those of the
 * *cleaner*, the background thread that evicts once the store is open. */
static bool leaves_buffers(const struct goblin *store)
{
    return gb_budget_barely_fits(store, GB_BUFFERS_OF_CLEANER_TOO, 0);
}

int gb_oldest_evict_for_reserves(struct goblin *store)
{
    if (!gb_evict_serves_memory(store)) {
        return 0;
    }
    /* If the keys exceed their memory limit, drop the expired objects before any live one. */
    if (gb_key_limit_fill(store) > 1) {
        gb_renewals_finish(store);
    }
    if (!leaves_buffers(store)) {
        gb_catalog_compact(store);
        while (!leaves_buffers(store)) {
            if (!gb_oldest_evict(store)) {
                break;
            }
        }
        (void)gb_residency_shrink(store, 0, UINT64_MAX);
    }
    int rc = record_evictions(store);
    gb_key_limit_start(store);
    return rc;
}
