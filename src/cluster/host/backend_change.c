/*
 * Executes a change (a put, delete or metadata update from memcached or HTTP) as a transaction with
 * one operation.
 */
#include <errno.h>
#include <stdlib.h>

#include "base/bits.h"
#include "cluster/host/node_host.h"

int64_t gb_backend_ttl_of(const struct gb_loop *loop, int64_t expires_ms)
{
    if (expires_ms == 0 || expires_ms <= loop->wall_ms) {
        return expires_ms == 0 ? 0 : -1;
    }
    return (int64_t)gb_min((uint64_t)(expires_ms - loop->wall_ms), GB_KV_LONG_TTL_MS_MAX);
}

static struct gb_kv_op op_of_amendment(const struct gb_loop *loop,
                                       const struct goblin_amendment *amendment)
{
    return (struct gb_kv_op){
        .kind = GB_KV_AMEND,
        .options = ((amendment->what & GOBLIN_AMEND_EXPIRES) != 0 ? GB_KV_SET_TTL : 0u) |
                   ((amendment->what & GOBLIN_AMEND_FLAGS) != 0 ? GB_KV_SET_FLAGS : 0u) |
                   ((amendment->what & GOBLIN_AMEND_VERSION) != 0 ? GB_KV_NEW_VERSION : 0u),
        .condition = amendment->condition,
        .number = amendment->if_version,
        .ttl_ms = gb_backend_ttl_of(loop, amendment->expires_ms),
        .flags = amendment->flags,
        .marks = amendment->marks_set,
        .marks_clear = amendment->marks_clear,
    };
}

struct gb_kv_op gb_backend_op_of(const struct gb_loop *loop, const struct gb_change *change)
{
    const struct goblin_put_options *options = &change->options;
    /* Start with the operation for a touch, which only sets the TTL. */
    struct gb_kv_op op = {.kind = GB_KV_AMEND, .options = GB_KV_SET_TTL};
    op.ttl_ms = gb_backend_ttl_of(loop, options->expires_ms);
    if (change->kind == GB_CHANGE_AMEND) {
        op = op_of_amendment(loop, &change->amendment);
    } else if (change->kind != GB_CHANGE_TOUCH) {
        op.kind = change->kind == GB_CHANGE_PUT ? GB_KV_PUT : GB_KV_DELETE;
        op.condition = options->condition;
        op.number = options->if_version;
    }
    if (change->kind == GB_CHANGE_PUT) {
        op.value = change->value;
        op.meta = options->meta;
        op.flags = options->flags;
        op.marks = options->marks;
        op.options |= (change->keeps & GB_BACKEND_USE_RESERVE) != 0 ? GB_KV_USE_RESERVE : 0u;
        /* In a cluster, flags and values change only with the version. */
        op.options |= (change->keeps & GOBLIN_KEEP_EXPIRY) != 0 ? GB_KV_KEEP_TTL : 0u;
        op.options |= (change->keeps & GOBLIN_KEEP_MARKS) != 0 ? GB_KV_KEEP_MARKS : 0u;
    }
    op.key = change->key;
    return op;
}

struct gb_kv_request gb_backend_request_of(const struct gb_change *change,
                                           const struct gb_kv_op *op)
{
    const bool ends_with_term = (change->keeps & GB_BACKEND_ENDS_WITH_TERM) != 0;
    return (struct gb_kv_request){
        .ops = op, .op_count = 1, .leader_only = ends_with_term, .ends_with_term = ends_with_term};
}

void gb_backend_set_change_result(struct gb_change *change, const struct gb_kv_response *response)
{
    change->result = response->status < 0 ? response->status : GB_KV_EUNKNOWN;
    if (response->status == GOBLIN_OK && response->result_count == 1) {
        change->result = response->results[0].result;
        change->version = response->results[0].info.version;
        change->before = response->results[0].info;
        gb_effect_shift_expiry(
            &change->before, gb_node_host_cluster_of(change->loop->backend)->view.clock_offset_ms);
    }
}

int gb_backend_finish_change(struct gb_loop *loop, struct gb_change *change,
                             const struct gb_kv_response *response)
{
    change->loop = loop;
    gb_backend_set_change_result(change, response);
    return change->result;
}

static void on_change_done(struct gb_transaction *transaction,
                           const struct gb_kv_response *response)
{
    struct gb_change *change = transaction->arg;
    free(transaction);
    gb_backend_set_change_result(change, response);
    change->done(change);
}

int gb_backend_cluster_change(struct gb_backend *backend, struct gb_loop *loop,
                              struct gb_change *change)
{
    (void)backend;
    change->loop = loop;
    if (change->kind == GB_CHANGE_SYNC || change->kind == GB_CHANGE_CLEAR) {
        /* A sync has nothing to do, because every acknowledged write is already synced on a
         * majority. A cluster does not support a clear. */
        change->result = change->kind == GB_CHANGE_SYNC ? GOBLIN_OK : -ENOTSUP;
        return change->result;
    }
    const struct gb_kv_op op = gb_backend_op_of(loop, change);
    struct gb_transaction *transaction = malloc(sizeof(*transaction));
    int rc = -ENOMEM;
    if (transaction != NULL) {
        *transaction = (struct gb_transaction){
            .request = gb_backend_request_of(change, &op), .done = on_change_done, .arg = change};
        rc = gb_backend_transact(loop, transaction);
    }
    if (rc != GB_PENDING) {
        free(transaction);
        change->result = rc;
    }
    return rc;
}
