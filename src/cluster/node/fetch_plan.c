/* Finds the values on disk that a call will read, and holds them in the cache for it. */
#include <stdlib.h>
#include <string.h>

#include "cluster/node/fetch.h"

struct fetch_plan {
    struct gb_node *node;
    struct gb_fetch *fetch;
    size_t max_count;
    uint64_t max_bytes;
    bool is_complete;
};

static bool make_space(struct gb_fetch *fetch)
{
    if (fetch->count == fetch->capacity) {
        size_t capacity = 2 * fetch->capacity + 32;
        void *values = realloc(fetch->values, capacity * sizeof(struct gb_cached_value *));
        if (values == NULL) {
            return false;
        }
        fetch->values = values;
        fetch->capacity = capacity;
    }
    return true;
}

static void add_object(struct fetch_plan *plan, struct goblin_slice key,
                       const struct goblin_info *info, bool with_value)
{
    struct gb_fetch *fetch = plan->fetch;
    if (gb_fetch_is_resident(info, with_value)) {
        return;
    }
    fetch->bytes += gb_value_cache_cost(key, info, with_value);
    bool fits = fetch->count < plan->max_count && fetch->bytes <= plan->max_bytes;
    struct gb_cached_value *value =
        fits && make_space(fetch)
            ? gb_value_cache_acquire(&plan->node->fetches.values, key, info, with_value)
            : NULL;
    plan->is_complete = value != NULL;
    if (value != NULL) {
        fetch->values[fetch->count++] = value;
    }
}

static bool add_listed(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    struct fetch_plan *plan = arg;
    add_object(plan, key, info, true);
    return plan->is_complete;
}

/* No call reads a value that is longer than a response. */
static void add_key(struct fetch_plan *plan, struct goblin_slice key, bool with_value)
{
    struct goblin_info info;
    if (plan->is_complete && goblin_stat(plan->node->data.store, key, &info) == GOBLIN_OK) {
        add_object(plan, key, &info, with_value && info.size <= GB_KV_BYTES_MAX + GOBLIN_META_MAX);
    }
}

/* Adds all that evaluate_*.c may read for the request, whichever of its conditions hold. */
static void add_request(struct fetch_plan *plan, const struct gb_kv_request *request)
{
    for (size_t i = 0; i < request->condition_count; i++) {
        if (gb_kv_compares_meta(&request->conditions[i])) {
            add_key(plan, request->conditions[i].key, false);
        }
    }
    for (size_t i = 0; i < request->op_count; i++) {
        const struct gb_kv_op *op = &request->ops[i];
        bool with_value = op->kind >= GB_KV_TRANSFER || (op->options & GB_KV_WANT_VALUE) != 0;
        if (with_value || (op->options & (GB_KV_WANT_META | GB_KV_RESTART_TTL)) != 0) {
            add_key(plan, op->key, with_value);
        }
        if (op->kind == GB_KV_TRANSFER) {
            add_key(plan, op->value, true);
        }
    }
}

struct gb_call *gb_fetch_release(struct gb_node *node, struct gb_fetch *fetch)
{
    struct gb_call *call = fetch->call;
    for (size_t i = 0; i < fetch->count; i++) {
        gb_value_cache_release(&node->fetches.values, fetch->values[i]);
    }
    free(fetch->values);
    memset(fetch, 0, sizeof(*fetch));
    return call;
}

bool gb_fetch_plan(struct gb_node *node, struct gb_fetch *fetch, size_t max_count,
                   uint64_t max_bytes)
{
    struct fetch_plan plan = {node, fetch, max_count, max_bytes, .is_complete = true};
    struct gb_call *call = gb_fetch_release(node, fetch);
    struct gb_kv_request request;
    fetch->call = call;
    /* A node that is not ready returns the call to its queue at the next attempt. */
    if (!node->ready) {
        return true;
    }
    if (call->kind == GB_CALL_RANGE) {
        gb_range_list_values(node, call, add_listed, &plan);
    } else if (gb_call_decode(&request, gb_codec_slice(&call->request), &node->scratch) == 0) {
        add_request(&plan, &request);
    }
    gb_value_cache_shrink(&node->fetches.values, node->options.window_bytes);
    return plan.is_complete;
}
