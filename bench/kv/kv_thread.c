/*
 * The operations of a step, and the verification of their results; see kv_thread.h.
 *
 * Problem: reads run concurrently with overwrites, so a read can have several correct results. The
 * benchmark must still detect a stale value.
 *
 * Method: each key has two shared version counters. A put stores its version in `begun` before
 * calling the engine, and in `ended` afterwards. A read loads `ended` before calling the engine,
 * and `begun` when the entry arrives. The entry's version must be between the two, inclusive.
 *
 * Invariants: only one thread overwrites a given key (see nearest_owned_key), so its counters only
 * increase. Keys are never deleted, and an inserted key is counted in shared->keys only after its
 * put has completed.
 */
#include "bench/kv/kv_thread.h"

#include "base/bits.h"
#include "base/clock.h"
#include "bench/util/pace.h"

#include <errno.h>
#include <stdlib.h>

enum {
    PERCENT = 100,
    MIX_RANGE_MAX = 100, /* maximum length of a range scan in YCSB E */
};

/* The entries that one read must return, in order. */
struct expected {
    struct gb_kv_thread *thread;
    uint64_t numbers[GB_KV_BATCH_MAX];
    /* For each key, the oldest acceptable version: the last one completed before the read. */
    uint32_t oldest[GB_KV_BATCH_MAX];
    unsigned count;
    /* The number of expected entries that have arrived. */
    unsigned seen;
};

struct gb_kv_thread *gb_kv_thread_create(struct gb_kv_run *run, unsigned index, bool is_writer,
                                         int *rc)
{
    const struct gb_kv_task *task = run->task;
    struct gb_kv_thread *thread = calloc(1, sizeof(*thread));
    *rc = -ENOMEM;
    if (!thread) {
        return NULL;
    }
    thread->run = run;
    thread->index = index;
    thread->value = malloc(task->values->value_len);
    thread->keys = malloc(GB_KV_BATCH_MAX * task->values->key_len);
    gb_rng_init(&thread->rng, task->seed + gb_rng_mix(index + 1));
    gb_churn_counters_init(&thread->counters);
    bool has_memory = thread->value && thread->keys;
    if (has_memory && !is_writer && task->ops->attach) {
        *rc = task->ops->attach(run->engine, &thread->session);
    } else if (has_memory) {
        thread->session = run->engine;
        *rc = 0;
    }
    if (*rc < 0) {
        thread->session = NULL;
        gb_kv_thread_destroy(thread);
        return NULL;
    }
    return thread;
}

void gb_kv_thread_destroy(struct gb_kv_thread *thread)
{
    if (thread && thread->session && thread->session != thread->run->engine) {
        thread->run->task->ops->detach(thread->session);
    }
    if (thread) {
        free(thread->keys);
        free(thread->value);
        free(thread);
    }
}

static struct gb_churn_versions *versions_of(const struct gb_kv_thread *thread, uint64_t number)
{
    return &thread->run->task->shared->versions[number];
}

static uint64_t key_count(const struct gb_kv_thread *thread)
{
    return atomic_load_explicit(&thread->run->task->shared->keys, memory_order_acquire);
}

/* ---- writing ------------------------------------------------------------------------------- */

/* Puts `version` of key `number`, and publishes the start and the completion of the put to
 * readers. */
static int put(struct gb_kv_thread *thread, uint64_t number, uint32_t version)
{
    const struct gb_kv_task *task = thread->run->task;
    struct gb_churn_versions *versions = versions_of(thread, number);
    unsigned char key[GB_KV_KEY_MAX];
    gb_kv_values_key(task->values, number, key);
    gb_kv_values_make(task->values, number, version, thread->value);
    atomic_store_explicit(&versions->begun, version, memory_order_release);
    int rc = task->ops->put(thread->run->engine, (struct gb_kv_bytes){key, task->values->key_len},
                            (struct gb_kv_bytes){thread->value, task->values->value_len});
    if (rc < 0) {
        return rc;
    }
    atomic_store_explicit(&versions->ended, version, memory_order_release);
    thread->puts++;
    return 0;
}

/* Returns a key near `number` that only this thread overwrites. Keys are assigned to the writing
 * threads by their number modulo the number of those threads. */
static uint64_t nearest_owned_key(const struct gb_kv_thread *thread, uint64_t number)
{
    unsigned writers = thread->run->writers;
    uint64_t owned = number - number % writers + thread->index % writers;
    uint64_t keys = key_count(thread);
    /* The fallback key exists, because there are at least as many keys as threads. */
    return owned < keys ? owned : owned % writers;
}

/* Overwrites a key near `number` that this thread owns with the key's next version. */
static int update(struct gb_kv_thread *thread, uint64_t number)
{
    uint64_t owned = nearest_owned_key(thread, number);
    uint32_t version =
        atomic_load_explicit(&versions_of(thread, owned)->begun, memory_order_relaxed);
    return put(thread, owned, version + 1);
}

static int update_random(struct gb_kv_thread *thread)
{
    return update(thread, gb_rng_below(&thread->rng, key_count(thread)));
}

