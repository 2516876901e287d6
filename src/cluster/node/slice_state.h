/* The state of slice.c. */
#ifndef GB_CLUSTER_SLICE_STATE_H
#define GB_CLUSTER_SLICE_STATE_H

#include <sys/queue.h>

#include "cluster/store/key_table.h"
#include "cluster/wire/call.h"

struct gb_calls {
    struct gb_call *first;
    struct gb_call *last;
};

/* The values that the first long call has read so far. */
struct gb_read_cache {
    struct gb_key_table table;
    LIST_HEAD(gb_cached_values, gb_cached_value) values;
    uint64_t bytes;
};

enum gb_attempt {
    GB_ATTEMPT_FIRST,
    GB_ATTEMPT_RESUMED, /* of the first long call, which is not in the queue meanwhile */
};

struct gb_slices {
    int64_t until_us; /* the end of the current slice */
    enum gb_attempt attempt;
    int64_t waited_us; /* for the disk, in this attempt */
    struct gb_calls long_calls;
    struct gb_read_cache cache;
};

#endif
