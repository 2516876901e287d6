/*
 * Caches a large response of the origin server in *pages*, pieces of a fixed size that are stored
 * as separate objects, while clients download it. The object's *record* holds its headers, its size
 * and the page size.
 *
 * A *fill* is one request to the origin, which several clients can share. A *page fill* is a fill
 * whose response is cut into pages as it passes through the *window*, a ring buffer with the latest
 * bytes. Each client has a handle on the fill, a struct gb_origin_follower, and is here called a
 * *reader*:
 *
 *     origin -> window -> store, one page at a time
 *                 |         |
 *                 +---------+-> readers
 *
 * A reader that keeps up takes its bytes from the window, and a slower one from the stored pages.
 * The page fill pauses when it is too far ahead of its fastest reader. All positions are offsets in
 * the object, and a *span* is a range of them that excludes its end. A response has *matched* once
 * its headers have shown that it belongs to the record's version of the object.
 *
 * origin_page_fill.c describes the method, and docs/adr/0036-pages.md the reasons.
 *
 * Threads: the functions that take a reader run on that client's event loop. The others run on the
 * fill's *home loop*, the event loop that runs the request to the origin.
 */
#ifndef GB_SERVER_ORIGIN_PAGE_FILL_H
#define GB_SERVER_ORIGIN_PAGE_FILL_H

#include "server/origin/origin.h"
#include "server/origin/origin_keys.h"

/* How many pages a page fill may be ahead of its fastest reader, or a new reader ahead of the page
 * fill. */
#define GB_PAGE_FILL_AHEAD_PAGES 8u

struct gb_origin_fill;

/* What happens to the bytes of the current page. */
enum gb_origin_plan {
    GB_ORIGIN_PLAN_NONE,   /* the page fill is between two pages */
    GB_ORIGIN_PLAN_PUT,    /* they are collected in the window, and stored by one put */
    GB_ORIGIN_PLAN_STREAM, /* they are stored piece by piece, because the window is small */
    GB_ORIGIN_PLAN_SKIP,   /* the store has the page already */
    GB_ORIGIN_PLAN_PASS,   /* they only pass to the readers */
    GB_ORIGIN_PLAN_STOP,   /* no reader wants them, so the transfer is ending */
};

/* The state of a page fill. The home loop writes it; other threads may read the first four fields
 * under the fill's lock. */
struct gb_page_fill {
    struct gb_origin_span body; /* the bytes that were requested, and then those of the response */
    enum gb_origin_plan plan;
    struct gb_origin_span page;     /* the part of `body` that is in the current page */
    struct gb_origin_span unstored; /* the latest bytes that readers cannot get from the store */
    int status;                     /* the HTTP status of the response */
    uint64_t damaged; /* 1 + the number of a stored page that is unreadable and is replaced; or 0 */
    /* The window waits briefly for the fastest reader before it overwrites unread bytes. Once the
     * timer `hurry` has ended such a wait, there is no other until this offset has been
     * received. */
    uint64_t hurried_until;
    struct gb_deadline hurry;
    struct gb_origin_pause pause; /* lets the proxy close a paused transfer if others wait */
    uint64_t paused_at;           /* the readers' position when that pause began */
    size_t accepted; /* bytes that libcurl will offer again after a pause, and that were taken */
    char key[GB_ORIGIN_PAGE_KEY_MAX];
};

/* ---- for readers ---------------------------------------------------------------------------- */

/* Where a page fill has a byte of the object. */
enum gb_origin_place {
    GB_ORIGIN_PLACE_WINDOW,  /* gb_origin_read returns it now */
    GB_ORIGIN_PLACE_COMING,  /* it is not readable yet; the reader's `wake` will be called */
    GB_ORIGIN_PLACE_PASSED,  /* it has left the window, and is either in the store or lost */
    GB_ORIGIN_PLACE_NOWHERE, /* the page fill does not cover it, or has ended before it */
};

/* Reports that the reader needs the bytes from `wanted.first` on, and none from `wanted.end` on.
 * That sets the page fill's pace. Returns the place of the first such byte. Accepts any follower of
 * a request for pages, in any state. */
enum gb_origin_place gb_page_fill_want(struct gb_origin_follower *reader,
                                       struct gb_origin_span wanted);
/* Returns whether the window holds the byte at `offset`. */
bool gb_page_fill_holds(const struct gb_origin_follower *reader, uint64_t offset);
/* Returns the bytes that the page fill has delivered or will deliver. Empty before its headers have
 * matched, and after it has failed. */
struct gb_origin_span gb_page_fill_span(const struct gb_origin_follower *reader);

/* Returns whether the page fill will deliver all of these bytes, in its window or through the
 * store. */
bool gb_page_fill_delivers(const struct gb_origin_follower *reader, struct gb_origin_span missing);
/* Returns a new follower, with the reader's `wake` callback, of an earlier page fill of the same
 * record that has matched and will deliver these bytes. Returns NULL if there is none. */
struct gb_origin_follower *gb_page_fill_follow_earlier(const struct gb_origin_follower *reader,
                                                       struct gb_origin_span missing);
/* Returns whether the page fill has ended, and has nothing for the reader that the store lacks. */
bool gb_page_fill_is_spent(const struct gb_origin_follower *reader);
/* Returns the HTTP status that the origin sent, such as 206. The headers that the follower exposes
 * describe the whole object instead. */
int gb_page_fill_status(const struct gb_origin_follower *reader);

/* ---- for the fill --------------------------------------------------------------------------- */

/* Returns whether a reader that lacks these bytes may join the fill. The caller holds the lock of
 * the table of running fills. Threads: any. */
bool gb_page_fill_may_join(struct gb_origin_fill *fill, uint64_t record_id,
                           struct gb_origin_span missing);
/* Makes the fill a page fill for `body`, the bytes of its response. */
void gb_page_fill_begin(struct gb_origin_fill *fill, struct gb_origin_record record,
                        struct gb_origin_span body);
/* Takes body bytes from libcurl. Returns `len`, CURL_WRITEFUNC_PAUSE, or another number to end the
 * transfer. */
size_t gb_page_fill_receive(struct gb_origin_fill *fill, const char *bytes, size_t len);
/* Continues after a reader, the store or the transfer has made progress. May resume or end the
 * transfer, so never call it from a callback of libcurl. The fill may be freed on return. */
void gb_page_fill_advance(struct gb_origin_fill *fill);
/* Stops the page fill's timers, when its transfer ends. */
void gb_page_fill_close(struct gb_origin_fill *fill);

#endif
