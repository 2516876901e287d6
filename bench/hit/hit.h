/*
 * Declares what the files of `goblin-bench hit-ratio` share. That command replays the same requests
 * through Goblin, ideal caches, memcached and Valkey, and compares their hit ratios.
 * docs/benchmarks/hit-ratio-benchmarks.md describes the method.
 *
 * - A *trace* is the list of requests. Each is an upload, or a get that is followed by a put if it
 *   misses.
 * - An *ideal* cache is a simulation of one eviction policy, with no overhead for keys or metadata.
 *   The others are *real* caches.
 * - A *row* is the result of one cache, and becomes a line of the printed table.
 * - A trace may begin with a *warm-up*, whose requests are not counted. It may end with a *sample*:
 *   gets that are sent once before the cache is killed and once after its restart, to show how much
 *   survives.
 *
 * Each cache has a driver, gb_hit_*_run. It passes its functions to the replay as a struct
 * gb_hit_cache, and fills in a row.
 *
 * Threads: one. Errors: a negative code, which `error` explains where there is more to report.
 */
#ifndef GB_BENCH_HIT_H
#define GB_BENCH_HIT_H

#include "bench/hit/hit_trace.h"
#include "bench/workload/payload.h"

#include <inttypes.h>

#include <goblin/options.h>

/* Begins the `note` of a real cache. Its arguments are left_disk, left_ram and the refused puts. */
#define GB_HIT_NOTE_FORMAT "%" PRIu64 " evicted for disk, %" PRIu64 " for RAM, %" PRIu64 " refused"

/* The command's flags. The table in hit.c has their help texts. */
struct gb_hit_options {
    const char *dir;
    const char *json;
    const char *trace;
    int workload; /* 0: all; otherwise 1 + enum gb_hit_workload */
    double scale;
    uint64_t seed;
    uint64_t size_bytes;
    uint64_t memory_bytes;
    int index;      /* 0: hashed, 1: packed */
    double percent; /* the store's size in percent of all objects' bytes; 0: not given */
    const char *memcached;
    const char *memcached_options;
    uint64_t memcached_pause_ms; /* time for it to write to disk, for each MiB put */
    bool no_memcached;
    const char *valkey;
};

/* A real cache's own statistics. */
struct gb_hit_counters {
    uint64_t objects;
    uint64_t left_disk; /* objects evicted for lack of disk */
    uint64_t left_ram;  /* objects evicted for lack of RAM */
    /* The hits that read the drive, and the bytes written to it. In a struct gb_hit_row, both
     * leave out the warm-up. */
    uint64_t drive_hits;
    uint64_t written_bytes;
};

/* The result of one cache. Zero it before use. */
struct gb_hit_row {
    uint64_t gets; /* 0: not measured, for the reason in `note` */
    uint64_t get_bytes;
    uint64_t hits;
    uint64_t hit_bytes;
    uint64_t put_bytes;        /* of keys and values */
    uint64_t hits_before_kill; /* of the trace's sample */
    uint64_t hits_after_kill;
    struct gb_hit_counters counters;
    double live_share;          /* the mean share of the store in keys and values; 0: unknown */
    double write_amplification; /* device bytes for each byte put; 0: unknown */
    char note[640];
};

/* The functions through which the replay uses a cache. Each receives `arg`. */
struct gb_hit_cache {
    /* Returns GOBLIN_OK, GOBLIN_MISS or an error. */
    int (*get)(void *arg, const struct gb_hit_object *object);
    /* It is not an error if the cache refuses the value. */
    int (*put)(void *arg, const struct gb_hit_object *object);
    /* Sets the counters that the cache has. Only gb_hit_replay_part needs it. */
    int (*count)(void *arg, struct gb_hit_counters *counters);
    void *arg;
};

/* Replays a trace and counts the hits. Errors: those of get and put; -EINTR after a signal. */
int gb_hit_replay(const struct gb_hit_trace *trace, const struct gb_hit_cache *cache,
                  struct gb_hit_row *row);

enum gb_hit_policy { GB_HIT_FIFO, GB_HIT_LRU, GB_HIT_S3_FIFO };

/* Measures an ideal cache, which has all of `capacity_bytes` for values. */
int gb_hit_ideal_run(const struct gb_hit_trace *trace, enum gb_hit_policy policy,
                     uint64_t capacity_bytes, struct gb_hit_row *row);

/* A trace with a sample takes two runs in the same directory. */
enum gb_hit_part {
    GB_HIT_WHOLE,
    GB_HIT_BEFORE_KILL, /* the whole trace, and then the cache gets SIGKILL */
    GB_HIT_AFTER_KILL,  /* the sample again */
};

/* The inputs for measuring a real cache. */
struct gb_hit_run {
    const struct gb_hit_options *options;
    const struct gb_hit_trace *trace;
    struct gb_payload_window *values; /* supplies the bytes of the values */
    const char *dir;                  /* a new directory, which the caller removes */
    enum gb_hit_part part;
};

/* Like gb_hit_replay, for the run's part of the trace. Also fills the row's counters. */
int gb_hit_replay_part(const struct gb_hit_run *run, const struct gb_hit_cache *cache,
                       struct gb_hit_row *row);

/* Measures Goblin's library, as a cache with the given kind of index. */
int gb_hit_goblin_run(const struct gb_hit_run *run, enum goblin_index index, struct gb_hit_row *row,
                      struct goblin_error *error);

/* How memcached uses extstore, its storage for values on disk. */
enum gb_hit_extstore {
    GB_HIT_EXTSTORE_OFF,
    GB_HIT_EXTSTORE_LAZY,  /* writes values when RAM is short */
    GB_HIT_EXTSTORE_EAGER, /* writes them as soon as it can */
};

/* These start the server and measure it. If the program is absent or fails, the row's note reports
 * that, and the result is no error. Valkey needs a trace with TTLs. Errors: -EINTR. */
int gb_hit_memcached_run(const struct gb_hit_run *run, enum gb_hit_extstore extstore,
                         struct gb_hit_row *row);
int gb_hit_valkey_run(const struct gb_hit_run *run, struct gb_hit_row *row);

/* Runs the command; argv[0] is "hit-ratio". Returns an exit code. */
int gb_cmd_hit_ratio(int argc, char **argv);

#endif
