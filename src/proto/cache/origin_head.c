/* Parses the header section of an origin's response: see origin_head.h. */
#include "proto/cache/origin_head.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/bits.h"
#include "base/hash.h"
#include "base/macros.h"
#include "proto/http/http_conditional.h"
#include "proto/http/http_date.h"

/* Compares without regard to case. */
static inline bool equals_nocase(struct gb_http_text name, const char *other)
{
    return gb_http_text_same_name(name, gb_http_text_of(other));
}

/* Rewrites "Name : value" in place, so that the colon follows the name directly. Content-Length and
 * Transfer-Encoding stay malformed, and are therefore skipped later, because libcurl has ignored
 * them too. */
static void move_colon_to_name(char *line, size_t len)
{
    char *colon = len == 0 ? NULL : memchr(line, ':', len);
    struct gb_http_text name = {line, colon == NULL ? 0 : (size_t)(colon - line)};
    size_t blanks = 0;
    for (; name.len > 0 && (line[name.len - 1] == ' ' || line[name.len - 1] == '\t'); blanks++) {
        name.len--;
    }
    if (blanks > 0 && gb_http_text_is_token(name) && !equals_nocase(name, "Content-Length") &&
        !equals_nocase(name, "Transfer-Encoding")) {
        line[name.len] = ':';
        memset(line + name.len + 1, ' ', blanks);
    }
}

void gb_origin_head_add(char *out, const char *line, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        unsigned char c = (unsigned char)line[i];
        /* Only the final LF or CRLF is kept as a line ending. */
        bool is_end = c == '\n' ? i + 1 == len : c == '\r' && i + 2 == len && line[i + 1] == '\n';
        bool is_control = (c < ' ' && c != '\t') || c == 0x7f;
        out[i] = line[i];
        if (is_control && !is_end) {
            out[i] = ' ';
        }
    }
    move_colon_to_name(out, len);
}

bool gb_origin_head_next(struct gb_http_text *lines, struct gb_http_text *name,
                         struct gb_http_text *value)
{
    while (lines->len > 0) {
        const char *end = memchr(lines->at, '\n', lines->len);
        size_t len = end == NULL ? lines->len : (size_t)(end - lines->at);
        struct gb_http_text line = {lines->at, len};
        size_t skip = end == NULL ? len : len + 1;
        *lines = (struct gb_http_text){lines->at + skip, lines->len - skip};
        if (line.len > 0 && line.at[line.len - 1] == '\r') {
            line.len--;
        }
        const char *colon = line.len == 0 ? NULL : memchr(line.at, ':', line.len);
        if (colon == NULL) {
            continue;
        }
        *name = (struct gb_http_text){line.at, (size_t)(colon - line.at)};
        *value = gb_http_text_trim((struct gb_http_text){colon + 1, line.len - name->len - 1});
        if (gb_http_text_is_token(*name)) {
            return true;
        }
    }
    return false;
}

/* Like gb_origin_head_next, but finds the next line called `name`, and skips other lines without
 * parsing them. */
static bool next_named(struct gb_http_text *lines, struct gb_http_text name,
                       struct gb_http_text *value)
{
    while (lines->len > name.len) {
        const char *end = memchr(lines->at, '\n', lines->len);
        struct gb_http_text line = {lines->at,
                                    end == NULL ? lines->len : (size_t)(end + 1 - lines->at)};
        struct gb_http_text found;
        *lines = (struct gb_http_text){line.at + line.len, lines->len - line.len};
        if (line.at[name.len] == ':' && gb_origin_head_next(&line, &found, value) &&
            gb_http_text_same_name(found, name)) {
            return true;
        }
    }
    return false;
}

/* Returns the value of line `number` among those called `name`. A gb_cache_field_fn whose `arg`
 * points to the block. */
static struct gb_http_text find_line(void *arg, struct gb_http_text name, size_t number)
{
    struct gb_http_text lines = *(const struct gb_http_text *)arg;
    struct gb_http_text value;
    while (next_named(&lines, name, &value)) {
        if (number-- == 0) {
            return value;
        }
    }
    return (struct gb_http_text){NULL, 0};
}

struct gb_http_text gb_origin_head_find(struct gb_http_text lines, struct gb_http_text name)
{
    return find_line(&lines, name, 0);
}

/* Appends `text` to `out` if it fits in `size`. *len grows in any case, so the caller can detect an
 * overflow at the end. */
