/*
 * The entry points of backend.h, which dispatch through the backend's method table, and the error
 * texts of both backends. This file also has the local backend's constructor, changes and reads.
 *
 * A local change is first tried on the event loop with `nowait`. If it would block, a worker thread
 * carries it out, and `done` is called back on the loop.
 */
#include "server/backend/backend.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/clear_note.h"
#include "base/macros.h"
#include "base/parts.h"
#include "server/backend/backend_local.h"
#include "server/backend/replicated.h"
#include "server/loop/log.h"
#include "server/util/metrics.h"

/* ---- changes ------------------------------------------------------------------------------- */

static int touch_object(struct goblin *store, struct gb_change *change)
{
    const struct goblin_amendment amendment = {
        .what = GOBLIN_AMEND_EXPIRES | GOBLIN_AMEND_ACCESS,
        .expires_ms = change->options.expires_ms,
        .durability = change->options.durability,
        .nowait = change->options.nowait,
    };
    return goblin_amend(store, change->key, &amendment, &change->before);
}

/* Applies a change to the store and returns the engine's result. With `nowait`, returns -EAGAIN
 * instead of blocking. */
static int apply_change(struct goblin *store, struct gb_change *change, bool nowait)
{
    change->options.nowait = nowait;
    switch (change->kind) {
    case GB_CHANGE_PUT:
        change->options.condition |= change->keeps;
        return goblin_put(store, change->key, change->value, &change->options, &change->version);
    case GB_CHANGE_DELETE:
        return goblin_delete(store, change->key, &change->options);
    case GB_CHANGE_TOUCH:
        return touch_object(store, change);
    case GB_CHANGE_AMEND:
        change->amendment.durability = change->options.durability;
        change->amendment.nowait = nowait;
        return goblin_amend(store, change->key, &change->amendment, &change->before);
    case GB_CHANGE_SYNC:
        return goblin_sync(store);
    case GB_CHANGE_CLEAR:
        return gb_local_clear(gb_local_of(change->loop->backend), change->options.expires_ms);
    }
    return -EINVAL;
}

static struct gb_change *change_of(struct gb_job *job)
{
    return GB_CONTAINER_OF(job, struct gb_change, job);
}

/* Applies a change on a worker thread, where it may block. */
static void run_change(struct gb_job *job)
{
    struct gb_change *change = change_of(job);
    change->result = apply_change(change->loop->store, change, false);
    /* The result may depend on another change that is not yet on the change list. Write the list
     * before the result is reported. */
    int rc = goblin_list_changes(change->loop->store, false);
    change->result = rc < 0 ? rc : change->result;
}

/* Completes a change that was made on the loop, once it is on the change list. */
static void on_change_saved(struct gb_waiter *waiter)
{
    struct gb_change *change = GB_CONTAINER_OF(waiter, struct gb_change, save_waiter);
    const int rc = gb_loop_save_error(change->loop);
    change->result = rc < 0 ? rc : change->result;
    change->done(change);
}

/* Completes a change on the loop after run_change. */
static void end_change(struct gb_job *job)
{
    struct gb_change *change = change_of(job);
    if (change->kind == GB_CHANGE_CLEAR) {
        gb_local_schedule_clear(gb_local_of(change->loop->backend), change->loop);
    }
    change->done(change);
}

/* Returns whether the change always blocks: it must reach the device before it is acknowledged, or
 * it affects the whole store (a sync or a clear). */
static bool needs_worker(const struct gb_local *local, const struct gb_change *change)
{
    enum goblin_durability durability = change->options.durability;
    if (durability == GOBLIN_DURABILITY_DEFAULT) {
        durability = local->durability;
    }
    return change->kind >= GB_CHANGE_SYNC || durability > GOBLIN_DURABILITY_NONE;
}

/* Implements gb_backend_change: tries the change on the loop, and falls back to a worker. */
static int change(struct gb_backend *backend, struct gb_loop *loop, struct gb_change *change)
{
    struct gb_local *local = gb_local_of(backend);
    change->loop = loop;
    if (!needs_worker(local, change) && gb_loop_may_defer_save(loop)) {
        change->result = apply_change(local->store, change, true);
        if (change->result != -EAGAIN) {
            /* Finished. Delay the acknowledgement until the change is on the change list
             * (docs/adr/0031), unless the caller does that itself. */
            change->save_waiter = (struct gb_waiter){.wake = on_change_saved};
            bool unlisted = !change->awaits_save && gb_loop_await_save(loop, &change->save_waiter);
            return unlisted ? GB_PENDING : change->result;
        }
    }
    gb_metrics_add(loop->metrics, GB_METRICS_to_workers, 1);
    change->job.kind = GB_JOB_SHORT;
    change->job.run = run_change;
    change->job.done = end_change;
    gb_work_submit(local->work, loop, &change->job);
    return GB_PENDING;
}

/* ---- reads --------------------------------------------------------------------------------- */

