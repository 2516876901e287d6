/*
 * Reads the local data store on an event loop. Each read is wrapped in a filter, which:
 * - hides internal and expired objects;
 * - fails the read unless the node stayed ready until the first chunk or the miss;
 * - converts expiry times from cluster time to this node's wall clock;
 * - detects a read that hangs, and cancels it.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "base/macros.h"
#include "cluster/host/node_host.h"

/* The longest interval between two checks of a read's progress. */
#define CHECK_MS_MAX 1000u

/* Intercepts the engine's callbacks for one request. The callbacks are replaced in the caller's own
 * struct, so the request keeps its address. */
struct filter {
    struct goblin_request *request;
    /* A copy of the request with the caller's callbacks. */
    struct goblin_request original;
    struct gb_view *view;
    /* The node's readiness and the cluster time when the read began. The data read is valid only if
     * gb_view_mark_is_valid accepts this afterwards. */
    struct gb_view_mark mark;
    bool internal;
    int verdict; /* if `has_verdict`: GOBLIN_OK to pass the object on, or else the read's result */
    bool has_verdict;
    struct goblin_info info; /* with the expiry converted to this node's clock */

    struct gb_loop *loop;
    struct gb_deadline check;
    int64_t progress_ms; /* when the read began or delivered its latest chunk */
    uint64_t offset;     /* the offset of the next chunk */
    size_t key_len;
    unsigned char key[];
};

static void arm_check(struct filter *filter)
{
    struct gb_loop *loop = filter->loop;
    uint64_t interval_ms =
        gb_min(gb_node_host_cluster_of(loop->backend)->options.election_ms, CHECK_MS_MAX);
    gb_loop_arm(loop, &filter->check, loop->now_ms + (int64_t)interval_ms);
}

/* Handles a read that has made no progress since its deadline was armed. Cancels the read once it
 * has timed out; until then, has the stall monitor probe the same bytes. */
static void check_progress(struct gb_deadline *deadline)
{
    struct filter *filter = GB_CONTAINER_OF(deadline, struct filter, check);
    struct gb_loop *loop = filter->loop;
    struct gb_stall *stall = &gb_node_host_cluster_of(loop->backend)->stall;
    /* After its first chunk, a read may only be waiting for a slow client. It is then cancelled
     * only if the monitor has found the disk stalled. */
    if (loop->now_ms - filter->progress_ms >= GB_REPLICATED_TIMEOUT_MS &&
        (!filter->has_verdict || gb_stall_is_active(stall))) {
        filter->has_verdict = true;
        filter->verdict = GB_KV_EUNAVAILABLE;
        goblin_cancel(loop->reader, filter->request);
        gb_loop_schedule_poll(loop);
        return;
    }
    gb_stall_probe(stall, (struct goblin_slice){filter->key, filter->key_len}, filter->offset);
    arm_check(filter);
}

/* Decides at the first chunk whether the client may see the object, and if so passes every chunk
 * on. */
static int filter_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct filter *filter = arg;
    if (!filter->has_verdict) {
        bool hidden = filter->internal || gb_effect_is_expired(chunk->info, filter->mark.time_ms);
        filter->verdict = hidden ? GOBLIN_MISS : GOBLIN_OK;
        if (!gb_view_mark_is_valid(filter->view, filter->mark)) {
            filter->verdict = GB_KV_EUNAVAILABLE;
        }
        filter->has_verdict = true;
    }
    filter->info = *chunk->info;
    gb_effect_shift_expiry(&filter->info, filter->view->clock_offset_ms);
    if (filter->verdict != GOBLIN_OK) {
        return GOBLIN_CHUNK_STOP;
    }
    filter->progress_ms = filter->loop->now_ms;
    filter->offset = chunk->offset + chunk->len;
    if (!chunk->last) {
        arm_check(filter);
    }
    struct goblin_chunk shown = *chunk;
    shown.info = &filter->info;
    return filter->original.on_chunk(filter->original.arg, &shown);
}

