/*
 * The transport under grpc_call.h: connections, and what their files share.
 *
 * Threads: the loop's.
 */
#ifndef GB_SERVER_GRPC_SESSION_H
#define GB_SERVER_GRPC_SESSION_H

#include <nghttp2/nghttp2.h>

#include "server/conn/conn.h"
#include "server/grpc/grpc.h"
#include "server/grpc/grpc_call.h"
#include "server/grpc/grpc_frames.h"

#define GB_GRPC_STREAMS_MAX  1024u  /* open on one connection */
#define GB_GRPC_HEADERS_MAX  16384u /* bytes of a request's headers, as HTTP/2 counts them */
#define GB_GRPC_WINDOW_BYTES 65535u /* what a stream may send before its request has room */

/* What gRPC keeps for each loop. */
struct gb_grpc_loop {
    struct gb_loop *loop;
    const struct gb_grpc_options *options;
    struct gb_tokens *tokens; /* NULL: every call is allowed */
    struct gb_tls *tls;
    unsigned waiting; /* calls whose request waits for the budget */
};

/* The header block being received. HTTP/2 allows only one at a time on a connection. */
struct gb_grpc_headers {
    size_t bytes;
    bool is_post;
    bool is_grpc;
    bool has_token;
    bool has_serial;
    enum gb_tokens_verdict verdict;
    const char *malformed; /* what is wrong with the metadata, or NULL */
};

/* A leaky bucket of streams that were refused, or reset right after they began. */
struct gb_grpc_resets {
    uint64_t count;
    int64_t last_ms;
};

struct gb_grpc_session {
    struct gb_conn *conn;
    struct gb_grpc_loop *home; /* not to be used once the connection is closed */
    nghttp2_session *h2;       /* NULL once it is */
    struct gb_grpc_call *calls;
    unsigned call_count; /* also those that are closed but still held */
    struct gb_grpc_frames frames;
    struct gb_grpc_headers headers;
    struct gb_grpc_resets hasty;
    bool has_events;
    bool greeted; /* the client has sent something, so a TLS handshake is over */
};

extern const struct gb_conn_ops gb_grpc_session_ops;

void gb_grpc_session_mark(struct gb_grpc_session *session); /* it has something to send */
void gb_grpc_session_flush(struct gb_grpc_session *session);
/* Sends GOAWAY and ends the calls that would never end by themselves. */
void gb_grpc_session_drain(struct gb_grpc_session *session);
/* Ends the streams that a token let in, and the calls whose request is still to come. A call does
 * not keep its token, so each client has to present it again. */
void gb_grpc_session_revoke(struct gb_grpc_session *session);

void gb_grpc_headers_add(struct gb_grpc_call *call, struct gb_http_text name,
                         struct gb_http_text value);
/* Finishes the call if the headers are not acceptable. */
void gb_grpc_headers_end(struct gb_grpc_call *call);

void gb_grpc_input_add(struct gb_grpc_call *call, const unsigned char *data, size_t len);
void gb_grpc_input_end(struct gb_grpc_call *call);
void gb_grpc_input_drop(struct gb_grpc_call *call);

/* NULL if the budget, or memory, has no room. */
struct gb_grpc_call *gb_grpc_call_create(struct gb_grpc_session *session, int32_t stream_id);
/* Its stream is gone. */
void gb_grpc_call_close(struct gb_grpc_call *call);
/* Whether it is a stream that lasts until one side ends it. None of these writes. */
bool gb_grpc_call_is_endless(const struct gb_grpc_call *call);
/* Answers a request that is not gRPC. `status` is static. */
void gb_grpc_call_refuse_http(struct gb_grpc_call *call, const char *status);
/* The client has so long to send or take more; 0 or less: as long as it likes. */
void gb_grpc_call_expect(struct gb_grpc_call *call, int64_t within_ms);
/* It has moved bytes: enough of them earn it as long again. */
void gb_grpc_call_progress(struct gb_grpc_call *call, size_t bytes, int64_t within_ms);

#endif
