/*
 * The invariants on losses: a cache loses only what it accounts for, and an undamaged store reports
 * no damage.
 *
 * An absent key whose history does not explain the absence needs one of the reasons that
 * docs/reference/durability.md gives:
 * - its object was reported as evicted, or was evicted by the open, which counts that;
 * - its value was in RAM only when the store ended;
 * - with `lose_writes_on_kill`, a crash lost its latest change, and `crash_dropped` counts the
 *   older object.
 */
#include <goblin/stats.h>

#include "base/bits.h"
#include "sim/store/simrun_internal.h"

static uint32_t write_of(const struct simstate *state)
{
    return state->flags & SIMSTATE_WRITE;
}

bool simloss_has_change_list(const struct simrun *run)
{
    return run->options.mode == GOBLIN_MODE_CACHE || run->options.never_stale;
}

/* ---- evictions ----------------------------------------------------------------------------- */

/* A dead process reports nothing, and only the eviction that it had begun may have had effect. That
 * is one write of a watermark or one tombstone, and the next changes a watermark or the
 * sequence. */
static bool had_begun_eviction(struct simrun *run)
{
    struct simloss *loss = &run->loss;
    const struct goblin *store = run->loss.watched;
    uint64_t progress = atomic_load(&store->sequence);
    for (unsigned i = 0; i < store->lane_count; i++) {
        progress += atomic_load(&store->pending.watermarks.of_lane[i]);
    }
    if (loss->reports_after_death++ == 0) {
        loss->progress_at_death = progress;
    }
    return progress == loss->progress_at_death;
}

/* A volatile store writes a tombstone for each eviction, which a sync makes durable. */
static bool stays_in_log(const struct simrun *run, enum goblin_eviction_cause cause)
{
    return cause == GOBLIN_EVICTION_RAM && run->options.mode == GOBLIN_MODE_CACHE;
}

/* A write's last state is its present one. */
static bool has_expiry(const struct simkey *model, uint32_t write)
{
    for (size_t i = model->count; i-- > 0;) {
        if (model->states[i].present && write_of(&model->states[i]) == write) {
            return model->states[i].expires_ms != 0;
        }
    }
    return false;
}

static void on_eviction(void *arg, const struct goblin_eviction *eviction)
{
    struct simrun *run = arg;
    struct simloss *loss = &run->loss;
    if (simfull_is_short_lived(eviction->key)) {
        return;
    }
    unsigned key = simrun_key(run, eviction->key);
    uint32_t write = eviction->info.flags & SIMSTATE_WRITE;
    simrun_trace(run, "evicted key %u write %x cause %d", key, write, (int)eviction->cause);
    if (key == run->key_count || loss->reports[key].write == write) {
        (void)simrun_fail(run, "key %u is reported as evicted, but has no such object", key);
        return;
    }
    if (run->options.mode == GOBLIN_MODE_VOLATILE && !has_expiry(&run->keys[key], write)) {
        (void)simrun_fail(run, "key %u is evicted, although it has no expiry", key);
        return;
    }
    if (eviction->cause != GOBLIN_EVICTION_ADMISSION) {
        run->full.reached = true;
    }
    if (!loss->reports[key].unchecked) {
        loss->unchecked_count++;
    }
    loss->reports[key] = (struct simreport){write, eviction->cause, true};
    if (simrun_dark(run) && !had_begun_eviction(run)) {
        return;
    }
    struct simkey *model = &run->keys[key];
    for (size_t i = 0; i < model->count; i++) {
        struct simstate *state = &model->states[i];
        if (state->present && write_of(state) == write) {
            state->reported = true;
            if (stays_in_log(run, eviction->cause)) {
                loss->log_has_evicted = true;
            }
        }
    }
}

/* Only a power cut may bring the object back, unless the disk has kept the store from recording
 * the eviction. */
static void make_absent(struct simrun *run, unsigned key, bool in_log)
{
    const struct simstate absent = {.evicted = true, .in_log = in_log};
    bool final = simrun_failures(run) == 0 && !run->faults.was_full && !simrun_dark(run);
    simkey_append(&run->keys[key], &absent,
                  final ? GOBLIN_DURABILITY_WRITTEN : GOBLIN_DURABILITY_NONE);
}

static bool is_reported(const struct simrun *run, unsigned key)
{
    const struct simstate *state = simkey_current(&run->keys[key]);
    return state->present && run->loss.reports[key].write == write_of(state);
}

bool simloss_apply_eviction(struct simrun *run, unsigned key)
{
    bool reported = is_reported(run, key);
    if (reported) {
        make_absent(run, key, stays_in_log(run, run->loss.reports[key].cause));
    }
    return reported;
}

