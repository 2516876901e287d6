/*
 * goblin-bench density: compares the hashed and the packed index through the public API. It
 * measures how many objects fit in a memory limit, the rates of gets and puts, and the cost of the
 * operations that visit every key.
 */
#include "bench/micro/micro.h"

#include "base/bits.h"
#include "base/clock.h"
#include "base/explain.h"
#include "base/macros.h"
#include "base/rng.h"
#include "base/thread.h"
#include "bench/engines/goblin_db.h"
#include "bench/util/flags.h"
#include "bench/util/median.h"
#include "bench/util/procfs.h"
#include "bench/util/scratch.h"
#include "goblin/backup.h"
#include "goblin/reader.h"

#include <errno.h>
#include <fts.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
    ROUNDS_MAX = 100,
    SAMPLES = 512,
    OBJECT_MIN_BYTES = 24, /* no object takes less RAM, which bounds the number of keys */
    PATHS_MAX = 1 << 19,
    PATH_BYTES = 230,
    KEY_BYTES = 256,
    SCALE_VALUE_BYTES = 100,
    FIXED_BYTES = 32 << 20, /* added to the memory and disk that the objects need */
};

enum density_part { PART_ALL, PART_CAPACITY, PART_SPEED, PART_SCALE };
enum keys { KEYS_ALL, KEYS_STUDY, KEYS_PATHS, KEYS_URLS };

struct density_settings {
    struct gb_micro_options micro;
    const char *paths_dir;
    int part; /* enum density_part */
    int keys; /* enum keys */
    uint64_t memory_bytes;
    uint64_t objects;
    uint64_t rounds;
};

static const char *const index_names[] = {
    [GOBLIN_INDEX_HASHED] = "hashed", [GOBLIN_INDEX_PACKED] = "packed"};

/* Creates a store in store mode and loads `objects` values into it. */
static int open_loaded(struct gb_micro_store *store, const struct density_settings *settings,
                       struct goblin_error *error)
{
    store->mode = GOBLIN_MODE_STORE;
    store->checkpoint_s = UINT32_MAX;
    int rc = gb_micro_store_open(store, &settings->micro, 0, error);
    if (rc < 0) {
        return rc;
    }
    return gb_micro_store_load(store, 0, store->objects, error);
}

/* ---- capacity ------------------------------------------------------------------------------ */

/* The keys of one kind. They are put in the order of `numbers`, a permutation of [0, count). */
struct key_set {
    enum keys kind;
    uint32_t *numbers;
    size_t count;
    char **paths;
    size_t path_count;
};

static int read_paths(struct key_set *set, const char *dir, struct goblin_error *error)
{
    char root[PATH_MAX];
    (void)snprintf(root, sizeof(root), "%s", dir);
    set->paths = calloc(PATHS_MAX, sizeof(*set->paths));
    FTS *walk = fts_open((char *[]){root, NULL}, FTS_PHYSICAL | FTS_COMFOLLOW | FTS_NOCHDIR, NULL);
    int rc = set->paths && walk ? 0 : -ENOMEM;
    while (rc == 0 && set->path_count < PATHS_MAX) {
        const FTSENT *file = fts_read(walk);
        if (!file) {
            break;
        }
        if (file->fts_info == FTS_F && file->fts_pathlen <= PATH_BYTES) {
            set->paths[set->path_count] = strdup(file->fts_path);
            rc = set->paths[set->path_count++] ? 0 : -ENOMEM;
        }
    }
    if (walk) {
        (void)fts_close(walk);
    }
    if (rc == 0 && set->path_count == 0) {
        return gb_explain_fail(error, -ENOENT, "--paths %s: no files were found there", dir);
    }
    return rc;
}

/* Writes key `number` and returns its length. */
static size_t make_key(const struct key_set *set, uint64_t number, char key[KEY_BYTES])
{
    if (set->kind == KEYS_STUDY) {
        memset(key, '0', GB_MICRO_KEY_BYTES);
        for (unsigned i = 0; i < 8; i++) {
            key[i] = (char)(number >> (56 - 8 * i));
        }
        return GB_MICRO_KEY_BYTES;
    }
    if (set->kind == KEYS_PATHS) {
        return (size_t)snprintf(key, KEY_BYTES, "%" PRIu64 "%s", number / set->path_count,
                                set->paths[number % set->path_count]);
    }
    /* Eight images for each product, each with a digest that its neighbours do not share. */
    return (size_t)snprintf(key, KEY_BYTES,
                            "https://cdn%u.example.com/products/%07u/images/%016" PRIx64 ".jpg",
                            (unsigned)(number / 8 % 4), (unsigned)(number / 8),
                            (number + 1) * UINT64_C(0x9e3779b97f4a7c15));
}

