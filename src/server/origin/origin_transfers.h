/*
 * Limits the transfers that a loop runs at once to its connections and to the memory that is
 * available. Further transfers wait in the order of their arrival. They wait here rather than in
 * libcurl, which would allocate a receive buffer for each.
 *
 * The memory of all but a few running transfers, and of those that wait, is borrowed from the
 * store. It is not taken from the network budget, because a transfer can last as long as its client
 * likes, and needs that budget to read the rest of its request.
 *
 * A transfer is *long* once it has a large body or a response of unknown length, or waits for its
 * client. Long transfers do not count against the default number of connections, so that slow
 * clients cannot occupy them all.
 *
 * Threads: each set of transfers belongs to one loop.
 */
#ifndef GB_SERVER_ORIGIN_TRANSFERS_H
#define GB_SERVER_ORIGIN_TRANSFERS_H

#include "server/loop/loop.h"

struct gb_origin_fill;
struct gb_origin_handle;
struct gb_origin_loop;

enum gb_origin_stage {
    GB_ORIGIN_STAGE_UNUSED,
    GB_ORIGIN_STAGE_WAITING,
    GB_ORIGIN_STAGE_SHORT,
    GB_ORIGIN_STAGE_LONG,
    GB_ORIGIN_STAGES,
};

/* A handle's place among the transfers. */
struct gb_origin_place {
    struct gb_origin_place *next; /* only while it waits */
    struct gb_origin_place *prev;
    enum gb_origin_stage stage;
};

struct gb_origin_transfers {
    struct gb_origin_place waiters;   /* the sentinel of a circular list */
    unsigned count[GB_ORIGIN_STAGES]; /* of transfers; unused handles are not counted */
    struct gb_deadline retry; /* polls for memory and descriptors that other code has freed */
    unsigned uncharged;       /* how many run without a loan */
    unsigned guaranteed;      /* how many run even if the loan is refused */
    unsigned share;           /* the loop's share of options.connections */
    unsigned extra;           /* connections beyond the share, for long transfers */
    unsigned extra_max;
    uint64_t running_bytes; /* the memory of one running transfer */
    uint64_t loan_bytes;
    uint64_t loan_max_bytes;
};

/* Requires home->multi. */
void gb_origin_transfers_init(struct gb_origin_loop *home);
/* Sets the stage of a fill's running transfer to short or long. May be called from a callback of
 * libcurl, unlike the functions below. */
void gb_origin_transfers_mark(struct gb_origin_fill *fill, enum gb_origin_stage stage);
/* Starts the waiting transfers that can run now. */
void gb_origin_transfers_advance(struct gb_origin_loop *home);
/* Starts a prepared transfer, or queues it. */
void gb_origin_transfers_add(struct gb_origin_loop *home, struct gb_origin_handle *handle);
/* Removes a transfer in any stage. */
void gb_origin_transfers_remove(struct gb_origin_loop *home, struct gb_origin_handle *handle);

#endif
