/*
 * Garbage collection: decides what happens to each record of a segment that is to be freed.
 *
 * Problem: The log is append-only, so overwrites and deletes leave dead records in old segments.
 * Their space can be reused only a whole segment at a time. Freeing a segment must neither lose a
 * live object nor let recovery restore an older value of a key.
 *
 * Method: The cleaner picks a victim segment (victim.h) and walks its records. A live object is
 * appended to its lane again (relocate.h), unless it has expired or a cache evicts it. Tombstones
 * and metadata updates are appended again too, as long as the lane has an older segment whose
 * records they may override. For the same reason, an object that is dropped from any segment but
 * the oldest of its lane gets a tombstone. Then the replacements are synced, the victim's headers
 * are wiped, and the segment is free (release.h).
 *
 * Invariants: An error never costs store mode an object: the segment stays, and is tried again with
 * back-off. Apart from expiry and eviction, a cache drops an object only if it is damaged, is in a
 * bad block of a drive that can otherwise be read, or has too many extents to be moved.
 */
#include "engine/gc/reclaim.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/assert.h"
#include "base/clock.h"
#include "base/macros.h"
#include "engine/core/catalog_inline.h"
#include "engine/core/evict.h"
#include "engine/gc/health_probe.h"
#include "engine/gc/lost_changes.h"
#include "engine/gc/release.h"
#include "engine/gc/relocate.h"
#include "engine/log/batches.h"
#include "engine/log/drive_cache.h"
#include "engine/log/lane_internal.h"
#include "engine/log/throttle.h"
#include "engine/util/rcu.h"

#define STRIDE_BYTES   (32 * GB_KIB) /* of the victim, between updates of credit and pacing */
/* The cleaner works at least this long between two pauses. */
#define BUSY_NS        INT64_C(250000)
#define REST_SHARE     3  /* pause ÷ time worked, at a slack of 100 percent */
#define YIELD_SLACK    10 /* percent; with less slack the cleaner does not yield the drive */
#define REST_MAX_NS    INT64_C(20000000)
#define REINSERT_SHARE 4u  /* an eviction moves at most 1/4 of a segment's bytes */
#define SPARE_SHARE    20u /* at most 1/20 of the space without live data is kept free */
#define TIGHT_SHARE    6u  /* a store is nearly full if less than 1/6 is without live data */
/* Limit for a group of several victims that are freed together. */
#define GROUP_BYTES    (12 * GB_MIB)

/* The reason why a segment could not be emptied, other than a failed write. */
enum obstacle {
    NO_OBSTACLE,
    BAD_BLOCK,  /* some records stay, so the segment must not be wiped; the others have moved */
    READ_ERROR, /* a read failed, perhaps only temporarily */
};

/* The state of collecting one victim. */
struct reclaim {
    struct goblin *store;
    struct gb_victim victim;
    struct gb_mover mover;
    uint64_t budget;        /* bytes that an eviction may still move instead of dropping */
    uint64_t position;      /* offset in the victim up to which writers have been credited */
    uint64_t charged_bytes; /* the part of mover.cost_bytes already deducted from that credit */
    int64_t resumed_ns;     /* when the cleaner's last pause ended */
    uint32_t target;        /* gb_reclaim_target at the start */
    enum obstacle obstacle;
    int64_t records; /* visited in the current walk, without EXTENT records */
    /* Error of the last record visited; 0: none, so a failed walk failed to read the list. */
    int entry_error;
};

/* ---- one object ---------------------------------------------------------------------------- */

/* Removes an item from the index and counts it under `reason`; its bucket is locked. The log holds
 * the object until the segment is wiped, so the store is flagged: a delete of an absent key must
 * now write a tombstone. An expired object needs no flag, because it is still expired after
 * recovery. */
