/*
 * Reads from disk, in the background, the values that a cluster node needs for a *call*: a client's
 * request, such as a range read, a watch or a transaction (ADR 58).
 *
 * Problem: A call may read thousands of values, and its response must show the data at one moment.
 * The node's thread must not wait for them, and under overload it must finish what it has begun.
 *
 * Method: An *attempt* is one try to compute a call's response. An attempt that meets a value on
 * disk is undone, and the call waits to be *admitted*, which means that it gets one of the node's
 * 16 *fetches* (struct gb_fetch). A fetch lists the values that its call needs (fetch_plan.c). A
 * *job* on a helper thread reads many of them at once into the node's cache of values. A put of
 * such a key replaces the cached bytes, so writes cannot undo that work.
 *
 * When all values have arrived, the next attempt runs from start to end, with no log entry applied
 * in between. It may itself wait for the disk for one *time slice* (GB_SLICE_US), to read keys that
 * have appeared meanwhile. So may a write at its first attempt. Beyond that time, the attempt is
 * undone again and those keys are fetched too.
 *
 * A call is *short* if it needs at most SHORT_VALUES values and SHORT_BYTES, and otherwise *long*.
 * Only the first fetch, list[0], takes long calls. So one long call is admitted at a time, while
 * short calls overtake it and share each job with it. Waiting long reads with the same request are
 * served from the same values.
 *
 * Invariants: A call that waits for admission holds no values. An admitted call keeps its values
 * until its response or its deadline.
 */
#include "cluster/node/fetch.h"

#include "base/assert.h"
#include "base/bits.h"

#define RAM_READ_US  30 /* a faster read has not waited for the disk */
#define SHORT_VALUES 32u
#define SHORT_BYTES  (64 * GB_KIB)
#define LONG_BYTES   (2 * (uint64_t)GB_KV_BYTES_MAX) /* the maximum that a long call may hold */
#define JOB_BYTES    GB_MIB /* a short call waits for at most one such job before its own */

/* ---- attempts ------------------------------------------------------------------------------ */

/* Sets `disk_wait_us`, the time for which the attempt may itself wait for the disk. `resumed` is
 * the fetch whose call is being attempted, or NULL at a first attempt. */
void gb_fetch_begin_attempt(struct gb_node *node, const struct gb_call *call)
{
    bool may_wait = node->fetches.resumed != NULL || !gb_call_only_reads(call->kind);
    node->fetches.disk_wait_us = may_wait ? GB_SLICE_US : 0;
}

int gb_fetch_read(struct gb_node *node, struct goblin_slice key, const struct goblin_info *info,
                  bool with_value, struct gb_effect *put)
{
    struct gb_fetches *fetches = &node->fetches;
    /* An internal key is read at once, even from disk. A call reads only one: the response that the
     * cluster has stored for a retry of that call. */
    if (gb_fetch_is_resident(info, with_value) || gb_kv_is_internal(key)) {
        return gb_data_read(&node->data, key, with_value, put);
    }
    const struct gb_cached_value *value = gb_value_cache_find(&fetches->values, key);
    fetches->used_ms = node->now_ms;
    if (value != NULL && value->state == GB_CACHED_LOADED && (value->with_value || !with_value)) {
        GB_ASSERT(value->bytes.len == info->meta_len + (value->with_value ? info->size : 0));
        *put = gb_bulk_effect(key, info, &value->bytes);
        return GOBLIN_OK;
    }
    if (value != NULL && value->state == GB_CACHED_FAILED && fetches->resumed != NULL &&
        value->with_value == with_value) {
        return value->error;
    }
    if (fetches->disk_wait_us <= 0) {
        return GB_FETCH_INTERRUPTED;
    }
    int64_t began_us = gb_slice_now_us(node);
    int rc = gb_data_read(&node->data, key, with_value, put);
    int64_t took_us = gb_slice_now_us(node) - began_us;
    fetches->disk_wait_us -= took_us < RAM_READ_US ? 0 : took_us;
    return rc;
}

void gb_fetch_changed(struct gb_node *node, const struct gb_effect *effect)
{
    gb_value_cache_changed(&node->fetches.values, effect, LONG_BYTES);
}

/* Returns whether every value of the fetch has been read, or has failed to be read. */
static bool has_all_values(struct gb_fetch *fetch)
{
    while (fetch->arrived < fetch->count &&
           fetch->values[fetch->arrived]->state >= GB_CACHED_LOADED) {
        fetch->arrived++;
    }
    return fetch->arrived == fetch->count;
}

