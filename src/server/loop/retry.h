/*
 * The queue for waiters that need more than free bytes in the pool: a share, a margin, a connection
 * slot or a node's call budget.
 *
 * Problem: Their conditions differ, so the first one must not hold up the others, as it does in a
 * struct gb_wait_queue. And any thread may free what they need.
 *
 * Method: Whatever frees memory or a slot calls gb_retry_notify. Each loop then checks all its
 * waiters once, oldest first, before it sleeps. They keep their places until they leave. The store
 * does not report when it can lend again, so they are also checked every GB_RETRY_PERIOD_MS, which
 * serves their timeouts too.
 *
 * Invariants: A waiter is checked after it has joined, and after every later notification, so no
 * wake-up is lost. A check that makes no progress does not notify, so a waiting loop sleeps.
 *
 * Threads: the loop's, unless stated.
 */
#ifndef GB_SERVER_RETRY_H
#define GB_SERVER_RETRY_H

#include <sys/queue.h>

#include "server/loop/loop.h"

#define GB_RETRY_PERIOD_MS 64

/* Embed it in its owner, initially zeroed. */
struct gb_retry {
    TAILQ_ENTRY(gb_retry) link;
    void (*check)(struct gb_retry *retry); /* NULL: not queued */
};

struct gb_retry_queue {
    TAILQ_HEAD(, gb_retry) waiters;
    struct gb_retry *next; /* to be checked in this round */
    struct gb_deadline period;
    /* Any thread; sequentially consistent, like the counts in struct gb_limits_retries. */
    _Atomic unsigned count;
    _Atomic bool is_due;
};

/* These do nothing if the waiter is already queued, or is not. A check may call them for any
 * waiter. */
void gb_retry_join(struct gb_loop *loop, struct gb_retry *retry,
                   void (*check)(struct gb_retry *retry));
void gb_retry_leave(struct gb_loop *loop, struct gb_retry *retry);

/* Has the waiters of all loops checked. Threads: any. */
void gb_retry_notify(struct gb_loop *loop);

/* Blocks until `attempt` succeeds after a notification. Returns false at the timeout.
 * Threads: a worker. */
bool gb_retry_block(struct gb_loop *loop, bool (*attempt)(void *arg), void *arg,
                    int64_t timeout_ms);

/* For the loop: checks its waiters, if that is due. */
void gb_retry_run(struct gb_loop *loop);

#endif
