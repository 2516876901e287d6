/*
 * The scale cases of goblin-bench cluster, which share one cluster with more data than memory.
 *
 * Errors: a function that takes a run describes every failure in run->error.
 * Threads: the main thread, unless stated otherwise.
 */
#ifndef GB_BENCH_CLUSTER_SCALE_H
#define GB_BENCH_CLUSTER_SCALE_H

#include "base/json.h"
#include "bench/cluster/cluster.h"

#define GB_SCALE_BATCH_KEYS    128u /* etcd's limit for a transaction */
#define GB_SCALE_FIGURES_MAX   20u
#define GB_SCALE_MEMCACHE_PORT 7004u

/* One case on one cluster. A failed case keeps the figures that it had measured. */
struct gb_scale_run {
    struct gb_cbench_nodes *nodes; /* NULL once the case has ended */
    enum gb_cbench_system_id system;
    enum gb_cbench_topology topology;
    const char *name;
    struct {
        char name[40];
        double value;
    } figures[GB_SCALE_FIGURES_MAX];
    size_t figure_count;
    int status;
    struct goblin_error error;
};

struct gb_scale_runs {
    struct gb_scale_run list[GB_CBENCH_TOPOLOGIES * GB_CBENCH_SYSTEMS *
                             (1 + GB_CBENCH_CASES - GB_CBENCH_WATCH_START)];
    size_t count;
};

/* A summary of a set of objects, which does not depend on their order. */
struct gb_scale_digest {
    uint64_t keys;
    uint64_t key_checksum;
    uint64_t value_bytes;
};

/* A watcher of one prefix. It must outlive its connection. */
struct gb_scale_watch {
    void *connection;
    char prefix[3]; /* two hexadecimal digits */
    int64_t until_ns;
    struct gb_scale_digest received;
    int64_t synced_ns;         /* 0: not synced */
    struct goblin_error error; /* why the watch ended; empty: it has not */
};

/* The part of a system's driver that only these cases need. */
struct gb_scale_driver {
    /* Like submit(), for a transaction of up to GB_SCALE_BATCH_KEYS puts. The request's key and
     * value each consist of `count` parts of equal length. */
    int (*put_batch)(void *connection, struct gb_cbench_request *request, size_t count);
    /* Returns whether node `id` serves a linearizable read, and so has all earlier writes. */
    bool (*is_current)(unsigned id);
    /* Ensures that the stopped node `id` will need a full copy. */
    int (*force_copy)(struct gb_scale_run *run, unsigned id);
    /* Reads and discards a backup from the leader, and adds its length to *bytes. */
    int (*backup)(struct gb_scale_run *run, uint64_t *bytes);
    /* Receives the prefix's objects and establishes its watch. Blocks. Threads: any. */
    void (*sync)(struct gb_scale_watch *watch);
    const char *copy_begun_metric; /* positive while a node receives a copy */
    const char *copies_metric;     /* copies that a node has received since its start */
};

static inline struct goblin_slice gb_scale_part(struct goblin_slice all, size_t i, size_t count)
{
    return (struct goblin_slice){(const char *)all.data + all.len / count * i, all.len / count};
}

/* ---- scale.c ------------------------------------------------------------------------------- */

/* Fills the cluster and runs the selected cases, also after one has failed. */
void gb_scale_measure(struct gb_cbench_nodes *nodes, struct gb_scale_runs *runs);
void gb_scale_print(FILE *out, const struct gb_scale_runs *runs);
void gb_scale_write_json(struct gb_json *json, const struct gb_scale_runs *runs);

/* Adds the figure GROUP_NAME, unless `value` is not finite. */
void gb_scale_report(struct gb_scale_run *run, const char *group, const char *name, double value);
/* Returns the time at which a wait that begins now has lasted for --timeout. */
int64_t gb_scale_deadline(const struct gb_scale_run *run);
/* Returns whether the deadline has passed or the user has interrupted. Threads: any. */
bool gb_scale_is_late(int64_t until_ns);
double gb_scale_seconds_since(int64_t start_ns);
/* Sleeps. Fails early if a node has ended, or after an interrupt. */
int gb_scale_sleep(struct gb_scale_run *run, double seconds);
int gb_scale_wait_current(struct gb_scale_run *run, unsigned id);
/* Returns the share of the value bytes that the leader has in RAM; NaN for etcd. */
double gb_scale_resident_share(const struct gb_cbench_nodes *nodes);

/* ---- scale_writer.c ------------------------------------------------------------------------ */

/* Writes random values on a thread, which owns the results until gb_scale_writer_finish. */
struct gb_scale_writer {
    unsigned in_flight_max;
    unsigned batch_keys; /* 0: single puts of random keys; else batches of the keys in order */
    uint64_t per_s;      /* requests; 0: as many as in_flight_max allows */
    uint64_t keys;       /* the writer ends after this many; 0: at gb_scale_writer_finish */

    /* Results, which accumulate over several starts. */
    struct gb_histogram latency_ns; /* of the successful requests */
    uint64_t failed;
    double seconds;
    struct goblin_error last_error;

    struct gb_scale_sender *sender;
};

/* Connects to node `id` and starts to write. */
int gb_scale_writer_start(struct gb_scale_writer *writer, struct gb_scale_run *run, unsigned id);
/* Waits for the last response. Accepts a writer that has not been started. */
void gb_scale_writer_finish(struct gb_scale_writer *writer);
/* Writes writer->keys keys at the leader, and fails unless all requests succeed. */
int gb_scale_writer_run(struct gb_scale_writer *writer, struct gb_scale_run *run);

/* ---- the cases ----------------------------------------------------------------------------- */

void gb_scale_digest_add(struct gb_scale_digest *digest, struct goblin_slice key,
                         size_t value_bytes);
int gb_scale_watch_start(struct gb_scale_run *run);
int gb_scale_backup(struct gb_scale_run *run);
int gb_scale_copy(struct gb_scale_run *run);
int gb_scale_idle_copy(struct gb_scale_run *run);
int gb_scale_routers(struct gb_scale_run *run);
int gb_scale_restart(struct gb_scale_run *run);

#endif
