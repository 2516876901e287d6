/*
 * The beginning and the end of a request: validating its head and choosing its route, and later
 * logging it and freeing its state.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "base/clock.h"
#include "base/macros.h"
#include "server/conn/conn.h"
#include "server/http/object/http_fence.h"
#include "server/http/object/http_upload.h"
#include "server/http/proxy/http_origin.h"
#include "server/http/session/http_reservation.h"
#include "server/http/session/http_session.h"
#include "server/loop/context.h"
#include "server/loop/log.h"

#define FORWARDED_LOG_MAX 1024u /* the most bytes of X-Forwarded-For that are logged */

/* ---- header fields -------------------------------------------------------------------------- */

/* Frees the block that holds a joined list, if `text` is one. */
static void free_joined_text(struct gb_http_fields *fields, const char *text)
{
    void *link = &fields->joined;
    for (char *block = fields->joined; block != NULL; memcpy(&block, link, sizeof(char *))) {
        if (block + sizeof(char *) == text) {
            memcpy(link, block, sizeof(void *));
            free(block);
            return;
        }
        link = block;
    }
}

/* Appends the value of another header line to a comma-separated list. Sets fields->no_memory on
 * failure. */
static void append_to_list(struct gb_http_fields *fields, struct gb_http_text *list,
                           struct gb_http_text value)
{
    if (list->at == NULL) {
        *list = value;
        return;
    }
    /* Each block begins with a pointer to the previous block, for free_joined. */
    size_t len = list->len + 2 + value.len;
    char *block = malloc(sizeof(char *) + len);
    if (block == NULL) {
        fields->no_memory = true;
        return;
    }
    memcpy(block, &fields->joined, sizeof(char *));
    fields->joined = block;
    char *text = block + sizeof(char *);
    memcpy(text, list->at, list->len);
    text[list->len] = ',';
    text[list->len + 1] = ' ';
    if (value.len > 0) {
        memcpy(text + list->len + 2, value.at, value.len);
    }
    free_joined_text(fields, list->at);
    *list = (struct gb_http_text){text, len};
}

static void free_joined(struct gb_http_fields *fields)
{
    while (fields->joined != NULL) {
        char *block = fields->joined;
        memcpy(&fields->joined, block, sizeof(char *));
        free(block);
    }
}

/* A header's name, and the offset of its member in struct gb_http_fields. */
#define FIELD(name, member) {name, sizeof(name) - 1}, offsetof(struct gb_http_fields, member)

/* How a header may repeat: the lines of a LIST are joined, and a second line of a ONCE header makes
 * the request malformed. */
enum repetition {
    LIST,
    ONCE,
    /* Affects neither framing nor caching, so a proxy leaves it to the origin. */
    ONCE_UNLESS_PROXIED,
};

/* Records a header in request.fields if the server acts on it. */
static void record_field(struct gb_http_conn *conn, struct gb_http_text name,
                         struct gb_http_text value)
{
    struct gb_http_fields *fields = &conn->request.fields;
    static const struct {
        struct gb_http_text name;
        size_t offset;
        enum repetition repetition;
    } known[] = {
        {FIELD("Host", host), ONCE},
        {FIELD("Connection", connection), LIST},
        {FIELD("Range", range), ONCE},
        {FIELD("If-Range", if_range), ONCE},
        {FIELD("If-Match", conditions.if_match), LIST},
        {FIELD("If-None-Match", conditions.if_none_match), LIST},
        {FIELD("If-Modified-Since", conditions.if_modified_since), LIST},
        {FIELD("If-Unmodified-Since", conditions.if_unmodified_since), LIST},
        {FIELD("Content-Length", content_length), ONCE},
        {FIELD("Transfer-Encoding", transfer_encoding), LIST},
        {FIELD("Content-Range", content_range), ONCE_UNLESS_PROXIED},
        {FIELD("Content-Type", content_type), ONCE_UNLESS_PROXIED},
        {FIELD("Expect", expect), LIST},
        {FIELD("Authorization", authorization), ONCE},
        {FIELD("Origin", origin), ONCE_UNLESS_PROXIED},
        {FIELD("X-Forwarded-For", forwarded_for), LIST},
        {FIELD("X-Forwarded-Proto", forwarded_proto), LIST},
        {FIELD("Goblin-TTL", ttl), ONCE_UNLESS_PROXIED},
        {FIELD("Goblin-Durability", durability), ONCE_UNLESS_PROXIED},
    };
    for (size_t i = 0; i < GB_ARRAY_LEN(known); i++) {
        if (!gb_http_text_same_name(name, known[i].name)) {
            continue;
        }
        struct gb_http_text *field = (void *)((char *)fields + known[i].offset);
        if (known[i].repetition == LIST) {
            append_to_list(fields, field, value);
        } else if (field->at != NULL) {
            if (known[i].repetition == ONCE || !gb_http_is_proxied(conn)) {
                fields->malformed = true;
            }
        } else {
            *field = value;
        }
        return;
    }
    if (gb_http_text_same_name(name, GB_HTTP_TEXT("Cache-Control"))) {
        gb_cache_control_add(&fields->cache_control, value);
    }
}

