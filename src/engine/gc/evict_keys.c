/*
 * Evicts objects from a cache whose keys take too much memory. The policy is the same as for lack
 * of disk space (reinsertion.c): the oldest objects go, except that popular ones are *reinserted*,
 * that is, moved to the newest end of the log. The cleaner, the background thread that collects
 * garbage, does this work.
 *
 * Problem: The log is divided by key hash into lanes, and each lane is a series of segment files.
 * Eviction for disk space empties a whole segment. But one segment can hold more keys than the
 * whole memory, so evicting it could empty the cache. Sealing (closing) segments early instead
 * would waste the disk, and a value that is streamed in slowly can keep a segment open for any
 * time.
 *
 * Method: Every record has a rising sequence number. Each lane has a *watermark* (drop.c), a
 * sequence number up to which recovery drops the lane's objects as evicted. The watermark can be
 * set to any record, not only to the end of a segment. So each lane also has an *end*, the position
 * up to which it has been evicted, which moves through its segments, open or sealed. A *step* takes
 * the lane with the oldest end, and walks a *stretch* of the records that follow that end. It moves
 * the objects that are reinserted, and lists the other live objects as its *victims*. After a sync,
 * it raises the watermark over the victims and removes them from the index. A segment is freed once
 * the end has left it without live records.
 *
 * For example, a step passes the records 101 (popular), 102 (since overwritten) and 103 (never
 * read). It appends 101 again, syncs the lane, raises the watermark to 103, and removes 103 from
 * the index. Without the sync, a crash could lose the new copies while the watermark hides the old.
 *
 * Invariants: No live PUT record that can be read is before its lane's end, so a kill of the
 * process drops no object but the one that is being evicted. The work of a step does not grow with
 * the store.
 */
#include "engine/gc/evict_keys.h"

#include <stdlib.h>

#include "base/assert.h"
#include "engine/gc/drop.h"
#include "engine/gc/evict_volatile.h"
#include "engine/gc/expire.h"
#include "engine/gc/health_probe.h"
#include "engine/gc/reclaim.h"
#include "engine/gc/reinsertion.h"
#include "engine/gc/stretch.h"
#include "engine/log/batches.h"
#include "engine/log/footers.h"
#include "engine/log/lane_internal.h"

/* A step passes an eighth of one lane's keys or less, so that all lanes evict at a similar age. */
#define STEPS_PER_LANE   8u
#define STEPS_MIN        32u
/* A step also ends at any of these limits, because writers may be waiting for it. */
#define STEP_KEY_BYTES   (256 * GB_KIB)
#define STEP_MOVED_BYTES (4 * GB_MIB)
#define STEP_RECORDS     65536u

/* What a step does with the object of a record. A dead record needs nothing. */
enum key_eviction_fate { FATE_DEAD, FATE_REINSERTED, FATE_EVICTED };

struct key_eviction_step {
    struct goblin *store;
    enum gb_counter reason; /* the counter for its evictions */
    struct gb_mover mover;  /* copies records out of the segment (relocate.h) */
    struct gb_reinsertion_limits limits;
    struct gb_stretch_walk walk; /* the step shortens its stretch if it ends early */
    uint64_t max_live;
    uint64_t sequence; /* of the last record of the stretch */
    /* The encoded entries of the objects to evict, in log order; at most STEP_KEY_BYTES. */
    unsigned char *victims;
    size_t victims_len;
    /* Counts of the walk. */
    uint64_t records;
    uint64_t live;
    uint64_t moved;
};

/* ---- choosing the stretch ------------------------------------------------------------------- */

struct key_eviction_search {
    const struct gb_lane_end *ends;
    struct gb_segment *first[GB_LANES_MAX]; /* per lane; see note_if_first */
};

/* Finds for each lane the oldest segment that has live records and that the end has not left. A
 * segment's *generation* is the sequence number at which it was opened. */
static bool note_if_first(void *arg, struct gb_segment *segment)
{
    struct key_eviction_search *search = arg;
    if (!gb_segment_is_log(segment) || atomic_load(&segment->live_bytes) == 0) {
        return false;
    }
    const struct gb_lane_end *end = &search->ends[segment->lane];
    struct gb_segment **first = &search->first[segment->lane];
    if (segment->generation >= end->generation &&
        (*first == NULL || segment->generation < (*first)->generation)) {
        *first = segment;
    }
    return false;
}

