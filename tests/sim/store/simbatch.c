/*
 * Batches: drawn, committed, and after every crash looked at for halves.
 *
 * Of each of the last batches it is known which key got which write. What is there of a key tells
 * that the batch took place (its write), that it did not (an older one), or neither: it has been
 * overwritten since, or has left.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <goblin/batch.h>

#include "base/bits.h"
#include "lib/pattern.h"
#include "sim/disk/simpages.h"
#include "sim/store/simrun_internal.h"

struct draft {
    struct goblin_change changes[SIMRUN_BATCH_MAX];
    struct goblin_put_options options[SIMRUN_BATCH_MAX];
    struct simstate states[SIMRUN_BATCH_MAX];
    unsigned keys[SIMRUN_BATCH_MAX];
    unsigned char names[SIMRUN_BATCH_MAX][SIMRUN_NAME_MAX];
    unsigned char meta[SIMRUN_BATCH_MAX][64];
    unsigned count;
    uint64_t bytes; /* of values, in run->value */
    enum goblin_durability durability;
    bool nowait;
    int expected;
    unsigned which;
};

/* ---- drawing ------------------------------------------------------------------------------- */

static bool is_overruled(const struct draft *draft, unsigned at)
{
    for (unsigned i = at + 1; i < draft->count; i++) {
        if (draft->keys[i] == draft->keys[at]) {
            return true;
        }
    }
    return false;
}

static void draw_put(struct simrun *run, struct draft *draft, unsigned at)
{
    unsigned key = draft->keys[at];
    struct simstate *state = &draft->states[at];
    *state = simwork_draw_state(run);
    state->size %= simrun_chance(run, 10) ? 40 * GB_KIB : 4 * GB_KIB;
    state->meta_len %= sizeof(draft->meta[at]);
    unsigned char *value = run->value + draft->bytes;
    gb_pattern_fill(value, state->size, simrun_value_seed(key, state->flags), 0);
    gb_pattern_fill(draft->meta[at], state->meta_len, simrun_meta_seed(key, state->flags), 0);
    draft->bytes += state->size;
    draft->options[at].meta = (struct goblin_slice){draft->meta[at], state->meta_len};
    draft->options[at].expires_ms = state->expires_ms;
    draft->options[at].flags = state->flags;
    draft->options[at].marks = state->marks;
    draft->changes[at].value = (struct goblin_slice){value, state->size};
}

static void draw_change(struct simrun *run, struct draft *draft, unsigned key)
{
    unsigned at = draft->count++;
    struct goblin_change *change = &draft->changes[at];
    const struct goblin_slice name = simrun_name(run, key);
    memcpy(draft->names[at], name.data, name.len);
    draft->keys[at] = key;
    draft->options[at] = (struct goblin_put_options){.condition = GOBLIN_ALWAYS};
    draft->states[at] = (struct simstate){.flags = 0};
    *change = (struct goblin_change){
        .key = {draft->names[at], name.len},
        .options = &draft->options[at],
        .remove = simrun_chance(run, run->is_in_chain ? 40 : 25),
    };
    if (change->remove) {
        draft->states[at].flags = ++run->next_write;
    } else {
        draw_put(run, draft, at);
    }
    if (simrun_chance(run, 15)) {
        simwork_draw_condition(run, key, &draft->options[at]);
    }
    if (change->remove && draft->options[at].condition == GOBLIN_IF_ABSENT) {
        draft->options[at].condition = GOBLIN_ALWAYS;
    }
    if (at == 0) {
        draft->options[at].condition = simwork_draw_order(run, draft->options[at].condition);
    }
}

static void expect(const struct simrun *run, struct draft *draft)
{
    draft->expected = GOBLIN_OK;
    for (unsigned i = 0; i < draft->count && draft->expected == GOBLIN_OK; i++) {
        draft->expected = simwork_expected(run, draft->keys[i], draft->options[i].condition,
                                           draft->options[i].if_version);
        draft->which = i;
    }
}

/* As documented for goblin_batch_room. */
static uint64_t cost_of(const struct draft *draft)
{
    uint64_t cost = 0;
    for (unsigned i = 0; i < draft->count; i++) {
        uint64_t len = draft->options[i].meta.len + draft->changes[i].value.len;
        if (!is_overruled(draft, i)) {
            cost += 2 * draft->changes[i].key.len + len + 512 + (len > 16 * GB_KIB ? 4096 : 0);
        }
    }
    return cost;
}

static void draw(struct simrun *run, struct draft *draft, unsigned key)
{
    unsigned count = 1 + (unsigned)simrun_below(run, simrun_chance(run, 15) ? SIMRUN_BATCH_MAX : 6);
    draft->count = 0;
    draft->bytes = 0;
    while (draft->count < count && draft->bytes < 120 * GB_KIB) {
        draw_change(run, draft, key);
        key = (unsigned)simrun_below(run, run->key_count);
    }
    while (cost_of(draft) > goblin_batch_room(run->store)) {
        draft->count--;
    }
    draft->durability = simwork_draw_durability(run);
    draft->nowait = run->ordering && simrun_chance(run, run->options.defer_listing ? 60 : 30);
    if (draft->nowait) {
        draft->durability = GOBLIN_DURABILITY_NONE;
    }
    expect(run, draft);
}

