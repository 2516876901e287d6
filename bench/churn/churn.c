/*
 * Runs the churn benchmark. Each engine has a worker process (worker/worker.h), to which this file
 * sends one order at a time:
 *
 * 1. Fill the store, reopen it, and age it by overwriting part of the data at full speed.
 * 2. In each round, measure reads in three phases: idle, busy (during overwrites) and after. Then
 *    wait until the engine has stopped writing. Only one engine runs a round at a time.
 * 3. Verify every object and close the store.
 *
 * With --equal-space, one more Goblin then takes the same steps alone, because its size is not
 * known until RocksDB has finished. The reports are written last.
 */
#include "bench/churn/churn.h"

#include "base/bits.h"
#include "base/explain.h"
#include "base/progress.h"
#include "base/units.h"
#include "bench/engines/rocksdb_api.h"
#include "bench/util/interrupt.h"
#include "bench/util/procfs.h"
#include "bench/util/scratch.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    WAIT_MS = 100,
    FILL_WORKERS = 4,
};

static const uint64_t worker_overhead_bytes = UINT64_C(256) << 20;

/* ---- preparation ---------------------------------------------------------------------------- */

/* Fails if the disk or the available RAM is too small to run all engines at once. */
static int churn_check_resources(const struct gb_churn *churn, struct goblin_error *error)
{
    const struct gb_churn_options *options = &churn->options;
    double disk = 0;
    uint64_t available = UINT64_MAX;
    uint64_t memory = options->engine_count * (options->memory_bytes + worker_overhead_bytes);
    for (size_t i = 0; i < options->engine_count; i++) {
        disk += options->engines[i]->disk_factor * (double)options->size_bytes;
    }
    int rc = gb_scratch_check(options->dir, (uint64_t)disk, error);
    if (rc < 0) {
        return rc;
    }
    gb_procfs_available(&available);
    if (memory > available) {
        char need[GB_UNITS_TEXT];
        char have[GB_UNITS_TEXT];
        gb_explain_set(error,
                       "%zu engines at once may need %s of RAM and %s are free: give fewer "
                       "--engines or less --memory",
                       options->engine_count, gb_units_format_size(need, sizeof(need), memory),
                       gb_units_format_size(have, sizeof(have), available));
        return -ENOMEM;
    }
    return 0;
}

static int churn_prepare(struct gb_churn *churn, struct goblin_error *error)
{
    const struct gb_churn_options *options = &churn->options;
    int rc = gb_scratch_make(options->out, error);
    if (rc >= 0) {
        rc = gb_scratch_make(options->dir, error);
    }
    if (rc >= 0) {
        rc = churn_check_resources(churn, error);
    }
    if (rc >= 0) {
        rc = gb_churn_corpus(options, &churn->corpus, error);
    }
    if (rc >= 0) {
        rc = gb_content_init(&churn->content, &churn->corpus, error);
    }
    if (rc < 0) {
        return rc;
    }
    for (size_t i = 0; i < options->engine_count; i++) {
        churn->outcomes[i].size_bytes = options->size_bytes;
    }
    churn->shared = gb_worker_shared_create(1, 1);
    if (!churn->shared) {
        gb_explain_set(error, "out of memory");
        return -ENOMEM;
    }
    snprintf(churn->scratch, sizeof(churn->scratch), "%s/goblin-churn-%d", options->dir,
             (int)getpid());
    return gb_scratch_make(churn->scratch, error);
}

