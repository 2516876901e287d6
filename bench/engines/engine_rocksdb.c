/*
 * The RocksDB object engines: seven configurations, all driven through the C API.
 *
 * `rocksdb` has the options of the original object-cache study: no block cache, direct reads,
 * direct I/O for flush and compaction, no compression, no mmap, no write-ahead log, eight memtables
 * of 512 MiB (times the scale), two background jobs and leveled compaction. The memory budget is
 * applied through db_write_buffer_size, which creates a write buffer manager; the C API of 7.8 has
 * no other access to one. `rocksdb-bloom` adds Bloom filters to these options, and `rocksdb-blob`
 * adds blob files for values of 16 KiB and more.
 *
 * The two `-cached` configurations populate in the same way. Their memtables are empty afterwards,
 * so they are reopened with the whole budget as one LRU cache for blocks and blobs. Index and
 * filter blocks are charged to that cache, and Bloom filters have ten bits per key.
 *
 * The two `-tuned` configurations are the cached ones with further options that help large values;
 * see `tuning` below.
 *
 * If disk space is limited (config->disk_bytes), every configuration gets the options that
 * RocksDB's manual recommends for saving space: dynamic level sizes, Bloom filters and blob garbage
 * collection. Blob files then have 64 MiB, the oldest half of them is collected, and collection is
 * forced above a quarter of garbage. In the churn benchmark, half of the budget goes to four
 * memtables and the other half to one LRU cache.
 */
#include "base/explain.h"
#include "bench/engines/engine.h"
#include "bench/engines/rocksdb_db.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum {
    MEMTABLE_BYTES = 512 << 20,
    MEMTABLE_MIN_BYTES = 4 << 20,
    MEMTABLES = 8,
    BACKGROUND_JOBS = 2,
    BLOB_MIN_BYTES = 16 << 10,
    POPULATE_CACHE_BYTES = 8 << 20,
    IDLE_MEMTABLE_BYTES = 64 << 10,
    CHURN_MEMTABLES = 4,
    BLOOM_BITS = 10,
    TUNED_BLOOM_BITS = 20, /* there are few keys, and a false positive reads a whole large value */
    BLOB_FILE_BYTES = 64 << 20,
    BARRIER_POLL_MS = 20,
};

static const double blob_gc_age_cutoff = 0.5;
static const double blob_gc_force_threshold = 0.25;

/* Options of all tuned configurations. Indexes and filters are pinned in the cache. Flushes run in
 * parallel. Flushes and compactions transfer several MiB per call, because direct I/O has neither
 * read-ahead nor write-behind. */
#define TUNING                                                                                     \
    "block_based_table_factory={metadata_cache_options={unpartitioned_pinning=kAll}};"             \
    "level_compaction_dynamic_level_bytes=true;max_background_flushes=2;"                          \
    "max_background_compactions=2;compaction_readahead_size=4M;writable_file_max_buffer_size=4M;"

static const char tuning[] = TUNING;

/* Used instead of `tuning` when there are no blob files and no disk limit, so that loading writes
 * every value only once: universal compaction leaves up to 256 sorted runs unmerged, and the
 * filters keep a get from reading more than one of them. */
static const char load_tuning[] =
    TUNING "compaction_style=kCompactionStyleUniversal;"
           "level0_file_num_compaction_trigger=256;level0_slowdown_writes_trigger=512;"
           "level0_stop_writes_trigger=1024";

/* For the tuned configuration with blob files, if the release has it: a put appends a large value
 * to a blob file itself, instead of copying it through a memtable. */
static const char direct_blob_writes[] =
    "enable_blob_direct_write=true;allow_concurrent_memtable_write=false";

/* Flags that select a configuration. */
enum { PLAIN = 0, BLOB = 1, CACHED = 2, FILTERS = 4, TUNED = 8 };

struct rocksdb {
    struct gb_rocksdb_db base;
    bool blob;
    bool cached;
    bool filters;
    bool tuned;
    bool churn;
    void *quiet;   /* read options that do not fill the cache */
    int thread_io; /* /proc/thread-self/io of the reading thread; -1 before its first get */
    uint64_t thread_io_reads; /* number of reads of thread_io */
    uint64_t read_bytes;      /* the thread's device bytes at the last read of thread_io */
};