/* ---- what is known of batches ---------------------------------------------------------------- */

static void note(struct simrun *run, const struct draft *draft)
{
    struct simbatch *batch = &run->batches[run->batch_count++ % SIMRUN_BATCHES];
    batch->count = 0;
    for (unsigned i = 0; i < draft->count; i++) {
        if (!is_overruled(draft, i)) {
            batch->keys[batch->count] = draft->keys[i];
            batch->writes[batch->count++] = draft->states[i].flags;
        }
    }
}

/* Where the history of a key has the write; its end if it has not. */
static size_t find_write(const struct simkey *model, uint32_t write)
{
    size_t i = 0;
    while (i < model->count && (model->states[i].flags & SIMSTATE_WRITE) != write) {
        i++;
    }
    return i;
}

/* Whether states from one to another of its history look like what is there. */
static bool may_be(const struct simrun *run, const struct simkey *model, size_t from, size_t to,
                   const struct goblin_info *info)
{
    for (size_t i = from; i < to; i++) {
        const struct simstate *state = &model->states[i];
        bool visible = simstate_visible(state, run->now_ms);
        if (info == NULL ? !visible
                         : (state->flags & SIMSTATE_WRITE) == (info->flags & SIMSTATE_WRITE)) {
            return true;
        }
    }
    return false;
}

enum side { UNKNOWN, TAKEN_PLACE, NOT_TAKEN_PLACE };

/* By the key's history: what the batch gave it, and amendments of that, or what was before. */
static enum side look(struct simrun *run, unsigned key, uint32_t write, enum simcrash crash)
{
    const struct simkey *model = &run->keys[key];
    struct goblin_info info;
    bool there = goblin_stat(run->store, simrun_name(run, key), &info) == GOBLIN_OK;
    if (!there && (simloss_may_be_absent(run, key, crash) || run->losing)) {
        return UNKNOWN;
    }
    for (size_t i = simkey_floor(model, crash); !there && i < model->count; i++) {
        if (model->states[i].dropped) {
            return UNKNOWN;
        }
    }
    size_t own = find_write(model, write);
    size_t behind = own;
    while (behind < model->count && (model->states[behind].flags & SIMSTATE_WRITE) == write) {
        behind++;
    }
    const struct goblin_info *seen = there ? &info : NULL;
    if (own == model->count) {
        return UNKNOWN; /* something that is safe has been written over it */
    }
    bool before = may_be(run, model, 0, own, seen);
    bool now = may_be(run, model, own, behind, seen);
    if (may_be(run, model, behind, model->count, seen) || before == now) {
        return UNKNOWN;
    }
    /* If a power cut undoes a delete, the loss of a later change still makes the key miss. */
    for (size_t i = behind; now && !there && crash == SIMCRASH_POWER && i < model->count; i++) {
        if (model->states[i].listed) {
            return UNKNOWN;
        }
    }
    return now ? TAKEN_PLACE : NOT_TAKEN_PLACE;
}

static bool check_one(struct simrun *run, const struct simbatch *batch, enum simcrash crash)
{
    unsigned whole = SIMRUN_KEYS_MAX;
    unsigned none = SIMRUN_KEYS_MAX;
    for (unsigned i = 0; i < batch->count; i++) {
        switch (look(run, batch->keys[i], batch->writes[i], crash)) {
        case TAKEN_PLACE:
            whole = batch->keys[i];
            break;
        case NOT_TAKEN_PLACE:
            none = batch->keys[i];
            break;
        case UNKNOWN:
            break;
        }
    }
    run->result->batches_whole += whole < SIMRUN_KEYS_MAX;
    run->result->batches_gone += none < SIMRUN_KEYS_MAX;
    if (whole < SIMRUN_KEYS_MAX && none < SIMRUN_KEYS_MAX) {
        return simrun_fail(run,
                           "after %s the batch of write %x is there by half: key %u has it, "
                           "key %u has not",
                           crash == SIMCRASH_POWER  ? "a power cut"
                           : crash == SIMCRASH_KILL ? "a kill"
                                                    : "no crash",
                           batch->writes[0], whole, none);
    }
    return true;
}

