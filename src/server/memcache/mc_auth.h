/*
 * Authentication on the memcached port, like memcached's -Y option. The credentials come from a
 * file of NAME:PASSWORD lines. A text client logs in with its first command, a `set` of any key to
 * the value "NAME PASSWORD". A binary client uses SASL PLAIN (RFC 4616).
 *
 * The password is everything after the first colon of its line. Blanks around a name, empty lines
 * and lines that start with # or ; are ignored. A name may have several passwords.
 *
 * Threads: each loop has its own table of credentials, and only that loop uses it.
 */
#ifndef GB_SERVER_MC_AUTH_H
#define GB_SERVER_MC_AUTH_H

#include "server/memcache/mc_session.h"

/* Loads a table of credentials from the file at `path`.
 * Errors: those of gb_textfile_open; -EINVAL for a malformed line, or for more than 64 KiB of names
 * and passwords. `error` explains each. */
int gb_mc_auth_load(struct gb_mc_auth **out, const char *path, struct goblin_error *error);
void gb_mc_auth_free(struct gb_mc_auth *auth);

enum gb_mc_auth_occasion { GB_MC_AUTH_AT_SIGNAL, GB_MC_AUTH_AT_LOGIN };

/* Reloads the loop's table, if authentication is enabled. On failure, keeps the old table and logs
 * the error. A login does not log the same error as the previous attempt again. */
void gb_mc_auth_reload(struct gb_mc_loop *mc_loop, enum gb_mc_auth_occasion occasion);

/* Returns whether the table has this name with this password. Takes the same time whether or not
 * they match. */
bool gb_mc_auth_check(const struct gb_mc_auth *auth, struct gb_mc_text name,
                      struct gb_mc_text password);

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
