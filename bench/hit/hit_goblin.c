/*
 * The Goblin driver of `goblin-bench hit-ratio`, which replays one trace of requests through
 * several caches and prints a *row* of results for each (hit.h).
 *
 * It opens a store through the library, with the benchmark's disk and memory sizes and otherwise
 * default options. The replay calls `get`, `put` and `count` below. Each value is generated from
 * the number of its object, so every hit is verified. The driver also measures the *live share*:
 * the bytes of the objects that the cache holds, divided by its disk size, and averaged over the
 * time since the first eviction.
 *
 * Some traces also measure what a cache keeps after a crash. They take two runs in the same
 * directory: the first (GB_HIT_BEFORE_KILL) ends with SIGKILL while the store is open, and the
 * second (GB_HIT_AFTER_KILL) opens it again and repeats the last gets. Each of the two runs in a
 * child process. Any other trace takes one run (GB_HIT_WHOLE) in this process.
 */
#include "base/explain.h"
#include "bench/hit/hit.h"
#include "bench/util/interrupt.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include <goblin/goblin.h>
#include <goblin/reader.h>
#include <goblin/stats.h>

/* The live share is sampled after every 1/256 of the store's size has been put. */
enum { SAMPLES_PER_FILL = 256 };
enum { POLL_US = 10000 }; /* between checks whether the child has ended */

struct hit_goblin_cache {
    const struct gb_hit_run *run;
    struct goblin_error *error;
    struct goblin *store;
    struct goblin_reader *reader;
    struct goblin_buffer value;
    uint64_t refused;         /* puts of values that are too large */
    uint64_t unsampled_bytes; /* put since the last sample */
    double samples;           /* taken since the first eviction */
    double live_shares;       /* the sum of those samples */
};

/* Returns GOBLIN_OK for a hit, GOBLIN_MISS, or an error. */
static int get(void *arg, const struct gb_hit_object *object)
{
    struct hit_goblin_cache *cache = arg;
    const struct goblin_slice key = {object->key, object->key_len};
    const uint64_t len = object->size_bytes;
    int rc = goblin_load(cache->reader, key, &cache->value, NULL, NULL);
    if (rc == GOBLIN_OK &&
        (cache->value.len != len || !gb_payload_verify(cache->run->values->payload, object->number,
                                                       len, 0, cache->value.data, len))) {
        return gb_explain_fail(cache->error, -EIO, "Goblin returned a wrong value");
    }
    return rc;
}

/* Reads the statistics into `stats`. Adds a sample of the live share if the cache has begun to
 * evict, for lack of disk (`left_disk`) or of memory (`left_ram`). */
static void sample(struct hit_goblin_cache *cache, struct goblin_stats *stats)
{
    goblin_stats(cache->store, stats);
    cache->unsampled_bytes = 0;
    if (stats->left_disk + stats->left_ram > 0) {
        cache->samples++;
        cache->live_shares +=
            (double)stats->live_user_bytes / (double)cache->run->options->size_bytes;
    }
}

static int put(void *arg, const struct gb_hit_object *object)
{
    struct hit_goblin_cache *cache = arg;
    const uint64_t store_bytes = cache->run->options->size_bytes;
    const uint64_t len = object->size_bytes;
    const void *value = gb_payload_window_prepare(cache->run->values, object->number, len, 0, len);
    const struct goblin_put_options options = {
        .expires_ms = object->ttl_s == 0 ? 0 : ((int64_t)time(NULL) + object->ttl_s) * 1000};
    int rc = goblin_put(cache->store, (struct goblin_slice){object->key, object->key_len},
                        (struct goblin_slice){value, len}, &options, NULL);
    /* A cache may refuse a value that is large for its size. For a smaller value, -ENOSPC means
     * that the file system is full, which is an error. */
    if (rc == GOBLIN_ETOOBIG || (rc == -ENOSPC && len > store_bytes / 4)) {
        cache->refused++;
        return 0;
    }
    cache->unsampled_bytes += object->key_len + len;
    if (cache->unsampled_bytes >= store_bytes / SAMPLES_PER_FILL) {
        struct goblin_stats stats;
        sample(cache, &stats);
    }
    return rc;
}

