/* Writes the result rows as JSON, as Markdown and as a table for the terminal. */
#include "bench/net/net.h"

#include "base/bits.h"
#include "base/explain.h"
#include "base/json.h"
#include "base/macros.h"
#include "base/units.h"
#include "bench/report/report_parts.h"
#include "bench/util/gnuplot.h"
#include "bench/util/markdown.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

static double us(double ns)
{
    return ns / 1e3;
}

static double quantile_us(const struct gb_histogram *histogram, double quantile)
{
    return us(gb_histogram_quantile(histogram, quantile));
}

static double mib(uint64_t bytes)
{
    return (double)bytes / (double)GB_MIB;
}

/* Returns the CPU usage of all generator threads together, as a percentage of one core. */
static double client_percent(const struct gb_net_row *row)
{
    const struct gb_net_counters *counters = &row->counters;
    return counters->seconds > 0 ? 100 * counters->client_cpu_s / counters->seconds : 0;
}

static double server_percent(const struct gb_net_row *row)
{
    const struct gb_net_counters *counters = &row->counters;
    return counters->seconds > 0 ? 100 * row->server_cpu_s / counters->seconds : 0;
}

enum { RANGE_TEXT = 64 };

/* The cells of a row in the table of medians. */
struct summary_text {
    char ops_s[RANGE_TEXT];
    char mib_s[RANGE_TEXT];
    char rate_ratio[RANGE_TEXT];
    char p99_us[RANGE_TEXT];
    char p99_ratio[RANGE_TEXT];
    char cpu_ratio[RANGE_TEXT];
    char hits[RANGE_TEXT]; /* the hit ratio of all rounds together */
};

static void format_range(char text[RANGE_TEXT], struct gb_median_range range, int digits)
{
    text[0] = '\0';
    if (range.count > 0) {
        snprintf(text, RANGE_TEXT, "%.*f (%.*f to %.*f)", digits, range.median, digits, range.min,
                 digits, range.max);
    }
}

static struct summary_text format_summary(const struct gb_net *net, const struct gb_net_row *row)
{
    const struct gb_net_summary summary = gb_net_row_summarize(net, row);
    struct summary_text text = {.hits = ""};
    format_range(text.ops_s, summary.ops_s, summary.ops_s.median < 100 ? 1 : 0);
    format_range(text.mib_s, summary.mib_s, summary.mib_s.median < 100 ? 1 : 0);
    format_range(text.rate_ratio, summary.rate_ratio, 2);
    format_range(text.p99_us, summary.p99_us, 0);
    format_range(text.p99_ratio, summary.p99_ratio, 2);
    format_range(text.cpu_ratio, summary.cpu_ratio, 2);
    if (row->counters.asked > 0) {
        snprintf(text.hits, sizeof(text.hits), "%.1f %%", 100 * gb_net_row_hit_ratio(row));
    }
    return text;
}

/* ---- JSON ---------------------------------------------------------------------------------- */

static void json_times(struct gb_json *json, const char *name, const struct gb_histogram *times)
{
    if (times->count == 0) {
        return;
    }
    gb_json_object(json, name);
    gb_json_unsigned(json, "count", times->count);
    gb_json_rounded(json, "mean", us(gb_histogram_mean(times)), 1);
    gb_json_rounded(json, "p50", quantile_us(times, 0.5), 1);
    gb_json_rounded(json, "p90", quantile_us(times, 0.9), 1);
    gb_json_rounded(json, "p99", quantile_us(times, 0.99), 1);
    gb_json_rounded(json, "p999", quantile_us(times, 0.999), 1);
    gb_json_rounded(json, "max", us((double)times->most), 1);
    gb_json_end(json);
}

static void json_counts(struct gb_json *json, const struct gb_net_counters *counters)
{
    gb_json_unsigned(json, "requests", counters->requests);
    gb_json_unsigned(json, "asked", counters->asked);
    gb_json_unsigned(json, "hits", counters->hits);
    gb_json_unsigned(json, "misses", counters->misses);
    gb_json_unsigned(json, "sets", counters->sets);
    gb_json_unsigned(json, "stored", counters->stored);
    gb_json_unsigned(json, "refilled", counters->refilled);
    gb_json_unsigned(json, "refused", counters->refused);
    gb_json_unsigned(json, "errors", counters->errors);
    gb_json_unsigned(json, "wrong", counters->wrong);
    gb_json_unsigned(json, "unanswered", counters->unanswered);
    gb_json_unsigned(json, "broken", counters->broken);
    gb_json_unsigned(json, "late", counters->late);
    gb_json_unsigned(json, "got_bytes", counters->got_bytes);
    gb_json_unsigned(json, "set_bytes", counters->set_bytes);
}

