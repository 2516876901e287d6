/* The fence in front of a request that reads a replicated store. Threads: the loop's. */
#ifndef GB_SERVER_HTTP_FENCE_H
#define GB_SERVER_HTTP_FENCE_H

#include "server/http/message/http_conn.h"

/* A request's fence or administrative call. */
struct gb_http_cluster_call {
    union {
        struct gb_fence fence;
        struct gb_admin admin;
    };
    /* The step that follows a fence. */
    enum gb_http_outcome (*step)(struct gb_http_conn *conn, struct gb_http_input *input);
    char *text; /* owned; why an administrative call failed, a page of a backup, or NULL */
    int result;
    bool begun;
    bool busy; /* the backend has it */
};

/* Allocates the request's call, and puts a fence in front of its step if that `reads` the store. */
enum gb_http_outcome gb_http_fence_prepare(struct gb_http_conn *conn, bool reads);
/* Frees the call unless the backend still has it. */
void gb_http_fence_clean(struct gb_http_conn *conn);

/* Notes what the backend returned for the request's call, which may be GB_PENDING. */
void gb_http_fence_call_begun(struct gb_http_conn *conn, int result);
/* A pending call is over. The connection may be gone afterwards. */
void gb_http_fence_call_ended(struct gb_http_conn *conn, int result);

#endif
