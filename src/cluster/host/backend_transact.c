/* Transactions and fences from a loop. A read of one key needs only a fence from the node, and
 * then runs on the loop's own reader; all else runs on the node's thread. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <goblin/scan.h>

#include "cluster/host/run.h"
#include "server/loop/work.h"

/* ---- fences -------------------------------------------------------------------------------- */

static void end_fence(struct gb_local_call *order)
{
    struct gb_fence *fence = order->owner;
    int status = gb_call_status(&order->call);
    gb_run_destroy_order(order);
    fence->done(fence, status);
}

int gb_backend_cluster_fence(struct gb_loop *loop, struct gb_fence *fence)
{
    static const struct gb_kv_request linearizable;
    struct gb_call call = {.next = NULL};
    gb_call_init_fence(&call, &linearizable);
    if (gb_run_passes(gb_run_cluster_of(loop->backend), &call)) {
        return GOBLIN_OK;
    }
    struct gb_local_call *order = gb_run_create_order(loop, end_fence, fence);
    if (order == NULL) {
        return -ENOMEM;
    }
    order->call = call;
    int rc = gb_run_send(order);
    if (rc != GB_PENDING) {
        gb_run_destroy_order(order);
    }
    return rc;
}

/* ---- transactions on the node -------------------------------------------------------------- */

/* A later page of a prefix leaves its watcher to the watch's owner. */
static void drop_new_watcher(struct gb_local_call *order)
{
    const struct gb_transaction *transaction = order->owner;
    if (order->watcher != NULL && transaction->watch->internal == NULL) {
        gb_watch_destroy(order->watcher);
    }
}

static void end_transaction(struct gb_local_call *order)
{
    struct gb_transaction *transaction = order->owner;
    struct gb_call_scratch scratch = {.items = {.data = NULL}};
    struct gb_kv_response answer;
    if (gb_call_decode_answer(&answer, gb_codec_slice(&order->call.response), &scratch) < 0) {
        answer = (struct gb_kv_response){
            .status = order->call.kind == GB_CALL_WRITE ? GB_KV_EUNKNOWN : -ENOMEM};
    }
    if (answer.status != GOBLIN_OK) {
        drop_new_watcher(order);
    } else if (order->watcher != NULL) {
        transaction->watch->internal = order->watcher;
    }
    transaction->done(transaction, &answer);
    gb_call_scratch_free(&scratch);
    gb_run_destroy_order(order);
}

/* ---- ranges -------------------------------------------------------------------------------- */

/* A store's first scan sorts all its keys. That would keep the node from its heartbeats, so a
 * worker makes a scan before each range. */
struct sorting {
    struct gb_job job; /* first */
    struct gb_local_call *order;
    int result;
};

static int skip_key(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    (void)arg;
    (void)key;
    (void)info;
    return 0;
}

static void sort_keys(struct gb_job *job)
{
    struct sorting *sorting = (void *)job;
    sorting->result = goblin_scan(sorting->order->cluster->data, &(struct goblin_range){.limit = 1},
                                  skip_key, NULL);
}

static void send_range(struct gb_job *job)
{
    struct sorting *sorting = (void *)job;
    struct gb_local_call *order = sorting->order;
    int rc = sorting->result < 0 ? GOBLIN_EUNORDERED : gb_run_send(order);
    free(sorting);
    if (rc != GB_PENDING) {
        gb_call_set_status(&order->call, rc);
        end_transaction(order);
    }
}

static int begin_range(struct gb_local_call *order)
{
    struct sorting *sorting = malloc(sizeof(*sorting));
    if (sorting == NULL) {
        return -ENOMEM;
    }
    *sorting = (struct sorting){.job = {.run = sort_keys, .done = send_range}, .order = order};
    gb_work_submit(order->loop->work, order->loop, &sorting->job);
    return GB_PENDING;
}

/* ---- one key on the loop ------------------------------------------------------------------- */

struct get {
    struct gb_post post; /* first */
    struct gb_local_call *order;
    struct goblin_request request;
    struct gb_waiter waiter;
    struct gb_transaction *transaction;
    struct gb_kv_result result;
    struct gb_outbuf bytes; /* metadata, then the value */
    bool started;
    bool submitting;
    unsigned char key[];
};

static void deliver(struct get *get)
{
    const struct gb_view *view = &get->order->cluster->view;
    struct gb_kv_result *result = &get->result;
    struct gb_kv_response answer = {
        .status = result->result < 0 ? result->result : GOBLIN_OK,
        .latest_version = view->version,
        .leader = view->leader,
        .results = result,
        .result_count = result->result >= 0,
    };
    if (result->result == GOBLIN_OK) {
        result->meta.data = get->bytes.data;
        result->value = (struct goblin_slice){get->bytes.data + result->meta.len,
                                              get->bytes.len - result->meta.len};
    } else {
        *result = (struct gb_kv_result){.result = GOBLIN_MISS};
    }
    get->transaction->done(get->transaction, &answer);
    gb_run_destroy_order(get->order);
    gb_codec_free(&get->bytes);
    free(get);
}

