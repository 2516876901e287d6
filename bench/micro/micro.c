/* The command `goblin-bench micro`: runs its cases, prints their table and writes their JSON. */
#include "bench/micro/micro.h"

#include "base/explain.h"
#include "base/json.h"
#include "bench/util/flags.h"
#include "bench/util/scratch.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    MIB = 1 << 20,
    ARENA_TRIES = 4,
    RAM_SAMPLES = 64,
    PINNED_VALUE_BYTES = 4096, /* too long to be copied, so each get pins its memory */
    /* Initial estimates of the RAM per object, with and without its value. Cases that need an exact
     * memory size correct them by measurement. */
    ITEM_GUESS_BYTES = GB_MICRO_VALUE_BYTES + 110,
    HEADER_GUESS_BYTES = 100,
};

static const double put_objects = 1e6;
static const double put_count = 4e6;
static const double get_objects = 2e6;
static const double get_count = 8e6;
static const double pinned_objects = 2e4;
static const double pinned_count = 4e6;
static const double ram_objects = 1.5e6;
/* The number of objects in the study (docs/benchmarks/study-benchmarks.md). */
static const double open_objects = 373165;

struct micro_result {
    double put_per_s;
    double put_arena_ratio; /* the arena's capacity divided by its live bytes */
    double put_write_ratio; /* bytes written to the device per byte of values */
    /* Overwrites per second in "crowded" memory, which is mostly taken by headers, keys and
     * index. */
    double crowded_per_s;
    double crowded_share; /* the fraction of memory that headers, keys and index take */
    double get_one_per_s;
    double get_two_per_s;
    double get_hinted_per_s;
    double load_per_s;
    double get_resident_share;
    double pinned_per_s[2]; /* gets of PINNED_VALUE_BYTES, on one and on two threads */
    /* This and the next two: RAM bytes per object, sampled while the store is loaded. */
    double ram_best;
    double ram_worst;
    double ram_last;
    double open_checkpoint_s;
    /* Like open_checkpoint_s, but without a checkpoint. */
    double open_summaries_s;
};

/* Returns `count` times --scale, but at least 1000. */
static uint64_t scaled(const struct gb_micro_options *options, double count)
{
    double number = count * options->scale;
    return number < 1000 ? 1000 : (uint64_t)number;
}

static uint64_t clamp_memory(double memory_bytes)
{
    enum { MEMORY_MIN_BYTES = 8 << 20 };
    return memory_bytes < MEMORY_MIN_BYTES ? MEMORY_MIN_BYTES : (uint64_t)memory_bytes;
}

/* Opens and loads a store whose arena capacity is `ratio` times its live bytes. Starts from an
 * estimate of the memory, and recreates the store with a corrected size until the ratio is within
 * 0.02, for at most ARENA_TRIES attempts. Stores the achieved ratio in *actual_ratio. */
static int open_with_arena_ratio(struct gb_micro_store *store,
                                 const struct gb_micro_options *options, double ratio,
                                 double *actual_ratio, struct goblin_error *error)
{
    store->objects = scaled(options, put_objects);
    store->memory_bytes =
        clamp_memory((double)store->objects * ITEM_GUESS_BYTES * ratio + 16.0 * MIB);
    for (int i = 0;; i++) {
        struct goblin_stats stats;
        int rc = gb_micro_store_open(store, options, scaled(options, put_count), error);
        if (rc >= 0) {
            rc = gb_micro_store_load(store, 0, store->objects, error);
        }
        if (rc < 0) {
            return rc;
        }
        goblin_stats(store->goblin, &stats);
        double live = (double)stats.arena_live_bytes;
        double capacity = (double)stats.arena_capacity_bytes;
        *actual_ratio = live > 0 ? capacity / live : 0;
        /* Live bytes omit the value bytes that are not resident. Add those to get the live bytes of
         * a fully resident store. */
        double full_live =
            live + (double)(store->objects * GB_MICRO_VALUE_BYTES - stats.resident_bytes);
        double wanted = (double)store->memory_bytes + ratio * full_live - capacity;
        if (i + 1 == ARENA_TRIES ||
            (*actual_ratio > ratio - 0.02 && *actual_ratio < ratio + 0.02)) {
            return 0;
        }
        gb_micro_store_close(store);
        store->memory_bytes = clamp_memory(wanted);
    }
}

