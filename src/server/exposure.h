/*
 * Finds the listeners that give too much access to clients without credentials, so that the server
 * can warn its operator. One rule serves all protocols.
 *
 * All listeners reach the same store, so a password on one protects nothing while another needs
 * none. A TCP listener is *exposed* in either of two cases:
 *
 * - Anyone can write through it, and other hosts can reach it.
 * - Anyone can read or write through it, although another listener requires credentials for such
 *   access and is reachable no more widely. For example, a memcached port without a password on
 *   localhost undermines a Redis port with a password on localhost.
 *
 * A unix socket is protected by its file's permissions, and is never exposed.
 */
#ifndef GB_SERVER_EXPOSURE_H
#define GB_SERVER_EXPOSURE_H

#include <stddef.h>

struct gb_server_listen;

/* The access to objects that a client has without credentials. */
enum gb_anonymous_level {
    GB_ANONYMOUS_PUBLIC, /* only content that is meant to be public */
    GB_ANONYMOUS_DENIED,
    GB_ANONYMOUS_PUBLIC_READ, /* reads are meant to be public; writes need credentials */
    GB_ANONYMOUS_READ,
    GB_ANONYMOUS_WRITE,
    GB_ANONYMOUS_UNKNOWN, /* a reload could not read the credentials; the former still apply */
};

struct gb_anonymous_access {
    enum gb_anonymous_level level;
    const char *warning; /* for READ and WRITE: the risk and its remedy, without quotes */
};

/* The *scope* of an address: from where it can be reached, from the narrowest to the widest. FILE
 * is a unix socket, and HOST a loopback address. */
enum gb_scope { GB_SCOPE_UNKNOWN, GB_SCOPE_FILE, GB_SCOPE_HOST, GB_SCOPE_NETWORK };

/* Returns the scope of a listener's address. Blocks: while it resolves a host name. */
enum gb_scope gb_exposure_find_scope(const char *address);

/* Returns whether listen[number] is exposed. Blocks: while it finds a scope that is unknown. */
bool gb_exposure_applies(const struct gb_server_listen *listen, size_t count, size_t number);

#endif
