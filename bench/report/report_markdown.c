/* Writes report.md: tables of the results, followed by the plots. */
#include <errno.h>
#include <string.h>

#include "base/bits.h"
#include "base/macros.h"
#include "base/units.h"
#include "bench/report/report_parts.h"
#include "bench/util/gnuplot.h"
#include "bench/util/markdown.h"

static double mib(uint64_t bytes)
{
    return (double)bytes / (double)GB_MIB;
}

static void write_run(FILE *file, const struct gb_bench_report *report)
{
    (void)fprintf(file, "# Object-cache study\n\n");
    if (report->corpus != NULL) {
        (void)fprintf(file, "Corpus: %s (scale %g, seed %llu).\n\n", report->corpus, report->scale,
                      (unsigned long long)report->seed);
    }
    if (report->command != NULL) {
        (void)fprintf(file, "```\n%s\n```\n", report->command);
    }
}

void gb_report_print_headlines(const struct gb_bench_report *report, FILE *file)
{
    struct gb_versus versus;
    gb_report_versus(report, &versus);
    gb_versus_print(&versus, file);
    (void)fprintf(file, "\n");
    for (size_t i = 0; i < report->engine_count; i++) {
        gb_peer_print(&report->engines[i].peer, report->engines[i].name, file);
    }
}

/* Returns the engine to which replay rates are compared: the RocksDB configuration that replays
 * fastest, or else the first engine that wrote to the device, or else the first engine. */
static const struct gb_engine_result *find_reference_engine(const struct gb_bench_report *report)
{
    struct gb_versus versus;
    gb_report_versus(report, &versus);
    const char *best = gb_versus_best(&versus, GB_REPORT_REPLAY_MEASURE);
    const struct gb_engine_result *base = NULL;
    for (size_t i = 0; i < report->engine_count; i++) {
        const struct gb_engine_result *engine = &report->engines[i];
        if (best != NULL && strcmp(engine->name, best) == 0) {
            return engine;
        }
        if (base == NULL && engine->device_write_bytes > 0) {
            base = engine;
        }
    }
    return base != NULL ? base : &report->engines[0];
}

static void write_throughput(FILE *file, const struct gb_bench_report *report)
{
    const struct gb_engine_result *reference = find_reference_engine(report);
    gb_markdown_header(file,
                       "\n## Loading and replay\n\n"
                       "| engine | populate MiB/s | seconds | of which flushing | replay MiB/s | "
                       "seconds | second half | against %s |",
                       reference->name);
    double base = gb_report_mib_s(reference->replay_bytes, reference->replay_seconds);
    for (size_t i = 0; i < report->engine_count; i++) {
        const struct gb_engine_result *engine = &report->engines[i];
        double replay = gb_report_mib_s(engine->replay_bytes, engine->replay_seconds);
        (void)fprintf(file, "| %s | %.1f | %.2f | %.2f | %.1f | %.2f | %.2f | %.2f × |\n",
                      engine->name, gb_report_mib_s(engine->bytes, engine->populate_seconds),
                      engine->populate_seconds, engine->barrier_seconds, replay,
                      engine->replay_seconds, engine->second_half_seconds,
                      base > 0 ? replay / base : 0);
    }
}

static void write_latencies(FILE *file, const struct gb_bench_report *report)
{
    gb_markdown_header(file,
                       "\n## Time to first and to last byte, µs\n\n"
                       "| engine | first: mean | p50 | p99 | last: mean | p50 | p99 | p99.9 | "
                       "from disk, first: mean | last: mean | p50 | p99 | share from disk |");
    for (size_t i = 0; i < report->engine_count; i++) {
        const struct gb_engine_result *engine = &report->engines[i];
        double share = engine->requests > 0
                           ? 100 * (double)engine->disk_requests / (double)engine->requests
                           : 0;
        (void)fprintf(file,
                      "| %s | %.2f | %.2f | %.2f | %.1f | %.1f | %.1f | %.1f | %.2f | %.1f | %.1f "
                      "| %.1f | %.1f %% |\n",
                      engine->name, engine->ttfb.mean_us, engine->ttfb.p50_us, engine->ttfb.p99_us,
                      engine->ttlb.mean_us, engine->ttlb.p50_us, engine->ttlb.p99_us,
                      engine->ttlb.p999_us, engine->disk_ttfb.mean_us, engine->disk_ttlb.mean_us,
                      engine->disk_ttlb.p50_us, engine->disk_ttlb.p99_us, share);
    }
}

