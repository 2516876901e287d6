/*
 * Outages: for a stretch of time some kinds of disk operations fail, and then they work again.
 *
 * An outage excuses only this: a read that met a failure returns the error (a cache may miss), and
 * until the store has had RECOVERY_S seconds on a healthy disk, a write may return the error. No
 * key may go missing. Single failed operations (simrun.c, simfaults.c) fall under the same rules.
 *
 * The draws come from a generator of their own, so they do not change the operations of a seed.
 */
#include <errno.h>
#include <string.h>

#include <goblin/stats.h>

#include "engine/maintenance.h"
#include "sim/store/simrun_internal.h"

#define MARK       UINT64_C(0x6f75746167650000)
#define RECOVERY_S 30u
#define IDLE_TICKS 50u /* at one instant, after which nothing may be retried without a pause */

#define READS  (1u << SIMDISK_READ)
#define WRITES (1u << SIMDISK_WRITE)
#define SYNCS  (1u << SIMDISK_SYNC)
#define NAMES  (1u << SIMDISK_NAME)

static const int errors[] = {-EIO, -ENOSPC, -ENOENT, -EMFILE, -ENOMEM, -EROFS};
#define ERROR_COUNT (sizeof(errors) / sizeof(errors[0]))

static uint64_t below(struct simrun *run, uint64_t bound)
{
    return gb_rng_below(&run->outage.rng, bound);
}

static bool chance(struct simrun *run, unsigned percent)
{
    return below(run, 100) < percent;
}

static struct simdisk_counts counts_of(const struct simrun *run)
{
    struct simdisk_counts counts;
    simdisk_counts(run->disk, &counts);
    return counts;
}

static struct goblin_stats stats_of(const struct simrun *run)
{
    struct goblin_stats stats;
    goblin_stats(run->store, &stats);
    return stats;
}

void simoutage_init(struct simrun *run)
{
    gb_rng_init(&run->outage.rng, run->seed ^ MARK);
    run->outage.enabled = chance(run, 40);
}

/* ---- what an outage excuses ---------------------------------------------------------------- */

bool simoutage_recovering(struct simrun *run)
{
    return counts_of(run).failed > run->outage.at.failed;
}

static bool was_injected(const struct simrun *run, int rc)
{
    for (unsigned i = 0; i < ERROR_COUNT; i++) {
        if (errors[i] == rc && (run->outage.errors >> i & 1) != 0) {
            return true;
        }
    }
    return rc == -EIO;
}

bool simoutage_explains(struct simrun *run, int rc)
{
    return simoutage_recovering(run) && was_injected(run, rc);
}

bool simoutage_explains_sync(struct simrun *run, int rc)
{
    /* Saving the clear of a group includes a read. */
    return (simfaults_given_up(run) && was_injected(run, rc)) ||
           (run->outage.has_unsaved_clear && simoutage_explains(run, rc));
}

void simoutage_note_clears(struct simrun *run)
{
    run->outage.has_unsaved_clear = run->store->group_clears.file == GB_CLEARS_FILE_BEHIND;
}

uint64_t simoutage_failed_reads(struct simrun *run)
{
    return counts_of(run).failed_reads;
}

bool simoutage_explains_read(struct simrun *run, int rc)
{
    return rc == run->outage.error || (rc == GOBLIN_MISS && run->options.mode == GOBLIN_MODE_CACHE);
}

bool simoutage_hear(struct simrun *run, const char *line)
{
    static const char *const reports[] = {"reads are failing", "writes are failing"};
    struct simoutage *outage = &run->outage;
    bool alone = outage->kinds != 0 && !outage->limited && !outage->refused && !simrun_dark(run);
    for (unsigned i = 0; i < 2 && alone; i++) {
        if (strstr(line, reports[i]) == NULL) {
            continue;
        }
        outage->lines[i]++;
        if (outage->lines[i] > run->options.dir_count) {
            return false;
        }
    }
    return true;
}

/* ---- beginning and ending ------------------------------------------------------------------ */

static void begin(struct simrun *run, unsigned kinds, unsigned error, bool limited)
{
    struct simoutage *outage = &run->outage;
    outage->kinds = kinds;
    outage->limited = limited;
    outage->error = errors[error];
    outage->errors |= 1u << error;
    /* Making a segment includes the write of its header. */
    if ((kinds & (NAMES | WRITES)) != 0 && outage->error == -ENOSPC) {
        outage->no_files = true;
    }
    memset(outage->lines, 0, sizeof(outage->lines));
    simdisk_outage(run->disk, kinds, outage->error);
    uint64_t skip = limited ? below(run, 60) : 0;
    uint64_t count = UINT64_MAX;
    if (limited) {
        count = 1 + below(run, chance(run, 50) ? 6 : 60);
    }
    simdisk_limit_outage(run->disk, skip, count);
    run->faults.writes_alone = false;
    if ((kinds & NAMES) != 0) {
        run->faults.lacked_files = true;
    }
    run->result->outages++;
    simrun_trace(run, "outage of kinds %x with %s, after %llu operations, for %lld", kinds,
                 strerror(-outage->error), (unsigned long long)skip, (long long)count);
}

static void end(struct simrun *run)
{
    if (run->outage.kinds != 0) {
        simrun_trace(run, "the outage ends");
    }
    run->outage.kinds = 0;
    simdisk_outage(run->disk, 0, 0);
}

static void forget_failures(struct simrun *run)
{
    run->outage.at = counts_of(run);
    run->outage.errors = 0;
    run->outage.no_files = run->outage.refused = false;
}

