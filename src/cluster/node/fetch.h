/* Fetches the values that calls need from disk. fetch.c describes the method. */
#ifndef GB_CLUSTER_FETCH_H
#define GB_CLUSTER_FETCH_H

#include <errno.h>

#include "cluster/node/slice.h"

#define GB_FETCH_INTERRUPTED (-EINPROGRESS)

/* Call it before a call is served or evaluated. */
void gb_fetch_begin_attempt(struct gb_node *node, const struct gb_call *call);
/* Like gb_data_read, for an object with this `info`. Returns GB_FETCH_INTERRUPTED if the bytes must
 * be fetched first. The caller then undoes the attempt and postpones its call. */
int gb_fetch_read(struct gb_node *node, struct goblin_slice key, const struct goblin_info *info,
                  bool with_value, struct gb_effect *put);
/* Discards the response of an interrupted call, and keeps the call until its values are fetched. */
void gb_fetch_postpone(struct gb_node *node, struct gb_call *call);

/* Offers the calls whose values have arrived to `attempt`, for one time slice. It returns false to
 * leave a call for later. Returns whether it took any. */
bool gb_fetch_resume(struct gb_node *node, bool (*attempt)(struct gb_node *, struct gb_call *));
/* Admits calls and starts their reads. Returns true if more work can be done at once. */
bool gb_fetch_tick(struct gb_node *node);
void gb_fetch_end_job(struct gb_node *node);
/* Moves the admitted calls whose deadline is at or before `now_ms` to `new_calls`. */
void gb_fetch_dismiss(struct gb_node *node, int64_t now_ms);
/* Must precede each change of an object. */
void gb_fetch_changed(struct gb_node *node, const struct gb_effect *effect);
/* No call may be left, and no job may be running. */
void gb_fetch_fini(struct gb_node *node);

/* ---- fetch_plan.c -------------------------------------------------------------------------- */

/* Returns whether an object's metadata and, optionally, its value are certainly in RAM. The
 * metadata precedes the value. */
static inline bool gb_fetch_is_resident(const struct goblin_info *info, bool with_value)
{
    return (info->resident > 0 || info->meta_len == 0) &&
           (info->resident == info->size || !with_value);
}

/* Makes the fetch hold the values on disk that its call would read now, up to a cost of
 * `max_bytes`. Returns false if that is not all of them. */
bool gb_fetch_plan(struct gb_node *node, struct gb_fetch *fetch, size_t max_count,
                   uint64_t max_bytes);
/* Releases the values, and frees the fetch for another call. Returns its call. */
struct gb_call *gb_fetch_release(struct gb_node *node, struct gb_fetch *fetch);

#endif
