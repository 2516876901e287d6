/*
 * The state of an HTTP connection and of its current request, shared by all HTTP layers.
 *
 * The layers, lowest first, are message, object, proxy, admin and session. A layer calls only those
 * below it, and reaches the ones above through gb_http_hooks.
 *
 * Two callbacks serve a request. Its *step* is the handler, which the session calls repeatedly
 * until it responds (http_session.h). If the response body is not yet in memory, a *producer* then
 * writes it (http_response.h). Neither may block. To wait, a step starts an asynchronous operation,
 * calls gb_http_suspend and returns GB_HTTP_PENDING; the operation's callback resumes the request.
 *
 * Each pending operation holds a reference, which keeps the connection's state in memory even after
 * the socket has closed.
 *
 * Threads: only the thread of the connection's loop.
 */
#ifndef GB_SERVER_HTTP_CONN_H
#define GB_SERVER_HTTP_CONN_H

#include <sys/types.h>

#include "proto/cache/cache_control.h"
#include "proto/http/http_conditional.h"
#include "proto/http/http_path.h"
#include "server/backend/replicated.h"
#include "server/conn/conn.h"
#include "server/http/http.h"
#include "server/http/message/http_parse.h"
#include "server/http/message/http_response.h"
#include "server/http/message/http_transfer.h"
#include "server/util/metrics.h"

#define GB_HTTP_MEMORY_WAIT_MS 2000 /* before a request is refused */

/* The phases of a request, in order: receive the head (the request line and the headers), take the
 * request's reservation of memory, prepare for the body, receive the body, run the step until it
 * responds, and send the response. The connection then either cleans up for the next request or
 * closes. */
enum gb_http_phase {
    GB_HTTP_PHASE_HEAD,
    GB_HTTP_PHASE_ADMIT,
    GB_HTTP_PHASE_PREPARE,
    GB_HTTP_PHASE_BODY,
    GB_HTTP_PHASE_HANDLE,
    GB_HTTP_PHASE_RESPOND,
    GB_HTTP_PHASE_CLEAN, /* waiting until no pending operation uses the request's memory */
    GB_HTTP_PHASE_CLOSE,
};

/* Buffers a head that arrives in several pieces. It is charged to the connection's account. */
struct gb_http_partial_head {
    char *bytes;
    size_t len;
    size_t capacity;
    size_t blank_bytes; /* CR and LF bytes skipped before the head */
};

/* The part of a request's body that has not been read yet. */
struct gb_http_unread {
    uint64_t bytes; /* GB_HTTP_LENGTH_UNKNOWN: the body is chunked, or its framing is invalid */
    struct gb_http_chunks *chunks; /* the chunk parser; owned; NULL: not chunked */
};

/* The timeout for a client that has closed its sending half during a response from the origin. */
struct gb_http_hangup {
    struct gb_deadline deadline;
    uint64_t bytes_out; /* request.bytes_out when the client did so */
};

/* The state of a connection that outlives a single request. */
struct gb_http_session {
    enum gb_http_phase phase;
    bool running;   /* the session's state machine is on the call stack */
    bool suspended; /* the step is not called until gb_http_resume */
    struct gb_http_partial_head partial;
    struct gb_http_unread unread;
    struct gb_http_hangup hangup;
    struct gb_deadline pause;   /* the timer of gb_http_resume_after */
    struct gb_waiter admission; /* in the loop's memory_queue */
};

/* The request headers that the server acts on. An absent header has `at` NULL. The texts point into
 * the request's head, or into `joined`, and are valid until the request is cleaned up. */
struct gb_http_fields {
    struct gb_http_text host;
    struct gb_http_text connection;
    struct gb_http_text range;
    struct gb_http_text if_range;
    struct gb_http_conditions conditions;
    struct gb_http_text content_length;
    struct gb_http_text transfer_encoding;
    struct gb_http_text content_range;
    struct gb_http_text content_type;
    struct gb_http_text expect;
    struct gb_http_text authorization;
    struct gb_http_text origin;
    struct gb_http_text forwarded_for;
    struct gb_http_text forwarded_proto;
    struct gb_http_text ttl;
    struct gb_http_text durability;
    struct gb_cache_control cache_control;
    bool malformed; /* a header that is allowed only once was repeated */
    char *joined;   /* chain of allocations for list headers that were joined from several lines */
    bool no_memory; /* such an allocation failed */
};

enum gb_http_method {
    GB_HTTP_GET,
    GB_HTTP_HEAD,
    GB_HTTP_PUT,
    GB_HTTP_DELETE,
    GB_HTTP_OPTIONS,
    GB_HTTP_PROPFIND,
    GB_HTTP_MKCOL,
    GB_HTTP_OTHER,
};

/* Received bytes of a request body, offered to a step. The step consumes bytes by reducing `len`;
 * the remainder is offered again later. */
struct gb_http_input {
    const char *data;
    size_t len;
};

