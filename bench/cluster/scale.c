/* Fills a cluster, runs the scale cases on it and reports their figures: see scale.h. */
#include "bench/cluster/scale.h"

#include <errno.h>
#include <math.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/clock.h"
#include "base/explain.h"
#include "bench/util/interrupt.h"
#include "bench/util/markdown.h"

#define FILL_IN_FLIGHT 8u

void gb_scale_report(struct gb_scale_run *run, const char *group, const char *name, double value)
{
    GB_ASSERT(run->figure_count < GB_SCALE_FIGURES_MAX);
    if (isfinite(value)) {
        size_t i = run->figure_count++;
        (void)snprintf(run->figures[i].name, sizeof(run->figures[i].name), "%s_%s", group, name);
        run->figures[i].value = value;
    }
}

int64_t gb_scale_deadline(const struct gb_scale_run *run)
{
    return gb_now_ns() + (int64_t)(run->nodes->options->timeout_s * 1e9);
}

bool gb_scale_is_late(int64_t until_ns)
{
    return gb_now_ns() > until_ns || gb_interrupt_seen();
}

double gb_scale_seconds_since(int64_t start_ns)
{
    return (double)(gb_now_ns() - start_ns) / 1e9;
}

int gb_scale_sleep(struct gb_scale_run *run, double seconds)
{
    int64_t start_ns = gb_now_ns();
    int rc = 0;
    while (rc == 0 && gb_scale_seconds_since(start_ns) < seconds) {
        (void)nanosleep(&(struct timespec){.tv_nsec = 10000000}, NULL);
        rc = gb_cbench_nodes_check(run->nodes, &run->error);
    }
    return rc;
}

int gb_scale_wait_current(struct gb_scale_run *run, unsigned id)
{
    int64_t until_ns = gb_scale_deadline(run);
    int rc = 0;
    while (rc == 0 && !run->nodes->system->scale->is_current(id)) {
        if (gb_now_ns() > until_ns) {
            return gb_explain_fail(&run->error, -ETIMEDOUT,
                                   "node %u has not caught up within --timeout", id);
        }
        rc = gb_scale_sleep(run, 0.02);
    }
    return rc;
}

static double data_bytes(const struct gb_cbench_options *options)
{
    return (double)options->keys * (double)options->value_bytes;
}

double gb_scale_resident_share(const struct gb_cbench_nodes *nodes)
{
    if (nodes->system_id != GB_CBENCH_GOBLIN) {
        return NAN;
    }
    return gb_cbench_http_metric(nodes->leader, "goblin_resident_bytes") /
           data_bytes(nodes->options);
}

static int fill(struct gb_scale_run *run)
{
    const struct gb_cbench_options *options = run->nodes->options;
    struct gb_scale_writer writer = {
        .in_flight_max = FILL_IN_FLIGHT, .batch_keys = GB_SCALE_BATCH_KEYS, .keys = options->keys};
    gb_scale_report(run, "data", "keys", (double)options->keys);
    gb_scale_report(run, "data", "mib", data_bytes(options) / GB_MIB);
    if (run->system == GB_CBENCH_GOBLIN) {
        gb_scale_report(run, "data", "over_memory",
                        data_bytes(options) / (double)options->memory_bytes);
        gb_scale_report(run, "node", "memory_mib", (double)options->memory_bytes / GB_MIB);
        gb_scale_report(run, "node", "size_mib", (double)options->size_bytes / GB_MIB);
    }
    int rc = gb_scale_writer_run(&writer, run);
    gb_scale_report(run, "fill", "s", writer.seconds);
    return rc;
}

/* Restarts the nodes that a failed case has left stopped, and waits until all have caught up. */
static int settle(struct gb_scale_run *run)
{
    struct gb_cbench_nodes *nodes = run->nodes;
    int rc = 0;
    for (unsigned id = 1; rc >= 0 && id <= nodes->options->nodes; id++) {
        rc = nodes->servers[id].pid == 0 ? gb_cbench_nodes_spawn(nodes, id, &run->error) : 0;
        if (rc >= 0) {
            rc = gb_scale_wait_current(run, id);
        }
    }
    if (rc < 0) {
        return rc;
    }
    return gb_cbench_nodes_place(nodes, &run->error);
}

