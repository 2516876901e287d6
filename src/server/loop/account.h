/*
 * An account holds the memory that a connection's requests have reserved in the network pool
 * (util/limits.h).
 *
 * Admission raises the account, and may be refused. The request then *spends* from the account on
 * its smallest buffers, and gets the bytes back when it frees them. No other client can take them
 * in between, so an admitted request can always finish. Larger buffers do not pass through the
 * account: they come from the pool's spare memory.
 *
 * Units: bytes. Threads: the thread of the account's loop.
 */
#ifndef GB_SERVER_ACCOUNT_H
#define GB_SERVER_ACCOUNT_H

#include "base/assert.h"
#include "server/loop/loop.h"

/* Embedded in its owner, which sets `loop` and zeroes the rest. */
struct gb_network_account {
    struct gb_loop *loop;
    uint64_t unspent_bytes;
    uint64_t spent_bytes;
};

/* Raises the unspent bytes to at least `bytes`, and grows the pool if necessary. Returns false, and
 * changes nothing, if the pool would be filled beyond `level`. */
bool gb_account_raise(struct gb_network_account *account, uint64_t bytes,
                      enum gb_limits_level level);
/* Returns the unspent bytes beyond `bytes` to the pool. */
void gb_account_lower(struct gb_network_account *account, uint64_t bytes);

/* Spends bytes. Any excess over the reservation, such as a rare long reply, comes from the pool's
 * last eighth. Returns false if that is used up too. */
static inline bool gb_account_spend(struct gb_network_account *account, uint64_t bytes)
{
    if (account->unspent_bytes < bytes &&
        !gb_account_raise(account, bytes, GB_LIMITS_LEVEL_RUNNING)) {
        return false;
    }
    account->unspent_bytes -= bytes;
    account->spent_bytes += bytes;
    return true;
}

/* Raises the account by `bytes` and spends them, so that its unspent bytes remain. Returns false if
 * the pool would be filled beyond `level`. */
bool gb_account_spend_more(struct gb_network_account *account, uint64_t bytes,
                           enum gb_limits_level level);
/* Makes spent bytes available to the account again. */
static inline void gb_account_refund(struct gb_network_account *account, uint64_t bytes)
{
    GB_ASSERT(account->spent_bytes >= bytes);
    account->spent_bytes -= bytes;
    account->unspent_bytes += bytes;
}

/* Returns to the pool what the loop's accounts have released. The loop calls it before it
 * sleeps. */
void gb_account_settle(struct gb_loop *loop);

#endif
