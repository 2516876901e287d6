/*
 * The steps of the store simulator (simrun.h) that concern many keys at once: flushes, syncs,
 * checkpoints, clears, and goblin_list_changes, which *saves* deferred changes so that they survive
 * a kill.
 *
 * Each step makes its call, checks that an injected fault explains any error, and updates the model
 * of every affected key. It returns false if a check has failed. simrun_dark tells that the
 * simulated process has been killed or has lost power, after which any result is acceptable.
 */
#include <errno.h>

#include <goblin/groups.h>

#include "sim/store/simrun_internal.h"

#define ALL_GROUPS GOBLIN_GROUPS

/* ---- durability ---------------------------------------------------------------------------- */

/* Returns whether a crash or an injected error explains `rc`. If not, it fails the run. */
static bool may_fail(struct simrun *run, const char *what, int rc)
{
    return simrun_dark(run) || simoutage_explains_sync(run, rc) ||
           simrun_fail(run, "%s: %s", what, goblin_strerror(rc));
}

bool simwhole_sync(struct simrun *run)
{
    simoutage_note_clears(run);
    int rc = goblin_sync(run->store);
    simrun_trace(run, "sync: %d", rc);
    if (rc != GOBLIN_OK) {
        return may_fail(run, "sync", rc);
    }
    simfaults_all_durable(run, simfaults_given_up(run), GOBLIN_DURABILITY_SYNCED);
    return true;
}

bool simwhole_flush(struct simrun *run)
{
    simoutage_note_clears(run);
    int rc = goblin_flush(run->store);
    simrun_trace(run, "flush: %d", rc);
    if (rc != GOBLIN_OK) {
        return may_fail(run, "flush", rc);
    }
    simfaults_all_durable(run, simfaults_given_up(run), GOBLIN_DURABILITY_WRITTEN);
    return true;
}

/* As a server does, first asks whether there is anything to save. */
bool simwhole_list_changes(struct simrun *run)
{
    int rc = goblin_list_changes(run->store, true);
    if (rc == -EAGAIN) {
        rc = goblin_list_changes(run->store, false);
    }
    simrun_trace(run, "list changes: %d", rc);
    if (rc == -EIO && !simrun_dark(run) && simfaults_bearable(run)) {
        return simrun_fail(run, "saving the changes reports a write that could be repeated");
    }
    if (rc != GOBLIN_OK) {
        if (!simrun_dark(run)) {
            run->result->failed_saves++;
        }
        return (rc == -ENOSPC && run->faults.was_full) || may_fail(run, "list changes", rc);
    }
    for (unsigned key = 0; !simrun_dark(run) && key < run->key_count; key++) {
        simkey_acknowledge_deferred(&run->keys[key]);
    }
    return true;
}

bool simwhole_checkpoint(struct simrun *run)
{
    simoutage_note_clears(run);
    int rc = goblin_checkpoint(run->store);
    simrun_trace(run, "checkpoint: %d", rc);
    return rc == GOBLIN_OK || (rc == -ENOSPC && run->faults.was_full) ||
           may_fail(run, "checkpoint", rc);
}

/* ---- clears -------------------------------------------------------------------------------- */

/* Records a clear with the result `rc` in the model of the group's keys. After a success they are
 * durably absent. After an error or a crash they may be absent or not. */
static bool note_clear(struct simrun *run, unsigned group, const struct simstate *absent, int rc)
{
    bool good = true;
    for (unsigned key = 0; good && key < run->key_count; key++) {
        if (group != ALL_GROUPS && simrun_group(run, key) != group) {
            continue;
        }
        if (rc == GOBLIN_OK) {
            simkey_append(&run->keys[key], absent, GOBLIN_DURABILITY_SYNCED);
        } else if (simrun_dark(run)) {
            simkey_append(&run->keys[key], absent, GOBLIN_DURABILITY_NONE);
        } else {
            good = simwork_doubt(run, key, absent, GOBLIN_DURABILITY_SYNCED);
        }
    }
    return good;
}

bool simwhole_clear(struct simrun *run)
{
    if (gb_cleared_is_sweeping(&run->store->cleared)) {
        run->result->clears_in_sweeps++;
    }
    int rc = goblin_clear(run->store);
    simrun_trace(run, "clear: %d", rc);
    if (!simoutage_explains(run, rc) && simwork_may_refuse(run, rc)) {
        return true;
    }
    if (rc != GOBLIN_OK && !simrun_dark(run) && !simoutage_explains(run, rc)) {
        return simrun_fail(run, "clear: %s", goblin_strerror(rc));
    }
    run->full.reached = false;
    return note_clear(run, ALL_GROUPS, &(struct simstate){.present = false}, rc);
}

bool simwhole_clear_group(struct simrun *run, unsigned group)
{
    int rc = GOBLIN_OK;
    if (simrun_chance(run, 20)) {
        rc = goblin_group_prepare_clears(run->store);
    }
    if (rc == GOBLIN_OK) {
        rc = goblin_group_clear(run->store, group);
    }
    simrun_trace(run, "clear group %u: %d", group, rc);
    if (rc == GOBLIN_OK) {
        run->result->group_clears++;
    }
    const bool lacks_space = rc == -ENOSPC && run->faults.was_full;
    if (rc != GOBLIN_OK && !simrun_dark(run) && !simoutage_explains(run, rc) && !lacks_space) {
        return simrun_fail(run, "clear of group %u: %s", group, goblin_strerror(rc));
    }
    return note_clear(run, group, &(struct simstate){.present = false}, rc);
}
