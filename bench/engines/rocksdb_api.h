/*
 * RocksDB's C API as a table of function pointers, filled with dlopen.
 *
 * The benchmark neither links RocksDB nor includes its headers, and treats its handles as opaque
 * pointers. It therefore builds without RocksDB, and --rocksdb-lib can name any build of the
 * library. The lists below hold the symbols of <rocksdb/c.h> that the benchmark needs.
 */
#ifndef GB_BENCH_ROCKSDB_API_H
#define GB_BENCH_ROCKSDB_API_H

#include <stddef.h>
#include <stdint.h>

#include "goblin/error.h"

/* Functions that all engines need, as X(result type, name without rocksdb_, parameters...). */
#define GB_ROCKSDB_COMMON(X)                                                                       \
    X(void *, open, const void *options, const char *path, char **error)                           \
    X(void, close, void *db)                                                                       \
    X(void, put, void *db, const void *options, const char *key, size_t key_len,                   \
      const char *value, size_t len, char **error)                                                 \
    X(void *, get_pinned, void *db, const void *options, const char *key, size_t key_len,          \
      char **error)                                                                                \
    X(const char *, pinnableslice_value, const void *slice, size_t *len)                           \
    X(void, pinnableslice_destroy, void *slice)                                                    \
    X(void, flush, void *db, const void *options, char **error)                                    \
    X(int, property_int, void *db, const char *name, uint64_t *value)                              \
    X(void, free, void *pointer)                                                                   \
    X(void *, options_create, void)                                                                \
    X(void, options_destroy, void *options)                                                        \
    X(void, options_set_create_if_missing, void *options, unsigned char value)                     \
    X(void, options_set_compression, void *options, int value)                                     \
    X(void, options_set_use_direct_reads, void *options, unsigned char value)                      \
    X(void, options_set_use_direct_io_for_flush_and_compaction, void *options,                     \
      unsigned char value)                                                                         \
    X(void, options_set_write_buffer_size, void *options, size_t bytes)                            \
    X(void, options_set_max_write_buffer_number, void *options, int count)                         \
    X(void, options_set_max_background_jobs, void *options, int count)                             \
    X(void, options_set_block_based_table_factory, void *options, void *table)                     \
    X(void, options_set_level_compaction_dynamic_level_bytes, void *options, unsigned char value)  \
    X(void *, writeoptions_create, void)                                                           \
    X(void, writeoptions_destroy, void *options)                                                   \
    X(void, writeoptions_disable_WAL, void *options, int disable)                                  \
    X(void *, readoptions_create, void)                                                            \
    X(void, readoptions_destroy, void *options)                                                    \
    X(void *, flushoptions_create, void)                                                           \
    X(void, flushoptions_destroy, void *options)                                                   \
    X(void *, block_based_options_create, void)                                                    \
    X(void, block_based_options_destroy, void *table)                                              \
    X(void, block_based_options_set_block_cache, void *table, void *cache)                         \
    X(void, block_based_options_set_cache_index_and_filter_blocks, void *table,                    \
      unsigned char value)                                                                         \
    X(void, block_based_options_set_filter_policy, void *table, void *policy)                      \
    X(void *, filterpolicy_create_bloom_full, double bits_per_key)                                 \
    X(void *, cache_create_lru, size_t bytes)                                                      \
    X(void, cache_destroy, void *cache)                                                            \
    X(void, get_options_from_string, const void *base, const char *text, void *options,            \
      char **error)

/* For the object engines; all present since RocksDB 7.8. */
#define GB_ROCKSDB_OBJECTS(X)                                                                      \
    X(void, options_set_compaction_style, void *options, int value)                                \
    X(void, options_set_allow_mmap_reads, void *options, unsigned char value)                      \
    X(void, options_set_allow_mmap_writes, void *options, unsigned char value)                     \
    X(void, options_set_db_write_buffer_size, void *options, size_t bytes)                         \
    X(void, options_set_enable_blob_files, void *options, unsigned char value)                     \
    X(void, options_set_min_blob_size, void *options, uint64_t bytes)                              \
    X(void, options_set_blob_compression_type, void *options, int value)                           \
    X(void, options_set_blob_cache, void *options, void *cache)                                    \
    X(void, options_set_blob_file_size, void *options, uint64_t bytes)                             \
    X(void, options_set_enable_blob_gc, void *options, unsigned char value)                        \
    X(void, options_set_blob_gc_age_cutoff, void *options, double share)                           \
    X(void, options_set_blob_gc_force_threshold, void *options, double share)                      \
    X(void, options_enable_statistics, void *options)                                              \
    X(char *, options_statistics_get_string, void *options)                                        \
    X(void, readoptions_set_fill_cache, void *options, unsigned char value)                        \
    X(void, flushoptions_set_wait, void *options, unsigned char value)                             \
    X(void, block_based_options_set_no_block_cache, void *table, unsigned char value)              \
    X(size_t, cache_get_usage, void *cache)

