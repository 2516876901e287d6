/* The body of a PUT, gathered or streamed: see http_upload.c. */
#ifndef GB_SERVER_HTTP_UPLOAD_H
#define GB_SERVER_HTTP_UPLOAD_H

#include "server/http/message/http_conn.h"

/* Prepares for what comes; may be repeated. The body must wait while upload.busy. */
void gb_http_upload_begin(struct gb_http_conn *conn);
/* Takes of what has come; leaves what must wait, and suspends. */
void gb_http_upload_take(struct gb_http_conn *conn, struct gb_http_input *input);
/* Whether it was refused, and the response should not wait for the rest of the body. */
bool gb_http_upload_is_hopeless(const struct gb_http_conn *conn);
/* Whether it was refused for lack of space, and freeing space would not help. */
bool gb_http_upload_can_never_fit(const struct gb_http_conn *conn);
/* All has come. True: it is stored, or has failed; false: it will resume the connection. */
bool gb_http_upload_finish(struct gb_http_conn *conn);
/* Changes the request's key, in upload.change: upload.busy until it is decided. */
void gb_http_upload_change(struct gb_http_conn *conn, enum gb_change_kind kind);
void gb_http_upload_clean(struct gb_http_conn *conn);

#endif
