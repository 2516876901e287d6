/*
 * The table of backend operations that a node gives to the server. This file implements key lookups
 * in the local store, administration, status and shutdown; the other operations are in backend_*.c.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "cluster/host/node_host.h"

#define HANDOVER_STEP_NS 5000000

/* ---- reads --------------------------------------------------------------------------------- */

/* Returns whether clients may see the object: it is neither internal nor expired at cluster time
 * `time_ms`. */
static bool is_visible(struct goblin_slice key, const struct goblin_info *info, int64_t time_ms)
{
    return !gb_kv_is_internal(key) && !gb_effect_is_expired(info, time_ms);
}

/* Like is_visible at the current cluster time. Also converts the expiry in `info` to this node's
 * wall clock. */
static bool check_visible(struct gb_backend *backend, struct goblin_slice key,
                          struct goblin_info *info)
{
    const struct gb_view *view = &gb_node_host_cluster_of(backend)->view;
    bool is_shown = is_visible(key, info, view->time_ms);
    gb_effect_shift_expiry(info, view->clock_offset_ms);
    return is_shown;
}

/* Like goblin_stat, but reports invisible objects as misses. Returns GB_KV_EUNAVAILABLE unless the
 * node was ready during the whole lookup. */
static int stat_key(struct gb_backend *backend, struct gb_loop *loop, struct goblin_slice key,
                    struct goblin_info *info)
{
    const struct gb_view *view = &gb_node_host_cluster_of(backend)->view;
    const struct gb_view_mark mark = gb_view_mark(view);
    int rc = goblin_stat(loop->store, key, info);
    if (!gb_view_mark_is_valid(view, mark)) {
        return GB_KV_EUNAVAILABLE;
    }
    if (rc != GOBLIN_OK || !is_visible(key, info, mark.time_ms)) {
        return rc == GOBLIN_OK ? GOBLIN_MISS : rc;
    }
    gb_effect_shift_expiry(info, view->clock_offset_ms);
    return rc;
}

/* ---- administration ------------------------------------------------------------------------ */

/* Gives the caller the buffer that contains `page`, which may have megabytes. */
static void take_page(struct gb_admin *admin, struct gb_outbuf *response, struct goblin_slice page)
{
    if (page.len > 0) {
        admin->page = memmove(response->data, page.data, page.len);
        admin->page_len = page.len;
        *response = (struct gb_outbuf){.data = NULL};
    }
}

/* Decodes the response to an administrative request and passes it to the caller. The value of the
 * first result is a page of a backup on success, and the error message otherwise. */
static void on_admin_done(struct gb_local_call *local_call)
{
    struct gb_admin *admin = local_call->owner;
    struct gb_call_scratch scratch = {.items = {.data = NULL}};
    struct gb_kv_response response;
    char why[256];
    int rc =
        gb_call_decode_response(&response, gb_codec_slice(&local_call->call.response), &scratch);
    rc = rc < 0 ? GB_KV_EUNKNOWN : response.status;
    (void)snprintf(why, sizeof(why), "%s", gb_backend_strerror(rc));
    if (rc == response.status && response.result_count > 0) {
        const struct goblin_slice text = response.results[0].value;
        if (rc == GOBLIN_OK) {
            take_page(admin, &local_call->call.response, text);
        } else {
            (void)snprintf(why, sizeof(why), "%.*s", (int)text.len, (const char *)text.data);
        }
    }
    admin->done(admin, rc, why);
    gb_call_scratch_free(&scratch);
    gb_local_call_destroy(local_call);
}

static int begin_admin(struct gb_loop *loop, struct gb_admin *admin)
{
    struct gb_local_call *local_call = gb_local_call_create(loop, on_admin_done, admin);
    if (local_call == NULL) {
        return -ENOMEM;
    }
    int rc = gb_call_init_admin(&local_call->call, &admin->request);
    if (rc >= 0) {
        rc = gb_local_call_send(local_call);
    }
    if (rc != GB_PENDING) {
        gb_local_call_destroy(local_call);
    }
    return rc;
}

