/*
 * Generates the objects and the request schedule of a case (struct gb_net_set), and writes the
 * objects as files.
 */
#ifndef GB_BENCH_NET_SET_H
#define GB_BENCH_NET_SET_H

#include <stdint.h>

#include "bench/net/net_load.h"
#include "goblin/error.h"

/* Describes a set. Object sizes are log-uniform between least_bytes (the minimum) and most_bytes
 * (the maximum). The schedule has `requests` entries, which follow Zipf's law with exponent
 * `zipf`. */
struct gb_net_set_options {
    uint64_t count;       /* the number of objects; 0: enough to reach total_bytes */
    uint64_t total_bytes; /* used only if `count` is 0 */
    uint64_t least_bytes;
    uint64_t most_bytes;
    double zipf;
    uint64_t requests; /* 0: 16 per object, at least 100,000 */
    uint64_t seed;
};
/*
 * Generates a set.
 *
 * Owns: release it with gb_net_set_fini.
 *
 * Errors: -ENOMEM; -EINVAL if it would have no objects; the errno of creating the payload pool.
 */
int gb_net_set_init(struct gb_net_set *set, const struct gb_net_set_options *options,
                    struct goblin_error *error);
/* Replaces the set's schedule with the one that `options` describes. Errors: -ENOMEM, after which
 * the set is released. */
int gb_net_set_reorder(struct gb_net_set *set, const struct gb_net_set_options *options,
                       struct goblin_error *error);
/* Like gb_net_set_init, but generates the study's corpus and schedule at `scale`. */
int gb_net_set_study(struct gb_net_set *set, double scale, double zipf, uint64_t seed,
                     struct goblin_error *error);
void gb_net_set_fini(struct gb_net_set *set); /* safe on a zeroed struct */

/* Writes every object to the file <dir>/<key>. The files are synced and dropped from the page
 * cache, so that their pages are charged to the cgroup of the first process that reads them. */
int gb_net_set_write(const struct gb_net_set *set, const char *dir, struct goblin_error *error);
/* Drops the files of gb_net_set_write from the page cache again. */
int gb_net_set_forget(const struct gb_net_set *set, const char *dir, struct goblin_error *error);

#endif