/* Configures engine i, creates its directory and shared counters, and forks its worker. */
static int churn_start_worker(struct gb_churn *churn, size_t i, struct goblin_error *error)
{
    const struct gb_churn_options *options = &churn->options;
    struct gb_worker *worker = &churn->workers[i];
    worker->ops = options->engines[i];
    worker->schedule = &churn->schedule;
    worker->content = &churn->content;
    worker->shared = churn->shared;
    worker->churn = gb_churn_store_create(churn->corpus.count);
    if (!worker->churn) {
        gb_explain_set(error, "out of memory");
        return -ENOMEM;
    }
    worker->churn->write_rate = options->write_rate;
    worker->churn->read_rate = options->read_rate;
    worker->churn->seed = options->seed;
    if ((size_t)snprintf(worker->dir, sizeof(worker->dir), "%s/%s", churn->scratch,
                         worker->ops->name) >= sizeof(worker->dir)) {
        gb_explain_set(error, "--dir: the path is too long");
        return -ENAMETOOLONG;
    }
    worker->config = (struct gb_engine_config){
        .dir = worker->dir,
        .rocksdb_lib = options->rocksdb_lib,
        .rocksdb_options = options->rocksdb_options,
        .memory_bytes = options->memory_bytes,
        .objects = churn->corpus.count,
        .bytes = churn->corpus.total_bytes,
        .scale = (double)options->memory_bytes / (double)GB_STUDY_MEMORY_BYTES,
        .disk_bytes = churn->outcomes[i].size_bytes,
        .keeps_all = !options->evicts,
        .workers = FILL_WORKERS,
    };
    int rc = gb_scratch_make(worker->dir, error);
    if (rc < 0) {
        return rc;
    }
    return gb_worker_start(worker, error);
}

/* ---- orders to the workers ------------------------------------------------------------------ */

/* Returns the current size of engine i's files, and updates their peak size. */
static uint64_t churn_sample_disk_usage(struct gb_churn *churn, size_t i)
{
    struct gb_churn_outcome *outcome = &churn->outcomes[i];
    uint64_t bytes = 0;
    if (gb_scratch_usage(churn->workers[i].dir, &bytes) == 0) {
        outcome->disk_peak_bytes = gb_max(outcome->disk_peak_bytes, bytes);
    }
    return bytes;
}

/* Waits for worker i to reply to the last order. Meanwhile it updates the progress line and samples
 * the size of the engine's files. */
static int churn_wait(struct gb_churn *churn, size_t i, struct gb_progress *progress,
                      struct gb_worker_reply *reply, struct goblin_error *error)
{
    int rc = 0;
    while (rc == 0) {
        if (gb_interrupt_seen()) {
            gb_explain_set(error, "interrupted");
            return -EINTR;
        }
        rc = gb_worker_receive(&churn->workers[i], WAIT_MS, reply, error);
        (void)churn_sample_disk_usage(churn, i);
        gb_progress_show(progress,
                         atomic_load_explicit(&churn->shared->done_bytes, memory_order_relaxed));
    }
    if (rc > 0) {
        churn->outcomes[i].rss_peak_bytes =
            gb_max(churn->outcomes[i].rss_peak_bytes, reply->peak_bytes);
    }
    return rc < 0 ? rc : 0;
}

/* Sends an order to worker i and waits for the reply. `activity` labels the progress line. */
static int churn_run_order(struct gb_churn *churn, size_t i, const struct gb_worker_order *order,
                           const char *activity, struct gb_worker_reply *reply,
                           struct goblin_error *error)
{
    char label[64];
    struct gb_progress progress;
    /* The progress line needs the bytes that the order will process. order->count is in bytes for
     * AGE and in seconds for PHASE. */
    uint64_t bytes = churn->corpus.total_bytes;
    if (order->verb == GB_WORKER_AGE) {
        bytes = order->count;
    } else if (order->verb == GB_WORKER_PHASE) {
        bytes = order->count * churn->options.write_rate;
    }
    snprintf(label, sizeof(label), "%s %s", activity, churn->workers[i].ops->name);
    gb_progress_init(&progress, label, bytes);
    int rc = gb_worker_send(&churn->workers[i], order, error);
    if (rc >= 0) {
        rc = churn_wait(churn, i, &progress, reply, error);
    }
    gb_progress_clear(&progress);
    return rc;
}

/* Waits until engine i has finished its background writes, and records the time that took and the
 * size of its files. */
