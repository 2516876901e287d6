/*
 * What the parts of HTTP know of each other.
 *
 *     http.c           tokens, certificates and new connections
 *     http_session.c   the phases of a request on its connection
 *     http_parse.c     heads and chunks, by llhttp
 *     http_response.c  status line, fields and framing
 *     http_request.c   a request's life: its head, its line in the log
 *     http_route.c     which step serves it, and whether it is permitted
 *     http_answer.c    what responses say
 *     http_look.c      an object's metadata and validators, before anything is decided by them
 *     http_get.c       GET and HEAD of an object
 *     http_body.c      an object's bytes, or parts of it, as the client takes them
 *     http_hot.c       copies of hot objects, for sendfile
 *     http_origin*.c, http_proxy.c   requests that an origin answers: see http_origin.h
 *     http_put.c       PUT and DELETE
 *     http_upload.c    the body of a PUT, gathered or streamed
 *     http_list.c      the keys of a prefix
 *     http_purge.c     the admin listener's purge, by URL or prefix
 *     http_dav.c       PROPFIND and MKCOL
 *     http_backup.c    backing up and restoring the whole store
 *     http_fence.c     the fence before a read of a replicated store
 *     http_cluster.c   the status, metrics and administration of a cluster
 *     http_status.c    health, metrics, and the page that draws them (status.html)
 *
 * A connection's state lives as long as anything that was begun for it holds a reference.
 *
 * Threads: the loop's.
 */
#ifndef GB_SERVER_HTTP_INTERNAL_H
#define GB_SERVER_HTTP_INTERNAL_H

#include <sys/types.h>

#include "proto/cache/cache_control.h"
#include "proto/http/http_conditional.h"
#include "proto/http/http_path.h"
#include "server/backend/backend.h"
#include "server/http/http.h"
#include "server/http/http_body.h"
#include "server/http/http_cluster.h"
#include "server/http/http_hot.h"
#include "server/http/http_origin.h"
#include "server/http/http_route.h"
#include "server/http/http_s3.h"
#include "server/http/http_session.h"
#include "server/http/http_upload.h"
#include "server/s3/s3_keys.h"
#include "server/tls/tls.h"
#include "server/util/metrics.h"
#include "server/util/tokens.h"

#define GB_HTTP_BUSY_TEXT  "the server is at its capacity"
#define GB_HTTP_ETAG_BYTES 208u /* an origin may have long ones */

struct gb_http;
struct gb_http_conn;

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

/* An object as it was found: what conditions are judged by and answers tell of. */
struct gb_http_object {
    struct goblin_info info;
    char etag[GB_HTTP_ETAG_BYTES];
    int64_t modified_ms; /* -1: unknown */
    unsigned char *meta; /* meta_len of info */
    int status;          /* 200, unless an origin said otherwise */
    struct gb_origin_record record;
    bool is_origins;
};

/* A look at an object without its bytes, or with its first ones. */
struct gb_http_look {
    struct goblin_request request;
    struct gb_waiter waiter;
    struct gb_http_object object;
    int result; /* once it is over: GOBLIN_OK, GOBLIN_MISS or a fault */
    bool begun;
    bool over;
    bool reading; /* the request is the reader's */
    bool body;    /* the body is to be had with it: its first chunk is the body's */
    bool from_disk;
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
    struct gb_origin *origin;   /* NULL: there is none */
    struct gb_tokens *tokens;   /* NULL: everybody may do everything */
    struct gb_s3_keys *s3_keys; /* NULL: the origin is not S3 */
    struct gb_tls *tls;         /* NULL: no certificates */
    unsigned refs;              /* connections, and being open */
    struct gb_http_hot hot;
    struct gb_http_response response; /* the one that is being built */
};

/* ---- http.c -------------------------------------------------------------------------------- */

/* Drops one of http->refs. */
void gb_http_release(struct gb_http *http);

/* ---- http_request.c ------------------------------------------------------------------------ */

/* Parses a head, and gives the request its step or responds. With a status in `refusal` it only
 * responds. */
