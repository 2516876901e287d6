/* The state of slice.c, and the queue type for calls. */
#ifndef GB_CLUSTER_SLICE_STATE_H
#define GB_CLUSTER_SLICE_STATE_H

#include <sys/queue.h>

#include "cluster/store/key_table.h"
#include "cluster/wire/call.h"

/* A FIFO queue of calls, linked through their `next` fields. */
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
    GB_ATTEMPT_RESUMED, /* an attempt of the first long call, which has left the queue for it */
};

struct gb_slices {
    int64_t until_us; /* the end of the current slice */
    enum gb_attempt attempt;
    int64_t waited_us; /* the time that this attempt has spent on disk reads */
    struct gb_calls long_calls;
    struct gb_read_cache cache;
};

#endif
