/* The command line of `goblin-bench kv`. */
#include "bench/kv/kv.h"

#include "base/explain.h"
#include "bench/util/flags.h"

#include <errno.h>
#include <string.h>

const char *const gb_kv_workload_names[GB_KV_WORKLOADS] = {"byrx", "iobuf", "iodir"};

enum { MEMORY_MIN_BYTES = 8 << 20 };

/* ---- lists --------------------------------------------------------------------------------- */

/* Calls `parse` for each name in the comma-separated list `text`. Stops at the first error and
 * returns it. */
static int parse_names(struct gb_kv_options *options, const char *text,
                       int (*parse)(struct gb_kv_options *, const char *, size_t,
                                    struct goblin_error *),
                       struct goblin_error *error)
{
    for (;;) {
        size_t len = strcspn(text, ",");
        int rc = parse(options, text, len, error);
        if (rc < 0 || text[len] == '\0') {
            return rc;
        }
        text += len + 1;
    }
}

static int reject_name(const char *kind_name, const char *name, size_t len, const char *known,
                       struct goblin_error *error)
{
    gb_explain_set(error, "\"%.*s\" is not a valid %s: choose from %s", (int)len, name, kind_name,
                   known);
    return -EINVAL;
}

/* Appends `name` to the comma-separated string `list`, whose buffer has `list_len` bytes. */
static void add_name(char *list, size_t list_len, const char *name)
{
    strncat(list, list[0] ? ", " : "", list_len - strlen(list) - 1);
    strncat(list, name, list_len - strlen(list) - 1);
}

static int parse_engine(struct gb_kv_options *options, const char *name, size_t len,
                        struct goblin_error *error)
{
    const struct gb_kv_ops *ops = gb_kv_find(name, len);
    char known[256] = "";
    for (size_t i = 0; gb_kv_table[i]; i++) {
        add_name(known, sizeof(known), gb_kv_table[i]->name);
    }
    if (!ops) {
        return reject_name("engine", name, len, known, error);
    }
    for (size_t i = 0; i < options->engine_count; i++) {
        if (options->engines[i] == ops) {
            return 0;
        }
    }
    /* Cannot overflow: duplicates are skipped, and gb_kv_table is shorter than `engines`. */
    options->engines[options->engine_count++] = ops;
    return 0;
}

static int parse_workload(struct gb_kv_options *options, const char *name, size_t len,
                          struct goblin_error *error)
{
    for (size_t i = 0; i < GB_KV_WORKLOADS; i++) {
        const char *known = gb_kv_workload_names[i];
        if (strlen(known) == len && memcmp(known, name, len) == 0) {
            for (size_t k = 0; k < options->workload_count; k++) {
                if (options->workloads[k] == i) {
                    return 0;
                }
            }
            options->workloads[options->workload_count++] = (enum gb_kv_workload)i;
            return 0;
        }
    }
    return reject_name("workload", name, len, "byrx, iobuf, iodir", error);
}

static int parse_step(struct gb_kv_options *options, const char *name, size_t len,
                      struct goblin_error *error)
{
    const struct gb_kv_step *step = gb_kv_step_find(name, len);
    if (!step) {
        char known[256] = "";
        for (step = gb_kv_steps; step->name; step++) {
            add_name(known, sizeof(known), step->name);
        }
        return reject_name("step", name, len, known, error);
    }
    if (options->step_count == GB_KV_STEPS_MAX) {
        gb_explain_set(error, "more than %d steps", GB_KV_STEPS_MAX);
        return -EINVAL;
    }
    options->steps[options->step_count++] = step;
    return 0;
}

static int parse_engines(void *target, const char *text, struct goblin_error *error)
{
    struct gb_kv_options *options = target;
    options->engine_count = 0;
    return parse_names(options, text, parse_engine, error);
}

static int parse_workloads(void *target, const char *text, struct goblin_error *error)
{
    struct gb_kv_options *options = target;
    options->workload_count = 0;
    return parse_names(options, text, parse_workload, error);
}

static int parse_steps(void *target, const char *text, struct goblin_error *error)
{
    struct gb_kv_options *options = target;
    options->step_count = 0;
    return parse_names(options, text, parse_step, error);
}

/* Parses one --rocksdb-lib: PATH or LABEL=PATH. An '=' after the first '/' is part of the path. */
static int parse_rocksdb_lib(void *target, const char *text, struct goblin_error *error)
{
    struct gb_kv_options *options = target;
    const char *equals = strchr(text, '=');
    const char *slash = strchr(text, '/');
    if (options->rocksdb_lib_count == GB_KV_LIBRARIES_MAX) {
        gb_explain_set(error, "more than %d builds", GB_KV_LIBRARIES_MAX);
        return -EINVAL;
    }
    struct gb_kv_library *library = &options->rocksdb_libs[options->rocksdb_lib_count];
    library->label[0] = '\0';
    library->path = text;
    if (equals && (!slash || equals < slash)) {
        size_t len = (size_t)(equals - text);
        if (len == 0 || len >= sizeof(library->label)) {
            gb_explain_set(error, "\"%s\": a label must have 1 to %zu characters", text,
                           sizeof(library->label) - 1);
            return -EINVAL;
        }
        memcpy(library->label, text, len);
        library->label[len] = '\0';
        library->path = equals + 1;
    }
    if (library->path[0] == '\0') {
        gb_explain_set(error, "\"%s\" names no library", text);
        return -EINVAL;
    }
    options->rocksdb_lib_count++;
    return 0;
}

