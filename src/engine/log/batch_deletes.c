/* Remembers the deletes of recent batches: see batch_deletes.h. */
#include "engine/log/batch_deletes.h"

#include "base/assert.h"
#include "engine/log/batches.h"

void gb_batch_deletes_add(struct gb_lane *lane, struct gb_batch_delete entry)
{
    GB_ASSERT_LOCKED(&lane->lock);
    struct gb_batch_deletes *deletes = &lane->store->batches.deletes;
    const uint32_t size = GB_BATCH_DELETES / lane->store->lane_count;
    uint32_t *newest = &deletes->newest[lane->number];
    *newest = (*newest + 1) % size;
    deletes->entries[lane->number * size + *newest] = entry;
}

uint64_t gb_batch_deletes_latest(struct gb_lane *lane, struct goblin_slice key)
{
    GB_ASSERT_LOCKED(&lane->lock);
    struct goblin *store = lane->store;
    const struct gb_batch_deletes *deletes = &store->batches.deletes;
    const uint32_t size = GB_BATCH_DELETES / store->lane_count;
    const uint64_t hash = gb_index_hash(store->index, key.data, key.len);
    const uint64_t durable =
        gb_max(atomic_load(&store->batches.settled), atomic_load(&deletes->synced));
    uint32_t at = deletes->newest[lane->number];
    for (uint32_t i = 0; i < size; i++, at = (at > 0 ? at : size) - 1) {
        const struct gb_batch_delete *entry = &deletes->entries[lane->number * size + at];
        if (entry->batch <= durable) {
            return 0;
        }
        if (entry->hash == hash) {
            return entry->batch;
        }
    }
    return GB_BATCH_FORGOTTEN;
}

enum gb_tombstone gb_batch_deletes_check(struct gb_lane *lane, struct goblin_slice key,
                                         uint64_t sequence)
{
    const uint64_t batch = gb_batch_deletes_latest(lane, key);
    if (batch == 0) {
        return GB_TOMBSTONE_SAFE;
    }
    if (batch != GB_BATCH_FORGOTTEN && sequence != 0 && batch > sequence) {
        return GB_TOMBSTONE_UNNEEDED;
    }
    return GB_TOMBSTONE_AFTER_SYNC;
}

int gb_batch_deletes_sync(struct goblin *store)
{
    const uint64_t last = atomic_load(&store->batches.last);
    int rc = gb_batches_make_durable(store, GOBLIN_DURABILITY_SYNCED);
    if (rc == 0) {
        atomic_store(&store->batches.deletes.synced, last);
    }
    return rc;
}
