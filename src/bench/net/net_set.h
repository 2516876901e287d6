/* Objects, orders of requests, and the same objects as files. */
#ifndef GB_BENCH_NET_SET_H
#define GB_BENCH_NET_SET_H

#include <stdint.h>

#include "bench/net/net_load.h"
#include "goblin/error.h"

/* `count` objects, sizes drawn evenly over the logarithm of [least, most]; `requests` of them by
 * Zipf's law. Owns: gb_net_set_fini. Errors: -ENOMEM, -EINVAL for none, errno of
 * the pool. */
struct gb_net_set_options {
    uint64_t count;       /* 0: as many as make total_bytes */
    uint64_t total_bytes; /* 0: `count` says */
    uint64_t least_bytes;
    uint64_t most_bytes;
    double zipf;
    uint64_t requests; /* 0: 16 per object, at least 100,000 */
    uint64_t seed;
};
int gb_net_set_init(struct gb_net_set *set, const struct gb_net_set_options *options,
                    struct goblin_error *error);
/* Replaces its order of requests by the one that `options` describes. Errors: -ENOMEM. */
int gb_net_set_reorder(struct gb_net_set *set, const struct gb_net_set_options *options,
                       struct goblin_error *error);
/* The study's corpus and schedule. */
int gb_net_set_study(struct gb_net_set *set, double scale, double zipf, uint64_t seed,
                     struct goblin_error *error);
void gb_net_set_fini(struct gb_net_set *set); /* harmless on a zeroed one */

/* Every object as a file <dir>/<key>, synced and out of the page cache, so that who reads it first
 * is charged for its pages. */
int gb_net_set_write(const struct gb_net_set *set, const char *dir, struct goblin_error *error);
/* Takes such files out of the page cache again. */
int gb_net_set_forget(const struct gb_net_set *set, const char *dir, struct goblin_error *error);

#endif
