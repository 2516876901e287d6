/*
 * Reclaiming disk. A segment is emptied by going through its records: what lives is moved or, where
 * a cache evicts, leaves; deletes move on while anything older of their lane is there, and so a
 * tombstone is written for whatever leaves a segment that is not the oldest of its lane. Then all
 * that replaces it is synced, its headers are wiped, and it is free (release.h).
 *
 * An error never costs store mode an object: the segment stays and is tried again with back-off. A
 * cache drops an object only if it is damaged, or in a bad block of a drive that can be read.
 */
#include "engine/gc/reclaim.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/clock.h"
#include "engine/core/evict.h"
#include "engine/gc/lost_changes.h"
#include "engine/gc/release.h"
#include "engine/gc/relocate.h"
#include "engine/gc/trial.h"
#include "engine/log/batches.h"
#include "engine/log/drive_cache.h"
#include "engine/log/lane_internal.h"
#include "engine/log/throttle.h"
#include "engine/util/rcu.h"

#define STRIDE_BYTES   (32 * GB_KIB) /* of a segment, between two looks at credit and clock */
#define BUSY_NS        INT64_C(250000)
#define REST_SHARE     3  /* of the time it worked, when all but one of the segments are free */
#define YIELD_LEISURE  10 /* of 100: with less, the cleaner does not wait for its turn at a drive */
#define REST_MAX_NS    INT64_C(20000000)
#define REINSERT_SHARE 4u  /* eviction copies at most 1/4 of a segment forward */
#define SPARE_SHARE    20u /* of the room that nothing lives in, what is kept free at the most */
#define GROUP_BYTES    (12 * GB_MIB) /* of segments that are freed together, if one is smaller */

/* Why a segment could not be emptied, apart from the error of a write. */
enum obstacle {
    NO_OBSTACLE,
    BAD_BLOCK,  /* some records stay, so the segment must not be wiped; the others have moved */
    READ_ERROR, /* that may pass */
};