static void json_range(struct gb_json *json, const char *name, struct gb_median_range range)
{
    if (range.count == 0) {
        return;
    }
    gb_json_object(json, name);
    gb_json_rounded(json, "median", range.median, 3);
    gb_json_rounded(json, "min", range.min, 3);
    gb_json_rounded(json, "max", range.max, 3);
    gb_json_end(json);
}

static void json_rounds(struct gb_json *json, const struct gb_net *net,
                        const struct gb_net_row *row)
{
    const struct gb_net_summary summary = gb_net_row_summarize(net, row);
    gb_json_object(json, "over_rounds");
    json_range(json, "ops_s", summary.ops_s);
    json_range(json, "mib_s", summary.mib_s);
    json_range(json, "p99_us", summary.p99_us);
    json_range(json, "goblin_over_this", summary.rate_ratio);
    json_range(json, "goblin_p99_over_this", summary.p99_ratio);
    json_range(json, "this_cpu_over_goblin", summary.cpu_ratio);
    gb_json_end(json);
    gb_json_array(json, "runs");
    for (uint64_t i = 0; i < row->turns; i++) {
        const struct gb_net_run *run = &row->runs[i];
        gb_json_object(json, NULL);
        gb_json_rounded(json, "ops_s", run->ops_s, 3);
        gb_json_rounded(json, "values_s", run->values_s, 3);
        gb_json_rounded(json, "mib_s", run->mib_s, 3);
        if (run->p99_us > 0) {
            gb_json_rounded(json, "p99_us", run->p99_us, 3);
        }
        gb_json_rounded(json, "server_cpu_share", run->cpu_share, 3);
        gb_json_rounded(json, "drive_share", run->drive_share, 3);
        gb_json_end(json);
    }
    gb_json_end(json);
}

static void json_row(struct gb_json *json, const struct gb_net *net, const struct gb_net_row *row)
{
    double ratio = gb_net_row_ratio(net, row);
    gb_json_object(json, NULL);
    gb_json_string(json, "case", row->case_name);
    gb_json_string(json, "work", row->workload);
    gb_json_string(json, "peer", row->peer);
    if (row->note) {
        gb_json_string(json, "note", row->note);
    }
    gb_json_unsigned(json, "turns", row->turns);
    gb_json_rounded(json, "seconds", row->counters.seconds, 3);
    gb_json_rounded(json, "ops_s", gb_net_row_ops(row), 1);
    gb_json_rounded(json, "ops_s_least", row->ops_least, 1);
    gb_json_rounded(json, "ops_s_most", row->ops_most, 1);
    gb_json_rounded(json, "values_s", gb_net_row_values(row), 1);
    gb_json_rounded(json, "mib_s", gb_net_row_mib_s(row), 2);
    if (ratio > 0) {
        gb_json_rounded(json, "goblin_over_this", ratio, 3);
    }
    gb_json_rounded(json, "server_cpu_s", row->server_cpu_s, 3);
    gb_json_rounded(json, "server_cpu_us_per_op", gb_net_row_cpu_us(row), 3);
    gb_json_rounded(json, "client_cpu_s", row->counters.client_cpu_s, 3);
    gb_json_unsigned(json, "rss_bytes", row->rss_bytes);
    gb_json_bool(json, "capped", row->is_capped);
    gb_json_bool(json, "throttled", row->is_throttled);
    gb_json_unsigned(json, "device_read_bytes", row->device_read_bytes);
    gb_json_unsigned(json, "device_write_bytes", row->device_write_bytes);
    if (row->has_origin) {
        gb_json_unsigned(json, "origin_bytes", row->origin_bytes);
    }
    json_counts(json, &row->counters);
    if (row->counters.asked > 0) {
        gb_json_rounded(json, "hit_ratio", gb_net_row_hit_ratio(row), 4);
    }
    if (row->is_checked) {
        gb_json_unsigned(json, "objects", row->objects);
        gb_json_unsigned(json, "lost", row->lost);
    }
    if (row->per_object_bytes > 0) {
        gb_json_rounded(json, "ram_per_object_bytes", row->per_object_bytes, 1);
    }
    json_times(json, "first_byte_us", &row->counters.first_ns);
    json_times(json, "get_us", &row->counters.get_ns);
    json_times(json, "set_us", &row->counters.set_ns);
    json_times(json, "from_sending_us", &row->counters.sent_ns);
    json_rounds(json, net, row);
    gb_json_end(json);
}

