/*
 * The case `overload` of goblin-bench cluster; see overload.c.
 *
 * Threads: the calling thread writes, and a second thread runs the range readers and watchers.
 */
#ifndef GB_BENCH_CLUSTER_OVERLOAD_H
#define GB_BENCH_CLUSTER_OVERLOAD_H

#include <goblin/goblin.h>

#define GB_CBENCH_RANGE_READERS  64u
#define GB_CBENCH_PREFIX_WATCHES 1000u
#define GB_CBENCH_PAGE_KEYS      1000u
#define GB_CBENCH_PREFIX_REQUEST 64u /* maximum bytes of an encoded request */

struct gb_cbench_nodes;
struct gb_cbench_rows;

/* Describes a system's RPC for reading a range of keys, or for watching a prefix. */
struct gb_cbench_prefix_rpc {
    const char *path;
    /* Encodes the request for `prefix`, which has one or two hexadecimal digits. Returns its
     * length. */
    size_t (*encode)(unsigned char out[GB_CBENCH_PREFIX_REQUEST], struct goblin_slice prefix);
    /* Returns the number of values in a response, or -1 for an error. Sets *synced if the response
     * shows that a watch is established, so that further responses carry changes. */
    int (*count)(struct goblin_slice response, bool *synced);
};

/* Results of the range readers and watchers during the measured writes. */
struct gb_cbench_overload {
    /* The increase of a follower's Raft term. */
    uint64_t elections;
    double entries_per_s;
    double events_per_s;
    uint64_t failed_pages;
    uint64_t ended_watches;
};

int gb_cbench_overload(struct gb_cbench_nodes *nodes, struct gb_cbench_rows *rows,
                       struct goblin_error *error);

#endif