void simoutage_before_open(struct simrun *run)
{
    static const unsigned read_errors[] = {0, 0, 0, 3, 4};
    /* A failed open must leave the store as it was, which is checked only by the next one. */
    if (run->outage.enabled && run->opened && chance(run, 30)) {
        begin(run, READS, read_errors[below(run, 5)], true);
    }
}

bool simoutage_after_open(struct simrun *run, int rc)
{
    /* A header that cannot be read is not known to be a bad block while other reads fail too. */
    bool explained = rc < 0 && simoutage_recovering(run) &&
                     (rc == run->outage.error || (rc == -EIO && run->headers.count > 0));
    if (explained) {
        run->result->failed_opens++;
    }
    run->outage.hit_open = counts_of(run).failed_reads > run->outage.at.failed_reads;
    end(run);
    forget_failures(run);
    run->outage.doomed = run->outage.at.syncs_doomed;
    return explained;
}

void simoutage_end(struct simrun *run, enum simcrash crash)
{
    end(run);
    if (crash == SIMCRASH_KILL && counts_of(run).syncs_doomed > run->outage.doomed) {
        /* A failed sync may have lost what was only written. */
        for (unsigned key = 0; key < run->key_count; key++) {
            run->keys[key].written = run->keys[key].synced;
        }
    }
    forget_failures(run);
}

/* ---- how the store copes ------------------------------------------------------------------- */

static bool run_background(struct simrun *run, unsigned ticks, int64_t step_ms)
{
    bool good = true;
    for (unsigned i = 0; good && i < ticks && !simrun_dark(run); i++) {
        run->now_ms += step_ms;
        simdisk_pass_time(run->disk, (uint64_t)step_ms * 1000);
        simspace_step(run);
        gb_maintenance_tick(run->store);
        good = simrun_check_step(run);
    }
    return good;
}

/* While the outage lasts, the statistics show it, and the background work backs off. */
static bool expect_report(struct simrun *run)
{
    unsigned kinds = run->outage.kinds;
    uint64_t read_errors = stats_of(run).read_errors;
    if (!simcheck_all(run, SIMCRASH_NONE)) {
        return false;
    }
    bool unreadable = (kinds & READS) != 0 && stats_of(run).read_errors > read_errors;
    /* With a clear to save, a sync may fail in a read, before it has tried to write. */
    simoutage_note_clears(run);
    bool unwritable = (kinds & (WRITES | SYNCS)) != 0 && goblin_sync(run->store) < 0 &&
                      !((kinds & READS) != 0 && run->outage.has_unsaved_clear);
    if (!run_background(run, RECOVERY_S / 5, 1000) || !run_background(run, IDLE_TICKS, 0)) {
        return false;
    }
    uint64_t failed = counts_of(run).failed;
    if (!run_background(run, 5, 0) || simrun_dark(run)) {
        return !simrun_failed(run);
    }
    const struct goblin_stats stats = stats_of(run);
    if ((unreadable && stats.reads_failing == 0) || (unwritable && stats.writes_failing == 0)) {
        return simrun_fail(run, "the statistics do not show the outage");
    }
    return counts_of(run).failed == failed ||
           simrun_fail(run, "failed operations are retried without a pause");
}

static bool count_set_aside(void *arg, struct gb_segment *segment)
{
    if (segment->status == GB_SEGMENT_SET_ASIDE) {
        (*(unsigned *)arg)++;
    }
    return false;
}

/* After RECOVERY_S seconds on a healthy disk, no trace of the errors is left. */
static bool expect_recovery(struct simrun *run)
{
    uint64_t failed = counts_of(run).failed;
    simrun_trace(run, "time to recover");
    if (!run_background(run, RECOVERY_S, 1000)) {
        return false;
    }
    if (simrun_dark(run) || counts_of(run).failed != failed) {
        return true;
    }
    const struct goblin_stats stats = stats_of(run);
    unsigned set_aside = 0;
    (void)gb_segments_visit(&run->store->segments, 0, count_set_aside, &set_aside);
    if (stats.reads_failing + stats.writes_failing + stats.drives_retired + set_aside > 0) {
        return simrun_fail(run,
                           "no recovery: reads failing %llu, writes failing %llu, %llu drives "
                           "retired, %u segments set aside",
                           (unsigned long long)stats.reads_failing,
                           (unsigned long long)stats.writes_failing,
                           (unsigned long long)stats.drives_retired, set_aside);
    }
    forget_failures(run);
    run->result->recoveries++;
    return simwhole_sync(run) && simcheck_all(run, SIMCRASH_NONE) &&
           (!run->outage.enabled || !chance(run, 30) || simwork_churn(run, 40));
}

bool simoutage_step(struct simrun *run)
{
    static const unsigned choices[] = {
        READS,         READS,          WRITES,
        SYNCS,         NAMES,          WRITES | SYNCS,
        READS | NAMES, READS | WRITES, READS | WRITES | SYNCS | NAMES,
    };
    struct simoutage *outage = &run->outage;
    if (outage->kinds != 0 && chance(run, 8)) {
        bool good = outage->limited || !chance(run, 50) || expect_report(run);
        end(run);
        return good;
    }
    if (outage->kinds != 0) {
        return !chance(run, 5) || simwork_churn(run, 30);
    }
    bool healthy = !run->faults.refusing && !run->faults.full;
    if (healthy && simoutage_recovering(run) && chance(run, 15)) {
        return expect_recovery(run);
    }
    if (!outage->enabled || !chance(run, 3)) {
        return true;
    }
    bool good = !chance(run, 30) || simwork_churn(run, 60);
    unsigned error = chance(run, 30) ? 0 : (unsigned)below(run, ERROR_COUNT);
    const bool limited = chance(run, 35);
    begin(run, choices[below(run, sizeof(choices) / sizeof(choices[0]))], error, limited);
    return good;
}
