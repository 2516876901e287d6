/*
 * Recovery from a failed sync.
 *
 * Problem. After fdatasync has failed, the kernel may consider the pages clean although the device
 * never got them, and a second call succeeds without writing anything. So the segment is *unsafe*:
 * every sync that covers it fails. Moving its records elsewhere would end that, but an outage can
 * make more segments unsafe than are free.
 *
 * Method. Once the drive passes a probe, the cleaner reads the segment and writes the same bytes
 * back to the same place. It syncs them, drops the cached pages and scans the segment. If every
 * record that was appended is found and verifies, the segment is safe again. Otherwise garbage
 * collection moves what is left of it.
 *
 * Invariant. No lane writes to the segment meanwhile, so the bytes of its records never change. An
 * unfinished stream may write to its extent, and may also stay idle for any time, so it is not
 * waited for. Its bytes cannot be verified and may be overwritten: its commit fails.
 */
#ifndef GB_ENGINE_REWRITE_H
#define GB_ENGINE_REWRITE_H

#include "engine/core/store.h"

/* Whether the segment is in doubt and can be written again now. The segments' lock is held. */
bool gb_rewrite_applies(const struct goblin *store, const struct gb_segment *segment);

/* Writes all such segments again whose turn has come. */
void gb_rewrite_round(struct goblin *store);

#endif
