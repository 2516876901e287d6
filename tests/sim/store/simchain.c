/*
 * A step of the store simulator (simrun.h) that subjects one key to a *chain* of rare events.
 *
 * Problem: An old value can wrongly return when several things happen to one key in a row: a
 * durable value, two changes that are still buffered, a failed write, an expiry, garbage collection
 * of the log segment between the changes, and a crash. The simulator's other steps each draw their
 * own key, so they almost never produce that sequence.
 *
 * Method: A chain goes through these stages in order, and skips each by chance. Its changes are the
 * simulator's usual steps, with the usual checks against the model.
 *
 * The functions that return a bool return false if a check has failed. simrun_dark tells that the
 * simulated process has been killed or has lost power; the remaining stages are then skipped.
 */
#include "engine/log/footers.h"
#include "engine/log/lane_internal.h"
#include "engine/maintenance.h"
#include "sim/store/simrun_internal.h"

static void maybe_fail_next_write(struct simrun *run)
{
    if (run->fails && simrun_chance(run, 45)) {
        simrun_trace(run, "the next write fails");
        simdisk_fail_nth(run->disk, SIMDISK_WRITE, 1);
    }
}

/* Makes one random change of the key. If the seed uses batches, the change is part of one with a
 * chance of `batch_percent`. */
static bool change(struct simrun *run, unsigned key, unsigned batch_percent)
{
    if (simrun_dark(run)) {
        return true;
    }
    simspace_step(run);
    if (!simcheck_info(run, key)) {
        return false;
    }
    if (run->batching && simrun_chance(run, batch_percent)) {
        return simbatch_step(run, key) && simrun_check_step(run);
    }
    return simwork_change(run, key) && simrun_check_step(run);
}

/* Seals (closes) the segment that the key's lane is filling, and returns it. A lane is one of the
 * store's parallel logs. Returns NULL if garbage collection may not run now. */
static struct gb_segment *seal_segment_of(struct simrun *run, unsigned key)
{
    if (!simcollect_is_allowed(run)) {
        return NULL;
    }
    const struct goblin_slice name = simrun_name(run, key);
    struct gb_lane *lane = gb_store_lane(run->store, name.data, name.len);
    struct gb_segment *segment = lane->segment;
    simrun_trace(run, "seal the segment of key %u", key);
    (void)gb_lane_roll(lane);
    (void)gb_footers_settle(run->store, true);
    return segment;
}

/* Advances the clock until the new values have expired, and runs the background work. */
static bool pass_time(struct simrun *run)
{
    run->now_ms += SIMRUN_EXPIRY_MS_MAX;
    simrun_trace(run, "now %lld", (long long)run->now_ms);
    bool good = true;
    for (unsigned i = 0; good && i < 3 && !simrun_dark(run); i++) {
        gb_maintenance_tick(run->store);
        good = simrun_check_step(run);
    }
    return good;
}

/* Seals a segment after a metadata update, changes the key again, and collects the segment. */
static bool collect_between_changes(struct simrun *run, unsigned key)
{
    if (!simrun_dark(run) &&
        !(simcheck_info(run, key) && simwork_amend(run, key) && simrun_check_step(run))) {
        return false;
    }
    struct gb_segment *sealed = seal_segment_of(run, key);
    if (!change(run, key, 80)) {
        return false;
    }
    maybe_fail_next_write(run);
    if (sealed != NULL && simcollect_is_allowed(run) && sealed->status == GB_SEGMENT_SEALED) {
        if (simrun_chance(run, 50)) {
            simdisk_cut_at_nth(run->disk, SIMDISK_ANY, 1 + simrun_below(run, 8));
        }
        simcollect_segment(run, sealed);
    }
    return simrun_check_step(run);
}

/* Starts the write of the key's block without waiting for it, so that the next change goes into
 * another block. Either write may then fail while the other succeeds. */
static void submit_block_of(struct simrun *run, unsigned key)
{
    const struct goblin_slice name = simrun_name(run, key);
    struct gb_lane *lane = gb_store_lane(run->store, name.data, name.len);
    simrun_trace(run, "submit the block of key %u", key);
    gb_lane_lock(lane);
    if (lane->current != NULL && lane->current->fill > 0) {
        (void)gb_lane_submit(lane, lane->current);
    }
    gb_lane_unlock(lane);
}

/* Changes the key once or twice, and fails the write of either change. */
static bool fail_under_changes(struct simrun *run, unsigned key)
{
    const unsigned batch_percent = simrun_chance(run, 50) ? 10 : 90;
    maybe_fail_next_write(run);
    if (!change(run, key, batch_percent)) {
        return false;
    }
    if (!simrun_dark(run) && simrun_chance(run, 50)) {
        submit_block_of(run, key);
    }
    if (simrun_chance(run, 70) && !change(run, key, batch_percent)) {
        return false;
    }
    maybe_fail_next_write(run);
    return true;
}

/* Is called in the middle of a streamed put. Fails the write of the EXTENT record, which describes
 * one piece of the value. The stream itself continues. */
static void fail_write_of_lanes(struct simrun *run)
{
    if (simrun_dark(run)) {
        return;
    }
    simrun_trace(run, "the next write fails, and the lanes are flushed");
    simdisk_fail_nth(run->disk, SIMDISK_WRITE, 1);
    (void)simwhole_flush(run); /* a failed check is recorded in `run` */
}

static bool fail_under_stream(struct simrun *run, unsigned key)
{
    if (simrun_dark(run)) {
        return true;
    }
    simspace_step(run);
    return simwork_stream(run, key, fail_write_of_lanes) && simrun_check_step(run);
}

static bool change_with_faults(struct simrun *run, unsigned key, bool streams)
{
    if (streams) {
        return fail_under_stream(run, key);
    }
    if (simrun_chance(run, run->batching ? 50 : 20)) {
        return collect_between_changes(run, key);
    }
    return fail_under_changes(run, key);
}

static bool run_stages(struct simrun *run, unsigned key)
{
    const bool streams = run->fails && simrun_chance(run, 35);
    run->forced_durability = GOBLIN_DURABILITY_SYNCED;
    if (simrun_chance(run, 80) && !simwork_put(run, key)) {
        return false;
    }
    /* The key may also have a value in the open segment, which a failed write takes with it. */
    if (simrun_chance(run, 70) && seal_segment_of(run, key) != NULL && !simrun_dark(run) &&
        simrun_chance(run, streams ? 20 : 70) && !simwork_put(run, key)) {
        return false;
    }
    run->is_in_chain = true;
    run->forced_durability =
        simrun_chance(run, 80) ? GOBLIN_DURABILITY_NONE : GOBLIN_DURABILITY_DEFAULT;
    if (!change_with_faults(run, key, streams)) {
        return false;
    }
    if (!simrun_dark(run) && simrun_chance(run, 60) && !simwhole_sync(run)) {
        return false;
    }
    return simrun_dark(run) || simrun_chance(run, 40) || pass_time(run);
}

bool simchain_step(struct simrun *run, unsigned key)
{
    const uint64_t failures = simrun_failures(run);
    const bool good = run_stages(run, key);
    run->is_in_chain = false;
    run->forced_durability = GOBLIN_DURABILITY_DEFAULT;
    run->is_ending = simrun_chance(run, simrun_failures(run) > failures ? 50 : 15);
    return good;
}
