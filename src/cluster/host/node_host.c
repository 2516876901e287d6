/*
 * Hosts a real node: runs the node's thread, implements the callbacks through which the node uses
 * the network, the disk and the clocks, and publishes the node's status to other threads.
 */
#include "cluster/host/node_host.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/clock.h"
#include "base/explain.h"
#include "base/thread.h"
#include "cluster/peer/peers.h"

/* The size at which the node closes a log entry or a message. */
#define BATCH_BYTES  (64 * GB_KIB)
#define EXPIRED_MAX  40000u /* expired keys that one range may skip, which takes about 20 ms */
#define READ_THREADS 8u
#define EXIT_FAILED  3 /* the same exit status as for any other error of a store */

/* Short calls have a reserve on top of the call budget, and long ones leave a margin of it. */
#define LONG_CALL_BYTES  (640 * GB_KIB)
#define MARGIN_BYTES     (2560 * GB_KIB)
#define SHORT_CALL_BYTES (8 * GB_KIB)
#define RESERVE_BYTES    (512 * GB_KIB)

int64_t gb_node_host_now_ms(void)
{
    return gb_clock_read_ms(CLOCK_BOOTTIME);
}

void gb_node_host_wake(struct gb_cluster *cluster)
{
    (void)eventfd_write(cluster->wake_fd, 1);
}

void gb_node_host_log(const struct gb_cluster *cluster, enum goblin_log_level level,
                      const char *text)
{
    const struct gb_log_field field[] = {GB_LOG_TEXT("text", text)};
    if (gb_log_wants(cluster->log, level == GOBLIN_LOG_INFO ? GOBLIN_LOG_WARN : level)) {
        gb_log_always(cluster->log, level, "cluster", field, 1);
    }
}

[[noreturn]] void gb_node_host_fail(const struct gb_cluster *cluster, const char *text)
{
    gb_node_host_log(cluster, GOBLIN_LOG_ERROR, text);
    _exit(EXIT_FAILED);
}

void gb_node_host_status(struct gb_cluster *cluster, struct gb_kv_status *status)
{
    (void)pthread_mutex_lock(&cluster->lock);
    *status = cluster->status;
    status->refused_overload += cluster->refusals.overload;
    status->refused_unavailable += cluster->refusals.unavailable;
    status->unknown_outcomes += cluster->refusals.unknown;
    (void)pthread_mutex_unlock(&cluster->lock);
    if (status->stalled != 0 || gb_stall_is_active(&cluster->stall)) {
        status->stalled = 1;
        status->ready = false;
        status->leader = 0;
        status->role = GB_KV_FOLLOWER;
    }
}

bool gb_node_host_fence_is_satisfied(const struct gb_cluster *cluster, const struct gb_call *fence)
{
    return !gb_stall_is_active(&cluster->stall) &&
           gb_view_satisfies_fence(&cluster->view, fence, gb_node_host_now_ms());
}

bool gb_node_host_is_busy(void *arg)
{
    const struct gb_cluster *cluster = arg;
    return cluster->call_bytes >= cluster->plan.call_bytes;
}

uint64_t gb_node_host_call_limit(const struct gb_cluster *cluster, uint64_t bytes)
{
    if (bytes > LONG_CALL_BYTES) {
        return cluster->plan.call_bytes - MARGIN_BYTES;
    }
    return cluster->plan.call_bytes + (bytes <= SHORT_CALL_BYTES ? RESERVE_BYTES : 0);
}

bool gb_node_host_reserve_bytes(struct gb_cluster *cluster, uint64_t bytes)
{
    uint64_t limit = gb_node_host_call_limit(cluster, bytes);
    uint64_t used = cluster->call_bytes;
    gb_margin_notice(&cluster->margin, bytes);
    do {
        if (used + bytes > limit) {
            return false;
        }
    } while (!atomic_compare_exchange_weak(&cluster->call_bytes, &used, used + bytes));
    return true;
}

void gb_node_host_give_bytes(struct gb_loop *loop, uint64_t bytes)
{
    if (bytes > 0) {
        uint64_t used =
            atomic_fetch_sub(&gb_node_host_cluster_of(loop->backend)->call_bytes, bytes);
        GB_ASSERT(used >= bytes);
        gb_retry_notify(loop);
    }
}

/* ---- callbacks of the node (gb_node_host) --------------------------------------------------- */

static bool is_connected(void *arg, uint64_t to)
{
    const struct gb_cluster *cluster = arg;
    return cluster->peers != NULL && gb_peers_is_connected(cluster->peers, to);
}