/* ---- changes ------------------------------------------------------------------------------- */

void simloss_note_residency(struct simrun *run, unsigned key)
{
    struct simkey *model = &run->keys[key];
    struct simstate *state = &model->states[model->count - 1];
    if (state->ram_only && run->store != NULL) {
        const struct goblin_slice name = simrun_name(run, key);
        struct gb_lookup lookup;
        const struct gb_item *item = gb_catalog_lock(run->store, name.data, name.len, &lookup);
        state->ram_only = item == NULL || gb_item_ram_only(item);
        gb_catalog_unlock(&lookup);
    }
}

/* Returns whether the store puts a change of this durability on its change list. */
static bool lists_change(const struct simrun *run, enum goblin_durability durability)
{
    return durability == GOBLIN_DURABILITY_NONE && simloss_has_change_list(run) &&
           run->options.lose_writes_on_kill;
}

/* Appends a state that the store protects from a kill: at once, or when changes are next saved. A
 * dead process may or may not have done so. */
static void append_protected(struct simrun *run, struct simkey *model, const struct simstate *state,
                             bool nowait)
{
    const bool is_deferred = nowait && run->options.defer_listing;
    simkey_append(model, state, GOBLIN_DURABILITY_NONE);
    if (is_deferred) {
        model->states[model->count - 1].deferred = !state->unrecorded;
    } else if (!simrun_dark(run)) {
        simkey_acknowledge(model, GOBLIN_DURABILITY_WRITTEN);
    }
}

void simloss_note_failed_change(struct simrun *run, unsigned key, const struct simstate *state,
                                enum goblin_durability durability)
{
    struct simkey *model = &run->keys[key];
    const bool is_listed = lists_change(run, durability);
    if (is_listed && simkey_current(model)->present) {
        simkey_append(model, &(struct simstate){.dropped = true}, GOBLIN_DURABILITY_NONE);
    }
    simkey_append(model, state, GOBLIN_DURABILITY_NONE);
    model->states[model->count - 1].listed = is_listed;
}

void simloss_acknowledge(struct simrun *run, unsigned key, const struct simstate *state,
                         enum goblin_durability durability, bool nowait)
{
    struct simkey *model = &run->keys[key];
    const bool is_listed = lists_change(run, durability);
    if (is_listed && simkey_current(model)->present) {
        /* From now on a kill may leave the key absent, but not with an older value. */
        append_protected(run, model, &(struct simstate){.dropped = true}, nowait);
    }
    bool was_ram_only = simkey_current(model)->ram_only;
    if (durability == GOBLIN_DURABILITY_NONE && !run->options.lose_writes_on_kill) {
        append_protected(run, model, state, nowait);
    } else {
        simkey_append(model, state, durability);
    }
    model->states[model->count - 1].listed = is_listed;
    /* An amendment does not make a value durable that was written since it was stored. */
    if (!was_ram_only || durability > GOBLIN_DURABILITY_NONE ||
        write_of(state) != write_of(&model->states[model->count - 2])) {
        simloss_note_residency(run, key);
    }
}

/* ---- absent keys --------------------------------------------------------------------------- */

/* Returns whether a restart may have taken the state away without a counter. */
static bool may_vanish(const struct simstate *state)
{
    return state->present && (state->reported || state->ram_only);
}

static bool has_state_that_may_vanish(const struct simrun *run, unsigned key, enum simcrash crash)
{
    const struct simkey *model = &run->keys[key];
    bool any = false;
    for (size_t i = simkey_floor(model, crash); i < model->count; i++) {
        if (may_vanish(&model->states[i])) {
            any = true;
        }
    }
    return any;
}

/* A volatile store may evict a key only if it can have found it with an expiry. */
static bool may_be_evicted(const struct simrun *run, unsigned key, enum simcrash crash)
{
    const struct simkey *model = &run->keys[key];
    bool may = run->options.mode == GOBLIN_MODE_CACHE;
    for (size_t i = simkey_floor(model, crash); i < model->count; i++) {
        if (model->states[i].present && model->states[i].expires_ms != 0) {
            may = true;
        }
    }
    return may;
}

bool simloss_may_be_absent(const struct simrun *run, unsigned key, enum simcrash crash)
{
    const struct simopening *opening = &run->loss.opening;
    /* A read-only open finds what the next open will, but evicts nothing itself. */
    const bool has_opened = opening->checking || run->store->options.read_only;
    return is_reported(run, key) || (has_opened && has_state_that_may_vanish(run, key, crash)) ||
           (opening->checking && opening->evicted > 0 && may_be_evicted(run, key, crash));
}

