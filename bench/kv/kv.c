/*
 * The main loop of `goblin-bench kv`. For each workload, it runs every step on every engine, each
 * time in a child process, and collects the results as rows.
 */
#include "bench/kv/kv.h"

#include "base/bits.h"
#include "base/explain.h"
#include "bench/util/cgroup.h"
#include "bench/util/interrupt.h"
#include "bench/util/scratch.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum {
    WAIT_NS = 20 * 1000 * 1000,
    CAPACITY_FACTOR = 2, /* inserts may grow the number of keys to this multiple of --keys */
    SPARE_CACHE_BYTES = 64 << 20,
    DISK_FACTOR = 3, /* maximum size of an engine's files, as a multiple of its data */
};

/* The ratio of RAM to block cache on the machines of the published scripts: 32 GB / 20 GiB. The
 * memory that the engine does not get there becomes page cache here. */
static const double page_cache_factor = 1.6;

/* One engine under test, or one build of it: a column of the comparison. */
struct kv_column {
    const struct gb_kv_ops *ops;
    const struct gb_kv_library *library; /* NULL: the default library */
    struct gb_kv_shared *shared;
    char dir[PATH_MAX];
    char cgroup[PATH_MAX]; /* path of the engine's cgroup; "" if it has none */
};

struct kv {
    struct gb_kv_options options;
    struct gb_kv_values values;
    struct kv_column columns[GB_KV_COLUMNS_MAX];
    size_t column_count;
    struct gb_kv_row *rows;
    size_t row_count;
    size_t row_capacity;
    char scratch[PATH_MAX];
};

bool gb_kv_row_is_void(const struct gb_kv_row *row)
{
    return row->result.wrong + row->result.stale + row->result.missed > 0;
}

/* ---- setup ---------------------------------------------------------------------------------- */

static int add_column(struct kv *kv, const struct gb_kv_ops *ops,
                      const struct gb_kv_library *library, struct goblin_error *error)
{
    if (kv->column_count == GB_KV_COLUMNS_MAX) {
        gb_explain_set(error, "more than %d engines and builds", GB_KV_COLUMNS_MAX);
        return -EINVAL;
    }
    struct kv_column *column = &kv->columns[kv->column_count];
    *column = (struct kv_column){.ops = ops, .library = library};
    if ((size_t)snprintf(column->dir, sizeof(column->dir), "%s/%zu-%s", kv->scratch,
                         kv->column_count, ops->name) >= sizeof(column->dir)) {
        gb_explain_set(error, "--dir: the path is too long");
        return -ENAMETOOLONG;
    }
    column->shared = gb_kv_shared_create(kv->options.keys * CAPACITY_FACTOR);
    if (!column->shared) {
        gb_explain_set(error, "out of memory");
        return -ENOMEM;
    }
    kv->column_count++;
    return 0;
}

/* Returns the number of builds of an engine that --rocksdb-lib names. */
static size_t count_given_builds(const struct gb_kv_options *options, const struct gb_kv_ops *ops)
{
    return ops == &gb_kv_rocksdb || ops == &gb_kv_rocksdb_tuned ? options->rocksdb_lib_count : 0;
}

/* Adds a column for each selected engine, and for RocksDB one per build given with
 * --rocksdb-lib. */
static int add_columns(struct kv *kv, struct goblin_error *error)
{
    const struct gb_kv_options *options = &kv->options;
    int rc = 0;
    for (size_t i = 0; i < options->engine_count && rc == 0; i++) {
        const struct gb_kv_ops *ops = options->engines[i];
        const struct gb_kv_library *library = NULL;
        size_t builds = 1;
        if (ops == &gb_kv_leveldb) {
            library = &options->leveldb_lib;
        } else if (ops == &gb_kv_lmdb) {
            library = &options->lmdb_lib;
        } else if (count_given_builds(options, ops) > 0) {
            library = options->rocksdb_libs;
            builds = options->rocksdb_lib_count;
        }
        for (size_t k = 0; k < builds && rc == 0; k++) {
            rc = add_column(kv, ops, library ? &library[k] : NULL, error);
        }
    }
    return rc;
}

