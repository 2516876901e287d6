/*
 * What a node publishes, so that other threads can read the data store without asking it.
 *
 * The node writes all fields but `repairs`; any thread reads. All accesses are
 * sequentially consistent: `commit` is raised before any peer hears of it, and `applying` before
 * the store changes.
 */
#ifndef GB_CLUSTER_VIEW_H
#define GB_CLUSTER_VIEW_H

#include <stdatomic.h>

#include "cluster/store/repair_queue.h"
#include "cluster/wire/call.h"

struct gb_view {
    _Atomic uint64_t epoch; /* odd while the node is ready; rises with each change of that */
    _Atomic uint64_t commit;
    _Atomic uint64_t applying; /* the entry being applied, or the last one */
    _Atomic uint64_t applied;
    _Atomic uint64_t version;        /* as of `applying` */
    _Atomic int64_t time_ms;         /* as of `applied` */
    _Atomic int64_t clock_offset_ms; /* turns cluster time into this node's wall-clock time */
    _Atomic int64_t lease_until_ms;
    _Atomic uint64_t leader;
    _Atomic unsigned leader_format; /* the latest that the leader reads */
    _Atomic uint64_t route_version;
    struct gb_repair_queue repairs;
};

/* Taken before a read of the store; what was read counts only if gb_view_holds afterwards. */
struct gb_view_mark {
    uint64_t epoch;
    int64_t time_ms; /* objects that expire by then are absent */
};

static inline struct gb_view_mark gb_view_mark(const struct gb_view *view)
{
    return (struct gb_view_mark){.epoch = view->epoch, .time_ms = view->time_ms};
}

static inline bool gb_view_holds(const struct gb_view *view, struct gb_view_mark mark)
{
    return mark.epoch % 2 == 1 && view->epoch == mark.epoch;
}

/* Whether a fence may pass without the node. `now_ms` was read after the request arrived. */
static inline bool gb_view_passes(const struct gb_view *view, const struct gb_call *fence,
                                  int64_t now_ms)
{
    if (view->epoch % 2 == 0 || (fence->allow_stale && fence->leader_only)) {
        return false;
    }
    if (!fence->allow_stale && now_ms >= view->lease_until_ms) {
        return false;
    }
    bool known = !fence->allow_stale || view->version >= fence->known_version;
    uint64_t needed = fence->allow_stale ? view->applying : view->commit;
    return known && view->applied >= needed;
}

#endif