/* Returns the segment at the oldest end, or NULL. Skips the lanes in the mask `tried`, and those
 * that must pause after an error or wait until the records of a failing segment are rescued. */
static struct gb_segment *choose_segment(struct goblin *store, uint32_t tried)
{
    struct key_eviction_search search = {.ends = store->cleaning.ends};
    (void)gb_segments_visit(&store->segments, 0, note_if_first, &search);
    struct gb_segment *best = NULL;
    uint64_t oldest = UINT64_MAX;
    for (unsigned i = 0; i < store->lane_count; i++) {
        struct gb_segment *segment = search.first[i];
        if (segment != NULL && (tried >> i & 1) == 0 && !atomic_load(&segment->health.failing) &&
            gb_backoff_is_due(&search.ends[i].backoff, gb_device_now_ms(store)) &&
            gb_max(search.ends[i].sequence, segment->generation) < oldest) {
            oldest = gb_max(search.ends[i].sequence, segment->generation);
            best = segment;
        }
    }
    return best;
}

/* ---- the walk ------------------------------------------------------------------------------- */

/* Decides what happens to the object of a PUT record. The record is live if the index still has its
 * sequence number. A piece of a large value is kept as long as the value's main object, its
 * *owner*. */
static enum key_eviction_fate find_fate(struct key_eviction_step *step,
                                        const struct gb_entry *entry)
{
    const unsigned reinsertions_of_owner = gb_reinsertion_count_of_owner(
        &step->mover, (struct goblin_slice){entry->key, entry->record.key_len});
    struct gb_lookup lookup;
    const struct gb_item *item =
        gb_catalog_lock(step->store, entry->key, entry->record.key_len, &lookup);
    bool live = item != NULL && atomic_load(&item->sequence) == entry->record.sequence;
    bool reinserted =
        live && gb_reinsertion_keeps(&step->limits, &step->mover, item, reinsertions_of_owner) &&
        !gb_store_expired(step->store, gb_item_expiry(item));
    gb_catalog_unlock(&lookup);
    if (!live) {
        return FATE_DEAD;
    }
    return reinserted ? FATE_REINSERTED : FATE_EVICTED;
}

static void list_victim(struct key_eviction_step *step, const struct gb_entry *entry)
{
    GB_ASSERT(step->victims_len + GB_ENTRY_MAX <= STEP_KEY_BYTES);
    step->victims_len += gb_entry_encode(entry, step->victims + step->victims_len);
}

/* Reinserts one object. If it cannot be moved, it becomes a victim. Returns 0 to continue, or an
 * error that ends the step without any eviction, as when the drive has an outage. */
static int move_object(struct key_eviction_step *step, const struct gb_entry *entry)
{
    struct gb_mover *mover = &step->mover;
    bool is_member = gb_batches_needs_member(step->store, &entry->record);
    mover->member = is_member ? entry->record : (struct gb_record){.sequence = 0};
    mover->sequence = entry->record.sequence;
    /* The move of a long value may write only a new PUT record, and leave the payload where it is.
     * That payload must be synced before the footer of a segment declares the record durable, like
     * the payload of a streamed value. */
    if (gb_mover_leaves_payload(mover, GB_FORM_DIRECT, entry->record.size)) {
        atomic_store(&mover->segment->stream_dirty, true);
    }
    int rc = gb_relocate_object(mover, (struct goblin_slice){entry->key, entry->record.key_len});
    if (rc == 0) {
        step->moved++;
    } else {
        list_victim(step, entry);
    }
    if (mover->read_error < 0) {
        if (mover->payloads.bad_block) {
            return gb_health_probe_reads(step->store, mover->segment->drive);
        }
        return rc;
    }
    if (rc == -ENOSPC || rc == -ENOMEM) {
        gb_reinsertion_exhaust(&step->limits);
        return 0;
    }
    return rc == GOBLIN_ECORRUPT || rc == GOBLIN_ETOOBIG ? 0 : rc;
}

