/*
 * Isolates and commits Redis transactions on a standalone server. The general transaction code is
 * shared with cluster nodes, and calls the functions here through the table at the end of this file
 * (txn_ops.h).
 *
 * A transaction runs its commands, the *body*, in *attempts*. An attempt keeps its writes in
 * memory, so it can be discarded and repeated, for example on a worker thread if it would block the
 * event loop. This file locks each key that an attempt opens, and ends the attempt: it commits the
 * writes and releases the locks. The transaction's `mode` selects how it is isolated:
 * - GB_TXN_LOCKING is the usual case, in which it holds the locks of its keys.
 * - GB_TXN_SINGLE_READ reads only one key, and takes no lock.
 * - GB_TXN_FIRST_PIECE and GB_TXN_IN_PIECES mean that its writes exceed one atomic batch, and are
 *   committed in several *pieces*. Once the first piece is stored, it cannot be repeated.
 *
 * local.h has the overview.
 */
#include "server/txn/local/local.h"

#include "base/assert.h"
#include "server/backend/backend_local.h"
#include "server/txn/local/local_internal.h"

static bool may_write(const struct gb_txn *txn)
{
    (void)txn;
    return true;
}

/* Serves as the operations that prepare for reads and writes. There is nothing to prepare, because
 * a standalone store is always current, and a body may write on any thread. */
static bool proceed(struct gb_txn *txn)
{
    return gb_txn_is_running(txn);
}

/* The parts (hidden objects) of a large collection have no size limit of their own here. */
static uint64_t part_max_bytes(const struct gb_txn *txn)
{
    (void)txn;
    return UINT64_MAX;
}

static int64_t read_clock_ms(const struct gb_txn *txn)
{
    return gb_loop_read_wall_ms(txn->loop);
}

/* Locks a key and adds it to the attempt. If the lock is not free, the attempt ends, and is
 * repeated once it has the locks. */
static struct gb_txn_key *open_key(struct gb_txn *txn, struct goblin_slice name, uint64_t hash)
{
    if (txn->mode != GB_TXN_SINGLE_READ && !gb_locks_want(&txn->locks, hash) &&
        !gb_locks_try(&txn->txns->locks, &txn->locks)) {
        GB_ASSERT(txn->mode == GB_TXN_LOCKING); /* a body in pieces holds all locks */
        gb_txn_stop(txn, GB_TXN_NEEDS_LOCKS);
    }
    return gb_txn_add_key(txn, name, hash);
}

/* Looks a key up in the store itself. The usual lookup, through the server's backend, hides the
 * keys of the Redis Cluster hash slots that this server does not serve. A transaction that has been
 * admitted must still see its keys if their slot moves to another server meanwhile. */
static int stat_key(struct gb_txn *txn, struct goblin_slice name, struct goblin_info *info)
{
    return goblin_stat(txn->loop->store, name, info);
}

/* Stores a later expiry at once. A transaction in pieces could not be repeated if the object
 * expired before the commit. */
static void write_expiry_now(struct gb_txn *txn, struct gb_txn_key *key)
{
    GB_ASSERT(txn->mode == GB_TXN_IN_PIECES && txn->place != GB_TXN_ON_LOOP);
    int rc = gb_txn_write_key(txn, key);
    gb_txn_set_write(txn, key, GB_TXN_NO_WRITE);
    gb_txn_look_up(txn, key);
    if (rc < 0) {
        gb_txn_fail(txn, rc);
    } else if (!key->object.exists) {
        gb_txn_stop(txn, GB_TXN_CONFLICT);
    }
}

/* Makes the new expiry in key->object a pending write. In pieces, an expiry that lengthens the
 * object's life is stored at once. */
static void write_expiry(struct gb_txn *txn, struct gb_txn_key *key)
{
    const int64_t expires_ms = key->object.expires_ms;
    if (key->write != GB_TXN_NO_WRITE) {
        gb_txn_extend_expiry(txn, key);
        return;
    }
    gb_txn_keep_expiry(txn, key);
    if (txn->mode == GB_TXN_IN_PIECES && key->info.expires_ms != 0 &&
        (expires_ms == 0 || expires_ms > key->info.expires_ms)) {
        write_expiry_now(txn, key);
    }
}

