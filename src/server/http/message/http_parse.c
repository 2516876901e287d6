/* Parses request heads and chunked bodies with llhttp. See http_parse.h. */
#include "server/http/message/http_parse.h"

#include <ctype.h>
#include <errno.h>
#include <stdlib.h>

#include <llhttp.h>

#include "base/assert.h"
#include "base/bits.h"

#define METHOD_CHECK_BYTES 32u /* bytes that gb_http_parse_is_plausible examines */

static bool is_digit(char c)
{
    return c >= '0' && c <= '9';
}

/* Returns the position of the first `c` in `text`, or text.len if there is none. */
static size_t index_of(struct gb_http_text text, char c)
{
    const char *found = memchr(text.at, c, text.len);
    return found != NULL ? (size_t)(found - text.at) : text.len;
}

static struct gb_http_text skip_bytes(struct gb_http_text text, size_t count)
{
    return (struct gb_http_text){text.at + count, text.len - count};
}

/* Initializes a parser and feeds it `preamble`, a fixed start of a request. The parser is then in
 * the state in which it expects the client's header lines or chunks. */
static void prime_parser(llhttp_t *parser, const llhttp_settings_t *settings,
                         struct gb_http_text preamble)
{
    llhttp_init(parser, HTTP_REQUEST, settings);
    llhttp_errno_t rc = llhttp_execute(parser, preamble.at, preamble.len);
    GB_ASSERT(rc == HPE_OK);
}

/* ---- the head ------------------------------------------------------------------------------ */

size_t gb_http_parse_head_len(struct gb_http_text text, size_t searched)
{
    /* The head ends with an empty line: an LF, an optional CR, and another LF. */
    for (size_t at = searched; (at += index_of(skip_bytes(text, at), '\n')) < text.len; at++) {
        size_t end = at > 0 && text.at[at - 1] == '\r' ? at - 1 : at;
        if (end > 0 && text.at[end - 1] == '\n') {
            return at + 1;
        }
    }
    return 0;
}

bool gb_http_parse_is_plausible(struct gb_http_text text)
{
    text.len = gb_min(text.len, METHOD_CHECK_BYTES);
    return gb_http_text_is_token((struct gb_http_text){text.at, index_of(text, ' ')});
}

/* Removes the first line from *rest, and returns it without its LF or CRLF. */
static struct gb_http_text next_line(struct gb_http_text *rest)
{
    struct gb_http_text line = {rest->at, index_of(*rest, '\n')};
    *rest = skip_bytes(*rest, line.len + 1);
    if (line.len > 0 && line.at[line.len - 1] == '\r') {
        line.len--;
    }
    return line;
}

/* Parses "METHOD target HTTP/d.d" into `head`, and terminates the method in `line` with a NUL.
 * Returns 0, 400 for a malformed line, or 505 if the major version is not 1. */
static int split_request_line(struct gb_http_head *head, char *line, size_t len)
{
    const struct gb_http_text protocol = GB_HTTP_TEXT(" HTTP/");
    const size_t version_len = protocol.len + 3;
    size_t method_len = index_of((struct gb_http_text){line, len}, ' ');
    if (len < method_len + 2 + version_len || memchr(line, '\0', len) != NULL ||
        memchr(line, '\r', len) != NULL ||
        !gb_http_text_is_token((struct gb_http_text){line, method_len})) {
        return 400;
    }
    const char *number = line + len - 3;
    if (memcmp(number - protocol.len, protocol.at, protocol.len) != 0 || !is_digit(number[0]) ||
        number[1] != '.' || !is_digit(number[2])) {
        return 400;
    }
    line[method_len] = '\0';
    head->method = line;
    head->target = gb_http_text_trim(
        (struct gb_http_text){line + method_len + 1, len - method_len - 1 - version_len});
    head->is_1_0 = number[2] == '0';
    return number[0] == '1' ? 0 : 505;
}

/* Copies header lines to `out` in a form that all versions of llhttp parse identically: without
 * trailing blanks, and ending in CRLF. Returns the length, or 0 if a line is folded or contains a
 * bare CR. */
