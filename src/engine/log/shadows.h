/*
 * Lets buffered changes survive a kill of the process (ADR 61), unless the option
 * `lose_writes_on_kill` is set.
 *
 * Problem: Each lane, an append stream of the log, collects records in *write blocks* in memory.
 * With durability `none`, a change is acknowledged while its record is still there. Waiting for the
 * drive is too slow, and a write block that is a mapped file would make every append wait for a
 * frozen file system.
 *
 * Method: Each write block has a *shadow block* in the file BLOCKS, which the page cache keeps when
 * the process dies. A change marks the bytes in all of its lane's unwritten blocks as *wanted*.
 * They are *saved*, that is copied to the shadow blocks, before the change is acknowledged: at
 * once, or by goblin_list_changes without the lane's lock. The next open adds them to the log's
 * segment files (recovery/completion.h). After a failed write of a block or a shadow block, the
 * lane's shadow blocks stay as they are, and the lane begins *write-through*: its changes wait for
 * the drive (write_through.h).
 *
 * Shadow blocks must stay small: in a full cgroup the kernel writes their dirty pages at once, and
 * the drive gets every byte twice. So all lanes divide a share of the memory, with an equal part
 * for each of two blocks per lane. A block is *cut*, that is submitted to the drive, once it holds
 * its part. A record that is larger than that part is not copied: it begins write-through.
 *
 * Invariants:
 * - A shadow block is a prefix of its write block. So it includes the records that garbage
 *   collection has moved there, to which later records may refer.
 * - In the file, a shadow block's length is zeroed before its reuse, and grows only after its bytes
 *   are stored. It may include zeros after them, up to the end of their page.
 * - A shadow block is no longer than the cut and one record.
 * - A block with wanted bytes is neither reused nor freed until they are saved.
 *
 * Locks: the lane's lock, then the lock of its shadow blocks. The caller holds the lane's lock,
 * unless noted.
 */
#ifndef GB_ENGINE_SHADOWS_H
#define GB_ENGINE_SHADOWS_H

#include "engine/log/lane.h"

/* Returns the number of bytes at which the lane's blocks are cut; their full size if the store
 * keeps no shadow blocks. */
uint32_t gb_shadows_cut_bytes(const struct gb_lane *lane);

/* Returns whether the record is too large for a shadow block. A value that is exactly as long as
 * the cut still fits with its metadata. Needs no lock. */
static inline bool gb_shadows_is_too_large(const struct gb_lane *lane,
                                           const struct gb_append *append)
{
    return append->part_len[0] + append->part_len[1] > lane->cut_bytes + GOBLIN_META_MAX;
}

/* Starts to keep shadow blocks, if the options call for them. Call it at the end of the open. */
void gb_shadows_open(struct goblin *store);

/* Marks the lane's records as wanted, and saves them unless `nowait` defers that. No append may be
 * open. */
void gb_shadows_add(struct gb_lane *lane, bool nowait);

/* Returns whether any wanted bytes are not saved yet. Needs no lock. */
bool gb_shadows_has_unsaved(const struct gb_lane *lane);
/* Saves all wanted bytes, or else marks them as unprotected (write_through.h). Needs no lock. */
void gb_shadows_save(struct gb_lane *lane);
/* Calls gb_shadows_save for every lane that has unsaved bytes. Needs no lock. */
void gb_shadows_save_all(struct goblin *store);

/* Returns whether all wanted bytes of the block are saved. Needs no lock. */
static inline bool gb_shadows_is_saved(const struct gb_lane *lane,
                                       const struct gb_write_block *block)
{
    const struct gb_shadow *shadow = &lane->shadows.of_block[block - lane->blocks];
    uint64_t wanted = atomic_load_explicit(&shadow->wanted, memory_order_acquire);
    return atomic_load_explicit(&shadow->saved, memory_order_acquire) >= wanted;
}

/* Makes gb_shadows_is_saved true for the block. Blocks: while the file system is frozen. */
void gb_shadows_release(struct gb_lane *lane, const struct gb_write_block *block);
/* Like gb_shadows_release for a block that has been written, and so needs no copy. Does nothing if
 * it would have to wait. */
void gb_shadows_skip(struct gb_lane *lane, const struct gb_write_block *block);

#endif
