/*
 * goblin-bench kv: measures several engines on small values and ordered keys. The steps follow Mark
 * Callaghan's published benchmarks of RocksDB releases; see docs/benchmarks/kv-benchmarks.md.
 *
 * A workload is a memory and I/O configuration. A step is one phase of the benchmark, such as a
 * fill or range scans. A task is one step on one engine.
 *
 *     kv_options.c  the command line
 *     kv.c          the main loop: for each workload, runs each step on every engine
 *     kv_run.c      runs one task, in a process of its own
 *     kv_thread.c   the threads of a task, which issue and verify the operations
 *     kv_step.c     the table of steps
 *     kv_values.c   generates and verifies keys and values
 *     kv_report.c   the JSON and the table
 *
 * The engine drivers are in bench/engines, behind the interface of kv_engine.h.
 */
#ifndef GB_BENCH_KV_H
#define GB_BENCH_KV_H

#include <limits.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "bench/engines/kv_engine.h"
#include "bench/kv/kv_step.h"
#include "goblin/error.h"

enum {
    GB_KV_COLUMNS_MAX = 16,
    GB_KV_STEPS_MAX = 32,
    GB_KV_LIBRARIES_MAX = 8,
    GB_KV_REPEAT_MAX = 100,
};

enum gb_kv_workload {
    GB_KV_BYRX,  /* "cached by RocksDB": all data fits in the engine's own cache */
    GB_KV_IOBUF, /* part of the data fits in memory; buffered I/O through the page cache */
    GB_KV_IODIR, /* part of the data fits in memory; direct I/O */
    GB_KV_WORKLOADS,
};

extern const char *const gb_kv_workload_names[GB_KV_WORKLOADS];

/* One build of an engine's library, as given to --rocksdb-lib. */
struct gb_kv_library {
    char label[32]; /* "" if the build has no label */
    const char *path;
};

/* The parsed command line. The table in kv_options.c describes each option. */
struct gb_kv_options {
    const struct gb_kv_ops *engines[GB_KV_COLUMNS_MAX];
    size_t engine_count;
    enum gb_kv_workload workloads[GB_KV_WORKLOADS];
    size_t workload_count;
    const struct gb_kv_step *steps[GB_KV_STEPS_MAX];
    size_t step_count;
    struct gb_kv_library rocksdb_libs[GB_KV_LIBRARIES_MAX];
    size_t rocksdb_lib_count;
    struct gb_kv_library leveldb_lib; /* a NULL path selects the default library */
    struct gb_kv_library lmdb_lib;
    const char *rocksdb_options;
    const char *dir;
    const char *json;
    uint64_t keys;
    uint64_t key_bytes;
    uint64_t value_bytes;
    double compression_ratio;
    double duration_s;
    double warm_s;
    double settle_s;
    uint64_t repeat;
    uint64_t threads;
    uint64_t range;
    uint64_t batch;
    uint64_t write_rate;
    uint64_t memory_bytes;    /* for byrx; 0: memory_ratio times the size of all keys and values */
    uint64_t io_memory_bytes; /* for iobuf and iodir; 0: io_memory_ratio times that size */
    double memory_ratio;
    double io_memory_ratio;
    double zipf;
    double size_factor;
    uint64_t block_bytes;
    uint64_t memtable_bytes;
    uint64_t file_bytes;
    uint64_t level_bytes;
    uint64_t background_jobs;
    double bloom_bits;
    uint64_t seed;
    bool keep;
};

/* Parses the command line. Returns 0, 1 after printing the help, or -EINVAL with a message that
 * names the flag, its limit and the remedy. */
int gb_kv_options_parse(struct gb_kv_options *options, int argc, char **argv,
                        struct goblin_error *error);

/* Returns the bytes of memory that each engine gets in `workload`. */
uint64_t gb_kv_options_memory(const struct gb_kv_options *options, enum gb_kv_workload workload);

/* ---- results -------------------------------------------------------------------------------- */

/* The result of one task. */
struct gb_kv_row {
    const char *engine;
    char version[64]; /* the engine's version, followed by the label of its build */
    enum gb_kv_workload workload;
    char step[32]; /* with a suffix if the step is repeated, as in "revrangeww#2" */
    uint64_t threads;
    uint64_t put_bytes;
    uint64_t memory_bytes;
    /* The cgroup's limit for engine and page cache together; 0: no limit. */
    uint64_t page_cache_bytes;
    struct gb_kv_step_result result;
};

/* Returns whether the row is invalid: the engine returned wrong bytes or versions, or lost
 * entries. */
bool gb_kv_row_is_void(const struct gb_kv_row *row);

/* Writes the rows to `path` as a JSON array of objects. Returns 0 or a negative errno. */
int gb_kv_report_json(const struct gb_kv_row *rows, size_t count, const char *path,
                      struct goblin_error *error);

/* Prints the report for a terminal: a table for each workload, Goblin's medians against those of
 * the best RocksDB, and any detected handicaps of the other engines (see peer.h). */
void gb_kv_report_print(const struct gb_kv_row *rows, size_t count, FILE *out);

/* Runs the command; argv[0] is "kv". Returns the exit code. */
int gb_cmd_kv(int argc, char **argv);

#endif
