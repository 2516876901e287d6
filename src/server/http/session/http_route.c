/*
 * Routes the requests that are not proxied, on a normal or an admin listener: checks their
 * permissions and selects their steps.
 *
 * A function here returns GB_HTTP_RESPONDED if it has refused the request, and GB_HTTP_PENDING if
 * the request may proceed.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/macros.h"
#include "proto/http/http_auth.h"
#include "server/http/admin/http_admin.h"
#include "server/http/proxy/http_origin.h"
#include "server/http/session/http_session.h"
#include "server/util/tokens.h"

/* ---- refusals ------------------------------------------------------------------------------ */

/* Refuses a request from an S3 client, which would misread the store's responses as success. For
 * example, it would take a listing for an empty bucket. */
static enum gb_http_outcome refuse_s3(struct gb_http_conn *conn)
{
    return gb_http_s3_respond_error(conn, 501, NULL, "Goblin does not implement the S3 API.");
}

/* Returns whether the request carries an AWS signature. */
static bool is_aws_signed(const struct gb_http_request *request)
{
    return gb_http_auth_is_aws(request->fields.authorization, request->parts.query);
}

/* Responds with 405 to a known method, and with 501 to an unknown one. */
static enum gb_http_outcome refuse_method(struct gb_http_conn *conn)
{
    static const char *const known[] = {"POST", "PATCH", "TRACE", "CONNECT"};
    bool is_known = conn->request.method != GB_HTTP_OTHER;
    for (size_t i = 0; i < GB_ARRAY_LEN(known); i++) {
        is_known = is_known || strcmp(conn->request.method_name, known[i]) == 0;
    }
    if (is_known) {
        return gb_http_respond_text(conn, 405, "method not allowed; see the Allow header");
    }
    return gb_http_respond_text(conn, 501, "method not implemented");
}

/* ---- the server's own paths ---------------------------------------------------------------- */

static bool path_is(const struct gb_http_request *request, const char *path)
{
    return gb_http_text_equal(request->parts.path, gb_http_text_of(path));
}

static enum gb_http_outcome respond_options(struct gb_http_conn *conn, struct gb_http_input *input)
{
    (void)input;
    return gb_http_respond(conn, 204, gb_http_response_empty(conn));
}

static const struct route_endpoint {
    const char *path;
    enum gb_http_outcome (*step)(struct gb_http_conn *conn, struct gb_http_input *input);
    bool is_public; /* needs no token */
} endpoints[] = {
    {"/healthz", gb_http_health, true},
    {"/readyz", gb_http_readiness, true},
    {"/metrics", gb_http_metrics, false},
    {"/status", gb_http_status, true},
};

static const struct route_endpoint *find_endpoint(const struct gb_http_request *request)
{
    for (size_t i = 0; i < GB_ARRAY_LEN(endpoints); i++) {
        if (path_is(request, endpoints[i].path)) {
            return &endpoints[i];
        }
    }
    return NULL;
}

static bool is_reading(const struct gb_http_request *request)
{
    return request->method == GB_HTTP_GET || request->method == GB_HTTP_HEAD;
}

static bool is_writing(const struct gb_http_request *request)
{
    return request->method == GB_HTTP_PUT || request->method == GB_HTTP_DELETE ||
           request->method == GB_HTTP_MKCOL;
}

/* ---- permissions ---------------------------------------------------------------------------- */

/* Responds with 403 unless the listener serves keys to this client, which shows no credential. */
static enum gb_http_outcome admit_anonymous(struct gb_http_conn *conn)
{
    const struct gb_listener *listener = conn->listener;
    const char *reason = nullptr;
    if (listener->anonymous == GB_ANONYMOUS_REFUSED) {
        reason = "this listener serves no keys without a token; give the server --http-tokens";
    } else if (listener->anonymous == GB_ANONYMOUS_LOCAL &&
               !gb_http_host_is_trusted(conn->http->options, conn->request.fields.host)) {
        reason = "so that no web page can use this listener, it serves keys only to localhost, IP "
                 "addresses and the names of --http-map; give the server --http-tokens";
    } else {
        return GB_HTTP_PENDING;
    }
    const char *name = listener->tls ? "https" : "http";
    char text[200];
    (void)snprintf(text, sizeof(text), "%s or --open %s", reason, listener->admin ? "admin" : name);
    return gb_http_respond_refusal(conn, text);
}

