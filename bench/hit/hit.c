/*
 * The command `goblin-bench hit-ratio`: its flags, the order of its runs, and its output.
 *
 * The command replays one *trace*, a list of gets and uploads, through several caches of the same
 * size. It prints a table with a row for each cache, and can also write it as JSON. The trace is
 * the user's file or a synthetic *workload*. There are two *comparisons*:
 * - `full_disk`: the values exceed the disk, so the eviction policy decides the hit ratio. Goblin
 *   is compared with simulated FIFO, LRU and S3-FIFO caches, and with memcached's disk store,
 *   extstore.
 * - `full_memory`, for the workload "small": there are so many small objects that their keys fill
 *   the memory. Goblin runs once with each of its two indexes, hashed and packed, and is compared
 *   with memcached and Valkey. Each cache is also killed and restarted, to see how much it keeps.
 *
 * The `legend` of each comparison explains its columns. hit.h declares the drivers of the caches.
 */
#include "bench/hit/hit.h"

#include "base/bits.h"
#include "base/explain.h"
#include "base/json.h"
#include "base/units.h"
#include "bench/util/flags.h"
#include "bench/util/interrupt.h"
#include "bench/util/scratch.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

/* The rows of the tables. GOBLIN has the index that --index names, and EAGER is extstore set to
 * write values early. The caches from FIFO to S3_FIFO are in the order of enum gb_hit_policy. */
enum hit_cache_kind {
    GOBLIN,
    HASHED,
    PACKED,
    FIFO,
    LRU,
    S3_FIFO,
    MEMCACHED,
    EXTSTORE,
    EAGER,
    VALKEY
};
/* The columns. WRITTEN and WARM_WRITTEN are both device bytes for each byte put, but the second
 * leaves out the warm-up, the first requests of the trace. */
enum hit_figure { OBJECTS, HITS, BYTE_HITS, LIVE, WRITTEN, FROM_DRIVE, WARM_WRITTEN, AFTER_KILL };
/* SYNTHETIC_PERCENT is the default of --percent for a synthetic workload. */
enum { ROWS_MAX = 6, COLUMNS_MAX = 5, SYNTHETIC_PERCENT = 10 };

static const char *const cache_names[] = {
    "Goblin",  "Goblin-hashed", "Goblin-packed", "FIFO",           "LRU",
    "S3-FIFO", "memcached",     "extstore",      "extstore-eager", "Valkey"};
static const char *const workload_names[GB_HIT_WORKLOADS] = {"skewed", "stable", "scans", "small"};
static const char *const index_names[] = {"hashed", "packed"};

static const struct hit_column {
    const char *title;
    const char *json_name;
    double printed_factor;
    int decimals;
} columns[] = {
    [OBJECTS] = {"objects", "objects", 1, 0},
    [HITS] = {"hits %", "hit_ratio", 100, 2},
    [BYTE_HITS] = {"byte hits %", "byte_hit_ratio", 100, 2},
    [LIVE] = {"live %", "live_share", 100, 2},
    [WRITTEN] = {"written", "write_amplification", 1, 2},
    [FROM_DRIVE] = {"drive %", "drive_share", 100, 2},
    [WARM_WRITTEN] = {"written", "write_amplification", 1, 2},
    [AFTER_KILL] = {"after kill", "after_kill", 1, 3},
};

/* The rows, columns and default sizes for workloads that fill the same resource. */
struct hit_comparison {
    enum hit_cache_kind caches[ROWS_MAX];
    int cache_count;
    enum hit_figure figures[COLUMNS_MAX];
    int figure_count;
    uint64_t size_bytes;
    uint64_t memory_bytes;
    const char *legend;
};

static const struct hit_comparison full_disk = {
    .caches = {GOBLIN, FIFO, LRU, S3_FIFO, EXTSTORE, EAGER},
    .cache_count = 6,
    .figures = {HITS, BYTE_HITS, LIVE, WRITTEN},
    .figure_count = 4,
    .size_bytes = 256 * GB_MIB,
    .memory_bytes = 64 * GB_MIB,
    .legend =
        "Every cache starts empty, and first misses count. Live is the mean share of the store in\n"
        "keys and values since the first eviction. Written is device bytes for each byte put.\n"
        "FIFO, LRU and S3-FIFO are ideal: they have the whole size for values.\n"
        "extstore is memcached with the same memory and disk size. Its RAM adds to its capacity;\n"
        "Goblin's does not. It writes values when RAM is short; extstore-eager writes early.\n",
};

