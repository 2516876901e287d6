/*
 * Worker processes. Each engine runs in its own process, so that its memory can be measured
 * separately.
 *
 * The parent forks all workers while it still has only one thread. It then sends each worker
 * commands, called orders, over a socket pair, and reads one reply to each. A worker records the
 * timings of its requests in memory that all workers share with the parent, so only one worker may
 * replay at a time. A worker touches every page of that memory before it reports that it is ready.
 * Any later growth of its resident size can therefore be attributed to the engine.
 *
 *     worker.c           both sides of the socket
 *     worker_populate.c  fills an engine
 *     worker_replay.c    replays the study's requests and verifies values
 *     worker_churn.c     reads during overwrites (churn_store.h)
 */
#ifndef GB_BENCH_WORKER_H
#define GB_BENCH_WORKER_H

#include <limits.h>
#include <stdatomic.h>
#include <stdint.h>
#include <sys/types.h>

#include "bench/engines/engine.h"
#include "bench/report/link.h"
#include "bench/workload/content.h"
#include "bench/workload/corpus.h"
#include "goblin/error.h"

/* ---- memory shared with the parent ---------------------------------------------------------- */

/* The outcome of one replayed request. Times count from the start of the request. */
struct gb_worker_record {
    uint64_t first_ns; /* time of the first chunk's callback */
    uint64_t last_ns;  /* time of the last chunk's callback; for a miss, of the get's return */
    uint64_t bytes;    /* bytes delivered */
    uint32_t chunk_count;
    uint8_t answer; /* the result of the get: enum gb_engine_get_result */
    uint8_t is_bad; /* the length or the sampled bytes did not match the object */
};

struct gb_churn_store;

struct gb_worker_shared {
    _Atomic uint64_t done_bytes; /* progress of the current order, for display only; relaxed */
    uint64_t mapped_bytes;
    uint64_t record_capacity;
    uint64_t chunk_capacity;
    struct gb_worker_record *records;
    struct gb_chunk *chunks; /* the chunks of all records, in record order */
};

/* Maps shared memory for replaying a slice of the schedule with up to `requests` requests and
 * `bytes` bytes. Owns: the caller frees it with gb_worker_shared_destroy. Errors: returns NULL and
 * sets errno. */
struct gb_worker_shared *gb_worker_shared_create(uint64_t requests, uint64_t bytes);
void gb_worker_shared_destroy(struct gb_worker_shared *shared);

/* ---- orders and replies -------------------------------------------------------------------- */

enum gb_worker_order_kind {
    GB_WORKER_POPULATE, /* open the engine, put every object, run the barrier, close */
    GB_WORKER_REOPEN,   /* open the engine, make one get, wait for warming */
    GB_WORKER_PROBE,    /* time `count` reads of tails of `first` bytes */
    GB_WORKER_REPLAY,   /* replay requests [first, first + count) of the schedule */
    GB_WORKER_VERIFY,   /* verify every byte of every object */
    GB_WORKER_AGE,      /* age the store: overwrite `count` bytes at full speed */
    GB_WORKER_PHASE,    /* measure `count` seconds in the enum gb_churn_phase `first` */
    GB_WORKER_SETTLE,   /* run the barrier, then wait until writes have stopped */
    GB_WORKER_INSPECT,  /* verify every byte and the version of every object */
    GB_WORKER_END,      /* close the engine; the process exits after its reply */
};

/* A command for a worker. The meaning of `first` and `count` depends on `verb`; see above. */
struct gb_worker_order {
    enum gb_worker_order_kind verb;
    uint64_t first;
    uint64_t count;
};

/* The reply to an order. Fields that do not apply to the order are zero. */
struct gb_worker_reply {
    int result; /* 0, or a negative error that is described in `error` */
    struct goblin_error error;
    double seconds; /* POPULATE: includes barrier and close; REOPEN: includes the first get */
    double barrier_seconds; /* POPULATE */
    double warm_seconds;    /* REOPEN */
    struct gb_peer peer;    /* REOPEN */
    double probe_us;        /* PROBE */
    uint64_t harness_bytes; /* resident memory that belongs to the harness, not to the engine */
    uint64_t peak_bytes; /* the engine's peak resident memory since the last POPULATE or REOPEN */
    uint64_t verified_bytes;
    uint64_t verify_failures;
    struct gb_engine_stats device; /* increase during this order, excluding verification reads */
};

