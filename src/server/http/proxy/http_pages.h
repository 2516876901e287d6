/*
 * Serves an object that is cached in pages (origin_paging.h). Each page comes from the store or
 * from a fill of its own. http_pages.c describes the method.
 *
 * Threads: the connection's event loop.
 */
#ifndef GB_SERVER_HTTP_PAGES_H
#define GB_SERVER_HTTP_PAGES_H

#include "server/http/message/http_response.h"
#include "server/origin/origin.h"

/* Size of a buffer for a Range header line. */
#define GB_HTTP_PAGES_RANGE_MAX 64u

struct gb_http_pages;

/* How far a request has fallen back from using pages. */
enum gb_http_paging {
    GB_HTTP_PAGING_ON,
    /* The object has changed once; a second change forwards the request. */
    GB_HTTP_PAGING_RESTARTED,
    GB_HTTP_PAGING_OFF,
};

/* Returns whether the request may be served from pages, and may create a record. */
bool gb_http_pages_are_usable(const struct gb_http_conn *conn);

/* Returns whether the client could fetch the pages of a record with these headers. If the record
 * has a Content-Encoding and does not vary by Accept-Encoding, the client must accept that
 * encoding: an origin that omits Vary may still send the encoded bytes only to such clients. */
bool gb_http_pages_accepts_encoding(const struct gb_http_conn *conn, struct gb_http_text lines);

/* Writes a Range header line for the bytes from `first` up to, but excluding, `end`. Returns it. */
struct gb_http_text gb_http_pages_range(char text[GB_HTTP_PAGES_RANGE_MAX], uint64_t first,
                                        uint64_t end);

/* Sets the paging role of a request's first fetch, if the request may use pages. A stale record is
 * revalidated by a GET of its first byte. A client's range becomes a *probe*, a request for the
 * page in which the range begins. args->range then points into `range`. */
void gb_http_pages_plan(struct gb_http_conn *conn, struct gb_origin_fetch_args *args,
                        char range[GB_HTTP_PAGES_RANGE_MAX]);

/* Returns the request's `headers.lines` for a fetch. While an unencoded record that does not vary
 * by Accept-Encoding is being served, that header is left out. */
struct gb_http_text gb_http_pages_lines(struct gb_http_conn *conn);

/* Responds with the paged object whose record is the request's object, stored under the request's
 * key. A step calls it until it has responded, restarted or forwarded the request. */
enum gb_http_outcome gb_http_pages_serve(struct gb_http_conn *conn);

/* Returns whether all pages for the bytes from `first` up to `end` are stored. Gives up after 4,096
 * pages, and then returns false. */
bool gb_http_pages_are_stored(struct gb_loop *loop, const struct gb_origin_record *record,
                              uint64_t first, uint64_t end);

/* Frees the request's paging state, if it has any. */
void gb_http_pages_clean(struct gb_http_conn *conn);

#endif
