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
 * An eviction by the watermark (drop.c) takes two walks. The first moves the objects that are
 * reinserted (reinsertion.h). The second evicts the rest, after the sync: until then a crash could
 * lose a copy, and the watermark would hide its original.
 *
 * Invariants: An error never costs store mode an object: the segment stays, and is tried again with
 * back-off. Apart from expiry and eviction, a cache drops an object only if it is damaged, is in a
 * bad block of a drive that can otherwise be read, or has too many extents to be moved.
 */
#include "engine/gc/empty.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "engine/gc/drop.h"
#include "engine/gc/expired_space.h"
#include "engine/gc/health_probe.h"
#include "engine/gc/lost_changes.h"
#include "engine/gc/pace.h"
#include "engine/gc/reinsertion.h"
#include "engine/gc/relocate.h"
#include "engine/log/batches.h"

/* The part of the victim's size that the current walk earns writers as credit. */
struct walk_share {
    uint64_t start;
    unsigned walks; /* it earns 1/walks of the size */
};

/* The state of emptying one victim. */
struct emptying {
    struct goblin *store;
    struct gb_victim victim;
    struct gb_mover mover;
    struct gb_pace pace;
    struct walk_share share;
    enum gb_live_objects live_objects;   /* their treatment in the current walk */
    struct gb_reinsertion_limits limits; /* of an eviction */
    enum gb_obstacle obstacle;           /* a bad block does not end the walk; the others do */
    int64_t records;                     /* visited in the current walk, without EXTENT records */
    /* Error of the last record visited; 0: none, so a failed walk failed to read the list. */
    int entry_error;
};

/* ---- one object ---------------------------------------------------------------------------- */

/* What happens to the object of a PUT or EXTENT record in the victim. */
enum emptying_fate {
    FATE_REPLACED, /* the record is dead, and its key has a newer object */
    FATE_ABSENT,   /* the key is not in the index */
    FATE_MOVE,
    FATE_EVICT,
    FATE_EXPIRED, /* and dropped from the index */
};

/* Decides the fate of the entry's object. Drops the object from the index if it has expired. */
static enum emptying_fate decide_fate(struct emptying *emptying, const struct gb_entry *entry)
{
    struct goblin *store = emptying->store;
    const struct gb_record *record = &entry->record;
    uint32_t slot = emptying->victim.segment->slot;
    const unsigned reinsertions_of_owner = gb_reinsertion_count_of_owner(
        &emptying->mover, (struct goblin_slice){entry->key, record->key_len});
    struct gb_lookup lookup;
    const struct gb_item *item = gb_catalog_lock(store, entry->key, record->key_len, &lookup);
    enum emptying_fate fate = item == NULL ? FATE_ABSENT : FATE_REPLACED;
    bool extents = item != NULL && gb_item_form(item) == GB_FORM_EXTENTS;
    /* A PUT is live if the item has its sequence or its payload, an EXTENT if the item has any
     * extent here. */
    bool live = item != NULL && (record->type == GB_RECORD_EXTENT
                                     ? extents && gb_relocate_has_extent_in(item, slot)
                                     : gb_expired_space_live_span(entry, item, slot) > 0);
    if (live) {
        uint64_t expiry = gb_item_expiry_meta(item);
        bool expired = gb_expired(gb_expiry_of(expiry), gb_store_expiry_now_ms(store));
        bool moves =
            emptying->victim.eviction == GB_EVICTION_NONE ||
            gb_reinsertion_keeps(&emptying->limits, &emptying->mover, item, reinsertions_of_owner);
        fate = moves ? FATE_MOVE : FATE_EVICT;
        if (expired) {
            fate = FATE_EXPIRED;
            gb_drop_item_locked(store, &lookup.locked, item, GB_COUNT_left_expired);
        }
    }
    gb_catalog_unlock(&lookup);
    return fate;
}

/* Evicts the key's object, or leaves it to the second walk if the watermark can describe it.
 * Returns 0 if the walk can continue. */
