/* The private state of a loop, shared by the loop's source files and the worker pool. */
#ifndef GB_SERVER_LOOP_INTERNAL_H
#define GB_SERVER_LOOP_INTERNAL_H

#include <pthread.h>

#include "server/loop/loop_control.h"
#include "server/loop/retry.h"
#include "server/loop/work.h"

#define GB_LOOP_SERVICES_MAX 8u

/* A protocol that this loop serves, with its per-loop state. */
struct gb_loop_service {
    const struct gb_protocol *protocol;
    void *state;
};

/* One listening socket of a loop. */
struct gb_acceptor {
    uv_poll_t poll;
    uv_timer_t retry_timer; /* for what only time changes: a deadline, an idle age, an error */
    struct gb_retry retry;  /* queued while a limit keeps clients out */
    struct gb_loop *loop;
    const struct gb_listener *listener;
    uint64_t reservation_bytes; /* of one connection */
    unsigned service;           /* the protocol's index in `services`, the same on all loops */
    int fd;                     /* -1: closed */
    int pending_fd;             /* accepted, and waiting for capacity; -1: none */
    bool stopped;               /* a limit kept its last client out; counted in gb_limits.stopped */
    bool lacks_files;           /* its last accept failed for lack of descriptors */
    int64_t limit_since_ms;     /* libuv time when the wait for capacity began; 0: no wait */
    int64_t queued_since_ms;    /* likewise, but admissions do not end it until none is queued */
    unsigned dequeued;          /* clients that have been admitted or refused since then */
};

/* The waiters for goblin_list_changes; see loop_save.c. */
struct gb_saving {
    struct gb_wait_queue current; /* waiters for the call in progress */
    /* Waiters for the next call. */
    struct gb_wait_queue next;
    bool due; /* changes were made since the last call began */
    bool in_progress;
    uint64_t begun;             /* the number of calls */
    _Atomic uint64_t succeeded; /* see save_mark.h; sequentially consistent */
    int error; /* of the last call; 0: it succeeded, or the store has recovered since */
};

/* Returns free heap memory to the system, and then borrowed memory to the store; see
 * loop_capacity.c. */
struct gb_trim {
    enum { GB_TRIM_IDLE, GB_TRIM_WAITING, GB_TRIM_RUNNING } state;
    struct gb_deadline delay;
    struct gb_job job;
    uint64_t loan_bytes; /* have left the budget, and return to the store when the job has run */
};

/* The thread that may run the loop. */
enum gb_runner {
    GB_RUNNER_LOOP_THREAD,
    GB_RUNNER_NONE, /* none: the loop's thread is saving changes */
    GB_RUNNER_FALLBACK,
    GB_RUNNER_HANDING_BACK, /* still the fallback thread, until its iteration ends */
};

/* The state of the fallback thread: not started, checking periodically for a blocked save, asleep
 * until the next save, or exiting. */
enum gb_fallback_state {
    GB_FALLBACK_NONE,
    GB_FALLBACK_WATCHING,
    GB_FALLBACK_ASLEEP,
    GB_FALLBACK_ENDING,
};

struct gb_fallback {
    pthread_mutex_t lock; /* guards the fields below; a leaf lock */
    pthread_cond_t changed;
    pthread_t thread;
    enum gb_fallback_state state;
    enum gb_runner runner;
    uint64_t save_count; /* saves that the loop's thread has begun */
};

struct gb_loop_internal {
    struct gb_loop_options options;
    pthread_t thread;
    bool started;
    struct gb_saving saving;
    struct gb_fallback fallback;

    uv_async_t async;
    bool has_async;
    uv_prepare_t prepare;
    uv_check_t check;
    uv_idle_t busy;  /* active while work remains, so that the loop does not sleep */
    uv_timer_t tick; /* advances the timer wheel while a deadline is armed */
    uv_poll_t completions;
    bool has_completions;
    int reads;     /* requests that the reader had in flight after the last poll */
    bool poll_due; /* poll the reader before sleeping */

    pthread_mutex_t posts_lock; /* guards the next three fields; a leaf lock */
    struct gb_post *posts;
    struct gb_post **posts_last;
    bool ended;

