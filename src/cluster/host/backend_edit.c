/*
 * Executes an edit (increment, decrement, append or prepend) on a node, in one of two ways.
 *
 * An edit that has a `rule` is sent to the leader as a transaction, and the leader computes the new
 * value. Afterwards the edit's `decide` callback is called with the object that the leader found,
 * so that the protocol learns the outcome.
 *
 * Otherwise the edit runs locally: this node reads the value and stores the new one on the
 * condition that the version is unchanged. That is also the fallback when the leader cannot make
 * the edit, because the value is too long.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "cluster/host/node_host.h"
#include "server/backend/backend_local.h"

/* The state of one edit while it waits for the leader or for a fence. */
struct node_edit {
    struct gb_edit *edit;
    struct gb_loop *loop;
    struct gb_fence fence;
    struct gb_transaction transaction;
};

/* ---- editing locally ------------------------------------------------------------------------ */

static void on_fence_done(struct gb_fence *fence, int result)
{
    const struct node_edit saved = *(struct node_edit *)fence->arg;
    free(fence->arg);
    saved.edit->result = result;
    if (result < 0 || gb_local_edit(saved.loop->backend, saved.loop, saved.edit) != GB_PENDING) {
        saved.edit->done(saved.edit);
    }
}

/* Runs the edit on this node, after a fence so that it reads the latest value. Returns the same
 * results as gb_backend_edit. */
static int edit_locally(struct gb_loop *loop, struct gb_edit *edit)
{
    struct node_edit *work = malloc(sizeof(*work));
    int rc = -ENOMEM;
    if (work != NULL) {
        *work = (struct node_edit){
            .edit = edit, .loop = loop, .fence = {.done = on_fence_done, .arg = work}};
        rc = gb_backend_cluster_fence(loop, &work->fence);
    }
    if (rc == GB_PENDING) {
        return rc;
    }
    free(work);
    edit->result = rc;
    if (rc < 0) {
        return rc;
    }
    return gb_local_edit(loop->backend, loop, edit);
}

/* ---- editing at the leader ------------------------------------------------------------------ */

/* Passes the object that the leader found to `decide`, and sets the edit's result and version. The
 * first result belongs to the edit, and the second to the put that creates a missing object.
 * Returns false if the leader stored nothing although `decide` would store a value; the edit must
 * then run locally. */
static bool apply_leader_results(struct gb_loop *loop, struct gb_edit *edit,
                                 const struct gb_kv_response *response)
{
    const struct gb_kv_result *found = &response->results[0];
    struct goblin_info info = found->info;
    bool missed = found->result == GOBLIN_MISS;
    bool stored = found->result == GOBLIN_OK || (missed && edit->rule->creates);
    /* The leader stored a value, so the version condition held. Show `decide` a version that passes
     * it too. */
    info.version = edit->rule->if_version != 0 && stored ? edit->rule->if_version : info.version;
    bool has_value = found->value.len > 0 && found->value.len == info.size;
    gb_effect_shift_expiry(&info, gb_node_host_cluster_of(loop->backend)->view.clock_offset_ms);
    /* `decide` may overwrite the value, so it gets a copy. */
    edit->scratch = has_value ? malloc(found->value.len) : NULL;
    if (has_value && edit->scratch == NULL) {
        edit->result = stored ? GB_KV_EUNKNOWN : -ENOMEM;
        return true;
    }
    struct goblin_slice value = {NULL, 0};
    if (has_value) {
        value =
            (struct goblin_slice){memcpy(edit->scratch, found->value.data, info.size), info.size};
    }
    bool wants_store = edit->decide(edit, missed ? NULL : &info, (struct goblin_slice){NULL, 0},
                                    value) != GB_EDIT_LEAVE;
    free(edit->scratch);
    edit->scratch = NULL;
    edit->result = missed && !stored ? GOBLIN_MISS : GOBLIN_OK;
    edit->version = stored && missed ? response->results[1].info.version : found->info.version;
    return stored || !wants_store;
}

/* Returns how many operations carry out `rule`: the edit, and a put if it creates a missing key. */
static unsigned op_count_of(const struct gb_edit_rule *rule)
{
    return rule->creates ? 2 : 1;
}

