/*
 * The worker's side of the churn benchmark: reads during overwrites, in the process of the engine
 * being measured.
 *
 * The main thread makes all reads, because some engines count I/O per thread. During an interval of
 * the busy phase, a second thread overwrites random objects. A read's time ends at the callback for
 * its last chunk. Only afterwards are the samples from both ends of each chunk verified, together
 * with the value's version (see churn_store.h).
 */
#include "base/clock.h"
#include "base/explain.h"
#include "bench/util/pace.h"
#include "bench/util/procfs.h"
#include "bench/worker/churn_store.h"
#include "bench/worker/worker.h"
#include "bench/workload/samples.h"

#include "base/bits.h"
#include "base/rng.h"

#include <errno.h>
#include <pthread.h>
#include <string.h>
#include <sys/resource.h>
#include <time.h>

enum {
    REFUSED_PAUSE_NS = 1000 * 1000,
    QUIET_POLL_NS = 50 * 1000 * 1000,
    /* Writes have stopped after this many consecutive polls without one. */
    QUIET_POLLS = 10,
    QUIET_POLLS_MAX = 1200, /* one minute */
};

static const uint64_t second_ns = UINT64_C(1000000000);

static int explain_error(struct gb_worker_reply *reply, const char *operation, int rc)
{
    gb_explain_set(&reply->error, "%s: %s", operation, goblin_strerror(rc));
    return rc;
}

static double cpu_seconds(void)
{
    struct rusage usage;
    getrusage(RUSAGE_SELF, &usage);
    return (double)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) +
           (double)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) / 1e6;
}

/* ---- write counters ------------------------------------------------------------------------- */

/* Updates churn->counts from the engine, the kernel and the block device. Returns 0, or a negative
 * errno if /proc/self/io cannot be read. */
static int update_counts(struct gb_worker_state *state, struct gb_worker_reply *reply)
{
    struct gb_churn_counts *counts = &state->worker->churn->counts;
    struct gb_engine_stats stats;
    struct gb_procfs_io io = {};
    state->worker->ops->stats(state->engine, &stats);
    int rc = gb_procfs_io(&io);
    if (rc < 0) {
        return explain_error(reply, "/proc/self/io", rc);
    }
    counts->engine_user_bytes = stats.counted_user_bytes;
    counts->engine_bytes = stats.counted_write_bytes;
    counts->live_bytes = stats.live_bytes;
    counts->disk_used_bytes = stats.disk_used_bytes;
    counts->disk_file_bytes = stats.disk_file_bytes;
    counts->process_bytes = io.write_bytes;
    counts->has_device = gb_procfs_device(state->worker->config.dir, &counts->device_bytes) == 0;
    return 0;
}

/* ---- overwriting --------------------------------------------------------------------------- */

struct overwriter {
    struct gb_worker_state *state;
    struct gb_rng rng;
    uint64_t value; /* number of the value being put: see gb_churn_value */
    uint64_t size;
    uint64_t end_ns;
    int result;
};

static void overwriter_init(struct overwriter *overwriter, struct gb_worker_state *state,
                            uint64_t end_ns)
{
    const struct gb_churn_store *store = state->worker->churn;
    *overwriter = (struct overwriter){.state = state, .end_ns = end_ns};
    gb_rng_init(&overwriter->rng, store->seed ^ gb_rng_mix(store->counts.user_bytes));
}

static const void *overwriter_window(void *arg, uint64_t offset, size_t len)
{
    struct overwriter *overwriter = arg;
    return gb_payload_window_prepare(&overwriter->state->windows[0].payload, overwriter->value,
                                     overwriter->size, offset, len);
}

/* Puts the next version of a random object. Returns 1 and fills `operation`, 0 after a short pause
 * if the store was full, or a negative error. */
