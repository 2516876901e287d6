/*
 * Completes and queues responses: adds the headers that all responses share, and maps errors to
 * HTTP statuses. Every function returns GB_HTTP_RESPONDED, so a step can return its result.
 *
 * Threads: only the thread of the connection's loop.
 */
#ifndef GB_SERVER_HTTP_RESPOND_H
#define GB_SERVER_HTTP_RESPOND_H

#include "server/http/message/http_conn.h"

#define GB_HTTP_BUSY_TEXT "the server is at its capacity: " /* followed by the resource */

/* Responds with 503, and names the resource that is short. */
enum gb_http_outcome gb_http_respond_busy(struct gb_http_conn *conn, enum gb_limits_kind limit);

/* Responds with one line of plain text or, on an S3 connection, with S3's XML error document. */
enum gb_http_outcome gb_http_respond_text(struct gb_http_conn *conn, int status, const char *text);
/* Responds with a copy of `body`, marked "Cache-Control: no-store". `type` is its Content-Type. */
enum gb_http_outcome gb_http_respond_copy(struct gb_http_conn *conn, int status, const char *type,
                                          struct gb_http_text body);
/* Responds with the status and text that correspond to a result code of the store or backend. */
enum gb_http_outcome gb_http_respond_error(struct gb_http_conn *conn, int error);
/* Like gb_http_respond_error, for the result of a read. A Goblin-Error header distinguishes a
 * damaged value from one that could not be read. */
enum gb_http_outcome gb_http_respond_read_error(struct gb_http_conn *conn, int error);
/* Responds with 403 when the listener, and not a token, is the obstacle. The text is also in a
 * Goblin-Refusal header, for clients that read no body. */
enum gb_http_outcome gb_http_respond_refusal(struct gb_http_conn *conn, const char *text);
/* Adds the common headers to `response`, decides whether the connection stays open, and queues the
 * response. Sends 502 instead if the headers did not fit. */
enum gb_http_outcome gb_http_respond(struct gb_http_conn *conn, int status,
                                     struct gb_http_response *response);

#endif
