/*
 * Writes and deletes the parts of long values on a node of a Raft cluster.
 *
 * A value such as a large Redis hash is stored as several objects. The *owner* is the object under
 * the user's key. Its flags list numbered *slots*, and each listed slot has a *part*: a hidden
 * object whose key follows from the owner's key and the slot. A part that no owner lists is
 * invisible to clients, so it is safe to store a part first and to commit its owner later.
 *
 * A transaction runs its commands, the *body*, in *attempts*; an attempt that meets a conflict is
 * discarded and repeated. The leader commits several transactions as one request, a *commit group*.
 * A new part reaches the cluster in one of three ways:
 * - A short part stays *pending*, as a put in the attempt's memory (keep_pending), and commits in
 *   the group's request together with its owner.
 * - If that request would be too long, or the cluster's storage quota is nearly used up, the
 *   pending parts are stored just before it, in requests of their own (gb_node_parts_store).
 * - A long part is uploaded while the body runs (upload_part).
 *
 * In the last two cases the commit gets a condition on the stored part's version, so an owner never
 * lists a part that has disappeared meanwhile. The quota has a *reserve*, some extra space for
 * parts that replace at least as much data. node_parts.h gives the invariants.
 */
#include "server/txn/node/node_parts.h"

#include <string.h>

#include "base/assert.h"
#include "server/txn/node/committer.h"
#include "server/txn/node/node_calls.h"

uint64_t gb_node_parts_max_bytes(const struct gb_txn *txn)
{
    struct gb_kv_status status;
    txn->loop->backend->ops->replicated->status(txn->loop->backend, &status);
    return gb_max(status.max_value_bytes, GB_KV_BYTES_MAX - GOBLIN_KEY_MAX);
}

const struct gb_txn_key *gb_node_parts_find_pending(struct gb_txn *txn,
                                                    const struct gb_txn_key *owner, unsigned slot)
{
    if (txn->node.group == NULL) {
        return NULL;
    }
    unsigned char buffer[GB_PARTS_KEY_BYTES];
    const struct goblin_slice name = gb_parts_key(gb_txn_name(owner), slot, buffer);
    const uint64_t hash = gb_key_filter_hash(name);
    const struct gb_txn_key *key = gb_txn_find_key(&txn->attempt, name, hash);
    key = key != NULL ? key : gb_commit_group_find(txn->node.group, name, hash);
    return key != NULL && key->write == GB_TXN_PUT ? key : NULL;
}

/* Empties the slot of the part `name`, in which an abandoned attempt may have left a part. The
 * delete has the condition that the owner is unchanged. Returns GOBLIN_OK if the slot is now empty,
 * GOBLIN_CHANGED if the owner lists the slot or has changed, and -ENOSPC if an earlier transaction
 * of the commit group has read the part and so still needs it. */
static int delete_leftover_part(struct gb_txn *txn, struct goblin_slice name)
{
    if (goblin_stat(txn->loop->store, name, NULL) != GOBLIN_OK) {
        return GOBLIN_OK;
    }
    const struct gb_txn_key *earlier =
        gb_commit_group_find(txn->node.group, name, gb_key_filter_hash(name));
    if (earlier != NULL && earlier->seen == GB_TXN_PRESENT) {
        return -ENOSPC;
    }
    unsigned char buffer[GB_PARTS_KEY_BYTES];
    const struct goblin_slice owner = gb_parts_owner(name, buffer);
    struct goblin_info info = {};
    const int rc = gb_backend_stat(txn->loop, owner, &info);
    const struct gb_kv_condition unchanged = {.kind = rc == GOBLIN_OK ? GB_KV_IF_VERSION
                                                                      : GB_KV_IF_ABSENT,
                                              .key = owner,
                                              .number = info.version};
    const struct gb_kv_op removal = {.kind = GB_KV_DELETE, .key = name};
    if (rc < 0) {
        return rc;
    }
    const unsigned listed_slots = gb_parts_slots(info.marks, info.flags);
    if ((listed_slots >> gb_parts_slot_of(name) & 1) != 0) {
        return GOBLIN_CHANGED;
    }
    return gb_node_transact(txn->loop, &(struct gb_kv_request){.conditions = &unchanged,
                                                               .condition_count = 1,
                                                               .ops = &removal,
                                                               .op_count = 1,
                                                               .leader_only = true,
                                                               .ends_with_term = true});
}

/* Call after a part has been stored with these flags. Replaces any pending put of the part by a
 * lookup, because the commit has a condition on each key that was looked up. Returns GOBLIN_CHANGED
 * if the part is gone, or is another one. */
static int depend_on(struct gb_txn *txn, struct gb_txn_key *key, uint32_t flags)
{
    gb_txn_set_write(txn, key, GB_TXN_NO_WRITE);
    gb_txn_look_up(txn, key);
    return key->seen == GB_TXN_PRESENT && key->info.flags == flags ? GOBLIN_OK : GOBLIN_CHANGED;
}

