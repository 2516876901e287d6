/* Lives and crashes: opening, working, dying, and opening again. */
#include "sim/store/simrun.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <goblin/groups.h>

#include "base/bits.h"
#include "sim/disk/simpages.h"
#include "sim/store/simrun_internal.h"
#include "sim/store/simshell.h"

#define CYCLES_MAX 6u
#define STEPS_MAX  150u
#define FEW_KEYS   48u /* at most, in a store that is not full */

/* One seed in RESTART_SHARE goes on with many short runs: each leaves segments nearly empty. */
#define RESTART_SHARE     16u
#define RESTART_CYCLES    40u
#define RESTART_STEPS_MAX 8u

/* ---- telling ------------------------------------------------------------------------------- */

static void trace_segments(const struct simrun *run)
{
    for (uint32_t i = 0; run->store != NULL && i < run->store->segments.count; i++) {
        const struct gb_segment *segment = &run->store->segments.table[i];
        simrun_trace(run,
                     "segment %u: status %u lane %u generation %llu used %llu live %llu phase %d "
                     "error %d streams %u%s%s%s%s",
                     i, segment->status, segment->lane, (unsigned long long)segment->generation,
                     (unsigned long long)segment->used_bytes,
                     (unsigned long long)atomic_load(&segment->live_bytes),
                     (int)segment->cleaning.phase, atomic_load(&segment->cleaning.error),
                     atomic_load(&segment->pending), segment->health.failing ? " failing" : "",
                     segment->health.unsafe ? " unsafe" : "", segment->dirty ? " dirty" : "",
                     segment->stream_dirty ? " stream-dirty" : "");
    }
}

bool simrun_fail(struct simrun *run, const char *format, ...)
{
    if (!simrun_failed(run)) {
        va_list args;
        va_start(args, format);
        (void)vsnprintf(run->result->why, sizeof(run->result->why), format, args);
        va_end(args);
        trace_segments(run);
        simrun_trace(run, "FAILED: %s", run->result->why);
    }
    return false;
}

bool simrun_failed(const struct simrun *run)
{
    return run->result->why[0] != '\0';
}

void simrun_trace(const struct simrun *run, const char *format, ...)
{
    if (!run->trace) {
        return;
    }
    va_list args;
    va_start(args, format);
    (void)vprintf(format, args);
    va_end(args);
    (void)putchar('\n');
}

/* The store complains only of what the disk did to it; so it may of a segment whose list of records
 * a power cut has torn. The oracle judges what is served instead. */
static bool is_torn_record(const struct simrun *run, const char *line)
{
    return run->result->crashes > 0 && strstr(line, "is discarded") != NULL &&
           (!run->full.healthy || strstr(line, "a damaged") == NULL);
}

/* A read that fails during the open is reported later, once the cleaner has probed the drive. So is
 * the end of an outage that the open has reported. */
static bool is_failed_read_of_open(const struct simrun *run, const char *line)
{
    return run->outage.hit_open && (strstr(line, "but the rest of the drive can") != NULL ||
                                    strstr(line, "reads work again") != NULL);
}

static void listen(void *arg, enum goblin_log_level level, const char *line)
{
    struct simrun *run = arg;
    simrun_trace(run, "log %d: %s", (int)level, line);
    simdrives_hear(run, line);
    if (!simoutage_hear(run, line)) {
        (void)simrun_fail(run, "the store says again: %s", line);
    }
    bool damage = run->damage.count > 0 && strstr(line, "is damaged") != NULL;
    if (level != GOBLIN_LOG_INFO && !simrun_dark(run) && !simoutage_recovering(run) &&
        !run->killed && !damage && strstr(line, "missing from its summary") == NULL &&
        !simdrives_explain(line) && !simfaults_explain(run, line) &&
        !simheaders_explain(run, line) && !simfull_explain(run, line) &&
        !is_torn_record(run, line) && !is_failed_read_of_open(run, line)) {
        (void)simrun_fail(run, "the store says: %s", line);
    }
}

static int64_t tell_time(void *arg)
{
    const struct simrun *run = arg;
    return run->now_ms;
}