static void json_run(struct gb_json *json, const struct gb_net_options *options)
{
    gb_json_object(json, "run");
    gb_json_string(json, "command", options->command);
    gb_json_real(json, "scale", options->scale);
    gb_json_real(json, "zipf", options->zipf);
    gb_json_unsigned(json, "rounds", options->rounds);
    gb_json_real(json, "turn_s", options->duration_s);
    gb_json_unsigned(json, "generator_threads", options->threads);
    gb_json_unsigned(json, "server_threads", options->server_threads);
    gb_json_unsigned(json, "connections", options->connections);
    gb_json_unsigned(json, "pipeline_depth", options->depth);
    gb_json_bool(json, "pinned", options->pin);
    gb_json_unsigned(json, "seed", options->seed);
    gb_json_end(json);
}

int gb_net_report_json(const struct gb_net *net, const char *path, struct goblin_error *error)
{
    FILE *file = fopen(path, "we");
    if (!file) {
        gb_explain_set(error, "--json %s: %s", path, strerror(errno));
        return -errno;
    }
    struct gb_json json;
    gb_json_init(&json, file);
    gb_json_object(&json, NULL);
    gb_report_machine(&json, ".");
    json_run(&json, &net->options);
    gb_json_string(&json, "left_out", net->skipped);
    gb_json_array(&json, "rows");
    for (size_t i = 0; i < net->row_count; i++) {
        json_row(&json, net, net->rows[i]);
    }
    gb_json_end(&json);
    gb_json_end(&json);
    int rc = gb_json_finish(&json);
    rc = fclose(file) != 0 ? -EIO : rc;
    if (rc < 0) {
        gb_explain_set(error, "--json %s: not written in full", path);
    }
    return rc;
}

/* ---- Markdown ------------------------------------------------------------------------------ */

static void markdown_medians(FILE *file, const struct gb_net *net, const char *name)
{
    gb_markdown_header(file, "Median and range over rounds:\n\n"
                             "| work | peer | per second | MiB/s | Goblin / peer | p99 µs | "
                             "p99: Goblin / peer | CPU time: peer / Goblin | hits | note |");
    for (size_t i = 0; i < net->row_count; i++) {
        const struct gb_net_row *row = net->rows[i];
        if (strcmp(row->case_name, name) == 0) {
            const struct summary_text text = format_summary(net, row);
            fprintf(file, "| %s | %s | %s | %s | %s | %s | %s | %s | %s | %s |\n", row->workload,
                    row->peer, text.ops_s, text.mib_s, text.rate_ratio, text.p99_us, text.p99_ratio,
                    text.cpu_ratio, text.hits, row->note ? row->note : "");
        }
    }
}

static void markdown_throughput(FILE *file, const struct gb_net *net, const char *name)
{
    gb_markdown_header(file,
                       "\nAll rounds together:\n\n"
                       "| work | peer | per second | range over rounds | MiB/s | Goblin / peer | "
                       "server CPU µs each | server CPU %% | client CPU %% | RSS MiB |");
    for (size_t i = 0; i < net->row_count; i++) {
        const struct gb_net_row *row = net->rows[i];
        char ratio[32] = "";
        if (strcmp(row->case_name, name) != 0) {
            continue;
        }
        if (gb_net_row_ratio(net, row) > 0) {
            snprintf(ratio, sizeof(ratio), "%.2f ×", gb_net_row_ratio(net, row));
        }
        fprintf(file,
                "| %s | %s%s | %.0f | %.0f – %.0f | %.1f | %s | %.1f | %.0f | %.0f | %.0f |\n",
                row->workload, row->peer, row->is_capped ? ", capped" : "", gb_net_row_ops(row),
                row->ops_least, row->ops_most, gb_net_row_mib_s(row), ratio, gb_net_row_cpu_us(row),
                server_percent(row), client_percent(row), mib(row->rss_bytes));
    }
}

