/*
 * A client connection. It passes input to its session, the state machine of a protocol (struct
 * gb_conn_ops), and sends the session's output in request order.
 *
 * Input. The session consumes one command per on_bytes call. The connection applies back-pressure:
 * it neither reads nor calls on_bytes while the session is paused (gb_conn_pause), more than
 * limits.output_bytes are unsent, limits.sends objects are in progress, or the network budget is
 * exhausted. If the client closes its half of the socket, the commands that have already arrived
 * still get their responses.
 *
 * Output. A session appends bytes (gb_conn_append), or queues a stored object, which the connection
 * reads and sends for it (conn_send.h).
 *
 * Timeouts (limits.h). idle_ms applies between commands, request_ms to a command that has begun to
 * arrive, and stall_ms to blocked output. The last two restart only after GB_LIMITS_PROGRESS_BYTES
 * of progress.
 *
 * Memory. A connection reserves memory for its state when it is accepted, and for its requests
 * before it reads them. If the pool lacks that reservation, the connection waits in a queue, for up
 * to request_ms. The reservation stays in its account (loop/account.h) until the connection is idle
 * again. A session that uses stages admits each request itself, with gb_conn_admit, and the
 * connection can always read a little and send a short refusal for it.
 *
 * A TLS connection (tls.h) behaves in the same way after its handshake.
 *
 * Units: bytes.
 * Threads: call all functions on the thread of the connection's loop.
 */
#ifndef GB_SERVER_CONN_H
#define GB_SERVER_CONN_H

#include <stddef.h>
#include <stdint.h>
#include <sys/uio.h>

#include <goblin/reader.h>

#include "server/backend/backend.h"
#include "server/conn/conn_download.h"
#include "server/conn/conn_end.h"
#include "server/conn/conn_send.h"
#include "server/loop/account.h"
#include "server/loop/loop.h"

struct gb_conn;
struct gb_tls;

#define GB_CONN_CLOSE (-1)
#define GB_CONN_AGAIN (-2) /* part of a response was produced; pass the same bytes again */

/* The reservation of every request covers this much unsent output. */
#define GB_CONN_REPLY_BYTES         512u
/* Every command reserves this much for the state of an upload, without spending it. */
#define GB_CONN_COMMAND_STATE_BYTES 768u

/* The progress of a session that consumes one request in many calls and keeps no pointers into the
 * input, as HTTP does. */
enum gb_conn_stage {
    GB_CONN_BETWEEN,   /* no request is in progress; other sessions stay in this stage */
    GB_CONN_RECEIVING, /* more of the request must arrive, within request_ms */
    GB_CONN_WORKING,   /* the session is responding: no reads and no on_bytes calls */
};

/* The settings and callbacks of a session. Every callback but on_bytes may be NULL. */
struct gb_conn_ops {
    size_t state_bytes;          /* size of the zeroed per-connection state; see gb_conn_state */
    size_t library_bytes;        /* what else the session may hold at any time */
    size_t reply_bytes;          /* output that it appends at once, if more than a short reply */
    unsigned iteration_commands; /* commands per iteration; 0: the value in the limits */
    bool lingers;                /* delay the close so that late input cannot reset unsent output */
    bool evictable;              /* an idle connection may be closed to admit another */
    bool has_backlog;            /* see conn_backlog.h; library_bytes must cover it */

    /* Starts the session, and may append a greeting. Returns GOBLIN_OK, or an error, which closes
     * the connection. */
    int (*on_open)(struct gb_conn *conn);

    /* Processes one command, or one self-contained part of a command. `data` is all unconsumed
     * input, at least one byte. Returns the number of bytes consumed, 0 to wait for more input (see
     * gb_conn_want), GB_CONN_AGAIN or GB_CONN_CLOSE. The bytes, consumed or not, stay in place
     * until the next on_bytes call or until gb_conn_resume returns, so a paused session may keep
     * pointers to keys and values in them. */
    ptrdiff_t (*on_bytes)(struct gb_conn *conn, const unsigned char *data, size_t len);

    /* Called when unsent output falls below half its limit after gb_conn_full returned true. */
    void (*on_drained)(struct gb_conn *conn);

    /* Called just before gb_conn_abort closes the connection with the reason idle, request, memory,
     * evicted or drained. The session may append a last message, which is sent if the socket
     * accepts it at once. */
    void (*on_cut)(struct gb_conn *conn, enum gb_conn_end why);

    /* Lets the session append more before the loop writes output and sleeps. See
     * gb_conn_flush_soon. */
    void (*on_flush)(struct gb_conn *conn);

    /* Returns whether requests are in progress although the session is not paused. If so, the
     * connection is not idle, and a draining server waits for gb_conn_finish. */
    bool (*is_busy)(const struct gb_conn *conn);

    /* Returns whether the consumed input ends inside a request. That has the effects of
     * GB_CONN_RECEIVING on the request timeout and on a stop, for a session that sets no stage. */
    bool (*is_inside_request)(const struct gb_conn *conn);

    /* Returns whether the client has made no request yet; see first_request_ms in protocol.h. */
    bool (*is_unused)(struct gb_conn *conn);

