/*
 * Decides how many transactions of a client's pipeline are *joined*: run in one attempt and
 * committed as one batch, so that they wait for the drive or the cluster only once. An attempt is
 * one execution that can still be discarded. If a joined attempt fails, it is *split*: gb_txn_split
 * lowers `joined.total_max`, and the attempt is repeated with fewer transactions, until only the
 * cause gets the error. txn_join.h has an example.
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

bool gb_txn_join(struct gb_txn *txn)
{
    GB_ASSERT(txn->mode == GB_TXN_LOCKING &&
              (txn->attempt.write_count > 0 || txn->place == GB_TXN_IN_COMMIT_GROUP));
    txn->joined.count++;
    txn->attempt.now_ms = 0; /* its TTLs count from its own start */
    return gb_txn_trim(txn);
}

void gb_txn_blame_any(struct gb_txn *txn)
{
    if (txn->joined.count > 0 && txn->status == GB_TXN_FAILED) {
        txn->status = GB_TXN_CONFLICT;
    }
}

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
    case GB_TXN_NEEDS_LOCKS: /* a wait for yet further keys would take all locks */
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
