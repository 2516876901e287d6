/*
 * Decides how many Redis transactions of a client's pipeline are *joined*: run in one attempt and
 * committed as one batch, so that they wait for the drive or the cluster only once. An *attempt* is
 * one execution that keeps its writes in memory, and can still be discarded.
 *
 * One transaction's error must not fail the others. So if a joined attempt fails, it is *split*: it
 * is repeated with fewer transactions, until only the cause gets the error. For example, the fourth
 * of five scripts exceeds its memory. The first three are repeated, and commit together. The fourth
 * then starts an attempt of its own, and fails alone.
 *
 * `joined.count` is the number of transactions after the first. `joined.total_max` limits the
 * number of all transactions in the next attempt, and 0 means no limit.
 */
#include "server/txn/txn_join.h"

#include "base/assert.h"
#include "server/txn/txn_internal.h"

/* The attempt remembers what it has seen of a key, so a transaction that joined now would still
 * find a key that has expired since. */
static bool has_expired_key(const struct gb_txn *txn, int64_t now_ms)
{
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        if (key->object.exists && key->object.expires_ms != 0 && key->object.expires_ms <= now_ms) {
            return true;
        }
    }
    return false;
}

bool gb_txn_may_join(const struct gb_txn *txn)
{
    return gb_txn_is_running(txn) && txn->mode == GB_TXN_LOCKING &&
           txn->joined.count + 1 != txn->joined.total_max && gb_txn_ops_of(txn)->shares_wait(txn) &&
           !has_expired_key(txn, gb_txn_ops_of(txn)->read_clock_ms(txn));
}

/* Counts one more transaction, which the caller runs next. Returns false if the attempt has
 * ended. */
bool gb_txn_join(struct gb_txn *txn)
{
    GB_ASSERT(txn->mode == GB_TXN_LOCKING &&
              (txn->attempt.write_count > 0 || txn->place == GB_TXN_IN_COMMIT_GROUP));
    txn->joined.count++;
    txn->attempt.now_ms = 0; /* its TTLs count from its own start */
    return gb_txn_trim(txn);
}

/* Call if a commit has ended before it stored anything. Any of the joined transactions may have
 * caused its error, so the error becomes a conflict, after which gb_txn_split halves their
 * number. */
void gb_txn_blame_any(struct gb_txn *txn)
{
    if (txn->joined.count > 0 && txn->status == GB_TXN_FAILED) {
        txn->status = GB_TXN_CONFLICT;
    }
}

/* If a joined attempt has ended early, chooses from its status how many transactions the repeat may
 * have. */
void gb_txn_split(struct gb_txn *txn)
{
    const uint32_t total = txn->joined.count + 1;
    if (total == 1 || gb_txn_is_running(txn)) {
        return;
    }
    GB_ASSERT(txn->mode == GB_TXN_LOCKING);
    switch (txn->status) {
    case GB_TXN_FAILED: /* the last one is the cause */
        txn->status = GB_TXN_NEEDS_SPLIT;
        txn->joined.total_max = total - 1;
        break;
    case GB_TXN_NEEDS_LOCKS: /* after too many waits it would take all locks, so it stops growing */
        if (txn->lock_waits + 1 >= GB_TXN_LOCK_WAITS_MAX) {
            txn->joined.total_max = total;
        }
        break;
    case GB_TXN_CONFLICT: /* any of them may be the cause */
    case GB_TXN_NEEDS_MEMORY:
    case GB_TXN_NEEDS_PAUSE:
        txn->joined.total_max = total / 2;
        break;
    default:
        break;
    }
    txn->joined.count = 0;
}
