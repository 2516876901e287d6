/*
 * The command `goblin-bench cluster`: starts and measures one cluster at a time, then writes the
 * reports. docs/man/goblin-bench.1 describes the method.
 *
 *     options.c                        the command line
 *     wan.c, router.c, ping.c          the simulated network
 *     system_goblin.c, system_etcd.c   drivers that configure a system and send it requests
 *     nodes.c                          the node processes
 *     load.c                           the load generator
 *     measure.c                        the steady-load cases
 *     failover.c, stall.c, memory.c    the cases that measure an event, such as a leader's death
 *     http.c                           single HTTP requests to a Goblin node
 *     watchers.c                       the cost of prefix watches
 *     overload.c                       writes concurrent with many range reads and watches
 *     scale.c, scale_*.c               the cases with much data: copies, watchers, routers
 *     rows.c, tables.c, plots.c        the results and reports
 */
#include "bench/cluster/cluster.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/explain.h"
#include "base/json.h"
#include "bench/cluster/scale.h"
#include "bench/report/report_parts.h"
#include "bench/util/interrupt.h"
#include "bench/util/scratch.h"

struct bench {
    struct gb_cbench_options options;
    char programs[GB_CBENCH_SYSTEMS][PATH_MAX];
    char scratch[1024];
    struct gb_wan wan;
    struct gb_cbench_rows rows;
    struct gb_scale_runs scale;
};

/* Finds the executable of each selected system. Returns -ENOENT if one is not installed. */
static int find_programs(struct bench *bench, struct goblin_error *error)
{
    char default_path[PATH_MAX];
    for (unsigned i = 0; i < GB_CBENCH_SYSTEMS; i++) {
        const char *name = bench->options.programs[i];
        name = name != NULL ? name : gb_net_server_find_goblin(default_path);
        if (gb_cbench_has(bench->options.systems, i) &&
            gb_net_server_find_program(name, bench->programs[i]) < 0) {
            return gb_explain_fail(error, -ENOENT,
                                   "%s is not installed; install it%s or leave it out of --systems",
                                   name, i == GB_CBENCH_ETCD ? " (Debian: etcd-server)" : "");
        }
    }
    return 0;
}

static int run_cases(struct gb_cbench_nodes *nodes, unsigned cases, struct bench *bench,
                     struct goblin_error *error)
{
    struct gb_cbench_rows *rows = &bench->rows;
    switch (nodes->event_case) {
    case GB_CBENCH_WATCH_START:
        gb_scale_measure(nodes, &bench->scale);
        return 0;
    case GB_CBENCH_FAILOVER:
        return gb_cbench_failover(nodes, rows, error);
    case GB_CBENCH_OVERLOAD:
        return gb_cbench_overload(nodes, rows, error);
    case GB_CBENCH_STALL:
        return gb_cbench_stall(nodes, rows, error);
    case GB_CBENCH_MEMORY:
        return gb_cbench_memory(nodes, rows, error);
    case GB_CBENCH_WATCHERS:
        return gb_cbench_watchers(nodes, rows, error);
    default:
        return gb_cbench_measure(nodes, cases, rows, error);
    }
}

/* Starts a fresh cluster as the template `nodes` describes, runs the cases in the mask `cases` on
 * it, and stops it. Does nothing if the mask is empty or the system is not selected. */
static int run_cluster(struct bench *bench, struct gb_cbench_nodes nodes, unsigned cases,
                       struct goblin_error *error)
{
    cases &= gb_cbench_cases_of(&bench->options, nodes.system_id);
    if (cases == 0 || !gb_cbench_has(bench->options.systems, nodes.system_id)) {
        return 0;
    }
    nodes.options = &bench->options;
    nodes.system = nodes.system_id == GB_CBENCH_GOBLIN ? &gb_cbench_goblin : &gb_cbench_etcd;
    nodes.program = bench->programs[nodes.system_id];
    nodes.scratch = bench->scratch;
    nodes.wan = &bench->wan;
    nodes.size_bytes = nodes.event_case == GB_CBENCH_MEMORY ? gb_cbench_memory_size(&bench->options)
                                                            : bench->options.size_bytes;
    int rc = gb_cbench_nodes_start(&nodes, error);
    if (rc >= 0) {
        rc = run_cases(&nodes, cases, bench, error);
    }
    gb_cbench_nodes_stop(&nodes);
    if (rc < 0) {
        gb_explain_wrap(error, "%s, %s", gb_cbench_system_names[nodes.system_id],
                        gb_cbench_topology_names[nodes.topology]);
    }
    return rc;
}

/* Runs the case `which`, if selected, on clusters of its own: first on Goblin, then on etcd if the
 * case supports etcd. The case `watchers` needs one Goblin cluster per row. */
