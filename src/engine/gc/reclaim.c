/*
 * Reclaiming disk. A segment is emptied by going through its records: what lives is moved or, where
 * a cache evicts, leaves; deletes move on while anything older of their lane is there, and so a
 * tombstone is written for whatever leaves a segment that is not the oldest of its lane. Then all
 * that replaces it is synced, its headers are wiped, and it is free.
 */
#include "engine/gc/reclaim.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/assert.h"
#include "base/clock.h"
#include "engine/core/evict.h"
#include "engine/disk/segment_hold.h"
#include "engine/gc/relocate.h"
#include "engine/log/batches.h"
#include "engine/log/drive_cache.h"
#include "engine/log/headers.h"
#include "engine/log/lane_internal.h"
#include "engine/log/throttle.h"
#include "engine/util/faults.h"
#include "engine/util/rcu.h"

#define STRIDE_BYTES   (32 * GB_KIB) /* of a segment, between two looks at credit and clock */
#define BUSY_NS        INT64_C(250000)
#define REST_SHARE     3  /* of the time it worked, when all but one of the segments are free */
#define YIELD_LEISURE  10 /* of 100: with less, the cleaner does not wait for its turn at a drive */
#define REST_MAX_NS    INT64_C(20000000)
#define REINSERT_SHARE 4u  /* eviction copies at most 1/4 of a segment forward */
#define SPARE_SHARE    20u /* of the room that nothing lives in, what is kept free at the most */
#define GROUP_BYTES    (12 * GB_MIB) /* of segments that are freed together, if one is smaller */

struct reclaim {
    struct goblin *store;
    struct gb_victim victim;
    struct gb_mover mover;
    uint64_t budget;    /* bytes that eviction may still copy forward */
    uint64_t position;  /* up to which credit has been earned */
    uint64_t counted;   /* moved bytes that are off the writers' credit */
    int64_t resumed_ns; /* when the cleaner last rested */
    uint32_t target;    /* gb_reclaim_target when it began */
    bool unsure;        /* something could not be moved on: the segment must not be wiped */
};

/* ---- one object ---------------------------------------------------------------------------- */

/* Until its segment is gone for good the log still has it, and a delete must say so there. What has
 * expired stays so. */
static void let_go(struct goblin *store, struct gb_locked *locked, const struct gb_item *item,
                   enum gb_counter reason)
{
    if (reason != GB_COUNT_left_expired) {
        atomic_store_explicit(&store->forgetful, true, memory_order_relaxed);
    }
    if (reason == GB_COUNT_left_bad) {
        gb_store_tell_loss(store, gb_item_key(item), gb_item_key_len(item));
    }
    if (reason == GB_COUNT_left_disk) {
        gb_evict_locked(store, locked, item, GOBLIN_EVICTION_DISK);
    } else {
        gb_store_forget_locked(store, locked, item);
        gb_tally_add_shared(&store->tally, reason, 1);
    }
}

/* Before the key's object in the victim is evicted: the log has it until the segment is wiped. */
static void raise_horizon(struct reclaim *reclaim, struct goblin_slice key)
{
    struct goblin *store = reclaim->store;
    const struct gb_segment *segment = reclaim->victim.segment;
    uint64_t hash = gb_index_hash(store->index, key.data, key.len);
    uint64_t sequence = 0;
    gb_rcu_read_lock();
    struct gb_glimpse glimpse;
    const struct gb_item *item = gb_index_find(store->index, hash, key.data, key.len, &glimpse);
    if (item != NULL && gb_relocate_is_in(item, segment->slot)) {
        sequence = atomic_load_explicit(&item->sequence, memory_order_relaxed);
    }
    gb_rcu_read_unlock();
    gb_pending_file_raise(store, segment->lane, sequence);
}

enum fate {
    GONE,      /* nothing of it is here, and its key has something newer */
    FORGOTTEN, /* the key has nothing at all */
    MOVES,
    LEFT,
};