/* Handles one record of the step. Returns 0 to continue, 1 to end the step, or an error. */
static int reinsert_or_list_record(void *arg, const struct gb_entry *entry)
{
    struct key_eviction_step *step = arg;
    bool is_over = step->live >= step->max_live;
    if (!is_over) {
        step->records++;
        is_over = step->records > STEP_RECORDS ||
                  step->mover.cost_bytes >= step->limits.victim_bytes ||
                  step->victims_len + GB_ENTRY_MAX > STEP_KEY_BYTES;
    }
    if (is_over) {
        step->walk.stretch.to = entry->place;
        return 1;
    }
    step->sequence = gb_max(step->sequence, entry->record.sequence);
    enum key_eviction_fate fate =
        entry->record.type == GB_RECORD_PUT ? find_fate(step, entry) : FATE_DEAD;
    if (fate != FATE_DEAD) {
        step->live++;
    }
    if (fate == FATE_EVICTED) {
        list_victim(step, entry);
    }
    if (fate == FATE_REINSERTED) {
        return move_object(step, entry);
    }
    return 0;
}

/* Raises the watermark over the listed victims, and removes them from the index, in small groups
 * whose index entries are prefetched. */
static void evict_victims(struct key_eviction_step *step)
{
    struct gb_entry group[GB_INDEX_PREFETCH_MAX];
    for (size_t at = 0; at < step->victims_len;) {
        size_t count = 0;
        for (; count < GB_INDEX_PREFETCH_MAX && at < step->victims_len; count++) {
            int len = gb_entry_decode(&group[count], step->victims + at, step->victims_len - at);
            GB_ASSERT(len > 0);
            at += (size_t)len;
        }
        gb_catalog_prefetch_entries(step->store, group, count);
        gb_drop_below_watermark(&step->mover, group, count, step->reason);
    }
}

int gb_evict_keys_sync_replacements(struct goblin *store, struct gb_lane *lane)
{
    int rc = gb_segments_sync_streams(&store->segments);
    if (rc >= 0) {
        rc = gb_lane_synced(lane, gb_lane_serial(lane));
    }
    if (rc < 0) {
        return rc;
    }
    return gb_batches_make_durable(store, GOBLIN_DURABILITY_SYNCED);
}

/* Walks the step's stretch, and then evicts its victims. Returns 0 or an error. */
static int reinsert_and_evict(struct key_eviction_step *step)
{
    struct goblin *store = step->store;
    struct gb_mover *mover = &step->mover;
    mover->purpose = GB_MOVE_PAST_WATERMARK;
    /* The moves free no segment, so they must leave most of one to garbage collection. */
    step->limits =
        gb_reinsertion_begin(mover, gb_min(STEP_MOVED_BYTES, store->segments.segment_bytes / 4));
    int rc = gb_stretch_visit(&step->walk, store, reinsert_or_list_record, step);
    /* Each key frees as much memory as any other, whatever the size of its value. So every live
     * object of the step counts with the average size of the moved ones. */
    gb_reinsertion_end(&step->limits, mover,
                       step->moved > 0 ? mover->cost_bytes / step->moved * step->live
                                       : step->limits.victim_bytes);
    GB_ASSERT(step->moved <= step->live);
    if (rc == 0 && step->moved < step->live) {
        if (step->reason == GB_COUNT_left_ram) {
            gb_catalog_warn_full(store);
        }
        atomic_store(&store->log_has_unindexed, true);
        rc = gb_evict_keys_sync_replacements(store, &store->lanes[mover->segment->lane]);
        if (rc >= 0) {
            evict_victims(step);
        }
    }
    return rc;
}

/* ---- steps ---------------------------------------------------------------------------------- */

/* Returns how many live objects one step may move or evict: a small share of all evictable objects,
 * and only as many as take about STEP_KEY_BYTES of memory. */
static uint64_t objects_per_step(const struct goblin *store)
{
    uint64_t steps = gb_max(STEPS_MIN, (uint64_t)STEPS_PER_LANE * store->lane_count);
    uint64_t by_bytes =
        gb_catalog_count(store) / gb_max(1, gb_catalog_key_bytes(store) / STEP_KEY_BYTES);
    return gb_min(gb_evict_count_candidates(store) / steps, by_bytes) + 1;
}

