/* Scans the requests of the Redis protocol: see resp.h. */
#include "proto/redis/resp.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "proto/redis/resp_number.h"

#define RESTRICTED_COUNT 10
#define RESTRICTED_BYTES 16384
#define USUAL_DIGITS_MAX 9u

static_assert(1 + USUAL_DIGITS_MAX + 2 <= GB_RESP_HEADER_MAX, "a usual header is a valid one");

static enum gb_resp_status refuse(struct gb_resp_scan *scan, const char *text)
{
    (void)snprintf(scan->error, sizeof(scan->error), "%s", text);
    return GB_RESP_BAD;
}

/* ---- inline commands ------------------------------------------------------------------------ */

/* Decodes one character within `quote`, or outside quotes if that is 0. Returns the bytes used. */
static size_t decode_character(const unsigned char *at, size_t left, unsigned char quote,
                               unsigned char *out)
{
    static const char letters[] = "nrtba";
    *out = at[0];
    if (at[0] != '\\' || left < 2 || quote == 0 || (quote == '\'' && at[1] != '\'')) {
        return 1;
    }
    if (left >= 4 && at[1] == 'x' && isxdigit(at[2]) && isxdigit(at[3])) {
        const char digits[] = {(char)at[2], (char)at[3], '\0'};
        *out = (unsigned char)strtoul(digits, NULL, 16);
        return 4;
    }
    const char *letter = memchr(letters, at[1], sizeof(letters) - 1);
    *out = letter != NULL ? (unsigned char)"\n\r\t\b\a"[letter - letters] : at[1];
    return 2;
}

enum gb_resp_status gb_resp_next_word(struct goblin_slice *line, unsigned char *to, size_t *len)
{
    const unsigned char *at = line->data;
    const unsigned char *end = at + line->len;
    while (at < end && isspace(*at)) {
        at++;
    }
    if (at == end) {
        return GB_RESP_DONE;
    }
    unsigned char quote = 0;
    for (*len = 0; at < end && (quote != 0 || !isspace(*at));) {
        if (quote != 0 ? *at == quote : *at == '"' || *at == '\'') {
            quote = quote != 0 ? 0 : *at;
            at++;
            continue;
        }
        unsigned char character = 0;
        at += decode_character(at, (size_t)(end - at), quote, &character);
        if (to != NULL) {
            to[*len] = character;
        }
        ++*len;
    }
    *line = (struct goblin_slice){at, (size_t)(end - at)};
    return quote != 0 ? GB_RESP_BAD : GB_RESP_MORE;
}

static enum gb_resp_status scan_inline(struct gb_resp_scanner *scanner, struct goblin_slice input,
                                       struct gb_resp_scan *scan)
{
    const char *end = memchr(input.data, '\n', gb_min(input.len, GB_RESP_INLINE_MAX));
    if (end == NULL) {
        if (input.len < GB_RESP_INLINE_MAX) {
            return GB_RESP_MORE;
        }
        return refuse(scan, "too big inline request");
    }
    struct goblin_slice line = {input.data, (size_t)(end - (const char *)input.data)};
    scan->used = line.len + 1;
    size_t len = 0;
    enum gb_resp_status status;
    while ((status = gb_resp_next_word(&line, NULL, &len)) == GB_RESP_MORE) {
        scanner->count++;
    }
    if (status == GB_RESP_BAD) {
        return refuse(scan, "unbalanced quotes in request");
    }
    return status;
}

/* ---- arrays --------------------------------------------------------------------------------- */

/* Reads the usual header in one pass: a complete one, whose number is positive and short. Returns
 * its length, or 0 for any other input. */
static inline size_t read_usual_header(struct goblin_slice input, int64_t *number)
{
    const unsigned char *text = input.data;
    if (input.len < 4 || text[1] == '0') {
        return 0;
    }
    const size_t end_max = gb_min(input.len - 2, 1 + USUAL_DIGITS_MAX);
    int64_t value = 0;
    size_t end = 1;
    for (; end < end_max && text[end] >= '0' && text[end] <= '9'; end++) {
        value = value * 10 + (text[end] - '0');
    }
    if (value == 0 || text[end] != '\r' || text[end + 1] != '\n') {
        return 0;
    }
    *number = value;
    return end + 2;
}