/* Checks that the end of the request is unambiguous, since part of a body could otherwise be taken
 * for another request (RFC 9112, 6.3). Returns 0, or the status 400, 413 or 501. */
static int check_framing(const struct gb_http_fields *fields, bool is_1_0)
{
    uint64_t length = 0;
    if (fields->transfer_encoding.at != NULL) {
        if (fields->content_length.at != NULL || is_1_0) {
            return 400;
        }
        return gb_http_text_same_name(fields->transfer_encoding, GB_HTTP_TEXT("chunked")) ? 0 : 501;
    }
    if (fields->content_length.at == NULL) {
        return 0;
    }
    switch (gb_http_text_number(fields->content_length, &length)) {
    case 0:
        return 0;
    case -ERANGE:
        return 413;
    default:
        return 400;
    }
}

/* ---- the head ------------------------------------------------------------------------------ */

static enum gb_http_method parse_method(const char *name)
{
    /* In the order of enum gb_http_method. */
    static const char *const names[] = {"GET",     "HEAD",     "PUT",  "DELETE",
                                        "OPTIONS", "PROPFIND", "MKCOL"};
    for (size_t i = 0; i < GB_ARRAY_LEN(names); i++) {
        if (strcmp(name, names[i]) == 0) {
            return (enum gb_http_method)i;
        }
    }
    return GB_HTTP_OTHER;
}

/* Returns whether the client wants the connection kept open: by default with HTTP/1.1, and only on
 * request with HTTP/1.0. */
static bool wants_keep_alive(const struct gb_http_request *request)
{
    bool keep_alive = !request->head->is_1_0;
    struct gb_http_text option;
    for (struct gb_http_text rest = request->fields.connection;
         gb_http_text_next(&rest, &option);) {
        if (gb_http_text_same_name(option, GB_HTTP_TEXT("close"))) {
            return false;
        }
        keep_alive = keep_alive || gb_http_text_same_name(option, GB_HTTP_TEXT("keep-alive"));
    }
    return keep_alive;
}

/* Responds with `status` and its explanation to a request that is refused before routing. */
static enum gb_http_outcome refuse_head(struct gb_http_conn *conn, int status)
{
    switch (status) {
    case 413:
        return gb_http_respond_text(conn, status, "too large");
    case 414:
        return gb_http_respond_text(conn, status, "the request line exceeds 32 KiB");
    case 431:
        return gb_http_respond_text(conn, status, "the headers exceed 32 KiB or 1024 lines");
    case 501:
        return gb_http_respond_text(conn, status, "unsupported transfer encoding");
    case 503:
        return gb_http_respond_busy(conn, gb_conn_is_refused(conn->socket)
                                              ? gb_conn_why_refused(conn->socket)
                                              : GB_LIMITS_MEMORY);
    case 505:
        return gb_http_respond_text(conn, status, "only HTTP/1.0 and HTTP/1.1 are supported");
    default:
        return gb_http_respond_text(conn, status, "malformed request");
    }
}

