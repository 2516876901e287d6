/* Reclaiming disk: emptying segments so that lanes can fill them again. The cleaner's work. */
#ifndef GB_ENGINE_RECLAIM_H
#define GB_ENGINE_RECLAIM_H

#include "engine/core/store.h"
#include "engine/gc/victim.h"

/* Empties a segment, or a few small ones, if there is any worth it. 1: done; they are free, or will
 * be as soon as their readers are done; 0: nothing to empty now; negative: a fault. */
int gb_reclaim_some(struct goblin *store, enum gb_effort effort);

/* Moves what lives in a sealed segment, and frees it. For a store without threads or readers. */
int gb_reclaim_segment(struct goblin *store, struct gb_segment *segment);

/* Free segments the cleaner tries to have. */
uint32_t gb_reclaim_target(const struct goblin *store);

#endif
