/*
 * The six steady-load cases. For each case and client count, this file chooses the requests and the
 * target node, runs the load, and records throughput, latency and CPU time.
 */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "base/explain.h"
#include "bench/cluster/cluster.h"

#define LOW_READERS      1u
#define ALL_KEYS_CLIENTS 256u
/* Attempts at a run if the leader changes; also retries of a pass that puts all keys. */
#define TRIES            3
/* Retries of a pass of stale reads over all keys, while a follower catches up. */
#define CATCH_UP_TRIES   100

enum { WRITERS, READERS };

/* CPU seconds used during a run. */
struct cost {
    double nodes_s;
    double client_s;
    double router_s;
};

/* The measurement of one case at one client count. */
struct case_measurement {
    struct gb_cbench_nodes *nodes;
    struct gb_cbench_row row; /* the fields that the run's read and write rows share */
    struct gb_cbench_group groups[2];
    void *connection;
    double seconds;
    struct cost cost;
    struct gb_ping ping;
};

int gb_cbench_send_to_all_keys(const struct gb_cbench_nodes *nodes, enum gb_cbench_verb verb,
                               uint64_t keys, struct goblin_error *error)
{
    struct gb_cbench_group groups[2];
    void *connection = gb_cbench_nodes_connect(
        nodes, verb == GB_CBENCH_PUT ? nodes->leader : nodes->near_id, error);
    for (int i = 0; connection != NULL; i++) {
        groups[0] = (struct gb_cbench_group){
            .verb = verb, .clients = ALL_KEYS_CLIENTS, .in_order = true, .keys = keys};
        groups[1].clients = 0;
        gb_histogram_init(&groups[0].latency_ns);
        if (gb_cbench_load(nodes->system, &connection, groups, GB_CBENCH_UNLIMITED_S, error) < 0) {
            break;
        }
        bool clean = groups[0].failed + groups[0].wrong == 0;
        if (clean || i == (verb == GB_CBENCH_PUT ? TRIES : CATCH_UP_TRIES)) {
            nodes->system->close(connection);
            if (clean) {
                return 0;
            }
            return gb_explain_fail(error, -EIO, "cannot store the keys: %s",
                                   groups[0].failed > 0 ? groups[0].last_error
                                                        : "a follower lacks some");
        }
        (void)nanosleep(&(struct timespec){.tv_nsec = 100000000}, NULL);
    }
    return -EIO;
}

/* ---- one run ------------------------------------------------------------------------------- */

/* Sets up the writer and reader groups for the run's case, and resets the results. At extreme
 * pressure, a mixed case splits `clients` evenly. Low pressure ignores `clients` and uses fixed
 * counts. */
static void init_groups(struct case_measurement *run, unsigned clients)
{
    enum gb_cbench_case which = run->row.case_id;
    bool low = run->row.pressure == GB_CBENCH_LOW;
    bool reads = which != GB_CBENCH_WRITE && which != GB_CBENCH_DELETE;
    bool writes = which != GB_CBENCH_LEADER_READ && which != GB_CBENCH_FOLLOWER_READ;
    unsigned share = reads && writes ? clients / 2 : clients;
    unsigned writers = low ? GB_CBENCH_LOW_WRITERS : share;
    unsigned readers = low ? LOW_READERS : share;
    run->groups[WRITERS] = (struct gb_cbench_group){
        .verb = which == GB_CBENCH_DELETE ? GB_CBENCH_REMOVE : GB_CBENCH_PUT,
        .clients = writes ? writers : 0,
        .in_order = which == GB_CBENCH_DELETE,
        .keys = run->nodes->options->keys,
    };
    run->groups[READERS] = (struct gb_cbench_group){
        .verb = which == GB_CBENCH_FOLLOWER_READ ? GB_CBENCH_GET_STALE : GB_CBENCH_GET,
        .clients = reads ? readers : 0,
        .absent = which == GB_CBENCH_READ_ABSENT,
        .keys = run->nodes->options->keys,
    };
    gb_histogram_init(&run->groups[WRITERS].latency_ns);
    gb_histogram_init(&run->groups[READERS].latency_ns);
    run->seconds = 0;
    run->cost = (struct cost){};
}

