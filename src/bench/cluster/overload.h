/* The case `overload` of goblin-bench cluster. Threads: the caller's, and one for the readers. */
#ifndef GB_BENCH_CLUSTER_OVERLOAD_H
#define GB_BENCH_CLUSTER_OVERLOAD_H

#include <goblin/goblin.h>

#define GB_CBENCH_RANGE_READERS  64u
#define GB_CBENCH_PREFIX_WATCHES 1000u
#define GB_CBENCH_PAGE_KEYS      1000u
#define GB_CBENCH_PREFIX_REQUEST 64u /* bytes of an encoded request, at most */

struct gb_cbench_nodes;
struct gb_cbench_rows;

/* A system's RPC for ranges or for watches of a prefix. */
struct gb_cbench_prefix_rpc {
    const char *path;
    /* The prefix has one or two hexadecimal digits. Returns the length of the request. */
    size_t (*encode)(unsigned char out[GB_CBENCH_PREFIX_REQUEST], struct goblin_slice prefix);
    /* The number of values in a response, or -1 for an error. Sets *synced at the response after
     * which a watch delivers changes. */
    int (*count)(struct goblin_slice response, bool *synced);
};

/* What the readers and watchers got while the writers ran. */
struct gb_cbench_overload {
    uint64_t elections;
    double entries_per_s;
    double events_per_s;
    uint64_t failed_pages;
    uint64_t ended_watches;
};

int gb_cbench_overload(struct gb_cbench_nodes *nodes, struct gb_cbench_rows *rows,
                       struct goblin_error *error);

#endif