static bool is_cluster_status(const struct gb_http_conn *conn)
{
    return path_is(&conn->request, "/_cluster") && gb_http_cluster_is_route(conn);
}

/* Responds with 401 or 403 unless the endpoint is public, the request's token has `role`, or the
 * listener serves the request without a token. */
static enum gb_http_outcome require_role(struct gb_http_conn *conn, enum gb_role role)
{
    const struct gb_tokens *tokens = conn->http->tokens;
    const struct gb_http_text authorization = conn->request.fields.authorization;
    const struct route_endpoint *endpoint = find_endpoint(&conn->request);
    enum gb_tokens_verdict verdict = GB_TOKENS_ALLOWED;
    if (tokens != nullptr && (endpoint == nullptr || !endpoint->is_public)) {
        verdict = gb_tokens_check(tokens, authorization, role);
    }
    if (verdict == GB_TOKENS_FORBIDDEN) {
        return gb_http_respond_text(conn, 403, "this token does not permit the request");
    }
    if (verdict == GB_TOKENS_UNKNOWN) {
        return gb_http_respond_text(conn, 401, "a bearer token is required");
    }
    if (endpoint == nullptr && !is_cluster_status(conn) &&
        gb_tokens_leave_to_listener(tokens, authorization)) {
        return admit_anonymous(conn);
    }
    return GB_HTTP_PENDING;
}

/* Checks that the request's method and token are permitted on a normal listener. */
static enum gb_http_outcome check_permissions(struct gb_http_conn *conn)
{
    const struct gb_http_request *request = &conn->request;
    if (request->method == GB_HTTP_OTHER) {
        return refuse_method(conn);
    }
    /* A backup or restore covers all keys, including those that the rules hide from HTTP. It
     * therefore needs the admin role if there are rules. */
    bool is_backup = gb_http_backup_is_route(request);
    bool bypasses_rules = is_backup && conn->http->options->rule_count > 0;
    if (bypasses_rules && conn->http->tokens == NULL) {
        return gb_http_respond_text(conn, 403,
                                    "a server that maps paths needs an admin token for this");
    }
    enum gb_role role = GB_ROLE_READ;
    if (gb_http_cluster_is_route(conn) || bypasses_rules) {
        role = GB_ROLE_ADMIN;
    } else if (is_writing(request) || is_backup) {
        role = GB_ROLE_WRITE;
    }
    enum gb_http_outcome result = require_role(conn, role);
    if (result == GB_HTTP_RESPONDED) {
        return result;
    }
    if (is_writing(request) && conn->http->options->read_only) {
        return refuse_method(conn);
    }
    return GB_HTTP_PENDING;
}

/* ---- routes -------------------------------------------------------------------------------- */

/* Selects the step for a request whose key is set. `is_root` means that the path is exactly a
 * rule's path, and so names a listing rather than an object. */
static enum gb_http_outcome route_key(struct gb_http_conn *conn, bool is_root)
{
    struct gb_http_request *request = &conn->request;
    if (request->key_len > GOBLIN_KEY_MAX && !is_root) {
        return gb_http_respond_text(conn, 414, "a key is at most 4096 bytes");
    }
    if (request->method == GB_HTTP_PROPFIND || request->method == GB_HTTP_MKCOL) {
        return gb_http_dav_begin(conn);
    }
    if (is_root) {
        request->step = gb_http_list;
        if (is_aws_signed(request)) {
            return refuse_s3(conn);
        }
        if (is_reading(request)) {
            return GB_HTTP_PENDING;
        }
        return refuse_method(conn);
    }
    if (is_reading(request)) {
        request->step = gb_http_get;
        request->op = GB_METRICS_OP_get;
        if (conn->http->origin != NULL) {
            return gb_http_origin_begin(conn);
        }
        return GB_HTTP_PENDING;
    }
    request->step = request->method == GB_HTTP_PUT ? gb_http_put : gb_http_delete;
    request->op = request->method == GB_HTTP_PUT ? GB_METRICS_OP_put : GB_METRICS_OP_delete;
    return GB_HTTP_PENDING;
}

/* Routes a request on a normal listener: to an endpoint, to cluster administration, to a backup, or
 * else to the object that its path names. */
