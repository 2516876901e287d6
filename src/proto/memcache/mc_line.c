/*
 * Parses the command lines of the text protocol. A table identifies the verb and checks the number
 * of words; a short function for each kind of command then parses the arguments.
 */
#include "proto/memcache/mc_line.h"

#include <errno.h>
#include <string.h>

#include "base/macros.h"

typedef void parse_fn(const struct gb_mc_line *line, struct gb_mc_event *event);

struct mc_line_command {
    const char *word;
    unsigned char len;
    unsigned char min_words;
    unsigned char max_words;
};

/* Indexed by enum gb_mc_verb. */
static const struct mc_line_command commands[] = {
#define GB_X(name, word, min_words, max_words) {word, sizeof(word) - 1, min_words, max_words},
    GB_MC_VERBS(GB_X)
#undef GB_X
};

enum { COMMANDS = GB_ARRAY_LEN(commands) };

void gb_mc_line_split(struct gb_mc_line *line, const char *data, size_t len)
{
    line->base = data;
    line->len = len;
    line->count = 0;
    size_t i = 0;
    while (line->count < GB_MC_WORDS_MAX) {
        while (i < len && data[i] == ' ') {
            i++;
        }
        if (i == len) {
            return;
        }
        const char *end = memchr(data + i, ' ', len - i);
        size_t word_len = end != NULL ? (size_t)(end - data) - i : len - i;
        line->words[line->count++] = (struct gb_mc_text){data + i, word_len};
        i += word_len;
    }
}

static bool has_noreply(const struct gb_mc_line *line)
{
    return gb_mc_is(line->words[line->count - 1], "noreply");
}

/* Sets the request's key to the second word. Refuses the line and returns false if the key is too
 * long. */
static bool parse_key(const struct gb_mc_line *line, struct gb_mc_event *event)
{
    event->request.key = line->words[1];
    if (line->words[1].len > GB_MC_KEY_MAX) {
        gb_mc_refuse(event, GB_MC_LITERAL(GB_MC_BAD_LINE));
        return false;
    }
    return true;
}

/* Reads the length as a 32-bit number, as memcached does, unless the server accepts longer values
 * than memcached. Then all 64 bits count. */
int gb_mc_line_parse_size(const struct gb_mc_line *line, struct gb_mc_text word, uint64_t *size)
{
    if (line->value_max > GB_MC_VALUE_MAX) {
        return gb_mc_read_unsigned(word, line->value_max, size);
    }
    int64_t value = 0;
    int result = gb_mc_read_signed32(word, &value);
    if (result < 0 || (uint64_t)value > GB_MC_VALUE_MAX) {
        return result < 0 ? result : -ERANGE;
    }
    *size = (uint64_t)value;
    return 0;
}

/* Parses `VERB key flags exptime length [cas] [noreply]`. */
static void parse_store(const struct gb_mc_line *line, struct gb_mc_event *event)
{
    struct gb_mc_request *request = &event->request;
    request->noreply = has_noreply(line);
    if (!parse_key(line, event)) {
        return;
    }
    bool bad = gb_mc_read_unsigned32(line->words[2], &request->client_flags) < 0 ||
               gb_mc_read_signed32(line->words[3], &request->exptime_s) < 0 ||
               gb_mc_line_parse_size(line, line->words[4], &request->size) < 0;
    if (!bad && request->verb == GB_MC_CAS) {
        bad = gb_mc_read_unsigned(line->words[5], UINT64_MAX, &request->cas) < 0;
    }
    if (bad) {
        gb_mc_refuse(event, GB_MC_LITERAL(GB_MC_BAD_LINE));
    }
}

static void parse_gat(const struct gb_mc_line *line, struct gb_mc_event *event)
{
    if (gb_mc_read_signed32(line->words[1], &event->request.exptime_s) < 0) {
        gb_mc_refuse(event, GB_MC_LITERAL("CLIENT_ERROR invalid exptime argument"));
    }
}

static void parse_touch(const struct gb_mc_line *line, struct gb_mc_event *event)
{
    event->request.noreply = has_noreply(line);
    if (parse_key(line, event) &&
        gb_mc_read_signed32(line->words[2], &event->request.exptime_s) < 0) {
        gb_mc_refuse(event, GB_MC_LITERAL("CLIENT_ERROR invalid exptime argument"));
    }
}

static void parse_delta(const struct gb_mc_line *line, struct gb_mc_event *event)
{
    event->request.noreply = has_noreply(line);
    if (parse_key(line, event) &&
        gb_mc_read_unsigned(line->words[2], UINT64_MAX, &event->request.delta) < 0) {
        gb_mc_refuse(event, GB_MC_LITERAL("CLIENT_ERROR invalid numeric delta argument"));
    }
}

/* Parses `delete key [0] [noreply]`. Old clients send a time of 0 after the key; any other time is
 * refused. */