/* For the key-value engine; all present since RocksDB 6. */
#define GB_ROCKSDB_KV(X)                                                                           \
    X(void, multi_get, void *db, const void *options, size_t count, const char *const *keys,       \
      const size_t *key_lens, char **values, size_t *lens, char **errors)                          \
    X(void *, create_iterator, void *db, const void *options)                                      \
    X(void, iter_seek, void *iterator, const char *key, size_t len)                                \
    X(void, iter_seek_for_prev, void *iterator, const char *key, size_t len)                       \
    X(void, iter_next, void *iterator)                                                             \
    X(void, iter_prev, void *iterator)                                                             \
    X(unsigned char, iter_valid, const void *iterator)                                             \
    X(const char *, iter_key, const void *iterator, size_t *len)                                   \
    X(const char *, iter_value, const void *iterator, size_t *len)                                 \
    X(void, iter_get_error, const void *iterator, char **error)                                    \
    X(void, iter_destroy, void *iterator)                                                          \
    X(void, options_set_num_levels, void *options, int levels)                                     \
    X(void, options_set_min_level_to_compress, void *options, int level)                           \
    X(void, options_set_max_bytes_for_level_base, void *options, uint64_t bytes)                   \
    X(void, options_set_max_bytes_for_level_multiplier, void *options, double factor)              \
    X(void, options_set_target_file_size_base, void *options, uint64_t bytes)                      \
    X(void, options_set_level0_file_num_compaction_trigger, void *options, int count)              \
    X(void, options_set_level0_slowdown_writes_trigger, void *options, int count)                  \
    X(void, options_set_level0_stop_writes_trigger, void *options, int count)                      \
    X(void, options_set_max_open_files, void *options, int count)                                  \
    X(void, options_set_bytes_per_sync, void *options, uint64_t bytes)                             \
    X(void, options_set_memtable_vector_rep, void *options)                                        \
    X(void, options_set_allow_concurrent_memtable_write, void *options, unsigned char value)       \
    X(void, block_based_options_set_block_size, void *table, size_t bytes)                         \
    X(void, block_based_options_set_pin_l0_filter_and_index_blocks_in_cache, void *table,          \
      unsigned char value)

/* Selects the functions to load in addition to the common ones. Loading only those of one use lets
 * `goblin-bench kv` measure older releases. */
enum gb_rocksdb_use { GB_ROCKSDB_FOR_OBJECTS, GB_ROCKSDB_FOR_KV };

struct gb_rocksdb_api {
    void *library; /* handle from dlopen */
#define GB_X(result, name, ...) result (*(name))(__VA_ARGS__);
    GB_ROCKSDB_COMMON(GB_X)
    GB_ROCKSDB_OBJECTS(GB_X)
    GB_ROCKSDB_KV(GB_X)
#undef GB_X
    /* NULL in releases that lack it. An `entry_bytes` of 0 lets the table grow as needed. */
    void *(*cache_create_hyper_clock)(size_t bytes, size_t entry_bytes);
    bool has_assertions;
};

/* Loads the library at `path` or, if `path` is NULL, the first of librocksdb.so.7.8 and
 * librocksdb.so that the dynamic linker finds. Errors: -ENOENT if there is no library, -ENOSYS if
 * it lacks a symbol; `error` has a message. */
int gb_rocksdb_api_open(struct gb_rocksdb_api *api, enum gb_rocksdb_use use, const char *path,
                        struct goblin_error *error);
void gb_rocksdb_api_close(struct gb_rocksdb_api *api);

/* Writes the path of the loaded library to `path`, with symbolic links resolved, or "" if it is
 * unknown. Used for the report's metadata. */
void gb_rocksdb_api_file(const struct gb_rocksdb_api *api, char *path, size_t path_len);

#endif
