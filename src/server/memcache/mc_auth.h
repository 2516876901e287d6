/*
 * Who may use the memcached port: memcached's -Y. A file of lines NAME:PASSWORD, and a `set` of any
 * key whose value is "NAME PASSWORD" as a connection's first command. Binary clients use SASL PLAIN
 * (RFC 4616) against the same file.
 *
 * A password is all that follows the first colon of its line. Blanks around a name, empty lines and
 * lines that start with # or ; are ignored. A name may have several passwords.
 *
 * Threads: a table belongs to its loop.
 */
#ifndef GB_SERVER_MC_AUTH_H
#define GB_SERVER_MC_AUTH_H

#include "server/memcache/mc_session.h"

/* Errors: those of gb_textfile_open; -EINVAL for a malformed line, or more than 64 KiB of names and
 * passwords; explained. */
int gb_mc_auth_load(struct gb_mc_auth **out, const char *path, struct goblin_error *error);
void gb_mc_auth_free(struct gb_mc_auth *auth);

enum gb_mc_auth_occasion { GB_MC_AUTH_AT_SIGNAL, GB_MC_AUTH_AT_LOGIN };

/* Reads the loop's file again, if it has one. If that fails, the table stays and the error is
 * logged; logins do not repeat it. */
void gb_mc_auth_reload(struct gb_mc_loop *home, enum gb_mc_auth_occasion occasion);

/* Whether the table has them; takes as long for the wrong as for the right. */
bool gb_mc_auth_check(const struct gb_mc_auth *auth, struct gb_mc_text name,
                      struct gb_mc_text password);

/* Whether the current command is for gb_mc_auth_take: it is SASL, or needs credentials first. */
static inline bool gb_mc_auth_takes(const struct gb_mc_session *session)
{
    const struct gb_mc_request *request = &session->event.request;
    bool open = request->verb == (request->binary ? GB_MC_VERSION : GB_MC_QUIT);
    return request->verb >= GB_MC_SASL_MECHS || (!session->authenticated && !open);
}

/* Refuses the current command for lack of credentials. */
void gb_mc_auth_deny(struct gb_mc_session *session);

/* Returns as gb_conn_ops.on_bytes. */
ptrdiff_t gb_mc_auth_take(struct gb_mc_session *session, const struct gb_mc_parser *before,
                          const char *data, size_t len, size_t used);

#endif
