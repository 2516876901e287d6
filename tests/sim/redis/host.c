/*
 * Builds a standalone Redis server on the simulated disk for the Redis simulator (sim.h), and runs
 * it on one thread, in steps that the seed chooses.
 *
 * A *step* is an iteration of the real event loop, the next action of one connection, a tick of the
 * store's background work, or a *job*: work that the real server hands to a worker thread, such as
 * a transaction that may block. The linker (--wrap) redirects the calls that would start or block a
 * thread to this file.
 *
 * A job can take further steps from within: while it waits for the loop, between two commands, and
 * after each write of its commit. Other clients and jobs thus run in the middle of its transaction,
 * although there is only one stack.
 */
#include <semaphore.h>
#include <sys/mman.h>

#include "base/assert.h"
#include "engine/core/memory/pool.h"
#include "engine/gc/evict_volatile.h"
#include "engine/gc/reinsertion.h"
#include "engine/maintenance.h"
#include "server/backend/backend_local.h"
#include "server/loop/loop_internal.h"
#include "server/redis/core/redis_call.h"
#include "server/txn/local/local_internal.h"
#include "sim/redis/sim.h"
#include "sim/store/simshell.h"

#define WORKERS       3u
#define TIMER_MAX_MS  1500
#define IDLE_STEP_MS  100
#define STEPS_MAX     2000000u       /* only a server that hangs takes more for one trial */
#define MEMORY_BYTES  (128 * GB_MIB) /* gives a script enough for the longest transaction */
#define NETWORK_BYTES (32 * GB_MIB)

/* ---- steps ---------------------------------------------------------------------------------- */

static uint64_t count_crashes(void)
{
    struct simdisk_counts counts;
    simdisk_counts(sim.disk, &counts);
    return counts.cuts + counts.kills;
}

bool sim_host_is_dead(void)
{
    return count_crashes() != sim.crashes;
}

static void end_job(struct gb_post *post)
{
    struct gb_job *job = GB_CONTAINER_OF(post, struct gb_job, post);
    gb_loop_release(job->loop);
    job->done(job);
}

/* An interrupted job continues only after the new job has ended, because they share a stack. So no
 * job may begin while an interrupted one holds the lock `copying`: it could wait forever for the
 * write blocks that the interrupted job uses. */
static bool may_begin_job(void)
{
    pthread_rwlock_t *copying = &gb_local_of(sim.loop->backend)->copying;
    if (sim.job_count == 0 || sim.workers == WORKERS) {
        return false;
    }
    const bool is_free = pthread_rwlock_trywrlock(copying) == 0;
    if (is_free) {
        (void)pthread_rwlock_unlock(copying);
    }
    return is_free;
}

static void run_any_job(void)
{
    const unsigned i = sim_below(sim.job_count);
    struct gb_job *job = sim.jobs[i];
    sim.jobs[i] = sim.jobs[--sim.job_count];
    sim.workers++;
    sim.is_on_worker = true;
    job->run(job);
    sim.is_on_worker = false;
    sim.workers--;
    job->post.run = end_job;
    gb_loop_post(job->loop, &job->post);
}

static void return_taken_memory(void)
{
    gb_loop_give_bytes(sim.loop, sim.taken_bytes);
    sim.taken_bytes = 0;
}

/* Forces evictions in volatile mode, which evicts only keys with an expiry. The clients' keys are
 * read all the time, so the store would seldom choose them by itself. */
static void evict_now(void)
{
    sim_trace("the store evicts");
    gb_reinsertion_stop(sim.store);
    for (unsigned steps = 1 + sim_below(4); steps > 0; steps--) {
        (void)gb_evict_volatile_for_memory(sim.store, 1 + sim_below(3));
    }
}

/* Counts one step, and kills the process or lets keys expire if that is due now. */
static void count_down_to_faults(bool is_in_job)
{
    if (sim.counts_only_in_jobs && !is_in_job) {
        return;
    }
    if (sim.steps_to_kill == 1 && !sim_host_is_dead()) {
        sim_trace("kill");
        simdisk_crash_process(sim.disk);
        sim.crashes = UINT64_MAX;
    }
    if (sim.steps_to_expiry == 1 && sim.options.mode == GOBLIN_MODE_VOLATILE && sim_chance(50)) {
        evict_now();
    } else if (sim.steps_to_expiry == 1) {
        sim_trace("the clock advances");
        sim.wall_ms += SIM_TTL_MS;
        gb_maintenance_tick(sim.store);
    }
    sim.steps_to_kill -= gb_min(sim.steps_to_kill, 1);
    sim.steps_to_expiry -= gb_min(sim.steps_to_expiry, 1);
}