/* Checks the free disk space, and creates the value generator, the rows, the scratch directory and
 * the columns. */
static int prepare(struct kv *kv, struct goblin_error *error)
{
    const struct gb_kv_options *options = &kv->options;
    uint64_t live = options->keys * (options->key_bytes + options->value_bytes);
    uint64_t columns = 0;
    for (size_t i = 0; i < options->engine_count; i++) {
        columns += gb_max(count_given_builds(options, options->engines[i]), 1);
    }
    int rc = gb_scratch_make(options->dir, error);
    if (rc >= 0) {
        rc = gb_scratch_check(options->dir, live * DISK_FACTOR * columns, error);
    }
    if (rc < 0) {
        return rc;
    }
    rc = gb_kv_values_init(&kv->values, options->key_bytes, options->value_bytes,
                           options->compression_ratio, options->seed);
    kv->row_capacity = options->repeat * options->workload_count * options->step_count;
    kv->row_capacity *= GB_KV_COLUMNS_MAX;
    kv->rows = calloc(kv->row_capacity, sizeof(*kv->rows));
    if (rc < 0 || !kv->rows) {
        gb_explain_set(error, "out of memory");
        return -ENOMEM;
    }
    snprintf(kv->scratch, sizeof(kv->scratch), "%s/goblin-kv-%d", options->dir, (int)getpid());
    rc = gb_scratch_make(kv->scratch, error);
    if (rc < 0) {
        return rc;
    }
    return add_columns(kv, error);
}

/* ---- one step of one engine ---------------------------------------------------------------- */

/* Returns the engine's configuration for one step. In byrx Goblin uses direct I/O, as in iodir. */
static struct gb_kv_config make_config(const struct kv *kv, const struct kv_column *column,
                                       enum gb_kv_workload workload, const struct gb_kv_step *step)
{
    const struct gb_kv_options *options = &kv->options;
    bool is_goblin = column->ops == &gb_kv_goblin || column->ops == &gb_kv_goblin_packed;
    return (struct gb_kv_config){
        .dir = column->dir,
        .library = column->library ? column->library->path : NULL,
        .rocksdb_options = options->rocksdb_options,
        .create = step->kind == GB_KV_FILL,
        .loading = step->kind == GB_KV_FILL && !step->random_order,
        .direct = workload == GB_KV_IODIR || (workload == GB_KV_BYRX && is_goblin),
        .compress = workload != GB_KV_BYRX,
        .memory_bytes = gb_kv_options_memory(options, workload),
        .keys_most = options->keys,
        .key_bytes = options->key_bytes,
        .value_bytes = options->value_bytes,
        .threads = (unsigned)options->threads,
        .size_factor = options->size_factor,
        .block_bytes = options->block_bytes,
        .memtable_bytes = options->memtable_bytes,
        .file_bytes = options->file_bytes,
        .level_bytes = options->level_bytes,
        .background_jobs = options->background_jobs,
        .bloom_bits = options->bloom_bits,
    };
}

/* Runs the task in the child process and exits. The child ignores SIGINT, which the parent handles,
 * and is killed when the parent dies. */
[[noreturn]] static void run_child(const struct gb_kv_task *task, pid_t parent)
{
    signal(SIGINT, SIG_IGN);
    signal(SIGTERM, SIG_DFL);
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    /* The parent may have died before the prctl call. */
    if (getppid() == parent) {
        gb_kv_task_run(task);
    }
    _exit(0);
}

/* Waits for the child to exit. Returns 0, -ECHILD if a signal killed the child, or -EINTR after
 * killing it on a user interrupt. */
static int wait_child(pid_t pid, struct goblin_error *error)
{
    const struct timespec pause = {.tv_nsec = WAIT_NS};
    int status = 0;
    pid_t ended = waitpid(pid, &status, WNOHANG);
    while (ended == 0 && !gb_interrupt_seen()) {
        nanosleep(&pause, NULL);
        ended = waitpid(pid, &status, WNOHANG);
    }
    if (ended == 0) {
        kill(pid, SIGKILL);
        waitpid(pid, NULL, 0);
        gb_explain_set(error, "interrupted");
        return -EINTR;
    }
    if (WIFSIGNALED(status)) {
        gb_explain_set(error, "its process was ended by signal %d%s", WTERMSIG(status),
                       WTERMSIG(status) == SIGKILL ? " (out of memory?)" : "");
        return -ECHILD;
    }
    return 0;
}

