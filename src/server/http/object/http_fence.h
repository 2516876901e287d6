/*
 * Makes reads on a cluster node linearizable. Before a request reads the local store, it waits for
 * a *fence* (replicated.h), after which the store has every write acknowledged before the fence
 * began. Administrative calls (http_cluster.c) use the same state to wait for the backend.
 *
 * Threads: only the thread of the connection's loop.
 */
#ifndef GB_SERVER_HTTP_FENCE_H
#define GB_SERVER_HTTP_FENCE_H

#include "server/http/message/http_conn.h"

/* A request's call to the replicated backend: a fence or an administrative call. */
struct gb_http_cluster_call {
    union {
        struct gb_fence fence;
        struct gb_admin admin;
    };
    /* The step that serves the request once the fence has passed. */
    enum gb_http_outcome (*next_step)(struct gb_http_conn *conn, struct gb_http_input *input);
    char *text; /* owned; an administrative call's error text or response body, or NULL */
    int result;
    bool begun;
    bool busy; /* the call is pending in the backend */
};

/* Allocates request.cluster. If the request `reads` the store, also makes its step wait for a fence
 * first. Responds with an error if memory is short. */
enum gb_http_outcome gb_http_fence_prepare(struct gb_http_conn *conn, bool reads);
/* Frees the call, unless it is still pending. */
void gb_http_fence_clean(struct gb_http_conn *conn);

/* Records the backend's return value for the request's call. With GB_PENDING, takes a reference to
 * the connection until gb_http_fence_call_ended. */
void gb_http_fence_call_begun(struct gb_http_conn *conn, int result);
/* Records the result of a pending call, and resumes the request. `conn` may have been freed on
 * return. */
void gb_http_fence_call_ended(struct gb_http_conn *conn, int result);

#endif
