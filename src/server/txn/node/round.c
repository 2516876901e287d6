/* Collects the keys of one round: see rounds.h. */
#include <string.h>

#include "base/assert.h"
#include "server/txn/node/node_parts.h"
#include "server/txn/node/node_reads.h"
#include "server/txn/node/rounds.h"

#define PART_EFFECT_BYTES                                                                          \
    16u /* that the last part of a value takes in an entry, besides its bytes */

static struct gb_txn_key **find_link(struct gb_round *round, struct goblin_slice name,
                                     uint64_t hash)
{
    struct gb_txn_key **link = &round->buckets[hash & (round->bucket_count - 1)];
    while (*link != NULL && ((*link)->hash != hash || (*link)->name_len != name.len ||
                             memcmp((*link)->name, name.data, name.len) != 0)) {
        link = &(*link)->next_in_bucket;
    }
    return link;
}

const struct gb_txn_key *gb_round_find(struct gb_round *round, struct goblin_slice name,
                                       uint64_t hash)
{
    return *find_link(round, name, hash);
}

void gb_round_inherit(struct gb_txn *txn, struct gb_txn_key *key)
{
    const struct gb_txn_key *earlier = gb_round_find(txn->node.round, gb_txn_name(key), key->hash);
    if (earlier == NULL) {
        return;
    }
    key->seen = earlier->seen;
    key->info = earlier->info;
    key->new_slots = earlier->new_slots;
    key->object = earlier->object;
    key->write = earlier->write;
    txn->attempt.write_count += key->write != GB_TXN_NO_WRITE;
    if (key->write == GB_TXN_PUT) {
        GB_ASSERT(earlier->value.kind < GB_BYTES_SPOOLED);
        key->value = earlier->value;
        key->value.kind = GB_BYTES_LASTING; /* its member keeps it until the round ends */
    }
    if (key->write != GB_TXN_NO_WRITE && key->object.exists) {
        key->object.version = GB_TXN_PENDING_VERSION;
    }
}

/* ---- members -------------------------------------------------------------------------------- */

static struct gb_round_size size_with(const struct gb_round *round, const struct gb_txn *txn)
{
    struct gb_round_size size = round->size;
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        size.keys++;
        size.bytes += key->seen != GB_TXN_UNSEEN ? key->name_len + 8 : 0;
        size.bytes += key->write != GB_TXN_NO_WRITE ? key->name_len : 0;
        size.bytes += key->write == GB_TXN_PUT ? key->value.len : 0;
    }
    return size;
}

static void load_values(const struct gb_round *round, struct gb_txn *txn)
{
    for (struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        if (key->write == GB_TXN_PUT && key->value.kind >= GB_BYTES_SPOOLED &&
            key != round->long_put) {
            const struct gb_txn_object like = key->object;
            void *copy = gb_txn_alloc(txn, NULL, like.size);
            gb_txn_copy(txn, &key->value, 0, copy, like.size);
            gb_txn_put(txn, key,
                       (struct gb_bytes){.kind = GB_BYTES_OWNED, .data = copy, .len = like.size},
                       &like);
        }
    }
}

bool gb_round_leave(struct gb_txn *txn)
{
    txn->node.members_max = 1;
    return gb_txn_stop(txn, GB_TXN_NEEDS_WORKER);
}

bool gb_round_require_long(struct gb_txn *txn)
{
    if (txn->node.is_long || !gb_txn_is_running(txn)) {
        return gb_txn_is_running(txn);
    }
    if (txn->joined.count > 0) {
        /* Any of the joined transactions may be the long one. */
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
    uint64_t len = GB_ROUND_PART_BYTES;
    for (struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        if (key->write == GB_TXN_PUT && key->value.len > len) {
            longest = key;
            len = key->value.len;
        }
    }
    return longest;
}

/* Returns the bytes of a key's value in the entry that makes it visible. */
static uint64_t bytes_in_entry(const struct gb_round *round, const struct gb_txn_key *key)
{
    if (key == round->long_put) {
        return PART_EFFECT_BYTES + GB_ROUND_PART_BYTES;
    }
    if (key->write != GB_TXN_PUT) {
        return 0;
    }
    return key->value.len > GB_KV_BYTES_MAX ? PART_EFFECT_BYTES + key->value.len : key->value.len;
}

/* Fails the attempt unless one entry of the log can make all its writes visible. */
static bool check_entry(const struct gb_round *round, struct gb_txn *txn)
{
    struct gb_kv_status status;
    txn->loop->backend->ops->replicated->status(txn->loop->backend, &status);
    if (round->long_put != NULL && round->long_put->value.len > gb_node_parts_max_bytes(txn)) {
        return gb_txn_fail(txn, GOBLIN_ETOOBIG);
    }
    uint64_t total = 0;
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        if (key->write != GB_TXN_NO_WRITE) {
            total += GB_KV_EFFECT_BYTES + key->name_len + bytes_in_entry(round, key);
        }
        if (total > status.effects_max_bytes ||
            bytes_in_entry(round, key) > PART_EFFECT_BYTES + GB_KV_INLINE_MAX) {
            return gb_txn_fail(txn, GB_TXN_EREQUEST);
        }
    }
    if (total > GB_KV_EFFECTS_MIN && status.has_old_member) {
        return gb_txn_fail(txn, GB_TXN_EUPGRADE);
    }
    return true;
}