static void append(char *out, size_t size, size_t *len, struct gb_http_text text)
{
    if (text.len > 0 && *len <= size && text.len <= size - *len) {
        memcpy(out + *len, text.at, text.len);
    }
    *len += text.len;
}

int64_t gb_origin_head_join(struct gb_http_text lines, struct gb_http_text name, char *out,
                            size_t size)
{
    struct gb_http_text other;
    struct gb_http_text value;
    size_t len = 0;
    while (gb_origin_head_next(&lines, &other, &value)) {
        if (value.len > 0 && gb_http_text_same_name(name, other)) {
            append(out, size, &len, len > 0 ? GB_HTTP_TEXT(", ") : GB_HTTP_TEXT(""));
            append(out, size, &len, value);
        }
    }
    if (len > size) {
        return -ENAMETOOLONG;
    }
    return (int64_t)len;
}

static void read_vary(struct gb_origin_head *head, struct gb_http_text list)
{
    struct gb_http_text element;
    while (gb_http_text_next(&list, &element)) {
        head->varies = true;
        if (equals_nocase(element, "*") || !gb_http_text_is_token(element)) {
            head->cache.vary_all = true;
        }
    }
}

static void read_length(struct gb_origin_head *head, struct gb_http_text value)
{
    uint64_t length = 0;
    if (gb_http_text_number(value, &length) != 0 ||
        (head->length != GB_ORIGIN_HEAD_LENGTH_UNKNOWN && head->length != length)) {
        head->bad = true;
        return;
    }
    head->length = length;
}

/* Parses an HTTP date, or returns `fallback`. A cache should accept dates in any letter case (RFC
 * 9111, 4.2), so the case is normalized first. */
static int64_t read_date(struct gb_http_text value, int64_t now_s, int64_t fallback)
{
    char text[40];
    if (value.len > sizeof(text)) {
        return fallback;
    }
    for (size_t i = 0; i < value.len; i++) {
        /* Upper case for the first letter of each word, and for the final "GMT". */
        bool capital =
            i == 0 || value.at[i - 1] == ' ' || value.at[i - 1] == '-' || i + 3 >= value.len;
        text[i] = gb_http_text_lower(value.at[i]);
        if (capital && text[i] >= 'a' && text[i] <= 'z') {
            text[i] = (char)(text[i] - 'a' + 'A');
        }
    }
    int64_t time_s = 0;
    value.at = text;
    return gb_http_date_parse(value, now_s, &time_s) == 0 ? time_s : fallback;
}

static void read_field(struct gb_origin_head *head, struct gb_http_text name,
                       struct gb_http_text value)
{
    struct gb_cache_response *cache = &head->cache;
    int64_t now_s = cache->received_s;
    if (equals_nocase(name, "Cache-Control")) {
        gb_cache_control_add(&cache->control, value);
    } else if (equals_nocase(name, "Date")) {
        cache->date_s = read_date(value, now_s, GB_CACHE_CONTROL_ABSENT);
    } else if (equals_nocase(name, "Expires")) {
        /* A repeated or invalid Expires means that the response has already expired. */
        bool repeated = cache->expires_s != GB_CACHE_CONTROL_ABSENT;
        if (repeated) {
            cache->expires_s = 0;
        } else {
            cache->expires_s = read_date(value, now_s, 0);
        }
    } else if (equals_nocase(name, "Last-Modified")) {
        cache->modified_s = read_date(value, now_s, GB_CACHE_CONTROL_ABSENT);
    } else if (equals_nocase(name, "Content-Length")) {
        read_length(head, value);
    } else if (equals_nocase(name, "Set-Cookie")) {
        head->sets_cookie = true;
    } else if (equals_nocase(name, "ETag")) {
        bool usable = value.len <= GB_ORIGIN_HEAD_ETAG_MAX && gb_http_conditional_is_etag(value);
        head->etag = usable ? value : (struct gb_http_text){NULL, 0};
    } else if (equals_nocase(name, "Vary")) {
        read_vary(head, value);
    }
}

