/*
 * Turns a *commit group*, the Redis transactions that a cluster's leader commits together
 * (committer.h), into one request to the cluster, and sends it. The request has a condition for
 * each key that was read from the store, and an operation for the last write of each key.
 *
 * A large request is handed to the node one *fragment*, of up to 4,096 keys, at a time. The node
 * asks for each through a callback, so that no array of all keys is needed.
 *
 * One value that is too long for a request, the group's `long_put`, is uploaded in *parts* of 512
 * KiB. All but its last part are sent first, in requests that make nothing visible. The last part
 * is the first fragment of the group's request, so the value becomes visible with the other writes,
 * or not at all.
 *
 * The result GOBLIN_CHANGED means that nothing was written, and that the transactions must be
 * repeated. A failed condition gives that result, and so does a step of the clock during the group.
 */
#include <stdlib.h>

#include "base/assert.h"
#include "base/clock.h"
#include "base/rng.h"
#include "server/txn/node/committer.h"
#include "server/txn/node/node_calls.h"
#include "server/txn/node/node_reads.h"

/* For each key: the memory of a fragment, and that of the encoded request besides keys and
 * values. */
#define ITEM_BYTES     (sizeof(struct gb_kv_condition) + sizeof(struct gb_kv_op) + 8)
#define ENCODED_BYTES  56u
#define UPLOAD_WAIT_MS 60000 /* for the uploads of other clients */
/* A node's clock follows the wall clock within half a second, once it has noticed a step. */
#define WALL_DRIFT_MS  520
#define WALL_STEP_MS   50

uint64_t gb_commit_group_request_bytes(const struct gb_commit_group *group,
                                       struct gb_commit_group_size size, size_t key_count)
{
    if (!gb_commit_group_is_large(size)) {
        return key_count * ITEM_BYTES;
    }
    uint64_t encoded = size.bytes + size.keys * ENCODED_BYTES;
    if (group->long_put != NULL) {
        /* Only one part is in memory, as it is read and as it is encoded. */
        encoded = encoded - group->long_put->value.len + 2 * GB_COMMIT_GROUP_PART_BYTES;
    }
    return gb_min(size.keys, GB_KV_ITEMS_MAX) * ITEM_BYTES + encoded;
}

/* ---- conditions and operations -------------------------------------------------------------- */

/* Returns whether the key's write leaves the expiry as it was read from the store. */
static bool keeps_expiry(const struct gb_txn_key *key)
{
    return key->seen == GB_TXN_PRESENT && key->object.expires_ms == key->info.expires_ms;
}

/* Returns the TTL for a key's write: 0 if it never expires, and -1 if its time has passed. */
static int64_t ttl_of(const struct gb_txn_key *key, int64_t now_ms)
{
    const int64_t expires_ms = key->object.expires_ms;
    if (expires_ms == 0 || expires_ms <= now_ms) {
        return expires_ms == 0 ? 0 : -1;
    }
    return (int64_t)gb_min((uint64_t)(expires_ms - now_ms), GB_KV_LONG_TTL_MS_MAX);
}

/* Returns the operation for a key's pending write: a delete, a put, or a change of its expiry. */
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

/* The order of a request. A large collection is an *owner* under the user's key, and hidden objects
 * that it lists; those are the parts meant here (txn_parts.h). Readers see each write as it is
 * applied, so an owner changes after its new parts are put, and before its old ones are deleted. */
enum stage { CONDITIONS, NEW_PARTS, OTHER_KEYS, OLD_PARTS, STAGES };

static enum stage stage_of(const struct gb_txn_key *key)
{
    if (gb_parts_slot_of(gb_txn_name(key)) < 0) {
        return OTHER_KEYS;
    }
    return key->write == GB_TXN_PUT ? NEW_PARTS : OLD_PARTS;
}

/* ---- fragments ------------------------------------------------------------------------------- */

/* A position in the group's keys, which are visited once for each stage. */
struct fragments {
    const struct gb_commit_group *group;
    int64_t now_ms;
    enum stage stage;
    size_t next_bucket;
    const struct gb_txn_key *key; /* NULL: before the first, or after the last */
    size_t capacity;              /* of each array */
    struct gb_kv_op *ops;
    struct gb_kv_condition *conditions;
    unsigned char *expiries;
};

static bool is_in_stage(const struct fragments *fragments, const struct gb_txn_key *key)
{
    if (fragments->stage == CONDITIONS) {
        return key->seen != GB_TXN_UNSEEN;
    }
    return key->write != GB_TXN_NO_WRITE && key != fragments->group->long_put &&
           stage_of(key) == fragments->stage;
}

