/*
 * A node serves a backup page by page, while writes go on. Each page has the effects applied since
 * the page before, then the next objects of a walk over the store. So the journal need only reach
 * back one page, and a client that disappears costs nothing.
 */
#include <errno.h>

#include "backup/backup.h"
#include "base/rng.h"
#include "cluster/node/node_internal.h"

#define LOG_BATCHES    32u /* of batch_bytes: a page takes no entry or object beyond them */
#define OBJECT_BATCHES 16u

static void begin(struct gb_node *node)
{
    struct gb_backing *backing = &node->backing;
    gb_codec_free(&backing->walk.keys);
    *backing = (struct gb_backing){.id = gb_rng_mix(node->next_id++) | 1,
                                   .epoch = node->view->epoch,
                                   .index = gb_apply_boundary(node)->index};
}

static uint64_t token_of(const struct gb_backing *backing)
{
    return (backing->id + backing->pages) % INT32_MAX + 1;
}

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
        rc = gb_data_walk(&node->data, &backing->walk, &node->body, OBJECT_BATCHES * batch_bytes);
    }
    struct gb_backup_page page = {.id = backing->id,
                                  .number = backing->pages++,
                                  .state = node->applied.state,
                                  .effects = gb_codec_slice(&node->body)};
    bool last = backing->walk.ended && backing->index == node->applied.index;
    page.next = last ? 0 : token_of(backing);
    backing->id = last || rc < 0 ? 0 : backing->id;
    gb_backup_encode(out, &page);
    if (node->body.failed || out->failed) {
        return -ENOMEM;
    }
    return rc < 0 || node->view->lost ? GB_KV_EUNAVAILABLE : 0;
}

/* Returns why the backup cannot go on, or NULL. */
static const char *check_token(const struct gb_node *node, uint64_t token)
{
    const struct gb_backing *backing = &node->backing;
    if (backing->id == 0 || token != token_of(backing) || backing->epoch != node->view->epoch) {
        return "the backup was interrupted: the node restarted or repaired its data, or another "
               "backup began";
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
    gb_call_set_status(call, rc < 0 ? rc : GOBLIN_OK);
    if (rc == 0) {
        gb_call_add_result(call, &(struct gb_kv_result){.value = gb_codec_slice(&page)});
    }
    gb_codec_free(&page);
    gb_codec_reset(&node->body);
    if (rc == GB_KV_EUNAVAILABLE && node->view->lost) {
        gb_route_explain(node, call, rc,
                         "the backup met a damaged object, which the node now fetches from "
                         "another: try again, or use another node");
    } else {
        gb_route_answer(node, call);
    }
}
