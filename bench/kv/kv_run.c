/*
 * Runs one task in the engine's process: opens the engine, warms up, measures, waits for background
 * writes to finish ("settles"), and closes the engine.
 */
#include "bench/kv/kv_thread.h"

#include "base/clock.h"
#include "base/explain.h"
#include "bench/util/cgroup.h"
#include "bench/util/procfs.h"
#include "bench/util/scratch.h"

#include "base/bits.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <time.h>

enum {
    QUIET_POLL_NS = 50 * 1000 * 1000,
    /* The engine has settled after this many consecutive polls without a write. */
    QUIET_POLLS = 10,
    /* A GB_KV_SOME step does one put per this many keys. */
    SOME_SHARE = 10,
};

static const double ns_per_s = 1e9;

/* The state of the running task. */
struct task {
    const struct gb_kv_task *spec;
    struct gb_kv_step_result *result;
    struct gb_kv_run run;
    /* The value of written_bytes() when the measurement began. */
    uint64_t written_before;
};

/* Prefixes the result's error message with `context`, using the text of `rc` if there is no message
 * yet. Returns `rc`. */
static int fail(struct task *task, const char *context, int rc)
{
    if (!task->result->error.text[0]) {
        gb_explain_set(&task->result->error, "%s: %s", context, goblin_strerror(rc));
    } else {
        gb_explain_wrap(&task->result->error, "%s", context);
    }
    return rc;
}

static double cpu_seconds(void)
{
    struct rusage usage;
    getrusage(RUSAGE_SELF, &usage);
    return (double)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) +
           (double)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) / 1e6;
}

/* Returns the bytes that this process has written to storage, or 0 if the kernel does not report
 * them. */
static uint64_t written_bytes(void)
{
    struct gb_procfs_io io = {};
    return gb_procfs_io(&io) == 0 ? io.write_bytes : 0;
}

/* ---- threads ------------------------------------------------------------------------------- */

/* The threads of one warm-up or measurement. */
struct pool {
    struct gb_kv_thread **threads; /* `count` entries; the background writer, if any, is last */
    unsigned count;
};

static void pool_fini(struct pool *pool)
{
    for (unsigned i = 0; i < pool->count; i++) {
        gb_kv_thread_destroy(pool->threads[i]);
    }
    free(pool->threads);
}

/* Creates the state of the client threads, and of the background writer if the step has one. A fill
 * uses a single client thread. Does not start the threads. */
static int pool_init(struct pool *pool, struct task *task)
{
    const struct gb_kv_step *step = task->spec->step;
    unsigned clients = step->kind == GB_KV_FILL ? 1 : task->spec->config.threads;
    int rc = 0;
    pool->count = 0;
    pool->threads = calloc(clients + 1, sizeof(struct gb_kv_thread *));
    if (!pool->threads) {
        return -ENOMEM;
    }
    task->run.writers = step->writer ? 1 : clients;
    const unsigned threads = step->writer ? clients + 1 : clients;
    for (unsigned i = 0; i < threads && rc == 0; i++) {
        pool->threads[i] = gb_kv_thread_create(&task->run, i, i == clients, &rc);
        if (pool->threads[i]) {
            pool->threads[i]->write_rate = i == clients ? task->spec->write_rate : 0;
            pool->count++;
        }
    }
    if (rc < 0) {
        pool_fini(pool);
    }
    return rc;
}

/* Sets when the threads stop: after a number of operations for a fill or a GB_KV_SOME step, and
 * otherwise after `seconds`. */
static void pool_set_limits(struct pool *pool, const struct gb_kv_task *task, double seconds)
{
    uint64_t until_ns = gb_clock_ns() + (uint64_t)(seconds * ns_per_s);
    enum gb_kv_kind kind = task->step->kind;
    bool counted = kind == GB_KV_FILL || kind == GB_KV_SOME;
    for (unsigned i = 0; i < pool->count; i++) {
        pool->threads[i]->until_ns = counted ? 0 : until_ns;
        pool->threads[i]->count =
            kind == GB_KV_FILL ? task->keys : task->keys / SOME_SHARE / pool->count;
    }
}