/* Moves to the next key that needs a condition or an operation. */
static void advance(struct fragments *fragments)
{
    const struct gb_commit_group *group = fragments->group;
    const struct gb_txn_key *key = fragments->key != NULL ? fragments->key->next_in_bucket : NULL;
    size_t bucket = fragments->next_bucket;
    while (fragments->stage < STAGES) {
        while (key == NULL && bucket < group->bucket_count) {
            key = group->buckets[bucket++];
        }
        if (key == NULL) {
            fragments->stage++;
            /* Most groups have no parts, and skip the walks for those. */
            bucket = group->has_parts || fragments->stage == OTHER_KEYS ? 0 : group->bucket_count;
        } else if (is_in_stage(fragments, key)) {
            break;
        } else {
            key = key->next_in_bucket;
        }
    }
    fragments->key = key;
    fragments->next_bucket = bucket;
}

/* Adds the current key to a fragment that has `*bytes`. Returns false if it does not fit. */
static bool add_item(const struct fragments *fragments, struct gb_kv_request *fragment,
                     uint64_t *bytes)
{
    const struct gb_txn_key *key = fragments->key;
    if (fragments->stage == CONDITIONS) {
        const size_t at = fragment->condition_count;
        *bytes += key->name_len + 8;
        if (at == fragments->capacity || *bytes > GB_KV_BYTES_MAX) {
            return false;
        }
        fragments->conditions[at] = gb_txn_condition(key, fragments->expiries + 8 * at);
        fragment->condition_count++;
        return true;
    }
    const struct gb_kv_op op = describe_write(key, fragments->now_ms);
    *bytes += op.key.len + op.value.len;
    const bool is_first = fragment->condition_count + fragment->op_count == 0;
    if (fragment->op_count == fragments->capacity || (*bytes > GB_KV_BYTES_MAX && !is_first)) {
        return false;
    }
    fragments->ops[fragment->op_count++] = op;
    return true;
}

/* The node's callback. Fills `fragment` with as many conditions and operations as fit, and clears
 * its `next_fragment` after the last. */
static void next_fragment(struct gb_kv_request *fragment)
{
    struct fragments *fragments = fragment->fragments;
    fragment->conditions = fragments->conditions;
    fragment->ops = fragments->ops;
    fragment->condition_count = fragment->op_count = 0;
    uint64_t bytes = 0;
    while (fragments->key != NULL && add_item(fragments, fragment, &bytes)) {
        advance(fragments);
    }
    GB_ASSERT(fragments->key == NULL || fragment->condition_count + fragment->op_count > 0);
    fragment->next_fragment = fragments->key != NULL ? next_fragment : NULL;
}

/* ---- the request ---------------------------------------------------------------------------- */

/* Returns whether the times that the transactions have read and written are still right. */
static bool is_clock_valid(const struct gb_commit_group *group, const struct gb_txn *txn,
                           const struct gb_replica *replica)
{
    if (replica->offset_ms != group->start.offset_ms) {
        return false; /* the expiries that were read since then refer to another clock */
    }
    if (!group->has_wall_time) {
        return true;
    }
    /* A duration is right on any steady clock, but an absolute time only on the wall clock. */
    return llabs(replica->now_ms - gb_commit_group_time_ms(group, replica->steady_ms)) <=
               WALL_STEP_MS &&
           llabs(replica->now_ms - gb_loop_read_wall_ms(txn->loop)) <= WALL_DRIFT_MS;
}

/* Sends a part of an upload that cannot complete the value. It makes nothing visible, so the
 * transaction can be repeated after any error, even if the outcome is unknown. */
static int send_part(struct gb_txn *txn, const struct gb_kv_part *part, const struct gb_kv_op *put)
{
    const int rc = gb_node_transact(txn->loop, &(struct gb_kv_request){.ops = put,
                                                                       .op_count = 1,
                                                                       .part = part,
                                                                       .is_charged = true,
                                                                       .leader_only = true,
                                                                       .ends_with_term = true});
    return rc == GB_KV_EUNKNOWN ? -EAGAIN : rc;
}

/* Ends an upload without a write, so that the leader can admit the next one at once. It sends the
 * last part with the condition that the object has version 0, which no object has. Returns
 * GOBLIN_CHANGED. */
