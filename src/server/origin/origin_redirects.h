/*
 * Makes the redirects that libcurl follows for a fill part of its response (origin_chain.h).
 *
 * Threads: the fill's home loop.
 */
#ifndef GB_SERVER_ORIGIN_REDIRECTS_H
#define GB_SERVER_ORIGIN_REDIRECTS_H

#include "proto/cache/origin_chain.h"

struct gb_origin_fill;

/* Takes the complete headers in fill->response. Of a redirect that libcurl will follow, it keeps
 * the caching rules and returns 1. Into the final response it writes those rules, and returns 0.
 * Errors: -ENOMEM, -ENAMETOOLONG. */
int gb_origin_redirects_on_head(struct gb_origin_fill *fill, int status);

/* Writes the rules of the fill's redirects into the first `len` bytes of `lines`, the headers of a
 * stored response as updated by a 304. Returns their new length, or -ENAMETOOLONG. */
int64_t gb_origin_redirects_restrict(const struct gb_origin_fill *fill, int status,
                                     char lines[GB_ORIGIN_HEAD_MAX], size_t len);

#endif