static int count(void *arg, struct gb_hit_counters *counters)
{
    struct hit_goblin_cache *cache = arg;
    struct goblin_stats stats;
    int rc = goblin_sync(cache->store); /* so that buffered bytes count as written */
    goblin_stats(cache->store, &stats);
    *counters = (struct gb_hit_counters){.objects = stats.objects,
                                         .left_disk = stats.left_disk,
                                         .left_ram = stats.left_ram,
                                         .drive_hits = stats.hits - stats.hits_resident,
                                         .written_bytes = stats.device_write_bytes};
    return rc;
}

static void complete_row(struct hit_goblin_cache *cache, struct gb_hit_row *row)
{
    struct goblin_stats stats;
    sample(cache, &stats);
    row->live_share = cache->samples > 0 ? cache->live_shares / cache->samples : 0;
    row->write_amplification = (double)stats.write_amplification_permille / 1000;
    snprintf(row->note, sizeof(row->note), GB_HIT_NOTE_FORMAT, stats.left_disk, stats.left_ram,
             cache->refused);
}

/* Opens the store, replays the run's requests and fills in `row`. Leaves the store open if a kill
 * follows. Returns 0 or an error. */
static int measure(const struct gb_hit_run *run, enum goblin_index index, struct gb_hit_row *row,
                   struct goblin_error *error)
{
    const struct goblin_reader_options one_client = {.buffers = 2, .requests = 2};
    struct goblin_options options = GOBLIN_OPTIONS_INIT;
    options.dirs = &run->dir;
    options.dir_count = 1;
    options.create = true;
    options.size_bytes = run->options->size_bytes;
    options.memory_bytes = run->options->memory_bytes;
    if (run->part != GB_HIT_WHOLE) {
        /* Memory decides this comparison with servers. Leave out the eighth that Goblin would need
         * for its network buffers as a server. */
        options.memory_bytes -= options.memory_bytes / 8;
    }
    options.index = index;
    struct hit_goblin_cache cache = {.run = run, .error = error};
    int rc = goblin_open(&cache.store, &options, error);
    if (rc < 0) {
        return rc;
    }
    rc = goblin_reader_create(&cache.reader, cache.store, &one_client);
    if (rc >= 0) {
        rc = gb_hit_replay_part(run, &(struct gb_hit_cache){get, put, count, &cache}, row);
    }
    complete_row(&cache, row);
    goblin_buffer_free(&cache.value);
    goblin_reader_destroy(cache.reader);
    int closed = run->part == GB_HIT_BEFORE_KILL ? 0 : goblin_close(cache.store);
    rc = rc < 0 ? rc : closed;
    return rc < 0 ? rc : 0;
}

/* The child's results, in shared memory. The parent reads them only after the child has ended. */
struct hit_child_outcome {
    int result;
    struct gb_hit_row row;
    struct goblin_error error;
};

/* Measures in a child process, which then kills itself. The result stays -ECHILD if the child dies
 * before it has finished. */
static int measure_in_child(const struct gb_hit_run *run, enum goblin_index index,
                            struct hit_child_outcome *outcome)
{
    outcome->result = -ECHILD;
    const pid_t child = fork();
    if (child < 0) {
        return -errno;
    }
    if (child == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        outcome->result = measure(run, index, &outcome->row, &outcome->error);
        raise(SIGKILL);
    }
    while (waitpid(child, NULL, WNOHANG) == 0) {
        if (gb_interrupt_seen()) {
            kill(child, SIGTERM);
        }
        usleep(POLL_US);
    }
    return outcome->result != -ECHILD ? outcome->result
                                      : gb_explain_fail(&outcome->error, -ECHILD,
                                                        "Goblin's process ended during the replay");
}

int gb_hit_goblin_run(const struct gb_hit_run *run, enum goblin_index index, struct gb_hit_row *row,
                      struct goblin_error *error)
{
    if (run->part == GB_HIT_WHOLE) {
        return measure(run, index, row, error);
    }
    /* The part after the kill gets a child too, so that this process has no threads at a fork. */
    struct hit_child_outcome *outcome =
        mmap(NULL, sizeof(*outcome), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (outcome == MAP_FAILED) {
        return -ENOMEM;
    }
    int rc = measure_in_child(run, index, outcome);
    *row = outcome->row;
    *error = outcome->error;
    munmap(outcome, sizeof(*outcome));
    return rc;
}