struct reclaim {
    struct goblin *store;
    struct gb_victim victim;
    struct gb_mover mover;
    uint64_t budget;    /* bytes that eviction may still copy forward */
    uint64_t position;  /* up to which credit has been earned */
    uint64_t counted;   /* moved bytes that are off the writers' credit */
    int64_t resumed_ns; /* when the cleaner last rested */
    uint32_t target;    /* gb_reclaim_target when it began */
    enum obstacle obstacle;
    int64_t records; /* that a scan has found, without EXTENT records */
    int entry_error; /* of the record that ended the walk; 0: reading the list of records did */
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

static bool is_for_want_of_room(int rc)
{
    return rc == -ENOSPC || rc == -ENOMEM;
}

/* Whether the failed read of `tape` was that of a bad block, on a drive whose other segments can be
 * read. */
static bool met_bad_block(const struct reclaim *reclaim, const struct gb_segment_reader *tape)
{
    return tape->bad_block && gb_trial_reads(reclaim->store, reclaim->victim.segment->drive) == 0;
}

/* Moves an object, or in a cache drops one that can never be moved. */
static int move(struct reclaim *reclaim, struct goblin_slice key, bool elsewhere)
{
    struct gb_mover *mover = &reclaim->mover;
    uint64_t before = mover->moved_bytes;
    int rc = gb_relocate_object(mover, key);
    bool bad_block = mover->read_error < 0 && met_bad_block(reclaim, &mover->payloads);
    if (bad_block) {
        rc = gb_relocate_object(mover, key); /* an outage may have ended just before the probe */
        bad_block = mover->read_error < 0 && mover->payloads.bad_block;
    }
    reclaim->budget -= gb_min(reclaim->budget, mover->moved_bytes - before);
    if (mover->read_error < 0 && !bad_block) {
        reclaim->obstacle = READ_ERROR;
        return rc;
    }
    bool immovable = bad_block || rc == GOBLIN_ECORRUPT || rc == GOBLIN_ETOOBIG;
    if (immovable && reclaim->store->options.mode == GOBLIN_MODE_STORE) {
        reclaim->obstacle = BAD_BLOCK;
        return 0;
    }
    bool evicted = reclaim->victim.evict && is_for_want_of_room(rc);
    if (!immovable && !evicted) {
        return rc;
    }
    reclaim->budget = 0;
    if (evicted) {
        raise_horizon(reclaim, key);
    } else if (rc != GOBLIN_ECORRUPT) {
        gb_store_log(reclaim->store, GOBLIN_LOG_ERROR,
                     "segment %u: an object cannot be moved (%s) and is dropped",
                     reclaim->victim.segment->slot, goblin_strerror(rc));
    }
    bool dropped = drop(reclaim, key, evicted ? GB_COUNT_left_disk : GB_COUNT_left_bad);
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
        /* It stays as long as the segments that it clears, unless its own is failing. */
        if (!oldest && atomic_load(&reclaim->victim.segment->failing)) {
            return gb_relocate_keyless(&reclaim->mover, &entry->record);
        }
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
    reclaim->records += entry->record.type != GB_RECORD_EXTENT;
    mover->bound = false;
    mover->member = (struct gb_record){.sequence = 0};
    if (gb_batches_binds(reclaim->store, &entry->record)) {
        mover->member = entry->record;
    }
    int rc = deal_with(reclaim, entry);
    rc = rc < 0 ? rc : gb_relocate_stand_in(mover);
    mover->member = (struct gb_record){.sequence = 0};
    reclaim->entry_error = rc;
    return rc;
}

/* For a pass that moves nothing but live objects. */
static int take_live_entry(void *arg, const struct gb_entry *entry)
{
    struct reclaim *reclaim = arg;
    struct goblin *store = reclaim->store;
    const struct gb_record *record = &entry->record;
    if (record->type != GB_RECORD_PUT && record->type != GB_RECORD_EXTENT) {
        return 0;
    }
    struct gb_locked locked;
    gb_index_lock(store->index, gb_index_hash(store->index, entry->key, record->key_len), &locked);
    const struct gb_item *item = gb_index_find_locked(&locked, entry->key, record->key_len);
    bool live = item != NULL && gb_relocate_is_in(item, reclaim->victim.segment->slot);
    gb_index_unlock(&locked);
    return live ? take_entry(arg, entry) : 0;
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

/* ---- one segment --------------------------------------------------------------------------- */

/* Calls `visit` for the victim's records. Objects that a damaged list misses are found in the
 * index. */
static int walk(struct reclaim *reclaim, gb_segment_reader_fn visit)
{
    struct goblin *store = reclaim->store;
    struct gb_segment *segment = reclaim->victim.segment;
    struct gb_segment_reader records;
    int rc = gb_segment_reader_open_narrow(&records, &store->segments, segment);
    if (rc < 0) {
        return rc;
    }
    records.preview = take_several;
    reclaim->records = 0;
    uint64_t used = 0;
    bool sealed = false;
    rc = gb_segment_reader_records(&records, visit, reclaim, &used, &sealed);
    if (rc < 0 && reclaim->entry_error == 0) {
        gb_device_read_failed(store, gb_place(segment->slot, records.window_offset), rc);
        if (!met_bad_block(reclaim, &records)) {
            reclaim->obstacle = READ_ERROR;
        } else {
            /* Its deletes are not known: only where they guard against nothing may it go. */
            reclaim->obstacle = reclaim->victim.oldest ? reclaim->obstacle : BAD_BLOCK;
            rc = 0;
        }
    }
    gb_segment_reader_close(&records);
    if (rc == 0 && visit == take_entry && !sealed && gb_segment_is_in_doubt(segment) &&
        reclaim->records < atomic_load(&segment->records)) {
        rc = gb_lost_changes_restate(&reclaim->mover);
    }
    /* Those that a bad block has kept were in the list. */
    bool complete = sealed && reclaim->obstacle == BAD_BLOCK;
    return rc == 0 && !complete && atomic_load(&segment->live_bytes) > 0 ? take_strays(reclaim)
                                                                         : rc;
}

static int empty(struct reclaim *reclaim)
{
    struct goblin *store = reclaim->store;
    enum gb_segment_phase phase = reclaim->victim.segment->cleaning.phase;
    if (phase == GB_PHASE_EMPTIED) {
        return 0;
    }
    int rc = 0;
    if (!gb_victim_is_outdated(store, &reclaim->victim)) {
        /* While the bad block stays, each attempt would copy the tombstones again. */
        rc = phase == GB_PHASE_UNREADABLE ? walk(reclaim, take_live_entry) : 0;
        rc = rc == 0 && reclaim->obstacle == NO_OBSTACLE ? walk(reclaim, take_entry) : rc;
    }
    if (rc == 0) {
        earn(reclaim, store->segments.segment_bytes);
    }
    return rc == 0 && reclaim->obstacle == BAD_BLOCK ? -EIO : rc;
}

/* The victim stays in the log. Returns the error for the caller's next step. */
static int keep(const struct reclaim *reclaim, int rc)
{
    struct goblin *store = reclaim->store;
    struct gb_segment *segment = reclaim->victim.segment;
    gb_segments_keep(&store->segments, segment);
    if (reclaim->obstacle == BAD_BLOCK) {
        if (segment->cleaning.phase != GB_PHASE_UNREADABLE) {
            gb_store_log(store, GOBLIN_LOG_ERROR,
                         "segment %u could not be garbage-collected, because a part of it cannot "
                         "be read; goblin check lists the keys whose deletion frees it",
                         segment->slot);
        }
        segment->cleaning.phase = GB_PHASE_UNREADABLE;
        gb_victim_defer(store, segment, -ENOSPC); /* for writers it is just space that is taken */
        return -EBUSY;
    }
    if (reclaim->obstacle == READ_ERROR) {
        gb_victim_defer(store, segment, rc);
        return -EIO;
    }
    if (rc != -EBUSY && (!is_for_want_of_room(rc) || atomic_load(&segment->failing))) {
        gb_victim_defer(store, segment, rc);
    }
    return rc;
}

/* -EBUSY: not this one, but others may work. */
static int reclaim_victim(struct goblin *store, const struct gb_victim *victim,
                          struct gb_emptied_group *group)
{
    struct gb_segment *segment = victim->segment;
    struct reclaim reclaim = {
        .store = store,
        .victim = *victim,
        .budget = store->segments.segment_bytes / REINSERT_SHARE,
        .target = gb_reclaim_target(store),
        .resumed_ns = gb_now_ns(),
    };
    /* If its batches cannot be settled, their records move as members. */
    struct gb_backoff *backoff = &store->cleaning.records;
    if (atomic_load(&segment->batch) > atomic_load(&store->batches.settled) &&
        gb_backoff_is_due(backoff, gb_device_now_ms(store)) && gb_batches_settle(store) < 0) {
        gb_backoff_extend(backoff, gb_device_now_ms(store));
    }
    int rc = gb_mover_init(&reclaim.mover, store, segment);
    if (rc == 0) {
        rc = empty(&reclaim);
        gb_mover_fini(&reclaim.mover);
    }
    if (rc < 0) {
        return keep(&reclaim, rc);
    }
    /* After an earlier attempt that failed, what it moved may not be durable yet either. */
    bool moved = reclaim.mover.moved_bytes > 0 || segment->cleaning.failures > 0;
    segment->cleaning.phase = victim->streaming ? segment->cleaning.phase : GB_PHASE_EMPTIED;
    group->some[group->count++] = (struct gb_emptied){.victim = *victim, .moved = moved};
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
static bool takes_more(struct goblin *store, const struct gb_emptied_group *group)
{
    struct gb_segments *segments = &store->segments;
    return group->count == 0 ||
           (group->count < GB_WIPES_MAX / 2 &&
            (group->count + 1) * segments->segment_bytes <= GROUP_BYTES &&
            gb_segments_free_count(segments) > 1 &&
            gb_segments_coming_count(segments) + group->count < gb_reclaim_target(store));
}

static bool choose(struct goblin *store, enum gb_effort effort, struct gb_victim *victim)
{
    gb_trial_suspects(store);
    return gb_device_can_write(store) && gb_victim_choose(store, effort, victim);
}

static int reclaim_group(struct goblin *store, enum gb_effort effort)
{
    struct gb_emptied_group group = {.count = 0};
    struct gb_victim victim;
    int rc = 0;
    bool cramped = false;
    while (rc == 0 && takes_more(store, &group) && choose(store, effort, &victim)) {
        rc = reclaim_victim(store, &victim, &group);
        if (rc == -EBUSY) {
            rc = 0; /* guarded or deferred by now: the next one */
        } else if (rc == -ENOSPC && !victim.segment->cramped) {
            victim.segment->cramped = cramped = true; /* another may have nothing to write */
            rc = 0;
        }
    }
    if (cramped) {
        gb_victim_retry_all(store);
        rc = rc == 0 ? -ENOSPC : rc;
    }
    return group.count > 0 ? gb_release_group(store, &group) : rc;
}

int gb_reclaim_segment(struct goblin *store, struct gb_segment *segment)
{
    struct gb_emptied_group group = {.count = 0};
    struct gb_victim victim;
    if (!gb_victim_claim(store, segment, &victim)) {
        return -EBUSY;
    }
    int rc = reclaim_victim(store, &victim, &group);
    if (rc < 0) {
        return segment->cleaning.phase == GB_PHASE_UNREADABLE ? -EIO : rc;
    }
    rc = gb_release_group(store, &group);
    if (rc >= 0 && gb_segments_status(&store->segments, segment) != GB_SEGMENT_FREE) {
        return -EIO;
    }
    return rc < 0 ? rc : 0;
}

int gb_reclaim_some(struct goblin *store, enum gb_effort effort)
{
    int rc = reclaim_group(store, effort);
    if (is_for_want_of_room(rc) && effort == GB_EFFORT_ANY &&
        store->options.mode == GOBLIN_MODE_CACHE) {
        rc = reclaim_group(store, GB_EFFORT_EVICT);
    }
    if (rc == 0 && effort == GB_EFFORT_ANY) {
        gb_victim_expire_errors(store);
    }
    return is_for_want_of_room(rc) ? 0 : rc;
}