/* Decides about the object of an entry, and lets it go unless it is to move. */
static enum fate judge(struct reclaim *reclaim, const struct gb_entry *entry)
{
    struct goblin *store = reclaim->store;
    const struct gb_record *record = &entry->record;
    uint32_t slot = reclaim->victim.segment->slot;
    struct gb_locked locked;
    gb_index_lock(store->index, gb_index_hash(store->index, entry->key, record->key_len), &locked);
    const struct gb_item *item = gb_index_find_locked(&locked, entry->key, record->key_len);
    enum fate fate = item == NULL ? FORGOTTEN : GONE;
    bool extents = item != NULL && gb_item_form(item) == GB_FORM_EXTENTS;
    bool mine =
        item != NULL &&
        (record->type == GB_RECORD_EXTENT
             ? extents && gb_relocate_touches(item, slot)
             : atomic_load_explicit(&item->sequence, memory_order_relaxed) == record->sequence);
    if (mine) {
        uint32_t epoch = atomic_load_explicit(&store->residency.epoch, memory_order_relaxed);
        uint8_t heat = atomic_load_explicit(&item->heat, memory_order_relaxed);
        uint64_t expiry = gb_item_expiry_meta(item);
        bool expired = gb_expired(gb_expiry_of(expiry), gb_store_expiry_now_ms(store));
        bool liked = !extents && gb_heat_count(heat, epoch) > 0 &&
                     gb_span(record->key_len, gb_item_size(item)) <= reclaim->budget;
        fate = !expired && (!reclaim->victim.evict || liked) ? MOVES : LEFT;
        if (fate == LEFT) {
            let_go(store, &locked, item, expired ? GB_COUNT_left_expired : GB_COUNT_left_disk);
        }
    }
    gb_index_unlock(&locked);
    return fate;
}

/* Lets go of what has something in the segment and cannot move. */
static bool drop(struct reclaim *reclaim, struct goblin_slice key, enum gb_counter reason)
{
    struct goblin *store = reclaim->store;
    uint32_t slot = reclaim->victim.segment->slot;
    struct gb_locked locked;
    gb_index_lock(store->index, gb_index_hash(store->index, key.data, key.len), &locked);
    const struct gb_item *item = gb_index_find_locked(&locked, key.data, key.len);
    bool here = item != NULL && gb_relocate_is_in(item, slot);
    if (here) {
        let_go(store, &locked, item, reason);
    }
    gb_index_unlock(&locked);
    return here;
}

/* A tombstone for what has left, if records of its key may lie elsewhere. */
static int bury(struct reclaim *reclaim, struct goblin_slice key, bool elsewhere)
{
    if (reclaim->victim.oldest && !elsewhere) {
        return 0;
    }
    int rc = gb_relocate_bury(&reclaim->mover, key);
    if (rc < 0 && !reclaim->victim.oldest) {
        /* The record stays, and is met again. */
        atomic_store_explicit(&reclaim->store->forgetful, true, memory_order_relaxed);
        return rc;
    }
    /* Of the lane's oldest without room for it the rest must still leave, or nothing ever would. */
    return 0;
}

/* -EAGAIN: where it was to go failed; the next attempt goes elsewhere. */
static bool is_for_want_of_room(int rc)
{
    return rc == -ENOSPC || rc == -ENOMEM || rc == -EAGAIN;
}

/* A lack that making room does not cure. The work is tried again in every round; the log is told
 * once, and writers that wait for a segment learn why there is none. */
static bool is_hindered(struct goblin *store, int rc)
{
    bool hindered = gb_fault_is_lack(rc) && !is_for_want_of_room(rc);
    if (hindered && atomic_exchange(&store->segments.lack, rc) != rc) {
        gb_store_log(store, GOBLIN_LOG_ERROR, "garbage collection has to wait: %s",
                     goblin_strerror(rc));
    }
    return hindered;
}

/* Moves an object. What cannot be read leaves, with a line that says so. */
static int move(struct reclaim *reclaim, struct goblin_slice key, bool elsewhere)
{
    struct goblin *store = reclaim->store;
    uint64_t before = reclaim->mover.moved_bytes;
    int rc = gb_relocate_object(&reclaim->mover, key);
    reclaim->budget -= gb_min(reclaim->budget, reclaim->mover.moved_bytes - before);
    if (rc == 0) {
        return 0;
    }
    bool room = is_for_want_of_room(rc);
    if (room ? !reclaim->victim.evict : gb_fault_is_lack(rc)) {
        return rc;
    }
    if (!room && rc != GOBLIN_ECORRUPT && store->options.mode == GOBLIN_MODE_STORE) {
        reclaim->unsure = true; /* another day the drive may give it */
        return 0;
    }
    reclaim->budget = 0;
    if (!room) {
        gb_store_log(store, GOBLIN_LOG_ERROR,
                     "segment %u: an object cannot be moved (%s) and is dropped",
                     reclaim->victim.segment->slot, goblin_strerror(rc));
    }
    if (room) {
        raise_horizon(reclaim, key);
    }
    bool dropped = drop(reclaim, key, room ? GB_COUNT_left_disk : GB_COUNT_left_bad);
    return dropped ? bury(reclaim, key, elsewhere) : 0;
}

