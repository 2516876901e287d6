/* What the files of a loop, and the pool of workers, know of a loop. */
#ifndef GB_SERVER_LOOP_INTERNAL_H
#define GB_SERVER_LOOP_INTERNAL_H

#include <pthread.h>

#include "server/loop/loop.h"
#include "server/loop/work.h"

#define GB_LOOP_SERVICES_MAX 8u

/* A protocol on this loop. */
struct gb_loop_service {
    const struct gb_protocol *protocol;
    void *state;
};

/* One listening socket of a loop. */
struct gb_acceptor {
    uv_poll_t poll;
    uv_timer_t again; /* accepting goes on */
    struct gb_loop *loop;
    const struct gb_listener *listener;
    unsigned service;   /* number of the protocol's, the same on all loops */
    int fd;             /* -1: closed */
    int kept_fd;        /* accepted, and waiting for capacity; -1: none */
    bool stopped;       /* counted in the limits: its last client found no room */
    bool lacks_files;   /* its last accept found no descriptor */
    int64_t pressed_ms; /* libuv's time since when it has been short of room; 0: it is not */
};

/* Who waits for changes to be listed. */
struct gb_listing {
    struct gb_line current; /* for the call that is under way */
    struct gb_line next;
    bool due; /* changes were made since the last call began */
    bool under_way;
};

/* Which thread may run the loop. */
enum gb_turn {
    GB_TURN_OWN,
    GB_TURN_VACANT, /* the loop's thread is listing changes */
    GB_TURN_RELIEF,
    GB_TURN_RECLAIMED, /* the relief thread's, until its iteration ends */
};

enum gb_fallback_state {
    GB_FALLBACK_NONE,
    GB_FALLBACK_WATCHING,
    GB_FALLBACK_ASLEEP,
    GB_FALLBACK_ENDING,
};

struct gb_fallback {
    pthread_mutex_t lock; /* of the rest; a leaf */
    pthread_cond_t changed;
    pthread_t thread;
    enum gb_fallback_state state;
    enum gb_turn turn;
    uint64_t absences; /* of the loop's thread, so far */
};

struct gb_loop_internal {
    struct gb_loop_options options;
    pthread_t thread;
    bool started;
    struct gb_listing listing;
    struct gb_fallback relief;

    uv_async_t async;
    bool has_async;
    uv_prepare_t prepare;
    uv_idle_t busy;  /* runs while connections stand ready: the loop does not sleep */
    uv_timer_t tick; /* turns the wheel while something is armed */
    uv_poll_t completions;
    bool has_completions;
    bool touched; /* the reader wants to be polled */

    pthread_mutex_t posts_lock; /* of the next three; a leaf */
    struct gb_post *posts;
    struct gb_post **posts_last;
    bool ended;

    /* Set by any thread (release), cleared by the loop's (acquire) before it looks. */
    _Atomic bool wake_bytes;
    int64_t turned_ms; /* libuv's, when the clocks were read */

    _Atomic unsigned jobs; /* given to workers, not come back */
    struct gb_job trim;    /* gives memory to the system */
    bool trimming;
    struct gb_post *deferred;
    struct gb_hook *hooks;

    struct gb_loop_service services[GB_LOOP_SERVICES_MAX];
    unsigned service_count;
    struct gb_acceptor acceptors[GB_LOOP_LISTENERS_MAX];
    unsigned acceptor_count;
    _Atomic unsigned load; /* connections of ours, those on their way here among them */

    struct gb_idler idlers;         /* head of a circular list, oldest first */
    _Atomic int64_t oldest_idle_ms; /* since_ms of the first; INT64_MAX: none; relaxed */
    struct gb_post shed_post;
    _Atomic int64_t shed_age_ms; /* 0: shed_post is not posted (acq_rel) */
    int64_t wary_until_ms;
    unsigned rereads;

    int64_t tick_ms; /* when the timer fires; INT64_MAX: it is not set */

    struct gb_post drain_post;
    struct gb_post reload_post;
    _Atomic bool reloads; /* it is posted (acq_rel): who asks again need not post */
    struct gb_post quiesce_post;
    uv_sem_t quiesced;
    struct gb_post stop_post;
    bool stopping;
    bool handles_closed;
    unsigned handles; /* of connections, open or closing */
};

/* ---- loop_accept.c ------------------------------------------------------------------------- */

int gb_loop_accept_start(struct gb_loop *loop);
/* Closes the sockets: what waits in their backlog is refused. */
void gb_loop_accept_end(struct gb_loop *loop);

/* ---- loop_listing.c ------------------------------------------------------------------------ */

/* Runs the loop until it has ended. */
void gb_loop_run(struct gb_loop *loop);

/* ---- loop_room.c --------------------------------------------------------------------------- */

enum gb_room {
    GB_ROOM_MADE,   /* ask the limits again */
    GB_ROOM_COMING, /* another loop closes idle connections */
    GB_ROOM_AGING,  /* connections have just fallen idle, and may stay so */
    GB_ROOM_NONE,
};

void gb_loop_room_init(struct gb_loop *loop);
/* Tries to get what a new connection lacks: closes idle connections, or borrows memory. */
enum gb_room gb_loop_make_room(struct gb_loop *loop, enum gb_limits_kind lack);
/* Borrows for transfers that have begun, and returns what is not needed. Before the loop sleeps. */
void gb_loop_balance(struct gb_loop *loop);

/* ---- loop.c -------------------------------------------------------------------------------- */

/* Reads the clocks; called first by whatever the loop is woken for. */
void gb_loop_refresh(struct gb_loop *loop);

#endif
