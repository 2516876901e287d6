/* The list of result rows, which the cases append to and the reports read. */
#include <errno.h>
#include <inttypes.h>
#include <math.h>
#include <stdlib.h>

#include "base/explain.h"
#include "bench/cluster/cluster.h"

const char *const gb_cbench_event_names[] = {"", "leader-killed", "copy", "large-value",
                                             "stopped-follower"};

const char *gb_cbench_operation(const struct gb_cbench_row *row)
{
    if (row->mode != GB_CBENCH_NO_READ) {
        return "read";
    }
    return row->case_id == GB_CBENCH_DELETE ? "delete" : "write";
}

struct gb_cbench_row *gb_cbench_rows_add(struct gb_cbench_rows *rows,
                                         const struct gb_cbench_row *shared,
                                         const struct gb_cbench_group *group, double seconds,
                                         struct goblin_error *error)
{
    if (group->wrong > 0 || group->latency_ns.count == 0) {
        gb_explain_set(error, "%" PRIu64 " answers were wrong and %" PRIu64 " requests failed. %s",
                       group->wrong, group->failed, group->last_error);
        return NULL;
    }
    struct gb_cbench_row *list = reallocarray(rows->list, rows->count + 1, sizeof(*list));
    if (list == NULL) {
        gb_explain_set(error, "out of memory");
        return NULL;
    }
    rows->list = list;
    struct gb_cbench_row *row = &list[rows->count++];
    *row = *shared;
    row->clients = group->clients;
    row->failed = group->failed;
    row->qps = seconds > 0 ? (double)group->latency_ns.count / seconds : (double)NAN;
    row->p50_ms = gb_histogram_quantile(&group->latency_ns, 0.5) / 1e6;
    row->p99_ms = gb_histogram_quantile(&group->latency_ns, 0.99) / 1e6;
    row->max_ms = (double)group->longest_gap_ns / 1e6;
    return row;
}

/* Appends and prints the row of an event. The row has the peak RSS, but no CPU times or round
 * trip. */
int gb_cbench_rows_add_event(struct gb_cbench_rows *rows, const struct gb_cbench_nodes *nodes,
                             enum gb_cbench_event event, const struct gb_cbench_group *group,
                             double seconds, struct goblin_error *error)
{
    struct gb_cbench_row shared = {
        .system = nodes->system_id,
        .topology = nodes->topology,
        .pressure = nodes->event_case == GB_CBENCH_MEMORY ? GB_CBENCH_EXTREME : GB_CBENCH_LOW,
        .case_id = nodes->event_case,
        .event = event,
        .cpu_us_per_op = NAN,
        .client_cpu_us_per_op = NAN,
        .router_cpu_us_per_op = NAN,
        .round_trip_ms = NAN,
    };
    double cpu_s = 0;
    gb_cbench_nodes_usage(nodes, &cpu_s, &shared.rss_peak_bytes);
    const struct gb_cbench_row *row = gb_cbench_rows_add(rows, &shared, group, seconds, error);
    if (row == NULL) {
        return -EIO;
    }
    fprintf(stderr,
            "%-6s %-8s %-16s p50 %.2f ms, longest %.2f ms; %" PRIu64 " failed; RSS %" PRIu64
            " MiB\n",
            gb_cbench_system_names[row->system], gb_cbench_topology_names[row->topology],
            gb_cbench_event_names[event], row->p50_ms, row->max_ms, row->failed,
            row->rss_peak_bytes >> 20);
    return 0;
}
