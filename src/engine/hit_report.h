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

#endif