/* Inserts the next unused key number. If the table of versions is full, overwrites a random key
 * instead. */
static int insert(struct gb_kv_thread *thread)
{
    struct gb_kv_run *run = thread->run;
    struct gb_kv_shared *shared = run->task->shared;
    pthread_mutex_lock(&run->insert_lock);
    uint64_t number = atomic_load_explicit(&shared->keys, memory_order_relaxed);
    int rc = number < shared->capacity ? put(thread, number, 0) : 1;
    if (rc == 0) {
        atomic_store_explicit(&shared->keys, number + 1, memory_order_release);
    }
    pthread_mutex_unlock(&run->insert_lock);
    return rc == 1 ? update_random(thread) : rc;
}

static int fill(struct gb_kv_thread *thread, uint64_t i)
{
    const struct gb_kv_task *task = thread->run->task;
    uint64_t number =
        task->step->random_order ? gb_kv_values_scatter(i, task->keys, task->seed) : i;
    return put(thread, number, 0);
}

/* ---- reading ------------------------------------------------------------------------------- */

/* Adds key `number` to the expected entries. Must be called before the read starts. */
static void expect_key(struct expected *expected, uint64_t number)
{
    const struct gb_churn_versions *versions = versions_of(expected->thread, number);
    expected->numbers[expected->count] = number;
    expected->oldest[expected->count++] =
        atomic_load_explicit(&versions->ended, memory_order_acquire);
}

/* Checks an entry from the engine against the next expected one. Counts it as wrong if its key or
 * bytes differ or no further entry is expected, and as stale if its version is outside the
 * permitted range. */
static void verify_entry(void *arg, struct gb_kv_bytes key, struct gb_kv_bytes value)
{
    struct expected *expected = arg;
    struct gb_kv_thread *thread = expected->thread;
    const struct gb_kv_values *values = thread->run->task->values;
    uint64_t number = 0;
    uint32_t version = 0;
    if (expected->seen == expected->count || !gb_kv_values_number(values, key, &number) ||
        number != expected->numbers[expected->seen] ||
        !gb_kv_values_version(values, number, value, &version)) {
        thread->wrong++;
        return;
    }
    uint32_t newest =
        atomic_load_explicit(&versions_of(thread, number)->begun, memory_order_acquire);
    if (version < expected->oldest[expected->seen] || version > newest) {
        thread->stale++;
    }
    expected->seen++;
}

/* Completes a read for which the engine returned `found`, a number of entries or an error. Counts
 * the missing entries. Returns 0 or the error. */
static int finish_read(struct expected *expected, int found)
{
    struct gb_kv_thread *thread = expected->thread;
    if (found < 0) {
        return found;
    }
    thread->entries += (uint64_t)found;
    if ((unsigned)found < expected->count) {
        thread->missed += expected->count - (unsigned)found;
    }
    return 0;
}

static int read_one(struct gb_kv_thread *thread, uint64_t number)
{
    const struct gb_kv_task *task = thread->run->task;
    struct expected expected = {.thread = thread, .count = 0};
    unsigned char key[GB_KV_KEY_MAX];
    gb_kv_values_key(task->values, number, key);
    expect_key(&expected, number);
    return finish_read(&expected, task->ops->get(thread->session,
                                                 (struct gb_kv_bytes){key, task->values->key_len},
                                                 verify_entry, &expected));
}

/* Scans and verifies up to `count` entries, starting at key `number`. */
static int read_range(struct gb_kv_thread *thread, uint64_t number, unsigned count, bool reverse)
{
    const struct gb_kv_task *task = thread->run->task;
    struct expected expected = {.thread = thread, .count = 0};
    unsigned char key[GB_KV_KEY_MAX];
    uint64_t keys = key_count(thread);
    uint64_t available = reverse ? number + 1 : keys - number;
    gb_kv_values_key(task->values, number, key);
    for (uint64_t i = 0; i < gb_min(count, available); i++) {
        expect_key(&expected, reverse ? number - i : number + i);
    }
    /* Request only as many entries as are known to exist, because concurrent inserts may append
     * more. */
    const struct gb_kv_engine_range range = {
        .from = {key, task->values->key_len}, .count = expected.count, .reverse = reverse};
    return finish_read(&expected,
                       task->ops->scan(thread->session, &range, verify_entry, &expected));
}

/* Reads a batch of random keys with one multi-get, or with single gets if the engine has no
 * multi-get. */
static int read_batch(struct gb_kv_thread *thread)
{
    const struct gb_kv_task *task = thread->run->task;
    struct expected expected = {.thread = thread, .count = 0};
    struct gb_kv_bytes keys[GB_KV_BATCH_MAX] = {{NULL, 0}};
    uint64_t available = key_count(thread);
    size_t len = task->values->key_len;
    for (unsigned i = 0; i < task->batch; i++) {
        uint64_t number = gb_rng_below(&thread->rng, available);
        gb_kv_values_key(task->values, number, thread->keys + i * len);
        keys[i] = (struct gb_kv_bytes){thread->keys + i * len, len};
        expect_key(&expected, number);
    }
    if (task->ops->multiget) {
        return finish_read(&expected, task->ops->multiget(thread->session, keys, expected.count,
                                                          verify_entry, &expected));
    }
    int found = 0;
    for (unsigned i = 0; i < expected.count && found >= 0; i++) {
        int rc = task->ops->get(thread->session, keys[i], verify_entry, &expected);
        found = rc < 0 ? rc : found + rc;
    }
    return finish_read(&expected, found);
}

