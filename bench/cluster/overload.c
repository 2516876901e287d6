/*
 * The case `overload`: measures writes at a leader that also serves many range readers and prefix
 * watchers. The same code generates this background load for Goblin and etcd, through plain gRPC
 * channels.
 */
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

#define CLIENTS              (GB_CBENCH_PREFIX_WATCHES + GB_CBENCH_RANGE_READERS)
#define WATCHES_AT_ONCE      8u /* maximum number of watches being established */
#define RETRY_NS             INT64_C(100000000)
#define ESTABLISH_TIMEOUT_NS INT64_C(120000000000)

enum overload_role { WATCHER, READER, ROLES };

/* One range reader or watcher. It restarts its call whenever the call ends. */
struct overload_client {
    struct gb_channel_call call; /* must be first: the callbacks cast it to the client */
    struct background *background;
    enum overload_role role;
    int64_t start_ns; /* earliest start of the next call */
    /* The watch is established: it has received the initial contents of its prefix. */
    bool synced;
    bool failed;
    unsigned char request[GB_CBENCH_PREFIX_REQUEST];
};

/* The readers and watchers. The atomic fields are counters and flags shared with the main thread,
 * and guard no other data. All other fields belong to the background thread. */
struct background {
    const struct gb_cbench_prefix_rpc *rpcs[ROLES];
    struct gb_channel channels[ROLES];
    struct overload_client clients[CLIENTS];
    unsigned unsynced; /* watches that are started but not yet established */
    /* The number of established watches. */
    _Atomic unsigned synced;
    /* Lets the readers start; set once all watches are established. */
    _Atomic bool reading;
    _Atomic bool stop;
    _Atomic uint64_t values[ROLES];
    _Atomic uint64_t failures[ROLES];
};

/* Counts the values in a response. A watcher's values count only once its watch is established. */
static void on_message(struct gb_channel_call *call, struct goblin_slice response)
{
    struct overload_client *client = (struct overload_client *)call;
    struct background *background = client->background;
    bool synced = client->synced;
    int count = background->rpcs[client->role]->count(response, &synced);
    if (count < 0) {
        client->failed = true;
    }
    if (count > 0 && (client->role == READER || client->synced)) {
        background->values[client->role] += (uint64_t)count;
    }
    if (synced && !client->synced) {
        client->synced = true;
        background->synced++;
        background->unsynced--;
    }
}

/* Counts a failed call and schedules the client's next call: at once, or RETRY_NS after a failure.
 * A watch should never end, so its end always counts as a failure. */
static void on_end(struct gb_channel_call *call)
{
    struct overload_client *client = (struct overload_client *)call;
    struct background *background = client->background;
    bool failed = client->role == WATCHER || client->failed || call->status != GB_RPC_OK;
    if (failed) {
        background->failures[client->role]++;
    }
    if (client->synced) {
        background->synced--;
    }
    if (client->role == WATCHER && !client->synced) {
        background->unsynced--;
    }
    client->synced = client->failed = false;
    client->start_ns = failed ? gb_now_ns() + RETRY_NS : 0;
}

/* Starts a call for each idle client that is due and allowed to start. */
static void start_due_calls(struct background *background)
{
    static const char *const no_metadata[] = {NULL};
    int64_t now_ns = gb_now_ns();
    for (struct overload_client *client = background->clients;
         client < background->clients + CLIENTS; client++) {
        bool may_start =
            client->role == READER ? background->reading : background->unsynced < WATCHES_AT_ONCE;
        if (may_start && client->call.connection == NULL && now_ns >= client->start_ns) {
            if (client->role == WATCHER) {
                background->unsynced++;
            }
            if (!gb_channel_start(&background->channels[client->role], &client->call,
                                  no_metadata)) {
                on_end(&client->call);
            }
        }
    }
}

static void *run_background(void *arg)
{
    struct background *background = arg;
    while (!background->stop) {
        start_due_calls(background);
        gb_channel_poll(background->channels, ROLES, 10);
    }
    for (unsigned role = 0; role < ROLES; role++) {
        gb_channel_drop(&background->channels[role], "closed");
    }
    return NULL;
}

/* Prepares the channels and the request of each client. Keys are hexadecimal, so a reader's
 * one-digit prefix matches a sixteenth of the keys, and a watcher's two-digit prefix one in 256. */
static void init_background(struct background *background, const struct gb_cbench_nodes *nodes)
{
    char address[GB_CBENCH_ADDRESS_TEXT];
    background->rpcs[WATCHER] = &nodes->system->watch;
    background->rpcs[READER] = &nodes->system->range;
    for (unsigned role = 0; role < ROLES; role++) {
        gb_channel_init(&background->channels[role],
                        gb_cbench_address(address, nodes->leader, GB_CBENCH_PORT), NULL);
    }
    for (unsigned i = 0; i < CLIENTS; i++) {
        struct overload_client *client = &background->clients[i];
        const enum overload_role role = i < GB_CBENCH_PREFIX_WATCHES ? WATCHER : READER;
        const char digits[] = {"0123456789abcdef"[i % 16], "0123456789abcdef"[i / 16 % 16]};
        const struct goblin_slice prefix = {digits, role == WATCHER ? 2 : 1};
        client->background = background;
        client->role = role;
        client->call = (struct gb_channel_call){
            .path = background->rpcs[role]->path,
            .request = {client->request, background->rpcs[role]->encode(client->request, prefix)},
            .long_lived = role == WATCHER,
            .on_message = on_message,
            .on_end = on_end,
        };
    }
}

