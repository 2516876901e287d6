/*
 * Finds the listeners that an operator should be warned about, by one rule for all protocols.
 *
 * All listeners reach the same store, so a password on one protects nothing while another needs
 * none. A TCP listener is *exposed* if
 *
 *   - anyone can write through it, and other hosts can reach it; or
 *   - anyone can read or write through it, and it can be reached from everywhere that a listener
 *     which needs credentials for that can.
 *
 * A unix socket has its file's permissions, and is never exposed.
 */
#ifndef GB_SERVER_EXPOSURE_H
#define GB_SERVER_EXPOSURE_H

#include <stdbool.h>
#include <stddef.h>

struct gb_server_listen;

/* The access to objects that a client has without credentials. */
enum gb_anonymous_level {
    GB_ANONYMOUS_PUBLIC, /* only content that is meant to be public */
    GB_ANONYMOUS_DENIED,
    GB_ANONYMOUS_PUBLIC_READ, /* reads are meant to be public; writes need credentials */
    GB_ANONYMOUS_READ,
    GB_ANONYMOUS_WRITE,
};

struct gb_anonymous_access {
    enum gb_anonymous_level level;
    const char *warning; /* the risk and its remedy; for READ and WRITE. No quotes */
};

/* Returns whether listen[number] is exposed. Blocks: while it resolves host names. */
bool gb_exposure_applies(const struct gb_server_listen *listen, size_t count, size_t number);

#endif
