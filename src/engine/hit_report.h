/* Keeps the figures of goblin_hit_report up to date. */
#ifndef GB_ENGINE_HIT_REPORT_H
#define GB_ENGINE_HIT_REPORT_H

#include "engine/core/store.h"

/* Starts the samples after recovery, and charges their memory. Returns 0 or -ENOMEM.
 * Threads: one, without others. */
int gb_hit_report_init(struct goblin *store);
void gb_hit_report_fini(struct goblin *store);

/* Adds the gets and evictions since the last call. Threads: any. */
void gb_hit_report_update(struct goblin *store);

/* Returns the exact number of hits since the store was opened. Threads: any. */
uint64_t gb_hit_report_hits(struct goblin *store);

#endif