static int await_watches(const struct gb_cbench_nodes *nodes, const struct background *background,
                         struct goblin_error *error)
{
    int64_t until_ns = gb_now_ns() + ESTABLISH_TIMEOUT_NS;
    int rc = 0;
    while (background->synced < GB_CBENCH_PREFIX_WATCHES) {
        rc = gb_cbench_nodes_check(nodes, error);
        if (rc != 0) {
            break;
        }
        if (gb_now_ns() > until_ns) {
            return gb_explain_fail(error, -ETIMEDOUT, "only %u watches were established",
                                   (unsigned)background->synced);
        }
        (void)nanosleep(&(struct timespec){.tv_nsec = 10000000}, NULL);
    }
    return rc;
}

/* Resets the background counters and runs the writers for `seconds`. Returns the elapsed seconds,
 * or -1 on error. */
static double write_for(const struct gb_cbench_nodes *nodes, struct background *background,
                        double seconds, struct gb_cbench_group groups[2],
                        struct goblin_error *error)
{
    groups[0] = (struct gb_cbench_group){
        .verb = GB_CBENCH_PUT, .clients = nodes->options->clients[0], .keys = nodes->options->keys};
    /* gb_cbench_load runs two groups of clients, and this case needs only one. */
    groups[1].clients = 0;
    gb_histogram_init(&groups[0].latency_ns);
    for (unsigned role = 0; role < ROLES; role++) {
        background->values[role] = background->failures[role] = 0;
    }
    void *connection = gb_cbench_nodes_connect(nodes, nodes->leader, error);
    double elapsed_s = connection != NULL
                           ? gb_cbench_load(nodes->system, &connection, groups, seconds, error)
                           : -1;
    if (connection != NULL) {
        nodes->system->close(connection);
    }
    return elapsed_s;
}

/* Waits for the watches, starts the readers, warms up and measures. Fills in all of `figures`
 * except `elections`. Returns the measured seconds, or -1 on error. */
static double measure(const struct gb_cbench_nodes *nodes, struct background *background,
                      struct gb_cbench_group groups[2], struct gb_cbench_overload *figures,
                      struct goblin_error *error)
{
    const double duration_s = nodes->options->duration_s;
    if (await_watches(nodes, background, error) < 0) {
        return -1;
    }
    background->reading = true;
    double seconds = write_for(nodes, background, duration_s / 5, groups, error);
    seconds = seconds < 0 ? seconds : write_for(nodes, background, duration_s, groups, error);
    figures->entries_per_s = (double)background->values[READER] / seconds;
    figures->events_per_s = (double)background->values[WATCHER] / seconds;
    figures->failed_pages = background->failures[READER];
    figures->ended_watches = background->failures[WATCHER];
    return seconds;
}

int gb_cbench_overload(struct gb_cbench_nodes *nodes, struct gb_cbench_rows *rows,
                       struct goblin_error *error)
{
    struct gb_cbench_row row = {.system = nodes->system_id,
                                .topology = nodes->topology,
                                .case_id = GB_CBENCH_OVERLOAD,
                                .cpu_us_per_op = NAN,
                                .client_cpu_us_per_op = NAN,
                                .router_cpu_us_per_op = NAN,
                                .round_trip_ms = NAN};
    int rc = gb_cbench_send_to_all_keys(nodes, GB_CBENCH_PUT, nodes->options->keys, error);
    if (rc >= 0) {
        rc = gb_cbench_nodes_place(nodes, error);
    }
    if (rc < 0) {
        return rc;
    }
    struct background *background = calloc(1, sizeof(*background));
    if (background == NULL) {
        return gb_explain_fail(error, -ENOMEM, "out of memory");
    }
    struct gb_cbench_group groups[2];
    pthread_t thread;
    double seconds = -1;
    const uint64_t first_term = nodes->system->term(nodes->near_id);
    init_background(background, nodes);
    if (gb_thread_start(&thread, "crowd", run_background, background) < 0) {
        gb_explain_set(error, "cannot start a thread");
    } else {
        seconds = measure(nodes, background, groups, &row.overload, error);
        background->stop = true;
        (void)pthread_join(thread, NULL);
    }
    free(background);
    if (seconds < 0) {
        return -EIO;
    }
    const uint64_t last_term = nodes->system->term(nodes->near_id);
    if (first_term == 0 || last_term == 0) {
        return gb_explain_fail(error, -EIO, "node %u does not report its term", nodes->near_id);
    }
    double cpu_s = 0;
    row.overload.elections = last_term - first_term;
    gb_cbench_nodes_usage(nodes, &cpu_s, &row.rss_peak_bytes);
    return gb_cbench_rows_add(rows, &row, &groups[0], seconds, error) != NULL ? 0 : -EIO;
}
