/*
 * Scans pipelined commands for their keys ahead of the parser, so that the server can prefetch
 * them. The scan is approximate: the second word of any command counts as a key.
 */
#include <string.h>

#include "proto/memcache/mc_binary.h"
#include "proto/memcache/mc_parse.h"

/* The input that has not been scanned yet. */
struct mc_peek_cursor {
    const char *at;
    const char *end;
};

/* Returns the next word of the current line. The word is empty at the end of the line or of the
 * input. */
static struct gb_mc_text next_word(struct mc_peek_cursor *cursor)
{
    while (cursor->at < cursor->end && *cursor->at == ' ') {
        cursor->at++;
    }
    const char *word = cursor->at;
    while (cursor->at < cursor->end && *cursor->at != ' ' && *cursor->at != '\r' &&
           *cursor->at != '\n') {
        cursor->at++;
    }
    return (struct gb_mc_text){word, (size_t)(cursor->at - word)};
}

/* Stores up to `max_keys` further words of the current line as keys, and returns their number. */
static size_t collect_keys(struct mc_peek_cursor *cursor, struct gb_mc_text *keys, size_t max_keys)
{
    size_t count = 0;
    while (count < max_keys) {
        struct gb_mc_text key = next_word(cursor);
        if (key.len == 0 || cursor->at == cursor->end) {
            break; /* a word at the very end of the input may be incomplete */
        }
        keys[count++] = key;
    }
    return count;
}

/* Advances past the next newline. Returns false if there is none. */
static bool skip_line(struct mc_peek_cursor *cursor)
{
    const char *newline = memchr(cursor->at, '\n', (size_t)(cursor->end - cursor->at));
    cursor->at = newline != NULL ? newline + 1 : cursor->end;
    return newline != NULL;
}

static bool has_many_keys(struct gb_mc_text verb)
{
    return gb_mc_is(verb, "get") || gb_mc_is(verb, "gets");
}

/* Returns whether a value follows the verb's line. Apart from ms, only the first letter is checked:
 * set, add, append, replace, prepend, cas. */
static bool has_value(struct gb_mc_text verb)
{
    return verb.len > 0 && (strchr("sarpc", verb.data[0]) != NULL || gb_mc_is(verb, "ms"));
}

/* Skips from the key of a storage command to the end of its value. Returns false if the length is
 * invalid or the value has not arrived completely. */
static bool skip_value(struct mc_peek_cursor *cursor, bool is_meta)
{
    uint64_t size;
    for (unsigned i = 0; !is_meta && i < 2; i++) {
        (void)next_word(cursor); /* flags, exptime */
    }
    bool sized = gb_mc_read_unsigned(next_word(cursor), GB_MC_VALUE_MAX, &size) == 0;
    if (!sized || !skip_line(cursor) || size + 2 > (uint64_t)(cursor->end - cursor->at)) {
        return false;
    }
    cursor->at += size + 2;
    return true;
}

size_t gb_mc_parser_peek(const struct gb_mc_parser *parser, const char *data, size_t len,
                         struct gb_mc_text *keys, size_t max_keys, size_t *covered)
{
    if (parser->binary && gb_mc_parser_idle(parser)) {
        return gb_mc_binary_peek(data, len, keys, max_keys, covered);
    }
    struct mc_peek_cursor cursor = {data, data + len};
    size_t count = 0;
    bool more = true;
    if (gb_mc_parser_in_keys(parser)) {
        count = collect_keys(&cursor, keys, max_keys);
        more = count < max_keys && skip_line(&cursor);
    } else if (!gb_mc_parser_idle(parser)) {
        more = false; /* not at a command, as inside a value */
    }
    while (more && count < max_keys && cursor.at < cursor.end) {
        struct gb_mc_text verb = next_word(&cursor);
        size_t wanted = has_many_keys(verb) ? max_keys - count : 1;
        count += collect_keys(&cursor, keys + count, wanted);
        if (has_value(verb)) {
            more = skip_value(&cursor, gb_mc_is(verb, "ms"));
        } else {
            more = count < max_keys && skip_line(&cursor);
        }
    }
    size_t seen = (size_t)(cursor.at - data);
    *covered = seen > 0 ? seen : 1;
    return count;
}
