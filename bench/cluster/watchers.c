/*
 * The case `watchers`: measures the cost of a write when many watches cover other prefixes, and
 * when many watches cover the written prefix. It also checks that every watcher receives every
 * event exactly once, in order.
 */
#include <errno.h>
#include <inttypes.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include <goblin-client.h>

#include "base/bits.h"
#include "base/clock.h"
#include "base/explain.h"
#include "bench/cluster/cluster.h"

#define VALUE_BYTES  64u /* a value holds the writer's index, the number of the write, and zeros */
#define NAME_TEXT    32u
#define FEW_WATCHES  100u
#define TIMEOUT_NS   INT64_C(30000000000)
#define IDLE_POLL_NS INT64_C(100000000)

struct watchers_run;

/* A writer of one key. It sends its next put once the last put has its response and has reached
 * every watcher of the written prefix. */
struct watchers_writer {
    struct watchers_run *run;
    uint32_t writes;
    uint64_t outstanding; /* events and the response still outstanding for the last put */
    int64_t sent_ns;
};

struct watchers_watcher {
    struct watchers_run *run;
    uint32_t *seen; /* per writer, the number of the last write received; NULL for an idle watch */
    bool synced;
};

struct watchers_run {
    const struct gb_cbench_nodes *nodes;
    struct goblin_client *client; /* sends the writes and holds the watches of the written prefix */
    struct goblin_client *idle;   /* holds the idle watches, whose prefixes are never written */
    struct gb_cbench_watches figures;
    struct gb_cbench_group group;
    struct watchers_writer writers[GB_CBENCH_CLIENTS_MAX];
    /* All watchers, and the storage for their `seen` arrays. */
    struct watchers_watcher *watchers;
    uint32_t *seen;
    uint64_t outstanding; /* outstanding GOBLIN_CLIENT_SYNCED markers, events and responses */
    /* The number of puts sent since the warm-up or the measurement began. */
    uint64_t writes;
    /* The time of the last arrival, for the timeout. */
    int64_t progress_ns;
    int64_t idle_polled_ns;
    const char *first_error; /* the first error, a static string; NULL: none */
};

static void fail(struct watchers_run *run, const char *why)
{
    run->first_error = run->first_error != NULL ? run->first_error : why;
}

static void count_arrival(struct watchers_run *run)
{
    run->outstanding--;
    run->progress_ns = gb_now_ns();
}

/* Checks that an event is the next write expected from its writer, and records its latency. */
static void on_change(struct watchers_watcher *watcher, const struct goblin_client_event *event)
{
    struct watchers_run *run = watcher->run;
    if (watcher->seen == NULL || event->status != GOBLIN_OK || event->value.len != VALUE_BYTES) {
        fail(run, "a watcher got an event that no write explains");
        return;
    }
    const unsigned char *value = event->value.data;
    uint64_t index = gb_load_le64(value);
    if (index >= run->group.clients || gb_load_le64(value + 8) != run->writers[index].writes ||
        watcher->seen[index] + 1 != run->writers[index].writes) {
        fail(run, "a watcher got an event twice or out of order");
        return;
    }
    watcher->seen[index]++;
    run->writers[index].outstanding--;
    count_arrival(run);
    gb_histogram_add(&run->group.latency_ns,
                     (uint64_t)(run->progress_ns - run->writers[index].sent_ns));
}

static void on_event(void *arg, const struct goblin_client_event *event)
{
    struct watchers_watcher *watcher = arg;
    if (event->status < 0) {
        fail(watcher->run, goblin_client_strerror(event->status));
    } else if (event->status != GOBLIN_CLIENT_SYNCED) {
        on_change(watcher, event);
    } else if (watcher->synced) {
        fail(watcher->run, "a watch was interrupted");
    } else {
        watcher->synced = true;
        count_arrival(watcher->run);
    }
}

static void on_response(void *arg, const struct goblin_client_answer *response)
{
    struct watchers_writer *writer = arg;
    if (response->status != GOBLIN_OK) {
        fail(writer->run, goblin_client_strerror(response->status));
    }
    writer->outstanding--;
    count_arrival(writer->run);
}

/* Returns the number of the prefix that is written. Idle watches have the even numbers below 2 *
 * others, so this odd number sorts into their middle. */
static uint64_t written_prefix(const struct watchers_run *run)
{
    return run->figures.others | 1;
}

/* Sends the next put of writer `index`, which then awaits one response and one event per
 * receiver. */