static void unwatch(struct gb_loop *loop, struct gb_watch *watch)
{
    (void)loop;
    gb_watch_destroy(watch->internal);
}

static bool has_space(struct gb_backend *backend, uint64_t bytes)
{
    const struct gb_cluster *cluster = gb_node_host_cluster_of(backend);
    return cluster->call_bytes + bytes <= gb_node_host_call_limit(cluster, bytes);
}

/* Clients that do not read can hold what long calls may, and so leave the margin of the others. */
static bool lend(struct gb_backend *backend, uint64_t bytes)
{
    struct gb_cluster *cluster = gb_node_host_cluster_of(backend);
    uint64_t lent_bytes = atomic_fetch_add(&cluster->lent_call_bytes, bytes) + bytes;
    if (lent_bytes > gb_node_host_call_limit(cluster, GB_KV_BYTES_MAX)) {
        cluster->lent_call_bytes -= bytes;
        return false;
    }
    cluster->call_bytes += bytes;
    return true;
}

static void take_back(struct gb_backend *backend, uint64_t bytes)
{
    struct gb_cluster *cluster = gb_node_host_cluster_of(backend);
    cluster->lent_call_bytes -= bytes;
    cluster->call_bytes -= bytes;
}

static uint64_t route_version(struct gb_backend *backend)
{
    return gb_node_host_cluster_of(backend)->view.route_version;
}

static void read_status(struct gb_backend *backend, struct gb_kv_status *status)
{
    gb_node_host_status(gb_node_host_cluster_of(backend), status);
}

static struct gb_replica read_replica(struct gb_backend *backend)
{
    struct gb_cluster *cluster = gb_node_host_cluster_of(backend);
    const struct gb_view *view = &cluster->view;
    const bool is_stalled = gb_stall_is_active(&cluster->stall);
    const uint64_t epoch = view->epoch;
    const uint64_t applying = view->applying;
    const int64_t steady_ms = gb_node_host_now_ms();
    const int64_t offset_ms = view->clock_offset_ms;
    return (struct gb_replica){
        .epoch = epoch % 2 == 1 && !is_stalled ? epoch : 0,
        .index = applying,
        .now_ms = steady_ms + view->clock_ahead_ms + offset_ms,
        .steady_ms = steady_ms,
        .offset_ms = offset_ms,
        .leads = view->leads && !is_stalled,
        .is_applying = view->applied < applying,
    };
}

static struct gb_quota_use read_quota_left(struct gb_backend *backend)
{
    const struct gb_view *view = &gb_node_host_cluster_of(backend)->view;
    return (struct gb_quota_use){view->quota.keys_left, view->quota.key_bytes_left,
                                 view->quota.bytes_left};
}

static void count_refusal(struct gb_backend *backend)
{
    struct gb_view *view = &gb_node_host_cluster_of(backend)->view;
    view->quota.refusals++;
    view->quota.refused_ms = gb_node_host_now_ms();
}

static void hold_writes(struct gb_backend *backend, const struct gb_key_filter *keys)
{
    struct gb_cluster *cluster = gb_node_host_cluster_of(backend);
    for (unsigned i = 0; i < GB_KEY_FILTER_WORDS; i++) {
        cluster->view.held_keys[i] = keys->words[i];
    }
    gb_node_host_wake(cluster);
}

static void hold_time(struct gb_backend *backend, int64_t steady_ms)
{
    gb_node_host_cluster_of(backend)->view.held_time_ms = steady_ms;
}

static void pause_log(struct gb_backend *backend)
{
    gb_node_host_cluster_of(backend)->view.pauses++;
}

static void resume_log(struct gb_backend *backend)
{
    gb_node_host_cluster_of(backend)->view.pauses--;
    gb_node_host_wake(gb_node_host_cluster_of(backend));
}

