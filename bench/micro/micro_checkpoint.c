/*
 * goblin-bench checkpoint: measures how long a checkpoint delays puts, and the time to close and
 * reopen the store.
 */
#include "bench/micro/micro.h"

#include "base/bits.h"
#include "base/clock.h"
#include "base/explain.h"
#include "base/rng.h"
#include "base/thread.h"
#include "bench/util/flags.h"
#include "goblin/goblin.h"

#include <errno.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>

enum {
    VALUE_BYTES = 100,
    DISK_PER_OBJECT_BYTES = 420, /* disk space per object: about twice the size of a record */
    MEMORY_PER_OBJECT_BYTES = 160,
    FIXED_BYTES = 32 << 20, /* added to both the disk size and the memory size */
};

struct checkpoint_bench_settings {
    const char *dir;
    uint64_t objects;
    uint64_t rounds;
};

/* The state of the benchmark, owned by the main thread. The checkpoint thread only sets `result`
 * and then `written`. */
struct checkpoint_bench_run {
    struct gb_micro_store store;
    struct gb_rng rng;
    int result;
    atomic_bool written;
};

static void *write_checkpoint(void *arg)
{
    struct checkpoint_bench_run *run = arg;
    run->result = goblin_checkpoint(run->store.goblin);
    atomic_store(&run->written, true);
    return NULL;
}

/* Overwrites random keys for at least *len_ns, and until no checkpoint is being written. Prints a
 * row with the longest put, and stores the elapsed time in *len_ns. */
static int measure_puts(struct checkpoint_bench_run *run, const char *name, uint64_t *len_ns)
{
    unsigned char value[VALUE_BYTES] = {};
    struct goblin_stats before;
    struct goblin_stats after;
    uint64_t longest_ns = 0;
    goblin_stats(run->store.goblin, &before);
    const uint64_t started_ns = gb_clock_ns();
    uint64_t now_ns = started_ns;
    do {
        const uint64_t last_ns = now_ns;
        int rc =
            gb_micro_store_put(&run->store, gb_rng_below(&run->rng, run->store.objects), value);
        if (rc < 0) {
            return rc;
        }
        now_ns = gb_clock_ns();
        longest_ns = gb_max(longest_ns, now_ns - last_ns);
    } while (now_ns - started_ns < *len_ns || !atomic_load(&run->written));
    *len_ns = now_ns - started_ns;
    goblin_stats(run->store.goblin, &after);
    printf("%-12s %9.3f %10" PRIu64 " %16.1f %15" PRIu64 " %10" PRIu64 "\n", name,
           (double)*len_ns / 1e9, after.puts - before.puts, (double)longest_ns / 1e6,
           after.segments_reclaimed - before.segments_reclaimed, after.objects);
    return 0;
}

/* Measures puts during one checkpoint, and then for the same time without a checkpoint. */
static int run_round(struct checkpoint_bench_run *run)
{
    pthread_t thread;
    uint64_t len_ns = 0;
    atomic_store(&run->written, false);
    int rc = gb_thread_start(&thread, "checkpoint", write_checkpoint, run);
    if (rc < 0) {
        return rc;
    }
    rc = measure_puts(run, "checkpoint", &len_ns);
    pthread_join(thread, NULL);
    rc = rc < 0 ? rc : run->result;
    if (rc < 0) {
        return rc;
    }
    return measure_puts(run, "none", &len_ns);
}

/* Loads all objects, then overwrites them until the cache has written its own size and reclaimed a
 * segment, so that every further put needs reclaimed space. */
static int fill(struct gb_micro_store *store, struct goblin_error *error)
{
    struct goblin_stats stats = {};
    double seconds;
    int rc = gb_micro_store_load(store, 0, store->objects, error);
    /* `count` also seeds the random keys, so change it in each iteration. */
    for (uint64_t count = store->objects / 8;
         rc == 0 && (stats.device_write_bytes < store->size_bytes || stats.segments_reclaimed == 0);
         count++) {
        rc = gb_micro_store_overwrite(store, count, &seconds, error);
        goblin_stats(store->goblin, &stats);
    }
    return rc;
}

