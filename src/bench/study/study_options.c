/* Parses and checks the command line of `goblin-bench study`. */
#include "base/explain.h"
#include "base/units.h"
#include "bench/study/study.h"
#include "bench/util/flags.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

static const char engines_default[] =
    "goblin-fixed,goblin,goblin-link,rocksdb,rocksdb-bloom,rocksdb-blob,rocksdb-cached,"
    "rocksdb-blob-cached,rocksdb-tuned,rocksdb-blob-tuned";

static int parse_corpus(void *target, const char *text, struct goblin_error *error)
{
    struct gb_study_options *options = target;
    if (strcmp(text, "study") == 0) {
        options->corpus.kind = GB_CORPUS_STUDY;
    } else if (strcmp(text, "debian") == 0) {
        options->corpus.kind = GB_CORPUS_DEBIAN;
    } else {
        gb_explain_set(error,
                       "\"%s\" is not a valid corpus: choose study or debian, or use --data DIR or "
                       "--trace FILE",
                       text);
        return -EINVAL;
    }
    return 0;
}

static int parse_data(void *target, const char *text, struct goblin_error *error)
{
    (void)error;
    struct gb_study_options *options = target;
    options->corpus.kind = GB_CORPUS_DATA;
    options->corpus.path = text;
    return 0;
}

static int parse_trace(void *target, const char *text, struct goblin_error *error)
{
    (void)error;
    struct gb_study_options *options = target;
    options->corpus.kind = GB_CORPUS_TRACE;
    options->corpus.path = text;
    return 0;
}

static int parse_shifts(void *target, const char *text, struct goblin_error *error)
{
    enum { SHIFTS_MAX = 10000 };
    struct gb_study_options *options = target;
    uint64_t shifts = 0;
    if (gb_units_parse_count(text, &shifts) < 0 || shifts > SHIFTS_MAX) {
        gb_explain_set(error, "\"%s\": give a count up to %d", text, SHIFTS_MAX);
        return -EINVAL;
    }
    options->corpus.shifts = (unsigned)shifts;
    return 0;
}

static int parse_engines(void *target, const char *text, struct goblin_error *error)
{
    struct gb_study_options *options = target;
    options->engine_count = 0;
    return gb_engine_list(options->engines, &options->engine_count, text, error);
}

static int parse_cap(void *target, const char *text, struct goblin_error *error)
{
    struct gb_study_options *options = target;
    if (strcmp(text, "study") != 0) {
        gb_explain_set(error, "\"%s\" is not a valid set of limits: the only one is study", text);
        return -EINVAL;
    }
    options->cap = true;
    return 0;
}

#define AT(field) offsetof(struct gb_study_options, field)

static const struct gb_option study_flags[] = {
    {.name = "corpus",
     .kind = GB_OPTION_CUSTOM,
     .value = "NAME",
     .take = parse_corpus,
     .help = "study (the published distributions) or debian (its package index) (default: study)"},
    {.name = "data",
     .kind = GB_OPTION_CUSTOM,
     .value = "DIR",
     .take = parse_data,
     .help = "use the files of a directory as the corpus"},
    {.name = "trace",
     .kind = GB_OPTION_CUSTOM,
     .value = "FILE",
     .take = parse_trace,
     .help = "use a request log as the corpus"},
    {.name = "trace-format",
     .kind = GB_OPTION_NAME,
     .offset = AT(corpus.trace_format),
     .value = "NAME",
     .help = "format of the request log (default: detected)"},
    {.name = "scale",
     .kind = GB_OPTION_REAL,
     .offset = AT(corpus.scale),
     .real_least = 1e-5,
     .real_most = 16,
     .value = "X",
     .help = "scales objects, requests and memory; 1 is the original study (default: 0.125)"},
    {.name = "zipf",
     .kind = GB_OPTION_REAL,
     .offset = AT(corpus.zipf_exponent),
     .real_most = 3,
     .value = "X",
     .help = "Zipf exponent (default: 0.9)"},
    {.name = "requests",
     .kind = GB_OPTION_COUNT,
     .offset = AT(corpus.requests),
     .value = "N",
     .help = "number of requests (default: set by the corpus)"},
    {.name = "shifts",
     .kind = GB_OPTION_CUSTOM,
     .value = "N",
     .take = parse_shifts,
     .help = "times that popularity is reshuffled during the run (default: 0)"},
    {.name = "scan",
     .kind = GB_OPTION_REAL,
     .offset = AT(corpus.scan_share),
     .real_most = 0.95,
     .value = "SHARE",
     .help = "fraction of requests that scan through all objects (default: 0)"},
    {.name = "seed",
     .kind = GB_OPTION_COUNT,
     .offset = AT(corpus.seed),
     .value = "N",
     .help = "random seed (default: 1)"},
    {.name = "engines",
     .kind = GB_OPTION_CUSTOM,
     .value = "A,B,...",
     .take = parse_engines,
     .help = "engines to measure (default: all)"},
    {.name = "sequential",
     .kind = GB_OPTION_FLAG,
     .offset = AT(sequential),
     .help = "run one engine at a time instead of interleaving them, to need less disk and RAM"},
    {.name = "no-controls",
     .kind = GB_OPTION_FLAG,
     .offset = AT(no_controls),
     .help = "skip the baselines `null` and `control`, and the offline bound"},
    {.name = "no-fio",
     .kind = GB_OPTION_FLAG,
     .offset = AT(no_fio),
     .help = "skip the fio baseline"},
    {.name = "dir",
     .kind = GB_OPTION_NAME,
     .offset = AT(dir),
     .value = "SCRATCH",
     .help = "scratch location; a temporary directory is created in it"},
    {.name = "out",
     .kind = GB_OPTION_NAME,
     .offset = AT(out),
     .value = "RESULTS",
     .help = "directory for reads.csv, summary.json, metadata.json and report.md"},
    {.name = "memory",
     .kind = GB_OPTION_SIZE,
     .offset = AT(memory_bytes),
     .least = 8 << 20,
     .most = UINT64_C(1000000000000000),
     .value = "SIZE",
     .help = "memory per engine (default: 5220 MiB per 62.1 GiB of corpus)"},
    {.name = "floor",
     .kind = GB_OPTION_SIZE,
     .offset = AT(min_head_bytes),
     .least = 4096,
     .most = 65536,
     .value = "SIZE",
     .help = "minimum head size in `goblin` (default: the library's)"},
    {.name = "first-chunk",
     .kind = GB_OPTION_SIZE,
     .offset = AT(first_chunk_bytes),
     .least = 16384,
     .most = 4194304,
     .value = "SIZE",
     .help = "size of the first tail read in `goblin` and `goblin-fixed` (default: the library's)"},
    {.name = "slices",
     .kind = GB_OPTION_COUNT,
     .offset = AT(slices),
     .least = 1,
     .most = GB_STUDY_SLICES_MAX,
     .value = "N",
     .help = "interleaved slices of the schedule (default: 20)"},
    {.name = "workers",
     .kind = GB_OPTION_COUNT,
     .offset = AT(workers),
     .least = 1,
     .most = GB_STUDY_WORKERS_MAX,
     .value = "N",
     .help = "threads that load the corpus (default: 4)"},
    {.name = "verify-every",
     .kind = GB_OPTION_COUNT,
     .offset = AT(verify_every),
     .value = "K",
     .help = "fully verify the object of every K-th request; 0 is never (default: 16)"},
    {.name = "link-rate",
     .kind = GB_OPTION_RATE,
     .offset = AT(link_rate_bps),
     .least = 1000,
     .most = UINT64_C(10000000000000),
     .value = "RATE",
     .help = "speed of the ideal link (default: 937mbit)"},
    {.name = "rocksdb-lib",
     .kind = GB_OPTION_NAME,
     .offset = AT(rocksdb_lib),
     .value = "PATH",
     .help = "RocksDB library (default: librocksdb.so.7.8, then librocksdb.so)"},
    {.name = "rocksdb-options",
     .kind = GB_OPTION_NAME,
     .offset = AT(rocksdb_options),
     .value = "TEXT",
     .help = "RocksDB options for the tuned engines, as \"name=value;...\""},
    {.name = "cap",
     .kind = GB_OPTION_CUSTOM,
     .value = "study",
     .take = parse_cap,
     .help = "run in cgroups limited to 8 GiB, 33,542 read IOPS and 16,771 write IOPS"},
    {.name = "keep",
     .kind = GB_OPTION_FLAG,
     .offset = AT(keep),
     .help = "keep the scratch directory"},
    {.name = NULL},
};

