/*
 * Decides which responses are cached in pages, and stores their records. origin_paging.c describes
 * the method, origin_page_fill.h the cutting, and docs/adr/0036-pages.md the reasons.
 *
 * The object's key holds a *record*: an empty object with the response's headers and a
 * gb_origin_record. Each page is an object of its own.
 *
 * Threads: the fill's home loop, unless stated otherwise.
 */
#ifndef GB_SERVER_ORIGIN_PAGING_H
#define GB_SERVER_ORIGIN_PAGING_H

#include "server/origin/origin_page_fill.h"

/* A fill's paging state. Followers may read `role`, `record` and `match` once the outcome has been
 * published, and other threads the first two under the fill's lock. */
struct gb_origin_paging {
    enum gb_origin_role role;
    /* The record that the fill stores, revalidates or fetches pages of. */
    struct gb_origin_record record;
    enum gb_origin_match_result match; /* how the response to a request for pages matched */
    uint64_t wanted_end;               /* the end of a request for pages; 0: it is none */
    struct gb_page_fill page_fill;
    /* Of a fill that stores a record: the waiting page fill, with a reference; or NULL. */
    struct gb_origin_fill *waiting_page_fill;
};

/* Returns whether the store has the page, with the length that the record implies. `info` may be
 * NULL. Threads: `loop` is the caller's. */
bool gb_origin_paging_find(struct gb_loop *loop, const struct gb_origin_record *record,
                           uint64_t page, struct goblin_info *info);

/* Counts an access of the page, if the store has it, so that a cache keeps it for longer. */
void gb_origin_paging_use(struct gb_loop *loop, const struct gb_origin_record *record,
                          uint64_t page);

/* Initializes the paging state before the fill starts. */
void gb_origin_paging_init(struct gb_origin_fill *fill, const struct gb_origin_fetch_args *args);

enum gb_origin_paging_verdict {
    GB_ORIGIN_PAGING_PLAIN, /* the caller handles the response like any other */
    GB_ORIGIN_PAGING_FILL,  /* the fill has become a page fill, and publishes itself */
    GB_ORIGIN_PAGING_ABORT,
};

/* Decides from the response's headers whether it is cut into pages, and starts to store its record.
 * The caller holds a reference to the fill. */
enum gb_origin_paging_verdict gb_origin_paging_on_head(struct gb_origin_fill *fill);

/* Publishes the page fill that waits for this fill's record, if any. Called when the fill
 * finishes. */
void gb_origin_paging_on_finish(struct gb_origin_fill *fill);

/* Returns whether the response, which is not stored, shows that the record `request.old` must be
 * deleted. */
bool gb_origin_paging_outdates_record(const struct gb_origin_fill *fill);

#endif
