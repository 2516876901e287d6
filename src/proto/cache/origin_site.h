/*
 * The *site* is the prefix of a proxy's cache keys when the proxy preserves hosts: "http://HOST" or
 * "https://HOST", in lower case and without the scheme's default port. The request's target follows
 * the site.
 *
 * Threads: pure functions, any thread. Nothing is allocated.
 */
#ifndef GB_PROTO_ORIGIN_SITE_H
#define GB_PROTO_ORIGIN_SITE_H

#include "proto/http/http_text.h"

enum { GB_ORIGIN_SITE_MAX = 272 };

/* Writes the site for `host`, the value of a Host field, which may be absent. `secure` selects
 * https. Returns the length, or -EINVAL if the host is too long or has an invalid character. */
int64_t gb_origin_site_write(bool secure, struct gb_http_text host, char out[GB_ORIGIN_SITE_MAX]);

/* Returns the length of the site at the start of a key, or 0 if the key has none. */
size_t gb_origin_site_len(struct gb_http_text key);

/* Switches a key that has a site between http and https, in place, and returns its new length. The
 * buffer must have space for one more byte. */
size_t gb_origin_site_switch(char *key, size_t len);

/* Returns whether web frameworks take the site's name, scheme or path, or the method, from this
 * request header. They do not list it in Vary. Its name has at most 32 bytes. */
bool gb_origin_site_is_named_by(struct gb_http_text header);

/* Returns the set of such headers in the Vary list `vary`, in their usual spelling. */
unsigned gb_origin_site_headers_in(struct gb_http_text vary);

/* Takes a header out of a set. Returns false if the set is empty. */
bool gb_origin_site_next_header(unsigned *set, struct gb_http_text *name);

#endif