static int churn_wait_for_writes(struct gb_churn *churn, size_t i, struct goblin_error *error)
{
    struct gb_worker_reply reply;
    const struct gb_worker_order order = {.verb = GB_WORKER_SETTLE};
    int rc = churn_run_order(churn, i, &order, "settle", &reply, error);
    if (rc == 0) {
        churn->outcomes[i].settle_seconds += churn->workers[i].churn->settle_seconds;
        if (!churn->workers[i].churn->quiet) {
            churn->outcomes[i].unsettled = true;
        }
        churn->outcomes[i].disk_bytes = churn_sample_disk_usage(churn, i);
    }
    return rc;
}

/* Brings engine i to its starting state: fills the store, reopens it, ages it with overwrites and
 * waits for the writes to stop. The puts refused and the time spent waiting up to then are not
 * counted in the results. */
static int churn_fill_and_age(struct gb_churn *churn, size_t i, struct goblin_error *error)
{
    struct gb_worker_reply reply;
    struct gb_churn_outcome *outcome = &churn->outcomes[i];
    struct gb_worker_order order = {.verb = GB_WORKER_POPULATE};
    int rc = churn_run_order(churn, i, &order, "fill", &reply, error);
    if (rc < 0) {
        return rc;
    }
    outcome->fill_seconds = reply.seconds;
    outcome->disk_peak_bytes = 0; /* the peaks during the fill are not reported */
    outcome->rss_peak_bytes = 0;
    order.verb = GB_WORKER_REOPEN;
    rc = churn_run_order(churn, i, &order, "reopen", &reply, error);
    outcome->peer = reply.peer;
    order.verb = GB_WORKER_AGE;
    order.count = (uint64_t)(churn->options.age * (double)churn->corpus.total_bytes);
    /* Until its free space is used up, a larger store collects no garbage at all. */
    if (outcome->size_bytes > churn->options.size_bytes) {
        order.count += outcome->size_bytes;
    }
    if (rc >= 0) {
        rc = churn_run_order(churn, i, &order, "age", &reply, error);
    }
    if (rc < 0) {
        return rc;
    }
    outcome->age_seconds = reply.seconds;
    outcome->age_bytes = churn->workers[i].churn->counts.user_bytes;
    churn->workers[i].churn->refused = 0;
    rc = churn_wait_for_writes(churn, i, error);
    outcome->settle_seconds = 0;
    fprintf(stderr, "%-20s filled in %.1f s, aged in %.1f s\n", churn->workers[i].ops->name,
            outcome->fill_seconds, outcome->age_seconds);
    return rc;
}

/* Returns the whole seconds that `round` gets when `seconds` is divided among all rounds. The first
 * rounds get the remainder. */
static uint64_t round_seconds(const struct gb_churn_options *options, uint64_t seconds,
                              uint64_t round)
{
    const uint64_t share = seconds / options->rounds;
    return round < seconds % options->rounds ? share + 1 : share;
}

/* Runs one round of engine i. The bytes written are counted from the start of the busy phase until
 * the engine has stopped writing, so that they include deferred background work. */
static int churn_run_round(struct gb_churn *churn, size_t i, uint64_t round,
                           struct goblin_error *error)
{
    const struct gb_churn_options *options = &churn->options;
    const struct gb_churn_store *store = churn->workers[i].churn;
    uint64_t idle_s = round_seconds(options, options->idle_s, round);
    uint64_t busy_s = round_seconds(options, options->duration_s, round);
    struct gb_worker_order order = {GB_WORKER_PHASE, GB_CHURN_IDLE, idle_s};
    struct gb_worker_reply reply;
    int rc = churn_run_order(churn, i, &order, "idle", &reply, error);
    const struct gb_churn_counts before = store->counts;
    order = (struct gb_worker_order){GB_WORKER_PHASE, GB_CHURN_BUSY, busy_s};
    if (rc >= 0) {
        rc = churn_run_order(churn, i, &order, "overwrite", &reply, error);
    }
    order = (struct gb_worker_order){GB_WORKER_PHASE, GB_CHURN_AFTER, idle_s};
    if (rc >= 0) {
        rc = churn_run_order(churn, i, &order, "after", &reply, error);
    }
    if (rc >= 0) {
        rc = churn_wait_for_writes(churn, i, error);
    }
    if (rc == 0) {
        gb_churn_counts_gain(&churn->outcomes[i].written, &before, &store->counts);
    }
    return rc;
}

