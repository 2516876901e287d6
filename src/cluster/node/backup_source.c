/*
 * A node serves a backup page by page, while writes go on. Each page has the effects applied since
 * the page before, then the next objects of a walk over the store. So the journal need only reach
 * back one page, and a client that disappears costs nothing.
 *
 * The walk waits for the repair of a damaged value. A key whose value is lost is left out: the last
 * page counts it as lost, and has the totals without it.
 */
#include <errno.h>
#include <string.h>

#include "backup/backup.h"
#include "base/rng.h"
#include "cluster/node/slice.h"

#define LOG_BATCHES    32u /* of batch_bytes: a page takes no entry or object beyond them */
#define OBJECT_BATCHES 16u

static void begin(struct gb_node *node)
{
    struct gb_backing *backing = &node->backing;
    gb_codec_free(&backing->walk.keys);
    gb_codec_free(&backing->omitted);
    *backing = (struct gb_backing){.id = gb_rng_mix(node->next_id++) | 1,
                                   .epoch = node->view->epoch,
                                   .index = gb_apply_boundary(node)->index};
}

static uint64_t token_of(const struct gb_backing *backing)
{
    return (backing->id + backing->pages) % INT32_MAX + 1;
}

/* ---- lost values --------------------------------------------------------------------------- */

static void forget_omitted(struct gb_outbuf *omitted, struct goblin_slice key)
{
    struct gb_inbuf in = gb_codec_reader(gb_codec_slice(omitted));
    while (in.left > 0 && !omitted->failed) {
        size_t at = omitted->len - in.left;
        if (gb_codec_equal(gb_codec_get_sized(&in), key)) {
            memmove(omitted->data + at, in.at, in.left);
            omitted->len = at + in.left;
            return;
        }
    }
}

void gb_backup_source_changed(struct gb_node *node, const struct gb_effect *effect)
{
    if (node->backing.id != 0 && effect->kind != GB_EFFECT_AMEND) {
        forget_omitted(&node->backing.omitted, effect->key);
    }
}

/* The delete removes what the log's effects may have put into earlier pages. */
static void omit(struct gb_node *node, struct goblin_slice key)
{
    struct gb_backing *backing = &node->backing;
    const struct gb_effect removal = {.kind = GB_EFFECT_DELETE, .key = key, .info = {.version = 1}};
    gb_effect_encode(&node->body, &removal);
    forget_omitted(&backing->omitted, key);
    gb_codec_put_sized(&backing->omitted, key);
    gb_data_walk_skip(&backing->walk);
}

static void account_for_omitted(struct gb_node *node, struct gb_state *state)
{
    struct gb_inbuf in = gb_codec_reader(gb_codec_slice(&node->backing.omitted));
    uint64_t lost = 0;
    while (in.left > 0) {
        const struct goblin_slice key = gb_codec_get_sized(&in);
        struct goblin_info info;
        if (goblin_stat(node->data.store, key, &info) == GOBLIN_OK) {
            gb_effect_count(&state->totals, key, &info, NULL);
            lost += !gb_kv_is_internal(key) && !gb_effect_is_expired(&info, state->time_ms);
        }
    }
    if (lost > 0) {
        const struct gb_effect loss = gb_backup_loss_effect(lost);
        gb_effect_encode(&node->body, &loss);
    }
}

/* ---- pages --------------------------------------------------------------------------------- */

/* Errors: GB_KV_EUNAVAILABLE: the next object is being repaired; GB_KV_EREAD; -ENOMEM. */
static int add_objects(struct gb_node *node)
{
    struct gb_backing *backing = &node->backing;
    gb_slice_begin(node, gb_slice_bulk_us(node));
    int rc = gb_data_walk(&node->data, &backing->walk, &node->body,
                          OBJECT_BATCHES * node->options.batch_bytes);
    if (rc == 0 || node->body.failed || backing->walk.keys.failed) {
        return rc;
    }
    const struct goblin_slice key = gb_data_walk_key(&backing->walk);
    rc = gb_repair_queue_report(&node->view->repairs, key, rc);
    if (rc != GOBLIN_ECORRUPT) {
        return rc;
    }
    omit(node, key);
    return backing->omitted.failed ? -ENOMEM : 0;
}

/* Errors: as above. After GB_KV_EUNAVAILABLE the same page can be asked for again. */
static int add_page(struct gb_node *node, struct gb_outbuf *out)
{
    struct gb_backing *backing = &node->backing;
    uint64_t batch_bytes = node->options.batch_bytes;
    gb_codec_reset(&node->body);
    if (backing->pages == 0 && node->clock.majority_offset_ms != 0) {
        const struct gb_effect offset = gb_backup_offset_effect(node->clock.majority_offset_ms);
        gb_effect_encode(&node->body, &offset);
    }
    int rc = gb_apply_add_effects(node, &backing->index, LOG_BATCHES * batch_bytes);
    if (rc == 0 && node->body.len < LOG_BATCHES * batch_bytes) {
        rc = add_objects(node);
    }
    if (rc == GB_KV_EUNAVAILABLE && node->body.len == 0 && backing->pages > 0) {
        return rc;
    }
    rc = rc == GB_KV_EUNAVAILABLE ? 0 : rc;
    struct gb_backup_page page = {
        .id = backing->id, .number = backing->pages++, .state = node->applied.state};
    bool last = backing->walk.ended && backing->index == node->applied.index;
    if (last) {
        account_for_omitted(node, &page.state);
    }
    page.effects = gb_codec_slice(&node->body);
    page.next = last ? 0 : token_of(backing);
    backing->id = last || rc < 0 ? 0 : backing->id;
    gb_backup_encode(out, &page);
    return node->body.failed || out->failed ? -ENOMEM : rc;
}

/* Returns why the backup cannot go on, or NULL. */
static const char *check_token(const struct gb_node *node, uint64_t token)
{
    const struct gb_backing *backing = &node->backing;
    if (backing->id == 0 || token != token_of(backing) || backing->epoch != node->view->epoch) {
        return "the backup was interrupted: the node's disk failed a read, the node restarted or "
               "repaired its data, or another backup began";
    }
    return backing->index + 1 < node->journal.first
               ? "the backup fell too far behind the cluster's writes"
               : NULL;
}

void gb_backup_source_serve(struct gb_node *node, struct gb_call *call)
{
    struct gb_kv_admin admin;
    struct gb_outbuf page = {.data = NULL};
    (void)gb_call_decode_admin(&admin, gb_codec_slice(&call->request));
    const char *why = admin.member.id == 0 ? NULL : check_token(node, admin.member.id);
    if (why != NULL) {
        gb_route_explain(node, call, -EINVAL, why);
        return;
    }
    if (admin.member.id == 0) {
        begin(node);
    }
    int rc = add_page(node, &page);
    if (rc == GB_KV_EUNAVAILABLE) {
        call->not_before_ms = node->now_ms + GB_NODE_TICK_MS;
        gb_route_push(&node->reads.unapplied, call);
        return;
    }
    gb_call_set_status(call, rc < 0 ? rc : GOBLIN_OK);
    if (rc == 0) {
        gb_call_add_result(call, &(struct gb_kv_result){.value = gb_codec_slice(&page)});
    }
    gb_codec_free(&page);
    gb_codec_reset(&node->body);
    gb_route_answer(node, call);
}
