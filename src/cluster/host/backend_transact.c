/*
 * Starts transactions and fences on an event loop, and delivers their responses.
 *
 * A fence completes when the local data store has every write that was acknowledged before the
 * fence began. A read of one key needs only a fence from the node, and then runs on the loop's own
 * reader. Every other transaction is sent to the node's thread as a local call.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "cluster/host/node_host.h"

#define WAIT_MS 8000 /* of a get whose value exceeds the free call budget */

/* ---- fences -------------------------------------------------------------------------------- */

static void on_fence_done(struct gb_local_call *local_call)
{
    struct gb_fence *fence = local_call->owner;
    int status = gb_call_status(&local_call->call);
    gb_local_call_destroy(local_call);
    fence->done(fence, status);
}

int gb_backend_cluster_fence(struct gb_loop *loop, struct gb_fence *fence)
{
    const struct gb_kv_request linearizable = {.ends_with_term = fence->ends_with_term};
    struct gb_call call = {.next = NULL};
    gb_call_init_fence(&call, &linearizable);
    if (gb_node_host_fence_is_satisfied(gb_node_host_cluster_of(loop->backend), &call)) {
        return GOBLIN_OK;
    }
    struct gb_local_call *local_call = gb_local_call_create(loop, on_fence_done, fence);
    if (local_call == NULL) {
        return -ENOMEM;
    }
    local_call->call = call;
    int rc = gb_local_call_send(local_call);
    if (rc != GB_PENDING) {
        gb_local_call_destroy(local_call);
    }
    return rc;
}

/* ---- transactions on the node's thread ------------------------------------------------------ */

/* Destroys the watcher of a failed transaction if that transaction created it. When a later page of
 * a prefix watch fails, the watcher is already active, and the watch's owner destroys it. */
static void drop_new_watcher(struct gb_local_call *local_call)
{
    const struct gb_transaction *transaction = local_call->owner;
    if (local_call->watcher != NULL && transaction->watch->internal == NULL) {
        gb_watch_destroy(local_call->watcher);
    }
}

/* Decodes the response, activates the watch on success, and calls the transaction's `done`. If the
 * response cannot be decoded, a write's outcome is unknown. */
static void on_transaction_done(struct gb_local_call *local_call)
{
    struct gb_transaction *transaction = local_call->owner;
    struct gb_call_scratch scratch = {.items = {.data = NULL}};
    struct gb_kv_response response;
    if (gb_call_decode_response(&response, gb_codec_slice(&local_call->call.response), &scratch) <
        0) {
        response = (struct gb_kv_response){
            .status = local_call->call.kind == GB_CALL_WRITE ? GB_KV_EUNKNOWN : -ENOMEM};
    }
    if (response.status != GOBLIN_OK) {
        drop_new_watcher(local_call);
    } else if (local_call->watcher != NULL) {
        transaction->watch->internal = local_call->watcher;
    }
    transaction->done(transaction, &response);
    gb_call_scratch_free(&scratch);
    gb_local_call_destroy(local_call);
}

/* ---- reading one key on the loop ------------------------------------------------------------ */

/* A read of one key: first a fence, then a read of the local store. */
struct get {
    struct gb_post post; /* must be first */
    struct gb_local_call *local_call;
    struct goblin_request request;
    /* Queues the read while the loop's reader has no free request. */
    struct gb_waiter waiter;
    struct {
        struct gb_retry retry;
        struct gb_turn turn;
        int64_t until_ms; /* 0: it has not waited */
        uint64_t needed_bytes;
        uint64_t reserved_bytes; /* at the end of the wait; the local call counts them */
    } wait;
    struct gb_transaction *transaction;
    struct gb_kv_result result;
    struct gb_outbuf bytes; /* the metadata, followed by the value */
    /* The first chunk has arrived. */
    bool started;
    /* begin_get is still running, so the transaction's `done` must not be called yet. */
    bool submitting;
    unsigned char key[];
};

/* Builds the response, passes it to the transaction's `done`, and frees `get`. */
static void deliver_response(struct get *get)
{
    GB_DEV_ASSERT(!get->submitting);
    const struct gb_view *view = &get->local_call->cluster->view;
    struct gb_kv_result *result = &get->result;
    struct gb_kv_response response = {
        .status = result->result < 0 ? result->result : GOBLIN_OK,
        .latest_version = view->version,
        .leader = view->leader,
        .results = result,
        .result_count = result->result >= 0,
    };
    if (result->result == GOBLIN_OK) {
        GB_DEV_ASSERT(result->meta.len <= get->bytes.len);
        result->meta.data = get->bytes.data;
        result->value = (struct goblin_slice){get->bytes.data + result->meta.len,
                                              get->bytes.len - result->meta.len};
    } else {
        *result = (struct gb_kv_result){.result = GOBLIN_MISS};
    }
    get->transaction->done(get->transaction, &response);
    gb_local_call_destroy(get->local_call);
    gb_codec_free(&get->bytes);
    free(get);
}