static int run_event_case(struct bench *bench, enum gb_cbench_topology topology,
                          enum gb_cbench_case which, struct goblin_error *error)
{
    unsigned cases = bench->options.cases & 1u << which;
    struct gb_cbench_nodes nodes = {.system_id = GB_CBENCH_GOBLIN,
                                    .topology = topology,
                                    .leader_reads = which == GB_CBENCH_OVERLOAD ? GB_CBENCH_QUORUM
                                                                                : GB_CBENCH_LEASE,
                                    .event_case = which};
    struct gb_cbench_watches plan[GB_CBENCH_WATCH_ROWS] = {};
    size_t count = which == GB_CBENCH_WATCHERS ? gb_cbench_watchers_plan(&bench->options, plan) : 1;
    int rc = 0;
    for (size_t i = 0; rc >= 0 && i < count; i++) {
        nodes.watches = plan[i];
        rc = run_cluster(bench, nodes, cases, error);
    }
    nodes.system_id = GB_CBENCH_ETCD;
    if (rc >= 0) {
        rc = run_cluster(bench, nodes, cases, error);
    }
    if (rc < 0) {
        gb_explain_wrap(error, "%s", gb_cbench_case_names[which]);
    }
    return rc;
}

/* Runs all selected cases in one topology. The mode of leader reads (lease or quorum) is a setting
 * of Goblin's nodes, so quorum reads need a second Goblin cluster. */
static int run_topology(struct bench *bench, enum gb_cbench_topology topology,
                        struct goblin_error *error)
{
    unsigned cases = bench->options.cases & GB_CBENCH_STEADY_CASES;
    struct gb_cbench_nodes nodes = {
        .system_id = GB_CBENCH_GOBLIN, .topology = topology, .leader_reads = GB_CBENCH_LEASE};
    int rc = run_cluster(bench, nodes, cases, error);
    nodes.leader_reads = GB_CBENCH_QUORUM;
    if (rc >= 0) {
        rc = run_cluster(bench, nodes, cases & 1u << GB_CBENCH_LEADER_READ, error);
    }
    nodes.system_id = GB_CBENCH_ETCD;
    if (rc >= 0) {
        rc = run_cluster(bench, nodes, cases, error);
    }
    for (unsigned which = GB_CBENCH_FAILOVER; rc >= 0 && which < GB_CBENCH_WATCH_START; which++) {
        rc = run_event_case(bench, topology, which, error);
    }
    nodes.event_case = GB_CBENCH_WATCH_START;
    for (nodes.system_id = 0; rc >= 0 && nodes.system_id < GB_CBENCH_SYSTEMS; nodes.system_id++) {
        rc = run_cluster(bench, nodes, GB_CBENCH_SCALE_CASES, error);
    }
    return rc;
}

/* Creates the scratch directory and the network, runs every selected topology, and cleans up. */
static int run_all(struct bench *bench, struct goblin_error *error)
{
    const struct gb_cbench_options *options = &bench->options;
    int rc = gb_scratch_make(options->dir, error);
    if (rc >= 0) {
        rc = gb_scratch_make(options->out, error);
    }
    if (rc < 0) {
        return rc;
    }
    (void)snprintf(bench->scratch, sizeof(bench->scratch), "%s/goblin-cluster-XXXXXX",
                   options->dir);
    if (mkdtemp(bench->scratch) == NULL) {
        return gb_explain_fail(error, -EIO, "%s: %s", options->dir, strerror(errno));
    }
    rc = gb_wan_open(&bench->wan, (unsigned)options->nodes, options->round_trip_ms, error);
    if (rc >= 0) {
        for (unsigned i = 0; rc >= 0 && i < GB_CBENCH_TOPOLOGIES; i++) {
            rc = gb_cbench_has(options->topologies, i) ? run_topology(bench, i, error) : 0;
        }
        gb_wan_close(&bench->wan);
    }
    (void)gb_scratch_remove(bench->scratch);
    return rc;
}

/* ---- reports ------------------------------------------------------------------------------- */

