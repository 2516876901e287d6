/*
 * The state that makes batches atomic across a crash. struct goblin embeds this state;
 * log/batches.h declares the operations and gives the lock order.
 */
#ifndef GB_ENGINE_BATCHES_STATE_H
#define GB_ENGINE_BATCHES_STATE_H

#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#include "engine/disk/config.h"

struct gb_seen;
struct gb_pending;

/* A batch that has records in the log but must not take effect. */
struct gb_reject {
    uint64_t batch;
    bool drops;       /* the values that its keys had before are invalid too */
    uint32_t members; /* set by recovery: the batch has at least this many */
    bool is_listed;   /* set by recovery: it is complete, and marked as listed (log/pending.h) */
};

/* A list of rejected batches, in ascending order of batch number. */
struct gb_rejects {
    struct gb_reject *list;
    size_t count;
    size_t capacity;
};

#define GB_BATCH_DELETES 1024u

/* The latest keys that batches have deleted; see log/batch_deletes.h. Each lane has an equal part
 * of `entries` as a ring, under its lock. */
struct gb_batch_deletes {
    struct gb_batch_delete {
        uint64_t hash;
        uint64_t batch;
    } entries[GB_BATCH_DELETES];
    uint32_t newest[GB_LANES_MAX]; /* position in the lane's ring */
    _Atomic uint64_t synced;       /* batches up to this one are durable, though not settled */
};

#define GB_ORDERED_STREAMS 128u

/* The latest ordered batches whose record lists extents; see log/order.h. */
struct gb_ordered_streams {
    struct gb_ordered_stream {
        uint64_t batch;   /* 0: none */
        uint32_t members; /* this and the next as in the record */
        uint32_t member;
    } ring[GB_ORDERED_STREAMS];
    uint32_t next;
    uint64_t last_unlisted; /* an upper bound on those that the ring does not have */
};

struct gb_batches {
    pthread_rwlock_t lock;
    /* The atomics here are sequentially consistent. */
    _Atomic uint64_t last; /* the highest batch appended; raised while its lanes are locked */
    /* Member records appended since the last write of the file BATCHES began. */
    _Atomic uint64_t unsettled_members;
    _Atomic uint64_t last_serial; /* for this and the next, see log/deferred_batches.h */
    _Atomic uint64_t protected_serial;
    /* VOID records that remain to be appended. Under `lock`; a thread that shares that also takes
     * `rejects_lock`. */
    struct gb_pending *pending;
    size_t pending_count;
    size_t pending_capacity;
    _Atomic bool has_failure_reserve; /* see gb_batches_reserve_failure */

    pthread_mutex_t order_lock; /* see log/order.h; the next three are changed under it */
    _Atomic uint64_t last_ordered;
    _Atomic uint64_t last_stream; /* the last ordered batch whose record lists extents */
    struct gb_ordered_streams streams;

    pthread_mutex_t settling;
    /* The last batch that the file BATCHES records as settled. Changed under `settling`. */
    _Atomic uint64_t settled;
    bool file_is_durable; /* under `settling`: this run has synced the file and its name */
    /* Under `settling`: the error, already logged, of the last attempt to write the file. */
    int note_error;

    struct gb_batch_deletes deletes;

    pthread_mutex_t rejects_lock;
    struct gb_rejects rejects;

    /* The remaining fields are used only while the store is being opened. */
    uint64_t known; /* the last batch settled according to BATCHES or the checkpoint */
    struct gb_seen *seen;
    size_t seen_count;
    size_t seen_capacity;
    struct gb_rejects voided;
};

#endif