static const struct hit_comparison full_memory = {
    .caches = {HASHED, PACKED, MEMCACHED, EXTSTORE, VALKEY},
    .cache_count = 5,
    .figures = {OBJECTS, HITS, FROM_DRIVE, WARM_WRITTEN, AFTER_KILL},
    .figure_count = 5,
    .size_bytes = 3200 * GB_MIB,
    .memory_bytes = 32 * GB_MIB,
    .legend =
        "The warm-up does not count. Drive is the share of the hits that read the drive. Written\n"
        "is device bytes for each byte put. After kill is the hits of a sample of gets just after\n"
        "SIGKILL and a restart, over its hits just before.\n"
        "Goblin is the library with 7/8 of the memory, as in a server. extstore is memcached with\n"
        "the same disk size. Valkey evicts by LFU, and saves nothing.\n",
};

/* Returns whether the workload is "small". The option is 0 for "all", and otherwise 1 + the
 * enum. */
static bool is_small(const struct gb_hit_options *options)
{
    return options->workload == 1 + GB_HIT_SMALL;
}

static const struct hit_comparison *comparison_of(const struct gb_hit_options *options)
{
    return is_small(options) ? &full_memory : &full_disk;
}

static const char *index_name(const struct gb_hit_options *options)
{
    return is_small(options) ? "each" : index_names[options->index];
}

/* The results of one workload. */
struct hit_table {
    const char *name;
    const struct hit_comparison *comparison;
    uint64_t objects;
    uint64_t distinct_bytes;
    struct gb_hit_row rows[ROWS_MAX];
};

/* ---- output -------------------------------------------------------------------------------- */

static double ratio(uint64_t part, uint64_t whole)
{
    return whole == 0 ? (double)NAN : (double)part / (double)whole;
}

static double nan_if_unknown(double figure)
{
    return figure > 0 ? figure : (double)NAN;
}

static void print_heading(const struct gb_hit_run *run, const struct hit_table *table)
{
    const struct gb_hit_options *options = run->options;
    char text[2][GB_UNITS_TEXT];
    printf("%s: %" PRIu64 " gets and %" PRIu64 " uploads of %" PRIu64 " objects, %s in all\n",
           table->name, run->trace->gets, run->trace->count - run->trace->gets, table->objects,
           gb_units_format_size(text[0], GB_UNITS_TEXT, table->distinct_bytes));
    printf("Store of %s (%.1f%% of that), %s of memory, %s index\n",
           gb_units_format_size(text[0], GB_UNITS_TEXT, options->size_bytes),
           100 * ratio(options->size_bytes, table->distinct_bytes),
           gb_units_format_size(text[1], GB_UNITS_TEXT, options->memory_bytes),
           index_name(options));
    printf("%-14s", "cache");
    for (int i = 0; i < table->comparison->figure_count; i++) {
        printf(" %11s", columns[table->comparison->figures[i]].title);
    }
    printf("\n");
}

/* Returns NAN for a figure that is unknown. */
static double figure_of(const struct gb_hit_row *row, enum hit_figure figure)
{
    const double figures[] = {
        [OBJECTS] = nan_if_unknown((double)row->counters.objects),
        [HITS] = ratio(row->hits, row->gets),
        [BYTE_HITS] = ratio(row->hit_bytes, row->get_bytes),
        [LIVE] = nan_if_unknown(row->live_share),
        [WRITTEN] = nan_if_unknown(row->write_amplification),
        [FROM_DRIVE] = ratio(row->counters.drive_hits, row->hits),
        [WARM_WRITTEN] = ratio(row->counters.written_bytes, row->put_bytes),
        [AFTER_KILL] = ratio(row->hits_after_kill, row->hits_before_kill),
    };
    return figures[figure];
}

static void print_row(const struct hit_table *table, int number)
{
    const struct hit_comparison *comparison = table->comparison;
    const struct gb_hit_row *row = &table->rows[number];
    printf("%-14s", cache_names[comparison->caches[number]]);
    for (int i = 0; i < comparison->figure_count; i++) {
        const struct hit_column *column = &columns[comparison->figures[i]];
        const double figure = figure_of(row, comparison->figures[i]);
        if (isnan(figure)) {
            printf(" %11s", "-");
        } else {
            printf(" %11.*f", column->decimals, column->printed_factor * figure);
        }
    }
    printf("%s%s\n", row->note[0] ? "  " : "", row->note);
    fflush(stdout);
}