static int overwrite(struct overwriter *overwriter, struct gb_churn_operation *operation)
{
    const struct gb_worker *worker = overwriter->state->worker;
    struct gb_churn_store *store = worker->churn;
    uint64_t object = gb_rng_below(&overwriter->rng, store->object_count);
    struct gb_churn_versions *versions = &store->versions[object];
    uint32_t version = atomic_load_explicit(&versions->begun, memory_order_relaxed) + 1;
    char text[GB_CORPUS_KEY_MAX];
    struct gb_engine_key key = {text, gb_corpus_key(worker->content->corpus, object, text), object};
    overwriter->value = gb_churn_value(object, version);
    overwriter->size = worker->content->corpus->sizes[object];
    struct gb_engine_value value = {overwriter->size, overwriter_window, overwriter};
    /* Announce the version before the put, because a concurrent get may already return it. */
    atomic_store_explicit(&versions->begun, version, memory_order_release);
    uint64_t started_ns = gb_clock_ns();
    int rc = worker->ops->put(overwriter->state->engine, 0, &key, &value);
    if (rc == -ENOSPC) {
        const struct timespec pause = {.tv_nsec = REFUSED_PAUSE_NS};
        store->refused++;
        nanosleep(&pause, NULL);
        return 0;
    }
    if (rc < 0) {
        return rc;
    }
    uint64_t ended_ns = gb_clock_ns();
    atomic_store_explicit(&versions->ended, version, memory_order_release);
    store->counts.user_bytes += key.len + value.size;
    atomic_fetch_add_explicit(&worker->shared->done_bytes, value.size, memory_order_relaxed);
    *operation = (struct gb_churn_operation){
        .ended_ns = ended_ns, .took_ns = ended_ns - started_ns, .bytes = value.size};
    return 1;
}

/* Runs the overwriting thread: puts at store->write_rate until end_ns or the first error. */
static void *overwriter_run(void *arg)
{
    struct overwriter *overwriter = arg;
    struct gb_churn_store *store = overwriter->state->worker->churn;
    struct gb_bench_pace pace = {.started_ns = gb_clock_ns(), .per_s = store->write_rate};
    struct gb_churn_operation operation;
    while (gb_pace_wait(&pace, overwriter->end_ns), gb_clock_ns() < overwriter->end_ns) {
        int rc = overwrite(overwriter, &operation);
        if (rc < 0) {
            overwriter->result = rc;
            break;
        }
        if (rc > 0) {
            pace.taken += operation.bytes;
            gb_churn_counters_add(&store->writes, &operation);
            gb_churn_timeline_add(&store->write_timeline, &operation);
        }
    }
    return NULL;
}

int gb_worker_age(struct gb_worker_state *state, const struct gb_worker_order *order,
                  struct gb_worker_reply *reply)
{
    struct gb_churn_store *store = state->worker->churn;
    struct gb_churn_operation operation;
    struct overwriter overwriter;
    overwriter_init(&overwriter, state, 0);
    uint64_t started_ns = gb_clock_ns();
    uint64_t until_bytes = store->counts.user_bytes + order->count;
    uint64_t refused = store->refused;
    while (store->counts.user_bytes < until_bytes) {
        int rc = overwrite(&overwriter, &operation);
        if (rc == 0 && store->refused - refused > second_ns / REFUSED_PAUSE_NS * 10) {
            /* Give up: the pauses after refused puts add up to ten seconds, so the store is not
             * freeing space. */
            rc = -ENOSPC;
        }
        if (rc < 0) {
            return explain_error(reply, "overwriting flat out", rc);
        }
    }
    reply->seconds = (double)(gb_clock_ns() - started_ns) / 1e9;
    return update_counts(state, reply);
}

/* ---- reading ------------------------------------------------------------------------------- */

/* The state of one timed get. */
struct churn_get {
    struct gb_samples samples;
    /* Time of the latest chunk's callback; 0: no chunk yet. */
    uint64_t last_ns;
};

static void reading_on_chunk(void *arg, const void *data, size_t len)
{
    struct churn_get *reading = arg;
    reading->last_ns = gb_clock_ns();
    gb_samples_add(&reading->samples, data, len);
}

/* The value that a get's bytes should belong to, going by their stamp. Every generated value begins
 * with a stamp that contains its number; `value` is the number found there. */
struct stamped_value {
    const struct gb_payload *payload;
    uint64_t value;
    uint64_t size;
};

/* Returns true if `data` equals the stamped value's bytes at `offset`. */
static bool matches_stamped_value(void *arg, uint64_t offset, const void *data, size_t len)
{
    const struct stamped_value *stamped = arg;
    return gb_payload_verify(stamped->payload, stamped->value, stamped->size, offset, data, len);
}

/* Counts a get as wrong if its bytes differ from the stamped value (`bytes_match` is false) or that
 * value belongs to another object. Otherwise counts it as stale if its version is older than
 * `oldest` or newer than the last overwrite that has begun. */
static void check_read(struct gb_churn_store *store, uint64_t object, uint32_t oldest,
                       const struct stamped_value *stamped, bool bytes_match)
{
    uint32_t version = gb_churn_value_version(stamped->value);
    uint32_t newest = atomic_load_explicit(&store->versions[object].begun, memory_order_acquire);
    if (!bytes_match || stamped->value != gb_churn_value(object, version)) {
        store->wrong++;
    } else if (version < oldest || version > newest) {
        store->stale++;
    }
}

