/*
 * Adds the origin's headers to a response, whether they come from the store or from a fill, and
 * adds the cache's own headers. `type` is always as for gb_http_add_object: a Content-Type, "" for
 * the origin's own, or NULL for a response without the object's body.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/cache/origin_url.h"
#include "server/http/proxy/http_origin.h"

static bool is_name(struct gb_http_text name, struct gb_http_text other)
{
    return name.len == other.len && gb_http_text_same_name(name, other);
}

/* ---- redirects ----------------------------------------------------------------------------- */

static bool begins_with(struct gb_http_text text, const char *prefix)
{
    size_t len = strlen(prefix);
    return text.len >= len && memcmp(text.at, prefix, len) == 0;
}

/* Maps a path at the origin, without its first slash, back to a path of this server. Removes the
 * key prefix of the request's --http-map rule from *path, and returns the rule's path prefix to put
 * in its place. Returns NULL if the path is outside the rule. */
static const char *map_path_to_cache(const struct gb_http_conn *conn, struct gb_http_text *path)
{
    const struct gb_http_rule *rule = conn->request.rule;
    if (rule == NULL) {
        return "/";
    }
    if (!begins_with(*path, rule->key)) {
        return NULL;
    }
    *path = (struct gb_http_text){path->at + strlen(rule->key), path->len - strlen(rule->key)};
    return rule->path;
}

/* Adds a Location that points into the origin as a path on the cache. Returns false, and adds
 * nothing, if the location points elsewhere. */
static bool add_location(struct gb_http_conn *conn, struct gb_http_response *response,
                         struct gb_http_text value)
{
    if (conn->request.origin == NULL) {
        return false;
    }
    struct gb_http_text path = gb_origin_url_below(gb_origin_base(conn->http->origin), value);
    if (conn->request.s3 != NULL && !gb_http_s3_map_location(conn->request.s3, &path)) {
        return false;
    }
    if (begins_with(path, "/") && path.at != NULL) {
        path = (struct gb_http_text){path.at + 1, path.len - 1};
    }
    const char *prefix = NULL;
    if (path.at != NULL) {
        prefix = map_path_to_cache(conn, &path);
    }
    if (prefix == NULL) {
        return false;
    }
    /* A path that begins with two slashes would name another host, so "/." is put before it.
     * Browsers take a backslash for a slash, and may drop control characters between the two. */
    const unsigned char first = path.len > 0 ? (unsigned char)path.at[0] : 'a';
    const bool needs_dot =
        prefix[1] == '\0' && (first == '/' || first == '\\' || first <= ' ' || first == 0x7f);
    char *text = NULL;
    if (asprintf(&text, "%s%s%.*s", needs_dot ? "/." : "", prefix, (int)path.len, path.at) < 0) {
        gb_http_abort(conn, GB_CONN_END_session);
        return true;
    }
    gb_http_add_field(response, "Location", text);
    free(text);
    return true;
}

/* ---- the origin's headers ------------------------------------------------------------------- */

/* Returns whether an origin's header must be omitted, because the response has no use for it or the
 * cache writes its own value. */
static bool is_superseded(const struct gb_http_conn *conn, struct gb_http_text name,
                          const char *type)
{
    int status = conn->request.status; /* 206 or 416 only if the cache applies the range */
    if ((status == 206 || status == 416) && gb_origin_head_is_checksum(name)) {
        return true;
    }
    if (name.len < 8 ||
        !gb_http_text_same_name((struct gb_http_text){name.at, 8}, GB_HTTP_TEXT("Content-"))) {
        return is_name(name, GB_HTTP_TEXT("Age"));
    }
    if (is_name(name, GB_HTTP_TEXT("Content-Type"))) {
        return type == NULL || type[0] != '\0';
    }
    if (is_name(name, GB_HTTP_TEXT("Content-Range"))) {
        return type == NULL || conn->request.status == 206;
    }
    return type == NULL && (is_name(name, GB_HTTP_TEXT("Content-Encoding")) ||
                            is_name(name, GB_HTTP_TEXT("Content-Language")));
}

/* Adds the headers in `lines` that belong in the response. With `stored`, they come from the store,
 * which holds no hop-by-hop headers. Returns whether Accept-Ranges was among them. */