static void drop_item_locked(struct goblin *store, struct gb_locked *locked,
                             const struct gb_item *item, enum gb_counter reason)
{
    GB_DEV_ASSERT(reason == GB_COUNT_left_expired || store->options.mode == GOBLIN_MODE_CACHE);
    if (reason != GB_COUNT_left_expired) {
        atomic_store_explicit(&store->log_has_unindexed, true, memory_order_relaxed);
    }
    if (reason == GB_COUNT_left_bad) {
        gb_store_report_loss(store, gb_item_key(item), gb_item_key_len(item));
    }
    if (reason == GB_COUNT_left_disk) {
        gb_evict_locked(store, locked, item, GOBLIN_EVICTION_DISK);
    } else {
        gb_store_forget_locked(store, locked, item);
        gb_tally_add_shared(&store->tally, reason, 1);
    }
}

/* Raises the lane's horizon (core/pending_file.h) to the key's object, if that is in the victim.
 * This must precede the eviction, because the log holds the object until the segment is wiped. */
static void raise_horizon(struct reclaim *reclaim, struct goblin_slice key)
{
    GB_DEV_ASSERT(reclaim->victim.evict);
    struct goblin *store = reclaim->store;
    const struct gb_segment *segment = reclaim->victim.segment;
    uint64_t hash = gb_index_hash(store->index, key.data, key.len);
    uint64_t sequence = 0;
    gb_rcu_read_lock();
    struct gb_glimpse lookup;
    struct gb_unpacked unpacked;
    const struct gb_item *item = gb_catalog_find(store, hash, key, &lookup, &unpacked);
    if (item != NULL && gb_relocate_is_in(item, segment->slot)) {
        sequence = atomic_load_explicit(&item->sequence, memory_order_relaxed);
    }
    gb_rcu_read_unlock();
    gb_pending_file_raise(store, segment->lane, sequence);
}

/* What happens to the object of a PUT or EXTENT record in the victim. */
enum fate {
    FATE_REPLACED, /* the record is dead, and its key has a newer object */
    FATE_ABSENT,   /* the key is not in the index */
    FATE_MOVE,
    FATE_DROPPED,
};

/* Decides the fate of the entry's object. Drops the object from the index if it has expired or is
 * evicted. */
static enum fate decide_fate(struct reclaim *reclaim, const struct gb_entry *entry)
{
    struct goblin *store = reclaim->store;
    const struct gb_record *record = &entry->record;
    uint32_t slot = reclaim->victim.segment->slot;
    struct gb_lookup lookup;
    const struct gb_item *item = gb_catalog_lock(store, entry->key, record->key_len, &lookup);
    enum fate fate = item == NULL ? FATE_ABSENT : FATE_REPLACED;
    bool extents = item != NULL && gb_item_form(item) == GB_FORM_EXTENTS;
    /* A PUT is live if the item has its sequence, an EXTENT if the item has any extent here. */
    bool live =
        item != NULL &&
        (record->type == GB_RECORD_EXTENT
             ? extents && gb_relocate_has_extent_in(item, slot)
             : atomic_load_explicit(&item->sequence, memory_order_relaxed) == record->sequence);
    if (live) {
        uint32_t epoch = atomic_load_explicit(&store->residency.epoch, memory_order_relaxed);
        uint8_t heat = atomic_load_explicit(&item->accesses, memory_order_relaxed);
        uint64_t expiry = gb_item_expiry_meta(item);
        bool expired = gb_expired(gb_expiry_of(expiry), gb_store_expiry_now_ms(store));
        /* An eviction spares objects that have been read, while the budget lasts. */
        bool spared = !extents && gb_heat_count(heat, epoch) > 0 &&
                      gb_span(record->key_len, gb_item_size(item)) <= reclaim->budget;
        fate = !expired && (!reclaim->victim.evict || spared) ? FATE_MOVE : FATE_DROPPED;
        if (fate == FATE_DROPPED) {
            drop_item_locked(store, &lookup.locked, item,
                             expired ? GB_COUNT_left_expired : GB_COUNT_left_disk);
        }
    }
    gb_catalog_unlock(&lookup);
    return fate;
}

/* Drops the key's object, which cannot be moved, if any part of it is in the victim. Returns
 * whether it did. */
