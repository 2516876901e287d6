/*
 * Completes the segments with the twins that a killed process has left (log/twins.h).
 *
 * Problem: A twin may be outdated, or torn by a power loss. Its segment may have been freed, or
 * have synced records in the same pages. A read-only open must see its records without writing.
 *
 * Method: A twin counts only if the header of its segment has its salt, and the segment has no
 * footer. It becomes a range of the segment's overlay (disk/segment_overlay.h), and is cut before
 * its first record that does not verify. A writable open then merges the overlays into the files,
 * syncs those, and empties the file BLOCKS. If a write fails, overlay and file stay for this run.
 *
 * Invariants: Only bytes of whole, verified records replace bytes of a segment.
 *
 * Threads: the one that opens the store.
 */
#ifndef GB_ENGINE_COMPLETION_H
#define GB_ENGINE_COMPLETION_H

#include "engine/core/store.h"

/* Call this after the headers have been read, and before any record. Returns 0, -ENOMEM or the
 * error of a read, unless that has met a bad block. */
int gb_completion_run(struct goblin *store);

#endif