/* Runs the first round of every engine, then the second, and so on. Each round starts with a
 * different engine. */
static int churn_run_rounds(struct gb_churn *churn, struct goblin_error *error)
{
    size_t count = churn->options.engine_count;
    int rc = 0;
    for (uint64_t round = 0; round < churn->options.rounds; round++) {
        for (size_t position = 0; position < count && rc == 0; position++) {
            rc = churn_run_round(churn, (size_t)(position + round) % count, round, error);
        }
    }
    return rc;
}

/* Verifies every object of engine i, then closes the engine. */
static int churn_finish(struct gb_churn *churn, size_t i, struct goblin_error *error)
{
    struct gb_worker_reply reply;
    struct gb_worker_order order = {.verb = GB_WORKER_INSPECT};
    int rc = churn_run_order(churn, i, &order, "inspect", &reply, error);
    order.verb = GB_WORKER_END;
    if (rc < 0) {
        return rc;
    }
    return churn_run_order(churn, i, &order, "close", &reply, error);
}

/* ---- the command ---------------------------------------------------------------------------- */

/* Calls `step` for each engine, and stops at the first error. */
static int churn_for_each_engine(struct gb_churn *churn,
                                 int (*step)(struct gb_churn *, size_t, struct goblin_error *),
                                 struct goblin_error *error)
{
    int rc = 0;
    for (size_t i = 0; i < churn->options.engine_count && rc == 0; i++) {
        rc = step(churn, i, error);
    }
    return rc;
}

/* Waits for the reply that a new worker sends when it is ready. */
static int churn_wait_ready(struct gb_churn *churn, size_t i, struct goblin_error *error)
{
    struct gb_worker_reply reply;
    struct gb_progress progress;
    gb_progress_init(&progress, "start", 0);
    return churn_wait(churn, i, &progress, &reply, error);
}

/* Returns the peak disk space of the RocksDB configuration that took least. */
static uint64_t smallest_rocksdb_peak(const struct gb_churn *churn)
{
    uint64_t bytes = UINT64_MAX;
    for (size_t i = 0; i < churn->options.engine_count; i++) {
        if (gb_churn_is_rocksdb(churn->options.engines[i])) {
            bytes = gb_min(bytes, churn->outcomes[i].disk_peak_bytes);
        }
    }
    return bytes;
}

/* Appends the engine GB_CHURN_EQUAL_SPACE to those that have finished, and measures it. */
static int churn_run_equal_space(struct gb_churn *churn, struct goblin_error *error)
{
    struct gb_churn_options *options = &churn->options;
    const size_t i = options->engine_count;
    churn->outcomes[i].size_bytes = smallest_rocksdb_peak(churn);
    int rc = gb_scratch_check(options->dir, churn->outcomes[i].size_bytes, error);
    if (rc < 0) {
        return rc;
    }
    churn->equal_space_engine = gb_engine_goblin;
    churn->equal_space_engine.name = GB_CHURN_EQUAL_SPACE;
    options->engines[options->engine_count++] = &churn->equal_space_engine;
    rc = churn_start_worker(churn, i, error);
    if (rc >= 0) {
        rc = churn_wait_ready(churn, i, error);
    }
    if (rc >= 0) {
        rc = churn_fill_and_age(churn, i, error);
    }
    for (uint64_t round = 0; round < options->rounds && rc == 0; round++) {
        rc = churn_run_round(churn, i, round, error);
    }
    if (rc < 0) {
        return rc;
    }
    return churn_finish(churn, i, error);
}

/* Returns true if `dir` is on the root file system's device, or if that cannot be determined. Other
 * processes then write to the device too. */
static bool is_on_root_device(const char *dir)
{
    struct stat scratch;
    struct stat root;
    return stat(dir, &scratch) < 0 || stat("/", &root) < 0 || scratch.st_dev == root.st_dev;
}

