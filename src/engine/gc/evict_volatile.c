/*
 * Evicts from a store in volatile mode (ADR 66), which may give up only the objects that have an
 * expiry. The cleaner, the background thread that collects garbage, calls it when disk space or
 * memory is short.
 *
 * Problem: The objects without an expiry, the *lasting* ones, must keep all guarantees of store
 * mode, although they share the log's segment files with evictable objects. A writer must not have
 * to wait while much lasting data is copied.
 *
 * Method: An eviction is a delete that the cleaner makes, with an ordinary tombstone (a DELETE
 * record). Recovery and garbage collection therefore work as in store mode, and need not know about
 * evictions. Each segment counts its evictable objects, so segments without any are never read. A
 * *step* walks consecutive records of the oldest segment that has some. It reinserts the objects
 * that a cache would keep (reinsertion.c), by moving them to the newest end of the log. It deletes
 * the other evictable objects, and leaves lasting ones where they are.
 *
 * For memory, one short step is taken at a time. Each lane (an append stream of the log) remembers
 * its *end*, the position at which its last step stopped. For disk space, a step covers a whole
 * segment, which garbage collection then frees. If the oldest segment has little to evict, the
 * oldest one that has much is taken as well, so that the writers gain space however much lasting
 * data comes first.
 *
 * Invariants: The expiry is checked under the locks that remove the object. An evicted key never
 * returns after a kill of the process, because its tombstone is saved (log/pending.h) before the
 * key leaves the index.
 */
#include "engine/gc/evict_volatile.h"

#include "base/assert.h"
#include "base/macros.h"
#include "base/parts.h"
#include "engine/gc/reclaim.h"
#include "engine/gc/reinsertion.h"
#include "engine/gc/stretch.h"
#include "engine/gc/victim.h"
#include "engine/log/batches.h"
#include "engine/log/footers.h"
#include "engine/log/lane_internal.h"
#include "engine/log/pending.h"

/* A step for memory ends at either of these limits, because writers may be waiting for it. */
#define STEP_MOVED_BYTES (4 * GB_MIB)
#define STEP_RECORDS     65536u

struct volatile_step {
    struct goblin *store;
    enum goblin_eviction_cause cause;
    struct gb_mover mover; /* copies records out of the segment (relocate.h) */
    struct gb_reinsertion_limits limits;
    struct gb_stretch_walk walk; /* the step shortens its stretch if it ends early */
    uint64_t max_objects;
    uint64_t max_records;
    uint64_t sequence; /* of the last record that was passed */
    /* Counts of the walk. */
    uint64_t records;
    uint64_t objects; /* that were moved or evicted */
    uint64_t moved;
    bool has_ended_early;
    bool is_log_full; /* a tombstone has found no space */
};

/* ---- one object ------------------------------------------------------------------------------ */

/* Returns whether the item (the key's entry in the index) is still the one to delete. Without an
 * `owner`, it must be the object of the record at `sequence`. With an `owner`, it must be one of
 * the *parts*, the hidden objects that hold the rest of the owner's value (base/parts.h). */
static bool is_to_delete(const struct goblin *store, const struct gb_item *item, uint64_t sequence,
                         const struct goblin_info *owner)
{
    if (item == NULL) {
        return false;
    }
    if (owner != NULL) {
        struct goblin_info part;
        gb_item_describe(item, &part);
        /* A part with a higher version has been written for a new owner. */
        return part.version < owner->version &&
               gb_parts_is_part(gb_item_key_slice(item), part.marks, part.flags);
    }
    /* An object is not evicted while a crash could undo its *batch*, the atomic change of several
     * keys that wrote it. The tombstone would then delete the key's previous value. */
    return atomic_load(&item->sequence) == sequence && gb_item_expiry(item) != 0 &&
           !gb_batches_may_undo(&store->batches, sequence);
}

/* Removes the key from the index after its tombstone has been appended. It counts as evicted,
 * unless it is a part (counted as deleted) or has expired. */
static void remove_item(const struct volatile_step *step, struct goblin_slice key, bool is_part)
{
    struct goblin *store = step->store;
    struct gb_lookup lookup;
    const struct gb_item *item = gb_catalog_lock(store, key.data, key.len, &lookup);
    if (item != NULL && !is_part && !gb_store_expired(store, gb_item_expiry(item))) {
        gb_evict_locked(store, &lookup.locked, item, step->cause);
    } else if (item != NULL && gb_store_forget_locked(store, &lookup.locked, item)) {
        gb_counters_add_shared(&store->counters,
                               is_part ? GB_COUNT_left_deleted : GB_COUNT_left_expired, 1);
    }
    gb_catalog_unlock(&lookup);
}

