/* Time slices, which limit the client work of one tick. slice.c describes the method. */
#ifndef GB_CLUSTER_SLICE_H
#define GB_CLUSTER_SLICE_H

#include <errno.h>

#include "cluster/node/node_internal.h"

#define GB_SLICE_US          INT64_C(2000)
#define GB_SLICE_INTERRUPTED (-EINPROGRESS)

/* Returns the slice for a page of a backup or a chunk of a copy. It is half a heartbeat interval,
 * because each page or chunk costs a round trip. */
static inline int64_t gb_slice_bulk_us(const struct gb_node *node)
{
    return gb_node_heartbeat_ms(node) * 1000 / 2;
}

void gb_slice_begin(struct gb_node *node, int64_t length_us);
bool gb_slice_has_expired(const struct gb_node *node);
/* Resets the time spent on disk reads. Call it before a call is served or evaluated. */
void gb_slice_begin_attempt(struct gb_node *node);
/*
 * Like gb_data_read, for an object with this `info`, but through the cache of long calls.
 *
 * Errors, in addition:
 * - GB_SLICE_INTERRUPTED: the attempt has used up its time. The caller undoes the attempt and
 *   postpones its call.
 * - -EBUSY: the call reads more than the cache can hold.
 */
int gb_slice_read(struct gb_node *node, struct goblin_slice key, const struct goblin_info *info,
                  bool with_value, struct gb_effect *put);
/* Discards the response of an interrupted call, and queues the call for another attempt. */
void gb_slice_postpone(struct gb_node *node, struct gb_call *call);
/* Removes the first long call, which must exist, from its queue and passes it to `attempt`. */
void gb_slice_resume(struct gb_node *node, void (*attempt)(struct gb_node *, struct gb_call *));
void gb_slice_clear_cache(struct gb_node *node);

#endif