static int cancel_upload(const struct gb_commit_group *group, struct gb_txn *txn,
                         const struct gb_kv_part *last, const void *last_bytes)
{
    const struct gb_kv_op put = {.kind = GB_KV_PUT,
                                 .key = gb_txn_name(group->long_put),
                                 .value = {last_bytes, last->size - last->offset},
                                 .condition = GOBLIN_IF_VERSION};
    (void)send_part(txn, last, &put);
    return GOBLIN_CHANGED;
}

/* Sends the group's request, and returns its status. If the group has a long value, `last` and
 * `last_bytes` describe the last part of that value; otherwise they are NULL. A group that was run
 * as of a future moment first waits for that moment (commit_group_ahead.c). */
static int send_request(struct gb_commit_group *group, struct gb_txn *txn,
                        const struct gb_kv_part *last, const void *last_bytes)
{
    gb_commit_group_await_moment(group, txn);
    const struct gb_replica replica = gb_txn_replica(txn);
    if (!is_clock_valid(group, txn, &replica)) {
        if (last != NULL) {
            return cancel_upload(group, txn, last, last_bytes);
        }
        return GOBLIN_CHANGED;
    }
    struct fragments fragments = {.group = group,
                                  .now_ms = gb_commit_group_time_ms(group, replica.steady_ms),
                                  .capacity = gb_min(group->size.keys, GB_KV_ITEMS_MAX)};
    if (fragments.capacity == 0) {
        return GOBLIN_OK;
    }
    fragments.ops = malloc(fragments.capacity * ITEM_BYTES);
    if (fragments.ops == NULL) {
        return -ENOMEM;
    }
    fragments.conditions = (void *)(fragments.ops + fragments.capacity);
    fragments.expiries = (void *)(fragments.conditions + fragments.capacity);
    advance(&fragments);

    struct gb_kv_request request = {.part = last,
                                    .fragments = &fragments,
                                    .is_charged = gb_commit_group_is_large(group->size),
                                    .leader_only = group->has_writes,
                                    .ends_with_term = true,
                                    .ttl_start_ms = replica.steady_ms};
    struct gb_kv_op put;
    if (last == NULL) {
        next_fragment(&request);
    } else {
        put = describe_write(group->long_put, fragments.now_ms);
        put.value = (struct goblin_slice){last_bytes, last->size - last->offset};
        request.ops = &put;
        request.op_count = 1;
        request.next_fragment = fragments.key != NULL ? next_fragment : NULL;
    }
    const int rc = gb_node_transact(txn->loop, &request);
    free(fragments.ops);
    return rc;
}

/* ---- uploads -------------------------------------------------------------------------------- */

/* Uploads the group's long value through the buffer `window`, and sends the group's request with
 * its last part. The first part is empty, and is repeated until the leader admits the upload. */
static int upload(struct gb_commit_group *group, struct gb_txn *txn, unsigned char *window)
{
    const struct gb_bytes *value = &group->long_put->value;
    struct gb_kv_part part = {.upload = gb_rng_mix(gb_clock_ns()) | 1, .size = value->len};
    const int64_t until_ms = group->start.steady_ms + UPLOAD_WAIT_MS;
    struct gb_kv_op put = {
        .kind = GB_KV_PUT, .key = gb_txn_name(group->long_put), .value = {window, 0}};
    int rc = 0;
    do {
        rc = send_part(txn, &part, &put);
    } while (rc == -EAGAIN && gb_txn_replica(txn).steady_ms < until_ms);

    while (rc == GOBLIN_OK) {
        const size_t len = gb_min(part.size - part.offset, GB_COMMIT_GROUP_PART_BYTES);
        if (!gb_txn_copy(txn, value, part.offset, window, len)) {
            return -EIO;
        }
        if (part.offset + len == part.size) {
            rc = send_request(group, txn, &part, window);
            break;
        }
        put.value.len = len;
        rc = send_part(txn, &part, &put);
        part.offset += len;
    }
    return rc == -EAGAIN ? -EBUSY : rc;
}

int gb_commit_group_submit(struct gb_commit_group *group, struct gb_txn *txn)
{
    if (txn->node.is_long) {
        gb_commit_group_lock_commit(txn);
    }
    if (group->long_put == NULL) {
        return send_request(group, txn, NULL, NULL);
    }
    unsigned char *window = malloc(GB_COMMIT_GROUP_PART_BYTES);
    if (window == NULL) {
        return -ENOMEM;
    }
    const int rc = upload(group, txn, window);
    free(window);
    return rc;
}