/* Deletes the key's object if is_to_delete agrees, and describes it in *deleted. The lane's lock
 * keeps the key from changing meanwhile. Returns 1 if it did, 0 if not, or an error. */
static int delete_object(struct volatile_step *step, struct goblin_slice key, uint64_t sequence,
                         const struct goblin_info *owner, struct goblin_info *deleted)
{
    struct goblin *store = step->store;
    struct gb_lane *lane = gb_store_lane(store, key.data, key.len);
    struct gb_append append = {
        .record = {.type = GB_RECORD_DELETE, .key_len = (uint16_t)key.len},
        .key = key.data,
        .priority = GB_PRIORITY_DELETE,
    };
    gb_lane_lock(lane);
    int rc = gb_lane_begin(lane, &append);
    step->is_log_full = rc == -ENOSPC;
    if (rc == 0) {
        struct gb_lookup lookup;
        const struct gb_item *item = gb_catalog_lock(store, key.data, key.len, &lookup);
        if (is_to_delete(store, item, sequence, owner)) {
            gb_item_describe(item, deleted);
            rc = 1;
        }
        gb_catalog_unlock(&lookup);
        if (rc == 1) {
            const uint64_t tombstone = gb_store_next_sequence(store);
            append.record.version = deleted->version;
            (void)gb_lane_commit(lane, &append, tombstone);
            gb_pending_add_eviction(lane, key, tombstone, true);
            remove_item(step, key, owner != NULL);
        } else {
            gb_lane_cancel(lane, &append);
        }
    }
    gb_lane_unlock(lane);
    return rc;
}

/* Parts have no expiry of their own, and are deleted with their owner. The owner's tombstone is
 * synced first, so that no crash leaves an owner that lacks a part. */
static int delete_parts(struct volatile_step *step, struct goblin_slice key,
                        const struct goblin_info *owner)
{
    struct gb_lane *lane = gb_store_lane(step->store, key.data, key.len);
    unsigned slots = gb_parts_slots(owner->marks, owner->flags);
    int rc = slots != 0 ? gb_lane_synced(lane, gb_lane_serial(lane)) : 0;
    for (; rc >= 0 && slots != 0; slots &= slots - 1) {
        unsigned char buffer[GB_PARTS_KEY_BYTES];
        const struct goblin_slice part = gb_parts_key(key, (unsigned)__builtin_ctz(slots), buffer);
        struct goblin_info deleted;
        if (part.len > 0) {
            rc = delete_object(step, part, 0, owner, &deleted);
        }
    }
    return rc < 0 ? rc : 0;
}

/* Deletes the record's object with its parts, unless it has changed meanwhile. Returns 0 or an
 * error. */
static int evict_object(struct volatile_step *step, const struct gb_entry *entry)
{
    const struct goblin_slice key = {entry->key, entry->record.key_len};
    struct goblin_info deleted = {};
    int rc = delete_object(step, key, entry->record.sequence, NULL, &deleted);
    if (rc <= 0) {
        return rc;
    }
    step->objects++;
    return delete_parts(step, key, &deleted);
}

/* An object that cannot be moved is evicted, unless a read has failed. */
static int move_object(struct volatile_step *step, const struct gb_entry *entry)
{
    struct gb_mover *mover = &step->mover;
    mover->sequence = entry->record.sequence;
    /* The move of a long value may write only a new PUT record, and leave the payload where it is.
     * That payload must be synced before the footer of a segment declares the record durable, like
     * the payload of a streamed value. */
    if (gb_mover_leaves_payload(mover, GB_FORM_DIRECT, entry->record.size)) {
        atomic_store(&mover->segment->stream_dirty, true);
    }
    int rc = gb_relocate_object(mover, (struct goblin_slice){entry->key, entry->record.key_len});
    if (rc == 0) {
        step->objects++;
        step->moved++;
        return 0;
    }
    if (mover->read_error < 0 && !mover->payloads.bad_block) {
        return rc;
    }
    if (rc == -ENOSPC || rc == -ENOMEM) {
        gb_reinsertion_exhaust(&step->limits);
    }
    return evict_object(step, entry);
}

