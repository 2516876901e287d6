/*
 * Parses the command lines of the meta protocol: mg, ms, md, ma and me. The verb is followed by a
 * key, for ms by the value's length, and then by flags. A flag is one letter, in some cases with a
 * token attached, as in T30.
 *
 * As in memcached, a flag that does not apply to the verb is accepted, while an unknown or repeated
 * flag causes a refusal. P and L are hints for proxies, and are ignored.
 */
#include <string.h>

#include "proto/base64.h"
#include "proto/memcache/mc_line.h"

/* The error for a flag with a malformed token. */
#define BAD_TOKEN "CLIENT_ERROR bad token in command line format"

/* The state while the flags of one line are parsed. */
struct mc_meta_parser {
    const struct gb_mc_line *line;
    struct gb_mc_event *event;
    struct gb_mc_request *request; /* &event->request */
    struct gb_mc_text error;       /* the error response; empty: none */
    bool done;                     /* an unknown flag has ended the parsing */
};

/* Records an error. If several flags are invalid, the client gets the last error recorded. */
static void set_error(struct mc_meta_parser *state, struct gb_mc_text text)
{
    state->error = text;
}

static void parse_seconds(struct mc_meta_parser *state, struct gb_mc_text token, int64_t *out)
{
    if (gb_mc_read_signed32(token, out) < 0) {
        set_error(state, GB_MC_LITERAL(BAD_TOKEN));
    }
}

static void parse_number(struct mc_meta_parser *state, struct gb_mc_text token, uint64_t *out,
                         struct gb_mc_text error_text)
{
    if (gb_mc_read_unsigned(token, UINT64_MAX, out) < 0) {
        set_error(state, error_text);
    }
}

/* Handles the flag b: decodes the key from base64 into the event's buffer. */
static void decode_key(struct mc_meta_parser *state)
{
    struct gb_mc_text *key = &state->request->key;
    char *decoded = state->event->decoded;
    ssize_t len = gb_base64_decode_lenient(decoded, key->data, key->len);
    state->request->key_binary = true;
    if (len < 0) {
        set_error(state, GB_MC_LITERAL("CLIENT_ERROR error decoding key"));
    } else {
        *key = (struct gb_mc_text){decoded, (size_t)len};
    }
}

/* Handles the flag F. Unlike the other flags, it does not replace an earlier error. */
static void parse_client_flags(struct mc_meta_parser *state, struct gb_mc_text token)
{
    if (gb_mc_read_unsigned32(token, &state->request->client_flags) < 0 && state->error.len == 0) {
        set_error(state, GB_MC_LITERAL(GB_MC_BAD_LINE));
    }
}

static void parse_mode(struct mc_meta_parser *state, struct gb_mc_text token)
{
    if (token.len != 1) {
        set_error(state, GB_MC_LITERAL("CLIENT_ERROR incorrect length for M token"));
    } else {
        state->request->mode = token.data[0];
    }
}

/* Stores one flag's token in the request. */
static void parse_flag(struct mc_meta_parser *state, struct gb_mc_text word)
{
    struct gb_mc_request *request = state->request;
    struct gb_mc_text token = {word.data + 1, word.len - 1};
    switch (word.data[0]) {
    case 'b':
        decode_key(state);
        break;
    case 'N':
        parse_seconds(state, token, &request->vivify_s);
        break;
    case 'T':
        parse_seconds(state, token, &request->exptime_s);
        break;
    case 'R':
        parse_seconds(state, token, &request->recache_s);
        break;
    case 'F':
        parse_client_flags(state, token);
        break;
    case 'C':
        parse_number(state, token, &request->cas, GB_MC_LITERAL(BAD_TOKEN));
        break;
    case 'E':
        parse_number(state, token, &request->new_cas, GB_MC_LITERAL(BAD_TOKEN));
        break;
    case 'J':
        parse_number(state, token, &request->initial,
                     GB_MC_LITERAL("CLIENT_ERROR invalid numeric initial value"));
        break;
    case 'D':
        parse_number(state, token, &request->delta,
                     GB_MC_LITERAL("CLIENT_ERROR invalid numeric delta value"));
        break;
    case 'M':
        parse_mode(state, token);
        break;
    case 'O':
        request->opaque = word;
        break;
    case 'q':
        request->noreply = true;
        break;
    default:
        /* These flags have no token to store. The caller has recorded their presence. */
        if (strchr("ILPcfhklstuvx", word.data[0]) == NULL) {
            set_error(state, GB_MC_LITERAL("CLIENT_ERROR invalid flag"));
            state->done = true;
        }
        break;
    }
}