/* Takes the result of storing or deleting a part. If the cause of a failure may pass, this ends the
 * attempt so that it is repeated. That is safe even if the part was stored, because no owner lists
 * it yet. Returns -ECANCELED if the attempt has ended, and otherwise `rc`. */
static int repeat_if_transient(struct gb_txn *txn, int rc)
{
    if (rc == GB_KV_ENOTLEADER || rc == GB_KV_EUNKNOWN || rc == -EBUSY) {
        gb_txn_stop(txn, GB_TXN_NEEDS_PAUSE);
    } else if (rc == -ENOSPC && !gb_commit_group_is_empty(txn->node.group)) {
        /* The earlier transactions of the group may occupy the reserve, so it tries again alone. */
        gb_commit_group_leave(txn);
    } else if (rc >= 0 && rc != GOBLIN_OK) {
        gb_txn_stop(txn, GB_TXN_CONFLICT);
    }
    return gb_txn_is_running(txn) ? rc : -ECANCELED;
}

/* ---- during the body ------------------------------------------------------------------------ */

/* Streams a part to the cluster now, in requests of its own. Only the thread for long transactions
 * may wait for that, so an attempt that runs elsewhere ends, and is repeated there. */
static int upload_part(struct gb_txn *txn, struct gb_txn_key *key,
                       const struct gb_txn_new_part *part, struct gb_txn_part *out)
{
    struct gb_node_put put = {.key = gb_txn_name(key),
                              .size = part->size,
                              .options = {.condition = GOBLIN_IF_ABSENT,
                                          .flags = gb_parts_flags(part->id),
                                          .marks = GB_PARTS_MARKS},
                              .keeps =
                                  part->effect == GB_TXN_PART_REPLACES ? GB_BACKEND_USE_RESERVE : 0,
                              .fill = part->fill,
                              .arg = part->arg};
    if (!gb_commit_group_require_long(txn)) {
        return -ECANCELED;
    }
    int rc = delete_leftover_part(txn, put.key);
    if (rc == GOBLIN_OK) {
        rc = gb_node_put(txn, &put);
    }
    if (rc == GOBLIN_OK) {
        rc = depend_on(txn, key, put.options.flags);
        if (key->info.version != put.version) {
            rc = GOBLIN_CHANGED;
        }
        out->info = key->info;
    }
    return repeat_if_transient(txn, rc);
}

static int write_to_memory(void *arg, const void *data, size_t len)
{
    unsigned char **end = arg;
    *end = mempcpy(*end, data, len);
    return 0;
}

/* Builds a part in memory, and makes it a pending put of the attempt. */
static int keep_pending(struct gb_txn *txn, struct gb_txn_key *key,
                        const struct gb_txn_new_part *part, struct gb_txn_part *out)
{
    unsigned char *bytes = gb_txn_alloc(txn, NULL, part->size);
    if (bytes == NULL) {
        return -ECANCELED;
    }
    unsigned char *end = bytes;
    const int rc = part->fill(part->arg, &(struct gb_txn_sink){write_to_memory, &end});
    if (rc < 0) {
        gb_txn_free(txn, bytes);
        return rc;
    }
    GB_ASSERT(end == bytes + part->size);
    gb_txn_put(txn, key,
               (struct gb_bytes){.kind = GB_BYTES_OWNED, .data = bytes, .len = part->size},
               &(struct gb_txn_object){.marks = GB_PARTS_MARKS, .flags = gb_parts_flags(part->id)});
    out->info = gb_txn_pending_info(key);
    return GOBLIN_OK;
}

int gb_node_parts_write(struct gb_txn *txn, struct gb_txn_key *owner,
                        const struct gb_txn_new_part *part, struct gb_txn_part *out)
{
    owner->new_slots |= 1u << out->slot;
    if (!gb_txn_expect_writes(txn)) {
        return -ECANCELED;
    }
    unsigned char buffer[GB_PARTS_KEY_BYTES];
    /* The lookup makes the commit depend on the owner, unless the attempt has written it. */
    (void)gb_txn_stat(txn, owner);
    struct gb_txn_key *key = gb_txn_open(txn, gb_parts_key(gb_txn_name(owner), out->slot, buffer));
    if (key == NULL) {
        return GOBLIN_EKEY;
    }
    GB_ASSERT(owner->seen != GB_TXN_UNSEEN || owner->write != GB_TXN_NO_WRITE);
    if (!gb_commit_group_admits_part(txn, key, part)) {
        if (part->effect == GB_TXN_PART_REPLACES) {
            return repeat_if_transient(txn, -ENOSPC);
        }
        return -ENOSPC;
    }
    const bool may_keep_in_memory =
        part->size <= GB_TXN_BATCH_BYTES && gb_txn_try_reserve(txn, part->size + part->fill_bytes);
    int rc = GOBLIN_OK;
    if (may_keep_in_memory) {
        rc = keep_pending(txn, key, part, out);
    } else {
        rc = upload_part(txn, key, part, out);
    }
    if (rc == GOBLIN_OK && part->effect == GB_TXN_PART_REPLACES) {
        txn->attempt.reserve_parts++;
    }
    return rc;
}

