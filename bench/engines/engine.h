/*
 * The interface through which the study and churn benchmarks drive a storage engine. "The study" is
 * the large-object benchmark of docs/benchmarks/study-benchmarks.md. The harness opens an engine,
 * puts objects from several threads, waits at a barrier until they would survive a restart, and
 * closes the engine. It then reopens the engine and gets objects from one thread, in ordered
 * chunks.
 *
 * Each engine runs in its own worker process, so that its memory can be measured separately. All
 * engines get the same memory budget. gb_engine_table lists and describes them. Two of them, `null`
 * and `control`, are "controls": they keep no values and only measure the harness or the device.
 *
 * Every call returns a result >= 0 on success, or a negative errno (or the engine's own negative
 * code). Calls that take `error` also describe the failure there.
 */
#ifndef GB_BENCH_ENGINE_H
#define GB_BENCH_ENGINE_H

#include <stddef.h>
#include <stdint.h>

#include "bench/engines/peer.h"
#include "goblin/error.h"

struct gb_engine_config {
    const char *dir; /* scratch directory for this engine only; exists and is initially empty */
    const char *rocksdb_lib;     /* path of the library; NULL: the dynamic linker finds it */
    const char *rocksdb_options; /* extra options for the tuned RocksDB engines; may be NULL */
    uint64_t memory_bytes;       /* memory budget */
    uint64_t objects;
    uint64_t bytes;             /* total size of all values */
    double scale;               /* factor applied to the study's memtable size */
    uint64_t disk_bytes;        /* limit on the store's disk space; 0: as much as its values need */
    bool keeps_all;             /* never evict live objects when the disk is full */
    unsigned workers;           /* number of threads that will put */
    uint64_t min_head_bytes;    /* minimum head under adaptive residency; 0: libgoblin's default */
    uint64_t first_chunk_bytes; /* size of the first read of a tail; 0: libgoblin's default */
    uint64_t link_rate_bps;     /* link rate, used only by goblin-link */
    /* Returns the size of object `number`. The controls need it because they keep no values. */
    uint64_t (*size_of)(void *arg, uint64_t number);
    void *size_arg;
};

/* The purpose for which an engine is opened. */
enum gb_engine_phase {
    GB_ENGINE_POPULATE, /* create a store in an empty directory, for puts */
    GB_ENGINE_REPLAY,   /* reopen the populated store, for gets */
    GB_ENGINE_CHURN,    /* reopen it for gets, while another thread puts */
};

/* An object's key. `number` is the object's index in the corpus, from 0; the controls identify
 * objects by it instead of by the key's bytes. */
struct gb_engine_key {
    const void *data;
    size_t len;
    uint64_t number;
};

/* A value that the harness produces on demand. `window` returns a pointer to `len` bytes of it from
 * `offset`, valid until the next call for the same value. */
struct gb_engine_value {
    uint64_t size;
    /* Returns NULL if memory runs out. */
    const void *(*window)(void *arg, uint64_t offset, size_t len);
    void *arg;
};

/* Receives the chunks of a value in order. `data` is valid only until the callback returns. It is
 * NULL if the engine keeps no values, and there is then nothing to verify. */
typedef void (*gb_engine_chunk_fn)(void *arg, const void *data, size_t len);

struct gb_engine_get {
    const struct gb_engine_key *key;
    gb_engine_chunk_fn chunk;
    void *arg;
    /* The harness is only verifying the value: do not count an access or fill a cache. */
    bool quiet;
};

enum gb_engine_get_result {
    GB_ENGINE_MISS = 0,
    GB_ENGINE_RAM = 1, /* no byte came from the device */
    GB_ENGINE_DISK = 2,
};

/* Statistics that the engine reports. The worker adds the kernel's counts for the process. */
struct gb_engine_stats {
    bool known; /* the four device_ fields are valid; otherwise the kernel's counts are used */
    uint64_t device_reads;
    uint64_t device_read_bytes;
    uint64_t device_writes;
    uint64_t device_write_bytes;
    /* Read calls made only for measurement; subtracted from the kernel's count. */
    uint64_t bench_reads;
    uint64_t promotions;
    uint64_t arena_moved_bytes;
    uint64_t memory_used_bytes; /* as counted by the engine; 0: not counted */
    /* The engine's own counts, valid even if `known` is false; 0: not reported. */
    uint64_t counted_user_bytes;  /* bytes of keys and values put since open */
    uint64_t counted_write_bytes; /* bytes written to the device since open */
    uint64_t live_bytes;          /* keys and values that a get would find */
    uint64_t disk_used_bytes;     /* disk space in use, including dead data */
    uint64_t disk_file_bytes;     /* size of the files, including preallocated space */
};