static void send_put(struct watchers_run *run, unsigned index)
{
    struct watchers_writer *writer = &run->writers[index];
    char key[NAME_TEXT];
    unsigned char value[VALUE_BYTES] = {};
    int len = snprintf(key, sizeof(key), "w/%08" PRIu64 "/%u", written_prefix(run), index);
    const struct goblin_client_op op = {
        .kind = GOBLIN_CLIENT_PUT, .key = {key, (size_t)len}, .value = {value, sizeof(value)}};
    const struct goblin_client_request request = {.ops = &op, .op_count = 1};
    *writer = (struct watchers_writer){.run = run,
                                       .writes = writer->writes + 1,
                                       .outstanding = run->figures.receivers + 1,
                                       .sent_ns = gb_now_ns()};
    gb_store_le64(value, index);
    gb_store_le64(value + 8, writer->writes);
    run->outstanding += writer->outstanding;
    run->writes++;
    int rc = goblin_client_submit(run->client, &request, on_response, writer);
    if (rc < 0) {
        fail(run, goblin_client_strerror(rc));
    }
}

/* Polls `client` for up to 10 ms. Every IDLE_POLL_NS it also polls the idle watches and checks the
 * nodes. Fails the run if nothing has arrived for TIMEOUT_NS. */
static void poll_once(struct watchers_run *run, struct goblin_client *client)
{
    (void)goblin_client_poll(client, 10);
    int64_t now_ns = gb_now_ns();
    if (now_ns - run->idle_polled_ns > IDLE_POLL_NS) {
        run->idle_polled_ns = now_ns;
        (void)goblin_client_poll(run->idle, 0);
        if (gb_cbench_nodes_check(run->nodes, &(struct goblin_error){}) < 0) {
            fail(run, "a node has ended, or the run was interrupted");
        }
    }
    if (now_ns - run->progress_ns > TIMEOUT_NS) {
        fail(run, "an event or an answer is still missing after 30 s");
    }
}

/* Polls `client` until nothing is outstanding or the run has failed. */
static void drain(struct watchers_run *run, struct goblin_client *client)
{
    run->progress_ns = gb_now_ns();
    while (run->outstanding > 0 && run->first_error == NULL) {
        poll_once(run, client);
    }
}

/* Starts a watch of prefix `number`. The handle is not kept, because closing the client frees the
 * watch. */
static void start_watch(struct watchers_run *run, struct goblin_client *client,
                        struct watchers_watcher *watcher, uint64_t number)
{
    char text[NAME_TEXT];
    int len = snprintf(text, sizeof(text), "w/%08" PRIu64 "/", number);
    const struct goblin_client_prefix prefix = {.prefix = {text, (size_t)len}};
    struct goblin_client_watch *handle = NULL;
    watcher->run = run;
    run->outstanding++;
    int rc = goblin_client_watch_prefix(&handle, client, &prefix, on_event, watcher);
    if (rc < 0) {
        fail(run, goblin_client_strerror(rc));
    }
}

static struct gb_net_usage leader_usage(struct watchers_run *run)
{
    struct gb_net_usage usage = {};
    if (gb_net_server_usage(&run->nodes->servers[run->nodes->leader], &usage) < 0) {
        fail(run, "the leader has ended");
    }
    return usage;
}

/* Starts all watches and waits until they are established. Records the time taken and the growth of
 * the leader's RSS. */
static void establish_watches(struct watchers_run *run)
{
    struct gb_cbench_watches *figures = &run->figures;
    uint64_t rss_bytes = leader_usage(run).rss_bytes;
    int64_t start_ns = gb_now_ns();
    for (uint64_t i = 0; i < figures->others; i++) {
        start_watch(run, run->idle, &run->watchers[figures->receivers + i], 2 * i);
    }
    drain(run, run->idle);
    for (uint64_t i = 0; i < figures->receivers; i++) {
        run->watchers[i].seen = &run->seen[i * run->group.clients];
        start_watch(run, run->client, &run->watchers[i], written_prefix(run));
    }
    drain(run, run->client);
    figures->establish_ms = (double)(gb_now_ns() - start_ns) / 1e6;
    figures->rss_growth_bytes = (double)leader_usage(run).rss_bytes - (double)rss_bytes;
}

