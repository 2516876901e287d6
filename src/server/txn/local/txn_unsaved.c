/*
 * Keeps a kill of the process from undoing a Redis transaction while it keeps a later write that
 * was computed from it. This applies to a standalone server, whose store buffers writes in memory.
 * *Saving* them (goblin_list_changes) records them so that they survive a kill, though not a power
 * loss.
 *
 * Problem: An event loop that commits an atomic batch does not save it at once. That happens at the
 * end of the loop's iteration, and separately for each *lane*, one of the streams among which the
 * store's log divides the keys. For example, MSET writes the keys a and b in different lanes, and
 * an APPEND then extends a. A kill could keep the lane of a and not that of b. Recovery would drop
 * the incomplete batch but keep the APPEND, whose value contains half of the MSET. The store
 * prevents that for conditional changes of those keys, but it cannot see which keys a transaction
 * has read, as when COPY writes the value of a to a third key.
 *
 * Method: Such a batch leaves a *mark* on the locks of its keys, which holds the number of its
 * loop's next save. The mark has *passed* once that save has succeeded. A transaction that has read
 * a key whose mark has not passed commits on a worker thread, which first saves all changes. A
 * write that has read nothing needs no such care.
 *
 * Invariant: A save includes all batches that were complete at its start, also those of other
 * loops. So a lock needs only its latest mark.
 */
#include "server/txn/local/local_internal.h"

static struct gb_save_mark *mark_of(const struct gb_txn *txn, const struct gb_txn_key *key)
{
    return &txn->txns->unsaved[gb_locks_number(key->hash)];
}

void gb_txn_note_unsaved_batch(struct gb_txn *txn)
{
    const struct gb_save_mark mark = gb_loop_mark_save(txn->loop);
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        if (key->write != GB_TXN_NO_WRITE) {
            *mark_of(txn, key) = mark;
        }
    }
}

/* Returns whether the transaction may have read a batch that has not been saved. */
bool gb_txn_rests_on_unsaved_batch(const struct gb_txn *txn)
{
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        if (key->seen != GB_TXN_UNSEEN && !gb_save_mark_has_passed(*mark_of(txn, key))) {
            /* Another thread may have saved the batch, and the loop of the mark then has nothing to
             * save. So ask the store, without waiting. */
            return goblin_list_changes(txn->loop->store, true) != GOBLIN_OK;
        }
    }
    return false;
}

/* Precedes a transaction's writes, and saves the batches that it may have read. On the event loop
 * there are none, or the commit would have moved to a worker. Returns false if saving has
 * failed. */
bool gb_txn_save_sources(struct gb_txn *txn)
{
    if (txn->place == GB_TXN_ON_LOOP) {
        return true;
    }
    /* On a worker, a transaction may have freed the keys that it has only read, so the marks of all
     * its locks are checked. */
    for (unsigned lock = gb_locks_next_held(&txn->locks, 0); lock < GB_LOCKS_COUNT;
         lock = gb_locks_next_held(&txn->locks, lock + 1)) {
        if (!gb_save_mark_has_passed(txn->txns->unsaved[lock])) {
            const int rc = goblin_list_changes(txn->loop->store, false);
            if (rc < 0) {
                return gb_txn_fail(txn, rc);
            }
            return true;
        }
    }
    return true;
}
