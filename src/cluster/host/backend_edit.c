/*
 * Edits on a node. One with a rule is decided by the leader, as a transaction; its `decide` then
 * sees the object that the leader found, and so learns the outcome. An edit that the leader cannot
 * make, because the value is too long or the leader is of format 1, is read here and stored under
 * a condition.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "cluster/host/run.h"
#include "server/backend/backend_local.h"

struct node_edit {
    struct gb_edit *edit;
    struct gb_loop *loop;
    struct gb_fence fence;
    struct gb_transaction transaction;
};

/* ---- here ---------------------------------------------------------------------------------- */

static void edit_after_fence(struct gb_fence *fence, int result)
{
    const struct node_edit at = *(struct node_edit *)fence->arg;
    free(fence->arg);
    at.edit->result = result;
    if (result < 0 || gb_local_edit(at.loop->backend, at.loop, at.edit) != GB_PENDING) {
        at.edit->done(at.edit);
    }
}

/* Takes `work`. Returns as gb_backend_edit. */
static int edit_here(struct node_edit *work)
{
    const struct node_edit at = *work;
    work->fence = (struct gb_fence){edit_after_fence, work};
    int rc = gb_backend_cluster_fence(at.loop, &work->fence);
    if (rc == GB_PENDING) {
        return rc;
    }
    free(work);
    at.edit->result = rc;
    return rc < 0 ? rc : gb_local_edit(at.loop->backend, at.loop, at.edit);
}

/* ---- at the leader ------------------------------------------------------------------------- */

/* False: the leader stored nothing, though `decide` would. */
static bool take_results(struct node_edit *work, const struct gb_kv_response *answer)
{
    struct gb_edit *edit = work->edit;
    const struct gb_kv_result *found = &answer->results[0];
    struct goblin_info info = found->info;
    bool missed = found->result == GOBLIN_MISS;
    bool stored = found->result == GOBLIN_OK || (missed && edit->rule->creates);
    info.version = edit->rule->if_version != 0 && stored ? edit->rule->if_version : info.version;
    bool has_value = found->value.len > 0 && found->value.len == info.size;
    gb_effect_shift_expiry(&info, gb_run_cluster_of(work->loop->backend)->view.clock_offset_ms);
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
    bool stores = edit->decide(edit, missed ? NULL : &info, (struct goblin_slice){NULL, 0},
                               value) != GB_EDIT_LEAVE;
    free(edit->scratch);
    edit->scratch = NULL;
    edit->result = missed && !stored ? GOBLIN_MISS : GOBLIN_OK;
    edit->version = stored && missed ? answer->results[1].info.version : found->info.version;
    return stored || !stores;
}

static void end_at_leader(struct gb_transaction *transaction, const struct gb_kv_response *answer)
{
    struct node_edit *work = transaction->arg;
    struct gb_edit *edit = work->edit;
    bool whole = answer->status == GOBLIN_OK && answer->result_count == 1u + edit->rule->creates;
    edit->result = answer->status < 0 ? answer->status : GB_KV_EUNKNOWN;
    if (whole ? take_results(work, answer) : answer->status != -ENOTSUP) {
        free(work);
    } else if (edit_here(work) == GB_PENDING) {
        return;
    }
    edit->done(edit);
}

/* A second operation creates the object if the rule says so. */
static int edit_at_leader(struct node_edit *work)
{
    const struct gb_edit_rule *rule = work->edit->rule;
    unsigned char amount[8];
    gb_store_le64(amount, rule->amount);
    struct gb_kv_op ops[2] = {{
        .kind = (enum gb_kv_op_kind)(GB_KV_INCREASE + rule->kind),
        .options = rule->sets_expiry ? GB_KV_SET_TTL : 0,
        .key = work->edit->key,
        .value = rule->kind <= GB_EDIT_DECREASE ? (struct goblin_slice){amount, 8} : rule->piece,
        .condition = rule->if_version != 0 ? GOBLIN_IF_VERSION : GOBLIN_ALWAYS,
        .number = rule->if_version,
        .ttl_ms = gb_backend_ttl_of(work->loop, rule->expires_ms),
        .flags = (uint32_t)gb_min(rule->old_bytes_most, GB_KV_BYTES_MAX),
    }};
    ops[1] = (struct gb_kv_op){
        .kind = GB_KV_PUT,
        .options = GB_KV_SET_TTL,
        .key = work->edit->key,
        .value = rule->piece,
        .condition = GOBLIN_IF_ABSENT,
        .ttl_ms = gb_backend_ttl_of(work->loop, rule->created_expires_ms),
        .flags = rule->created_flags,
    };
    work->transaction =
        (struct gb_transaction){.request = {.ops = ops, .op_count = 1u + rule->creates},
                                .done = end_at_leader,
                                .arg = work};
    int rc = gb_backend_transact(work->loop, &work->transaction);
    work->transaction.request.ops = NULL;
    return rc;
}

int gb_backend_cluster_edit(struct gb_backend *backend, struct gb_loop *loop, struct gb_edit *edit)
{
    struct node_edit *work = malloc(sizeof(*work));
    (void)backend;
    edit->result = -ENOMEM;
    if (work == NULL) {
        return edit->result;
    }
    *work = (struct node_edit){.edit = edit, .loop = loop};
    int rc = edit->rule != NULL ? edit_at_leader(work) : GOBLIN_ETOOBIG;
    if (rc == GOBLIN_ETOOBIG) {
        return edit_here(work);
    }
    if (rc != GB_PENDING) {
        free(work);
        edit->result = rc;
    }
    return rc;
}