static int take_object(struct reclaim *reclaim, const struct gb_entry *entry)
{
    const struct goblin_slice key = {entry->key, entry->record.key_len};
    bool extent = entry->record.type == GB_RECORD_EXTENT;
    if (reclaim->victim.evict) {
        raise_horizon(reclaim, key);
    }
    switch (judge(reclaim, entry)) {
    case MOVES:
        return move(reclaim, key, extent);
    case LEFT:
        return bury(reclaim, key, extent);
    case FORGOTTEN:
        /* Let go without a tombstone, perhaps: an older record of its key must not step forward,
         * also when an extent goes, without which recovery believes its object's record no more. */
        return atomic_load_explicit(&reclaim->store->forgetful, memory_order_relaxed)
                   ? bury(reclaim, key, extent)
                   : 0;
    case GONE:
    default:
        return 0;
    }
}

/* What was passed and did not have to be moved is room for writers. */
static void earn(struct reclaim *reclaim, uint64_t position)
{
    uint64_t passed = position > reclaim->position ? position - reclaim->position : 0;
    uint64_t moved = reclaim->mover.cost_bytes - reclaim->counted;
    gb_throttle_earn(reclaim->store, (int64_t)passed - (int64_t)moved);
    reclaim->position += passed;
    reclaim->counted += moved;
}

/* Rests as long as there is time: the more segments are free, and the less writers have taken in
 * advance, the longer, so that what has to be moved is spread out instead of coming in bursts that
 * readers feel. */
static void pace(struct reclaim *reclaim)
{
    struct goblin *store = reclaim->store;
    if (!store->cleaner.running || atomic_load(&store->keeper_stop)) {
        return;
    }
    int64_t reserve = gb_lane_reserve_segments(store, GB_CLAIM_PLAIN);
    int64_t spare = (int64_t)gb_segments_free_count(&store->segments) - reserve;
    int64_t leisure = spare * gb_throttle_left(store) / (reclaim->target - reserve); /* of 100 */
    int64_t busy_ns = gb_now_ns() - reclaim->resumed_ns;
    reclaim->mover.ahead.gentle =
        gb_drive_cache_is_read(&gb_store_drive(store, reclaim->victim.segment)->cache);
    if (leisure > YIELD_LEISURE) {
        gb_drive_caches_yield(store);
    }
    int64_t rested_ns = gb_now_ns() - reclaim->resumed_ns - busy_ns;
    if (busy_ns + rested_ns < BUSY_NS) {
        return;
    }
    int64_t rest_ns = REST_SHARE * busy_ns * leisure / 100 - rested_ns;
    if (rest_ns > 0) {
        const struct timespec pause = {.tv_nsec = rest_ns < REST_MAX_NS ? rest_ns : REST_MAX_NS};
        (void)nanosleep(&pause, NULL);
    }
    reclaim->resumed_ns = gb_now_ns();
}

static void come_to(struct reclaim *reclaim, uint64_t position)
{
    if (position >= reclaim->position + STRIDE_BYTES) {
        earn(reclaim, position);
        pace(reclaim);
    }
}

static uint32_t take_several(void *arg, const struct gb_entry *entries, size_t count)
{
    struct reclaim *reclaim = arg;
    come_to(reclaim, entries[0].place);
    return gb_relocate_several(&reclaim->mover, entries, count, !reclaim->victim.evict);
}

/* One record, by its kind. */
static int deal_with(struct reclaim *reclaim, const struct gb_entry *entry)
{
    bool oldest = reclaim->victim.oldest;
    switch (entry->record.type) {
    case GB_RECORD_DELETE:
    case GB_RECORD_META:
        return oldest ? 0 : gb_relocate_amendment(&reclaim->mover, entry);
    case GB_RECORD_CLEAR:
        /* It cannot move: a later place would clear what came after it. */
        reclaim->victim.segment->guarded = !oldest;
        return oldest ? 0 : -EBUSY;
    case GB_RECORD_PUT:
    case GB_RECORD_EXTENT:
        return take_object(reclaim, entry);
    case GB_RECORD_VOID:
        /* Not if the device may refuse to have the segment wiped, with what the VOID is about. */
        return oldest && !atomic_load(&reclaim->victim.segment->failing)
                   ? 0
                   : gb_relocate_keyless(&reclaim->mover, &entry->record);
    case GB_RECORD_STANDIN: /* needed as a member, or not at all */
    case GB_RECORD_SUMMARY:
    default:
        return 0;
    }
}

