/*
 * Evaluates a request, which yields its response and, for a write, its effects.
 *
 * Problem: A write's conditions, version and expiry must be decided once, so that every node
 * applies the same change. The leader cannot wait for each write to be applied before it evaluates
 * the next.
 *
 * Method: The leader looks keys up in the overlay, which holds the effects that are not applied
 * yet, and then in the data store. Each new effect is added to the open entry (propose.c), the
 * overlay and the leader's totals, so later operations and requests see it. A read uses the same
 * code on the applied state only.
 *
 * A request with several fragments can have 100,000 effects. They are not added to the overlay,
 * which would take more memory than the entry. The leader instead evaluates nothing else until it
 * has applied that entry.
 *
 * Invariants: A request yields all of its effects or none: an error restores the open entry, the
 * overlay and the totals. All puts of one request have the same version, unless
 * GB_KV_NEXT_WRITE separates them.
 */
#include "cluster/node/evaluate.h"

#include <errno.h>

#include "base/assert.h"
#include "cluster/node/fetch.h"

bool gb_evaluate_find(struct gb_evaluation *eval, struct goblin_slice key,
                      struct gb_overlay_object *object)
{
    struct gb_node *node = eval->node;
    if (!eval->writes || !gb_overlay_find(&node->overlay, key, object)) {
        *object = (struct gb_overlay_object){.put_index = 0};
        object->stored = goblin_stat(node->data.store, key, &object->info) == GOBLIN_OK;
    }
    return object->stored && !gb_effect_is_expired(&object->info, eval->time_ms);
}

int gb_evaluate_fetch(struct gb_evaluation *eval, struct goblin_slice key,
                      const struct gb_overlay_object *object, bool with_value,
                      struct gb_effect *put)
{
    GB_DEV_ASSERT(object->stored && object->put_index <= eval->node->journal.last + 1);
    struct gb_node *node = eval->node;
    /* The bytes are in the data store if their put has been applied. */
    if (object->put_index <= node->applied.index) {
        /* The last part of a long value cannot be postponed, so it is not fetched. It has only one
         * key. */
        int rc;
        if (eval->part.upload != 0) {
            rc = gb_data_read(&node->data, key, with_value, put);
        } else {
            rc = gb_fetch_read(node, key, &object->info, with_value, put);
        }
        if (rc == GOBLIN_OK || rc == GB_FETCH_INTERRUPTED) {
            return rc == GOBLIN_OK ? 0 : rc;
        }
        if (rc == GOBLIN_MISS) {
            return GB_KV_EUNAVAILABLE;
        }
        return gb_repair_queue_report(&node->view->repairs, key, rc);
    }
    /* Otherwise they are in the open entry, or in a journal entry that is not applied yet. */
    struct gb_message_entry entry = {.payload = gb_codec_slice(&node->leading.open_entry)};
    if (object->put_index <= node->journal.last &&
        !gb_journal_outage_read(node, object->put_index, &entry)) {
        return GB_KV_EREAD;
    }
    struct gb_inbuf in = gb_codec_reader(entry.payload);
    (void)gb_codec_get_raw(&in, object->put_offset);
    if (!gb_effect_next(&in, put)) {
        return -ENOMEM;
    }
    /* The entry holds only the last part of a long value. */
    return with_value && gb_effect_is_partial(put) ? GOBLIN_ETOOBIG : 0;
}

/* Adds one effect to the totals, the open entry and the overlay. Returns 0 or -ENOMEM. */
static int add_effect(struct gb_evaluation *eval, struct gb_effect *effect,
                      const struct gb_overlay_object *before)
{
    struct gb_node *node = eval->node;
    struct gb_leading *leading = &node->leading;
    struct gb_overlay_object after = *before;
    GB_ASSERT(eval->writes && (leading->evaluating || node->failed) && effect->info.version != 0);
    if (effect->kind == GB_EFFECT_PUT) {
        effect->info.size = effect->value.len;
        effect->info.meta_len = (uint16_t)effect->meta.len;
        after.put_index = node->journal.last + 1;
        after.put_offset = (uint32_t)leading->open_entry.len;
    }
    /* The put that ends an upload is logged as the last part of its long value. */
    if (eval->part.upload != 0 && effect->kind == GB_EFFECT_PUT) {
        effect->kind = GB_EFFECT_PART;
        effect->offset = eval->part.offset;
        effect->info.size = eval->part.size;
    } else if (eval->has_fragments && effect->value.len > GB_KV_BYTES_MAX) {
        /* Watchers expect no longer value in a put, so it is logged as its own only part. That
         * would discard an unfinished value, but this request has just finished the only one. */
        if (eval->call->kind != GB_CALL_PART || effect->value.len > GB_KV_INLINE_MAX) {
            return GOBLIN_ETOOBIG;
        }
        effect->kind = GB_EFFECT_PART;
    }
    after.stored = effect->kind != GB_EFFECT_DELETE;
    after.info = effect->info;
    gb_effect_update_totals(&leading->state.totals, effect->key,
                            before->stored ? &before->info : NULL,
                            after.stored ? &after.info : NULL);
    if (gb_kv_is_internal(effect->key)) {
        gb_effect_update_totals(&leading->responses, effect->key,
                                before->stored ? &before->info : NULL,
                                after.stored ? &after.info : NULL);
    }
    gb_effect_encode(&leading->open_entry, effect);
    if (leading->open_entry.failed) {
        return -ENOMEM;
    }
    if (eval->has_fragments) {
        return 0;
    }
    return gb_overlay_add(&node->overlay, effect->key, node->journal.last + 1, &after);
}