bool simrun_dark(struct simrun *run)
{
    struct simdisk_counts counts;
    simdisk_counts(run->disk, &counts);
    return counts.cuts != run->cuts || counts.kills != run->kills;
}

uint64_t simrun_failures(struct simrun *run)
{
    struct simdisk_counts counts;
    simdisk_counts(run->disk, &counts);
    return counts.failed - run->failed;
}

#define GROUP_PREFIX_LEN (sizeof(GOBLIN_GROUP_PREFIX) - 1)

static size_t name_len(const struct simrun *run, unsigned key)
{
    if (run->full.kind != SIMFULL_NOT) {
        return simfull_name_len(run, key);
    }
    uint64_t mixed = gb_rng_mix(run->seed + key);
    if (mixed >> 32 & 1 && key % 8 == 0) {
        return SIMRUN_NAME_MAX - mixed % 200;
    }
    return 4 + mixed % 60;
}

/* A name has the prefix of its group, unless that is 0, then the key's number, and then filling. */
struct goblin_slice simrun_name(struct simrun *run, unsigned key)
{
    static unsigned char name[SIMRUN_NAME_MAX];
    size_t at = 0;
    if (simrun_group(run, key) != 0) {
        memcpy(name, GOBLIN_GROUP_PREFIX, GROUP_PREFIX_LEN);
        name[GROUP_PREFIX_LEN] = (unsigned char)simrun_group(run, key);
        at = GROUP_PREFIX_LEN + 1;
    }
    const size_t len = gb_max(name_len(run, key), at + 2);
    memset(name + at, 'k', len - at);
    name[at] = (unsigned char)key;
    name[at + 1] = (unsigned char)(key >> 8);
    return (struct goblin_slice){name, len};
}

unsigned simrun_key(struct simrun *run, struct goblin_slice name)
{
    const unsigned char *bytes = name.data;
    size_t at = 0;
    if (name.len > GROUP_PREFIX_LEN && memcmp(bytes, GOBLIN_GROUP_PREFIX, GROUP_PREFIX_LEN) == 0) {
        at = GROUP_PREFIX_LEN + 1;
    }
    if (name.len < at + 2) {
        return run->key_count;
    }
    return (unsigned)gb_min(bytes[at] | (unsigned)bytes[at + 1] << 8, run->key_count);
}

bool simrun_check_step(struct simrun *run)
{
    return simcheck_counters(run) && simloss_check(run) && simspace_check(run) &&
           simlimits_check(run) && !simrun_failed(run);
}

/* ---- birth --------------------------------------------------------------------------------- */

