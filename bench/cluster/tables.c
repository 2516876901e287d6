/*
 * Prints the results as Markdown tables: the steady-load cases of Goblin and etcd, the figures that
 * eBay published for its Goblin, and the cases that run on clusters of their own.
 */
#include "base/macros.h"
#include "bench/cluster/cluster.h"
#include "bench/util/markdown.h"

#define SATURATED 0.95 /* the fraction of the best throughput that counts as saturation */

/* The lines of a steady-load table. `published` holds eBay's figures (QPS / p99 ms / p50 ms) for
 * cross-DC extreme, cross-DC low and same-DC low pressure, or NULL if the line has none. */
static const struct load_table_line {
    const char *label;
    enum gb_cbench_case which;
    enum gb_cbench_mode mode;
    const char *published[3];
} lines[] = {
    {"leader write",
     GB_CBENCH_WRITE,
     GB_CBENCH_NO_READ,
     {"23 k / 136 / 26", "215 / 26.4 / 16.2", "319 / 21 / 8"}},
    {"leader read",
     GB_CBENCH_LEADER_READ,
     GB_CBENCH_LEASE,
     {"26 k / 10 / 1.38", "1,906 / 0.45 / 0.25", ""}},
    {"leader read", GB_CBENCH_LEADER_READ, GB_CBENCH_QUORUM, {NULL}},
    {"follower read",
     GB_CBENCH_FOLLOWER_READ,
     GB_CBENCH_STALE,
     {"103 k / 1.07 / 0.24", "5,105 / 0.53 / 0.26", ""}},
    {"read existing & write: writes",
     GB_CBENCH_READ_EXISTING,
     GB_CBENCH_NO_READ,
     {"3.8 k / 38 / 20.3", "228 / 25.6 / 18.2", "335 / 21.6 / 8.4"}},
    {"its reads",
     GB_CBENCH_READ_EXISTING,
     GB_CBENCH_LEASE,
     {"24.4 k / 13.4 / 1", "1,904 / 0.41 / 0.24", "1,846 / 0.35 / 0.06"}},
    {"its reads", GB_CBENCH_READ_EXISTING, GB_CBENCH_QUORUM, {NULL}},
    {"read absent & write: writes",
     GB_CBENCH_READ_ABSENT,
     GB_CBENCH_NO_READ,
     {"3.3 k / 38.5 / 20", "227 / 26 / 18.2", "336 / 21.6 / 8.4"}},
    {"its reads",
     GB_CBENCH_READ_ABSENT,
     GB_CBENCH_LEASE,
     {"24 k / 25.6 / 3.6", "1,911 / 0.4 / 0.24", "1,881 / 0.36 / 0.07"}},
    {"its reads", GB_CBENCH_READ_ABSENT, GB_CBENCH_QUORUM, {NULL}},
    {"leader delete",
     GB_CBENCH_DELETE,
     GB_CBENCH_NO_READ,
     {"25 k / 39 / 25.3", "225 / 26 / 16", "317 / 20.7 / 8"}},
};

#define LINE_COUNT GB_ARRAY_LEN(lines)

/* The steady-load table of one system, with a column for each selected topology and pressure. */
struct load_table {
    const struct gb_cbench_rows *rows;
    enum gb_cbench_system_id system;
    struct {
        enum gb_cbench_topology topology;
        enum gb_cbench_pressure pressure;
    } columns[GB_CBENCH_TOPOLOGIES * GB_CBENCH_PRESSURES];
    size_t column_count;
};

static bool is_in_cell(const struct gb_cbench_row *row, const struct load_table *table,
                       const struct load_table_line *line, size_t column)
{
    return row->system == table->system && row->case_id == line->which && row->mode == line->mode &&
           row->topology == table->columns[column].topology &&
           row->pressure == table->columns[column].pressure;
}

/* Returns the row to show in a cell: the run with the fewest clients that reaches SATURATED times
 * the cell's best throughput. Rows are in ascending order of clients. Returns NULL if the cell was
 * not measured. */
static const struct gb_cbench_row *find_cell(const struct load_table *table,
                                             const struct load_table_line *line, size_t column)
{
    double best = 0;
    for (size_t i = 0; i < table->rows->count; i++) {
        const struct gb_cbench_row *row = &table->rows->list[i];
        best =
            is_in_cell(row, table, line, column) && row->total_qps > best ? row->total_qps : best;
    }
    for (size_t i = 0; i < table->rows->count; i++) {
        const struct gb_cbench_row *row = &table->rows->list[i];
        if (is_in_cell(row, table, line, column) && row->total_qps >= best * SATURATED) {
            return row;
        }
    }
    return NULL;
}