/* ---- the flags ------------------------------------------------------------------------------ */

#define ROW(kind, name, field, value, help)                                                        \
    GB_OPTION_ROW(kind, name, gb_kv_options, field, value, help)
#define LIMITED(kind, name, field, min, max, value, help)                                          \
    GB_OPTION_LIMITED(kind, name, gb_kv_options, field, min, max, value, help)

static const struct gb_option kv_flags[] = {
    GB_FLAG_DIR(gb_kv_options),
    ROW(NAME, "json", json, "FILE", "write the results as JSON, for goblin-bench relative"),
    GB_FLAG_CUSTOM("engines", parse_engines, "A,B,...",
                   "engines to measure (default: goblin,rocksdb)"),
    GB_FLAG_CUSTOM("workload", parse_workloads, "A,B,...",
                   "any of byrx, iobuf and iodir (default: all)"),
    GB_FLAG_CUSTOM(
        "steps", parse_steps, "A,B,...",
        "steps, in order (default: fillseq,overwritesome,revrangeww,fwdrangeww,readww,overwrite)"),
    GB_FLAG_CUSTOM("rocksdb-lib", parse_rocksdb_lib, "[LABEL=]PATH",
                   "RocksDB library; repeat to compare builds (default: librocksdb.so.7.8, then "
                   "librocksdb.so)"),
    ROW(NAME, "rocksdb-options", rocksdb_options, "TEXT",
        "RocksDB options for rocksdb-tuned, as \"name=value;...\""),
    ROW(NAME, "leveldb-lib", leveldb_lib.path, "PATH",
        "LevelDB library (default: libleveldb.so.1d)"),
    ROW(NAME, "lmdb-lib", lmdb_lib.path, "PATH", "LMDB library (default: liblmdb.so.0)"),
    LIMITED(COUNT, "keys", keys, 1000, 1e10, "N", "number of keys (default: 2M)"),
    LIMITED(SIZE, "key-size", key_bytes, GB_KV_KEY_MIN, GB_KV_KEY_MAX, "SIZE",
            "key size (default: 20)"),
    LIMITED(SIZE, "value-size", value_bytes, GB_KV_VALUE_MIN, GB_KV_VALUE_MAX, "SIZE",
            "value size (default: 400)"),
    LIMITED(REAL, "compression-ratio", compression_ratio, 0.01, 1, "X",
            "compressed size of a value, as a fraction (default: 0.5)"),
    GB_OPTION_TIME(REAL, "duration", gb_kv_options, duration_s, GB_OPTION_SECOND, 0.01, 1e6,
                   "duration of each timed step (default: 30s)"),
    GB_OPTION_TIME(REAL, "warmup", gb_kv_options, warm_s, GB_OPTION_SECOND, 0, 1e6,
                   "unmeasured warm-up before each timed step (default: 5s)"),
    GB_OPTION_TIME(REAL, "settle", gb_kv_options, settle_s, GB_OPTION_SECOND, 0, 1e6,
                   "longest wait for background work after a step (default: 60s)"),
    LIMITED(COUNT, "repeat", repeat, 1, GB_KV_REPEAT_MAX, "N",
            "repetitions of the whole run (default: 1)"),
    LIMITED(COUNT, "threads", threads, 1, 64, "N", "client threads per step (default: 1)"),
    LIMITED(COUNT, "range", range, 1, GB_KV_BATCH_MAX, "N", "entries per range scan (default: 10)"),
    LIMITED(COUNT, "batch", batch, 1, GB_KV_BATCH_MAX, "N", "keys per multiread (default: 10)"),
    LIMITED(SIZE, "write-rate", write_rate, 1, 1e12, "SIZE",
            "bytes per second written during read steps (default: 2M)"),
    LIMITED(SIZE, "memory", memory_bytes, MEMORY_MIN_BYTES, 1e15, "SIZE",
            "memory per engine in byrx (default: set by --memory-ratio)"),
    LIMITED(REAL, "memory-ratio", memory_ratio, 0.01, 100, "X",
            "the same as a multiple of the data size (default: 1.5)"),
    LIMITED(SIZE, "io-memory", io_memory_bytes, MEMORY_MIN_BYTES, 1e15, "SIZE",
            "memory per engine in iobuf and iodir (default: set by --io-memory-ratio)"),
    LIMITED(REAL, "io-memory-ratio", io_memory_ratio, 0.01, 100, "X",
            "the same as a multiple of the data size (default: 0.4)"),
    LIMITED(REAL, "zipf", zipf, 0.01, 0.999, "X",
            "Zipf exponent of the ycsb steps (default: 0.99)"),
    LIMITED(REAL, "size-factor", size_factor, 1.1, 100, "X",
            "disk limit, for engines that have one, as a multiple of the data size (default: 1.5)"),
    LIMITED(SIZE, "block-size", block_bytes, 512, 1 << 20, "SIZE", "LSM block size (default: 8K)"),
    LIMITED(SIZE, "memtable", memtable_bytes, 64 << 10, 1e12, "SIZE",
            "LSM memtable size (default: 16M)"),
    LIMITED(SIZE, "file-size", file_bytes, 64 << 10, 1e12, "SIZE", "LSM file size (default: 16M)"),
    LIMITED(SIZE, "level-size", level_bytes, 64 << 10, 1e12, "SIZE",
            "LSM level 1 size (default: 64M)"),
    LIMITED(COUNT, "background-jobs", background_jobs, 1, 64, "N",
            "LSM background jobs (default: 3)"),
    LIMITED(REAL, "bloom-bits", bloom_bits, 1, 100, "X",
            "LSM Bloom filter bits per key (default: 10)"),
    GB_FLAG_SEED(gb_kv_options, seed),
    GB_FLAG_KEEP(gb_kv_options),
    {.name = NULL},
};