/* Validates the parsed head, and responds if the request is refused. */
static enum gb_http_outcome validate_head(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    struct gb_http_fields *fields = &request->fields;
    bool is_1_0 = request->head->is_1_0;
    int status = check_framing(fields, is_1_0);
    if (fields->no_memory) {
        return gb_http_respond_error(conn, -ENOMEM);
    }
    if (fields->malformed || (!is_1_0 && fields->host.at == NULL)) {
        return refuse_head(conn, 400);
    }
    if (status != 0) {
        return refuse_head(conn, status);
    }
    /* The framing is valid, so the length of a body without chunks is now known. */
    if (fields->transfer_encoding.at == NULL) {
        conn->session.unread.bytes = 0;
        (void)gb_http_text_number(fields->content_length, &conn->session.unread.bytes);
    }
    request->output.closes = !wants_keep_alive(request) || gb_conn_is_refused(conn->socket);
    if (gb_conn_is_refused(conn->socket)) {
        return refuse_head(conn, 503);
    }
    if (gb_http_path_split(request->head->target, &request->parts) != 0) {
        return gb_http_respond_text(conn, 400, "malformed request target");
    }
    /* A target in absolute form overrides the Host header (RFC 9112, 3.2.2). */
    if (request->parts.authority.at != NULL) {
        fields->host = request->parts.authority;
    }
    return GB_HTTP_PENDING;
}

/* Returns whether the request's step reads the store, and so needs a fence on a cluster node. Every
 * PUT does, because it responds with 201 or 204 depending on whether the key exists. */
static bool reads_store(const struct gb_http_conn *conn)
{
    const struct gb_http_request *request = &conn->request;
    return request->step == gb_http_get || request->step == gb_http_list ||
           request->step == gb_http_put || request->step == gb_http_purge ||
           request->step == gb_http_dav_propfind ||
           (request->step == gb_http_delete && gb_http_has_conditions(conn));
}

void gb_http_begin(struct gb_http_conn *conn, struct gb_http_text head, int refusal)
{
    struct gb_http_request *request = &conn->request;
    request->begun = true;
    request->begun_ns = gb_clock_ns();
    request->op = GB_METRICS_OP_other;
    request->tier = GB_METRICS_TIER_none;
    if (refusal == 0) {
        refusal = gb_http_parse_head(&request->head, head);
    }
    uint64_t bytes = refusal == 0 ? request->head->allocated_bytes : 0;
    if (refusal == 0 && !gb_http_reservation_take_head(conn, bytes, bytes)) {
        free(request->head);
        request->head = NULL;
        refusal = 503;
    }
    if (refusal != 0) {
        /* Recognize HEAD even without a parsed head, because its response must have no body. */
        request->method_name = "-";
        request->method =
            head.len > 5 && memcmp(head.at, "HEAD ", 5) == 0 ? GB_HTTP_HEAD : GB_HTTP_OTHER;
        (void)refuse_head(conn, refusal);
        return;
    }
    request->spent_bytes = bytes;
    request->method_name = request->head->method;
    request->method = parse_method(request->method_name);
    gb_cache_control_init(&request->fields.cache_control);
    for (size_t i = 0; i < request->head->count; i++) {
        record_field(conn, request->head->headers[i].name, request->head->headers[i].value);
    }
    (void)validate_head(conn);
}

void gb_http_start(struct gb_http_conn *conn)
{
    enum gb_http_outcome outcome;
    if (gb_http_is_proxied(conn)) {
        outcome = gb_http_proxy_begin(conn);
    } else {
        outcome = gb_http_route(conn);
    }
    if (outcome == GB_HTTP_PENDING && gb_backend_is_replicated(conn->http->loop->backend)) {
        (void)gb_http_fence_prepare(conn, reads_store(conn));
    }
}

/* ---- the end of a request ------------------------------------------------------------------- */

/* Returns the end of X-Forwarded-For, for the log. The nearest load balancer wrote the end, whereas
 * a client can put anything at the front. */
static struct goblin_slice forwarded_for(const struct gb_http_request *request)
{
    const struct gb_http_text list = request->fields.forwarded_for;
    if (list.len <= FORWARDED_LOG_MAX) {
        return (struct goblin_slice){list.at, list.len};
    }
    return (struct goblin_slice){list.at + list.len - FORWARDED_LOG_MAX, FORWARDED_LOG_MAX};
}

/* Returns the slowest source of a finished response. Its first bytes are usually in RAM, so only
 * its end shows whether it needed the disk or the origin. */