/* ---- one step -------------------------------------------------------------------------------- */

enum volatile_fate { FATE_STAYS, FATE_REINSERTED, FATE_EVICTED };

/* Decides what happens to the object of a PUT record, and how it would move. Extents, the pieces of
 * a streamed value, always stay where they are. So does any long payload if the step is for memory,
 * or in the lane's last segment. Garbage collection moves such payloads once it needs their
 * segments. */
static enum volatile_fate find_fate(struct volatile_step *step, const struct gb_entry *entry)
{
    struct goblin *store = step->store;
    const uint64_t sequence = entry->record.sequence;
    struct gb_lookup lookup;
    const struct gb_item *item = gb_catalog_lock(store, entry->key, entry->record.key_len, &lookup);
    enum volatile_fate fate = FATE_STAYS;
    if (is_to_delete(store, item, sequence, NULL)) {
        const bool moves_payload = step->cause == GOBLIN_EVICTION_DISK && step->walk.is_final &&
                                   gb_item_form(item) != GB_FORM_EXTENTS;
        step->mover.purpose = moves_payload ? GB_MOVE_TO_REINSERT : GB_MOVE_PAST_WATERMARK;
        const bool is_reinserted = gb_reinsertion_keeps(&step->limits, &step->mover, item, 0) &&
                                   !gb_store_expired(store, gb_item_expiry(item));
        fate = is_reinserted ? FATE_REINSERTED : FATE_EVICTED;
    }
    gb_catalog_unlock(&lookup);
    return fate;
}

/* Returns whether an object may be reinserted. A move frees no segment by itself, so moves must
 * leave the last free segment to garbage collection, and the lane's open segment to the
 * tombstones. */
static bool has_space_for_move(struct goblin *store)
{
    return gb_segments_free_count(&store->segments) > 1;
}

/* Handles one record of the step. Returns 0 to continue, 1 to end the step, or an error. */
static int visit_record(void *arg, const struct gb_entry *entry)
{
    struct volatile_step *step = arg;
    const bool is_over =
        step->objects >= step->max_objects || step->records >= step->max_records ||
        (step->cause == GOBLIN_EVICTION_RAM && step->mover.cost_bytes >= step->limits.victim_bytes);
    if (is_over) {
        step->walk.stretch.to = entry->place;
        step->has_ended_early = true;
        return 1;
    }
    step->records++;
    step->sequence = gb_max(step->sequence, entry->record.sequence);
    const enum volatile_fate fate =
        entry->record.type == GB_RECORD_PUT ? find_fate(step, entry) : FATE_STAYS;
    if (fate == FATE_REINSERTED && has_space_for_move(step->store)) {
        return move_object(step, entry);
    }
    if (fate == FATE_STAYS) {
        return 0;
    }
    return evict_object(step, entry);
}

/* Takes a step from the record at offset `from`, in the segment of `step->mover`. It first
 * *settles* the batches, that is, makes them durable and records them as complete, so that their
 * objects can be evicted. Returns 0 or an error. That is -ENOSPC only if the log had no space for a
 * tombstone, which a collection can cure. The same error from a full file system calls for a pause
 * like any other failure, and is returned as -EIO. */
static int walk_from(struct volatile_step *step, uint64_t from, uint64_t max_moved_bytes)
{
    struct goblin *store = step->store;
    struct gb_mover *mover = &step->mover;
    step->limits = gb_reinsertion_begin(mover, max_moved_bytes);
    int rc = gb_batches_are_settled(&store->batches) ? 0 : gb_batches_settle(store);
    if (rc >= 0) {
        rc = gb_stretch_begin(&step->walk, store, mover->segment, from);
    }
    if (rc >= 0) {
        rc = gb_stretch_visit(&step->walk, store, visit_record, step);
    }
    uint64_t passed_bytes = max_moved_bytes;
    if (step->cause == GOBLIN_EVICTION_RAM && step->moved > 0) {
        /* Each key frees as much memory as any other, whatever the size of its value. So every
         * object of the step counts with the average size of the moved ones. */
        passed_bytes = mover->cost_bytes / step->moved * step->objects;
    }
    gb_reinsertion_end(&step->limits, mover, passed_bytes);
    /* An eviction is as durable as any other delete. */
    if (rc >= 0 && step->objects > step->moved &&
        store->options.durability == GOBLIN_DURABILITY_SYNCED) {
        struct gb_lane *lane = &store->lanes[mover->segment->lane];
        rc = gb_lane_synced(lane, gb_lane_serial(lane));
    }
    return rc == -ENOSPC && !step->is_log_full ? -EIO : rc;
}

