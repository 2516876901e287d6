/*
 * The keys that an attempt has opened, with the versions that it saw and its pending writes.
 *
 * A key has one pending write, its last. In one batch their order does not matter. In pieces a
 * crash can keep only the first ones, so two rules order them. Take this script in store mode:
 *
 *     SADD tag c     RENAME a b     SET c <too long for a batch>
 *
 * - Order. The put of `tag` is early and the delete of `a` is late, so the pieces write tag, then b
 *   and c, and after a sync delete a. No crash leaves c without its tag, or neither a nor b.
 * - Reused names. A further SET a would replace that delete by a put, which is not late and could
 *   overwrite a before b exists. So `renames` goes from RENAMED to NAME_REUSED. If that commit
 *   needs pieces, the attempt is repeated, and commits each rename before its next command.
 *
 * Invariants: Except in a single read or on a node, a key is opened only under its lock, and stays
 * locked until the attempt ends. A single read writes nothing. The attempt's counts match its
 * list of keys.
 */
#include <string.h>

#include "base/assert.h"
#include "server/txn/txn_internal.h"
#include "server/txn/txn_parts.h"

#define FEW_KEYS 16u   /* are searched in their list */
#define BUCKETS  1024u /* at first */
#define GROWTH   8u    /* the table grows by this factor, when it has half as many keys a bucket */

struct goblin_slice gb_txn_name(const struct gb_txn_key *key)
{
    return (struct goblin_slice){key->name, key->name_len};
}

static struct gb_txn_key **bucket_of(const struct gb_txn_attempt *attempt, uint64_t hash)
{
    return &attempt->buckets[hash & (attempt->bucket_count - 1)];
}

struct gb_txn_key *gb_txn_find_key(const struct gb_txn_attempt *attempt, struct goblin_slice name,
                                   uint64_t hash)
{
    bool has_table = attempt->buckets != NULL;
    struct gb_txn_key *key = has_table ? *bucket_of(attempt, hash) : attempt->keys;
    while (key != NULL && (key->hash != hash || key->name_len != name.len ||
                           memcmp(key->name, name.data, name.len) != 0)) {
        key = has_table ? key->next_in_bucket : key->next;
    }
    return key;
}

static void add_to_table(struct gb_txn_attempt *attempt, struct gb_txn_key *key)
{
    key->next_in_bucket = *bucket_of(attempt, key->hash);
    *bucket_of(attempt, key->hash) = key;
}

static void rebuild_table(struct gb_txn_attempt *attempt)
{
    if (attempt->buckets != NULL) {
        memset(attempt->buckets, 0, attempt->bucket_count * sizeof(struct gb_txn_key *));
        for (struct gb_txn_key *key = attempt->keys; key != NULL; key = key->next) {
            add_to_table(attempt, key);
        }
    }
}

static void grow_table(struct gb_txn *txn)
{
    struct gb_txn_attempt *attempt = &txn->attempt;
    gb_txn_free(txn, attempt->buckets);
    attempt->bucket_count = (uint32_t)gb_max((uint64_t)attempt->bucket_count * GROWTH, BUCKETS);
    attempt->buckets = gb_txn_alloc(txn, NULL, attempt->bucket_count * sizeof(struct gb_txn_key *));
    rebuild_table(attempt);
}

void gb_txn_expect_key(struct gb_txn *txn, struct goblin_slice name)
{
    (void)gb_locks_want(&txn->locks, gb_key_filter_hash(name));
}

struct gb_txn_key *gb_txn_open(struct gb_txn *txn, struct goblin_slice name)
{
    if (!gb_txn_is_running(txn) || name.len == 0) {
        return NULL;
    }
    uint64_t hash = gb_key_filter_hash(name);
    struct gb_txn_key *key = gb_txn_find_key(&txn->attempt, name, hash);
    if (key != NULL) {
        return key;
    }
    return gb_txn_ops_of(txn)->open_key(txn, name, hash);
}

struct gb_txn_key *gb_txn_add_key(struct gb_txn *txn, struct goblin_slice name, uint64_t hash)
{
    struct gb_txn_attempt *attempt = &txn->attempt;
    struct gb_txn_key *key = gb_txn_alloc(txn, NULL, sizeof(*key) + name.len);
    if (key == NULL) {
        return NULL;
    }
    GB_ASSERT(txn->mode != GB_TXN_SINGLE_READ || attempt->key_count == 0);
    *key = (struct gb_txn_key){.next = attempt->keys, .hash = hash, .name_len = name.len};
    memcpy(key->name, name.data, name.len);
    attempt->keys = key;
    attempt->key_count++;
    if (attempt->key_count > gb_max((uint64_t)attempt->bucket_count * GROWTH / 2, FEW_KEYS)) {
        grow_table(txn);
    } else if (attempt->buckets != NULL) {
        add_to_table(attempt, key);
    }
    return key;
}

