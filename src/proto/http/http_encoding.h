/*
 * Accept-Encoding (RFC 9110, 12.5.3), reduced to a few classes so that clients share variants.
 *
 * A class lists those of gzip, br and zstd that the client accepts, in that order and without
 * weights, or is "identity". `*` stands for gzip alone. A refusal of identity is kept.
 *
 * Threads: pure functions, any thread. Nothing is allocated.
 */
#ifndef GB_PROTO_HTTP_ENCODING_H
#define GB_PROTO_HTTP_ENCODING_H

#include "proto/http/http_text.h"

enum { GB_HTTP_ENCODING_MAX = 32 };

/* `list` joins all lines of the header. Returns its class, written to `out`; or `list` itself if
 * the client accepts neither identity nor any coding of the classes. */
struct gb_http_text gb_http_encoding_reduce(struct gb_http_text list,
                                            char out[GB_HTTP_ENCODING_MAX]);

#endif