void gb_origin_head_read(struct gb_origin_head *head, int status, struct gb_http_text lines,
                         int64_t requested_s, int64_t received_s)
{
    struct gb_http_text name;
    struct gb_http_text value;
    *head = (struct gb_origin_head){.lines = lines, .length = GB_ORIGIN_HEAD_LENGTH_UNKNOWN};
    head->cache = (struct gb_cache_response){
        .status = status,
        .date_s = GB_CACHE_CONTROL_ABSENT,
        .expires_s = GB_CACHE_CONTROL_ABSENT,
        .modified_s = GB_CACHE_CONTROL_ABSENT,
        .age_s = gb_cache_control_age_field(gb_origin_head_find(lines, GB_HTTP_TEXT("Age"))),
        .requested_s = requested_s,
        .received_s = received_s,
    };
    gb_cache_control_init(&head->cache.control);
    bool has_transfer_encoding = false;
    while (gb_origin_head_next(&lines, &name, &value)) {
        read_field(head, name, value);
        has_transfer_encoding = has_transfer_encoding || equals_nocase(name, "Transfer-Encoding");
    }
    /* Transfer-Encoding overrides Content-Length (RFC 9112, 6.3). */
    if (has_transfer_encoding) {
        head->length = GB_ORIGIN_HEAD_LENGTH_UNKNOWN;
    }
    head->partial = status == 200 && gb_origin_head_has_range(head->lines);
}

void gb_origin_head_for_gateway(struct gb_origin_head *head)
{
    struct gb_http_text lines = head->lines;
    struct gb_http_text name;
    struct gb_http_text value;
    struct gb_cache_control control;
    bool targeted = false;
    head->gateway = true;
    gb_cache_control_init(&control);
    while (gb_origin_head_next(&lines, &name, &value)) {
        if (equals_nocase(name, "CDN-Cache-Control")) {
            targeted = true;
            if (!gb_cache_control_add_targeted(&control, value)) {
                return;
            }
        }
    }
    if (targeted) {
        head->cache.control = control;
        head->cache.expires_s = GB_CACHE_CONTROL_ABSENT;
    }
}

uint64_t gb_origin_head_whole_length(const struct gb_origin_head *head)
{
    struct gb_http_text range = gb_origin_head_find(head->lines, GB_HTTP_TEXT("Content-Range"));
    const char *slash = range.len == 0 ? NULL : memchr(range.at, '/', range.len);
    if (slash == NULL) {
        return GB_ORIGIN_HEAD_LENGTH_UNKNOWN;
    }
    const struct gb_http_text digits = {slash + 1, range.len - (size_t)(slash + 1 - range.at)};
    uint64_t length = 0;
    return gb_http_text_number(digits, &length) == 0 ? length : GB_ORIGIN_HEAD_LENGTH_UNKNOWN;
}

bool gb_origin_head_read_range(const struct gb_origin_head *head, uint64_t *first, uint64_t *end)
{
    const struct gb_http_text unit = GB_HTTP_TEXT("bytes ");
    const struct gb_http_text range =
        gb_origin_head_find(head->lines, GB_HTTP_TEXT("Content-Range"));
    const uint64_t size = gb_origin_head_whole_length(head);
    if (size == GB_ORIGIN_HEAD_LENGTH_UNKNOWN || !gb_http_text_has_prefix(range, unit)) {
        return false;
    }
    const char *digits = range.at + unit.len;
    const char *slash = memchr(range.at, '/', range.len);
    const char *dash = memchr(digits, '-', (size_t)(slash - digits));
    uint64_t last = 0;
    if (dash == NULL ||
        gb_http_text_number((struct gb_http_text){digits, (size_t)(dash - digits)}, first) != 0 ||
        gb_http_text_number((struct gb_http_text){dash + 1, (size_t)(slash - dash - 1)}, &last) !=
            0) {
        return false;
    }
    *end = last + 1;
    return *first <= last && last < size;
}

bool gb_origin_head_has_range(struct gb_http_text lines)
{
    const struct gb_http_text range = gb_origin_head_find(lines, GB_HTTP_TEXT("Content-Range"));
    return range.len > 0 && (gb_http_text_has_prefix(range, GB_HTTP_TEXT("bytes")) ||
                             memchr(range.at, '/', range.len) != NULL);
}

bool gb_origin_head_spans_whole(const struct gb_origin_head *head)
{
    char whole[64];
    if (head->length == 0 || head->length == GB_ORIGIN_HEAD_LENGTH_UNKNOWN) {
        return false;
    }
    (void)snprintf(whole, sizeof(whole), "bytes 0-%" PRIu64 "/%" PRIu64, head->length - 1,
                   head->length);
    return equals_nocase(gb_origin_head_find(head->lines, GB_HTTP_TEXT("Content-Range")), whole);
}

