/*
 * The *site* in front of a proxy's key when it preserves hosts: "http://HOST" or "https://HOST",
 * in lower case and without the scheme's default port. The request's target follows it.
 *
 * Threads: pure functions, any thread. Nothing is allocated.
 */
#ifndef GB_PROTO_ORIGIN_SITE_H
#define GB_PROTO_ORIGIN_SITE_H

#include "proto/http/http_text.h"

enum { GB_ORIGIN_SITE_MAX = 272 };

/* `host` is the value of a Host field, or absent. Returns the length, or -EINVAL. */
int64_t gb_origin_site_write(bool secure, struct gb_http_text host, char out[GB_ORIGIN_SITE_MAX]);

/* The length of the site that a key begins with; 0: it has none. */
size_t gb_origin_site_len(struct gb_http_text key);

/* Gives a key that has a site the other scheme, in place. There must be room for one more byte.
 * Returns its new length. */
size_t gb_origin_site_switch(char *key, size_t len);

#endif