enum gb_resp_status gb_resp_read_header(struct goblin_slice input, int64_t *number, size_t *len)
{
    *len = read_usual_header(input, number);
    if (*len > 0) {
        return GB_RESP_DONE;
    }
    const char *text = input.data;
    size_t available = gb_min(input.len, GB_RESP_HEADER_MAX);
    size_t end = 1;
    while (end < available && text[end] != '\r') {
        end++;
    }
    *len = end + 2;
    if (*len > available) {
        return available < GB_RESP_HEADER_MAX ? GB_RESP_MORE : GB_RESP_BAD;
    }
    bool valid = text[end + 1] == '\n' &&
                 gb_resp_parse_integer((struct goblin_slice){text + 1, end - 1}, number);
    return valid ? GB_RESP_DONE : GB_RESP_BAD;
}

static enum gb_resp_status refuse_header(struct gb_resp_scan *scan, const char *header, size_t len,
                                         const char *text)
{
    bool lacks_newline = len <= GB_RESP_HEADER_MAX && header[len - 1] != '\n';
    return refuse(scan, lacks_newline ? "invalid CRLF in request" : text);
}

static enum gb_resp_status scan_count(struct gb_resp_scanner *scanner, struct goblin_slice input,
                                      struct gb_resp_scan *scan)
{
    int64_t count = 0;
    size_t len = 0;
    enum gb_resp_status status = gb_resp_read_header(input, &count, &len);
    if (status == GB_RESP_BAD || count > INT32_MAX) {
        return refuse_header(scan, input.data, len, "invalid multibulk length");
    }
    if (scan->is_restricted && count > RESTRICTED_COUNT) {
        return refuse(scan, "unauthenticated multibulk length");
    }
    scanner->count = count > 0 ? (uint32_t)count : 0;
    scan->used = status == GB_RESP_DONE ? len : 0;
    return status;
}

static enum gb_resp_status scan_length(struct gb_resp_scanner *scanner, struct goblin_slice rest,
                                       struct gb_resp_scan *scan)
{
    const char *text = rest.data;
    if (rest.len > 0 && text[0] != '$') {
        (void)snprintf(scan->error, sizeof(scan->error), "expected '$', got '%c'",
                       isprint((unsigned char)text[0]) ? text[0] : ' ');
        return GB_RESP_BAD;
    }
    int64_t bytes = 0;
    size_t len = 0;
    enum gb_resp_status status = gb_resp_read_header(rest, &bytes, &len);
    if (status == GB_RESP_BAD || bytes < 0 || (uint64_t)bytes > scan->bulk_max) {
        return refuse_header(scan, text, len, "invalid bulk length");
    }
    if (scan->is_restricted && bytes > RESTRICTED_BYTES) {
        return refuse(scan, "unauthenticated bulk length");
    }
    if (status == GB_RESP_DONE) {
        if (scanner->begun < GB_RESP_WORDS) {
            scan->words[scanner->begun] = (struct goblin_slice){text + len, (size_t)bytes};
        }
        scanner->begun++;
        scanner->bulk_left = (uint64_t)bytes + 2;
        scanner->longest = gb_max(scanner->longest, (uint64_t)bytes);
        scan->used += len;
    }
    return status;
}

/* The CRLF after the bytes is used only whole. */
static enum gb_resp_status scan_bulk(struct gb_resp_scanner *scanner, struct goblin_slice rest,
                                     struct gb_resp_scan *scan)
{
    bool is_complete = rest.len >= scanner->bulk_left;
    size_t len = is_complete ? scanner->bulk_left : gb_min(rest.len, scanner->bulk_left - 2);
    scanner->bulk_left -= len;
    scan->used += len;
    if (is_complete && memcmp((const char *)rest.data + len - 2, "\r\n", 2) != 0) {
        return refuse(scan, "invalid CRLF in request");
    }
    return is_complete ? GB_RESP_DONE : GB_RESP_MORE;
}

enum gb_resp_status gb_resp_scan(struct gb_resp_scanner *scanner, struct goblin_slice input,
                                 struct gb_resp_scan *scan)
{
    const char *text = input.data;
    scan->used = 0;
    if (scanner->count == 0 && input.len > 0 && text[0] != '*') {
        return scan_inline(scanner, input, scan);
    }
    enum gb_resp_status status = GB_RESP_DONE;
    if (scanner->count == 0) {
        status = scan_count(scanner, input, scan);
    }
    while (status == GB_RESP_DONE && (scanner->begun < scanner->count || scanner->bulk_left > 0)) {
        const struct goblin_slice rest = {text + scan->used, input.len - scan->used};
        if (scanner->bulk_left > 0) {
            status = scan_bulk(scanner, rest, scan);
        } else {
            status = scan_length(scanner, rest, scan);
        }
    }
    return status;
}
