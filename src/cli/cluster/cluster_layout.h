/*
 * The directory of `goblin cluster dev`.
 *
 *     layout       the sizes and ports, so that a later run uses the same
 *     node-N/      a node
 *     node-N.ini   its options, written anew by every run
 *     node-N.log
 */
#ifndef GB_CLI_CLUSTER_LAYOUT_H
#define GB_CLI_CLUSTER_LAYOUT_H

#include <limits.h>

#include "proto/kv/kv.h"

#define GB_CLUSTER_LAYOUT_PATH (PATH_MAX + 32)

enum gb_cluster_port { GB_PORT_PEER, GB_PORT_GRPC, GB_PORT_HTTP, GB_PORT_MEMCACHE, GB_PORT_COUNT };

/* Zero sizes and counts mean what the directory has, or the default in a new one. */
struct gb_cluster_layout_options {
    const char *dir;
    uint64_t nodes;
    uint64_t size_bytes;
    uint64_t memory_bytes;
    int leader_reads; /* 0: quorum, 1: lease */
    int64_t election_ms;
};

struct gb_cluster_layout {
    char dir[PATH_MAX]; /* absolute */
    int lock_fd;
    unsigned nodes; /* their ids start at 1 */
    uint64_t size_bytes;
    uint64_t memory_bytes;
    unsigned ports[GB_KV_MEMBERS_MAX][GB_PORT_COUNT]; /* on 127.0.0.1, by id - 1 */
};

/* Locks the directory, creates the nodes if it has none, and writes their options. */
int gb_cluster_layout_open(struct gb_cluster_layout *layout,
                           const struct gb_cluster_layout_options *options,
                           struct goblin_error *error);
void gb_cluster_layout_close(struct gb_cluster_layout *layout);

/* DIR/node-ID followed by `suffix`. Returns `out`. */
char *gb_cluster_layout_path(char out[GB_CLUSTER_LAYOUT_PATH],
                             const struct gb_cluster_layout *layout, unsigned id,
                             const char *suffix);

#endif