/* Gets one object, verifies the samples and the version, and fills all of `operation` but took_ns.
 * Returns an enum gb_engine_get_result or a negative error. */
static int read_one(struct gb_worker_state *state, uint64_t object, struct churn_get *reading,
                    struct gb_churn_operation *operation)
{
    const struct gb_worker *worker = state->worker;
    struct gb_churn_store *store = worker->churn;
    char text[GB_CORPUS_KEY_MAX];
    struct gb_engine_key key = {text, gb_corpus_key(worker->content->corpus, object, text), object};
    const struct gb_engine_get get = {.key = &key, .chunk = reading_on_chunk, .arg = reading};
    /* The get must not return a version older than the last one completed before it begins. */
    uint32_t oldest = atomic_load_explicit(&store->versions[object].ended, memory_order_acquire);
    gb_samples_clear(&reading->samples);
    reading->last_ns = 0;
    int result = worker->ops->get(state->engine, &get);
    if (result < 0) {
        return result;
    }
    operation->ended_ns = reading->last_ns ? reading->last_ns : gb_clock_ns();
    operation->bytes = reading->samples.bytes;
    operation->is_disk = result == GB_ENGINE_DISK;
    operation->is_miss = result == GB_ENGINE_MISS;
    if (result != GB_ENGINE_MISS) {
        struct stamped_value stamped = {&worker->content->payload, 0,
                                        worker->content->corpus->sizes[object]};
        /* Take the value's number from the stamp in the first chunk, then compare all samples with
         * that value. */
        uint64_t compared = 0;
        bool bytes_match = reading->samples.bytes == stamped.size && reading->samples.count > 0 &&
                           reading->samples.items[0].len >= GB_PAYLOAD_STAMP_BYTES;
        stamped.value =
            bytes_match ? gb_payload_stamped_object(reading->samples.items[0].first) : 0;
        bytes_match = bytes_match && gb_samples_match(&reading->samples, matches_stamped_value,
                                                      &stamped, &compared);
        check_read(store, object, oldest, &stamped, bytes_match);
    }
    return result;
}

/* Reads random objects at store->read_rate until `end_ns`, and records each read in `counters` and
 * in the read timeline. Returns 0 or a negative error. */
static int read_until(struct gb_worker_state *state, struct gb_churn_counters *counters,
                      uint64_t end_ns, struct gb_rng *rng)
{
    struct gb_churn_store *store = state->worker->churn;
    struct gb_bench_pace pace = {.started_ns = gb_clock_ns(), .per_s = store->read_rate};
    struct churn_get reading;
    int rc = gb_samples_init(&reading.samples);
    while (rc >= 0) {
        /* A late read is timed from when it was due, so its latency includes the backlog. */
        uint64_t from_ns = gb_pace_wait(&pace, end_ns);
        if (gb_clock_ns() >= end_ns) {
            break;
        }
        struct gb_churn_operation operation;
        rc = read_one(state, gb_rng_below(rng, store->object_count), &reading, &operation);
        if (rc >= 0) {
            pace.taken++;
            operation.took_ns = operation.ended_ns - from_ns;
            gb_churn_counters_add(counters, &operation);
            gb_churn_timeline_add(&store->read_timeline, &operation);
        }
    }
    gb_samples_fini(&reading.samples);
    return rc < 0 ? rc : 0;
}

/* ---- measured intervals --------------------------------------------------------------------- */

/* Reads until `end_ns` while a second thread overwrites. Returns 0, or the error of the reader or
 * else of the writer. */
static int run_busy(struct gb_worker_state *state, uint64_t end_ns, struct gb_rng *rng)
{
    struct gb_churn_store *store = state->worker->churn;
    struct overwriter overwriter;
    pthread_t thread;
    overwriter_init(&overwriter, state, end_ns);
    int rc = -pthread_create(&thread, NULL, overwriter_run, &overwriter);
    if (rc < 0) {
        return rc;
    }
    rc = read_until(state, &store->reads[GB_CHURN_BUSY], end_ns, rng);
    pthread_join(thread, NULL);
    return rc < 0 ? rc : overwriter.result;
}

