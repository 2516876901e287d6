/* Finishing a response: the headers that all have, and the statuses of errors. Threads: the
 * loop's. */
#ifndef GB_SERVER_HTTP_RESPOND_H
#define GB_SERVER_HTTP_RESPOND_H

#include "server/http/message/http_conn.h"

#define GB_HTTP_BUSY_TEXT "the server is at its capacity"

/* Answers with a line of text. */
enum gb_http_outcome gb_http_respond_text(struct gb_http_conn *conn, int status, const char *text);
/* With a copy of `body`, which no cache may keep. */
enum gb_http_outcome gb_http_respond_copy(struct gb_http_conn *conn, int status, const char *type,
                                          struct gb_http_text body);
/* With what a fault of the store means. */
enum gb_http_outcome gb_http_respond_error(struct gb_http_conn *conn, int fault);
/* The same for the result of a read; it tells a damaged value from one that could not be read. */
enum gb_http_outcome gb_http_respond_read_error(struct gb_http_conn *conn, int error);
/* Adds the fields that every answer has, and queues. */
enum gb_http_outcome gb_http_respond(struct gb_http_conn *conn, int status,
                                     struct gb_http_response *response);

#endif
