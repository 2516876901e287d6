/*
 * The state machine of the memcached parser.
 *
 * Problem: input arrives in arbitrary pieces, and a value or a key line (get, gets, gat, gats) can
 * be longer than the caller's buffer.
 *
 * Method: an ordinary command is parsed only once its whole line has arrived (mc_line.c). A storage
 * command then switches to MODE_VALUE, which passes the value on in pieces. A key line switches to
 * MODE_KEYS, which yields one request per key. A key line of KEYS_LINE_MAX bytes or more does so
 * before its end has arrived.
 *
 * Invariants: an incomplete line or key is never consumed, so the parser needs no buffer. A line
 * counts as long by its length alone, even if all of it has arrived, so the events do not depend on
 * how the input was split.
 */
#include "proto/memcache/mc_parse.h"

#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "proto/memcache/mc_binary.h"
#include "proto/memcache/mc_line.h"

enum {
    MODE_LINE,    /* at the start of a command line or packet */
    MODE_KEYS,    /* inside a key line */
    MODE_VALUE,   /* inside a value or its terminator */
    MODE_SWALLOW, /* discarding a known number of bytes */
    MODE_SKIP,    /* discarding the rest of the line */
    MODE_CLOSED,
};

enum {
    /* A long line with more spaces before its verb is not treated as a key line. */
    LEADING_SPACES_MAX = 100,
    KEYS_LINE_MAX = 2048, /* from this length on, a key line is parsed before it is complete */
};

void gb_mc_parser_init(struct gb_mc_parser *parser, uint64_t value_max_bytes)
{
    *parser = (struct gb_mc_parser){.value_max = gb_max(value_max_bytes, GB_MC_VALUE_MAX)};
}

void gb_mc_parser_set_binary(struct gb_mc_parser *parser)
{
    parser->binary = true;
}

void gb_mc_parser_swallow(struct gb_mc_parser *parser)
{
    GB_ASSERT(parser->mode == MODE_VALUE);
    parser->remaining += gb_mc_parser_terminator_len(parser) - parser->terminator_seen;
    parser->mode = MODE_SWALLOW;
}

void gb_mc_parser_skip(struct gb_mc_parser *parser)
{
    if (parser->mode == MODE_VALUE) {
        gb_mc_parser_swallow(parser);
    } else if (parser->mode == MODE_KEYS) {
        parser->mode = MODE_SKIP;
    }
}

void gb_mc_parser_taken(struct gb_mc_parser *parser)
{
    GB_ASSERT(parser->mode == MODE_VALUE);
    parser->remaining = 0;
}

bool gb_mc_parser_finish_value(struct gb_mc_parser *parser, const char *end)
{
    GB_ASSERT(parser->mode == MODE_VALUE && parser->terminator_seen == 0);
    parser->mode = MODE_LINE;
    return parser->binary || (end[0] == '\r' && end[1] == '\n');
}

size_t gb_mc_parser_finish_keys(struct gb_mc_parser *parser, const char *data, size_t len)
{
    GB_ASSERT(parser->mode == MODE_KEYS);
    size_t end = len > 0 && data[0] == '\r' ? 1 : 0;
    if (end == len || data[end] != '\n') {
        return 0;
    }
    parser->mode = MODE_LINE;
    return end + 1;
}

bool gb_mc_parser_idle(const struct gb_mc_parser *parser)
{
    return parser->mode == MODE_LINE;
}

bool gb_mc_parser_in_command(const struct gb_mc_parser *parser)
{
    if (parser->mode == MODE_SWALLOW) {
        return parser->remaining > 0; /* the mode changes only with the next input */
    }
    return parser->mode != MODE_LINE && parser->mode != MODE_CLOSED;
}

bool gb_mc_parser_in_keys(const struct gb_mc_parser *parser)
{
    return parser->mode == MODE_KEYS;
}

static bool is_retrieval(enum gb_mc_verb verb)
{
    return verb == GB_MC_GET || verb == GB_MC_GETS || verb == GB_MC_GAT || verb == GB_MC_GATS;
}

/* Returns whether all keys of a complete line are within GB_MC_KEY_MAX. One key that is too long
 * refuses the whole line, before any key gets a response. */
static bool keys_fit(const struct gb_mc_line *line)
{
    struct gb_mc_text rest = {line->words[1].data,
                              line->len - (size_t)(line->words[1].data - line->base)};
    struct gb_mc_text key;
    do {
        key = gb_mc_next_word(&rest);
    } while (key.len > 0 && key.len <= GB_MC_KEY_MAX);
    return key.len == 0;
}

static void start_keys(struct gb_mc_parser *parser, const struct gb_mc_request *request)
{
    parser->mode = MODE_KEYS;
    parser->verb = request->verb;
    parser->exptime_s = request->exptime_s;
    parser->any_key = false;
}

