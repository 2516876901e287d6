/*
 * Refuses the members of a round that the quota cannot take.
 *
 * Problem: The leader refuses a request as a whole. If rounds had to find each write that is too
 * much by halving, a crowd of refused clients would delay all others by a commit each.
 *
 * Method: A member's growth is computed as the leader will, from the keys as the earlier members
 * have left them. The leader still decides, because other protocols write meanwhile.
 *
 * Invariant: A member that grows in no measure is never refused.
 */
#include "backup/effect.h"
#include "base/parts.h"
#include "server/txn/rounds.h"

#define OBJECT_BYTES_MAX (8 * GB_KIB) /* that the quota charges besides a key and its value */

/* Returns `info` with the key's object before this member's write, or NULL if there is none. An
 * expired one counts until it is removed. */
static const struct goblin_info *find_before(struct gb_round *round, const struct gb_txn *txn,
                                             const struct gb_txn_key *key, struct goblin_info *info)
{
    const struct gb_txn_key *earlier = gb_round_find(round, key);
    if (earlier != NULL && (earlier->write == GB_TXN_PUT || earlier->write == GB_TXN_DELETE)) {
        *info = (struct goblin_info){.size = earlier->value.len};
        return earlier->write == GB_TXN_PUT ? info : NULL;
    }
    return goblin_stat(txn->loop->store, gb_txn_name(key), info) == GOBLIN_OK ? info : NULL;
}

static bool has_new_parts(const struct gb_txn *txn)
{
    bool found = false;
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        found |= key->new_slots != 0;
    }
    return found;
}

/* New parts are stored already, perhaps beyond the quota. The old ones only make up for that. */
static struct gb_quota_use find_growth(struct gb_round *round, const struct gb_txn *txn)
{
    const bool skips_parts = has_new_parts(txn);
    struct gb_totals change = {0};
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        const struct goblin_slice name = gb_txn_name(key);
        if ((key->write == GB_TXN_PUT || key->write == GB_TXN_DELETE) &&
            !(skips_parts && gb_parts_slot_of(name) >= 0)) {
            struct goblin_info before;
            const struct goblin_info after = {.size = key->value.len};
            gb_effect_update_totals(&change, name, find_before(round, txn, key, &before),
                                    key->write == GB_TXN_PUT ? &after : NULL);
        }
    }
    return (struct gb_quota_use){(int64_t)change.keys, (int64_t)change.key_bytes,
                                 (int64_t)change.bytes};
}

static bool exceeds(int64_t own, int64_t earlier, int64_t left)
{
    return own > 0 && earlier + own > left;
}

bool gb_round_check_quota(struct gb_round *round, struct gb_txn *txn, struct gb_round_size size)
{
    struct gb_backend *backend = txn->loop->backend;
    const struct gb_quota_use left = backend->ops->replicated->quota_left(backend);
    if ((int64_t)size.keys <= left.keys && (int64_t)size.bytes <= left.key_bytes &&
        (int64_t)(2 * size.bytes + size.keys * OBJECT_BYTES_MAX) <= left.bytes) {
        return true; /* far from the quota, no key needs a lookup */
    }
    const struct gb_quota_use own = find_growth(round, txn);
    struct gb_quota_use *sum = &round->growth;
    if (exceeds(own.keys, sum->keys, left.keys) ||
        exceeds(own.key_bytes, sum->key_bytes, left.key_bytes) ||
        exceeds(own.bytes, sum->bytes, left.bytes)) {
        if (txn->joined.count > 0) {
            return gb_txn_stop(txn, GB_TXN_CONFLICT); /* halves them until the cause is alone */
        }
        backend->ops->replicated->count_refusal(backend);
        return gb_txn_fail(txn, -ENOSPC);
    }
    *sum = (struct gb_quota_use){sum->keys + own.keys, sum->key_bytes + own.key_bytes,
                                 sum->bytes + own.bytes};
    return true;
}