/* Measures overwrites with an arena of 1.5 times the live bytes. */
static int measure_puts(const struct gb_micro_options *options, struct micro_result *result,
                        struct goblin_error *error)
{
    struct gb_micro_store store = {};
    struct goblin_stats before;
    struct goblin_stats after;
    double seconds = 0;
    uint64_t count = scaled(options, put_count);
    int rc = open_with_arena_ratio(&store, options, 1.5, &result->put_arena_ratio, error);
    if (rc == 0) {
        goblin_stats(store.goblin, &before);
        rc = gb_micro_store_overwrite(&store, count, &seconds, error);
    }
    if (rc == 0) {
        goblin_stats(store.goblin, &after);
        result->put_per_s = (double)count / seconds;
        result->put_write_ratio = (double)(after.device_write_bytes - before.device_write_bytes) /
                                  (double)(count * GB_MICRO_VALUE_BYTES);
    }
    gb_micro_store_close(&store);
    return rc;
}

/* Measures overwrites when headers, keys and index take four fifths of the memory. Uses the RAM per
 * object that measure_ram found. */
static int measure_crowded_puts(const struct gb_micro_options *options, struct micro_result *result,
                                struct goblin_error *error)
{
    struct gb_micro_store store = {.objects = scaled(options, put_objects)};
    struct goblin_stats stats;
    uint64_t count = scaled(options, put_count);
    double seconds = 0;
    double object_bytes = result->ram_last > 0 ? result->ram_last : HEADER_GUESS_BYTES;
    store.memory_bytes = clamp_memory((double)store.objects * object_bytes / 0.8);
    /* With a small --scale, the objects may not fill a store's minimum memory. Add objects in that
     * case. */
    double fill = 0.8 * (double)store.memory_bytes / object_bytes;
    store.objects = (double)store.objects < fill ? (uint64_t)fill : store.objects;
    int rc = gb_micro_store_open(&store, options, count, error);
    if (rc >= 0) {
        rc = gb_micro_store_load(&store, 0, store.objects, error);
    }
    if (rc == 0) {
        object_bytes = gb_micro_store_object_bytes(&store, &stats);
        result->crowded_share =
            object_bytes * (double)stats.objects / (double)stats.memory_budget_bytes;
        rc = gb_micro_store_overwrite(&store, count, &seconds, error);
        result->crowded_per_s = rc == 0 ? (double)count / seconds : 0;
    }
    gb_micro_store_close(&store);
    return rc;
}

/* Measures gets of resident values: with one thread, with two, with prefetch hints, and with
 * goblin_load. */