static int run_case(struct gb_cbench_nodes *nodes, struct gb_scale_runs *runs, const char *name,
                    int (*measure)(struct gb_scale_run *run))
{
    struct gb_scale_run *run = &runs->list[runs->count++];
    int64_t start_ns = gb_now_ns();
    double cpu_s = 0;
    uint64_t peak_bytes = 0;
    *run = (struct gb_scale_run){
        .nodes = nodes, .system = nodes->system_id, .topology = nodes->topology, .name = name};
    int rc = settle(run);
    run->status = rc < 0 ? rc : measure(run);
    run->nodes = NULL;
    gb_cbench_nodes_usage(nodes, &cpu_s, &peak_bytes);
    gb_scale_report(run, "rss", "peak_mib", (double)peak_bytes / GB_MIB);
    fprintf(stderr, "%-6s %-11s %s after %.1f s\n", gb_cbench_system_names[run->system], name,
            run->status < 0 ? "FAILED" : "done", gb_scale_seconds_since(start_ns));
    return run->status;
}

void gb_scale_measure(struct gb_cbench_nodes *nodes, struct gb_scale_runs *runs)
{
    static int (*const cases[GB_CBENCH_CASES])(struct gb_scale_run *) = {
        [GB_CBENCH_WATCH_START] = gb_scale_watch_start, [GB_CBENCH_BACKUP] = gb_scale_backup,
        [GB_CBENCH_BUSY_COPY] = gb_scale_copy,          [GB_CBENCH_IDLE_COPY] = gb_scale_idle_copy,
        [GB_CBENCH_ROUTERS] = gb_scale_routers,         [GB_CBENCH_RESTART] = gb_scale_restart,
    };
    unsigned chosen = gb_cbench_cases_of(nodes->options, nodes->system_id);
    if (run_case(nodes, runs, "fill", fill) < 0) {
        return;
    }
    for (unsigned i = GB_CBENCH_WATCH_START; i < GB_CBENCH_CASES; i++) {
        if (gb_cbench_has(chosen, i)) {
            (void)run_case(nodes, runs, gb_cbench_case_names[i], cases[i]);
        }
    }
}

static void print_labels(FILE *out, const struct gb_scale_run *run, const char *figure)
{
    fprintf(out, "| %s | %s | %s | %s | ", gb_cbench_system_names[run->system],
            gb_cbench_topology_names[run->topology], run->name, figure);
}

void gb_scale_print(FILE *out, const struct gb_scale_runs *runs)
{
    if (runs->count > 0) {
        gb_markdown_header(out, "| system | topology | case | figure | value |");
    }
    for (const struct gb_scale_run *run = runs->list; run < runs->list + runs->count; run++) {
        if (run->status < 0) {
            print_labels(out, run, "FAILED");
            fprintf(out, "%s |\n", run->error.text);
        }
        for (size_t i = 0; i < run->figure_count; i++) {
            double value = run->figures[i].value;
            print_labels(out, run, run->figures[i].name);
            fprintf(out, value >= 100 ? "%.0f |\n" : "%.3g |\n", value);
        }
    }
}

void gb_scale_write_json(struct gb_json *json, const struct gb_scale_runs *runs)
{
    for (const struct gb_scale_run *run = runs->list; run < runs->list + runs->count; run++) {
        gb_json_object(json, NULL);
        gb_json_string(json, "system", gb_cbench_system_names[run->system]);
        gb_json_string(json, "topology", gb_cbench_topology_names[run->topology]);
        gb_json_string(json, "case", run->name);
        if (run->status < 0) {
            gb_json_string(json, "error", run->error.text);
        }
        for (size_t i = 0; i < run->figure_count; i++) {
            gb_json_rounded(json, run->figures[i].name, run->figures[i].value, 3);
        }
        gb_json_end(json);
    }
}