static void write_table(struct gb_json *json, const struct hit_table *table)
{
    gb_json_object(json, NULL);
    gb_json_string(json, "name", table->name);
    gb_json_unsigned(json, "gets", table->rows[0].gets);
    gb_json_unsigned(json, "objects", table->objects);
    gb_json_unsigned(json, "distinct_bytes", table->distinct_bytes);
    gb_json_object(json, "caches");
    for (int i = 0; i < table->comparison->cache_count; i++) {
        const struct gb_hit_row *row = &table->rows[i];
        gb_json_object(json, cache_names[table->comparison->caches[i]]);
        for (int j = 0; j < table->comparison->figure_count; j++) {
            const enum hit_figure figure = table->comparison->figures[j];
            gb_json_real(json, columns[figure].json_name, figure_of(row, figure));
        }
        gb_json_string(json, "note", row->note);
        gb_json_end(json);
    }
    gb_json_end(json);
    gb_json_end(json);
}

static int write_json(const struct gb_hit_options *options, const char *command,
                      const struct hit_table *tables, int count, struct goblin_error *error)
{
    FILE *file = fopen(options->json, "we");
    if (file == NULL) {
        return gb_explain_fail(error, -EIO, "--json %s: %s", options->json, strerror(errno));
    }
    struct gb_json json;
    gb_json_init(&json, file);
    gb_json_object(&json, NULL);
    gb_json_string(&json, "command", command);
    gb_json_string(&json, "legend", comparison_of(options)->legend);
    gb_json_unsigned(&json, "size_bytes", options->size_bytes);
    gb_json_unsigned(&json, "memory_bytes", options->memory_bytes);
    gb_json_string(&json, "index", index_name(options));
    gb_json_array(&json, "workloads");
    for (int i = 0; i < count; i++) {
        write_table(&json, &tables[i]);
    }
    gb_json_end(&json);
    gb_json_end(&json);
    int rc = gb_json_finish(&json);
    if (fclose(file) != 0 || rc < 0) {
        return gb_explain_fail(error, -EIO, "--json %s: not written in full", options->json);
    }
    return 0;
}

/* ---- measuring ----------------------------------------------------------------------------- */

/* Replays the trace through a real cache, as opposed to a simulated one. */
static int run_cache(const struct gb_hit_run *run, enum hit_cache_kind which,
                     struct gb_hit_row *row, struct goblin_error *error)
{
    const bool is_packed = which == PACKED || run->options->index == 1;
    switch (which) {
    case MEMCACHED:
        return gb_hit_memcached_run(run, GB_HIT_EXTSTORE_OFF, row);
    case EXTSTORE:
        return gb_hit_memcached_run(run, GB_HIT_EXTSTORE_LAZY, row);
    case EAGER:
        return gb_hit_memcached_run(run, GB_HIT_EXTSTORE_EAGER, row);
    case VALKEY:
        return gb_hit_valkey_run(run, row);
    default:
        return gb_hit_goblin_run(run, is_packed ? GOBLIN_INDEX_PACKED : GOBLIN_INDEX_HASHED, row,
                                 error);
    }
}

/* Runs a cache twice in the same directory. The first run replays the whole trace and kills the
 * cache. The second restarts it and repeats the *sample*, the last gets of the trace. A run without
 * gets could not be measured, for example because the program is not installed. */
static int run_with_kill(struct gb_hit_run run, enum hit_cache_kind which, struct gb_hit_row *row,
                         struct goblin_error *error)
{
    run.part = GB_HIT_BEFORE_KILL;
    int rc = run_cache(&run, which, row, error);
    if (rc < 0 || row->gets == 0) {
        return rc;
    }
    struct gb_hit_row after = {};
    run.part = GB_HIT_AFTER_KILL;
    rc = run_cache(&run, which, &after, error);
    row->hits_after_kill = after.hits;
    if (after.gets == 0) {
        *row = after; /* its note has the reason */
    }
    return rc;
}

/* Measures one cache. A real cache gets a temporary directory, which is removed afterwards. */
static int measure_row(struct gb_hit_run run, enum hit_cache_kind which, struct gb_hit_row *row,
                       struct goblin_error *error)
{
    if (which >= FIFO && which <= S3_FIFO) {
        return gb_hit_ideal_run(run.trace, (enum gb_hit_policy)(which - FIFO),
                                run.options->size_bytes, row);
    }
    char dir[PATH_MAX];
    snprintf(dir, sizeof(dir), "%s/hit-ratio-XXXXXX", run.options->dir);
    run.dir = mkdtemp(dir);
    if (run.dir == NULL) {
        return gb_explain_fail(error, -EIO, "--dir %s: %s", run.options->dir, strerror(errno));
    }
    int rc;
    if (run.trace->sample_count > 0) {
        rc = run_with_kill(run, which, row, error);
    } else {
        rc = run_cache(&run, which, row, error);
    }
    int removed = gb_scratch_remove(dir);
    return rc < 0 ? rc : removed;
}