static enum gb_metrics_tier final_tier(const struct gb_http_request *request)
{
    if (request->tier != GB_METRICS_TIER_ram && request->tier != GB_METRICS_TIER_disk) {
        return request->tier;
    }
    if (request->fetched ||
        gb_backend_classify_read(request->body.error) != GB_READ_FAILURE_OTHER) {
        return GB_METRICS_TIER_miss;
    }
    return request->body.from_disk ? GB_METRICS_TIER_disk : request->tier;
}

/* Returns whether the server itself refused the request as the client's error. The status of an
 * origin's response, relayed or stored, does not count. */
static bool is_bad_request(const struct gb_http_request *request)
{
    return request->status >= 400 && request->status < 500 && request->status != 404 &&
           request->status != 412 && request->status != 416 && !request->fetched &&
           request->status != request->lookup.object.kept.cache.status;
}

/* Returns why the client has not got its whole response, or NULL if it has. */
static const char *find_cut(const struct gb_http_conn *conn)
{
    static const char *const reasons[] = {
#define GB_X(name) #name,
        GB_CONN_ENDS(GB_X)
#undef GB_X
    };
    return gb_conn_is_closed(conn->socket) ? reasons[gb_conn_why_closed(conn->socket)] : NULL;
}

/* Updates the metrics for a finished request, and writes its line of the access log. */
static void log_request(struct gb_http_conn *conn)
{
    const struct gb_http_request *request = &conn->request;
    struct gb_loop *loop = conn->http->loop;
    uint64_t duration_ns = gb_clock_ns() - request->begun_ns;
    gb_metrics_add(loop->metrics, GB_METRICS_requests, 1);
    if (request->origin != NULL) {
        gb_metrics_add(loop->metrics, GB_METRICS_served_bytes, request->bytes_out);
    }
    if (is_bad_request(request)) {
        gb_metrics_add(loop->metrics, GB_METRICS_bad_requests, 1);
    }
    gb_metrics_time(loop->metrics, request->op, final_tier(request), duration_ns);
    if (!gb_log_wants_access(loop->log, duration_ns)) {
        return;
    }
    struct gb_http_text target = request->head != NULL ? request->head->target : GB_HTTP_TEXT("");
    if (gb_http_is_s3(conn)) { /* the query may hold a signature and a token */
        target = request->parts.path;
    }
    char status[16];
    (void)snprintf(status, sizeof(status), "%d", request->status);
    const struct gb_log_access access = {
        .protocol = "http",
        .peer = gb_conn_peer(conn->socket),
        .command = request->method_name,
        .status = status,
        .key = {request->key, request->key_len},
        .bytes_in = request->bytes_in,
        .bytes_out = request->bytes_out,
        .tier = final_tier(request),
        .duration_ns = duration_ns,
        .forwarded_for = forwarded_for(request),
        .target = {target.at, target.len},
        .cut = find_cut(conn),
    };
    gb_log_access(loop, &access);
}

void gb_http_clean(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    if (!request->begun) {
        return;
    }
    /* Each part frees its state, unless a pending operation still uses it. */
    gb_loop_leave(&conn->http->loop->reader_queue, &request->lookup.waiter);
    gb_http_body_clean(conn);
    gb_http_upload_clean(conn);
    gb_http_list_clean(conn);
    gb_http_backup_clean(conn);
    gb_http_purge_clean(conn);
    gb_http_origin_clean(conn);
    gb_http_s3_clean(conn);
    gb_http_fence_clean(conn);
    if (request->lookup.reading || request->body.active != NULL || request->upload.busy ||
        request->list != NULL || request->backup != NULL || request->cluster != NULL ||
        request->purge != NULL) {
        request->abandoned = true; /* the pending operation calls this function again */
        return;
    }
    gb_http_object_clear(&request->lookup.object);
    free_joined(&request->fields);
    free(request->body.ranges);
    gb_http_reservation_release(conn);
    free(request->head);
    free(request->key);
    memset(request, 0, sizeof(*request));
    gb_http_resume(conn); /* the next request may be waiting */
}

void gb_http_complete(struct gb_http_conn *conn)
{
    if (!gb_conn_is_refused(conn->socket)) {
        log_request(conn);
    }
    gb_http_clean(conn);
}