static int measure_gets(const struct gb_micro_options *options, struct micro_result *result,
                        struct goblin_error *error)
{
    struct gb_micro_store store = {.objects = scaled(options, get_objects)};
    struct goblin_stats stats;
    struct gb_micro_gets gets = {.count = scaled(options, get_count), .threads = 1, .batch = 1};
    double one = 0;
    double two = 0;
    double hinted = 0;
    double loaded = 0;
    store.memory_bytes = clamp_memory((double)store.objects * ITEM_GUESS_BYTES * 1.5 + 32.0 * MIB);
    int rc = gb_micro_store_open(&store, options, 0, error);
    if (rc >= 0) {
        rc = gb_micro_store_load(&store, 0, store.objects, error);
    }
    if (rc >= 0) {
        rc = gb_micro_store_get(&store, &gets, &one, error);
    }
    gets.threads = 2;
    if (rc >= 0) {
        rc = gb_micro_store_get(&store, &gets, &two, error);
    }
    gets.threads = 1;
    gets.batch = GB_MICRO_BATCH_MAX;
    if (rc >= 0) {
        rc = gb_micro_store_get(&store, &gets, &hinted, error);
    }
    gets.batch = 1;
    gets.load = true;
    if (rc >= 0) {
        rc = gb_micro_store_get(&store, &gets, &loaded, error);
    }
    if (rc == 0) {
        goblin_stats(store.goblin, &stats);
        result->get_one_per_s = (double)gets.count / one;
        result->get_two_per_s = (double)(gets.count - gets.count % 2) / two;
        result->get_hinted_per_s = (double)gets.count / hinted;
        result->load_per_s = (double)gets.count / loaded;
        result->get_resident_share =
            stats.gets ? (double)stats.hits_resident / (double)stats.gets : 0;
    }
    gb_micro_store_close(&store);
    return rc;
}

/* Measures gets of resident values that are delivered in place, with one thread and with two. */
static int measure_pinned_gets(const struct gb_micro_options *options, struct micro_result *result,
                               struct goblin_error *error)
{
    struct gb_micro_store store = {.objects = scaled(options, pinned_objects),
                                   .value_bytes = PINNED_VALUE_BYTES};
    struct gb_micro_gets gets = {.count = scaled(options, pinned_count) / 2 * 2, .batch = 1};
    store.memory_bytes = store.objects * PINNED_VALUE_BYTES * 4 + UINT64_C(64) * MIB;
    int rc = gb_micro_store_open(&store, options, 0, error);
    if (rc == 0) {
        rc = gb_micro_store_load(&store, 0, store.objects, error);
    }
    for (gets.threads = 1; gets.threads <= 2 && rc == 0; gets.threads++) {
        double seconds = 0;
        rc = gb_micro_store_get(&store, &gets, &seconds, error);
        if (rc == 0) {
            result->pinned_per_s[gets.threads - 1] = (double)gets.count / seconds;
        }
    }
    gb_micro_store_close(&store);
    return rc;
}

/* Measures the RAM per object. Loads the store in RAM_SAMPLES steps and samples after each, because
 * the figure varies as the index grows. Ignores the first quarter of the samples, in which fixed
 * costs still show. */
static int measure_ram(const struct gb_micro_options *options, struct micro_result *result,
                       struct goblin_error *error)
{
    struct gb_micro_store store = {.objects = scaled(options, ram_objects)};
    struct goblin_stats stats;
    store.memory_bytes = clamp_memory((double)store.objects * HEADER_GUESS_BYTES * 2);
    int rc = gb_micro_store_open(&store, options, 0, error);
    for (uint64_t i = 0; i < RAM_SAMPLES && rc == 0; i++) {
        rc = gb_micro_store_load(&store, store.objects * i / RAM_SAMPLES,
                                 store.objects * (i + 1) / RAM_SAMPLES, error);
        double object_bytes = rc == 0 ? gb_micro_store_object_bytes(&store, &stats) : 0;
        if (i < RAM_SAMPLES / 4 || rc < 0) {
            continue;
        }
        result->ram_worst = object_bytes > result->ram_worst ? object_bytes : result->ram_worst;
        result->ram_best = result->ram_best > 0 && result->ram_best < object_bytes
                               ? result->ram_best
                               : object_bytes;
        result->ram_last = object_bytes;
    }
    gb_micro_store_close(&store);
    return rc;
}

