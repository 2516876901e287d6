/*
 * Decides which S3 requests are cacheable, and which parts of a request the response depends on.
 *
 * Threads: any.
 */
#ifndef GB_SERVER_HTTP_S3_RULES_H
#define GB_SERVER_HTTP_S3_RULES_H

#include "server/http/message/http_conn.h"
#include "server/s3/s3_target.h"

/* Returns whether the request is cacheable: it reads one object, and the cache understands all of
 * its x-amz headers, query parameters, range and conditions. */
bool gb_http_s3_rules_are_met(const struct gb_http_conn *conn, const struct gb_s3_target *target);

/* Returns the canonical query of a cacheable request without x-id, which does not matter to the
 * origin. */
struct gb_http_text gb_http_s3_rules_query(struct gb_http_text query);

/* Returns whether a cacheable request's header is not sent to the origin, because it could change
 * the bytes of the body. */
bool gb_http_s3_rules_omit(struct gb_http_text name);

/* Points *tags at a quoted copy in `buffer` if it is an entity tag without quotes. S3 accepts such
 * tags, and the first Java SDK sends them. */
void gb_http_s3_rules_quote(struct gb_http_text *tags, char buffer[GB_HTTP_ETAG_BYTES]);

/* Computes the digest that identifies a reader. It covers everything on which the origin's decision
 * and headers may depend: the access key, the other headers in `lines` that a policy can test, and
 * the query. Returns false if memory is short. */
bool gb_http_s3_rules_digest_reader(struct gb_http_text lines, struct gb_http_text query,
                                    struct gb_origin_variant *out);

/* Returns whether the response to a read with this query shows the object's current version. */
bool gb_http_s3_rules_show_current(struct gb_http_text query);
/* Returns whether the query has a versionId. */
bool gb_http_s3_rules_name_version(struct gb_http_text query);
/* Returns whether the request has x-amz-checksum-mode, as a header or in its query. */
bool gb_http_s3_rules_want_checksums(struct gb_http_text lines, struct gb_http_text query);

/* Returns whether a successful HEAD with these response headers proves that a GET would succeed. */
bool gb_http_s3_rules_head_suffices(struct gb_http_text lines);

#endif
