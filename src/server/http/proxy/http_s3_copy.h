/*
 * Finding and checking the stored copy of an S3 object.
 *
 * Threads: the loop's.
 */
#ifndef GB_SERVER_HTTP_S3_COPY_H
#define GB_SERVER_HTTP_S3_COPY_H

#include "server/http/message/http_conn.h"
#include "server/origin/origin_grant.h"

struct gb_origin_follower *gb_http_s3_copy_follow_writer(struct gb_http_conn *conn, const char *id);

bool gb_http_s3_copy_may_exist(struct gb_http_conn *conn, const struct gb_origin_marker *marker);

bool gb_http_s3_copy_matches(const struct gb_http_conn *conn, const struct gb_origin_grant *grant);

bool gb_http_s3_copy_lacks_pages(const struct gb_http_conn *conn);

bool gb_http_s3_copy_apply_grant(struct gb_http_conn *conn, const struct gb_origin_grant *grant,
                                 struct goblin_info info, const struct gb_origin_record *record);

#endif
