/* The case `overload`: writes at a leader that also serves many range readers and prefix watchers.
 * Both systems get them from the same code, through a plain gRPC channel. */
#include <errno.h>
#include <math.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <time.h>

#include "base/clock.h"
#include "base/explain.h"
#include "base/thread.h"
#include "bench/cluster/cluster.h"
#include "client/channel.h"

#define CLIENTS         (GB_CBENCH_PREFIX_WATCHES + GB_CBENCH_RANGE_READERS)
#define WATCHES_AT_ONCE 8u /* that are being established */
#define RETRY_NS        INT64_C(100000000)
#define PATIENCE_NS     INT64_C(120000000000)

enum role { WATCHER, READER, ROLES };

struct client {
    struct gb_channel_call call; /* first */
    struct crowd *crowd;
    enum role role;
    int64_t start_ns; /* of its next call */
    bool synced;
    bool failed;
    unsigned char request[GB_CBENCH_PREFIX_REQUEST];
};

/* The atomics are relaxed counters; the rest is the crowd's thread's. */
struct crowd {
    const struct gb_cbench_prefix_rpc *rpcs[ROLES];
    struct gb_channel channels[ROLES];
    struct client clients[CLIENTS];
    unsigned unsynced; /* watches that have been started */
    _Atomic unsigned synced;
    _Atomic bool reading;
    _Atomic bool stop;
    _Atomic uint64_t values[ROLES];
    _Atomic uint64_t failures[ROLES];
};

static void on_message(struct gb_channel_call *call, struct goblin_slice response)
{
    struct client *client = (struct client *)call;
    struct crowd *crowd = client->crowd;
    bool synced = client->synced;
    int count = crowd->rpcs[client->role]->count(response, &synced);
    client->failed |= count < 0;
    if (count > 0 && (client->role == READER || client->synced)) {
        crowd->values[client->role] += (uint64_t)count;
    }
    if (synced && !client->synced) {
        client->synced = true;
        crowd->synced++;
        crowd->unsynced--;
    }
}

static void on_end(struct gb_channel_call *call)
{
    struct client *client = (struct client *)call;
    struct crowd *crowd = client->crowd;
    bool failed = client->role == WATCHER || client->failed || call->status != GB_RPC_OK;
    crowd->failures[client->role] += failed;
    crowd->synced -= client->synced;
    crowd->unsynced -= client->role == WATCHER && !client->synced;
    client->synced = client->failed = false;
    client->start_ns = failed ? gb_now_ns() + RETRY_NS : 0;
}

static void start_due(struct crowd *crowd)
{
    static const char *const no_metadata[] = {NULL};
    int64_t now_ns = gb_now_ns();
    for (struct client *client = crowd->clients; client < crowd->clients + CLIENTS; client++) {
        bool may = client->role == READER ? crowd->reading : crowd->unsynced < WATCHES_AT_ONCE;
        if (may && client->call.connection == NULL && now_ns >= client->start_ns) {
            crowd->unsynced += client->role == WATCHER;
            if (!gb_channel_start(&crowd->channels[client->role], &client->call, no_metadata)) {
                on_end(&client->call);
            }
        }
    }
}

static void *run_crowd(void *arg)
{
    struct crowd *crowd = arg;
    while (!crowd->stop) {
        start_due(crowd);
        gb_channel_poll(crowd->channels, ROLES, 10);
    }
    for (unsigned role = 0; role < ROLES; role++) {
        gb_channel_drop(&crowd->channels[role], "closed");
    }
    return NULL;
}

/* A reader's prefix has a sixteenth of the keys, and a watcher's one in 256. */
static void init_crowd(struct crowd *crowd, const struct gb_cbench_nodes *nodes)
{
    char address[GB_CBENCH_ADDRESS_TEXT];
    crowd->rpcs[WATCHER] = &nodes->system->watch;
    crowd->rpcs[READER] = &nodes->system->range;
    for (unsigned role = 0; role < ROLES; role++) {
        gb_channel_init(&crowd->channels[role],
                        gb_cbench_address(address, nodes->leader, GB_CBENCH_PORT), NULL);
    }
    for (unsigned i = 0; i < CLIENTS; i++) {
        struct client *client = &crowd->clients[i];
        const enum role role = i < GB_CBENCH_PREFIX_WATCHES ? WATCHER : READER;
        const char digits[] = {"0123456789abcdef"[i % 16], "0123456789abcdef"[i / 16 % 16]};
        const struct goblin_slice prefix = {digits, role == WATCHER ? 2 : 1};
        client->crowd = crowd;
        client->role = role;
        client->call = (struct gb_channel_call){
            .path = crowd->rpcs[role]->path,
            .request = {client->request, crowd->rpcs[role]->encode(client->request, prefix)},
            .lasting = role == WATCHER,
            .on_message = on_message,
            .on_end = on_end,
        };
    }
}

