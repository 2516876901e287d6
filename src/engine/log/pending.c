/*
 * Writes the change list: the lanes' rings, their overflow marks and the queues of deferred
 * entries. pending.h describes the method.
 */
#include "engine/log/pending.h"

#include <stdlib.h>

#include "base/assert.h"
#include "engine/core/memory/budget.h"
#include "engine/disk/drive_files.h"
#include "engine/format/format_pending.h"
#include "engine/log/shadows.h"
#include "engine/log/write_through.h"

#define ENTRIES_PER_CHANGE 2u /* most entries per change: its own and an overflow mark */

static_assert(GB_LANES_MAX <= GB_PENDING_OVERFLOW_MARKS, "every lane has a mark");

/* ---- deferred entries ---------------------------------------------------------------------- */

static uint32_t count_deferred(const struct gb_deferred *deferred)
{
    uint32_t written = atomic_load_explicit(&deferred->written, memory_order_acquire);
    return atomic_load_explicit(&deferred->added, memory_order_acquire) - written;
}

bool gb_pending_has_deferred(const struct gb_lane *lane)
{
    return count_deferred(&lane->deferred) > 0;
}

static void write_entry(struct gb_lane *lane, uint64_t index, uint64_t hash, uint64_t sequence)
{
    if (gb_pending_file_put(lane->store, index, hash, sequence) < 0) {
        gb_write_through_note_unprotected(lane);
    }
}

void gb_pending_write_deferred(struct gb_lane *lane)
{
    struct gb_deferred *deferred = &lane->deferred;
    if (count_deferred(deferred) == 0) {
        return;
    }
    (void)pthread_mutex_lock(&deferred->lock);
    uint32_t end = atomic_load_explicit(&deferred->added, memory_order_acquire);
    for (uint32_t i = atomic_load(&deferred->written); i != end; i++) {
        const struct gb_deferred_entry *entry = &deferred->entries[i & (deferred->capacity - 1)];
        write_entry(lane, entry->index, entry->hash, entry->sequence);
    }
    atomic_store_explicit(&deferred->written, end, memory_order_release);
    (void)pthread_mutex_unlock(&deferred->lock);
}

/* Like gb_pending_write_deferred, for the holder of the lane's lock: declares a stall, so that
 * readers need not wait. */
static void write_deferred_locked(struct gb_lane *lane)
{
    GB_ASSERT_LOCKED(&lane->lock);
    if (count_deferred(&lane->deferred) > 0) {
        gb_lane_stall_begin(lane);
        gb_pending_write_deferred(lane);
        gb_lane_stall_end(lane);
    }
}

/* Writes the entry at `index` of the file, or queues it if saving is deferred. In that case every
 * entry goes through the queue, so that the file receives them in order. */
static void add_entry(struct gb_lane *lane, uint64_t index, uint64_t hash, uint64_t sequence)
{
    struct gb_deferred *deferred = &lane->deferred;
    if (deferred->entries == NULL) {
        write_entry(lane, index, hash, sequence);
        return;
    }
    if (count_deferred(deferred) == deferred->capacity) {
        write_deferred_locked(lane);
    }
    GB_DEV_ASSERT(count_deferred(deferred) < deferred->capacity);
    uint32_t at = atomic_load_explicit(&deferred->added, memory_order_relaxed);
    deferred->entries[at & (deferred->capacity - 1)] =
        (struct gb_deferred_entry){index, hash, sequence};
    atomic_store_explicit(&deferred->added, at + 1, memory_order_release);
}

bool gb_pending_has_space(const struct gb_lane *lane, uint32_t changes)
{
    GB_ASSERT_LOCKED(&lane->lock);
    const struct gb_deferred *deferred = &lane->deferred;
    return deferred->entries == NULL ||
           count_deferred(deferred) + changes * ENTRIES_PER_CHANGE <= deferred->capacity;
}

/* ---- the rings ----------------------------------------------------------------------------- */

/* Returns how many of the lane's entries, counted from the open, belong to records that are known
 * to be written. Each block remembers the count at its start, so the oldest unwritten block sets
 * the limit. The count does not advance while there are failed blocks, or unwritten blocks that may
 * hold rescued records. */
static uint64_t count_written(const struct gb_lane *lane)
{
    uint64_t written = lane->rescues == NULL ? lane->changes_added : lane->changes_written;
    for (unsigned i = 0; i < lane->block_count; i++) {
        const struct gb_write_block *block = &lane->blocks[i];
        if (block->state != GB_WRITE_FREE) {
            bool rescued = block->serial <= atomic_load(&lane->moved_to);
            written = gb_min(written, rescued ? lane->changes_written : block->changes_added);
        }
    }
    return written;
}

/* Sets the lane's overflow mark while the ring is too short for the entries of unwritten records,
 * and clears it otherwise. Only a stalled or failed write causes an overflow. `listed` is the
 * lane's number of entries, including one that is about to be added. */
