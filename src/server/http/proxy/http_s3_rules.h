/*
 * Which S3 requests the cache serves, and what their answers depend on.
 *
 * Threads: any.
 */
#ifndef GB_SERVER_HTTP_S3_RULES_H
#define GB_SERVER_HTTP_S3_RULES_H

#include "server/http/message/http_conn.h"
#include "server/s3/s3_target.h"

/* Whether the request reads one object in a way that the cache understands completely. */
bool gb_http_s3_rules_are_met(const struct gb_http_conn *conn, const struct gb_s3_target *target);

/* The start of such a request's canonical query that matters to the origin. */
struct gb_http_text gb_http_s3_rules_query(struct gb_http_text query);

/* Whether such a request's header is left out, because it could change the bytes of the body. */
bool gb_http_s3_rules_omit(struct gb_http_text name);

/* S3 accepts an entity tag without quotes, and the first Java SDK sends them so. If *tags is one,
 * points it at a copy in `buffer` that has them. */
void gb_http_s3_rules_quote(struct gb_http_text *tags, char buffer[GB_HTTP_ETAG_BYTES]);

/* A digest of all that the origin's decision and its headers may depend on: the access key and the
 * other headers in `lines` that a policy can test, and the query. False: out of memory. */
bool gb_http_s3_rules_reader(struct gb_http_text lines, struct gb_http_text query,
                             struct gb_origin_variant *out);

/* Whether the response to a read with this query tells which version of the object is current. */
bool gb_http_s3_rules_show_current(struct gb_http_text query);
bool gb_http_s3_rules_name_version(struct gb_http_text query);
bool gb_http_s3_rules_want_checksums(struct gb_http_text lines, struct gb_http_text query);

/* Whether a successful HEAD with these headers proves that a GET would succeed too. */
bool gb_http_s3_rules_head_suffices(struct gb_http_text lines);

#endif
