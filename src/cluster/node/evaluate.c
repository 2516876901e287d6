/* From a request to its effects and answer: all of it, or nothing. */
#include "cluster/node/evaluate.h"

#include <errno.h>

#include "base/assert.h"
#include "cluster/node/slice.h"

bool gb_evaluate_find(struct gb_evaluation *decision, struct goblin_slice key,
                      struct gb_overlay_object *object)
{
    struct gb_node *node = decision->node;
    if (!decision->writes || !gb_overlay_find(&node->overlay, key, object)) {
        *object = (struct gb_overlay_object){.put_index = 0};
        object->stored = goblin_stat(node->data.store, key, &object->info) == GOBLIN_OK;
    }
    return object->stored && !gb_effect_is_expired(&object->info, decision->time_ms);
}

int gb_evaluate_fetch(struct gb_evaluation *decision, struct goblin_slice key,
                      const struct gb_overlay_object *object, bool with_value,
                      struct gb_effect *put)
{
    struct gb_node *node = decision->node;
    if (object->put_index <= node->applied.index) {
        /* The last part of a long value cannot be postponed, and has only one key. */
        int rc = decision->part.upload != 0
                     ? gb_data_read(&node->data, key, with_value, put)
                     : gb_slice_read(node, key, &object->info, with_value, put);
        if (rc == GOBLIN_OK || rc == GB_SLICE_INTERRUPTED || rc == -EBUSY) {
            return rc == GOBLIN_OK ? 0 : rc;
        }
        return rc == GOBLIN_MISS ? GB_KV_EUNAVAILABLE
                                 : gb_repair_queue_report(&node->view->repairs, key, rc);
    }
    struct gb_message_entry entry = {.payload = gb_codec_slice(&node->leading.open)};
    if (object->put_index <= node->journal.last &&
        !gb_journal_outage_read(node, object->put_index, &entry)) {
        return GB_KV_EREAD;
    }
    struct gb_inbuf in = gb_codec_reader(entry.payload);
    (void)gb_codec_get_raw(&in, object->put_offset);
    if (!gb_effect_next(&in, put)) {
        return -ENOMEM;
    }
    return with_value && gb_effect_is_partial(put) ? GOBLIN_ETOOBIG : 0;
}

static int emit(struct gb_evaluation *decision, struct gb_effect *effect,
                const struct gb_overlay_object *before)
{
    struct gb_node *node = decision->node;
    struct gb_leading *leading = &node->leading;
    struct gb_overlay_object after = *before;
    GB_ASSERT(decision->writes && (leading->deciding || node->failed) && effect->info.version != 0);
    if (effect->kind == GB_EFFECT_PUT) {
        effect->info.size = effect->value.len;
        effect->info.meta_len = (uint16_t)effect->meta.len;
        after.put_index = node->journal.last + 1;
        after.put_offset = (uint32_t)leading->open.len;
    }
    if (decision->part.upload != 0 && effect->kind == GB_EFFECT_PUT) {
        effect->kind = GB_EFFECT_PART;
        effect->offset = decision->part.offset;
        effect->info.size = decision->part.size;
    }
    after.stored = effect->kind != GB_EFFECT_DELETE;
    after.info = effect->info;
    gb_effect_count(&leading->state.totals, effect->key, before->stored ? &before->info : NULL,
                    after.stored ? &after.info : NULL);
    if (gb_kv_is_internal(effect->key)) {
        gb_effect_count(&leading->answers, effect->key, before->stored ? &before->info : NULL,
                        after.stored ? &after.info : NULL);
    }
    gb_effect_encode(&leading->open, effect);
    return leading->open.failed
               ? -ENOMEM
               : gb_overlay_add(&node->overlay, effect->key, node->journal.last + 1, &after);
}

/* Watchers must hear of an expiry before the key's next put. Only the leader can tell that order:
 * an entry has the time of its last decision alone. */
int gb_evaluate_emit(struct gb_evaluation *decision, struct gb_effect *effect,
                     const struct gb_overlay_object *before)
{
    if (effect->kind != GB_EFFECT_PUT || !before->stored || gb_kv_is_internal(effect->key) ||
        !gb_effect_is_expired(&before->info, decision->time_ms)) {
        return emit(decision, effect, before);
    }
    struct gb_effect removal = {.kind = GB_EFFECT_DELETE, .key = effect->key, .info = before->info};
    decision->expiries++;
    int rc = emit(decision, &removal, before);
    return rc < 0 ? rc : emit(decision, effect, &(struct gb_overlay_object){.stored = false});
}

