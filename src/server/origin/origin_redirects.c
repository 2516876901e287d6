/* Applies the caching rules of followed redirects to a fill: see origin_redirects.h. */
#include "server/origin/origin_redirects.h"

#include <stdlib.h>
#include <string.h>

#include "server/origin/origin_internal.h"

static struct gb_http_text lines_of(const struct gb_origin_fill *fill)
{
    return (struct gb_http_text){fill->response.bytes, fill->response.len};
}

/* Returns whether libcurl will follow this response, as it does any 3xx with a Location when
 * redirects are enabled. */
static bool will_be_followed(const struct gb_origin_fill *fill, int status)
{
    return fill->origin->options.redirects > 0 && status >= 300 && status <= 399 &&
           gb_origin_head_find(lines_of(fill), GB_HTTP_TEXT("Location")).at != NULL;
}

static int add_redirect(struct gb_origin_fill *fill, int status)
{
    struct gb_origin_head redirect;
    if (fill->response.redirects == NULL) {
        fill->response.redirects = malloc(sizeof(*fill->response.redirects));
        if (fill->response.redirects == NULL) {
            return -ENOMEM;
        }
        gb_origin_chain_init(fill->response.redirects);
    }
    gb_origin_fill_parse_head(fill, &redirect, status, lines_of(fill));
    gb_origin_chain_add(fill->response.redirects, &redirect);
    return 1;
}

static int64_t write_lines(const struct gb_origin_fill *fill, int status, struct gb_http_text lines,
                           char out[GB_ORIGIN_HEAD_MAX])
{
    struct gb_origin_head last;
    gb_origin_fill_parse_head(fill, &last, status, lines);
    return gb_origin_chain_write(fill->response.redirects, &last, out, GB_ORIGIN_HEAD_MAX);
}

static int restrict_response(struct gb_origin_fill *fill, int status)
{
    char lines[GB_ORIGIN_HEAD_MAX];
    const int64_t len = write_lines(fill, status, lines_of(fill), lines);
    if (len < 0 || !gb_origin_fill_reserve_head(fill, (size_t)len)) {
        return len < 0 ? (int)len : -ENOMEM;
    }
    memcpy(fill->response.bytes, lines, (size_t)len);
    fill->response.len = (size_t)len;
    return 0;
}

int gb_origin_redirects_on_head(struct gb_origin_fill *fill, int status)
{
    if (will_be_followed(fill, status)) {
        return add_redirect(fill, status);
    }
    /* The directives of a 304 are complete only together with the stored ones. */
    if (fill->response.redirects == NULL || status == 304) {
        return 0;
    }
    return restrict_response(fill, status);
}

int64_t gb_origin_redirects_restrict(const struct gb_origin_fill *fill, int status,
                                     char lines[GB_ORIGIN_HEAD_MAX], size_t len)
{
    char copy[GB_ORIGIN_HEAD_MAX];
    if (fill->response.redirects == NULL) {
        return (int64_t)len;
    }
    return write_lines(fill, status, (struct gb_http_text){memcpy(copy, lines, len), len}, lines);
}
