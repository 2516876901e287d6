/*
 * The interface through which `goblin-bench kv` drives a key-value engine: put, get, multi-get,
 * range scans in either direction, and waiting for background writes to finish.
 *
 * Each step of the benchmark opens the engine in a separate process. Each reading thread has its
 * own session; any thread may call put on the engine itself. Every call returns a result >= 0 on
 * success, or a negative errno (or the engine's own negative code). Calls that take `error` also
 * describe the failure there.
 */
#ifndef GB_BENCH_KV_ENGINE_H
#define GB_BENCH_KV_ENGINE_H

#include <stddef.h>
#include <stdint.h>

#include "bench/engines/peer.h"
#include "goblin/error.h"

enum { GB_KV_BATCH_MAX = 128 }; /* maximum entries in a range, or keys in a multi-get */

struct gb_kv_bytes {
    const void *data;
    size_t len;
};

struct gb_kv_config {
    const char *dir;     /* an existing directory for this engine only */
    const char *library; /* path of the engine's library; NULL: the dynamic linker finds it */
    const char *rocksdb_options; /* extra options for rocksdb-tuned; may be NULL */
    bool create;                 /* `dir` is empty: create the database */
    bool loading;                /* the step only puts, in key order and from one thread */
    bool direct;                 /* use direct I/O instead of the page cache */
    bool compress;
    uint64_t memory_bytes; /* budget for caches and all other memory that the engine can limit */
    uint64_t keys_most;    /* maximum number of keys that the database will ever hold */
    uint64_t key_bytes;
    uint64_t value_bytes;
    unsigned threads; /* number of reading threads */
    /* Size of a fixed-size store, as a multiple of the size of keys_most keys and values. */
    double size_factor;
    uint64_t block_bytes; /* this and the following fields are for log-structured merge trees */
    uint64_t memtable_bytes;
    uint64_t file_bytes;
    uint64_t level_bytes; /* size of level 1 */
    uint64_t background_jobs;
    double bloom_bits;
};

/* Receives one entry. `key` and `value` are valid only until the callback returns. */
typedef void (*gb_kv_entry_fn)(void *arg, struct gb_kv_bytes key, struct gb_kv_bytes value);

struct gb_kv_engine_range {
    /* The range begins with the first key >= `from` or, in reverse, with the last key <= `from`. */
    struct gb_kv_bytes from;
    unsigned count; /* maximum number of entries, up to GB_KV_BATCH_MAX */
    bool reverse;
};

struct gb_kv_ops {
    const char *name;
    const char *describe;
    bool direct; /* supports direct I/O */

    /* Opens the database. Owns: the caller owns *engine until it calls close. */
    int (*open)(void **engine, const struct gb_kv_config *config, struct goblin_error *error);
    int (*close)(void *engine);

    /* Creates the session of one reading thread; detach frees it. If attach is NULL, the engine
     * pointer serves as the session. */
    int (*attach)(void *engine, void **session);
    void (*detach)(void *session);

    int (*put)(void *engine, struct gb_kv_bytes key, struct gb_kv_bytes value);

    /* Passes the key's entry to `entry`. Returns 1, or 0 for a miss. */
    int (*get)(void *session, struct gb_kv_bytes key, gb_kv_entry_fn entry, void *arg);

    /* Passes the entries that exist to `entry`, in the order of `keys`, and returns their number.
     * NULL if the engine has no multi-get; the caller then makes one get per key. */
    int (*multiget)(void *session, const struct gb_kv_bytes *keys, unsigned count,
                    gb_kv_entry_fn entry, void *arg);

    /* Passes the entries of the range to `entry`, in the range's order, and returns their
     * number. */
    int (*scan)(void *session, const struct gb_kv_engine_range *range, gb_kv_entry_fn entry,
                void *arg);

    /* Starts all outstanding writes and, if the engine can detect their end, waits for them, but
     * not beyond `until_ns` (CLOCK_MONOTONIC). NULL if the engine has no such call. */
    int (*settle)(void *engine, uint64_t until_ns, struct goblin_error *error);

    /* Writes the engine's version to `text`, such as "7.8.3", or "?" if it is unknown. */
    void (*version)(void *engine, char *text, size_t text_len);

    /* Returns a bit set of enum gb_peer_handicap. NULL if no handicap can be detected. */
    unsigned (*handicaps)(void *engine);
};

/* All engines, in the order of --help, terminated by NULL. */
extern const struct gb_kv_ops *const gb_kv_table[];

/* Returns the engine with the given name, or NULL. */
const struct gb_kv_ops *gb_kv_find(const char *name, size_t len);

extern const struct gb_kv_ops gb_kv_goblin;
extern const struct gb_kv_ops gb_kv_goblin_packed;
extern const struct gb_kv_ops gb_kv_goblin_unsafe;
extern const struct gb_kv_ops gb_kv_rocksdb;
extern const struct gb_kv_ops gb_kv_rocksdb_tuned;
extern const struct gb_kv_ops gb_kv_leveldb;
extern const struct gb_kv_ops gb_kv_lmdb;

#endif
