/*
 * Serves range reads. A range is read between the application of two entries, so its response shows
 * the data at one moment.
 */
#include <errno.h>

#include <goblin/scan.h>
#include <goblin/stats.h>

#include "base/assert.h"
#include "base/parts.h"
#include "cluster/node/fetch.h"

#define STOP_SCAN (GOBLIN_OK + 1) /* returned by the callback to end the scan */

struct range_listing {
    struct gb_node *node;
    struct gb_call *call;
    /* If set, it gets the objects with values, and the call gets no response. */
    gb_range_visit_fn visit;
    void *arg;
    struct gb_kv_range range;
    size_t count;
    uint64_t expired; /* the number of expired keys skipped */
    uint64_t bytes;
    size_t last_at; /* the offset of the last result in the response */
    int error;
};

/* Adds one key of the scan to the response. The result's `meta` holds the key, and `skipped` means
 * that the value is omitted. Returns 0 to continue, or STOP_SCAN at a limit or with listing->error
 * set. */
static int add_key(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    struct range_listing *listing = arg;
    struct gb_node *node = listing->node;
    if (gb_effect_is_expired(info, node->applied.state.time_ms)) {
        listing->error = ++listing->expired > node->options.range_expired_max ? -EAGAIN : 0;
        return listing->error < 0 ? STOP_SCAN : 0;
    }
    if (gb_kv_is_internal(key) || gb_parts_is_part(key, info->marks, info->flags)) {
        return 0;
    }
    struct gb_kv_result result = {
        .result = GOBLIN_OK,
        .skipped = listing->range.keys_only || info->size > GB_KV_RANGE_BYTES_MAX,
        .info = *info,
        .meta = key,
    };
    listing->bytes += GB_KV_RANGE_ENTRY_BYTES + key.len + (result.skipped ? 0 : info->size);
    bool is_full = listing->count == listing->range.keys.limit ||
                   (listing->count > 0 && listing->bytes > listing->range.max_bytes);
    if (listing->visit != NULL) {
        listing->count++;
        return !is_full && (result.skipped || listing->visit(listing->arg, key, info)) ? 0
                                                                                       : STOP_SCAN;
    }
    /* At a limit, GOBLIN_EXISTS in the last result shows the client that more keys follow. */
    if (is_full) {
        gb_call_set_result(listing->call, listing->last_at, GOBLIN_EXISTS);
        return STOP_SCAN;
    }
    struct gb_effect put = {.value = {NULL, 0}};
    int rc = GOBLIN_OK;
    if (!result.skipped) {
        rc = gb_fetch_read(node, key, info, true, &put);
    }
    if (rc == GB_FETCH_INTERRUPTED) {
        listing->error = rc;
        return STOP_SCAN;
    }
    /* Omit a damaged value, so that the other keys need not wait for its repair. A get of the key
     * returns the value or the error. */
    if (rc == GOBLIN_ECORRUPT) {
        result.skipped = true;
    }
    rc = gb_repair_queue_report(&node->view->repairs, key, rc);
    if (rc == GOBLIN_ECORRUPT) {
        result.skipped = true;
    }
    if (rc != GOBLIN_OK && !result.skipped) {
        listing->error = rc < 0 ? rc : GB_KV_EUNAVAILABLE;
        return STOP_SCAN;
    }
    result.value = result.skipped ? (struct goblin_slice){NULL, 0} : put.value;
    listing->count++;
    listing->last_at = listing->call->response.len;
    gb_call_add_result(listing->call, &result);
    return 0;
}

/* Scans the range into the response. Returns 0 or an error. */
static int scan_range(struct range_listing *listing)
{
    const struct gb_kv_keys *requested = &listing->range.keys;
    const struct goblin_range keys = {
        /* The limit is not passed on, because expired and internal keys would count towards it. */
        .from = requested->from,   .to = requested->to,           .prefix = requested->prefix,
        .after = requested->after, .reverse = requested->reverse,
    };
    /* Without the order, a scan would stop the node's thread for a walk of all keys. */
    int rc = goblin_sort_keys(listing->node->data.store);
    if (rc >= 0) {
        rc = goblin_scan(listing->node->data.store, &keys, add_key, listing);
    }
    if (rc < 0) {
        return rc == -ENOMEM ? GOBLIN_EUNORDERED : rc;
    }
    return listing->call->response.failed ? -ENOMEM : listing->error;
}

void gb_range_read(struct gb_node *node, struct gb_call *call)
{
    GB_DEV_ASSERT(node->ready);
    struct range_listing listing = {.node = node, .call = call};
    gb_call_set_status(call, GOBLIN_OK);
    int rc = gb_call_decode_range(&listing.range, gb_codec_slice(&call->request));
    if (rc >= 0) {
        rc = scan_range(&listing);
    }
    if (rc < 0) {
        gb_call_set_status(call, rc);
    }
}

void gb_range_list_values(struct gb_node *node, struct gb_call *call, gb_range_visit_fn visit,
                          void *arg)
{
    struct range_listing listing = {.node = node, .call = call, .visit = visit, .arg = arg};
    if (gb_call_decode_range(&listing.range, gb_codec_slice(&call->request)) == 0) {
        (void)scan_range(&listing); /* gb_range_read will meet the same error */
    }
}

/* ---- sorting ------------------------------------------------------------------------------- */

/* If this fails, the ranges fail at once. */
void gb_range_sort(struct goblin *store)
{
    int rc = goblin_sort_keys(store);
    (void)rc;
}

/* A store that has dropped the order for lack of memory sorts again when it has lost a quarter of
 * its keys. That takes longer than a heartbeat interval unless the keys are few. */
bool gb_range_awaits_sort(struct gb_node *node)
{
    struct gb_job_state *job = &node->jobs[GB_JOB_SORT];
    if (!job->running && node->now_ms - job->progress_ms >= gb_node_heartbeat_ms(node)) {
        struct goblin_stats stats;
        goblin_stats(node->data.store, &stats);
        job->progress_ms = node->now_ms;
        if (stats.ordered_keys < node->data.totals.keys) {
            gb_jobs_start(node, GB_JOB_SORT);
        }
    }
    return job->running;
}
