/*
 * Keeping S3's readers on one version of an object under --s3-ttl.
 *
 * A `version` is the digest that names a copy (origin_grant.h). Without --s3-ttl, and for requests
 * with a versionId or for a subresource, these functions do nothing.
 *
 * Threads: the loop's.
 */
#ifndef GB_SERVER_HTTP_S3_VERSIONS_H
#define GB_SERVER_HTTP_S3_VERSIONS_H

#include "server/http/message/http_conn.h"
#include "server/origin/origin_downloads.h"

/* The request has been served, and may be part of a download of this object of `size` bytes. */
void gb_http_s3_versions_note(const struct gb_http_conn *conn, struct gb_http_text version,
                              uint64_t size, enum gb_origin_download_source source);

/* Whether serving `version` would continue a download of another one (origin_downloads.h). The
 * request must then be refused. */
bool gb_http_s3_versions_would_mix(const struct gb_http_conn *conn, struct gb_http_text version);
enum gb_http_outcome gb_http_s3_versions_refuse(struct gb_http_conn *conn);

/* Before the follower's response is relayed as it is: ends the object's grants if the response
 * contradicts them. Responds instead if it would mix versions. */
enum gb_http_outcome gb_http_s3_versions_observe(struct gb_http_conn *conn);

#endif
