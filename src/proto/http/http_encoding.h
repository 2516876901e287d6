/*
 * Normalizes Accept-Encoding (RFC 9110, 12.5.3) to one of a few values, called classes, so that
 * different clients share the cached variants of a response.
 *
 * A class lists those of gzip, br and zstd that the client accepts, in that order and without
 * weights, or is "identity" if there are none. Of the three, `*` selects only gzip. A refusal of
 * identity is preserved as "identity;q=0".
 *
 * Threads: any; the function is pure and allocates nothing.
 */
#ifndef GB_PROTO_HTTP_ENCODING_H
#define GB_PROTO_HTTP_ENCODING_H

#include "proto/http/http_text.h"

enum { GB_HTTP_ENCODING_MAX = 32 };

/* Writes the class of `list` to `out` and returns it. `list` is all lines of the header, joined.
 * Returns `list` itself if the client accepts none of identity, gzip, br and zstd. */
struct gb_http_text gb_http_encoding_reduce(struct gb_http_text list,
                                            char out[GB_HTTP_ENCODING_MAX]);

#endif
