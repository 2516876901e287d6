/*
 * Commits the writes of a Redis transaction to the store of a standalone server. The transaction
 * has run its commands in an *attempt*, which can still be discarded and repeated. It holds the
 * locks of its keys, and has one pending write in memory for each changed key: a put, a delete or a
 * new expiry.
 *
 * Problem: Only a batch of the store is atomic. A batch has a limited size and no streamed values,
 * and it cannot merely check a version or set an expiry.
 *
 * Method: Check all versions first; the locks keep other transactions from changing them. Then fill
 * batches with the writes, and make any write that fits in no batch on its own. A new expiry joins
 * a batch as a copy of its value, if that is short. If the first step leaves writes over, the
 * transaction is *in pieces*: it is no longer atomic across a crash, and cannot be repeated. The
 * event loop commits a single write or a short batch itself, unless the store would have to wait;
 * everything else needs a worker thread.
 *
 * Several transactions of one client's pipeline may be *joined*, to commit together (txn_join.h).
 * They must fit one batch.
 *
 * Invariants: A command can mark a write as *early* or *late* (enum gb_txn_order), and late deletes
 * come last. For example, RENAME puts the new name and marks the delete of the old name as late. In
 * store mode (as opposed to a cache), no crash keeps such a delete without the earlier pieces, so
 * the value cannot be lost. For the same reason, a later put to the old name is in the rename's
 * batch or follows its commit. Only the first piece is conditional on the versions that were read,
 * because a later one could not be repeated after a conflict.
 */
#include <goblin/batch.h>

#include "base/assert.h"
#include "server/backend/backend_local.h"
#include "server/txn/local/local_internal.h"

#define REWRITE_MAX_BYTES (64 * GB_KIB) /* the longest value that is copied for a new expiry */
#define KEYS_MAX          4096u /* reads that an attempt keeps in memory, and as many writes */
#define VALUES_MAX_BYTES  (2 * GB_TXN_BATCH_BYTES) /* of pending values; more are committed early */

/* The writes that remain. */
struct commit_plan {
    struct gb_txn_key **keys;
    size_t count;
    uint64_t change_cost_max; /* a write that costs more is made outside any batch */
    size_t unsynced_puts;     /* the puts that have been made since the last sync_puts */
};

/* Prepares to commit in pieces. Joined transactions must not do that, and fail. Returns
 * gb_txn_is_running. */
static bool begin_pieces(struct gb_txn *txn)
{
    GB_ASSERT(txn->place != GB_TXN_ON_LOOP && txn->mode != GB_TXN_SINGLE_READ);
    if (txn->joined.count > 0) {
        return gb_txn_fail(txn, GB_TXN_ETOOLARGE);
    }
    if (txn->mode == GB_TXN_LOCKING) {
        atomic_fetch_add(&txn->txns->pieces_begun, 1);
        txn->mode = GB_TXN_FIRST_PIECE;
        for (struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
            gb_txn_extend_expiry(txn, key);
        }
    }
    return gb_txn_is_running(txn);
}

/* Acts on the store's result for the first `count` keys of the plan. A success removes them from
 * the plan. Any other result that is not negative is a failed condition, which repeats the attempt.
 * -EAGAIN means that the event loop would have blocked, and repeats the attempt on a worker. */
static void finish_step(struct gb_txn *txn, struct commit_plan *plan, size_t count, int result)
{
    if (result == GOBLIN_OK) {
        gb_txn_drop_parts(txn, plan->keys, count);
        gb_txn_note_write(txn);
        txn->joined.total_max = 0;
        for (size_t i = 0; i < count; i++) {
            if (plan->keys[i]->write == GB_TXN_PUT) {
                plan->unsynced_puts++;
            }
            gb_txn_use_changed(txn, plan->keys[i]);
            gb_txn_set_write(txn, plan->keys[i], GB_TXN_NO_WRITE);
        }
        plan->keys += count;
        plan->count -= count;
        txn->mode = txn->mode == GB_TXN_FIRST_PIECE ? GB_TXN_IN_PIECES : txn->mode;
    } else if (result >= 0) {
        gb_txn_stop(txn, GB_TXN_CONFLICT);
    } else if (result != -EAGAIN || gb_txn_require(txn, GB_TXN_ON_WORKER)) {
        gb_txn_fail(txn, result);
    }
}

