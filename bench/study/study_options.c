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

#define ROW(kind, name, field, value, help)                                                        \
    GB_OPTION_ROW(kind, name, gb_study_options, field, value, help)
#define LIMITED(kind, name, field, min, max, value, help)                                          \
    GB_OPTION_LIMITED(kind, name, gb_study_options, field, min, max, value, help)

static const struct gb_option study_flags[] = {
    GB_FLAG_CUSTOM(
        "corpus", parse_corpus, "NAME",
        "study (the published distributions) or debian (its package index) (default: study)"),
    GB_FLAG_CUSTOM("data", parse_data, "DIR", "use the files of a directory as the corpus"),
    GB_FLAG_CUSTOM("trace", parse_trace, "FILE", "use a request log as the corpus"),
    ROW(NAME, "trace-format", corpus.trace_format, "NAME",
        "format of the request log (default: detected)"),
    LIMITED(REAL, "scale", corpus.scale, 1e-5, 16, "X",
            "scales objects, requests and memory; 1 is the original study (default: 0.125)"),
    LIMITED(REAL, "zipf", corpus.zipf_exponent, 0, 3, "X", "Zipf exponent (default: 0.9)"),
    ROW(COUNT, "requests", corpus.requests, "N", "number of requests (default: set by the corpus)"),
    GB_FLAG_CUSTOM("shifts", parse_shifts, "N",
                   "times that popularity is reshuffled during the run (default: 0)"),
    LIMITED(REAL, "scan", corpus.scan_share, 0, 0.95, "SHARE",
            "fraction of requests that scan through all objects (default: 0)"),
    GB_FLAG_SEED(gb_study_options, corpus.seed),
    GB_FLAG_CUSTOM("engines", parse_engines, "A,B,...", "engines to measure (default: all)"),
    ROW(FLAG, "sequential", sequential, NULL,
        "run one engine at a time instead of interleaving them, to need less disk and RAM"),
    ROW(FLAG, "no-controls", no_controls, NULL,
        "skip the baselines `null` and `control`, and the offline bound"),
    ROW(FLAG, "no-fio", no_fio, NULL, "skip the fio baseline"),
    GB_FLAG_DIR(gb_study_options),
    ROW(NAME, "out", out, "RESULTS",
        "directory for reads.csv, summary.json, metadata.json and report.md"),
    LIMITED(SIZE, "memory", memory_bytes, 8 << 20, UINT64_C(1000000000000000), "SIZE",
            "memory per engine (default: 5220 MiB per 62.1 GiB of corpus)"),
    LIMITED(SIZE, "floor", min_head_bytes, 4096, 65536, "SIZE",
            "minimum head size in `goblin` (default: the library's)"),
    LIMITED(SIZE, "first-chunk", first_chunk_bytes, 16384, 4194304, "SIZE",
            "size of the first tail read in `goblin` and `goblin-fixed` (default: the library's)"),
    LIMITED(COUNT, "slices", slices, 1, GB_STUDY_SLICES_MAX, "N",
            "interleaved slices of the schedule (default: 20)"),
    LIMITED(COUNT, "workers", workers, 1, GB_STUDY_WORKERS_MAX, "N",
            "threads that load the corpus (default: 4)"),
    ROW(COUNT, "verify-every", verify_every, "K",
        "fully verify the object of every K-th request; 0 is never (default: 16)"),
    LIMITED(RATE, "link-rate", link_rate_bps, 1000, UINT64_C(10000000000000), "RATE",
            "speed of the ideal link (default: 937mbit)"),
    GB_FLAG_ROCKSDB_LIB(gb_study_options),
    GB_FLAG_ROCKSDB_OPTIONS(gb_study_options),
    GB_FLAG_CUSTOM("cap", parse_cap, "study",
                   "run in cgroups limited to 8 GiB, 33,542 read IOPS and 16,771 write IOPS"),
    GB_FLAG_KEEP(gb_study_options),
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
        gb_options_print_help(stdout, printf("  %s", gb_engine_table[i]->name), 23,
                              gb_engine_table[i]->describe);
    }
    printf("\n"
           "Exit codes: 0 success, 1 error or wrong data, 2 usage error.\n");
}

static int study_check(const struct gb_study_options *options, struct goblin_error *error)
{
    if (!options->dir) {
        return gb_explain_fail(error, -EINVAL, GB_FLAG_DIR_MISSING);
    }
    if (!options->out) {
        return gb_explain_fail(error, -EINVAL, GB_FLAG_OUT_MISSING);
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
    if (rc >= 0) {
        rc = study_check(options, error);
    }
    if (rc < 0) {
        return rc;
    }
    return study_add_controls(options, error);
}
