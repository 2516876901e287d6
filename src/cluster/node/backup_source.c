/*
 * Serves a backup page by page, while writes continue.
 *
 * Problem: A backup must show the data at one moment, but the store has no snapshots and writes
 * must not wait.
 *
 * Method: Each page has the next part of an export (export.c), which is read while the client takes
 * the previous page. The log therefore need only reach back one page (retain.c), and a client that
 * disappears costs the memory of one. The walk waits for the repair of a damaged value. A key whose
 * value is lost is omitted: the last page counts it as lost, and has the totals without it (ADR
 * 45).
 *
 * Invariants: Applying all pages in order to an empty store gives the totals of the last page.
 */
#include <errno.h>
#include <string.h>

#include "backup/backup.h"
#include "base/assert.h"
#include "base/bits.h"
#include "base/rng.h"
#include "cluster/node/export.h"

/* Size limits for a page's effects and for its objects, in units of batch_bytes. Nothing more is
 * added once a limit is reached. */
#define LOG_BATCHES    32u
#define OBJECT_BATCHES 16u

static void begin_backup(struct gb_node *node)
{
    struct gb_backup_source *backup = &node->backup;
    const struct gb_store_walk walk = {
        .piece_bytes =
            gb_min(OBJECT_BATCHES * node->options.batch_bytes, node->options.window_bytes / 2),
        .sections = 1};
    bool began = gb_export_begin(node, &node->backup_export, &walk, gb_apply_boundary(node)->index);
    GB_ASSERT(began);
    gb_codec_free(&backup->omitted);
    *backup = (struct gb_backup_source){.id = gb_rng_mix(node->next_id++) | 1,
                                        .epoch = node->view->epoch,
                                        .current_space = node->applied_space};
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
    gb_store_walk_skip(&node->backup_export.walk);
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
            if (!gb_kv_is_internal(key) && !gb_effect_is_expired(&info, state->time_ms)) {
                lost++;
            }
        }
    }
    if (lost > 0) {
        const struct gb_effect loss = gb_backup_loss_effect(lost);
        gb_effect_encode(&node->body, &loss);
    }
}

/* ---- pages --------------------------------------------------------------------------------- */

/* Adds the next part of the export to node->body. Returns 0, GB_KV_EUNAVAILABLE if the next object
 * is being read or repaired, GB_KV_EREAD or -ENOMEM. */
static int add_objects(struct gb_node *node)
{
    struct gb_backup_source *backup = &node->backup;
    struct gb_export *export = &node->backup_export;
    if (!gb_export_advance(node, export)) {
        return GB_KV_EUNAVAILABLE;
    }
    int rc = gb_export_take(node, export, LOG_BATCHES * node->options.batch_bytes);
    if (rc == 0 || rc == GB_KV_EREAD || rc == -ENOMEM) {
        return rc;
    }
    const struct goblin_slice key = gb_store_walk_key(&export->walk);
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
    struct gb_export *export = &node->backup_export;
    gb_codec_reset(&node->body);
    /* The first page records the offset from cluster time to the wall clock. */
    if (backup->pages == 0 && node->clock.majority_offset_ms != 0) {
        const struct gb_effect offset = gb_backup_offset_effect(node->clock.majority_offset_ms);
        gb_effect_encode(&node->body, &offset);
    }
    int rc = add_objects(node);
    /* Wait for a repair only if the page would be empty, and is not the first. */
    if (export->state == GB_EXPORT_READING ||
        (rc == GB_KV_EUNAVAILABLE && node->body.len == 0 && backup->pages > 0)) {
        return rc;
    }
    rc = rc == GB_KV_EUNAVAILABLE ? 0 : rc;
    struct gb_backup_page page = {
        .id = backup->id, .number = backup->pages++, .state = node->applied.state};
    if (export->index == node->applied.index) {
        backup->current_space = node->applied_space;
    }
    bool last = export->state == GB_EXPORT_COMPLETE;
    if (last) {
        account_for_omitted(node, &page.state);
    }
    page.next = last ? 0 : next_token(backup);
    gb_backup_encode_taking(out, &page, &node->body);
    if (last || rc < 0) {
        backup->id = 0;
        gb_export_end(node, export);
    } else {
        (void)gb_export_advance(node, export);
    }
    return out->failed ? -ENOMEM : rc;
}

/* Returns the reason why the backup cannot continue with this token, or NULL. */
static const char *check_token(const struct gb_node *node, uint64_t token)
{
    const struct gb_backup_source *backup = &node->backup;
    if (backup->id == 0 || token != next_token(backup) || backup->epoch != node->view->epoch) {
        return "the backup was interrupted: the node's disk failed a read, the node restarted or "
               "repaired its data, or another backup began";
    }
    return node->backup_export.index + 1 < gb_journal_oldest(&node->journal)
               ? "the backup fell too far behind the cluster's writes"
               : NULL;
}

/* Returns whether an unfinished value takes much of the journal. A new backup would start at its
 * first part, which may be trimmed as soon as the value ends. */
static bool would_fall_behind(const struct gb_node *node)
{
    uint64_t entries = node->applied.index - gb_apply_boundary(node)->index;
    return gb_apply_journal_is_at(node, 50) &&
           2 * entries > node->journal.last - node->journal.first;
}

static void retry_later(struct gb_node *node, struct gb_call *call)
{
    call->not_before_ms = node->now_ms + (node->jobs[GB_JOB_BACKUP].running ? 0 : GB_NODE_TICK_MS);
    gb_route_push(&node->reads.unapplied, call);
}

void gb_backup_source_serve(struct gb_node *node, struct gb_call *call)
{
    GB_DEV_ASSERT(node->ready && !node->jobs[GB_JOB_BACKUP].running);
    struct gb_kv_admin admin;
    struct gb_outbuf page = {.data = NULL};
    (void)gb_call_decode_admin(&admin, gb_codec_slice(&call->request));
    /* The request carries the token in member.id. That of the first page is kept in the call. */
    if (admin.member.id == 0 && call->backup_token == 0) {
        if (would_fall_behind(node)) {
            retry_later(node, call);
            return;
        }
        begin_backup(node);
        call->backup_token = (uint32_t)next_token(&node->backup);
    }
    const char *why =
        check_token(node, admin.member.id != 0 ? admin.member.id : call->backup_token);
    if (why != NULL) {
        gb_route_respond_error(node, call, -EINVAL, why);
        return;
    }
    int rc = add_page(node, &page);
    if (rc == GB_KV_EUNAVAILABLE) {
        retry_later(node, call);
        return;
    }
    gb_call_set_status(call, rc < 0 ? rc : GOBLIN_OK);
    if (rc == 0) {
        gb_call_take_value(call, &page);
    }
    gb_codec_free(&page);
    gb_route_respond(node, call);
}