static int evict(struct emptying *emptying, struct goblin_slice key)
{
    const struct gb_victim *victim = &emptying->victim;
    if (victim->eviction == GB_EVICTION_BY_WATERMARK) {
        struct gb_lookup lookup;
        const struct gb_item *item = gb_catalog_lock(emptying->store, key.data, key.len, &lookup);
        bool put_is_here = item != NULL && !gb_item_ram_only(item) &&
                           gb_place_slot(atomic_load(&item->place)) == victim->segment->slot;
        gb_catalog_unlock(&lookup);
        if (put_is_here) {
            return 0;
        }
    }
    /* The lane's oldest segment must be freed even without space for the tombstone, or no space
     * would ever become free. */
    int rc = gb_drop_with_tombstone(&emptying->mover, key, victim->oldest);
    return victim->oldest ? 0 : rc;
}

/* Writes a tombstone for a dropped object, unless no other segment can hold a record of its key.
 * That is the case if the victim is the oldest of its lane, no rescue has copied a record past it,
 * and `elsewhere` is false. `elsewhere` is set for an extent, whose PUT may be in a later segment,
 * and for an unlisted object. */
static int write_tombstone(struct emptying *emptying, struct goblin_slice key, bool elsewhere)
{
    if (emptying->victim.oldest && !elsewhere &&
        !atomic_load(&emptying->victim.segment->writing.overrides_later)) {
        return 0;
    }
    int rc = gb_relocate_write_tombstone(&emptying->mover, key);
    if (rc < 0 && !emptying->victim.oldest) {
        /* The record stays in the log, and the next attempt visits it again. */
        atomic_store_explicit(&emptying->store->log_has_unindexed, true, memory_order_relaxed);
        return rc;
    }
    return 0; /* as in `evict` */
}

static bool is_out_of_space(int rc)
{
    return rc == -ENOSPC || rc == -ENOMEM;
}

/* Returns whether the reader's last failure was a bad block, on a drive whose other segments can be
 * read. */
static bool met_bad_block(const struct emptying *emptying, const struct gb_segment_reader *reader)
{
    return reader->bad_block &&
           gb_health_probe_reads(emptying->store, emptying->victim.segment->drive) == 0;
}

/* Moves the key's object out of the victim. If the object can never be moved, store mode keeps
 * the segment and a cache drops the object. An eviction also drops it if there is no
 * space or memory for the copy. Returns 0 if the walk can continue. For `elsewhere` see
 * write_tombstone. */
static int move_or_drop(struct emptying *emptying, struct goblin_slice key, bool elsewhere)
{
    struct gb_mover *mover = &emptying->mover;
    int rc = gb_relocate_object(mover, key);
    bool bad_block = mover->read_error < 0 && met_bad_block(emptying, &mover->payloads);
    if (bad_block) {
        /* Try once more: the read may have failed in an outage that ended just before the probe. */
        rc = gb_relocate_object(mover, key);
        bad_block = mover->read_error < 0 && mover->payloads.bad_block;
    }
    if (mover->read_error < 0 && !bad_block) {
        emptying->obstacle = GB_OBSTACLE_READ;
        return rc;
    }
    bool immovable = bad_block || rc == GOBLIN_ECORRUPT || rc == GOBLIN_ETOOBIG;
    if (immovable && emptying->store->options.mode != GOBLIN_MODE_CACHE) {
        emptying->obstacle = GB_OBSTACLE_BAD_BLOCK;
        return 0;
    }
    bool evicted = emptying->victim.eviction != GB_EVICTION_NONE && is_out_of_space(rc);
    if (!immovable && !evicted) {
        return rc;
    }
    if (evicted) {
        gb_reinsertion_exhaust(&emptying->limits);
        return evict(emptying, key);
    }
    if (rc != GOBLIN_ECORRUPT) {
        gb_store_log(emptying->store, GOBLIN_LOG_ERROR,
                     "segment %u: an object cannot be moved (%s) and is dropped",
                     emptying->victim.segment->slot, goblin_strerror(rc));
    }
    bool dropped = gb_drop_if_in_victim(mover, key, GB_COUNT_left_bad);
    return dropped ? write_tombstone(emptying, key, elsewhere) : 0;
}