/* Measures each cache of the comparison, and prints its row as soon as that is known. */
static int measure_trace(const struct gb_hit_options *options, const struct gb_hit_trace *trace,
                         struct hit_table *table, struct goblin_error *error)
{
    const struct gb_corpus *corpus = &trace->objects.corpus;
    struct gb_payload payload;
    struct gb_payload_window values;
    const struct gb_hit_run run = {.options = options, .trace = trace, .values = &values};
    int rc = gb_payload_init(&payload, options->seed, gb_payload_pool_bytes(corpus->max_bytes));
    if (rc < 0) {
        return rc;
    }
    rc = gb_payload_window_open(&values, &payload);
    if (rc < 0) {
        goto free_payload;
    }
    gb_interrupt_catch(); /* not earlier, so that a signal ends the reading of a trace at once */
    table->objects = corpus->count;
    table->distinct_bytes = corpus->total_bytes;
    print_heading(&run, table);
    for (int i = 0; rc == 0 && i < table->comparison->cache_count; i++) {
        rc = measure_row(run, table->comparison->caches[i], &table->rows[i], error);
        if (rc == 0) {
            print_row(table, i);
        }
    }
    printf("\n");
    gb_payload_window_close(&values);
free_payload:
    gb_payload_fini(&payload);
    return rc;
}

/* Measures the user's trace if there is one, and otherwise `workload`. */
static int measure_workload(const struct gb_hit_options *options, enum gb_hit_workload workload,
                            struct hit_table *table, struct goblin_error *error)
{
    struct gb_hit_trace trace = {};
    double percent = options->percent;
    int rc;
    table->comparison = comparison_of(options);
    if (options->trace != NULL) {
        table->name = strcmp(options->trace, "-") == 0 ? "standard input" : options->trace;
        rc = gb_hit_trace_load(&trace, options->trace, error);
    } else {
        table->name = workload_names[workload];
        percent = percent > 0 || is_small(options) ? percent : SYNTHETIC_PERCENT;
        rc = gb_hit_workload_generate(&trace, workload, options->scale, options->seed);
    }
    if (rc == 0 && percent > 0) {
        gb_hit_trace_scale(&trace, options->size_bytes, percent);
    }
    if (rc >= 0) {
        rc = measure_trace(options, &trace, table, error);
    }
    gb_hit_trace_fini(&trace);
    return rc;
}

/* Measures the selected workloads. "all" means those before GB_HIT_SMALL in the enum. */
static int measure_all(const struct gb_hit_options *options, const char *command,
                       struct goblin_error *error)
{
    struct hit_table tables[GB_HIT_WORKLOADS] = {};
    const int first = options->workload == 0 ? 0 : options->workload - 1;
    const int count = options->workload == 0 && options->trace == NULL ? GB_HIT_SMALL : 1;
    uint64_t free_bytes = 0;
    int rc = gb_scratch_make(options->dir, error);
    if (rc >= 0) {
        rc = gb_scratch_free_space(options->dir, &free_bytes);
    }
    if (rc == 0 && free_bytes < options->size_bytes) {
        return gb_explain_fail(error, -ENOSPC,
                               "--dir %s has only %" PRIu64 " MiB free: give a smaller --size",
                               options->dir, free_bytes / GB_MIB);
    }
    for (int i = 0; rc >= 0 && i < count; i++) {
        rc = measure_workload(options, (enum gb_hit_workload)(first + i), &tables[i], error);
    }
    if (rc < 0) {
        return rc == -EINTR ? gb_explain_fail(error, rc, "interrupted") : rc;
    }
    fputs(comparison_of(options)->legend, stdout);
    return options->json == NULL ? 0 : write_json(options, command, tables, count, error);
}

/* ---- the command --------------------------------------------------------------------------- */

