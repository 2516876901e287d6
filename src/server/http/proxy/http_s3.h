/*
 * The signatures of --s3. The proxy verifies each client's signature, and signs its own requests to
 * the origin with that client's key. See docs/adr/0037-s3-signatures.md.
 *
 * Threads: the connection's event loop.
 */
#ifndef GB_SERVER_HTTP_S3_H
#define GB_SERVER_HTTP_S3_H

#include "server/http/message/http_response.h"
#include "server/origin/origin.h"

struct gb_http_input;
struct gb_http_s3;

/* Verifies the request's signature and sets its `s3` state and its key, or responds with an
 * error. */
enum gb_http_outcome gb_http_s3_begin(struct gb_http_conn *conn);
bool gb_http_s3_is_cacheable(const struct gb_http_s3 *s3);
/* Converts a path at the origin into the path for the client's host name, by removing a bucket that
 * the host name implies. Returns false if the path is outside that bucket. */
bool gb_http_s3_map_location(const struct gb_http_s3 *s3, struct gb_http_text *path);
/* Returns the query that is sent to the origin, in canonical form. */
struct gb_http_text gb_http_s3_query(const struct gb_http_s3 *s3);
/* Returns the verified access key id, which is empty for an unsigned request. */
struct gb_http_text gb_http_s3_identity(const struct gb_http_s3 *s3);
/* Returns whether the client's header of this name must not be sent to the origin. */
bool gb_http_s3_withholds(const struct gb_http_s3 *s3, struct gb_http_text name);

/* Sets the path in `args`, and the signature headers if the client has signed. They stay valid
 * until the next call. Errors: -ENOMEM. */
int gb_http_s3_sign(struct gb_http_conn *conn, struct gb_origin_fetch_args *args);

/* Returns whether the body has signed chunks, and so must go through gb_http_s3_send. `s3` may be
 * NULL. */
bool gb_http_s3_has_chunks(const struct gb_http_s3 *s3);
/* Consumes a step's input: verifies each complete chunk, signs it again and sends it to the origin.
 * An empty input ends the body and sends the last chunk. Returns false if the request has been
 * suspended, or refused with an error response. */
bool gb_http_s3_send(struct gb_http_conn *conn, struct gb_http_input *input);

/* Responds with an error in S3's XML format. If `code` is NULL, the status determines it. */
enum gb_http_outcome gb_http_s3_respond_error(struct gb_http_conn *conn, int status,
                                              const char *code, const char *message);

void gb_http_s3_clean(struct gb_http_conn *conn);

#endif
