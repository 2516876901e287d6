/* Collects the keys of one round, and commits them as one request: see rounds.h. */
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "server/txn/node/node_calls.h"
#include "server/txn/node/node_parts.h"
#include "server/txn/node/rounds.h"

/* The memory of the request for each key. */
#define ITEM_BYTES      (sizeof(struct gb_kv_condition) + sizeof(struct gb_kv_op) + 8)
/* The node's own for each key: the decoded request, the overlay and the response. Its budget covers
 * that for GB_KV_ITEMS_MAX keys, and the transaction pays for the others. */
#define NODE_ITEM_BYTES (ITEM_BYTES + sizeof(struct gb_kv_result) + 192)

static struct gb_txn_key **find_link(struct gb_round *round, struct goblin_slice name,
                                     uint64_t hash)
{
    struct gb_txn_key **link = &round->buckets[hash % GB_ROUND_BUCKETS];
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

/* Returns the put of a transaction that uses no other key, or NULL. Parts that it would delete are
 * left to the sweep. */
static struct gb_txn_key *find_lone_put(const struct gb_txn *txn)
{
    struct gb_txn_key *key = txn->attempt.keys;
    const bool is_alone = txn->attempt.key_count == 1 && txn->joined.count == 0;
    return is_alone && key->write == GB_TXN_PUT ? key : NULL;
}

static void load_values(struct gb_txn *txn)
{
    for (struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        if (key->write == GB_TXN_PUT && key->value.kind >= GB_BYTES_SPOOLED) {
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

/* Ends the attempt of a member that exceeds the request, unless an upload can write it. */
static void handle_excess(struct gb_round *round, struct gb_txn *txn, struct gb_txn_key *lone_put)
{
    if (!gb_round_is_empty(round)) {
        gb_round_leave(txn);
    } else if (lone_put != NULL) {
        round->long_put = lone_put;
    } else {
        gb_txn_fail(txn, GB_TXN_EREQUEST);
    }
}

bool gb_round_add(struct gb_round *round, struct gb_txn *txn)
{
    GB_ASSERT(round->long_put == NULL);
    struct gb_txn_key *lone_put = find_lone_put(txn);
    if (txn->attempt.replaced_pins > 0) {
        gb_txn_stop(txn, GB_TXN_NEEDS_WORKER); /* see gb_txn_must_copy */
    }
    gb_node_parts_drop(txn);
    if (!gb_txn_check_epoch(txn)) {
        return true;
    }
    struct gb_round_size size = size_with(round, txn);
    const bool is_near_quota = gb_round_is_near_quota(round, txn, size);
    if (size.keys <= GB_KV_LOCAL_ITEMS_MAX &&
        (size.bytes > GB_KV_BYTES_MAX ? gb_round_is_empty(round) : is_near_quota)) {
        if (!gb_node_parts_store(txn)) {
            return true;
        }
        size = size_with(round, txn);
    }
    if (size.keys > GB_KV_LOCAL_ITEMS_MAX || size.bytes > GB_KV_BYTES_MAX) {
        handle_excess(round, txn, lone_put);
        return gb_round_is_empty(round) && round->long_put == NULL;
    }
    load_values(txn);
    const size_t extra_keys = size.keys - gb_min(size.keys, GB_KV_ITEMS_MAX);
    if (!gb_txn_charge(txn, txn->attempt.key_count * ITEM_BYTES + extra_keys * NODE_ITEM_BYTES) ||
        (is_near_quota && !gb_round_check_quota(round, txn))) {
        return true;
    }
    for (struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        struct gb_txn_key **link = find_link(round, gb_txn_name(key), key->hash);
        key->next_in_bucket = *link != NULL ? (*link)->next_in_bucket : NULL;
        *link = key;
    }
    round->size = size;
    round->members++;
    /* The other half is left for the next member, whose size is unknown. */
    return gb_txn_keep_in_round(txn) && size.keys <= GB_KV_ITEMS_MAX / 2 &&
           size.bytes <= GB_KV_BYTES_MAX / 2;
}

/* ---- the commit ----------------------------------------------------------------------------- */

static bool keeps_expiry(const struct gb_txn_key *key)
{
    return key->seen == GB_TXN_PRESENT && key->object.expires_ms == key->info.expires_ms;
}

/* A negative TTL has passed. */
static int64_t ttl_of(const struct gb_txn_key *key, int64_t now_ms)
{
    const int64_t expires_ms = key->object.expires_ms;
    if (expires_ms == 0 || expires_ms <= now_ms) {
        return expires_ms == 0 ? 0 : -1;
    }
    return (int64_t)gb_min((uint64_t)(expires_ms - now_ms), GB_KV_LONG_TTL_MS_MAX);
}

static struct gb_kv_op describe_write(const struct gb_txn_key *key, int64_t now_ms)
{
    struct gb_kv_op op = {.kind = GB_KV_DELETE, .key = gb_txn_name(key)};
    if (key->write == GB_TXN_EXPIRY) {
        op.kind = GB_KV_AMEND;
        op.options = GB_KV_NEW_VERSION | (keeps_expiry(key) ? 0 : GB_KV_SET_TTL);
    } else if (key->write == GB_TXN_PUT) {
        op.kind = GB_KV_PUT;
        op.options = keeps_expiry(key) ? GB_KV_KEEP_TTL : GB_KV_SET_TTL;
        op.value = (struct goblin_slice){key->value.data, key->value.len};
        op.flags = key->object.flags;
        op.marks = key->object.marks;
    }
    op.ttl_ms = ttl_of(key, now_ms);
    return op;
}

/* Readers see each write as it is applied, so an owner changes after its new parts are put, and
 * before its old ones are deleted. */
enum stage { NEW_PARTS, OTHER_KEYS, OLD_PARTS, STAGES };

static enum stage stage_of(const struct gb_txn_key *key)
{
    if (gb_parts_slot_of(gb_txn_name(key)) < 0) {
        return OTHER_KEYS;
    }
    return key->write == GB_TXN_PUT ? NEW_PARTS : OLD_PARTS;
}

static size_t describe_writes(const struct gb_round *round, struct gb_kv_op *ops, int64_t now_ms)
{
    size_t count = 0;
    for (enum stage stage = 0; stage < STAGES; stage++) {
        for (size_t i = 0; i < GB_ROUND_BUCKETS; i++) {
            for (const struct gb_txn_key *key = round->buckets[i]; key != NULL;
                 key = key->next_in_bucket) {
                if (key->write != GB_TXN_NO_WRITE && stage_of(key) == stage) {
                    ops[count++] = describe_write(key, now_ms);
                }
            }
        }
    }
    return count;
}

struct source {
    struct gb_txn *txn;
    const struct gb_bytes *value;
};

static int copy_value(void *arg, const struct gb_txn_sink *sink)
{
    const struct source *source = arg;
    unsigned char window[16 * GB_KIB];
    int rc = 0;
    for (uint64_t at = 0; rc >= 0 && at < source->value->len; at += sizeof(window)) {
        const size_t len = gb_min(source->value->len - at, sizeof(window));
        rc = gb_txn_copy(source->txn, source->value, at, window, len)
                 ? sink->write(sink->arg, window, len)
                 : -EIO;
    }
    return rc;
}

static int upload(const struct gb_txn_key *key, struct gb_txn *txn)
{
    struct source source = {txn, &key->value};
    struct gb_node_put put = {.key = gb_txn_name(key),
                              .size = key->value.len,
                              .options = {.flags = key->object.flags, .marks = key->object.marks},
                              .keeps = keeps_expiry(key) ? GOBLIN_KEEP_EXPIRY : 0,
                              .fill = copy_value,
                              .arg = &source};
    if (key->object.expires_ms != 0) {
        put.options.expires_ms =
            gb_loop_read_wall_ms(txn->loop) + ttl_of(key, gb_txn_ops_of(txn)->read_clock_ms(txn));
    }
    if (key->seen != GB_TXN_UNSEEN) {
        put.options.condition = key->seen == GB_TXN_PRESENT ? GOBLIN_IF_VERSION : GOBLIN_IF_ABSENT;
        put.options.if_version = key->info.version;
    }
    txn->node.fenced = 0; /* a new leader may respond before this node has the value */
    const int rc = gb_node_put(txn, &put);
    return rc < 0 || rc == GOBLIN_OK ? rc : GOBLIN_CHANGED;
}

int gb_round_commit(struct gb_round *round, struct gb_txn *txn)
{
    const struct gb_replica replica = gb_txn_replica(txn);
    if (replica.offset_ms != round->start.offset_ms) {
        return GOBLIN_CHANGED; /* the expiries that were read since then refer to another clock */
    }
    const size_t max = round->size.keys;
    if (round->long_put != NULL || max == 0) {
        return round->long_put != NULL ? upload(round->long_put, txn) : GOBLIN_OK;
    }
    struct gb_kv_op *ops = malloc(max * ITEM_BYTES);
    if (ops == NULL) {
        return -ENOMEM;
    }
    struct gb_kv_condition *conditions = (void *)(ops + max);
    unsigned char *expiries = (void *)(conditions + max);
    struct gb_kv_request request = {.conditions = conditions, .ops = ops};
    for (size_t i = 0; i < GB_ROUND_BUCKETS; i++) {
        for (const struct gb_txn_key *key = round->buckets[i]; key != NULL;
             key = key->next_in_bucket) {
            if (key->seen != GB_TXN_UNSEEN) {
                const size_t at = request.condition_count++;
                conditions[at] = gb_txn_condition(key, expiries + 8 * at);
            }
        }
    }
    request.op_count = describe_writes(round, ops, gb_round_time_ms(round, replica.steady_ms));
    request.ttl_start_ms = replica.steady_ms;
    request.leader_only = request.op_count > 0;
    request.ends_with_term = true;
    GB_ASSERT(request.condition_count <= max && request.op_count <= max);
    const int rc = gb_node_transact(txn->loop, &request);
    free(ops);
    return rc;
}
