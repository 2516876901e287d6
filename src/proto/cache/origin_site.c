/* The scheme and host at the start of a proxy's keys: see origin_site.h. */
#include "proto/cache/origin_site.h"

#include <errno.h>

#include "base/macros.h"

#define SCHEME_BYTES 4u /* length of "http" */

static struct gb_http_text scheme_of(bool secure)
{
    return secure ? GB_HTTP_TEXT("https://") : GB_HTTP_TEXT("http://");
}

int64_t gb_origin_site_write(bool secure, struct gb_http_text host, char out[GB_ORIGIN_SITE_MAX])
{
    const struct gb_http_text scheme = scheme_of(secure);
    const struct gb_http_text port = secure ? GB_HTTP_TEXT(":443") : GB_HTTP_TEXT(":80");
    if (host.len > port.len && memcmp(host.at + host.len - port.len, port.at, port.len) == 0) {
        host.len -= port.len;
    }
    if (host.len > GB_ORIGIN_SITE_MAX - scheme.len) {
        return -EINVAL;
    }
    memcpy(out, scheme.at, scheme.len);
    for (size_t i = 0; i < host.len; i++) {
        char c = gb_http_text_lower(host.at[i]);
        if ((c < 'a' || c > 'z') && (c < '0' || c > '9') &&
            (c == '\0' || strchr("-._~%:[]", c) == NULL)) {
            return -EINVAL;
        }
        out[scheme.len + i] = c;
    }
    return (int64_t)(scheme.len + host.len);
}

size_t gb_origin_site_len(struct gb_http_text key)
{
    const struct gb_http_text scheme =
        scheme_of(key.len > SCHEME_BYTES && key.at[SCHEME_BYTES] == 's');
    if (key.len < scheme.len || memcmp(key.at, scheme.at, scheme.len) != 0) {
        return 0;
    }
    size_t len = scheme.len;
    /* The request's target begins with a slash, or is "*". */
    while (len < key.len && key.at[len] != '/' && key.at[len] != '*') {
        len++;
    }
    return len;
}

size_t gb_origin_site_switch(char *key, size_t len)
{
    char *mark = key + SCHEME_BYTES;
    if (*mark == 's') {
        memmove(mark, mark + 1, len - SCHEME_BYTES - 1);
        return len - 1;
    }
    memmove(mark + 1, mark, len - SCHEME_BYTES);
    *mark = 's';
    return len + 1;
}

static const char *const site_headers[] = {
    "Forwarded",         "X-Forwarded-Host",   "X-Forwarded-Port",       "X-Forwarded-Prefix",
    "X-Forwarded-Proto", "X-Forwarded-Scheme", "X-Forwarded-Ssl",        "X-Original-URL",
    "X-Rewrite-URL",     "X-HTTP-Method",      "X-HTTP-Method-Override", "X-Method-Override"};

/* Returns the set that has only the header `name`, or the empty set. */
static unsigned find_header(struct gb_http_text name)
{
    for (size_t i = 0; i < GB_ARRAY_LEN(site_headers); i++) {
        if (gb_http_text_same_name(name, gb_http_text_of(site_headers[i]))) {
            return 1u << i;
        }
    }
    return 0;
}

unsigned gb_origin_site_headers_in(struct gb_http_text vary)
{
    unsigned set = 0;
    for (struct gb_http_text name; gb_http_text_next(&vary, &name);) {
        set |= find_header(name);
    }
    return set;
}

bool gb_origin_site_next_header(unsigned *set, struct gb_http_text *name)
{
    if (*set == 0) {
        return false;
    }
    *name = gb_http_text_of(site_headers[__builtin_ctz(*set)]);
    *set &= *set - 1;
    return true;
}

bool gb_origin_site_is_named_by(struct gb_http_text header)
{
    char plain[32];
    if (header.len > sizeof(plain)) {
        return false;
    }
    /* CGI and PHP do not tell X_Forwarded_Host or X.Forwarded.Host from the usual spelling. */
    for (size_t i = 0; i < header.len; i++) {
        const char lower = gb_http_text_lower(header.at[i]);
        plain[i] = '-';
        if (lower >= 'a' && lower <= 'z') {
            plain[i] = lower;
        }
    }
    return find_header((struct gb_http_text){plain, header.len}) != 0;
}
