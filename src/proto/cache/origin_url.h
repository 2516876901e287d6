/*
 * URL handling between a cache and its origin: detects and resolves `..` in paths, and maps the
 * origin's URLs to paths below its base URL.
 *
 * Threads: pure functions, any thread. Nothing is allocated.
 */
#ifndef GB_PROTO_ORIGIN_URL_H
#define GB_PROTO_ORIGIN_URL_H

#include "proto/http/http_text.h"

/* Returns whether some server could interpret a segment of this undecoded path as `..`. That
 * includes a segment that is percent-encoded, has parameters, or is delimited by encoded slashes or
 * by backslashes. */
bool gb_origin_url_has_parent(struct gb_http_text path);

/* Returns whether some server could resolve the path to a location above its root. */
bool gb_origin_url_climbs(struct gb_http_text path);

/* Resolves `.` and `..` in a path that begins with a slash and may have a query, in place, as a
 * client would (RFC 3986, 5.2.4). Returns the new length. */
size_t gb_origin_url_remove_dots(char *path, size_t len);

/* Returns the part of `location` that follows `base`, an origin's URL without a trailing slash.
 * `location` is an absolute URL or begins with a slash. The result is empty or begins with `/`, `?`
 * or `#`; it is absent if `location` is not below `base`. */
struct gb_http_text gb_origin_url_below(struct gb_http_text base, struct gb_http_text location);

/* Returns the path of an origin's base URL, which is empty if it has none. */
struct gb_http_text gb_origin_url_path(struct gb_http_text base);

#endif
