/*
 * Time slices limit the work of one tick, because the node's thread also sends heartbeats and
 * votes. Each kind of work (applying, evaluating, reading) gets one slice per tick, handles at
 * least one item, and leaves the rest to the next tick.
 */
#ifndef GB_CLUSTER_SLICE_H
#define GB_CLUSTER_SLICE_H

#include "cluster/node/node_internal.h"

#define GB_SLICE_US INT64_C(2000)

/* Returns the time for a page of a backup or a chunk of a copy. It is half a heartbeat interval,
 * because each page or chunk costs a round trip. Threads: any. */
static inline int64_t gb_slice_bulk_us(const struct gb_node *node)
{
    return (int64_t)node->options.election_ms * 1000 / 20;
}

static inline int64_t gb_slice_now_us(const struct gb_node *node)
{
    return node->options.host.now_us(node->options.host.arg);
}

static inline void gb_slice_begin(struct gb_node *node, int64_t length_us)
{
    node->slice_until_us = gb_slice_now_us(node) + length_us;
}

static inline bool gb_slice_has_expired(const struct gb_node *node)
{
    return gb_slice_now_us(node) >= node->slice_until_us;
}

#endif