    /* Called when the peer closes its half during GB_CONN_WORKING; the peer may still be
     * reading. Called at most once each time the stage is entered. Required if the session uses
     * that stage. */
    void (*on_hangup)(struct gb_conn *conn);

    /* Called when the connection closes. From then on the session may call only gb_conn_resume and
     * getters such as gb_conn_state and gb_conn_why_closed. The state remains valid until all
     * pauses and references have ended. */
    void (*on_close)(struct gb_conn *conn);

    /* Called last, just before the connection and its state are freed. */
    void (*on_free)(struct gb_conn *conn);
};

/* ---- lifecycle ------------------------------------------------------------------------------ */

/* Creates a connection for an accepted socket that has its slot and its reservation. Uses
 * TLS unless `tls` is NULL.
 * Owns: takes fd, also on failure. The connection frees itself.
 * Errors: -ENOMEM. */
int gb_conn_open(struct gb_loop *loop, const struct gb_listener *listener, int fd,
                 struct gb_tls *tls);

/* Like gb_conn_open, for a socket that was not admitted, so that its session can send a refusal.
 * The connection closes within two seconds. Returns false if too many refusals are in progress; the
 * caller then keeps fd. */
bool gb_conn_open_refused(struct gb_loop *loop, const struct gb_listener *listener, int fd,
                          struct gb_tls *tls, enum gb_limits_kind limit);
bool gb_conn_is_refused(const struct gb_conn *conn);
/* Returns the limit that a refused connection has exceeded. */
enum gb_limits_kind gb_conn_why_refused(const struct gb_conn *conn);

/* Admits a request that may spend `bytes` from the account, and keeps them there until
 * gb_conn_lower_reservation. Returns false if the pool does not have them. */
bool gb_conn_admit(struct gb_conn *conn, uint64_t bytes);
/* Keeps only `bytes` for the request from now on. */
void gb_conn_lower_reservation(struct gb_conn *conn, uint64_t bytes);
struct gb_network_account *gb_conn_account(struct gb_conn *conn);
/* Returns the reservations that the connection and its requests hold. */
uint64_t gb_conn_reserved_bytes(const struct gb_conn *conn);
uint64_t gb_conn_idle_bytes(const struct gb_conn *conn); /* the reservation without requests */
/* See gb_limits_begin_watching. Ending does nothing once the connection has released its slot. */
bool gb_conn_begin_watching(struct gb_conn *conn);
void gb_conn_end_watching(struct gb_conn *conn);

/* Sets the stage; call from on_bytes or on_flush. A connection that finishes in GB_CONN_RECEIVING
 * discards input for a few seconds, so that a TCP reset does not destroy its response. */
void gb_conn_set_stage(struct gb_conn *conn, enum gb_conn_stage stage);

void *gb_conn_state(struct gb_conn *conn);
struct gb_loop *gb_conn_loop(const struct gb_conn *conn);
const struct gb_listener *gb_conn_listener(const struct gb_conn *conn);
bool gb_conn_is_closed(const struct gb_conn *conn);
/* Valid only once the connection is closed. */
enum gb_conn_end gb_conn_why_closed(const struct gb_conn *conn);

/* Returns the peer's address, such as "127.0.0.1:51234" or "unix". The connection owns the text. */
const char *gb_conn_peer(const struct gb_conn *conn);
int gb_conn_fd(const struct gb_conn *conn);
int64_t gb_conn_idle_ms(const struct gb_conn *conn); /* time since the last command */
uint64_t gb_conn_bytes_in(const struct gb_conn *conn);

/* Returns the loop's connection after `conn`, or the first one if `conn` is NULL. */
struct gb_conn *gb_conn_next(const struct gb_loop *loop, const struct gb_conn *conn);

/* Stops processing commands, and closes once all output is sent. If unprocessed input remains and
 * the peer has not yet received all output, the peer gets up to stall_ms to close first. */
void gb_conn_finish(struct gb_conn *conn);
bool gb_conn_is_finishing(const struct gb_conn *conn);

/* Marks the client as one that only receives events from now on, so its silence never times out. */
void gb_conn_set_push_only(struct gb_conn *conn);

/* Closes the connection at once and counts the reason. Calls on_close before it returns. */
void gb_conn_abort(struct gb_conn *conn, enum gb_conn_end why);

/* A reference keeps the connection and its state in memory after it has closed. */
void gb_conn_ref(struct gb_conn *conn);
void gb_conn_unref(struct gb_conn *conn);

/* ---- input --------------------------------------------------------------------------------- */

/* Defers the next on_bytes call until `len` contiguous bytes, counted from `data`, have arrived or
 * the input has ended. Call from on_bytes before returning 0. The buffer is reserved whole, and the
 * connection waits until the budget has it. `len` is at most limits.whole_bytes plus 64 KiB for the
 * command; stream larger values. At the end of an upload, a `len` of 1 marks its command as
 * incomplete, so that it keeps its reservation and its timeout. */
void gb_conn_want(struct gb_conn *conn, size_t len);