static void print_line(FILE *out, const struct load_table *table,
                       const struct load_table_line *line)
{
    bool measured = false;
    for (size_t column = 0; column < table->column_count; column++) {
        if (find_cell(table, line, column) != NULL) {
            measured = true;
        }
    }
    if (!measured) {
        return;
    }
    fprintf(out, line->mode == GB_CBENCH_NO_READ ? "| %s%s |" : "| %s (%s) |", line->label,
            gb_cbench_mode_names[line->mode]);
    for (size_t column = 0; column < table->column_count; column++) {
        const struct gb_cbench_row *row = find_cell(table, line, column);
        if (row == NULL) {
            fprintf(out, " |");
        } else {
            fprintf(out, row->qps < 10000 ? " %.0f" : " %.1f k",
                    row->qps < 10000 ? row->qps : row->qps / 1000);
            fprintf(out, " / %.2f / %.2f (%u) |", row->p99_ms, row->p50_ms, row->clients);
        }
    }
    fputc('\n', out);
}

static void print_round_trips(FILE *out, const struct load_table *table)
{
    fprintf(out, "| round trip under load, highest median |");
    for (size_t column = 0; column < table->column_count; column++) {
        double highest = 0;
        for (size_t i = 0; i < LINE_COUNT; i++) {
            const struct gb_cbench_row *row = find_cell(table, &lines[i], column);
            highest = row != NULL && row->round_trip_ms > highest ? row->round_trip_ms : highest;
        }
        fprintf(out, highest > 0 ? " %.2f ms |" : " |", highest);
    }
    fprintf(out, "\n\n");
}

static void print_measured(FILE *out, const struct load_table *table)
{
    fprintf(out, "| %s |", gb_cbench_system_names[table->system]);
    for (size_t i = 0; i < table->column_count; i++) {
        fprintf(out, " %s, %s |", gb_cbench_topology_names[table->columns[i].topology],
                gb_cbench_pressure_names[table->columns[i].pressure]);
    }
    gb_markdown_end_header(out, 1 + table->column_count);
    for (size_t i = 0; i < LINE_COUNT; i++) {
        print_line(out, table, &lines[i]);
    }
    print_round_trips(out, table);
}

static void print_steady(FILE *out, const struct gb_cbench_options *options,
                         const struct gb_cbench_rows *rows)
{
    struct load_table table = {.rows = rows};
    for (unsigned i = 0; i < GB_CBENCH_TOPOLOGIES * GB_CBENCH_PRESSURES; i++) {
        if (gb_cbench_has(options->topologies, i / GB_CBENCH_PRESSURES) &&
            gb_cbench_has(options->pressures, i % GB_CBENCH_PRESSURES)) {
            table.columns[table.column_count].topology = i / GB_CBENCH_PRESSURES;
            table.columns[table.column_count++].pressure = i % GB_CBENCH_PRESSURES;
        }
    }
    fprintf(out, "%u nodes, 1 KiB values. Cells are QPS / p99 ms / p50 ms (clients).\n\n",
            (unsigned)options->nodes);
    for (; table.system < GB_CBENCH_SYSTEMS; table.system++) {
        if (gb_cbench_has(options->systems, table.system)) {
            print_measured(out, &table);
        }
    }
    gb_markdown_header(out,
                       "| eBay's Goblin, as published: 5 nodes of 15 CPUs | cross-dc, extreme | "
                       "cross-dc, low | same-dc, low |");
    for (size_t i = 0; i < LINE_COUNT; i++) {
        const char *const *cells = lines[i].published;
        if (cells[0] != NULL) {
            fprintf(out, "| %s | %s | %s | %s |\n", lines[i].label, cells[0], cells[1], cells[2]);
        }
    }
}