/* Parses the words from index `first` on as flags, and records their letters and order. */
static void parse_flags(struct mc_meta_parser *state, unsigned first)
{
    struct gb_mc_request *request = state->request;
    for (unsigned i = first; i < state->line->count && !state->done; i++) {
        struct gb_mc_text word = state->line->words[i];
        unsigned char letter = (unsigned char)word.data[0];
        bool alphabetic = (letter | 32) >= 'a' && (letter | 32) <= 'z';
        /* A byte of 127 or more gets the same error text as a duplicate. */
        if (letter >= 127 || (alphabetic && gb_mc_has(request, (char)letter))) {
            set_error(state, GB_MC_LITERAL("CLIENT_ERROR duplicate flag"));
            return;
        }
        if (!alphabetic) {
            set_error(state, GB_MC_LITERAL("CLIENT_ERROR invalid flag"));
            return;
        }
        request->flag_bits |= GB_MC_FLAG(letter);
        request->order[request->options++] = (char)letter;
        parse_flag(state, word);
    }
}

/* Validates the mode of ms or ma and applies the default: S (set) for ms, I (increment) for ma. For
 * ma, + and - are aliases of I and D. Other verbs get mode 0. */
static void resolve_mode(struct mc_meta_parser *state)
{
    struct gb_mc_request *request = state->request;
    bool is_ms = request->verb == GB_MC_MS;
    if (!is_ms && request->verb != GB_MC_MA) {
        request->mode = 0;
        return;
    }
    if (!gb_mc_has(request, 'M')) {
        request->mode = is_ms ? 'S' : 'I';
        return;
    }
    if (!is_ms && (request->mode == '+' || request->mode == '-')) {
        request->mode = request->mode == '+' ? 'I' : 'D';
    }
    if (request->mode == 0 || strchr(is_ms ? "SEAPR" : "ID", request->mode) == NULL) {
        set_error(state, is_ms ? GB_MC_LITERAL("CLIENT_ERROR invalid mode for ms M token")
                               : GB_MC_LITERAL("CLIENT_ERROR invalid mode for ma M token"));
    }
}

/* Parses `me key [b]`, which has no other flags. */
static void parse_me(const struct gb_mc_line *line, struct gb_mc_event *event)
{
    struct mc_meta_parser state = {.line = line, .event = event, .request = &event->request};
    if (line->count > 2 && gb_mc_is(line->words[2], "b")) {
        decode_key(&state);
    }
    if (state.error.len > 0) {
        gb_mc_refuse(event, GB_MC_LITERAL(GB_MC_BAD_LINE));
    }
}

/* Returns the text to send for an invalid flag. For md and ma, memcached uses one text for all such
 * errors. */
static struct gb_mc_text flag_error_text(enum gb_mc_verb verb, struct gb_mc_text text)
{
    bool terse = verb == GB_MC_MD || verb == GB_MC_MA;
    return terse ? GB_MC_LITERAL("CLIENT_ERROR invalid or duplicate flag") : text;
}

/* Parses and validates all flags, and refuses the line if any is invalid. */
static void parse_options(const struct gb_mc_line *line, struct gb_mc_event *event)
{
    struct gb_mc_request *request = &event->request;
    struct mc_meta_parser state = {.line = line, .event = event, .request = request};
    request->delta = 1;
    parse_flags(&state, request->verb == GB_MC_MS ? 3 : 2);
    if (state.error.len > 0) {
        state.error = flag_error_text(request->verb, state.error);
    } else {
        resolve_mode(&state);
        if (state.error.len == 0 && request->opaque.len > GB_MC_OPAQUE_MAX) {
            set_error(&state, GB_MC_LITERAL("CLIENT_ERROR opaque token too long"));
        }
    }
    if (state.error.len > 0) {
        /* The error is sent despite q, and the value of an ms is skipped with its \r\n. */
        request->noreply = false;
        event->swallow = request->verb == GB_MC_MS ? request->size + 2 : 0;
        gb_mc_refuse(event, state.error);
    }
}

void gb_mc_meta_parse(const struct gb_mc_line *line, struct gb_mc_event *event)
{
    struct gb_mc_request *request = &event->request;
    bool is_ms = request->verb == GB_MC_MS;
    if (line->count < (is_ms ? 3U : 2U) || line->words[1].len > GB_MC_KEY_MAX) {
        gb_mc_refuse(event, GB_MC_LITERAL(GB_MC_BAD_LINE));
        return;
    }
    request->key = line->words[1];
    if (request->verb == GB_MC_ME) {
        parse_me(line, event);
    } else if (line->count > GB_MC_OPTIONS_MAX + 2) {
        gb_mc_refuse(event, request->verb == GB_MC_MG
                                ? GB_MC_LITERAL("CLIENT_ERROR options flags are too long")
                                : GB_MC_LITERAL("CLIENT_ERROR options flags too long"));
    } else if (is_ms && gb_mc_line_parse_size(line, line->words[2], &request->size) < 0) {
        gb_mc_refuse(event, GB_MC_LITERAL(GB_MC_BAD_LINE));
    } else {
        parse_options(line, event);
    }
}
