/*
 * Decides which request gets memory next from a cluster node's budget for requests in progress.
 * Several event loops share that budget. Without a common order, the loop that returns memory would
 * always give it to its own waiting requests.
 *
 * So the requests of all loops that must wait are kept in one list, in order of arrival. A request
 * has its *turn* when it fits in the budget and no older request in the list does. For example,
 * with 1 MiB free, a request for 100 KiB passes an older one for 2 MiB, but yields to an older one
 * for 500 KiB. A request that leaves the list makes all waiters try again, because some may have
 * yielded to it. turn.h describes the calls.
 */
#include "server/backend/turn.h"

#include "base/bits.h"
#include "server/backend/replicated.h"

static bool fits(struct gb_loop *loop, uint64_t bytes)
{
    return loop->backend->ops->replicated->has_space(loop->backend, bytes);
}

bool gb_turn_try(struct gb_loop *loop, struct gb_turn *turn, uint64_t bytes)
{
    struct gb_limits_retries *all = &loop->limits->retries;
    (void)pthread_mutex_lock(&all->lock);
    bool has_turn = fits(loop, bytes);
    for (const struct gb_turn *older = TAILQ_FIRST(&all->turns);
         has_turn && older != NULL && older != turn; older = TAILQ_NEXT(older, link)) {
        has_turn = !fits(loop, older->bytes);
    }
    if (!has_turn) {
        if (turn->bytes == 0) {
            TAILQ_INSERT_TAIL(&all->turns, turn, link);
        }
        turn->bytes = gb_max(bytes, 1); /* 0 would mean that it is not in the list */
    }
    (void)pthread_mutex_unlock(&all->lock);
    return has_turn;
}

void gb_turn_end(struct gb_loop *loop, struct gb_turn *turn)
{
    struct gb_limits_retries *all = &loop->limits->retries;
    if (turn->bytes > 0) {
        (void)pthread_mutex_lock(&all->lock);
        TAILQ_REMOVE(&all->turns, turn, link);
        turn->bytes = 0;
        (void)pthread_mutex_unlock(&all->lock);
        gb_retry_notify(loop);
    }
}