static void draw_world(struct simrun *run, bool full)
{
    struct goblin_options *options = &run->options;
    unsigned drives = simrun_chance(run, 60) ? 1 : 2 + (unsigned)simrun_below(run, 2);
    simdrives_init(run, drives);
    *options = (struct goblin_options){
        .dirs = run->dirs,
        .dir_count = drives,
        .create = true,
        .degraded = true,
        .readd_drives = true,
        .size_bytes = (8 * drives + simrun_below(run, simrun_chance(run, 50) ? 4 : 24)) * GB_MIB,
        .segment_bytes = GB_MIB,
        .lanes = 1 + (unsigned)simrun_below(run, 3),
        .mode = simrun_chance(run, 50) ? GOBLIN_MODE_STORE : GOBLIN_MODE_CACHE,
        .memory_bytes = 8 * GB_MIB,
        .residency = simrun_chance(run, 50) ? GOBLIN_RESIDENCY_FIXED : GOBLIN_RESIDENCY_ADAPTIVE,
        .head_bytes = 4096,
        .durability = (enum goblin_durability)(1 + simrun_below(run, 3)),
        .write_block_bytes = 64 * GB_KIB,
        .flush_ms = UINT32_MAX, /* blocks are flushed when a step says so, not by a real clock */
        .checkpoint_s = UINT32_MAX,
        .caching = simrun_chance(run, 80) ? GOBLIN_CACHING_DIRECT : GOBLIN_CACHING_BUFFERED,
        .log = listen,
        .log_arg = run,
        .clock = tell_time,
        .clock_arg = run,
    };
    /* Only then does each lane keep to one drive, so that it can outlast the loss of another. */
    if (drives > 1 && simrun_chance(run, 60)) {
        options->lanes = drives;
    }
    if (options->mode == GOBLIN_MODE_CACHE && simrun_chance(run, 50)) {
        options->admit = simrun_chance(run, 70) ? GOBLIN_ADMIT_SECOND : GOBLIN_ADMIT_ALL;
        /* Of a day's budget some hundred KiB are there at first, and a few come with the steps. */
        options->write_budget_day_bytes =
            simrun_chance(run, 50) ? (64 + simrun_below(run, 1024)) * GB_MIB : 0;
    }
    run->now_ms = INT64_C(1700000000000);
    run->fails = simrun_chance(run, 35);
    run->key_count = 3 + (unsigned)simrun_below(run, FEW_KEYS - 3);
    simdisk_set_alignment(run->disk, simrun_chance(run, 50) ? 512 : 4096);
    bool reserves = simrun_chance(run, 80);
    simdisk_set_allocate(run->disk, reserves);
    simfaults_init(run, reserves);
    simoutage_init(run);
    simdamage_init(run);
    if (full) {
        simfull_init(run);
    }
    simoptions_draw(run);
    simrun_trace(run,
                 "%u drives, %llu segments, %u lanes, mode %d, residency %d, durability %d, "
                 "admit %d, budget %llu, %u keys",
                 drives, (unsigned long long)(options->size_bytes / GB_MIB), options->lanes,
                 (int)options->mode, (int)options->residency, (int)options->durability,
                 (int)options->admit, (unsigned long long)options->write_budget_day_bytes,
                 run->key_count);
}

/* ---- opening ------------------------------------------------------------------------------- */

static void take_apart(struct simrun *run)
{
    simwork_drop_streams(run);
    simholds_release_all(run);
    goblin_reader_destroy(run->reader);
    run->reader = NULL;
    if (run->store != NULL) {
        gb_store_abandon(run->store);
    }
    run->result->reclaimed += run->reclaimed;
    run->result->evicted += run->evicted;
    run->result->kept_in_ram += run->kept_in_ram;
    run->result->written_later += run->written_later;
    run->result->rescued += run->rescued;
    run->result->returned += run->returned;
    run->reclaimed = 0;
    run->evicted = 0;
    run->kept_in_ram = 0;
    run->written_later = 0;
    run->rescued = 0;
    run->returned = 0;
    run->store = NULL;
}

static void power_up(struct simrun *run)
{
    take_apart(run);
    simdisk_restart(run->disk);
    simdisk_drop_caches(run->disk);
    struct simdisk_counts counts;
    simdisk_counts(run->disk, &counts);
    run->result->power_cuts += (unsigned)(counts.cuts - run->cuts);
    run->result->kills_in_calls += (unsigned)(counts.kills - run->kills);
    run->cuts = counts.cuts;
    run->kills = counts.kills;
    run->failed = counts.failed;
    run->killed = false;
}

static struct gb_io *create_io(struct simrun *run)
{
    struct gb_io *io = simshell_create(run->disk);
    io->since_boot_ms = &run->now_ms; /* the clock is never stepped */
    return io;
}

