/* Fuzz: the head of an origin's answer, and what is kept of it. The first four bytes say when it
 * came and to what; then come, parted by zeros, the answer's lines, those of a later 304, and the
 * request's. What is kept must be used as the answer would be, however old it is; what a 304 has
 * made of it must be as young as the 304. Values are also taken for URLs, hosts and
 * cookies. */
#include "fuzz/fuzz.h"
#include "proto/cache/origin_client.h"
#include "proto/cache/origin_kept.h"
#include "proto/cache/origin_site.h"
#include "proto/cache/origin_url.h"
#include "proto/http/http_conditional.h"

enum { META_MAX = 1 << 17, RECEIVED_S = 2000000000 };

/* A block of the input as a server gathers it. */
static struct gb_http_text take_block(char *out, const uint8_t **data, size_t *size)
{
    const uint8_t *end = *size == 0 ? NULL : memchr(*data, 0, *size);
    size_t len = end == NULL ? *size : (size_t)(end - *data);
    for (size_t at = 0; at < len;) {
        const uint8_t *line_end = memchr(*data + at, '\n', len - at);
        size_t step = line_end == NULL ? len - at : (size_t)(line_end - *data) + 1 - at;
        gb_origin_head_add(out + at, (const char *)*data + at, step);
        at += step;
    }
    *data += len + (end != NULL);
    *size -= len + (end != NULL);
    return (struct gb_http_text){out, len};
}

static struct gb_cache_control directives_of(struct gb_http_text lines)
{
    struct gb_cache_control control;
    struct gb_http_text name;
    struct gb_http_text value;
    gb_cache_control_init(&control);
    while (gb_origin_head_next(&lines, &name, &value)) {
        GB_ASSERT(gb_http_text_is_token(name));
        if (gb_http_text_same_name(name, GB_HTTP_TEXT("Cache-Control"))) {
            gb_cache_control_add(&control, value);
        }
    }
    return control;
}

static void check_text(struct gb_http_text kept, struct gb_http_text given)
{
    GB_ASSERT((kept.at == NULL) == (given.at == NULL) && gb_http_text_equal(kept, given));
}

/* However old it is. */
static void check_use(const struct gb_cache_response *kept, const struct gb_cache_response *given,
                      const struct gb_cache_control *request, int64_t since_s)
{
    static const int64_t later_s[] = {0, 1, 59, 3600, 86400, 604800, INT64_C(1) << 33};
    for (size_t i = 0; i < sizeof(later_s) / sizeof(later_s[0]); i++) {
        int64_t now_s = since_s + later_s[i];
        GB_ASSERT(gb_cache_control_use(kept, request, now_s) ==
                  gb_cache_control_use(given, request, now_s));
        GB_ASSERT(gb_cache_control_use_on_error(kept, request, now_s) ==
                  gb_cache_control_use_on_error(given, request, now_s));
    }
}

/* What a 304 says about what was kept in `meta`. */
static void validate(const struct gb_origin_head *update, struct gb_http_text meta)
{
    static char lines[META_MAX];
    struct gb_origin_kept kept;
    gb_origin_kept_read(&kept, meta.at, meta.len, 1000);
    (void)gb_origin_kept_lists(&kept, "12345678");
    int64_t len = gb_origin_head_update(kept.lines, update->lines, lines, sizeof(lines));
    if (len < 0) {
        return;
    }
    struct gb_origin_head head;
    gb_origin_head_read(&head, kept.cache.status, (struct gb_http_text){lines, (size_t)len},
                        update->cache.requested_s, update->cache.received_s);
    GB_ASSERT(gb_origin_head_birth_s(&head) >= gb_origin_head_birth_s(update) ||
              gb_origin_head_find(kept.lines, GB_HTTP_TEXT("Age")).at != NULL);
    check_text(gb_origin_head_find(head.lines, GB_HTTP_TEXT("ETag")),
               gb_origin_head_find(kept.lines, GB_HTTP_TEXT("ETag")));
}

static void keep(const struct gb_origin_head *head, const struct gb_origin_head *later,
                 struct gb_http_text lines)
{
    static unsigned char out[META_MAX];
    static char vary[1024];
    static char variant[1024];
    const struct gb_cache_control request = directives_of(lines);
    int64_t len = gb_origin_head_join(head->lines, GB_HTTP_TEXT("Vary"), vary, sizeof(vary));
    if (len >= 0) {
        len = gb_origin_head_variant((struct gb_http_text){vary, (size_t)len}, lines, variant,
                                     sizeof(variant));
    }
    GB_ASSERT(len <= (int64_t)sizeof(variant));
    bool may = gb_origin_head_may_keep(head, &request);
    GB_ASSERT(!may || gb_origin_head_may_share(head, &request));
    if (!may || len < 0) {
        return;
    }
    const struct gb_http_text told = {head->varies ? variant : NULL, (size_t)len};
    struct gb_http_meta_writer writer;
    gb_http_meta_begin(&writer, out,
                       head->lines.len + GB_ORIGIN_KEPT_MAX - GB_ORIGIN_HEAD_MAX + told.len);
    if (!gb_origin_kept_write(head, told, true, &writer) ||
        !gb_origin_kept_write_source(7, &writer)) {
        GB_ASSERT(head->lines.len > GB_ORIGIN_HEAD_MAX);
        return;
    }
    int64_t birth_s = gb_origin_head_birth_s(head);
    int64_t expires_ms = (birth_s + gb_origin_head_kept_s(head)) * 1000;
    struct gb_origin_kept kept;
    gb_origin_kept_read(&kept, out, writer.len, expires_ms);
    GB_ASSERT(kept.is_object && !kept.is_vary && !kept.is_old && kept.birth_s == birth_s);
    GB_ASSERT(kept.cache.status == head->cache.status && kept.source == 7);
    GB_ASSERT(gb_origin_head_find(kept.lines, GB_HTTP_TEXT("Set-Cookie")).at == NULL);
    GB_ASSERT(gb_origin_head_find(kept.lines, GB_HTTP_TEXT("Date")).at != NULL);
    check_text(kept.etag, head->etag);
    check_text(kept.variant, told);
    check_use(&kept.cache, &head->cache, &request, head->cache.received_s);
    validate(later, (struct gb_http_text){(const char *)out, writer.len});
}

