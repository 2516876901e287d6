/* Health probes: whether a drive that returned errors works. Run by the cleaner. */
#ifndef GB_ENGINE_TRIAL_H
#define GB_ENGINE_TRIAL_H

#include "engine/core/store.h"

/* Runs every probe that is due. */
void gb_trial_round(struct goblin *store);

/* Probes only the drives that are suspected, so that afterwards each either works or has a
 * confirmed outage. Costs nothing while there is none. */
void gb_trial_suspects(struct goblin *store);

/* Reads the drive's superblock and one of its segments. Returns 0 or the error. */
int gb_trial_reads(struct goblin *store, unsigned drive);

#endif
