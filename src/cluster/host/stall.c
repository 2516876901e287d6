/* The monitor thread that detects a hung disk, and its read probe. stall.h describes the method. */
#include "cluster/host/stall.h"

#include <errno.h>
#include <string.h>
#include <time.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/clock.h"
#include "base/thread.h"
#include "cluster/host/node_host.h"

/* The interval between two checks of the monitor. */
#define CHECK_MS    25
#define PROBE_BYTES (64 * GB_KIB)

static const char *const stall_messages[] = {
    [GB_STALL_TICK] = "the disk does not answer and blocks the node: it serves nothing",
    [GB_STALL_SYNC] = "the disk does not answer a sync: the node serves no reads",
    [GB_STALL_READ] = "the disk does not answer a read: the node serves no reads",
    [GB_STALL_SPOOL] = "the disk does not answer an upload: the node serves no reads",
};

/* ---- the probe ----------------------------------------------------------------------------- */

void gb_stall_probe(struct gb_stall *stall, struct goblin_slice key, uint64_t offset)
{
    struct gb_probe *probe = &stall->probe;
    GB_ASSERT(key.len <= sizeof(probe->key));
    (void)pthread_mutex_lock(&stall->lock);
    if (probe->state == GB_PROBE_IDLE) {
        probe->state = GB_PROBE_REQUESTED;
        probe->offset = offset;
        probe->key_len = key.len;
        memcpy(probe->key, key.data, key.len);
    }
    (void)pthread_mutex_unlock(&stall->lock);
}

static int ignore_chunk(void *arg, const struct goblin_chunk *chunk)
{
    (void)arg;
    (void)chunk;
    return GOBLIN_CHUNK_DONE;
}

/* Reads the probed range with a reader of its own, on the helper thread. Any result, even an error,
 * shows that the disk responds. */
static int run_probe(void *arg)
{
    struct gb_cluster *cluster = arg;
    const struct gb_probe *probe = &cluster->stall.probe;
    const struct goblin_reader_options small = {.buffers = 1, .requests = 1};
    struct goblin_request request = {.key = {probe->key, probe->key_len},
                                     .offset = probe->offset,
                                     .length = PROBE_BYTES,
                                     .flags = GOBLIN_GET_META | GOBLIN_GET_QUIET,
                                     .on_chunk = ignore_chunk};
    struct goblin_reader *reader = NULL;
    int rc = goblin_reader_create(&reader, cluster->data, &small);
    if (rc >= 0) {
        rc = goblin_get(reader, &request);
    }
    goblin_reader_destroy(reader);
    return rc;
}

/* Starts a requested probe, or collects a finished one. Returns true if a probe that an earlier
 * check started is still running. */
static bool advance_probe_locked(struct gb_probe *probe)
{
    GB_DEV_ASSERT(probe->helper.busy == (probe->state == GB_PROBE_RUNNING));
    int result = 0;
    if (probe->state == GB_PROBE_REQUESTED) {
        probe->state = GB_PROBE_RUNNING;
        gb_helper_thread_begin(&probe->helper);
        return false;
    }
    if (probe->state == GB_PROBE_RUNNING && gb_helper_thread_poll(&probe->helper, &result)) {
        probe->state = GB_PROBE_IDLE;
    }
    return probe->state == GB_PROBE_RUNNING;
}

/* ---- the monitor --------------------------------------------------------------------------- */

/* How long the node's thread and the probe have been without progress, counted in whole checks. */
struct durations {
    int64_t tick_ms;
    int64_t probe_ms;
};