static void markdown_latency(FILE *file, const struct gb_net *net, const char *name)
{
    gb_markdown_header(
        file, "\nMicroseconds from when a request was due:\n\n"
              "| work | peer | first byte: mean | p50 | p99 | get: p50 | p99 | p99.9 | max | "
              "set: p50 | p99 | p99.9 | max | from sending: p99 |");
    for (size_t i = 0; i < net->row_count; i++) {
        const struct gb_net_row *row = net->rows[i];
        const struct gb_net_counters *counters = &row->counters;
        if (strcmp(row->case_name, name) != 0) {
            continue;
        }
        fprintf(file, "| %s | %s | %.0f | %.0f | %.0f | %.0f | %.0f | %.0f | %.0f ", row->workload,
                row->peer, us(gb_histogram_mean(&counters->first_ns)),
                quantile_us(&counters->first_ns, 0.5), quantile_us(&counters->first_ns, 0.99),
                quantile_us(&counters->get_ns, 0.5), quantile_us(&counters->get_ns, 0.99),
                quantile_us(&counters->get_ns, 0.999), quantile_us(&counters->get_ns, 1));
        fprintf(file, "| %.0f | %.0f | %.0f | %.0f | %.0f |\n", quantile_us(&counters->set_ns, 0.5),
                quantile_us(&counters->set_ns, 0.99), quantile_us(&counters->set_ns, 0.999),
                quantile_us(&counters->set_ns, 1), quantile_us(&counters->sent_ns, 0.99));
    }
}

static void markdown_counts(FILE *file, const struct gb_net *net, const char *name)
{
    gb_markdown_header(
        file, "\n| work | peer | keys requested | hits | misses | sets | stored | set again | "
              "refused | "
              "errors | wrong | unanswered | broken | late | lost | RAM per object |");
    for (size_t i = 0; i < net->row_count; i++) {
        const struct gb_net_row *row = net->rows[i];
        const struct gb_net_counters *counters = &row->counters;
        char lost[32] = "";
        char ram[32] = "";
        if (strcmp(row->case_name, name) != 0) {
            continue;
        }
        if (row->is_checked) {
            snprintf(lost, sizeof(lost), "%llu", (unsigned long long)row->lost);
        }
        if (row->per_object_bytes > 0) {
            snprintf(ram, sizeof(ram), "%.0f B", row->per_object_bytes);
        }
        const uint64_t counts[] = {
            counters->asked,  counters->hits,       counters->misses,  counters->sets,
            counters->stored, counters->refilled,   counters->refused, counters->errors,
            counters->wrong,  counters->unanswered, counters->broken,  counters->late,
        };
        fprintf(file, "| %s | %s ", row->workload, row->peer);
        for (size_t c = 0; c < GB_ARRAY_LEN(counts); c++) {
            fprintf(file, "| %llu ", (unsigned long long)counts[c]);
        }
        fprintf(file, "| %s | %s |\n", lost, ram);
    }
}

static void markdown_bytes(FILE *file, const struct gb_net *net, const char *name)
{
    gb_markdown_header(
        file,
        "\n| work | peer | MiB received | from the origin | read from disk | written to disk |");
    for (size_t i = 0; i < net->row_count; i++) {
        const struct gb_net_row *row = net->rows[i];
        char origin[32] = "";
        if (row->has_origin) {
            snprintf(origin, sizeof(origin), "%.1f", mib(row->origin_bytes));
        }
        if (strcmp(row->case_name, name) == 0) {
            fprintf(file, "| %s | %s | %.1f | %s | %.1f | %.1f |\n", row->workload, row->peer,
                    mib(row->counters.got_bytes), origin, mib(row->device_read_bytes),
                    mib(row->device_write_bytes));
        }
    }
}

static void markdown_case(FILE *file, const struct gb_net *net, const struct gb_net_case *net_case)
{
    char name[64];
    fprintf(file, "\n## %s: %s\n\n", net_case->name, net_case->help);
    markdown_medians(file, net, net_case->name);
    markdown_throughput(file, net, net_case->name);
    markdown_latency(file, net, net_case->name);
    markdown_counts(file, net, net_case->name);
    markdown_bytes(file, net, net_case->name);
    snprintf(name, sizeof(name), "net_%s", net_case->name);
    gb_gnuplot_write_link(file, net->options.out, name, "Throughput");
    snprintf(name, sizeof(name), "net_%s_latency", net_case->name);
    gb_gnuplot_write_link(file, net->options.out, name, "Latency");
}