/* Chooses the values for the fetch's call, and returns whether the fetch holds all of them. If a
 * fetch for short calls finds its call to be long, the call moves to `long_calls` and the fetch is
 * free again. */
static bool plan_fetch(struct gb_node *node, struct gb_fetch *fetch)
{
    if (fetch == node->fetches.list) {
        return gb_fetch_plan(node, fetch, SIZE_MAX, LONG_BYTES);
    }
    if (!gb_fetch_plan(node, fetch, SHORT_VALUES, SHORT_BYTES)) {
        gb_route_push(&node->fetches.long_calls, gb_fetch_release(node, fetch));
    }
    return fetch->call != NULL;
}

void gb_fetch_postpone(struct gb_node *node, struct gb_call *call)
{
    struct gb_fetch *fetch = node->fetches.resumed;
    gb_codec_free(&call->response);
    node->fetches.resumed = NULL;
    if (fetch == NULL) {
        gb_route_push(&node->fetches.new_calls, call);
    } else if (!plan_fetch(node, fetch) && fetch->call != NULL && has_all_values(fetch)) {
        /* The call reads more than can be held. */
        gb_route_respond_status(node, gb_fetch_release(node, fetch), -EBUSY);
    }
}

/* Returns a waiting long read with the same request as the fetch's call, which the same values can
 * serve next, or NULL. Only calls that had arrived when the values were first used count, so that a
 * popular request cannot keep the fetch forever. A call's deadline less its timeout is its time of
 * arrival. */
static struct gb_call *find_same_request(const struct gb_node *node, const struct gb_fetch *fetch)
{
    if (fetch != node->fetches.list || !gb_call_only_reads(fetch->call->kind)) {
        return NULL;
    }
    const struct goblin_slice request = gb_codec_slice(&fetch->call->request);
    struct gb_call *call = node->fetches.long_calls.first;
    while (call != NULL && (call->deadline_ms - call->timeout_ms > fetch->served_ms ||
                            !gb_codec_equal(gb_codec_slice(&call->request), request))) {
        call = call->next;
    }
    return call;
}

/* Attempts the call of a fetch whose values have arrived, and returns the result of `attempt`. An
 * attempt that is interrupted again resets `resumed` (gb_fetch_postpone). Otherwise the call has
 * left, and the fetch passes to a call with the same request or is released. */
static bool resume_call(struct gb_node *node, struct gb_fetch *fetch,
                        bool (*attempt)(struct gb_node *, struct gb_call *))
{
    struct gb_fetches *fetches = &node->fetches;
    fetch->served_ms = fetch->served_ms != 0 ? fetch->served_ms : node->now_ms;
    struct gb_call *same = find_same_request(node, fetch);
    fetches->resumed = fetch;
    bool taken = attempt(node, fetch->call);
    bool has_left = taken && fetches->resumed != NULL;
    fetches->resumed = NULL;
    if (has_left && same != NULL) {
        fetch->call = gb_route_remove(&fetches->long_calls, same);
    } else if (has_left) {
        (void)gb_fetch_release(node, fetch);
    }
    return taken;
}

bool gb_fetch_resume(struct gb_node *node, bool (*attempt)(struct gb_node *, struct gb_call *))
{
    struct gb_fetches *fetches = &node->fetches;
    bool taken = false;
    for (unsigned i = 0; i < GB_FETCHES_MAX; i++) {
        struct gb_fetch *fetch = &fetches->list[(fetches->turn + i) % GB_FETCHES_MAX];
        if (fetch->call == NULL || !has_all_values(fetch)) {
            continue;
        }
        if (!taken) {
            gb_slice_begin(node, GB_SLICE_US);
        } else if (gb_slice_has_expired(node)) {
            break;
        }
        if (resume_call(node, fetch, attempt)) {
            taken = true;
        }
    }
    return taken;
}

/* ---- admission ----------------------------------------------------------------------------- */

/* Returns the oldest long call, except that every second one is a write if any write waits. A whole
 * pipeline of further writes may be waiting for that write. */
static struct gb_call *choose_long_call(struct gb_fetches *fetches)
{
    struct gb_call *call = fetches->long_kind != GB_CALL_WRITE ? fetches->long_calls.first : NULL;
    while (call != NULL && call->kind != GB_CALL_WRITE) {
        call = call->next;
    }
    call = call != NULL ? call : fetches->long_calls.first;
    fetches->long_kind = call->kind;
    return call;
}

/* Removes and returns the next long call, or NULL. Refuses those with less than half of their
 * timeout left, except for the last. Otherwise, under lasting overload, each call would start just
 * before its deadline and none would finish. */
