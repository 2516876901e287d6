/*
 * Gives a client that logs in with NTLM or Negotiate a connection to the origin of its own.
 *
 * Problem: These schemes authenticate a connection instead of a request. Their handshake must stay
 * on one connection, and the origin then takes every request on it for that user's. But libcurl
 * sends a request on any idle connection.
 *
 * Method: A *login* belongs to one connection of a client, and has a private connection pool (a
 * libcurl share). All further requests of that client use this pool, and no other request does.
 * Between its transfers a login is *idle*. Its connection then counts among the loop's idle
 * connections, and against --origin-connections. If either limit is reached, an idle login is
 * disconnected. Its client then gets a 401 from the origin, and logs in again.
 *
 * A login whose last response was a 401 is in a *handshake*, which cannot continue on another
 * connection. So finished logins are disconnected first, and the oldest handshakes have *places*
 * that no other request can take. A client whose handshake was interrupted gets a 503, because it
 * would take a 401 for a wrong password. A handshake that stalls counts as finished.
 *
 * Invariants: A connection that has carried a login's request never enters the loop's common pool.
 * A login is in the idle list exactly if it has a pool and no transfer. Handshakes have at most
 * half of the places that --origin-connections allows.
 *
 * Threads: the loop of the client's connection.
 */
#ifndef GB_SERVER_ORIGIN_LOGIN_H
#define GB_SERVER_ORIGIN_LOGIN_H

#include <stdbool.h>
#include <sys/queue.h>

#include <curl/curl.h>

struct gb_origin_login;
struct gb_origin_loop;

/* The idle logins of a loop, in the order in which they became idle. */
TAILQ_HEAD(gb_origin_logins, gb_origin_login);

/* Returns a login without a connection, or NULL if out of memory. */
struct gb_origin_login *gb_origin_login_create(void);
/* Closes the login's connection and frees it, once its transfers have ended. Accepts NULL. */
void gb_origin_login_release(struct gb_origin_login *login);

/* Returns whether the admission queue is keeping a place for the login's next transfer. Accepts
 * NULL. */
bool gb_origin_login_has_place(const struct gb_origin_login *login);
/* Returns whether its handshake has lost its connection since the last call. Accepts NULL. */
bool gb_origin_login_take_interruption(struct gb_origin_login *login);

/* Makes `easy` use the login's pool. Errors: -ENOMEM. */
int gb_origin_login_begin_transfer(struct gb_origin_login *login, struct gb_origin_loop *home,
                                   CURL *easy);
/* Reverses that, after `easy` has been removed from libcurl's multi handle. */
void gb_origin_login_end_transfer(struct gb_origin_login *login, CURL *easy);

/* Disconnects logins until at most `count_max` are idle. */
void gb_origin_login_limit_idle(struct gb_origin_loop *home, unsigned count_max);

#endif