bool simbatch_check(struct simrun *run, enum simcrash crash)
{
    /* What a store keeps of a lost drive's batches is what lay on others. */
    bool torn = run->losing && run->options.mode != GOBLIN_MODE_CACHE;
    unsigned count = run->batch_count < SIMRUN_BATCHES ? run->batch_count : SIMRUN_BATCHES;
    bool good = true;
    for (unsigned i = 0; good && !torn && i < count; i++) {
        good = check_one(run, &run->batches[i], crash);
    }
    if (crash == SIMCRASH_POWER || run->losing) {
        run->batch_count = 0; /* what is there stays */
    }
    return good;
}

/* ---- committing ------------------------------------------------------------------------------ */

static void append_all(struct simrun *run, const struct draft *draft,
                       enum goblin_durability durability)
{
    for (unsigned i = 0; i < draft->count; i++) {
        if (!is_overruled(draft, i)) {
            simloss_acknowledge(run, draft->keys[i], &draft->states[i], durability, draft->nowait);
        }
    }
    note(run, draft);
}

static bool check_keys(struct simrun *run, const struct draft *draft)
{
    bool good = true;
    for (unsigned i = 0; good && i < draft->count; i++) {
        good = simcheck_info(run, draft->keys[i]);
    }
    return good;
}

/* A fault of the disk: it has taken place or not, and whole. */
static bool doubt(struct simrun *run, const struct draft *draft)
{
    for (unsigned i = 0; i < draft->count; i++) {
        if (!is_overruled(draft, i) && !simwork_doubt(run, draft->keys[i], &draft->states[i],
                                                      simwork_promised(run, draft->durability))) {
            return false;
        }
    }
    note(run, draft);
    const struct simbatch *batch = &run->batches[(run->batch_count - 1) % SIMRUN_BATCHES];
    return check_one(run, batch, SIMCRASH_NONE);
}

/* Evaluates the conditions again, because objects were evicted while the batch made space for
 * itself. Returns whether there were any. */
static bool expect_again(struct simrun *run, struct draft *draft, int rc)
{
    bool any = false;
    for (unsigned i = 0; rc >= 0 && i < draft->count; i++) {
        any |= (draft->options[i].condition & ~GOBLIN_IN_ORDER) != GOBLIN_ALWAYS &&
               simloss_apply_eviction(run, draft->keys[i]);
    }
    expect(run, draft);
    return any;
}

/* NOLINTNEXTLINE(misc-no-recursion): at most once for each key */
static bool settle(struct simrun *run, struct draft *draft, int rc, size_t which)
{
    if (rc == GOBLIN_OK && draft->expected == GOBLIN_OK) {
        for (unsigned i = 0; i < draft->count; i++) {
            draft->states[i].version = draft->changes[i].version;
        }
        append_all(run, draft, simwork_promised(run, draft->durability));
        return check_keys(run, draft);
    }
    if (rc == -EAGAIN && draft->nowait) {
        run->result->refused++;
        return check_keys(run, draft);
    }
    if (rc >= 0 && rc == draft->expected && which == draft->which) {
        return check_keys(run, draft);
    }
    if (rc < 0 && simrun_dark(run)) {
        if (draft->expected == GOBLIN_OK) {
            append_all(run, draft, GOBLIN_DURABILITY_NONE);
        }
        return true;
    }
    if (rc == -EIO && simfaults_bearable(run)) {
        return simrun_fail(run, "a batch hears of a write that failed");
    }
    if (simoutage_explains(run, rc)) {
        return draft->expected == GOBLIN_OK ? doubt(run, draft) : check_keys(run, draft);
    }
    if (rc < 0 && simwork_may_refuse(run, rc)) {
        return simcheck_counters(run) && check_keys(run, draft);
    }
    if (expect_again(run, draft, rc)) {
        return settle(run, draft, rc, which);
    }
    return simrun_fail(run, "a batch answered %d (%s) for change %zu, not %d for %u", rc,
                       goblin_strerror(rc), which, draft->expected, draft->which);
}

bool simbatch_step(struct simrun *run, unsigned key)
{
    struct draft *draft = sim_alloc(sizeof(*draft));
    draw(run, draft, key);
    size_t which = 0;
    int rc = 0;
    if (draft->nowait) {
        rc = goblin_batch_try_commit(run->store, draft->changes, draft->count, &which);
        run->result->batches_nowait += rc == GOBLIN_OK;
    } else {
        rc = goblin_batch_commit(run->store, draft->changes, draft->count, draft->durability,
                                 &which);
    }
    simrun_trace(run, "batch of %u from write %x durability %d nowait %d: %d", draft->count,
                 draft->states[0].flags, (int)draft->durability, draft->nowait, rc);
    for (unsigned i = 0; i < draft->count; i++) {
        simrun_trace(run, "  key %u write %x size %llu expires %lld condition %d", draft->keys[i],
                     draft->states[i].flags, (unsigned long long)draft->states[i].size,
                     (long long)draft->states[i].expires_ms, (int)draft->options[i].condition);
    }
    run->result->batches += rc == GOBLIN_OK;
    bool good = settle(run, draft, rc, which);
    free(draft);
    return good;
}