/* Runs a random part of the server. Returns true only if a connection or a job has done work. */
static bool step(void)
{
    const unsigned roll = sim_below(100);
    bool has_worked = false;
    if (roll < 50) {
        has_worked = sim_conn_step(&sim.conns[sim_below(SIM_CLIENTS)]);
    } else if (roll < 75) {
        simdisk_pass_time(sim.disk, 200);
        (void)uv_run(&sim.loop->uv, UV_RUN_NOWAIT);
    } else if (roll == 75) {
        gb_maintenance_tick(sim.store);
    } else if (may_begin_job()) {
        run_any_job();
        has_worked = true;
    }
    return has_worked;
}

/* Lets the rest of the server take a few steps, if the caller is a job. */
static void interrupt_job(void)
{
    if (!sim.is_on_worker) {
        return;
    }
    sim.is_on_worker = false;
    count_down_to_faults(true);
    for (unsigned steps = sim_below(8); steps > 0; steps--) {
        step();
    }
    sim.is_on_worker = true;
}

static bool is_busy(void)
{
    for (unsigned i = 0; i < SIM_CLIENTS; i++) {
        if (!sim_conn_is_finished(&sim.conns[i])) {
            return true;
        }
    }
    return atomic_load(&sim.loop->internal->holds) > 0;
}

void sim_host_serve(int64_t ms)
{
    const int64_t end_ns = sim.monotonic_ns + ms * 1000000;
    unsigned idle_steps = 0;
    for (unsigned steps = 0; is_busy() || sim.monotonic_ns < end_ns; steps++) {
        GB_ASSERT(steps < STEPS_MAX);
        idle_steps++;
        if (step()) {
            idle_steps = 0;
            count_down_to_faults(false);
        } else if (idle_steps == 50) {
            idle_steps = 0;
            sim.monotonic_ns += IDLE_STEP_MS * INT64_C(1000000);
            return_taken_memory();
            gb_pool_trim(sim.store);
        }
    }
    return_taken_memory();
}

/* ---- the calls that the linker redirects ---------------------------------------------------- */

void __wrap_gb_work_submit(struct gb_work *work, struct gb_loop *loop, struct gb_job *job);
int __wrap_sem_wait(sem_t *semaphore);
bool __wrap_gb_retry_block(struct gb_loop *loop, bool (*attempt)(void *arg), void *arg,
                           int64_t timeout_ms);
bool __wrap_gb_txn_trim(struct gb_txn *txn);
bool __real_gb_txn_trim(struct gb_txn *txn);
void __wrap_gb_txn_drop_parts(struct gb_txn *txn, struct gb_txn_key *const *keys, size_t count);
void __real_gb_txn_drop_parts(struct gb_txn *txn, struct gb_txn_key *const *keys, size_t count);
void __wrap_gb_txn_note_unsaved_batch(struct gb_txn *txn);
void __real_gb_txn_note_unsaved_batch(struct gb_txn *txn);

void __wrap_gb_work_submit(struct gb_work *work, struct gb_loop *loop, struct gb_job *job)
{
    (void)work;
    GB_ASSERT(sim.job_count < SIM_JOBS_MAX);
    job->loop = loop;
    gb_loop_hold(loop);
    sim.jobs[sim.job_count++] = job;
}

int __wrap_sem_wait(sem_t *semaphore)
{
    for (unsigned steps = 0; sem_trywait(semaphore) != 0; steps++) {
        GB_ASSERT(sim.is_on_worker && steps < STEPS_MAX);
        sim.is_on_worker = false;
        step();
        sim.is_on_worker = true;
    }
    return 0;
}

bool __wrap_gb_retry_block(struct gb_loop *loop, bool (*attempt)(void *arg), void *arg,
                           int64_t timeout_ms)
{
    (void)loop;
    (void)timeout_ms;
    interrupt_job();
    return_taken_memory();
    return attempt(arg);
}

bool __wrap_gb_txn_trim(struct gb_txn *txn)
{
    interrupt_job();
    return __real_gb_txn_trim(txn);
}

void __wrap_gb_txn_drop_parts(struct gb_txn *txn, struct gb_txn_key *const *keys, size_t count)
{
    interrupt_job();
    __real_gb_txn_drop_parts(txn, keys, count);
}

