/*
 * Completes the segment files of the log with the records that a killed process had not written
 * yet. Such records are in *shadow blocks*, copies of the write
 * buffers in the file BLOCKS (log/shadows.h). An open calls the three functions below in their
 * order.
 *
 * Problem: A shadow block may be outdated, or torn by a power loss. Its segment may have been
 * freed, or have synced records in the same pages. A read-only open must see its records without
 * writing. And an open may yet be refused, as when a segment's headers cannot be read: that
 * segment's shadow block is then the only copy of acknowledged changes, and must be there for the
 * next attempt.
 *
 * Method: A shadow block counts only if its segment is unfinished (has no footer), and both have
 * the same *salt*, a number that changes whenever the segment file is reused. The shadow block
 * becomes a range of the segment's *overlay* (disk/segment_overlay.h), which reads see in place of
 * the file's bytes. The range is cut before its first record that does not verify. Recovery reads
 * the log through the overlays. Only when recovery has accepted the store does a writable open
 * merge them into the segment files, sync those, and empty the file BLOCKS. If a write fails, the
 * overlay and BLOCKS stay until the store is closed, and BLOCKS is synced.
 *
 * Invariants: Only bytes of whole, verified records replace bytes of a segment. Nothing is written
 * before recovery has succeeded.
 *
 * Threads: the one that opens the store.
 */
#ifndef GB_ENGINE_COMPLETION_H
#define GB_ENGINE_COMPLETION_H

#include "engine/core/store.h"

/* Builds the overlays. Call it after the headers have been read, and before any record. Returns 0,
 * -ENOMEM or the error of a read, unless that has met a bad block. */
int gb_completion_load(struct goblin *store);

/* Writes the shadow blocks' records to their segments. Call it after recovery, and before a
 * checkpoint can refer to them. If that fails, logs it and syncs the file BLOCKS instead. Returns
 * 0, or the error of that sync, which must fail the open. */
int gb_completion_write(struct goblin *store);

/* Empties the file BLOCKS, if all its records are in their segments. Call it once the new epoch
 * (the number of this open, epochs.h) is recorded, because a drive that refuses the epoch makes the
 * open start again. */
void gb_completion_discard_shadows(struct goblin *store);

#endif
