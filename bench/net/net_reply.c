/* Parses server replies with one state machine for all protocols: see net_reply.h. */
#include "bench/net/net_reply.h"

#include "base/bits.h"

#include <ctype.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

enum {
    AT_LINE,       /* memcached, Redis: a reply line */
    AT_VALUE_END,  /* memcached, Redis: the CRLF after a value */
    AT_PACKET,     /* binary: a header and extras */
    AT_STATUS,     /* HTTP: the status line */
    AT_HEADER,     /* HTTP: a header line */
    AT_BODY,       /* all protocols: `left` bytes of a body */
    AT_CHUNK,      /* HTTP: the line with a chunk's size */
    AT_CHUNK_BODY, /* HTTP: `left` bytes of a chunk */
    AT_CHUNK_END,  /* HTTP: the CRLF after a chunk */
    AT_TRAILER,    /* HTTP: the lines after the last chunk */
    AT_END,        /* HTTP, binary: the reply is complete, and its event is due */
};

void gb_net_reply_init(struct gb_net_reply *reply, enum gb_net_protocol protocol)
{
    reply->protocol = protocol;
    if (protocol == GB_NET_HTTP) {
        reply->state = AT_STATUS;
    } else if (protocol == GB_NET_BINARY) {
        reply->state = AT_PACKET;
    } else {
        reply->state = AT_LINE;
    }
    reply->left = 0;
    reply->code = 0;
    reply->is_chunked = false;
    reply->is_value = false;
    reply->closes = false;
    reply->line_len = 0;
}

/* ---- lines --------------------------------------------------------------------------------- */

struct net_reply_line {
    const char *text; /* without the line end; not NUL-terminated */
    size_t len;
};

/* Consumes input up to the next line end and sets *used. Returns true if `line` is now complete. It
 * points into `data`, or into reply->line if it arrived in pieces. Returns false if more input is
 * needed, or with *bad set if the line exceeds GB_NET_LINE_MAX. */
static bool collect_line(struct gb_net_reply *reply, const unsigned char *data, size_t len,
                         size_t *used, struct net_reply_line *line, bool *bad)
{
    const unsigned char *end = len > 0 ? memchr(data, '\n', len) : NULL;
    size_t piece = end ? (size_t)(end - data) + 1 : len;
    *used = piece;
    if (piece > sizeof(reply->line) - reply->line_len) {
        *bad = true;
        return false;
    }
    if (end && reply->line_len == 0) {
        line->text = (const char *)data;
        line->len = piece;
    } else {
        if (piece > 0) {
            memcpy(reply->line + reply->line_len, data, piece);
        }
        reply->line_len += piece;
        if (!end) {
            return false;
        }
        line->text = reply->line;
        line->len = reply->line_len;
        reply->line_len = 0;
    }
    line->len--;
    if (line->len > 0 && line->text[line->len - 1] == '\r') {
        line->len--;
    }
    return true;
}

static bool begins_with(const struct net_reply_line *line, const char *word)
{
    size_t len = strlen(word);
    return line->len >= len && memcmp(line->text, word, len) == 0;
}

/* Parses a number in `base` that ends at a space, a semicolon or the end of the text. Returns false
 * if there is none or it overflows. */
static bool parse_number(const char *text, size_t len, unsigned base, uint64_t *out)
{
    uint64_t number = 0;
    size_t digits = 0;
    for (; digits < len && isxdigit((unsigned char)text[digits]); digits++) {
        char c = text[digits];
        unsigned digit = c <= '9' ? (unsigned)(c - '0') : (unsigned)((c | 0x20) - 'a') + 10;
        if (digit >= base || number > (UINT64_MAX - digit) / base) {
            return false;
        }
        number = number * base + digit;
    }
    *out = number;
    return digits > 0 && (digits == len || text[digits] == ' ' || text[digits] == ';');
}

/* ---- memcached ----------------------------------------------------------------------------- */

