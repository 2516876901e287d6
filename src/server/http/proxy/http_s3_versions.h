/*
 * Prevents a download in several ranges from mixing two versions of an S3 object. With --s3-ttl,
 * one range may be served from a stored grant and the next from a newer version
 * (origin_downloads.h).
 *
 * A `version` is the digest that names a copy (origin_grant.h). These functions do nothing without
 * --s3-ttl, or for a request with a versionId or for a subresource.
 *
 * Threads: the connection's event loop.
 */
#ifndef GB_SERVER_HTTP_S3_VERSIONS_H
#define GB_SERVER_HTTP_S3_VERSIONS_H

#include "server/http/message/http_conn.h"
#include "server/origin/origin_downloads.h"

/* Records a served request that may be part of a download: a HEAD, or a range that does not check
 * the version. `size` is the size of the object. */
void gb_http_s3_versions_track(const struct gb_http_conn *conn, struct gb_http_text version,
                               uint64_t size, enum gb_origin_download_source source);

/* Returns whether serving `version` would continue a download of another version. The request must
 * then be refused. */
bool gb_http_s3_versions_would_mix(const struct gb_http_conn *conn, struct gb_http_text version);
/* Refuses such a request with 412. */
enum gb_http_outcome gb_http_s3_versions_refuse(struct gb_http_conn *conn);

/* Inspects the follower's response, and returns whether it may be relayed now. If it contradicts
 * the object's stored grants, they end first, so that the client's next request cannot get an older
 * version: the request is then suspended, and its new step calls gb_http_origin_respond again. A
 * response that would mix versions is refused. */
bool gb_http_s3_versions_observe(struct gb_http_conn *conn);
/* Releases the state of gb_http_s3_versions_observe, at the end of the request. */
void gb_http_s3_versions_clean(struct gb_http_conn *conn);

#endif
