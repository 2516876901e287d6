/* Time slices and long calls: slice.c describes the method. */
#ifndef GB_CLUSTER_SLICE_H
#define GB_CLUSTER_SLICE_H

#include <errno.h>

#include "cluster/node/node_internal.h"

#define GB_SLICE_US          INT64_C(2000)
#define GB_SLICE_INTERRUPTED (-EINPROGRESS)

/* For a page of a backup or a chunk of a copy, each of which costs a round trip. */
static inline int64_t gb_slice_bulk_us(const struct gb_node *node)
{
    return gb_node_heartbeat_ms(node) * 1000 / 2;
}

void gb_slice_begin(struct gb_node *node, int64_t length_us);
bool gb_slice_is_over(const struct gb_node *node);
/* Before a call is served or decided. */
void gb_slice_begin_attempt(struct gb_node *node);
/* As gb_data_read, for an object with this `info`. After GB_SLICE_INTERRUPTED, the caller undoes
 * the attempt and postpones its call. -EBUSY: the call reads more than can be cached. */
int gb_slice_read(struct gb_node *node, struct goblin_slice key, const struct goblin_info *info,
                  bool with_value, struct gb_effect *put);
void gb_slice_postpone(struct gb_node *node, struct gb_call *call);
/* Passes the first long call, which must exist, to `attempt`. */
void gb_slice_resume(struct gb_node *node, void (*attempt)(struct gb_node *, struct gb_call *));
void gb_slice_clear_cache(struct gb_node *node);

#endif