static bool can_send(void *arg, uint64_t to)
{
    const struct gb_cluster *cluster = arg;
    return cluster->peers != NULL && gb_peers_load(cluster->peers, to) == GB_LINK_FREE;
}

static bool is_backlogged(void *arg, uint64_t to)
{
    const struct gb_cluster *cluster = arg;
    return cluster->peers != NULL && gb_peers_load(cluster->peers, to) == GB_LINK_BACKLOGGED;
}

static void send_message(void *arg, uint64_t to, struct goblin_slice header,
                         struct goblin_slice body)
{
    const struct gb_cluster *cluster = arg;
    if (cluster->peers != NULL) {
        gb_peers_send(cluster->peers, to, header, body);
    }
}

static void flush_peers(void *arg)
{
    struct gb_cluster *cluster = arg;
    if (gb_peers_flush(cluster->peers)) {
        gb_node_host_wake(cluster); /* a congested peer can take more messages now */
    }
}

static int64_t now_us(void *arg)
{
    (void)arg;
    return gb_now_ns() / 1000;
}

static void begin_sync(void *arg, enum gb_node_store store)
{
    gb_helper_thread_begin(&((struct gb_cluster *)arg)->syncs[store]);
}

static void start_job(void *arg, enum gb_node_job kind)
{
    gb_helper_thread_begin(&((struct gb_cluster *)arg)->jobs[kind].helper);
}

static void on_changed(void *arg, const struct gb_effect *effect)
{
    gb_watch_notify(arg, effect);
}

static void on_entry_applied(void *arg, int64_t time_ms)
{
    gb_watch_advance_time(arg, time_ms);
}

static void set_members(void *arg, const struct gb_kv_members *members)
{
    struct gb_cluster *cluster = arg;
    cluster->members = *members;
    if (cluster->peers != NULL) {
        gb_peers_set_members(cluster->peers, members);
    }
}

static void log_peer_message(void *arg, enum goblin_log_level level, const char *text)
{
    gb_node_host_log(arg, level, text);
}

/* Pauses before the node retries a failing disk. Returns false if the node should stop instead. */
static bool wait_for_disk(void *arg)
{
    const struct gb_cluster *cluster = arg;
    const struct timespec pause = {.tv_nsec = 200000000};
    (void)nanosleep(&pause, NULL);
    return !cluster->stop;
}

/* Logs a message from the node, and exits the process after a fatal error of a running node. A
 * node whose stores fail must not continue, and everything that it has acknowledged is in its
 * journal. */
static void log_node_message(void *arg, enum goblin_log_level level, const char *text, bool fatal)
{
    const struct gb_cluster *cluster = arg;
    gb_node_host_log(cluster, level, text);
    if (fatal && cluster->node != NULL) {
        _exit(EXIT_FAILED);
    }
}

/* ---- callbacks of the peer connections (gb_peers_options) ----------------------------------- */

static void fill_greeting(void *arg, struct gb_greeting *greeting)
{
    const struct gb_cluster *cluster = arg;
    gb_node_fill_greeting(cluster->node, greeting);
    greeting->name_hash = cluster->plan.record.name_hash;
}

static void on_dial_result(void *arg, uint64_t id, const struct gb_greeting *greeting,
                           const char *why)
{
    struct gb_cluster *cluster = arg;
    if (gb_founding_on_dial_result(&cluster->founding, id, greeting, why == NULL) < 0) {
        gb_node_host_log(
            cluster, GOBLIN_LOG_ERROR,
            "cannot record in the node's directory that another cluster has this name");
    }
}

static bool on_greeting(void *arg, const struct gb_sender *from)
{
    return gb_node_on_greeting(((struct gb_cluster *)arg)->node, from);
}

static void on_partial_message(void *arg, const struct gb_sender *from)
{
    gb_node_receive_partial(((struct gb_cluster *)arg)->node, from);
}

/* Passes a message to the node, unless the founding rules drop it. Returns false if the node finds
 * the message malformed. */
static bool on_message(void *arg, const struct gb_sender *from, struct goblin_slice message)
{
    struct gb_cluster *cluster = arg;
    gb_margin_notice(&cluster->margin, message.len);
    if (gb_founding_on_message(&cluster->founding, from, message) < 0) {
        gb_node_host_log(cluster, GOBLIN_LOG_ERROR,
                         "cannot record in the node's directory that its cluster exists already");
    }
    return !gb_founding_admits(&cluster->founding, message) ||
           gb_node_receive(cluster->node, from, message);
}

