/*
 * Carries local calls from an event loop to the node's thread, and their responses back.
 *
 * Problem: the node responds to each call by the call's deadline, but cannot while its thread is
 * blocked on the disk. The client needs a response then too, and the loop cannot free a call that
 * the node still uses.
 *
 * Method: the loop keeps a slightly later deadline of its own. If the call is still queued when
 * that deadline passes, the loop removes the call from the queue and fails it. If the node holds
 * the call, the loop abandons it: the call's owner gets a substitute call that carries the error,
 * and the node frees the original when it is done.
 *
 * Invariants: a call leaves the queue only under the cluster's lock. A held call becomes either
 * complete or abandoned, by one compare-and-swap, so the owner's `done` runs exactly once.
 */
#include <errno.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/macros.h"
#include "cluster/host/node_host.h"

#define LONG_BYTES       (64u << 10)
#define CALL_SLACK_BYTES 256u /* the unused end of its request, and a short response */
#define GRACE_MS         500  /* for the node's own timeout response, which is more precise */

struct gb_local_call *gb_local_call_create(struct gb_loop *loop,
                                           void (*done)(struct gb_local_call *local_call),
                                           void *owner)
{
    struct gb_local_call *local_call = calloc(1, sizeof(*local_call));
    if (local_call != NULL) {
        local_call->cluster = gb_node_host_cluster_of(loop->backend);
        local_call->loop = loop;
        local_call->done = done;
        local_call->owner = owner;
    }
    return local_call;
}

void gb_local_call_destroy(struct gb_local_call *local_call)
{
    GB_ASSERT(!gb_wheel_is_armed(&local_call->deadline));
    gb_node_host_give_bytes(local_call->loop, local_call->counted_bytes);
    gb_call_fini(&local_call->call);
    free(local_call);
}

/* ---- on the event loop ---------------------------------------------------------------------- */

/* Completes the call with the error `status`, and counts that error for the node's status. */
static void fail_call(struct gb_local_call *local_call, int status)
{
    struct gb_cluster *cluster = local_call->cluster;
    (void)pthread_mutex_lock(&cluster->lock);
    if (status == GB_KV_EUNAVAILABLE) {
        cluster->refusals.unavailable++;
    }
    if (status == GB_KV_EUNKNOWN) {
        cluster->refusals.unknown++;
    }
    (void)pthread_mutex_unlock(&cluster->lock);
    gb_call_set_status(&local_call->call, status);
    local_call->done(local_call);
}

/* Removes the call from the queue. Returns false if the node has already taken it. */
static bool remove_if_queued(struct gb_local_call *local_call)
{
    struct gb_cluster *cluster = local_call->cluster;
    (void)pthread_mutex_lock(&cluster->lock);
    bool queued = local_call->state == GB_LOCAL_CALL_QUEUED;
    if (queued) {
        TAILQ_REMOVE(&cluster->local_calls, local_call, queue);
    }
    (void)pthread_mutex_unlock(&cluster->lock);
    return queued;
}

/* Fails a call whose deadline on the loop has passed. */
static void on_timeout(struct gb_deadline *deadline)
{
    struct gb_local_call *local_call = GB_CONTAINER_OF(deadline, struct gb_local_call, deadline);
    GB_DEV_ASSERT(local_call->state != GB_LOCAL_CALL_ABANDONED);
    if (remove_if_queued(local_call)) {
        fail_call(local_call, GB_KV_EUNAVAILABLE);
        return;
    }
    /* The node has taken the call. Allocate the substitute before abandoning the call; without
     * memory, try again later. */
    struct gb_local_call *substitute =
        gb_local_call_create(local_call->loop, local_call->done, local_call->owner);
    if (substitute == NULL) {
        gb_loop_arm(local_call->loop, deadline, local_call->loop->now_ms + GRACE_MS);
        return;
    }
    substitute->call.kind = substitute->kind = local_call->kind;
    substitute->watcher = local_call->watcher;
    enum gb_local_call_state held = GB_LOCAL_CALL_HELD;
    /* Once the call is abandoned, the node may free it at any time. An abandoned write may still be
     * committed, so its outcome is unknown. */
    if (atomic_compare_exchange_strong(&local_call->state, &held, GB_LOCAL_CALL_ABANDONED)) {
        fail_call(substitute,
                  gb_call_only_reads(substitute->kind) ? GB_KV_EUNAVAILABLE : GB_KV_EUNKNOWN);
    } else {
        gb_local_call_destroy(substitute); /* the node has just completed the call */
    }
}

int gb_local_call_init(struct gb_local_call *local_call, const struct gb_kv_request *request)
{
    struct gb_cluster *cluster = local_call->cluster;
    uint64_t bytes = 0;
    for (size_t i = 0; i < request->op_count; i++) {
        bytes += request->ops[i].value.len;
    }
    local_call->is_charged = request->is_charged;
    if (request->is_charged || bytes < LONG_BYTES ||
        cluster->call_bytes + bytes <= gb_node_host_call_limit(cluster, bytes)) {
        if (request->part != NULL) {
            return gb_call_init_part(&local_call->call, request->part, request);
        }
        return gb_call_init(&local_call->call, request);
    }
    (void)pthread_mutex_lock(&cluster->lock);
    cluster->refusals.overload++;
    (void)pthread_mutex_unlock(&cluster->lock);
    return -EBUSY;
}

