/*
 * The interface that a protocol implements for the server: a name, per-loop state, and callbacks
 * for accepted sockets and for the server's lifecycle.
 *
 * A protocol passes each socket to gb_conn_open (conn/conn.h). protocols.c lists the program's
 * protocols; tests define their own.
 *
 * Threads: the callbacks run on the loop's thread, except `start`, which runs before that begins.
 */
#ifndef GB_SERVER_PROTOCOL_H
#define GB_SERVER_PROTOCOL_H

#include <goblin/goblin.h>

#include "server/util/limits.h"

struct gb_conn_ops;
struct gb_context;
struct gb_loop;
struct gb_listener;

struct gb_protocol {
    const char *name;     /* such as "memcache" or "http"; used in logs, metrics, options */
    const char *tls_name; /* of its TLS listeners, as in the port file; NULL: the same */

    /* An example client command, printed when the server starts. The words ADDRESS, HOST and PORT
     * are replaced with the listener's values. */
    const char *example;

    /* The session of its connections, which determines their reservation. */
    const struct gb_conn_ops *session;

    /* The text sent to a plain-text client for each limit that it may exceed; a TLS client is just
     * disconnected. NULL: such clients wait in the kernel's backlog. */
    const char *refusals[GB_LIMITS_KINDS];

    /* How long a client has for its first request. Until then it is not closed to
     * admit another, which waits instead. */
    int64_t first_request_ms;

    /* Creates the protocol's state for one loop, before any socket is accepted. Called once per
     * loop if the protocol has a listener. `options` are those of its first listener; each
     * gb_listener also carries its own. `*state` is passed to the other callbacks. Returns
     * GOBLIN_OK, or an error with a message in `error`, which keeps the server from starting. May
     * be NULL. */
    int (*start)(struct gb_loop *loop, const void *options, void **state,
                 struct goblin_error *error);

    /* For --check-config: returns the error that `start` would, and changes nothing. `context` has
     * only the listeners, and the store's directories and mode. May be NULL. */
    int (*check)(const void *options, const struct gb_context *context, bool has_objects,
                 struct goblin_error *error);

    /* Serves a connected socket, which is non-blocking, close-on-exec and already counted
     * against the limits.
     * Owns: takes fd, its slot and its reservation, and must pass them to gb_conn_open. */
    void (*accept)(struct gb_loop *loop, void *state, const struct gb_listener *listener, int fd);

    /* Offers the protocol a socket that exceeds the limits and is not counted against them. Returns
     * true if the protocol takes the socket and will respond to its request with a refusal. After
     * false the loop sends one of `refusals`. May be NULL. */
    bool (*refuse)(struct gb_loop *loop, void *state, const struct gb_listener *listener, int fd,
                   enum gb_limits_kind limit);

    /* Reloads certificates, tokens and similar files, on SIGHUP. Logs errors and keeps the old data
     * in that case. May be NULL. */
    void (*reload)(struct gb_loop *loop, void *state);

    /* Called when the loop stops accepting: finish the work in progress and close idle resources.
     * The loop itself drains the connections of conn/conn.h. May be NULL. */
    void (*drain)(struct gb_loop *loop, void *state);

    /* Called when the loop ends: close everything that is still open. The requests of closed
     * connections may still be running afterwards. May be NULL. */
    void (*stop)(struct gb_loop *loop, void *state);

    /* Called once the loop's thread has ended, to free state that those requests use. May be
     * NULL. */
    void (*destroy)(struct gb_loop *loop, void *state);
};

/* Returns the program's protocol with this name, a static object, or NULL if there is none. */
const struct gb_protocol *gb_protocols_find(const char *name);

#endif
