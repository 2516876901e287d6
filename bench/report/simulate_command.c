/*
 * The command goblin-bench simulate: parses its options and prints its results as a table or as
 * JSON.
 */
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/explain.h"
#include "base/json.h"
#include "base/options.h"
#include "base/units.h"
#include "bench/report/simulate.h"

#define STUDY_RATE_BPS UINT64_C(937000000)

struct simulate_options {
    const char *reads_path;
    const char *directory; /* where to write the plot; NULL: the directory of reads.csv */
    uint64_t rate_bps;
    bool is_json;
    bool no_plot;
};

static const char usage[] =
    "usage: goblin-bench simulate READS.CSV [--rate RATE] [--json] [--out DIR | --no-plot]\n\n"
    "Replays recorded requests through an ideal network link and reports the throughput.\n\n"
    "  --rate RATE   link speed, such as 10gbit (default: 937mbit)\n"
    "  --json        print JSON instead of a table\n"
    "  --out DIR     directory for link.dat and link.svg (default: next to READS.CSV)\n"
    "  --no-plot     skip the plot from 100 Mbit/s to 100 Gbit/s\n";

static int parse_rate(void *settings, const char *text, struct goblin_error *error)
{
    struct simulate_options *options = settings;
    if (gb_units_parse_rate(text, &options->rate_bps) < 0 || options->rate_bps == 0) {
        return gb_explain_option(error, "\"%s\" is not a rate such as 937mbit", text);
    }
    return 0;
}

/* Parses the command line. Returns 0 to continue, 1 after printing the help, or -EINVAL after
 * printing an error. */
static int parse_options(struct simulate_options *options, int argc, char **argv)
{
    static const struct gb_option table[] = {
        {.name = "rate", .kind = GB_OPTION_CUSTOM, .value = "RATE", .take = parse_rate},
        GB_OPTION_ROW(FLAG, "json", simulate_options, is_json, NULL, NULL),
        GB_OPTION_ROW(TEXT, "out", simulate_options, directory, "DIR", NULL),
        GB_OPTION_ROW(FLAG, "no-plot", simulate_options, no_plot, NULL, NULL),
        {.name = "help", .letter = 'h', .kind = GB_OPTION_HELP},
        {},
    };
    *options = (struct simulate_options){.rate_bps = STUDY_RATE_BPS};
    struct goblin_error error;
    int first = gb_options_parse(&(struct gb_option_group){"", table, options}, 1, argc, argv,
                                 false, &error);
    if (first < 0) {
        (void)fprintf(stderr, "%s\n", error.text);
        return -EINVAL;
    }
    if (first == 0) {
        (void)fputs(usage, stdout);
        return 1;
    }
    if (first + 1 != argc) {
        (void)fputs(usage, stderr);
        return -EINVAL;
    }
    options->reads_path = argv[first];
    return 0;
}

static void print_table(const struct gb_simulation *simulation)
{
    char rate[GB_UNITS_TEXT];
    const struct gb_link_model *first = &simulation->engines[0].links[0];
    (void)printf("idealised link at %s; the wire's own limit is %.2f MiB/s\n\n",
                 gb_units_format_rate(rate, sizeof(rate), simulation->rates_bps[0]),
                 gb_link_wire_mib_s(first));
    (void)printf("%-18s %12s %12s %12s %12s %8s %12s %9s %7s\n", "engine", "requests", "storage s",
                 "wire s", "overlap s", "of wire", "total s", "MiB/s", "limit");
    for (size_t i = 0; i < simulation->engine_count; i++) {
        const struct gb_link_model *link = &simulation->engines[i].links[0];
        char requests[GB_UNITS_TEXT];
        double overlap_s = (double)gb_link_overlap_ns(link) / 1e9;
        double wire_s = (double)link->wire_ns / 1e9;
        (void)printf("%-18s %12s %12.3f %12.3f %12.3f %7.1f%% %12.3f %9.2f %6.1f%%\n",
                     simulation->engines[i].name,
                     gb_units_format_count(requests, sizeof(requests), link->requests),
                     (double)link->storage_ns / 1e9, wire_s, overlap_s,
                     wire_s > 0 ? 100 * overlap_s / wire_s : 0, (double)link->total_ns / 1e9,
                     gb_link_mib_s(link), 100 * gb_link_mib_s(link) / gb_link_wire_mib_s(link));
    }
}

