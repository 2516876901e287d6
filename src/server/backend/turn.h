/*
 * Makes the requests of all event loops take turns at a cluster node's *call budget*, the memory
 * that the node allows for all requests in progress. Without a common order, the loop that returns
 * memory would always give it to its own waiters.
 *
 * A request that does not fit becomes a *waiter*. It joins its loop's retry queue (loop/retry.h),
 * which lets it try again whenever memory is freed, and it gets a place in one list that all loops
 * share.
 *
 * A waiter yields only to older waiters that would fit too. So a waiter that does not fit holds up
 * no other: with 1 MiB free, a request for 100 KiB passes an older one for 2 MiB, but yields to an
 * older one for 500 KiB. Yielding loses no wake-up, because the older waiter tries again as well,
 * and wakes the others when it leaves the list.
 *
 * Threads: the thread of the waiter's loop.
 */
#ifndef GB_SERVER_TURN_H
#define GB_SERVER_TURN_H

#include "server/loop/retry.h"

/* A waiter's place in the shared list. Embed it beside a struct gb_retry, initially zeroed. It
 * changes under the lock of struct gb_limits_retries. */
struct gb_turn {
    TAILQ_ENTRY(gb_turn) link;
    uint64_t bytes; /* what the waiter needs; 0: it is not in the list */
};

/* Returns whether the caller may take `bytes` of the budget now; it must then call gb_turn_end.
 * Otherwise the caller gets a place in the list, or keeps the place that it has. */
bool gb_turn_try(struct gb_loop *loop, struct gb_turn *turn, uint64_t bytes);
/* Removes the waiter from the list, if it is there, and makes the other waiters try again. */
void gb_turn_end(struct gb_loop *loop, struct gb_turn *turn);

#endif