/* A put over an expired object is preceded by a delete, because watchers must see the expiry before
 * the key's next put. Only the leader knows that order: an entry records only the time of its last
 * evaluation. */
int gb_evaluate_emit(struct gb_evaluation *eval, struct gb_effect *effect,
                     const struct gb_overlay_object *before)
{
    if (effect->kind != GB_EFFECT_PUT || !before->stored || gb_kv_is_internal(effect->key) ||
        !gb_effect_is_expired(&before->info, eval->time_ms)) {
        return add_effect(eval, effect, before);
    }
    struct gb_effect removal = {.kind = GB_EFFECT_DELETE, .key = effect->key, .info = before->info};
    eval->expired_deletes++;
    int rc = add_effect(eval, &removal, before);
    if (rc < 0) {
        return rc;
    }
    return add_effect(eval, effect, &(struct gb_overlay_object){.stored = false});
}

/* ---- requests ------------------------------------------------------------------------------- */

/* Checks the conditions, and if they hold evaluates the operations in order. Returns GOBLIN_OK or
 * GOBLIN_CHANGED, with the response in the call, or an error. */
static int evaluate_request(struct gb_evaluation *eval)
{
    int status = gb_evaluate_conditions(eval);
    gb_call_set_status(eval->call, status);
    for (size_t i = 0; status == GOBLIN_OK && i < eval->request->op_count; i++) {
        if ((eval->request->ops[i].options & GB_KV_NEXT_WRITE) != 0) {
            /* The sender makes a declined edit in another way, before the writes after it. */
            if (eval->declined_edits > 0) {
                break;
            }
            if (eval->wrote) {
                eval->version++;
            }
        }
        int rc = gb_evaluate_op(eval, i);
        status = rc < 0 ? rc : status;
    }
    return eval->call->response.failed ? -ENOMEM : status;
}

/* Decodes the call's first fragment, and leaves the others in *rest. Returns 0 or an error. */
static int decode_first(struct gb_evaluation *eval, struct gb_kv_request *request,
                        struct goblin_slice *rest)
{
    struct gb_call_scratch *scratch = &eval->node->scratch;
    *rest = gb_codec_slice(&eval->call->request);
    int rc;
    if (eval->call->kind == GB_CALL_PART) {
        rc = gb_call_decode_part(&eval->part, request, rest, scratch);
    } else {
        rc = gb_call_decode_fragment(request, rest, scratch);
    }
    eval->request = request;
    eval->has_fragments = rest->len > 0;
    return rc == 0 && eval->has_fragments && eval->call->from != 0 ? -EINVAL : rc;
}

/* Like evaluate_request, for the first fragment and then for those in `rest`. */
static int evaluate_fragments(struct gb_evaluation *eval, struct gb_kv_request *request,
                              struct goblin_slice rest)
{
    int status = evaluate_request(eval);
    while (status == GOBLIN_OK && rest.len > 0) {
        eval->part.upload = 0; /* only the first fragment can end a long value */
        const int rc = gb_call_decode_later(request, &rest, &eval->node->scratch);
        status = rc < 0 ? rc : evaluate_request(eval);
    }
    return status;
}

void gb_evaluate_read(struct gb_node *node, struct gb_call *call)
{
    GB_DEV_ASSERT(node->ready);
    struct gb_kv_request request;
    struct goblin_slice rest;
    struct gb_evaluation eval = {
        .node = node, .call = call, .time_ms = node->applied.state.time_ms};
    int rc = decode_first(&eval, &request, &rest);
    if (rc >= 0) {
        rc = evaluate_fragments(&eval, &request, rest);
    }
    if (rc < 0) {
        gb_call_set_status(call, rc);
    }
}

/* ---- writes -------------------------------------------------------------------------------- */

