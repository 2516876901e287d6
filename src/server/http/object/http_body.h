/*
 * Sends an object's value, or ranges of it, as a response body at the client's pace. http_body.c
 * describes the method.
 */
#ifndef GB_SERVER_HTTP_BODY_H
#define GB_SERVER_HTTP_BODY_H

#include "server/http/message/http_conn.h"

/* Prepares to send `count` ranges of the object in request.lookup. Several ranges become a
 * multipart body, whose parts have the Content-Type `type`.
 * Errors: -ENOMEM. */
int gb_http_body_init(struct gb_http_conn *conn, const struct gb_http_range *ranges, size_t count,
                      const char *type);
/* Returns the body's total length, including multipart framing. Call before sending begins. */
uint64_t gb_http_body_length(struct gb_http_conn *conn);
/* Starts reading the rest of the current range. Does nothing if a read is pending or queued, or
 * has failed. Only the read of another page starts while unsent chunks remain. */
void gb_http_body_read(struct gb_http_conn *conn);
/* The reader's on_chunk and on_done callbacks for the body. A lookup that also reads the value
 * calls them too. `arg` is the struct gb_http_conn. */
int gb_http_body_chunk(void *arg, const struct goblin_chunk *chunk);
void gb_http_body_done(void *arg, int result, const struct goblin_info *info);
/* Switches to the object's memory file if the object is hot (http_hot.h). Call before sending the
 * first byte. */
void gb_http_body_use_hot_copy(struct gb_http_conn *conn);
/* Writes as much as has been read and the socket accepts, and reads more as needed. Returns true
 * when the whole body has been sent. */
bool gb_http_body_send(struct gb_http_conn *conn);
/* Like gb_http_body_send, as a gb_http_producer_fn. After a failed read it fetches the remainder
 * from the origin if it can, and otherwise aborts the connection. */
bool gb_http_body_produce(struct gb_http_conn *conn);
/* Releases the chunks and the pin, and cancels any pending read. body.active stays set
 * until that read has ended. */
void gb_http_body_clean(struct gb_http_conn *conn);
/* Discards the chunks, the pin, the ranges and any error, so that the body can be prepared
 * again. */
void gb_http_body_reset(struct gb_http_conn *conn);

#endif
