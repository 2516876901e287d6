/*
 * Makes a segment durable again after a failed sync.
 *
 * Problem: After fdatasync has failed, the kernel may consider the pages clean although the device
 * never got them, and a second call succeeds without writing anything. The segment is therefore
 * marked *unsafe*: every sync that covers it fails. Moving its records elsewhere would end that,
 * but an outage can make more segments unsafe than are free.
 *
 * Method: Once the drive passes a probe, the cleaner reads the segment and writes the same bytes
 * back to the same place. It syncs them, drops the cached pages and scans the segment. If every
 * record that was appended is found and verifies, the segment is safe again. Otherwise garbage
 * collection moves the remaining records.
 *
 * Invariants: No lane writes to the segment meanwhile, so the bytes of its records never change. An
 * unfinished stream may write to its extent, but the cleaner does not wait for it, because it may
 * stay idle indefinitely. The stream's bytes cannot be verified and may be overwritten, so its
 * commit fails.
 */
#ifndef GB_ENGINE_REWRITE_H
#define GB_ENGINE_REWRITE_H

#include "engine/core/store.h"

/* Returns whether the segment needs a rewrite after a failed sync, and its lane and drive allow one
 * now. The caller holds the lock of the segment table. */
bool gb_rewrite_applies(const struct goblin *store, const struct gb_segment *segment);

/* Rewrites all such segments whose back-off has elapsed.
 * Threads: the cleaner. */
void gb_rewrite_tick(struct goblin *store);

#endif