/* ---- the parent's side ---------------------------------------------------------------------- */

struct gb_worker {
    const struct gb_engine_ops *ops;
    struct gb_engine_config config;
    char dir[PATH_MAX];
    const struct gb_schedule *schedule;
    const struct gb_content *content;
    struct gb_worker_shared *shared;
    struct gb_churn_store *churn; /* this worker's churn state; NULL if it replays a schedule */
    uint64_t verify_every;        /* verify the whole object after every nth request; 0: never */
    pid_t pid;
    int fd;
};

/* Forks the worker process. The caller has set all fields but pid and fd. The worker sends a first
 * reply when it is ready, ignores SIGINT and is killed when its parent dies. Threads: call before
 * any other thread is started. */
int gb_worker_start(struct gb_worker *worker, struct goblin_error *error);

/* Sends an order without waiting for its reply. Returns 0, or a negative errno with a message. */
int gb_worker_send(struct gb_worker *worker, const struct gb_worker_order *order,
                   struct goblin_error *error);
/* Waits up to `timeout_ms` for a reply. Returns 1 with the reply, 0 if there is none yet, or a
 * negative error. If the order failed or the worker died (-ECHILD), `error` has a message. */
int gb_worker_receive(struct gb_worker *worker, int timeout_ms, struct gb_worker_reply *reply,
                      struct goblin_error *error);

/* Kills the process if it is still running, and waits for it. Does nothing if it never started. */
void gb_worker_stop(struct gb_worker *worker);

/* ---- the worker's side ---------------------------------------------------------------------- */

struct gb_worker_state {
    const struct gb_worker *worker;
    void *engine; /* NULL while the engine is closed */
    /* Buffers that produce the objects' bytes, one for each populating thread. After populating
     * only [0] is kept, for verification and overwrites. */
    struct gb_content_window *windows;
    unsigned window_count;
    uint64_t probes; /* number of probes so far; seeds the next, so that each reads other offsets */
    uint64_t harness_bytes;
};

/* Execute one order each. The caller has zeroed `reply`, and stores the return value in
 * reply->result. */
int gb_worker_populate(struct gb_worker_state *state, struct gb_worker_reply *reply);
int gb_worker_replay(struct gb_worker_state *state, const struct gb_worker_order *order,
                     struct gb_worker_reply *reply);
int gb_worker_verify(struct gb_worker_state *state, struct gb_worker_reply *reply);

/* Execute the orders of the churn benchmark, like the functions above. The worker must have
 * `churn`. All but gb_worker_inspect update churn->counts before they return successfully. */
int gb_worker_age(struct gb_worker_state *state, const struct gb_worker_order *order,
                  struct gb_worker_reply *reply);
int gb_worker_phase(struct gb_worker_state *state, const struct gb_worker_order *order,
                    struct gb_worker_reply *reply);
int gb_worker_settle(struct gb_worker_state *state, struct gb_worker_reply *reply);
int gb_worker_inspect(struct gb_worker_state *state, struct gb_worker_reply *reply);

/* Gets one object and verifies every byte, without counting as an access. Adds to the reply's
 * verified_bytes and verify_failures. Returns an enum gb_engine_get_result or a negative error. */
int gb_worker_verify_object(struct gb_worker_state *state, uint64_t object,
                            struct gb_worker_reply *reply);

/* Fills `stats` from the engine. Uses the kernel's counts of device I/O if the engine has none or
 * is closed. */
void gb_worker_get_stats(const struct gb_worker_state *state, struct gb_engine_stats *stats);

/* Replaces the device, promotion and arena counters in `from`, an earlier result of
 * gb_worker_get_stats, with their increase since then. Sets memory_used_bytes to its current
 * value. */
void gb_worker_stats_since(const struct gb_worker_state *state, struct gb_engine_stats *from);

#endif
