/* The state of fetch.c, and the queue type for calls. Only the node's thread uses it. */
#ifndef GB_CLUSTER_FETCH_STATE_H
#define GB_CLUSTER_FETCH_STATE_H

#include "cluster/store/value_cache.h"
#include "cluster/wire/call.h"

#define GB_FETCHES_MAX 16u

/* A FIFO queue of calls, linked through their `next` fields. */
struct gb_calls {
    struct gb_call *first;
    struct gb_call *last;
};

/* An admitted call, and the values that are held for it. */
struct gb_fetch {
    struct gb_call *call; /* NULL: this fetch is free */
    struct gb_cached_value **values;
    size_t count;
    size_t capacity;
    size_t arrived;    /* no value before this position is awaited */
    uint64_t bytes;    /* the cost of the values */
    int64_t served_ms; /* when the first call was served from them; 0: not yet */
};

struct gb_fetches {
    struct gb_calls new_calls;  /* their values have not been counted yet */
    struct gb_calls long_calls; /* they need the first fetch */
    struct gb_fetch
        list[GB_FETCHES_MAX];    /* the first is for a long call, the rest for short ones */
    unsigned turn;               /* rotates their order, so that none is always last */
    enum gb_call_kind long_kind; /* of the latest long call */
    struct gb_value_cache values;
    int64_t used_ms; /* when a call last wanted a value that is not resident */

    /* The reads of the job, which owns them while it runs. */
    struct gb_bulk_item items[GB_BULK_ITEMS_MAX];
    size_t item_count;

    struct gb_fetch *resumed; /* the fetch whose call is being attempted, or NULL */
    int64_t disk_wait_us;     /* the time that the attempt may still wait for the disk itself */
};

#endif
