/*
 * Serves a backup page by page, while writes continue.
 *
 * Problem: A backup must show the data at one moment, but the store has no snapshots and writes
 * must not wait.
 *
 * Method: Each page has the effects applied since the previous page, followed by the next objects
 * of a walk over the store. The journal therefore need only reach back one page, and a client that
 * disappears costs nothing. The walk waits for the repair of a damaged value. A key whose value is
 * lost is omitted: the last page counts it as lost, and has the totals without it (ADR 45).
 *
 * Invariants: Applying all pages in order to an empty store gives the totals of the last page.
 * Objects are added only after the effects have caught up with the applied index.
 */
#include <errno.h>
#include <string.h>

#include "backup/backup.h"
#include "base/assert.h"
#include "base/rng.h"
#include "cluster/node/slice.h"

/* Size limits for a page's effects and for its objects, in units of batch_bytes. Nothing more is
 * added once a limit is reached. */
#define LOG_BATCHES    32u
#define OBJECT_BATCHES 16u

static void begin_backup(struct gb_node *node)
{
    struct gb_backup_source *backup = &node->backup;
    gb_codec_free(&backup->walk.keys);
    gb_codec_free(&backup->omitted);
    *backup = (struct gb_backup_source){.id = gb_rng_mix(node->next_id++) | 1,
                                        .epoch = node->view->epoch,
                                        .index = gb_apply_boundary(node)->index};
}

/* Returns the number with which the client requests the next page. It is never 0, which requests a
 * new backup. */
static uint64_t next_token(const struct gb_backup_source *backup)
{
    return (backup->id + backup->pages) % INT32_MAX + 1;
}

/* ---- lost values --------------------------------------------------------------------------- */

/* Removes a key from the list of omitted keys, if it is there. */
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
    if (node->backup.id != 0 && effect->kind != GB_EFFECT_AMEND) {
        forget_omitted(&node->backup.omitted, effect->key);
    }
}

/* Skips the object at which the walk has failed, because its value is lost. The page gets a delete
 * of the key, since the log's effects may have put it into an earlier page. */
static void omit_lost_object(struct gb_node *node, struct goblin_slice key)
{
    struct gb_backup_source *backup = &node->backup;
    const struct gb_effect removal = {.kind = GB_EFFECT_DELETE, .key = key, .info = {.version = 1}};
    gb_effect_encode(&node->body, &removal);
    forget_omitted(&backup->omitted, key);
    gb_codec_put_sized(&backup->omitted, key);
    gb_data_walk_skip(&backup->walk);
}

/* Subtracts the omitted objects from the last page's totals, and adds an effect that counts the
 * lost ones. Internal and expired keys do not count as lost. */
static void account_for_omitted(struct gb_node *node, struct gb_state *state)
{
    struct gb_inbuf in = gb_codec_reader(gb_codec_slice(&node->backup.omitted));
    uint64_t lost = 0;
    while (in.left > 0) {
        const struct goblin_slice key = gb_codec_get_sized(&in);
        struct goblin_info info;
        if (goblin_stat(node->data.store, key, &info) == GOBLIN_OK) {
            gb_effect_update_totals(&state->totals, key, &info, NULL);
            lost += !gb_kv_is_internal(key) && !gb_effect_is_expired(&info, state->time_ms);
        }
    }
    if (lost > 0) {
        const struct gb_effect loss = gb_backup_loss_effect(lost);
        gb_effect_encode(&node->body, &loss);
    }
}

/* ---- pages --------------------------------------------------------------------------------- */

/* Adds the next objects of the walk to node->body. Returns 0, GB_KV_EUNAVAILABLE if the next object
 * is being repaired, GB_KV_EREAD or -ENOMEM. */
static int add_objects(struct gb_node *node)
{
    GB_DEV_ASSERT(node->backup.index == node->applied.index);
    struct gb_backup_source *backup = &node->backup;
    gb_slice_begin(node, gb_slice_bulk_us(node));
    int rc = gb_data_walk(&node->data, &backup->walk, &node->body,
                          OBJECT_BATCHES * node->options.batch_bytes);
    if (rc == 0 || node->body.failed || backup->walk.keys.failed) {
        return rc;
    }
    const struct goblin_slice key = gb_data_walk_key(&backup->walk);
    rc = gb_repair_queue_report(&node->view->repairs, key, rc);
    if (rc != GOBLIN_ECORRUPT) {
        return rc;
    }
    omit_lost_object(node, key);
    return backup->omitted.failed ? -ENOMEM : 0;
}

/* Builds the next page in `out`. Returns the same results as add_objects. After GB_KV_EUNAVAILABLE,
 * the same page can be built again later. */
static int add_page(struct gb_node *node, struct gb_outbuf *out)
{
    struct gb_backup_source *backup = &node->backup;
    uint64_t batch_bytes = node->options.batch_bytes;
    gb_codec_reset(&node->body);
    /* The first page records the offset from cluster time to the wall clock. */
    if (backup->pages == 0 && node->clock.majority_offset_ms != 0) {
        const struct gb_effect offset = gb_backup_offset_effect(node->clock.majority_offset_ms);
        gb_effect_encode(&node->body, &offset);
    }
    int rc = gb_apply_add_effects(node, &backup->index, LOG_BATCHES * batch_bytes);
    if (rc == 0 && node->body.len < LOG_BATCHES * batch_bytes) {
        rc = add_objects(node);
    }
    /* Wait for a repair only if the page would be empty, and is not the first. */
    if (rc == GB_KV_EUNAVAILABLE && node->body.len == 0 && backup->pages > 0) {
        return rc;
    }
    rc = rc == GB_KV_EUNAVAILABLE ? 0 : rc;
    struct gb_backup_page page = {
        .id = backup->id, .number = backup->pages++, .state = node->applied.state};
    bool last = backup->walk.ended && backup->index == node->applied.index;
    if (last) {
        account_for_omitted(node, &page.state);
    }
    page.effects = gb_codec_slice(&node->body);
    page.next = last ? 0 : next_token(backup);
    backup->id = last || rc < 0 ? 0 : backup->id;
    gb_backup_encode(out, &page);
    return node->body.failed || out->failed ? -ENOMEM : rc;
}

/* Returns the reason why the backup cannot continue with this token, or NULL. */
static const char *check_token(const struct gb_node *node, uint64_t token)
{
    const struct gb_backup_source *backup = &node->backup;
    if (backup->id == 0 || token != next_token(backup) || backup->epoch != node->view->epoch) {
        return "the backup was interrupted: the node's disk failed a read, the node restarted or "
               "repaired its data, or another backup began";
    }
    return backup->index + 1 < gb_journal_oldest(&node->journal)
               ? "the backup fell too far behind the cluster's writes"
               : NULL;
}

void gb_backup_source_serve(struct gb_node *node, struct gb_call *call)
{
    GB_DEV_ASSERT(node->ready);
    struct gb_kv_admin admin;
    struct gb_outbuf page = {.data = NULL};
    (void)gb_call_decode_admin(&admin, gb_codec_slice(&call->request));
    /* The request carries the token in member.id. */
    const char *why = admin.member.id == 0 ? NULL : check_token(node, admin.member.id);
    if (why != NULL) {
        gb_route_respond_error(node, call, -EINVAL, why);
        return;
    }
    if (admin.member.id == 0) {
        begin_backup(node);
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
    gb_route_respond(node, call);
}
