/*
 * Collects the body of a forwarded request before the origin is asked, so that the origin does not
 * wait for a slow client.
 *
 * A short body stays in RAM, and a longer one goes to the spool. Collecting ends early if the body
 * outgrows --request-spool, or if the spool is full. The origin then gets what has
 * been collected, and the rest at the client's pace. For example, with a bound of 1 GiB, a chunked
 * upload of 3 GiB reaches the origin after its first GiB. One whose Content-Length says 3 GiB is
 * not collected at all.
 *
 * Threads: the connection's event loop.
 */
#ifndef GB_SERVER_HTTP_COLLECT_H
#define GB_SERVER_HTTP_COLLECT_H

#include "server/http/message/http_conn.h"

/* Returns whether the request's body is to be collected, and then prepares for that. */
bool gb_http_collect_begin(struct gb_http_conn *conn);

/* Collects bytes of `input`, which is empty at the end of the body. Returns true if collecting has
 * ended. Otherwise it has consumed all input, or has suspended the request. */
bool gb_http_collect_add(struct gb_http_conn *conn, struct gb_http_input *input);

/* Passes the collected bytes, if any, to the request's follower. Returns true once it has all of
 * them. Otherwise it has suspended the request, or responded with an error. */
bool gb_http_collect_send(struct gb_http_conn *conn);

/* Returns whether the origin has yet to get collected bytes, or the end of a complete body. */
bool gb_http_collect_has_unsent(const struct gb_http_conn *conn);

#endif
