/*
 * Finds and checks the *copy* of an S3 object: the stored bytes of one version, which all readers
 * share (origin_grant.h). http_s3_read.c uses these functions.
 *
 * Threads: the connection's event loop.
 */
#ifndef GB_SERVER_HTTP_S3_COPY_H
#define GB_SERVER_HTTP_S3_COPY_H

#include "server/http/message/http_conn.h"
#include "server/origin/origin_grant.h"

/* Sets the request's key to that of the copy `id`, and follows the fill that is streaming this copy
 * to the store, whatever query started the fill. Returns NULL if there is no such fill. */
struct gb_origin_follower *gb_http_s3_copy_follow_writer(struct gb_http_conn *conn, const char *id);

/* Returns whether a copy that the marker lists may be stored, or is being stored. A single copy is
 * checked, which changes the request's key. Several copies count as yes. */
bool gb_http_s3_copy_may_exist(struct gb_http_conn *conn, const struct gb_origin_marker *marker);

enum gb_http_s3_copy_result {
    GB_HTTP_S3_COPY_PENDING, /* the step must return GB_HTTP_PENDING, and call again */
    GB_HTTP_S3_COPY_FOUND,   /* the copy is the request's object */
    GB_HTTP_S3_COPY_MISSING,
};

/* Looks up a usable copy of the grant's version, which changes the request's key. Each call makes
 * one lookup. *tried counts those that have been discarded; set it to 0 for a new search. */
enum gb_http_s3_copy_result gb_http_s3_copy_find(struct gb_http_conn *conn,
                                                 const struct gb_origin_grant *grant,
                                                 const struct gb_origin_marker *marker,
                                                 size_t *tried);

/* Returns whether the request's object is paged and the store lacks a page of the requested
 * bytes. */
bool gb_http_s3_copy_lacks_pages(const struct gb_http_conn *conn);

/* Fills the request's object with the grant's headers. `info` describes the bytes, and `record`
 * their pages; `record` may be NULL. Returns false if memory is short or the headers do not fit. */
bool gb_http_s3_copy_apply_grant(struct gb_http_conn *conn, const struct gb_origin_grant *grant,
                                 struct goblin_info info, const struct gb_origin_record *record);

/* Returns whether the request's range or conditions expect another size or version than the grant
 * has. The client may have learnt of a newer version from a listing. */
bool gb_http_s3_copy_contradicts_grant(struct gb_http_conn *conn,
                                       const struct gb_origin_grant *grant);

#endif