    /* Waiters for memory are due. Any thread sets this (release); the loop's thread clears it
     * (acquire) before it wakes the queue. */
    _Atomic bool wake_bytes;
    struct gb_retry_queue retries;
    int64_t clocks_read_ms; /* libuv time when the clocks were last read */

    _Atomic unsigned holds; /* work that may still call into the loop (gb_loop_hold) */
    struct gb_trim trim;
    uint64_t released_bytes; /* fixed bytes that no account holds; see account.c */
    struct gb_post *deferred;
    struct gb_hook *hooks;

    struct gb_loop_service services[GB_LOOP_SERVICES_MAX];
    unsigned service_count;
    struct gb_acceptor acceptors[GB_LOOP_LISTENERS_MAX];
    unsigned acceptor_count;
    uint32_t first_buffer_bytes; /* the receive buffer that they give to new connections */
    int spare_fd; /* closed to accept a client for its refusal when descriptors run out; -1: none */
    _Atomic unsigned load; /* this loop's connections, including sockets in transit to it */

    struct gb_idle_entry idle_list; /* sentinel of a circular list, oldest first */
    _Atomic int64_t oldest_idle_ms; /* since_ms of the oldest; INT64_MAX: none (relaxed) */
    struct gb_post evict_post;
    _Atomic int64_t evict_age_ms; /* minimum idle time for evict_post; 0: not posted (acq_rel) */
    unsigned rereads;

    int64_t tick_ms; /* when the timer will fire; INT64_MAX: it is not set */

    struct gb_post drain_post;
    struct gb_post reload_post;
    _Atomic bool reload_pending; /* reload_post is queued, so do not post it again (acq_rel) */
    struct gb_post quiesce_post;
    struct gb_post abort_post;
    uv_sem_t quiesced;
    struct gb_post stop_post;
    bool stopping; /* its connections are closed and its protocols stopped */
    bool may_end;  /* and so are those of the other loops */
    bool handles_closed;
};

/* ---- loop_accept.c ------------------------------------------------------------------------- */

int gb_loop_accept_start(struct gb_loop *loop);
/* Fits the window that new connections are offered to the socket budget. */
void gb_loop_accept_fit_windows(struct gb_loop *loop);
/* Closes the listening sockets. Clients in their backlogs are refused. */
void gb_loop_accept_end(struct gb_loop *loop);

/* ---- loop_save.c ------------------------------------------------------------------------ */

/* Runs the loop on the calling thread until it has ended. */
void gb_loop_run(struct gb_loop *loop);

/* ---- loop_capacity.c ------------------------------------------------------------------------ */

/* The result of an attempt to free capacity for a new connection. */
enum gb_capacity {
    GB_CAPACITY_FREED,   /* check the limits again */
    GB_CAPACITY_PENDING, /* another loop is about to close idle connections */
    GB_CAPACITY_AGING,   /* idle connections exist, but are too recent to close yet */
    GB_CAPACITY_NONE,
};

void gb_loop_capacity_init(struct gb_loop *loop);
/* Tries to relieve `limit` for a new connection, by closing connections that have long been idle or
 * by borrowing memory. Never returns GB_CAPACITY_AGING. */
enum gb_capacity gb_loop_free_unused_capacity(struct gb_loop *loop, enum gb_limits_kind limit);
/* Tries to close a connection that has only just become idle, as the last resort. */
enum gb_capacity gb_loop_close_recent(struct gb_loop *loop);
/* After GB_CAPACITY_AGING, returns how soon an idle connection may be closed. */
int64_t gb_loop_aging_ms(struct gb_loop *loop);
/* Borrows memory from the store for transfers in progress, or returns memory that is no longer
 * needed. Call before the loop sleeps. */
void gb_loop_balance_loan(struct gb_loop *loop);

/* ---- loop.c -------------------------------------------------------------------------------- */

/* Wakes the loop from any thread, unless its async handle has been closed. */
void gb_loop_wake(struct gb_loop *loop);
/* Updates now_ms and wall_ms. Every callback that wakes the loop calls this first. */
void gb_loop_update_time(struct gb_loop *loop);

#endif