static void deliver_posted(struct gb_post *post)
{
    deliver_response((struct get *)(void *)post);
}

static void finish_get_later(struct get *get, int result)
{
    get->result.result = result;
    get->post.run = deliver_posted;
    gb_loop_post(get->local_call->loop, &get->post);
}

/* Delivers the result, at once if possible. If the node has watchers, the result goes through a
 * post, so that it arrives after the watch events for the changes that the read may have seen. */
static void finish_get(struct get *get, int result)
{
    if (get->submitting || get->local_call->cluster->watcher_count > 0) {
        finish_get_later(get, result);
    } else {
        get->result.result = result;
        deliver_response(get);
    }
}

/* Appends a chunk to the response. At the first chunk, reserves memory for the whole response, and
 * stops the read if the value is too large or the call budget is used up. */
static int on_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct get *get = arg;
    if (!get->started) {
        uint64_t bytes = chunk->meta.len + (get->request.offset == 0 ? chunk->info->size : 0);
        bool fits = bytes <= GB_KV_BYTES_MAX + GOBLIN_META_MAX;
        uint64_t more = bytes - gb_min(bytes, get->wait.reserved_bytes);
        if (!fits || (more > 0 && !gb_node_host_reserve_bytes(get->local_call->cluster, more))) {
            get->wait.needed_bytes = bytes;
            get->result.result = fits ? -EBUSY : GOBLIN_ETOOBIG;
            return GOBLIN_CHUNK_STOP;
        }
        get->local_call->counted_bytes += more;
        get->started = true;
        get->result.info = *chunk->info;
        get->result.meta.len = chunk->meta.len;
        /* Allocate the whole buffer once. */
        (void)gb_codec_extend(&get->bytes, bytes);
        get->bytes.len = 0;
        gb_codec_put_raw(&get->bytes, chunk->meta);
    }
    if (!chunk->resident) {
        get->result.from_disk = true;
    }
    gb_codec_put_raw(&get->bytes, (struct goblin_slice){chunk->data, chunk->len});
    return GOBLIN_CHUNK_DONE;
}

static void submit_read(struct gb_waiter *waiter);

static void on_retry(struct gb_retry *retry)
{
    struct get *get = GB_CONTAINER_OF(retry, struct get, wait.retry);
    struct gb_loop *loop = get->local_call->loop;
    const uint64_t bytes = get->wait.needed_bytes;
    const bool gives_up = loop->now_ms >= get->wait.until_ms || loop->draining;
    if (!gives_up && !(gb_turn_try(loop, &get->wait.turn, bytes) &&
                       gb_node_host_reserve_bytes(get->local_call->cluster, bytes))) {
        return;
    }
    gb_retry_leave(loop, retry);
    gb_turn_end(loop, &get->wait.turn);
    gb_loop_release(loop);
    if (gives_up) {
        finish_get(get, -EBUSY);
        return;
    }
    get->wait.reserved_bytes = bytes;
    get->local_call->counted_bytes += bytes;
    get->result.result = GOBLIN_OK;
    submit_read(&get->waiter);
}

/* A get whose value has grown since its last wait returns that reservation first. */
static void wait_for_budget(struct get *get)
{
    struct gb_loop *loop = get->local_call->loop;
    gb_node_host_give_bytes(loop, get->wait.reserved_bytes);
    get->local_call->counted_bytes -= get->wait.reserved_bytes;
    get->wait.reserved_bytes = 0;
    if (get->wait.until_ms == 0) {
        get->wait.until_ms = loop->now_ms + WAIT_MS;
    }
    gb_loop_hold(loop);
    gb_retry_join(loop, &get->wait.retry, on_retry);
}

static void on_read_done(void *arg, int result, const struct goblin_info *info)
{
    (void)info;
    struct get *get = arg;
    struct gb_loop *loop = get->local_call->loop;
    gb_loop_request_ended(loop);
    if (get->result.result == -EBUSY && !loop->draining) {
        wait_for_budget(get);
        return;
    }
    if (get->result.result < 0 || get->bytes.failed) {
        result = get->bytes.failed ? -ENOMEM : get->result.result;
    } else if (result < 0 && result != GOBLIN_ECORRUPT && result != GB_KV_EREAD) {
        result = GB_KV_EUNAVAILABLE; /* the node is stopping, or repairing the value */
    }
    finish_get(get, result);
}