/* A segment can count objects that no walk finds: those of a cleared group, or in a bad block. It
 * is not walked again until its count changes. */
static void note_walk_in_vain(struct gb_segment *segment, uint32_t objects_before)
{
    segment->cleaning.unfound_objects = objects_before;
}

/* ---- choosing the segment -------------------------------------------------------------------- */

struct volatile_search {
    struct goblin *store;
    int64_t now_ms;
    uint64_t min_bytes;
    bool takes_open;
    struct gb_segment *oldest[GB_LANES_MAX];
    struct gb_segment *begun[GB_LANES_MAX]; /* the segment in which the lane's last step ended */
};

/* Finds for each lane the oldest segment with at least `min_bytes` to evict. A segment's
 * *generation* is the sequence number at which it was opened. Lanes that pause after an error are
 * skipped. */
static bool note_if_oldest(void *arg, struct gb_segment *segment)
{
    struct volatile_search *search = arg;
    const uint32_t objects = gb_segment_evictable_objects(segment);
    const bool has_status = segment->status == GB_SEGMENT_SEALED ||
                            (segment->status == GB_SEGMENT_OPEN && search->takes_open);
    if (!has_status || objects == 0 || objects == segment->cleaning.unfound_objects ||
        gb_segment_evictable_bytes(segment) < search->min_bytes ||
        atomic_load(&segment->health.failing)) {
        return false;
    }
    const struct gb_lane_end *end = &search->store->cleaning.ends[segment->lane];
    if (!gb_backoff_is_due(&end->backoff, search->now_ms)) {
        return false;
    }
    struct gb_segment **oldest = &search->oldest[segment->lane];
    if (*oldest == NULL || segment->generation < (*oldest)->generation) {
        *oldest = segment;
    }
    if (end->offset > 0 && end->generation == segment->generation) {
        search->begun[segment->lane] = segment;
    }
    return false;
}

/* Returns the oldest segment that the search accepts, or NULL. With `resumes`, a lane first
 * finishes the segment that it has begun, and its age is that of the last record that it passed. */
static struct gb_segment *choose_segment(struct volatile_search search, bool resumes)
{
    struct goblin *store = search.store;
    search.now_ms = gb_device_now_ms(store);
    (void)gb_segments_visit(&store->segments, 0, note_if_oldest, &search);
    struct gb_segment *best = NULL;
    uint64_t best_sequence = UINT64_MAX;
    for (unsigned i = 0; i < store->lane_count; i++) {
        struct gb_segment *segment = search.oldest[i];
        uint64_t sequence = segment != NULL ? segment->generation : UINT64_MAX;
        if (resumes && search.begun[i] != NULL) {
            segment = search.begun[i];
            sequence = store->cleaning.ends[i].sequence;
        }
        if (sequence < best_sequence) {
            best = segment;
            best_sequence = sequence;
        }
    }
    return best;
}

static void back_off(struct goblin *store, const struct gb_segment *segment)
{
    gb_backoff_extend(&store->cleaning.ends[segment->lane].backoff, gb_device_now_ms(store));
}

/* ---- for disk space -------------------------------------------------------------------------- */

/* Evicts or reinserts all evictable objects of the segment. Returns 0 or an error. */
static int evict_segment(struct goblin *store, struct gb_segment *segment)
{
    const uint32_t objects = gb_segment_evictable_objects(segment);
    struct volatile_step step = {.store = store,
                                 .cause = GOBLIN_EVICTION_DISK,
                                 .max_objects = UINT64_MAX,
                                 .max_records = UINT64_MAX};
    int rc = gb_mover_init(&step.mover, store, segment);
    if (rc < 0) {
        return rc;
    }
    step.mover.purpose = GB_MOVE_TO_REINSERT;
    rc = walk_from(&step, 0, store->segments.segment_bytes);
    gb_mover_fini(&step.mover);
    if (rc == 0 && step.objects == 0) {
        note_walk_in_vain(segment, objects);
    }
    return rc;
}

