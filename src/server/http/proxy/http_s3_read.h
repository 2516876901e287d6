/*
 * GET and HEAD of an S3 object: shared bytes, with each reader's own permission and headers.
 *
 * A response needs a grant and, unless it has no body, the copy that the grant names
 * (origin_grant.h). Nothing is served without a grant, and headers never come from a copy.
 *
 *     marker -> stored grant, if it is fresh ------------------+
 *            -> a copy may exist: HEAD, perhaps a 1-byte GET --+-> copy -> serve
 *            -> else fetch, which brings both <--- no copy ----+
 *
 * A request that joins another reader's fetch gets its own grant first. Whatever cannot be served
 * this way is forwarded as it came.
 *
 * Threads: the loop's.
 */
#ifndef GB_SERVER_HTTP_S3_READ_H
#define GB_SERVER_HTTP_S3_READ_H

#include "server/http/message/http_conn.h"

struct gb_http_s3_read;

/* Gives a cacheable request, which has its `origin`, its step; or answers. */
enum gb_http_outcome gb_http_s3_read_begin(struct gb_http_conn *conn);
/* The copy has changed between its lookup and its read. */
enum gb_http_outcome gb_http_s3_read_again(struct gb_http_conn *conn);
/* A page has shown that the grant's version is no longer current. */
enum gb_http_outcome gb_http_s3_read_restart(struct gb_http_conn *conn);
void gb_http_s3_read_clean(struct gb_http_conn *conn);

#endif
