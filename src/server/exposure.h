/*
 * The rule that keeps the store's keys from clients without a credential, for all protocols.
 *
 * All listeners reach the same store, so a password on one protects nothing while another needs
 * none. A TCP listener that reaches keys without a credential is *exposed* if other hosts can
 * reach it, or if another listener asks for a credential. The server then refuses to start, unless
 * the operator has named the listener as *open*. A unix socket is protected by its permissions.
 *
 * Two kinds of listener are restricted instead of refused:
 * - Beside a credential, the admin listener and a listener that the user did not ask for serve only
 *   health checks and metrics.
 * - Without any credential, a listener that the user did not ask for is *confined* to loopback.
 *
 * For example, `--redis :6379 --auth-file F --http 127.0.0.1:8080` is refused, because any local
 * user could read the values over HTTP. With `--admin 9090` in place of --http, it starts.
 */
#ifndef GB_SERVER_EXPOSURE_H
#define GB_SERVER_EXPOSURE_H

#include <stddef.h>

#include <goblin/error.h>

#include "server/loop/loop.h"

struct gb_server_listen;

/* Who reaches keys through a listener, by its own options. */
enum gb_key_access {
    GB_KEYS_NOT_REACHED, /* it serves none, or the origin of a proxy decides */
    GB_KEYS_WITH_LOGIN,  /* a password or a client certificate */
    GB_KEYS_WITH_TOKEN,  /* the token file may still let anyone read */
    GB_KEYS_FOR_ANYONE,
};

struct gb_exposure {
    /* The caller sets these. */
    enum gb_key_access access;
    const char *protection; /* the option that would protect the keys, for messages */
    bool is_open;
    bool is_default; /* the user did not ask for the listener */

    /* gb_exposure_apply sets these. */
    enum gb_anonymous anonymous;
    bool is_confined;
    bool is_exposed; /* and is served all the same, because it is open */
};

/* Applies the rule to all listeners. A confined listener's new address is in its `own_address`.
 * Errors: GOBLIN_EOPTION for an exposed listener, with both remedies; those of gb_listen_resolve.
 * Blocks: while it resolves host names. */
int gb_exposure_apply(struct gb_server_listen *listen, size_t count, struct goblin_error *error);

/* If the rule has restricted the listener, describes that and how to lift it, and returns true. */
bool gb_exposure_describe(const struct gb_server_listen *listen, struct goblin_error *out);

#endif