/* Parses "VALUE <key> <flags> <bytes>[ <cas>]". */
static void parse_value_line(struct gb_net_reply *reply, const struct net_reply_line *line,
                             struct gb_net_event *event)
{
    enum { WORD = 6 };
    const char *end = line->text + line->len;
    const char *key = line->text + WORD;
    const char *key_end = memchr(key, ' ', (size_t)(end - key));
    const char *flags = key_end ? key_end + 1 : end;
    const char *flags_end = memchr(flags, ' ', (size_t)(end - flags));
    uint64_t bytes = 0;
    if (!flags_end || key_end == key ||
        !parse_number(flags_end + 1, (size_t)(end - flags_end - 1), 10, &bytes)) {
        event->kind = GB_NET_BAD;
        return;
    }
    event->kind = GB_NET_VALUE;
    event->key = key;
    event->key_len = (size_t)(key_end - key);
    event->bytes = bytes;
    reply->left = bytes;
    reply->state = bytes > 0 ? AT_BODY : AT_VALUE_END;
}

static void parse_memcache_line(struct gb_net_reply *reply, const struct net_reply_line *line,
                                struct gb_net_event *event)
{
    if (begins_with(line, "VALUE ")) {
        parse_value_line(reply, line, event);
        return;
    }
    event->kind = GB_NET_REPLY;
    if (begins_with(line, "END") || begins_with(line, "STORED")) {
        event->status = GB_NET_DONE;
    } else if (begins_with(line, "NOT_STORED") || begins_with(line, "SERVER_ERROR")) {
        event->status = GB_NET_REFUSED;
    } else if (begins_with(line, "CLIENT_ERROR") || begins_with(line, "ERROR")) {
        event->status = GB_NET_ERROR;
    } else {
        event->kind = GB_NET_BAD;
    }
}

/* ---- memcached, binary --------------------------------------------------------------------- */

enum { PACKET_HEADER = 24, PACKET_MAGIC = 0x81, OPCODE_GET = 0 };

static uint32_t big_endian(const char *bytes, size_t len)
{
    uint32_t number = 0;
    for (size_t i = 0; i < len; i++) {
        number = number << 8 | (unsigned char)bytes[i];
    }
    return number;
}

/* Returns the HTTP status that corresponds to a status of the binary protocol. */
static int to_http_code(uint32_t status)
{
    enum { NOT_FOUND = 1, TOO_LARGE = 3, NOT_STORED = 5, NO_MEMORY = 0x82 };
    if (status == 0) {
        return 200;
    }
    if (status == NOT_FOUND) {
        return 404;
    }
    bool refused = status == TOO_LARGE || status == NOT_STORED || status >= NO_MEMORY;
    return refused ? 500 : 400;
}

/*
 * Collects the header and extras of a binary reply in reply->line, and parses them once they are
 * complete. Returns the bytes consumed. The header's fields are big-endian:
 *
 *     offset  0      1       2           4              6       8
 *     field   magic  opcode  key length  extras length  status  body length
 */
static size_t parse_binary_header(struct gb_net_reply *reply, const unsigned char *data, size_t len,
                                  struct gb_net_event *event)
{
    const char *head = reply->line;
    /* The length of the extras is known only once the header is complete. */
    size_t whole = PACKET_HEADER;
    whole += reply->line_len >= PACKET_HEADER ? big_endian(head + 4, 1) : 0;
    size_t piece = (size_t)gb_min(len, whole - reply->line_len);
    memcpy(reply->line + reply->line_len, data, piece);
    reply->line_len += piece;
    if (reply->line_len < PACKET_HEADER ||
        reply->line_len < PACKET_HEADER + big_endian(head + 4, 1)) {
        return piece;
    }
    size_t extras = reply->line_len - PACKET_HEADER;
    reply->line_len = 0;
    /* Replies to get and set have no key, and the body length includes the extras. */
    if (big_endian(head, 1) != PACKET_MAGIC || big_endian(head + 2, 2) != 0 ||
        big_endian(head + 8, 4) < extras) {
        event->kind = GB_NET_BAD;
        return piece;
    }
    reply->code = to_http_code(big_endian(head + 6, 2));
    reply->left = big_endian(head + 8, 4) - extras;
    reply->is_value = reply->code == 200 && head[1] == OPCODE_GET;
    reply->state = reply->left > 0 ? AT_BODY : AT_END;
    if (reply->is_value) {
        *event = (struct gb_net_event){.kind = GB_NET_VALUE, .bytes = reply->left};
    }
    return piece;
}

/* ---- HTTP ---------------------------------------------------------------------------------- */

static bool has_body(const struct gb_net_reply *reply)
{
    return reply->code >= 200 && reply->code != 204 && reply->code != 304;
}

