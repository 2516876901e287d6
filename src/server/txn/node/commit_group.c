/*
 * Builds a *commit group*: the Redis transactions that the leader of a Raft cluster commits as one
 * request.
 *
 * The committer thread (committer.c) runs each transaction's commands in an *attempt*, which
 * records the keys that it reads and keeps its writes in memory. The group is a hash table with the
 * latest state of each of these keys. A key that a later attempt opens starts from that state
 * (gb_commit_group_inherit). When the commands have run, gb_commit_group_add checks that the
 * request and the cluster's storage quota can take the attempt, and enters its keys in the table.
 *
 * A request is *large* if it exceeds 4,096 keys or 4 MiB. A transaction that would make a shared
 * request large is repeated in a group of its own. If it exceeds the 4 MiB by itself, it is *long*:
 * it runs on a second thread, and its longest value, the `long_put`, is uploaded in several
 * requests. Either way, all its writes must become visible with one *entry* of the Raft log.
 *
 * The names gb_node_parts_* and `has_parts` refer to the hidden objects in which a large collection
 * keeps its data (node_parts.h). committer.h has the whole method.
 */
#include <string.h>

#include "base/assert.h"
#include "server/txn/node/committer.h"
#include "server/txn/node/node_parts.h"
#include "server/txn/node/node_reads.h"

/* The bytes that the last part of an uploaded value takes in a log entry, besides its data. */
#define PART_EFFECT_BYTES 16u

/* Returns the link in the hash table that points to the key, or the NULL link that ends its
 * chain. */
static struct gb_txn_key **find_link(struct gb_commit_group *group, struct goblin_slice name,
                                     uint64_t hash)
{
    struct gb_txn_key **link = &group->buckets[hash & (group->bucket_count - 1)];
    while (*link != NULL && ((*link)->hash != hash || (*link)->name_len != name.len ||
                             memcmp((*link)->name, name.data, name.len) != 0)) {
        link = &(*link)->next_in_bucket;
    }
    return link;
}

const struct gb_txn_key *gb_commit_group_find(struct gb_commit_group *group,
                                              struct goblin_slice name, uint64_t hash)
{
    return *find_link(group, name, hash);
}

void gb_commit_group_inherit(struct gb_txn *txn, struct gb_txn_key *key)
{
    const struct gb_txn_key *earlier =
        gb_commit_group_find(txn->node.group, gb_txn_name(key), key->hash);
    if (earlier == NULL) {
        return;
    }
    key->seen = earlier->seen;
    key->info = earlier->info;
    key->new_slots = earlier->new_slots;
    key->object = earlier->object;
    key->write = earlier->write;
    if (key->write != GB_TXN_NO_WRITE) {
        txn->attempt.write_count++;
    }
    if (key->write == GB_TXN_PUT) {
        GB_ASSERT(earlier->value.kind < GB_BYTES_SPOOLED);
        key->value = earlier->value;
        key->value.kind = GB_BYTES_LASTING; /* its transaction keeps it until the group ends */
    }
    if (key->write != GB_TXN_NO_WRITE && key->object.exists) {
        key->object.version = GB_TXN_PENDING_VERSION;
    }
}

/* ---- transactions ---------------------------------------------------------------------------- */

/* Returns the size that the group's request would have with this transaction. A key that was read
 * needs a condition with its name and 8 bytes of expiry. */
static struct gb_commit_group_size size_with(const struct gb_commit_group *group,
                                             const struct gb_txn *txn)
{
    struct gb_commit_group_size size = group->size;
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        size.keys++;
        size.bytes += key->seen != GB_TXN_UNSEEN ? key->name_len + 8 : 0;
        size.bytes += key->write != GB_TXN_NO_WRITE ? key->name_len : 0;
        size.bytes += key->write == GB_TXN_PUT ? key->value.len : 0;
    }
    return size;
}

