/*
 * Serving an object that is cached in pages (origin_paging.h), each from the store or from a fill.
 *
 * Threads: the loop's.
 */
#ifndef GB_SERVER_HTTP_PAGES_H
#define GB_SERVER_HTTP_PAGES_H

#include "server/http/message/http_response.h"
#include "server/origin/origin.h"

#define GB_HTTP_PAGES_RANGE_MAX 64u
#define GB_HTTP_PAGES_WAIT_MS   50 /* before a fetch asks for memory again */

struct gb_http_pages;

/* How far a request has fallen back from pages. */
enum gb_http_paging {
    GB_HTTP_PAGING_ON,
    GB_HTTP_PAGING_BY_GET,    /* the origin has refused a HEAD */
    GB_HTTP_PAGING_RESTARTED, /* the object has changed once */
    GB_HTTP_PAGING_OFF,
};

/* Whether the request can be served from a record, and may create one. */
bool gb_http_pages_are_usable(const struct gb_http_conn *conn);

/* Gives the first fetch of a request its role. The range of a probe is written to `range`. */
void gb_http_pages_plan(struct gb_http_conn *conn, struct gb_origin_ask *ask,
                        char range[GB_HTTP_PAGES_RANGE_MAX]);

/* The step for a record in look.object, which is stored under the request's key. */
enum gb_http_outcome gb_http_pages_serve(struct gb_http_conn *conn);

void gb_http_pages_clean(struct gb_http_conn *conn);

#endif
