/* URLs between a cache and its origin: see origin_url.h. */
#include "proto/cache/origin_url.h"

#include "proto/http/http_path.h"

static struct gb_http_text after(struct gb_http_text text, size_t count)
{
    return (struct gb_http_text){text.at + count, text.len - count};
}

/* How many bytes stand before the first of `stops`. */
static size_t span(struct gb_http_text text, const char *stops)
{
    size_t len = 0;
    while (len < text.len && (text.at[len] == '\0' || strchr(stops, text.at[len]) == NULL)) {
        len++;
    }
    return len;
}

/* ---- dot segments -------------------------------------------------------------------------- */

/* The next byte, decoded. */
static char take_byte(struct gb_http_text *rest)
{
    char c = rest->at[0];
    bool escaped = c == '%' && rest->len >= 3 &&
                   gb_http_path_decode((struct gb_http_text){rest->at, 3}, &c, 1) == 1;
    *rest = after(*rest, escaped ? 3 : 1);
    return c;
}

/* The least change of depth that a server may make of one segment. */
static int64_t descent(struct gb_http_text segment)
{
    int64_t parents = 0;
    bool named = false;
    while (segment.len > 0) {
        size_t dots = 0;
        bool other = false;
        bool ignored = false; /* parameters, or what follows a zero byte */
        while (segment.len > 0) {
            char c = take_byte(&segment);
            if (c == '/' || c == '\\') {
                break;
            }
            ignored = ignored || c == ';' || c == '\0';
            dots += !ignored && c == '.';
            other = other || (!ignored && c != '.' && c != ' ');
        }
        parents += !other && dots == 2;
        named = named || other || dots > 2;
    }
    return parents > 0 ? -parents : named;
}

/* Whether the depth falls below zero; with `descends` false, other segments do not raise it. */
static bool falls(struct gb_http_text path, bool descends)
{
    int64_t depth = 0;
    while (path.len > 0 && depth >= 0) {
        size_t len = span(path, "/");
        int64_t change = descent((struct gb_http_text){path.at, len});
        depth += change < 0 || descends ? change : 0;
        path = after(path, len + (len < path.len));
    }
    return depth < 0;
}

bool gb_origin_url_has_parent(struct gb_http_text path)
{
    return falls(path, false);
}

bool gb_origin_url_climbs(struct gb_http_text path)
{
    return falls(path, true);
}

size_t gb_origin_url_remove_dots(char *path, size_t len)
{
    const size_t end = span((struct gb_http_text){path, len}, "?");
    size_t kept = 0;
    for (size_t at = 0; at < end;) {
        const size_t next = at + 1 + span((struct gb_http_text){path + at + 1, end - at - 1}, "/");
        const struct gb_http_text segment = {path + at, next - at};
        bool is_parent = gb_http_text_equal(segment, GB_HTTP_TEXT("/.."));
        if (is_parent || gb_http_text_equal(segment, GB_HTTP_TEXT("/."))) {
            while (is_parent && kept > 0) {
                is_parent = path[--kept] != '/';
            }
            if (next == end) {
                path[kept++] = '/';
            }
        } else {
            memmove(path + kept, segment.at, segment.len);
            kept += segment.len;
        }
        at = next;
    }
    memmove(path + kept, path + end, len - end);
    return kept + len - end;
}

/* ---- locations ----------------------------------------------------------------------------- */

struct url {
    struct gb_http_text scheme; /* empty: none */
    struct gb_http_text host;   /* with its port unless that is the default; absent: none */
    struct gb_http_text rest;
};

static bool ends_with(struct gb_http_text text, struct gb_http_text end)
{
    return text.len >= end.len && gb_http_text_equal(after(text, text.len - end.len), end);
}

/* A URL without a scheme has `scheme`. */
static struct url split(struct gb_http_text text, struct gb_http_text scheme)
{
    struct url url = {.scheme = scheme, .rest = text};
    size_t len = span(text, ":/?#");
    if (len < text.len && text.at[len] == ':') {
        url.scheme = (struct gb_http_text){text.at, len};
        text = after(text, len + 1);
    }
    if (text.len < 2 || text.at[0] != '/' || text.at[1] != '/') {
        return url;
    }
    text = after(text, 2);
    url.host = (struct gb_http_text){text.at, span(text, "/?#")};
    url.rest = after(text, url.host.len);
    for (size_t user = span(url.host, "@"); user < url.host.len; user = span(url.host, "@")) {
        url.host = after(url.host, user + 1);
    }
    bool secure = gb_http_text_same_name(url.scheme, GB_HTTP_TEXT("https"));
    const struct gb_http_text port = secure ? GB_HTTP_TEXT(":443") : GB_HTTP_TEXT(":80");
    url.host.len -= ends_with(url.host, port) ? port.len : 0;
    return url;
}

struct gb_http_text gb_origin_url_path(struct gb_http_text base)
{
    return split(base, GB_HTTP_TEXT("")).rest;
}

struct gb_http_text gb_origin_url_below(struct gb_http_text base, struct gb_http_text location)
{
    const struct gb_http_text none = {NULL, 0};
    const struct url own = split(base, GB_HTTP_TEXT(""));
    const struct url url = split(location, own.scheme);
    bool same = url.host.at != NULL ? gb_http_text_same_name(url.host, own.host) &&
                                          gb_http_text_same_name(url.scheme, own.scheme)
                                    : location.len > 0 && location.at[0] == '/';
    if (!same || url.rest.len < own.rest.len ||
        !gb_http_text_equal((struct gb_http_text){url.rest.at, own.rest.len}, own.rest)) {
        return none;
    }
    const struct gb_http_text rest = after(url.rest, own.rest.len);
    return span(rest, "/?#") == 0 ? rest : none;
}
