/* An object's bytes, or parts of it, as the client takes them: see http_body.c. */
#ifndef GB_SERVER_HTTP_BODY_H
#define GB_SERVER_HTTP_BODY_H

#include "server/http/message/http_conn.h"

/* Prepares a body of these ranges of the object that was looked at. Errors: -ENOMEM. */
int gb_http_body_init(struct gb_http_conn *conn, const struct gb_http_range *ranges, size_t count,
                      const char *type);
/* How many bytes it is in all. */
uint64_t gb_http_body_length(struct gb_http_conn *conn);
/* Begins to read, if nothing is on its way or has come. */
void gb_http_body_read(struct gb_http_conn *conn);
/* The reader's callbacks, also for a read that the look begins: `arg` is the connection. */
int gb_http_body_chunk(void *arg, const struct goblin_chunk *chunk);
void gb_http_body_done(void *arg, int result, const struct goblin_info *info);
/* Before the first byte goes out: sends from the object's copy, if it is hot (http_hot.h). */
void gb_http_body_use_hot_copy(struct gb_http_conn *conn);
/* Writes what has been read and the socket takes. True: that was all. */
bool gb_http_body_send(struct gb_http_conn *conn);
/* The same as a gb_http_producer_fn, which after a failed read turns to the origin or closes the
 * connection. */
bool gb_http_body_produce(struct gb_http_conn *conn);
void gb_http_body_clean(struct gb_http_conn *conn);
/* Forgets what was read, to begin anew. */
void gb_http_body_drop(struct gb_http_conn *conn);

#endif
