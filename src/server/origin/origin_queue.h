/*
 * Limits the page fetches of a loop to the memory that is available, and queues the rest.
 *
 * Each running fetch holds a *slot*, which costs GB_ORIGIN_QUEUE_FETCH_BYTES of the network budget.
 * Every loop has a few guaranteed slots, however short the budget is. Further fetches wait in the
 * order of their arrival, and a new fetch never passes a waiting one, so a stream of pages cannot
 * starve other clients. Requests for short ranges have a line of their own, which takes turns with
 * the other: they would otherwise wait for a whole page of every download that began earlier.
 *
 * A waiting request is woken to try again, rather than given a slot: it may no longer need one, or
 * its client may have stopped reading. The slot is reserved for it until the next timer tick.
 *
 * Threads: each queue belongs to one loop.
 */
#ifndef GB_SERVER_ORIGIN_QUEUE_H
#define GB_SERVER_ORIGIN_QUEUE_H

#include "server/loop/loop.h"

#define GB_ORIGIN_QUEUE_FETCH_BYTES 131072u /* a fill with its headers, and libcurl's buffers */

enum gb_origin_line {
    GB_ORIGIN_LINE_LONG,
    GB_ORIGIN_LINE_SHORT, /* the request is for at most a page's worth of bytes */
    GB_ORIGIN_LINES,
};

/* A request's position in the queue. The request embeds it, zeroed except for the last three
 * fields. */
struct gb_origin_ticket {
    struct gb_origin_ticket *next; /* NULL: the request is not waiting */
    struct gb_origin_ticket *prev;
    int64_t admit_until_ms; /* after a wake, it may bypass the queue until this time */
    enum gb_origin_line line;
    void (*wake)(void *arg); /* must not call the queue's functions */
    void *arg;
};

struct gb_origin_queue {
    struct gb_loop *loop;
    struct gb_origin_ticket lines[GB_ORIGIN_LINES]; /* the sentinels of circular lists */
    enum gb_origin_line last_woken;
    struct gb_deadline tick; /* polls for memory that other code has freed */
    /* How many slots are granted even without spare memory. */
    unsigned guaranteed;
    unsigned running;
    unsigned woken; /* tickets woken since the last tick that have not taken a slot yet */
};

void gb_origin_queue_init(struct gb_origin_queue *queue, struct gb_loop *loop, unsigned loops);
/* Stops the queue's timer. No ticket may be waiting. */
void gb_origin_queue_fini(struct gb_origin_queue *queue);

/* Returns whether no ticket is waiting. */
bool gb_origin_queue_is_empty(const struct gb_origin_queue *queue);
/* Takes a slot for a fetch. Returns false if there is none: the ticket then waits, and is woken to
 * try again. With a NULL ticket the caller does not wait, and gets a slot only if no ticket waits
 * and memory is spare. */
bool gb_origin_queue_enter(struct gb_origin_queue *queue, struct gb_origin_ticket *ticket);
/* Frees a slot, and wakes waiting tickets. */
void gb_origin_queue_release(struct gb_origin_queue *queue);
/* Removes the ticket from its queue. Does nothing if it is not waiting. */
void gb_origin_queue_cancel(struct gb_origin_ticket *ticket);

#endif