static void announce(struct gb_backend *backend, const char *redis)
{
    struct gb_cluster *cluster = gb_node_host_cluster_of(backend);
    (void)pthread_mutex_lock(&cluster->lock);
    (void)snprintf(cluster->redis_address, sizeof(cluster->redis_address), "%s", redis);
    (void)pthread_mutex_unlock(&cluster->lock);
    gb_node_host_wake(cluster);
}

static void count_streams(struct gb_backend *backend, unsigned *active, unsigned *waiting)
{
    *active = gb_node_host_cluster_of(backend)->streams;
    *waiting = 0;
}

/* ---- reload and shutdown -------------------------------------------------------------------- */

static void reload(struct gb_backend *backend)
{
    gb_node_host_cluster_of(backend)->reload = true;
}

/* Requests that the node's thread hand leadership over to another node. */
static void drain(struct gb_backend *backend)
{
    gb_node_host_cluster_of(backend)->retire = true;
    gb_node_host_wake(gb_node_host_cluster_of(backend));
}

/* Returns whether another voter is ready, and so could take over as leader. */
static bool has_successor(const struct gb_kv_status *status)
{
    for (unsigned i = 0; i < status->members.count; i++) {
        const struct gb_kv_member *member = &status->members.list[i];
        if (member->voter && member->id != status->id && status->member_ready[i]) {
            return true;
        }
    }
    return false;
}

/* Stops the node. After `drain`, a leader first keeps running until it has stepped down, so that
 * its successor gets its vote. It waits for at most two election timeouts. */
static void stop(struct gb_backend *backend)
{
    struct gb_cluster *cluster = gb_node_host_cluster_of(backend);
    struct gb_kv_status status;
    int64_t until_ms = gb_node_host_now_ms() + 2 * (int64_t)cluster->options.election_ms;
    gb_node_host_status(cluster, &status);
    while (cluster->retire && status.role == GB_KV_LEADER && has_successor(&status) &&
           gb_node_host_now_ms() < until_ms) {
        (void)nanosleep(&(struct timespec){.tv_nsec = HANDOVER_STEP_NS}, NULL);
        gb_node_host_status(cluster, &status);
    }
    gb_node_host_stop(cluster);
}

static void destroy(struct gb_backend *backend)
{
    gb_node_host_stop(gb_node_host_cluster_of(backend));
    gb_spool_close(&backend->spool);
}

static const struct gb_batch_ops batch_ops = {
    .describe_change = gb_backend_op_of,
    .describe_edit = gb_backend_describe_edit,
    .finish_change = gb_backend_finish_change,
    .finish_edit = gb_backend_finish_edit,
};

static const struct gb_replicated_ops replicated_ops = {
    .batch = &batch_ops,
    .transact = gb_backend_transact,
    .hold_event = gb_watch_hold_event,
    .release_event = gb_watch_release_event,
    .has_space = has_space,
    .lend = lend,
    .take_back = take_back,
    .unwatch = unwatch,
    .fence = gb_backend_cluster_fence,
    .admin = begin_admin,
    .visible = check_visible,
    .route_version = route_version,
    .status = read_status,
    .replica = read_replica,
    .quota_left = read_quota_left,
    .hold_writes = hold_writes,
    .hold_time = hold_time,
    .pause_log = pause_log,
    .resume_log = resume_log,
    .count_refusal = count_refusal,
    .announce = announce,
    .drain = drain,
    .stop = stop,
    .reload = reload,
};

const struct gb_backend_ops gb_backend_cluster_ops = {
    .change = gb_backend_cluster_change,
    .edit = gb_backend_cluster_edit,
    .stream_begin = gb_backend_spool_begin,
    .stream_write = gb_backend_spool_write,
    .stream_commit = gb_backend_spool_commit,
    .stream_abort = gb_backend_spool_abort,
    .read = gb_backend_cluster_read,
    .read_pinned = gb_backend_cluster_read_pinned,
    .stat = stat_key,
    .count_streams = count_streams,
    .destroy = destroy,
    .replicated = &replicated_ops,
};
