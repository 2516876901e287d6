/*
 * Parses the packets of memcached's binary protocol into the requests of mc.h, and writes response
 * headers.
 *
 * A packet is a 24-byte header followed by a body: extras (fixed-size arguments), key and value.
 * Numbers are big-endian. The header's fields, by byte offset:
 *
 *     0      1       2        4       5     6       8            12      16    24
 *     magic  opcode  key len  extras  type  status  body length  opaque  cas
 *
 * The magic is 0x80 in a request and 0x81 in a response. The field `extras` is the length of the
 * extras.
 *
 * A packet is translated into the terms of the meta protocol, so that each command needs only one
 * implementation: a cas becomes the flag C, an initial value N and J, "return the key" k, and a
 * quiet opcode `noreply`. Set, add and replace get the modes S, E and R.
 */
#ifndef GB_PROTO_MC_BINARY_H
#define GB_PROTO_MC_BINARY_H

#include "proto/memcache/mc_parse.h"

enum {
    GB_MC_BINARY_MAGIC = 0x80,
    GB_MC_BINARY_HEADER = 24,
    /* A get response up to its value: header, 4 bytes of client flags, and key. */
    GB_MC_BINARY_HEAD_MAX = GB_MC_BINARY_HEADER + 4 + GB_MC_KEY_MAX,
};

/* The longest value that fits the 32-bit body length of a response, with flags and key. */
#define GB_MC_BINARY_VALUE_MAX (UINT32_MAX - 4 - GB_MC_KEY_MAX)

/* The response statuses, as X(name, code, text). The text is the default body of the response. */
#define GB_MC_STATUSES(X)                                                                          \
    X(OK, 0x00, "")                                                                                \
    X(NOT_FOUND, 0x01, "Not found")                                                                \
    X(EXISTS, 0x02, "Data exists for key.")                                                        \
    X(TOO_LARGE, 0x03, "Too large.")                                                               \
    X(INVALID, 0x04, "Invalid arguments")                                                          \
    X(NOT_STORED, 0x05, "Not stored.")                                                             \
    X(NO_NUMBER, 0x06, "Non-numeric server-side value for incr or decr")                           \
    X(DENIED, 0x20, "Auth failure.")                                                               \
    X(CONTINUE, 0x21, "")                                                                          \
    X(UNKNOWN, 0x81, "Unknown command")                                                            \
    X(NO_MEMORY, 0x82, "Out of memory allocating item")                                            \
    X(UNSUPPORTED, 0x83, "Not supported")                                                          \
    X(FAILED, 0x84, "Internal error")                                                              \
    X(UNAVAILABLE, 0x86, "Temporary failure")

enum gb_mc_status {
#define GB_X(name, code, text) GB_MC_STATUS_##name = (code),
    GB_MC_STATUSES(GB_X)
#undef GB_X
};

/* Returns the status's default body, a static string. */
struct gb_mc_text gb_mc_binary_status_text(enum gb_mc_status status);

/* Parses a packet up to its value into a zeroed event, and returns the bytes consumed. The event
 * stays GB_MC_MORE until header, extras and key have all arrived. An unknown opcode yields
 * GB_MC_REFUSED, and a malformed packet GB_MC_CLOSE. */
size_t gb_mc_binary_parse(const char *data, size_t len, struct gb_mc_event *event);

/* Like gb_mc_parser_peek, for input that starts with a packet. */
size_t gb_mc_binary_peek(const char *data, size_t len, struct gb_mc_text *keys, size_t max_keys,
                         size_t *covered);

struct gb_mc_response {
    enum gb_mc_status status;
    uint64_t cas;
    const uint32_t *flags; /* the client flags, sent as the extras of a hit; NULL: no extras */
    struct gb_mc_text key;
    uint64_t value_len; /* at most GB_MC_BINARY_VALUE_MAX */
};

/* Writes the header, extras and key of the response to `request`, and returns the end of the
 * output. The caller appends the value. */
char *gb_mc_binary_write(char *to, const struct gb_mc_request *request,
                         const struct gb_mc_response *response);

#endif
