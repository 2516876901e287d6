/*
 * The request model of the memcached protocols (text, meta and binary), with their limits and the
 * rules for numbers and expiry times. mc_parse.h turns input into requests, and mc_write.h formats
 * responses.
 *
 * The behaviour follows memcached's doc/protocol.txt (1.6) and, where that is silent, memcached
 * 1.6.18. The meta commands are mg (get), ms (set), md (delete), ma (arithmetic), me (debug) and mn
 * (no-op). They take one-letter flags, which comments here name by letter, such as T or N.
 *
 * Units: the times in a request are seconds, as the client sent them (see gb_mc_expiry_ms).
 * Owns: a gb_mc_text points into the caller's bytes; nothing is copied.
 */
#ifndef GB_PROTO_MC_H
#define GB_PROTO_MC_H

#include <stddef.h>
#include <stdint.h>

enum {
    GB_MC_KEY_MAX = 250,
    GB_MC_OPAQUE_MAX = 32,  /* the O flag with its token, counting the letter */
    GB_MC_LINE_MAX = 16384, /* with the line ending; get, gets, gat and gats have no limit */
    GB_MC_WORDS_MAX = 23,   /* further words of a line are not split off */
    GB_MC_OPTIONS_MAX = 17, /* flags in one meta command */
};

/* The longest value length that memcached accepts in a command. */
#define GB_MC_VALUE_MAX (UINT64_C(2147483647) - 2)

/* A borrowed string, not NUL-terminated. */
struct gb_mc_text {
    const char *data;
    size_t len;
};

/* Makes a gb_mc_text of a string literal; the compiler computes the length. */
#define GB_MC_LITERAL(literal) ((struct gb_mc_text){(literal), sizeof(literal) - 1})

/* The commands, most frequent first, as X(name, word, min_words, max_words). The word counts
 * include the verb, and a line with any other count is rejected. A verb with max_words 0 therefore
 * exists only in the binary protocol. */
#define GB_MC_VERBS(X)                                                                             \
    X(GET, "get", 2, GB_MC_WORDS_MAX)                                                              \
    X(SET, "set", 5, 6)                                                                            \
    X(MG, "mg", 2, GB_MC_WORDS_MAX)                                                                \
    X(MS, "ms", 2, GB_MC_WORDS_MAX)                                                                \
    X(GETS, "gets", 2, GB_MC_WORDS_MAX)                                                            \
    X(GAT, "gat", 2, GB_MC_WORDS_MAX)                                                              \
    X(GATS, "gats", 2, GB_MC_WORDS_MAX)                                                            \
    X(MN, "mn", 1, GB_MC_WORDS_MAX)                                                                \
    X(MD, "md", 2, GB_MC_WORDS_MAX)                                                                \
    X(MA, "ma", 2, GB_MC_WORDS_MAX)                                                                \
    X(ME, "me", 1, GB_MC_WORDS_MAX)                                                                \
    X(ADD, "add", 5, 6)                                                                            \
    X(REPLACE, "replace", 5, 6)                                                                    \
    X(APPEND, "append", 5, 6)                                                                      \
    X(PREPEND, "prepend", 5, 6)                                                                    \
    X(CAS, "cas", 6, 7)                                                                            \
    X(TOUCH, "touch", 3, 4)                                                                        \
    X(DELETE, "delete", 2, 4)                                                                      \
    X(INCR, "incr", 3, 4)                                                                          \
    X(DECR, "decr", 3, 4)                                                                          \
    X(FLUSH_ALL, "flush_all", 1, 3)                                                                \
    X(VERSION, "version", 1, GB_MC_WORDS_MAX)                                                      \
    X(STATS, "stats", 1, GB_MC_WORDS_MAX)                                                          \
    X(VERBOSITY, "verbosity", 2, 3)                                                                \
    X(QUIT, "quit", 1, GB_MC_WORDS_MAX)                                                            \
    X(WATCH, "watch", 1, GB_MC_WORDS_MAX)                                                          \
    X(LRU_CRAWLER, "lru_crawler", 1, GB_MC_WORDS_MAX)                                              \
    X(CACHE_MEMLIMIT, "cache_memlimit", 2, 3)                                                      \
    X(SLABS, "slabs", 1, GB_MC_WORDS_MAX)                                                          \
    X(SHUTDOWN, "shutdown", 1, GB_MC_WORDS_MAX)                                                    \
    X(REFRESH_CERTS, "refresh_certs", 1, GB_MC_WORDS_MAX)                                          \
    X(LRU, "lru", 2, GB_MC_WORDS_MAX)                                                              \
    X(EXTSTORE, "extstore", 2, GB_MC_WORDS_MAX)                                                    \
    X(DEBUGTIME, "debugtime", 2, GB_MC_WORDS_MAX)                                                  \
    X(SASL_MECHS, "sasl_list_mechs", 1, 0)                                                         \
    X(SASL_AUTH, "sasl_auth", 1, 0)                                                                \
    X(SASL_STEP, "sasl_step", 1, 0)

