/* The scale cases `backup`, `copy`, `idle-copy` and `restart`. */
#include <errno.h>
#include <inttypes.h>
#include <math.h>

#include "base/clock.h"
#include "base/explain.h"
#include "bench/cluster/scale.h"

#define PROBES_PER_S  500u
#define IN_FLIGHT_MAX 16384u

static double quantile_ms(const struct gb_scale_writer *writer, double quantile)
{
    return writer->latency_ns.count > 0 ? gb_histogram_quantile(&writer->latency_ns, quantile) / 1e6
                                        : (double)NAN;
}

static void report_latency(struct gb_scale_run *run, const char *group,
                           const struct gb_scale_writer *writer)
{
    gb_scale_report(run, group, "p50_ms", quantile_ms(writer, 0.5));
    gb_scale_report(run, group, "p99_ms", quantile_ms(writer, 0.99));
    gb_scale_report(run, group, "failed", (double)writer->failed);
    if (writer->failed > 0) {
        fprintf(stderr, "%s: the last failed write: %s\n", run->name, writer->last_error.text);
    }
}

static int write_for_duration(struct gb_scale_run *run, struct gb_scale_writer *writer)
{
    int rc = gb_cbench_nodes_place(run->nodes, &run->error);
    if (rc >= 0) {
        rc = gb_scale_writer_start(writer, run, run->nodes->leader);
    }
    if (rc >= 0) {
        rc = gb_scale_sleep(run, run->nodes->options->duration_s);
    }
    gb_scale_writer_finish(writer);
    return rc;
}

/* Measures writes before, during and after an event, which starts its writer itself. The ratios
 * refer to the faster of the two quiet periods. */
static int compare_writes(struct gb_scale_run *run,
                          int (*event)(struct gb_scale_run *run, struct gb_scale_writer *writer))
{
    struct gb_scale_writer before = {.in_flight_max = IN_FLIGHT_MAX, .per_s = PROBES_PER_S};
    struct gb_scale_writer during = before;
    struct gb_scale_writer after = before;
    int rc = write_for_duration(run, &before);
    if (rc >= 0) {
        rc = event(run, &during);
    }
    gb_scale_writer_finish(&during);
    if (rc >= 0) {
        rc = write_for_duration(run, &after);
    }
    report_latency(run, "before", &before);
    report_latency(run, "during", &during);
    gb_scale_report(run, "during", "writes", (double)during.latency_ns.count);
    report_latency(run, "after", &after);
    double p50_ms = fmin(quantile_ms(&before, 0.5), quantile_ms(&after, 0.5));
    double p99_ms = fmin(quantile_ms(&before, 0.99), quantile_ms(&after, 0.99));
    gb_scale_report(run, "p50", "ratio", quantile_ms(&during, 0.5) / p50_ms);
    gb_scale_report(run, "p99", "ratio", quantile_ms(&during, 0.99) / p99_ms);
    if (rc >= 0 && during.failed > 0) {
        return gb_explain_fail(&run->error, -EIO, "writes failed: %s", during.last_error.text);
    }
    return rc;
}

static void report_transfer(struct gb_scale_run *run, int64_t start_ns)
{
    double seconds = gb_scale_seconds_since(start_ns);
    gb_scale_report(run, "transfer", "s", seconds);
    gb_scale_report(run, "objects", "per_s", (double)run->nodes->options->keys / seconds);
}

static int take_backup(struct gb_scale_run *run, struct gb_scale_writer *writer)
{
    const struct gb_cbench_nodes *nodes = run->nodes;
    uint64_t bytes = 0;
    gb_scale_report(run, "resident", "share", gb_scale_resident_share(nodes));
    int64_t start_ns = gb_now_ns();
    int rc = gb_scale_writer_start(writer, run, nodes->leader);
    if (rc >= 0) {
        rc = nodes->system->scale->backup(run, &bytes);
    }
    if (rc < 0) {
        return rc;
    }
    if (bytes < nodes->options->keys * nodes->options->value_bytes) {
        return gb_explain_fail(&run->error, -EIO, "the backup has only %" PRIu64 " bytes", bytes);
    }
    report_transfer(run, start_ns);
    return 0;
}

int gb_scale_backup(struct gb_scale_run *run)
{
    return compare_writes(run, take_backup);
}

static double count_copies(const struct gb_scale_run *run, unsigned id)
{
    return gb_cbench_http_metric(id, run->nodes->system->scale->copies_metric);
}

/* Waits until node `id` receives a copy, or has received one. Sets *start_ns to the time of the
 * node's first response. */
static int wait_for_copy(struct gb_scale_run *run, unsigned id, int64_t *start_ns)
{
    int64_t until_ns = gb_scale_deadline(run);
    int rc = 0;
    for (*start_ns = 0; rc == 0; rc = gb_scale_sleep(run, 0.01)) {
        double begun = gb_cbench_http_metric(id, run->nodes->system->scale->copy_begun_metric) +
                       count_copies(run, id);
        *start_ns = *start_ns == 0 && !isnan(begun) ? gb_now_ns() : *start_ns;
        if (begun > 0) {
            return 0;
        }
        if (gb_now_ns() > until_ns) {
            return gb_explain_fail(&run->error, -ETIMEDOUT,
                                   "node %u began no copy within --timeout: raise --keys", id);
        }
    }
    return rc;
}

