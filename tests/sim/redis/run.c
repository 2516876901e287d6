/*
 * Plays one seed of the Redis simulator (sim.h), for sim_main.c.
 *
 * sim_run draws the options of a store, starts a server on it, and runs a series of *trials*. In a
 * trial the clients send a few transactions, while at most one kind of fault strikes: a kill, a
 * power loss, errors of the disk, or a lack of memory. The server is restarted if it has died, all
 * keys are read back, and the model (model.h) checks the replies. About half of the seeds fill the
 * store before one of the trials.
 *
 * A large collection keeps its members in further objects, its *tables*. A crash can separate these
 * from the collection, and the server's background *sweep* must then remove what is left.
 * check_leaks verifies that.
 */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <goblin/groups.h>
#include <goblin/stats.h>

#include "base/bits.h"
#include "base/macros.h"
#include "base/parts.h"
#include "engine/maintenance.h"
#include "server/store_options.h"
#include "server/txn/txn_parts.h"
#include "sim/redis/sim.h"

#define TRIALS        40u
#define FILLER_TTL_MS INT64_C(1000000000)
#define SWEEP_MS      3500 /* the sweep walks the store once a second */
#define RECOVERY_S    30u

struct sim sim;

unsigned sim_below(uint64_t bound)
{
    return (unsigned)gb_rng_below(&sim.rng, bound);
}

bool sim_chance(unsigned percent)
{
    return sim_below(100) < percent;
}

void sim_trace(const char *format, ...)
{
    if (sim.is_traced) {
        va_list args;
        va_start(args, format);
        (void)vprintf(format, args);
        va_end(args);
        (void)putchar('\n');
    }
}

static bool has_failed(void)
{
    return sim.failure[0] != '\0';
}

void sim_fail(const char *format, ...)
{
    if (!has_failed()) {
        va_list args;
        va_start(args, format);
        (void)vsnprintf(sim.failure, sizeof(sim.failure), format, args);
        va_end(args);
    }
}

static struct simdisk_counts count_disk(void)
{
    struct simdisk_counts counts;
    simdisk_counts(sim.disk, &counts);
    return counts;
}

static uint64_t count_evictions(void)
{
    struct goblin_stats stats;
    goblin_stats(sim.store, &stats);
    return stats.left_disk + stats.left_ram;
}

/* ---- the store ------------------------------------------------------------------------------ */

static int64_t read_wall_ms(void *arg)
{
    (void)arg;
    return sim.wall_ms;
}

static void trace_log(void *arg, enum goblin_log_level level, const char *line)
{
    (void)arg;
    sim_trace("log %d: %s", (int)level, line);
}

static void draw_store(void)
{
    static const char *const dirs[] = {"/store"};
    /* With these, a collection stays in one object, or has one table, or several. */
    static const size_t member_bytes[] = {8, 24, 24, 60, 60, 200};
    sim.options = (struct goblin_options){.dirs = dirs,
                                          .dir_count = 1,
                                          .create = true,
                                          .size_bytes = 24 * GB_MIB,
                                          .segment_bytes = GB_MIB,
                                          .memory_bytes = 8 * GB_MIB,
                                          .head_bytes = 4096,
                                          .write_block_bytes = 64 * GB_KIB,
                                          .checkpoint_s = UINT32_MAX,
                                          .log = trace_log};
    struct goblin_options *options = &sim.options;
    options->lanes = 1 + sim_below(3);
    static const enum goblin_mode modes[] = {GOBLIN_MODE_STORE, GOBLIN_MODE_STORE,
                                             GOBLIN_MODE_CACHE, GOBLIN_MODE_VOLATILE};
    options->mode = modes[sim_below(GB_ARRAY_LEN(modes))];
    options->index = sim_chance(50) ? GOBLIN_INDEX_HASHED : GOBLIN_INDEX_PACKED;
    options->residency = sim_chance(50) ? GOBLIN_RESIDENCY_FIXED : GOBLIN_RESIDENCY_ADAPTIVE;
    options->durability = (enum goblin_durability)(GOBLIN_DURABILITY_NONE + sim_below(3));
    /* Each lane (one of the store's parallel logs) copies its buffered changes to a shadow block,
     * which survives a kill. Unless that file is memory-mapped, a kill can come between the copies
     * of two lanes. */
    if (options->durability == GOBLIN_DURABILITY_NONE) {
        simdisk_set_mappable(sim.disk, sim_chance(30));
    }
    gb_store_options_complete(options, 0);
    options->clock = read_wall_ms; /* only now, or the options would be those for a test */
    sim.trial.is_cache = options->mode == GOBLIN_MODE_CACHE;
    sim.model.member_bytes = member_bytes[sim_below(GB_ARRAY_LEN(member_bytes))];
    sim_wire_name_members();
    sim_trace("mode %d, index %d, residency %d, durability %d, %u lanes, members of %zu bytes",
              (int)options->mode, (int)options->index, (int)options->residency,
              (int)options->durability, options->lanes, sim.model.member_bytes);
}

