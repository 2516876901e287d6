/*
 * Writes one key of a Redis transaction to the store of a standalone server: a put, a delete or a
 * new expiry. A transaction keeps its writes aside while its commands run, and this file is part of
 * the commit that follows.
 *
 * Other protocols, expiry and eviction change keys without the transaction's locks. So the write of
 * a key that has been looked up carries a condition: the key must still have the version that the
 * transaction has seen, or still be absent. If not, the transaction has a conflict and is repeated.
 * A transaction that is too large for one atomic batch commits in *pieces*. It cannot be repeated
 * after the first, so its later writes have no condition.
 *
 * The value of a put is in one of three places:
 * - In memory. One goblin_put stores it.
 * - In the *spool*, a temporary file. It is copied through a buffer, the *window*. If it exceeds
 *   the window, it goes to a *writer*, the store's interface for writing a value in several calls.
 * - In an *upload*: its bytes went to a writer as they arrived from the client, and only that
 *   writer's commit remains.
 *
 * The event loop must not block, so a write there has `nowait`, and returns -EAGAIN if it needs a
 * worker thread.
 */
#include "base/assert.h"
#include "server/backend/backend_local.h"
#include "server/txn/local/local_internal.h"

/* Returns the options of the key's write, with its condition. If the transaction *defers*
 * durability, a later flush provides that, and the write itself does not wait for the drive. */
static struct goblin_put_options unordered_options(const struct gb_txn *txn,
                                                   const struct gb_txn_key *key)
{
    struct goblin_put_options options = {.expires_ms = key->object.expires_ms,
                                         .flags = key->object.flags,
                                         .marks = key->object.marks,
                                         .nowait = txn->place == GB_TXN_ON_LOOP};
    if (gb_txn_defers(txn)) {
        options.durability = GOBLIN_DURABILITY_NONE;
    }
    if (txn->mode == GB_TXN_IN_PIECES) {
        return options;
    }
    if (key->seen == GB_TXN_PRESENT) {
        options.condition = GOBLIN_IF_VERSION;
        options.if_version = key->info.version;
        /* memcached's touch changes the expiry but keeps the version, so the condition does not
         * detect it. A put that leaves the expiry as it was must not undo such a touch. */
        if (key->write == GB_TXN_PUT && options.expires_ms == key->info.expires_ms) {
            options.condition |= GOBLIN_KEEP_EXPIRY;
        }
    } else if (key->seen == GB_TXN_ABSENT) {
        options.condition =
            key->write == GB_TXN_PUT ? GOBLIN_IF_ABSENT : GOBLIN_IF_VERSION | GOBLIN_OR_ABSENT;
    }
    return options;
}

/* Adds GOBLIN_IN_ORDER, with which a crash keeps a write only if it keeps the earlier ordered ones.
 * Pieces need that. So does a key with *parts*, the hidden objects that hold a large collection,
 * which must not survive without them. */
struct goblin_put_options gb_txn_options(const struct gb_txn *txn, const struct gb_txn_key *key)
{
    struct goblin_put_options options = unordered_options(txn, key);
    const bool has_parts = (gb_txn_pending_slots(key) | gb_txn_dropped_slots(key)) != 0;
    if ((has_parts || txn->mode >= GB_TXN_FIRST_PIECE) && gb_txn_uses_order(txn)) {
        options.condition |= GOBLIN_IN_ORDER;
    }
    return options;
}

static int set_options(struct goblin_writer *writer, const struct goblin_put_options *options)
{
    int rc = goblin_writer_amend(writer, 0, options->expires_ms, options->flags, options->marks);
    if (rc < 0) {
        return rc;
    }
    return goblin_writer_set_condition(writer, options->condition, options->if_version);
}

/* Commits an upload that has its writer. The commit consumes the bytes, so the transaction cannot
 * be repeated, and a failed condition (a positive result) becomes the error GB_TXN_EBUSY. */
static int commit_upload(struct gb_stream *stream, const struct goblin_put_options *options)
{
    struct goblin_writer *writer = stream->writer;
    GB_ASSERT(stream->options.durability == options->durability); /* it has only that key */
    int rc = set_options(writer, options);
    if (rc < 0) {
        return rc;
    }
    stream->writer = NULL;
    rc = goblin_writer_commit(writer, NULL);
    return rc < 0 || rc == GOBLIN_OK ? rc : GB_TXN_EBUSY;
}

/* Copies the key's value to the writer, a window at a time, and commits it. Sets *version as
 * goblin_writer_commit does. Owns: the writer. */
static int fill_writer(struct gb_txn *txn, const struct gb_txn_key *key,
                       const struct goblin_put_options *options, struct goblin_writer *writer,
                       unsigned char *window, uint64_t *version)
{
    const uint64_t size = key->value.len;
    int rc = set_options(writer, options);
    for (uint64_t at = 0; rc >= 0 && at < size; at += GB_TXN_WINDOW_BYTES) {
        size_t len = gb_min(size - at, GB_TXN_WINDOW_BYTES);
        if (gb_txn_copy(txn, &key->value, at, window, len)) {
            rc = goblin_writer_write(writer, window, len);
        } else {
            rc = -EIO;
        }
    }
    if (rc < 0) {
        goblin_writer_abort(writer);
        return rc;
    }
    return goblin_writer_commit(writer, version);
}

/* Stores a value that exceeds the window. There are two kinds of writer. An ordinary one competes
 * with clients' uploads for the store's write buffers, its *write blocks*. A *copy*
 * (goblin_writer_begin_copy) does not, but always has the default durability. */