const struct gb_txn_key *gb_txn_find_pending_part(struct gb_txn *txn,
                                                  const struct gb_txn_key *owner, unsigned slot)
{
    if (gb_txn_ops_of(txn)->find_pending_part == NULL) {
        return NULL;
    }
    return gb_txn_ops_of(txn)->find_pending_part(txn, owner, slot);
}

void gb_txn_forget_reads(struct gb_txn *txn)
{
    for (struct gb_txn_key **link = &txn->attempt.keys; *link != NULL;) {
        struct gb_txn_key *key = *link;
        if (key->write != GB_TXN_NO_WRITE) {
            link = &key->next;
        } else {
            *link = key->next;
            gb_txn_forget_pin(txn, key);
            txn->attempt.key_count--;
            gb_txn_free(txn, key);
        }
    }
    GB_ASSERT(txn->attempt.key_count == txn->attempt.write_count);
    rebuild_table(&txn->attempt);
}

void gb_txn_look_up(struct gb_txn *txn, struct gb_txn_key *key)
{
    const struct goblin_info *info = &key->info;
    const int rc = gb_txn_ops_of(txn)->stat(txn, gb_txn_name(key), &key->info);
    if (rc == GB_KV_EUNAVAILABLE) {
        gb_txn_fail(txn, rc);
    }
    if (rc != GOBLIN_OK) {
        key->seen = GB_TXN_ABSENT;
        key->object = (struct gb_txn_object){};
        gb_txn_set_write(txn, key, GB_TXN_NO_WRITE);
        return;
    }
    key->seen = GB_TXN_PRESENT;
    if (gb_parts_slots(info->marks, info->flags) != 0 &&
        gb_txn_parts_bytes(txn->loop->store, gb_txn_name(key), info->marks, info->flags) < 0) {
        key->object = (struct gb_txn_object){};
        gb_txn_set_write(txn, key, GB_TXN_NO_WRITE);
        if (txn->mode == GB_TXN_SINGLE_READ) {
            gb_txn_stop(txn, GB_TXN_CONFLICT); /* a writer may have replaced it meanwhile */
        }
        return;
    }
    key->object = (struct gb_txn_object){
        .exists = true,
        .is_stored = true,
        .marks = info->marks,
        .flags = info->flags,
        .size = info->size,
        .resident = info->resident,
        .version = info->version,
        .expires_ms = key->write == GB_TXN_EXPIRY ? key->object.expires_ms : info->expires_ms,
    };
}

struct gb_txn_object gb_txn_stat(struct gb_txn *txn, struct gb_txn_key *key)
{
    if (key == NULL || !gb_txn_is_running(txn)) {
        return (struct gb_txn_object){};
    }
    if (key->seen == GB_TXN_UNSEEN && key->write == GB_TXN_NO_WRITE) {
        gb_txn_look_up(txn, key);
    }
    return key->object;
}

bool gb_txn_keeps_key(const struct gb_txn *txn, struct goblin_slice name, struct goblin_info *info)
{
    const struct gb_txn_key *key = NULL;
    if (txn->attempt.write_count > 0) {
        key = gb_txn_find_key(&txn->attempt, name, gb_key_filter_hash(name));
    }
    if (key == NULL || key->write == GB_TXN_NO_WRITE) {
        const struct gb_txn_ops *ops = gb_txn_ops_of(txn);
        return ops->hides == NULL || !ops->hides(txn, info);
    }
    info->marks = key->object.marks;
    return key->object.exists;
}

void gb_txn_visit_writes(const struct gb_txn *txn,
                         void (*visit)(void *arg, struct goblin_slice name,
                                       const struct gb_txn_object *object),
                         void *arg)
{
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        if (key->write == GB_TXN_PUT || key->write == GB_TXN_DELETE) {
            visit(arg, gb_txn_name(key), &key->object);
        }
    }
}