/* Fills the memory with long keys or the disk with long values, and then frees a little. */
static void fill_store(void)
{
    static char bytes[40 * GB_KIB];
    const bool fills_memory = sim_chance(50);
    const struct goblin_slice key = {bytes, fills_memory ? 4000 : 16};
    const struct goblin_slice value = {bytes, fills_memory ? 1 : sizeof(bytes)};
    /* A volatile store that is full of such fillers must refuse nothing. */
    const bool is_evictable = sim.options.mode == GOBLIN_MODE_VOLATILE && sim_chance(60);
    const struct goblin_put_options options = {.durability = GOBLIN_DURABILITY_NONE,
                                               .expires_ms =
                                                   is_evictable ? sim.wall_ms + FILLER_TTL_MS : 0};
    const uint64_t evictions = count_evictions();
    unsigned count = 0;
    int rc = GOBLIN_OK;
    while (rc == GOBLIN_OK &&
           (count_evictions() == evictions ||
            (sim.options.mode == GOBLIN_MODE_VOLATILE && (!is_evictable || count < 100)))) {
        (void)snprintf(bytes, sizeof(bytes), "filler %08u", count++);
        rc = goblin_put(sim.store, key, value, &options, NULL);
    }
    sim_trace("%u fillers with keys of %zu bytes: %d", count, key.len, rc);
    for (unsigned i = sim_below(8); i > 0; i--) {
        (void)snprintf(bytes, sizeof(bytes), "filler %08u", sim_below(count));
        if (goblin_delete(sim.store, key, &options) < 0) {
            sim_fail("a full store refuses a delete");
        }
    }
    if (goblin_sync(sim.store) < 0) {
        sim_fail("a full store cannot be synced");
    }
    sim.trial.is_full = !is_evictable;
}

/* Checks one object of the store. A table (a `part`) must be listed by its collection, and any
 * other object must have all the tables that it lists. */
static int check_object(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    (void)arg;
    if (!gb_parts_is_part(key, info->marks, info->flags)) {
        if (gb_txn_parts_bytes(sim.store, key, info->marks, info->flags) < 0) {
            sim_fail("key %.*s lacks a table, and is not removed", (int)key.len,
                     (const char *)key.data);
        }
        return 0;
    }
    unsigned char buffer[GB_PARTS_KEY_BYTES];
    const struct goblin_slice name = gb_parts_owner(key, buffer);
    struct goblin_info owner;
    sim.totals->tables++;
    if (goblin_stat(sim.store, name, &owner) != GOBLIN_OK ||
        (gb_parts_slots(owner.marks, owner.flags) >> gb_parts_slot_of(key) & 1) == 0) {
        sim_fail("key %.*s has leaked a table", (int)name.len, (const char *)name.data);
    }
    return 0;
}

/* Runs the server long enough for a sweep. Every table must then belong to a collection, and every
 * collection must have all its tables. */
static void check_leaks(void)
{
    uint64_t evictions = 0;
    do {
        evictions = count_evictions();
        sim_host_serve(SWEEP_MS);
    } while (evictions != count_evictions());
    uint64_t cursor = 0;
    do {
        if (goblin_iterate(sim.store, &cursor, 0, check_object, NULL) < 0) {
            sim_fail("the store cannot be walked");
        }
    } while (cursor != 0 && !has_failed());
}

/* ---- faults --------------------------------------------------------------------------------- */

/* Arranges a power loss within the trial or at its end. Unless the durability is `synced`, that may
 * undo the trial's writes, but nothing that was synced before the trial. */
