/*
 * Implements ordered changes (GOBLIN_IN_ORDER): a crash keeps such a change only if it keeps all
 * earlier ordered changes. Puts, deletes and batches call this file while they append one. The log
 * has several *lanes*, or append streams, and a power loss can keep a later record in one lane but
 * lose an earlier record in another.
 *
 * So each ordered change is stored as a *batch*, an atomic group of records that is numbered with
 * the sequence number of its first record (the field `link`). That record also gives the distance
 * to the previous ordered batch, its *predecessor*. For example, if batch 1000 follows batch 990,
 * it stores the distance 10, and recovery (batches_recover.c) rejects it if a crash has lost batch
 * 990. The distance is needed only until the predecessor is *settled*, which means synced and
 * recorded as complete. order.h has the invariants.
 */
#include "engine/log/order.h"

#include <errno.h>

#include "base/assert.h"
#include "base/pause.h"
#include "engine/log/batches.h"
#include "engine/log/pending.h"
#include "engine/log/saved_order.h"
#include "engine/log/write_through.h"

#define LOCK_TRIES 200u /* a few microseconds, about the time of an append */

/* Returns the predecessor of the next ordered change; 0 if it needs none. */
static uint64_t find_predecessor(const struct gb_batches *batches)
{
    const uint64_t last = atomic_load(&batches->last_ordered);
    return last > atomic_load(&batches->settled) ? last : 0;
}

int gb_order_prepare(struct goblin *store, bool nowait)
{
    const uint64_t predecessor = find_predecessor(&store->batches);
    /* A record can hold only a limited distance, so settle long before that is reached. */
    const bool is_too_old =
        predecessor != 0 && atomic_load(&store->sequence) - predecessor > GB_DISTANCE_MAX / 2;
    if (!is_too_old && !gb_batches_overdue(store)) {
        return 0;
    }
    if (nowait) {
        return -EAGAIN;
    }
    return gb_batches_settle(store);
}

bool gb_order_lock(struct goblin *store, bool nowait)
{
    if (!nowait) {
        (void)pthread_mutex_lock(&store->batches.order_lock);
        return true;
    }
    for (unsigned i = 0; i < LOCK_TRIES; i++) {
        if (pthread_mutex_trylock(&store->batches.order_lock) == 0) {
            return true;
        }
        gb_pause();
    }
    return false;
}

void gb_order_unlock(struct goblin *store)
{
    (void)pthread_mutex_unlock(&store->batches.order_lock);
}

void gb_order_mark(struct goblin *store, struct gb_record *record, uint32_t members,
                   bool is_protected)
{
    GB_ASSERT_LOCKED(&store->batches.order_lock);
    const uint64_t predecessor = find_predecessor(&store->batches);
    GB_ASSERT(predecessor < record->link);
    struct gb_membership membership = {.members = members, .is_ordered = true};
    membership.is_listed = is_protected && gb_pending_lists_keys(store);
    if (predecessor != 0) {
        /* The distance exceeds GB_DISTANCE_MAX only if gb_order_prepare could not settle the
         * predecessor. The stored distance is then wrong, so a crash undoes this change unless it
         * has been settled by then. */
        membership.distance = (uint32_t)gb_min(record->link - predecessor, GB_DISTANCE_MAX);
    }
    gb_record_set_membership(record, membership);
}

void gb_order_advance(struct goblin *store, uint64_t batch)
{
    GB_ASSERT_LOCKED(&store->batches.order_lock);
    atomic_store(&store->batches.last_ordered, batch);
}

/* Commits a batch of one record, and makes it the next change's predecessor. If the options call
 * for it, the change is also protected from a kill of the process (pending.h). Returns the number
 * of the write buffer that holds the record, as gb_lane_commit does. */
uint64_t gb_order_commit(struct gb_lane *lane, struct gb_append *append, uint64_t sequence,
                         enum goblin_durability durability)
{
    struct goblin *store = lane->store;
    append->record.link = sequence;
    const bool is_protected = gb_pending_is_required(store, gb_order_protection(store, durability));
    gb_order_mark(store, &append->record, 1, is_protected);
    const uint64_t serial = gb_lane_commit(lane, append, sequence);
    if (append->record.extent_count > 0) {
        gb_order_note_stream(store, &append->record);
    }
    gb_batches_appended(store, sequence, 1);
    if (is_protected) {
        gb_pending_add(lane, append->key, append->record.key_len, sequence, append->nowait);
        if (gb_write_through_is_on(lane)) {
            gb_write_through_note_unprotected(lane);
        }
    }
    gb_order_advance(store, sequence);
    return serial;
}