/* Returns whether the client's next transaction should join this attempt, to share its wait for the
 * drive (txn_join.h). Its size is unknown, so half of a batch must still be free. */
static bool shares_wait(const struct gb_txn *txn)
{
    return gb_local_of(txn->loop->backend)->durability > GOBLIN_DURABILITY_NONE &&
           gb_txn_commit_blocks(txn) && gb_txn_fits(txn, gb_txn_batch_bytes(txn) / 2);
}

/* Commits on this thread and returns true. If the commit would block the event loop, it may instead
 * hand the attempt to a worker, which need not repeat the body, and return false. */
static bool commit_here(struct gb_txn *txn)
{
    const bool may_move = gb_txn_is_running(txn) && txn->place == GB_TXN_ON_LOOP;
    if (may_move && gb_txn_commit_blocks(txn) && gb_txn_move_commit(txn)) {
        return false;
    }
    gb_txn_commit(txn);
    return txn->status != GB_TXN_NEEDS_COMMIT;
}

/* Ends an attempt after its body, whether or not that has succeeded. It commits the writes, and
 * frees the attempt's memory. The locks are released here only after a success; otherwise the
 * caller (txn.c) decides about them. */
static void commit(struct gb_txn *txn)
{
    if (!commit_here(txn)) {
        return;
    }
    /* If several pipelined transactions shared a failed attempt, the repeat gets fewer of them.
     * That is not done after an error with which their batch may have been stored. */
    if (txn->status != GB_TXN_FAILED || txn->error == GB_TXN_ETOOLARGE) {
        gb_txn_split(txn);
    }
    gb_txn_settle(txn);
    if (txn->mode >= GB_TXN_FIRST_PIECE) {
        atomic_fetch_add(&txn->txns->pieces_ended, 1);
    }
    if (txn->status == GB_TXN_FAILED && txn->attempt.has_extended) {
        txn->mode = GB_TXN_IN_PIECES; /* so that its error says that an expiry was written */
    }
    /* A conflict normally repeats the transaction, but after its first piece it can only fail. */
    if (gb_txn_resume(txn)) {
        gb_txn_fail(txn, GB_TXN_EBUSY);
    }
    if (gb_txn_is_running(txn) && txn->place == GB_TXN_ON_LOOP && txn->lock_waits > 0) {
        gb_locks_pass_on(&txn->txns->locks, &txn->locks);
    } else if (gb_txn_is_running(txn)) {
        gb_locks_release(&txn->txns->locks, &txn->locks);
    }
    gb_txn_free_attempt(txn);
}

/* Runs on a worker after `commit`, and *saves* the store's buffered changes, which makes them
 * survive a kill of the process. That is unnecessary if the reply will wait for a flush to the
 * drive. */
static void finish_job(struct gb_txn *txn)
{
    if (txn->mode == GB_TXN_SINGLE_READ || txn->awaits_flush) {
        return;
    }
    /* The reply may depend on a change that is not saved yet, and that a kill could undo. If saving
     * fails, only a writer fails: reads continue, as they do on the loop. */
    const int rc = goblin_list_changes(txn->loop->store, false);
    if (rc < 0 && txn->is_writer && gb_txn_is_running(txn)) {
        gb_txn_fail(txn, rc);
    }
}

const struct gb_txn_ops gb_local_txn_ops = {
    .write_place = GB_TXN_ON_LOOP,
    .takes_uploads = true,
    .may_write = may_write,
    .expect_writes = proceed,
    .begin_reads = proceed,
    .begin_count = gb_local_txn_publish,
    .trim = gb_local_txn_trim,
    .publish = gb_local_txn_publish,
    .write_through = gb_local_txn_write_through,
    .part_max_bytes = part_max_bytes,
    .read_clock_ms = read_clock_ms,
    .open_key = open_key,
    .stat = stat_key,
    .write_expiry = write_expiry,
    .write_part = gb_local_parts_write,
    .delete_part = gb_local_parts_delete,
    .shares_wait = shares_wait,
    .commit = commit,
    .flush = gb_local_txn_flush,
    .upload_durability = gb_local_txn_upload_durability,
    .drop_parts = gb_local_parts_sweep,
    .finish_job = finish_job,
};