/* Repr-Digest and Digest are not listed: they cover the whole object even in a 206 (RFC 9530,
 * 3). */
bool gb_origin_head_is_checksum(struct gb_http_text name)
{
    return equals_nocase(name, "Content-Digest") || equals_nocase(name, "Content-MD5") ||
           equals_nocase(name, "x-goog-hash") || equals_nocase(name, "x-ms-content-crc64") ||
           gb_http_text_has_prefix(name, GB_HTTP_TEXT("x-amz-checksum-"));
}

/* ---- storing responses ---------------------------------------------------------------------- */

int64_t gb_origin_head_birth_s(const struct gb_origin_head *head)
{
    return head->cache.received_s - gb_cache_control_age(&head->cache, head->cache.received_s);
}

static int64_t max_seconds(int64_t a, int64_t b)
{
    return a > b ? a : b;
}

int64_t gb_origin_head_kept_s(const struct gb_origin_head *head)
{
    const struct gb_cache_control *control = &head->cache.control;
    int64_t lifetime_s = gb_cache_control_lifetime(&head->cache);
    int64_t grace_s = max_seconds(control->stale_if_error_s, control->stale_while_revalidate_s);
    grace_s =
        max_seconds(grace_s, head->gateway && lifetime_s > 0 ? GB_CACHE_CONTROL_OFFLINE_MAX : 0);
    if (head->etag.at != NULL || head->cache.modified_s != GB_CACHE_CONTROL_ABSENT) {
        grace_s = max_seconds(grace_s, GB_ORIGIN_HEAD_KEEP_S);
    }
    return lifetime_s + grace_s;
}

/* Returns whether a status concerns the request's own credentials, conditions or range. */
static bool is_about_the_request(int status)
{
    return status == 401 || status == 407 || status == 412 || status == 416;
}

/* Returns whether the response was already too old to keep when it arrived. */
static bool is_expired_on_arrival(const struct gb_origin_head *head)
{
    return gb_origin_head_birth_s(head) + gb_origin_head_kept_s(head) <= head->cache.received_s;
}

bool gb_origin_head_may_keep(const struct gb_origin_head *head,
                             const struct gb_cache_control *request)
{
    return !is_about_the_request(head->cache.status) && !head->sets_cookie && !head->partial &&
           (head->cache.status != 205 || head->length == 0) &&
           gb_cache_control_may_store(&head->cache, request) && !is_expired_on_arrival(head);
}

bool gb_origin_head_may_share(const struct gb_origin_head *head,
                              const struct gb_cache_control *request)
{
    const struct gb_cache_response *cache = &head->cache;
    if (gb_origin_head_may_keep(head, request)) {
        return true;
    }
    return cache->status >= 400 && !head->sets_cookie && !cache->control.is_private &&
           !cache->control.no_store && !request->no_store && !cache->authorized &&
           !is_about_the_request(cache->status) && !head->varies && !head->gateway;
}

bool gb_origin_head_passes(struct gb_http_text lines, struct gb_http_text name)
{
    struct gb_http_text value;
    if (equals_nocase(name, "Connection") || equals_nocase(name, "Keep-Alive") ||
        equals_nocase(name, "Proxy-Connection") || equals_nocase(name, "Proxy-Authenticate") ||
        equals_nocase(name, "Transfer-Encoding") || equals_nocase(name, "TE") ||
        equals_nocase(name, "Trailer") || equals_nocase(name, "Upgrade") ||
        equals_nocase(name, "Content-Length") || equals_nocase(name, "Proxy-Authentication-Info") ||
        equals_nocase(name, "Proxy-Authorization")) {
        return false;
    }
    while (next_named(&lines, GB_HTTP_TEXT("Connection"), &value)) {
        struct gb_http_text element;
        while (gb_http_text_next(&value, &element)) {
            if (gb_http_text_same_name(element, name)) {
                return false;
            }
        }
    }
    return true;
}

/* Returns whether a 304 with the lines `update` may replace the stored field `name`. Fields that
 * describe the stored bytes themselves are never replaced. */
static bool may_update_field(struct gb_http_text update, struct gb_http_text name)
{
    static const char *const fixed[] = {"Content-Encoding", "Content-Range", "Content-MD5",
                                        "Content-Digest", "ETag"};
    for (size_t i = 0; i < GB_ARRAY_LEN(fixed); i++) {
        if (equals_nocase(name, fixed[i])) {
            return false;
        }
    }
    return !equals_nocase(name, "Set-Cookie") && gb_origin_head_passes(update, name);
}