/* Measures the time from opening a store to its first result, with and without a checkpoint. */
static int measure_open(const struct gb_micro_options *options, struct micro_result *result,
                        struct goblin_error *error)
{
    struct gb_micro_store store = {.objects = scaled(options, open_objects),
                                   .value_bytes = GB_MICRO_LARGE_BYTES,
                                   .memory_bytes = UINT64_C(1024) * MIB};
    int rc = gb_micro_store_open(&store, options, 0, error);
    if (rc >= 0) {
        rc = gb_micro_store_load(&store, 0, store.objects, error);
    }
    if (rc >= 0) {
        rc = gb_micro_store_reopen(&store, true, &result->open_checkpoint_s, error);
    }
    if (rc >= 0) {
        rc = gb_micro_store_reopen(&store, false, &result->open_summaries_s, error);
    }
    gb_micro_store_close(&store);
    return rc;
}

/* ---- the command --------------------------------------------------------------------------- */

static void print_table(const struct micro_result *result)
{
    printf("%-52s %12s  %s\n", "case", "figure", "");
    printf("%-52s %12.0f  arena / live %.2f, device / user bytes %.2f\n",
           "put of 400 bytes over an existing key, per second", result->put_per_s,
           result->put_arena_ratio, result->put_write_ratio);
    printf("%-52s %12.0f  headers, keys, index %.0f %% of memory\n", "  the same in crowded memory",
           result->crowded_per_s, result->crowded_share * 100);
    printf("%-52s %12.0f  %.1f %% from RAM\n", "get of resident 400 bytes, one thread, per second",
           result->get_one_per_s, result->get_resident_share * 100);
    printf("%-52s %12.0f  %.2f times one\n", "  two threads", result->get_two_per_s,
           result->get_one_per_s > 0 ? result->get_two_per_s / result->get_one_per_s : 0);
    printf("%-52s %12.0f  %.2f times one\n", "  one thread that knows 8 keys ahead and hints",
           result->get_hinted_per_s,
           result->get_one_per_s > 0 ? result->get_hinted_per_s / result->get_one_per_s : 0);
    printf("%-52s %12.0f  %.2f times one\n", "  one thread, into a buffer of its own (goblin_load)",
           result->load_per_s,
           result->get_one_per_s > 0 ? result->load_per_s / result->get_one_per_s : 0);
    printf("%-52s %12.0f\n", "get of resident 4 KiB, one thread, per second",
           result->pinned_per_s[0]);
    printf("%-52s %12.0f  %.2f times one\n", "  two threads", result->pinned_per_s[1],
           result->pinned_per_s[1] / result->pinned_per_s[0]);
    printf("%-52s %12.1f  best %.1f, worst %.1f while the index grew\n",
           "RAM an object with a 20-byte key, nothing resident", result->ram_last, result->ram_best,
           result->ram_worst);
    printf("%-52s %12.3f  %.3f without its checkpoint\n",
           "first get after opening 8,000-byte objects, seconds", result->open_checkpoint_s,
           result->open_summaries_s);
}

static int write_json(const struct gb_micro_options *options, const struct micro_result *result,
                      struct goblin_error *error)
{
    if (!options->out) {
        return 0;
    }
    FILE *file = fopen(options->out, "we");
    if (!file) {
        gb_explain_set(error, "--out %s: %s", options->out, strerror(errno));
        return -errno;
    }
    struct gb_json json;
    gb_json_init(&json, file);
    gb_json_object(&json, NULL);
    gb_json_real(&json, "scale", options->scale);
    gb_json_rounded(&json, "put_per_s", result->put_per_s, 0);
    gb_json_rounded(&json, "put_arena_over_live", result->put_arena_ratio, 3);
    gb_json_rounded(&json, "put_device_over_user_bytes", result->put_write_ratio, 3);
    gb_json_rounded(&json, "put_crowded_per_s", result->crowded_per_s, 0);
    gb_json_rounded(&json, "put_crowded_share", result->crowded_share, 3);
    gb_json_rounded(&json, "get_one_thread_per_s", result->get_one_per_s, 0);
    gb_json_rounded(&json, "get_two_threads_per_s", result->get_two_per_s, 0);
    gb_json_rounded(&json, "get_hinted_per_s", result->get_hinted_per_s, 0);
    gb_json_rounded(&json, "load_one_thread_per_s", result->load_per_s, 0);
    gb_json_rounded(&json, "get_resident_share", result->get_resident_share, 4);
    gb_json_rounded(&json, "get_4k_one_thread_per_s", result->pinned_per_s[0], 0);
    gb_json_rounded(&json, "get_4k_two_threads_per_s", result->pinned_per_s[1], 0);
    gb_json_rounded(&json, "ram_per_object_bytes", result->ram_last, 1);
    gb_json_rounded(&json, "ram_per_object_best_bytes", result->ram_best, 1);
    gb_json_rounded(&json, "ram_per_object_worst_bytes", result->ram_worst, 1);
    gb_json_rounded(&json, "open_checkpoint_s", result->open_checkpoint_s, 4);
    gb_json_rounded(&json, "open_summaries_s", result->open_summaries_s, 4);
    gb_json_end(&json);
    int rc = gb_json_finish(&json);
    if (fclose(file) != 0 || rc < 0) {
        gb_explain_set(error, "--out %s: not everything could be written", options->out);
        return -EIO;
    }
    return 0;
}

