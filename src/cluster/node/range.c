/* Range reads. They run between two entries, so an answer is of one moment. */
#include <errno.h>

#include <goblin/scan.h>

#include "cluster/node/slice.h"

#define FULL (GOBLIN_OK + 1) /* ends the scan */

struct listing {
    struct gb_node *node;
    struct gb_call *call;
    struct gb_kv_range range;
    size_t count;
    uint64_t expired; /* keys that it has passed */
    uint64_t bytes;
    size_t last_at; /* where the answer has its last result */
    int error;
};

static int add_key(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    struct listing *listing = arg;
    struct gb_node *node = listing->node;
    if (gb_effect_is_expired(info, node->applied.state.time_ms)) {
        listing->error = ++listing->expired > node->options.range_expired_max ? -EAGAIN : 0;
        return listing->error < 0 ? FULL : 0;
    }
    if (gb_kv_is_internal(key)) {
        return 0;
    }
    struct gb_kv_result result = {
        .result = GOBLIN_OK,
        .skipped = listing->range.keys_only || info->size > GB_KV_RANGE_BYTES_MAX,
        .info = *info,
        .meta = key,
    };
    listing->bytes += GB_KV_RANGE_ENTRY_BYTES + key.len + (result.skipped ? 0 : info->size);
    if (listing->count == listing->range.keys.limit ||
        (listing->count > 0 && listing->bytes > listing->range.most_bytes)) {
        gb_call_set_result(listing->call, listing->last_at, GOBLIN_EXISTS);
        return FULL;
    }
    struct gb_effect put = {.value = {NULL, 0}};
    int rc = result.skipped ? GOBLIN_OK : gb_slice_read(node, key, info, true, &put);
    if (rc == GB_SLICE_INTERRUPTED || rc == -EBUSY) {
        listing->error = rc;
        return FULL;
    }
    /* The other keys are served without waiting for a repair; a get tells the rest. */
    result.skipped |= rc == GOBLIN_ECORRUPT;
    rc = gb_repair_queue_report(&node->view->repairs, key, rc);
    result.skipped |= rc == GOBLIN_ECORRUPT;
    if (rc != GOBLIN_OK && !result.skipped) {
        listing->error = rc < 0 ? rc : GB_KV_EUNAVAILABLE;
        return FULL;
    }
    result.value = result.skipped ? (struct goblin_slice){NULL, 0} : put.value;
    listing->count++;
    listing->last_at = listing->call->response.len;
    gb_call_add_result(listing->call, &result);
    return 0;
}

static int list(struct listing *listing)
{
    const struct gb_kv_keys *asked = &listing->range.keys;
    const struct goblin_range keys = {
        /* without the limit, for which hidden keys would count */
        .from = asked->from,   .to = asked->to,           .prefix = asked->prefix,
        .after = asked->after, .reverse = asked->reverse,
    };
    int rc = goblin_scan(listing->node->data.store, &keys, add_key, listing);
    if (rc < 0) {
        return rc == -ENOMEM ? GOBLIN_EUNORDERED : rc;
    }
    return listing->call->response.failed ? -ENOMEM : listing->error;
}

void gb_range_read(struct gb_node *node, struct gb_call *call)
{
    struct listing listing = {.node = node, .call = call};
    gb_call_set_status(call, GOBLIN_OK);
    int rc = gb_call_decode_range(&listing.range, gb_codec_slice(&call->request));
    rc = rc < 0 ? rc : list(&listing);
    if (rc < 0) {
        gb_call_set_status(call, rc);
    }
}
