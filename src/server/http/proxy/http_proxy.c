/* --proxy: every path and method is the origin's. GET and HEAD are cached as with --origin, under
 * their targets as they came; everything else is passed on, with its body. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "proto/cache/origin_site.h"
#include "proto/cache/origin_url.h"
#include "server/http/proxy/http_origin.h"

bool gb_http_is_proxied(const struct gb_http_conn *conn)
{
    return !conn->listener->admin && gb_origin_is_proxy(conn->http->origin);
}

/* Many clients read a response only once they have sent the body, so what the origin does not want
 * of it is dropped. One that sent Expect is ready for an early response. */
static enum gb_http_outcome pass(struct gb_http_conn *conn, struct gb_http_input *input)
{
    struct gb_origin_follower *follower = conn->request.origin->follower;
    const bool ended = input->len == 0 ||
                       (conn->request.fields.expect.at != NULL && gb_origin_refuses_body(follower));
    if (gb_http_s3_has_chunks(conn->request.s3) && !gb_http_s3_send(conn, input)) {
        return conn->request.answered ? GB_HTTP_RESPONDED : GB_HTTP_PENDING;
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
    case GB_ORIGIN_ASKING:
        gb_http_suspend(conn);
        return GB_HTTP_PENDING;
    case GB_ORIGIN_ANSWERED:
        return gb_http_origin_answer(conn);
    default:
        return gb_http_origin_answer_failure(conn);
    }
}

static enum gb_http_outcome begin_passing(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    int rc = gb_http_origin_create(conn);
    if (rc >= 0) {
        request->origin->use = GB_HTTP_CACHE_PASS;
        request->origin->status.forward = request->method == GB_HTTP_GET ? "bypass" : "method";
        rc = gb_http_origin_ask(conn);
    }
    if (rc < 0) {
        return gb_http_origin_refuse(conn, rc);
    }
    request->step = pass;
    return GB_HTTP_PENDING;
}

static bool is_visible(struct gb_http_text path)
{
    for (size_t i = 0; i < path.len; i++) {
        if ((unsigned char)path.at[i] <= ' ' || path.at[i] == 0x7f || path.at[i] == '#') {
            return false;
        }
    }
    return true;
}

static int make_key(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    const struct gb_http_text path = request->parts.path;
    bool confined = gb_origin_url_path(gb_origin_base(conn->http->origin)).len > 0;
    if (!is_visible(path) || (confined && gb_origin_url_climbs(path)) ||
        (path.at[0] == '*' && request->method != GB_HTTP_OPTIONS)) {
        return -EINVAL;
    }
    char site[GB_ORIGIN_SITE_MAX];
    int64_t site_len =
        gb_origin_options(conn->http->origin)->preserve_host
            ? gb_origin_site_write(gb_http_origin_is_secure(conn), request->fields.host, site)
            : 0;
    if (site_len < 0) {
        return -EINVAL;
    }
    request->key_len = (size_t)site_len + path.len;
    request->key = malloc(request->key_len + 1 + request->parts.query.len + GB_ORIGIN_KEY_MORE);
    if (request->key == NULL) {
        request->key_len = 0;
        return -ENOMEM;
    }
    memcpy(request->key, site, (size_t)site_len);
    memcpy(request->key + site_len, path.at, path.len);
    return gb_http_origin_key(conn);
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
    if (gb_http_is_s3(conn) && gb_http_s3_begin(conn) == GB_HTTP_RESPONDED) {
        return GB_HTTP_RESPONDED;
    }
    int rc = request->s3 != NULL ? GOBLIN_OK : make_key(conn);
    if (rc < 0) {
        return rc == -ENOMEM ? gb_http_respond_error(conn, rc)
                             : gb_http_respond_text(conn, 400, "malformed request target or host");
    }
    if (request->method == GB_HTTP_HEAD && gb_http_has_body(conn)) {
        return gb_http_respond_text(conn, 400, "HEAD may not have a body");
    }
    bool cacheable = request->s3 != NULL ? gb_http_s3_is_cacheable(request->s3)
                                         : reading && !gb_http_has_body(conn);
    return cacheable ? gb_http_origin_begin(conn) : begin_passing(conn);
}
