/*
 * The RocksDB key-value engines, which use the C API.
 *
 * `rocksdb` has the options that Mark Callaghan's benchmark scripts give db_bench for leveled
 * compaction (github.com/mdcallag/mytools, bench/rx2: x3.sh, x.sh, benchmark_compare.sh,
 * benchmark.sh):
 * - one LRU block cache, to which index and filter blocks are charged; those of level 0 are pinned
 * - Bloom filters
 * - eight levels of dynamic size with a fanout of 8, and no compression in levels 0 to 2
 * - a write-ahead log that is not synced
 *
 * Loading in key order skips that log, uses a vector memtable and compresses every level. The cache
 * gets the memory budget minus two memtables, but at least half of the budget.
 *
 * Three of the scripts' options are omitted because the C API of 7.8 has no call for them: the
 * cache's share for index blocks (high_pri_pool_ratio), block_align and prepopulate_block_cache.
 *
 * `rocksdb-tuned` adds `tuning` below and, if the release has it, the HyperClockCache.
 */
#include "base/clock.h"
#include "base/explain.h"
#include "bench/engines/kv_engine.h"
#include "bench/engines/rocksdb_db.h"

#include "base/bits.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum {
    LEVELS = 8,
    FANOUT = 8,
    COMPRESSED_FROM_LEVEL = 3,
    LEVEL0_COMPACTION = 4,
    LEVEL0_SLOWDOWN = 20,
    LEVEL0_STOP = 30,
    MEMTABLES = 8,
    MEMTABLES_BUDGETED = 2,
    BYTES_PER_SYNC = 1 << 20,
    COMPRESSION_NONE = 0,
    COMPRESSION_LZ4 = 4,
    SETTLE_POLL_NS = 20 * 1000 * 1000,
};

/* Options of rocksdb-tuned: indexes and filters are pinned in the cache, memtables have filters
 * too, a get finds its key within a block by hash, and flushed blocks go straight into the
 * cache. */
static const char tuning[] =
    "memtable_whole_key_filtering=true;memtable_prefix_bloom_size_ratio=0.02;"
    "compaction_readahead_size=2M;block_based_table_factory={"
    "metadata_cache_options={unpartitioned_pinning=kAll};"
    "data_block_index_type=kDataBlockBinaryAndHash;prepopulate_block_cache=kFlushOnly}";

struct rocksdb_kv {
    struct gb_rocksdb_db base;
    bool tuned;
};

static void set_levels(struct rocksdb_kv *rocksdb, const struct gb_kv_config *config)
{
    const struct gb_rocksdb_api *calls = &rocksdb->base.api;
    void *options = rocksdb->base.options;
    calls->options_set_num_levels(options, LEVELS);
    calls->options_set_compression(options, config->compress ? COMPRESSION_LZ4 : COMPRESSION_NONE);
    calls->options_set_min_level_to_compress(options, config->loading ? 0 : COMPRESSED_FROM_LEVEL);
    calls->options_set_level_compaction_dynamic_level_bytes(options, 1);
    calls->options_set_max_bytes_for_level_base(options, config->level_bytes);
    calls->options_set_max_bytes_for_level_multiplier(options, FANOUT);
    calls->options_set_target_file_size_base(options, config->file_bytes);
    calls->options_set_level0_file_num_compaction_trigger(options, LEVEL0_COMPACTION);
    calls->options_set_level0_slowdown_writes_trigger(options, LEVEL0_SLOWDOWN);
    calls->options_set_level0_stop_writes_trigger(options, LEVEL0_STOP);
}

static void set_table(struct rocksdb_kv *rocksdb, const struct gb_kv_config *config)
{
    const struct gb_rocksdb_api *calls = &rocksdb->base.api;
    uint64_t memtables = MEMTABLES_BUDGETED * config->memtable_bytes;
    uint64_t half = config->memory_bytes / 2;
    uint64_t cache = memtables < half ? config->memory_bytes - memtables : half;
    rocksdb->base.cache = rocksdb->tuned && calls->cache_create_hyper_clock
                              ? calls->cache_create_hyper_clock(cache, config->block_bytes)
                              : calls->cache_create_lru(cache);
    calls->block_based_options_set_block_size(rocksdb->base.table, config->block_bytes);
    calls->block_based_options_set_block_cache(rocksdb->base.table, rocksdb->base.cache);
    calls->block_based_options_set_cache_index_and_filter_blocks(rocksdb->base.table, 1);
    calls->block_based_options_set_pin_l0_filter_and_index_blocks_in_cache(rocksdb->base.table, 1);
    calls->block_based_options_set_filter_policy(
        rocksdb->base.table, calls->filterpolicy_create_bloom_full(config->bloom_bits));
}

