/*
 * An event loop of the server: one thread with a uv_loop_t and a store reader, serving every
 * protocol (docs/adr/0013).
 *
 * A request is received, looked up, read and responded to on one loop. Other threads reach the loop
 * only through gb_loop_post. The loop polls its sockets and its reader's eventfd, fires the
 * deadlines in its timer wheel, and runs hooks before it sleeps.
 *
 * TCP listeners are opened on every loop with SO_REUSEPORT, and the kernel spreads the connections.
 * Unix sockets are opened on loop 0 only. In both cases a loop hands an accepted socket to another
 * loop if that one has fewer connections.
 *
 * Threads: any thread may read fields marked [any]; everything else belongs to the loop's thread.
 */
#ifndef GB_SERVER_LOOP_H
#define GB_SERVER_LOOP_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/socket.h>

#include <uv.h>

#include <goblin/reader.h>

#include "server/loop/context.h"
#include "server/loop/log.h"
#include "server/util/limits.h"
#include "server/util/wheel.h"

struct gb_backend;
struct gb_conn;
struct gb_conn_pools;
struct gb_loop;
struct gb_protocol;
struct gb_work;

#define GB_LOOP_LISTENERS_MAX GB_LIMITS_LISTENERS_MAX
#define GB_LOOP_ADDRESS_TEXT  128u

/* Whether HTTP and gRPC serve keys to a client that shows no credential. A token file with
 * `read anonymous` overrides it. server/exposure.h chooses the value. */
enum gb_anonymous {
    GB_ANONYMOUS_ALLOWED,
    GB_ANONYMOUS_LOCAL, /* allowed, but over HTTP only with a host name that no web page can have */
    GB_ANONYMOUS_REFUSED,
};

/* An address at which one protocol is served. Constant once the server runs. [any] */
struct gb_listener {
    const struct gb_protocol *protocol;
    const void *options; /* protocol-specific options */
    unsigned number;     /* index among the server's listeners */
    bool tls;
    bool is_unix;
    bool admin;       /* HTTP only: serves the operator's routes, and no objects */
    bool sentinel;    /* Redis only: tells clients where the leader is, and serves no objects */
    bool is_confined; /* a default address that was moved to loopback, for lack of a credential */
    enum gb_anonymous anonymous;
    const char *exposed_as; /* its name for --open, if only that lets it start; otherwise NULL */
    int64_t idle_ms;        /* idle timeout of its connections; < 0: no limit */
    char address[GB_LOOP_ADDRESS_TEXT]; /* as bound: "127.0.0.1:43211", "[::1]:80", a path */
};

/* A call to run on the loop's thread. Embed it in its owner, initially zeroed. */
struct gb_post {
    struct gb_post *next;
    void (*run)(struct gb_post *post); /* the post has left the queue when this is called */
};

/* A callback that runs in every iteration, before the loop sleeps. Embed it in its owner. */
struct gb_hook {
    struct gb_hook *next;
    void (*run)(struct gb_hook *hook);
};

/* An entry in a wait queue for a scarce resource, such as network memory or a request slot of the
 * reader. Embed it in its owner; zero means not queued. */
struct gb_waiter {
    struct gb_waiter *next;
    struct gb_waiter *prev;
    /* Called after the waiter has left the queue, to retry. If the resource is still short, call
     * gb_loop_wait again, which puts this waiter back at the front. */
    void (*wake)(struct gb_waiter *waiter);
};

/* A first-in, first-out queue of waiters on one loop. */
struct gb_wait_queue {
    struct gb_waiter head;   /* sentinel of a circular list */
    struct gb_waiter *woken; /* the waiter whose `wake` is running, or NULL */
    _Atomic unsigned *total; /* counts this resource's waiters on all loops; may be NULL */
    struct gb_loop *loop;
};

/* An entry in the loop's list of idle connections, which may be closed to admit new ones. Embed it
 * in the connection; zero means not idle. */
struct gb_idle_entry {
    struct gb_idle_entry *next;
    struct gb_idle_entry *prev;
    int64_t since_ms;
    /* Called after the entry has left the list. Returns true if the connection is closed and its
     * slot is free, or soon will be; false if the connection was not idle after all. */
    bool (*close)(struct gb_idle_entry *entry);
};

