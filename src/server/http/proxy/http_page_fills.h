/*
 * Fetches the missing pages of a large object for one client of the caching proxy.
 *
 * The proxy caches a large object of the origin server in *pages* of a fixed size, each stored by
 * itself. The object's *record* holds its headers, its size and the page size. A *page fill* is one
 * request to the origin whose response is cut into pages as it passes (origin_page_fill.h). Several
 * clients can share it, each through a handle called a *follower*. A *span* is a range of the
 * object's bytes that excludes its end.
 *
 * This module requests three kinds of page fills:
 * - The one for the pages that a response lacks.
 * - Those that complete the pages at the ends of a range. For example, with pages of 1 MiB, the
 *   bytes from 1.5 to 4.5 MiB leave pages 1 and 4 incomplete, so those are fetched in the
 *   background.
 * - Parallel ones, the *streams*, which each fetch a later *part* of a long response if a single
 *   request to the origin is slower than the client.
 *
 * Threads: the connection's event loop.
 */
#ifndef GB_SERVER_HTTP_PAGE_FILLS_H
#define GB_SERVER_HTTP_PAGE_FILLS_H

#include "server/http/message/http_conn.h"
#include "server/origin/origin_page_fill.h"

/* Size of a buffer for a Range header line. */
#define GB_HTTP_PAGE_FILLS_RANGE_MAX 64u

/* Writes a Range header line for the span, and returns it. An end of INT64_MAX is left open. */
struct gb_http_text gb_http_page_fills_range(char text[GB_HTTP_PAGE_FILLS_RANGE_MAX],
                                             struct gb_origin_span span);

/* Returns the bytes of `span` from its first missing page to its last; empty if none is missing. */
struct gb_origin_span gb_http_page_fills_find_missing(struct gb_loop *loop,
                                                      const struct gb_origin_record *record,
                                                      struct gb_origin_span span);

/* Returns the span, widened to whole pages within the object. */
struct gb_origin_span gb_http_page_fills_align(const struct gb_origin_record *record,
                                               struct gb_origin_span span);

/* Returns whether the proxy may choose which range it requests from the origin for this client. It
 * may not if the client has signed its headers, because another Range would break the signature. */
bool gb_http_page_fills_are_allowed(const struct gb_http_conn *conn);

/* Starts or joins a page fill for the object that the request has looked up, and sets *out to the
 * follower. The caller sets `pages`, `purpose`, `unshared` and `unstored` in `args`. A signed
 * request is sent with its own range, which must be `pages.requested`. Errors: as
 * gb_http_origin_fetch. */
int gb_http_page_fills_request(struct gb_http_conn *conn, struct gb_origin_fetch_args *args,
                               struct gb_origin_follower **out);

/* Fetches, in the background, the pages that a page fill for `body` leaves incomplete. */
void gb_http_page_fills_complete_edges(struct gb_http_conn *conn, struct gb_origin_span body);

/* A part of a response that a parallel page fill fetches. */
struct gb_http_part {
    struct gb_origin_span span;
    /* NULL: the part is stored, if its span is empty; otherwise it has no page fill. */
    struct gb_origin_follower *page_fill;
};

/* A moment in a response. Two of them show whether the origin or this server limits the speed. */
struct gb_http_progress {
    int64_t ms;
    int64_t cpu_ms; /* that the loop's thread has used */
    uint64_t at;    /* the client's position */
};

/* The parallel page fills of a response, in addition to the request's follower. Initially zero. */
struct gb_http_streams {
    struct gb_http_part *parts; /* owned; `count` parts in their order */
    unsigned count;
    uint64_t first;          /* the offset at which the first part begins */
    uint64_t reserved_bytes; /* space in the store that is set aside for the parts */
    /* The client *keeps up* while it takes the bytes as fast as they arrive. This is the start of
     * the present measurement of that speed; `ms` is 0 if the client does not keep up. */
    struct gb_http_progress since;
    /* When the client began to wait for a page fill that is far behind its position; 0: never. */
    int64_t ahead_ms;
    /* 1 + the count of bytes that had reached the client when it first kept up; 0: it never has. */
    int64_t delivered;
};

/* Reports that the client has all that its page fill has received, and still needs `rest`. Starts
 * parallel page fills if the origin has been slower than the client for a while, or a new page fill
 * if the present one is far from the client's position. Call it only after the origin's response to
 * the request's follower has been found to match the record. */
void gb_http_streams_consider(struct gb_http_conn *conn, struct gb_http_streams *streams,
                              struct gb_origin_span rest);
/* Reports to the request's own page fill and to the parallel ones that the client needs `rest`, and
 * stops following those that have become useless. Returns the follower that is closest to
 * delivering the first byte of `rest`, or NULL, and sets *place to where that byte is. */
struct gb_origin_follower *gb_http_streams_want(struct gb_http_conn *conn,
                                                struct gb_http_streams *streams,
                                                struct gb_origin_span rest,
                                                enum gb_origin_place *place);
/* Stops following all parallel page fills, releases their space in the store, and zeroes
 * `streams`. */
void gb_http_streams_end(struct gb_http_conn *conn, struct gb_http_streams *streams);

#endif
