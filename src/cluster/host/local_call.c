/*
 * Orders: calls on their way from a loop to the node's thread and back.
 *
 * The node answers each call by its deadline, unless its thread is blocked. So the loop keeps a
 * deadline too. When that passes, an order that is still queued is taken back. One that the node
 * holds is abandoned: its owner gets a stand-in with the error, and the node frees the original.
 */
#include <errno.h>
#include <stdlib.h>

#include "base/assert.h"
#include "cluster/host/run.h"

#define GRACE_MS 500 /* for the node's own answer, which is more exact */

struct gb_local_call *gb_run_create_order(struct gb_loop *loop,
                                          void (*done)(struct gb_local_call *order), void *owner)
{
    struct gb_local_call *order = calloc(1, sizeof(*order));
    if (order != NULL) {
        order->cluster = gb_run_cluster_of(loop->backend);
        order->loop = loop;
        order->done = done;
        order->owner = owner;
    }
    return order;
}

void gb_run_destroy_order(struct gb_local_call *order)
{
    GB_ASSERT(!gb_wheel_is_armed(&order->deadline));
    order->cluster->call_bytes -= order->counted_bytes;
    gb_call_fini(&order->call);
    free(order);
}

/* ---- the loop's side ----------------------------------------------------------------------- */

static void refuse(struct gb_local_call *order, int status)
{
    struct gb_cluster *cluster = order->cluster;
    (void)pthread_mutex_lock(&cluster->lock);
    cluster->refusals.unavailable += status == GB_KV_EUNAVAILABLE;
    cluster->refusals.unknown += status == GB_KV_EUNKNOWN;
    (void)pthread_mutex_unlock(&cluster->lock);
    gb_call_set_status(&order->call, status);
    order->done(order);
}

static bool take_back(struct gb_local_call *order)
{
    struct gb_cluster *cluster = order->cluster;
    (void)pthread_mutex_lock(&cluster->lock);
    bool queued = order->state == GB_LOCAL_CALL_QUEUED;
    if (queued) {
        TAILQ_REMOVE(&cluster->orders, order, queue);
    }
    (void)pthread_mutex_unlock(&cluster->lock);
    return queued;
}

static void lapse(struct gb_deadline *deadline)
{
    struct gb_local_call *order =
        (void *)((char *)deadline - offsetof(struct gb_local_call, deadline));
    if (take_back(order)) {
        refuse(order, GB_KV_EUNAVAILABLE);
        return;
    }
    struct gb_local_call *stand_in = gb_run_create_order(order->loop, order->done, order->owner);
    if (stand_in == NULL) {
        gb_loop_arm(order->loop, deadline, order->loop->now_ms + GRACE_MS);
        return;
    }
    stand_in->call.kind = stand_in->kind = order->kind;
    stand_in->watcher = order->watcher;
    enum gb_local_call_state held = GB_LOCAL_CALL_HELD;
    if (atomic_compare_exchange_strong(&order->state, &held, GB_LOCAL_CALL_ABANDONED)) {
        refuse(stand_in, gb_call_only_reads(stand_in->kind) ? GB_KV_EUNAVAILABLE : GB_KV_EUNKNOWN);
    } else {
        gb_run_destroy_order(stand_in); /* the answer is on its way */
    }
}

int gb_run_send(struct gb_local_call *order)
{
    struct gb_cluster *cluster = order->cluster;
    int64_t due_ms = order->loop->now_ms + order->call.timeout_ms + GRACE_MS;
    uint64_t bytes = sizeof(*order) + order->call.request.capacity;
    bool taken = gb_run_take_bytes(cluster, bytes);
    order->counted_bytes += taken ? bytes : 0;
    order->kind = order->call.kind;
    (void)pthread_mutex_lock(&cluster->lock);
    int rc = cluster->closed ? GB_KV_EUNAVAILABLE : taken ? GB_PENDING : -EBUSY;
    bool wakes = rc == GB_PENDING && TAILQ_EMPTY(&cluster->orders);
    if (rc == GB_PENDING) {
        atomic_store_explicit(&order->state, GB_LOCAL_CALL_QUEUED, memory_order_relaxed);
        TAILQ_INSERT_TAIL(&cluster->orders, order, queue);
    }
    cluster->refusals.overload += !taken;
    (void)pthread_mutex_unlock(&cluster->lock);
    if (wakes) {
        gb_run_wake(cluster);
    }
    if (rc == GB_PENDING) {
        order->deadline.fire = lapse;
        gb_loop_arm(order->loop, &order->deadline, due_ms);
    }
    return rc;
}

static void come_back(struct gb_post *post)
{
    struct gb_local_call *order = (void *)((char *)post - offsetof(struct gb_local_call, post));
    gb_wheel_drop(&order->loop->wheel, &order->deadline);
    if (gb_call_only_reads(order->kind) && gb_stall_is_on(&order->cluster->stall) &&
        gb_call_status(&order->call) == GOBLIN_OK) {
        refuse(order, GB_KV_EUNAVAILABLE);
    } else {
        order->done(order);
    }
}

/* ---- the node's side ----------------------------------------------------------------------- */

struct gb_call *gb_local_call_take_all(struct gb_cluster *cluster, bool last)
{
    struct gb_call *first = NULL;
    struct gb_call **end = &first;
    (void)pthread_mutex_lock(&cluster->lock);
    for (struct gb_local_call *order = TAILQ_FIRST(&cluster->orders); order != NULL;
         order = TAILQ_NEXT(order, queue)) {
        atomic_store_explicit(&order->state, GB_LOCAL_CALL_HELD, memory_order_relaxed);
        *end = &order->call;
        end = &order->call.next;
    }
    *end = NULL;
    TAILQ_INIT(&cluster->orders);
    cluster->closed = last;
    (void)pthread_mutex_unlock(&cluster->lock);
    return first;
}

void gb_local_call_complete(void *arg, struct gb_call *call)
{
    struct gb_cluster *cluster = arg;
    struct gb_local_call *order = (void *)call;
    enum gb_local_call_state state = GB_LOCAL_CALL_HELD;
    if (!atomic_compare_exchange_strong(&order->state, &state, GB_LOCAL_CALL_COMPLETE)) {
        GB_ASSERT(state == GB_LOCAL_CALL_ABANDONED);
        gb_run_destroy_order(order);
        return;
    }
    order->counted_bytes += call->response.len;
    cluster->call_bytes += call->response.len;
    order->post.run = come_back;
    if (order->watcher == NULL || gb_call_status(call) != GOBLIN_OK) {
        gb_loop_post(order->loop, &order->post);
        return;
    }
    /* The monitor must not post the watch's end ahead of its answer. */
    (void)pthread_mutex_lock(&cluster->stall.lock);
    gb_watch_start(order->watcher, call);
    gb_loop_post(order->loop, &order->post);
    (void)pthread_mutex_unlock(&cluster->stall.lock);
}
