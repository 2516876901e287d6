/*
 * Keeps a kill from undoing a batch while it keeps a write that was computed from it.
 *
 * Problem: A batch that a loop commits is saved only at the end of the iteration, lane by lane.
 * Meanwhile an APPEND can change one of its keys. A kill could keep that lane and not the other,
 * and so leave half of the transaction. The store prevents that for conditional changes of those
 * keys, but it cannot see what a transaction has read.
 *
 * Method: Such a batch stamps its locks with its loop's next listing of changes. A transaction that
 * has read a key under a stamp whose listing is still to come commits on a worker, which first
 * saves all changes. A write that has read nothing needs no such care.
 *
 * Invariant: A listing saves all batches that were complete at its start, those of other loops too.
 * So a lock needs only its latest stamp.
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
            /* Another thread may have saved it, and its loop then has nothing to list. */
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