static struct gb_call *take_long_call(struct gb_node *node)
{
    struct gb_calls *calls = &node->fetches.long_calls;
    while (calls->first != NULL) {
        struct gb_call *call = gb_route_remove(calls, choose_long_call(&node->fetches));
        if (calls->first == NULL || call->deadline_ms - node->now_ms >= call->timeout_ms / 2) {
            return call;
        }
        gb_route_respond_status(node, call, -EBUSY);
    }
    return NULL;
}

/* Fills the free fetches, for one time slice. Returns whether any call has moved. */
static bool admit_calls(struct gb_node *node)
{
    struct gb_fetches *fetches = &node->fetches;
    bool moved = false;
    if (fetches->new_calls.first != NULL) {
        gb_slice_begin(node, GB_SLICE_US);
    }
    for (struct gb_fetch *fetch = &fetches->list[1]; fetch < fetches->list + GB_FETCHES_MAX;
         fetch++) {
        while (fetch->call == NULL && fetches->new_calls.first != NULL &&
               !(moved && gb_slice_has_expired(node))) {
            fetch->call = gb_route_pop(&fetches->new_calls);
            (void)plan_fetch(node, fetch);
            moved = true;
        }
    }
    if (fetches->list[0].call == NULL && fetches->long_calls.first != NULL) {
        fetches->list[0].call = take_long_call(node);
        (void)plan_fetch(node, &fetches->list[0]);
        moved = true;
    }
    return moved;
}

void gb_fetch_dismiss(struct gb_node *node, int64_t now_ms)
{
    for (unsigned i = 0; i < GB_FETCHES_MAX; i++) {
        struct gb_fetch *fetch = &node->fetches.list[i];
        if (fetch->call != NULL && fetch->call->deadline_ms <= now_ms) {
            gb_route_push(&node->fetches.new_calls, gb_fetch_release(node, fetch));
        }
    }
}

/* ---- reading ------------------------------------------------------------------------------- */

/* Adds reads of the fetch's next wanted values to the job, until that has `max_count`. */
static void add_reads(struct gb_fetches *fetches, const struct gb_fetch *fetch, size_t max_count)
{
    uint64_t bytes = 0;
    for (size_t i = fetch->arrived;
         i < fetch->count && fetches->item_count < max_count && bytes < JOB_BYTES; i++) {
        if (fetch->values[i]->state == GB_CACHED_WANTED) {
            bytes += fetch->values[i]->size;
            fetches->items[fetches->item_count++] = gb_value_cache_begin_read(fetch->values[i]);
        }
    }
}

/* Starts a job that reads values for all fetches. The short calls come first, in an order that
 * rotates, but they leave half of the job's reads to a long call if there is one. */
static void start_job(struct gb_node *node)
{
    struct gb_fetches *fetches = &node->fetches;
    size_t short_max = fetches->list[0].call != NULL ? GB_BULK_ITEMS_MAX / 2 : GB_BULK_ITEMS_MAX;
    for (unsigned i = 0; i < GB_FETCHES_MAX - 1; i++) {
        add_reads(fetches, &fetches->list[1 + (fetches->turn + i) % (GB_FETCHES_MAX - 1)],
                  short_max);
    }
    add_reads(fetches, &fetches->list[0], GB_BULK_ITEMS_MAX);
    if (fetches->item_count > 0) {
        gb_jobs_start(node, GB_JOB_FETCH);
    }
}

void gb_fetch_end_job(struct gb_node *node)
{
    struct gb_fetches *fetches = &node->fetches;
    for (size_t i = 0; i < fetches->item_count; i++) {
        gb_value_cache_complete_read(&fetches->values, &fetches->items[i]);
    }
    fetches->item_count = 0;
    fetches->used_ms = node->now_ms;
}

bool gb_fetch_tick(struct gb_node *node)
{
    struct gb_fetches *fetches = &node->fetches;
    bool moved = admit_calls(node);
    fetches->turn++;
    if (!node->jobs[GB_JOB_FETCH].running) {
        start_job(node);
    }
    /* Values that no fetch holds stay cached for retries, and for other clients that send the same
     * request. Those arrive soon or never, so the values are dropped after an idle election
     * timeout. */
    bool is_idle = node->now_ms - fetches->used_ms >= (int64_t)node->options.election_ms;
    gb_value_cache_shrink(&fetches->values, is_idle ? 0 : node->options.window_bytes);
    return moved;
}

void gb_fetch_fini(struct gb_node *node)
{
    gb_value_cache_invalidate(&node->fetches.values);
    gb_fetch_end_job(node);
    GB_ASSERT(node->fetches.values.bytes == 0);
}