static int take_entry(void *arg, const struct gb_entry *entry)
{
    struct reclaim *reclaim = arg;
    struct gb_mover *mover = &reclaim->mover;
    come_to(reclaim, entry->place);
    mover->bound = false;
    mover->member = (struct gb_record){.sequence = 0};
    if (gb_batches_binds(reclaim->store, &entry->record)) {
        mover->member = entry->record;
    }
    int rc = deal_with(reclaim, entry);
    rc = rc < 0 ? rc : gb_relocate_stand_in(mover);
    mover->member = (struct gb_record){.sequence = 0};
    /* To the tape this would mean that the listing is bad. */
    return rc == GOBLIN_ECORRUPT ? -EIO : rc;
}

/* ---- what the segment did not list --------------------------------------------------------- */

#define STRAY_BYTES (64 * GB_KIB) /* of keys gathered at a time */

struct strays {
    const struct reclaim *reclaim;
    unsigned char *bytes; /* keys, each behind its length */
    size_t len;
};

static void gather(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)locked;
    struct strays *strays = arg;
    uint32_t slot = strays->reclaim->victim.segment->slot;
    uint32_t key_len = gb_item_key_len(item);
    if (gb_relocate_is_in(item, slot) && strays->len + sizeof(key_len) + key_len <= STRAY_BYTES) {
        memcpy(strays->bytes + strays->len, &key_len, sizeof(key_len));
        memcpy(strays->bytes + strays->len + sizeof(key_len), gb_item_key(item), key_len);
        strays->len += sizeof(key_len) + key_len;
    }
}

static int move_strays(struct reclaim *reclaim, const struct strays *strays, uint64_t *count)
{
    int rc = 0;
    for (size_t at = 0; rc == 0 && at < strays->len; ++*count) {
        uint32_t key_len = 0;
        memcpy(&key_len, strays->bytes + at, sizeof(key_len));
        const struct goblin_slice key = {strays->bytes + at + sizeof(key_len), key_len};
        rc = move(reclaim, key, true);
        at += sizeof(key_len) + key_len;
    }
    return rc;
}

/* If the segment's own listing was incomplete, the index is asked. */
static int take_strays(struct reclaim *reclaim)
{
    struct goblin *store = reclaim->store;
    struct strays strays = {.reclaim = reclaim, .bytes = malloc(STRAY_BYTES)};
    if (strays.bytes == NULL) {
        return -ENOMEM;
    }
    uint64_t cursor = 0;
    uint64_t count = 0;
    int rc = 0;
    do {
        strays.len = 0;
        do {
            gb_index_scan_bucket(store->index, &cursor, gather, &strays);
        } while (cursor != 0 && strays.len < STRAY_BYTES / 2);
        rc = move_strays(reclaim, &strays, &count);
    } while (rc == 0 && cursor != 0);
    free(strays.bytes);
    gb_store_log(store, GOBLIN_LOG_WARN, "segment %u: %llu objects were missing from its summary",
                 reclaim->victim.segment->slot, (unsigned long long)count);
    return rc;
}

/* ---- what has been emptied ----------------------------------------------------------------- */

/* Segments of which nothing is needed any more, once what has replaced it is safe. Until they are
 * wiped they count as there: what guards against them stays, in the other ones too. */
struct group {
    struct emptied {
        struct gb_victim victim;
        bool moved; /* something out of it */
        int fault;
    } some[GB_WIPES_MAX / 2];
    unsigned count;
};

struct dead_list {
    unsigned lane;
    bool *dead; /* by slot */
};

static bool note_if_dead(void *arg, struct gb_segment *segment)
{
    struct dead_list *list = arg;
    list->dead[segment->slot] = segment->lane == list->lane &&
                                segment->status == GB_SEGMENT_SEALED &&
                                atomic_load(&segment->live_bytes) == 0;
    return false;
}

/* Syncs a lane, and notes of which of its segments that makes safe what has replaced them: where
 * most is dead, as in a cache that is overwritten, one sync does for many. */