static void study_help(void)
{
    printf("Usage: goblin-bench study --dir SCRATCH --out RESULTS [flags]\n\n"
           "Loads one corpus into each engine, reopens it, and replays one schedule of requests,\n"
           "one at a time, in interleaved slices. Each engine has its own process and the same\n"
           "memory. Loading uses several threads and is timed until the engine has closed. A\n"
           "request is timed to its last chunk. Verification is not timed: it covers the first\n"
           "and last 64 bytes of every chunk, the whole object of every K-th request, and every\n"
           "object at the end.\n\n"
           "Flags:\n");
    gb_flags_help(study_flags, stdout);
    printf("\nEngines:\n");
    for (size_t i = 0; gb_engine_table[i]; i++) {
        printf("  %-20s %s\n", gb_engine_table[i]->name, gb_engine_table[i]->describe);
    }
    printf("\n"
           "Exit codes: 0 success, 1 error or wrong data, 2 usage error.\n");
}

static int study_check(const struct gb_study_options *options, struct goblin_error *error)
{
    if (!options->dir) {
        gb_explain_set(error, "--dir is missing: name a directory on the drive to measure");
        return -EINVAL;
    }
    if (!options->out) {
        gb_explain_set(error, "--out is missing: name a directory for the results");
        return -EINVAL;
    }
    if (options->corpus.scale > 1 && options->corpus.kind != GB_CORPUS_STUDY) {
        gb_explain_set(error, "--scale %g: must be at most 1, except with the study corpus",
                       options->corpus.scale);
        return -EINVAL;
    }
    return 0;
}

/* Puts the controls `null` and `control` at the front of the engine list, so that every run
 * measures them unless --no-controls is given. */
static int study_add_controls(struct gb_study_options *options, struct goblin_error *error)
{
    struct gb_study_options given = *options;
    if (options->no_controls) {
        return 0;
    }
    int rc = parse_engines(options, "null,control", error);
    for (size_t i = 0; i < given.engine_count && rc == 0; i++) {
        rc =
            gb_engine_list(options->engines, &options->engine_count, given.engines[i]->name, error);
    }
    return rc;
}

int gb_study_options_parse(struct gb_study_options *options, int argc, char **argv,
                           struct goblin_error *error)
{
    memset(options, 0, sizeof(*options));
    gb_corpus_defaults(&options->corpus);
    options->corpus.scale = 0.125;
    options->slices = 20;
    options->workers = 4;
    options->verify_every = 16;
    options->link_rate_bps = 937000000;
    gb_flags_command(options->command, sizeof(options->command), argc, argv);
    int rc = parse_engines(options, engines_default, error);
    if (rc == 0) {
        rc = gb_flags_parse(study_flags, options, argc, argv, error);
    }
    if (rc == 1) {
        study_help();
        return 1;
    }
    rc = rc < 0 ? rc : study_check(options, error);
    return rc < 0 ? rc : study_add_controls(options, error);
}
