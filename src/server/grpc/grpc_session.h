/*
 * The transport below grpc_call.h: the state of a gRPC connection (a *session*), and the functions
 * that the transport's files call in each other. The services do not need this header.
 *
 * Threads: the thread of the session's loop.
 */
#ifndef GB_SERVER_GRPC_SESSION_H
#define GB_SERVER_GRPC_SESSION_H

#include <nghttp2/nghttp2.h>

#include "server/backend/turn.h"
#include "server/conn/conn.h"
#include "server/grpc/grpc.h"
#include "server/grpc/grpc_call.h"
#include "server/grpc/grpc_frames.h"
#include "server/grpc/grpc_heap.h"
#include "server/grpc/grpc_pages.h"

#define GB_GRPC_STREAMS_MAX  1024u  /* open streams on one connection */
#define GB_GRPC_HEADERS_MAX  16384u /* size of a request's headers, as HTTP/2 counts it */
/* HTTP/2's initial stream window: a client may send this much before its request has a buffer. */
#define GB_GRPC_WINDOW_BYTES 65535u
#define GB_GRPC_LOCKED_BYTES (256u << 10) /* one loop at a time decodes a message this long */
#define GB_GRPC_COPIED_BYTES 512u         /* a longer payload may be written in place */

/* The gRPC state of one event loop. */
struct gb_grpc_loop {
    struct gb_loop *loop;
    const struct gb_grpc_options *options;
    struct gb_tokens *tokens; /* NULL: every call is allowed */
    struct gb_tls *tls;
    unsigned waiting; /* number of calls whose request is waiting for the network budget */
    struct gb_grpc_pages pages;
};

/* The findings about the header block being received. HTTP/2 allows only one block at a time on a
 * connection, so the session holds them rather than the call. */
struct gb_grpc_headers {
    size_t bytes;
    bool is_post;
    bool is_grpc;
    bool has_token;
    bool has_serial;
    enum gb_tokens_verdict verdict;
    const char *malformed; /* the first error in the metadata, as a text; NULL: none */
};

/* A leaky bucket that counts streams which were refused, or were reset right after they began. */
struct gb_grpc_resets {
    uint64_t count;
    int64_t last_ms;
};

/* The DATA frame that is being sent. Its payload is at the front of its call's queue. */
struct gb_grpc_payload {
    struct gb_grpc_call *call; /* held; NULL: there is no such frame */
    size_t left_bytes;
    uint8_t header_len; /* 0 once the connection has the header */
    unsigned char header[9];
};

enum gb_grpc_length { GB_GRPC_SHORT, GB_GRPC_LONG, GB_GRPC_LENGTHS };

/* The memory that a connection's unary responses hold, and the calls that wait to run. */
struct gb_grpc_reservations {
    size_t bytes[GB_GRPC_LENGTHS];
    TAILQ_HEAD(, gb_grpc_call) waiting;
    unsigned waiting_count[GB_GRPC_EFFECTS];
    struct gb_retry retry; /* these two are for the first waiting call */
    struct gb_turn turn;
};

struct gb_grpc_session {
    struct gb_conn *conn;
    struct gb_grpc_loop *loop_state;
    nghttp2_session *h2; /* NULL once the connection is closed */
    /* List of the calls whose stream is open. */
    struct gb_grpc_call *calls;
    unsigned call_count;  /* includes calls that are closed but still held */
    unsigned watch_count; /* those of them that gb_grpc_admit_watch has admitted */
    size_t watch_bytes;   /* the connection's part of the share of watches, while it has any */
    struct gb_grpc_reservations reservations;
    struct gb_grpc_heap heap;
    struct gb_grpc_payload payload;
    struct gb_grpc_frames frames;
    struct gb_grpc_headers headers;
    struct gb_grpc_resets rapid_resets;
    int fatal_error; /* of nghttp2, after which the next flush closes the connection; 0: none */
    /* Watch events have been queued since the last flush. */
    bool has_events;
    bool has_input; /* the client has sent bytes, so any TLS handshake is complete */
};

extern const struct gb_conn_ops gb_grpc_session_ops;

/* Returns the reason that a client gets if its connection exceeds a limit. */
const char *gb_grpc_session_explain(enum gb_limits_kind limit);

/* Schedules a flush before the loop sleeps. */
void gb_grpc_session_flush_soon(struct gb_grpc_session *session);
/* Moves nghttp2's pending frames to the connection's output, until that is full. May close calls.
 * Ends the connection if nghttp2 has nothing more to read or write. */
void gb_grpc_session_flush(struct gb_grpc_session *session);
/* Takes the result of an nghttp2 function whose failure would leave the client waiting. A fatal one
 * closes the connection soon. May be called from nghttp2's callbacks. */
void gb_grpc_session_check(struct gb_grpc_session *session, int result);
/* Begins a graceful shutdown: sends GOAWAY, and finishes the calls that would never end by
 * themselves. */
void gb_grpc_session_drain(struct gb_grpc_session *session);

/* Ends the connection after a refused call, if that was its first. Its memory can admit others. */
void gb_grpc_session_dismiss(struct gb_grpc_session *session);
/* Handles the revocation of a token. Among the calls that need a token, finishes the endless ones
 * and those whose request has not arrived yet. A call does not remember its token, so every client
 * has to call again and present its own. */
