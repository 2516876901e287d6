/* Responses: the headers that all have, and the statuses of errors. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "server/http/message/http_respond.h"
#include "server/loop/context.h"

#define EXPOSED                                                                                    \
    "ETag, Content-Range, Accept-Ranges, Age, Content-Encoding, Content-Disposition, "             \
    "Goblin-Version"

/* ---- CORS ---------------------------------------------------------------------------------- */

/* Whether an origin is among those parted by spaces. */
static bool is_listed(const char *origins, struct gb_http_text origin)
{
    while (*origins != '\0') {
        size_t len = strcspn(origins, " ,");
        if (gb_http_text_equal((struct gb_http_text){origins, len}, origin)) {
            return true;
        }
        origins += len + strspn(origins + len, " ,");
    }
    return false;
}

static void add_cors(struct gb_http_conn *conn, struct gb_http_response *response)
{
    const char *origins = conn->http->options->origins;
    const struct gb_http_request *request = &conn->request;
    char origin[512];
    if (origins == NULL || conn->listener->admin || response->has_cors) {
        return;
    }
    bool any = strcmp(origins, "*") == 0;
    if (!any) {
        gb_http_add_field(response, "Vary", "Origin");
    }
    if (request->fields.origin.at == NULL || request->fields.origin.len >= sizeof(origin) ||
        !(any || is_listed(origins, request->fields.origin))) {
        return;
    }
    (void)snprintf(origin, sizeof(origin), "%.*s", (int)request->fields.origin.len,
                   request->fields.origin.at);
    gb_http_add_field(response, "Access-Control-Allow-Origin", any ? "*" : origin);
    gb_http_add_field(response, "Access-Control-Expose-Headers", EXPOSED);
    if (request->method == GB_HTTP_OPTIONS) {
        gb_http_add_field(response, "Access-Control-Allow-Methods",
                          conn->http->options->read_only ? "GET, HEAD" : "GET, HEAD, PUT, DELETE");
        gb_http_add_field(response, "Access-Control-Allow-Headers",
                          "Authorization, Content-Type, Range, If-Match, If-None-Match, "
                          "If-Modified-Since, If-Unmodified-Since, If-Range, Cache-Control, "
                          "Content-Security-Policy, Goblin-TTL, Goblin-Durability");
        gb_http_add_field(response, "Access-Control-Max-Age", "86400");
    }
}

/* ---- queueing ------------------------------------------------------------------------------ */

static const char *allowed(const struct gb_http_conn *conn)
{
    const struct gb_http_text path = conn->request.parts.path;
    if (conn->listener->admin) {
        return gb_http_text_equal(path, GB_HTTP_TEXT("/purge")) ? "POST, DELETE, PURGE, OPTIONS"
                                                                : "GET, HEAD, OPTIONS";
    }
    if (conn->http->hooks->is_cluster_route(conn)) {
        return gb_http_text_equal(path, GB_HTTP_TEXT("/_cluster")) ? "GET, HEAD, OPTIONS"
                                                                   : "PUT, OPTIONS";
    }
    bool endpoint = gb_http_text_equal(path, GB_HTTP_TEXT("/healthz")) ||
                    gb_http_text_equal(path, GB_HTTP_TEXT("/readyz")) ||
                    gb_http_text_equal(path, GB_HTTP_TEXT("/metrics")) ||
                    gb_http_text_equal(path, GB_HTTP_TEXT("/status")) ||
                    gb_http_text_equal(path, GB_HTTP_TEXT("/"));
    return endpoint || conn->http->options->read_only ? "GET, HEAD, OPTIONS"
                                                      : "GET, HEAD, PUT, DELETE, OPTIONS";
}

/* What belongs to a status of this server's own. */
static void explain_status(struct gb_http_conn *conn, int status, struct gb_http_response *response)
{
    const struct gb_http_request *request = &conn->request;
    if (status == 405 || request->method == GB_HTTP_OPTIONS) {
        gb_http_add_field(response, "Allow", allowed(conn));
    }
    if (conn->http->hooks->is_cluster_route(
            conn)) { /* tells a node from a server that has such a key */
        gb_http_add_field(response, "Goblin-Cluster", "1");
    }
    if (status == 401) {
        gb_http_add_field(response, "WWW-Authenticate", "Bearer realm=\"goblin\"");
        /* A script that asks for the token itself, as /status does, wants no login dialog. */
        if (gb_http_parse_find(request->head, GB_HTTP_TEXT("X-Requested-With")).at == NULL) {
            gb_http_add_field(response, "WWW-Authenticate", "Basic realm=\"goblin\"");
        }
    }
    if (status == 503) {
        gb_http_add_field(response, "Retry-After", "1");
    }
}

