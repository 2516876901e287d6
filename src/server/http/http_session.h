/*
 * HTTP on a connection of server/conn: one request at a time, through these phases.
 *
 * A request's `step` is called with no input in PREPARE (a PUT only), with each piece of the body
 * in BODY, and with no input in HANDLE until it responds. It may respond earlier; if part of the
 * body is then unread, the connection closes after the response.
 *
 * Threads: the loop's.
 */
#ifndef GB_SERVER_HTTP_SESSION_H
#define GB_SERVER_HTTP_SESSION_H

#include "server/conn/conn.h"
#include "server/http/http_parse.h"

struct gb_http_conn;

enum gb_http_phase {
    GB_HTTP_PHASE_HEAD,
    GB_HTTP_PHASE_PREPARE,
    GB_HTTP_PHASE_BODY,
    GB_HTTP_PHASE_HANDLE,
    GB_HTTP_PHASE_RESPOND,
    GB_HTTP_PHASE_CLEAN, /* something that the request began still uses its memory */
    GB_HTTP_PHASE_CLOSE,
};

/* A head that arrives in several pieces; charged to the network budget. */
struct gb_http_partial_head {
    char *bytes;
    size_t len;
    size_t capacity;
    size_t blank_bytes; /* line ends before it */
};

/* What remains of a request's body. */
struct gb_http_unread {
    uint64_t bytes;                /* GB_HTTP_LENGTH_UNKNOWN: chunks, or unusable framing */
    struct gb_http_chunks *chunks; /* owned; NULL: not chunked */
};

/* A client that has closed its sending half during a response from the origin. */
struct gb_http_hangup {
    struct gb_deadline deadline;
    uint64_t bytes_out; /* of the response, at that time */
};

struct gb_http_session {
    enum gb_http_phase phase;
    bool running; /* a step or a producer is on the stack */
    bool suspended;
    struct gb_http_partial_head partial;
    struct gb_http_unread unread;
    struct gb_http_hangup hangup;
    struct gb_deadline pause;
};

extern const struct gb_conn_ops gb_http_session_ops;

/* From a step: it is called again after gb_http_resume. */
void gb_http_suspend(struct gb_http_conn *conn);
/* Has the step or the producer called before the loop sleeps, never during this call. */
void gb_http_resume(struct gb_http_conn *conn);
/* Resumes after a while; the request is paused until then. */
void gb_http_resume_after(struct gb_http_conn *conn, int64_t ms);
bool gb_http_is_paused(const struct gb_http_conn *conn);
void gb_http_ref(struct gb_http_conn *conn);
void gb_http_unref(struct gb_http_conn *conn);
/* From a step or a producer: closes the connection. The request stays valid until that returns. */
void gb_http_cut(struct gb_http_conn *conn, enum gb_conn_end why);

#endif
