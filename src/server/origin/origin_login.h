/*
 * Gives each client of the proxy that logs in with NTLM or Negotiate its own connection to the
 * origin server.
 *
 * Problem: These schemes authenticate a connection instead of a request. Their handshake of several
 * requests must stay on one connection, and the origin then treats every request on that connection
 * as coming from the same user. But libcurl sends a request on any idle connection.
 *
 * Method: A *login* is created for a client's connection by its first request with such a scheme
 * (http_origin_request.c). The login has a private connection pool (a libcurl share). All further
 * requests of that client use this pool, and no other request does. A *transfer* is one request to
 * the origin with its response, and between its transfers a login is *idle*. Its connection then
 * counts among the event loop's idle connections, and against --origin-connections. If either limit
 * is reached, an idle login is disconnected. Its client then gets a 401 from the origin, and logs
 * in again.
 *
 * A login whose last response was a 401 is in a *handshake*, which cannot continue on another
 * connection. So logins that have finished their handshake are disconnected first. The oldest
 * handshakes also get a *place*: the admission queue, which limits the number of transfers
 * (origin_queue.h), keeps one transfer free for each of them. If a handshake is disconnected all
 * the same, its client gets a 503, because it would take a 401 to mean a wrong password. A
 * handshake whose client does not continue it in time counts as finished.
 *
 * Invariants: A connection that has carried a login's request never enters the loop's common pool.
 * A login is in the loop's list of idle logins exactly if it has a pool and no transfer. Handshakes
 * have places for at most half of the transfers that --origin-connections allows.
 *
 * Threads: the event loop of the client's connection.
 */
#ifndef GB_SERVER_ORIGIN_LOGIN_H
#define GB_SERVER_ORIGIN_LOGIN_H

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
/* Returns whether the login was disconnected during a handshake since the last call. Accepts
 * NULL. */
bool gb_origin_login_take_interruption(struct gb_origin_login *login);

/* Makes the libcurl transfer `easy` use the login's pool. `home` is the state of the client's event
 * loop. Errors: -ENOMEM. */
int gb_origin_login_begin_transfer(struct gb_origin_login *login, struct gb_origin_loop *home,
                                   CURL *easy);
/* Detaches `easy` from the pool, and notes from its status whether the handshake continues. Call it
 * after `easy` has been removed from libcurl's multi handle. */
void gb_origin_login_end_transfer(struct gb_origin_login *login, CURL *easy);

/* Disconnects logins until at most `count_max` are idle. */
void gb_origin_login_limit_idle(struct gb_origin_loop *home, unsigned count_max);

#endif
