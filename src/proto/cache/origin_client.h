/*
 * What a request says about its client: cookies, and what a signature may cover.
 *
 * Threads: pure functions, any thread. Nothing is allocated.
 */
#ifndef GB_PROTO_ORIGIN_CLIENT_H
#define GB_PROTO_ORIGIN_CLIENT_H

#include "proto/http/http_text.h"

/* What may not change on the way to the origin. Each includes those before it. */
enum gb_origin_signed {
    GB_ORIGIN_SIGNED_NOTHING,
    GB_ORIGIN_SIGNED_METHOD,
    GB_ORIGIN_SIGNED_FIELDS,  /* those that the request has */
    GB_ORIGIN_SIGNED_ABSENCE, /* also that it lacks the others, as with Azure's Shared Key */
};

/* By a field of the request, and by its query, which may be absent. */
enum gb_origin_signed gb_origin_client_signed_field(struct gb_http_text name,
                                                    struct gb_http_text value);
enum gb_origin_signed gb_origin_client_signed_query(struct gb_http_text query);

/* Whether the value of a Cookie field has a cookie of this name. A last `*` stands for any rest. */
bool gb_origin_client_has_cookie(struct gb_http_text cookies, struct gb_http_text name);

#endif