enum gb_http_outcome gb_http_respond(struct gb_http_conn *conn, int status,
                                     struct gb_http_response *response)
{
    struct gb_http_request *request = &conn->request;
    bool own = !response->relayed;
    add_cors(conn, response);
    if (own) {
        explain_status(conn, status, response);
    }
    if (request->origin != NULL) {
        conn->http->hooks->add_cache_status(conn, response);
    }
    if (response->overflow) {
        return gb_http_respond_text(conn, 502, "the origin's response headers are too large");
    }
    /* During the drain delay too: no request then meets a connection that is being closed. */
    const struct gb_loop *loop = conn->http->loop;
    bool leaving =
        loop->draining || atomic_load_explicit(&loop->context->leaving, memory_order_relaxed);
    /* After a request that is no proper one nobody knows where the next begins. */
    if (leaving || conn->session.unread.bytes > 0 ||
        (own && (status == 400 || status == 411 || status == 413 || status == 501))) {
        request->output.closes = true;
    }
    request->status = status;
    request->answered = true;
    gb_http_response_send(conn, status, response);
    return GB_HTTP_RESPONDED;
}

enum gb_http_outcome gb_http_respond_copy(struct gb_http_conn *conn, int status, const char *type,
                                          struct gb_http_text body)
{
    struct gb_http_response *response = gb_http_response_copied(conn, body);
    gb_http_add_field(response, "Content-Type", type);
    gb_http_add_field(response, "Cache-Control", "no-store");
    return gb_http_respond(conn, status, response);
}

enum gb_http_outcome gb_http_respond_text(struct gb_http_conn *conn, int status, const char *text)
{
    char line[256];
    if (gb_http_is_s3(conn)) {
        return conn->http->hooks->answer_s3_error(conn, status, NULL, text);
    }
    (void)snprintf(line, sizeof(line), "%s\n", text);
    return gb_http_respond_copy(conn, status, "text/plain; charset=utf-8", gb_http_text_of(line));
}

enum gb_http_outcome gb_http_respond_error(struct gb_http_conn *conn, int fault)
{
    const struct gb_backend *backend = conn->http->loop->backend;
    if (gb_backend_is_replicated(backend) && gb_backend_is_unavailable(fault)) {
        return gb_http_respond_text(conn, 503, gb_backend_explain(backend, fault));
    }
    switch (fault) {
    case GOBLIN_MISS:
        return gb_http_respond_text(conn, 404, "no such object");
    case GOBLIN_EXISTS:
    case GOBLIN_CHANGED:
        return gb_http_respond_text(conn, 412, "precondition failed");
    case -ENOSPC:
    case -EDQUOT:
        return gb_http_respond_text(conn, 507, gb_backend_explain(backend, fault));
    case GOBLIN_ETOOBIG:
        return gb_http_respond_text(conn, 413, goblin_strerror(fault));
    case GOBLIN_EKEY:
        return gb_http_respond_text(conn, 414, gb_backend_explain(backend, fault));
    case GOBLIN_EMETA:
        return gb_http_respond_text(conn, 431, goblin_strerror(fault));
    case GOBLIN_EUNORDERED:
        return gb_http_respond_text(conn, 403, goblin_strerror(fault));
    case -ENOMEM:
    case -EAGAIN:
    case GOBLIN_ECLOSED:
        return gb_http_respond_text(conn, 503, goblin_strerror(fault));
    default:
        return gb_http_respond_text(conn, 500, goblin_strerror(fault));
    }
}

enum gb_http_outcome gb_http_respond_read_error(struct gb_http_conn *conn, int error)
{
    char buffer[GB_BACKEND_TEXT_MAX];
    char line[GB_BACKEND_TEXT_MAX + 1];
    enum gb_read_failure failure = gb_backend_classify_read(error);
    if (failure == GB_READ_FAILURE_OTHER) {
        return gb_http_respond_error(conn, error);
    }
    const char *text = gb_backend_explain_read(conn->http->loop->backend, error, buffer);
    if (gb_http_is_s3(conn)) {
        return gb_http_respond_text(conn, 500, text);
    }
    (void)snprintf(line, sizeof(line), "%s\n", text);
    struct gb_http_response *response = gb_http_response_copied(conn, gb_http_text_of(line));
    gb_http_add_field(response, "Content-Type", "text/plain; charset=utf-8");
    gb_http_add_field(response, "Cache-Control", "no-store");
    gb_http_add_field(response, "Goblin-Error",
                      failure == GB_READ_FAILURE_DAMAGED ? "damaged" : "unreadable");
    return gb_http_respond(conn, 500, response);
}