/* ---- the node's thread ---------------------------------------------------------------------- */

static struct gb_summary summary_of(const struct gb_cluster *cluster)
{
    const struct gb_kv_member *self = gb_effect_find_member(&cluster->members, cluster->status.id);
    struct gb_summary summary = {.quota = {cluster->status.quota_keys, cluster->status.quota_bytes},
                                 .id = cluster->status.id,
                                 .cluster_id = cluster->status.cluster_id};
    if (self != NULL) {
        memcpy(summary.peer, self->peer, sizeof(summary.peer));
    }
    return summary;
}

/* Ends the founding rules once the cluster has committed an entry after its initial snapshot at
 * index 1. Until then, logs why the node waits. */
static void update_founding(struct gb_cluster *cluster)
{
    char text[512];
    if (cluster->status.commit_index > 1) {
        gb_founding_end(&cluster->founding);
    } else if (gb_founding_format_warning(&cluster->founding, gb_node_host_now_ms(), text,
                                          sizeof(text))) {
        gb_node_host_log(cluster, GOBLIN_LOG_WARN, text);
    }
}

/* Updates the status that other threads read, and the summary file if its contents have changed. */
static void publish_status(struct gb_cluster *cluster)
{
    const struct gb_link_expiry expiry =
        cluster->peers != NULL ? gb_peers_expiry(cluster->peers) : (struct gb_link_expiry){};
    (void)pthread_mutex_lock(&cluster->lock);
    gb_node_announce(cluster->node, cluster->redis_address);
    gb_node_status(cluster->node, &cluster->status);
    cluster->status.wait = gb_founding_wait_reason(&cluster->founding);
    cluster->status.peer_certificate_expiry_seconds = expiry.own_s;
    cluster->status.peer_ca_certificate_expiry_seconds = expiry.authority_s;
    if (cluster->status.ready) {
        cluster->lacks_keys = false;
    }
    if (cluster->lacks_keys) {
        cluster->status.complete = false;
    }
    (void)pthread_mutex_unlock(&cluster->lock);
    const struct gb_summary summary = summary_of(cluster);
    gb_summary_write(&cluster->summary, &summary, cluster->options.dir);
}

/* Gives the node the time, followed by this tick's events: finished syncs and jobs, peer messages,
 * local calls and the server's requests. `last` closes the queue of local calls. The clock is read
 * after all of this tick's messages and calls have arrived; leases depend on that order. */
static void deliver_events(struct gb_cluster *cluster, bool last)
{
    struct gb_call *calls = gb_local_call_take_all(cluster, last);
    gb_node_set_time(cluster->node, gb_node_host_now_ms(), gb_wall_ms());
    for (unsigned store = GB_NODE_JOURNAL; store <= GB_NODE_DATA; store++) {
        int result = 0;
        if (gb_helper_thread_poll(&cluster->syncs[store], &result)) {
            gb_node_synced(cluster->node, (enum gb_node_store)store, result);
        }
    }
    for (struct gb_job_thread *job = cluster->jobs; job < cluster->jobs + GB_NODE_JOBS; job++) {
        int result = 0;
        if (gb_helper_thread_poll(&job->helper, &result)) {
            gb_node_end_job(cluster->node, job->kind);
        }
    }
    gb_peers_deliver(cluster->peers);
    while (calls != NULL) {
        struct gb_call *call = calls;
        calls = call->next;
        gb_node_call(cluster->node, call);
    }
    if (cluster->retire) {
        gb_node_retire(cluster->node);
    }
    if (cluster->reload && atomic_exchange(&cluster->reload, false)) {
        gb_peers_reload(cluster->peers);
        gb_placement_reload(&cluster->placement);
    }
}

/* Runs the node's thread. Each iteration is one tick: it waits for input, passes the input to the
 * node, lets the node work, and sends the output. */
