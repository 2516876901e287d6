/*
 * Keeps a kill of the process from undoing a transaction while it keeps a later write that was
 * computed from it.
 *
 * Problem: An event loop that commits a batch does not wait for it. The batch is *saved*, so that
 * it survives a kill, only at the end of the loop's iteration, and separately for each *lane*
 * (stream of the store's log) that it has touched. Meanwhile an APPEND can change one of the
 * batch's keys. A kill could keep that key's lane and not the other, and so leave half of the
 * transaction. The store prevents that for conditional changes of those keys, but it cannot see
 * what a transaction has read.
 *
 * Method: Such a batch leaves a *mark* on the locks of its keys, which names its loop's next save.
 * A transaction that has read a key under a mark whose save is still to come commits on a worker
 * thread, which first saves all changes (goblin_list_changes). A write that has read nothing needs
 * no such care.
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

bool gb_txn_save_sources(struct gb_txn *txn)
{
    if (txn->place == GB_TXN_ON_LOOP) {
        return true;
    }
    /* A worker's attempt may have forgotten its reads, so any of its locks counts. */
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