static void print_help(void)
{
    printf("Usage: goblin-bench kv --dir SCRATCH [flags]\n\n"
           "Fills engines with small values in key order, then measures range scans, gets and\n"
           "overwrites. Each step runs on every engine before the next, in a new process with the\n"
           "same memory. Every result is verified, and every entry is checked at the end.\n"
           "Defaults follow Mark Callaghan's scripts for RocksDB's db_bench.\n\n"
           "Flags:\n");
    gb_flags_help(kv_flags, stdout);
    printf("\nEngines:\n");
    for (size_t i = 0; gb_kv_table[i]; i++) {
        printf("  %-14s %s\n", gb_kv_table[i]->name, gb_kv_table[i]->describe);
    }
    printf("\nSteps:\n");
    for (const struct gb_kv_step *step = gb_kv_steps; step->name; step++) {
        printf("  %-14s %s\n", step->name, step->help);
    }
    printf("\n"
           "Exit codes: 0 success, 1 error or wrong data, 2 usage error.\n");
}

static int check_options(const struct gb_kv_options *options, struct goblin_error *error)
{
    const char *text = NULL;
    if (!options->dir) {
        text = GB_FLAG_DIR_MISSING;
    } else if (options->steps[0]->kind != GB_KV_FILL) {
        text = "--steps: the first one must fill the engines: fillseq or fillrandom";
    } else if (options->threads > options->keys) {
        text = "--threads must not exceed --keys";
    }
    if (text) {
        gb_explain_set(error, "%s", text);
    }
    return text ? -EINVAL : 0;
}

int gb_kv_options_parse(struct gb_kv_options *options, int argc, char **argv,
                        struct goblin_error *error)
{
    *options = (struct gb_kv_options){
        .keys = 2000000,
        .key_bytes = 20,
        .value_bytes = 400,
        .compression_ratio = 0.5,
        .duration_s = 30,
        .warm_s = 5,
        .settle_s = 60,
        .repeat = 1,
        .threads = 1,
        .range = 10,
        .batch = 10,
        .write_rate = 2 << 20,
        .memory_ratio = 1.5,
        .io_memory_ratio = 0.4,
        .zipf = 0.99,
        .size_factor = 1.5,
        .block_bytes = 8 << 10,
        .memtable_bytes = 16 << 20,
        .file_bytes = 16 << 20,
        .level_bytes = 64 << 20,
        .background_jobs = 3,
        .bloom_bits = 10,
        .seed = 1,
    };
    int rc = parse_engines(options, "goblin,rocksdb", error);
    if (rc >= 0) {
        rc = parse_workloads(options, "byrx,iobuf,iodir", error);
    }
    if (rc >= 0) {
        rc = parse_steps(options, "fillseq,overwritesome,revrangeww,fwdrangeww,readww,overwrite",
                         error);
    }
    if (rc >= 0) {
        rc = gb_flags_parse(kv_flags, options, argc, argv, error);
    }
    if (rc == 1) {
        print_help();
        return 1;
    }
    if (rc < 0) {
        return rc;
    }
    return check_options(options, error);
}

uint64_t gb_kv_options_memory(const struct gb_kv_options *options, enum gb_kv_workload workload)
{
    double bytes = (double)options->keys * (double)(options->key_bytes + options->value_bytes);
    double factor = workload == GB_KV_BYRX ? options->memory_ratio : options->io_memory_ratio;
    uint64_t given = workload == GB_KV_BYRX ? options->memory_bytes : options->io_memory_bytes;
    uint64_t derived = (uint64_t)(bytes * factor);
    derived = derived < MEMORY_MIN_BYTES ? (uint64_t)MEMORY_MIN_BYTES : derived;
    return given ? given : derived;
}
