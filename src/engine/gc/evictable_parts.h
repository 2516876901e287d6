/*
 * Measures the parts that a volatile store can evict, for its statistics (stats.c). A volatile
 * store may evict only objects that have an expiry. A *part* is a hidden object that holds a piece
 * of a large value, and its *owner* is the object under the user's key (base/parts.h).
 *
 * Problem: A part has no expiry, so the store's running counts treat it as an object that cannot be
 * evicted. It is evicted with its owner, though, which can gain or lose an expiry without any
 * change of the part.
 *
 * Method: While the store has parts, the cleaner (the background thread that collects garbage)
 * walks the index in short steps, and looks up the owner of each part. The statistics use the
 * totals of the last complete walk.
 *
 * Invariant: No decision of the store depends on these totals.
 */
#ifndef GB_ENGINE_EVICTABLE_PARTS_H
#define GB_ENGINE_EVICTABLE_PARTS_H

#include "engine/core/store.h"

/* Takes the next step if it is due. Threads: the cleaner. */
void gb_evictable_parts_tick(struct goblin *store);

/* Returns the latest totals. A read-only store has no cleaner, so the caller then makes the
 * walk. */
struct gb_part_sums gb_evictable_parts_get(struct goblin *store);

#endif