static int open_once(struct simrun *run, struct goblin_error *error)
{
    bool packed = run->packed && gb_rng_mix(run->seed + run->result->operations) % 8 != 0;
    const enum goblin_index index = packed ? GOBLIN_INDEX_PACKED : GOBLIN_INDEX_HASHED;
    run->has_switched_index |= run->opened && index != run->options.index;
    run->options.index = index;
    simdrives_note(run, false);
    int rc = gb_store_open(&run->store, &run->options, create_io(run), error);
    if (rc == GOBLIN_OK) {
        simlimits_watch(run);
        simdrives_note(run, true);
        for (unsigned i = 0; run->seed % 3 == 0 && i < run->store->drive_count; i++) {
            /* As small beside these write blocks as real ones are beside theirs. */
            atomic_store(&run->store->drives[i].cache.step, 8 * GB_KIB);
        }
        simoptions_shrink_cut(run);
        const struct goblin_reader_options options = {
            .buffers = (unsigned)simrun_below(run, 4),
            .requests = 1,
        };
        simloss_check_recovery(run);
        rc = goblin_reader_create(&run->reader, run->store, &options);
        /* Keys leave the smallest store only the memory for a reader with one buffer. */
        if (rc == -ENOMEM && options.buffers > 1 && run->options.memory_bytes < 15 * GB_MIB) {
            rc = goblin_reader_create(&run->reader, run->store, NULL);
        }
        /* The oracle takes evictions for the reader for those of the open, which are durable. */
        if (gb_counters_get(&run->store->counters, GB_COUNT_left_ram) > 0) {
            gb_pending_file_sync_watermarks(run->store);
        }
    } else {
        run->store = NULL;
    }
    simrun_trace(run, "open: %d %s", rc, error->text);
    return rc;
}

/* Returns the worse of `crash` and the one that has interrupted a call. */
static enum simcrash add_interruption(struct simrun *run, enum simcrash crash)
{
    struct simdisk_counts counts;
    simdisk_counts(run->disk, &counts);
    return counts.cuts != run->cuts || crash == SIMCRASH_POWER ? SIMCRASH_POWER : SIMCRASH_KILL;
}

static uint64_t count_changes(const struct simrun *run)
{
    struct simdisk_counts counts;
    simdisk_counts(run->disk, &counts);
    return counts.changes;
}

/* An offline backup opens the store read-only. It must find what the next open will, also after a
 * kill, and must change nothing. */
static bool open_read_only(struct simrun *run, enum simcrash crash)
{
    struct goblin_options options = run->options;
    options.read_only = true;
    options.create = options.readd_drives = false;
    struct goblin_error error = {""};
    const uint64_t changes = count_changes(run);
    int rc = gb_store_open(&run->store, &options, create_io(run), &error);
    simrun_trace(run, "open read-only: %d %s", rc, error.text);
    if (rc != GOBLIN_OK) {
        run->store = NULL;
        return simrun_fail(run, "cannot open read-only: %s", error.text);
    }
    rc = goblin_reader_create(&run->reader, run->store, NULL);
    bool good = rc == GOBLIN_OK || simrun_fail(run, "no reader for a read-only store: %d", rc);
    good = good && simbatch_check(run, crash) && simcheck_all(run, crash);
    take_apart(run);
    run->result->read_only_opens++;
    return good && (count_changes(run) == changes ||
                    simrun_fail(run, "a read-only open has changed a file"));
}

/* What a cache keeps, or a store without a drive, is decided by the writable open. */
static bool may_open_read_only(const struct simrun *run)
{
    return run->opened && !simloss_has_change_list(run) && !run->losing;
}

/* Opens, perhaps with the power failing meanwhile, until it stays open. */
static bool open_store(struct simrun *run, enum simcrash *crash)
{
    if (may_open_read_only(run) && simrun_chance(run, 20) && !open_read_only(run, *crash)) {
        return false;
    }
    for (;;) {
        simdisk_set_cuts_only_kill(run->disk, simrun_chance(run, run->full.healthy ? 60 : 40));
        if (!run->full.healthy) {
            simdrives_draw(run, *crash);
            simheaders_draw(run);
        }
        if (simrun_chance(run, 15)) {
            simdisk_cut_at_nth(run->disk, SIMDISK_ANY, 1 + simrun_below(run, 60));
        } else if (simrun_chance(run, 10)) {
            simdisk_cut_at_nth(run->disk, SIMDISK_WRITE, 1 + simrun_below(run, 3));
        }
        struct goblin_error error = {""};
        simoutage_before_open(run);
        const uint64_t changes = count_changes(run);
        run->has_adopted_directory = false;
        int rc = open_once(run, &error);
        bool outage = simoutage_after_open(run, rc);
        if (rc != GOBLIN_OK && !simrun_dark(run)) {
            /* Before it recovers the store, an open erases a drive that has come back, and
             * labels an empty directory that replaces one. */
            if (count_changes(run) != changes && !run->losing && !run->has_adopted_directory) {
                return simrun_fail(run, "a refused open has changed a file: %s", error.text);
            }
            bool misnamed = strstr(error.text, "too small") != NULL;
            if ((outage && !misnamed) || simheaders_refused(run, rc, error.text)) {
                continue;
            }
            return simrun_fail(run, "cannot reopen: %s", error.text);
        }
        if (rc == GOBLIN_OK && !simrun_dark(run) &&
            (!simheaders_opened(run) || !simloss_begin_opening(run) ||
             !simbatch_check(run, *crash) || !simcheck_all(run, *crash))) {
            return false;
        }
        if (!simrun_dark(run)) {
            simdisk_cut_at_nth(run->disk, SIMDISK_ANY, 0);
            simdisk_cut_at_nth(run->disk, SIMDISK_WRITE, 0);
            simloss_end_opening(run);
            run->opened = true;
            run->losing = false;
            if (*crash == SIMCRASH_POWER) {
                simdamage_draw(run);
            }
            return true;
        }
        *crash = add_interruption(run, *crash);
        simrun_trace(run, "%s while opening", *crash == SIMCRASH_POWER ? "power cut" : "kill");
        run->loss.opening.interrupted = true;
        power_up(run);
    }
}