static void write_resources(FILE *file, const struct gb_bench_report *report)
{
    gb_markdown_header(file,
                       "\n## Memory and device\n\n"
                       "| engine | budget MiB | peak RSS MiB | device reads | read MiB | written "
                       "MiB | written / user bytes | misses | wrong bytes |");
    for (size_t i = 0; i < report->engine_count; i++) {
        const struct gb_engine_result *engine = &report->engines[i];
        char reads[GB_UNITS_TEXT];
        char misses[GB_UNITS_TEXT];
        double amplification =
            engine->bytes > 0 ? (double)engine->device_write_bytes / (double)engine->bytes : 0;
        (void)fprintf(file, "| %s | %.0f | %.0f | %s | %.0f | %.0f | %.3f | %s | %s |\n",
                      engine->name, mib(engine->memory_budget_bytes), mib(engine->rss_peak_bytes),
                      gb_units_format_count(reads, sizeof(reads), engine->device_reads),
                      mib(engine->device_read_bytes), mib(engine->device_write_bytes),
                      amplification, gb_units_format_count(misses, sizeof(misses), engine->misses),
                      engine->verify_failures == 0 ? "none" : "**YES: this run is invalid**");
    }
}

static void write_link(FILE *file, const struct gb_bench_report *report)
{
    char rate[GB_UNITS_TEXT];
    const struct gb_link_model *first = &report->engines[0].link;
    if (first->rate_bps == 0) {
        return;
    }
    gb_markdown_header(file,
                       "\n## Behind an idealised link of %s (limit %.2f MiB/s)\n\n"
                       "| engine | storage s | wire s | overlap s | total s | MiB/s | of the "
                       "limit |",
                       gb_units_format_rate(rate, sizeof(rate), first->rate_bps),
                       gb_link_wire_mib_s(first));
    for (size_t i = 0; i < report->engine_count; i++) {
        const struct gb_link_model *link = &report->engines[i].link;
        (void)fprintf(file, "| %s | %.3f | %.3f | %.3f | %.3f | %.2f | %.2f %% |\n",
                      report->engines[i].name, (double)link->storage_ns / 1e9,
                      (double)link->wire_ns / 1e9, (double)gb_link_overlap_ns(link) / 1e9,
                      (double)link->total_ns / 1e9, gb_link_mib_s(link),
                      100 * gb_link_mib_s(link) / gb_link_wire_mib_s(first));
    }
}

/* Writes one row of the table of baselines, unless `value` is 0. */
static void write_row(FILE *file, const char *label, double value, const char *unit)
{
    if (value > 0) {
        (void)fprintf(file, "| %s | %.2f %s |\n", label, value, unit);
    }
}

static void write_baselines(FILE *file, const struct gb_baselines *baselines)
{
    gb_markdown_header(file, "\n## Baselines\n\n| baseline | figure |");
    write_row(file, "the harness alone, populating", baselines->null_populate_mib_s, "MiB/s");
    write_row(file, "the harness alone, per request", baselines->null_request_us, "µs");
    write_row(file, "fio, direct sequential writes", baselines->fio_write_mib_s, "MiB/s");
    write_row(file, "control, direct reads of the same tails, mean", baselines->fio_read_us, "µs");
    write_row(file, "bare copy of the heads, mean", baselines->copy_us, "µs");
    write_row(file, "predicted device time, fixed heads", baselines->fixed_device_seconds, "s");
    write_row(file, "predicted device time, offline bound", baselines->bound_device_seconds, "s");
    write_row(file, "offline bound, resident part included", baselines->bound_seconds, "s");
    write_row(file, "the same, second half of the schedule", baselines->bound_half_seconds, "s");
    if (baselines->bound_min_head_bytes > 0) {
        (void)fprintf(file, "| objects whole in RAM under the bound, floor %.1f KiB | %llu |\n",
                      (double)baselines->bound_min_head_bytes / (double)GB_KIB,
                      (unsigned long long)baselines->bound_whole_objects);
    }
}

static void write_plots(FILE *file, const struct gb_bench_report *report)
{
    static const char *const plots[][2] = {
        {"latency_cdf", "Latency distributions"}, {"first_last", "First byte against last byte"},
        {"throughput", "Throughput over time"},   {"rss", "RSS against budget"},
        {"link", "Idealised link over rates"},
    };
    bool has_title = false;
    for (size_t i = 0; i < GB_ARRAY_LEN(plots); i++) {
        if (gb_gnuplot_is_drawn(report->directory, plots[i][0])) {
            (void)fprintf(file, "%s![%s](%s.svg)\n\n", has_title ? "" : "\n## Plots\n\n",
                          plots[i][1], plots[i][0]);
            has_title = true;
        }
    }
}

int gb_report_write_markdown(const struct gb_bench_report *report, struct goblin_error *error)
{
    FILE *file = gb_report_create(report->directory, "report.md", error);
    if (file == NULL) {
        return -EIO;
    }
    write_run(file, report);
    if (report->engine_count > 0) {
        gb_report_print_headlines(report, file);
        write_throughput(file, report);
        write_latencies(file, report);
        write_resources(file, report);
        write_link(file, report);
    }
    write_baselines(file, &report->yardsticks);
    if (report->note_count > 0) {
        (void)fprintf(file, "\n## Notes\n\n");
    }
    for (size_t i = 0; i < report->note_count; i++) {
        (void)fprintf(file, "- %s\n", report->notes[i]);
    }
    write_plots(file, report);
    return gb_report_finish(report->directory, file, "report.md", error);
}
