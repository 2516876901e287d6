/*
 * Which origin the stored answers belong to.
 *
 * Each answer carries a number, its *source*. The file ORIGIN in each of the store's directories
 * says which number counts, and for which URL. Another URL gets another number, so the former
 * origin's answers become misses without being read or deleted.
 *
 *     0          8               16         24                 32              40
 *     "GOBLINOR" hash of the URL the source 1 if it adopts, or 0 hash of 0..31
 *
 * Numbers are little-endian. A file that is damaged counts as one of another origin.
 */
#ifndef GB_SERVER_ORIGIN_SOURCE_H
#define GB_SERVER_ORIGIN_SOURCE_H

#include "server/loop/log.h"
#include "server/origin/origin.h"

struct gb_origin_source {
    uint64_t number;
    bool adopts; /* it is the store's first origin: answers without a source are its own */
};

/* Compares the origin with the one that the open store remembers, and records it. A file that
 * cannot be written is logged: the next start then decides again.
 * Threads: before the loops run. Blocks: on the disk. Errors: -ENOMEM. */
int gb_origin_source_settle(struct gb_origin *origin, const char *const *dirs, size_t dir_count,
                            struct gb_log *log);

/* Whether a stored answer came from this origin. */
bool gb_origin_source_owns(const struct gb_origin *origin, const struct gb_origin_kept *kept);

#endif