static void check_url(struct gb_http_text url)
{
    GB_ASSERT(!gb_origin_url_climbs(url) || gb_origin_url_has_parent(url));
    struct gb_http_text rest = gb_origin_url_below(GB_HTTP_TEXT("http://o/b"), url);
    GB_ASSERT(rest.at == NULL || rest.at + rest.len == url.at + url.len);
    GB_ASSERT(rest.len == 0 || (rest.at != NULL && strchr("/?#", rest.at[0]) != NULL));
    char path[256];
    if (url.len > 0 && url.len <= sizeof(path)) {
        size_t len = gb_origin_url_remove_dots(memcpy(path, url.at, url.len), url.len);
        GB_ASSERT(len <= url.len && gb_origin_url_remove_dots(path, len) == len);
    }
}

static void check_client(struct gb_http_text name, struct gb_http_text value)
{
    char key[GB_ORIGIN_SITE_MAX + 2];
    (void)gb_origin_client_signed_field(name, value);
    (void)gb_origin_client_signed_query(value);
    (void)gb_origin_client_has_cookie(value, name);
    GB_ASSERT(gb_origin_client_has_cookie(name, name));
    GB_ASSERT(gb_origin_site_len(value) <= value.len);
    GB_ASSERT(!gb_origin_site_is_named_by(name) || name.len <= 32);
    struct gb_http_text listed;
    for (unsigned set = gb_origin_site_headers_in(value);
         gb_origin_site_next_header(&set, &listed);) {
        GB_ASSERT(gb_origin_site_is_named_by(listed) && listed.len <= value.len);
    }
    int64_t site = gb_origin_site_write(name.len % 2 == 0, value, key);
    if (site >= 0) {
        key[site] = '/';
        size_t len = gb_origin_site_switch(key, (size_t)site + 1);
        GB_ASSERT(gb_origin_site_len((struct gb_http_text){key, len}) == len - 1);
        GB_ASSERT(gb_origin_site_switch(key, len) == (size_t)site + 1);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 4 || size > META_MAX / 2) {
        return 0;
    }
    static char blocks[3][META_MAX / 2];
    const uint8_t *given = data;
    const int64_t requested_s = RECEIVED_S + GB_CACHE_CONTROL_AGE_MAX - data[1];
    const int64_t received_s = requested_s + data[2];
    int status = data[0] < 128 ? 200 : 100 + data[0] * 2;
    struct gb_origin_head head;
    struct gb_origin_head later;
    size_t left = size - 4;
    const struct gb_http_text whole = {(const char *)data, size};
    GB_ASSERT(gb_origin_head_requester(whole) != 0);
    GB_ASSERT(!gb_origin_head_varies_by(whole, GB_HTTP_TEXT("Cookie")) ||
              gb_origin_head_find(whole, GB_HTTP_TEXT("Vary")).at != nullptr);
    gb_origin_head_read(&later, 304, (struct gb_http_text){NULL, 0}, received_s, received_s);
    validate(&later, (struct gb_http_text){(const char *)data, size});
    data += 4;
    gb_origin_head_read(&head, status, take_block(blocks[0], &data, &left), requested_s,
                        received_s);
    head.cache.authorized = (given[3] & 1) != 0;
    head.cache.with_cookie = (given[3] & 4) != 0;
    GB_ASSERT(!gb_origin_head_spans_whole(&head) || gb_origin_head_has_range(head.lines));
    if ((given[3] & 2) != 0) {
        gb_origin_head_for_gateway(&head);
    }
    (void)gb_origin_head_whole_length(&head);
    gb_origin_head_read(&later, 304, take_block(blocks[1], &data, &left), received_s + 100,
                        received_s + 100);
    const struct gb_http_text lines = take_block(blocks[2], &data, &left);
    GB_ASSERT(head.etag.at == NULL || gb_http_conditional_is_etag(head.etag));
    struct gb_http_text rest = head.lines;
    struct gb_http_text name;
    struct gb_http_text value;
    while (gb_origin_head_next(&rest, &name, &value)) {
        bool passes = gb_origin_head_passes(head.lines, name);
        GB_ASSERT(!passes || !gb_http_text_same_name(name, GB_HTTP_TEXT("Connection")));
        check_url(value);
        check_client(name, value);
        (void)gb_origin_head_is_checksum(name);
        (void)gb_origin_head_asks(name);
        (void)gb_origin_head_names(value, GB_HTTP_TEXT("goblin"));
    }
    keep(&head, &later, lines);
    return 0;
}
