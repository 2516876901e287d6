/* Parses and checks the command line of `goblin-bench churn`. */
#include "bench/churn/churn.h"

#include "base/explain.h"
#include "base/macros.h"
#include "bench/util/flags.h"

#include <errno.h>
#include <string.h>

static int parse_engines(void *target, const char *text, struct goblin_error *error)
{
    struct gb_churn_options *options = target;
    options->engine_count = 0;
    int rc = gb_engine_list(options->engines, &options->engine_count, text, error);
    for (size_t i = 0; i < options->engine_count && rc == 0; i++) {
        if (!options->engines[i]->keeps_bytes) {
            gb_explain_set(error, "\"%s\" stores no values, so it cannot be overwritten",
                           options->engines[i]->name);
            rc = -EINVAL;
        }
    }
    return rc;
}

#define ROW(kind, name, field, value, help)                                                        \
    GB_OPTION_ROW(kind, name, gb_churn_options, field, value, help)
#define LIMITED(kind, name, field, min, max, value, help)                                          \
    GB_OPTION_LIMITED(kind, name, gb_churn_options, field, min, max, value, help)

static const struct gb_option churn_flags[] = {
    GB_FLAG_DIR(gb_churn_options),
    ROW(NAME, "out", out, "RESULTS", "directory for churn.json, churn.md and the plots"),
    GB_FLAG_CUSTOM("engines", parse_engines, "A,B,...",
                   "engines, named as in study (default: goblin,rocksdb,rocksdb-blob)"),
    LIMITED(SIZE, "size", size_bytes, 16 << 20, UINT64_C(1000000000000000), "SIZE",
            "store size; RocksDB has no limit and uses more (default: 4G)"),
    LIMITED(REAL, "fill", fill, 0.05, 0.97, "SHARE",
            "fraction of the store filled with live objects (default: 0.9)"),
    LIMITED(SIZE, "least", least_bytes, 64, 64 << 20, "SIZE", "smallest object size (default: 1K)"),
    LIMITED(SIZE, "most", most_bytes, 64, 64 << 20, "SIZE",
            "largest object size; sizes are log-uniform (default: 256K)"),
    LIMITED(SIZE, "memory", memory_bytes, 8 << 20, UINT64_C(1000000000000000), "SIZE",
            "memory per engine (default: 256M)"),
    ROW(SIZE, "write-rate", write_rate, "SIZE",
        "bytes overwritten per second; 0 is unlimited (default: 20M)"),
    ROW(COUNT, "read-rate", read_rate, "N", "reads per second; 0 is unlimited (default: 500)"),
    GB_OPTION_TIME(COUNT, "duration", gb_churn_options, duration_s, GB_OPTION_SECOND, 1,
                   GB_CHURN_SECONDS_MAX,
                   "total time of overwriting over all rounds (default: 60s)"),
    GB_OPTION_TIME(COUNT, "idle", gb_churn_options, idle_s, GB_OPTION_SECOND, 1,
                   GB_CHURN_SECONDS_MAX,
                   "time of reading alone, both before and after (default: 10s)"),
    LIMITED(COUNT, "rounds", rounds, 1, 100, "N", "interleaved rounds (default: 2)"),
    LIMITED(REAL, "age", age, 0, 100, "X",
            "fraction of the live bytes overwritten before the first round (default: 0.5)"),
    GB_FLAG_SEED(gb_churn_options, seed),
    ROW(FLAG, "cache", evicts, NULL, "run goblin in cache mode, and count misses"),
    ROW(FLAG, "equal-space", equal_space, NULL,
        "then run goblin with RocksDB's peak disk space, as " GB_CHURN_EQUAL_SPACE),
    GB_FLAG_ROCKSDB_LIB(gb_churn_options),
    GB_FLAG_ROCKSDB_OPTIONS(gb_churn_options),
    GB_FLAG_KEEP(gb_churn_options),
    {.name = NULL},
};

static void churn_help(void)
{
    printf("Usage: goblin-bench churn --dir SCRATCH --out RESULTS [flags]\n\n"
           "Fills a store, then measures random reads before, during and after steady random\n"
           "overwrites. Engines run interleaved, each in its own process with the same memory.\n"
           "A read is timed to its last byte, from its scheduled start if the previous read ran\n"
           "late. Bytes and versions are verified, and every object is checked at the end.\n"
           "Bytes written are counted by the engine, the kernel and the block device, from the\n"
           "first overwrite until writing stops. Disk usage is measured from the files and\n"
           "compared with what the engine reports.\n\n"
           "Flags:\n");
    gb_flags_help(churn_flags, stdout);
    printf("\n"
           "Exit codes: 0 success, 1 error or wrong data, 2 usage error.\n");
}

bool gb_churn_is_rocksdb(const struct gb_engine_ops *engine)
{
    return gb_has_prefix(engine->name, "rocksdb");
}

static bool has_rocksdb(const struct gb_churn_options *options)
{
    for (size_t i = 0; i < options->engine_count; i++) {
        if (gb_churn_is_rocksdb(options->engines[i])) {
            return true;
        }
    }
    return false;
}

static int churn_check(const struct gb_churn_options *options, struct goblin_error *error)
{
    const char *text = NULL;
    if (!options->dir) {
        text = GB_FLAG_DIR_MISSING;
    } else if (!options->out) {
        text = GB_FLAG_OUT_MISSING;
    } else if (options->equal_space && !has_rocksdb(options)) {
        text = "--equal-space needs a RocksDB configuration in --engines";
    } else if (options->least_bytes > options->most_bytes) {
        text = "--least must not exceed --most";
    } else if (options->duration_s < options->rounds || options->idle_s < options->rounds) {
        text =
            "every round needs at least a second of --duration and of --idle: use fewer --rounds";
    } else if (options->duration_s + 2 * options->idle_s > GB_CHURN_SECONDS_MAX) {
        text = "--duration plus twice --idle must not exceed an hour";
    }
    if (text) {
        gb_explain_set(error, "%s", text);
    }
    return text ? -EINVAL : 0;
}

int gb_churn_options_parse(struct gb_churn_options *options, int argc, char **argv,
                           struct goblin_error *error)
{
    *options = (struct gb_churn_options){
        .size_bytes = UINT64_C(4) << 30,
        .fill = 0.9,
        .least_bytes = 1 << 10,
        .most_bytes = 256 << 10,
        .memory_bytes = 256 << 20,
        .write_rate = 20 << 20,
        .read_rate = 500,
        .duration_s = 60,
        .idle_s = 10,
        .rounds = 2,
        .age = 0.5,
        .seed = 1,
    };
    gb_flags_command(options->command, sizeof(options->command), argc, argv);
    int rc = parse_engines(options, "goblin,rocksdb,rocksdb-blob", error);
    if (rc >= 0) {
        rc = gb_flags_parse(churn_flags, options, argc, argv, error);
    }
    if (rc == 1) {
        churn_help();
        return 1;
    }
    if (rc < 0) {
        return rc;
    }
    return churn_check(options, error);
}
