/*
 * Serves an object that is cached in pages (origin_paging.h). Its bytes come from the store or from
 * a page fill (origin_page_fill.h). http_pages.c describes the method.
 *
 * Threads: the connection's event loop.
 */
#ifndef GB_SERVER_HTTP_PAGES_H
#define GB_SERVER_HTTP_PAGES_H

#include "server/http/message/http_response.h"
#include "server/origin/origin.h"

struct gb_http_pages;

/* How far a request has fallen back from using pages. */
enum gb_http_paging {
    GB_HTTP_PAGING_ON,
    /* A request has failed, and only the client's own may follow; with --s3, one more try. */
    GB_HTTP_PAGING_RESTARTED,
};

/* Returns whether the request may be served from pages, and may create a record. */
bool gb_http_pages_are_usable(const struct gb_http_conn *conn);

/* Returns whether the client could fetch the pages of a record with these headers. If the record
 * has a Content-Encoding and does not vary by Accept-Encoding, the client must accept that
 * encoding: an origin that omits Vary may still send the encoded bytes only to such clients. */
bool gb_http_pages_accepts_encoding(const struct gb_http_conn *conn, struct gb_http_text lines);

/* Returns whether the response from the record that is the request's object would need a page that
 * is not stored. A HEAD needs all of them, because ranges may follow it. */
bool gb_http_pages_are_missing(struct gb_http_conn *conn);

/* Responds with the paged object whose record is the request's object, stored under the request's
 * key. The request's follower, if any, is the page fill that has made the record. A step calls this
 * function until it has responded, restarted or forwarded the request. */
enum gb_http_outcome gb_http_pages_serve(struct gb_http_conn *conn);

/* Returns the bytes of its range that a paged response has yet to send; 0 without pages. */
uint64_t gb_http_pages_unsent_bytes(const struct gb_http_conn *conn);

/* Keeps the pages of the next `bytes` of a slow response from being the next to be evicted. Only
 * the current page is pinned. Does nothing for a response without pages. */
void gb_http_pages_keep_next(struct gb_http_conn *conn, uint64_t bytes);

/* Frees the request's paging state, if it has any. */
void gb_http_pages_clean(struct gb_http_conn *conn);

#endif