static bool drop_if_in_victim(struct reclaim *reclaim, struct goblin_slice key,
                              enum gb_counter reason)
{
    struct goblin *store = reclaim->store;
    uint32_t slot = reclaim->victim.segment->slot;
    struct gb_lookup lookup;
    const struct gb_item *item = gb_catalog_lock(store, key.data, key.len, &lookup);
    bool here = item != NULL && gb_relocate_is_in(item, slot);
    if (here) {
        drop_item_locked(store, &lookup.locked, item, reason);
    }
    gb_catalog_unlock(&lookup);
    return here;
}

/* Writes a tombstone for a dropped object, unless no other segment can hold a record of its key.
 * That is the case if the victim is the oldest of its lane and `elsewhere` is false. `elsewhere` is
 * set for an extent, whose PUT may be in a later segment, and for an unlisted object. */
static int write_tombstone(struct reclaim *reclaim, struct goblin_slice key, bool elsewhere)
{
    if (reclaim->victim.oldest && !elsewhere) {
        return 0;
    }
    int rc = gb_relocate_write_tombstone(&reclaim->mover, key);
    if (rc < 0 && !reclaim->victim.oldest) {
        /* The record stays in the log, and the next attempt visits it again. */
        atomic_store_explicit(&reclaim->store->log_has_unindexed, true, memory_order_relaxed);
        return rc;
    }
    /* The lane's oldest segment must be freed even without space for the tombstone, or no space
     * would ever become free. */
    return 0;
}

static bool is_out_of_space(int rc)
{
    return rc == -ENOSPC || rc == -ENOMEM;
}

/* Returns whether the reader's last failure was a bad block, on a drive whose other segments can be
 * read. */
static bool met_bad_block(const struct reclaim *reclaim, const struct gb_segment_reader *reader)
{
    return reader->bad_block &&
           gb_health_probe_reads(reclaim->store, reclaim->victim.segment->drive) == 0;
}

/* Moves the key's object out of the victim. If the object can never be moved, store mode keeps
 * the segment (BAD_BLOCK) and a cache drops the object. An eviction also drops it if there is no
 * space or memory for the copy. Returns 0 if the walk can continue. For `elsewhere` see
 * write_tombstone. */
