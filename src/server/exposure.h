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

/* What a client without credentials can do with the objects. */
enum gb_guests {
    GB_GUESTS_AS_CHOSEN, /* only what the listener is meant to offer to everyone */
    GB_GUESTS_REFUSED,
    GB_GUESTS_READ_AS_CHOSEN, /* and a write needs credentials */
    GB_GUESTS_READ,
    GB_GUESTS_WRITE,
};

struct gb_guest_access {
    enum gb_guests guests;
    const char *warning; /* what guests can do, and the remedy; for READ and WRITE. No quotes */
};

/* Returns whether listen[number] is exposed. Blocks: while it resolves host names. */
bool gb_exposure_applies(const struct gb_server_listen *listen, size_t count, size_t number);

#endif