int gb_net_report_markdown(const struct gb_net *net, struct goblin_error *error)
{
    const struct gb_net_options *options = &net->options;
    FILE *file = gb_report_create(options->out, "net.md", error);
    if (!file) {
        return -EIO;
    }
    fprintf(file, "# Servers side by side\n\n    %s\n\n", options->command);
    fprintf(
        file,
        "Each workload runs on one peer after the other, in %llu rounds of %.1f s; servers have "
        "%llu threads, the load generator has %llu, over %llu connections on the loopback. An "
        "operation is a key got or set. A get's time ends with the last byte, and begins when "
        "it was due: in a closed loop that is when it was sent, in an open loop when its turn "
        "had come. CPU is of a server and its children; in an open loop the generator's own "
        "delay is part of every peer's time.\n",
        (unsigned long long)options->rounds, options->duration_s,
        (unsigned long long)options->server_threads, (unsigned long long)options->threads,
        (unsigned long long)options->connections);
    if (net->skipped[0]) {
        fprintf(file, "\nSkipped: %s.\n", net->skipped);
    }
    for (size_t i = 0; i < options->case_count; i++) {
        markdown_case(file, net, options->cases[i]);
    }
    return gb_report_finish(options->out, file, "net.md", error);
}

/* ---- terminal ------------------------------------------------------------------------------- */

static void print_row(const struct gb_net *net, const struct gb_net_row *row, FILE *out)
{
    const struct gb_net_counters *counters = &row->counters;
    const struct gb_histogram *last = gb_net_counters_latencies(counters);
    double ratio = gb_net_row_ratio(net, row);
    char text[32] = "";
    if (ratio > 0) {
        snprintf(text, sizeof(text), "%.2f", ratio);
    }
    fprintf(out, "%-10s %-24s %-12s %9.0f %8.1f %6s %8.0f %8.0f %8.0f %8.0f", row->case_name,
            row->workload, row->peer, gb_net_row_ops(row), gb_net_row_mib_s(row), text,
            us(gb_histogram_mean(&counters->first_ns)), quantile_us(&counters->first_ns, 0.99),
            quantile_us(last, 0.5), quantile_us(last, 0.99));
    fprintf(out, " %8.1f %7.0f %7llu %7llu %5llu", gb_net_row_cpu_us(row), mib(row->rss_bytes),
            (unsigned long long)counters->misses, (unsigned long long)counters->refused,
            (unsigned long long)counters->wrong);
    if (row->is_checked) {
        fprintf(out, "  lost %llu of %llu", (unsigned long long)row->lost,
                (unsigned long long)row->objects);
    }
    if (row->per_object_bytes > 0) {
        fprintf(out, ", %.0f B of RAM each", row->per_object_bytes);
    }
    if (row->has_origin) {
        fprintf(out, "  origin %.1f of %.1f MiB", mib(row->origin_bytes), mib(counters->got_bytes));
    }
    fputc('\n', out);
}

static void print_medians(const struct gb_net *net, FILE *out)
{
    static const char format[] = "%-10s %-24s %-12s %26s %21s %20s %26s %20s %20s %7s  %s\n";
    fputs("\nMedian and range over rounds:\n", out);
    fprintf(out, format, "case", "work", "peer", "op/s", "MiB/s", "goblin / peer", "p99 us",
            "p99: goblin / peer", "CPU: peer / goblin", "hits", "note");
    for (size_t i = 0; i < net->row_count; i++) {
        const struct gb_net_row *row = net->rows[i];
        if (!row->is_setup) {
            const struct summary_text text = format_summary(net, row);
            fprintf(out, format, row->case_name, row->workload, row->peer, text.ops_s, text.mib_s,
                    text.rate_ratio, text.p99_us, text.p99_ratio, text.cpu_ratio, text.hits,
                    row->note ? row->note : "");
        }
    }
}

void gb_net_report_print(const struct gb_net *net, FILE *out)
{
    fprintf(out, "%-10s %-24s %-12s %9s %8s %6s %8s %8s %8s %8s %8s %7s %7s %7s %5s\n", "case",
            "work", "peer", "op/s", "MiB/s", "goblin", "first us", "p99", "last p50", "p99",
            "CPU us", "RSS MiB", "misses", "refused", "wrong");
    for (size_t i = 0; i < net->row_count; i++) {
        print_row(net, net->rows[i], out);
    }
    print_medians(net, out);
}