/* ---- batches -------------------------------------------------------------------------------- */

/* Returns the bytes that a write counts against the size limit of a batch, by the formula of
 * goblin_batch_room. Returns UINT64_MAX if the write must be made alone. */
static uint64_t cost_of(const struct gb_txn *txn, const struct gb_txn_key *key)
{
    uint64_t size = key->object.size;
    if (key->write == GB_TXN_EXPIRY &&
        (size > REWRITE_MAX_BYTES || key->info.meta_len > 0 || txn->mode != GB_TXN_LOCKING)) {
        return UINT64_MAX;
    }
    return 2 * key->name_len + size + 512 + (size > 16 * GB_KIB ? 4096 : 0);
}

uint64_t gb_txn_batch_bytes(const struct gb_txn *txn)
{
    return gb_min(goblin_batch_room(txn->loop->store), GB_TXN_BATCH_BYTES);
}

bool gb_txn_fits(const struct gb_txn *txn, uint64_t bytes)
{
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        if (key->write != GB_TXN_NO_WRITE) {
            /* A new expiry joins a batch as a copy, but takes only one block by itself. */
            uint64_t max_bytes = key->write == GB_TXN_EXPIRY ? 4 * GB_KIB : GB_TXN_RECORD_BYTES;
            if (key->object.size > max_bytes || cost_of(txn, key) > bytes) {
                return false;
            }
            bytes -= cost_of(txn, key);
        }
    }
    return true;
}

/* Returns how many keys the next step writes. */
static size_t step_len(const struct gb_txn *txn, const struct commit_plan *plan)
{
    uint64_t space = gb_txn_batch_bytes(txn);
    size_t count = 0;
    for (; count < plan->count; count++) {
        uint64_t cost = cost_of(txn, plan->keys[count]);
        if (cost > gb_min(space, plan->change_cost_max)) {
            break;
        }
        space -= cost;
    }
    return gb_max(count, 1);
}

/* Returns the value that a batch writes for a key. If it is not in memory, it is read into
 * `heap`. */
static struct goblin_slice load_value(struct gb_txn *txn, struct gb_txn_heap *heap,
                                      struct gb_txn_key *key)
{
    uint64_t size = key->object.size;
    if (size == 0 || (key->write == GB_TXN_PUT && key->value.kind < GB_BYTES_SPOOLED)) {
        return (struct goblin_slice){size > 0 ? key->value.data : "", size};
    }
    void *copy = gb_txn_alloc(txn, heap, size);
    gb_txn_read(txn, key, (struct gb_txn_range){0, size, GOBLIN_GET_QUIET}, copy);
    return (struct goblin_slice){copy, size};
}

/* Returns whether a batch was stored, and its error only reports that it is not durable. */
static bool is_stored(const struct goblin_change *changes, size_t count)
{
    while (count > 0 && changes[count - 1].version == 0) {
        count--;
    }
    return count > 0;
}

/* Commits one batch, and may block. If the store refuses the batch for its size, or for a lack of
 * space that single writes may overcome, this only lowers plan->change_cost_max. The caller then
 * tries again, with the largest writes or all writes outside batches. */