/* ---- dying --------------------------------------------------------------------------------- */

static enum simcrash close_store(struct simrun *run)
{
    simwork_drop_streams(run);
    simholds_release_all(run);
    goblin_reader_destroy(run->reader);
    run->reader = NULL;
    if (simrun_chance(run, 20)) {
        simdisk_cut_at_nth(run->disk, SIMDISK_ANY, 1 + simrun_below(run, 40));
    }
    bool given_up = simfaults_given_up(run);
    simoutage_note_clears(run);
    struct goblin *store = run->store;
    run->store = NULL;
    uint64_t failures = simrun_failures(run);
    int rc = goblin_close(store);
    /* A close does not wait for a back-off: it fails only if the disk still does. */
    bool healthy = simrun_failures(run) == failures && !run->faults.was_full;
    simdisk_cut_at_nth(run->disk, SIMDISK_ANY, 0);
    simrun_trace(run, "close: %d", rc);
    if (rc == GOBLIN_OK) {
        simfaults_all_durable(run, given_up, GOBLIN_DURABILITY_SYNCED);
    } else if (!simrun_dark(run) && (healthy || !simoutage_explains_sync(run, rc))) {
        (void)simrun_fail(run, "close: %s", goblin_strerror(rc));
    }
    run->result->clean_closes += rc == GOBLIN_OK;
    return rc == GOBLIN_OK ? SIMCRASH_NONE : SIMCRASH_KILL;
}

/* Ends the store's life by the seed's choice; the disk is up again afterwards. */
static enum simcrash end_life(struct simrun *run)
{
    enum simcrash crash = SIMCRASH_NONE;
    if (!simrun_dark(run)) {
        uint64_t roll = simrun_below(run, 10);
        if (roll < 3) {
            crash = close_store(run);
            if (simrun_chance(run, 50) && !simrun_dark(run)) {
                simdisk_power_cut(run->disk);
            }
        } else if (roll < 6) {
            simrun_trace(run, "kill");
            run->killed = true;
            simdisk_crash_process(run->disk);
            crash = SIMCRASH_KILL;
        } else {
            simdisk_power_cut(run->disk);
        }
    }
    if (simrun_dark(run)) {
        crash = add_interruption(run, crash);
        simrun_trace(run, crash == SIMCRASH_POWER ? "the power failed" : "killed within a call");
    }
    run->result->crashes++;
    run->result->crashes_in_sweeps +=
        run->store != NULL && gb_cleared_is_sweeping(&run->store->cleared);
    run->was_refused = run->faults.has_refused || simdrives_cannot_record(run);
    take_apart(run);
    simoutage_end(run, crash);
    power_up(run);
    return crash;
}

/* ---- one life after the other -------------------------------------------------------------- */