/* Adds the CPU time used so far, multiplied by `sign`, to run->cost. A call with -1 before an
 * interval and one with +1 after it add the interval's CPU time. Also updates the peak RSS. */
static void add_cpu_time(struct case_measurement *run, double sign)
{
    struct timespec thread_cpu;
    double nodes_s = 0;
    gb_cbench_nodes_usage(run->nodes, &nodes_s, &run->row.rss_peak_bytes);
    (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &thread_cpu);
    run->cost.nodes_s += sign * nodes_s;
    run->cost.client_s += sign * ((double)thread_cpu.tv_sec + (double)thread_cpu.tv_nsec / 1e9);
    run->cost.router_s += sign * gb_wan_cpu_s(run->nodes->wan);
}

/* Runs the load until run->seconds reaches `seconds`. Deletes use up the keys, so after each pass
 * the deleted keys are stored again, outside the measured time. */
static int apply_load(struct case_measurement *run, double seconds, struct goblin_error *error)
{
    struct gb_cbench_group *writers = &run->groups[WRITERS];
    int rc = 0;
    while (rc >= 0 && run->seconds < seconds) {
        add_cpu_time(run, -1);
        double elapsed_s = gb_cbench_load(run->nodes->system, &run->connection, run->groups,
                                          seconds - run->seconds, error);
        add_cpu_time(run, 1);
        run->seconds += elapsed_s;
        rc = elapsed_s < 0 ? -EIO : 0;
        if (rc >= 0 && writers->in_order) {
            rc = gb_cbench_send_to_all_keys(run->nodes, GB_CBENCH_PUT, writers->started, error);
            writers->started = 0;
        }
    }
    return rc;
}

/* Connects, warms up for a fifth of the duration, and then measures while pinging the farthest
 * node. */
static int warm_up_and_measure(struct case_measurement *run, unsigned clients,
                               struct goblin_error *error)
{
    const struct gb_cbench_nodes *nodes = run->nodes;
    double duration_s = nodes->options->duration_s;
    run->connection = gb_cbench_nodes_connect(
        nodes, run->row.case_id == GB_CBENCH_FOLLOWER_READ ? nodes->near_id : nodes->leader, error);
    init_groups(run, clients);
    int rc = run->connection != NULL ? apply_load(run, duration_s / 5, error) : -ENOMEM;
    if (rc >= 0) {
        rc = gb_ping_start(&run->ping, nodes->far_id);
        if (rc < 0) {
            gb_explain_set(error, "cannot ping: %s", strerror(-rc));
        }
    }
    if (rc >= 0) {
        init_groups(run, clients);
        rc = apply_load(run, duration_s, error);
        run->row.round_trip_ms = gb_ping_stop(&run->ping);
    }
    if (run->connection != NULL) {
        nodes->system->close(run->connection);
    }
    return rc;
}

/* ---- rows ---------------------------------------------------------------------------------- */

static void print_progress(const struct gb_cbench_row *row, const char *why)
{
    fprintf(stderr,
            "%-6s %-8s %-13s %-6s %-6s %4u clients: %7.0f/s, p50 %.2f ms, p99 %.2f ms; CPU %.1f + "
            "%.1f client + %.1f router us/op; RSS %" PRIu64 " MiB; round trip %.2f ms\n",
            gb_cbench_system_names[row->system], gb_cbench_topology_names[row->topology],
            gb_cbench_case_names[row->case_id], gb_cbench_operation(row),
            gb_cbench_mode_names[row->mode], row->clients, row->qps, row->p50_ms, row->p99_ms,
            row->cpu_us_per_op, row->client_cpu_us_per_op, row->router_cpu_us_per_op,
            row->rss_peak_bytes >> 20, row->round_trip_ms);
    if (row->failed > 0) {
        fprintf(stderr, "       %" PRIu64 " requests failed and are not counted: %s\n", row->failed,
                why);
    }
}