/* Copies the values that are in the spool (temporary space on the drive) into memory, because the
 * request needs them there. Only the uploaded value may stay. */
static void load_values(const struct gb_commit_group *group, struct gb_txn *txn)
{
    for (struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        if (key->write == GB_TXN_PUT && key->value.kind >= GB_BYTES_SPOOLED &&
            key != group->long_put) {
            const struct gb_txn_object like = key->object;
            void *copy = gb_txn_alloc(txn, NULL, like.size);
            gb_txn_copy(txn, &key->value, 0, copy, like.size);
            gb_txn_put(txn, key,
                       (struct gb_bytes){.kind = GB_BYTES_OWNED, .data = copy, .len = like.size},
                       &like);
        }
    }
}

/* Ends the attempt, so that it is repeated in a group of its own. GB_TXN_NEEDS_WORKER queues a
 * transaction again at once. Returns false. */
bool gb_commit_group_leave(struct gb_txn *txn)
{
    txn->node.group_size_max = 1;
    return gb_txn_stop(txn, GB_TXN_NEEDS_WORKER);
}

/* Returns true if the attempt runs on the thread for long transactions. Otherwise it ends the
 * attempt, so that the repeat runs there. */
bool gb_commit_group_require_long(struct gb_txn *txn)
{
    if (txn->node.is_long || !gb_txn_is_running(txn)) {
        return gb_txn_is_running(txn);
    }
    if (txn->joined.count > 0) {
        /* The attempt runs several transactions of one client's pipeline (txn_join.h). Any of them
         * may be the long one, so it is repeated with half as many. */
        txn->joined.total_max = (txn->joined.count + 1) / 2;
        return gb_txn_stop(txn, GB_TXN_NEEDS_SPLIT);
    }
    txn->node.is_long = true;
    return gb_txn_stop(txn, GB_TXN_NEEDS_WORKER);
}

/* Returns the key with the longest value, if an upload would shorten the entry. */
static struct gb_txn_key *choose_long_put(const struct gb_txn *txn)
{
    struct gb_txn_key *longest = NULL;
    uint64_t len = GB_COMMIT_GROUP_PART_BYTES;
    for (struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        if (key->write == GB_TXN_PUT && key->value.len > len) {
            longest = key;
            len = key->value.len;
        }
    }
    return longest;
}

/* Returns the bytes of a key's value in the entry that makes it visible. */
static uint64_t bytes_in_entry(const struct gb_commit_group *group, const struct gb_txn_key *key)
{
    if (key == group->long_put) {
        return PART_EFFECT_BYTES + GB_COMMIT_GROUP_PART_BYTES;
    }
    if (key->write != GB_TXN_PUT) {
        return 0;
    }
    return key->value.len > GB_KV_BYTES_MAX ? PART_EFFECT_BYTES + key->value.len : key->value.len;
}

/* Fails the attempt unless one entry of the log can make all its writes visible. */
static bool check_entry(const struct gb_commit_group *group, struct gb_txn *txn)
{
    struct gb_kv_status status;
    txn->loop->backend->ops->replicated->status(txn->loop->backend, &status);
    if (group->long_put != NULL && group->long_put->value.len > gb_node_parts_max_bytes(txn)) {
        return gb_txn_fail(txn, GOBLIN_ETOOBIG);
    }
    uint64_t total = 0;
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        if (key->write != GB_TXN_NO_WRITE) {
            total += GB_KV_EFFECT_BYTES + key->name_len + bytes_in_entry(group, key);
        }
        if (total > status.effects_max_bytes ||
            bytes_in_entry(group, key) > PART_EFFECT_BYTES + GB_KV_INLINE_MAX) {
            return gb_txn_fail(txn, GB_TXN_EREQUEST);
        }
    }
    return true;
}

/* Prepares the first transaction of a group whose request exceeds the usual limits, and so is
 * passed to the node in several fragments. */