/* Makes the farthest follower take a full copy. `writer` may be NULL. */
static int take_copy(struct gb_scale_run *run, struct gb_scale_writer *writer)
{
    struct gb_cbench_nodes *nodes = run->nodes;
    unsigned id = nodes->far_id;
    int64_t start_ns = 0;
    (void)gb_net_server_stop(&nodes->servers[id]);
    gb_scale_report(run, "resident", "share", gb_scale_resident_share(nodes));
    int rc = nodes->system->scale->force_copy(run, id);
    if (rc >= 0) {
        rc = gb_cbench_nodes_spawn(nodes, id, &run->error);
    }
    if (rc >= 0) {
        rc = wait_for_copy(run, id, &start_ns);
    }
    if (rc >= 0 && writer != NULL) {
        rc = gb_scale_writer_start(writer, run, nodes->leader);
    }
    if (rc >= 0 && count_copies(run, id) > 0) {
        return gb_explain_fail(&run->error, -EIO,
                               "the copy was too short to measure: raise --keys");
    }
    if (rc >= 0) {
        rc = gb_scale_wait_current(run, id);
    }
    if (rc < 0) {
        return rc;
    }
    if (!(count_copies(run, id) > 0)) {
        return gb_explain_fail(&run->error, -EIO, "node %u reports no complete copy", id);
    }
    report_transfer(run, start_ns);
    return 0;
}

int gb_scale_copy(struct gb_scale_run *run)
{
    return compare_writes(run, take_copy);
}

int gb_scale_idle_copy(struct gb_scale_run *run)
{
    return take_copy(run, NULL);
}

struct restarts {
    struct gb_scale_writer writer;
    unsigned count;
    double copies;
    double catch_up_sum_s;
    double catch_up_max_s;
};

/* Sums the copies of all running nodes. Returns NaN if one does not respond. */
static double count_all_copies(const struct gb_scale_run *run)
{
    double copies = 0;
    for (unsigned id = 1; id <= run->nodes->options->nodes; id++) {
        copies += run->nodes->servers[id].pid > 0 ? count_copies(run, id) : 0;
    }
    return copies;
}

/* Stops node `id` for --down and lets it catch up, with the writer connected to another node. */
static int restart_node(struct gb_scale_run *run, unsigned id, struct restarts *restarts)
{
    struct gb_cbench_nodes *nodes = run->nodes;
    int rc = gb_cbench_nodes_place(nodes, &run->error);
    unsigned target = id == nodes->leader ? nodes->near_id : nodes->leader;
    if (rc >= 0) {
        rc = gb_scale_writer_start(&restarts->writer, run, target);
    }
    if (rc < 0) {
        return rc;
    }
    rc = gb_scale_sleep(run, nodes->options->duration_s / 5);
    (void)gb_net_server_stop(&nodes->servers[id]);
    double copies = count_all_copies(run);
    if (rc >= 0) {
        rc = gb_scale_sleep(run, nodes->options->down_s);
    }
    int64_t start_ns = gb_now_ns();
    if (rc >= 0) {
        rc = gb_cbench_nodes_spawn(nodes, id, &run->error);
    }
    if (rc >= 0) {
        rc = gb_scale_wait_current(run, id);
    }
    double seconds = gb_scale_seconds_since(start_ns);
    restarts->count++;
    restarts->catch_up_sum_s += seconds;
    restarts->catch_up_max_s = fmax(restarts->catch_up_max_s, seconds);
    restarts->copies += count_all_copies(run) - copies;
    gb_scale_writer_finish(&restarts->writer);
    if (rc >= 0 && isnan(restarts->copies)) {
        return gb_explain_fail(&run->error, -EIO, "a node does not report its copies");
    }
    return rc;
}

int gb_scale_restart(struct gb_scale_run *run)
{
    struct restarts restarts = {
        .writer = {.in_flight_max = IN_FLIGHT_MAX, .per_s = run->nodes->options->restart_per_s}};
    unsigned count = (unsigned)run->nodes->options->nodes;
    unsigned leader = run->nodes->leader;
    int rc = 0;
    for (unsigned i = 0; rc >= 0 && i < count; i++) {
        rc = restart_node(run, (leader + i) % count + 1, &restarts);
    }
    gb_scale_report(run, "restarted", "nodes", restarts.count);
    gb_scale_report(run, "full", "copies", restarts.copies);
    gb_scale_report(run, "catch_up", "mean_s", restarts.catch_up_sum_s / restarts.count);
    gb_scale_report(run, "catch_up", "max_s", restarts.catch_up_max_s);
    gb_scale_report(run, "writes", "per_s",
                    (double)restarts.writer.latency_ns.count / restarts.writer.seconds);
    report_latency(run, "writes", &restarts.writer);
    return rc;
}