static const struct gb_option flags[] = {
    GB_FLAG_DIR(gb_hit_options),
    GB_OPTION_ROW(NAME, "json", gb_hit_options, json, "FILE", "also write the results as JSON"),
    GB_OPTION_ROW(NAME, "trace", gb_hit_options, trace, "FILE",
                  "replay this trace; - is standard input"),
    GB_OPTION_ROW(CHOICE, "workload", gb_hit_options, workload, "all|skewed|stable|scans|small",
                  "the synthetic workload; all leaves out small (default: all)"),
    GB_OPTION_LIMITED(REAL, "scale", gb_hit_options, scale, 0.02, 1000, "X",
                      "multiplies its keys and requests (default: 1)"),
    GB_FLAG_SEED(gb_hit_options, seed),
    GB_OPTION_LIMITED(SIZE, "size", gb_hit_options, size_bytes, 16 * GB_MIB, 0, "SIZE",
                      "the size of the store (default: 256M; 3200M for small)"),
    GB_OPTION_LIMITED(SIZE, "memory", gb_hit_options, memory_bytes, 8 * GB_MIB, 1024 * GB_GIB,
                      "SIZE", "the memory limit (default: 64M; 32M for small)"),
    GB_OPTION_ROW(CHOICE, "index", gb_hit_options, index, "hashed|packed",
                  "Goblin's index (default: hashed)"),
    GB_OPTION_LIMITED(REAL, "percent", gb_hit_options, percent, 0.01, 1000, "P",
                      "scale sizes so that the store is P% of the distinct bytes "
                      "(default: 10; a trace is not scaled)"),
    GB_OPTION_ROW(NAME, "memcached", gb_hit_options, memcached, "PATH",
                  "the memcached program (default: from PATH)"),
    GB_OPTION_ROW(NAME, "memcached-options", gb_hit_options, memcached_options, "TEXT",
                  "more settings for its -o, as \"name=value,...\""),
    GB_OPTION_TIME(COUNT, "memcached-pause", gb_hit_options, memcached_pause_ms,
                   GB_OPTION_MILLISECOND, 0, 1000,
                   "time for its flusher, for each MiB put (default: 4ms)"),
    GB_OPTION_ROW(FLAG, "no-memcached", gb_hit_options, no_memcached, NULL, "skip memcached"),
    GB_OPTION_ROW(NAME, "valkey", gb_hit_options, valkey, "PATH",
                  "the valkey-server program, for small (default: from PATH)"),
    {.name = NULL},
};

/* Returns the exit code: 0, 1 if a measurement has failed, or 2 for wrong flags. gb_flags_parse
 * returns 1 for --help. */
int gb_cmd_hit_ratio(int argc, char **argv)
{
    struct gb_hit_options options = {.scale = 1,
                                     .seed = 1,
                                     .valkey = "valkey-server",
                                     .memcached = "memcached",
                                     .memcached_options = "",
                                     .memcached_pause_ms = 4};
    struct goblin_error error = {};
    char command[PATH_MAX];
    gb_flags_command(command, sizeof(command), argc, argv);
    int rc = gb_flags_parse(flags, &options, argc, argv, &error);
    if (rc == 1) {
        printf("Usage: goblin-bench hit-ratio --dir SCRATCH [--trace FILE] [flags]\n\n"
               "Compares Goblin's hit ratio with FIFO, LRU, S3-FIFO and memcached with extstore.\n"
               "--workload small fills the memory with keys, adds Valkey, and kills each cache.\n"
               "Each line of a trace is KEY [SIZE [put]]: a get, and a put after a miss, or with\n"
               "\"put\" an upload that is not counted. A key has up to 4096 bytes. SIZE is in\n"
               "bytes, up to 1 GiB (default: 4096).\n\nFlags:\n");
        gb_flags_help(flags, stdout);
        return 0;
    }
    int status = 2;
    if (rc == 0 && options.dir == NULL) {
        gb_explain_set(&error, GB_FLAG_DIR_MISSING);
    } else if (rc == 0 && options.trace != NULL && (options.workload != 0 || options.scale != 1)) {
        gb_explain_set(&error, "--workload and --scale do not apply to a --trace: omit them");
    } else if (rc == 0 && is_small(&options) && (options.index != 0 || options.percent > 0)) {
        gb_explain_set(&error, "--index and --percent do not apply to --workload small: omit them");
    } else if (rc == 0) {
        const struct hit_comparison *defaults = comparison_of(&options);
        options.size_bytes = options.size_bytes ? options.size_bytes : defaults->size_bytes;
        options.memory_bytes = options.memory_bytes ? options.memory_bytes : defaults->memory_bytes;
        rc = measure_all(&options, command, &error);
        status = rc < 0 ? 1 : 0;
    }
    if (status != 0) {
        fprintf(stderr, "goblin-bench hit-ratio: %s\n",
                error.text[0] ? error.text : goblin_strerror(rc));
    }
    return status;
}