static int close_and_open(struct gb_micro_store *store, struct goblin_error *error)
{
    const char *dirs[1];
    struct goblin_options options;
    struct goblin_stats stats;
    gb_micro_store_options(store, dirs, &options);
    const uint64_t started_ns = gb_clock_ns();
    int rc = goblin_close(store->goblin);
    store->goblin = NULL;
    const uint64_t closed_ns = gb_clock_ns();
    if (rc >= 0) {
        rc = goblin_open(&store->goblin, &options, error);
    }
    const uint64_t opened_ns = gb_clock_ns();
    if (rc >= 0) {
        goblin_stats(store->goblin, &stats);
        printf("close %.3f s, open %.3f s with %" PRIu64 " objects\n",
               (double)(closed_ns - started_ns) / 1e9, (double)(opened_ns - closed_ns) / 1e9,
               stats.objects);
    }
    return rc;
}

static int measure(const struct checkpoint_bench_settings *settings, struct goblin_error *error)
{
    struct checkpoint_bench_run run = {
        .store = {.objects = settings->objects,
                  .value_bytes = VALUE_BYTES,
                  .size_bytes = settings->objects * DISK_PER_OBJECT_BYTES + FIXED_BYTES,
                  .memory_bytes = settings->objects * MEMORY_PER_OBJECT_BYTES + FIXED_BYTES,
                  .checkpoint_s = UINT32_MAX},
    };
    gb_rng_init(&run.rng, 1);
    int rc =
        gb_micro_store_open(&run.store, &(struct gb_micro_options){.dir = settings->dir}, 0, error);
    if (rc >= 0) {
        rc = fill(&run.store, error);
    }
    if (rc >= 0) {
        printf("%-12s %9s %10s %16s %15s %10s\n", "puts beside", "seconds", "puts",
               "longest put, ms", "segments freed", "objects");
    }
    for (uint64_t i = 0; rc >= 0 && i < settings->rounds; i++) {
        rc = run_round(&run);
    }
    if (rc >= 0) {
        rc = close_and_open(&run.store, error);
    }
    gb_micro_store_close(&run.store);
    return rc;
}

static const struct gb_option flags[] = {
    GB_OPTION_ROW(NAME, "dir", checkpoint_bench_settings, dir, "SCRATCH",
                  "scratch location for a temporary cache"),
    {.name = "objects",
     .kind = GB_OPTION_COUNT,
     .offset = offsetof(struct checkpoint_bench_settings, objects),
     .least = 1000,
     .most = 1000000000,
     .value = "N",
     .help = "number of keys; each needs 420 bytes of disk and 160 of RAM (default: 2000000)"},
    {.name = "rounds",
     .kind = GB_OPTION_COUNT,
     .offset = offsetof(struct checkpoint_bench_settings, rounds),
     .least = 1,
     .most = 1000,
     .value = "N",
     .help = "number of checkpoints (default: 5)"},
    {.name = NULL},
};

int gb_cmd_checkpoint(int argc, char **argv)
{
    struct checkpoint_bench_settings settings = {.objects = 2000000, .rounds = 5};
    struct goblin_error error = {};
    int rc = gb_flags_parse(flags, &settings, argc, argv, &error);
    if (rc == 1) {
        printf("Usage: goblin-bench checkpoint --dir SCRATCH [flags]\n\n"
               "Overwrites a full cache and reports the longest put with and without a checkpoint\n"
               "beside it, then the time to close the cache and to open it again.\n\nFlags:\n");
        gb_flags_help(flags, stdout);
        return 0;
    }
    if (rc == 0 && !settings.dir) {
        rc =
            gb_explain_fail(&error, -EINVAL, "--dir is missing: name a directory on a local drive");
    }
    int status = rc < 0 ? 2 : 1;
    if (rc >= 0) {
        rc = measure(&settings, &error);
    }
    if (rc < 0) {
        fprintf(stderr, "goblin-bench checkpoint: %s\n",
                error.text[0] ? error.text : goblin_strerror(rc));
    }
    return rc < 0 ? status : 0;
}
