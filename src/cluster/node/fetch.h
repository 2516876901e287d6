/*
 * Lets a cluster node serve a *call*, a client's request, that needs values from disk, without
 * making the node's thread wait for them.
 *
 * An *attempt* is one try to compute a call's response. A call that needs the disk takes these
 * steps:
 * - The attempt reads objects with gb_fetch_read. For a value that is only on disk, that returns
 *   GB_FETCH_INTERRUPTED. The caller undoes the attempt and calls gb_fetch_postpone.
 * - gb_fetch_tick *admits* the call: it gives it a *fetch* (struct gb_fetch), which holds the
 *   call's values in a cache. The node has a fixed number of fetches. A *job* on a helper thread
 *   then reads the values.
 * - Once all have arrived, gb_fetch_resume has the call attempted again, now with its values in
 *   RAM.
 *
 * A *time slice* is the 2 ms for which the node's thread does one kind of work before it turns to
 * the next. fetch.c describes the order of admission.
 *
 * Threads: only that of the node.
 */
#ifndef GB_CLUSTER_FETCH_H
#define GB_CLUSTER_FETCH_H

#include <errno.h>

#include "cluster/node/slice.h"

#define GB_FETCH_INTERRUPTED (-EINPROGRESS)

/* Call it before each attempt. It sets how long gb_fetch_read may itself wait for the disk. */
void gb_fetch_begin_attempt(struct gb_node *node, const struct gb_call *call);
/* Reads the metadata and, with `with_value`, the value of the object that `info` describes. *put
 * receives them in the form of a put. Returns GOBLIN_OK, GOBLIN_MISS or an error, or
 * GB_FETCH_INTERRUPTED if the bytes must be fetched first. The caller then undoes the attempt and
 * postpones its call. */
int gb_fetch_read(struct gb_node *node, struct goblin_slice key, const struct goblin_info *info,
                  bool with_value, struct gb_effect *put);
/* Discards the response of an interrupted call, and keeps the call until its values are fetched. */
void gb_fetch_postpone(struct gb_node *node, struct gb_call *call);

/* Offers the calls whose values have arrived to `attempt`, for one time slice. `attempt` returns
 * false to leave a call for later. Returns whether it has taken any call. */
bool gb_fetch_resume(struct gb_node *node, bool (*attempt)(struct gb_node *, struct gb_call *));
/* Admits calls and starts their reads. Returns true if more work can be done at once. */
bool gb_fetch_tick(struct gb_node *node);
/* Call it when the job has finished. Enters the values that the job has read in the cache. */
void gb_fetch_end_job(struct gb_node *node);
/* Takes their fetches from the calls whose deadline is at or before `now_ms`. These calls return to
 * `new_calls`, the queue for admission, where the caller can expire them. */
void gb_fetch_dismiss(struct gb_node *node, int64_t now_ms);
/* Must precede each change of an object, so that the cache never holds an outdated value. `effect`
 * is the put, delete or metadata update. */
void gb_fetch_changed(struct gb_node *node, const struct gb_effect *effect);
/* No call may be left, and no job may be running. */
void gb_fetch_fini(struct gb_node *node);

/* ---- fetch_plan.c -------------------------------------------------------------------------- */

/* Returns whether an object's metadata and, optionally, its value are certainly in RAM. `resident`
 * counts the value's bytes in RAM. The metadata precedes the value, so it is in RAM if any of those
 * is. */
static inline bool gb_fetch_is_resident(const struct goblin_info *info, bool with_value)
{
    return (info->resident > 0 || info->meta_len == 0) &&
           (info->resident == info->size || !with_value);
}

/* Makes the fetch hold the values on disk that its call would read now, up to `max_count` values
 * and `max_bytes` of the cache's memory. Returns false if that is not all of them. */
bool gb_fetch_plan(struct gb_node *node, struct gb_fetch *fetch, size_t max_count,
                   uint64_t max_bytes);
/* Releases the values, and frees the fetch for another call. Returns its call. */
struct gb_call *gb_fetch_release(struct gb_node *node, struct gb_fetch *fetch);

#endif
