/*
 * Health probes: test reads and writes that decide whether a drive that returned errors works. The
 * cleaner runs them.
 */
#ifndef GB_ENGINE_HEALTH_PROBE_H
#define GB_ENGINE_HEALTH_PROBE_H

#include "engine/core/store.h"

/* Runs every probe that is due, on all drives. */
void gb_health_probe_tick(struct goblin *store);

/* Probes only the drives that are suspected, so that afterwards each either works or has a
 * confirmed outage. Does no I/O while no drive is suspected. */
void gb_health_probe_suspects(struct goblin *store);

/* Reads the drive's superblock and the header of one of its segments. Returns 0 or the error. */
int gb_health_probe_reads(struct goblin *store, unsigned drive);

#endif