/* Returns the offset at which the line's keys begin: after the verb, or after the expiry time of
 * gat and gats. */
static size_t keys_offset(const struct gb_mc_line *line, enum gb_mc_verb verb)
{
    const struct gb_mc_text *before = &line->words[0];
    if (verb == GB_MC_GAT || verb == GB_MC_GATS) {
        before = &line->words[1];
    }
    return (size_t)(before->data - line->base) + before->len;
}

/* Examines the first KEYS_LINE_MAX bytes of a long line. For a key line, enters MODE_KEYS and
 * returns the offset of the keys. Returns 0 for any other command. */
static size_t try_long_key_line(struct gb_mc_parser *parser, const char *data)
{
    struct gb_mc_line line = {.value_max = parser->value_max};
    struct gb_mc_event event = {.kind = GB_MC_MORE};
    gb_mc_line_split(&line, data, strnlen(data, KEYS_LINE_MAX));
    if (line.count < 2 || line.words[0].data - data > LEADING_SPACES_MAX) {
        return 0;
    }
    gb_mc_line_parse(&line, &event);
    bool is_key_line = event.kind == GB_MC_REQUEST && is_retrieval(event.request.verb);
    size_t offset = is_key_line ? keys_offset(&line, event.request.verb) : 0;
    if (!is_key_line || offset >= KEYS_LINE_MAX) {
        return 0;
    }
    start_keys(parser, &event.request);
    return offset;
}

/* Chooses the mode for the input that follows the event's line, or its packet's key. */
static void set_next_mode(struct gb_mc_parser *parser, const struct gb_mc_event *event)
{
    if (event->kind == GB_MC_CLOSE) {
        parser->mode = MODE_CLOSED;
    } else if (event->swallow > 0) {
        parser->remaining = event->swallow;
        parser->mode = MODE_SWALLOW;
    } else if (event->kind == GB_MC_REQUEST && gb_mc_has_value(event->request.verb)) {
        parser->remaining = event->request.size;
        parser->terminator_seen = 0;
        parser->terminator_ok = true;
        parser->mode = MODE_VALUE;
    }
}

/* Parses one command line and returns the bytes consumed. For a key line, consumes only the part
 * before the keys and enters MODE_KEYS; the caller then discards the event. */
static size_t parse_line(struct gb_mc_parser *parser, const char *data, size_t len,
                         struct gb_mc_event *event)
{
    size_t window = len < GB_MC_LINE_MAX ? len : GB_MC_LINE_MAX;
    const char *newline = window > 0 ? memchr(data, '\n', window) : NULL;
    size_t line_len = newline != NULL ? (size_t)(newline - data) : window;
    size_t keys_at = 0;
    if (line_len >= KEYS_LINE_MAX) {
        keys_at = try_long_key_line(parser, data);
    }
    if (keys_at > 0) {
        return keys_at;
    }
    /* Wait for the rest of the line, unless it already exceeds the limit. */
    if (newline == NULL) {
        parser->mode = window < GB_MC_LINE_MAX ? MODE_LINE : MODE_CLOSED;
        event->kind = window < GB_MC_LINE_MAX ? GB_MC_MORE : GB_MC_CLOSE;
        return 0;
    }
    size_t used = line_len + 1;
    if (line_len > 1 && data[line_len - 1] == '\r') {
        line_len--;
    }
    line_len = strnlen(data, line_len); /* a NUL also ends the line */
    struct gb_mc_line line = {.value_max = parser->value_max};
    gb_mc_line_split(&line, data, line_len);
    gb_mc_line_parse(&line, event);
    set_next_mode(parser, event);
    if (event->kind != GB_MC_REQUEST || !is_retrieval(event->request.verb)) {
        return used;
    }
    if (!keys_fit(&line)) {
        gb_mc_refuse(event, GB_MC_LITERAL(GB_MC_BAD_LINE));
        return used;
    }
    start_keys(parser, &event->request);
    return keys_offset(&line, event->request.verb);
}

/* Ends a key line at data[at], a newline or a NUL. After a NUL, the rest of the line is skipped. A
 * get or gets without any key is refused. */
static size_t end_keys(struct gb_mc_parser *parser, const char *data, size_t at,
                       struct gb_mc_event *event)
{
    parser->mode = data[at] == '\n' ? MODE_LINE : MODE_SKIP;
    event->kind = GB_MC_KEYS_END;
    if (!parser->any_key && (parser->verb == GB_MC_GET || parser->verb == GB_MC_GETS)) {
        gb_mc_refuse(event, GB_MC_LITERAL("ERROR"));
    }
    return at + 1;
}

