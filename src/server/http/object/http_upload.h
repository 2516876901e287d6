/*
 * Writes the body of a PUT to the store, buffered or streamed. http_upload.c describes the method.
 */
#ifndef GB_SERVER_HTTP_UPLOAD_H
#define GB_SERVER_HTTP_UPLOAD_H

#include "server/http/message/http_conn.h"

/* Prepares to receive the body; repeated calls do nothing. The caller must not accept the body
 * while upload.busy. */
void gb_http_upload_begin(struct gb_http_conn *conn);
/* Consumes body bytes from `input`. If both buffers are in use, leaves the rest there and suspends
 * the request. */
void gb_http_upload_consume(struct gb_http_conn *conn, struct gb_http_input *input);
/* Returns whether the upload has failed and the response should not wait for the rest of the
 * body. */
bool gb_http_upload_should_respond_early(const struct gb_http_conn *conn);
/* Returns whether the upload was refused for lack of space and is so large that freeing space would
 * not help. */
bool gb_http_upload_can_never_fit(const struct gb_http_conn *conn);
/* Completes the upload after the last body byte. Returns true once upload.result is final. After
 * false, suspend and call again when the request is resumed. */
bool gb_http_upload_finish(struct gb_http_conn *conn);
/* Puts the buffered value or deletes the request's key, in a single backend call. upload.busy is
 * true until upload.result is known. */
void gb_http_upload_change(struct gb_http_conn *conn, enum gb_change_kind kind);
/* Aborts an unfinished stream, and frees the buffers unless the backend is still using them. */
void gb_http_upload_clean(struct gb_http_conn *conn);

#endif