/* Starts all threads and waits for them. Returns 0, or the first error of any thread. */
static int pool_run(struct pool *pool)
{
    pthread_t *handles = calloc((size_t)pool->count + 1, sizeof(*handles));
    unsigned started = 0;
    int rc = handles ? 0 : -ENOMEM;
    while (started < pool->count && rc == 0) {
        rc = -pthread_create(&handles[started], NULL, gb_kv_thread_run, pool->threads[started]);
        if (rc == 0) {
            started++;
        }
    }
    for (unsigned i = 0; i < started; i++) {
        pthread_join(handles[i], NULL);
        rc = rc < 0 ? rc : pool->threads[i]->rc;
    }
    free(handles);
    return rc;
}

/* ---- measuring ------------------------------------------------------------------------------ */

static void add_verify_errors(struct gb_kv_step_result *result, const struct gb_kv_thread *thread)
{
    result->wrong += thread->wrong;
    result->stale += thread->stale;
    result->missed += thread->missed;
}

/* Merges the threads' counters and latencies into `result`. The background writer contributes only
 * its puts and verification errors. */
static void collect_results(struct gb_kv_step_result *result, const struct pool *pool)
{
    static const double ns_per_us = 1e3;
    static const double ns_per_ms = 1e6;
    struct gb_histogram *all = calloc(1, sizeof(*all));
    if (!all) {
        result->code = -ENOMEM;
        return;
    }
    uint64_t longest_ns = 0;
    uint64_t gap_ns = 0;
    gb_histogram_init(all);
    for (unsigned i = 0; i < pool->count; i++) {
        const struct gb_kv_thread *thread = pool->threads[i];
        add_verify_errors(result, thread);
        result->puts += thread->puts;
        if (thread->write_rate > 0) {
            continue;
        }
        const struct gb_churn_counters *counters = &thread->counters;
        gb_histogram_merge(all, &counters->all);
        result->entries += thread->entries;
        longest_ns = gb_max(longest_ns, counters->ns);
        gap_ns = gb_max(gap_ns, counters->gap_ns);
    }
    result->seconds = (double)longest_ns / ns_per_s;
    result->gap_ms = (double)gap_ns / ns_per_ms;
    result->ops = all->count;
    result->p50_us = gb_histogram_quantile(all, 0.5) / ns_per_us;
    result->p99_us = gb_histogram_quantile(all, 0.99) / ns_per_us;
    result->p999_us = gb_histogram_quantile(all, 0.999) / ns_per_us;
    result->max_us = all->count ? (double)all->most / ns_per_us : 0;
    free(all);
}

/* Runs the step once with a new set of threads, for `seconds` if the step is timed. Records
 * performance figures only if `is_measured`, but verification errors always. */
static int run_threads(struct task *task, double seconds, bool is_measured)
{
    struct gb_kv_step_result *result = task->result;
    struct pool pool;
    int rc = pool_init(&pool, task);
    if (rc < 0) {
        return fail(task, "threads", rc);
    }
    if (is_measured) {
        task->written_before = written_bytes();
        result->cpu_s = cpu_seconds();
    }
    pool_set_limits(&pool, task->spec, seconds);
    rc = pool_run(&pool);
    if (is_measured) {
        result->cpu_s = cpu_seconds() - result->cpu_s;
        collect_results(result, &pool);
    } else {
        for (unsigned i = 0; i < pool.count; i++) {
            add_verify_errors(result, pool.threads[i]);
        }
    }
    pool_fini(&pool);
    return rc < 0 ? fail(task, task->spec->step->name, rc) : 0;
}

/* Reads and verifies every entry. This also warms the engine's cache if all entries fit in it. */
static int read_all(struct task *task)
{
    int rc = 0;
    struct gb_kv_thread *thread = gb_kv_thread_create(&task->run, 0, false, &rc);
    if (thread) {
        rc = gb_kv_thread_verify_all(thread);
        task->result->entries += task->spec->step->kind == GB_KV_CHECK ? thread->entries : 0;
        add_verify_errors(task->result, thread);
        gb_kv_thread_destroy(thread);
    }
    return rc < 0 ? fail(task, "reading every entry", rc) : 0;
}

/* Fills the cache if requested, then runs the step unmeasured for warm_s. Steps with a fixed number
 * of operations have no warm-up. */