/* Prints and writes the reports. Returns -EBADMSG afterwards if an engine's results are invalid. */
static int churn_report(struct gb_churn *churn, struct goblin_error *error)
{
    const struct gb_churn_options *options = &churn->options;
    struct gb_churn_result results[GB_ENGINES_MAX];
    char library[PATH_MAX] = "none";
    struct gb_rocksdb_api api;
    struct goblin_error ignored;
    bool is_invalid = false;
    for (size_t i = 0; i < options->engine_count; i++) {
        const struct gb_worker *worker = &churn->workers[i];
        gb_churn_result_make(worker->ops->name, gb_churn_live_bytes(&churn->corpus), worker->churn,
                             &churn->outcomes[i], &results[i]);
        is_invalid = is_invalid || gb_churn_result_is_void(&results[i], !options->evicts);
    }
    /* Load RocksDB only to record which library file was used. */
    if (gb_rocksdb_api_open(&api, GB_ROCKSDB_FOR_OBJECTS, options->rocksdb_lib, &ignored) == 0) {
        gb_rocksdb_api_file(&api, library, sizeof(library));
        gb_rocksdb_api_close(&api);
    }
    const char *const versions[] = {"rocksdb", library, NULL};
    const struct gb_churn_report report = {
        .options = options,
        .corpus = &churn->corpus,
        .results = results,
        .count = options->engine_count,
        .device_shared = is_on_root_device(options->dir),
        .versions = versions,
    };
    gb_churn_report_print(&report, stdout);
    int rc = gb_churn_report_write(&report, error);
    if (rc >= 0 && is_invalid) {
        gb_explain_set(error, "an engine lost objects, or returned bytes or versions that it must "
                              "not: this run is void");
        rc = -EBADMSG;
    }
    return rc < 0 ? rc : 0;
}

static int churn_run(struct gb_churn *churn, struct goblin_error *error)
{
    int rc = churn_prepare(churn, error);
    if (rc >= 0) {
        rc = churn_for_each_engine(churn, churn_start_worker, error);
    }
    if (rc >= 0) {
        rc = churn_for_each_engine(churn, churn_wait_ready, error);
    }
    if (rc >= 0) {
        rc = churn_for_each_engine(churn, churn_fill_and_age, error);
    }
    if (rc >= 0) {
        rc = churn_run_rounds(churn, error);
    }
    if (rc >= 0) {
        rc = churn_for_each_engine(churn, churn_finish, error);
    }
    if (rc == 0 && churn->options.equal_space) {
        rc = churn_run_equal_space(churn, error);
    }
    for (size_t i = 0; i < churn->options.engine_count; i++) {
        gb_worker_stop(&churn->workers[i]);
    }
    if (churn->scratch[0] && !churn->options.keep) {
        gb_scratch_remove(churn->scratch);
    }
    if (rc < 0) {
        return rc;
    }
    return churn_report(churn, error);
}

static void churn_fini(struct gb_churn *churn)
{
    for (size_t i = 0; i < churn->options.engine_count; i++) {
        gb_churn_store_destroy(churn->workers[i].churn);
    }
    gb_worker_shared_destroy(churn->shared);
    if (churn->content.corpus) {
        gb_content_fini(&churn->content);
    }
    gb_corpus_fini(&churn->corpus);
    free(churn);
}

int gb_cmd_churn(int argc, char **argv)
{
    struct goblin_error error = {};
    struct gb_churn *churn = calloc(1, sizeof(*churn));
    if (!churn) {
        fprintf(stderr, "goblin-bench churn: out of memory\n");
        return 1;
    }
    int status = 2;
    int rc = gb_churn_options_parse(&churn->options, argc, argv, &error);
    if (rc == 0) {
        gb_interrupt_catch();
        rc = churn_run(churn, &error);
        status = 1;
    }
    if (rc < 0) {
        fprintf(stderr, "goblin-bench churn: %s\n",
                error.text[0] ? error.text : goblin_strerror(rc));
    }
    churn_fini(churn);
    return rc < 0 ? status : 0;
}