enum gb_mc_verb {
#define GB_X(name, word, min_words, max_words) GB_MC_##name,
    GB_MC_VERBS(GB_X)
#undef GB_X
};

/* Returns the bit of gb_mc_request.flag_bits for the letter of a meta flag. */
#define GB_MC_FLAG(letter) (UINT64_C(1) << ((unsigned)(letter)&63))

/* One parsed command of any of the three protocols. A capital letter in a field's comment is the
 * meta flag that sets the field. Arguments that the client omitted are zero, except the mode and
 * delta of meta commands, which have defaults. */
struct gb_mc_request {
    enum gb_mc_verb verb;
    bool noreply;    /* text: send no response; meta and binary: omit only the usual outcome */
    bool binary;     /* arrived as a binary packet (mc_binary.h) */
    uint8_t opcode;  /* binary: the packet's opcode */
    uint32_t tag;    /* binary: the packet's opaque field, which the response repeats */
    bool key_binary; /* the client sent the key in base64 (flag b) */
    /* M. For ms: S set, E add, A append, P prepend, R replace. For ma: I increment, D decrement.
     * Binary set, add and replace also have S, E and R. 0 for other requests. */
    char mode;
    unsigned char word_count; /* words in the line, counting the verb */
    /* The number of meta flags, and their letters in the order in which the client sent them. */
    unsigned char options;
    char order[GB_MC_OPTIONS_MAX];
    uint32_t client_flags;    /* stored with the object; F */
    uint64_t flag_bits;       /* GB_MC_FLAG of each meta flag in the request */
    struct gb_mc_text key;    /* after base64 decoding */
    struct gb_mc_text opaque; /* O, with its letter; the response repeats it */
    struct gb_mc_text rest;   /* commands without a key: the text after the verb */
    int64_t exptime_s;        /* expiry time, also T; for flush_all the delay */
    int64_t vivify_s;         /* N: on a miss, create the object with this expiry time */
    int64_t recache_s;        /* R: win the right to recache if less time than this remains */
    uint64_t size;            /* length of the value that follows the command */
    uint64_t cas;             /* the version that the object must have; C */
    uint64_t new_cas;         /* E: the version to give the object */
    uint64_t delta;           /* the amount for incr and decr; D */
    uint64_t initial;         /* J: the value of a counter that N creates */
};

/* Returns whether the request has the meta flag `letter`. */
static inline bool gb_mc_has(const struct gb_mc_request *request, char letter)
{
    return (request->flag_bits & GB_MC_FLAG(letter)) != 0;
}

/* Returns whether the verb is a storage command, whose line is followed by a value. */
static inline bool gb_mc_stores(enum gb_mc_verb verb)
{
    return verb == GB_MC_SET || verb == GB_MC_MS || (verb >= GB_MC_ADD && verb <= GB_MC_CAS);
}

/* Returns whether a value follows the command: an object's data, or a SASL message. */
static inline bool gb_mc_has_value(enum gb_mc_verb verb)
{
    return gb_mc_stores(verb) || verb == GB_MC_SASL_AUTH || verb == GB_MC_SASL_STEP;
}

static inline bool gb_mc_is(struct gb_mc_text text, const char *word)
{
    size_t len = __builtin_strlen(word);
    return text.len == len && __builtin_memcmp(text.data, word, len) == 0;
}

/* Removes the next space-separated word from *rest and returns it. The word is empty if none is
 * left. */
struct gb_mc_text gb_mc_next_word(struct gb_mc_text *rest);

/* Parse a decimal number as memcached does with strtoull: white space and a sign may precede the
 * digits, and anything may follow them after white space or a NUL.
 * Errors: -ERANGE if the number exceeds `max` or the type; -EINVAL for any other text. */
int gb_mc_read_unsigned(struct gb_mc_text text, uint64_t max, uint64_t *out);
int gb_mc_read_signed(struct gb_mc_text text, int64_t *out);

/* Parse a 64-bit number and keep its low 32 bits, as memcached does for its 32-bit fields. Clients
 * rely on this: libmemcached sends the time -1 as 4294967295. */
int gb_mc_read_unsigned32(struct gb_mc_text text, uint32_t *out);
int gb_mc_read_signed32(struct gb_mc_text text, int64_t *out);

/* Returns the size that memcached compares with its -I limit: item header, cas, key, client flags
 * (unless 0), value and terminators. */
uint64_t gb_mc_item_bytes(size_t key_len, uint32_t client_flags, uint64_t size);

/* Converts a memcached expiry time to milliseconds since 1970, with 0 for never, as the engine
 * expects. A time of up to 30 days is relative to now_ms, a larger one is a Unix time, and a
 * negative one has already passed. */
int64_t gb_mc_expiry_ms(int64_t exptime_s, int64_t now_ms);

/* Returns the seconds until expires_ms, rounded up: 0 if it has passed, -1 if there is no
 * expiry. */
int64_t gb_mc_left_s(int64_t expires_ms, int64_t now_ms);

/* Returns the verb's name as a static string. */
const char *gb_mc_verb_name(enum gb_mc_verb verb);

#endif
