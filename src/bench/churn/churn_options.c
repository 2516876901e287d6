/* Parses and checks the command line of `goblin-bench churn`. */
#include "bench/churn/churn.h"

#include "base/explain.h"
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

#define AT(field) offsetof(struct gb_churn_options, field)

static const struct gb_option churn_flags[] = {
    {.name = "dir",
     .kind = GB_OPTION_NAME,
     .offset = AT(dir),
     .value = "SCRATCH",
     .help = "scratch location; a temporary directory is created in it"},
    {.name = "out",
     .kind = GB_OPTION_NAME,
     .offset = AT(out),
     .value = "RESULTS",
     .help = "directory for churn.json, churn.md and the plots"},
    {.name = "engines",
     .kind = GB_OPTION_CUSTOM,
     .value = "A,B,...",
     .take = parse_engines,
     .help = "engines, named as in study (default: goblin,rocksdb,rocksdb-blob)"},
    {.name = "size",
     .kind = GB_OPTION_SIZE,
     .offset = AT(size_bytes),
     .least = 16 << 20,
     .most = UINT64_C(1000000000000000),
     .value = "SIZE",
     .help = "store size; RocksDB has no limit and uses more (default: 4G)"},
    {.name = "fill",
     .kind = GB_OPTION_REAL,
     .offset = AT(fill),
     .real_least = 0.05,
     .real_most = 0.97,
     .value = "SHARE",
     .help = "fraction of the store filled with live objects (default: 0.9)"},
    {.name = "least",
     .kind = GB_OPTION_SIZE,
     .offset = AT(least_bytes),
     .least = 64,
     .most = 64 << 20,
     .value = "SIZE",
     .help = "smallest object size (default: 1K)"},
    {.name = "most",
     .kind = GB_OPTION_SIZE,
     .offset = AT(most_bytes),
     .least = 64,
     .most = 64 << 20,
     .value = "SIZE",
     .help = "largest object size; sizes are log-uniform (default: 256K)"},
    {.name = "memory",
     .kind = GB_OPTION_SIZE,
     .offset = AT(memory_bytes),
     .least = 8 << 20,
     .most = UINT64_C(1000000000000000),
     .value = "SIZE",
     .help = "memory per engine (default: 256M)"},
    {.name = "write-rate",
     .kind = GB_OPTION_SIZE,
     .offset = AT(write_rate),
     .value = "SIZE",
     .help = "bytes overwritten per second; 0 is unlimited (default: 20M)"},
    {.name = "read-rate",
     .kind = GB_OPTION_COUNT,
     .offset = AT(read_rate),
     .value = "N",
     .help = "reads per second; 0 is unlimited (default: 500)"},
    {.name = "duration",
     .kind = GB_OPTION_COUNT,
     .offset = AT(duration_s),
     .least = 1,
     .most = GB_CHURN_SECONDS_MAX,
     .unit_ns = GB_OPTION_SECOND,
     .value = "TIME",
     .help = "total time of overwriting over all rounds (default: 60s)"},
    {.name = "idle",
     .kind = GB_OPTION_COUNT,
     .offset = AT(idle_s),
     .least = 1,
     .most = GB_CHURN_SECONDS_MAX,
     .unit_ns = GB_OPTION_SECOND,
     .value = "TIME",
     .help = "time of reading alone, both before and after (default: 10s)"},
    {.name = "rounds",
     .kind = GB_OPTION_COUNT,
     .offset = AT(rounds),
     .least = 1,
     .most = 100,
     .value = "N",
     .help = "interleaved rounds (default: 2)"},
    {.name = "age",
     .kind = GB_OPTION_REAL,
     .offset = AT(age),
     .real_least = 0,
     .real_most = 100,
     .value = "X",
     .help = "fraction of the live bytes overwritten before the first round (default: 0.5)"},
    {.name = "seed",
     .kind = GB_OPTION_COUNT,
     .offset = AT(seed),
     .value = "N",
     .help = "random seed (default: 1)"},
    {.name = "cache",
     .kind = GB_OPTION_FLAG,
     .offset = AT(evicts),
     .help = "run goblin in cache mode, and count misses"},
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
    {.name = "keep",
     .kind = GB_OPTION_FLAG,
     .offset = AT(keep),
     .help = "keep the scratch directory"},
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

static int churn_check(const struct gb_churn_options *options, struct goblin_error *error)
{
    const char *text = NULL;
    if (!options->dir) {
        text = "--dir is missing: name a directory on the drive to measure";
    } else if (!options->out) {
        text = "--out is missing: name a directory for the results";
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
    rc = rc < 0 ? rc : gb_flags_parse(churn_flags, options, argc, argv, error);
    if (rc == 1) {
        churn_help();
        return 1;
    }
    return rc < 0 ? rc : churn_check(options, error);
}