static size_t copy_lines(char *out, struct gb_http_text rest)
{
    size_t len = 0;
    while (rest.len > 0) {
        const struct gb_http_text line = next_line(&rest);
        const struct gb_http_text trimmed = gb_http_text_trim(line);
        if (trimmed.at != line.at || index_of(line, '\r') < line.len) {
            return 0;
        }
        memcpy(out + len, trimmed.at, trimmed.len);
        len += trimmed.len;
        out[len++] = '\r';
        out[len++] = '\n';
    }
    return len;
}

/* The context of llhttp's header callbacks. `capacity` is the length of head->headers. */
struct header_sink {
    struct gb_http_head *head;
    size_t capacity;
};

static int on_header_name(llhttp_t *parser, const char *at, size_t len)
{
    const struct header_sink *sink = parser->data;
    const struct gb_http_text name = {at, len};
    if (sink->head->count == sink->capacity || !gb_http_text_is_token(name)) {
        return -1;
    }
    sink->head->headers[sink->head->count++] = (struct gb_http_header){name, {at + len, 0}};
    return 0;
}

static int on_header_value(llhttp_t *parser, const char *at, size_t len)
{
    struct gb_http_head *head = ((const struct header_sink *)parser->data)->head;
    GB_ASSERT(head->count > 0);
    head->headers[head->count - 1].value = (struct gb_http_text){at, len};
    return 0;
}

/* Stops llhttp at the end of the headers. */
static int pause_parser(llhttp_t *parser)
{
    (void)parser;
    return HPE_PAUSED;
}

/* Returns whether the last header that llhttp began, a rejected Content-Length, is a number too
 * large for 64 bits rather than malformed. */
static bool has_huge_length(const struct gb_http_head *head, struct gb_http_text lines)
{
    const struct gb_http_text name = head->headers[head->count - 1].name;
    struct gb_http_text rest = skip_bytes(lines, (size_t)(name.at - lines.at) + name.len + 1);
    uint64_t length = 0;
    return gb_http_text_number(gb_http_text_trim(next_line(&rest)), &length) == -ERANGE;
}

/* Fills head->headers from `lines`, which must hold exactly `count` headers. Returns 0, 400 or
 * 413. */
static int parse_lines(struct gb_http_head *head, struct gb_http_text lines, size_t count)
{
    static const llhttp_settings_t settings = {
        .on_header_field = on_header_name,
        .on_header_value = on_header_value,
        .on_headers_complete = pause_parser,
    };
    struct header_sink sink = {head, count};
    llhttp_t parser;
    prime_parser(&parser, &settings, GB_HTTP_TEXT("PUT / HTTP/1.1\r\n"));
    parser.data = &sink;
    llhttp_set_lenient_transfer_encoding(&parser, 1); /* the caller accepts only "chunked" */
    llhttp_errno_t rc = llhttp_execute(&parser, lines.at, lines.len);
    if (rc == HPE_INVALID_CONTENT_LENGTH && head->count > 0 && has_huge_length(head, lines)) {
        return 413;
    }
    return rc == HPE_PAUSED && head->count == count ? 0 : 400;
}

int gb_http_parse_head(struct gb_http_head **out, struct gb_http_text text)
{
    size_t lines = 0;
    for (struct gb_http_text rest = text; rest.len > 0; lines++) {
        (void)next_line(&rest);
    }
    GB_ASSERT(lines >= 2);
    /* All lines but the request line and the empty last line are headers. */
    size_t count = lines - 2;
    if (count > GB_HTTP_HEADERS_MAX) {
        return 431;
    }
    /* The text is copied after the header array. copy_lines may add a CR to each line. */
    size_t bytes = sizeof(**out) + count * sizeof(struct gb_http_header) + text.len + lines;
    struct gb_http_head *head = malloc(bytes);
    if (head == NULL) {
        return 503;
    }
    *head = (struct gb_http_head){.allocated_bytes = bytes};
    const struct gb_http_text first = next_line(&text);
    char *copy = memcpy(&head->headers[count], first.at, first.len);
    int status = split_request_line(head, copy, first.len);
    if (status == 0) {
        head->lines = (struct gb_http_text){copy + first.len, copy_lines(copy + first.len, text)};
        if (head->lines.len > 0) {
            status = parse_lines(head, head->lines, count);
        } else {
            status = 400;
        }
    }
    if (status != 0) {
        free(head);
        return status;
    }
    *out = head;
    return 0;
}

