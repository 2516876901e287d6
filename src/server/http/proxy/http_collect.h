/*
 * Collects the whole body of a request before the proxy forwards it to the origin, the web server
 * behind the proxy. The origin then does not have to wait for a client that uploads slowly.
 *
 * http_proxy.c calls gb_http_collect_begin once, and gb_http_collect_add for each piece of the
 * body. When collecting has ended, it starts the request to the origin and calls
 * gb_http_collect_send. A function that has to wait *suspends* the client's request, and is called
 * again when the request is resumed.
 *
 * A short body stays in RAM. A longer body goes to the *spool*, the server's temporary file.
 * Collecting ends early if the body outgrows --request-spool, or if the spool is full. The origin
 * then gets the collected bytes, and the rest at the client's pace. For example, with a limit of 1
 * GiB, a chunked upload of 3 GiB begins to reach the origin after its first GiB. An upload whose
 * Content-Length is 3 GiB is not collected at all.
 *
 * Threads: the connection's event loop.
 */
#ifndef GB_SERVER_HTTP_COLLECT_H
#define GB_SERVER_HTTP_COLLECT_H

#include "server/http/message/http_conn.h"

/* Prepares to collect the request's body. Returns false if the body is not collected: there is
 * none, it is too long, collecting is turned off, or memory is short. */
bool gb_http_collect_begin(struct gb_http_conn *conn);

/* Collects bytes of `input`; an empty `input` marks the end of the body. Returns true if collecting
 * has ended, which may leave bytes in `input`. Otherwise it has consumed all input, or has
 * suspended the request. */
bool gb_http_collect_add(struct gb_http_conn *conn, struct gb_http_input *input);

/* Sends the collected bytes, if any, to the origin, and frees them. Returns true once all are sent,
 * or the origin takes no more. Otherwise it has suspended the request, or responded with an
 * error. */
bool gb_http_collect_send(struct gb_http_conn *conn);

/* Returns whether the origin has yet to get collected bytes, or the end of a complete body. */
bool gb_http_collect_has_unsent(const struct gb_http_conn *conn);

#endif
