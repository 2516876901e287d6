/*
 * Refuses the transactions that would exceed the cluster's storage quota, before they join a
 * *commit group*: the transactions that the leader commits as one request (committer.h). The quota
 * has three measures: the number of keys, their bytes, and the bytes of all objects.
 *
 * Problem: The leader refuses a request as a whole. If groups had to find each excessive write by
 * being repeated in halves, a crowd of refused clients would delay all others by a commit each.
 *
 * Method: Near the quota, a transaction's growth is computed as the leader will compute it, from
 * the keys as the earlier transactions of the group have left them. The leader still checks the
 * request, because other protocols write meanwhile.
 *
 * For example, the quota has space for one more key, and three transactions each add one. The first
 * joins the group, and the other two fail with -ENOSPC without a request to the cluster.
 *
 * A large collection keeps its data in further objects, its *parts*. A part that replaces at least
 * as much data may exceed the quota by a *reserve*, so that a full cluster can still shrink a
 * collection.
 *
 * Invariant: A transaction that grows in no measure is never refused.
 */
#include "backup/effect.h"
#include "base/parts.h"
#include "server/txn/node/committer.h"

#define OBJECT_BYTES_MAX (8 * GB_KIB) /* the most that the quota adds for each object */

static bool changes_size(const struct gb_txn_key *key)
{
    return key->write == GB_TXN_PUT || key->write == GB_TXN_DELETE;
}

/* Returns `info` with the key's object before this transaction's write, or NULL if there is none.
 * An expired one counts until it is removed. */
static const struct goblin_info *find_before(struct gb_commit_group *group,
                                             const struct gb_txn *txn, const struct gb_txn_key *key,
                                             struct goblin_info *info)
{
    const struct gb_txn_key *earlier = gb_commit_group_find(group, gb_txn_name(key), key->hash);
    if (earlier != NULL && changes_size(earlier)) {
        *info = (struct goblin_info){.size = earlier->value.len};
        return earlier->write == GB_TXN_PUT ? info : NULL;
    }
    return goblin_stat(txn->loop->store, gb_txn_name(key), info) == GOBLIN_OK ? info : NULL;
}

/* Adds to `use` the growth from replacing the object `before` by `after`. NULL means no object. */
static void count_change(struct gb_quota_use *use, const struct gb_txn_key *key,
                         const struct goblin_info *before, const struct goblin_info *after)
{
    struct gb_totals change = {};
    gb_effect_update_totals(&change, gb_txn_name(key), before, after);
    use->keys += (int64_t)change.keys;
    use->key_bytes += (int64_t)change.key_bytes;
    use->bytes += (int64_t)change.bytes;
}

static void count_write(struct gb_quota_use *use, const struct gb_txn_key *key,
                        const struct goblin_info *before)
{
    const struct goblin_info after = {.size = key->value.len};
    count_change(use, key, before, key->write == GB_TXN_PUT ? &after : NULL);
}

/* Starts the count of the group's growth with the transactions that joined while the quota still
 * seemed far away. */
static void count_earlier_transactions(struct gb_commit_group *group, struct goblin *store)
{
    for (size_t i = 0; i < group->bucket_count; i++) {
        for (const struct gb_txn_key *key = group->buckets[i]; key != NULL;
             key = key->next_in_bucket) {
            struct goblin_info stored;
            if (changes_size(key)) {
                const int rc = goblin_stat(store, gb_txn_name(key), &stored);
                count_write(&group->quota.growth, key, rc == GOBLIN_OK ? &stored : NULL);
            }
        }
    }
    group->quota.is_counted = true;
}

/* Returns how much of the quota is still free, which can be negative. */
static struct gb_quota_use read_left(const struct gb_txn *txn)
{
    return txn->loop->backend->ops->replicated->quota_left(txn->loop->backend);
}

/* Returns by how much a part that replaces others may exceed the quota. */
static struct gb_quota_use read_reserve(const struct gb_txn *txn)
{
    struct gb_kv_status status;
    txn->loop->backend->ops->replicated->status(txn->loop->backend, &status);
    const struct gb_quota_use quota = {.keys = (int64_t)status.quota_keys,
                                       .key_bytes = (int64_t)status.quota_key_bytes,
                                       .bytes = (int64_t)status.quota_bytes};
    return gb_kv_quota_reserve(quota, status.max_value_bytes);
}

/* A cheap test without lookups, which overestimates the growth of a group of that size. If it
 * returns false, the group surely fits. */
bool gb_commit_group_is_near_quota(const struct gb_commit_group *group, const struct gb_txn *txn,
                                   struct gb_commit_group_size size)
{
    const struct gb_quota_use left = read_left(txn);
    return group->quota.is_counted || (int64_t)size.keys > left.keys ||
           (int64_t)size.bytes > left.key_bytes ||
           (int64_t)(2 * size.bytes + size.keys * OBJECT_BYTES_MAX) > left.bytes;
}

/* Returns whether the quota can take a new part under `key`, together with the transaction's other
 * parts that are still in memory. */
bool gb_commit_group_admits_part(const struct gb_txn *txn, const struct gb_txn_key *key,
                                 const struct gb_txn_new_part *part)
{
    struct gb_quota_use growth = {};
    count_change(&growth, key, NULL, &(struct goblin_info){.size = part->size});
    for (const struct gb_txn_key *other = txn->attempt.keys; other != NULL; other = other->next) {
        if (other != key && gb_txn_is_pending_part(other)) {
            count_write(&growth, other, NULL);
        }
    }
    const struct gb_quota_use total = part->effect == GB_TXN_PART_REPLACES
                                          ? gb_kv_quota_subtract(growth, read_reserve(txn))
                                          : growth;
    if (!gb_kv_quota_refuses(growth, total, read_left(txn))) {
        return true;
    }
    txn->loop->backend->ops->replicated->count_refusal(txn->loop->backend);
    return false;
}

/* Stops a transaction that the quota cannot take after the group's earlier ones, and then returns
 * false. `own` is the growth of this transaction, and `sum` that of the group with it. */
bool gb_commit_group_check_quota(struct gb_commit_group *group, struct gb_txn *txn)
{
    struct gb_backend *backend = txn->loop->backend;
    if (!group->quota.is_counted) {
        count_earlier_transactions(group, txn->loop->store);
    }
    struct gb_quota_use sum = group->quota.growth;
    struct gb_quota_use own = {};
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        if (!changes_size(key)) {
            continue;
        }
        struct goblin_info info;
        const struct goblin_info *before = find_before(group, txn, key, &info);
        count_write(&sum, key, before);
        /* If the transaction has put new parts into the reserve, the deletes of its old parts only
         * make up for those. They must not excuse growth of its other keys. */
        if (txn->attempt.reserve_parts == 0 || gb_parts_slot_of(gb_txn_name(key)) < 0) {
            count_write(&own, key, before);
        }
    }
    if (gb_kv_quota_refuses(own, sum, read_left(txn))) {
        if (txn->joined.count > 0) {
            return gb_txn_stop(txn, GB_TXN_CONFLICT); /* repeats with half of the pipeline */
        }
        backend->ops->replicated->count_refusal(backend);
        return gb_txn_fail(txn, -ENOSPC);
    }
    group->quota.growth = sum;
    return true;
}