/* ---- mixes --------------------------------------------------------------------------------- */

/* Draws a key number from the Zipf distribution. The popular keys are the newest ones if the mix
 * has `latest`, and are otherwise scattered by a hash. */
static uint64_t draw_popular_key(struct gb_kv_thread *thread)
{
    const struct gb_kv_run *run = thread->run;
    uint64_t keys = key_count(thread);
    uint64_t rank = gb_kv_zipf_rank(&run->zipf, gb_rng_unit(&thread->rng));
    return run->task->step->mix.latest ? keys - 1 - rank % keys : gb_rng_mix(rank) % keys;
}

/* Runs one operation of a YCSB mix, chosen at random by the mix's percentages. */
static int run_mix_operation(struct gb_kv_thread *thread)
{
    const struct gb_kv_mix *mix = &thread->run->task->step->mix;
    uint64_t draw = gb_rng_below(&thread->rng, PERCENT);
    if (draw < mix->insert) {
        return insert(thread);
    }
    uint64_t number = draw_popular_key(thread);
    draw -= mix->insert;
    if (draw < mix->update) {
        return update(thread, number);
    }
    draw -= mix->update;
    if (draw < mix->scan) {
        uint64_t count = 1 + gb_rng_below(&thread->rng, MIX_RANGE_MAX);
        return read_range(thread, number, (unsigned)count, false);
    }
    draw -= mix->scan;
    if (draw < mix->modify) {
        number = nearest_owned_key(thread, number);
        int rc = read_one(thread, number);
        if (rc < 0) {
            return rc;
        }
        return update(thread, number);
    }
    return read_one(thread, number);
}

/* ---- running ------------------------------------------------------------------------------- */

/* Runs operation `i` of the step. */
static int run_operation(struct gb_kv_thread *thread, uint64_t i)
{
    const struct gb_kv_task *task = thread->run->task;
    switch (task->step->kind) {
    case GB_KV_FILL:
        return fill(thread, i);
    case GB_KV_SOME:
    case GB_KV_WRITE:
        return update_random(thread);
    case GB_KV_READ:
        return read_one(thread, gb_rng_below(&thread->rng, key_count(thread)));
    case GB_KV_MULTI:
        return read_batch(thread);
    case GB_KV_RANGE:
        return read_range(thread, gb_rng_below(&thread->rng, key_count(thread)), task->range,
                          task->step->reverse);
    case GB_KV_MIX:
        return run_mix_operation(thread);
    case GB_KV_CHECK:
        break;
    }
    return -EINVAL;
}

/* Runs the background writer: overwrites random keys at write_rate until until_ns. After a delay it
 * writes at full speed until it has caught up. */
static int run_background_writer(struct gb_kv_thread *thread)
{
    const struct gb_kv_values *values = thread->run->task->values;
    struct gb_bench_pace pace = {.started_ns = gb_clock_ns(), .per_s = thread->write_rate};
    int rc = 0;
    while (rc == 0) {
        (void)gb_pace_wait(&pace, thread->until_ns);
        if (gb_clock_ns() >= thread->until_ns) {
            break;
        }
        rc = update_random(thread);
        pace.taken += values->key_len + values->value_len;
    }
    return rc;
}

/* Returns whether the thread should run another operation. A thread that was delayed beyond its
 * whole time limit still runs one, so that it has a result to report. */
static bool should_continue(const struct gb_kv_thread *thread, uint64_t done, uint64_t now_ns)
{
    return thread->until_ns ? done == 0 || now_ns < thread->until_ns : done < thread->count;
}

void *gb_kv_thread_run(void *arg)
{
    struct gb_kv_thread *thread = arg;
    if (thread->write_rate > 0) {
        thread->rc = run_background_writer(thread);
        return NULL;
    }
    uint64_t now_ns = gb_clock_ns();
    gb_churn_counters_begin(&thread->counters, now_ns);
    for (uint64_t i = 0; should_continue(thread, i, now_ns); i++) {
        thread->rc = run_operation(thread, i);
        if (thread->rc < 0) {
            break;
        }
        uint64_t ended_ns = gb_clock_ns();
        const struct gb_churn_operation done = {.ended_ns = ended_ns, .took_ns = ended_ns - now_ns};
        gb_churn_counters_add(&thread->counters, &done);
        now_ns = ended_ns;
    }
    gb_churn_counters_end(&thread->counters, now_ns);
    return NULL;
}

int gb_kv_thread_verify_all(struct gb_kv_thread *thread)
{
    uint64_t keys = key_count(thread);
    int rc = 0;
    for (uint64_t number = 0; number < keys && rc == 0; number += GB_KV_BATCH_MAX) {
        rc = read_range(thread, number, GB_KV_BATCH_MAX, false);
    }
    return rc;
}