/* One request and its response. All zero between requests. */
struct gb_http_request {
    /* The handler, chosen by routing. A step may replace itself. */
    enum gb_http_outcome (*step)(struct gb_http_conn *conn, struct gb_http_input *input);
    struct gb_http_head *head; /* owned; NULL: parsing failed */
    /* Spent from the account for the head and for the state that the request allocates. */
    uint64_t spent_bytes;
    struct gb_http_target parts;     /* the components of head->target */
    const struct gb_http_rule *rule; /* the rule that produced the key; NULL: none */
    unsigned char *key;              /* owned */
    size_t key_len;
    struct gb_http_fields fields;
    enum gb_http_method method;
    const char *method_name;
    bool begun; /* true from the arrival of the head until cleanup is complete */
    bool responded;
    bool abandoned; /* the request has ended, but one of its operations is still pending */
    int status;
    uint64_t begun_ns;
    uint64_t bytes_in;
    uint64_t bytes_out; /* response body bytes passed to the connection */
    enum gb_metrics_op op;
    enum gb_metrics_tier tier; /* as known when the response began */
    bool fetched;              /* some of the response came from the origin */
    bool counted;              /* a lookup has counted as a get of the store */

    struct gb_http_output output;
    struct gb_http_lookup lookup;
    struct gb_http_body body;
    struct gb_http_upload upload;
    /* The state of the less common routes. Each is allocated on demand, and otherwise NULL. */
    struct gb_http_list *list;
    struct gb_http_backup *backup;
    struct gb_http_purge *purge;
    struct gb_http_origin *origin;
    struct gb_http_s3 *s3;
    struct gb_http_cluster_call *cluster; /* owned; NULL on a standalone server */
};

struct gb_http_conn {
    struct gb_http *http;
    struct gb_conn *socket;
    const struct gb_listener *listener;
    struct gb_origin_login *login; /* owned; NULL until the client sends NTLM or Negotiate */
    struct gb_http_session session;
    struct gb_http_request request;
};

/* The state of the HTTP protocol on one event loop. */
struct gb_http {
    struct gb_loop *loop;
    const struct gb_http_options *options;
    struct gb_origin *origin;      /* NULL: the server has no origin */
    struct gb_tokens *tokens;      /* NULL: no access control */
    struct gb_s3_keyring *s3_keys; /* NULL: the origin is not S3 */
    struct gb_tls *tls;            /* NULL: no certificates */
    unsigned refs;                 /* one for each connection, and one until the protocol stops */
    unsigned kept_bodies;          /* that occupy a request of the reader: GB_HTTP_WHOLE_KEPT */
    const struct gb_http_hooks *hooks;
    struct gb_http_hot *hot; /* memory files of hot objects; owned */
    /* A recent count of the bytes that the store has written (http_spool.c). */
    struct {
        uint64_t bytes;
        int64_t expires_ms;
    } turnover;
    struct gb_http_response response; /* the response under construction */
};

/* The functions of the upper layers that the message and object layers call. session/http.c defines
 * the table. */
struct gb_http_hooks {
    /* Frees an abandoned request once its last pending operation has finished. */
    void (*clean)(struct gb_http_conn *conn);
    bool (*is_cluster_route)(const struct gb_http_conn *conn);
    enum gb_http_outcome (*respond_s3_error)(struct gb_http_conn *conn, int status,
                                             const char *code, const char *message);

    /* These point to functions of the proxy layer, and are documented in its headers. */
    void (*add_cache_status)(struct gb_http_conn *conn, struct gb_http_response *response);
    bool (*add_origin_headers)(struct gb_http_conn *conn, struct gb_http_response *response,
                               const struct gb_http_object *object, const char *type);
    bool (*add_origin_age)(struct gb_http_conn *conn, struct gb_http_response *response,
                           const struct gb_http_object *object);
    bool (*may_use_pages)(const struct gb_http_conn *conn);
    enum gb_http_outcome (*repeat_lookup)(struct gb_http_conn *conn);
    bool (*fetch_remainder)(struct gb_http_conn *conn);
    bool (*purge_variants)(struct gb_http_conn *conn);
};

/* Stops calling the request's step until gb_http_resume. Call from the step. */
void gb_http_suspend(struct gb_http_conn *conn);
/* Schedules a call of the step or the producer before the loop sleeps. Never calls either
 * directly. */
void gb_http_resume(struct gb_http_conn *conn);
/* Calls gb_http_resume after `ms` milliseconds. Until then gb_http_is_paused returns true. */
void gb_http_resume_after(struct gb_http_conn *conn, int64_t ms);
bool gb_http_is_paused(const struct gb_http_conn *conn);
/* These take and drop a reference to the connection. Dropping the last one frees it. */
void gb_http_ref(struct gb_http_conn *conn);
void gb_http_unref(struct gb_http_conn *conn);
/* Closes the connection at once, or after the bytes that wait in the spool. Call from a step or a
 * producer; the request stays valid until that function returns. */
void gb_http_abort(struct gb_http_conn *conn, enum gb_conn_end why);

/* Finishes an asynchronous operation: resumes the request, or cleans it up if it was abandoned
 * meanwhile, and drops the operation's reference. `conn` may have been freed on return. */
void gb_http_end_operation(struct gb_http_conn *conn);

/* Returns whether the request's headers announce a body. */
bool gb_http_has_body(const struct gb_http_conn *conn);
/* Returns whether the connection's requests are for an S3 origin. */
bool gb_http_is_s3(const struct gb_http_conn *conn);

/* Returns the memory that a request's reservation includes for its body, while none of that is
 * read. */
size_t gb_http_reserved_body_bytes(const struct gb_http_conn *conn);

#endif