int gb_local_call_send(struct gb_local_call *local_call)
{
    GB_DEV_ASSERT(!gb_wheel_is_armed(&local_call->deadline));
    struct gb_cluster *cluster = local_call->cluster;
    int64_t due_ms = local_call->loop->now_ms + local_call->call.timeout_ms + GRACE_MS;
    uint64_t bytes = sizeof(*local_call) + CALL_SLACK_BYTES;
    if (local_call->is_charged) {
        gb_margin_notice(&cluster->margin, local_call->call.request.len);
    } else {
        bytes += local_call->call.request.len;
    }
    bool reserved = gb_node_host_reserve_bytes(cluster, bytes);
    local_call->counted_bytes += reserved ? bytes : 0;
    local_call->kind = local_call->call.kind;
    (void)pthread_mutex_lock(&cluster->lock);
    int rc = reserved ? GB_PENDING : -EBUSY;
    if (cluster->closed) {
        rc = GB_KV_EUNAVAILABLE;
    }
    /* If the queue is not empty, the sender of an earlier call wakes the node. */
    bool wakes = rc == GB_PENDING && TAILQ_EMPTY(&cluster->local_calls);
    if (rc == GB_PENDING) {
        atomic_store_explicit(&local_call->state, GB_LOCAL_CALL_QUEUED, memory_order_relaxed);
        TAILQ_INSERT_TAIL(&cluster->local_calls, local_call, queue);
    }
    if (!reserved) {
        cluster->refusals.overload++;
    }
    (void)pthread_mutex_unlock(&cluster->lock);
    if (wakes) {
        gb_node_host_wake(cluster);
    }
    if (rc == GB_PENDING) {
        local_call->deadline.fire = on_timeout;
        gb_loop_arm(local_call->loop, &local_call->deadline, due_ms);
    }
    return rc;
}

/* Passes the node's response to the call's owner. A read that succeeded is failed if the node is
 * stalled by now, because a stalled node serves no reads. */
static void on_response_posted(struct gb_post *post)
{
    struct gb_local_call *local_call = GB_CONTAINER_OF(post, struct gb_local_call, post);
    GB_DEV_ASSERT(local_call->state == GB_LOCAL_CALL_COMPLETE);
    gb_wheel_drop(&local_call->loop->wheel, &local_call->deadline);
    if (gb_call_only_reads(local_call->kind) && gb_stall_is_active(&local_call->cluster->stall) &&
        gb_call_status(&local_call->call) == GOBLIN_OK) {
        fail_call(local_call, GB_KV_EUNAVAILABLE);
    } else {
        local_call->done(local_call);
    }
}

/* ---- on the node's thread ------------------------------------------------------------------- */

struct gb_call *gb_local_call_take_all(struct gb_cluster *cluster, bool last)
{
    struct gb_call *first = NULL;
    struct gb_call **end = &first;
    (void)pthread_mutex_lock(&cluster->lock);
    GB_DEV_ASSERT(!cluster->closed);
    for (struct gb_local_call *local_call = TAILQ_FIRST(&cluster->local_calls); local_call != NULL;
         local_call = TAILQ_NEXT(local_call, queue)) {
        GB_DEV_ASSERT(local_call->state == GB_LOCAL_CALL_QUEUED);
        atomic_store_explicit(&local_call->state, GB_LOCAL_CALL_HELD, memory_order_relaxed);
        *end = &local_call->call;
        end = &local_call->call.next;
    }
    *end = NULL;
    TAILQ_INIT(&cluster->local_calls);
    cluster->closed = last;
    (void)pthread_mutex_unlock(&cluster->lock);
    return first;
}

void gb_local_call_complete(void *arg, struct gb_call *call)
{
    struct gb_cluster *cluster = arg;
    struct gb_local_call *local_call = (void *)call;
    enum gb_local_call_state state = GB_LOCAL_CALL_HELD;
    if (!atomic_compare_exchange_strong(&local_call->state, &state, GB_LOCAL_CALL_COMPLETE)) {
        GB_ASSERT(state == GB_LOCAL_CALL_ABANDONED);
        gb_local_call_destroy(local_call);
        return;
    }
    local_call->counted_bytes += call->response.len;
    cluster->call_bytes += call->response.len;
    gb_margin_notice(&cluster->margin, call->response.len);
    local_call->post.run = on_response_posted;
    if (local_call->watcher == NULL || gb_call_status(call) != GOBLIN_OK) {
        gb_loop_post(local_call->loop, &local_call->post);
        return;
    }
    /* The stall monitor ends watches under this lock. Holding the lock keeps the monitor from
     * posting the end of this watch before the response that starts it. */
    (void)pthread_mutex_lock(&cluster->stall.lock);
    gb_watch_start(local_call->watcher, call);
    gb_loop_post(local_call->loop, &local_call->post);
    (void)pthread_mutex_unlock(&cluster->stall.lock);
}