static void *run_node(void *arg)
{
    struct gb_cluster *cluster = arg;
    struct pollfd fds[GB_PEERS_FDS + 1];
    struct pollfd *wake = &fds[GB_PEERS_FDS];
    int64_t published_ms = 0;
    bool more = true;
    bool stale = false; /* the published status does not include the latest tick */
    for (bool last = false; !last;) {
        eventfd_t count = 0;
        gb_peers_fill_pollfds(cluster->peers, fds);
        *wake = (struct pollfd){.fd = cluster->wake_fd, .events = POLLIN};
        int idle_ms = stale ? 1 : GB_NODE_TICK_MS;
        (void)poll(fds, GB_PEERS_FDS + 1, more ? 0 : idle_ms);
        if (wake->revents != 0) {
            (void)eventfd_read(cluster->wake_fd, &count);
        }
        int64_t now_ms = gb_node_host_now_ms();
        last = cluster->stop;
        gb_peers_read(cluster->peers, fds, now_ms);
        deliver_events(cluster, last);
        more = gb_node_tick(cluster->node);
        gb_watch_flush(cluster);
        if (gb_peers_flush(cluster->peers)) {
            more = true;
        }
        /* Publish at most once per millisecond. While the status is stale, the next poll waits for
         * at most a millisecond. */
        stale = now_ms == published_ms;
        if (!stale) {
            published_ms = now_ms;
            gb_placement_tick(cluster);
            publish_status(cluster);
            update_founding(cluster);
            gb_margin_tick(cluster, now_ms);
            cluster->stall.read_wait_ms = gb_node_read_wait_ms(cluster->node);
        }
        /* Show the stall monitor that this thread is making progress. */
        cluster->stall.ticks++;
    }
    return NULL;
}

/* ---- starting and stopping ------------------------------------------------------------------ */

static int sync_store(void *arg)
{
    return goblin_sync(arg);
}

static int run_job(void *arg)
{
    const struct gb_job_thread *job = arg;
    gb_node_run_job(job->node, job->kind);
    return 0;
}

static int start_job_threads(struct gb_cluster *cluster)
{
    static const char *const names[GB_NODE_JOBS] = {"goblin-fetch", "goblin-copy", "goblin-backup",
                                                    "goblin-sort"};
    int rc = 0;
    for (unsigned kind = 0; rc == 0 && kind < GB_NODE_JOBS; kind++) {
        struct gb_job_thread *job = &cluster->jobs[kind];
        *job = (struct gb_job_thread){
            .helper = {.run = run_job, .arg = job, .wake_fd = cluster->wake_fd},
            .node = cluster->node,
            .kind = (enum gb_node_job)kind};
        rc = gb_helper_thread_start(&job->helper, names[kind]);
    }
    return rc;
}

static int create_node(struct gb_cluster *cluster, struct goblin_error *error)
{
    const struct gb_layout_plan *plan = &cluster->plan;
    struct gb_node_options options = {
        .host = {cluster, is_connected, can_send, send_message, begin_sync, gb_local_call_complete,
                 gb_node_host_is_busy, on_changed, on_entry_applied, set_members, log_node_message,
                 wait_for_disk, now_us, flush_peers, start_job, is_backlogged},
        .journal = cluster->journal,
        .data = cluster->data,
        .data_origin = cluster->data_origin,
        .view = &cluster->view,
        .now_ms = gb_node_host_now_ms(),
        .wall_ms = gb_wall_ms(),
        .election_ms = cluster->options.election_ms,
        .lease_reads = cluster->options.lease_reads,
        .capacity = plan->capacity,
        .offered = gb_layout_offered_quota(plan),
        .journal_bytes = plan->journal_bytes,
        .journal_entries = plan->journal_entries,
        .retained_bytes = plan->retained_bytes,
        .window_bytes = plan->window_bytes,
        .batch_bytes = BATCH_BYTES,
        .read_threads = READ_THREADS,
        .range_expired_max = EXPIRED_MAX,
    };
    if (getrandom(&options.seed, sizeof(options.seed), 0) != (ssize_t)sizeof(options.seed)) {
        return -errno;
    }
    options.version_base = options.seed >> 12; /* 52 bits, so that versions stay exact as doubles */
    return gb_node_create(&cluster->node, &options, error);
}

/* Binds an abstract Unix socket that is named after this node, and accepts no connections. Like a
 * port, the name is unique on the host and ends with the process. Returns the socket, or -1 if that
 * fails, as it does while another copy of the node runs. */
static int announce_presence(const struct gb_summary *node)
{
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    (void)snprintf(name.sun_path + 1, sizeof(name.sun_path) - 1, "goblin-%016llx-%llu",
                   (unsigned long long)node->cluster_id, (unsigned long long)node->id);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd >= 0 && bind(fd, (const void *)&name, sizeof(name)) != 0) {
        (void)close(fd);
        return -1;
    }
    return fd;
}