static void update_overflow_mark(struct gb_lane *lane, uint64_t listed)
{
    struct goblin *store = lane->store;
    lane->changes_written = count_written(lane);
    GB_DEV_ASSERT(lane->changes_written <= listed);
    bool overflows = listed - lane->changes_written > store->pending.ring;
    if (overflows != lane->overflows) {
        lane->overflows = overflows;
        add_entry(lane, lane->number, gb_pending_hash(store->segments.store_id, "", 0),
                  overflows ? UINT64_MAX : 0);
    }
}

static void add_hash(struct gb_lane *lane, const void *key, size_t key_len, uint64_t sequence,
                     bool nowait)
{
    GB_ASSERT_LOCKED(&lane->lock);
    struct goblin *store = lane->store;
    uint32_t ring = store->pending.ring;
    /* changes_written is a lower bound. Recompute it only when the ring appears to be full. */
    if (lane->changes_added - lane->changes_written >= ring) {
        update_overflow_mark(lane, lane->changes_added + 1);
    }
    add_entry(lane, GB_PENDING_RINGS + (uint64_t)lane->number * ring + lane->list_at,
              gb_pending_hash(store->segments.store_id, key, key_len), sequence);
    lane->list_at = lane->list_at + 1 == ring ? 0 : lane->list_at + 1;
    lane->changes_added++;
    if (!nowait) {
        write_deferred_locked(lane);
    }
}

void gb_pending_add(struct gb_lane *lane, const void *key, size_t key_len, uint64_t sequence,
                    bool nowait)
{
    if (gb_pending_lists_keys(lane->store)) {
        add_hash(lane, key, key_len, sequence, nowait);
    } else {
        gb_shadows_add(lane, nowait);
    }
}

void gb_pending_add_eviction(struct gb_lane *lane, struct goblin_slice key, uint64_t sequence,
                             bool has_tombstone)
{
    bool has_shadow = has_tombstone && lane->store->pending.blocks.file != NULL;
    if (has_shadow) {
        gb_shadows_add(lane, false);
    }
    if (lane->store->pending.file != NULL && (!has_shadow || gb_write_through_is_on(lane))) {
        gb_lane_stall_begin(lane);
        add_hash(lane, key.data, key.len, sequence, false);
        gb_lane_stall_end(lane);
    }
}

void gb_pending_update_overflow(struct gb_lane *lane)
{
    GB_ASSERT_LOCKED(&lane->lock);
    if (lane->store->pending.file != NULL) {
        update_overflow_mark(lane, lane->changes_added);
        write_deferred_locked(lane);
    }
}

/* ---- the file ------------------------------------------------------------------------------ */

/* Resizes the file to fit the rings, which keeps the watermarks, and maps it. */
static int map_file(struct goblin *store)
{
    struct gb_pending_list *pending = &store->pending;
    uint64_t len = gb_pending_bytes(store->lane_count, pending->ring);
    int rc = gb_io_map_prepare(pending->file, len);
    if (rc >= 0) {
        rc = gb_io_map(pending->file, len, &store->options, &pending->mapping);
    }
    if (rc == 0) {
        (void)gb_budget_take(store, GB_ACCOUNT_OTHER, len, UINT64_MAX);
    }
    return rc;
}

/* Allocates the queues of deferred entries. If that fails for a lane, the lane writes its entries
 * immediately. */
static void allocate_deferred_queues(struct goblin *store)
{
    uint32_t capacity = store->budget.plan.deferred_entries;
    for (unsigned i = 0; i < store->lane_count; i++) {
        struct gb_deferred *deferred = &store->lanes[i].deferred;
        deferred->capacity = capacity;
        deferred->entries = calloc(capacity, sizeof(*deferred->entries));
    }
    uint64_t bytes = (uint64_t)store->lane_count * capacity * sizeof(struct gb_deferred_entry);
    (void)gb_budget_take(store, GB_ACCOUNT_OTHER, bytes, UINT64_MAX);
}

void gb_pending_open(struct goblin *store)
{
    struct gb_pending_list *pending = &store->pending;
    if (!gb_pending_needs_file(store)) {
        return;
    }
    pending->ring = store->budget.plan.change_list_entries;
    int rc = gb_drive_open_named(gb_drives_first_present(store->drives), GB_PENDING_NAME,
                                 GB_OPEN_CREATE, &pending->file);
    if (rc < 0) {
        gb_pending_file_warn(store, rc);
    } else if (!store->options.maintenance) {
        (void)map_file(store); /* without a mapping, each entry costs a write call */
    }
    gb_pending_file_put_watermarks(store);
    if (pending->file != NULL && store->budget.plan.deferred_entries > 0) {
        allocate_deferred_queues(store);
    }
}

void gb_pending_close(struct goblin *store)
{
    gb_blocks_file_close(&store->pending.blocks);
    gb_io_unmap(&store->pending.mapping);
    if (store->pending.file != NULL) {
        store->io->ops->file_close(store->pending.file);
        store->pending.file = NULL;
    }
    gb_pending_file_fini(&store->pending);
}
