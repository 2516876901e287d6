/*
 * An incremental parser for the memcached protocols: it turns input bytes into events.
 *
 * The caller passes the bytes that a connection has received and not yet consumed. The parser has
 * no buffer of its own. The texts of an event point into the input and are valid while those bytes
 * stay in place; only a key decoded from base64 is stored in the event. A value follows its request
 * in pieces, as it arrives:
 *
 *     get a b            REQUEST(get a)  REQUEST(get b)  KEYS_END
 *     set a 0 0 3        REQUEST(set, size 3)  VALUE(...)…  VALUE_END(good)
 *     an invalid line    REFUSED(text)
 *
 * The events depend only on the bytes, never on how they were split between calls. As in memcached,
 * the line after a refused one is parsed as a command, even if it is the value of a refused `set`.
 * The value of a refused `ms` is skipped if its length had been parsed.
 *
 * After gb_mc_parser_set_binary the input consists of packets (mc_binary.h). The events are the
 * same, but a get has no KEYS_END, and VALUE_END consumes no bytes.
 *
 * The caller's buffer must hold a whole line (GB_MC_LINE_MAX). Only the lines of get, gets, gat and
 * gats, called *key lines* here, may be longer; they are parsed key by key.
 */
#ifndef GB_PROTO_MC_PARSE_H
#define GB_PROTO_MC_PARSE_H

#include "proto/memcache/mc.h"

enum gb_mc_event_kind {
    GB_MC_MORE,      /* no complete event: call again when more input has arrived */
    GB_MC_REQUEST,   /* a request, or one key of a get; a value follows if gb_mc_has_value */
    GB_MC_KEYS_END,  /* the end of a key line */
    GB_MC_VALUE,     /* `text` is the next piece of the value */
    GB_MC_VALUE_END, /* the value is complete; see `good` */
    GB_MC_REFUSED,   /* respond with `text` unless request.noreply; to a packet, with `status` */
    GB_MC_CLOSE,     /* unparsable input: respond with `status` unless it is 0, then close */
};

struct gb_mc_event {
    enum gb_mc_event_kind kind;
    bool good;       /* VALUE_END: the value had a correct terminator */
    uint16_t status; /* binary REFUSED and CLOSE: an enum gb_mc_status */
    struct gb_mc_text text;
    uint64_t swallow; /* REFUSED: how many following bytes the parser will skip */
    struct gb_mc_request request;
    /* A key decoded from base64. request.key then points here, so do not copy an event. */
    char decoded[GB_MC_KEY_MAX / 4 * 3];
};

/* The parser's state, owned by the connection. It holds no pointers, so the caller can undo a call
 * by restoring a copy. */
struct gb_mc_parser {
    uint64_t value_max;
    uint64_t remaining; /* bytes of the value still to deliver, or bytes still to skip */
    /* The expiry time and verb of the current key line, repeated in the request for each key. */
    int64_t exptime_s;
    enum gb_mc_verb verb;
    unsigned char mode;
    unsigned char terminator_seen; /* bytes of the value's \r\n consumed so far */
    bool terminator_ok;            /* those bytes were correct */
    bool any_key;                  /* the current key line has had at least one key */
    bool binary;
};

/* Initializes a parser for the text and meta protocols. A command that declares a value longer than
 * both value_max_bytes and GB_MC_VALUE_MAX is refused as malformed. */
void gb_mc_parser_init(struct gb_mc_parser *parser, uint64_t value_max_bytes);

/* Switches to the binary protocol. Call before parsing the first byte. */
void gb_mc_parser_set_binary(struct gb_mc_parser *parser);

/* Parses the next event from `data` and returns the number of bytes consumed. That number can be
 * nonzero with GB_MC_MORE, when bytes were skipped. After GB_MC_CLOSE nothing more is consumed. */
size_t gb_mc_parse(struct gb_mc_parser *parser, const char *data, size_t len,
                   struct gb_mc_event *event);

/* Consumes only what is to be skipped at the start of `data`, and returns its length, which may be
 * 0. gb_mc_parse does this too, but then counts those bytes with the next command. */
size_t gb_mc_parser_discard(struct gb_mc_parser *parser, const char *data, size_t len);

/* Skips the rest of the current value and its terminator, without events. */
void gb_mc_parser_swallow(struct gb_mc_parser *parser);

/* Skips the remainder of the last request, without events: its value, or the other keys of its
 * line. */
void gb_mc_parser_skip(struct gb_mc_parser *parser);

/* Returns the length of a value's terminator: 2 for \r\n, or 0 in the binary protocol. */
static inline size_t gb_mc_parser_terminator_len(const struct gb_mc_parser *parser)
{
    return parser->binary ? 0 : 2;
}

/* Records that the caller has consumed the rest of the value itself. The terminator is next. */
void gb_mc_parser_taken(struct gb_mc_parser *parser);

/* Ends a value that the caller has consumed together with its terminator, which is at `end`.
 * Returns whether the terminator is correct. The binary protocol ignores `end`. */
bool gb_mc_parser_finish_value(struct gb_mc_parser *parser, const char *end);

/* Consumes the line ending if it directly follows the key that was just parsed, and returns its
 * length; there is then no GB_MC_KEYS_END event. Returns 0 otherwise. */
size_t gb_mc_parser_finish_keys(struct gb_mc_parser *parser, const char *data, size_t len);

/*
 * Scans ahead for the keys that the commands in `data` will read or write, without changing the
 * parser. Covers the rest of the current key line and the following lines, and skips values that
 * have arrived completely. Returns the number of keys stored, at most `max_keys`, and sets *covered
 * to the bytes scanned, at least 1.
 *
 * The result is only a hint for prefetching: commands are not validated, and base64 keys are not
 * decoded.
 */
size_t gb_mc_parser_peek(const struct gb_mc_parser *parser, const char *data, size_t len,
                         struct gb_mc_text *keys, size_t max_keys, size_t *covered);

/* Returns whether the parser is between commands, so that the next byte starts one. */
bool gb_mc_parser_idle(const struct gb_mc_parser *parser);

/* Returns whether a command has begun and more of its bytes must arrive. */
bool gb_mc_parser_in_command(const struct gb_mc_parser *parser);

/* Returns whether the parser is inside a key line. */
bool gb_mc_parser_in_keys(const struct gb_mc_parser *parser);

#endif