/* Returns the RAM that an object takes while none of its value is resident. With the packed index,
 * the hash table and the arena hold only resident objects. */
static double structure_bytes(const struct goblin_stats *stats)
{
    uint64_t bytes = stats->memory_ordered_bytes;
    if (!stats->packed_index) {
        bytes += stats->memory_index_bytes + stats->arena_live_bytes - stats->resident_bytes;
    }
    return (double)bytes / (double)gb_max(stats->objects, 1);
}

/* Puts new keys until the store refuses one, and prints a row. */
static int fill_to_capacity(struct gb_micro_store *store, const struct key_set *set,
                            struct goblin_error *error)
{
    static const char *const names[] = {"", "study", "paths", "urls"};
    static const unsigned char value[GB_MICRO_VALUE_BYTES];
    const struct goblin_put_options put = {
        .expires_ms = set->kind == KEYS_URLS ? gb_wall_ms() + INT64_C(24) * 3600 * 1000 : 0};
    const size_t step = set->count / SAMPLES + 1;
    double samples[SAMPLES];
    size_t count = 0;
    size_t with_scans = 0;
    size_t key_bytes = 0;
    int rc = 0;
    for (; count < set->count; count++) {
        char key[KEY_BYTES];
        if (count % step == 0) {
            struct goblin_stats stats;
            goblin_stats(store->goblin, &stats);
            with_scans = stats.ordered_keys == count ? count : with_scans;
            samples[count / step] = structure_bytes(&stats);
        }
        size_t len = make_key(set, set->numbers[count], key);
        rc = goblin_put(store->goblin, (struct goblin_slice){key, len},
                        (struct goblin_slice){value, sizeof(value)}, &put, NULL);
        if (rc < 0) {
            break;
        }
        key_bytes += len;
    }
    if (rc != -ENOMEM || count == 0) {
        return gb_explain_fail(error, rc < 0 ? rc : -ERANGE, "put of key %zu: %s", count,
                               rc < 0 ? goblin_strerror(rc) : "the memory never filled");
    }
    with_scans = with_scans + step >= count ? count : with_scans;
    printf("%-6s %-7s %-5s %9.1f %10zu %14.1f %11.1f", names[set->kind], index_names[store->index],
           store->ordered == GOBLIN_ORDERED_OFF ? "off" : "on", (double)key_bytes / (double)count,
           count, (double)store->memory_bytes / (double)count, samples[count * 3 / 5 / step]);
    if (with_scans > 0 && with_scans < count) {
        printf("  scans lost at %.1f", (double)store->memory_bytes / (double)with_scans);
    }
    printf("\n");
    return 0;
}

static int measure_capacity(const struct density_settings *settings, struct goblin_error *error)
{
    struct key_set set = {.count = settings->memory_bytes / OBJECT_MIN_BYTES};
    struct gb_rng rng;
    gb_rng_init(&rng, 1);
    set.numbers = calloc(set.count, sizeof(*set.numbers));
    int rc = set.numbers ? 0 : -ENOMEM;
    for (size_t i = 0; rc == 0 && i < set.count; i++) {
        size_t other = gb_rng_below(&rng, i + 1);
        set.numbers[i] = set.numbers[other];
        set.numbers[other] = (uint32_t)i;
    }
    printf("Capacity: new keys with 400-byte values are put in shuffled order until the store\n"
           "refuses one, so it holds a random part of the key set. URLs have a TTL.\n"
           "Figures are bytes of RAM per object. \"Structures\" is what an object without\n"
           "resident bytes takes, at 60 %% of the capacity.\n"
           "%-6s %-7s %-5s %9s %10s %14s %11s\n",
           "keys", "index", "scans", "key bytes", "objects", "limit/objects", "structures");
    for (set.kind = KEYS_STUDY; rc == 0 && set.kind <= KEYS_URLS; set.kind++) {
        if (settings->keys != KEYS_ALL && settings->keys != (int)set.kind) {
            continue;
        }
        rc = set.kind == KEYS_PATHS ? read_paths(&set, settings->paths_dir, error) : 0;
        for (unsigned i = 0; rc == 0 && i < 3; i++) {
            struct gb_micro_store store = {
                .memory_bytes = settings->memory_bytes,
                .size_bytes = set.count * 2 * GB_MICRO_VALUE_BYTES + FIXED_BYTES,
                .index = i < 2 ? GOBLIN_INDEX_HASHED : GOBLIN_INDEX_PACKED,
                .ordered = i == 0 ? GOBLIN_ORDERED_OFF : GOBLIN_ORDERED_ALWAYS};
            rc = open_loaded(&store, settings, error);
            if (rc >= 0) {
                rc = fill_to_capacity(&store, &set, error);
            }
            gb_micro_store_close(&store);
        }
    }
    for (size_t i = 0; i < set.path_count; i++) {
        free(set.paths[i]);
    }
    free(set.paths);
    free(set.numbers);
    return rc;
}

