/*
 * An HTTP connection and its current request, as all layers see them.
 *
 * The layers, lowest first, are message, object, proxy, admin and session. A layer calls only those
 * below it, and reaches the ones above through gb_http_hooks.
 *
 * A connection's state lives as long as any operation that was started for it holds a reference.
 *
 * Threads: the loop's.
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

/* The fields of a request that anything depends on; absent ones have `at` NULL. They lie in
 * its head until the request is over. */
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
    unsigned hosts;
    bool bad;     /* breaks the grammar, or says twice what may be said once */
    char *joined; /* memory of lists that came in several lines */
    bool no_memory;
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

/* Bytes of a body that have come and were not taken yet. */
struct gb_http_input {
    const char *data;
    size_t len;
};

struct gb_http_request {
    enum gb_http_outcome (*step)(struct gb_http_conn *conn, struct gb_http_input *input);
    struct gb_http_head *head; /* owned and charged; NULL: it could not be parsed */
    struct gb_http_target parts;
    const struct gb_http_rule *rule; /* that made the key; NULL: none */
    unsigned char *key;              /* owned */
    size_t key_len;
    struct gb_http_fields fields;
    enum gb_http_method method;
    const char *method_name;
    bool begun;
    bool answered;
    bool abandoned; /* it is over, but something that was begun for it is not */
    int status;
    uint64_t begun_ns;
    uint64_t bytes_in;
    uint64_t bytes_out; /* of the body, passed to the connection */
    enum gb_metrics_op op;
    enum gb_metrics_tier tier;

    struct gb_http_output output;
    struct gb_http_look look;
    struct gb_http_body body;
    struct gb_http_upload upload;
    struct gb_http_list *list;
    struct gb_http_backup *backup;
    struct gb_http_purge *purge;
    struct gb_http_origin *origin;
    struct gb_http_s3 *s3;
    struct gb_http_cluster_call *cluster; /* owned; NULL: there was none */
};

struct gb_http_conn {
    struct gb_http *http;
    struct gb_conn *socket;
    const struct gb_listener *listener;
    struct gb_http_session session;
    struct gb_http_request request;
};

/* HTTP on one loop. */
struct gb_http {
    struct gb_loop *loop;
    const struct gb_http_options *options;
    struct gb_origin *origin;      /* NULL: there is none */
    struct gb_tokens *tokens;      /* NULL: everybody may do everything */
    struct gb_s3_keyring *s3_keys; /* NULL: the origin is not S3 */
    bool warned_of_host;           /* an S3 request's host name may have held a bucket */
    struct gb_tls *tls;            /* NULL: no certificates */
    unsigned refs;                 /* connections, and being open */
    const struct gb_http_hooks *hooks;
    struct gb_http_hot *hot;          /* owned */
    struct gb_http_response response; /* the one that is being built */
};

/* What the message and object layers need from the layers above. session/http.c has the table. */
struct gb_http_hooks {
    /* Frees an abandoned request once its last pending operation has finished. */
    void (*clean)(struct gb_http_conn *conn);
    bool (*is_cluster_route)(const struct gb_http_conn *conn);
    enum gb_http_outcome (*answer_s3_error)(struct gb_http_conn *conn, int status, const char *code,
                                            const char *message);

    /* These are documented in the headers of the proxy layer. */
    void (*add_cache_status)(struct gb_http_conn *conn, struct gb_http_response *response);
    bool (*add_origin_headers)(struct gb_http_conn *conn, struct gb_http_response *response,
                               const struct gb_http_object *object, const char *type);
    bool (*add_origin_age)(struct gb_http_conn *conn, struct gb_http_response *response,
                           const struct gb_http_object *object);
    bool (*may_use_pages)(const struct gb_http_conn *conn);
    enum gb_http_outcome (*repeat_lookup)(struct gb_http_conn *conn);
    bool (*fetch_rest)(struct gb_http_conn *conn);
    bool (*purge_variants)(struct gb_http_conn *conn);
};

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

/* Ends an operation that held a reference: resumes the request, or frees it if it was abandoned
 * meanwhile. The connection may be gone afterwards. */
void gb_http_end_operation(struct gb_http_conn *conn);

bool gb_http_has_body(const struct gb_http_conn *conn);
/* Whether the connection's requests are for an S3 origin. */
bool gb_http_is_s3(const struct gb_http_conn *conn);

#endif