/* Runs the writers for `seconds`, then waits for outstanding events. Returns the total seconds. */
static double write_for(struct watchers_run *run, double seconds)
{
    int64_t start_ns = gb_now_ns();
    run->progress_ns = start_ns;
    run->writes = 0;
    gb_histogram_init(&run->group.latency_ns);
    do {
        for (unsigned i = 0; i < run->group.clients; i++) {
            if (run->writers[i].outstanding == 0) {
                send_put(run, i);
            }
        }
        poll_once(run, run->client);
    } while (run->first_error == NULL && (double)(gb_now_ns() - start_ns) < seconds * 1e9);
    drain(run, run->client);
    return (double)(gb_now_ns() - start_ns) / 1e9;
}

/* Establishes the watches, warms up for a fifth of the duration, measures, and adds the row. */
static int measure(struct watchers_run *run, struct gb_cbench_rows *rows,
                   struct goblin_error *error)
{
    const struct gb_cbench_nodes *nodes = run->nodes;
    struct gb_cbench_row shared = {.topology = nodes->topology,
                                   .case_id = GB_CBENCH_WATCHERS,
                                   .cpu_us_per_op = NAN,
                                   .client_cpu_us_per_op = NAN,
                                   .router_cpu_us_per_op = NAN,
                                   .round_trip_ms = NAN};
    establish_watches(run);
    (void)write_for(run, nodes->options->duration_s / 5);
    double cpu_s = leader_usage(run).cpu_s;
    int64_t client_cpu_ms = gb_clock_read_ms(CLOCK_THREAD_CPUTIME_ID);
    double seconds = write_for(run, nodes->options->duration_s);
    double writes = (double)run->writes;
    shared.client_cpu_us_per_op =
        (double)(gb_clock_read_ms(CLOCK_THREAD_CPUTIME_ID) - client_cpu_ms) * 1e3 / writes;
    run->figures.leader_cpu_us = (leader_usage(run).cpu_s - cpu_s) * 1e6 / writes;
    (void)goblin_client_poll(run->idle, 0);
    if (run->first_error != NULL) {
        return gb_explain_fail(error, -EIO, "with %" PRIu64 " watches: %s",
                               run->figures.others + run->figures.receivers, run->first_error);
    }
    gb_cbench_nodes_usage(nodes, &cpu_s, &shared.rss_peak_bytes);
    struct gb_cbench_row *row = gb_cbench_rows_add(rows, &shared, &run->group, seconds, error);
    if (row == NULL) {
        return -EIO;
    }
    row->watches = run->figures;
    /* The histogram has one sample per event, so the row's rate so far is that of the events. */
    row->watches.events_per_s = row->qps;
    row->qps = writes / seconds;
    row->max_ms = NAN;
    return 0;
}

size_t gb_cbench_watchers_plan(const struct gb_cbench_options *options,
                               struct gb_cbench_watches plan[GB_CBENCH_WATCH_ROWS])
{
    size_t count = 0;
    plan[count++] = (struct gb_cbench_watches){.receivers = 1};
    if (options->watchers > FEW_WATCHES) {
        plan[count++] = (struct gb_cbench_watches){.receivers = 1, .others = FEW_WATCHES};
    }
    plan[count++] = (struct gb_cbench_watches){.receivers = 1, .others = options->watchers};
    plan[count++] = (struct gb_cbench_watches){.receivers = options->watchers};
    return count;
}

int gb_cbench_watchers(struct gb_cbench_nodes *nodes, struct gb_cbench_rows *rows,
                       struct goblin_error *error)
{
    struct watchers_run *run = calloc(1, sizeof(*run));
    if (run == NULL) {
        return gb_explain_fail(error, -ENOMEM, "out of memory");
    }
    run->nodes = nodes;
    run->figures = nodes->watches;
    run->group.clients = nodes->options->clients[0];
    run->watchers = calloc(run->figures.receivers + run->figures.others, sizeof(*run->watchers));
    run->seen = calloc(run->figures.receivers * run->group.clients, sizeof(*run->seen));
    run->client = gb_cbench_nodes_connect(nodes, nodes->leader, error);
    run->idle = gb_cbench_nodes_connect(nodes, nodes->leader, error);
    int rc;
    if (run->watchers == NULL || run->seen == NULL || run->client == NULL || run->idle == NULL) {
        rc = gb_explain_fail(error, -ENOMEM, "out of memory");
    } else {
        rc = measure(run, rows, error);
    }
    goblin_client_close(run->client);
    goblin_client_close(run->idle);
    free(run->seen);
    free(run->watchers);
    free(run);
    return rc;
}
