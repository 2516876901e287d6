/*
 * Orders the waiters for a replicated backend's call budget over all loops. Otherwise the loop that
 * returns memory would always give it to its own waiters.
 *
 * A waiter yields only to older ones that fit too. Those have been notified (retry.h), and notify
 * when they leave, so one that does not fit holds up no other.
 *
 * Threads: the waiter's loop.
 */
#ifndef GB_SERVER_TURN_H
#define GB_SERVER_TURN_H

#include "server/loop/retry.h"

/* Embed it beside a struct gb_retry, initially zeroed. Changes under the lock of
 * gb_limits_retries. */
struct gb_turn {
    TAILQ_ENTRY(gb_turn) link;
    uint64_t bytes; /* 0: it has no place */
};

/* Returns whether the caller may take `bytes` of the budget now; it must then call gb_turn_end.
 * Otherwise it gets or keeps a place. */
bool gb_turn_try(struct gb_loop *loop, struct gb_turn *turn, uint64_t bytes);
/* Gives up the place, if there is one. */
void gb_turn_end(struct gb_loop *loop, struct gb_turn *turn);

#endif