void gb_grpc_session_revoke(struct gb_grpc_session *session);
/* Calls enlarge a connection for good, mostly through its table of header fields. Counts that in
 * the share of watches, or ends the connection's watches if the share is full. */
void gb_grpc_count_growth(struct gb_grpc_session *session);

/* Processes one request header. */
void gb_grpc_headers_add(struct gb_grpc_call *call, struct gb_http_text name,
                         struct gb_http_text value);
/* Checks the complete request headers, and finishes the call if they are not acceptable. */
void gb_grpc_headers_end(struct gb_grpc_call *call);

/* Processes the payload of a DATA frame. */
void gb_grpc_input_add(struct gb_grpc_call *call, const unsigned char *data, size_t len);
/* Handles the end of the client's side of the stream, which dispatches a unary request. */
void gb_grpc_input_end(struct gb_grpc_call *call);
/* Decodes a complete message, calls the method's handler, and prepares for the next message. Call
 * it after gb_grpc_begin_decoding. */
void gb_grpc_input_handle_locked(struct gb_grpc_call *call);
/* Frees the input buffer, and ends any wait for the budget. */
void gb_grpc_input_drop(struct gb_grpc_call *call);

/* Queues a response of `size` encoded bytes; see gb_grpc_send_event. Returns false if there is no
 * memory for it. */
bool gb_grpc_output_add(struct gb_grpc_call *call, const ProtobufCMessage *message, size_t size,
                        const struct gb_watch_event *event);
/* Removes bytes from the front of the queue. */
void gb_grpc_output_drop(struct gb_grpc_call *call, size_t bytes);
/* Returns the bytes that are queued after the first response, which must exist. */
size_t gb_grpc_output_backlog(const struct gb_grpc_call *call);
/* Frees the queued responses after the first, except those of the frame that is being sent. */
void gb_grpc_output_truncate(struct gb_grpc_call *call);
/* nghttp2's send_data_callback. It only sets session->payload. */
int gb_grpc_output_begin_payload(nghttp2_session *h2, nghttp2_frame *frame, const uint8_t *header,
                                 size_t len, nghttp2_data_source *source, void *arg);
/* Sends more of session->payload, and returns how many bytes. May close the connection. */
size_t gb_grpc_output_send_payload(struct gb_grpc_session *session);
/* Forgets session->payload, if there is one. */
void gb_grpc_output_end_payload(struct gb_grpc_session *session);

static inline bool gb_grpc_reserve_is_waiting(const struct gb_grpc_call *call)
{
    return call->reservation.state == GB_GRPC_AWAITS_BACKEND ||
           call->reservation.state == GB_GRPC_AWAITS_POOL;
}

/* Returns false if it has queued the call, because the backend has no space for its request. */
bool gb_grpc_reserve_may_decode(struct gb_grpc_call *call);
/* Runs the waiting calls that fit now. Must not be called from a handler. */
void gb_grpc_reserve_admit(struct gb_grpc_session *session);
void gb_grpc_reserve_end_wait(struct gb_grpc_call *call);
/* Raises a unary call's reservation to at least `bytes`, or returns false. */
bool gb_grpc_reserve_extend(struct gb_grpc_call *call, size_t bytes);
/* Returns the reservation of a call that is being freed. */
void gb_grpc_reserve_release(struct gb_grpc_call *call);

/* Takes memory for a message if `margin_bytes` remain. Closes idle connections if they leave too
 * little for it. */
bool gb_grpc_take_for_message(struct gb_loop *loop, size_t bytes, uint64_t margin_bytes);
/* Takes memory from the last eighth of the pool. Only a message that is no larger than a call may
 * use the listeners' reserves. */
bool gb_grpc_take_reserve(struct gb_loop *loop, size_t bytes);
/* Takes the memory for a response from the pool, or returns false. */
bool gb_grpc_call_take_bytes(struct gb_grpc_call *call, size_t bytes);
/* Updates the stall timeout after bytes have left the queue. */
void gb_grpc_call_on_sent(struct gb_grpc_call *call, size_t bytes);
/* Creates the call for a new stream. Returns NULL if the network budget or the memory is
 * exhausted. */
struct gb_grpc_call *gb_grpc_call_create(struct gb_grpc_session *session, int32_t stream_id);
/* Drops the buffers of a call whose stream has closed. Frees the call unless it is held. */
void gb_grpc_call_close(struct gb_grpc_call *call);
/* Returns whether the call is a stream that lasts until one side ends it, such as a watch. No such
 * call writes to the store. */
bool gb_grpc_call_is_endless(const struct gb_grpc_call *call);
/* Responds to a request that is not gRPC with an HTTP status, which must be a static string. */
void gb_grpc_call_refuse_http(struct gb_grpc_call *call, const char *status);
/* Gives the client within_ms from now to send or read more bytes. 0 or less removes the timeout. */
void gb_grpc_call_set_stall_timeout(struct gb_grpc_call *call, int64_t within_ms);
/* Counts bytes that the client has sent or read. After GB_LIMITS_PROGRESS_BYTES, the stall timeout
 * starts again with within_ms. */
void gb_grpc_call_progress(struct gb_grpc_call *call, size_t bytes, int64_t within_ms);

/* Returns what `bytes` of a watch's output must leave free: nothing while watches hold little. */
uint64_t gb_grpc_watch_margin(const struct gb_loop *loop, size_t bytes);

#endif