void __wrap_gb_txn_note_unsaved_batch(struct gb_txn *txn)
{
    sim.totals->loop_batches++;
    __real_gb_txn_note_unsaved_batch(txn);
}

/* ---- starting and stopping ------------------------------------------------------------------ */

/* The steps run the connections, so the loop has nothing to do for them. */

static int create_no_pools(struct gb_loop *loop)
{
    (void)loop;
    return 0;
}

static void do_nothing(struct gb_loop *loop)
{
    (void)loop;
}

static bool write_nothing(struct gb_loop *loop)
{
    (void)loop;
    return false;
}

static bool is_idle(const struct gb_loop *loop)
{
    (void)loop;
    return true;
}

static const struct gb_loop_conn_hooks no_conns = {.create = create_no_pools,
                                                   .destroy = do_nothing,
                                                   .run_ready = do_nothing,
                                                   .run_dirty = write_nothing,
                                                   .send_replies = do_nothing,
                                                   .is_idle = is_idle,
                                                   .drain_all = do_nothing,
                                                   .abort_all = do_nothing};

static void create_loop(void)
{
    struct gb_loop_options options = {.context = &sim.context,
                                      .store = sim.store,
                                      .limits = &sim.limits,
                                      .reader = {.buffers = 1, .requests = 8},
                                      .conns = &no_conns,
                                      .wall_clock = sim.options.clock};
    struct goblin_error error = {""};
    int rc = gb_log_open(&options.log, &(struct gb_log_options){.file = "/dev/null"}, &error);
    GB_ASSERT(rc == GOBLIN_OK);
    rc = gb_backend_create_local(&options.backend, &(struct gb_backend_local_options){
                                                       .store = sim.store,
                                                       .streams = sim.limits.set.streams,
                                                       .durability = sim.options.durability,
                                                   });
    GB_ASSERT(rc == GOBLIN_OK);
    /* The spool, a temporary file for long commands and replies, does not outlive its process. So
     * it need not be on the simulated disk. */
    options.backend->spool.fd = memfd_create("spool", MFD_CLOEXEC);
    options.backend->spool.max_bytes = 64 * GB_MIB;
    rc = gb_loop_create(&sim.loop, &options, &error);
    GB_ASSERT(rc == GOBLIN_OK);
}

bool sim_host_start(void)
{
    struct goblin_error error = {""};
    struct gb_io *io = simshell_create(sim.disk);
    io->since_boot_ms = &sim.wall_ms; /* the clock is never set */
    sim.crashes = count_crashes();
    int rc = gb_store_open(&sim.store, &sim.options, io, &error);
    if (rc != GOBLIN_OK) {
        sim.store = NULL;
        sim_fail("the store does not open: %s", error.text);
        return false;
    }
    gb_limits_init(&sim.limits,
                   &(struct gb_limits_options){.network_bytes = NETWORK_BYTES, .connections = 16},
                   MEMORY_BYTES);
    sim.context = (struct gb_context){.loops = &sim.loop,
                                      .loop_count = 1,
                                      .mode = sim.options.mode,
                                      .value_limit_bytes = sim.options.size_bytes / 2,
                                      .memory_bytes = MEMORY_BYTES,
                                      .disk_bytes = sim.options.size_bytes,
                                      .suspects = &sim.suspects};
    create_loop();
    void *state = NULL;
    rc = gb_redis_create(&sim.redis, &(struct gb_redis_options){}, &error);
    GB_ASSERT(rc == GOBLIN_OK);
    rc = gb_redis_protocol.start(sim.loop, sim.redis, &state, &error);
    GB_ASSERT(rc == GOBLIN_OK);
    gb_loop_serve(sim.loop, &gb_redis_protocol, state);
    return true;
}

void sim_host_stop(void)
{
    struct gb_log *log = sim.loop->log;
    sim.totals->pieces += atomic_load(&sim.redis->txns.pieces_begun);
    sim.loop->draining = true;
    sim_host_serve(TIMER_MAX_MS); /* no worker would run a job that a timer starts later */
    gb_loop_stop(sim.loop);
    gb_backend_destroy(sim.loop->backend);
    gb_loop_destroy(sim.loop);
    gb_redis_destroy(sim.redis);
    gb_log_close(log);
    gb_store_abandon(sim.store);
    sim.store = NULL;
}
