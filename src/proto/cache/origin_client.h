/*
 * Inspects a request for data that is specific to its client: cookies, and signatures that cover
 * parts of the request.
 *
 * Threads: pure functions, any thread. Nothing is allocated.
 */
#ifndef GB_PROTO_ORIGIN_CLIENT_H
#define GB_PROTO_ORIGIN_CLIENT_H

#include "proto/http/http_text.h"

/* The parts of a request that a signature may cover, and that therefore must reach the origin
 * unchanged. Each level includes the previous ones. */
enum gb_origin_signed {
    GB_ORIGIN_SIGNED_NOTHING,
    GB_ORIGIN_SIGNED_METHOD,
    GB_ORIGIN_SIGNED_FIELDS,  /* the fields that the request has */
    GB_ORIGIN_SIGNED_ABSENCE, /* also the absence of other fields, as with Azure's Shared Key */
};

/* These return the parts that may be signed, as indicated by one field of the request or by its
 * query. The query may be absent. */
enum gb_origin_signed gb_origin_client_signed_field(struct gb_http_text name,
                                                    struct gb_http_text value);
enum gb_origin_signed gb_origin_client_signed_query(struct gb_http_text query);

/* Returns whether the value of an Authorization field has a scheme that authenticates the whole
 * connection, such as NTLM or Negotiate (RFC 4559). */
bool gb_origin_client_authenticates_connection(struct gb_http_text authorization);

/* Returns whether the value of a Cookie field has a cookie called `name`. A trailing `*` in `name`
 * or `.*` matches any suffix. */
bool gb_origin_client_has_cookie(struct gb_http_text cookies, struct gb_http_text name);

#endif
