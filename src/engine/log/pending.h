/*
 * The change list: the file PENDING, in which a cache saves a note of the changes that it has
 * acknowledged but may not have written (docs/adr/0031-pending-changes.md).
 *
 * Problem: With durability `none`, a change is acknowledged while its record is still in a write
 * block. If the process is killed, the record is lost and recovery would serve the key's older
 * value.
 *
 * Method: Before the acknowledgement, the key's hash and the change's sequence are stored in the
 * lane's ring in the file. The page cache keeps the file when the process dies, and the next open
 * drops the keys whose saved change is missing from the log (recovery/unwritten.h). A ring has an
 * entry for every record that the lane's write blocks can hold. Writing to the file can block, so
 * with `defer_listing` an event loop queues its entries in memory and writes them later. The list
 * is used only with `lose_writes_on_kill`; by default the records themselves are saved (shadows.h).
 * If the file cannot be written, changes wait for the drive (write_through.h).
 *
 * An ordered change (order.h) is lost with its predecessor, which may stay buffered in another lane
 * long after the change's own entry has been overwritten. So its record is marked as *listed*.
 *
 * Invariants: An entry is never removed; its sequence shows whether it still matters. Entries reach
 * the file in order. Before the entry of an unwritten record is overwritten, the lane sets its
 * *overflow mark*, which makes recovery drop all objects.
 */
#ifndef GB_ENGINE_PENDING_H
#define GB_ENGINE_PENDING_H

#include "engine/log/lane.h"

/* Returns whether the store's options call for a change list. */
static inline bool gb_pending_is_enabled(const struct goblin *store)
{
    return store->options.mode == GOBLIN_MODE_CACHE || store->options.never_stale;
}

/* Returns whether the store has the file. A volatile store saves its evictions there in any
 * case. */
static inline bool gb_pending_needs_file(const struct goblin *store)
{
    return gb_pending_is_enabled(store) || store->options.mode == GOBLIN_MODE_VOLATILE;
}

/* Opens the list for writing. Call it after recovery has read the old entries. A failure is logged,
 * and the store continues. */
void gb_pending_open(struct goblin *store);
void gb_pending_close(struct goblin *store);

/* Returns whether a change that is acknowledged at this durability must be saved. */
static inline bool gb_pending_is_required(const struct goblin *store,
                                          enum goblin_durability durability)
{
    const bool has_list = store->pending.file != NULL && gb_pending_is_enabled(store);
    return (has_list || store->pending.blocks.file != NULL) &&
           gb_put_durability(store, durability) <= GOBLIN_DURABILITY_NONE;
}

/* Returns whether gb_pending_add saves a change as an entry of the list, not in a shadow block. */
static inline bool gb_pending_lists_keys(const struct goblin *store)
{
    return store->options.lose_writes_on_kill;
}

/* Returns whether the queue of deferred entries has space for the changes, so that gb_pending_add
 * with `nowait` need not write to the file. The lane must be locked. */
bool gb_pending_has_space(const struct gb_lane *lane, uint32_t changes);

bool gb_pending_has_deferred(const struct gb_lane *lane);
/* Writes the lane's deferred entries to the file, in order. May block on the file system. It does
 * not need the lane's lock, so more entries may be queued meanwhile. */
void gb_pending_write_deferred(struct gb_lane *lane);

/* Saves a change. Call it after committing the record, with the lane still locked. With `nowait`
 * and the option `defer_listing`, the entry stays in memory until goblin_list_changes. */
void gb_pending_add(struct gb_lane *lane, const void *key, size_t key_len, uint64_t sequence,
                    bool nowait);

/* Likewise for an eviction that the watermark cannot describe. */
void gb_pending_add_eviction(struct gb_lane *lane, struct goblin_slice key, uint64_t sequence,
                             bool has_tombstone);

/* Clears the lane's overflow mark once the records of the overwritten entries are written, and
 * writes any deferred entries. The lane must be locked. */
void gb_pending_update_overflow(struct gb_lane *lane);

#endif
