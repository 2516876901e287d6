/*
 * Authentication on the memcached port, like memcached's -Y option. The credentials come from a
 * file of NAME:PASSWORD lines. A text client logs in with its first command, a `set` of any key to
 * the value "NAME PASSWORD". A binary client uses SASL PLAIN (RFC 4616).
 *
 * Threads: each loop has its own table of credentials, and only that loop uses it.
 */
#ifndef GB_SERVER_MC_AUTH_H
#define GB_SERVER_MC_AUTH_H

#include "server/conn/passwords.h"
#include "server/memcache/mc_session.h"

/* Calls gb_passwords_reload for the loop's table. */
void gb_mc_auth_reload(struct gb_mc_loop *mc_loop, enum gb_passwords_occasion occasion);

/* Returns whether the current command must go to gb_mc_auth_handle: any SASL command, and before
 * login every command except a binary version or a text quit. */
static inline bool gb_mc_auth_intercepts(const struct gb_mc_session *session)
{
    const struct gb_mc_request *request = &session->event.request;
    bool needs_no_login = request->verb == (request->binary ? GB_MC_VERSION : GB_MC_QUIT);
    return request->verb >= GB_MC_SASL_MECHS || (!session->authenticated && !needs_no_login);
}

/* Refuses the current command because the client has not logged in. Also closes a binary
 * connection. */
void gb_mc_auth_deny(struct gb_mc_session *session);

/* Handles a command for which gb_mc_auth_intercepts is true. The command was parsed from the first
 * `used` bytes of `data`, and `before` is the parser's state before that. Returns as
 * gb_conn_ops.on_bytes does. */
ptrdiff_t gb_mc_auth_handle(struct gb_mc_session *session, const struct gb_mc_parser *before,
                            const char *data, size_t len, size_t used);

#endif