static void commit_on_worker(struct gb_txn *txn, struct commit_plan *plan,
                             struct goblin_change *changes, size_t count)
{
    bool has_put = false;
    for (size_t i = 0; i < count; i++) {
        if (plan->keys[i]->write == GB_TXN_PUT) {
            has_put = true;
        }
    }
    size_t which = SIZE_MAX;
    const enum goblin_durability durability =
        gb_txn_defers(txn) ? GOBLIN_DURABILITY_NONE : GOBLIN_DURABILITY_DEFAULT;
    int rc = goblin_batch_commit(txn->loop->store, changes, count, durability, &which);
    /* Single writes can use the last space, and in a cache evict for their keys one by one. */
    bool lacks_space =
        (rc == -ENOSPC || rc == -ENOMEM) && !is_stored(changes, count) &&
        (!has_put || txn->joined.count > 0 || txn->loop->context->mode == GOBLIN_MODE_CACHE);
    if (rc == GOBLIN_ETOOBIG && which < count) {
        plan->change_cost_max = cost_of(txn, plan->keys[which]) - 1;
    } else if (rc == GOBLIN_ETOOBIG || lacks_space) {
        plan->change_cost_max = 0;
    } else {
        finish_step(txn, plan, count, rc);
    }
}

bool gb_txn_move_commit(struct gb_txn *txn)
{
    if (!gb_txn_keep_attempt(txn)) {
        return false;
    }
    txn->place = GB_TXN_ON_WORKER;
    gb_txn_stop(txn, GB_TXN_NEEDS_COMMIT);
    return true;
}

/* Commits the transaction's only batch without blocking, or hands the attempt to a worker. */
static void commit_on_loop(struct gb_txn *txn, struct commit_plan *plan,
                           struct goblin_change *changes, size_t count)
{
    GB_ASSERT(count == plan->count && txn->mode == GB_TXN_LOCKING);
    const int rc = goblin_batch_try_commit(txn->loop->store, changes, count, NULL);
    if (rc == -EAGAIN && gb_txn_move_commit(txn)) {
        return;
    }
    if (rc == GOBLIN_OK) {
        gb_txn_note_unsaved_batch(txn);
    }
    finish_step(txn, plan, count, rc);
}

/* Writes the first `count` keys of the plan as one atomic batch. */
static void write_batch(struct gb_txn *txn, struct commit_plan *plan, size_t count)
{
    struct gb_txn_heap heap = {};
    struct goblin_change few_changes[GOBLIN_BATCH_SHORT_MAX];
    struct goblin_put_options few_options[GOBLIN_BATCH_SHORT_MAX];
    struct goblin_change *changes = few_changes;
    struct goblin_put_options *options = few_options;
    if (count > GOBLIN_BATCH_SHORT_MAX) {
        changes = gb_txn_alloc(txn, &heap, count * sizeof(*changes));
        options = gb_txn_alloc(txn, &heap, count * sizeof(*options));
    }
    for (size_t i = 0; i < count && gb_txn_is_running(txn); i++) {
        struct gb_txn_key *key = plan->keys[i];
        options[i] = gb_txn_options(txn, key);
        changes[i] = (struct goblin_change){.key = gb_txn_name(key),
                                            .value = load_value(txn, &heap, key),
                                            .options = &options[i],
                                            .remove = key->write == GB_TXN_DELETE};
    }
    if (!gb_txn_is_running(txn)) {
        gb_txn_blame_any(txn);
    } else if (txn->place == GB_TXN_ON_LOOP) {
        commit_on_loop(txn, plan, changes, count);
    } else {
        commit_on_worker(txn, plan, changes, count);
    }
    gb_txn_free_heap(txn, &heap);
}

/* Writes the one batch of joined transactions, or ends the attempt. */
static void write_joined(struct gb_txn *txn, struct commit_plan *plan)
{
    if (!gb_txn_fits(txn, gb_txn_batch_bytes(txn))) {
        gb_txn_fail(txn, GB_TXN_ETOOLARGE);
        return;
    }
    write_batch(txn, plan, plan->count);
    if (plan->count > 0) {
        gb_txn_stop(txn, GB_TXN_CONFLICT); /* the store may have space for fewer */
    }
}

/* ---- all writes ----------------------------------------------------------------------------- */

/* Fills the plan with the early, the usual and the late writes. Within each class, puts come first
 * and deletes last. */