int gb_evict_volatile_for_disk(struct goblin *store, uint32_t unwritable)
{
    /* An open segment cannot be collected yet, and a drive that refuses writes may work again soon.
     * So neither is a reason to evict before the writers are about to run out of segments. */
    const uint32_t free_count = gb_segments_free_count(&store->segments);
    const bool is_urgent =
        free_count <= gb_max(unwritable + 1, gb_lane_reserved_segments(store, GB_PRIORITY_PLAIN));
    if (!is_urgent && gb_segments_free_soon_count(&store->segments) >= gb_reclaim_target(store)) {
        return 0;
    }
    /* First take the oldest segment with anything to evict, and then the oldest with much. */
    const uint64_t min_bytes[] = {0, store->segments.segment_bytes / GB_VOLATILE_GAIN_SHARE};
    int result = 0;
    for (size_t i = 0; i < GB_ARRAY_LEN(min_bytes) && !gb_victim_awaits_errors(store); i++) {
        struct gb_segment *segment = choose_segment(
            (struct volatile_search){
                .store = store, .min_bytes = min_bytes[i], .takes_open = is_urgent},
            false);
        if (segment == NULL) {
            break;
        }
        int rc = evict_segment(store, segment);
        if (rc == 0) {
            store->cleaning.ends[segment->lane].backoff = (struct gb_backoff){};
            result = 1;
        } else if (rc != -ENOSPC) { /* the next collection may end a lack of space */
            back_off(store, segment);
        }
        (void)gb_footers_settle(store, false);
        rc = gb_reclaim_some(store, GB_EFFORT_MOVE);
        if (rc != 0) {
            return rc;
        }
    }
    return result;
}

/* ---- for memory ------------------------------------------------------------------------------ */

/* Takes a step from the lane's end, and moves that end. After the segment's last record the end
 * returns to the segment's start, because objects that it has passed may have got an expiry
 * since. */
static int step_for_memory(struct goblin *store, struct gb_segment *segment, uint64_t max_objects)
{
    struct gb_lane_end *end = &store->cleaning.ends[segment->lane];
    if (end->offset == 0 || end->generation != segment->generation) {
        *end = (struct gb_lane_end){.generation = segment->generation, .backoff = end->backoff};
        end->objects_at_start = gb_segment_evictable_objects(segment);
    }
    /* The step does without the cleaner's buffers, whose memory an overfull store may lack. */
    unsigned char buffer[GB_PACKED_MAX];
    struct volatile_step step = {
        .store = store,
        .cause = GOBLIN_EVICTION_RAM,
        .mover = {.store = store, .segment = segment, .purpose = GB_MOVE_PAST_WATERMARK},
        .max_objects = max_objects,
        .max_records = STEP_RECORDS,
    };
    step.mover.buffer = buffer;
    int rc = gb_segment_reader_open_narrow(&step.mover.payloads, &store->segments, segment);
    if (rc < 0) {
        return rc;
    }
    rc = walk_from(&step, end->offset, gb_min(STEP_MOVED_BYTES, store->segments.segment_bytes / 4));
    gb_segment_reader_close(&step.mover.payloads);
    if (rc < 0) {
        return rc;
    }
    end->backoff = (struct gb_backoff){};
    end->sequence = step.sequence;
    end->offset = step.has_ended_early ? step.walk.stretch.to : 0;
    if (step.objects > 0) {
        end->objects_at_start = 0;
    } else if (!step.has_ended_early) {
        note_walk_in_vain(segment, end->objects_at_start);
    }
    if (step.objects > step.moved) {
        gb_catalog_warn_full(store);
    }
    return 0;
}

bool gb_evict_volatile_for_memory(struct goblin *store, uint64_t max_objects)
{
    for (unsigned tries = 0; tries < store->lane_count && gb_device_can_write(store); tries++) {
        struct gb_segment *segment =
            choose_segment((struct volatile_search){.store = store, .takes_open = true}, true);
        if (segment == NULL) {
            break;
        }
        int rc = step_for_memory(store, segment, max_objects);
        if (rc == 0) {
            return true;
        }
        if (rc == -ENOSPC) {
            return gb_reclaim_some(store, GB_EFFORT_ANY) > 0; /* makes space for tombstones */
        }
        back_off(store, segment);
    }
    return false;
}