/* ---- speed --------------------------------------------------------------------------------- */

/* Work for a second thread, which owns `result` and `error` until it is joined. */
struct density_job {
    struct gb_micro_store *store;
    int result;
    struct goblin_error error;
    atomic_bool done; /* sequentially consistent; ends the client of measure_walk */
};

/* The count also seeds the keys, so it differs from that of the main thread. */
static void *overwrite_in_thread(void *arg)
{
    struct density_job *job = arg;
    double seconds;
    job->result =
        gb_micro_store_overwrite(job->store, job->store->objects / 2 + 1, &seconds, &job->error);
    return NULL;
}

/* Measures one round on a new store that holds every value in RAM. */
static int measure_rates(const struct density_settings *settings, enum goblin_index index,
                         double *gets_per_s, double *puts_per_s, struct goblin_error *error)
{
    struct gb_micro_store store = {.objects = settings->objects,
                                   .memory_bytes = settings->objects * 800 + FIXED_BYTES,
                                   .size_bytes = settings->objects * 1400 + FIXED_BYTES,
                                   .index = index};
    const struct gb_micro_gets gets = {.count = 2 * store.objects, .threads = 1, .batch = 1};
    struct density_job job = {.store = &store};
    struct goblin_stats stats;
    pthread_t thread;
    double seconds = 0;
    int rc = open_loaded(&store, settings, error);
    if (rc >= 0) {
        rc = goblin_sync(store.goblin);
    }
    if (rc >= 0) {
        rc = gb_micro_store_get(&store, &gets, &seconds, error);
    }
    if (rc >= 0) {
        *gets_per_s = (double)gets.count / seconds;
        goblin_stats(store.goblin, &stats);
        if (stats.hits_resident < stats.gets) {
            printf("%s: %" PRIu64 " gets were not served from RAM\n", index_names[index],
                   stats.gets - stats.hits_resident);
        }
    }
    const uint64_t started_ns = gb_clock_ns();
    if (rc >= 0) {
        rc = gb_thread_start(&thread, "overwrite", overwrite_in_thread, &job);
    }
    if (rc >= 0) {
        rc = gb_micro_store_overwrite(&store, store.objects / 2, &seconds, error);
        pthread_join(thread, NULL);
        *puts_per_s = (double)store.objects * 1e9 / (double)(gb_clock_ns() - started_ns);
        rc = rc < 0 ? rc : job.result;
    }
    gb_micro_store_close(&store);
    return rc < 0 ? rc : 0;
}

static int measure_speed(const struct density_settings *settings, struct goblin_error *error)
{
    static const char *const works[] = {"gets, one thread", "puts, two threads"};
    static const char *const rows[] = {"packed / hashed", "hashed, per s", "packed, per s"};
    double rates[2][3][ROUNDS_MAX]; /* by work, by index (0: their ratio) and by round */
    for (size_t round = 0; round < settings->rounds; round++) {
        for (size_t turn = 0; turn < 2; turn++) {
            enum goblin_index index =
                (round + turn) % 2 ? GOBLIN_INDEX_PACKED : GOBLIN_INDEX_HASHED;
            int rc = measure_rates(settings, index, &rates[0][index][round],
                                   &rates[1][index][round], error);
            if (rc < 0) {
                return rc;
            }
        }
        for (size_t work = 0; work < 2; work++) {
            rates[work][0][round] =
                rates[work][GOBLIN_INDEX_PACKED][round] / rates[work][GOBLIN_INDEX_HASHED][round];
        }
    }
    printf("\nSpeed: random gets and overwrites of 400-byte values, all in RAM, without scans.\n"
           "The indexes take turns, and each round has one ratio.\n%-18s %-16s %12s %12s %12s\n",
           "work", "figure", "median", "lowest", "highest");
    for (size_t i = 0; i < 2 * GB_ARRAY_LEN(rows); i++) {
        double *values = rates[i / 3][i % 3];
        double median = gb_median_sort(values, settings->rounds);
        int digits = i % 3 == 0 ? 2 : 0;
        printf("%-18s %-16s %12.*f %12.*f %12.*f\n", works[i / 3], rows[i % 3], digits, median,
               digits, values[0], digits, values[settings->rounds - 1]);
    }
    return 0;
}

