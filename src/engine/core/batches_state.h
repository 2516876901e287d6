/* The state of batches, which the store embeds. log/batches.h has its operations and lock order. */
#ifndef GB_ENGINE_BATCHES_STATE_H
#define GB_ENGINE_BATCHES_STATE_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct gb_seen;
struct gb_pending;

/* A batch of which something is in the log, and which counts for nothing. */
struct gb_reject {
    uint64_t batch;
    bool drops; /* what its keys held before counts for nothing either */
};

/* In rising order. */
struct gb_rejects {
    struct gb_reject *list;
    size_t count;
    size_t capacity;
};

struct gb_batches {
    pthread_mutex_t lock;
    _Atomic uint64_t last;      /* the last one that was laid; changes under lock */
    uint64_t unsettled_members; /* under lock: laid since the last note was begun */
    struct gb_pending *pending; /* under lock: VOIDs that are still to be laid */
    size_t pending_count;
    size_t pending_capacity;

    pthread_mutex_t settling;
    _Atomic uint64_t settled; /* by the note, which only `settling` changes */
    bool named;               /* under settling: the file's name is safe */
    int note_error; /* under settling: of the last attempt to write it, which was logged */

    pthread_mutex_t rejects_lock;
    struct gb_rejects rejects;

    /* While the store is being opened. */
    uint64_t known; /* settled by note or checkpoint */
    struct gb_seen *seen;
    size_t seen_count;
    size_t seen_capacity;
    struct gb_rejects voided;
};

#endif