static int move_or_drop(struct reclaim *reclaim, struct goblin_slice key, bool elsewhere)
{
    struct gb_mover *mover = &reclaim->mover;
    uint64_t before = mover->moved_bytes;
    int rc = gb_relocate_object(mover, key);
    bool bad_block = mover->read_error < 0 && met_bad_block(reclaim, &mover->payloads);
    if (bad_block) {
        /* Try once more: the read may have failed in an outage that ended just before the probe. */
        rc = gb_relocate_object(mover, key);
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
    bool evicted = reclaim->victim.evict && is_out_of_space(rc);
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
    bool dropped =
        drop_if_in_victim(reclaim, key, evicted ? GB_COUNT_left_disk : GB_COUNT_left_bad);
    return dropped ? write_tombstone(reclaim, key, elsewhere) : 0;
}

/* Handles a PUT or EXTENT record of the victim. Returns 0 or an error that ends the walk. */
static int collect_object(struct reclaim *reclaim, const struct gb_entry *entry)
{
    const struct goblin_slice key = {entry->key, entry->record.key_len};
    bool extent = entry->record.type == GB_RECORD_EXTENT;
    if (reclaim->victim.evict) {
        raise_horizon(reclaim, key);
    }
    switch (decide_fate(reclaim, entry)) {
    case FATE_MOVE:
        return move_or_drop(reclaim, key, extent);
    case FATE_DROPPED:
        return write_tombstone(reclaim, key, extent);
    case FATE_ABSENT:
        /* The object may have been dropped without a tombstone, and an older record of its key must
         * not become current. That also applies to an extent: without it, recovery ignores the
         * object's PUT. */
        return atomic_load_explicit(&reclaim->store->log_has_unindexed, memory_order_relaxed)
                   ? write_tombstone(reclaim, key, extent)
                   : 0;
    case FATE_REPLACED:
    default:
        return 0;
    }
}

/* Credits the throttled writers (log/throttle.h) with the victim's bytes up to `position`, less the
 * bytes that had to be moved. */
static void credit_writers(struct reclaim *reclaim, uint64_t position)
{
    GB_DEV_ASSERT(reclaim->charged_bytes <= reclaim->mover.cost_bytes);
    uint64_t passed = position > reclaim->position ? position - reclaim->position : 0;
    uint64_t moved = reclaim->mover.cost_bytes - reclaim->charged_bytes;
    gb_throttle_earn(reclaim->store, (int64_t)passed - (int64_t)moved);
    reclaim->position += passed;
    reclaim->charged_bytes += moved;
}

/* Pauses the cleaner if it can afford to. The more segments are free, and the less credit writers
 * have taken in advance, the longer the pause. This spreads the moves out, because bursts would
 * delay readers. */
static void pace_cleaner(struct reclaim *reclaim)
{
    struct goblin *store = reclaim->store;
    if (!store->cleaner.running || atomic_load(&store->stopping)) {
        return;
    }
    int64_t reserve = gb_lane_reserved_segments(store, GB_CLAIM_PLAIN);
    GB_DEV_ASSERT(reclaim->target > reserve);
    int64_t spare = (int64_t)gb_segments_free_count(&store->segments) - reserve;
    /* The slack is a percentage: the spare segments as a share of those that the target requires,
     * multiplied by the share of the writers' advance credit that is still unused. */
    int64_t slack = spare * gb_throttle_percent_left(store) / (reclaim->target - reserve);
    int64_t busy_ns = gb_now_ns() - reclaim->resumed_ns;
    reclaim->mover.ahead.gentle =
        gb_drive_cache_has_readers(&gb_store_drive(store, reclaim->victim.segment)->cache);
    if (slack > YIELD_SLACK) {
        gb_drive_caches_yield(store);
    }
    int64_t rested_ns = gb_now_ns() - reclaim->resumed_ns - busy_ns;
    if (busy_ns + rested_ns < BUSY_NS) {
        return;
    }
    int64_t rest_ns = REST_SHARE * busy_ns * slack / 100 - rested_ns;
    if (rest_ns > 0) {
        const struct timespec pause = {.tv_nsec = rest_ns < REST_MAX_NS ? rest_ns : REST_MAX_NS};
        (void)nanosleep(&pause, NULL);
    }
    reclaim->resumed_ns = gb_now_ns();
}

/* Notes that the walk has reached `position`. Credits writers and pauses once per stride. */
static void note_progress(struct reclaim *reclaim, uint64_t position)
{
    if (position >= reclaim->position + STRIDE_BYTES) {
        credit_writers(reclaim, position);
        pace_cleaner(reclaim);
    }
}

/* Preview callback of the segment reader: the fast path for replaced and small objects. Returns a
 * bit for each entry that needs no visit. */
static uint32_t on_preview(void *arg, const struct gb_entry *entries, size_t count)
{
    struct reclaim *reclaim = arg;
    GB_DEV_ASSERT(!gb_record_is_member(&reclaim->mover.member));
    note_progress(reclaim, entries[0].place);
    return gb_relocate_small_objects(&reclaim->mover, entries, count, !reclaim->victim.evict);
}

/* Moves or drops one record of the victim, according to its type. Returns 0 or an error that ends
 * the walk; -EBUSY means that the victim must wait until it is the oldest of its lane. */
static int collect_record(struct reclaim *reclaim, const struct gb_entry *entry)
{
    bool oldest = reclaim->victim.oldest;
    switch (entry->record.type) {
    case GB_RECORD_DELETE:
    case GB_RECORD_META:
        return oldest ? 0 : gb_relocate_delete_or_meta(&reclaim->mover, entry);
    case GB_RECORD_CLEAR:
        /* A CLEAR keeps its segment in the log as long as the older segments that it clears. A copy
         * would keep its old sequence, out of order in the lane, and would hold a newer segment for
         * even longer. So it moves only out of a failing segment, where it could be lost. */
        if (!oldest && atomic_load(&reclaim->victim.segment->health.failing)) {
            return gb_relocate_keyless(&reclaim->mover, &entry->record);
        }
        reclaim->victim.segment->cleaning.wait = oldest ? GB_WAIT_NONE : GB_WAIT_FOR_OLDER;
        return oldest ? 0 : -EBUSY;
    case GB_RECORD_PUT:
    case GB_RECORD_EXTENT:
        return collect_object(reclaim, entry);
    case GB_RECORD_VOID:
        /* The oldest segment's VOID can be dropped, unless the segment is failing: the device may
         * refuse the wipe, and the members that the VOID cancels would survive. */
        return oldest && !atomic_load(&reclaim->victim.segment->health.failing)
                   ? 0
                   : gb_relocate_keyless(&reclaim->mover, &entry->record);
    case GB_RECORD_STANDIN: /* needed only as a batch member, which on_record handles */
    case GB_RECORD_SUMMARY:
    default:
        return 0;
    }
}

/* Visits one record of the victim. A member of an unsettled batch must stay countable
 * (log/batches.h): if it is not moved, a STANDIN record takes its place. */
static int on_record(void *arg, const struct gb_entry *entry)
{
    struct reclaim *reclaim = arg;
    struct gb_mover *mover = &reclaim->mover;
    note_progress(reclaim, entry->place);
    reclaim->records += entry->record.type != GB_RECORD_EXTENT;
    mover->member_written = false;
    mover->member = (struct gb_record){.sequence = 0};
    if (gb_batches_needs_member(reclaim->store, &entry->record)) {
        mover->member = entry->record;
    }
    int rc = collect_record(reclaim, entry);
    rc = rc < 0 ? rc : gb_relocate_write_standin(mover);
    mover->member = (struct gb_record){.sequence = 0};
    reclaim->entry_error = rc;
    return rc;
}

/* Like on_record, but skips all records except those of objects that still have a part in the
 * victim. */
static int on_live_record(void *arg, const struct gb_entry *entry)
{
    struct reclaim *reclaim = arg;
    struct goblin *store = reclaim->store;
    const struct gb_record *record = &entry->record;
    if (record->type != GB_RECORD_PUT && record->type != GB_RECORD_EXTENT) {
        return 0;
    }
    struct gb_lookup lookup;
    const struct gb_item *item = gb_catalog_lock(store, entry->key, record->key_len, &lookup);
    bool live = item != NULL && gb_relocate_is_in(item, reclaim->victim.segment->slot);
    gb_catalog_unlock(&lookup);
    return live ? on_record(arg, entry) : 0;
}

/* ---- objects missing from the victim's list of records -------------------------------------- */

#define UNLISTED_BYTES (32 * GB_KIB) /* keys are moved once this many bytes of them have gathered */

struct unlisted {
    const struct reclaim *reclaim;
    unsigned char *bytes; /* each key as a uint32_t length followed by its bytes */
    size_t len;
    size_t capacity;
    int error;
};

/* Index visitor: adds the item's key to the list if the object has a part in the victim. */
static void collect_unlisted_key(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)locked;
    struct unlisted *unlisted = arg;
    uint32_t slot = unlisted->reclaim->victim.segment->slot;
    uint32_t key_len = gb_item_key_len(item);
    if (!gb_relocate_is_in(item, slot)) {
        return;
    }
    const size_t len = unlisted->len + sizeof(key_len) + key_len;
    if (len > unlisted->capacity) {
        unsigned char *bytes = realloc(unlisted->bytes, len + UNLISTED_BYTES);
        if (bytes == NULL) {
            unlisted->error = -ENOMEM;
            return;
        }
        unlisted->bytes = bytes;
        unlisted->capacity = len + UNLISTED_BYTES;
    }
    memcpy(unlisted->bytes + unlisted->len, &key_len, sizeof(key_len));
    memcpy(unlisted->bytes + unlisted->len + sizeof(key_len), gb_item_key(item), key_len);
    unlisted->len = len;
}