static int sync_lane(struct goblin *store, struct gb_lane *lane)
{
    struct gb_segments *segments = &store->segments;
    bool *dead = calloc(segments->count, sizeof(*dead));
    struct dead_list list = {.lane = lane->number, .dead = dead};
    if (dead != NULL) {
        (void)gb_segments_visit(segments, 0, note_if_dead, &list);
    }
    int rc = gb_segments_sync_streams(segments);
    rc = rc < 0 ? rc : gb_lane_synced(lane, gb_lane_serial(lane));
    for (uint32_t i = 0; dead != NULL && rc >= 0 && i < segments->count; i++) {
        if (dead[i]) { /* else it is others' */
            segments->table[i].outlived = true;
        }
    }
    free(dead);
    return rc;
}

/* What replaced an object of a segment, or moved on from it, must not be less safe than what it
 * replaces: all of it lies in the segment's own lane, but for the rest of a batch. */
static void secure(struct goblin *store, struct group *group)
{
    bool due[GB_LANES_MAX] = {false};
    int faults[GB_LANES_MAX] = {0};
    for (unsigned i = 0; i < group->count; i++) {
        struct gb_segment *segment = group->some[i].victim.segment;
        bool failing = atomic_load(&segment->failing);
        if (failing) {
            /* What was not safe in it is elsewhere now. */
            gb_lane_saved(&store->lanes[segment->lane], segment);
        }
        due[segment->lane] |= !segment->outlived || group->some[i].moved || failing;
    }
    for (unsigned i = 0; i < store->lane_count; i++) {
        faults[i] = due[i] ? sync_lane(store, &store->lanes[i]) : 0;
    }
    int batches = gb_batches_secure(store, GOBLIN_DURABILITY_SYNCED);
    for (unsigned i = 0; i < group->count; i++) {
        const struct gb_victim *victim = &group->some[i].victim;
        int rc = faults[victim->segment->lane];
        rc = rc < 0 ? rc : batches;
        /* A cache goes on beside a device that fails, as long as nothing can come back: to it what
         * it loses is evicted. */
        group->some[i].fault = victim->evict && victim->oldest ? 0 : rc == -EIO ? -EAGAIN : rc;
    }
}

/* The cleaner alone makes segments draining, and free again; but lanes change what lies beside. */
static bool is_drained(struct gb_segments *segments, const struct gb_segment *segment)
{
    return gb_segments_status(segments, segment) == GB_SEGMENT_DRAINING && !segment->stuck &&
           atomic_load(&segment->readers) == 0;
}

static int bury_entry(void *arg, const struct gb_entry *entry)
{
    bool object = entry->record.type == GB_RECORD_PUT || entry->record.type == GB_RECORD_EXTENT;
    const struct goblin_slice key = {entry->key, entry->record.key_len};
    int rc = object ? gb_relocate_bury(arg, key) : 0;
    return rc == GOBLIN_ECORRUPT ? -EIO : rc;
}

/* Its headers cannot be wiped, so the next opening reads it: what left it without a tombstone,
 * because it was the oldest, has one now, and what leaves later too. */
static void strand(struct goblin *store, struct gb_segment *segment, int fault)
{
    atomic_store_explicit(&store->forgetful, true, memory_order_relaxed);
    gb_segments_strand(&store->segments, segment);
    gb_store_log(store, GOBLIN_LOG_ERROR, "segment %u could not be freed (%s): it is lost",
                 segment->slot, goblin_strerror(fault));
    struct gb_mover mover;
    struct gb_tape records;
    if (gb_mover_init(&mover, store, segment) < 0) {
        return;
    }
    if (gb_tape_open(&records, &store->segments, segment) == 0) {
        uint64_t used = 0;
        bool sealed = false;
        (void)gb_tape_records(&records, bury_entry, &mover, &used, &sealed);
        gb_tape_close(&records);
    }
    gb_mover_fini(&mover);
}

/* Durably, before the slots can be reused: a tombstone elsewhere may only leave when what it guards
 * against is gone. Returns how many are free. */