static void parse_delete(const struct gb_mc_line *line, struct gb_mc_event *event)
{
    if (line->count > 2) {
        bool zero = gb_mc_is(line->words[2], "0");
        bool noreply = has_noreply(line);
        event->request.noreply = noreply;
        if (line->count == 3 ? !zero && !noreply : !zero || !noreply) {
            gb_mc_refuse(event, GB_MC_LITERAL("CLIENT_ERROR bad command line format.  Usage: "
                                              "delete <key> [noreply]"));
            return;
        }
    }
    (void)parse_key(line, event);
}

/* Parses `flush_all [delay] [noreply]`. */
static void parse_flush(const struct gb_mc_line *line, struct gb_mc_event *event)
{
    event->request.noreply = has_noreply(line);
    if (line->count != (event->request.noreply ? 2 : 1) &&
        gb_mc_read_signed32(line->words[1], &event->request.exptime_s) < 0) {
        gb_mc_refuse(event, GB_MC_LITERAL("CLIENT_ERROR invalid exptime argument"));
    }
}

/* Stores the arguments of an administrative command unparsed in `rest`, for its handler. Only some
 * of these commands accept noreply. */
static void parse_admin(const struct gb_mc_line *line, struct gb_mc_event *event)
{
    const char *arguments = line->words[0].data + line->words[0].len;
    event->request.rest.data = arguments;
    event->request.rest.len = line->len - (size_t)(arguments - line->base);
    switch (event->request.verb) {
    case GB_MC_VERBOSITY:
    case GB_MC_CACHE_MEMLIMIT:
    case GB_MC_WATCH:
    case GB_MC_LRU:
    case GB_MC_EXTSTORE:
    case GB_MC_REFRESH_CERTS:
        event->request.noreply = has_noreply(line);
        break;
    default:
        break;
    }
}

/* Returns the function that parses the verb's arguments, or NULL if they are all keys. */
static parse_fn *find_parser(enum gb_mc_verb verb)
{
    switch (verb) {
    case GB_MC_GET:
    case GB_MC_GETS:
        return NULL;
    case GB_MC_GAT:
    case GB_MC_GATS:
        return parse_gat;
    case GB_MC_SET:
    case GB_MC_ADD:
    case GB_MC_REPLACE:
    case GB_MC_APPEND:
    case GB_MC_PREPEND:
    case GB_MC_CAS:
        return parse_store;
    case GB_MC_MG:
    case GB_MC_MS:
    case GB_MC_MD:
    case GB_MC_MA:
    case GB_MC_ME:
        return gb_mc_meta_parse;
    case GB_MC_TOUCH:
        return parse_touch;
    case GB_MC_DELETE:
        return parse_delete;
    case GB_MC_INCR:
    case GB_MC_DECR:
        return parse_delta;
    case GB_MC_FLUSH_ALL:
        return parse_flush;
    default:
        return parse_admin;
    }
}

/* Returns the command for a verb, or NULL. "bget" is an alias of "get". */
static const struct mc_line_command *find_command(struct gb_mc_text word)
{
    for (size_t i = 0; i < COMMANDS; i++) {
        const struct mc_line_command *command = &commands[i];
        if (command->len == word.len && memcmp(command->word, word.data, word.len) == 0) {
            return command;
        }
    }
    return gb_mc_is(word, "bget") ? &commands[GB_MC_GET] : NULL;
}

/* Returns whether the line looks like the first line of an HTTP request, whose body must not run as
 * commands. Like memcached, this exempts lines that start like a frequent command; no HTTP method
 * starts that way. */
static bool is_http(const struct gb_mc_line *line)
{
    struct gb_mc_text first = line->words[0];
    struct gb_mc_text last = line->words[line->count - 1];
    bool meta = first.len == 2 && first.data[0] == 'm';
    return first.len > 1 && !meta && strchr("gsacidt", first.data[0]) == NULL && last.len >= 5 &&
           memcmp(last.data, "HTTP/", 5) == 0;
}

void gb_mc_line_parse(const struct gb_mc_line *line, struct gb_mc_event *event)
{
    const struct mc_line_command *command = line->count > 0 ? find_command(line->words[0]) : NULL;
    if (command == NULL && line->count > 0 && is_http(line)) {
        event->kind = GB_MC_CLOSE;
        return;
    }
    if (command == NULL || line->count < command->min_words || line->count > command->max_words) {
        gb_mc_refuse(event, GB_MC_LITERAL("ERROR"));
        return;
    }
    event->kind = GB_MC_REQUEST;
    event->request.verb = (enum gb_mc_verb)(command - commands);
    event->request.word_count = (unsigned char)line->count;
    parse_fn *parse = find_parser(event->request.verb);
    if (parse != NULL) {
        parse(line, event);
    }
}