static bool work(struct simrun *run, uint64_t steps_max)
{
    run->faults.writes_alone = true;
    if (!simfull_fill(run) || !simfull_pass_short_lived(run)) {
        return false;
    }
    if (simrun_chance(run, 40)) {
        static const enum simdisk_kind kinds[] = {SIMDISK_WRITE, SIMDISK_SYNC, SIMDISK_NAME,
                                                  SIMDISK_ANY};
        uint64_t calls = run->full.kind != SIMFULL_NOT && simrun_chance(run, 50) ? 600 : 100;
        const uint64_t nth = 1 + simrun_below(run, calls);
        simdisk_cut_at_nth(run->disk, kinds[simrun_below(run, 4)], nth);
    }
    if (run->fails && simrun_chance(run, 60)) {
        static const enum simdisk_kind kinds[] = {SIMDISK_WRITE, SIMDISK_SYNC, SIMDISK_NAME};
        uint64_t nth = 1 + simrun_below(run, 60);
        enum simdisk_kind kind = kinds[simrun_below(run, 3)];
        simdisk_fail_nth(run->disk, kind, nth);
        run->faults.writes_alone = kind == SIMDISK_WRITE;
    }
    simfaults_begin(run);
    uint64_t steps = simrun_below(run, steps_max);
    bool good = true;
    run->is_ending = false;
    run->life_steps = 0;
    for (uint64_t i = 0; i < steps && good && !simrun_dark(run) && !run->is_ending; i++) {
        simfaults_step(run);
        if (!simoutage_step(run) || simrun_dark(run)) {
            good = !simrun_failed(run);
            break;
        }
        simspace_step(run);
        good = simwork_step(run) && simrun_check_step(run);
    }
    simfaults_end(run);
    for (unsigned kind = 0; kind < SIMDISK_KINDS; kind++) {
        simdisk_cut_at_nth(run->disk, (enum simdisk_kind)kind, 0);
    }
    return good;
}

static void live(struct simrun *run)
{
    uint64_t cycles = 2 + simrun_below(run, CYCLES_MAX - 1);
    enum simcrash crash = SIMCRASH_NONE;
    uint64_t restarts = run->seed % RESTART_SHARE == 1 ? RESTART_CYCLES : 0;
    for (uint64_t i = 0; i < cycles + restarts; i++) {
        if (!open_store(run, &crash) || !work(run, i < cycles ? STEPS_MAX : RESTART_STEPS_MAX)) {
            break;
        }
        cycles += run->is_ending && i < cycles; /* a life that was ended early does not count */
        crash = end_life(run);
        if (simrun_failed(run)) {
            break;
        }
    }
    if (!simrun_failed(run)) {
        (void)open_store(run, &crash);
    }
    take_apart(run);
}

bool simrun(uint64_t seed, bool trace, struct simrun_result *result)
{
    *result = (struct simrun_result){0};
    struct simrun *run = sim_alloc(sizeof(*run));
    bool packed = (seed & SIMRUN_PACKED) != 0;
    bool full = (seed & SIMRUN_FULL) != 0;
    bool clearing = (seed & SIMRUN_CLEARS) != 0;
    bool ordering = (seed & SIMRUN_ORDERED) != 0;
    seed &= ~(SIMRUN_PACKED | SIMRUN_FULL | SIMRUN_CLEARS | SIMRUN_ORDERED);
    *run = (struct simrun){.seed = seed, .packed = packed, .trace = trace, .result = result};
    gb_rng_init(&run->rng, seed);
    run->clearing = clearing;
    run->ordering = ordering;
    run->batching = seed >= SIMRUN_WITH_BATCHES;
    run->disk = simdisk_create(gb_rng_next(&run->rng));
    run->value = sim_alloc(SIMRUN_VALUE_MAX);
    draw_world(run, full);
    for (unsigned key = 0; key < run->key_count; key++) {
        simkey_init(&run->keys[key]);
    }
    live(run);
    for (unsigned key = 0; key < run->key_count; key++) {
        simkey_fini(&run->keys[key]);
    }
    goblin_buffer_free(&run->loaded);
    goblin_buffer_free(&run->meta);
    run->disk->ops->destroy(run->disk);
    free(run->value);
    free(run);
    return result->why[0] == '\0';
}