/* Runs the task in a child process and returns its result code. Forking gives the engine fresh
 * memory, fresh caches and its own instance of the library. */
static int run_task(const struct kv_column *column, const struct gb_kv_task *task,
                    struct goblin_error *error)
{
    struct gb_kv_step_result *result = &column->shared->result;
    pid_t parent = getpid();
    /* This code remains if the child exits before it starts the task. */
    result->code = -ECHILD;
    fflush(NULL);
    pid_t pid = fork();
    if (pid < 0) {
        int rc = -errno;
        gb_explain_set(error, "fork: %s", strerror(errno));
        return rc;
    }
    if (pid == 0) {
        run_child(task, parent);
    }
    int rc = wait_child(pid, error);
    if (rc == 0 && result->code < 0) {
        rc = result->code;
        gb_explain_set(error, "%s",
                       result->error.text[0] ? result->error.text : "its process just ended");
    }
    return rc;
}

/* Runs one step on one engine, and leaves the result in column->shared. A fill starts with an empty
 * directory. */
static int run_step(struct kv *kv, struct kv_column *column, enum gb_kv_workload workload,
                    const struct gb_kv_step *step, struct goblin_error *error)
{
    const struct gb_kv_options *options = &kv->options;
    const struct gb_kv_task task = {
        .step = step,
        .ops = column->ops,
        .values = &kv->values,
        .shared = column->shared,
        .config = make_config(kv, column, workload, step),
        .cgroup = column->cgroup[0] ? column->cgroup : NULL,
        .keys = options->keys,
        .seconds = options->duration_s,
        .warm_s = options->warm_s,
        .fill_cache = workload == GB_KV_BYRX,
        .range = (unsigned)options->range,
        .batch = (unsigned)options->batch,
        .write_rate = options->write_rate,
        .settle_s = options->settle_s,
        .zipf = options->zipf,
        .seed = options->seed + kv->row_count,
    };
    int rc = 0;
    if (step->kind == GB_KV_FILL) {
        rc = gb_scratch_remove(column->dir);
        if (rc >= 0) {
            rc = gb_scratch_make(column->dir, error);
        }
    }
    if (rc >= 0) {
        rc = run_task(column, &task, error);
    }
    if (rc < 0 && rc != -EINTR) {
        char where[128];
        snprintf(where, sizeof(where), "%s, %s, %s", gb_kv_workload_names[workload],
                 column->ops->name, step->name);
        gb_explain_wrap(error, "%s", where);
    }
    return rc;
}

/* ---- rows ---------------------------------------------------------------------------------- */

/* Sets row->step to the name of step `index`, with "#N" appended for its Nth occurrence if N >
 * 1. */
static void name_step(struct gb_kv_row *row, const struct gb_kv_options *options, size_t index)
{
    int nth = 1;
    for (size_t i = 0; i < index; i++) {
        if (options->steps[i] == options->steps[index]) {
            nth++;
        }
    }
    if (nth == 1) {
        snprintf(row->step, sizeof(row->step), "%s", options->steps[index]->name);
    } else {
        snprintf(row->step, sizeof(row->step), "%s#%d", options->steps[index]->name, nth);
    }
}

static const char *label_of(const struct kv_column *column)
{
    return column->library ? column->library->label : "";
}

/* Sets row->version to the engine's version and label. Appends a number if an earlier column has
 * the same engine, version and label, so that reports do not mistake the two builds for
 * repetitions. */
static void name_build(struct gb_kv_row *row, const struct kv *kv, const struct kv_column *column)
{
    const char *version = column->shared->result.peer.version;
    const char *label = label_of(column);
    int nth = 1;
    for (const struct kv_column *other = kv->columns; other < column; other++) {
        if (other->ops == column->ops && strcmp(label_of(other), label) == 0 &&
            strcmp(other->shared->result.peer.version, version) == 0) {
            nth++;
        }
    }
    snprintf(row->version, sizeof(row->version), "%s%s%s", version, label[0] ? " " : "", label);
    size_t used = strlen(row->version);
    if (nth > 1) {
        snprintf(row->version + used, sizeof(row->version) - used, " #%d", nth);
    }
}