void gb_http_begin(struct gb_http_conn *conn, struct gb_http_text head, int refusal);
/* Counts and logs the request, and cleans it up. */
void gb_http_complete(struct gb_http_conn *conn);
bool gb_http_has_body(const struct gb_http_conn *conn);
/* Frees what the request holds, unless something of it is still in use: then once more later. */
void gb_http_clean(struct gb_http_conn *conn);

/* ---- http_answer.c ------------------------------------------------------------------------- */

/* Answers with a line of text. */
enum gb_http_outcome gb_http_answer_text(struct gb_http_conn *conn, int status, const char *text);
/* With a copy of `body`, which no cache may keep. */
enum gb_http_outcome gb_http_answer_copy(struct gb_http_conn *conn, int status, const char *type,
                                         struct gb_http_text body);
/* With what a fault of the store means. */
enum gb_http_outcome gb_http_answer_fault(struct gb_http_conn *conn, int fault);
/* The same for the result of a read; it tells a damaged value from one that could not be read. */
enum gb_http_outcome gb_http_answer_read_error(struct gb_http_conn *conn, int error);
/* Adds the fields that every answer has, and queues. */
enum gb_http_outcome gb_http_answer(struct gb_http_conn *conn, int status,
                                    struct gb_http_response *response);
/* What tells of an object: validators, age, expiry, and its metadata. `type`: Content-Type, "" for
 * the object's own, NULL for an answer that has no body of it. */
void gb_http_add_object(struct gb_http_conn *conn, struct gb_http_response *response,
                        const struct gb_http_object *object, const char *type);

/* ---- http_look.c --------------------------------------------------------------------------- */

/* Looks for the request's key: call it until it says true, suspending in between; look.result is
 * then what was found. With `body` the object's bytes are asked for in the same breath; the first
 * of them have come when it says true, and belong to the body. */
bool gb_http_look(struct gb_http_conn *conn, bool body);
void gb_http_object_fill(struct gb_http_object *object, const struct goblin_info *info,
                         struct goblin_slice meta);
void gb_http_object_clear(struct gb_http_object *object);
/* `etag` has room for GB_HTTP_ETAG_BYTES. */
void gb_http_etag(char *etag, uint64_t version, uint64_t size);
enum gb_http_verdict gb_http_judge(struct gb_http_conn *conn, const struct gb_http_object *object,
                                   bool reading);
bool gb_http_has_conditions(const struct gb_http_conn *conn);

/* ---- http_get.c, http_put.c, http_list.c, http_status.c -------------------------------------- */

/* The largest value that a PUT may bring. */
uint64_t gb_http_value_bytes(const struct gb_http_conn *conn);
enum gb_http_outcome gb_http_get(struct gb_http_conn *conn, struct gb_http_input *input);
/* Evaluates the conditions and ranges for look.object, and responds if none of its bytes are
 * needed. Otherwise it sets the request's status and `ranges`. */
enum gb_http_outcome gb_http_get_select(struct gb_http_conn *conn, struct gb_http_ranges *ranges);
/* Adds the fields of a response with one such range. */
void gb_http_get_describe(struct gb_http_conn *conn, struct gb_http_response *response,
                          const struct gb_http_range *range);
/* Whether a look may bring the first bytes along: all of the object is asked for. */
bool gb_http_wants_body(const struct gb_http_conn *conn);
enum gb_http_outcome gb_http_put(struct gb_http_conn *conn, struct gb_http_input *input);
enum gb_http_outcome gb_http_delete(struct gb_http_conn *conn, struct gb_http_input *input);
enum gb_http_outcome gb_http_list(struct gb_http_conn *conn, struct gb_http_input *input);
void gb_http_list_clean(struct gb_http_conn *conn);
enum gb_http_outcome gb_http_health(struct gb_http_conn *conn, struct gb_http_input *input);
enum gb_http_outcome gb_http_readiness(struct gb_http_conn *conn, struct gb_http_input *input);
enum gb_http_outcome gb_http_metrics(struct gb_http_conn *conn, struct gb_http_input *input);
enum gb_http_outcome gb_http_status(struct gb_http_conn *conn, struct gb_http_input *input);

/* status.html, from the build. */
extern const unsigned char gb_http_page[];
extern const size_t gb_http_page_len;

#endif