/* Evaluates a write and checks the quota, unless the write is a retry. The response to a request
 * with a client id is stored, so that a retry gets it again (Raft paper, section 8). Returns a
 * negative error, GOBLIN_CHANGED if earlier fragments must be undone, or else 0. */
static int evaluate_once(struct gb_evaluation *eval, struct gb_kv_request *request,
                         const struct gb_quota_usage *before)
{
    struct goblin_slice rest;
    int rc = decode_first(eval, request, &rest);
    if (rc < 0) {
        return rc;
    }
    unsigned char key_bytes[GB_RESPONSE_KEY_MAX];
    bool has_client_id = request->client.len > 0;
    const struct goblin_slice key = gb_evaluate_response_key(key_bytes, request);
    if (has_client_id) {
        rc = gb_evaluate_load_response(eval, key);
    } else {
        rc = 0;
    }
    if (rc > 0) {
        return 0;
    }
    if (rc < 0) {
        /* If the stored response is lost, a new request cannot be distinguished from a retry. */
        return rc == GOBLIN_ECORRUPT ? GB_KV_EUNKNOWN : rc;
    }
    rc = evaluate_fragments(eval, request, rest);
    if (rc == GOBLIN_CHANGED && eval->has_fragments) {
        return rc;
    }
    if (rc >= 0 && has_client_id) {
        rc = gb_evaluate_store_response(eval, key);
    }
    if (rc < 0) {
        return rc;
    }
    return gb_evaluate_check_quota(eval, before);
}

/* Returns the context for the leader's next write, with the current time and the next version. */
static struct gb_evaluation next_evaluation(struct gb_node *node)
{
    GB_DEV_ASSERT(node->leading.open_entry.len > 0 || node->leading.open_entry.failed);
    uint64_t latest = node->leading.state.version;
    return (struct gb_evaluation){
        .node = node,
        .writes = true,
        .time_ms = node->leading.state.time_ms,
        .version = (latest != 0 ? latest : node->options.version_base) + 1,
    };
}

/* Returns whether every member can receive and store an entry with that many bytes of effects. */
static bool fits_entry(const struct gb_node *node, uint64_t bytes)
{
    return bytes <= gb_parts_max_effects(node);
}

bool gb_evaluate_write(struct gb_node *node, struct gb_call *call)
{
    struct gb_leading *leading = &node->leading;
    /* Save the state that an error must restore. */
    const struct gb_quota_usage usage = gb_evaluate_usage(node);
    size_t len = leading->open_entry.len;
    uint64_t records = node->overlay.last;
    struct gb_kv_request request;
    struct gb_evaluation eval = next_evaluation(node);
    eval.call = call;
    int rc = evaluate_once(&eval, &request, &usage);
    if (rc == 0 && !fits_entry(node, leading->open_entry.len - len)) {
        /* The entry would not fit in a message. If deletes of expired objects were added, the
         * request can succeed once the sweep has deleted those. */
        rc = eval.expired_deletes > 0 ? -EBUSY : GOBLIN_ETOOBIG;
    }
    if (rc != 0) {
        /* Undo the request's effects. */
        leading->state.totals = usage.all;
        leading->responses = usage.responses;
        if (rc == -ENOSPC || rc == -EBUSY) {
            node->view->quota.refused_ms = node->now_ms;
        }
        leading->open_entry.len = len;
        if (len != 0) {
            leading->open_entry.failed = false;
        }
        gb_overlay_undo(&node->overlay, records);
        gb_call_set_status(call, rc);
        /* Local failures can be reported at once. Other errors may depend on uncommitted writes. */
        return rc != -ENOMEM && rc != GB_KV_EUNAVAILABLE && rc != GB_KV_EREAD &&
               rc != GB_FETCH_INTERRUPTED;
    }
    if (eval.has_fragments) {
        leading->fragments_index = node->journal.last + 1;
    }
    leading->state.version = eval.wrote ? eval.version : leading->state.version;
    gb_call_stamp(call, leading->state.version, node->id);
    return true;
}

void gb_evaluate_sweep(struct gb_node *node, struct goblin_slice key)
{
    struct gb_evaluation eval = next_evaluation(node);
    struct gb_overlay_object object;
    if (!gb_evaluate_find(&eval, key, &object) && object.stored) {
        struct gb_effect effect = {.kind = GB_EFFECT_DELETE, .key = key, .info = object.info};
        (void)gb_node_check(node, gb_evaluate_emit(&eval, &effect, &object), "expiring a key");
    } else if (gb_kv_is_internal(key)) {
        (void)gb_node_check(node, gb_evaluate_trim_response(&eval, key), "trimming an answer");
    }
}
