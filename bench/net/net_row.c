/*
 * Maintains the result rows, one for each case, workload and peer (a server under test), and
 * derives rates and ratios from them.
 */
#include "bench/net/net_row.h"

#include "base/assert.h"
#include "base/bits.h"
#include "bench/net/net.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* From this mean value size on, throughput is compared in bytes instead of values per second. */
enum { LARGE_BYTES = 64 << 10 };

struct gb_net_row *gb_net_row_find(const struct gb_net *net, const char *case_name,
                                   const char *workload, const char *peer)
{
    for (size_t i = 0; i < net->row_count; i++) {
        struct gb_net_row *row = net->rows[i];
        if (strcmp(row->case_name, case_name) == 0 && strcmp(row->workload, workload) == 0 &&
            strcmp(row->peer, peer) == 0) {
            return row;
        }
    }
    return NULL;
}

struct gb_net_row *gb_net_row(struct gb_net *net, const char *case_name, const char *workload,
                              const char *peer)
{
    struct gb_net_row *row = gb_net_row_find(net, case_name, workload, peer);
    if (row || net->row_count == GB_NET_ROWS_MAX) {
        return row;
    }
    row = calloc(1, sizeof(*row));
    if (!row) {
        return NULL;
    }
    row->case_name = case_name;
    row->peer = peer;
    snprintf(row->workload, sizeof(row->workload), "%s", workload);
    gb_net_counters_init(&row->counters);
    net->rows[net->row_count++] = row;
    return row;
}

static double divide(double dividend, double divisor)
{
    return divisor > 0 ? dividend / divisor : 0;
}

static double ops_per_second(const struct gb_net_counters *counters)
{
    return divide((double)(counters->asked + counters->sets), counters->seconds);
}

static double values_per_second(const struct gb_net_counters *counters)
{
    return divide((double)(counters->hits + counters->stored), counters->seconds);
}

static double mib_per_second(const struct gb_net_counters *counters)
{
    uint64_t bytes = counters->got_bytes + counters->set_bytes;
    return divide((double)bytes / (double)GB_MIB, counters->seconds);
}

struct gb_net_run *gb_net_row_add(struct gb_net_row *row, const struct gb_net_counters *counters,
                                  double server_cpu_s, uint64_t rss_bytes)
{
    GB_ASSERT(row->turns < GB_NET_ROUNDS_MAX);
    struct gb_net_run *run = &row->runs[row->turns];
    double ops = ops_per_second(counters);
    *run = (struct gb_net_run){
        .ops_s = ops,
        .values_s = values_per_second(counters),
        .mib_s = mib_per_second(counters),
        .p99_us = gb_histogram_quantile(gb_net_counters_latencies(counters), 0.99) / 1e3,
        .cpu_share = divide(server_cpu_s, counters->seconds),
    };
    row->ops_least = row->turns == 0 || ops < row->ops_least ? ops : row->ops_least;
    row->ops_most = ops > row->ops_most ? ops : row->ops_most;
    row->turns++;
    row->server_cpu_s += server_cpu_s;
    row->rss_bytes = gb_max(row->rss_bytes, rss_bytes);
    gb_net_counters_merge(&row->counters, counters);
    return run;
}

double gb_net_row_ops(const struct gb_net_row *row)
{
    return ops_per_second(&row->counters);
}

double gb_net_row_values(const struct gb_net_row *row)
{
    return values_per_second(&row->counters);
}

double gb_net_row_mib_s(const struct gb_net_row *row)
{
    return mib_per_second(&row->counters);
}

double gb_net_row_cpu_us(const struct gb_net_row *row)
{
    uint64_t ops = row->counters.asked + row->counters.sets;
    return ops > 0 ? row->server_cpu_s * 1e6 / (double)ops : 0;
}

double gb_net_row_hit_ratio(const struct gb_net_row *row)
{
    return divide((double)row->counters.hits, (double)row->counters.asked);
}

void gb_net_record_skipped(struct gb_net *net, const char *what, const char *why)
{
    char note[256];
    size_t used = strlen(net->skipped);
    snprintf(note, sizeof(note), "%s (%s)", what, why);
    if (!strstr(net->skipped, note)) {
        fprintf(stderr, "left out: %s\n", note);
        snprintf(net->skipped + used, sizeof(net->skipped) - used, "%s%s", used ? ", " : "", note);
    }
}

static bool is_large(const struct gb_net_row *row)
{
    uint64_t values = row->counters.hits + row->counters.stored;
    return values > 0 &&
           (row->counters.got_bytes + row->counters.set_bytes) / values >= LARGE_BYTES;
}

double gb_net_row_ratio(const struct gb_net *net, const struct gb_net_row *row)
{
    const struct gb_net_row *ours = gb_net_row_find(net, row->case_name, row->workload, "goblin");
    if (!ours || ours == row) {
        return 0;
    }
    bool by_bytes = is_large(ours);
    double mine = by_bytes ? gb_net_row_mib_s(ours) : gb_net_row_values(ours);
    double other = by_bytes ? gb_net_row_mib_s(row) : gb_net_row_values(row);
    return other > 0 ? mine / other : 0;
}

static double limit_mib_s(const struct gb_net_run *goblin, const struct gb_net_run *in_ram,
                          const struct gb_net_run *drive)
{
    bool is_drive_slower = drive->mib_s < in_ram->mib_s * goblin->drive_share;
    return is_drive_slower ? drive->mib_s / goblin->drive_share : in_ram->mib_s;
}