static int move_unlisted_keys(struct reclaim *reclaim, const struct unlisted *unlisted,
                              uint64_t *count)
{
    int rc = 0;
    for (size_t at = 0; rc == 0 && at < unlisted->len; ++*count) {
        uint32_t key_len = 0;
        memcpy(&key_len, unlisted->bytes + at, sizeof(key_len));
        const struct goblin_slice key = {unlisted->bytes + at + sizeof(key_len), key_len};
        rc = move_or_drop(reclaim, key, true);
        at += sizeof(key_len) + key_len;
    }
    return rc;
}

/* Scans the whole index for objects that still have a part in the victim, and moves them. This is
 * the fallback for a segment whose own list of records was incomplete. */
static int move_unlisted_objects(struct reclaim *reclaim)
{
    struct goblin *store = reclaim->store;
    struct unlisted unlisted = {.reclaim = reclaim};
    struct gb_catalog_cursor cursor = {0};
    bool more = true;
    uint64_t count = 0;
    int rc = 0;
    do {
        unlisted.len = 0;
        do {
            more = gb_catalog_step(store, &cursor, collect_unlisted_key, &unlisted);
        } while (more && unlisted.len < UNLISTED_BYTES);
        rc = unlisted.error < 0 ? unlisted.error : move_unlisted_keys(reclaim, &unlisted, &count);
    } while (rc == 0 && more);
    free(unlisted.bytes);
    gb_store_log(store, GOBLIN_LOG_WARN, "segment %u: %llu objects were missing from its summary",
                 reclaim->victim.segment->slot, (unsigned long long)count);
    return rc;
}

