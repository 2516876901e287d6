/* What else a disk does in a life than lose power: writes that fail, one after the other, and
 * others who fill its file system. Drawn from a generator of their own, so that a life without them
 * is the same for its seed as if there were none. */
#include <errno.h>
#include <string.h>

#include <goblin/stats.h>

#include "base/bits.h"
#include "engine/log/lane_internal.h"
#include "engine/maintenance.h"
#include "sim/store/simrun_internal.h"

#define MARK UINT64_C(0x6661756c74730000) /* tells the generator from the run's own */

/* Writes that may fail in a life before a drive has had three segments that did. */
#define BEARABLE 2u

static bool chance(struct simfaults *faults, unsigned percent)
{
    return gb_rng_below(&faults->rng, 100) < percent;
}

void simfaults_init(struct simrun *run, bool reserves)
{
    struct simfaults *faults = &run->faults;
    gb_rng_init(&faults->rng, run->seed ^ MARK);
    faults->fails_more = chance(faults, 15);
    faults->fills = reserves && chance(faults, 15);
    faults->refuses = chance(faults, 12);
    simrun_trace(run, "%s%s%s", faults->fails_more ? "more writes fail; " : "",
                 faults->refuses ? "drives refuse writes for a while; " : "",
                 faults->fills ? "others fill the file system" : "");
}

void simfaults_begin(struct simrun *run)
{
    struct simfaults *faults = &run->faults;
    faults->left = faults->fails_more && chance(faults, 60)
                       ? 1 + (unsigned)gb_rng_below(&faults->rng, UINT64_C(2) * BEARABLE)
                       : 0;
    faults->told = 0;
    faults->was_full = false;
    faults->lacked_files = false;
    faults->lost_reserve = false;
    faults->has_refused = false;
}

/* Arms the next failure when the one before has come. */
static void fail_next(struct simrun *run)
{
    struct simfaults *faults = &run->faults;
    uint64_t failed = simrun_failures(run);
    if (faults->left > 0 && failed >= faults->told) {
        faults->left--;
        faults->told = failed + 1;
        simdisk_fail_nth(run->disk, SIMDISK_WRITE, 1 + gb_rng_below(&faults->rng, 40));
    }
}

/* Returns whether an injected error, not a lack of space, keeps the reserve without its files. */
static bool preallocation_is_failing(struct goblin *store)
{
    return gb_segments_creation_error(&store->segments,
                                      gb_lane_reserved_segments(store, GB_PRIORITY_PLAIN)) < 0;
}

static void set_full(struct simrun *run, bool full)
{
    struct simfaults *faults = &run->faults;
    faults->full = full;
    faults->was_full |= full;
    run->result->times_full += full;
    if (full) {
        gb_maintenance_tick(run->store); /* its threads have made files by then */
        faults->lost_reserve |= preallocation_is_failing(run->store);
        uint64_t left = chance(faults, 50) ? 0 : gb_rng_below(&faults->rng, 3 * GB_MIB);
        simdisk_fill(run->disk, left);
        simrun_trace(run, "others fill the file system but for %llu bytes",
                     (unsigned long long)left);
    } else {
        simdisk_set_capacity(run->disk, SIMDISK_CAPACITY);
        simrun_trace(run, "others leave the file system");
    }
}

static void set_refusing(struct simrun *run, bool refusing)
{
    struct simfaults *faults = &run->faults;
    unsigned drive = (unsigned)gb_rng_below(&faults->rng, run->options.dir_count);
    faults->refusing = refusing;
    faults->has_refused = true;
    run->outage.refused = true;
    simdisk_refuse_writes(run->disk, refusing ? run->dirs[drive] : NULL);
    simrun_trace(run, "drive %u %s writes", drive, refusing ? "refuses" : "no longer refuses");
}

void simfaults_step(struct simrun *run)
{
    struct simfaults *faults = &run->faults;
    fail_next(run);
    if (faults->refuses && chance(faults, faults->refusing ? 8 : 3)) {
        set_refusing(run, !faults->refusing);
    }
    if (faults->fills && chance(faults, faults->full ? 2 : 4)) {
        set_full(run, !faults->full);
    }
}

void simfaults_end(struct simrun *run)
{
    if (run->faults.full) {
        set_full(run, false);
    }
    if (run->faults.refusing) {
        set_refusing(run, false);
    }
}

bool simfaults_bearable(struct simrun *run)
{
    struct goblin_stats stats;
    goblin_stats(run->store, &stats);
    return run->faults.writes_alone && simrun_failures(run) <= BEARABLE && !run->faults.was_full &&
           stats.segments_free > run->options.lanes + 1;
}

bool simfaults_deletes_fit(struct simrun *run)
{
    uint64_t segments = run->options.size_bytes / run->options.segment_bytes;
    /* A cache makes room from its own, but not from under a stream. */
    bool held = run->options.mode == GOBLIN_MODE_CACHE && run->store->streaming_bytes > 0;
    /* Errors may have kept the reserve from being made or freed before the file system filled. */
    bool two_faults = run->faults.was_full &&
                      (run->outage.errors != 0 || run->outage.refused || run->faults.lost_reserve);
    /* Errors may have taken the reserve of a full store out of use. */
    struct goblin_stats stats;
    goblin_stats(run->store, &stats);
    bool set_aside =
        run->full.kind != SIMFULL_NOT && (stats.segments_lost > 0 || run->outage.refused);
    return segments / 8 > run->options.lanes && !held && !run->space.no_free_left && !two_faults &&
           !set_aside;
}

bool simfaults_given_up(const struct simrun *run)
{
    struct simdisk_counts counts;
    simdisk_counts(run->disk, &counts);
    /* Headers of what was evicted may not have been wiped. */
    return counts.failed - counts.failed_reads >
           run->outage.at.failed - run->outage.at.failed_reads;
}

static bool has_failed_collection(void *arg, struct gb_segment *segment)
{
    (void)arg;
    return gb_segment_is_log(segment) && segment->cleaning.failures > 0;
}

/* An error or a full file system may have stopped the eviction of a segment half-way. Its objects
 * are then still in the log, and the file PENDING may not keep them out. */
static bool may_have_stopped_evicting(struct simrun *run)
{
    return run->store != NULL &&
           (run->faults.was_full || run->faults.lacked_files ||
            gb_segments_visit(&run->store->segments, 0, has_failed_collection, NULL) != NULL);
}

void simfaults_all_durable(struct simrun *run, bool given_up, enum goblin_durability durability)
{
    given_up = given_up || may_have_stopped_evicting(run);
    for (unsigned key = 0; key < run->key_count; key++) {
        if (!given_up || !simkey_current(&run->keys[key])->evicted) {
            simkey_acknowledge(&run->keys[key], durability);
            if (durability == GOBLIN_DURABILITY_SYNCED) {
                simloss_note_residency(run, key);
            }
        }
    }
    if (durability == GOBLIN_DURABILITY_SYNCED) {
        struct simdisk_counts counts;
        simdisk_counts(run->disk, &counts);
        run->outage.doomed = counts.syncs_doomed;
    }
}

bool simfaults_explain(const struct simrun *run, const char *line)
{
    return run->faults.was_full && (strstr(line, goblin_strerror(-ENOSPC)) != NULL ||
                                    strstr(line, "errors keep recurring") != NULL);
}
