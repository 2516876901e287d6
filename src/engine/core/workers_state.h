/* The state of the background threads and their work, which the store embeds. */
#ifndef GB_ENGINE_WORKERS_STATE_H
#define GB_ENGINE_WORKERS_STATE_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "engine/io/io.h"
#include "engine/util/backoff.h"

struct gb_worker {
    pthread_t thread;
    bool running;
    pthread_cond_t wake;
};

/* Who may be woken, as bits. */
#define GB_MAINTENANCE 1u
#define GB_SEALER      2u
#define GB_CLEANER     4u
#define GB_FLUSHER     8u /* the sealer, for gb_drive_caches_round */

/* See footers.h. */
struct gb_footers {
    pthread_mutex_t lock;     /* one round at a time; taken before those of lanes */
    struct gb_queue *queue;   /* under it */
    _Atomic uint32_t waiting; /* segments without theirs */
};

/* What the cleaner keeps from one segment to the next; see relocate.h. */
struct gb_moving {
    unsigned char *chunks; /* that are read ahead; NULL: not made */
    unsigned char *buffer; /* for a payload on its way; made with them */
    int64_t used_ns;       /* last */
};

/* Owned by the cleaner; others only read `failures`. */
struct gb_cleaning {
    struct gb_queue *queue; /* for wiping headers and reading ahead */
    struct gb_moving moving;
    struct gb_backoff prepare; /* after making a segment file failed */
    struct gb_backoff records; /* after recording expiries, batches or files failed */
    int64_t skipped_ms;        /* of back-offs, by a close */
    uint64_t expire_cursor;    /* over the index */
    _Atomic uint32_t failures; /* rises when there was nothing to reclaim */
    _Atomic uint32_t waiting;  /* writers, for a free segment */
    uint64_t room_objects;     /* when the size of a checkpoint was last estimated, */
    uint64_t room_bytes;       /* and that size */
    bool pile_turn;            /* see victim.c */
};

/* See throttle.h. */
struct gb_throttle {
    _Atomic bool tight;        /* free segments are short */
    _Atomic int64_t slack;     /* bytes that they may take in advance */
    _Atomic int64_t waited_ns; /* when one of them last had to wait */
    _Atomic int64_t credit;    /* bytes that writers may still append */
    unsigned share;            /* of 100 bytes won, what they are credited; the cleaner's */
};

#endif
