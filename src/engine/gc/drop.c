/*
 * Drops and evicts objects of a victim segment.
 *
 * Problem: The log holds an evicted object until its segment is wiped. After a kill it must not
 * return, and no other object may be lost in its place. A tombstone for each would cost a cache of
 * small objects nearly as many writes as the objects did.
 *
 * Method: The usual victim is the oldest segment of its lane, so one number describes what has been
 * evicted from it: the lane's watermark (core/files/pending_file.h), up to which recovery drops
 * everything. The watermark cannot describe an object in any other segment, nor one that has
 * extents in the victim and its PUT record in a later segment. Such an object is evicted like a
 * delete, with a tombstone and an entry in the change list (log/pending.h).
 *
 * Invariants: The watermark or the change list covers an object before it leaves the index. The
 * watermark passes no live record but those of the objects that are being evicted, and no record
 * whose copy a crash could still lose.
 */
#include "engine/gc/drop.h"

#include "base/assert.h"
#include "engine/core/residency/evict.h"
#include "engine/log/pending.h"

/* The log holds the object until the segment is wiped, so the store is flagged: a delete of an
 * absent key must now write a tombstone. An expired object needs no flag, because it is still
 * expired after recovery. */
void gb_drop_item_locked(struct goblin *store, struct gb_locked *locked, const struct gb_item *item,
                         enum gb_counter reason)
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
    } else if (reason == GB_COUNT_left_ram) {
        gb_evict_locked(store, locked, item, GOBLIN_EVICTION_RAM);
    } else {
        bool removed = gb_evict_forget_locked(store, locked, item, GB_ABSENCE_LOST);
        gb_counters_add_shared(&store->counters, reason, removed);
    }
}

bool gb_drop_if_in_victim(struct gb_mover *mover, struct goblin_slice key, enum gb_counter reason)
{
    struct gb_lookup lookup;
    const struct gb_item *item = gb_catalog_lock(mover->store, key.data, key.len, &lookup);
    bool here = item != NULL && gb_relocate_is_in(item, mover->segment->slot);
    if (here) {
        gb_drop_item_locked(mover->store, &lookup.locked, item, reason);
    }
    gb_catalog_unlock(&lookup);
    return here;
}

/* Fills in the tombstone's version and sequence. Returns false if the key's object has no part in
 * the victim. */
static bool prepare_tombstone(struct gb_mover *mover, struct goblin_slice key,
                              struct gb_record *record)
{
    struct gb_lookup lookup;
    const struct gb_item *item = gb_catalog_lock(mover->store, key.data, key.len, &lookup);
    bool here = item != NULL && gb_relocate_is_in(item, mover->segment->slot);
    if (here) {
        record->version = atomic_load_explicit(&item->version, memory_order_relaxed);
        record->sequence = gb_store_next_sequence(mover->store);
    }
    gb_catalog_unlock(&lookup);
    return here;
}

/* The lane's lock keeps the key from being stored again until the object has left the index. */
int gb_drop_with_tombstone(struct gb_mover *mover, struct goblin_slice key, bool even_unrecorded)
{
    struct goblin *store = mover->store;
    struct gb_lane *lane = gb_store_lane(store, key.data, key.len);
    struct gb_append append = {
        .record = {.type = GB_RECORD_DELETE, .key_len = (uint16_t)key.len},
        .key = key.data,
        .priority = GB_PRIORITY_MOVE,
    };
    gb_lane_lock(lane);
    int rc = gb_lane_begin(lane, &append);
    bool evicts = (rc == 0 || even_unrecorded) && prepare_tombstone(mover, key, &append.record);
    uint64_t sequence = append.record.sequence;
    if (rc == 0 && evicts) {
        (void)gb_lane_commit(lane, &append, sequence);
        gb_mover_count(mover, (uint32_t)key.len, 0);
    } else if (rc == 0) {
        gb_lane_cancel(lane, &append);
    }
    if (evicts) {
        gb_pending_add_eviction(lane, key, sequence, rc == 0);
        (void)gb_drop_if_in_victim(mover, key, GB_COUNT_left_disk);
    }
    gb_lane_unlock(lane);
    return rc;
}

static void drop_record(struct goblin *store, const struct gb_entry *entry, enum gb_counter reason)
{
    const struct gb_record *record = &entry->record;
    struct gb_lookup lookup;
    const struct gb_item *item = gb_catalog_lock(store, entry->key, record->key_len, &lookup);
    if (item != NULL &&
        atomic_load_explicit(&item->sequence, memory_order_relaxed) == record->sequence) {
        bool expired = gb_store_expired(store, gb_item_expiry(item));
        gb_drop_item_locked(store, &lookup.locked, item, expired ? GB_COUNT_left_expired : reason);
    }
    gb_catalog_unlock(&lookup);
}

void gb_drop_below_watermark(struct gb_mover *mover, const struct gb_entry *entries, size_t count,
                             enum gb_counter reason)
{
    uint64_t last_sequence = 0;
    for (size_t i = 0; i < count; i++) {
        GB_DEV_ASSERT(entries[i].record.type == GB_RECORD_PUT);
        last_sequence = gb_max(last_sequence, entries[i].record.sequence);
    }
    gb_pending_file_raise(mover->store, mover->segment->lane, last_sequence);
    for (size_t i = 0; i < count; i++) {
        drop_record(mover->store, &entries[i], reason);
    }
}