static void parse_status_line(struct gb_net_reply *reply, const struct net_reply_line *line,
                              struct gb_net_event *event)
{
    enum { CODE_AT = 9, CODE_LEN = 3 };
    uint64_t code = 0;
    bool is_valid = begins_with(line, "HTTP/1.") && line->len >= CODE_AT + CODE_LEN &&
                    parse_number(line->text + CODE_AT, line->len - CODE_AT, 10, &code) &&
                    code >= 100 && code <= 599;
    event->kind = is_valid ? GB_NET_MORE : GB_NET_BAD;
    reply->code = (int)code;
    reply->is_chunked = false;
    /* HTTP/1.0 closes the connection by default. */
    reply->closes = is_valid && line->text[7] == '0';
    reply->left = GB_NET_BYTES_UNKNOWN;
    reply->state = AT_HEADER;
}

/* Returns true if the line is the header field `name`, and sets `value` to its value. */
static bool match_header(const struct net_reply_line *line, const char *name,
                         struct net_reply_line *value)
{
    size_t len = strlen(name);
    if (line->len <= len || line->text[len] != ':' || strncasecmp(line->text, name, len) != 0) {
        return false;
    }
    value->text = line->text + len + 1;
    value->len = line->len - len - 1;
    while (value->len > 0 && *value->text == ' ') {
        value->text++;
        value->len--;
    }
    return true;
}

/* Handles the empty line after the headers: determines how the body is framed, and emits
 * GB_NET_VALUE for a 200 or 206. */
static void end_headers(struct gb_net_reply *reply, struct gb_net_event *event)
{
    if (reply->code < 200) { /* an interim response, such as 100 Continue; the final one follows */
        reply->state = AT_STATUS;
        return;
    }
    bool body = has_body(reply);
    if (!body) {
        reply->left = 0;
    } else if (!reply->is_chunked && reply->left == GB_NET_BYTES_UNKNOWN) {
        event->kind = GB_NET_BAD; /* a body that ends with the connection rules out keep-alive */
        return;
    }
    reply->is_value = reply->code == 200 || reply->code == 206;
    if (reply->is_value) {
        event->kind = GB_NET_VALUE;
        event->key = NULL;
        event->key_len = 0;
        event->bytes = reply->is_chunked ? GB_NET_BYTES_UNKNOWN : reply->left;
    }
    if (body && reply->is_chunked) {
        reply->state = AT_CHUNK;
    } else {
        reply->state = reply->left > 0 ? AT_BODY : AT_END;
    }
}

static void parse_header_line(struct gb_net_reply *reply, const struct net_reply_line *line,
                              struct gb_net_event *event)
{
    struct net_reply_line value;
    event->kind = GB_NET_MORE;
    if (line->len == 0) {
        end_headers(reply, event);
    } else if (match_header(line, "Content-Length", &value)) {
        if (!parse_number(value.text, value.len, 10, &reply->left)) {
            event->kind = GB_NET_BAD;
        }
    } else if (match_header(line, "Transfer-Encoding", &value)) {
        reply->is_chunked = value.len >= 7 && strncasecmp(value.text, "chunked", 7) == 0;
    } else if (match_header(line, "Connection", &value)) {
        reply->closes = value.len >= 5 && strncasecmp(value.text, "close", 5) == 0;
    }
}

static void parse_chunk_size(struct gb_net_reply *reply, const struct net_reply_line *line,
                             struct gb_net_event *event)
{
    event->kind = parse_number(line->text, line->len, 16, &reply->left) ? GB_NET_MORE : GB_NET_BAD;
    reply->state = reply->left > 0 ? AT_CHUNK_BODY : AT_TRAILER;
}

static enum gb_net_status status_of(int code)
{
    if (code < 400) {
        return GB_NET_DONE;
    }
    if (code == 404) {
        return GB_NET_MISSING;
    }
    return code >= 500 || code == 413 ? GB_NET_REFUSED : GB_NET_ERROR;
}

static void end_reply(struct gb_net_reply *reply, struct gb_net_event *event)
{
    event->kind = GB_NET_REPLY;
    event->status = status_of(reply->code);
    event->closes = reply->closes;
    reply->state = AT_STATUS;
}

