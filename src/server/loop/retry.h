/*
 * A queue in each event loop for work that waits for a resource. Each *waiter* has a `check`
 * callback, which tries again and leaves the queue when it has succeeded or given up.
 *
 * Work that only needs free bytes in the *pool*, the server's memory for network buffers, waits in
 * a struct gb_wait_queue, which serves strictly in order. This queue is for other conditions: space
 * in the part of the pool that one kind of work may use, a margin of free memory, a connection
 * *slot* (the right to have one more connection), or the memory that a cluster node allows for
 * requests.
 *
 * Problem: The waiters' conditions differ, so the first waiter must not hold up the others, as it
 * does in a struct gb_wait_queue. And any thread may free what they need.
 *
 * Method: Code that frees memory or a slot calls gb_retry_notify. Each loop then checks all its
 * waiters once, oldest first, before it sleeps. Waiters keep their places until they leave. The
 * object store does not report when it can lend memory to the pool again, so waiters are also
 * checked every GB_RETRY_PERIOD_MS, which lets them notice their timeouts too.
 *
 * Invariants: A waiter is checked after it has joined, and after every later notification, so no
 * wake-up is lost. A check that makes no progress does not notify, so a loop with waiters can
 * sleep.
 *
 * Threads: the thread of the loop, unless stated.
 */
#ifndef GB_SERVER_RETRY_H
#define GB_SERVER_RETRY_H

#include <sys/queue.h>

#include "server/loop/loop.h"

#define GB_RETRY_PERIOD_MS 64

/* A waiter. Embed it in its owner, initially zeroed. */
struct gb_retry {
    TAILQ_ENTRY(gb_retry) link;
    void (*check)(struct gb_retry *retry); /* NULL: not queued */
};

struct gb_retry_queue {
    TAILQ_HEAD(, gb_retry) waiters;
    struct gb_retry *next; /* the waiter that gb_retry_run checks next */
    struct gb_deadline period;
    /* Any thread; sequentially consistent, like the counts in struct gb_limits_retries. */
    _Atomic unsigned count;
    _Atomic bool is_due;
};

/* Add a waiter to the queue, or remove it. Joining twice or leaving twice is harmless, and a check
 * may call both functions for any waiter. */
void gb_retry_join(struct gb_loop *loop, struct gb_retry *retry,
                   void (*check)(struct gb_retry *retry));
void gb_retry_leave(struct gb_loop *loop, struct gb_retry *retry);

/* Makes all loops check their waiters, and wakes the threads in gb_retry_block. Threads: any. */
void gb_retry_notify(struct gb_loop *loop);

/* Calls `attempt` at once, after each notification and periodically, until it returns true. Returns
 * false at the timeout. Threads: a worker, because the call blocks. */
bool gb_retry_block(struct gb_loop *loop, bool (*attempt)(void *arg), void *arg,
                    int64_t timeout_ms);

/* Checks the loop's waiters, if that is due. The loop calls this before it sleeps. */
void gb_retry_run(struct gb_loop *loop);

#endif