static void deliver_posted(struct gb_post *post)
{
    deliver((struct get *)(void *)post);
}

static void finish_later(struct get *get, int result)
{
    get->result.result = result;
    get->post.run = deliver_posted;
    gb_loop_post(get->order->loop, &get->post);
}

/* By a post, it also comes after the events of watches that the read may have seen. */
static void finish(struct get *get, int result)
{
    if (get->submitting || get->order->cluster->watcher_count > 0) {
        finish_later(get, result);
    } else {
        get->result.result = result;
        deliver(get);
    }
}

static int take_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct get *get = arg;
    if (!get->started) {
        uint64_t bytes = chunk->meta.len + (get->request.offset == 0 ? chunk->info->size : 0);
        bool fits = bytes <= GB_KV_BYTES_MAX + GOBLIN_META_MAX;
        if (!fits || !gb_run_take_bytes(get->order->cluster, bytes)) {
            get->result.result = fits ? -EBUSY : GOBLIN_ETOOBIG;
            return GOBLIN_CHUNK_STOP;
        }
        get->order->counted_bytes += bytes;
        get->started = true;
        get->result.info = *chunk->info;
        get->result.meta.len = chunk->meta.len;
        (void)gb_codec_extend(&get->bytes, bytes);
        get->bytes.len = 0;
        gb_codec_put_raw(&get->bytes, chunk->meta);
    }
    gb_codec_put_raw(&get->bytes, (struct goblin_slice){chunk->data, chunk->len});
    return GOBLIN_CHUNK_DONE;
}

static void end_read(void *arg, int result, const struct goblin_info *info)
{
    (void)info;
    struct get *get = arg;
    gb_loop_request_ended(get->order->loop);
    if (get->result.result < 0 || get->bytes.failed) {
        result = get->bytes.failed ? -ENOMEM : get->result.result;
    } else if (result < 0 && result != GOBLIN_ECORRUPT && result != GB_KV_EREAD) {
        result = GB_KV_EUNAVAILABLE; /* the node is stopping, or repairing the value */
    }
    finish(get, result);
}

static void submit(struct gb_waiter *waiter)
{
    struct get *get = (void *)((char *)waiter - offsetof(struct get, waiter));
    struct gb_loop *loop = get->order->loop;
    int rc = gb_backend_read(loop, &get->request);
    if (rc == -EAGAIN) {
        get->waiter.wake = submit;
        gb_loop_wait(&loop->request_line, &get->waiter);
    } else if (rc < 0) {
        finish_later(get, rc);
    }
}

static void after_fence(struct gb_local_call *order)
{
    struct get *get = order->owner;
    get->order = order; /* it may be a stand-in */
    int status = gb_call_status(&order->call);
    if (status == GOBLIN_OK) {
        submit(&get->waiter);
    } else {
        finish(get, status);
    }
}

static int begin_get(struct gb_loop *loop, struct gb_transaction *transaction)
{
    const struct gb_kv_op *op = &transaction->request.ops[0];
    struct get *get = calloc(1, sizeof(*get) + op->key.len);
    struct gb_local_call *order = get != NULL ? gb_run_create_order(loop, after_fence, get) : NULL;
    if (order == NULL) {
        free(get);
        return -ENOMEM;
    }
    memcpy(get->key, op->key.data, op->key.len);
    get->order = order;
    get->transaction = transaction;
    get->request = (struct goblin_request){
        .key = {get->key, op->key.len},
        .offset = (op->options & GB_KV_WANT_VALUE) != 0 ? 0 : UINT64_MAX,
        .flags = (op->options & GB_KV_WANT_META) != 0 ? GOBLIN_GET_META : 0,
        .on_chunk = take_chunk,
        .on_done = end_read,
        .arg = get,
    };
    gb_call_init_fence(&order->call, &transaction->request);
    if (gb_run_passes(order->cluster, &order->call)) {
        get->submitting = true;
        submit(&get->waiter);
        get->submitting = false;
        return GB_PENDING;
    }
    int rc = gb_run_send(order);
    if (rc != GB_PENDING) {
        gb_run_destroy_order(order);
        free(get);
    }
    return rc;
}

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
    struct gb_local_call *order = gb_run_create_order(loop, end_transaction, transaction);
    if (order == NULL) {
        return -ENOMEM;
    }
    rc = gb_call_init(&order->call, request);
    if (rc == 0 && transaction->watch != NULL) {
        struct gb_watch *watch = transaction->watch;
        order->watcher =
            watch->internal != NULL ? watch->internal : gb_watch_create(loop, watch, request);
        rc = order->watcher == NULL ? -ENOMEM : 0;
    }
    if (rc == 0) {
        rc = request->range != NULL ? begin_range(order) : gb_run_send(order);
    }
    if (rc != GB_PENDING) {
        drop_new_watcher(order);
        gb_run_destroy_order(order);
    }
    return rc;
}