struct gb_http_text gb_http_parse_find(const struct gb_http_head *head, struct gb_http_text name)
{
    for (size_t i = 0; i < head->count; i++) {
        if (gb_http_text_same_name(head->headers[i].name, name)) {
            return head->headers[i].value;
        }
    }
    return (struct gb_http_text){NULL, 0};
}

/* ---- chunks -------------------------------------------------------------------------------- */

/* The part of the framing that is being parsed: a chunk's size, the blanks after the size, an
 * extension (from ";" to the end of the line), or the trailers after the last chunk. */
enum chunk_part { PART_SIZE, PART_BLANKS, PART_EXTENSION, PART_TRAILERS };

struct gb_http_chunks {
    llhttp_t parser;
    uint64_t left;        /* data bytes left in the current chunk */
    size_t framing_bytes; /* framing bytes since the last data */
    enum chunk_part part;
    char previous; /* the last byte of framing */
    bool ended;
};

/* Records the chunk's size when llhttp has parsed a complete size line. */
static int on_chunk_header(llhttp_t *parser)
{
    struct gb_http_chunks *chunks = parser->data;
    chunks->left = parser->content_length;
    chunks->part = chunks->left > 0 ? PART_SIZE : PART_TRAILERS;
    return 0;
}

static int on_body_end(llhttp_t *parser)
{
    ((struct gb_http_chunks *)parser->data)->ended = true;
    return 0;
}

struct gb_http_chunks *gb_http_parse_chunks_create(void)
{
    static const llhttp_settings_t settings = {.on_chunk_header = on_chunk_header,
                                               .on_message_complete = on_body_end};
    struct gb_http_chunks *chunks = calloc(1, sizeof(*chunks));
    if (chunks != NULL) {
        prime_parser(&chunks->parser, &settings,
                     GB_HTTP_TEXT("PUT / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n"));
        chunks->parser.data = chunks;
    }
    return chunks;
}

/* Passes one byte of framing to llhttp, and returns false if the byte is invalid. Chunk extensions
 * and the blanks before them are skipped instead, because llhttp refuses the blanks that RFC 9112,
 * 7.1.1 allows there. */
static bool parse_framing_byte(struct gb_http_chunks *chunks, char c)
{
    bool blank = c == ' ' || c == '\t';
    if (c != '\r' && c != '\n') {
        if (chunks->part == PART_EXTENSION) {
            return blank || !iscntrl((unsigned char)c);
        }
        if (chunks->part == PART_BLANKS ||
            (chunks->part == PART_SIZE && isxdigit((unsigned char)chunks->previous) &&
             (blank || c == ';'))) {
            chunks->part = blank ? PART_BLANKS : PART_EXTENSION;
            return blank || c == ';';
        }
    }
    return llhttp_execute(&chunks->parser, &c, 1) == HPE_OK;
}

/* Works one byte at a time, in order to stop exactly at the data. Accepts CR and LF only as a pair,
 * which llhttp 8 does not check everywhere. */
ssize_t gb_http_parse_chunks_skip(struct gb_http_chunks *chunks, struct gb_http_text text)
{
    size_t at = 0;
    for (; at < text.len && chunks->left == 0 && !chunks->ended; at++) {
        if ((chunks->previous == '\r') != (text.at[at] == '\n')) {
            return -EINVAL;
        }
        chunks->framing_bytes++;
        if (chunks->framing_bytes > GB_HTTP_HEAD_MAX || !parse_framing_byte(chunks, text.at[at])) {
            return -EINVAL;
        }
        chunks->previous = text.at[at];
    }
    return (ssize_t)at;
}

uint64_t gb_http_parse_chunks_left(const struct gb_http_chunks *chunks)
{
    return chunks->left;
}

void gb_http_parse_chunks_consume(struct gb_http_chunks *chunks, struct gb_http_text data)
{
    GB_ASSERT(data.len <= chunks->left);
    if (data.len > 0) {
        llhttp_errno_t rc = llhttp_execute(&chunks->parser, data.at, data.len);
        GB_ASSERT(rc == HPE_OK);
        chunks->left -= data.len;
        chunks->framing_bytes = 0;
    }
}

bool gb_http_parse_chunks_ended(const struct gb_http_chunks *chunks)
{
    return chunks->ended;
}
