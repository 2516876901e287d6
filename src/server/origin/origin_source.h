/*
 * Tracks which origin the stored responses belong to.
 *
 * Each stored response carries a number, its *source*. The file ORIGIN in each of the store's
 * directories holds the valid number and identifies its URL. Another URL gets another number, so
 * the responses of the former origin become misses without being read or deleted. The file:
 *
 *     0          8               16         24                   32            40
 *     "GOBLINOR" hash of the URL the source 1 if it adopts, or 0 hash of 0..31
 *
 * Numbers are little-endian. A damaged file is treated as belonging to another origin.
 */
#ifndef GB_SERVER_ORIGIN_SOURCE_H
#define GB_SERVER_ORIGIN_SOURCE_H

#include "server/loop/log.h"
#include "server/origin/origin.h"

struct gb_origin_source {
    uint64_t number;
    bool adopts; /* this is the store's first origin, so it owns responses without a source */
};

/* Sets origin->source by comparing the origin's URL with the one recorded in `dirs`, and records
 * the result there. If a file cannot be written, that is logged and the next start decides again.
 * Threads: before the loops run.
 * Blocks: on the disk.
 * Errors: -ENOMEM. */
int gb_origin_source_init(struct gb_origin *origin, const char *const *dirs, size_t dir_count,
                          struct gb_log *log);

/* Returns whether a stored response came from this origin. */
bool gb_origin_source_owns(const struct gb_origin *origin, const struct gb_origin_kept *kept);

#endif