/* Appends the column's latest result as a row, and prints a progress line. */
static void add_row(struct kv *kv, const struct kv_column *column, enum gb_kv_workload workload,
                    size_t step)
{
    const struct gb_kv_step_result *result = &column->shared->result;
    struct gb_kv_row *row = &kv->rows[kv->row_count++];
    *row = (struct gb_kv_row){
        .engine = column->ops->name,
        .workload = workload,
        .threads = kv->options.threads,
        .put_bytes = result->puts * (kv->options.key_bytes + kv->options.value_bytes),
        .memory_bytes = gb_kv_options_memory(&kv->options, workload),
        .result = *result,
    };
    if (column->cgroup[0]) {
        row->page_cache_bytes = (uint64_t)((double)row->memory_bytes * page_cache_factor);
    }
    name_build(row, kv, column);
    name_step(row, &kv->options, step);
    fprintf(stderr, "%-6s %-13s %-13s %-16s %12.0f/s  p99 %.1f us\n",
            gb_kv_workload_names[workload], row->step, row->engine, row->version,
            result->seconds > 0 ? (double)result->ops / result->seconds : 0, result->p99_us);
    if (gb_kv_row_is_void(row)) {
        fprintf(stderr, "%s: %llu wrong, %llu stale, %llu missing\n", row->engine,
                (unsigned long long)result->wrong, (unsigned long long)result->stale,
                (unsigned long long)result->missed);
    }
}

/* ---- workloads ----------------------------------------------------------------------------- */

/* For iobuf, creates a cgroup that limits engine `i` and its page cache together to
 * page_cache_factor times the engine's memory, plus SPARE_CACHE_BYTES and the shared mapping. If
 * this process may not create cgroups, prints a warning and sets no limit. */
static void limit_page_cache(struct kv *kv, size_t i, enum gb_kv_workload workload)
{
    struct kv_column *column = &kv->columns[i];
    double memory = (double)gb_kv_options_memory(&kv->options, workload);
    uint64_t bytes =
        (uint64_t)(memory * page_cache_factor) + SPARE_CACHE_BYTES + column->shared->mapped_bytes;
    char name[64];
    struct goblin_error error;
    column->cgroup[0] = '\0';
    if (workload != GB_KV_IOBUF) {
        return;
    }
    snprintf(name, sizeof(name), "goblin-kv-%d-%zu", (int)getpid(), i);
    if (gb_cgroup_make(column->cgroup, NULL, name, bytes, &error) < 0) {
        column->cgroup[0] = '\0';
        fprintf(stderr, "the page cache is not limited, so iobuf is not what it should be: %s\n",
                error.text);
    }
}

/* Returns whether the engine can run the workload: iodir needs direct I/O. */
static bool supports_workload(const struct kv_column *column, enum gb_kv_workload workload)
{
    return workload != GB_KV_IODIR || column->ops->direct;
}

/* Runs all steps of a workload. Every engine completes a step before any engine starts the next,
 * and the engine that goes first rotates with each step. Returns -EBADMSG if the final verification
 * fails. */