static uint32_t wipe(struct goblin *store, struct gb_segment *const *drained, unsigned count)
{
    int results[GB_WIPES_MAX];
    uint32_t freed = 0;
    gb_headers_wipe_all(store, drained, count, results);
    for (unsigned i = 0; i < count; i++) {
        /* What the device refuses once it may take the next time. */
        int rc = results[i] < 0 ? gb_headers_wipe(store, drained[i]) : 0;
        if (is_hindered(store, rc) || rc == -ENOMEM) {
            continue; /* it stays draining */
        }
        if (rc < 0) {
            strand(store, drained[i], rc);
            continue;
        }
        atomic_store(&store->segments.lack, 0);
        gb_tally_add_shared(&store->tally, GB_COUNT_segments_reclaimed, 1);
        freed += gb_segments_free(&store->segments, drained[i]);
    }
    return freed;
}

uint32_t gb_reclaim_drained(struct goblin *store)
{
    struct gb_segments *segments = &store->segments;
    struct gb_segment *drained[GB_WIPES_MAX];
    unsigned some = 0;
    uint32_t freed = gb_segments_release(segments, false);
    uint32_t count = gb_segments_draining_count(segments) > 0 ? segments->count : 0;
    for (uint32_t i = 0; i < count; i++) {
        if (is_drained(segments, &segments->table[i])) {
            drained[some++] = &segments->table[i];
        }
        if (some == GB_WIPES_MAX || (some > 0 && i + 1 == count)) {
            freed += wipe(store, drained, some);
            some = 0;
        }
    }
    return freed;
}

/* Nothing names it any more. */
static void drain(struct goblin *store, struct gb_segment *segment)
{
    struct gb_lane *lane = &store->lanes[segment->lane];
    gb_segments_drain(&store->segments, segment);
    gb_lane_lock(lane);
    gb_lane_clean(lane, segment); /* the next one to take it may be another lane */
    gb_lane_unlock(lane);
}

/* Frees what can be made safe. 1, or the fault if that is none. */
static int release(struct goblin *store, struct group *group)
{
    int rc = 0;
    secure(store, group);
    for (unsigned i = 0; i < group->count; i++) {
        const struct emptied *emptied = &group->some[i];
        if (emptied->fault < 0) {
            gb_segments_keep(&store->segments, emptied->victim.segment);
            rc = rc == 0 ? emptied->fault : rc;
        } else {
            drain(store, emptied->victim.segment);
            rc = 1;
        }
    }
    if (rc < 0) {
        return rc;
    }
    struct gb_segment *others[GB_WIPES_MAX];
    unsigned count = gb_victim_choose_others(store, others, GB_WIPES_MAX - group->count);
    for (unsigned i = 0; i < count; i++) {
        gb_throttle_earn(store, (int64_t)store->segments.segment_bytes);
        drain(store, others[i]);
    }
    /* A request that looked the segment up has counted itself a reader by then. */
    gb_rcu_synchronize();
    (void)gb_reclaim_drained(store);
    return 1;
}

/* ---- one segment --------------------------------------------------------------------------- */

static int empty(struct reclaim *reclaim)
{
    struct goblin *store = reclaim->store;
    struct gb_segment *segment = reclaim->victim.segment;
    if (gb_victim_is_outdated(store, &reclaim->victim)) {
        earn(reclaim, store->segments.segment_bytes);
        return 0;
    }
    struct gb_tape records;
    int rc = gb_tape_open_narrow(&records, &store->segments, segment);
    if (rc < 0) {
        return rc;
    }
    records.preview = take_several;
    uint64_t used = 0;
    bool sealed = false;
    rc = gb_tape_records(&records, take_entry, reclaim, &used, &sealed);
    gb_tape_close(&records);
    if (rc == -EIO) {
        /* Its deletes are not known: only where they guard against nothing may it go. */
        reclaim->unsure = !reclaim->victim.oldest;
        rc = 0;
    }
    if (rc == 0 && atomic_load(&segment->live_bytes) > 0) {
        rc = take_strays(reclaim);
    }
    if (rc == 0) {
        earn(reclaim, store->segments.segment_bytes);
    }
    return rc == 0 && reclaim->unsure ? -EIO : rc;
}