/* Returns `rc`. If it is an error, prefixes the message in `error` with "rocksdb". */
static int rocksdb_wrap_error(int rc, struct goblin_error *error)
{
    if (rc < 0) {
        gb_explain_wrap(error, "rocksdb");
    }
    return rc;
}

static void rocksdb_set_cache(struct rocksdb *rocksdb, size_t bytes)
{
    const struct gb_rocksdb_api *api = &rocksdb->base.api;
    rocksdb->base.cache = api->cache_create_lru(bytes);
    api->block_based_options_set_block_cache(rocksdb->base.table, rocksdb->base.cache);
    api->block_based_options_set_cache_index_and_filter_blocks(rocksdb->base.table, 1);
    if (rocksdb->blob) {
        api->options_set_blob_cache(rocksdb->base.options, rocksdb->base.cache);
    }
}

static void rocksdb_set_churn_memory(struct rocksdb *rocksdb, uint64_t memory_bytes)
{
    const struct gb_rocksdb_api *api = &rocksdb->base.api;
    size_t half = (size_t)memory_bytes / 2;
    api->options_set_write_buffer_size(rocksdb->base.options, half / CHURN_MEMTABLES);
    api->options_set_max_write_buffer_number(rocksdb->base.options, CHURN_MEMTABLES);
    api->options_set_db_write_buffer_size(rocksdb->base.options, half);
    rocksdb_set_cache(rocksdb, half);
}

/* Divides the memory budget between memtables and cache, according to the configuration and the
 * phase. */
static void rocksdb_set_memory(struct rocksdb *rocksdb, const struct gb_engine_config *config,
                               enum gb_engine_phase phase)
{
    const struct gb_rocksdb_api *api = &rocksdb->base.api;
    /* A replay writes nothing, so a cached configuration gives its whole budget to the cache. */
    bool cache_only = rocksdb->cached && phase == GB_ENGINE_REPLAY;
    double scaled = (double)MEMTABLE_BYTES * config->scale;
    size_t memtable =
        scaled < (double)MEMTABLE_MIN_BYTES ? (size_t)MEMTABLE_MIN_BYTES : (size_t)scaled;
    if (phase == GB_ENGINE_CHURN) {
        rocksdb_set_churn_memory(rocksdb, config->memory_bytes);
        return;
    }
    api->options_set_write_buffer_size(rocksdb->base.options,
                                       cache_only ? IDLE_MEMTABLE_BYTES : memtable);
    api->options_set_max_write_buffer_number(rocksdb->base.options, MEMTABLES);
    if (!cache_only) {
        api->options_set_db_write_buffer_size(rocksdb->base.options, config->memory_bytes);
    }
    if (!rocksdb->cached) {
        api->block_based_options_set_no_block_cache(rocksdb->base.table, 1);
        rocksdb->base.peer.handicaps |= GB_PEER_NO_CACHE;
        return;
    }
    rocksdb_set_cache(rocksdb, cache_only ? config->memory_bytes : POPULATE_CACHE_BYTES);
}

/* Sets the options that limit dead data when disk space is bounded. */
static void rocksdb_set_bounded(struct rocksdb *rocksdb)
{
    const struct gb_rocksdb_api *api = &rocksdb->base.api;
    api->options_set_level_compaction_dynamic_level_bytes(rocksdb->base.options, 1);
    if (rocksdb->blob) {
        api->options_set_blob_file_size(rocksdb->base.options, BLOB_FILE_BYTES);
        api->options_set_enable_blob_gc(rocksdb->base.options, 1);
        api->options_set_blob_gc_age_cutoff(rocksdb->base.options, blob_gc_age_cutoff);
        api->options_set_blob_gc_force_threshold(rocksdb->base.options, blob_gc_force_threshold);
    }
}