/* ---- one segment --------------------------------------------------------------------------- */

/* Calls `visit` for the victim's records, then uses the index to move the objects that a damaged
 * list has missed. Returns 0 or an error; after a failed read it also sets reclaim->obstacle. */
static int walk_victim(struct reclaim *reclaim, gb_segment_reader_fn visit)
{
    struct goblin *store = reclaim->store;
    struct gb_segment *segment = reclaim->victim.segment;
    GB_DEV_ASSERT(segment->cleaning.phase != GB_PHASE_EMPTIED);
    struct gb_segment_reader records;
    int rc = gb_segment_reader_open_narrow(&records, &store->segments, segment);
    if (rc < 0) {
        return rc;
    }
    records.preview = on_preview;
    reclaim->records = 0;
    uint64_t used = 0;
    bool sealed = false;
    rc = gb_segment_reader_records(&records, visit, reclaim, &used, &sealed);
    /* The error is not a visitor's, so the list of records itself could not be read. */
    if (rc < 0 && reclaim->entry_error == 0) {
        gb_device_read_failed(store, gb_place(segment->slot, records.window_offset), rc);
        if (!met_bad_block(reclaim, &records)) {
            reclaim->obstacle = READ_ERROR;
        } else {
            /* The segment's tombstones are unknown. It may be freed only if it is the oldest of its
             * lane, where they override nothing. */
            reclaim->obstacle = reclaim->victim.oldest ? reclaim->obstacle : BAD_BLOCK;
            rc = 0;
        }
    }
    gb_segment_reader_close(&records);
    /* Records are missing after a failed sync, and some may be deletes or metadata updates. */
    if (rc == 0 && visit == on_record && !sealed && gb_segment_is_at_risk(segment) &&
        reclaim->records < atomic_load(&segment->records)) {
        rc = gb_lost_changes_rewrite(&reclaim->mover);
    }
    /* Live bytes that remain because of a bad block were in the summary, so a scan of the index
     * would find no others. */
    bool complete = sealed && reclaim->obstacle == BAD_BLOCK;
    return rc == 0 && !complete && atomic_load(&segment->live_bytes) > 0
               ? move_unlisted_objects(reclaim)
               : rc;
}

/* Moves or drops everything in the victim, unless that has been done or is unnecessary. Returns 0
 * if the segment is no longer needed, -EIO after a bad block, or another error. */