struct gb_loop {
    uv_loop_t uv;
    const struct gb_context *context; /* [any] */
    unsigned number;                  /* [any] */
    struct goblin *store;             /* [any] */
    struct gb_backend *backend;       /* [any] all access to the store but counting and listing */
    struct gb_work *work;             /* [any] */
    struct gb_limits *limits;         /* [any] */
    struct gb_log *log;               /* [any] */
    struct gb_metrics *metrics;       /* [any] this loop's metrics; only its thread writes them */
    struct goblin_reader *reader;

    int64_t now_ms;  /* monotonic time (or a test's clock) when the loop last woke */
    int64_t wall_ms; /* the store's clock at that time, in ms since 1970 */
    struct gb_wheel wheel;

    /* Waiters for network memory. Each later step of a command has its own queue, because it holds
     * memory for which the earlier steps wait. */
    struct gb_wait_queue memory_queue; /* for a reservation, or the first buffer */
    struct gb_wait_queue input_queue;  /* for a buffer that takes the rest of a command */
    struct gb_wait_queue edit_queue;   /* for the buffer of an edit */
    struct gb_wait_queue reader_queue; /* waiters whose gb_backend_read returned -EAGAIN */
    struct gb_wait_queue reread_queue; /* waiters that gb_loop_begin_reread has queued */

    struct gb_log_buffer access_lines;
    struct gb_conn *conns;       /* list of this loop's open connections */
    struct gb_conn_pools *pools; /* created and owned by the connection layer */
    bool draining;

    struct gb_loop_internal *internal;
};

/* ---- for protocols ------------------------------------------------------------------------- */

/* Schedules `post->run` on the loop's thread. The posts of one thread run in order. Never fails,
 * and a stopping loop runs all posts before it ends.
 * Owns: the loop owns *post until it runs.
 * Threads: any. */
void gb_loop_post(struct gb_loop *loop, struct gb_post *post);

/* Between these two calls the loop does not end. Each connection and each job holds its loop. */
void gb_loop_hold(struct gb_loop *loop);
void gb_loop_release(struct gb_loop *loop);

/* Like gb_loop_post, for the loop's own thread. Needs no system call, and keeps no order. */
void gb_loop_defer(struct gb_loop *loop, struct gb_post *post);

/* Returns the state that the protocol's `start` created for this loop, or NULL if it is not
 * served. */
void *gb_loop_protocol_state(const struct gb_loop *loop, const struct gb_protocol *protocol);

void gb_loop_add_hook(struct gb_loop *loop, struct gb_hook *hook);

/* Arms a deadline in the loop's timer wheel. Cancel it with gb_wheel_drop(&loop->wheel, …). */
void gb_loop_arm(struct gb_loop *loop, struct gb_deadline *deadline, int64_t at_ms);

/* Returns whether a new read may share its submission with others. If not, it should be submitted
 * before its head is sent, so that the drive works meanwhile. */
bool gb_loop_has_reads(const struct gb_loop *loop);

/* Schedules a poll of the reader before the loop sleeps. Call after goblin_release. */
void gb_loop_schedule_poll(struct gb_loop *loop);

/* Reports that a request slot of the reader is becoming free, so that reader_queue is woken. Every
 * user of gb_backend_read must call this from on_done. */
void gb_loop_request_ended(struct gb_loop *loop);

/* Returns bytes to the network budget, and wakes the waiters for memory on all loops. A job of the
 * loop may call this function and the next. */
void gb_loop_give_bytes(struct gb_loop *loop, uint64_t bytes);

/* Takes bytes for a long command line, like gb_limits_take_spare with GB_LIMITS_FOR_LINE, but
 * borrows from the store if necessary. Returns false if the bytes are unavailable. */
bool gb_loop_take_or_borrow(struct gb_loop *loop, uint64_t bytes);
/* Closes an idle connection, and asks the other loops to do so. Returns false if this one has
 * none. */
bool gb_loop_close_idle(struct gb_loop *loop);
/* Like gb_limits_begin_watch, but grows the pool if necessary. */
bool gb_loop_begin_watch(struct gb_loop *loop, uint64_t bytes, enum gb_limits_watch use);

/* Takes the reservation of work that is being admitted, and borrows from the store if necessary.
 * Returns false, and takes nothing, if that would leave too little for other clients. */
bool gb_loop_take_fixed(struct gb_loop *loop, uint64_t bytes);
/* The same for a reservation of any kind. */
bool gb_loop_take_reservation(struct gb_loop *loop, uint64_t bytes, enum gb_limits_level level);
void gb_loop_give_fixed(struct gb_loop *loop, uint64_t bytes);

