/*
 * The Redis simulator tests Goblin's Redis server against a model, under crashes and other faults.
 *
 * It runs the server's real sessions, commands, scripts and transactions on a simulated disk, in
 * one thread. One seed decides every choice, so a failure can be repeated. A seed plays a series of
 * *trials*: a few clients send transactions while a fault may strike, then all keys are read back,
 * and the model checks that some order of the transactions explains every reply. The server
 * advances in *steps*, each of which is one action of a connection, of the event loop or of a
 * worker. docs/internals/testing.md says what the simulator covers.
 *
 * This header has the state and the functions that its files share:
 *
 *   run.c        plays one seed: it chooses the faults of each trial, and checks the result
 *   workload.c   draws random transactions
 *   wire.c       encodes them, and decodes their replies
 *   conn.c       takes the place of the server's connections
 *   host.c       opens the server, and takes the place of its threads
 *   model.c      decides whether the replies are right
 */
#ifndef GB_SIM_REDIS_SIM_H
#define GB_SIM_REDIS_SIM_H

#include "base/rng.h"
#include "server/conn/conn.h"
#include "server/loop/work.h"
#include "sim/disk/simdisk.h"
#include "sim/redis/model.h"

#define SIM_CLIENTS  3u
#define SIM_JOBS_MAX 64u

struct sim_bytes {
    char *data;
    size_t len;
    size_t capacity;
};

/* A client and the server's end of its connection. */
struct gb_conn {
    void *session;
    struct sim_bytes input; /* everything that the client sends */
    size_t arrived;         /* the server has received this much of the input */
    size_t consumed;        /* the session has used this much of it */
    size_t wanted;          /* the session runs again once so many bytes are unconsumed */
    struct sim_bytes output;
    size_t delivered; /* the client has received this much of the output */
    unsigned pauses;
    bool is_held;     /* the session holds the output back, and may still retract it */
    bool awaits_save; /* changes must be protected from a kill before the output leaves */
    bool is_closed;
    struct {
        struct gb_stream *stream;
        uint64_t left_bytes;
        void (*done)(struct gb_conn *conn, struct gb_stream *stream, int result);
    } upload;
};

/* What the seeds have done, for the summary. */
struct sim_totals {
    uint64_t txns;
    uint64_t pieces;       /* transactions that were too large for one atomic batch */
    uint64_t loop_batches; /* batches that the event loop committed without a worker */
    uint64_t tables;       /* parts of large collections that were checked for leaks */
    uint64_t uploads;
    uint64_t refusals;
    uint64_t disk_errors;
    uint64_t crashes;
};

struct sim {
    struct gb_rng rng;
    bool is_traced;
    char failure[256]; /* empty while all is well */
    struct sim_totals *totals;
    uint64_t entropy; /* the generator behind getrandom */
    int64_t monotonic_ns;
    int64_t reading_ns; /* each reading of the monotonic clock advances it by this */
    int64_t wall_ms;

    struct gb_io *disk;
    uint64_t crashes; /* the disk's count of crashes when the server started */
    struct goblin_options options;
    struct goblin *store;
    struct gb_limits limits;
    struct gb_suspects suspects;
    struct gb_context context;
    struct gb_loop *loop;
    struct gb_redis *redis;
    struct gb_conn conns[SIM_CLIENTS];

    struct gb_job *jobs[SIM_JOBS_MAX]; /* submitted, and not yet begun by a worker */
    unsigned job_count;
    unsigned workers;     /* the number of jobs that have begun and not ended */
    bool is_on_worker;    /* the code that is running now belongs to a job */
    uint64_t taken_bytes; /* of the network pool, by imaginary other clients */
    /* The process is killed, and the wall clock advances, after this many more steps; 0 means
     * never. With `counts_only_in_jobs`, only the interruptions of a worker's job count, so that
     * both events happen in the middle of a transaction. */
    bool counts_only_in_jobs;
    uint64_t steps_to_kill;
    uint64_t steps_to_expiry;

    struct model model;
    struct model_trial trial;
};

/* The state is global, because the functions that replace those of the server and the C library
 * have no argument for it. */
extern struct sim sim;

/* ---- run.c ---------------------------------------------------------------------------------- */

/* Returns false after a failure, which sim.failure describes. */
bool sim_run(uint64_t seed, bool is_traced, struct sim_totals *totals);
/* These draw from the seed's generator: a number below `bound`, and true with a given chance. */
unsigned sim_below(uint64_t bound);
bool sim_chance(unsigned percent);
[[gnu::format(printf, 1, 2)]] void sim_trace(const char *format, ...);
[[gnu::format(printf, 1, 2)]] void sim_fail(const char *format, ...);

/* ---- workload.c ----------------------------------------------------------------------------- */

#define SIM_TTL_MS 1000 /* the wall clock moves in steps of this */

/* Fills in the transactions of sim.trial. */
void sim_workload_draw(void);

/* ---- wire.c --------------------------------------------------------------------------------- */

void sim_bytes_append(struct sim_bytes *bytes, const void *data, size_t len);
/* Chooses the names of the members, of sim.model.member_bytes each. */
void sim_wire_name_members(void);
/* Appends a transaction to its client's input, and draws the bytes of its strings. */
void sim_wire_send(struct model_txn *txn);
/* Records in `txn` the replies that its client has received from *offset on, and advances *offset.
 * Returns NULL, or the text of an error that the commands alone cannot explain, such as a lack of
 * memory or a missing reply. */
const char *sim_wire_receive(struct model_txn *txn, size_t *offset);

/* ---- conn.c --------------------------------------------------------------------------------- */

void sim_conn_open(struct gb_conn *conn);
void sim_conn_close(struct gb_conn *conn);
/* Does one thing that the connection is ready for. Returns false if there is none. */
bool sim_conn_step(struct gb_conn *conn);
bool sim_conn_is_finished(const struct gb_conn *conn);

/* ---- host.c --------------------------------------------------------------------------------- */

/* Opens the store and starts the server, or fails the run. */
bool sim_host_start(void);
/* Frees the server and the store without writing anything. */
void sim_host_stop(void);
/* Returns whether the process has been killed, or the power has failed. The server then runs on
 * until it can be freed, but it reaches neither the disk nor a client. */
bool sim_host_is_dead(void);
/* Runs the server until all clients are served, and at least `ms` have passed for its timers. */
void sim_host_serve(int64_t ms);

#endif