static int read_object(struct gb_backend *backend, struct gb_loop *loop,
                       struct goblin_request *request)
{
    if (!gb_served_slots_has(backend->slots, request->key)) {
        request->on_done(request->arg, GOBLIN_MISS, NULL);
        return GOBLIN_OK;
    }
    return goblin_submit(loop->reader, request);
}

static int stat_object(struct gb_backend *backend, struct gb_loop *loop, struct goblin_slice key,
                       struct goblin_info *info)
{
    (void)loop;
    return gb_served_slots_has(backend->slots, key)
               ? goblin_stat(gb_local_of(backend)->store, key, info)
               : GOBLIN_MISS;
}

/* ---- creation and dispatch ------------------------------------------------------------------ */

static void destroy(struct gb_backend *backend)
{
    struct gb_local *local = gb_local_of(backend);
    GB_ASSERT(local->active == 0 && local->queue.next == &local->queue);
    gb_spool_close(&local->backend.spool);
    (void)pthread_rwlock_destroy(&local->copying);
    (void)pthread_mutex_destroy(&local->clear.lock);
    (void)pthread_mutex_destroy(&local->lock);
    free(local);
}

static const struct gb_backend_ops local_ops = {
    .change = change,
    .edit = gb_local_edit,
    .stream_begin = gb_local_stream_begin,
    .stream_write = gb_local_stream_write,
    .stream_commit = gb_local_stream_commit,
    .stream_abort = gb_local_stream_abort,
    .read = read_object,
    .stat = stat_object,
    .count_streams = gb_local_count_streams,
    .destroy = destroy,
};

void gb_backend_open_spool(struct gb_backend *backend, struct goblin *store, const char *dir,
                           struct gb_log *log)
{
    int rc = gb_spool_open(&backend->spool, dir, store);
    if (rc < 0 && log != NULL) {
        const struct gb_log_field fields[] = {
            GB_LOG_TEXT("directory", dir), GB_LOG_TEXT("error", strerror(-rc)),
            GB_LOG_TEXT("text", "long Redis commands will fail, and slow uploads will wait")};
        gb_log_event(log, GOBLIN_LOG_WARN, "no_temporary_file", fields, 3);
    }
}

int gb_backend_create_local(struct gb_backend **out, const struct gb_backend_local_options *options)
{
    struct gb_local *local = calloc(1, sizeof(*local));
    if (local == NULL) {
        return -ENOMEM;
    }
    local->backend.ops = &local_ops;
    local->store = options->store;
    local->work = options->work;
    struct goblin_stats stats;
    goblin_stats(local->store, &stats);
    /* The engine has write blocks for about 24 writers, and for one more with each 16 MiB of memory
     * above 512 MiB. Keep the number of direct streams (backend_stream.c) below that. */
    uint64_t affordable = gb_max(16, stats.memory_budget_bytes / (32 * GB_MIB));
    local->streams_max = options->streams;
    local->direct_max = (unsigned)gb_min((options->streams + 1) / 2, affordable);
    gb_backend_open_spool(&local->backend, local->store, options->spool_dir, options->log);
    const bool evicts = stats.store_mode == 0 || stats.volatile_mode != 0;
    const bool protects_cache = evicts && local->backend.spool.max_bytes > 0;
    local->unsized_max_bytes = protects_cache ? stats.disk_bytes / 16 : UINT64_MAX;
    local->durability = options->durability == GOBLIN_DURABILITY_DEFAULT ? GOBLIN_DURABILITY_NONE
                                                                         : options->durability;
    local->queue.next = local->queue.prev = &local->queue;
    local->blocked.next = local->blocked.prev = &local->blocked;
    local->commits.next = local->commits.prev = &local->commits;
    local->copying = (pthread_rwlock_t)PTHREAD_RWLOCK_WRITER_NONRECURSIVE_INITIALIZER_NP;
    (void)pthread_mutex_init(&local->lock, NULL);
    (void)pthread_mutex_init(&local->clear.lock, NULL);
    *out = &local->backend;
    return GOBLIN_OK;
}

void gb_backend_destroy(struct gb_backend *backend)
{
    if (backend != NULL) {
        backend->ops->destroy(backend);
    }
}

int gb_backend_change(struct gb_loop *loop, struct gb_change *change)
{
    if (change->kind == GB_CHANGE_PUT && !gb_served_slots_has(loop->backend->slots, change->key)) {
        return change->result = GB_BACKEND_EFOREIGN;
    }
    return loop->backend->ops->change(loop->backend, loop, change);
}

int gb_backend_edit(struct gb_loop *loop, struct gb_edit *edit)
{
    if (!gb_served_slots_has(loop->backend->slots, edit->key)) {
        return edit->result = GB_BACKEND_EFOREIGN;
    }
    return loop->backend->ops->edit(loop->backend, loop, edit);
}

void gb_backend_stream_begin(struct gb_loop *loop, struct gb_stream *stream)
{
    stream->loop = loop;
    loop->backend->ops->stream_begin(loop->backend, loop, stream);
}