int gb_worker_phase(struct gb_worker_state *state, const struct gb_worker_order *order,
                    struct gb_worker_reply *reply)
{
    struct gb_churn_store *store = state->worker->churn;
    /* This interval fills the timelines' rows [first, end), after those of earlier intervals. */
    uint32_t first = (uint32_t)store->seconds;
    uint32_t end = (uint32_t)(store->seconds + order->count);
    if (order->first >= GB_CHURN_PHASES || order->count == 0 || end > GB_CHURN_SECONDS_MAX) {
        return explain_error(reply, "a stretch", -EINVAL);
    }
    bool busy = order->first == GB_CHURN_BUSY;
    struct gb_churn_counters *counters = &store->reads[order->first];
    struct gb_rng rng;
    gb_rng_init(&rng, store->seed + first);
    memset(store->phases + first, (int)order->first, order->count);
    double cpu = cpu_seconds();
    uint64_t now_ns = gb_clock_ns();
    uint64_t end_ns = now_ns + order->count * second_ns;
    gb_churn_counters_begin(counters, now_ns);
    gb_churn_timeline_begin(&store->read_timeline, first, end, now_ns);
    if (busy) {
        gb_churn_counters_begin(&store->writes, now_ns);
        gb_churn_timeline_begin(&store->write_timeline, first, end, now_ns);
    }
    int rc;
    if (busy) {
        rc = run_busy(state, end_ns, &rng);
    } else {
        rc = read_until(state, counters, end_ns, &rng);
    }
    now_ns = gb_clock_ns();
    gb_churn_counters_end(counters, now_ns);
    gb_churn_timeline_end(&store->read_timeline);
    if (busy) {
        gb_churn_counters_end(&store->writes, now_ns);
        gb_churn_timeline_end(&store->write_timeline);
    }
    store->cpu_seconds[order->first] += cpu_seconds() - cpu;
    store->seconds = end;
    if (rc < 0) {
        return explain_error(reply, busy ? "reads beside overwrites" : "reads", rc);
    }
    return update_counts(state, reply);
}

int gb_worker_settle(struct gb_worker_state *state, struct gb_worker_reply *reply)
{
    struct gb_churn_store *store = state->worker->churn;
    const struct timespec pause = {.tv_nsec = QUIET_POLL_NS};
    uint64_t started_ns = gb_clock_ns();
    int rc = state->worker->ops->barrier(state->engine, &reply->error);
    /* Poll until the kernel's count of bytes written by this process stops changing. */
    uint64_t written = 0;
    int quiet_polls = 0;
    for (int i = 0; i < QUIET_POLLS_MAX && quiet_polls < QUIET_POLLS && rc >= 0; i++) {
        nanosleep(&pause, NULL);
        rc = update_counts(state, reply);
        quiet_polls = store->counts.process_bytes == written ? quiet_polls + 1 : 0;
        written = store->counts.process_bytes;
    }
    store->quiet = quiet_polls == QUIET_POLLS;
    store->settle_seconds = (double)(gb_clock_ns() - started_ns) / 1e9;
    return rc < 0 ? rc : 0;
}

/* ---- final inspection ----------------------------------------------------------------------- */

/* The state of a get that verifies every byte. */
struct inspection {
    struct stamped_value stamped;
    uint64_t bytes;
    bool bytes_match;
};

static void inspection_on_chunk(void *arg, const void *data, size_t len)
{
    struct inspection *inspection = arg;
    if (inspection->bytes == 0) {
        inspection->bytes_match = len >= GB_PAYLOAD_STAMP_BYTES;
        inspection->stamped.value = inspection->bytes_match ? gb_payload_stamped_object(data) : 0;
    }
    inspection->bytes_match =
        inspection->bytes_match &&
        matches_stamped_value(&inspection->stamped, inspection->bytes, data, len);
    inspection->bytes += len;
}

int gb_worker_inspect(struct gb_worker_state *state, struct gb_worker_reply *reply)
{
    const struct gb_worker *worker = state->worker;
    const struct gb_corpus *corpus = worker->content->corpus;
    struct gb_churn_store *store = worker->churn;
    for (uint64_t object = 0; object < corpus->count; object++) {
        struct inspection inspection = {
            .stamped = {&worker->content->payload, 0, corpus->sizes[object]}};
        char text[GB_CORPUS_KEY_MAX];
        struct gb_engine_key key = {text, gb_corpus_key(corpus, object, text), object};
        const struct gb_engine_get get = {
            .key = &key, .chunk = inspection_on_chunk, .arg = &inspection, .quiet = true};
        int result = worker->ops->get(state->engine, &get);
        if (result < 0) {
            return explain_error(reply, "get", result);
        }
        store->checked++;
        if (result == GB_ENGINE_MISS) {
            store->lost++;
        }
        if (result != GB_ENGINE_MISS) {
            uint32_t oldest = atomic_load(&store->versions[object].ended);
            check_read(store, object, oldest, &inspection.stamped,
                       inspection.bytes_match && inspection.bytes == corpus->sizes[object]);
        }
        atomic_fetch_add_explicit(&worker->shared->done_bytes, corpus->sizes[object],
                                  memory_order_relaxed);
    }
    return 0;
}
