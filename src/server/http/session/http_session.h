/*
 * The HTTP session of a connection (server/conn/conn.h). It takes one request at a time through the
 * phases of enum gb_http_phase.
 *
 * The session calls the request's `step`:
 * - in PREPARE, without input, and only for a PUT to the store;
 * - in BODY, with each piece of the body;
 * - in HANDLE, without input, until the step responds.
 *
 * A step may respond in an earlier phase. If part of the body is then unread, the connection closes
 * after the response.
 *
 * Threads: only the thread of the connection's loop.
 */
#ifndef GB_SERVER_HTTP_SESSION_H
#define GB_SERVER_HTTP_SESSION_H

#include "server/http/message/http_conn.h"

extern const struct gb_conn_ops gb_http_session_ops;

/* ---- http.c -------------------------------------------------------------------------------- */

/* Drops one of http->refs, and frees `http` with the last. */
void gb_http_release(struct gb_http *http);

/* ---- http_request.c, http_route.c ---------------------------------------------------------- */

/* Begins a request: parses its head, and responds if that is invalid. If `refusal` is not 0,
 * responds with that status without parsing. */
void gb_http_begin(struct gb_http_conn *conn, struct gb_http_text head, int refusal);
/* Routes a request that has been admitted: either sets its step or responds. */
void gb_http_start(struct gb_http_conn *conn);
/* Counts and logs the finished request, and cleans it up. */
void gb_http_complete(struct gb_http_conn *conn);
/* Frees the request's state and zeroes the request. If an operation is still pending, marks the
 * request as abandoned instead; the operation calls this function again when it ends. */
void gb_http_clean(struct gb_http_conn *conn);
/* Sets the step of a request that is not proxied, or responds with an error. */
enum gb_http_outcome gb_http_route(struct gb_http_conn *conn);

#endif
