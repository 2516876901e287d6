/*
 * Serving an object that is cached in pages (origin_paging.h), each from the store or from a fill.
 *
 * A direct download is one response, which nothing can spoil halfway. Here it takes many, so each
 * answer to a page request (origin_match.h) has a reaction that keeps the download working:
 *
 *     answer           before the response has begun        afterwards
 *     the page         send it                              send it
 *     another version  delete the record, start again       delete it, fetch the rest at once
 *     a refusal        forward the client's own request     retry, then cut the response
 *     a passing error  retry, then forward the request      retry for longer, then cut
 *
 * More can be saved before the response begins. So it first waits for the answer to the first
 * missing page after its first one, even if the pages before that one are stored.
 *
 * Threads: the loop's.
 */
#ifndef GB_SERVER_HTTP_PAGES_H
#define GB_SERVER_HTTP_PAGES_H

#include "server/http/message/http_response.h"
#include "server/origin/origin.h"

#define GB_HTTP_PAGES_RANGE_MAX 64u

struct gb_http_pages;

/* How far a request has fallen back from pages. */
enum gb_http_paging {
    GB_HTTP_PAGING_ON,
    GB_HTTP_PAGING_RESTARTED, /* the object has changed once */
    GB_HTTP_PAGING_OFF,
};

/* Whether the request can be served from a record, and may create one. */
bool gb_http_pages_are_usable(const struct gb_http_conn *conn);

/* Whether the request could fetch pages for a record with these headers. An origin that omits Vary
 * may still send an encoded record's bytes only to clients that accept the encoding. */
bool gb_http_pages_suit(const struct gb_http_conn *conn, struct gb_http_text lines);

/* Writes a Range header for the bytes from `first` up to `end`. */
struct gb_http_text gb_http_pages_range(char text[GB_HTTP_PAGES_RANGE_MAX], uint64_t first,
                                        uint64_t end);

/* Gives the first fetch of a request its role. The range of a probe is written to `range`. */
void gb_http_pages_plan(struct gb_http_conn *conn, struct gb_origin_fetch_args *ask,
                        char range[GB_HTTP_PAGES_RANGE_MAX]);

/* The request's `headers.lines`, as the fetches for the record that is being served send them. */
struct gb_http_text gb_http_pages_lines(struct gb_http_conn *conn);

/* The step for a record in look.object, which is stored under the request's key. */
enum gb_http_outcome gb_http_pages_serve(struct gb_http_conn *conn);

/* Whether the pages for the bytes from `first` up to `end` are stored. Gives up, with false, after
 * 4,096 pages. */
bool gb_http_pages_are_stored(struct gb_loop *loop, const struct gb_origin_record *record,
                              uint64_t first, uint64_t end);

void gb_http_pages_clean(struct gb_http_conn *conn);

#endif
