/* The state of full copies and backups. Only the node's thread uses it. */
#ifndef GB_CLUSTER_COPY_STATE_H
#define GB_CLUSTER_COPY_STATE_H

#include "cluster/store/data.h"

/* The copy that this node receives. */
struct gb_copying {
    uint64_t id; /* 0: none is asked for */
    uint64_t source;
    uint64_t walk_id;
    uint64_t chunks;
    uint64_t index; /* no key that has arrived is older than this entry */
    uint64_t unsynced_bytes;
    int64_t progress_ms;
    bool complete;          /* all chunks are there; the store is being synced */
    uint64_t valid_through; /* a fresh copy serves any floor up to this index; 0: none is fresh */
    int64_t asked_ms;
    uint64_t offered_index;   /* a floor that the log does not reach, */
    int64_t offered_until_ms; /* and until when the leader is taken to need it */
};

/* The copy that this node sends. */
struct gb_copy_out {
    uint64_t to; /* 0: nobody */
    uint64_t id;
    uint64_t walk_id;
    bool logged;          /* the chunks have the log's effects, */
    uint64_t index;       /* up to this entry; else the walk began after it */
    uint64_t floor_index; /* at the last chunk */
    uint64_t sent;
    uint64_t acknowledged;
    uint64_t window; /* of chunks in flight */
    uint64_t match;
    int64_t progress_ms;
    int64_t offered_ms;
    int64_t paused_until_ms; /* after a failed read */
    bool takes_damage;       /* the receiver can store an object as damaged */
    struct gb_walk walk;
};

/* The backup that is being served; a new one replaces it. */
struct gb_backing {
    uint64_t id;    /* 0: none */
    uint64_t epoch; /* of the view */
    uint64_t pages;
    uint64_t index;           /* of the last entry that a page had */
    struct gb_outbuf omitted; /* sized keys whose values are lost */
    struct gb_walk walk;
};

#endif