static int stream_value(struct gb_txn *txn, const struct gb_txn_key *key,
                        const struct goblin_put_options *options, unsigned char *window)
{
    struct goblin *store = txn->loop->store;
    struct goblin_writer *writer = NULL;
    uint64_t version = 0; /* once it is set, the value may be stored despite an error */
    int rc = -ENOMEM;
    /* Only an ordinary writer can defer its durability. */
    if (options->durability == GOBLIN_DURABILITY_NONE) {
        rc = goblin_writer_begin(&writer, store, gb_txn_name(key), key->value.len,
                                 &(struct goblin_put_options){.durability = options->durability});
        if (rc >= 0) {
            rc = fill_writer(txn, key, options, writer, window, &version);
        }
    }
    /* Uploads that wait for this transaction's locks may hold all ordinary write blocks, and only a
     * copy may use the reserve of a full store. */
    if ((rc == -ENOMEM || rc == -ENOSPC) && version == 0) {
        rc = goblin_writer_begin_copy(&writer, store, gb_txn_name(key), key->value.len);
        if (rc >= 0) {
            rc = fill_writer(txn, key, options, writer, window, &version);
        }
    }
    return rc;
}

/* Workers hold this lock shared while they use write blocks. An upload that finds no free block
 * takes it exclusively, and so gets a block before the next worker does. */
static pthread_rwlock_t *copying_lock(const struct gb_txn *txn)
{
    return &gb_local_of(txn->loop->backend)->copying;
}

/* Waits until the transaction may use a writer. Only a few may do so at a time. */
void gb_txn_enter_writers(struct gb_txn *txn)
{
    GB_ASSERT(txn->place != GB_TXN_ON_LOOP);
    while (sem_wait(&txn->txns->writers) != 0) {
    }
    (void)pthread_rwlock_rdlock(copying_lock(txn));
}

void gb_txn_leave_writers(struct gb_txn *txn)
{
    (void)pthread_rwlock_unlock(copying_lock(txn));
    (void)sem_post(&txn->txns->writers);
}

/* Stores a value that is in memory. For a long one, goblin_put may use write blocks as a writer
 * does. */
static int put_whole(struct gb_txn *txn, const struct gb_txn_key *key,
                     const struct goblin_put_options *options, const void *data)
{
    const bool may_stream = !options->nowait && key->value.len > GB_TXN_RECORD_BYTES;
    if (may_stream) {
        (void)pthread_rwlock_rdlock(copying_lock(txn));
    }
    int rc = goblin_put(txn->loop->store, gb_txn_name(key),
                        (struct goblin_slice){data, key->value.len}, options, NULL);
    if (may_stream) {
        (void)pthread_rwlock_unlock(copying_lock(txn));
    }
    return rc;
}

static int put_spooled(struct gb_txn *txn, const struct gb_txn_key *key,
                       const struct goblin_put_options *options)
{
    GB_ASSERT(txn->place != GB_TXN_ON_LOOP);
    const uint64_t size = key->value.len;
    unsigned char *window = gb_txn_alloc(txn, NULL, gb_min(size, GB_TXN_WINDOW_BYTES));
    if (window == NULL) {
        return -ENOMEM;
    }
    int rc = -EIO;
    if (size > GB_TXN_WINDOW_BYTES) {
        gb_txn_enter_writers(txn);
        rc = stream_value(txn, key, options, window);
        gb_txn_leave_writers(txn);
    } else if (gb_txn_copy(txn, &key->value, 0, window, size)) {
        rc = put_whole(txn, key, options, window);
    }
    gb_txn_free(txn, window);
    return rc;
}

/* Stores the value from wherever it is. The kinds before GB_BYTES_SPOOLED are in memory. */
static int put_value(struct gb_txn *txn, const struct gb_txn_key *key,
                     const struct goblin_put_options *options)
{
    const struct gb_bytes *value = &key->value;
    if (value->kind < GB_BYTES_SPOOLED) {
        return put_whole(txn, key, options, value->data);
    }
    if (options->nowait) {
        return -EAGAIN;
    }
    if (value->kind == GB_BYTES_UPLOADED && value->stream->writer != NULL) {
        return commit_upload(value->stream, options);
    }
    return put_spooled(txn, key, options);
}

/* Makes the key's write, and returns the store's result. For a delete or a new expiry, an absent
 * key counts as success, unless the condition required the version that the transaction has
 * seen. */
int gb_txn_write_key(struct gb_txn *txn, struct gb_txn_key *key)
{
    struct goblin_put_options options = gb_txn_options(txn, key);
    if (key->write == GB_TXN_PUT) {
        return put_value(txn, key, &options);
    }
    /* A metadata update names the put that it amends, so it needs no order. */
    const enum goblin_condition condition = options.condition & ~GOBLIN_IN_ORDER;
    const struct goblin_amendment amendment = {.what = GOBLIN_AMEND_EXPIRES | GOBLIN_AMEND_VERSION,
                                               .expires_ms = options.expires_ms,
                                               .condition = condition,
                                               .if_version = options.if_version,
                                               .durability = options.durability,
                                               .nowait = options.nowait};
    int rc = 0;
    if (key->write == GB_TXN_DELETE) {
        rc = goblin_delete(txn->loop->store, gb_txn_name(key), &options);
    } else {
        rc = goblin_amend(txn->loop->store, gb_txn_name(key), &amendment, NULL);
    }
    return rc == GOBLIN_MISS && condition != GOBLIN_IF_VERSION ? GOBLIN_OK : rc;
}
