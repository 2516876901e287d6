/*
 * --s3: a proxy that verifies each client's signature, and signs its own requests with that
 * client's key. See docs/adr/0037-s3-signatures.md.
 *
 * Threads: the loop's.
 */
#ifndef GB_SERVER_HTTP_S3_H
#define GB_SERVER_HTTP_S3_H

#include "server/http/message/http_response.h"
#include "server/origin/origin.h"

struct gb_http_input;
struct gb_http_s3;

/* Verifies the request and gives it its `s3` and its key; or responds. */
enum gb_http_outcome gb_http_s3_begin(struct gb_http_conn *conn);
bool gb_http_s3_is_cacheable(const struct gb_http_s3 *s3);
/* Turns a path at the origin into one below the client's host name. False: there is none. */
bool gb_http_s3_map_location(const struct gb_http_s3 *s3, struct gb_http_text *path);
/* The query that the origin gets, in canonical form. */
struct gb_http_text gb_http_s3_query(const struct gb_http_s3 *s3);
/* The verified access key id; empty for an unsigned request. */
struct gb_http_text gb_http_s3_identity(const struct gb_http_s3 *s3);
/* Whether a header of the client's stays behind. */
bool gb_http_s3_withholds(const struct gb_http_s3 *s3, struct gb_http_text name);

/* Gives `ask` its path and signature, which last until the next call. Errors: -ENOMEM. */
int gb_http_s3_sign(struct gb_http_conn *conn, struct gb_origin_fetch_args *ask);

/* Whether the body has signed chunks, and must go through gb_http_s3_send. */
bool gb_http_s3_has_chunks(const struct gb_http_s3 *s3);
/* Sends a step's input to the origin, or the last chunk if it is empty. False: the request is
 * suspended, or has been refused. */
bool gb_http_s3_send(struct gb_http_conn *conn, struct gb_http_input *input);

/* Responds with S3's XML. `code` NULL: the usual one for the status. */
enum gb_http_outcome gb_http_s3_answer(struct gb_http_conn *conn, int status, const char *code,
                                       const char *message);

void gb_http_s3_clean(struct gb_http_conn *conn);

#endif