static bool add_origin_lines(struct gb_http_conn *conn, struct gb_http_response *response,
                             struct gb_http_text lines, const char *type, bool stored)
{
    struct gb_http_text name;
    struct gb_http_text value;
    bool has_accept_ranges = false;
    /* S3 clients set their clocks by Date, so the present time replaces a stored Date. */
    const bool omits_date = stored && gb_http_is_s3(conn);
    for (struct gb_http_text rest = lines; gb_origin_head_next(&rest, &name, &value);) {
        if (is_superseded(conn, name, type) ||
            (omits_date && is_name(name, GB_HTTP_TEXT("Date"))) ||
            (!stored && !gb_origin_head_passes(lines, name)) ||
            (is_name(name, GB_HTTP_TEXT("Location")) && add_location(conn, response, value))) {
            continue;
        }
        has_accept_ranges = has_accept_ranges || is_name(name, GB_HTTP_TEXT("Accept-Ranges"));
        gb_http_add_line(response, name, value);
    }
    if (type != NULL && type[0] != '\0') {
        gb_http_add_field(response, "Content-Type", type);
    }
    response->relayed = conn->request.origin != NULL;
    return has_accept_ranges;
}

/* Adds the Set-Cookie headers that gb_http_origin_keep_cookies has saved. `origin` may be NULL. */
static void add_cookies(const struct gb_http_origin *origin, struct gb_http_response *response)
{
    struct gb_http_text lines = gb_http_text_of(origin != NULL ? origin->stored.cookies : NULL);
    struct gb_http_text name;
    struct gb_http_text value;
    while (gb_origin_head_next(&lines, &name, &value)) {
        if (is_name(name, GB_HTTP_TEXT("Set-Cookie"))) {
            gb_http_add_line(response, name, value);
        }
    }
}

void gb_http_origin_add_lines(struct gb_http_conn *conn, struct gb_http_response *response,
                              struct gb_http_text lines, const char *type, int64_t age_s)
{
    (void)add_origin_lines(conn, response, lines, type, false);
    add_cookies(conn->request.origin, response);
    if (age_s >= 0) {
        gb_http_add_number(response, "Age", (uint64_t)age_s);
    }
}

static void add_age(struct gb_http_conn *conn, struct gb_http_response *response,
                    const struct gb_origin_kept *kept)
{
    int64_t age_s = gb_cache_control_age(&kept->cache, conn->http->loop->wall_ms / 1000);
    gb_http_add_number(
        response, "Age",
        (uint64_t)(age_s < GB_CACHE_CONTROL_AGE_MAX ? age_s : GB_CACHE_CONTROL_AGE_MAX));
}

bool gb_http_origin_add_object(struct gb_http_conn *conn, struct gb_http_response *response,
                               const struct gb_http_object *object, const char *type)
{
    const struct gb_origin_kept *kept = &object->kept;
    if (kept->lines.at == NULL) {
        return false;
    }
    if (!add_origin_lines(conn, response, kept->lines, type, true) && type != NULL &&
        kept->cache.status == 200) {
        gb_http_add_field(response, "Accept-Ranges", "bytes");
    }
    add_cookies(conn->request.origin, response);
    add_age(conn, response, kept);
    return true;
}

bool gb_http_origin_add_age(struct gb_http_conn *conn, struct gb_http_response *response,
                            const struct gb_http_object *object)
{
    const struct gb_origin_kept *kept = &object->kept;
    if (!kept->is_object) {
        return false;
    }
    add_age(conn, response, kept);
    if (kept->has_expires) {
        gb_http_add_date(response, "Expires", (kept->birth_s + kept->lifetime_s) * 1000);
    }
    return true;
}

/* ---- the cache's own headers ---------------------------------------------------------------- */

/* RFC 9211 defines Cache-Status. */
void gb_http_origin_add_status(struct gb_http_conn *conn, struct gb_http_response *response)
{
    const struct gb_http_origin *origin = conn->request.origin;
    char text[128] = "1.1 ";
    (void)strncat(text, gb_origin_name(conn->http->origin), sizeof(text) - 5);
    gb_http_add_field(response, "Via", text);
    if (origin->status.forward == NULL) {
        gb_http_add_field(response, "Cache-Status",
                          origin->phase == GB_HTTP_ORIGIN_SERVE ? "goblin; hit" : "goblin");
        return;
    }
    char status[32] = "";
    if (origin->status.forward_status != 0) {
        (void)snprintf(status, sizeof(status), "; fwd-status=%d", origin->status.forward_status);
    }
    (void)snprintf(text, sizeof(text), "goblin; fwd=%s%s%s%s", origin->status.forward, status,
                   origin->status.stored ? "; stored" : "",
                   origin->status.collapsed ? "; collapsed" : "");
    gb_http_add_field(response, "Cache-Status", text);
}