/* Sets up the founding rules, opens the peer listener and names the members to dial. */
static int create_peers(struct gb_cluster *cluster, struct goblin_error *error)
{
    const struct gb_summary summary = summary_of(cluster);
    struct gb_greeting own;
    fill_greeting(cluster, &own);
    gb_founding_init(&cluster->founding, cluster->options.dir, &own, &cluster->members);
    cluster->presence_fd = announce_presence(&summary);
    /* An established member may start on a host that lacks its recorded address, because the other
     * members can give it a new address. */
    struct gb_peers_options options = {
        .settings = &cluster->options,
        .may_have_moved = cluster->options.peer_listen == NULL && own.phase == GB_PHASE_MEMBER &&
                          cluster->members.count > 1,
        .is_only_copy = cluster->presence_fd >= 0,
        .cluster_id = cluster->status.cluster_id,
        .id = cluster->status.id,
        .spill_dir = gb_layout_is_small(&cluster->plan) ? cluster->options.dir : NULL,
        .arg = cluster,
        .fill_greeting = fill_greeting,
        .on_dial_result = on_dial_result,
        .on_greeting = on_greeting,
        .on_partial_message = on_partial_message,
        .on_message = on_message,
        .log = log_peer_message,
    };
    int rc = gb_summary_listen_address(&options.listen, &summary, &cluster->options, error);
    if (rc >= 0) {
        rc = gb_peers_create(&cluster->peers, &options, error);
    }
    if (rc >= 0) {
        gb_peers_set_members(cluster->peers, &cluster->members);
        publish_status(cluster);
    }
    return rc;
}

int gb_node_host_start(struct gb_cluster *cluster, struct goblin_error *error)
{
    static const char *const names[] = {"goblin-journal", "goblin-floor"};
    GB_DEV_ASSERT(!cluster->running && cluster->node == NULL);
    cluster->wake_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    int rc;
    if (cluster->wake_fd < 0) {
        rc = -errno;
    } else {
        rc = gb_summary_open_journal(&cluster->journal, &cluster->plan.journal, error);
    }
    cluster->summary.quota.keys = UINT64_MAX; /* forces the first write of the summary file */
    cluster->lacks_keys = rc >= 0 && gb_summary_lacks_keys(cluster->journal, cluster->data);
    for (unsigned store = GB_NODE_JOURNAL; rc >= 0 && store <= GB_NODE_DATA; store++) {
        struct gb_helper_thread *helper = &cluster->syncs[store];
        helper->run = sync_store;
        helper->arg = store == GB_NODE_JOURNAL ? cluster->journal : cluster->data;
        helper->wake_fd = cluster->wake_fd;
        rc = gb_helper_thread_start(helper, names[store]);
    }
    if (rc >= 0) {
        rc = create_node(cluster, error);
    }
    if (rc >= 0) {
        rc = start_job_threads(cluster);
    }
    if (rc >= 0) {
        publish_status(cluster);
        rc = create_peers(cluster, error);
    }
    if (rc >= 0) {
        rc = gb_thread_start(&cluster->thread, "goblin-node", run_node, cluster);
    }
    cluster->running = rc >= 0;
    if (rc < 0) {
        return rc;
    }
    return gb_stall_start(cluster);
}

void gb_node_host_stop(struct gb_cluster *cluster)
{
    if (cluster->running) {
        cluster->stop = true;
        gb_node_host_wake(cluster);
        (void)pthread_join(cluster->thread, NULL);
        cluster->running = false;
    }
    gb_stall_stop(&cluster->stall);
    gb_helper_thread_stop(&cluster->syncs[GB_NODE_JOURNAL]);
    gb_helper_thread_stop(&cluster->syncs[GB_NODE_DATA]);
    for (unsigned kind = 0; kind < GB_NODE_JOBS; kind++) {
        gb_helper_thread_stop(&cluster->jobs[kind].helper);
    }
    gb_node_destroy(cluster->node);
    cluster->node = NULL;
    if (cluster->peers != NULL) {
        (void)gb_peers_flush(cluster->peers); /* send the last responses to other nodes */
    }
    gb_placement_fini(&cluster->placement);
    gb_peers_destroy(cluster->peers);
    cluster->peers = NULL;
    if (cluster->presence_fd >= 0) {
        (void)close(cluster->presence_fd);
        cluster->presence_fd = -1;
    }
    /* An error is harmless: all that matters was synced earlier. */
    (void)goblin_close(cluster->journal);
    cluster->journal = NULL;
}