struct gb_engine_ops {
    const char *name;
    const char *describe;
    bool keeps_bytes; /* false for the controls, whose results cannot be verified */
    /* Maximum disk space needed, as a multiple of the total size of the values. */
    double load_factor; /* to write every value once */
    double disk_factor; /* when values are overwritten */

    /* Opens the engine for `phase`. Owns: the caller owns *engine until it calls close. */
    int (*open)(void **engine, const struct gb_engine_config *config, enum gb_engine_phase phase,
                struct goblin_error *error);

    /* Stores one object. Threads: up to config->workers at once; each passes its own number, from
     * 0, as `worker`. */
    int (*put)(void *engine, unsigned worker, const struct gb_engine_key *key,
               const struct gb_engine_value *value);

    /* Waits until all puts are on the device and no background work is left. */
    int (*barrier)(void *engine, struct goblin_error *error);

    /* Waits until a reopened engine has read its resident bytes back into RAM. NULL if the engine
     * does no warming. */
    int (*warm)(void *engine);

    /* Passes the value to get->chunk and returns an enum gb_engine_get_result. Threads: only one
     * thread calls it. */
    int (*get)(void *engine, const struct gb_engine_get *get);

    /* Measures the mean time to read a tail of `bytes` bytes in the way get would, over `count`
     * reads at random offsets derived from `seed`. NULL in every engine but the control. Units:
     * microseconds. */
    int (*probe)(void *engine, uint64_t bytes, unsigned count, uint64_t seed, double *mean_us);

    /* Returns the engine's version and handicaps (peer.h). NULL if the engine is not a peer. */
    const struct gb_peer *(*peer)(void *engine);

    void (*stats)(void *engine, struct gb_engine_stats *stats);
    int (*close)(void *engine);
};

/* All engines, in the order of the reports, terminated by NULL. */
extern const struct gb_engine_ops *const gb_engine_table[];

enum { GB_ENGINES_MAX = 16 }; /* exceeds the number of engines in the table */

/* Returns the engine with the given name, or NULL. */
const struct gb_engine_ops *gb_engine_find(const char *name, size_t len);

/* Appends the engines named in the comma-separated `names` to `engines`, skipping duplicates, and
 * updates *count. The array must have GB_ENGINES_MAX elements. Errors: -EINVAL for an unknown name;
 * `error` lists the valid ones. */
int gb_engine_list(const struct gb_engine_ops **engines, size_t *count, const char *names,
                   struct goblin_error *error);

/* The study's sizes of heads and tail reads, for every engine that has them. */
enum {
    GB_ENGINE_HEAD_BYTES = 16 << 10,
    GB_ENGINE_FIRST_CHUNK_BYTES = 64 << 10,
    GB_ENGINE_CHUNK_BYTES = 256 << 10,
    /* Tail reads in flight. */
    GB_ENGINE_DEPTH = 4,
    /* A value too large for one put is written in pieces of this size. */
    GB_ENGINE_PIECE_BYTES = 1 << 20,
};

extern const struct gb_engine_ops gb_engine_null;
extern const struct gb_engine_ops gb_engine_control;
extern const struct gb_engine_ops gb_engine_goblin_fixed;
extern const struct gb_engine_ops gb_engine_goblin_link;
extern const struct gb_engine_ops gb_engine_goblin_unsafe;
extern const struct gb_engine_ops gb_engine_goblin;
extern const struct gb_engine_ops gb_engine_rocksdb;
extern const struct gb_engine_ops gb_engine_rocksdb_bloom;
extern const struct gb_engine_ops gb_engine_rocksdb_blob;
extern const struct gb_engine_ops gb_engine_rocksdb_cached;
extern const struct gb_engine_ops gb_engine_rocksdb_blob_cached;
extern const struct gb_engine_ops gb_engine_rocksdb_tuned;
extern const struct gb_engine_ops gb_engine_rocksdb_blob_tuned;

#endif
