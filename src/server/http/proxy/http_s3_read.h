/*
 * Handles a cacheable GET or HEAD of an S3 object (docs/adr/0046-s3-copies-and-grants.md).
 *
 * Problem: many readers should share one stored copy of an object's bytes, but only the origin
 * knows which reader may read them and which headers that reader gets.
 *
 * Method: a response needs a *grant*, the origin's response to this reader, and, unless it has no
 * body, the *copy* that the grant names (origin_grant.h). The object's key holds a *marker*, which
 * lists the copies.
 *
 *     marker -> stored grant, if it is fresh ------------------+
 *            -> a copy may exist: HEAD, perhaps a 1-byte GET --+-> copy -> serve
 *            -> else fetch, which brings both <--- no copy ----+
 *
 * A request that finds another reader's fetch gets its own grant first. A request that cannot be
 * served in this way is forwarded unchanged.
 *
 * Invariants: nothing is served from the cache without a grant, and headers never come from a copy.
 *
 * Threads: the connection's event loop.
 */
#ifndef GB_SERVER_HTTP_S3_READ_H
#define GB_SERVER_HTTP_S3_READ_H

#include "server/http/message/http_conn.h"

struct gb_http_s3_read;

/* Sets the step of a cacheable request that has its `origin` state, or responds with an error. */
enum gb_http_outcome gb_http_s3_read_begin(struct gb_http_conn *conn);
/* Looks up the copy again, after it has changed between its lookup and its read. */
enum gb_http_outcome gb_http_s3_read_repeat_lookup(struct gb_http_conn *conn);
/* Starts again without the grant, after a page has shown that its version is no longer current. */
enum gb_http_outcome gb_http_s3_read_restart(struct gb_http_conn *conn);
void gb_http_s3_read_clean(struct gb_http_conn *conn);

#endif
