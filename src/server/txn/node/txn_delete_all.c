/*
 * Implements FLUSHDB and FLUSHALL on a cluster node. A standalone server clears its store in one
 * step, but a cluster has no such operation. So a worker thread walks the leader's store, and sends
 * one request of deletes after another; the whole is not atomic.
 *
 * A large collection consists of an *owner* under the user's key and hidden *parts* (txn_parts.h).
 * One request deletes an owner together with its parts, so no value is left incomplete.
 */
#include <string.h>

#include "base/assert.h"
#include "server/txn/node/committer.h"
#include "server/txn/node/node_calls.h"

#define OPS_MAX     512u          /* a request is full with this many deletes, */
#define NAMES_BYTES (32 * GB_KIB) /* or with keys of this total length */
#define STEP_KEYS   20000u        /* to visit in one call of goblin_iterate */
#define STOP        2             /* from `collect`: the request is full */

/* The next request. Its arrays have space beyond the limits for one more owner with all its
 * parts. */
struct deletes {
    struct gb_backend *backend;
    bool (*selects)(void *arg, struct goblin_slice key);
    void *arg;
    size_t count;
    size_t names_len;
    struct gb_kv_op ops[OPS_MAX + GB_PARTS_SLOTS];
    unsigned char names[NAMES_BYTES + (size_t)(1 + GB_PARTS_SLOTS) * GOBLIN_KEY_MAX];
};

/* Adds a delete to the request, with a copy of its key. An empty key is skipped. */
static void add_delete(struct deletes *deletes, struct goblin_slice key)
{
    key.data = memcpy(deletes->names + deletes->names_len, key.data, key.len);
    deletes->names_len += key.len;
    deletes->ops[deletes->count] = (struct gb_kv_op){.kind = GB_KV_DELETE, .key = key};
    if (key.len > 0) {
        deletes->count++;
    }
}

/* Visits one object of the store. If clients can see it and the caller selects it, this adds
 * deletes for it and for the parts that its flags list, one for each bit of `slots`. */
static int collect(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    struct deletes *deletes = arg;
    struct goblin_info shown = *info;
    if (!gb_backend_is_visible(deletes->backend, key, &shown) ||
        !deletes->selects(deletes->arg, key)) {
        return 0;
    }
    add_delete(deletes, key);
    for (unsigned slots = gb_parts_slots(info->marks, info->flags); slots != 0;
         slots &= slots - 1) {
        unsigned char buffer[GB_PARTS_KEY_BYTES];
        add_delete(deletes, gb_parts_key(key, (unsigned)__builtin_ctz(slots), buffer));
    }
    return deletes->count >= OPS_MAX || deletes->names_len >= NAMES_BYTES ? STOP : 0;
}

/* Deletes the keys for which `selects` returns true. Returns false if the transaction has failed,
 * or must first wait or move to a worker. After the first successful request, the mode
 * GB_TXN_IN_PIECES records that some keys are gone, so that the transaction is not repeated. */
bool gb_node_delete_all(struct gb_txn *txn, bool (*selects)(void *arg, struct goblin_slice key),
                        void *arg)
{
    GB_ASSERT(txn->attempt.key_count == 0);
    if (!gb_txn_begin_reads(txn) || !gb_txn_require(txn, GB_TXN_ON_LONG_WORKER)) {
        return false;
    }
    struct deletes *deletes = gb_txn_alloc(txn, NULL, sizeof(*deletes));
    if (deletes == NULL) {
        return false;
    }
    deletes->backend = txn->loop->backend;
    deletes->selects = selects;
    deletes->arg = arg;
    uint64_t cursor = 0;
    int rc = GOBLIN_OK;
    do {
        deletes->count = deletes->names_len = 0;
        rc = goblin_iterate(txn->loop->store, &cursor, STEP_KEYS, collect, deletes);
        const bool has_more = rc == STOP || cursor != 0;
        if (rc >= 0 && deletes->count > 0) {
            const struct gb_kv_request request = {.ops = deletes->ops,
                                                  .op_count = deletes->count,
                                                  .leader_only = true,
                                                  .ends_with_term = true};
            rc = gb_node_transact(txn->loop, &request);
            txn->mode = rc == GOBLIN_OK ? GB_TXN_IN_PIECES : txn->mode;
        }
        rc = rc >= 0 && has_more ? STOP : rc;
    } while (rc == STOP);
    if (rc < 0) {
        return gb_txn_fail(txn, rc);
    }
    return true;
}