static int run_steps(struct kv *kv, enum gb_kv_workload workload, struct goblin_error *error)
{
    const struct gb_kv_options *options = &kv->options;
    int rc = 0;
    for (size_t step = 0; step < options->step_count; step++) {
        for (size_t offset = 0; offset < kv->column_count && rc == 0; offset++) {
            struct kv_column *column = &kv->columns[(offset + step) % kv->column_count];
            if (supports_workload(column, workload)) {
                rc = run_step(kv, column, workload, options->steps[step], error);
            }
            if (rc == 0 && supports_workload(column, workload)) {
                add_row(kv, column, workload, step);
            }
        }
    }
    /* Verify every entry of every engine. This check adds no row. */
    for (size_t i = 0; i < kv->column_count && rc == 0; i++) {
        struct kv_column *column = &kv->columns[i];
        if (supports_workload(column, workload)) {
            rc = run_step(kv, column, workload, &gb_kv_step_check, error);
        }
        struct gb_kv_row check = {.result = column->shared->result};
        if (rc == 0 && supports_workload(column, workload) && gb_kv_row_is_void(&check)) {
            gb_explain_set(error, "%s, %s: in the end %llu entries are wrong, %llu old, %llu gone",
                           gb_kv_workload_names[workload], column->ops->name,
                           (unsigned long long)check.result.wrong,
                           (unsigned long long)check.result.stale,
                           (unsigned long long)check.result.missed);
            rc = -EBADMSG;
        }
    }
    return rc;
}

static int run_workload(struct kv *kv, enum gb_kv_workload workload, struct goblin_error *error)
{
    for (size_t i = 0; i < kv->column_count; i++) {
        if (!supports_workload(&kv->columns[i], workload)) {
            fprintf(stderr, "%s: %s does no direct I/O and is left out\n",
                    gb_kv_workload_names[workload], kv->columns[i].ops->name);
        }
        limit_page_cache(kv, i, workload);
    }
    int rc = run_steps(kv, workload, error);
    for (size_t i = 0; i < kv->column_count; i++) {
        if (kv->columns[i].cgroup[0]) {
            gb_cgroup_remove(kv->columns[i].cgroup);
        }
        if (!kv->options.keep) {
            gb_scratch_remove(kv->columns[i].dir);
        }
    }
    return rc;
}

/* ---- the command ---------------------------------------------------------------------------- */

/* Prints the report and writes the optional JSON. Returns -EBADMSG if any row is invalid. */
static int write_reports(const struct kv *kv, struct goblin_error *error)
{
    bool is_void = false;
    gb_kv_report_print(kv->rows, kv->row_count, stdout);
    int rc =
        kv->options.json ? gb_kv_report_json(kv->rows, kv->row_count, kv->options.json, error) : 0;
    for (size_t i = 0; i < kv->row_count; i++) {
        is_void = is_void || gb_kv_row_is_void(&kv->rows[i]);
    }
    if (rc == 0 && is_void) {
        gb_explain_set(error, "an engine lost entries, or returned bytes or versions that it must "
                              "not: this run is void");
        rc = -EBADMSG;
    }
    return rc;
}

static int run_benchmark(struct kv *kv, struct goblin_error *error)
{
    struct goblin_error ignored_error = {};
    int rc = prepare(kv, error);
    for (uint64_t round = 0; round < kv->options.repeat && rc == 0; round++) {
        for (size_t i = 0; i < kv->options.workload_count && rc == 0; i++) {
            rc = run_workload(kv, kv->options.workloads[i], error);
        }
    }
    if (kv->scratch[0] && !kv->options.keep) {
        gb_scratch_remove(kv->scratch);
    }
    /* Report partial results after a failure too, but keep the first error message. */
    if (kv->row_count > 0 && rc != -EINTR) {
        int reported = write_reports(kv, rc < 0 ? &ignored_error : error);
        rc = rc < 0 ? rc : reported;
    }
    return rc;
}

int gb_cmd_kv(int argc, char **argv)
{
    struct goblin_error error = {};
    struct kv *kv = calloc(1, sizeof(*kv));
    if (!kv) {
        fprintf(stderr, "goblin-bench kv: out of memory\n");
        return 1;
    }
    int status = 2;
    int rc = gb_kv_options_parse(&kv->options, argc, argv, &error);
    if (rc == 0) {
        gb_interrupt_catch();
        rc = run_benchmark(kv, &error);
        status = 1;
    }
    if (rc < 0) {
        fprintf(stderr, "goblin-bench kv: %s\n", error.text[0] ? error.text : goblin_strerror(rc));
    }
    for (size_t i = 0; i < kv->column_count; i++) {
        gb_kv_shared_destroy(kv->columns[i].shared);
    }
    gb_kv_values_fini(&kv->values);
    free(kv->rows);
    free(kv);
    return rc < 0 ? status : 0;
}