int gb_net_row_derive_limit(struct gb_net *net, const char *case_name, const char *workload,
                            const char *ram_peer)
{
    const struct gb_net_row *ours = gb_net_row_find(net, case_name, workload, "goblin");
    const struct gb_net_row *in_ram = gb_net_row_find(net, case_name, workload, ram_peer);
    const struct gb_net_row *drive = gb_net_row_find(net, case_name, workload, "fio");
    if (!ours || !in_ram || !drive) {
        return 0;
    }
    struct gb_net_row *limit = gb_net_row(net, case_name, workload, "limit");
    struct gb_net_counters *counters = malloc(sizeof(*counters));
    if (!limit || !counters) {
        free(counters);
        return -ENOMEM;
    }
    limit->note = "limit: computed from the rows of RAM and of the drive";
    const double values_per_mib = divide(gb_net_row_values(ours), gb_net_row_mib_s(ours));
    for (uint64_t i = 0; i < gb_min(ours->turns, gb_min(in_ram->turns, drive->turns)); i++) {
        /* A run of one second at the limit. */
        double mib = limit_mib_s(&ours->runs[i], &in_ram->runs[i], &drive->runs[i]);
        gb_net_counters_init(counters);
        counters->seconds = 1;
        counters->got_bytes = (uint64_t)(mib * (double)GB_MIB);
        counters->requests = counters->asked = counters->hits = (uint64_t)(mib * values_per_mib);
        gb_net_row_add(limit, counters, 0, 0);
    }
    free(counters);
    return 0;
}

/* ---- medians over rounds -------------------------------------------------------------------- */

/* The values of one figure, at most one for each round. */
struct series {
    double values[GB_NET_ROUNDS_MAX];
    size_t count;
};

static void series_add(struct series *series, double value)
{
    series->values[series->count++] = value;
}

/* Adds a latency or CPU time, or a ratio of two. These are 0 only if they were not measured. */
static void series_add_cost(struct series *series, double value)
{
    if (value > 0) {
        series_add(series, value);
    }
}

static struct gb_median_range series_summarize(struct series *series)
{
    return gb_median_with_range(series->values, series->count);
}

static void summarize_ratios(const struct gb_net_row *ours, const struct gb_net_row *row,
                             struct gb_net_summary *summary)
{
    const bool by_bytes = is_large(ours);
    struct series rate = {.count = 0};
    struct series p99 = {.count = 0};
    struct series cpu = {.count = 0};
    for (uint64_t i = 0; i < gb_min(ours->turns, row->turns); i++) {
        const struct gb_net_run *goblin = &ours->runs[i];
        const struct gb_net_run *peer = &row->runs[i];
        double goblin_rate = by_bytes ? goblin->mib_s : goblin->values_s;
        double peer_rate = by_bytes ? peer->mib_s : peer->values_s;
        double goblin_cpu = divide(goblin->cpu_share, by_bytes ? goblin->mib_s : goblin->ops_s);
        double peer_cpu = divide(peer->cpu_share, by_bytes ? peer->mib_s : peer->ops_s);
        if (peer_rate > 0) {
            series_add(&rate, goblin_rate / peer_rate);
        }
        series_add_cost(&p99, divide(goblin->p99_us, peer->p99_us));
        series_add_cost(&cpu, divide(peer_cpu, goblin_cpu));
    }
    summary->rate_ratio = series_summarize(&rate);
    summary->p99_ratio = series_summarize(&p99);
    summary->cpu_ratio = series_summarize(&cpu);
}

struct gb_net_summary gb_net_row_summarize(const struct gb_net *net, const struct gb_net_row *row)
{
    const struct gb_net_row *ours = gb_net_row_find(net, row->case_name, row->workload, "goblin");
    struct series ops = {.count = 0};
    struct series mib = {.count = 0};
    struct series p99 = {.count = 0};
    for (uint64_t i = 0; i < row->turns; i++) {
        series_add(&ops, row->runs[i].ops_s);
        series_add(&mib, row->runs[i].mib_s);
        series_add_cost(&p99, row->runs[i].p99_us);
    }
    struct gb_net_summary summary = {
        .ops_s = series_summarize(&ops),
        .mib_s = series_summarize(&mib),
        .p99_us = series_summarize(&p99),
    };
    if (ours && ours != row) {
        summarize_ratios(ours, row, &summary);
    }
    return summary;
}

/* ---- validity ------------------------------------------------------------------------------- */

/* Returns whether the results are invalid. A miss invalidates them only for a proxy, which has an
 * origin and so must deliver every value. Objects that were acknowledged and then lost invalidate
 * them only for Goblin. */
bool gb_net_is_void(const struct gb_net *net)
{
    for (size_t i = 0; i < net->row_count; i++) {
        const struct gb_net_row *row = net->rows[i];
        bool is_ours = strcmp(row->peer, "goblin") == 0;
        bool has_misses = row->counters.hits < row->counters.asked + row->counters.unanswered;
        if ((row->has_origin && has_misses) || row->counters.wrong > 0 ||
            row->counters.errors > 0 || (is_ours && row->lost > 0)) {
            return true;
        }
    }
    return false;
}