/* Waits for the end of the line that starts at `data`; call from on_bytes. Returns true if the
 * newline is missing and the buffer has space for more; on_bytes must then return 0 without using
 * `data` again. Returns false if the line is complete, or is longer than `max_len` or than the
 * budget can spare. */
bool gb_conn_await_line(struct gb_conn *conn, size_t max_len);

/* Returns true if the client is slow or memory is short; call from on_bytes. The session should
 * then stream an incomplete value if it can, however short the value is. */
bool gb_conn_should_stream(const struct gb_conn *conn);

/* Returns whether another command directly preceded this one in the same iteration; for
 * on_bytes. */
bool gb_conn_is_pipelined(const struct gb_conn *conn);

/* Discards the next `len` bytes after those that on_bytes consumes. */
void gb_conn_swallow(struct gb_conn *conn, uint64_t len);

/* Writes the next `len` bytes after those that on_bytes consumes to an open stream, and pauses the
 * session meanwhile. Pointers into earlier input become invalid. When all bytes have arrived, calls
 * `done` with GOBLIN_OK or a write error; the session then commits the stream. After an error the
 * remaining bytes are discarded first, so that the next command is found. If the connection closes,
 * `done` is not called: the stream is aborted, and stream->gone is called with the original
 * stream->arg to free it. */
void gb_conn_upload(struct gb_conn *conn, struct gb_stream *stream, uint64_t len,
                    void (*done)(struct gb_conn *conn, struct gb_stream *stream, int result));

/* Suspends on_bytes and holds a reference until gb_conn_resume. Pauses nest. If on_bytes pauses and
 * returns 0, it gets the same bytes again after the pause. */
void gb_conn_pause(struct gb_conn *conn);
/* Ends one pause. Safe if the connection has closed meanwhile (see gb_conn_is_closed), but the
 * state may then have been freed on return. */
void gb_conn_resume(struct gb_conn *conn);

/* ---- output -------------------------------------------------------------------------------- */

/* Appends bytes after all earlier output and queued objects. If malloc fails, the connection is
 * aborted and further output is ignored, so a client never sees a gap. */
void gb_conn_append(struct gb_conn *conn, const void *data, size_t len);

/* Returns space in the output for up to `len` bytes, at most GB_CONN_RESERVE_MAX. Write to it, then
 * pass the length used to gb_conn_commit before appending anything else. Returns NULL if the
 * connection is closed, or was aborted for lack of memory. */
#define GB_CONN_RESERVE_MAX 8192u
unsigned char *gb_conn_reserve(struct gb_conn *conn, size_t len);
void gb_conn_commit(struct gb_conn *conn, size_t len);

/* Writes the appended output and then up to GB_CONN_WRITE_PARTS buffers, without copying them.
 * Returns how many bytes of the buffers the socket accepted. After a short write the connection is
 * closed, or blocked until on_flush. Call from on_bytes or on_flush, and only in sessions that do
 * not use gb_conn_send. */
#define GB_CONN_WRITE_PARTS 20u
size_t gb_conn_write(struct gb_conn *conn, const struct iovec *parts, size_t count);
/* Like gb_conn_write, but sends part of a file with sendfile. Not for TLS connections. */
size_t gb_conn_write_file(struct gb_conn *conn, int file, uint64_t offset, size_t len);
/* Returns whether so little memory is left that output should be written at once, not queued. */
bool gb_conn_is_short_of_memory(const struct gb_conn *conn);
/* Returns true if the socket is full or closed, so that a write would accept nothing. */
bool gb_conn_is_blocked(const struct gb_conn *conn);
/* Returns a counter that grows by the bytes that reach the peer. Costs a system call. */
int64_t gb_conn_delivered(const struct gb_conn *conn);

/* Schedules a call of on_flush before the loop sleeps. */
void gb_conn_flush_soon(struct gb_conn *conn);

/* Suspends all output until the store has put this loop's changes on its change list
 * (docs/adr/0031). Call after a change and before appending its response. Commands are still
 * processed, so the changes of a pipeline share one wait. */
void gb_conn_await_save(struct gb_conn *conn);
/* The same for a wait that the session ends, and which must make saving unnecessary. */
size_t gb_conn_hold_output(struct gb_conn *conn);
/* Drops the output after the length that the hold has returned. Returns false if that was SIZE_MAX,
 * or is impossible now: the length of output is unknown during a send. */
bool gb_conn_retract_output(struct gb_conn *conn, size_t len);
void gb_conn_release_output(struct gb_conn *conn);
bool gb_conn_is_ready(const struct gb_conn *conn); /* it runs again before the loop sleeps */

/* Returns true if too much output is unsent. A session that produces output without further
 * commands (listings, events) must then stop until on_drained. */
bool gb_conn_full(struct gb_conn *conn);

/* Makes gb_conn_full true until the socket is writable and other connections have had a turn. */
void gb_conn_yield_output(struct gb_conn *conn);

/* The value for gb_loop_options.conns. */
extern const struct gb_loop_conn_hooks gb_conn_hooks;

#endif