/* Borrows from the store until the budget is at least `bytes`. Returns whether it is. */
bool gb_loop_grow_pool(struct gb_loop *loop, uint64_t bytes);

/* These add a connection to the end of the idle list, or remove it. Both may be repeated. */
void gb_loop_idle_begin(struct gb_loop *loop, struct gb_idle_entry *entry);
void gb_loop_idle_end(struct gb_loop *loop, struct gb_idle_entry *entry);

#define GB_LOOP_READ_AHEAD 3u /* tail chunks that any download may have in the reader's buffers */

/* Returns whether reads may be waiting for the reader's buffers or request slots. */
bool gb_loop_is_reader_crowded(const struct gb_loop *loop);

/* Limits the reads that resume a download, so that new requests do not queue behind many of them.
 * Returns true if the read may start; call gb_loop_end_reread when it ends. Returns false if the
 * waiter was put in reread_queue. */
bool gb_loop_begin_reread(struct gb_loop *loop, struct gb_waiter *waiter);
void gb_loop_end_reread(struct gb_loop *loop);

/* Logs, at a limited rate, that clients are waiting or being refused because of a limit. */
void gb_loop_report_limit(struct gb_loop *loop, enum gb_limits_kind kind);
/* Likewise for a refused client or watch. gb_loop_is_refusing is then true for ten seconds. */
void gb_loop_report_refusal(struct gb_loop *loop, enum gb_limits_kind kind);
bool gb_loop_is_refusing(const struct gb_loop *loop);

/* Adds a waiter to the end of the queue, or to the front if it is the one being woken. */
void gb_loop_wait(struct gb_wait_queue *queue, struct gb_waiter *waiter);
/* Removes a waiter from the queue. Does nothing if it is not queued. */
void gb_loop_leave(struct gb_wait_queue *queue, struct gb_waiter *waiter);

/* Waits until the store has put this loop's changes on its change list (docs/adr/0031). Call after
 * a change and before acknowledging it. Returns false if no wait is needed. Returns true if the
 * waiter will be woken later, unless gb_loop_leave_save cancels that. May be called again while
 * the waiter is queued. */
bool gb_loop_await_save(struct gb_loop *loop, struct gb_waiter *waiter);
void gb_loop_leave_save(struct gb_loop *loop, struct gb_waiter *waiter);
/* For a woken waiter: returns 0, or the error for which a kill may undo its change. */
int gb_loop_save_error(const struct gb_loop *loop);
/* Returns false after such an error, until the store has recovered. Changes must then be made on a
 * worker, which learns of an error before the response is written. */
bool gb_loop_may_defer_save(struct gb_loop *loop);

/* ---- for the server ------------------------------------------------------------------------ */

/* Long responses wait for the next iteration after this many bytes, so that new requests are read
 * soon. */
#define GB_LOOP_FLUSH_BYTES (UINT64_C(1) << 20)

/* The functions through which a loop drives the connection layer above it. All run on the loop's
 * thread, except that `create` runs before the thread starts and `destroy` after it has ended. */
struct gb_loop_conn_hooks {
    int (*create)(struct gb_loop *loop); /* sets loop->pools; returns 0 or -ENOMEM */
    void (*destroy)(struct gb_loop *loop);
    /* Returns what a connection of this listener costs while it is idle. */
    uint64_t (*reservation)(const struct gb_loop *loop, const struct gb_listener *listener);
    void (*run_ready)(struct gb_loop *loop);     /* runs each connection that has work */
    bool (*run_dirty)(struct gb_loop *loop);     /* writes pending output; true if there was any */
    void (*send_replies)(struct gb_loop *loop);  /* writes replies that waited for each other */
    bool (*is_idle)(const struct gb_loop *loop); /* true if none of the above has work */
    void (*drain_all)(struct gb_loop *loop);
    void (*abort_all)(struct gb_loop *loop);
};

/* Reads the store's clock; gb_loop.wall_ms lags behind it on a busy loop. Threads: any. */
int64_t gb_loop_read_wall_ms(const struct gb_loop *loop);

/* Returns whether the loop has closed its connections for good. Threads: the loop's own. */
bool gb_loop_is_stopping(const struct gb_loop *loop);

#endif