/* ---- a request ----------------------------------------------------------------------------- */

/* GOBLIN_OK or GOBLIN_CHANGED, with the answer in the call; or an error. */
static int judge(struct gb_evaluation *decision)
{
    int status = gb_evaluate_conditions(decision);
    gb_call_set_status(decision->call, status);
    for (size_t i = 0; status == GOBLIN_OK && i < decision->request->op_count; i++) {
        int rc = gb_evaluate_op(decision, i);
        status = rc < 0 ? rc : status;
    }
    return decision->call->response.failed ? -ENOMEM : status;
}

void gb_evaluate_read(struct gb_node *node, struct gb_call *call)
{
    struct gb_kv_request request;
    struct gb_evaluation decision = {
        .node = node, .call = call, .request = &request, .time_ms = node->applied.state.time_ms};
    int rc = gb_call_decode(&request, gb_codec_slice(&call->request), &node->scratch);
    rc = rc < 0 ? rc : judge(&decision);
    if (rc < 0) {
        gb_call_set_status(call, rc);
    }
}

/* ---- writes -------------------------------------------------------------------------------- */

static int decide_once(struct gb_evaluation *decision, const struct gb_usage *before)
{
    unsigned char key_bytes[GB_ANSWER_KEY_MAX];
    bool identified = decision->request->client.len > 0;
    const struct goblin_slice key = gb_evaluate_response_key(key_bytes, decision->request);
    int rc = identified ? gb_evaluate_recall(decision, key) : 0;
    if (rc != 0) {
        /* Without its stored answer, a request cannot be told from a retry. */
        return rc == GOBLIN_ECORRUPT ? GB_KV_EUNKNOWN : rc;
    }
    rc = judge(decision);
    rc = rc >= 0 && identified ? gb_evaluate_remember(decision, key) : rc;
    return rc < 0 ? rc : gb_evaluate_check_quota(decision->node, before);
}

static struct gb_evaluation next_decision(struct gb_node *node)
{
    uint64_t latest = node->leading.state.version;
    return (struct gb_evaluation){
        .node = node,
        .writes = true,
        .time_ms = node->leading.state.time_ms,
        .version = (latest != 0 ? latest : node->options.version_base) + 1,
    };
}

bool gb_evaluate_write(struct gb_node *node, struct gb_call *call)
{
    struct gb_leading *leading = &node->leading;
    const struct gb_usage usage = gb_evaluate_usage(node);
    size_t len = leading->open.len;
    uint64_t records = node->overlay.last;
    struct gb_kv_request request;
    struct gb_evaluation decision = next_decision(node);
    decision.call = call;
    decision.request = &request;
    const struct goblin_slice bytes = gb_codec_slice(&call->request);
    int rc = call->kind == GB_CALL_PART
                 ? gb_call_decode_part(&decision.part, &request, bytes, &node->scratch)
                 : gb_call_decode(&request, bytes, &node->scratch);
    rc = rc < 0 ? rc : decide_once(&decision, &usage);
    if (rc >= 0 && decision.expiries > 0 && leading->open.len - len > 2 * (size_t)GB_KV_BYTES_MAX) {
        rc = -EBUSY; /* the entry would fit no message until the sweep has made those deletes */
    }
    if (rc < 0) {
        leading->state.totals = usage.all;
        leading->answers = usage.answers;
        leading->refused_ms = rc == -ENOSPC || rc == -EBUSY ? node->now_ms : leading->refused_ms;
        leading->open.len = len;
        leading->open.failed &= len == 0;
        gb_overlay_undo(&node->overlay, records);
        gb_call_set_status(call, rc);
        return rc != -ENOMEM && rc != GB_KV_EUNAVAILABLE && rc != GB_KV_EREAD &&
               rc != GB_SLICE_INTERRUPTED;
    }
    leading->state.version = decision.wrote ? decision.version : leading->state.version;
    gb_call_stamp(call, leading->state.version, node->id);
    return true;
}

void gb_evaluate_sweep(struct gb_node *node, struct goblin_slice key)
{
    struct gb_evaluation decision = next_decision(node);
    struct gb_overlay_object object;
    if (!gb_evaluate_find(&decision, key, &object) && object.stored) {
        struct gb_effect effect = {.kind = GB_EFFECT_DELETE, .key = key, .info = object.info};
        (void)gb_node_check(node, gb_evaluate_emit(&decision, &effect, &object), "expiring a key");
    } else if (gb_kv_is_internal(key)) {
        (void)gb_node_check(node, gb_evaluate_trim_response(&decision, key), "trimming an answer");
    }
}