static void rocksdb_set_options(struct rocksdb *rocksdb, const struct gb_engine_config *config,
                                enum gb_engine_phase phase)
{
    const struct gb_rocksdb_api *api = &rocksdb->base.api;
    api->options_set_create_if_missing(rocksdb->base.options, phase == GB_ENGINE_POPULATE);
    api->options_set_compression(rocksdb->base.options, 0);
    api->options_set_compaction_style(rocksdb->base.options, 0);
    api->options_set_use_direct_reads(rocksdb->base.options, 1);
    api->options_set_use_direct_io_for_flush_and_compaction(rocksdb->base.options, 1);
    api->options_set_allow_mmap_reads(rocksdb->base.options, 0);
    api->options_set_allow_mmap_writes(rocksdb->base.options, 0);
    api->options_set_max_background_jobs(rocksdb->base.options, BACKGROUND_JOBS);
    if (rocksdb->blob) {
        api->options_set_enable_blob_files(rocksdb->base.options, 1);
        api->options_set_min_blob_size(rocksdb->base.options, BLOB_MIN_BYTES);
        api->options_set_blob_compression_type(rocksdb->base.options, 0);
    }
    if (rocksdb->filters || config->disk_bytes) {
        double bits = rocksdb->tuned ? TUNED_BLOOM_BITS : BLOOM_BITS;
        api->block_based_options_set_filter_policy(rocksdb->base.table,
                                                   api->filterpolicy_create_bloom_full(bits));
    } else {
        rocksdb->base.peer.handicaps |= GB_PEER_NO_FILTERS;
    }
    if (rocksdb->tuned) {
        rocksdb->base.tuning = rocksdb->blob || config->disk_bytes ? tuning : load_tuning;
        rocksdb->base.overrides = config->rocksdb_options;
    }
    if (rocksdb->tuned && rocksdb->blob) {
        gb_rocksdb_db_try_options(&rocksdb->base, direct_blob_writes);
    }
    if (config->disk_bytes) {
        rocksdb_set_bounded(rocksdb);
    }
    if (phase == GB_ENGINE_CHURN) {
        /* RocksDB counts written bytes only in its statistics. */
        api->options_enable_statistics(rocksdb->base.options);
    }
    rocksdb_set_memory(rocksdb, config, phase);
    api->writeoptions_disable_WAL(rocksdb->base.write, 1);
    rocksdb->quiet = api->readoptions_create();
    api->readoptions_set_fill_cache(rocksdb->quiet, 0);
    api->flushoptions_set_wait(rocksdb->base.flush, 1);
}

static int rocksdb_close(void *engine)
{
    struct rocksdb *rocksdb = engine;
    if (rocksdb->quiet) {
        rocksdb->base.api.readoptions_destroy(rocksdb->quiet);
    }
    if (rocksdb->thread_io >= 0) {
        close(rocksdb->thread_io);
    }
    gb_rocksdb_db_close(&rocksdb->base);
    free(rocksdb);
    return 0;
}

static int rocksdb_open(void **engine, const struct gb_engine_config *config,
                        enum gb_engine_phase phase, unsigned variant, struct goblin_error *error)
{
    struct rocksdb *rocksdb = calloc(1, sizeof(*rocksdb));
    if (!rocksdb) {
        gb_explain_set(error, "out of memory");
        return -ENOMEM;
    }
    rocksdb->thread_io = -1;
    rocksdb->blob = (variant & BLOB) != 0;
    rocksdb->cached = (variant & CACHED) != 0;
    rocksdb->filters = (variant & FILTERS) != 0;
    rocksdb->tuned = (variant & TUNED) != 0;
    rocksdb->churn = phase == GB_ENGINE_CHURN;
    int rc = gb_rocksdb_db_init(&rocksdb->base, GB_ROCKSDB_FOR_OBJECTS, config->rocksdb_lib, error);
    if (rc == 0) {
        rocksdb_set_options(rocksdb, config, phase);
        rc = rocksdb_wrap_error(gb_rocksdb_db_open(&rocksdb->base, config->dir, error), error);
    }
    if (rc < 0) {
        rocksdb_close(rocksdb);
        return rc;
    }
    *engine = rocksdb;
    return 0;
}

static int rocksdb_put(void *engine, unsigned worker, const struct gb_engine_key *key,
                       const struct gb_engine_value *value)
{
    (void)worker;
    struct rocksdb *rocksdb = engine;
    const void *data = value->window(value->arg, 0, (size_t)value->size);
    if (!data) {
        return -ENOMEM;
    }
    char *text = NULL;
    rocksdb->base.api.put(rocksdb->base.db, rocksdb->base.write, key->data, key->len, data,
                          (size_t)value->size, &text);
    if (text) {
        return gb_rocksdb_db_report(&rocksdb->base, text);
    }
    return 0;
}

