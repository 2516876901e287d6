/*
 * URLs on their way between a cache and its origin.
 *
 * Threads: pure functions, any thread. Nothing is allocated.
 */
#ifndef GB_PROTO_ORIGIN_URL_H
#define GB_PROTO_ORIGIN_URL_H

#include "proto/http/http_text.h"

/* Whether some server could take a segment of this path, as it came, for `..`: also when it is
 * escaped, has parameters, or stands between escaped slashes or backslashes. */
bool gb_origin_url_has_parent(struct gb_http_text path);

/* Whether some server could resolve the path to one above its root. */
bool gb_origin_url_climbs(struct gb_http_text path);

/* Resolves `.` and `..` in a path that begins with a slash and may have a query, in place, as a
 * client would (RFC 3986, 5.2.4). Returns the new length. */
size_t gb_origin_url_remove_dots(char *path, size_t len);

/* `base` is an origin's URL without a last slash. If `location`, an absolute URL or one that begins
 * with a slash, lies below it: the rest, which is empty or begins with `/`, `?` or `#`. Otherwise
 * an absent text. */
struct gb_http_text gb_origin_url_below(struct gb_http_text base, struct gb_http_text location);

/* The path of such a base; empty if it has none. */
struct gb_http_text gb_origin_url_path(struct gb_http_text base);

#endif