/* Updates the durations, and returns the cause of a stall or GB_STALL_NONE. */
static enum gb_stall_cause find_cause_locked(struct gb_cluster *cluster,
                                             struct durations *durations)
{
    GB_ASSERT_LOCKED(&cluster->stall.lock);
    struct gb_stall *stall = &cluster->stall;
    int64_t limit_ms = GB_STALL_ELECTIONS * (int64_t)cluster->options.election_ms;
    uint64_t ticks = stall->ticks;
    durations->tick_ms = ticks == stall->seen_ticks ? durations->tick_ms + CHECK_MS : 0;
    durations->probe_ms = advance_probe_locked(&stall->probe) ? durations->probe_ms + CHECK_MS : 0;
    if (durations->tick_ms >= limit_ms) {
        return GB_STALL_TICK;
    }
    if (stall->cause == GB_STALL_TICK) {
        /* Clear the cause before `seen_ticks` is updated. Otherwise gb_stall_is_active would
         * briefly take the new tick for a stuck one. */
        stall->cause = GB_STALL_NONE;
    }
    stall->seen_ticks = ticks;
    if (durations->probe_ms >= limit_ms || stall->read_wait_ms >= limit_ms) {
        return GB_STALL_READ;
    }
    (void)pthread_mutex_lock(&cluster->lock);
    bool syncing = cluster->status.stalled != 0;
    (void)pthread_mutex_unlock(&cluster->lock);
    if (syncing) {
        return GB_STALL_SYNC;
    }
    return stall->overdue_jobs > 0 ? GB_STALL_SPOOL : GB_STALL_NONE;
}

/* Runs one check. Publishes the cause, ends all watches during a stall, and logs when a stall
 * begins or ends. */
static void check_locked(struct gb_cluster *cluster, struct durations *durations)
{
    GB_ASSERT_LOCKED(&cluster->stall.lock);
    bool was_stalled = cluster->stall.cause != GB_STALL_NONE;
    enum gb_stall_cause cause = find_cause_locked(cluster, durations);
    cluster->stall.cause = cause;
    if (cause != GB_STALL_NONE) {
        gb_watch_notify(cluster, NULL);
    }
    if (cause != GB_STALL_NONE && !was_stalled) {
        gb_node_host_log(cluster, GOBLIN_LOG_ERROR, stall_messages[cause]);
    } else if (cause == GB_STALL_NONE && was_stalled) {
        gb_node_host_log(cluster, GOBLIN_LOG_INFO, "the disk answers again");
    }
}

static void *run_monitor(void *arg)
{
    struct gb_cluster *cluster = arg;
    struct gb_stall *stall = &cluster->stall;
    struct durations durations = {};
    gb_log_never_wait(); /* the log file may be on the hung disk */
    (void)pthread_mutex_lock(&stall->lock);
    while (!stall->stopping) {
        int64_t until_ns = gb_now_ns() + CHECK_MS * INT64_C(1000000);
        const struct timespec until = {until_ns / 1000000000, until_ns % 1000000000};
        if (pthread_cond_clockwait(&stall->changed, &stall->lock, CLOCK_MONOTONIC, &until) ==
            ETIMEDOUT) {
            check_locked(cluster, &durations);
        }
    }
    (void)pthread_mutex_unlock(&stall->lock);
    return NULL;
}

/* ---- starting and stopping ------------------------------------------------------------------ */

void gb_stall_init(struct gb_stall *stall)
{
    (void)pthread_mutex_init(&stall->lock, NULL);
    (void)pthread_cond_init(&stall->changed, NULL);
}

void gb_stall_fini(struct gb_stall *stall)
{
    GB_ASSERT(!stall->started && stall->overdue_jobs == 0);
    (void)pthread_cond_destroy(&stall->changed);
    (void)pthread_mutex_destroy(&stall->lock);
}

int gb_stall_start(struct gb_cluster *cluster)
{
    struct gb_stall *stall = &cluster->stall;
    stall->probe.helper =
        (struct gb_helper_thread){.run = run_probe, .arg = cluster, .wake_fd = cluster->wake_fd};
    int rc = gb_helper_thread_start(&stall->probe.helper, "goblin-probe");
    if (rc >= 0) {
        rc = gb_thread_start(&stall->thread, "goblin-monitor", run_monitor, cluster);
    }
    stall->started = rc >= 0;
    return rc;
}

void gb_stall_stop(struct gb_stall *stall)
{
    if (stall->started) {
        (void)pthread_mutex_lock(&stall->lock);
        stall->stopping = true;
        (void)pthread_cond_signal(&stall->changed);
        (void)pthread_mutex_unlock(&stall->lock);
        (void)pthread_join(stall->thread, NULL);
        stall->started = false;
    }
    gb_helper_thread_stop(&stall->probe.helper);
}
