/* The state of a node's attempt to repair a value (repair.c). Only the node's thread uses it. */
#ifndef GB_CLUSTER_REPAIR_STATE_H
#define GB_CLUSTER_REPAIR_STATE_H

#include "cluster/store/repair_queue.h"

struct gb_repair {
    enum { GB_REPAIR_IDLE, GB_REPAIR_READING, GB_REPAIR_FETCHING } phase;
    struct gb_repair_item item;
    uint64_t index;  /* the applied index at the start; a peer must have applied as much */
    uint64_t offset; /* of the next piece */
    uint64_t id;     /* of the pending fetch request */
    uint64_t source;
    int64_t requested_ms;
    unsigned member;     /* the position of `source` in the list of members */
    unsigned tries;      /* members considered for this piece */
    unsigned damaged_at; /* a bit for each position in that list at which this piece is damaged */
    bool unverified;     /* a piece was received from a peer that is not ready */
    bool unsynced;       /* an earlier repair is not durable yet */
    int64_t retry_at_ms; /* when the next round of attempts may start */
    int64_t lost_at_ms;  /* when a lost value may be tried again */
    unsigned retries;    /* attempts left in the current round */
};

#endif