/* ---- all protocols -------------------------------------------------------------------------- */

/* Consumes the available bytes of a body or chunk, and returns their number. Emits GB_NET_BODY for
 * a value; other bodies are skipped. */
static size_t consume_body(struct gb_net_reply *reply, const unsigned char *data, size_t len,
                           struct gb_net_event *event)
{
    size_t piece = (size_t)gb_min(len, reply->left);
    reply->left -= piece;
    bool ends_in_crlf = reply->protocol == GB_NET_MEMCACHE || reply->protocol == GB_NET_REDIS;
    if (piece > 0 && (ends_in_crlf || reply->is_value)) {
        event->kind = GB_NET_BODY;
        event->data = data;
        event->len = piece;
    }
    if (reply->left == 0 && ends_in_crlf) {
        reply->state = AT_VALUE_END;
    } else if (reply->left == 0) {
        reply->state = reply->state == AT_CHUNK_BODY ? AT_CHUNK_END : AT_END;
    }
    return piece;
}

static void parse_redis_line(struct gb_net_reply *reply, const struct net_reply_line *line,
                             struct gb_net_event *event)
{
    *event = (struct gb_net_event){.kind = GB_NET_REPLY, .status = GB_NET_DONE};
    if (reply->state == AT_VALUE_END) {
        event->kind = line->len == 0 ? GB_NET_REPLY : GB_NET_BAD;
        reply->state = AT_LINE;
    } else if (begins_with(line, "$") &&
               parse_number(line->text + 1, line->len - 1, 10, &reply->left)) {
        event->kind = GB_NET_VALUE;
        event->bytes = reply->left;
        reply->state = reply->left > 0 ? AT_BODY : AT_VALUE_END;
    } else if (begins_with(line, "$-1")) {
        event->status = GB_NET_MISSING;
    } else if (begins_with(line, "-")) {
        event->status = begins_with(line, "-ERR") ? GB_NET_ERROR : GB_NET_REFUSED;
    } else if (!begins_with(line, "+OK")) {
        event->kind = GB_NET_BAD;
    }
}

/* Parses a complete line according to the current state. */
static void parse_line(struct gb_net_reply *reply, const struct net_reply_line *line,
                       struct gb_net_event *event)
{
    switch (reply->state) {
    case AT_LINE:
        parse_memcache_line(reply, line, event);
        return;
    case AT_STATUS:
        parse_status_line(reply, line, event);
        return;
    case AT_HEADER:
        parse_header_line(reply, line, event);
        return;
    case AT_CHUNK:
        parse_chunk_size(reply, line, event);
        return;
    case AT_TRAILER:
        reply->state = line->len == 0 ? AT_END : AT_TRAILER;
        return;
    default: /* AT_VALUE_END, AT_CHUNK_END: only an empty line is valid */
        event->kind = line->len == 0 ? GB_NET_MORE : GB_NET_BAD;
        reply->state = reply->state == AT_VALUE_END ? AT_LINE : AT_CHUNK;
    }
}

size_t gb_net_reply_next(struct gb_net_reply *reply, const unsigned char *data, size_t len,
                         struct gb_net_event *event)
{
    size_t total = 0;
    event->kind = GB_NET_MORE;
    event->closes = false;
    while (event->kind == GB_NET_MORE) {
        /* This state consumes no input, so handle it before checking for the end of the input. */
        if (reply->state == AT_END) {
            end_reply(reply, event);
            reply->state = reply->protocol == GB_NET_BINARY ? AT_PACKET : reply->state;
            break;
        }
        if (total == len) {
            break;
        }
        if (reply->state == AT_BODY || reply->state == AT_CHUNK_BODY) {
            total += consume_body(reply, data + total, len - total, event);
            continue;
        }
        if (reply->state == AT_PACKET) {
            total += parse_binary_header(reply, data + total, len - total, event);
            continue;
        }
        struct net_reply_line line;
        bool bad = false;
        size_t used = 0;
        bool whole = collect_line(reply, data + total, len - total, &used, &line, &bad);
        total += used;
        if (bad) {
            event->kind = GB_NET_BAD;
        } else if (whole && reply->protocol == GB_NET_REDIS) {
            parse_redis_line(reply, &line, event);
        } else if (whole) {
            parse_line(reply, &line, event);
        }
    }
    return total;
}
