/*
 * The credentials of a request.
 *
 * Threads: pure functions, any thread. Nothing is allocated.
 */
#ifndef GB_PROTO_HTTP_AUTH_H
#define GB_PROTO_HTTP_AUTH_H

#include "proto/http/http_text.h"

#define GB_HTTP_AUTH_BYTES 1536u /* of a decoded user name and password */

/* The secret in the value of an Authorization field: a bearer token (RFC 6750), or the password of
 * Basic (RFC 7617), which then lies in `scratch`. Absent if there is neither. */
struct gb_http_text gb_http_auth_secret(struct gb_http_text authorization,
                                        char scratch[GB_HTTP_AUTH_BYTES]);

/* Whether a request has an AWS signature, of version 2 or 4, in either; both may be absent. */
bool gb_http_auth_is_aws(struct gb_http_text authorization, struct gb_http_text query);

#endif
