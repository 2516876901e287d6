/*
 * Fills that store an object in pages. origin_paging.c describes the method, and
 * docs/adr/0036-pages.md the reasons.
 *
 * The object's key holds a *record*: an empty object with the response's headers and a
 * gb_origin_record. Each page is an object of its own, stored by a fill of its own.
 *
 * Threads: the fill's home loop.
 */
#ifndef GB_SERVER_ORIGIN_PAGING_H
#define GB_SERVER_ORIGIN_PAGING_H

#include "server/origin/origin.h"

struct gb_origin_fill;

/* Counts the records of a key that pages did not match; too many suspend paging for the key.
 * Guarded by the table's lock. */
struct gb_origin_mismatches {
    uint64_t hash;
    /* When the count expires. */
    int64_t until_ms;
    unsigned count;
    uint64_t last_version; /* store version of the last record counted; each counts once */
};

enum gb_origin_slot {
    GB_ORIGIN_SLOT_NONE,
    GB_ORIGIN_SLOT_HELD, /* the fill holds a slot of the loop's queue (origin_queue.h) */
};

/* A fill's paging state. Followers may read `role`, `record` and `match` once the outcome has been
 * published. */
struct gb_origin_paging {
    enum gb_origin_role role;
    /* The record that the fill stores, revalidates or fetches a page of. */
    struct gb_origin_record record;
    uint64_t page;
    enum gb_origin_need need;
    enum gb_origin_match_result match; /* how the response to a page request matched */
    uint64_t skip; /* bytes of a 200 response still to discard before the page begins */
    enum gb_origin_slot slot;
};

/* Initializes the paging state before the fill starts, and takes a slot in the queue for a page or
 * a probe. Errors: -EAGAIN if that fetch has to wait. */
int gb_origin_paging_init(struct gb_origin_fill *fill, const struct gb_origin_fetch_args *args);

/* Releases the fill's slot in the queue of page fetches, if it holds one. */
void gb_origin_paging_release(struct gb_origin_fill *fill);

enum gb_origin_paging_verdict {
    GB_ORIGIN_PAGING_PLAIN,   /* the caller handles the response like any other */
    GB_ORIGIN_PAGING_HANDLED, /* already published; the transfer may have moved to another fill */
    GB_ORIGIN_PAGING_ABORT,
};

/* Decides from the response's headers whether it supplies a page or a record, and starts storing
 * those. The caller holds a reference to the fill. */
enum gb_origin_paging_verdict gb_origin_paging_on_head(struct gb_origin_fill *fill);

/* If the fill is for a page: reports that the store did not take it, which pauses read-ahead. */
void gb_origin_paging_note_unstored(struct gb_origin_fill *fill);

#endif