/* Handles a PUT or EXTENT record of the victim. Returns 0 or an error that ends the walk. */
static int collect_object(struct emptying *emptying, const struct gb_entry *entry)
{
    const struct goblin_slice key = {entry->key, entry->record.key_len};
    bool extent = entry->record.type == GB_RECORD_EXTENT;
    switch (decide_fate(emptying, entry)) {
    case FATE_MOVE:
        return move_or_drop(emptying, key, extent);
    case FATE_EVICT:
        return evict(emptying, key);
    case FATE_EXPIRED:
        return write_tombstone(emptying, key, extent);
    case FATE_ABSENT:
        /* The object may have been dropped without a tombstone, and an older record of its key must
         * not become current. That also applies to an extent: without it, recovery ignores the
         * object's PUT. */
        return atomic_load_explicit(&emptying->store->log_has_unindexed, memory_order_relaxed)
                   ? write_tombstone(emptying, key, extent)
                   : 0;
    case FATE_REPLACED:
    default:
        return 0;
    }
}

/* Notes that the current walk has reached `offset` in the victim. */
static void note_progress(struct emptying *emptying, uint64_t offset)
{
    const struct walk_share *share = &emptying->share;
    gb_pace_advance(&emptying->pace, &emptying->mover, share->start + offset / share->walks);
}

/* Preview callback of the segment reader: the fast path for replaced and small objects. Returns a
 * bit for each entry that needs no visit. */
static uint32_t on_preview(void *arg, const struct gb_entry *entries, size_t count)
{
    struct emptying *emptying = arg;
    GB_DEV_ASSERT(!gb_record_is_member(&emptying->mover.member));
    note_progress(emptying, entries[0].place);
    if (emptying->live_objects == GB_LIVE_MOVE_READ &&
        !gb_reinsertion_is_ample(&emptying->limits, &emptying->mover, GB_RELOCATE_GROUP_BYTES)) {
        emptying->live_objects = GB_LIVE_SKIP_UNREAD;
    }
    return gb_relocate_small_objects(&emptying->mover, entries, count, emptying->live_objects);
}

/* Moves or drops one record of the victim, according to its type. Returns 0 or an error that ends
 * the walk. */