bool simloss_accept_absence(struct simrun *run, unsigned key, enum simcrash crash)
{
    if (simloss_apply_eviction(run, key)) {
        return true;
    }
    if (!simloss_may_be_absent(run, key, crash)) {
        return false;
    }
    if (!has_state_that_may_vanish(run, key, crash)) {
        run->loss.opening.evicted--;
    }
    make_absent(run, key, run->loss.log_has_evicted);
    return true;
}

bool simloss_check_counted(struct simrun *run, unsigned key, enum simcrash crash)
{
    struct simopening *opening = &run->loss.opening;
    struct simkey *model = &run->keys[key];
    /* The log certainly had an object, and only the change list can have removed it. */
    bool certain = opening->checking && crash != SIMCRASH_NONE && model->states[0].present;
    for (size_t i = 0; i < model->count; i++) {
        struct simstate *state = &model->states[i];
        if (!state->dropped && (!simstate_visible(state, run->now_ms) || may_vanish(state))) {
            certain = false;
        }
        if (opening->checking) {
            state->dropped = false;
        }
    }
    if (!certain || opening->interrupted || opening->evicted > 0 || run->losing ||
        !simloss_has_change_list(run)) {
        return true;
    }
    if (opening->dropped-- > 0) {
        return true;
    }
    return simrun_fail(run, "key %u is lost in a crash, and no counter shows it", key);
}

/* ---- the whole store ----------------------------------------------------------------------- */

static bool check_no_damage(struct simrun *run, const struct goblin_stats *stats)
{
    uint64_t lost = stats->left_drive + stats->segments_lost + stats->drives_missing;
    return !run->full.healthy || simrun_dark(run) || stats->damage_at_open + lost == 0 ||
           simrun_fail(run, "an undamaged store counts %llu damages and %llu losses",
                       (unsigned long long)stats->damage_at_open, (unsigned long long)lost);
}

/* A power cut can lose the watermarks, so that evicted objects return and must be evicted again. */
void simloss_check_recovery(struct simrun *run)
{
    struct goblin_stats stats;
    struct simdisk_counts counts;
    goblin_stats(run->store, &stats);
    simdisk_counts(run->disk, &counts);
    struct simconditions *last = &run->loss.last_open;
    if (stats.left_ram > 0 && last->index == run->options.index && last->cuts == counts.cuts) {
        (void)simrun_fail(run, "recovery has evicted %llu objects that fitted before",
                          (unsigned long long)stats.left_ram);
    }
    if (!simrun_dark(run)) {
        *last = (struct simconditions){run->options.index, counts.cuts};
    }
}

bool simloss_begin_opening(struct simrun *run)
{
    struct simloss *loss = &run->loss;
    struct goblin_stats stats;
    goblin_stats(run->store, &stats);
    for (unsigned key = 0; key < run->key_count; key++) {
        loss->reports[key] = (struct simreport){.write = 0};
    }
    loss->unchecked_count = loss->reports_after_death = 0;
    loss->opening.checking = true;
    loss->opening.dropped = stats.crash_dropped;
    loss->opening.evicted = stats.left_disk + stats.left_ram;
    if (stats.left_ram > 0 && stays_in_log(run, GOBLIN_EVICTION_RAM)) {
        loss->log_has_evicted = true;
    }
    loss->watched = run->store;
    goblin_watch_evictions(run->store, on_eviction, run);
    return check_no_damage(run, &stats);
}

void simloss_end_opening(struct simrun *run)
{
    run->loss.opening = (struct simopening){.checking = false};
    /* An object that a power cut has brought back is no longer evicted. */
    for (unsigned key = 0; key < run->key_count; key++) {
        struct simkey *model = &run->keys[key];
        const struct simstate *current = simkey_current(model);
        for (size_t i = 0; current->present && i < model->count; i++) {
            if (write_of(&model->states[i]) == write_of(current)) {
                model->states[i].reported = false;
            }
        }
        simloss_note_residency(run, key);
    }
}

bool simloss_check(struct simrun *run)
{
    struct simloss *loss = &run->loss;
    for (unsigned key = 0; loss->unchecked_count > 0 && !simrun_dark(run); key++) {
        if (loss->reports[key].unchecked) {
            loss->reports[key].unchecked = false;
            loss->unchecked_count--;
            if (simloss_apply_eviction(run, key) && !simcheck_info(run, key)) {
                return false;
            }
        }
    }
    struct goblin_stats stats;
    goblin_stats(run->store, &stats);
    return check_no_damage(run, &stats);
}
