/* The state of a node's attempt to repair a value. It belongs to the node's thread. */
#ifndef GB_CLUSTER_REPAIR_STATE_H
#define GB_CLUSTER_REPAIR_STATE_H

#include "cluster/store/repair_queue.h"

struct gb_repair {
    enum { GB_REPAIR_IDLE, GB_REPAIR_READING, GB_REPAIR_FETCHING } phase;
    struct gb_repair_item item;
    uint64_t index;  /* applied when it began; a peer must have applied as much */
    uint64_t offset; /* of the next piece */
    uint64_t id;     /* of the question */
    uint64_t source;
    int64_t asked_ms;
    unsigned member;     /* the position of the source among the members */
    unsigned tries;      /* for this piece */
    unsigned lacking;    /* a bit for each member at which this piece is damaged */
    bool unverified;     /* a piece has come from a peer that is not ready */
    bool unsynced;       /* an earlier repair is not durable yet */
    int64_t retry_at_ms; /* of the next round of attempts */
    int64_t lost_at_ms;  /* of the next attempt at a lost value */
    unsigned retries;    /* left in this one */
};

#endif