static void set_options(struct rocksdb_kv *rocksdb, const struct gb_kv_config *config)
{
    const struct gb_rocksdb_api *calls = &rocksdb->base.api;
    calls->options_set_create_if_missing(rocksdb->base.options, config->create);
    calls->options_set_write_buffer_size(rocksdb->base.options, config->memtable_bytes);
    calls->options_set_max_write_buffer_number(rocksdb->base.options, MEMTABLES);
    calls->options_set_max_background_jobs(rocksdb->base.options, (int)config->background_jobs);
    calls->options_set_max_open_files(rocksdb->base.options, -1);
    if (config->direct) {
        calls->options_set_use_direct_reads(rocksdb->base.options, 1);
        calls->options_set_use_direct_io_for_flush_and_compaction(rocksdb->base.options, 1);
    } else {
        calls->options_set_bytes_per_sync(rocksdb->base.options, BYTES_PER_SYNC);
    }
    if (config->loading) {
        calls->options_set_memtable_vector_rep(rocksdb->base.options);
        calls->options_set_allow_concurrent_memtable_write(rocksdb->base.options, 0);
    }
    if (rocksdb->tuned) {
        /* The tuning only helps reads, so a load runs without it. */
        rocksdb->base.tuning = config->loading ? NULL : tuning;
        rocksdb->base.overrides = config->rocksdb_options;
    }
    set_levels(rocksdb, config);
    set_table(rocksdb, config);
    calls->writeoptions_disable_WAL(rocksdb->base.write, config->loading);
}

static int kv_close(void *engine)
{
    struct rocksdb_kv *rocksdb = engine;
    gb_rocksdb_db_close(&rocksdb->base);
    free(rocksdb);
    return 0;
}

static int open_variant(void **engine, const struct gb_kv_config *config, bool tuned,
                        struct goblin_error *error)
{
    struct rocksdb_kv *rocksdb = calloc(1, sizeof(*rocksdb));
    if (!rocksdb) {
        gb_explain_set(error, "out of memory");
        return -ENOMEM;
    }
    rocksdb->tuned = tuned;
    int rc = gb_rocksdb_db_init(&rocksdb->base, GB_ROCKSDB_FOR_KV, config->library, error);
    if (rc == 0) {
        set_options(rocksdb, config);
        rc = gb_rocksdb_db_open(&rocksdb->base, config->dir, error);
    }
    if (rc < 0) {
        kv_close(rocksdb);
        return rc;
    }
    *engine = rocksdb;
    return 0;
}

static int kv_open(void **engine, const struct gb_kv_config *config, struct goblin_error *error)
{
    return open_variant(engine, config, false, error);
}

static int kv_open_tuned(void **engine, const struct gb_kv_config *config,
                         struct goblin_error *error)
{
    return open_variant(engine, config, true, error);
}

static int kv_put(void *engine, struct gb_kv_bytes key, struct gb_kv_bytes value)
{
    struct rocksdb_kv *rocksdb = engine;
    char *text = NULL;
    rocksdb->base.api.put(rocksdb->base.db, rocksdb->base.write, key.data, key.len, value.data,
                          value.len, &text);
    return text ? gb_rocksdb_db_report(&rocksdb->base, text) : 0;
}

static int kv_get(void *session, struct gb_kv_bytes key, gb_kv_entry_fn entry, void *arg)
{
    struct rocksdb_kv *rocksdb = session;
    char *text = NULL;
    void *slice = rocksdb->base.api.get_pinned(rocksdb->base.db, rocksdb->base.read, key.data,
                                               key.len, &text);
    if (text) {
        return gb_rocksdb_db_report(&rocksdb->base, text);
    }
    if (!slice) {
        return 0;
    }
    size_t len = 0;
    const char *data = rocksdb->base.api.pinnableslice_value(slice, &len);
    entry(arg, key, (struct gb_kv_bytes){data, len});
    rocksdb->base.api.pinnableslice_destroy(slice);
    return 1;
}

