/*
 * The queue of page fetches that wait for memory.
 *
 * Each fetch costs GB_ORIGIN_QUEUE_FETCH_BYTES of the network budget. A few run on every loop
 * however short the budget is. Further ones wait in the order of their arrival, and a new fetch
 * never passes a waiting one, so a stream of pages cannot starve other clients.
 *
 * A waiting request is called, not handed its place: it may no longer need one, or its client may
 * have stopped reading. The place is held for it until the next timer tick.
 *
 * Threads: one queue belongs to one loop.
 */
#ifndef GB_SERVER_ORIGIN_QUEUE_H
#define GB_SERVER_ORIGIN_QUEUE_H

#include "server/loop/loop.h"

#define GB_ORIGIN_QUEUE_FETCH_BYTES 131072u /* a fill with its headers, and libcurl's buffers */

/* A request's place in the queue. Embedded; initially zero, apart from `wake` and `arg`. */
struct gb_origin_ticket {
    struct gb_origin_ticket *next; /* NULL: it does not wait */
    struct gb_origin_ticket *prev;
    int64_t called_until_ms; /* it may pass the queue until then */
    void (*wake)(void *arg); /* must not call the queue */
    void *arg;
};

struct gb_origin_queue {
    struct gb_loop *loop;
    struct gb_origin_ticket ends; /* head of a circular list */
    struct gb_deadline tick;      /* memory that others free is noticed by polling */
    unsigned guaranteed;
    unsigned running;
    unsigned called; /* since the last tick, and not yet running */
};

void gb_origin_queue_init(struct gb_origin_queue *queue, struct gb_loop *loop, unsigned loops);
/* No ticket may wait any more. */
void gb_origin_queue_fini(struct gb_origin_queue *queue);

/* Takes a place for a fetch. False: the ticket waits, and will be woken to try again. Without a
 * ticket the caller does not wait, and gets a place only if memory is spare. */
bool gb_origin_queue_enter(struct gb_origin_queue *queue, struct gb_origin_ticket *ticket);
void gb_origin_queue_release(struct gb_origin_queue *queue);
/* Harmless for a ticket that does not wait. */
void gb_origin_queue_cancel(struct gb_origin_ticket *ticket);

#endif