static int reclaim_victim(struct goblin *store, const struct gb_victim *victim, struct group *group)
{
    struct reclaim reclaim = {
        .store = store,
        .victim = *victim,
        .budget = store->segments.segment_bytes / REINSERT_SHARE,
        .target = gb_reclaim_target(store),
        .resumed_ns = gb_now_ns(),
    };
    if (atomic_load(&victim->segment->batch) > atomic_load(&store->batches.settled)) {
        /* If it cannot be, what moves does so as what it is. */
        (void)gb_batches_settle(store);
    }
    int rc = gb_mover_init(&reclaim.mover, store, victim->segment);
    if (rc == 0) {
        rc = empty(&reclaim);
        gb_mover_fini(&reclaim.mover);
    }
    if (rc < 0) {
        gb_segments_keep(&store->segments, victim->segment);
        return rc;
    }
    group->some[group->count++] =
        (struct emptied){.victim = *victim, .moved = reclaim.mover.moved_bytes > 0};
    return 0;
}

uint32_t gb_reclaim_target(const struct goblin *store)
{
    const struct gb_segments *segments = &store->segments;
    /* Lanes fill up at about the same time: one for each and, in a cache of which that is a small
     * part, another one, so that they find some while the next are being emptied. A store that is
     * nearly full would have to move more for each that it keeps free. */
    bool cache = store->options.mode == GOBLIN_MODE_CACHE;
    uint32_t more = cache ? (uint32_t)gb_min(store->lane_count, segments->count / 64) : 0;
    /* Where there is room to spare, enough for writers to go on while a group is emptied. */
    uint64_t whole = segments->count * segments->segment_bytes;
    uint64_t spare = whole - gb_min(whole, gb_segments_live_bytes(segments));
    uint64_t ahead = gb_min(spare / SPARE_SHARE, 2 * GROUP_BYTES) / segments->segment_bytes;
    return gb_lane_reserve_segments(store, GB_CLAIM_PLAIN) +
           (uint32_t)gb_max(store->lane_count + more, ahead);
}

/* Small ones share their syncs, as long as there is room to move more. */
static bool takes_more(struct goblin *store, const struct group *group)
{
    struct gb_segments *segments = &store->segments;
    return group->count == 0 ||
           (group->count < GB_WIPES_MAX / 2 &&
            (group->count + 1) * segments->segment_bytes <= GROUP_BYTES &&
            gb_segments_free_count(segments) > 1 &&
            gb_segments_coming_count(segments) + group->count < gb_reclaim_target(store));
}

static int reclaim_group(struct goblin *store, enum gb_effort effort)
{
    struct group group = {.count = 0};
    struct gb_victim victim;
    int rc = 0;
    bool cramped = false;
    while (rc == 0 && takes_more(store, &group) && gb_victim_choose(store, effort, &victim)) {
        rc = reclaim_victim(store, &victim, &group);
        if (rc == -EBUSY) {
            rc = 0; /* guarded by now: the next one */
        } else if (rc == -ENOSPC && !victim.segment->cramped) {
            victim.segment->cramped = cramped = true; /* another may have nothing to write */
            rc = 0;
        } else if (rc < 0 && !gb_fault_is_lack(rc)) {
            victim.segment->stuck = true;
            gb_store_log(store, GOBLIN_LOG_ERROR,
                         "segment %u could not be garbage-collected (%s) and is skipped",
                         victim.segment->slot, goblin_strerror(rc));
        }
    }
    if (cramped) {
        gb_victim_retry_all(store);
        rc = rc == 0 ? -ENOSPC : rc;
    }
    return group.count > 0 ? release(store, &group) : rc;
}

int gb_reclaim_segment(struct goblin *store, struct gb_segment *segment)
{
    struct group group = {.count = 0};
    struct gb_victim victim;
    int rc =
        gb_victim_claim(store, segment, &victim) ? reclaim_victim(store, &victim, &group) : -EBUSY;
    rc = rc < 0 ? rc : release(store, &group);
    if (rc >= 0 && gb_segments_status(&store->segments, segment) != GB_SEGMENT_FREE) {
        return -EIO;
    }
    return rc < 0 ? rc : 0;
}

int gb_reclaim_some(struct goblin *store, enum gb_effort effort)
{
    if (atomic_load(&store->segments.lack) < 0 &&
        gb_segments_draining_count(&store->segments) > 0 && gb_reclaim_drained(store) == 0) {
        return 0; /* more would be emptied, or evicted, and not be freed either */
    }
    int rc = reclaim_group(store, effort);
    if (is_for_want_of_room(rc) && effort == GB_EFFORT_ANY &&
        store->options.mode == GOBLIN_MODE_CACHE) {
        rc = reclaim_group(store, GB_EFFORT_EVICT);
    }
    return is_for_want_of_room(rc) || is_hindered(store, rc) ? 0 : rc;
}