static int await_watches(const struct gb_cbench_nodes *nodes, const struct crowd *crowd,
                         struct goblin_error *error)
{
    int64_t until_ns = gb_now_ns() + PATIENCE_NS;
    int rc = 0;
    while (crowd->synced < GB_CBENCH_PREFIX_WATCHES &&
           (rc = gb_cbench_nodes_check(nodes, error)) == 0) {
        if (gb_now_ns() > until_ns) {
            return gb_explain_fail(error, -ETIMEDOUT, "only %u watches were established",
                                   (unsigned)crowd->synced);
        }
        (void)nanosleep(&(struct timespec){.tv_nsec = 10000000}, NULL);
    }
    return rc;
}

/* Returns the seconds that it took, or -1, explained. */
static double write_for(const struct gb_cbench_nodes *nodes, struct crowd *crowd, double seconds,
                        struct gb_cbench_group groups[2], struct goblin_error *error)
{
    groups[0] = (struct gb_cbench_group){
        .verb = GB_CBENCH_PUT, .clients = nodes->options->clients[0], .keys = nodes->options->keys};
    groups[1].clients = 0;
    gb_histogram_init(&groups[0].latency_ns);
    for (unsigned role = 0; role < ROLES; role++) {
        crowd->values[role] = crowd->failures[role] = 0;
    }
    void *connection = gb_cbench_nodes_connect(nodes, nodes->leader, error);
    double taken = connection != NULL
                       ? gb_cbench_load(nodes->system, &connection, groups, seconds, error)
                       : -1;
    if (connection != NULL) {
        nodes->system->close(connection);
    }
    return taken;
}

/* Fills in all but the elections. Returns as write_for. */
static double measure(const struct gb_cbench_nodes *nodes, struct crowd *crowd,
                      struct gb_cbench_group groups[2], struct gb_cbench_overload *figures,
                      struct goblin_error *error)
{
    const double duration_s = nodes->options->duration_s;
    if (await_watches(nodes, crowd, error) < 0) {
        return -1;
    }
    crowd->reading = true;
    double seconds = write_for(nodes, crowd, duration_s / 5, groups, error);
    seconds = seconds < 0 ? seconds : write_for(nodes, crowd, duration_s, groups, error);
    figures->entries_per_s = (double)crowd->values[READER] / seconds;
    figures->events_per_s = (double)crowd->values[WATCHER] / seconds;
    figures->failed_pages = crowd->failures[READER];
    figures->ended_watches = crowd->failures[WATCHER];
    return seconds;
}

int gb_cbench_overload(struct gb_cbench_nodes *nodes, struct gb_cbench_rows *rows,
                       struct goblin_error *error)
{
    struct gb_cbench_row row = {.system = nodes->system_id,
                                .topology = nodes->topology,
                                .which = GB_CBENCH_OVERLOAD,
                                .cpu_us_per_op = NAN,
                                .client_cpu_us_per_op = NAN,
                                .router_cpu_us_per_op = NAN,
                                .round_trip_ms = NAN};
    int rc = gb_cbench_sweep(nodes, GB_CBENCH_PUT, nodes->options->keys, error);
    rc = rc < 0 ? rc : gb_cbench_nodes_place(nodes, error);
    if (rc < 0) {
        return rc;
    }
    struct crowd *crowd = calloc(1, sizeof(*crowd));
    if (crowd == NULL) {
        return gb_explain_fail(error, -ENOMEM, "out of memory");
    }
    struct gb_cbench_group groups[2];
    pthread_t thread;
    double seconds = -1;
    const uint64_t first_term = nodes->system->term(nodes->near);
    init_crowd(crowd, nodes);
    if (gb_thread_start(&thread, "crowd", run_crowd, crowd) < 0) {
        gb_explain_set(error, "cannot start a thread");
    } else {
        seconds = measure(nodes, crowd, groups, &row.overload, error);
        crowd->stop = true;
        (void)pthread_join(thread, NULL);
    }
    free(crowd);
    if (seconds < 0) {
        return -EIO;
    }
    const uint64_t last_term = nodes->system->term(nodes->near);
    if (first_term == 0 || last_term == 0) {
        return gb_explain_fail(error, -EIO, "node %u does not report its term", nodes->near);
    }
    double cpu_s = 0;
    row.overload.elections = last_term - first_term;
    gb_cbench_nodes_usage(nodes, &cpu_s, &row.rss_peak_bytes);
    return gb_cbench_rows_add(rows, &row, &groups[0], seconds, error) != NULL ? 0 : -EIO;
}