static void order_writes(const struct gb_txn *txn, struct commit_plan *plan)
{
    static const enum gb_txn_write writes[] = {GB_TXN_PUT, GB_TXN_EXPIRY, GB_TXN_DELETE};
    for (enum gb_txn_order order = GB_TXN_EARLY; order <= GB_TXN_LATE; order++) {
        for (unsigned i = 0; plan->count < txn->attempt.write_count && i < 3; i++) {
            for (struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
                if (key->write == writes[i] && key->order == order) {
                    plan->keys[plan->count++] = key;
                }
            }
        }
    }
}

static bool has_delete(const struct commit_plan *plan, size_t count)
{
    while (count > 0 && plan->keys[count - 1]->write != GB_TXN_DELETE) {
        count--;
    }
    return count > 0;
}

/* Makes the puts so far durable before a delete follows, unless the store orders the writes or is a
 * cache. */
static void sync_puts(struct gb_txn *txn, struct commit_plan *plan)
{
    GB_ASSERT(txn->place != GB_TXN_ON_LOOP);
    int rc = 0;
    if (txn->loop->context->mode != GOBLIN_MODE_CACHE && !gb_txn_uses_order(txn)) {
        rc = goblin_sync(txn->loop->store);
    }
    plan->unsynced_puts = 0;
    if (rc < 0) {
        gb_txn_fail(txn, rc);
    }
}

bool gb_txn_commit_blocks(const struct gb_txn *txn)
{
    const bool is_durable = gb_local_of(txn->loop->backend)->durability > GOBLIN_DURABILITY_NONE;
    const uint32_t writes = txn->attempt.write_count;
    if (writes == 0) {
        return false;
    }
    if (txn->place == GB_TXN_ON_LOOP &&
        (!gb_loop_may_defer_save(txn->loop) || gb_txn_rests_on_unsaved_batch(txn))) {
        return true;
    }
    if (writes == 1) {
        return is_durable && !gb_txn_defers(txn);
    }
    return is_durable || writes > GOBLIN_BATCH_SHORT_MAX ||
           !gb_txn_fits(txn, gb_min(GOBLIN_BATCH_SHORT_BYTES, gb_txn_batch_bytes(txn)));
}

/* Makes all pending writes, in as many steps as they need. First it makes sure that the data which
 * they depend on survives a crash, and that no key which was read has changed. Returns
 * gb_txn_is_running. */
static bool write_all(struct gb_txn *txn)
{
    size_t writes = txn->attempt.write_count;
    GB_ASSERT(txn->mode != GB_TXN_SINGLE_READ);
    if (((gb_txn_commit_blocks(txn) || txn->joined.count > 0) &&
         !gb_txn_require(txn, GB_TXN_ON_WORKER)) ||
        !gb_txn_flush_sources(txn) || !gb_txn_save_sources(txn) || !gb_txn_prepare_parts(txn) ||
        !gb_txn_validate(txn)) {
        gb_txn_blame_any(txn);
        return false;
    }
    struct gb_txn_key *few[GOBLIN_BATCH_SHORT_MAX];
    struct commit_plan plan = {.keys = few, .change_cost_max = GB_TXN_BATCH_BYTES};
    void *list = NULL;
    if (writes > GOBLIN_BATCH_SHORT_MAX) {
        list = gb_txn_alloc(txn, NULL, writes * sizeof(struct gb_txn_key *));
        plan.keys = list;
    }
    if (plan.keys != NULL) {
        order_writes(txn, &plan);
    }
    while (plan.count > 0 && gb_txn_is_running(txn)) {
        size_t count = plan.count > 1 ? step_len(txn, &plan) : 1;
        if (txn->joined.count > 0) {
            write_joined(txn, &plan);
        } else if (count < plan.count && txn->attempt.renames == GB_TXN_NAME_REUSED) {
            /* The put to a renamed key's old name could reach the drive before the put to its new
             * name. So the repeat commits each rename before it runs the next command. */
            GB_DEV_ASSERT(txn->mode != GB_TXN_IN_PIECES);
            txn->grouping = GB_TXN_COMMITS_EACH_RENAME;
            gb_txn_stop(txn, GB_TXN_CONFLICT);
        } else if (count < plan.count && txn->mode == GB_TXN_LOCKING) {
            begin_pieces(txn);
        } else if (plan.unsynced_puts > 0 && has_delete(&plan, count)) {
            sync_puts(txn, &plan);
        } else if (count > 1) {
            write_batch(txn, &plan, count);
        } else {
            finish_step(txn, &plan, 1, gb_txn_write_key(txn, plan.keys[0]));
        }
    }
    gb_txn_free(txn, list);
    txn->attempt.renames = plan.count == 0 ? GB_TXN_NO_RENAME : txn->attempt.renames;
    return gb_txn_is_running(txn);
}