static void prepare_loss_of_writes(void)
{
    sim.trial.has_lost_writes = true;
    if (goblin_sync(sim.store) < 0) {
        sim_fail("the store cannot be synced");
    }
    simdisk_set_cuts_only_kill(sim.disk, false);
    simdisk_cut_at_nth(sim.disk, SIMDISK_ANY, 1 + sim_below(60));
}

/* Schedules at most one fault for the next trial. In the order of the branches, these are: a crash
 * at a disk operation, a kill between two steps of the server, a series of I/O errors, a lack of
 * network memory, and a power loss that may undo writes. Independently, keys may expire or be
 * evicted. */
static void draw_fault(void)
{
    const unsigned roll = sim_below(100);
    sim.trial.has_lost_writes = false;
    sim.counts_only_in_jobs = sim_chance(70);
    const unsigned steps = sim.counts_only_in_jobs ? 16 : 60;
    if (roll < 25) {
        /* Only a store with these options keeps everything through a power loss. */
        const bool may_lose_power =
            !sim.trial.is_cache && sim.options.durability == GOBLIN_DURABILITY_SYNCED;
        simdisk_set_cuts_only_kill(sim.disk, !may_lose_power || sim_chance(30));
        simdisk_cut_at_nth(sim.disk, SIMDISK_ANY, 1 + sim_below(sim_chance(70) ? 12 : 60));
    } else if (roll < 40) {
        sim.steps_to_kill = 1 + sim_below(steps);
    } else if (roll < 50) {
        simdisk_outage(sim.disk, 1u << (sim_chance(70) ? SIMDISK_WRITE : SIMDISK_READ), -EIO);
        const unsigned skipped = sim_below(10);
        simdisk_limit_outage(sim.disk, skipped, 1 + sim_below(20));
    } else if (roll < 60) {
        const uint64_t spare = gb_limits_spare(&sim.limits, GB_LIMITS_FOR_LINE);
        const uint64_t bytes = spare - gb_min(spare, sim_below(256 * GB_KIB));
        if (gb_limits_take_spare(&sim.limits, bytes, GB_LIMITS_FOR_LINE)) {
            sim.taken_bytes = bytes;
        }
    } else if (roll < 80 && !sim.trial.is_cache &&
               sim.options.durability != GOBLIN_DURABILITY_SYNCED) {
        prepare_loss_of_writes();
    }
    if (sim_chance(50)) {
        sim.steps_to_expiry = 1 + sim_below(steps);
    }
}

static void end_faults(void)
{
    simdisk_cut_at_nth(sim.disk, SIMDISK_ANY, 0);
    simdisk_outage(sim.disk, 0, -EIO);
    sim.steps_to_kill = sim.steps_to_expiry = 0;
}

/* The manual promises less if a crash follows an error before the store has recovered. */
static void await_recovery(void)
{
    for (unsigned i = 0; i < RECOVERY_S; i++) {
        sim.wall_ms += 1000;
        gb_maintenance_tick(sim.store);
    }
    if (goblin_sync(sim.store) < 0) {
        sim_fail("the store does not recover from errors of the disk");
    }
}

/* In a cache, a key whose delete has failed can return after a kill, until a delete succeeds. */
static void repeat_deletes(void)
{
    for (unsigned key = 0; key < MODEL_KEYS; key++) {
        const char name = (char)('0' + key);
        if (sim.model.values[key].type == MODEL_ABSENT &&
            goblin_delete(sim.store, (struct goblin_slice){&name, 1}, NULL) < 0) {
            sim_fail("a store that has recovered refuses a delete");
        }
    }
    if (goblin_sync(sim.store) < 0) {
        sim_fail("a store that has recovered cannot be synced");
    }
}

/* ---- trials --------------------------------------------------------------------------------- */

/* Fails the run unless a disk error, a crash or a full store explains a client's error. */
static void check_failure(const struct model_txn *txn, const char *failure, bool has_disk_error)
{
    if (has_disk_error || (sim_host_is_dead() && strcmp(failure, "no reply") == 0)) {
        return;
    }
    if (gb_has_prefix(failure, "-OOM") && sim.trial.is_full && model_txn_adds_data(txn)) {
        sim.totals->refusals++;
        return;
    }
    sim_fail("client %u gets, without a cause: %s", txn->client, failure);
}

