/*
 * Converts between request targets and keys (RFC 9112, 3.2; RFC 3986, 2.1).
 *
 * A key is the target's path after the first slash, with each %HH decoded. The path is not
 * normalized: `..`, `.`, `//`, a trailing slash, letter case, %2F and %00 are all preserved in the
 * key. That is safe because a store has no directories to escape from. Two paths that differ after
 * decoding name two objects.
 *
 * Characters that a path must not contain (control characters, spaces, DEL and `#`) are errors, as
 * is a % without two hexadecimal digits. Bytes from 0x80 up are accepted unencoded, because many
 * clients send them that way.
 *
 * Threads: any; the functions are pure and allocate nothing.
 */
#ifndef GB_PROTO_HTTP_PATH_H
#define GB_PROTO_HTTP_PATH_H

#include "proto/http/http_text.h"

/* The components of a request target, not yet decoded. */
struct gb_http_target {
    struct gb_http_text authority; /* host and port of the absolute form; otherwise absent */
    struct gb_http_text path;      /* from the first slash on, or `*` for OPTIONS */
    struct gb_http_text query;     /* after the `?`; absent if there is none */
};

/* Splits "/path?query", "http://host/path?query" or "*". The parts point into `text`, except that
 * an absolute form without a path gets the path "/". Returns 0 or -EINVAL. */
int gb_http_path_split(struct gb_http_text text, struct gb_http_target *out);

/* Percent-decodes `text` into `out`, which may be the same buffer. Returns the decoded length.
 * Errors: -EINVAL; -ENAMETOOLONG if the result exceeds `size`. */
int64_t gb_http_path_decode(struct gb_http_text text, char *out, size_t size);

/* Like gb_http_path_decode, for a name or a value of a query, in which `+` is a space. */
int64_t gb_http_path_decode_query(struct gb_http_text text, char *out, size_t size);

/* Removes the next `name=value` from *query, without decoding it. A name without `=` has an absent
 * value. Returns false at the end. */
bool gb_http_path_next_parameter(struct gb_http_text *query, struct gb_http_text *name,
                                 struct gb_http_text *value);

/* Encodes a key as a path without the leading slash. Every byte except letters, digits, `-._~` and
 * `/` becomes %HH, so the path decodes to the same key and is at most three times as long. Returns
 * its length, or -ENAMETOOLONG if that exceeds `size`. */
int64_t gb_http_path_encode(struct gb_http_text key, char *out, size_t size);

#endif
