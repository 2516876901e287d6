/*
 * Fills that store an object in pages. docs/adr/0036-pages.md has the design.
 *
 * The object's key holds a *record*: an empty object with the response's headers and a
 * gb_origin_record. A response that begins a paged object becomes two fills. One stores the record
 * and keeps the followers, who then read pages; the other takes over the transfer, and stores a
 * page.
 *
 * Threads: the fill's home loop.
 */
#ifndef GB_SERVER_ORIGIN_PAGING_H
#define GB_SERVER_ORIGIN_PAGING_H

#include "server/origin/origin.h"

struct gb_origin_fill;

/* Why a key is not paged for a while. Under the table's lock. */
struct gb_origin_paging_note {
    uint64_t hash;
    int64_t until_ms;
    unsigned doubts;
    uint64_t doubted_version; /* the latest record, which counts only once */
};

enum gb_origin_place {
    GB_ORIGIN_PLACE_NONE,
    GB_ORIGIN_PLACE_HELD, /* of the loop's queue */
};

/* Followers may read `role`, `record` and `answer` once they have been told of the outcome. */
struct gb_origin_paging {
    enum gb_origin_role role;
    struct gb_origin_record record; /* that it stores, renews, or has a page of */
    uint64_t page;
    enum gb_origin_need need;
    enum gb_origin_answer answer; /* to a page request */
    uint64_t skip;                /* bytes of a 200 that are still to come before the page */
    enum gb_origin_place place;
};

/* Before the fill starts. Errors: -EAGAIN if a page or a probe has to wait. */
int gb_origin_paging_init(struct gb_origin_fill *fill, const struct gb_origin_fetch_args *ask);

/* Gives up its place in the queue of page fetches, if it has one. */
void gb_origin_paging_release(struct gb_origin_fill *fill);

enum gb_origin_paging_verdict {
    GB_ORIGIN_PAGING_PLAIN, /* the response is handled like any other */
    GB_ORIGIN_PAGING_TAKEN, /* the followers have been told; the transfer may be another fill's */
    GB_ORIGIN_PAGING_ABORT,
};

/* The head has been read. The caller holds a reference to the fill. */
enum gb_origin_paging_verdict gb_origin_paging_take_head(struct gb_origin_fill *fill);

/* The store did not take the fill's page: reading ahead pauses. */
void gb_origin_paging_note_unstored(struct gb_origin_fill *fill);

#endif