static bool prepare_large(struct gb_commit_group *group, struct gb_txn *txn,
                          struct gb_commit_group_size size)
{
    GB_ASSERT(gb_commit_group_is_empty(group));
    if (size.bytes > GB_KV_BYTES_MAX) {
        group->long_put = choose_long_put(txn);
    }
    return check_entry(group, txn);
}

/* Moves the keys of an attempt into the group's hash table, where they replace earlier states of
 * the same keys. The attempt's own hash table cannot be used afterwards. */
static void add_keys(struct gb_commit_group *group, struct gb_txn *txn)
{
    struct gb_txn_attempt *attempt = &txn->attempt;
    for (const struct gb_txn_key *key = attempt->keys; key != NULL; key = key->next) {
        if (gb_parts_slot_of(gb_txn_name(key)) >= 0) {
            group->has_parts = true;
        }
    }
    if (gb_commit_group_is_empty(group) && attempt->bucket_count > group->bucket_count) {
        group->buckets = attempt->buckets;
        group->bucket_count = attempt->bucket_count;
        return;
    }
    for (struct gb_txn_key *key = attempt->keys; key != NULL; key = key->next) {
        struct gb_txn_key **link = find_link(group, gb_txn_name(key), key->hash);
        key->next_in_bucket = *link != NULL ? (*link)->next_in_bucket : NULL;
        *link = key;
    }
}

/* Makes the attempt fit the group's request, and reserves the memory for its commit. Returns
 * gb_txn_is_running. */
static bool prepare_transaction(struct gb_commit_group *group, struct gb_txn *txn,
                                struct gb_commit_group_size *size)
{
    if (gb_commit_group_is_large(*size) && !gb_commit_group_is_empty(group)) {
        return gb_commit_group_leave(txn);
    }
    const bool is_long = size->bytes > GB_KV_BYTES_MAX;
    if (is_long && !gb_commit_group_require_long(txn)) {
        return false;
    }
    const bool is_near_quota = gb_commit_group_is_near_quota(group, txn, *size);
    if (is_long || is_near_quota) {
        if (!gb_node_parts_store(txn)) {
            return false;
        }
        *size = size_with(group, txn);
    }
    if (gb_commit_group_is_large(*size) && !prepare_large(group, txn, *size)) {
        return false;
    }
    load_values(group, txn);
    if (!gb_txn_charge(txn, gb_commit_group_request_bytes(group, *size, txn->attempt.key_count))) {
        return false;
    }
    if (is_near_quota) {
        return gb_commit_group_check_quota(group, txn);
    }
    return true;
}

/* Adds an attempt whose commands have run to the group, or ends the attempt if it cannot join.
 * Returns whether further transactions may follow in this group, not whether this one has
 * joined. */
bool gb_commit_group_add(struct gb_commit_group *group, struct gb_txn *txn)
{
    GB_ASSERT(group->long_put == NULL);
    if (txn->attempt.replaced_pins > 0) {
        /* Its reply refers to a stored value that it replaces. The repeat copies that value. */
        gb_txn_stop(txn, GB_TXN_NEEDS_WORKER);
    }
    gb_node_parts_drop(txn);
    if (!gb_txn_check_epoch(txn)) {
        return true;
    }
    struct gb_commit_group_size size = size_with(group, txn);
    if (!prepare_transaction(group, txn, &size)) {
        group->long_put = NULL;
        return !gb_commit_group_is_large(size);
    }
    add_keys(group, txn);
    group->size = size;
    group->txn_count++;
    if (txn->attempt.write_count > 0) {
        group->has_writes = true;
    }
    if (txn->attempt.has_wall_time) {
        group->has_wall_time = true;
    }
    /* A group that is more than half full ends, because the size of the next transaction is
     * unknown. */
    return gb_txn_keep_in_commit_group(txn) && size.keys <= GB_KV_ITEMS_MAX / 2 &&
           size.bytes <= GB_KV_BYTES_MAX / 2;
}
