/*
 * Lets the Redis writes of a standalone server share their wait for the drive. This matters with
 * the durability `written` or `synced`, where a reply may be sent only once the write is on the
 * drive.
 *
 * Problem: A write that waits on its own costs a worker thread and a block of the drive. A write
 * that does not wait releases its key's lock before it is durable, so another transaction can build
 * on it.
 *
 * Method: A transaction on one key *defers* its durability. It only buffers its write, and *stamps*
 * its key's lock with a rising number. A *flush* makes all earlier writes durable, and so *covers*
 * the stamps that existed at its start. The connection holds the reply back until then
 * (redis/session/redis_flush.c). A transaction that commits in several batches, called *pieces*,
 * flushes once, at its end. Any other transaction waits for its own write or batch, which a
 * pipeline shares (txn_join.h).
 *
 * For example, an INCR stamps its key's lock with 7 while the stamps up to 6 are covered. An MGET
 * that takes the same lock finds 7 uncovered, so its reply waits too. A flush that starts now
 * covers 7, and both replies are sent.
 *
 * Invariants: A transaction that holds a lock with an uncovered stamp is answered only after a
 * flush. If it has several keys, it also flushes before it writes, so no crash keeps a write and
 * loses a value from which that write was computed. The writes of one key need no such flush,
 * because the store's log orders them.
 */
#include "base/assert.h"
#include "server/backend/backend_local.h"
#include "server/txn/local/local_internal.h"

/* Performs a flush, and blocks until it has finished. Returns the result of the store. */
int gb_local_txn_flush(struct gb_txns *txns, const struct gb_loop *loop)
{
    const uint64_t stamp = atomic_load(&txns->stamps.last);
    const bool syncs = gb_local_of(loop->backend)->durability == GOBLIN_DURABILITY_SYNCED;
    int rc = 0;
    if (syncs) {
        rc = goblin_sync(loop->store);
    } else {
        rc = goblin_flush(loop->store);
    }
    /* The stamps count as covered even after an error. The values stay readable, and each writer
     * learns of the error from the flush that its own reply waits for. */
    uint64_t covered = atomic_load(&txns->stamps.covered);
    while (covered < stamp &&
           !atomic_compare_exchange_weak(&txns->stamps.covered, &covered, stamp)) {
    }
    return rc;
}

/* Returns whether this server's settings let writes defer their durability. */
static bool is_enabled(const struct gb_txn *txn)
{
    /* A cache that does not admit every value to the drive could keep a buffered value in RAM only,
     * where no flush finds it. */
    const struct gb_context *context = txn->loop->context;
    return gb_local_of(txn->loop->backend)->durability > GOBLIN_DURABILITY_NONE &&
           context->admit != GOBLIN_ADMIT_SECOND && context->write_budget_day_bytes == 0;
}

/* Returns whether the transaction has used only one key, and holds at most one lock. `old_reads`
 * describes the keys that it has read and since freed. */
static bool has_one_key(const struct gb_txn *txn)
{
    return txn->attempt.key_count == 1 && gb_spoolbuf_len(&txn->old_reads) == 0 &&
           gb_locks_next_held(&txn->locks, gb_locks_next_held(&txn->locks, 0) + 1) ==
               GB_LOCKS_COUNT;
}

bool gb_txn_defers(const struct gb_txn *txn)
{
    /* A rename must be durable before later writes. */
    return is_enabled(txn) && txn->attempt.renames == GB_TXN_NO_RENAME &&
           (txn->mode >= GB_TXN_FIRST_PIECE || has_one_key(txn));
}

enum goblin_durability gb_local_txn_upload_durability(const struct gb_txn *txn)
{
    return is_enabled(txn) ? GOBLIN_DURABILITY_NONE : GOBLIN_DURABILITY_DEFAULT;
}

static bool holds_uncovered_stamp(const struct gb_txn *txn)
{
    const uint64_t covered = atomic_load(&txn->txns->stamps.covered);
    for (unsigned lock = gb_locks_next_held(&txn->locks, 0); lock < GB_LOCKS_COUNT;
         lock = gb_locks_next_held(&txn->locks, lock + 1)) {
        if (txn->txns->stamps.of_lock[lock] > covered) {
            return true;
        }
    }
    return false;
}

static bool flush_now(struct gb_txn *txn)
{
    GB_ASSERT(txn->place != GB_TXN_ON_LOOP);
    const int rc = gb_local_txn_flush(txn->txns, txn->loop);
    if (rc < 0) {
        return gb_txn_fail(txn, rc);
    }
    return true;
}

/* Precedes a transaction's writes. If it has several keys and may have read a deferred write, this
 * flushes. Returns false if that has failed. */
bool gb_txn_flush_sources(struct gb_txn *txn)
{
    if (is_enabled(txn) && !has_one_key(txn) && holds_uncovered_stamp(txn)) {
        return flush_now(txn);
    }
    return true;
}

/* Follows a write. If the write was deferred, this stamps its key's lock. */
void gb_txn_note_write(struct gb_txn *txn)
{
    if (txn->mode == GB_TXN_LOCKING && gb_txn_defers(txn)) {
        const unsigned lock = gb_locks_next_held(&txn->locks, 0);
        GB_ASSERT(lock < GB_LOCKS_COUNT);
        txn->txns->stamps.of_lock[lock] = atomic_fetch_add(&txn->txns->stamps.last, 1) + 1;
        txn->awaits_flush = true;
    }
}

/* Runs at the end of a transaction, before its locks are released. One in pieces flushes now. For
 * any other, this decides whether its reply must wait for a flush. */
void gb_txn_settle(struct gb_txn *txn)
{
    if (!is_enabled(txn)) {
        return;
    }
    if (txn->mode == GB_TXN_IN_PIECES) {
        flush_now(txn);
    } else if (gb_txn_is_running(txn) && !txn->awaits_flush) {
        txn->awaits_flush = holds_uncovered_stamp(txn);
    }
}