static int warm_up(struct task *task)
{
    const struct gb_kv_task *spec = task->spec;
    enum gb_kv_kind kind = spec->step->kind;
    if (kind == GB_KV_FILL || kind == GB_KV_SOME) {
        return 0;
    }
    int rc = spec->fill_cache ? read_all(task) : 0;
    return rc < 0 || spec->warm_s <= 0 ? rc : run_threads(task, spec->warm_s, false);
}

/* ---- after measuring ------------------------------------------------------------------------ */

/* Waits for the engine's background writes to finish, for at most settle_s. First calls the
 * engine's settle function, if it has one, then polls until the kernel has seen no writes for half
 * a second. Records the time taken and the bytes written since the measurement began. */
static int wait_until_settled(struct task *task)
{
    const struct timespec pause = {.tv_nsec = QUIET_POLL_NS};
    struct gb_kv_step_result *result = task->result;
    uint64_t started_ns = gb_clock_ns();
    uint64_t until_ns = started_ns + (uint64_t)(task->spec->settle_s * ns_per_s);
    int rc = 0;
    if (task->spec->ops->settle) {
        rc = task->spec->ops->settle(task->run.engine, until_ns, &result->error);
    }
    uint64_t written = written_bytes();
    int quiet = 0;
    while (rc == 0 && quiet < QUIET_POLLS && gb_clock_ns() < until_ns) {
        nanosleep(&pause, NULL);
        uint64_t now = written_bytes();
        quiet = now == written ? quiet + 1 : 0;
        written = now;
    }
    result->unsettled = quiet < QUIET_POLLS;
    result->settle_s = (double)(gb_clock_ns() - started_ns) / ns_per_s;
    result->write_bytes = written - task->written_before;
    return rc < 0 ? fail(task, "settle", rc) : 0;
}

/* Records the size of the live data and of the engine's files, for the space amplification. */
static void measure_space(struct task *task)
{
    const struct gb_kv_values *values = task->spec->values;
    uint64_t keys = atomic_load(&task->spec->shared->keys);
    task->result->live_bytes = keys * (values->key_len + values->value_len);
    (void)gb_scratch_usage(task->spec->config.dir, &task->result->disk_bytes);
}

/* Runs all phases of the task on the open engine. */
static int execute_task(struct task *task)
{
    const struct gb_kv_task *spec = task->spec;
    struct gb_kv_shared *shared = spec->shared;
    if (spec->step->kind == GB_KV_CHECK) {
        return read_all(task);
    }
    if (spec->step->kind == GB_KV_FILL) {
        /* A fill starts with an empty engine, so forget the keys and versions of earlier steps. */
        memset(shared->versions, 0, shared->capacity * sizeof(shared->versions[0]));
        atomic_store(&shared->keys, 0);
    } else if (spec->step->kind == GB_KV_MIX) {
        gb_kv_zipf_init(&task->run.zipf, atomic_load(&shared->keys), spec->zipf);
    }
    int rc = warm_up(task);
    if (rc >= 0) {
        rc = run_threads(task, spec->seconds, true);
    }
    if (rc == 0 && spec->step->kind == GB_KV_FILL) {
        atomic_store(&shared->keys, spec->keys);
    }
    if (rc >= 0) {
        rc = wait_until_settled(task);
    }
    if (rc == 0) {
        measure_space(task);
    }
    return rc;
}

void gb_kv_task_run(const struct gb_kv_task *spec)
{
    struct gb_kv_step_result *result = &spec->shared->result;
    struct task task = {.spec = spec, .result = result, .run = {.task = spec}};
    memset(result, 0, sizeof(*result));
    pthread_mutex_init(&task.run.insert_lock, NULL);
    int rc = spec->cgroup ? gb_cgroup_join(spec->cgroup) : 0;
    if (rc < 0) {
        (void)fail(&task, "cgroup", rc);
    }
    if (rc == 0) {
        rc = spec->ops->open(&task.run.engine, &spec->config, &result->error);
    }
    if (rc == 0) {
        spec->ops->version(task.run.engine, result->peer.version, sizeof(result->peer.version));
        result->peer.handicaps = spec->ops->handicaps ? spec->ops->handicaps(task.run.engine) : 0;
        rc = execute_task(&task);
        int closed = spec->ops->close(task.run.engine);
        rc = rc < 0 || closed == 0 ? rc : fail(&task, "close", closed);
    }
    pthread_mutex_destroy(&task.run.insert_lock);
    result->code = result->code < 0 ? result->code : rc;
}