/* ---- scale --------------------------------------------------------------------------------- */

static void *write_checkpoint(void *arg)
{
    struct density_job *job = arg;
    job->result = goblin_checkpoint(job->store->goblin);
    atomic_store(&job->done, true);
    return NULL;
}

static int discard(void *arg, const void *data, size_t len)
{
    (void)arg;
    (void)data;
    (void)len;
    return 0;
}

static void *write_backup(void *arg)
{
    struct density_job *job = arg;
    const struct goblin_backup_options options = {.write = discard};
    job->result = goblin_backup(job->store->goblin, &options, NULL, &job->error);
    atomic_store(&job->done, true);
    return NULL;
}

/* Begins a row with the time and the process's peak memory, and leaves the line open. */
static void print_step(const struct gb_micro_store *store, const char *name, double seconds)
{
    uint64_t rss_bytes = 0;
    uint64_t peak_bytes = 0;
    (void)gb_procfs_rss(getpid(), &rss_bytes, &peak_bytes);
    printf("%-7s %-11s %9.3f %10.1f", index_names[store->index], name, seconds,
           (double)peak_bytes / (double)GB_MIB);
}

/* Runs `walk` on a second thread while this one puts and gets random keys, and prints a row. */
static int measure_walk(struct gb_micro_store *store, const char *name, void *(*walk)(void *))
{
    unsigned char value[SCALE_VALUE_BYTES] = {};
    char key[GB_MICRO_KEY_BYTES + 1];
    struct density_job job = {.store = store};
    struct goblin_reader *reader = NULL;
    struct goblin_buffer buffer = {};
    struct gb_rng rng;
    pthread_t thread;
    uint64_t put_ns = 0;
    uint64_t get_ns = 0;
    gb_rng_init(&rng, 1);
    int rc = goblin_reader_create(&reader, store->goblin, NULL);
    (void)gb_procfs_reset_peak();
    const uint64_t started_ns = gb_clock_ns();
    if (rc >= 0) {
        rc = gb_thread_start(&thread, name, walk, &job);
    }
    if (rc >= 0) {
        do {
            gb_micro_store_key(gb_rng_below(&rng, store->objects), key);
            const uint64_t before_ns = gb_clock_ns();
            rc = gb_micro_store_put(store, gb_rng_below(&rng, store->objects), value);
            const uint64_t between_ns = gb_clock_ns();
            const struct goblin_slice slice = {key, GB_MICRO_KEY_BYTES};
            if (rc >= 0) {
                rc = goblin_load(reader, slice, &buffer, NULL, NULL);
            }
            rc = rc == GOBLIN_MISS ? -ENOENT : rc;
            put_ns = gb_max(put_ns, between_ns - before_ns);
            get_ns = gb_max(get_ns, gb_clock_ns() - between_ns);
            /* Pause, so that the client neither takes a core nor fills the disk. */
            (void)usleep(100);
        } while (rc >= 0 && !atomic_load(&job.done));
        pthread_join(thread, NULL);
        rc = rc < 0 ? rc : job.result;
    }
    if (rc >= 0) {
        print_step(store, name, (double)(gb_clock_ns() - started_ns) / 1e9);
        printf(" %16.2f %16.2f\n", (double)put_ns / 1e6, (double)get_ns / 1e6);
    }
    goblin_reader_destroy(reader);
    goblin_buffer_free(&buffer);
    return rc < 0 ? rc : 0;
}

/* Closes the store, times the next open, and waits until the store is warm. */
static int measure_open(struct gb_micro_store *store, struct goblin_error *error)
{
    const char *dirs[1];
    struct goblin_options options;
    gb_micro_store_options(store, dirs, &options);
    int rc = goblin_close(store->goblin);
    store->goblin = NULL;
    (void)gb_procfs_reset_peak();
    const uint64_t started_ns = gb_clock_ns();
    if (rc >= 0) {
        rc = goblin_open(&store->goblin, &options, error);
    }
    if (rc >= 0) {
        print_step(store, "open", (double)(gb_clock_ns() - started_ns) / 1e9);
        printf("\n");
        gb_goblin_db_warm(store->goblin);
    }
    return rc < 0 ? rc : 0;
}