void gb_backend_stream_write(struct gb_stream *stream, const void *data, size_t len)
{
    stream->data = data;
    stream->len = len;
    stream->loop->backend->ops->stream_write(stream->loop->backend, stream);
}

void gb_backend_stream_commit(struct gb_stream *stream)
{
    stream->loop->backend->ops->stream_commit(stream->loop->backend, stream);
}

void gb_backend_stream_abort(struct gb_stream *stream)
{
    stream->loop->backend->ops->stream_abort(stream->loop->backend, stream);
}

int gb_backend_read(struct gb_loop *loop, struct goblin_request *request)
{
    return loop->backend->ops->read(loop->backend, loop, request);
}

int gb_backend_read_pinned(struct gb_loop *loop, struct goblin_request *request,
                           const struct goblin_pin *pin)
{
    if (pin == NULL) {
        return gb_backend_read(loop, request);
    }
    struct gb_backend *backend = loop->backend;
    if (backend->ops->read_pinned != NULL) {
        return backend->ops->read_pinned(backend, loop, request, pin);
    }
    return goblin_submit_pinned(loop->reader, request, pin);
}

int gb_backend_stat(struct gb_loop *loop, struct goblin_slice key, struct goblin_info *info)
{
    return loop->backend->ops->stat(loop->backend, loop, key, info);
}

void gb_backend_count_streams(struct gb_backend *backend, unsigned *active, unsigned *waiting)
{
    backend->ops->count_streams(backend, active, waiting);
}

const char *gb_backend_strerror(int code)
{
    switch (code) {
    case GB_KV_ENOTLEADER:
        return "this node is not the leader";
    case GB_KV_EUNAVAILABLE:
        return "the cluster is unavailable: no leader, no quorum, or this node is not ready";
    case GB_KV_EUNKNOWN:
        return "the outcome of the write is unknown";
    case GB_KV_EREAD:
        return "a node's disk failed a read; try again, or try another node";
    case GB_KV_ESERIAL:
        return "the slot has seen a higher serial number";
    case GB_KV_EWATCHES:
        return "the watched prefixes hold more keys with a TTL than this node can follow";
    case GB_BACKEND_EFOREIGN:
        return "--redis-slots gives the key's slot to another server";
    default:
        return goblin_strerror(code);
    }
}

const char *gb_backend_explain(const struct gb_backend *backend, int code)
{
    if (gb_backend_is_replicated(backend) && code == -EBUSY) {
        return "this node is overloaded";
    }
    if (gb_backend_is_replicated(backend) && code == -ENOSPC) {
        return "the cluster's quota is used up";
    }
    if (gb_backend_is_replicated(backend) && code == GOBLIN_EKEY) {
        return "a key is 1 to 4096 bytes and does not start with the cluster's reserved prefix";
    }
    return gb_backend_strerror(code);
}

enum gb_read_failure gb_backend_classify_read(int code)
{
    if (code == GOBLIN_ECORRUPT) {
        return GB_READ_FAILURE_DAMAGED;
    }
    /* Every errno counts as an I/O error, except those that mean a lack of memory or an
     * overload. */
    bool is_errno = code < 0 && code > GOBLIN_ENOTSTORE && code != GB_BACKEND_EFOREIGN;
    bool is_overload = code == -ENOMEM || code == -EAGAIN || code == -EBUSY;
    return is_errno && !is_overload ? GB_READ_FAILURE_UNREADABLE : GB_READ_FAILURE_OTHER;
}

const char *gb_backend_explain_read(const struct gb_backend *backend, int code,
                                    char buffer[GB_BACKEND_TEXT_MAX])
{
    enum gb_read_failure failure = gb_backend_classify_read(code);
    if (failure == GB_READ_FAILURE_OTHER) {
        return gb_backend_explain(backend, code);
    }
    (void)snprintf(buffer, GB_BACKEND_TEXT_MAX, "the value %s: %s",
                   failure == GB_READ_FAILURE_DAMAGED ? "is damaged" : "could not be read",
                   goblin_strerror(code));
    return buffer;
}

bool gb_backend_has_version(struct gb_loop *loop, struct goblin_slice key, uint64_t version)
{
    struct goblin_info info;
    return gb_backend_stat(loop, key, &info) == GOBLIN_OK && info.version == version;
}

bool gb_backend_is_unavailable(int code)
{
    return code == GB_KV_ENOTLEADER || code == GB_KV_EUNAVAILABLE || code == GB_KV_EUNKNOWN ||
           code == GB_KV_EREAD || code == -EBUSY;
}

bool gb_backend_is_visible(struct gb_backend *backend, struct goblin_slice key,
                           struct goblin_info *info)
{
    if (gb_parts_is_part(key, info->marks, info->flags)) {
        return false;
    }
    if (gb_backend_is_replicated(backend)) {
        return backend->ops->replicated->visible(backend, key, info);
    }
    return !gb_clear_note_matches(key.data, key.len, info->marks) &&
           gb_served_slots_has(backend->slots, key);
}