static int empty_victim(struct reclaim *reclaim)
{
    struct goblin *store = reclaim->store;
    enum gb_segment_phase phase = reclaim->victim.segment->cleaning.phase;
    if (phase == GB_PHASE_EMPTIED) {
        return 0;
    }
    int rc = 0;
    if (!gb_victim_is_obsolete(store, &reclaim->victim)) {
        /* After a bad block, first try the live objects alone. While the block stays bad, each full
         * attempt would copy the tombstones again. */
        rc = phase == GB_PHASE_UNREADABLE ? walk_victim(reclaim, on_live_record) : 0;
        rc = rc == 0 && reclaim->obstacle == NO_OBSTACLE ? walk_victim(reclaim, on_record) : rc;
    }
    if (rc == 0) {
        credit_writers(reclaim, store->segments.segment_bytes);
    }
    return rc == 0 && reclaim->obstacle == BAD_BLOCK ? -EIO : rc;
}

/* Returns a victim that could not be emptied to the sealed state, and defers its next attempt
 * according to the cause. Returns the error for reclaim_victim to pass on. */
static int keep_victim(const struct reclaim *reclaim, int rc)
{
    struct goblin *store = reclaim->store;
    struct gb_segment *segment = reclaim->victim.segment;
    GB_DEV_ASSERT(gb_segments_status(&store->segments, segment) == GB_SEGMENT_RECLAIMING);
    gb_segments_set_status(&store->segments, segment, GB_SEGMENT_SEALED);
    if (reclaim->obstacle == BAD_BLOCK) {
        if (segment->cleaning.phase != GB_PHASE_UNREADABLE) {
            gb_store_log(store, GOBLIN_LOG_ERROR,
                         "segment %u could not be garbage-collected, because a part of it cannot "
                         "be read; goblin check lists the keys whose deletion frees it",
                         segment->slot);
        }
        segment->cleaning.phase = GB_PHASE_UNREADABLE;
        gb_victim_defer(store, segment, -ENOSPC); /* to writers this is only a lack of space */
        return -EBUSY;
    }
    if (reclaim->obstacle == READ_ERROR) {
        gb_victim_defer(store, segment, rc);
        return -EIO;
    }
    /* No back-off for a CLEAR that must stay, nor for a lack of space in a healthy segment. */
    if (rc != -EBUSY && (!is_out_of_space(rc) || atomic_load(&segment->health.failing))) {
        gb_victim_defer(store, segment, rc);
    }
    return rc;
}

/* Empties the victim and adds it to `group`. On an error the victim stays in the log; -EBUSY means
 * that other victims may still work. */
static int reclaim_victim(struct goblin *store, const struct gb_victim *victim,
                          struct gb_emptied_group *group)
{
    struct gb_segment *segment = victim->segment;
    GB_DEV_ASSERT(gb_segments_status(&store->segments, segment) == GB_SEGMENT_RECLAIMING);
    GB_DEV_ASSERT(!victim->evict || !victim->streaming);
    GB_DEV_ASSERT(group->count < GB_ARRAY_LEN(group->entries));
    struct reclaim reclaim = {
        .store = store,
        .victim = *victim,
        .budget = store->segments.segment_bytes / REINSERT_SHARE,
        .target = gb_reclaim_target(store),
        .resumed_ns = gb_now_ns(),
    };
    /* Settle the victim's batches first. If that fails, their records move as batch members. */
    struct gb_backoff *backoff = &store->cleaning.records;
    if (atomic_load(&segment->batch) > atomic_load(&store->batches.settled) &&
        gb_backoff_is_due(backoff, gb_device_now_ms(store)) && gb_batches_settle(store) < 0) {
        gb_backoff_extend(backoff, gb_device_now_ms(store));
    }
    int rc = gb_mover_init(&reclaim.mover, store, segment);
    if (rc == 0) {
        rc = empty_victim(&reclaim);
        gb_mover_fini(&reclaim.mover);
    }
    if (rc < 0) {
        return keep_victim(&reclaim, rc);
    }
    /* The copies made by an earlier, failed attempt may not be durable yet either. */
    bool moved = reclaim.mover.moved_bytes > 0 || segment->cleaning.failures > 0;
    segment->cleaning.phase = victim->streaming ? segment->cleaning.phase : GB_PHASE_EMPTIED;
    group->entries[group->count++] = (struct gb_emptied){.victim = *victim, .moved = moved};
    return 0;
}