int gb_evict_keys_advance_end(struct goblin *store, struct gb_segment *segment,
                              enum gb_counter reason)
{
    struct gb_lane_end *end = &store->cleaning.ends[segment->lane];
    struct key_eviction_step step = {.store = store,
                                     .reason = reason,
                                     .mover = {.store = store, .segment = segment},
                                     .max_live = objects_per_step(store),
                                     .sequence = end->sequence};
    int rc = gb_stretch_begin(&step.walk, store, segment,
                              end->generation == segment->generation ? end->offset : 0);
    uint64_t last = step.walk.stretch.to;
    /* The step does without the cleaner's buffers, whose memory an overfull cache may lack. */
    unsigned char buffer[GB_PACKED_MAX];
    step.mover.buffer = buffer;
    if (rc >= 0) {
        rc = gb_segment_reader_open_narrow(&step.mover.payloads, &store->segments, segment);
    }
    if (rc < 0) {
        return rc;
    }
    step.victims = malloc(STEP_KEY_BYTES);
    rc = step.victims != NULL ? reinsert_and_evict(&step) : -ENOMEM;
    free(step.victims);
    gb_segment_reader_close(&step.mover.payloads);
    if (rc < 0) {
        return rc;
    }
    bool leaves_segment = step.walk.is_final && step.walk.stretch.to == last;
    *end = (struct gb_lane_end){.generation =
                                    leaves_segment ? segment->generation + 1 : segment->generation,
                                .offset = leaves_segment ? 0 : step.walk.stretch.to,
                                .sequence = step.sequence};
    return leaves_segment || step.records > 0;
}

/* Takes one step, and tries other lanes if a lane fails or has no records left. Returns whether the
 * end of some lane has moved. */
static bool take_step(struct goblin *store)
{
    if (store->options.mode == GOBLIN_MODE_VOLATILE) {
        return gb_evict_volatile_for_memory(store, objects_per_step(store));
    }
    uint32_t tried = 0;
    while (gb_device_can_write(store)) {
        struct gb_segment *segment = choose_segment(store, tried);
        if (segment == NULL) {
            break;
        }
        int rc = gb_evict_keys_advance_end(store, segment, GB_COUNT_left_ram);
        if (rc > 0) {
            return true;
        }
        if (rc < 0) {
            gb_backoff_extend(&store->cleaning.ends[segment->lane].backoff,
                              gb_device_now_ms(store));
        }
        tried |= UINT32_C(1) << segment->lane;
    }
    return false;
}

/* Returns whether so many objects have expired since the last step that this step can be left out.
 * The cleaner's next tick then looks for more expired objects. */
static bool have_many_expired(struct goblin *store)
{
    uint64_t before = store->cleaning.expired_at_step;
    store->cleaning.expired_at_step = gb_counters_get(&store->counters, GB_COUNT_left_expired);
    return store->cleaning.expired_at_step - before > objects_per_step(store) / STEPS_PER_LANE;
}

/* Returns whether so many objects of cleared groups are still in the index that a sweep, which
 * removes them, can take the place of a step. */
static bool has_many_leftovers(struct goblin *store)
{
    return atomic_load(&store->group_clears.leftovers) > objects_per_step(store) / STEPS_PER_LANE;
}

void gb_evict_keys(struct goblin *store)
{
    if (!gb_key_limit_needs_step(store)) {
        return;
    }
    uint64_t evicted = gb_counters_get(&store->counters, GB_COUNT_left_ram);
    bool made_progress = have_many_expired(store);
    if (!made_progress && has_many_leftovers(store)) {
        made_progress = gb_group_clears_sweep(store);
    }
    if (!made_progress) {
        made_progress = take_step(store);
    }
    gb_key_limit_end_step(store, made_progress,
                          gb_counters_get(&store->counters, GB_COUNT_left_ram) - evicted);
    if (made_progress) {
        (void)gb_reclaim_some(store, GB_EFFORT_DEAD);
        gb_store_wake(store, GB_CLEANER);
    }
}

void gb_evict_keys_for_caller(struct goblin *store)
{
    (void)gb_expire_for_write(store, false);
    gb_evict_keys(store);
    /* The moves of many steps in a row would take the segment that garbage collection needs, so
     * collect some garbage. Running a whole tick of the cleaner instead would evict for disk space,
     * even if its moves lack only memory. */
    if (gb_segments_free_count(&store->segments) <=
        gb_lane_reserved_segments(store, GB_PRIORITY_PLAIN)) {
        (void)gb_footers_settle(store, false);
        (void)gb_reclaim_some(store, GB_EFFORT_MOVE);
    }
}