#define AT(field) offsetof(struct gb_micro_options, field)

static const struct gb_option micro_flags[] = {
    {.name = "dir",
     .kind = GB_OPTION_NAME,
     .offset = AT(dir),
     .value = "SCRATCH",
     .help = "scratch location for temporary stores"},
    {.name = "scale",
     .kind = GB_OPTION_REAL,
     .offset = AT(scale),
     .real_least = 1e-4,
     .real_most = 16,
     .value = "X",
     .help = "scales objects and operations; 1 needs 4 GiB of disk and 2 GiB of RAM (default: 1)"},
    {.name = "out",
     .kind = GB_OPTION_NAME,
     .offset = AT(out),
     .value = "FILE",
     .help = "write the results as JSON"},
    {.name = NULL},
};

static int run_cases(const struct gb_micro_options *options, struct goblin_error *error)
{
    struct micro_result result = {};
    int rc = measure_ram(options, &result, error);
    if (rc >= 0) {
        rc = measure_puts(options, &result, error);
    }
    if (rc >= 0) {
        rc = measure_crowded_puts(options, &result, error);
    }
    if (rc >= 0) {
        rc = measure_gets(options, &result, error);
    }
    if (rc == 0) {
        rc = measure_pinned_gets(options, &result, error);
    }
    if (rc >= 0) {
        rc = measure_open(options, &result, error);
    }
    if (rc < 0) {
        return rc;
    }
    print_table(&result);
    return write_json(options, &result, error);
}

int gb_cmd_micro(int argc, char **argv)
{
    struct gb_micro_options options = {.scale = 1};
    struct goblin_error error = {};
    int rc = gb_flags_parse(micro_flags, &options, argc, argv, &error);
    if (rc == 1) {
        printf(
            "Usage: goblin-bench micro --dir SCRATCH [flags]\n\n"
            "Microbenchmarks of the library: 400-byte overwrites, with an arena of 1.5 times the\n"
            "live bytes and with headers filling four fifths of the memory; gets of resident\n"
            "values from one and two threads and with prefetch hints; RAM per object with nothing\n"
            "resident; and the time to open a store of 373,165 objects.\n\n"
            "Flags:\n");
        gb_flags_help(micro_flags, stdout);
        return 0;
    }
    if (rc == 0 && !options.dir) {
        gb_explain_set(&error, "--dir is missing: name a directory on a local drive");
        rc = -EINVAL;
    }
    int status = rc < 0 ? 2 : 0;
    if (rc == 0) {
        rc = run_cases(&options, &error);
        status = rc < 0;
    }
    if (rc < 0) {
        fprintf(stderr, "goblin-bench micro: %s\n",
                error.text[0] ? error.text : goblin_strerror(rc));
    }
    return status;
}
