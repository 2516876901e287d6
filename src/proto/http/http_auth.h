/*
 * Extracts the credentials of an HTTP request.
 *
 * Threads: any; the functions are pure and allocate nothing.
 */
#ifndef GB_PROTO_HTTP_AUTH_H
#define GB_PROTO_HTTP_AUTH_H

#include "proto/http/http_text.h"

#define GB_HTTP_AUTH_BYTES 1536u /* size limit of a decoded user name and password */

/* Returns the secret in the value of an Authorization field: a bearer token (RFC 6750), or the
 * password of the Basic scheme (RFC 7617), which is decoded into `scratch`. Returns an absent text
 * if the field has neither. */
struct gb_http_text gb_http_auth_secret(struct gb_http_text authorization,
                                        char scratch[GB_HTTP_AUTH_BYTES]);

/* Returns whether the Authorization field or the query has an AWS signature of version 2 or 4.
 * Either argument may be absent. */
bool gb_http_auth_is_aws(struct gb_http_text authorization, struct gb_http_text query);

#endif