/* Parses the next key of a key line, or the line's end, and returns the bytes consumed. The
 * delimiter after a key is left for the next call. */
static size_t parse_key(struct gb_mc_parser *parser, const char *data, size_t len,
                        struct gb_mc_event *event)
{
    size_t start = 0;
    while (start < len && data[start] == ' ') {
        start++;
    }
    /* Find the delimiter. The scan allows for the longest key, a \r, and one more byte, which
     * proves that the key is too long. */
    size_t end = start;
    while (end < len && end - start < GB_MC_KEY_MAX + 2 && data[end] != ' ' && data[end] != '\n' &&
           data[end] != '\0') {
        end++;
    }
    bool delimited = end < len && (data[end] == ' ' || data[end] == '\n' || data[end] == '\0');
    size_t key_len = end - start;
    if (delimited && data[end] == '\n' && key_len > 0 && data[end - 1] == '\r') {
        key_len--;
    }
    /* Without a delimiter, one excess byte may still be the \r of the line ending. */
    if (key_len > GB_MC_KEY_MAX && (delimited || key_len > GB_MC_KEY_MAX + 1)) {
        parser->mode = MODE_SKIP;
        gb_mc_refuse(event, GB_MC_LITERAL(GB_MC_BAD_LINE));
        return end;
    }
    /* The key is incomplete: consume only the spaces before it. */
    if (!delimited) {
        return start;
    }
    if (key_len == 0) {
        return end_keys(parser, data, end, event);
    }
    parser->any_key = true;
    event->kind = GB_MC_REQUEST;
    event->request.verb = parser->verb;
    event->request.exptime_s = parser->exptime_s;
    event->request.key = (struct gb_mc_text){data + start, key_len};
    return end;
}

/* Yields the next piece of the value. After the last piece, checks the terminator, which may itself
 * be split between calls. */
static size_t parse_value(struct gb_mc_parser *parser, const char *data, size_t len,
                          struct gb_mc_event *event)
{
    if (parser->remaining > 0) {
        size_t piece = (size_t)gb_min(parser->remaining, len);
        if (piece > 0) {
            event->kind = GB_MC_VALUE;
            event->text = (struct gb_mc_text){data, piece};
            parser->remaining -= piece;
        }
        return piece;
    }
    size_t used = 0;
    while (used < len && parser->terminator_seen < gb_mc_parser_terminator_len(parser)) {
        parser->terminator_ok =
            parser->terminator_ok && data[used] == "\r\n"[parser->terminator_seen];
        parser->terminator_seen++;
        used++;
    }
    if (parser->terminator_seen == gb_mc_parser_terminator_len(parser)) {
        event->kind = GB_MC_VALUE_END;
        event->good = parser->terminator_ok;
        parser->mode = MODE_LINE;
    }
    return used;
}

size_t gb_mc_parser_discard(struct gb_mc_parser *parser, const char *data, size_t len)
{
    if (parser->mode != MODE_SWALLOW && parser->mode != MODE_SKIP) {
        return 0;
    }
    if (parser->mode == MODE_SWALLOW) {
        size_t piece = (size_t)gb_min(parser->remaining, len);
        parser->remaining -= piece;
        parser->mode = parser->remaining == 0 ? MODE_LINE : MODE_SWALLOW;
        return piece;
    }
    const char *newline = len > 0 ? memchr(data, '\n', len) : NULL;
    if (newline == NULL) {
        return len;
    }
    parser->mode = MODE_LINE;
    return (size_t)(newline - data) + 1;
}

/* Resets the event to GB_MC_MORE, with every field zeroed except the buffer for a decoded key. */
static void clear_event(struct gb_mc_event *event)
{
    memset(event, 0, offsetof(struct gb_mc_event, decoded));
    event->kind = GB_MC_MORE;
}

size_t gb_mc_parse(struct gb_mc_parser *parser, const char *data, size_t len,
                   struct gb_mc_event *event)
{
    clear_event(event);
    size_t used = gb_mc_parser_discard(parser, data, len);
    if (parser->mode == MODE_LINE && parser->binary) {
        used += gb_mc_binary_parse(data + used, len - used, event);
        set_next_mode(parser, event);
        return used;
    }
    if (parser->mode == MODE_LINE) {
        used += parse_line(parser, data + used, len - used, event);
        /* A key line has no event of its own: continue with its first key. */
        if (parser->mode != MODE_KEYS) {
            return used;
        }
        clear_event(event);
    }
    switch (parser->mode) {
    case MODE_KEYS:
        return used + parse_key(parser, data + used, len - used, event);
    case MODE_VALUE:
        return used + parse_value(parser, data + used, len - used, event);
    case MODE_CLOSED:
        event->kind = GB_MC_CLOSE;
        return used;
    default:
        return used;
    }
}