static void write_row(struct gb_json *json, const struct gb_cbench_row *row)
{
    gb_json_object(json, NULL);
    gb_json_string(json, "system", gb_cbench_system_names[row->system]);
    gb_json_string(json, "topology", gb_cbench_topology_names[row->topology]);
    gb_json_string(json, "pressure", gb_cbench_pressure_names[row->pressure]);
    gb_json_string(json, "case", gb_cbench_case_names[row->case_id]);
    gb_json_string(json, "operation", gb_cbench_operation(row));
    if (row->mode == GB_CBENCH_NO_READ) {
        gb_json_null(json, "read_mode");
    } else {
        gb_json_string(json, "read_mode", gb_cbench_mode_names[row->mode]);
    }
    gb_json_unsigned(json, "clients", row->clients);
    gb_json_rounded(json, "qps", row->qps, 1);
    gb_json_rounded(json, "p50_ms", row->p50_ms, 3);
    gb_json_rounded(json, "p99_ms", row->p99_ms, 3);
    gb_json_rounded(json, "cpu_us_per_op", row->cpu_us_per_op, 1);
    gb_json_unsigned(json, "rss_peak_bytes", row->rss_peak_bytes);
    gb_json_rounded(json, "client_cpu_us_per_op", row->client_cpu_us_per_op, 1);
    gb_json_rounded(json, "router_cpu_us_per_op", row->router_cpu_us_per_op, 1);
    gb_json_rounded(json, "round_trip_ms", row->round_trip_ms, 3);
    gb_json_unsigned(json, "failed", row->failed);
    gb_json_rounded(json, "max_ms", row->max_ms, 3);
    if (row->event == GB_CBENCH_NO_EVENT) {
        gb_json_null(json, "event");
    } else {
        gb_json_string(json, "event", gb_cbench_event_names[row->event]);
    }
    if (row->case_id == GB_CBENCH_WATCHERS) {
        gb_json_unsigned(json, "watchers", row->watches.receivers);
        gb_json_unsigned(json, "other_watches", row->watches.others);
        gb_json_rounded(json, "events_per_s", row->watches.events_per_s, 1);
        gb_json_rounded(json, "leader_cpu_us_per_op", row->watches.leader_cpu_us, 1);
        gb_json_rounded(json, "establish_ms", row->watches.establish_ms, 3);
        gb_json_rounded(json, "rss_growth_bytes", row->watches.rss_growth_bytes, 0);
    }
    if (row->case_id == GB_CBENCH_OVERLOAD) {
        gb_json_unsigned(json, "elections", row->overload.elections);
        gb_json_rounded(json, "entries_per_s", row->overload.entries_per_s, 1);
        gb_json_rounded(json, "events_per_s", row->overload.events_per_s, 1);
        gb_json_unsigned(json, "failed_pages", row->overload.failed_pages);
        gb_json_unsigned(json, "ended_watches", row->overload.ended_watches);
    }
    gb_json_end(json);
}

static int write_json(const struct bench *bench, struct goblin_error *error)
{
    struct gb_json json;
    FILE *file = fopen(bench->options.json, "we");
    if (file == NULL) {
        return gb_explain_fail(error, -EIO, "%s: %s", bench->options.json, strerror(errno));
    }
    gb_json_init(&json, file);
    gb_json_array(&json, NULL);
    for (size_t i = 0; i < bench->rows.count; i++) {
        write_row(&json, &bench->rows.list[i]);
    }
    gb_scale_write_json(&json, &bench->scale);
    gb_json_end(&json);
    int rc = gb_json_finish(&json);
    return fclose(file) == 0 && rc >= 0
               ? 0
               : gb_explain_fail(error, -EIO, "%s: cannot write", bench->options.json);
}

/* Prints the tables, and writes cluster.md, the plots and the optional JSON file. */
static int write_reports(const struct bench *bench, struct goblin_error *error)
{
    gb_cbench_print_tables(stdout, &bench->options, &bench->rows);
    gb_scale_print(stdout, &bench->scale);
    int rc = bench->options.json != NULL ? write_json(bench, error) : 0;
    FILE *file = rc < 0 ? NULL : gb_report_create(bench->options.out, "cluster.md", error);
    if (file == NULL) {
        return -EIO;
    }
    gb_cbench_print_tables(file, &bench->options, &bench->rows);
    gb_scale_print(file, &bench->scale);
    rc = gb_report_finish(bench->options.out, file, "cluster.md", error);
    if (rc < 0) {
        return rc;
    }
    return gb_cbench_draw_plots(bench->options.out, &bench->rows, error);
}

/* Returns whether `rc` is a success. Prints the error otherwise. */
static bool check_result(int rc, const struct goblin_error *error)
{
    if (rc < 0) {
        fprintf(stderr, "goblin-bench cluster: %s\n", error->text);
    }
    return rc >= 0;
}

int gb_cmd_cluster(int argc, char **argv)
{
    struct bench bench = {};
    struct goblin_error error = {};
    int rc = gb_cbench_options_parse(&bench.options, argc, argv, &error);
    if (rc != 0) {
        return check_result(rc, &error) ? 0 : 2;
    }
    gb_interrupt_catch();
    bool ok = check_result(find_programs(&bench, &error), &error) &&
              check_result(run_all(&bench, &error), &error);
    for (size_t i = 0; i < bench.scale.count; i++) {
        ok = check_result(bench.scale.list[i].status, &bench.scale.list[i].error) && ok;
    }
    if (bench.rows.count + bench.scale.count > 0) { /* report partial results after a failure */
        ok = check_result(write_reports(&bench, &error), &error) && ok;
    }
    free(bench.rows.list);
    return ok ? 0 : 1;
}
