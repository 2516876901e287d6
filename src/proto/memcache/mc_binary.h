/*
 * memcached's binary protocol: packets in as the requests of proto/mc.h, response headers out.
 *
 * A packet is a header, extras, a key and a value. Numbers are big-endian.
 *
 *     0      1       2        4       5     6       8            12      16    24
 *     magic  opcode  key len  extras  type  status  body length  opaque  cas
 *
 * The magic is 0x80 in a request and 0x81 in a response. The body is extras, key and value
 * together.
 *
 * A request is expressed in the terms of the meta protocol, so that commands need one
 * implementation: a cas is the flag C, an initial value is N and J, "return the key" is k, a quiet
 * opcode is `noreply`, and set, add and replace have the modes S, E and R.
 */
#ifndef GB_PROTO_MC_BINARY_H
#define GB_PROTO_MC_BINARY_H

#include "proto/memcache/mc_parse.h"

enum {
    GB_MC_BINARY_MAGIC = 0x80,
    GB_MC_BINARY_HEADER = 24,
    GB_MC_BINARY_HEAD_MAX = GB_MC_BINARY_HEADER + 4 + GB_MC_KEY_MAX, /* of a hit or a miss */
};

/* The longest value that fits a response. */
#define GB_MC_BINARY_VALUE_MAX (UINT32_MAX - 4 - GB_MC_KEY_MAX)

/* X(name, code, text): the text is the body of a response that has no other. */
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

/* Static. */
struct gb_mc_text gb_mc_binary_status_text(enum gb_mc_status status);

/* Reads a packet up to its value into a zeroed event, and returns the bytes used. The event is MORE
 * until header, extras and key are all there. */
size_t gb_mc_binary_read(const char *data, size_t len, struct gb_mc_event *event);

/* As gb_mc_parser_peek, from the start of a packet. */
size_t gb_mc_binary_peek(const char *data, size_t len, struct gb_mc_text *keys, size_t most,
                         size_t *covered);

struct gb_mc_response {
    enum gb_mc_status status;
    uint64_t cas;
    const uint32_t *flags; /* the extras of a hit, or NULL */
    struct gb_mc_text key;
    uint64_t value_len; /* at most GB_MC_BINARY_VALUE_MAX */
};

/* Writes the response to `request` up to its value, and returns the end. */
char *gb_mc_binary_write(char *to, const struct gb_mc_request *request,
                         const struct gb_mc_response *response);

#endif