/* Makes the predecessors as safe as the change, before the change is acknowledged. They may be in
 * any lane, so all lanes are written or synced, or their buffered changes are saved from a kill by
 * goblin_list_changes. With `defer_listing`, a `nowait` caller makes that call itself. */
int gb_order_finish(struct goblin *store, enum goblin_durability durability, bool nowait)
{
    if (gb_put_durability(store, durability) > GOBLIN_DURABILITY_NONE) {
        const int rc = gb_batches_make_durable(store, durability);
        if (rc < 0 || !gb_saved_order_is_behind(store)) {
            return rc;
        }
    } else if (nowait && store->options.defer_listing) {
        return 0;
    }
    return goblin_list_changes(store, false);
}

/* Settles the ordered changes that recovery has accepted after a kill. The range that shows which
 * of them were saved (saved_order.h) starts again in this run, so the next recovery cannot use
 * it. */
void gb_order_settle_recovered(struct goblin *store)
{
    if (store->pending.blocks.old_last_saved > atomic_load(&store->batches.settled)) {
        (void)gb_batches_settle(store); /* which logs a failure; the cleaner tries again */
    }
}

/* ---- streams -------------------------------------------------------------------------------- */

/* A *stream* is a value whose PUT record only lists its pieces, the *extents*, which may be in
 * other segments. A ring remembers the latest ordered streams; `last_unlisted` is the newest batch
 * that has dropped out of the ring. */
void gb_order_note_stream(struct goblin *store, const struct gb_record *record)
{
    struct gb_batches *batches = &store->batches;
    struct gb_ordered_streams *streams = &batches->streams;
    struct gb_ordered_stream *entry = &streams->ring[streams->next];
    streams->next = (streams->next + 1) % GB_ORDERED_STREAMS;
    streams->last_unlisted = gb_max(streams->last_unlisted, entry->batch);
    *entry = (struct gb_ordered_stream){record->link, record->members, record->member};
    atomic_store(&batches->last_stream, gb_max(atomic_load(&batches->last_stream), record->link));
}

/* Appends a STANDIN record, which takes the place of the stream's record when recovery checks that
 * its batch is complete. */
static int append_standin(struct gb_lane *lane, struct gb_ordered_stream stream)
{
    struct gb_append append = {.record = {.type = GB_RECORD_STANDIN,
                                          .link = stream.batch,
                                          .members = stream.members,
                                          .member = stream.member},
                               .priority = GB_PRIORITY_MOVE};
    if (!gb_batches_needs_member(lane->store, &append.record)) {
        return 0;
    }
    gb_lane_lock(lane);
    const int rc = gb_lane_begin(lane, &append);
    if (rc == 0) {
        (void)gb_lane_commit(lane, &append, gb_store_next_sequence(lane->store));
    }
    gb_lane_unlock(lane);
    return rc;
}

/* Removes the streams that have got their STANDIN from the ring. */
static void forget_streams(struct goblin *store, const struct gb_ordered_streams *done)
{
    struct gb_ordered_stream *ring = store->batches.streams.ring;
    (void)gb_order_lock(store, false);
    for (unsigned i = 0; i < GB_ORDERED_STREAMS; i++) {
        if (ring[i].batch == done->ring[i].batch) {
            ring[i] = (struct gb_ordered_stream){};
        }
    }
    gb_order_unlock(store);
}

/* Prepares for the freeing of a segment with extents. Recovery would take a stream without its
 * extents for incomplete, and reject all ordered changes after it. So the streams are settled
 * first. If that fails, each gets a STANDIN record instead, provided that the ring still has them
 * all. */
int gb_order_release_extents(struct gb_lane *lane)
{
    struct goblin *store = lane->store;
    if (!gb_batches_need_extents(&store->batches)) {
        return 0;
    }
    const int error = gb_batches_settle(store);
    (void)gb_order_lock(store, false);
    const struct gb_ordered_streams streams = store->batches.streams;
    gb_order_unlock(store);
    if (error == 0 || streams.last_unlisted > atomic_load(&store->batches.settled)) {
        return error;
    }
    /* A STANDIN declares its stream complete, so it must not reach the drive before the stream. */
    int rc = gb_batches_make_durable(store, GOBLIN_DURABILITY_SYNCED);
    for (unsigned i = 0; rc == 0 && i < GB_ORDERED_STREAMS; i++) {
        rc = append_standin(lane, streams.ring[i]);
    }
    if (rc == 0) {
        rc = gb_lane_synced(lane, gb_lane_serial(lane));
    }
    if (rc == 0) {
        forget_streams(store, &streams);
    }
    return rc;
}