static int measure_scale(const struct density_settings *settings, struct goblin_error *error)
{
    const uint64_t memory_bytes = settings->objects * 100 + FIXED_BYTES;
    printf("\nScale: %" PRIu64 " objects of 100 bytes, with scans and %" PRIu64 " MiB of memory.\n"
           "A client puts and gets every 0.1 ms. The peak is that of the whole process.\n"
           "%-7s %-11s %9s %10s %16s %16s\n",
           settings->objects, memory_bytes / GB_MIB, "index", "step", "seconds", "peak, MiB",
           "longest put, ms", "longest get, ms");
    int rc = 0;
    for (unsigned i = 0; rc == 0 && i < 2; i++) {
        struct gb_micro_store store = {.objects = settings->objects,
                                       .value_bytes = SCALE_VALUE_BYTES,
                                       .memory_bytes = memory_bytes,
                                       .size_bytes = settings->objects * 420 + FIXED_BYTES,
                                       .index = i == 0 ? GOBLIN_INDEX_HASHED : GOBLIN_INDEX_PACKED,
                                       .ordered = GOBLIN_ORDERED_ALWAYS};
        rc = open_loaded(&store, settings, error);
        if (rc >= 0) {
            rc = measure_open(&store, error);
        }
        if (rc >= 0) {
            rc = measure_walk(&store, "checkpoint", write_checkpoint);
        }
        if (rc >= 0) {
            rc = measure_walk(&store, "backup", write_backup);
        }
        gb_micro_store_close(&store);
    }
    return rc;
}

/* ---- the command --------------------------------------------------------------------------- */

#define LIMITED(kind_, name_, field_, least_, most_, value_, help_)                                \
    {                                                                                              \
        .name = (name_), .kind = GB_OPTION_##kind_,                                                \
        .offset = offsetof(struct density_settings, field_), .least = (least_), .most = (most_),   \
        .value = (value_), .help = (help_)                                                         \
    }

static const struct gb_option flags[] = {
    GB_OPTION_ROW(NAME, "dir", density_settings, micro.dir, "SCRATCH",
                  "scratch location for temporary stores"),
    GB_OPTION_ROW(CHOICE, "case", density_settings, part, "all|capacity|speed|scale",
                  "what to measure (default: all)"),
    LIMITED(SIZE, "memory", memory_bytes, 8 * GB_MIB, 16 * GB_GIB, "SIZE",
            "capacity: the memory limit (default: 32M)"),
    GB_OPTION_ROW(CHOICE, "keys", density_settings, keys, "all|study|paths|urls",
                  "capacity: the kind of keys (default: all)"),
    GB_OPTION_ROW(NAME, "paths", density_settings, paths_dir, "DIR",
                  "capacity: its file names serve as keys (default: /usr)"),
    LIMITED(COUNT, "objects", objects, 1000, 1000000000, "N",
            "speed and scale: number of objects (default: 1000000)"),
    LIMITED(COUNT, "rounds", rounds, 1, ROUNDS_MAX, "N", "speed: number of rounds (default: 5)"),
    {.name = NULL},
};

int gb_cmd_density(int argc, char **argv)
{
    static int (*const parts[])(const struct density_settings *,
                                struct goblin_error *) = {[PART_CAPACITY] = measure_capacity,
                                                          [PART_SPEED] = measure_speed,
                                                          [PART_SCALE] = measure_scale};
    struct density_settings settings = {
        .paths_dir = "/usr", .memory_bytes = 32 * GB_MIB, .objects = 1000000, .rounds = 5};
    struct goblin_error error = {};
    int rc = gb_flags_parse(flags, &settings, argc, argv, &error);
    if (rc == 1) {
        printf("Usage: goblin-bench density --dir SCRATCH [flags]\n\n"
               "Compares the hashed and the packed index: the objects that fit in a memory limit,\n"
               "gets and puts in RAM, and opening, a checkpoint and a backup.\n\nFlags:\n");
        gb_flags_help(flags, stdout);
        return 0;
    }
    if (rc == 0 && !settings.micro.dir) {
        rc = gb_explain_fail(&error, -EINVAL, GB_FLAG_DIR_MISSING);
    }
    int status = rc < 0 ? 2 : 1;
    if (rc >= 0) {
        rc = gb_scratch_make(settings.micro.dir, &error);
    }
    for (int part = PART_CAPACITY; rc == 0 && part <= PART_SCALE; part++) {
        if (settings.part == PART_ALL || settings.part == part) {
            rc = parts[part](&settings, &error);
        }
    }
    if (rc < 0) {
        fprintf(stderr, "goblin-bench density: %s\n",
                error.text[0] ? error.text : goblin_strerror(rc));
    }
    return rc < 0 ? status : 0;
}