/* Finishes the edit with the leader's response, or falls back to editing locally if the leader has
 * declined it. */
int gb_backend_finish_edit(struct gb_loop *loop, struct gb_edit *edit,
                           const struct gb_kv_response *response)
{
    bool has_all_results =
        response->status == GOBLIN_OK && response->result_count == op_count_of(edit->rule);
    edit->result = response->status < 0 ? response->status : GB_KV_EUNKNOWN;
    if (!has_all_results || apply_leader_results(loop, edit, response)) {
        return edit->result;
    }
    return edit_locally(loop, edit);
}

static void on_leader_response(struct gb_transaction *transaction,
                               const struct gb_kv_response *response)
{
    const struct node_edit saved = *(struct node_edit *)transaction->arg;
    free(transaction->arg);
    if (gb_backend_finish_edit(saved.loop, saved.edit, response) != GB_PENDING) {
        saved.edit->done(saved.edit);
    }
}

/* If the rule creates missing objects, a second operation puts the initial value if the key is
 * absent. */
size_t gb_backend_describe_edit(const struct gb_loop *loop, const struct gb_edit *edit,
                                struct gb_kv_op ops[GB_REPLICATED_EDIT_OPS],
                                unsigned char amount[8])
{
    const struct gb_edit_rule *rule = edit->rule;
    gb_store_le64(amount, rule->amount);
    /* enum gb_edit_kind and the edit operations of enum gb_kv_op_kind have the same order. In those
     * operations, `flags` limits the length of the old value. */
    ops[0] = (struct gb_kv_op){
        .kind = (enum gb_kv_op_kind)(GB_KV_INCREASE + rule->kind),
        .options = rule->sets_expiry ? GB_KV_SET_TTL : 0,
        .key = edit->key,
        .value = rule->kind <= GB_EDIT_DECREASE ? (struct goblin_slice){amount, 8} : rule->piece,
        .condition = rule->if_version != 0 ? GOBLIN_IF_VERSION : GOBLIN_ALWAYS,
        .number = rule->if_version,
        .ttl_ms = gb_backend_ttl_of(loop, rule->expires_ms),
        .flags = (uint32_t)gb_min(rule->old_bytes_max, GB_KV_BYTES_MAX),
    };
    ops[1] = (struct gb_kv_op){
        .kind = GB_KV_PUT,
        .options = GB_KV_SET_TTL,
        .key = edit->key,
        .value = rule->piece,
        .condition = GOBLIN_IF_ABSENT,
        .ttl_ms = gb_backend_ttl_of(loop, rule->created_expires_ms),
        .flags = rule->created_flags,
    };
    return op_count_of(rule);
}

/* Sends the edit's rule to the leader. Returns GB_PENDING or an error. */
static int edit_at_leader(struct gb_loop *loop, struct gb_edit *edit)
{
    struct node_edit *work = malloc(sizeof(*work));
    if (work == NULL) {
        return -ENOMEM;
    }
    unsigned char amount[8];
    struct gb_kv_op ops[GB_REPLICATED_EDIT_OPS];
    size_t count = gb_backend_describe_edit(loop, edit, ops, amount);
    *work = (struct node_edit){.edit = edit, .loop = loop};
    work->transaction = (struct gb_transaction){
        .request = {.ops = ops, .op_count = count}, .done = on_leader_response, .arg = work};
    int rc = gb_backend_transact(loop, &work->transaction);
    work->transaction.request.ops = NULL;
    if (rc != GB_PENDING) {
        free(work);
    }
    return rc;
}

int gb_backend_cluster_edit(struct gb_backend *backend, struct gb_loop *loop, struct gb_edit *edit)
{
    (void)backend;
    /* An edit without a rule runs locally, like an edit that is too large for a request. */
    if (edit->rule != NULL) {
        edit->result = edit_at_leader(loop, edit);
    } else {
        edit->result = GOBLIN_ETOOBIG;
    }
    if (edit->result == GOBLIN_ETOOBIG) {
        return edit_locally(loop, edit);
    }
    return edit->result;
}
