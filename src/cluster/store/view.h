/*
 * The state that a node publishes, so that the event loops can read the data store without a call
 * to the node's thread.
 *
 * Threads: the node writes all fields except the holds, `pauses` and `repairs`, and any thread
 * may read them. All accesses are sequentially consistent. The node raises `commit` before any peer
 * learns of the new value, and `applying` before it changes the store.
 */
#ifndef GB_CLUSTER_VIEW_H
#define GB_CLUSTER_VIEW_H

#include <stdatomic.h>

#include "base/key_filter.h"
#include "cluster/store/repair_queue.h"
#include "cluster/wire/call.h"

struct gb_view {
    _Atomic uint64_t epoch; /* incremented when readiness changes; odd while the node is ready */
    /* `commit`, `applying` and `applied` are log indexes. */
    _Atomic uint64_t commit;
    _Atomic uint64_t applying; /* the entry that is being applied, or else the last applied */
    _Atomic uint64_t applied;
    _Atomic uint64_t version;        /* the latest object version, as of `applying` */
    _Atomic int64_t time_ms;         /* cluster time, as of `applied` */
    _Atomic int64_t clock_offset_ms; /* add to cluster time to get this node's wall-clock time */
    _Atomic int64_t clock_ahead_ms;  /* add to the node's own clock to get cluster time */
    /* Until this time, the node is a leader that may serve reads without a confirmation round. */
    _Atomic int64_t lease_until_ms;
    _Atomic uint64_t leader;
    _Atomic bool leads;
    _Atomic uint64_t route_version;
    struct {
        _Atomic int64_t keys_left; /* these three as of `applied` */
        _Atomic int64_t key_bytes_left;
        _Atomic int64_t bytes_left;
        _Atomic uint64_t refusals;  /* other threads count the writes that they refuse themselves */
        _Atomic int64_t refused_ms; /* when any thread last refused one */
    } quota;
    _Atomic uint64_t held_keys[GB_KEY_FILTER_WORDS]; /* set by the server: see hold_writes */
    _Atomic int64_t held_time_ms;                    /* set by the server: see hold_time */
    _Atomic unsigned pauses; /* while the server has any, no entry is applied: see pause_log */
    struct gb_repair_queue repairs;
};

/* A reader takes a mark before it reads the store. The data that it reads is valid only if
 * gb_view_mark_is_valid is true afterwards. */
struct gb_view_mark {
    uint64_t epoch;
    int64_t time_ms; /* objects that expire at or before this cluster time count as absent */
};

static inline struct gb_view_mark gb_view_mark(const struct gb_view *view)
{
    return (struct gb_view_mark){.epoch = view->epoch, .time_ms = view->time_ms};
}

/* Returns whether the node has been ready without interruption since the mark was taken. */
static inline bool gb_view_mark_is_valid(const struct gb_view *view, struct gb_view_mark mark)
{
    return mark.epoch % 2 == 1 && view->epoch == mark.epoch;
}

/* Returns whether a fence is satisfied already, so that the caller may read the store without
 * sending the fence to the node. `now_ms` must have been read after the request arrived. */
static inline bool gb_view_satisfies_fence(const struct gb_view *view, const struct gb_call *fence,
                                           int64_t now_ms)
{
    if (view->epoch % 2 == 0 || (fence->allow_stale && fence->leader_only)) {
        return false;
    }
    if (!fence->allow_stale && now_ms >= view->lease_until_ms) {
        return false;
    }
    /* A linearizable read needs the lease (checked above), and all committed entries applied. A
     * stale read needs the client's known version, and no entry half applied. */
    bool known = !fence->allow_stale || view->version >= fence->known_version;
    uint64_t needed = fence->allow_stale ? view->applying : view->commit;
    return known && view->applied >= needed;
}

#endif
