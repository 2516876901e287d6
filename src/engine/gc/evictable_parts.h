/*
 * Measures the parts (base/parts.h) that a volatile store can evict, for its gauges.
 *
 * Problem: A part has no expiry, so the accounts count it as lasting. It leaves with its owner,
 * though, which can gain or lose an expiry without any change of the part.
 *
 * Method: While the store has parts, the cleaner walks the index in short steps, and looks up the
 * owner of each part. The gauges use the sums of the last complete walk.
 *
 * Invariant: No decision of the store depends on these sums.
 */
#ifndef GB_ENGINE_EVICTABLE_PARTS_H
#define GB_ENGINE_EVICTABLE_PARTS_H

#include "engine/core/store.h"

/* Takes the next step if it is due. Threads: the cleaner. */
void gb_evictable_parts_tick(struct goblin *store);

/* Returns the latest sums. A read-only store has no cleaner, so the caller then makes the walk. */
struct gb_part_sums gb_evictable_parts_get(struct goblin *store);

#endif