static void free_value(struct gb_txn *txn, const struct gb_bytes *value)
{
    if (value->kind == GB_BYTES_PATCHED) {
        gb_spoolbuf_drop(value->patched);
        gb_txn_free(txn, value->patched);
    } else if (value->kind == GB_BYTES_OWNED) {
        gb_txn_free(txn, value->data);
    }
}

void gb_txn_set_write(struct gb_txn *txn, struct gb_txn_key *key, enum gb_txn_write write)
{
    GB_ASSERT(write == GB_TXN_NO_WRITE || txn->mode != GB_TXN_SINGLE_READ);
    if (write != GB_TXN_NO_WRITE) {
        txn->is_writer = true;
    }
    if (write != GB_TXN_NO_WRITE && txn->place < gb_txn_ops_of(txn)->write_place) {
        gb_txn_expect_writes(txn);
    }
    if (write == GB_TXN_PUT || write == GB_TXN_DELETE) {
        gb_txn_protect_pin(txn, key);
    }
    if (key->write == GB_TXN_PUT) {
        txn->attempt.value_bytes -= key->value.kind == GB_BYTES_OWNED ? key->value.len : 0;
        free_value(txn, &key->value);
    }
    if (key->write != GB_TXN_NO_WRITE) {
        txn->attempt.write_count--;
    }
    if (write != GB_TXN_NO_WRITE) {
        txn->attempt.write_count++;
    }
    key->write = write;
    GB_DEV_ASSERT(txn->attempt.write_count <= txn->attempt.key_count);
}

void gb_txn_put(struct gb_txn *txn, struct gb_txn_key *key, struct gb_bytes value,
                const struct gb_txn_object *like)
{
    if (value.kind == GB_BYTES_TEMPORARY) {
        void *copy = gb_txn_alloc(txn, NULL, value.len);
        gb_txn_copy(txn, &value, 0, copy, value.len);
        value = (struct gb_bytes){.kind = GB_BYTES_OWNED, .data = copy, .len = value.len};
    }
    if (key == NULL || !gb_txn_is_running(txn)) {
        free_value(txn, &value);
        gb_txn_fail(txn, GOBLIN_EKEY);
        return;
    }
    if (key->write == GB_TXN_DELETE && txn->attempt.renames == GB_TXN_RENAMED) {
        txn->attempt.renames = GB_TXN_NAME_REUSED;
    }
    gb_txn_set_write(txn, key, GB_TXN_PUT);
    txn->attempt.value_bytes += value.kind == GB_BYTES_OWNED ? value.len : 0;
    key->value = value;
    key->object = (struct gb_txn_object){.exists = true,
                                         .marks = like->marks,
                                         .flags = like->flags,
                                         .size = value.len,
                                         .expires_ms = like->expires_ms};
}

void gb_txn_delete(struct gb_txn *txn, struct gb_txn_key *key)
{
    if (key != NULL && gb_txn_is_running(txn)) {
        key->order = key->order == GB_TXN_EARLY ? GB_TXN_LATE : key->order;
        /* Also if the key is absent: a crash could undo its eviction or an earlier delete. */
        gb_txn_set_write(txn, key, GB_TXN_DELETE);
        key->object = (struct gb_txn_object){};
    }
}

void gb_txn_set_order(struct gb_txn_key *key, enum gb_txn_order order)
{
    if (key != NULL && key->order != GB_TXN_EARLY) {
        key->order = order;
    }
}

void gb_txn_delete_renamed(struct gb_txn *txn, struct gb_txn_key *key)
{
    gb_txn_set_order(key, GB_TXN_LATE);
    gb_txn_delete(txn, key);
    if (gb_txn_is_running(txn) && txn->loop->context->mode != GOBLIN_MODE_CACHE &&
        txn->attempt.renames == GB_TXN_NO_RENAME) {
        txn->attempt.renames = GB_TXN_RENAMED;
    }
}

void gb_txn_set_expiry(struct gb_txn *txn, struct gb_txn_key *key, int64_t expires_ms)
{
    if (!gb_txn_stat(txn, key).exists) {
        return;
    }
    key->object.expires_ms = expires_ms;
    gb_txn_ops_of(txn)->write_expiry(txn, key);
}

void gb_txn_keep_expiry(struct gb_txn *txn, struct gb_txn_key *key)
{
    if (key->write != GB_TXN_NO_WRITE) {
        return;
    }
    /* A first expiry belongs to the write that made the key. */
    if (key->info.expires_ms != 0) {
        gb_txn_count_use(txn, key);
    }
    gb_txn_set_write(txn, key, GB_TXN_EXPIRY);
}