static int kv_multiget(void *session, const struct gb_kv_bytes *keys, unsigned count,
                       gb_kv_entry_fn entry, void *arg)
{
    struct rocksdb_kv *rocksdb = session;
    const char *names[GB_KV_BATCH_MAX] = {NULL};
    size_t name_lens[GB_KV_BATCH_MAX] = {};
    char *values[GB_KV_BATCH_MAX];
    size_t lens[GB_KV_BATCH_MAX];
    char *texts[GB_KV_BATCH_MAX];
    int found = 0;
    int rc = 0;
    for (unsigned i = 0; i < count; i++) {
        names[i] = keys[i].data;
        name_lens[i] = keys[i].len;
    }
    rocksdb->base.api.multi_get(rocksdb->base.db, rocksdb->base.read, count, names, name_lens,
                                values, lens, texts);
    for (unsigned i = 0; i < count; i++) {
        if (texts[i]) {
            rc = gb_rocksdb_db_report(&rocksdb->base, texts[i]);
        } else if (values[i]) {
            entry(arg, keys[i], (struct gb_kv_bytes){values[i], lens[i]});
            rocksdb->base.api.free(values[i]);
            found++;
        }
    }
    return rc < 0 ? rc : found;
}

static int kv_scan(void *session, const struct gb_kv_engine_range *range, gb_kv_entry_fn entry,
                   void *arg)
{
    struct rocksdb_kv *rocksdb = session;
    const struct gb_rocksdb_api *calls = &rocksdb->base.api;
    void *iterator = calls->create_iterator(rocksdb->base.db, rocksdb->base.read);
    int found = 0;
    if (range->reverse) {
        calls->iter_seek_for_prev(iterator, range->from.data, range->from.len);
    } else {
        calls->iter_seek(iterator, range->from.data, range->from.len);
    }
    while (found < (int)range->count && calls->iter_valid(iterator)) {
        struct gb_kv_bytes key;
        struct gb_kv_bytes value;
        key.data = calls->iter_key(iterator, &key.len);
        value.data = calls->iter_value(iterator, &value.len);
        entry(arg, key, value);
        found++;
        if (range->reverse) {
            calls->iter_prev(iterator);
        } else {
            calls->iter_next(iterator);
        }
    }
    char *text = NULL;
    calls->iter_get_error(iterator, &text);
    calls->iter_destroy(iterator);
    return text ? gb_rocksdb_db_report(&rocksdb->base, text) : found;
}

static int kv_settle(void *engine, uint64_t until_ns, struct goblin_error *error)
{
    struct rocksdb_kv *rocksdb = engine;
    int rc = gb_rocksdb_db_flush(&rocksdb->base, error);
    if (rc < 0) {
        return rc;
    }
    const struct timespec pause = {.tv_nsec = SETTLE_POLL_NS};
    while (!gb_rocksdb_db_is_idle(&rocksdb->base) && gb_clock_ns() < until_ns) {
        nanosleep(&pause, NULL);
    }
    return 0;
}

static void kv_version(void *engine, char *text, size_t text_len)
{
    const struct rocksdb_kv *rocksdb = engine;
    snprintf(text, text_len, "%s", rocksdb->base.peer.version);
}

static unsigned kv_handicaps(void *engine)
{
    const struct rocksdb_kv *rocksdb = engine;
    return rocksdb->base.peer.handicaps;
}

#define ROCKSDB_OPERATIONS                                                                         \
    .direct = true, .close = kv_close, .put = kv_put, .get = kv_get, .multiget = kv_multiget,      \
    .scan = kv_scan, .settle = kv_settle, .version = kv_version, .handicaps = kv_handicaps

const struct gb_kv_ops gb_kv_rocksdb = {
    .name = "rocksdb",
    .describe = "RocksDB as Mark Callaghan's scripts set it",
    .open = kv_open,
    ROCKSDB_OPERATIONS,
};
const struct gb_kv_ops gb_kv_rocksdb_tuned = {
    .name = "rocksdb-tuned",
    .describe = "the same with HyperClockCache, pinned indexes, memtable filters and hashed blocks",
    .open = kv_open_tuned,
    ROCKSDB_OPERATIONS,
};
