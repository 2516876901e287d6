/*
 * The directory of `goblin cluster dev`, which contains:
 *
 *     layout       the sizes and ports, so that later runs use the same ones
 *     node-N/      the directory of node N
 *     node-N.ini   its options, rewritten by every run
 *     node-N.log   its standard output and standard error
 */
#ifndef GB_CLI_CLUSTER_LAYOUT_H
#define GB_CLI_CLUSTER_LAYOUT_H

#include <limits.h>

#include "proto/kv/kv.h"

#define GB_CLUSTER_LAYOUT_PATH (PATH_MAX + 32)

enum gb_cluster_port {
    GB_PORT_PEER,
    GB_PORT_GRPC,
    GB_PORT_HTTP,
    GB_PORT_MEMCACHE,
    GB_PORT_REDIS,
    GB_PORT_SENTINEL,
    GB_PORT_COUNT
};

/* A size or count of 0 means the value that the directory has recorded, or the default for a new
 * directory. */
struct gb_cluster_layout_options {
    const char *dir;
    uint64_t nodes;
    uint64_t size_bytes;
    uint64_t memory_bytes;
    int leader_reads; /* 0: quorum, 1: lease */
    int64_t election_ms;
    bool redis_cluster;
};

struct gb_cluster_layout {
    char dir[PATH_MAX]; /* absolute */
    int lock_fd;        /* holds an flock on `dir` */
    unsigned nodes;     /* the number of nodes; ids start at 1 */
    uint64_t size_bytes;
    uint64_t memory_bytes;
    bool has_sentinels; /* false: GB_PORT_SENTINEL is unused in this run */
    unsigned ports[GB_KV_MEMBERS_MAX][GB_PORT_COUNT]; /* on 127.0.0.1; indexed by id - 1 */
};

/* Locks the directory, creates the nodes if it has none, and writes their configuration files.
 * Returns GOBLIN_OK, or an error with a message in `error`: -EBUSY if another run holds the
 * lock. */
int gb_cluster_layout_open(struct gb_cluster_layout *layout,
                           const struct gb_cluster_layout_options *options,
                           struct goblin_error *error);
void gb_cluster_layout_close(struct gb_cluster_layout *layout);

/* Writes "DIR/node-ID" followed by `suffix` to `out`, and returns `out`. */
char *gb_cluster_layout_path(char out[GB_CLUSTER_LAYOUT_PATH],
                             const struct gb_cluster_layout *layout, unsigned id,
                             const char *suffix);

#endif
