/*
 * The internal state of the local backend, which serves a store of this process. It is shared by
 * backend.c (changes and reads), backend_stream.c, backend_edit.c and backend_clear.c.
 */
#ifndef GB_SERVER_BACKEND_LOCAL_H
#define GB_SERVER_BACKEND_LOCAL_H

#include <pthread.h>

#include "server/backend/backend.h"

/* The state of a delayed clear; see backend_clear.c. */
struct gb_local_clear {
    pthread_mutex_t lock; /* held by a worker while it clears the store or writes the clear note */
    /* wall-clock time of the pending clear; 0: none; written under the lock */
    _Atomic int64_t at_ms;
    _Atomic uint64_t notes; /* number of clear notes written so far; relaxed ordering */
    uint64_t noted_bytes;   /* device_write_bytes when the last note was written; under the lock */

    /* Set while a loop runs the timer; that loop owns the following members. Accesses to this flag
     * and to at_ms are sequentially consistent. */
    _Atomic bool scheduled;
    struct gb_loop *loop;
    struct gb_deadline tick;
    struct gb_job job;
    int64_t now_ms; /* the loop's wall clock, copied for the job */
    int result;     /* the result of the last job */
};

struct gb_local {
    struct gb_backend backend; /* must be first: see gb_local_of */
    struct goblin *store;
    struct gb_work *work;
    enum goblin_durability durability; /* for changes that specify GOBLIN_DURABILITY_DEFAULT */
    /* Limit on `active`. */
    unsigned streams_max;
    unsigned direct_max; /* limit on `direct` */
    /* The space that streams of unknown size take in the store before their commits; its limit. */
    _Atomic uint64_t unsized_bytes;
    uint64_t unsized_max_bytes;
    struct gb_local_clear clear;
    /* Shared by workers while they use write blocks without a stream. A stream that finds no block
     * takes it exclusively, and so goes before the next of them. */
    pthread_rwlock_t copying;

    /* Guards the following members. Only the lock of gb_work may be taken while it is held. */
    pthread_mutex_t lock;
    unsigned active;            /* streams that have a writer, or are about to get one */
    unsigned direct;            /* active streams that keep their writer while their bytes arrive */
    unsigned waiting;           /* streams that are in the queue, or are collecting in the spool */
    _Atomic unsigned ended;     /* uses of a writer or of overflow space that have ended; wraps */
    struct gb_stream queue;     /* head of the circular list of streams that wait for a writer */
    struct gb_stream blocked;   /* the same for streams that wait for space to overflow */
    struct gb_stream *finisher; /* may use GB_SPOOL_FINISHER; NULL: none */
    struct gb_stream commits;   /* head of the list of streams that wait for the committer */
    struct gb_stream *committer; /* is copying a long value from the spool; NULL: none */
};

static inline struct gb_local *gb_local_of(struct gb_backend *backend)
{
    return (struct gb_local *)(void *)backend;
}

/* Clears the store now if at_ms is 0; otherwise durably records a clear for that time. Threads: a
 * worker. */
int gb_local_clear(struct gb_local *local, int64_t at_ms);
/* Clears one group of keys. A delayed clear of the store stays pending. Threads: a worker. */
int gb_local_clear_group(struct gb_local *local, unsigned group);
/* Starts the timer of a pending clear on `loop`, unless some loop runs it already. Call after
 * gb_local_clear. Threads: that of `loop`. */
void gb_local_schedule_clear(struct gb_local *local, struct gb_loop *loop);

/* The remaining functions are the local backend's methods in struct gb_backend_ops. */
int gb_local_edit(struct gb_backend *backend, struct gb_loop *loop, struct gb_edit *edit);

void gb_local_stream_begin(struct gb_backend *backend, struct gb_loop *loop,
                           struct gb_stream *stream);
void gb_local_stream_write(struct gb_backend *backend, struct gb_stream *stream);
void gb_local_stream_commit(struct gb_backend *backend, struct gb_stream *stream);
void gb_local_stream_abort(struct gb_backend *backend, struct gb_stream *stream);
void gb_local_count_streams(struct gb_backend *backend, unsigned *active, unsigned *waiting);

#endif