/* Appends and prints the row of one group. CPU times are divided by the operations of both
 * groups. */
static int add_row(const struct case_measurement *run, const struct gb_cbench_group *group,
                   struct gb_cbench_rows *rows, struct goblin_error *error)
{
    double total =
        (double)(run->groups[WRITERS].latency_ns.count + run->groups[READERS].latency_ns.count);
    struct gb_cbench_row *row = gb_cbench_rows_add(rows, &run->row, group, run->seconds, error);
    if (row == NULL) {
        return -EIO;
    }
    if (group == &run->groups[READERS]) {
        row->mode = group->verb == GB_CBENCH_GET_STALE ? GB_CBENCH_STALE : run->nodes->leader_reads;
    }
    row->total_qps = total / run->seconds;
    row->cpu_us_per_op = run->cost.nodes_s * 1e6 / total;
    row->client_cpu_us_per_op = run->cost.client_s * 1e6 / total;
    row->router_cpu_us_per_op = run->cost.router_s * 1e6 / total;
    print_progress(row, group->last_error);
    return 0;
}

/* Measures one client count and adds a row for each active group. Repeats the run if the leader
 * changed during it, and returns -EAGAIN after TRIES attempts. */
static int measure_once(struct case_measurement *run, unsigned clients, struct gb_cbench_rows *rows,
                        struct goblin_error *error)
{
    int rc = 0;
    for (int tries = 1;; tries++) {
        unsigned leader = run->nodes->leader;
        rc = warm_up_and_measure(run, clients, error);
        if (rc >= 0) {
            rc = gb_cbench_nodes_place(run->nodes, error);
        }
        if (rc < 0 || run->nodes->leader == leader) {
            break;
        }
        if (tries == TRIES) {
            return gb_explain_fail(error, -EAGAIN, "the leader keeps changing");
        }
        fprintf(stderr, "the leader has changed; repeating the run\n");
    }
    for (size_t i = 0; rc >= 0 && i < 2; i++) {
        rc = run->groups[i].clients > 0 ? add_row(run, &run->groups[i], rows, error) : 0;
    }
    return rc;
}

/* Measures the case run->row.case_id at low pressure, then at each client count of extreme
 * pressure, as far as those pressures are selected. */
static int measure_case(struct case_measurement *run, struct gb_cbench_rows *rows,
                        struct goblin_error *error)
{
    const struct gb_cbench_options *options = run->nodes->options;
    int rc = 0;
    if (run->row.case_id == GB_CBENCH_FOLLOWER_READ) {
        /* Wait until the follower has all keys; a stale read could otherwise miss. */
        rc = gb_cbench_send_to_all_keys(run->nodes, GB_CBENCH_GET_STALE, options->keys, error);
    }
    run->row.pressure = GB_CBENCH_LOW;
    if (rc >= 0 && gb_cbench_has(options->pressures, GB_CBENCH_LOW)) {
        rc = measure_once(run, 0, rows, error);
    }
    run->row.pressure = GB_CBENCH_EXTREME;
    for (size_t i = 0;
         rc >= 0 && i < options->step_count && gb_cbench_has(options->pressures, GB_CBENCH_EXTREME);
         i++) {
        rc = measure_once(run, options->clients[i], rows, error);
    }
    if (rc < 0) {
        gb_explain_wrap(error, "%s", gb_cbench_case_names[run->row.case_id]);
    }
    return rc;
}

int gb_cbench_measure(struct gb_cbench_nodes *nodes, unsigned cases, struct gb_cbench_rows *rows,
                      struct goblin_error *error)
{
    struct case_measurement run = {
        .nodes = nodes, .row = {.system = nodes->system_id, .topology = nodes->topology}};
    int rc = gb_cbench_send_to_all_keys(nodes, GB_CBENCH_PUT, nodes->options->keys, error);
    for (; rc >= 0 && run.row.case_id < GB_CBENCH_FAILOVER; run.row.case_id++) {
        rc = gb_cbench_has(cases, run.row.case_id) ? measure_case(&run, rows, error) : 0;
    }
    return rc;
}