static int print_json(const struct gb_simulation *simulation)
{
    struct gb_json json;
    gb_json_init(&json, stdout);
    gb_json_object(&json, NULL);
    gb_json_unsigned(&json, "rate_bps", simulation->rates_bps[0]);
    gb_json_array(&json, "engines");
    for (size_t i = 0; i < simulation->engine_count; i++) {
        const struct gb_link_model *link = &simulation->engines[i].links[0];
        gb_json_object(&json, NULL);
        gb_json_string(&json, "name", simulation->engines[i].name);
        gb_json_unsigned(&json, "requests", link->requests);
        gb_json_unsigned(&json, "bytes", link->bytes);
        gb_json_rounded(&json, "storage_s", (double)link->storage_ns / 1e9, 9);
        gb_json_rounded(&json, "wire_s", (double)link->wire_ns / 1e9, 9);
        gb_json_rounded(&json, "overlap_s", (double)gb_link_overlap_ns(link) / 1e9, 9);
        gb_json_rounded(&json, "total_s", (double)link->total_ns / 1e9, 9);
        gb_json_rounded(&json, "mib_s", gb_link_mib_s(link), 3);
        gb_json_array(&json, "curve");
        for (size_t r = 1; r < simulation->rate_count; r++) {
            gb_json_object(&json, NULL);
            gb_json_unsigned(&json, "rate_bps", simulation->rates_bps[r]);
            gb_json_rounded(&json, "mib_s", gb_link_mib_s(&simulation->engines[i].links[r]), 3);
            gb_json_end(&json);
        }
        gb_json_end(&json);
        gb_json_end(&json);
    }
    gb_json_end(&json);
    gb_json_end(&json);
    return gb_json_finish(&json);
}

/* Writes the directory part of `path` to `out`, or "." if there is none. */
static void directory_of(const char *path, char *out, size_t out_bytes)
{
    const char *slash = strrchr(path, '/');
    if (slash == NULL) {
        (void)snprintf(out, out_bytes, ".");
    } else {
        int len = slash == path ? 1 : (int)(slash - path);
        (void)snprintf(out, out_bytes, "%.*s", len, path);
    }
}

static int plot(const struct gb_simulation *simulation, const struct simulate_options *options,
                struct goblin_error *error)
{
    char directory[PATH_MAX];
    directory_of(options->reads_path, directory, sizeof(directory));
    const char *where = options->directory != NULL ? options->directory : directory;
    int result = gb_simulate_plot(simulation, where, error);
    if (result >= 0 && !options->is_json) {
        (void)printf("\nplot: %s/link.%s\n", where,
                     result > 0 ? "svg" : "dat (no gnuplot to draw it)");
    }
    return result;
}

int gb_cmd_simulate(int argc, char **argv)
{
    struct simulate_options options;
    int result = parse_options(&options, argc, argv);
    if (result != 0) {
        return result > 0 ? EXIT_SUCCESS : 2;
    }
    struct gb_simulation *simulation = calloc(1, sizeof(*simulation));
    if (simulation == NULL) {
        (void)fputs("goblin-bench simulate: not enough memory\n", stderr);
        return EXIT_FAILURE;
    }
    struct goblin_error error = {};
    simulation->rates_bps[0] = options.rate_bps;
    simulation->rate_count = 1;
    /* Both the plot and the JSON member "curve" need the whole range of rates. */
    if (!options.no_plot || options.is_json) {
        simulation->rate_count +=
            gb_simulate_plot_rates(simulation->rates_bps + 1, GB_SIMULATE_RATES_MAX - 1);
    }
    result = gb_simulate_run(simulation, options.reads_path, &error);
    if (result == 0 && simulation->engine_count == 0) {
        result = -EINVAL;
        gb_explain_set(&error, "%s: no requests", options.reads_path);
    }
    if (result == 0 && simulation->assumes_chunks) {
        (void)fputs("The file has no chunk times: assuming 16 KiB at the first byte and the rest "
                    "at the last.\n",
                    stderr);
    }
    if (result == 0 && options.is_json) {
        result = print_json(simulation);
    } else if (result == 0) {
        print_table(simulation);
    }
    if (result == 0 && !options.no_plot) {
        result = plot(simulation, &options, &error);
    }
    free(simulation);
    if (result < 0) {
        (void)fprintf(stderr, "goblin-bench simulate: %s\n",
                      error.text[0] != '\0' ? error.text : strerror(-result));
        return EXIT_FAILURE;
    }
    return EXIT_SUCCESS;
}
