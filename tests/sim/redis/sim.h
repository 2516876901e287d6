/*
 * The Redis simulator runs the server's real sessions, commands, scripts and transactions on the
 * simulated disk, in one thread. docs/internals/testing.md says what it covers.
 *
 *   run.c        plays one seed: it chooses the faults of each trial, and checks the result
 *   workload.c   draws transactions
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
    struct sim_bytes input;
    size_t arrived;
    size_t consumed;
    size_t wanted; /* the session runs again once so many bytes are unconsumed */
    struct sim_bytes output;
    size_t delivered; /* the client has received this much of the output */
    unsigned pauses;
    bool is_held;
    bool awaits_save;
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
    uint64_t pieces;
    uint64_t loop_batches;
    uint64_t tables;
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
    uint64_t entropy;
    int64_t monotonic_ns;
    int64_t reading_ns; /* by which each reading advances that clock */
    int64_t wall_ms;

    struct gb_io *disk;
    uint64_t crashes; /* of the disk, when the server started */
    struct goblin_options options;
    struct goblin *store;
    struct gb_limits limits;
    struct gb_suspects suspects;
    struct gb_context context;
    struct gb_loop *loop;
    struct gb_redis *redis;
    struct gb_conn conns[SIM_CLIENTS];

    struct gb_job *jobs[SIM_JOBS_MAX]; /* that no worker has begun */
    unsigned job_count;
    unsigned workers;     /* that are in the middle of a job */
    bool is_on_worker;    /* the code that is running now belongs to a job */
    uint64_t taken_bytes; /* of the network pool, by imaginary other clients */
    /* A kill and an advance of the wall clock happen after so many more steps; 0: never. If only
     * those within jobs count, they happen in the middle of a transaction. */
    bool counts_only_in_jobs;
    uint64_t steps_to_kill;
    uint64_t steps_to_expiry;

    struct model model;
    struct model_trial trial;
};

/* The functions that replace those of the server and the C library have no argument for it. */
extern struct sim sim;

/* ---- run.c ---------------------------------------------------------------------------------- */

/* Returns false after a failure, which sim.failure describes. */
bool sim_run(uint64_t seed, bool is_traced, struct sim_totals *totals);
unsigned sim_below(uint64_t bound);
bool sim_chance(unsigned percent);
__attribute__((format(printf, 1, 2))) void sim_trace(const char *format, ...);
__attribute__((format(printf, 1, 2))) void sim_fail(const char *format, ...);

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
/* Notes the replies that have reached the client from *offset on, and advances that. Returns the
 * text of an error that no command gives by itself, or NULL. */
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
/* Frees both without writing anything. */
void sim_host_stop(void);
/* Returns whether the process has been killed, or the power has failed. The server then runs on
 * until it can be freed, but it reaches neither the disk nor a client. */
bool sim_host_is_dead(void);
/* Runs the server until all clients are served, and at least `ms` have passed for its timers. */
void sim_host_serve(int64_t ms);

#endif