int gb_node_parts_delete(struct gb_txn *txn, struct goblin_slice name)
{
    struct gb_txn_key *key = gb_txn_open(txn, name);
    if (key == NULL) {
        return GOBLIN_EKEY;
    }
    const int rc = delete_leftover_part(txn, name);
    gb_txn_set_write(txn, key, GB_TXN_NO_WRITE);
    gb_txn_look_up(txn, key);
    return repeat_if_transient(txn, rc);
}

/* ---- after the body ------------------------------------------------------------------------- */

void gb_node_parts_drop(struct gb_txn *txn)
{
    gb_txn_find_unseen_parts(txn);
    /* Opening the key of a part adds it to the front of this list, so the loop does not visit
     * it. */
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        /* A part may be deleted only by a request that writes its owner or has a condition on
         * it. */
        const bool is_owner_known = key->write != GB_TXN_NO_WRITE || key->seen != GB_TXN_UNSEEN;
        unsigned slots = 0;
        if (key->write != GB_TXN_NO_WRITE) {
            slots = gb_txn_dropped_slots(key);
        } else {
            slots = key->new_slots & ~gb_txn_seen_slots(key);
        }
        for (; is_owner_known && slots != 0; slots &= slots - 1) {
            unsigned char buffer[GB_PARTS_KEY_BYTES];
            gb_txn_delete(txn, gb_txn_open(txn, gb_parts_key(gb_txn_name(key),
                                                             gb_txn_lowest_slot(slots), buffer)));
        }
    }
}

/* Stores as many pending parts as fit one request, beginning at *next in the attempt's list of
 * keys, and advances *next past them. `ops` and `conditions` are scratch arrays. The puts may use
 * the quota's reserve, because each part was checked against the quota when it was written. */
static int store_one_request(struct gb_txn *txn, struct gb_txn_key **next, struct gb_kv_op *ops,
                             struct gb_kv_condition *conditions)
{
    struct gb_txn_key *key = *next;
    size_t count = 0;
    int rc = GOBLIN_OK;
    for (uint64_t bytes = 0; rc == GOBLIN_OK && *next != NULL; *next = (*next)->next) {
        const struct goblin_slice name = gb_txn_name(*next);
        if (!gb_txn_is_pending_part(*next)) {
            continue;
        }
        bytes += 2 * name.len + (*next)->value.len;
        if (bytes > GB_KV_BYTES_MAX || count == GB_KV_ITEMS_MAX) {
            break;
        }
        conditions[count] = (struct gb_kv_condition){.kind = GB_KV_IF_ABSENT, .key = name};
        ops[count++] = (struct gb_kv_op){.kind = GB_KV_PUT,
                                         .options = GB_KV_USE_RESERVE,
                                         .key = name,
                                         .value = {(*next)->value.data, (*next)->value.len},
                                         .flags = (*next)->object.flags,
                                         .marks = GB_PARTS_MARKS};
        rc = delete_leftover_part(txn, name);
    }
    if (rc == GOBLIN_OK && count > 0) {
        rc = gb_node_transact(txn->loop, &(struct gb_kv_request){.conditions = conditions,
                                                                 .condition_count = count,
                                                                 .ops = ops,
                                                                 .op_count = count,
                                                                 .leader_only = true,
                                                                 .ends_with_term = true});
    }
    for (; rc == GOBLIN_OK && key != *next; key = key->next) {
        if (gb_txn_is_pending_part(key)) {
            rc = depend_on(txn, key, key->object.flags);
        }
    }
    return rc;
}

bool gb_node_parts_store(struct gb_txn *txn)
{
    size_t count = 0;
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        if (gb_txn_is_pending_part(key)) {
            count++;
        }
    }
    struct gb_kv_op *ops = NULL; /* the conditions follow them in the same allocation */
    if (count > 0) {
        ops = gb_txn_alloc(txn, NULL, count * (sizeof(*ops) + sizeof(struct gb_kv_condition)));
    }
    int rc = GOBLIN_OK;
    for (struct gb_txn_key *next = txn->attempt.keys;
         ops != NULL && rc == GOBLIN_OK && next != NULL;) {
        rc = store_one_request(txn, &next, ops, (void *)(ops + count));
    }
    gb_txn_free(txn, ops);
    rc = repeat_if_transient(txn, rc);
    if (rc != GOBLIN_OK) {
        return gb_txn_fail(txn, rc);
    }
    return true;
}

void gb_node_parts_abandon(struct gb_txn *txn)
{
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        for (unsigned slots = key->new_slots; slots != 0; slots &= slots - 1) {
            unsigned char buffer[GB_PARTS_KEY_BYTES];
            const unsigned slot = (unsigned)__builtin_ctz(slots);
            const int rc = delete_leftover_part(txn, gb_parts_key(gb_txn_name(key), slot, buffer));
            if (rc < 0 && rc != -ENOSPC) {
                return;
            }
        }
    }
}