static int collect_record(struct emptying *emptying, const struct gb_entry *entry)
{
    bool oldest = emptying->victim.oldest;
    switch (entry->record.type) {
    case GB_RECORD_DELETE:
    case GB_RECORD_META:
        return oldest ? 0 : gb_relocate_delete_or_meta(&emptying->mover, entry);
    case GB_RECORD_CLEAR:
        if (entry->record.sequence <= atomic_load(&emptying->store->cleared.superseded)) {
            return 0;
        }
        emptying->victim.segment->cleaning.clear_sequence = entry->record.sequence;
        /* A CLEAR keeps its segment in the log as long as the older segments that it clears. A copy
         * would keep its old sequence, out of order in the lane, and would hold a newer segment for
         * even longer. So it moves only out of a failing segment, where it could be lost. */
        if (!oldest && atomic_load(&emptying->victim.segment->health.failing)) {
            return gb_relocate_keyless(&emptying->mover, &entry->record);
        }
        if (!oldest && emptying->obstacle == GB_OBSTACLE_NONE) {
            emptying->obstacle = GB_OBSTACLE_CLEAR;
        }
        return oldest ? 0 : -ECANCELED;
    case GB_RECORD_PUT:
    case GB_RECORD_EXTENT:
        return collect_object(emptying, entry);
    case GB_RECORD_VOID:
        /* The oldest segment's VOID can be dropped, unless the segment is failing: the device may
         * refuse the wipe, and the members that the VOID cancels would survive. */
        return oldest && !atomic_load(&emptying->victim.segment->health.failing)
                   ? 0
                   : gb_relocate_keyless(&emptying->mover, &entry->record);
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
    struct emptying *emptying = arg;
    struct gb_mover *mover = &emptying->mover;
    note_progress(emptying, entry->place);
    if (entry->record.type != GB_RECORD_EXTENT &&
        !gb_segment_is_rescued(emptying->victim.segment, entry->place)) {
        emptying->records++;
    }
    mover->member_written = false;
    mover->member = (struct gb_record){.sequence = 0};
    if (gb_batches_needs_member(emptying->store, &entry->record)) {
        mover->member = entry->record;
    }
    mover->sequence = entry->record.type != GB_RECORD_EXTENT ? entry->record.sequence : 0;
    int rc = collect_record(emptying, entry);
    mover->sequence = 0;
    if (rc >= 0) {
        rc = gb_relocate_write_standin(mover);
    }
    mover->member = (struct gb_record){.sequence = 0};
    emptying->entry_error = rc;
    return rc;
}

/* Like on_record, but skips all records except those of objects that still have a part in the
 * victim. */
static int on_live_record(void *arg, const struct gb_entry *entry)
{
    struct emptying *emptying = arg;
    struct goblin *store = emptying->store;
    const struct gb_record *record = &entry->record;
    if (record->type != GB_RECORD_PUT && record->type != GB_RECORD_EXTENT) {
        return 0;
    }
    struct gb_lookup lookup;
    const struct gb_item *item = gb_catalog_lock(store, entry->key, record->key_len, &lookup);
    bool live = item != NULL && gb_relocate_is_in(item, emptying->victim.segment->slot);
    gb_catalog_unlock(&lookup);
    return live ? on_record(arg, entry) : 0;
}

/* The preview in the second walk of an eviction, which evicts a whole group of objects. */
static uint32_t on_remaining_preview(void *arg, const struct gb_entry *entries, size_t count)
{
    struct emptying *emptying = arg;
    const uint32_t replaced = on_preview(arg, entries, count);
    struct gb_entry puts[GB_SEGMENT_READER_PREVIEW];
    size_t put_count = 0;
    for (size_t i = 0; i < count; i++) {
        if (entries[i].record.type == GB_RECORD_PUT && (replaced >> i & 1) == 0) {
            puts[put_count++] = entries[i];
        }
    }
    gb_drop_below_watermark(&emptying->mover, puts, put_count, GB_COUNT_left_disk);
    return UINT32_MAX;
}

/* Visits one record in that walk, if the victim has no summary to preview. */
static int on_remaining_record(void *arg, const struct gb_entry *entry)
{
    struct emptying *emptying = arg;
    note_progress(emptying, entry->place);
    if (entry->record.type == GB_RECORD_PUT) {
        gb_drop_below_watermark(&emptying->mover, entry, 1, GB_COUNT_left_disk);
    }
    return 0;
}

/* ---- objects missing from the victim's list of records -------------------------------------- */

#define UNLISTED_BYTES (32 * GB_KIB) /* keys are moved once this many bytes of them have gathered */

struct emptying_unlisted {
    const struct emptying *emptying;
    unsigned char *bytes; /* each key as a uint32_t length followed by its bytes */
    size_t len;
    size_t capacity;
    int error;
};

/* Index visitor: adds the item's key to the list if the object has a part in the victim. */
static void collect_unlisted_key(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)locked;
    struct emptying_unlisted *unlisted = arg;
    uint32_t slot = unlisted->emptying->victim.segment->slot;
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

static int move_unlisted_keys(struct emptying *emptying, const struct emptying_unlisted *unlisted,
                              uint64_t *count)
{
    int rc = 0;
    for (size_t at = 0; rc == 0 && at < unlisted->len; ++*count) {
        uint32_t key_len = 0;
        memcpy(&key_len, unlisted->bytes + at, sizeof(key_len));
        const struct goblin_slice key = {unlisted->bytes + at + sizeof(key_len), key_len};
        rc = move_or_drop(emptying, key, true);
        at += sizeof(key_len) + key_len;
    }
    return rc;
}

/* Scans the whole index for objects that still have a part in the victim, and moves them. This is
 * the fallback for a segment whose own list of records was incomplete. */
static int move_unlisted_objects(struct emptying *emptying)
{
    struct goblin *store = emptying->store;
    struct emptying_unlisted unlisted = {.emptying = emptying};
    struct gb_catalog_cursor cursor = {};
    bool more = true;
    uint64_t count = 0;
    int rc = 0;
    do {
        unlisted.len = 0;
        do {
            more = gb_catalog_step(store, &cursor, collect_unlisted_key, &unlisted);
        } while (more && unlisted.len < UNLISTED_BYTES);
        rc = unlisted.error < 0 ? unlisted.error : move_unlisted_keys(emptying, &unlisted, &count);
    } while (rc == 0 && more);
    free(unlisted.bytes);
    gb_store_log(store, GOBLIN_LOG_WARN, "segment %u: %llu objects were missing from its summary",
                 emptying->victim.segment->slot, (unsigned long long)count);
    return rc;
}

/* ---- one segment --------------------------------------------------------------------------- */

/* Calls `visit` for the victim's records, then uses the index to move the objects that a damaged
 * list has missed. Returns 0 or an error; after a failed read it also sets emptying->obstacle. */
static int walk_victim(struct emptying *emptying, gb_segment_reader_fn visit)
{
    struct goblin *store = emptying->store;
    struct gb_segment *segment = emptying->victim.segment;
    GB_DEV_ASSERT(segment->cleaning.phase != GB_PHASE_EMPTIED);
    struct gb_segment_reader records;
    int rc = gb_segment_reader_open_narrow(&records, &store->segments, segment);
    if (rc < 0) {
        return rc;
    }
    records.preview = visit == on_remaining_record ? on_remaining_preview : on_preview;
    records.checked_before = visit == on_remaining_record;
    emptying->records = 0;
    uint64_t used = 0;
    bool sealed = false;
    rc = gb_segment_reader_records(&records, visit, emptying, &used, &sealed);
    /* The error is not a visitor's, so the list of records itself could not be read. */
    if (rc < 0 && emptying->entry_error == 0) {
        gb_device_read_failed(store, gb_place(segment->slot, records.window_offset), rc);
        if (!met_bad_block(emptying, &records)) {
            emptying->obstacle = GB_OBSTACLE_READ;
        } else {
            /* The segment's tombstones are unknown. It may be freed only if it is the oldest of its
             * lane, where they override nothing. */
            emptying->obstacle =
                emptying->victim.oldest ? emptying->obstacle : GB_OBSTACLE_BAD_BLOCK;
            rc = 0;
        }
    }
    gb_segment_reader_close(&records);
    /* Records are missing after a failed sync, and some may be deletes or metadata updates. */
    if (rc == 0 && visit == on_record && !sealed && gb_segment_is_at_risk(segment) &&
        emptying->records < atomic_load(&segment->records)) {
        rc = gb_lost_changes_rewrite(&emptying->mover);
    }
    /* Live bytes that remain because of a bad block were in the summary, so a scan of the index
     * would find no others. */
    bool complete = sealed && emptying->obstacle == GB_OBSTACLE_BAD_BLOCK;
    /* The objects that are left for the watermark are live too. */
    if (emptying->victim.eviction == GB_EVICTION_BY_WATERMARK) {
        complete = true;
    }
    return rc == 0 && !complete && atomic_load(&segment->live_bytes) > 0
               ? move_unlisted_objects(emptying)
               : rc;
}

/* Runs the walks that the victim needs. Returns 0 or the error that ended one. */
static int walk_as_needed(struct emptying *emptying)
{
    enum gb_segment_phase phase = emptying->victim.segment->cleaning.phase;
    if (phase == GB_PHASE_EMPTIED) {
        return 0;
    }
    int rc = 0;
    if (!gb_victim_is_obsolete(emptying->store, &emptying->victim)) {
        /* After a bad block, first try the live objects alone. While the block stays bad, each full
         * attempt would copy the tombstones again. */
        rc = phase == GB_PHASE_UNREADABLE ? walk_victim(emptying, on_live_record) : 0;
        rc = rc == 0 && emptying->obstacle == GB_OBSTACLE_NONE ? walk_victim(emptying, on_record)
                                                               : rc;
    }
    return rc;
}

static int walk_reinsertion(struct emptying *emptying)
{
    emptying->mover.purpose = GB_MOVE_TO_REINSERT;
    uint64_t segment_bytes = emptying->store->segments.segment_bytes;
    emptying->limits = gb_reinsertion_begin(&emptying->mover, segment_bytes);
    int rc = walk_as_needed(emptying);
    gb_reinsertion_end(&emptying->limits, &emptying->mover, segment_bytes);
    return rc;
}

static int walk_remaining(struct emptying *emptying)
{
    const _Atomic uint64_t *live_bytes = &emptying->victim.segment->live_bytes;
    int rc = atomic_load(live_bytes) > 0 ? walk_victim(emptying, on_remaining_record) : 0;
    if (rc == 0 && atomic_load(live_bytes) > 0) {
        emptying->obstacle = GB_OBSTACLE_UNLISTED;
    }
    return rc;
}

static enum gb_obstacle obstacle_of(int error)
{
    switch (error) {
    case 0:
        return GB_OBSTACLE_NONE;
    case -ENOSPC:
        return GB_OBSTACLE_SPACE;
    case -ENOMEM:
        return GB_OBSTACLE_MEMORY;
    default:
        return GB_OBSTACLE_WRITE;
    }
}

/* Runs `walk` with a mover, and credits writers with the walk's share of the victim. */
static struct gb_emptying_result run_walk(struct emptying *emptying, uint32_t target,
                                          int (*walk)(struct emptying *))
{
    struct goblin *store = emptying->store;
    const struct walk_share *share = &emptying->share;
    gb_pace_init(&emptying->pace, target, share->start);
    int rc = gb_mover_init(&emptying->mover, store, emptying->victim.segment);
    if (rc == 0) {
        rc = walk(emptying);
        gb_mover_fini(&emptying->mover);
    }
    if (rc == 0) {
        gb_pace_credit(&emptying->pace, &emptying->mover,
                       share->start + store->segments.segment_bytes / share->walks);
    }
    struct gb_emptying_result result = {
        .obstacle = emptying->obstacle != GB_OBSTACLE_NONE ? emptying->obstacle : obstacle_of(rc),
        .error = rc,
        .moved = emptying->mover.moved_bytes > 0,
    };
    if (result.obstacle == GB_OBSTACLE_BAD_BLOCK || result.obstacle == GB_OBSTACLE_UNLISTED) {
        result.error = -EIO;
    } else if (result.obstacle == GB_OBSTACLE_CLEAR) {
        result.error = -EBUSY;
    }
    return result;
}

struct gb_emptying_result gb_empty_victim(struct goblin *store, const struct gb_victim *victim,
                                          uint32_t target)
{
    static const enum gb_live_objects live_objects[] = {
        [GB_EVICTION_NONE] = GB_LIVE_MOVE_SMALL,
        [GB_EVICTION_BY_WATERMARK] = GB_LIVE_MOVE_READ,
        [GB_EVICTION_BY_TOMBSTONE] = GB_LIVE_VISIT,
    };
    struct emptying emptying = {
        .store = store,
        .victim = *victim,
        .share = {.walks = victim->eviction == GB_EVICTION_BY_WATERMARK ? 2 : 1},
        .live_objects = live_objects[victim->eviction],
    };
    return run_walk(&emptying, target,
                    victim->eviction == GB_EVICTION_NONE ? walk_as_needed : walk_reinsertion);
}

struct gb_emptying_result gb_empty_evict_rest(struct goblin *store, const struct gb_victim *victim,
                                              uint32_t target)
{
    GB_DEV_ASSERT(victim->eviction == GB_EVICTION_BY_WATERMARK);
    struct emptying emptying = {
        .store = store,
        .victim = *victim,
        .share = {.start = store->segments.segment_bytes / 2, .walks = 2},
        .live_objects = GB_LIVE_VISIT,
    };
    return run_walk(&emptying, target, walk_remaining);
}