static void append_line(char *out, size_t size, size_t *len, const struct gb_http_text field[2])
{
    append(out, size, len, field[0]);
    append(out, size, len, GB_HTTP_TEXT(":"));
    append(out, size, len, field[1]);
    append(out, size, len, GB_HTTP_TEXT("\n"));
}

int64_t gb_origin_head_update(struct gb_http_text stored, struct gb_http_text update, char *out,
                              size_t size)
{
    struct gb_http_text field[2];
    size_t len = 0;
    /* Copy the stored fields that the 304 does not replace. The old Date is always dropped. */
    while (gb_origin_head_next(&stored, &field[0], &field[1])) {
        bool replaced =
            gb_origin_head_find(update, field[0]).at != NULL && may_update_field(update, field[0]);
        if (!replaced && !equals_nocase(field[0], "Date")) {
            append_line(out, size, &len, field);
        }
    }
    for (struct gb_http_text rest = update; gb_origin_head_next(&rest, &field[0], &field[1]);) {
        if (may_update_field(update, field[0])) {
            append_line(out, size, &len, field);
        }
    }
    return len <= size ? (int64_t)len : -ENAMETOOLONG;
}

/* ---- request fields ------------------------------------------------------------------------- */

bool gb_origin_head_asks(struct gb_http_text name)
{
    static const char *const names[] = {"Accept", "Accept-Charset", "Accept-Encoding",
                                        "Accept-Language", "User-Agent"};
    for (size_t i = 0; i < GB_ARRAY_LEN(names); i++) {
        if (equals_nocase(name, names[i])) {
            return true;
        }
    }
    return false;
}

static bool may_identify(struct gb_http_text name)
{
    static const char *const common[] = {
        "Cache-Control",  "Pragma",           "Priority",           "Referer",
        "Sec-Fetch-Dest", "Sec-Fetch-Mode",   "Sec-Fetch-Site",     "Sec-Fetch-User",
        "Sec-CH-UA",      "Sec-CH-UA-Mobile", "Sec-CH-UA-Platform", "Upgrade-Insecure-Requests"};
    for (size_t i = 0; i < GB_ARRAY_LEN(common); i++) {
        if (equals_nocase(name, common[i])) {
            return false;
        }
    }
    return equals_nocase(name, "User-Agent") || !gb_origin_head_asks(name);
}

uint64_t gb_origin_head_requester(struct gb_http_text lines)
{
    uint64_t hash = 0;
    struct gb_http_text name;
    struct gb_http_text value;
    while (gb_origin_head_next(&lines, &name, &value)) {
        if (may_identify(name)) {
            hash = gb_hash_bytes((struct goblin_slice){name.at, name.len}, hash);
            hash = gb_hash_bytes((struct goblin_slice){value.at, value.len}, hash);
        }
    }
    return hash | 1;
}

bool gb_origin_head_varies_by(struct gb_http_text lines, struct gb_http_text name)
{
    struct gb_http_text field;
    struct gb_http_text value;
    struct gb_http_text element;
    while (gb_origin_head_next(&lines, &field, &value)) {
        while (equals_nocase(field, "Vary") && gb_http_text_next(&value, &element)) {
            if (gb_http_text_same_name(element, name)) {
                return true;
            }
        }
    }
    return false;
}

bool gb_origin_head_names(struct gb_http_text via, struct gb_http_text name)
{
    struct gb_http_text element;
    /* Each element is "PROTOCOL RECEIVED-BY [COMMENT]" (RFC 9110, 7.6.3). */
    while (gb_http_text_next(&via, &element)) {
        const char *blank = memchr(element.at, ' ', element.len);
        if (blank == NULL) {
            continue;
        }
        size_t protocol_len = (size_t)(blank - element.at);
        struct gb_http_text received_by =
            gb_http_text_trim((struct gb_http_text){blank, element.len - protocol_len});
        const char *end =
            received_by.len == 0 ? NULL : memchr(received_by.at, ' ', received_by.len);
        received_by.len = end == NULL ? received_by.len : (size_t)(end - received_by.at);
        if (gb_http_text_same_name(received_by, name)) {
            return true;
        }
    }
    return false;
}

int64_t gb_origin_head_variant(struct gb_http_text vary, struct gb_http_text lines, char *out,
                               size_t size)
{
    return gb_cache_control_vary_key(vary, find_line, &lines, out, size);
}