/* Submits the read, or waits until the loop's reader has a free request. */
static void submit_read(struct gb_waiter *waiter)
{
    struct get *get = GB_CONTAINER_OF(waiter, struct get, waiter);
    struct gb_loop *loop = get->local_call->loop;
    int rc = gb_backend_read(loop, &get->request);
    if (rc == -EAGAIN) {
        get->waiter.wake = submit_read;
        gb_loop_wait(&loop->reader_queue, &get->waiter);
    } else if (rc < 0) {
        finish_get_later(get, rc);
    }
}

static void on_get_fence_done(struct gb_local_call *local_call)
{
    struct get *get = local_call->owner;
    get->local_call = local_call; /* after a timeout, this is a substitute for the original call */
    int status = gb_call_status(&local_call->call);
    if (status == GOBLIN_OK) {
        submit_read(&get->waiter);
    } else {
        finish_get(get, status);
    }
}

/* Starts a read of one key. Returns GB_PENDING or an error. */
static int begin_get(struct gb_loop *loop, struct gb_transaction *transaction)
{
    const struct gb_kv_op *op = &transaction->request.ops[0];
    struct get *get = calloc(1, sizeof(*get) + op->key.len);
    struct gb_local_call *local_call =
        get != NULL ? gb_local_call_create(loop, on_get_fence_done, get) : NULL;
    if (local_call == NULL) {
        free(get);
        return -ENOMEM;
    }
    memcpy(get->key, op->key.data, op->key.len);
    get->local_call = local_call;
    get->transaction = transaction;
    /* If the value is not wanted, read from beyond its end, which yields only the object's
     * attributes and metadata. */
    get->request = (struct goblin_request){
        .key = {get->key, op->key.len},
        .offset = (op->options & GB_KV_WANT_VALUE) != 0 ? 0 : UINT64_MAX,
        .flags = (op->options & GB_KV_WANT_META) != 0 ? GOBLIN_GET_META : 0,
        .on_chunk = on_chunk,
        .on_done = on_read_done,
        .arg = get,
    };
    gb_call_init_fence(&local_call->call, &transaction->request);
    if (gb_node_host_fence_is_satisfied(local_call->cluster, &local_call->call)) {
        get->submitting = true;
        submit_read(&get->waiter);
        get->submitting = false;
        return GB_PENDING;
    }
    int rc = gb_local_call_send(local_call);
    if (rc != GB_PENDING) {
        gb_local_call_destroy(local_call);
        free(get);
    }
    return rc;
}

/* Returns whether the transaction is one unconditional get without a watch. */
static bool is_single_get(const struct gb_transaction *transaction)
{
    const struct gb_kv_request *request = &transaction->request;
    return transaction->watch == NULL && request->condition_count == 0 && request->op_count == 1 &&
           request->ops[0].kind == GB_KV_GET && request->ops[0].condition == GOBLIN_ALWAYS;
}

int gb_backend_transact(struct gb_loop *loop, struct gb_transaction *transaction)
{
    const struct gb_kv_request *request = &transaction->request;
    int rc = gb_kv_check(request);
    if (rc < 0 || (transaction->watch != NULL && !gb_kv_is_read_only(request))) {
        return rc < 0 ? rc : -EINVAL;
    }
    if (is_single_get(transaction)) {
        return begin_get(loop, transaction);
    }
    struct gb_local_call *local_call = gb_local_call_create(loop, on_transaction_done, transaction);
    if (local_call == NULL) {
        return -ENOMEM;
    }
    rc = gb_local_call_init(local_call, request);
    /* The first page of a watch creates its watcher, and later pages reuse that watcher. */
    if (rc == 0 && transaction->watch != NULL) {
        struct gb_watch *watch = transaction->watch;
        if (watch->internal != NULL) {
            local_call->watcher = watch->internal;
        } else {
            local_call->watcher = gb_watch_create(loop, watch, request);
        }
        rc = local_call->watcher == NULL ? -ENOMEM : 0;
    }
    if (rc == 0) {
        rc = gb_local_call_send(local_call);
    }
    if (rc != GB_PENDING) {
        drop_new_watcher(local_call);
        gb_local_call_destroy(local_call);
    }
    return rc;
}