bool gb_txn_commit(struct gb_txn *txn)
{
    /* A read of one key takes no lock, so it may have seen half of a transaction in pieces. */
    if (txn->mode == GB_TXN_SINGLE_READ &&
        atomic_load(&txn->txns->pieces_begun) != txn->attempt.pieces_ended) {
        return gb_txn_stop(txn, GB_TXN_CONFLICT);
    }
    if (!gb_txn_is_running(txn) || txn->attempt.write_count == 0) {
        return gb_txn_is_running(txn);
    }
    return write_all(txn);
}

/* Begins the pieces while commands are still to run. The reply so far may have *pinned* stored
 * values, which means that it refers to them instead of holding copies. A later command could
 * replace such a value when the transaction can no longer be repeated. So an attempt with such pins
 * is repeated now, with copies. */
static bool begin_pieces_early(struct gb_txn *txn)
{
    if (txn->mode != GB_TXN_IN_PIECES) {
        gb_txn_protect_all_pins(txn);
    }
    return gb_txn_is_running(txn) && begin_pieces(txn);
}

/* Takes all locks and commits the writes so far as a piece, so that the next command can read the
 * store directly, as KEYS in a script does. */
bool gb_local_txn_publish(struct gb_txn *txn)
{
    if (gb_txn_lock_all(txn) && txn->attempt.write_count > 0 &&
        gb_txn_require(txn, GB_TXN_ON_WORKER) && begin_pieces_early(txn) && write_all(txn)) {
        gb_txn_forget_reads(txn);
        gb_spoolbuf_clear(&txn->old_reads);
    }
    return gb_txn_is_running(txn);
}

/* Does the same before a command changes the store directly, as FLUSHALL does. The transaction
 * cannot be repeated afterwards. */
bool gb_local_txn_write_through(struct gb_txn *txn)
{
    if (gb_txn_require(txn, GB_TXN_ON_WORKER) && gb_local_txn_publish(txn) &&
        begin_pieces_early(txn)) {
        txn->mode = GB_TXN_IN_PIECES;
        gb_txn_forget_reads(txn);
    }
    return gb_txn_is_running(txn);
}

/* Is called between the steps of a long transaction, to bound its memory. Frees the keys that were
 * only read if there are many, and commits a piece if there are many writes or a rename needs
 * that. */
bool gb_local_txn_trim(struct gb_txn *txn)
{
    const struct gb_txn_attempt *attempt = &txn->attempt;
    if (attempt->key_count - attempt->write_count > KEYS_MAX) {
        gb_txn_save_reads(txn);
        gb_txn_forget_reads(txn);
    }
    bool is_large = attempt->write_count > KEYS_MAX ||
                    (attempt->write_count > 1 && attempt->value_bytes > VALUES_MAX_BYTES);
    bool ends_rename =
        attempt->renames != GB_TXN_NO_RENAME &&
        (txn->mode == GB_TXN_IN_PIECES || txn->grouping == GB_TXN_COMMITS_EACH_RENAME);
    if (!gb_txn_check(txn)) {
        return false;
    }
    if (is_large || ends_rename) {
        return gb_local_txn_publish(txn);
    }
    return true;
}