/* Prepares the first member of a round for a request with several fragments. */
static bool prepare_large(struct gb_round *round, struct gb_txn *txn, struct gb_round_size size)
{
    GB_ASSERT(gb_round_is_empty(round));
    if (size.bytes > GB_KV_BYTES_MAX) {
        round->long_put = choose_long_put(txn);
    }
    return check_entry(round, txn);
}

/* Makes the keys of an attempt those of the round, which ends their use in its own table. */
static void add_keys(struct gb_round *round, struct gb_txn *txn)
{
    struct gb_txn_attempt *attempt = &txn->attempt;
    for (const struct gb_txn_key *key = attempt->keys; key != NULL; key = key->next) {
        round->has_parts |= gb_parts_slot_of(gb_txn_name(key)) >= 0;
    }
    if (gb_round_is_empty(round) && attempt->bucket_count > round->bucket_count) {
        round->buckets = attempt->buckets;
        round->bucket_count = attempt->bucket_count;
        return;
    }
    for (struct gb_txn_key *key = attempt->keys; key != NULL; key = key->next) {
        struct gb_txn_key **link = find_link(round, gb_txn_name(key), key->hash);
        key->next_in_bucket = *link != NULL ? (*link)->next_in_bucket : NULL;
        *link = key;
    }
}

/* Makes the attempt fit the round's request, and pays for its commit. Returns gb_txn_is_running. */
static bool prepare_member(struct gb_round *round, struct gb_txn *txn, struct gb_round_size *size)
{
    if (gb_round_is_large(*size) && !gb_round_is_empty(round)) {
        return gb_round_leave(txn);
    }
    const bool is_long = size->bytes > GB_KV_BYTES_MAX;
    if (is_long && !gb_round_require_long(txn)) {
        return false;
    }
    const bool is_near_quota = gb_round_is_near_quota(round, txn, *size);
    if (is_long || is_near_quota) {
        if (!gb_node_parts_store(txn)) {
            return false;
        }
        *size = size_with(round, txn);
    }
    if (gb_round_is_large(*size) && !prepare_large(round, txn, *size)) {
        return false;
    }
    load_values(round, txn);
    return gb_txn_charge(txn, gb_round_commit_bytes(round, *size, txn->attempt.key_count)) &&
           (!is_near_quota || gb_round_check_quota(round, txn));
}

bool gb_round_add(struct gb_round *round, struct gb_txn *txn)
{
    GB_ASSERT(round->long_put == NULL);
    if (txn->attempt.replaced_pins > 0) {
        gb_txn_stop(txn, GB_TXN_NEEDS_WORKER); /* see gb_txn_must_copy */
    }
    gb_node_parts_drop(txn);
    if (!gb_txn_check_epoch(txn)) {
        return true;
    }
    struct gb_round_size size = size_with(round, txn);
    if (!prepare_member(round, txn, &size)) {
        round->long_put = NULL;
        return !gb_round_is_large(size);
    }
    add_keys(round, txn);
    round->size = size;
    round->members++;
    round->has_writes |= txn->attempt.write_count > 0;
    round->has_wall_time |= txn->attempt.has_wall_time;
    /* The other half is left for the next member, whose size is unknown. */
    return gb_txn_keep_in_round(txn) && size.keys <= GB_KV_ITEMS_MAX / 2 &&
           size.bytes <= GB_KV_BYTES_MAX / 2;
}
