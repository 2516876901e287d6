/*
 * HTTP on a connection of server/conn: one request at a time, through these phases.
 *
 * A request's `step` is called with no input in PREPARE (a PUT only), with each piece of the body
 * in BODY, and with no input in HANDLE until it responds. It may respond earlier; if part of the
 * body is then unread, the connection closes after the response.
 *
 * Threads: the loop's.
 */
#ifndef GB_SERVER_HTTP_SESSION_H
#define GB_SERVER_HTTP_SESSION_H

#include "server/http/message/http_conn.h"

extern const struct gb_conn_ops gb_http_session_ops;

/* ---- http.c -------------------------------------------------------------------------------- */

/* Drops one of http->refs. */
void gb_http_release(struct gb_http *http);

/* ---- http_request.c, http_route.c ---------------------------------------------------------- */

/* Parses a head, and gives the request its step or responds. With a status in `refusal` it only
 * responds. */
void gb_http_begin(struct gb_http_conn *conn, struct gb_http_text head, int refusal);
/* Counts and logs the request, and cleans it up. */
void gb_http_complete(struct gb_http_conn *conn);
/* Frees what the request holds, unless something of it is still in use: then once more later. */
void gb_http_clean(struct gb_http_conn *conn);
/* Gives a request that is not proxied its step, or answers it. */
enum gb_http_outcome gb_http_route(struct gb_http_conn *conn);

#endif