/* Restores the caller's callbacks in the request, and frees the filter. */
static void remove_filter(struct filter *filter)
{
    filter->request->on_chunk = filter->original.on_chunk;
    filter->request->on_done = filter->original.on_done;
    filter->request->arg = filter->original.arg;
    gb_wheel_drop(&filter->loop->wheel, &filter->check);
    free(filter);
}

/* Reports a failed read to the repair queue, and returns the result for the client. If the
 * unreadable object is internal or expired, the result is a miss, as it would be for a readable
 * one. */
static int translate_read_error(struct filter *filter, int error)
{
    const struct goblin_slice key = {filter->key, filter->key_len};
    int status = gb_repair_queue_report(&filter->view->repairs, key, error);
    struct goblin_info info;
    /* The queue translates GOBLIN_ECORRUPT (unless the value is lost) and every errno except
     * -ECANCELED, whether or not it starts a repair. Any other error does not concern the stored
     * value, and is returned unchanged. */
    if (status == error && error != GOBLIN_ECORRUPT) {
        return error;
    }
    bool hidden = !filter->has_verdict &&
                  goblin_stat(filter->loop->store, key, &info) == GOBLIN_OK &&
                  (filter->internal || gb_effect_is_expired(&info, filter->mark.time_ms));
    if (!gb_view_mark_is_valid(filter->view, filter->mark)) {
        return GB_KV_EUNAVAILABLE;
    }
    return hidden ? GOBLIN_MISS : status;
}

/* Frees the filter, and calls the caller's on_done with the filtered result. */
static void filter_done(void *arg, int result, const struct goblin_info *info)
{
    struct filter *filter = arg;
    const struct goblin_request original = filter->original;
    if (filter->has_verdict && filter->verdict != GOBLIN_OK) {
        result = filter->verdict;
    } else if (result == GOBLIN_MISS && !gb_view_mark_is_valid(filter->view, filter->mark)) {
        result = GB_KV_EUNAVAILABLE;
    } else if (result < 0) {
        result = translate_read_error(filter, result);
    }
    struct goblin_info shown = {.size = 0};
    if (result == GOBLIN_OK) {
        shown = *info;
        gb_effect_shift_expiry(&shown, filter->view->clock_offset_ms);
    }
    remove_filter(filter);
    original.on_done(original.arg, result, result == GOBLIN_OK ? &shown : NULL);
}

int gb_backend_cluster_read(struct gb_backend *backend, struct gb_loop *loop,
                            struct goblin_request *request)
{
    return gb_backend_cluster_read_pinned(backend, loop, request, NULL);
}

int gb_backend_cluster_read_pinned(struct gb_backend *backend, struct gb_loop *loop,
                                   struct goblin_request *request, const struct goblin_pin *pin)
{
    struct gb_view *view = &gb_node_host_cluster_of(backend)->view;
    if (pin == NULL && gb_stall_is_active(&gb_node_host_cluster_of(backend)->stall)) {
        return GB_KV_EUNAVAILABLE;
    }
    struct filter *filter = malloc(sizeof(*filter) + request->key.len);
    if (filter == NULL) {
        return -ENOMEM;
    }
    *filter = (struct filter){.request = request,
                              .original = *request,
                              .view = view,
                              .mark = gb_view_mark(view),
                              .internal = gb_kv_is_internal(request->key),
                              .verdict = GOBLIN_OK,
                              .has_verdict = pin != NULL, /* the read that pinned it has decided */
                              .loop = loop,
                              .check.fire = check_progress,
                              .progress_ms = loop->now_ms,
                              .offset = request->offset,
                              .key_len = request->key.len};
    if (request->key.len > 0) {
        memcpy(filter->key, request->key.data, request->key.len);
    }
    arm_check(filter);
    request->on_chunk = filter_chunk;
    request->on_done = filter_done;
    request->arg = filter;
    int rc;
    if (pin != NULL) {
        rc = goblin_submit_pinned(loop->reader, request, pin);
    } else {
        rc = goblin_submit(loop->reader, request);
    }
    if (rc < 0) {
        remove_filter(filter);
    }
    return rc;
}