static enum gb_http_outcome route_store(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    const struct route_endpoint *endpoint = find_endpoint(request);
    if (endpoint != NULL) {
        request->step = endpoint->step;
        if (is_reading(request)) {
            return GB_HTTP_PENDING;
        }
        return refuse_method(conn);
    }
    if (gb_http_cluster_is_route(conn) || gb_http_backup_is_route(request)) {
        request->step =
            gb_http_backup_is_route(request) ? gb_http_backup_route : gb_http_cluster_route;
        return GB_HTTP_PENDING;
    }
    int64_t len = gb_http_route_key(conn, request->fields.host, request->parts.path);
    if (len == -ENOMEM) {
        return gb_http_respond_error(conn, -ENOMEM);
    }
    if (len == -ENOENT) {
        return gb_http_respond_text(conn, 404, "nothing is served at this path");
    }
    if (len < 0) {
        return gb_http_respond_text(conn, 400, "malformed path");
    }
    int rc = GOBLIN_OK;
    if (len > 0 && conn->http->origin != NULL) {
        rc = gb_http_origin_append_query(conn);
    }
    if (rc < 0) {
        if (rc == -ENOMEM) {
            return gb_http_respond_error(conn, rc);
        }
        return gb_http_respond_text(conn, 400, "malformed query string");
    }
    return route_key(conn, len == 0);
}

static enum gb_http_outcome route_purge(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    if (request->method != GB_HTTP_DELETE && strcmp(request->method_name, "POST") != 0 &&
        strcmp(request->method_name, "PURGE") != 0) {
        return gb_http_respond_text(conn, 405, "method not allowed; see the Allow header");
    }
    /* Refuse every request from a web page: browsers send Origin with all three methods. Comparing
     * Origin with Host would admit a page whose own host name has been pointed at this address (DNS
     * rebinding). */
    if (request->fields.origin.at != NULL) {
        return gb_http_respond_text(conn, 403, "a web page may not purge");
    }
    request->step = gb_http_purge;
    return require_role(conn, GB_ROLE_WRITE);
}

/* Routes a request on the admin listener, which serves no objects. */
static enum gb_http_outcome route_admin(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    const struct route_endpoint *endpoint = find_endpoint(request);
    enum gb_role role = GB_ROLE_READ;
    if (endpoint == NULL && conn->http->options->monitoring_only) {
        return gb_http_respond_text(conn, 403, "this server restricts access to its keys");
    }
    if (gb_http_backup_is_route(request)) {
        return gb_http_respond_text(conn, is_reading(request) ? 400 : 405,
                                    "the admin listener serves no backups; give the "
                                    "address of the HTTP or HTTPS listener");
    }
    if (path_is(request, "/purge")) {
        return route_purge(conn);
    }
    if (endpoint != NULL) {
        request->step = endpoint->step;
    } else if (path_is(request, "/")) {
        request->step = gb_http_list; /* also lists the keys that the rules hide from HTTP */
        role = conn->http->options->rule_count > 0 ? GB_ROLE_ADMIN : GB_ROLE_READ;
    } else if (is_cluster_status(conn)) {
        request->step = gb_http_cluster_route;
        role = GB_ROLE_ADMIN;
    } else {
        return gb_http_respond_text(conn, 404, "the admin listener serves nothing at this path");
    }
    if (is_reading(request)) {
        return require_role(conn, role);
    }
    return refuse_method(conn);
}

enum gb_http_outcome gb_http_route(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    const struct gb_http_fields *fields = &request->fields;
    /* Reads with an AWS signature are allowed if there is an origin, since that may be S3. */
    if (is_aws_signed(request) && (conn->http->origin == NULL || !is_reading(request))) {
        return refuse_s3(conn);
    }
    if (request->method == GB_HTTP_OPTIONS) {
        request->step = respond_options;
        return GB_HTTP_PENDING;
    }
    if (path_is(request, "*")) {
        return gb_http_respond_text(conn, 400, "malformed request target");
    }
    if (fields->expect.at != NULL &&
        !gb_http_text_same_name(fields->expect, GB_HTTP_TEXT("100-continue"))) {
        return gb_http_respond_text(conn, 417, "unsupported Expect header");
    }
    if (request->method != GB_HTTP_PUT && request->method != GB_HTTP_PROPFIND &&
        gb_http_has_body(conn)) {
        return gb_http_respond_text(conn, 400, "only PUT and PROPFIND may have a body");
    }
    if (conn->listener->admin) {
        return route_admin(conn);
    }
    enum gb_http_outcome result = check_permissions(conn);
    if (result == GB_HTTP_RESPONDED) {
        return result;
    }
    return route_store(conn);
}