static int rocksdb_barrier(void *engine, struct goblin_error *error)
{
    struct rocksdb *rocksdb = engine;
    int rc = rocksdb_wrap_error(gb_rocksdb_db_flush(&rocksdb->base, error), error);
    if (rc < 0) {
        return rc;
    }
    /* A finished compaction may schedule the next one a moment later, so wait until RocksDB is idle
     * in two consecutive polls. */
    const struct timespec pause = {.tv_nsec = BARRIER_POLL_MS * 1000000L};
    for (int idle_polls = 0; idle_polls < 2;) {
        idle_polls = gb_rocksdb_db_is_idle(&rocksdb->base) ? idle_polls + 1 : 0;
        nanosleep(&pause, NULL);
    }
    return 0;
}

/* Returns the bytes that the calling thread has read from the device so far, or 0 if /proc cannot
 * be read. RocksDB reads with pread in the thread that calls get, and its C API does not count blob
 * reads, so the kernel's count is used. Called after the last chunk, so that its cost is not part
 * of any request's time. */
static uint64_t rocksdb_thread_read_bytes(struct rocksdb *rocksdb)
{
    if (rocksdb->thread_io < 0) {
        rocksdb->thread_io = open("/proc/thread-self/io", O_RDONLY | O_CLOEXEC);
    }
    char text[512];
    rocksdb->thread_io_reads++;
    ssize_t len = pread(rocksdb->thread_io, text, sizeof(text) - 1, 0);
    if (len <= 0) {
        return 0;
    }
    text[len] = '\0';
    const char *line = strstr(text, "read_bytes:");
    return line ? strtoull(line + strlen("read_bytes:"), NULL, 10) : 0;
}

/* Reads with get_pinned, which is RocksDB's fair best case: a cached value is delivered without a
 * copy. */
static int rocksdb_get(void *engine, const struct gb_engine_get *get)
{
    struct rocksdb *rocksdb = engine;
    char *text = NULL;
    void *slice = rocksdb->base.api.get_pinned(rocksdb->base.db,
                                               get->quiet ? rocksdb->quiet : rocksdb->base.read,
                                               get->key->data, get->key->len, &text);
    if (text) {
        return gb_rocksdb_db_report(&rocksdb->base, text);
    }
    if (!slice) {
        /* A miss can read from the device too, which must not be charged to the next hit. */
        rocksdb->read_bytes = rocksdb_thread_read_bytes(rocksdb);
        return GB_ENGINE_MISS;
    }
    size_t len = 0;
    const char *data = rocksdb->base.api.pinnableslice_value(slice, &len);
    get->chunk(get->arg, data, len);
    rocksdb->base.api.pinnableslice_destroy(slice);
    /* The value was read from the device if the thread's count has grown. */
    uint64_t read_bytes = rocksdb_thread_read_bytes(rocksdb);
    int result = read_bytes > rocksdb->read_bytes ? GB_ENGINE_DISK : GB_ENGINE_RAM;
    rocksdb->read_bytes = read_bytes;
    return result;
}

/* Returns a counter from RocksDB's statistics text, which has lines of the form "<name> COUNT :
 * <number>", or 0 if the counter is missing. */
static uint64_t rocksdb_parse_ticker(const char *text, const char *name)
{
    static const char separator[] = " COUNT : ";
    const char *at = strstr(text, name);
    if (!at || strncmp(at + strlen(name), separator, sizeof(separator) - 1) != 0) {
        return 0;
    }
    return strtoull(at + strlen(name) + sizeof(separator) - 1, NULL, 10);
}

/* Fills in RocksDB's own counts of its writes and file sizes. Too slow to call between requests. */
static void rocksdb_get_write_stats(struct rocksdb *rocksdb, struct gb_engine_stats *stats)
{
    char *text = rocksdb->base.api.options_statistics_get_string(rocksdb->base.options);
    if (text) {
        stats->counted_write_bytes = rocksdb_parse_ticker(text, "rocksdb.flush.write.bytes") +
                                     rocksdb_parse_ticker(text, "rocksdb.compact.write.bytes");
        stats->counted_user_bytes = rocksdb_parse_ticker(text, "rocksdb.bytes.written");
        rocksdb->base.api.free(text);
    }
    stats->live_bytes = gb_rocksdb_db_property(&rocksdb->base, "rocksdb.estimate-live-data-size");
    stats->disk_used_bytes =
        gb_rocksdb_db_property(&rocksdb->base, "rocksdb.total-sst-files-size") +
        gb_rocksdb_db_property(&rocksdb->base, "rocksdb.total-blob-file-size");
    stats->disk_file_bytes = stats->disk_used_bytes;
}

