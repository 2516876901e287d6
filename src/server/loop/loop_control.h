/*
 * The functions with which a server creates, starts and stops its event loops (loop.h).
 *
 * A stop has three stages, and each is done for all loops before the next: gb_loop_quiesce,
 * gb_loop_abort and gb_loop_stop.
 */
#ifndef GB_SERVER_LOOP_CONTROL_H
#define GB_SERVER_LOOP_CONTROL_H

#include "server/loop/loop.h"

struct gb_loop_options {
    const struct gb_context *context;
    unsigned number;
    struct goblin *store;
    struct gb_backend *backend;
    struct gb_work *work;
    struct gb_limits *limits;
    struct gb_log *log;
    struct goblin_reader_options reader;
    const struct gb_loop_conn_hooks *conns;
    bool has_send_ring;          /* replies may go through io_uring, if the kernel allows it */
    int64_t (*clock)(void *arg); /* monotonic milliseconds; NULL: CLOCK_MONOTONIC */
    void *clock_arg;
    goblin_clock_fn wall_clock; /* NULL: CLOCK_REALTIME */
    void *wall_clock_arg;
};

/* Creates a loop without starting it. Errors: -ENOMEM, those of goblin_reader_create and libuv. */
int gb_loop_create(struct gb_loop **out, const struct gb_loop_options *options,
                   struct goblin_error *error);

/* Registers a protocol; `state` is the result of its `start` for this loop. Call before
 * gb_loop_start, and in the same order on all loops. */
void gb_loop_serve(struct gb_loop *loop, const struct gb_protocol *protocol, void *state);

/* Registers a listening socket for a registered protocol. Call before gb_loop_start.
 * Owns: takes fd.
 * Errors: those of libuv. */
int gb_loop_listen(struct gb_loop *loop, const struct gb_listener *listener, int fd);

/* Starts accepting, and runs the loop on a new thread. */
int gb_loop_start(struct gb_loop *loop);

/* Makes every protocol reload its files. Threads: any. */
void gb_loop_reload(struct gb_loop *loop);

/* Stops accepting, and closes connections as they become idle. Threads: any; call only once. */
void gb_loop_drain(struct gb_loop *loop);

/* Drains the loop, and waits until it has stopped accepting and so hands no more sockets to
 * other loops. Quiesce all loops of a server before stopping the first. Threads: any but the
 * loop's own. */
void gb_loop_quiesce(struct gb_loop *loop);

/* Closes all connections of a quiesced loop, and stops its protocols. Call it for all loops of a
 * server before stopping the first, because a request may need another loop, or wait for memory or
 * a stream that another loop holds. Threads: any but the loop's own. */
void gb_loop_abort(struct gb_loop *loop);

/* Aborts the loop, waits for its remaining work, and joins the thread; the loop can then be
 * destroyed. Threads: any but the loop's own. */
void gb_loop_stop(struct gb_loop *loop);
void gb_loop_destroy(struct gb_loop *loop);

#endif
