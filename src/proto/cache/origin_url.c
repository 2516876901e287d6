/* URL handling between a cache and its origin: see origin_url.h. */
#include "proto/cache/origin_url.h"

#include "proto/http/http_path.h"

static struct gb_http_text skip_bytes(struct gb_http_text text, size_t count)
{
    return (struct gb_http_text){text.at + count, text.len - count};
}

/* Returns the number of bytes before the first character that is in `stops`, like strcspn. */
static size_t length_before(struct gb_http_text text, const char *stops)
{
    size_t len = 0;
    while (len < text.len && (text.at[len] == '\0' || strchr(stops, text.at[len]) == NULL)) {
        len++;
    }
    return len;
}

/* ---- dot segments -------------------------------------------------------------------------- */

/* Consumes and returns the next byte, decoding a percent escape. */
static char decode_next_byte(struct gb_http_text *rest)
{
    char c = rest->at[0];
    bool escaped = c == '%' && rest->len >= 3 &&
                   gb_http_path_decode((struct gb_http_text){rest->at, 3}, &c, 1) == 1;
    *rest = skip_bytes(*rest, escaped ? 3 : 1);
    return c;
}

/*
 * Returns the lowest change of directory depth that any server might derive from one path segment:
 * minus the number of possible `..` in it, otherwise 1 if it has a name, otherwise 0.
 *
 * Servers differ in how they read a segment, so this assumes the worst: encoded slashes and
 * backslashes split it into parts, and spaces, parameters and anything after a zero byte are
 * ignored.
 */
static int64_t min_depth_change(struct gb_http_text segment)
{
    int64_t parents = 0;
    bool has_name = false;
    while (segment.len > 0) {
        size_t dots = 0;
        bool has_other_char = false;
        bool ignored = false; /* inside parameters, or after a zero byte */
        while (segment.len > 0) {
            char c = decode_next_byte(&segment);
            if (c == '/' || c == '\\') {
                break;
            }
            ignored = ignored || c == ';' || c == '\0';
            if (!ignored && c == '.') {
                dots++;
            }
            has_other_char = has_other_char || (!ignored && c != '.' && c != ' ');
        }
        if (!has_other_char && dots == 2) {
            parents++;
        }
        has_name = has_name || has_other_char || dots > 2;
    }
    if (parents > 0) {
        return -parents;
    }
    return has_name ? 1 : 0;
}

/* Returns whether the directory depth falls below zero along the path. If `count_names` is false,
 * ordinary segments do not increase the depth, so any `..` counts. */
static bool escapes_root(struct gb_http_text path, bool count_names)
{
    int64_t depth = 0;
    while (path.len > 0 && depth >= 0) {
        size_t len = length_before(path, "/");
        int64_t change = min_depth_change((struct gb_http_text){path.at, len});
        depth += change < 0 || count_names ? change : 0;
        if (len < path.len) {
            len++; /* the slash */
        }
        path = skip_bytes(path, len);
    }
    return depth < 0;
}

bool gb_origin_url_has_parent(struct gb_http_text path)
{
    return escapes_root(path, false);
}

bool gb_origin_url_climbs(struct gb_http_text path)
{
    return escapes_root(path, true);
}

size_t gb_origin_url_remove_dots(char *path, size_t len)
{
    const size_t end = length_before((struct gb_http_text){path, len}, "?");
    size_t out_len = 0;
    for (size_t at = 0; at < end;) {
        const size_t next =
            at + 1 + length_before((struct gb_http_text){path + at + 1, end - at - 1}, "/");
        const struct gb_http_text segment = {path + at, next - at};
        bool is_parent = gb_http_text_equal(segment, GB_HTTP_TEXT("/.."));
        if (is_parent || gb_http_text_equal(segment, GB_HTTP_TEXT("/."))) {
            /* `..` removes the last segment of the output, with its slash. */
            while (is_parent && out_len > 0) {
                is_parent = path[--out_len] != '/';
            }
            /* A final dot segment leaves a trailing slash. */
            if (next == end) {
                path[out_len++] = '/';
            }
        } else {
            memmove(path + out_len, segment.at, segment.len);
            out_len += segment.len;
        }
        at = next;
    }
    /* Append the query unchanged. */
    memmove(path + out_len, path + end, len - end);
    return out_len + len - end;
}

/* ---- locations ----------------------------------------------------------------------------- */

struct url {
    struct gb_http_text scheme; /* empty: none */
    struct gb_http_text host;   /* includes the port unless it is the default; absent: none */
    struct gb_http_text rest;
};

static bool ends_with(struct gb_http_text text, struct gb_http_text end)
{
    return text.len >= end.len && gb_http_text_equal(skip_bytes(text, text.len - end.len), end);
}

/* Splits a URL into scheme, host and the rest, dropping any user information. A URL without a
 * scheme gets `scheme`. */
static struct url split_url(struct gb_http_text text, struct gb_http_text scheme)
{
    struct url url = {.scheme = scheme, .rest = text};
    size_t len = length_before(text, ":/?#");
    if (len < text.len && text.at[len] == ':') {
        url.scheme = (struct gb_http_text){text.at, len};
        text = skip_bytes(text, len + 1);
    }
    if (text.len < 2 || text.at[0] != '/' || text.at[1] != '/') {
        return url;
    }
    text = skip_bytes(text, 2);
    url.host = (struct gb_http_text){text.at, length_before(text, "/?#")};
    url.rest = skip_bytes(text, url.host.len);
    for (size_t user = length_before(url.host, "@"); user < url.host.len;
         user = length_before(url.host, "@")) {
        url.host = skip_bytes(url.host, user + 1);
    }
    bool secure = gb_http_text_same_name(url.scheme, GB_HTTP_TEXT("https"));
    const struct gb_http_text port = secure ? GB_HTTP_TEXT(":443") : GB_HTTP_TEXT(":80");
    url.host.len -= ends_with(url.host, port) ? port.len : 0;
    return url;
}

struct gb_http_text gb_origin_url_path(struct gb_http_text base)
{
    return split_url(base, GB_HTTP_TEXT("")).rest;
}

struct gb_http_text gb_origin_url_below(struct gb_http_text base, struct gb_http_text location)
{
    const struct gb_http_text none = {NULL, 0};
    const struct url base_url = split_url(base, GB_HTTP_TEXT(""));
    const struct url url = split_url(location, base_url.scheme);
    bool same_site = url.host.at != NULL ? gb_http_text_same_name(url.host, base_url.host) &&
                                               gb_http_text_same_name(url.scheme, base_url.scheme)
                                         : location.len > 0 && location.at[0] == '/';
    if (!same_site || url.rest.len < base_url.rest.len ||
        !gb_http_text_equal((struct gb_http_text){url.rest.at, base_url.rest.len}, base_url.rest)) {
        return none;
    }
    const struct gb_http_text rest = skip_bytes(url.rest, base_url.rest.len);
    /* The base must end at a segment boundary: "/ab" is not below "/a". */
    return length_before(rest, "/?#") == 0 ? rest : none;
}
