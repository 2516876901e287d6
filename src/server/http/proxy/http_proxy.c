/*
 * Routes the requests of --proxy, where every path and method belongs to the origin. GET and HEAD
 * are cached as with --origin, with the unchanged request target as the key. All other requests are
 * forwarded with their bodies.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "proto/cache/origin_site.h"
#include "proto/cache/origin_url.h"
#include "server/http/proxy/http_collect.h"
#include "server/http/proxy/http_origin.h"

bool gb_http_is_proxied(const struct gb_http_conn *conn)
{
    return !conn->listener->admin && gb_origin_is_proxy(conn->http->origin);
}

/*
 * Forwards the request's body to the origin, then relays the response. This is the step of a
 * forwarded request; an empty `input` means that the body has ended.
 *
 * Many clients read a response only after they have sent the whole body. So if the origin refuses
 * the body early, the rest is read and dropped. A client that sent Expect is ready for an early
 * response, and gets it at once.
 */
static enum gb_http_outcome forward_step(struct gb_http_conn *conn, struct gb_http_input *input)
{
    /* The request has collected its body, or has waited for admission. */
    int rc = GOBLIN_OK;
    if (conn->request.origin->follower == NULL) {
        rc = gb_http_origin_start_fetch(conn);
    }
    if (rc < 0) {
        return gb_http_origin_handle_error(conn, rc);
    }
    if (!gb_http_collect_send(conn)) {
        return conn->request.responded ? GB_HTTP_RESPONDED : GB_HTTP_PENDING;
    }
    struct gb_origin_follower *follower = conn->request.origin->follower;
    const bool ended = input->len == 0 ||
                       (conn->request.fields.expect.at != NULL && gb_origin_refuses_body(follower));
    /* Signed chunks are verified and signed again on the way. That consumes all of the input. */
    if (gb_http_s3_has_chunks(conn->request.s3)) {
        const bool is_sent = gb_http_s3_send(conn, input);
        if (!is_sent) {
            return conn->request.responded ? GB_HTTP_RESPONDED : GB_HTTP_PENDING;
        }
    }
    if (!ended) {
        for (size_t taken = 1; taken > 0 && input->len > 0;) {
            taken = gb_origin_send(follower, input->data, input->len);
            input->data += taken;
            input->len -= taken;
        }
        if (input->len > 0) {
            gb_http_suspend(conn);
        }
        return GB_HTTP_PENDING;
    }
    gb_origin_send_end(follower);
    switch (gb_origin_state(follower)) {
    case GB_ORIGIN_REQUESTING:
        gb_http_suspend(conn);
        return GB_HTTP_PENDING;
    case GB_ORIGIN_RESPONDED:
        return gb_http_origin_respond(conn);
    default:
        return gb_http_origin_respond_failure(conn);
    }
}

/* The step of a forwarded request until its body has been collected. */
static enum gb_http_outcome collect_step(struct gb_http_conn *conn, struct gb_http_input *input)
{
    if (!gb_http_collect_add(conn, input)) {
        return GB_HTTP_PENDING;
    }
    conn->request.step = forward_step;
    return forward_step(conn, input);
}

static enum gb_http_outcome begin_forwarding(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    int rc = gb_http_origin_create(conn);
    request->step = forward_step;
    if (rc < 0) {
        return gb_http_origin_handle_error(conn, rc);
    }
    request->origin->use = GB_HTTP_CACHE_PASS;
    request->origin->status.forward = request->method == GB_HTTP_GET ? "bypass" : "method";
    if (gb_http_collect_begin(conn)) {
        request->step = collect_step;
        return GB_HTTP_PENDING;
    }
    rc = gb_http_origin_start_fetch(conn);
    if (rc < 0) {
        return gb_http_origin_handle_error(conn, rc);
    }
    return GB_HTTP_PENDING;
}

/* Returns whether the path is free of blanks, control characters and '#'. */
static bool is_valid_path(struct gb_http_text path)
{
    for (size_t i = 0; i < path.len; i++) {
        if ((unsigned char)path.at[i] <= ' ' || path.at[i] == 0x7f || path.at[i] == '#') {
            return false;
        }
    }
    return true;
}

/* Sets the request's key: the site (scheme and host) with --preserve-host, then the path and the
 * query. Errors: -EINVAL, -ENOMEM. */
static int make_key(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    const struct gb_http_text path = request->parts.path;
    /* If the origin's URL has a path, a request must not climb out of it. */
    bool confined = gb_origin_path(conn->http->origin).len > 0;
    if (!is_valid_path(path) || (confined && gb_origin_url_climbs(path)) ||
        (path.at[0] == '*' && request->method != GB_HTTP_OPTIONS)) {
        return -EINVAL;
    }
    char site[GB_ORIGIN_SITE_MAX];
    int64_t site_len = 0;
    if (gb_origin_options(conn->http->origin)->preserve_host) {
        site_len = gb_origin_site_write(gb_http_origin_is_secure(conn), request->fields.host, site);
    }
    if (site_len < 0) {
        return -EINVAL;
    }
    request->key_len = (size_t)site_len + path.len;
    request->key = malloc(request->key_len + 1 + request->parts.query.len + GB_ORIGIN_SUFFIX_MAX);
    if (request->key == NULL) {
        request->key_len = 0;
        return -ENOMEM;
    }
    memcpy(request->key, site, (size_t)site_len);
    memcpy(request->key + site_len, path.at, path.len);
    return gb_http_origin_append_query(conn);
}

enum gb_http_outcome gb_http_proxy_begin(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    const bool reading = request->method == GB_HTTP_GET || request->method == GB_HTTP_HEAD;
    request->op = reading ? GB_METRICS_OP_get : GB_METRICS_OP_other;
    if (strcmp(request->method_name, "CONNECT") == 0) {
        return gb_http_respond_text(conn, 501, "method not implemented");
    }
    if (conn->http->options->read_only && !reading && request->method != GB_HTTP_OPTIONS) {
        return gb_http_respond_text(conn, 405, "method not allowed; see the Allow header");
    }
    if (gb_http_is_s3(conn)) {
        const enum gb_http_outcome outcome = gb_http_s3_begin(conn);
        if (outcome == GB_HTTP_RESPONDED) {
            return GB_HTTP_RESPONDED;
        }
    }
    /* gb_http_s3_begin has already set the key of an S3 request. */
    int rc = GOBLIN_OK;
    if (request->s3 == NULL) {
        rc = make_key(conn);
    }
    if (rc < 0) {
        if (rc == -ENOMEM) {
            return gb_http_respond_error(conn, rc);
        }
        return gb_http_respond_text(conn, 400, "malformed request target or host");
    }
    if (request->method == GB_HTTP_HEAD && gb_http_has_body(conn)) {
        return gb_http_respond_text(conn, 400, "HEAD may not have a body");
    }
    bool cacheable = request->s3 != NULL ? gb_http_s3_is_cacheable(request->s3)
                                         : reading && !gb_http_has_body(conn);
    if (cacheable) {
        return gb_http_origin_begin(conn);
    }
    return begin_forwarding(conn);
}