uint32_t gb_reclaim_target(const struct goblin *store)
{
    const struct gb_segments *segments = &store->segments;
    /* Lanes fill up at about the same time, so keep one segment free for each. A cache keeps a
     * second per lane, up to 1/64 of its segments, so that lanes find one while the next are being
     * emptied. Store mode does not: when nearly full, it would move more data for each segment kept
     * free. */
    bool cache = store->options.mode == GOBLIN_MODE_CACHE;
    uint32_t more = cache ? (uint32_t)gb_min(store->lane_count, segments->count / 64) : 0;
    /* With space to spare, keep enough free for writers to continue while a group is emptied. */
    uint64_t whole = segments->count * segments->segment_bytes;
    uint64_t spare = whole - gb_min(whole, gb_segments_live_bytes(segments));
    uint64_t ahead = gb_min(spare / SPARE_SHARE, 2 * GROUP_BYTES) / segments->segment_bytes;
    /* In a nearly full store, most writes are moves, and the lanes no longer fill up together. */
    uint32_t lanes = store->lane_count;
    if (!cache && spare < whole / TIGHT_SHARE) {
        lanes = (uint32_t)gb_min(lanes, lanes / 2 + 1);
    }
    return gb_lane_reserved_segments(store, GB_CLAIM_PLAIN) + (uint32_t)gb_max(lanes + more, ahead);
}

/* Returns whether to add another victim to the group. Small segments are grouped to share their
 * syncs, as long as there is space for more moves and more free segments are needed. */
static bool should_extend_group(struct goblin *store, const struct gb_emptied_group *group)
{
    struct gb_segments *segments = &store->segments;
    return group->count == 0 ||
           (group->count < GB_WIPES_MAX / 2 &&
            (group->count + 1) * segments->segment_bytes <= GROUP_BYTES &&
            gb_segments_free_count(segments) > 1 &&
            gb_segments_free_soon_count(segments) + group->count < gb_reclaim_target(store));
}

/* Claims the next victim. Probes suspected drives first, so that the choice knows of outages. */
static bool choose_victim(struct goblin *store, enum gb_effort effort, struct gb_victim *victim)
{
    gb_health_probe_suspects(store);
    return gb_device_can_write(store) && gb_victim_choose(store, effort, victim);
}

/* Empties a group of victims and frees them together. Returns 1 on progress, 0 if there was no
 * victim, or an error. */
static int reclaim_group(struct goblin *store, enum gb_effort effort)
{
    struct gb_emptied_group group = {.count = 0};
    struct gb_victim victim;
    int rc = 0;
    bool no_space = false;
    while (rc == 0 && should_extend_group(store, &group) && choose_victim(store, effort, &victim)) {
        rc = reclaim_victim(store, &victim, &group);
        if (rc == -EBUSY) {
            rc = 0; /* the victim is guarded or deferred now, so the next choice differs */
        } else if (rc == -ENOSPC && victim.segment->cleaning.wait != GB_WAIT_FOR_SPACE) {
            /* Skip this victim for now: another may have nothing to move. */
            victim.segment->cleaning.wait = GB_WAIT_FOR_SPACE;
            no_space = true;
            rc = 0;
        }
    }
    if (no_space) {
        gb_victim_clear_no_space(store);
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
    /* A cache that has no space to move objects into evicts instead. */
    if (is_out_of_space(rc) && effort == GB_EFFORT_ANY &&
        store->options.mode == GOBLIN_MODE_CACHE) {
        rc = reclaim_group(store, GB_EFFORT_EVICT);
    }
    if (rc == 0 && effort == GB_EFFORT_ANY) {
        gb_victim_expire_errors(store);
    }
    return is_out_of_space(rc) ? 0 : rc;
}
