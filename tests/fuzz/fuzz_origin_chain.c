/* Fuzz: a chain of redirects. The first byte selects the final status and Authorization. The rest
 * are the field lines of the final response and of each redirect, separated by zeros. The rewritten
 * response must be stored and used no more than the original, nor than any redirect allows. */
#include "base/macros.h"
#include "fuzz/fuzz.h"
#include "proto/cache/origin_chain.h"

enum { NOW_S = 2000000000, REDIRECTS_MAX = 4 };

static struct gb_origin_head read_head(int status, bool authorized, struct gb_http_text lines)
{
    struct gb_origin_head head;
    gb_origin_head_read(&head, status, lines, NOW_S, NOW_S);
    head.cache.authorized = authorized;
    return head;
}

/* Consumes the lines up to the next zero, and copies them to *out as a server collects them. */
static struct gb_http_text copy_lines(struct gb_http_text *rest, char **out)
{
    const struct gb_http_text lines = {*out, strnlen(rest->at, rest->len)};
    for (size_t at = 0; at < lines.len;) {
        const char *end = memchr(rest->at + at, '\n', lines.len - at);
        const size_t len = end != NULL ? (size_t)(end + 1 - rest->at) - at : lines.len - at;
        gb_origin_head_add(*out + at, rest->at + at, len);
        at += len;
    }
    const size_t used = lines.len < rest->len ? lines.len + 1 : lines.len;
    *rest = (struct gb_http_text){rest->at + used, rest->len - used};
    *out += lines.len;
    return lines;
}

static void check_use(const struct gb_cache_response *merged, const struct gb_cache_response *limit,
                      const struct gb_cache_control *request)
{
    static const int64_t later_s[] = {0, 1, 9, 59, 600, 3600, 86400, INT64_C(1) << 30};
    for (size_t i = 0; i < GB_ARRAY_LEN(later_s); i++) {
        const int64_t now_s = NOW_S + later_s[i];
        if (gb_cache_control_age(merged, now_s) < gb_cache_control_lifetime(merged) &&
            !merged->control.no_cache) {
            GB_ASSERT(gb_cache_control_use(limit, request, now_s) == GB_CACHE_FRESH);
        }
    }
}

static void check_redirect(const struct gb_origin_head *merged,
                           const struct gb_origin_head *redirect,
                           const struct gb_cache_control *request)
{
    const struct gb_cache_control *control = &redirect->cache.control;
    if (gb_origin_head_may_keep(merged, request)) {
        GB_ASSERT(!control->no_store && !control->is_private && !redirect->sets_cookie);
        GB_ASSERT(!redirect->cache.vary_all && (merged->varies || !redirect->varies));
    }
    if (!gb_cache_control_lacks_lifetime(&redirect->cache)) {
        check_use(&merged->cache, &redirect->cache, request);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const int statuses[] = {200, 404, 403, 500};
    static char input[GB_ORIGIN_HEAD_MAX];
    static char output[GB_ORIGIN_HEAD_MAX];
    if (size == 0 || size > sizeof(input)) {
        return 0;
    }
    const int status = statuses[data[0] % GB_ARRAY_LEN(statuses)];
    const bool authorized = (data[0] & 4) != 0;
    struct gb_http_text rest = {(const char *)data + 1, size - 1};
    char *end = input;
    const struct gb_origin_head last = read_head(status, authorized, copy_lines(&rest, &end));
    struct gb_origin_head redirects[REDIRECTS_MAX];
    struct gb_origin_chain chain;
    size_t count = 0;
    gb_origin_chain_init(&chain);
    for (; count < REDIRECTS_MAX && rest.len > 0; count++) {
        redirects[count] = read_head(302, authorized, copy_lines(&rest, &end));
        gb_origin_chain_add(&chain, &redirects[count]);
    }
    const int64_t len = gb_origin_chain_write(&chain, &last, output, sizeof(output));
    if (len < 0) {
        return 0;
    }
    const struct gb_origin_head merged =
        read_head(status, authorized, (struct gb_http_text){output, (size_t)len});
    struct gb_cache_control request;
    gb_cache_control_init(&request);
    GB_ASSERT(!gb_origin_head_may_keep(&merged, &request) ||
              gb_origin_head_may_keep(&last, &request));
    check_use(&merged.cache, &last.cache, &request);
    for (size_t i = 0; i < count; i++) {
        check_redirect(&merged, &redirects[i], &request);
    }
    return 0;
}
