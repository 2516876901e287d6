/*
 * Finds the pages that a response lacks, and requests page fills for them (origin_page_fill.h): the
 * one that it needs, parallel ones, and those that complete the pages at the ends of a first range.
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

/* Returns whether the cache may choose the range that it sends for this client. */
bool gb_http_page_fills_are_allowed(const struct gb_http_conn *conn);

/* Starts or joins a page fill of the record that is the request's object. The caller sets `pages`,
 * `purpose`, `unshared` and `unstored` in `args`. A signed request is sent with its own range,
 * which must be `pages.requested`. Errors: as gb_http_origin_fetch. */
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

struct gb_http_progress {
    int64_t ms;
    int64_t cpu_ms; /* that the loop's thread has used */
    uint64_t at;    /* the client's position */
};

/* The parallel page fills of a response, in addition to the request's follower. Initially zero. */
struct gb_http_streams {
    struct gb_http_part *parts; /* owned; `count` parts in their order */
    unsigned count;
    uint64_t first;                /* the offset at which the first part begins */
    uint64_t reserved_bytes;       /* see gb_origin_reserve_store */
    struct gb_http_progress since; /* when the client began to keep up; `ms` is 0 if it does not */
    int64_t ahead_ms;  /* when it began to wait for a page fill that is pages behind it; 0: never */
    int64_t delivered; /* 1 + gb_conn_delivered when the client first kept up; 0: it never has */
};

/* Reports that the client has all that its page fill has received, and still needs `rest`. Starts
 * parallel page fills if the origin has been the slower of the two for a while, or a new page fill
 * if the present one is slow to reach it. The request's follower must have matched. */
void gb_http_streams_consider(struct gb_http_conn *conn, struct gb_http_streams *streams,
                              struct gb_origin_span rest);
/* Reports that the client needs `rest` to the request's follower and to the parallel page fills,
 * and leaves those that have become useless. Returns the page fill that is closest to delivering
 * the first byte, or NULL, and sets *place. */
struct gb_origin_follower *gb_http_streams_want(struct gb_http_conn *conn,
                                                struct gb_http_streams *streams,
                                                struct gb_origin_span rest,
                                                enum gb_origin_place *place);
/* Leaves all parallel page fills. */
void gb_http_streams_end(struct gb_http_conn *conn, struct gb_http_streams *streams);

#endif