/* Sends transactions on new connections, and notes their replies. */
static void exchange(struct model_txn *txns, unsigned count)
{
    const uint64_t disk_errors = count_disk().failed;
    size_t offsets[SIM_CLIENTS] = {};
    for (unsigned i = 0; i < SIM_CLIENTS; i++) {
        sim_conn_open(&sim.conns[i]);
    }
    for (unsigned i = 0; i < count; i++) {
        sim_wire_send(&txns[i]);
    }
    sim_host_serve(0);
    end_faults();
    for (unsigned i = 0; i < count; i++) {
        const char *failure = sim_wire_receive(&txns[i], &offsets[txns[i].client]);
        if (failure != NULL) {
            check_failure(&txns[i], failure, count_disk().failed != disk_errors);
        }
    }
    for (unsigned i = 0; i < SIM_CLIENTS; i++) {
        sim_conn_close(&sim.conns[i]);
    }
}

/* *evictions is the store's count of evictions just before the keys were last read back. If the
 * count has changed since, the model must allow for evicted keys. */
static void run_trial(uint64_t *evictions)
{
    struct model_trial *trial = &sim.trial;
    const struct simdisk_counts before = count_disk();
    sim_workload_draw();
    draw_fault();
    exchange(trial->txns, trial->txn_count);
    sim.totals->txns += trial->txn_count;
    if (trial->has_lost_writes && !sim_host_is_dead()) {
        simdisk_power_cut(sim.disk);
    }
    const struct simdisk_counts after = count_disk();
    trial->has_lost_power = after.cuts != before.cuts;
    trial->has_evicted = false;
    trial->has_crashed = sim_host_is_dead();
    if (trial->has_crashed) {
        sim_trace("restart after a %s", trial->has_lost_power ? "power loss" : "kill");
        sim.totals->crashes++;
        trial->has_evicted = count_evictions() != *evictions;
        *evictions = 0;
        sim_host_stop();
        simdisk_restart(sim.disk);
        if (!sim_host_start()) {
            return;
        }
    } else if (after.failed != before.failed) {
        sim_trace("%" PRIu64 " errors of the disk", after.failed - before.failed);
        sim.totals->disk_errors += after.failed - before.failed;
        await_recovery();
    }
    if (trial->has_lost_power || sim_chance(10)) {
        check_leaks();
    }
    const uint64_t evictions_before_reads = count_evictions();
    exchange(&trial->read_back, 1);
    if (count_evictions() != *evictions) {
        trial->has_evicted = true;
    }
    *evictions = evictions_before_reads;
    trial->end_ms = sim.wall_ms;
    if (trial->has_evicted && sim.options.mode == GOBLIN_MODE_STORE) {
        sim_fail("store mode has evicted an object");
    }
    if (!has_failed() && !model_check(&sim.model, trial)) {
        sim_fail("no order of the last transactions explains the replies");
    }
    if (trial->is_cache && after.failed != before.failed) {
        repeat_deletes();
    }
}

bool sim_run(uint64_t seed, bool is_traced, struct sim_totals *totals)
{
    sim = (struct sim){.is_traced = is_traced,
                       .totals = totals,
                       .entropy = seed,
                       .monotonic_ns = INT64_C(1000000000000),
                       .wall_ms = INT64_C(1700000000000)};
    gb_rng_init(&sim.rng, seed);
    /* With the slower clock, scripts exceed their time on the loop. */
    sim.reading_ns = sim_chance(50) ? 1000 : 50000;
    sim.disk = simdisk_create(gb_rng_next(&sim.rng));
    draw_store();
    const unsigned filling_trial = sim_below(2 * (uint64_t)TRIALS);
    uint64_t evictions = 0;
    sim_host_start();
    for (unsigned i = 0; i < TRIALS && !has_failed(); i++) {
        sim_trace("---- trial %u at %" PRId64, i, sim.wall_ms);
        if (i == filling_trial) {
            fill_store();
        }
        run_trial(&evictions);
    }
    if (sim.store != NULL) {
        check_leaks();
        sim_host_stop();
    }
    sim.disk->ops->destroy(sim.disk);
    return !has_failed();
}