static void print_events(FILE *out, const struct gb_cbench_options *options,
                         const struct gb_cbench_rows *rows)
{
    gb_markdown_header(out,
                       "%u nodes; Goblin's have --memory %.0f MiB.\n\n"
                       "| event | system | topology | wait for a write, p50 ms | longest, ms | "
                       "peak RSS, MiB |",
                       (unsigned)options->nodes, (double)options->memory_bytes / (1 << 20));
    for (size_t i = 0; i < rows->count; i++) {
        const struct gb_cbench_row *row = &rows->list[i];
        if (row->event != GB_CBENCH_NO_EVENT) {
            fprintf(out, "| %s | %s | %s | %.1f | %.1f | %.1f |\n",
                    gb_cbench_event_names[row->event], gb_cbench_system_names[row->system],
                    gb_cbench_topology_names[row->topology], row->p50_ms, row->max_ms,
                    (double)row->rss_peak_bytes / (1 << 20));
        }
    }
}

static void print_watchers(FILE *out, const struct gb_cbench_options *options,
                           const struct gb_cbench_rows *rows)
{
    gb_markdown_header(
        out,
        "Prefix watches, on Goblin only (etcd is not measured): %u nodes, %u writers.\n\n"
        "| topology | watchers | other watches | writes/s | events/s | put to event, p50 ms | "
        "p99 ms | leader CPU, us/write | client CPU, us/write | establish, ms | "
        "RSS growth, MiB |",
        (unsigned)options->nodes, options->clients[0]);
    for (size_t i = 0; i < rows->count; i++) {
        const struct gb_cbench_row *row = &rows->list[i];
        const struct gb_cbench_watches *watches = &row->watches;
        if (row->case_id == GB_CBENCH_WATCHERS) {
            fprintf(out,
                    "| %s | %u | %u | %.1f | %.0f | %.2f | %.2f | %.1f | %.1f | %.1f | %.1f |\n",
                    gb_cbench_topology_names[row->topology], (unsigned)watches->receivers,
                    (unsigned)watches->others, row->qps, watches->events_per_s, row->p50_ms,
                    row->p99_ms, watches->leader_cpu_us, row->client_cpu_us_per_op,
                    watches->establish_ms, watches->rss_growth_bytes / (1 << 20));
        }
    }
}

static void print_overload(FILE *out, const struct gb_cbench_options *options,
                           const struct gb_cbench_rows *rows)
{
    gb_markdown_header(
        out,
        "Overload: %u nodes, %u writers, %u range readers and %u prefix watchers.\n\n"
        "| system | topology | elections | writes/s | p50 ms | p99 ms | failed writes | "
        "range entries/s | failed pages | events/s | ended watches | peak RSS, MiB |",
        (unsigned)options->nodes, options->clients[0], GB_CBENCH_RANGE_READERS,
        GB_CBENCH_PREFIX_WATCHES);
    for (size_t i = 0; i < rows->count; i++) {
        const struct gb_cbench_row *row = &rows->list[i];
        const struct gb_cbench_overload *figures = &row->overload;
        if (row->case_id == GB_CBENCH_OVERLOAD) {
            fprintf(out,
                    "| %s | %s | %u | %.0f | %.1f | %.1f | %u | %.0f | %u | %.0f | %u | %.0f |\n",
                    gb_cbench_system_names[row->system], gb_cbench_topology_names[row->topology],
                    (unsigned)figures->elections, row->qps, row->p50_ms, row->p99_ms,
                    (unsigned)row->failed, figures->entries_per_s, (unsigned)figures->failed_pages,
                    figures->events_per_s, (unsigned)figures->ended_watches,
                    (double)row->rss_peak_bytes / (1 << 20));
        }
    }
}

void gb_cbench_print_tables(FILE *out, const struct gb_cbench_options *options,
                            const struct gb_cbench_rows *rows)
{
    bool steady = (options->cases & GB_CBENCH_STEADY_CASES) != 0;
    bool watchers = gb_cbench_has(options->cases, GB_CBENCH_WATCHERS);
    bool events = (options->cases & (1u << GB_CBENCH_FAILOVER | 1u << GB_CBENCH_STALL |
                                     1u << GB_CBENCH_MEMORY)) != 0;
    if (steady) {
        print_steady(out, options, rows);
    }
    if (events) {
        fputs(steady ? "\n" : "", out);
        print_events(out, options, rows);
    }
    if (watchers) {
        fputs(steady || events ? "\n" : "", out);
        print_watchers(out, options, rows);
    }
    if (gb_cbench_has(options->cases, GB_CBENCH_OVERLOAD)) {
        fputs(steady || events || watchers ? "\n" : "", out);
        print_overload(out, options, rows);
    }
}