static void rocksdb_stats(void *engine, struct gb_engine_stats *stats)
{
    struct rocksdb *rocksdb = engine;
    memset(stats, 0, sizeof(*stats));
    stats->bench_reads = rocksdb->thread_io_reads;
    if (rocksdb->base.cache) {
        stats->memory_used_bytes = rocksdb->base.api.cache_get_usage(rocksdb->base.cache);
    }
    if (rocksdb->churn) {
        rocksdb_get_write_stats(rocksdb, stats);
    }
}

static const struct gb_peer *rocksdb_peer(void *engine)
{
    const struct rocksdb *rocksdb = engine;
    return &rocksdb->base.peer;
}

/* Defines <symbol>_open, which opens the configuration with the flags `variant`. */
#define ROCKSDB_VARIANT(symbol, variant)                                                           \
    static int symbol##_open(void **engine, const struct gb_engine_config *config,                 \
                             enum gb_engine_phase phase, struct goblin_error *error)               \
    {                                                                                              \
        return rocksdb_open(engine, config, phase, variant, error);                                \
    }

ROCKSDB_VARIANT(plain, PLAIN)
ROCKSDB_VARIANT(bloom, FILTERS)
ROCKSDB_VARIANT(blob, BLOB)
ROCKSDB_VARIANT(cached, CACHED | FILTERS)
ROCKSDB_VARIANT(blob_cached, BLOB | CACHED | FILTERS)
ROCKSDB_VARIANT(tuned, CACHED | FILTERS | TUNED)
ROCKSDB_VARIANT(blob_tuned, BLOB | CACHED | FILTERS | TUNED)

#define ROCKSDB_OPERATIONS                                                                         \
    .keeps_bytes = true, .disk_factor = 2.2, .put = rocksdb_put, .barrier = rocksdb_barrier,       \
    .get = rocksdb_get, .peer = rocksdb_peer, .stats = rocksdb_stats, .close = rocksdb_close

const struct gb_engine_ops gb_engine_rocksdb = {
    .name = "rocksdb",
    .describe = "reproduces the original study: no filters, no block cache",
    .load_factor = 2.2,
    .open = plain_open,
    ROCKSDB_OPERATIONS,
};
const struct gb_engine_ops gb_engine_rocksdb_bloom = {
    .name = "rocksdb-bloom",
    .describe = "the original study's options with Bloom filters",
    .load_factor = 2.2,
    .open = bloom_open,
    ROCKSDB_OPERATIONS,
};
const struct gb_engine_ops gb_engine_rocksdb_blob = {
    .name = "rocksdb-blob",
    .describe = "the original study's options with blob files for values of 16 KiB and more",
    .load_factor = 1.1,
    .open = blob_open,
    ROCKSDB_OPERATIONS,
};
const struct gb_engine_ops gb_engine_rocksdb_cached = {
    .name = "rocksdb-cached",
    .describe = "Bloom filters, replaying with the whole budget as block cache",
    .load_factor = 2.2,
    .open = cached_open,
    ROCKSDB_OPERATIONS,
};
const struct gb_engine_ops gb_engine_rocksdb_blob_cached = {
    .name = "rocksdb-blob-cached",
    .describe = "the same with blob files, which share the cache",
    .load_factor = 1.1,
    .open = blob_cached_open,
    ROCKSDB_OPERATIONS,
};
const struct gb_engine_ops gb_engine_rocksdb_tuned = {
    .name = "rocksdb-tuned",
    .describe = "rocksdb-cached, tuned for large values and direct I/O",
    .load_factor = 1.1,
    .open = tuned_open,
    ROCKSDB_OPERATIONS,
};
const struct gb_engine_ops gb_engine_rocksdb_blob_tuned = {
    .name = "rocksdb-blob-tuned",
    .describe = "the same with blob files",
    .load_factor = 1.1,
    .open = blob_tuned_open,
    ROCKSDB_OPERATIONS,
};
