/* Operations: each is drawn, done, and its answer held against the model. */
#include <errno.h>
#include <string.h>

#include "base/bits.h"
#include "base/macros.h"
#include "engine/disk/config.h"
#include "engine/log/lane.h"
#include "engine/maintenance.h"
#include "engine/recovery/run_state.h"
#include "lib/pattern.h"
#include "lib/stubs.h"
#include "sim/store/simrun_internal.h"

#define DISTANT_MS INT64_C(1000000000)

/* ---- drawing ------------------------------------------------------------------------------- */

static uint64_t draw_size(struct simrun *run)
{
    if (run->churning) {
        return 20 * GB_KIB + simrun_below(run, run->options.size_bytes / 128);
    }
    if (run->full.kind != SIMFULL_NOT) {
        return simfull_draw_size(run);
    }
    if (run->is_in_chain && simrun_chance(run, 40)) {
        return 64 * GB_KIB + simrun_below(run, 64 * GB_KIB);
    }
    switch (simrun_below(run, 32)) {
    case 0:
        return simrun_below(run, SIMRUN_VALUE_MAX);
    case 1:
    case 2:
        return simrun_below(run, 256 * GB_KIB);
    case 3:
    case 4:
    case 5:
        return simrun_below(run, 64 * GB_KIB);
    case 6:
        return 0;
    case 7:
        return GB_PACKED_MAX - 2 + simrun_below(run, 5);
    case 8:
        return 4 * GB_UNIT - 2 + simrun_below(run, 5);
    default:
        return simrun_below(run, 6 * GB_KIB);
    }
}

enum goblin_durability simwork_draw_durability(struct simrun *run)
{
    static const enum goblin_durability choices[] = {
        GOBLIN_DURABILITY_DEFAULT, GOBLIN_DURABILITY_NONE,    GOBLIN_DURABILITY_NONE,
        GOBLIN_DURABILITY_NONE,    GOBLIN_DURABILITY_WRITTEN, GOBLIN_DURABILITY_SYNCED,
    };
    if (run->forced_durability != GOBLIN_DURABILITY_DEFAULT) {
        return run->forced_durability;
    }
    return choices[simrun_below(run, 6)];
}

/* An operation that must not wait asks for no durability. */
static bool draw_nowait(struct simrun *run, enum goblin_durability *durability)
{
    if (!simrun_chance(run, run->options.defer_listing ? 50 : 15)) {
        return false;
    }
    *durability = GOBLIN_DURABILITY_NONE;
    return true;
}

/* In volatile mode, from a third to all of the values have an expiry that no run reaches. */
static bool draw_distant_expiry(struct simrun *run)
{
    return run->options.mode == GOBLIN_MODE_VOLATILE &&
           simrun_chance(run, 33 + (unsigned)(gb_rng_mix(run->seed) % 80));
}

static int64_t draw_expiry(struct simrun *run)
{
    if (draw_distant_expiry(run)) {
        return run->now_ms + DISTANT_MS;
    }
    if (!simrun_chance(run, run->is_in_chain ? 50 : 12)) {
        return 0;
    }
    return run->now_ms - 200 + (int64_t)simrun_below(run, SIMRUN_EXPIRY_MS_MAX);
}

enum goblin_durability simwork_promised(const struct simrun *run, enum goblin_durability asked)
{
    return asked == GOBLIN_DURABILITY_DEFAULT ? run->options.durability : asked;
}

struct simstate simwork_draw_state(struct simrun *run)
{
    struct simstate state = {
        .present = true,
        .ram_only =
            run->options.admit == GOBLIN_ADMIT_SECOND || run->options.write_budget_day_bytes != 0,
        .marks = simrun_chance(run, 20) ? (uint8_t)simrun_below(run, GOBLIN_MARKS + 1) : 0,
        .flags = ++run->next_write,
        .size = draw_size(run),
        .meta_len = simrun_chance(run, 15) ? (uint32_t)simrun_below(run, GOBLIN_META_MAX + 1) : 0,
        .expires_ms = draw_expiry(run),
    };
    run->space.needed_bytes += gb_max(state.size, 1); /* an empty value needs a record too */
    return state;
}

/* ---- judging answers ----------------------------------------------------------------------- */

bool simwork_may_refuse(struct simrun *run, int rc)
{
    bool refused = rc == -ENOSPC || rc == -ENOMEM ||
                   (rc == -EDQUOT && run->options.write_budget_day_bytes != 0);
    run->result->refused += refused;
    run->full.reached |= refused && rc != -EDQUOT;
    return refused && (rc != -ENOSPC || simspace_may_refuse(run));
}

int simwork_expected(const struct simrun *run, unsigned key, enum goblin_condition condition,
                     uint64_t if_version)
{
    const struct simstate *state = simkey_current(&run->keys[key]);
    bool there = simstate_visible(state, run->now_ms);
    switch (condition & ~GOBLIN_IN_ORDER) {
    case GOBLIN_IF_ABSENT:
        return there ? GOBLIN_EXISTS : GOBLIN_OK;
    case GOBLIN_IF_PRESENT:
        return there ? GOBLIN_OK : GOBLIN_MISS;
    case GOBLIN_IF_VERSION:
        return !there ? GOBLIN_MISS : state->version == if_version ? GOBLIN_OK : GOBLIN_CHANGED;
    case GOBLIN_ALWAYS:
    default:
        return GOBLIN_OK;
    }
}

/* Whether the answer is right because the object left while the operation made room for itself. */
static bool left_meanwhile(struct simrun *run, unsigned key, int rc)
{
    return rc >= 0 && simstate_visible(simkey_current(&run->keys[key]), run->now_ms) &&
           simloss_apply_eviction(run, key);
}

bool simwork_doubt(struct simrun *run, unsigned key, const struct simstate *state,
                   enum goblin_durability durability)
{
    struct simkey *model = &run->keys[key];
    const struct simstate before = *simkey_current(model);
    struct goblin_info info;
    int rc = goblin_stat(run->store, simrun_name(run, key), &info);
    const struct goblin_info *seen = rc == GOBLIN_OK ? &info : NULL;
    struct simstate after = *state;
    if (!simstate_visible(&after, run->now_ms)) {
        after.unrecorded |= before.unrecorded; /* nothing shows that it took place */
        /* Nor does a miss if the operation may have evicted the key while it made room. */
        after.evicted = simstate_visible(&before, run->now_ms) ? before.reported : before.evicted;
    }
    simloss_note_failed_change(run, key, &after, durability);
    if (!simkey_agrees(model, seen, run->now_ms)) {
        simkey_append(model, &before, GOBLIN_DURABILITY_NONE);
    }
    return simcheck_info(run, key);
}

/* An operation on one key and what is expected of it. */
struct attempt {
    const char *what;
    unsigned key;
    int expected;
    enum goblin_durability durability; /* of its acknowledgement */
    bool nowait;                       /* it may come to nothing */
    bool erases;                       /* it must find room */
    struct simstate state;             /* that it is to give the key */
};

/* Returns false for a delete, and for a change that keeps the size of an object with an expiry. */
static bool may_grow(const struct simrun *run, const struct attempt *attempt)
{
    const struct simstate *old = simkey_current(&run->keys[attempt->key]);
    const struct simstate *state = &attempt->state;
    bool same = simstate_visible(old, run->now_ms) && old->expires_ms != 0 &&
                old->size == state->size && old->meta_len == state->meta_len &&
                old->marks == state->marks && old->flags == state->flags &&
                old->version == state->version;
    return !attempt->erases && !same;
}

/* The attempt has been answered. */
static bool settle(struct simrun *run, const struct attempt *attempt, int rc)
{
    const struct simstate *state = &attempt->state;
    unsigned key = attempt->key;
    simrun_trace(run, "%s key %u flags %x size %llu expires %lld marks %x durability %d: %d",
                 attempt->what, key, state->flags, (unsigned long long)state->size,
                 (long long)state->expires_ms, state->marks, (int)attempt->durability, rc);
    if (!simlimits_end_call(run, attempt->what, state->size) ||
        (rc == -ENOMEM && !simlimits_may_lack_memory(run, attempt->what, may_grow(run, attempt)))) {
        return false;
    }
    if (rc == -EAGAIN && attempt->nowait) {
        run->result->refused++;
        return simcheck_info(run, key);
    }
    if (rc == attempt->expected || left_meanwhile(run, key, rc)) {
        if (rc == GOBLIN_OK) {
            simloss_acknowledge(run, key, state, attempt->durability, attempt->nowait);
        }
        return true;
    }
    if (rc < 0 && simrun_dark(run)) {
        if (attempt->expected == GOBLIN_OK) {
            simloss_note_failed_change(run, key, state, attempt->durability);
        }
        return true;
    }
    if (rc == -EIO && simfaults_bearable(run)) {
        return simrun_fail(run, "%s of key %u hears of a write that failed", attempt->what, key);
    }
    /* A store with a change list forgets a key even if it cannot record the delete. */
    static const struct simstate forgotten = {.unrecorded = true};
    bool forgets =
        attempt->erases && attempt->expected == GOBLIN_OK && simloss_has_change_list(run);
    state = forgets ? &forgotten : state;
    if (simoutage_explains(run, rc)) {
        return attempt->expected == GOBLIN_OK ? simwork_doubt(run, key, state, attempt->durability)
                                              : simcheck_info(run, key);
    }
    if (rc == -ENOSPC && attempt->erases && simfaults_deletes_fit(run)) {
        return simrun_fail(run, "%s of key %u finds no room", attempt->what, key);
    }
    if (simwork_may_refuse(run, rc)) {
        return simcheck_counters(run) &&
               (forgets ? simwork_doubt(run, key, state, attempt->durability)
                        : simcheck_info(run, key));
    }
    return simrun_fail(run, "%s of key %u answered %d (%s), not %d", attempt->what, key, rc,
                       goblin_strerror(rc), attempt->expected);
}

/* ---- put, delete, amend -------------------------------------------------------------------- */

enum goblin_condition simwork_draw_order(struct simrun *run, enum goblin_condition condition)
{
    if (run->ordering && simrun_chance(run, 50)) {
        return condition | GOBLIN_IN_ORDER;
    }
    return condition;
}

void simwork_draw_condition(struct simrun *run, unsigned key, struct goblin_put_options *options)
{
    if (!simrun_chance(run, 20)) {
        return;
    }
    options->condition = (enum goblin_condition)(1 + simrun_below(run, 3));
    options->if_version = simkey_current(&run->keys[key])->version;
    if (simrun_chance(run, 25)) {
        options->if_version ^= 1;
    }
}

static struct goblin_put_options draw_options(struct simrun *run, unsigned key,
                                              struct simstate *state, unsigned char *meta)
{
    gb_pattern_fill(meta, state->meta_len, simrun_meta_seed(key, state->flags), 0);
    struct goblin_put_options options = {
        .meta = {meta, state->meta_len},
        .expires_ms = state->expires_ms,
        .flags = state->flags,
        .marks = state->marks,
        .durability = simwork_draw_durability(run),
    };
    simwork_draw_condition(run, key, &options);
    if (simrun_chance(run, 5)) {
        options.version = 1000000 + simrun_below(run, 1000);
        state->version = options.version;
    }
    return options;
}

static bool step_put(struct simrun *run, unsigned key)
{
    unsigned char meta[GOBLIN_META_MAX];
    struct attempt put = {.what = "put", .key = key, .state = simwork_draw_state(run)};
    struct goblin_put_options options = draw_options(run, key, &put.state, meta);
    put.nowait = options.nowait = draw_nowait(run, &options.durability);
    put.expected = simwork_expected(run, key, options.condition, options.if_version);
    put.durability = simwork_promised(run, options.durability);
    options.condition = simwork_draw_order(run, options.condition);
    gb_pattern_fill(run->value, put.state.size, simrun_value_seed(key, put.state.flags), 0);
    uint64_t version = 0;
    simlimits_begin_call(run);
    int rc = goblin_put(run->store, simrun_name(run, key),
                        (struct goblin_slice){run->value, put.state.size}, &options, &version);
    if (rc == GOBLIN_OK) {
        put.state.version = version;
    }
    return settle(run, &put, rc);
}

static bool step_delete(struct simrun *run, unsigned key)
{
    struct goblin_put_options options = {.durability = simwork_draw_durability(run)};
    simwork_draw_condition(run, key, &options);
    if (options.condition == GOBLIN_IF_ABSENT || options.condition == GOBLIN_ALWAYS) {
        options.condition = GOBLIN_ALWAYS;
    }
    bool there = simstate_visible(simkey_current(&run->keys[key]), run->now_ms);
    int expected = simwork_expected(run, key, options.condition, options.if_version);
    options.nowait = draw_nowait(run, &options.durability);
    const struct attempt erase = {
        .what = "delete",
        .key = key,
        .expected = there ? expected : GOBLIN_MISS,
        .durability = simwork_promised(run, options.durability),
        .nowait = options.nowait,
        .erases = true,
    };
    const bool is_unconditional = options.condition == GOBLIN_ALWAYS;
    options.condition = simwork_draw_order(run, options.condition);
    simlimits_begin_call(run);
    int rc = goblin_delete(run->store, simrun_name(run, key), &options);
    if (rc == GOBLIN_MISS && !there && is_unconditional) {
        /* Then nothing is there as safely as was asked. The miss may rest on a deferred change, so
         * a server lists the changes before it reports that. */
        simloss_acknowledge(run, key, &erase.state, erase.durability, true);
    } else if (rc < 0 && simrun_dark(run) && !there && is_unconditional) {
        /* Its tombstone may have landed, and outlasts a batch that the power cut undoes. */
        simkey_append(&run->keys[key], &erase.state, GOBLIN_DURABILITY_NONE);
    }
    return settle(run, &erase, rc);
}

static int64_t draw_later(struct simrun *run)
{
    if (draw_distant_expiry(run) && simrun_chance(run, 50)) {
        return run->now_ms + DISTANT_MS;
    }
    return simrun_chance(run, 40) ? 0 : run->now_ms - 50 + (int64_t)simrun_below(run, 5000);
}

/* An amendment, and what it makes of the state. */
static struct goblin_amendment draw_amendment(struct simrun *run, unsigned key,
                                              struct simstate *state)
{
    struct goblin_put_options options = {.condition = GOBLIN_ALWAYS};
    simwork_draw_condition(run, key, &options);
    struct goblin_amendment amendment = {
        .condition = options.condition == GOBLIN_IF_ABSENT ? GOBLIN_IF_PRESENT : options.condition,
        .if_version = options.if_version,
        .durability = simwork_draw_durability(run),
    };
    if (simrun_chance(run, 50)) {
        amendment.what |= GOBLIN_AMEND_EXPIRES;
        amendment.expires_ms = state->expires_ms = draw_later(run);
    }
    if (simrun_chance(run, 40)) {
        amendment.what |= GOBLIN_AMEND_FLAGS;
        state->flags = (state->flags & SIMSTATE_WRITE) | (uint32_t)simrun_below(run, 256) << 24;
        amendment.flags = state->flags;
    }
    if (simrun_chance(run, 30)) {
        amendment.what |= GOBLIN_AMEND_VERSION;
        amendment.version = simrun_chance(run, 50) ? 1000000 + simrun_below(run, 1000) : 0;
        state->version = amendment.version;
    }
    if (simrun_chance(run, 50)) {
        amendment.marks_set = (uint8_t)simrun_below(run, GOBLIN_MARKS + 1);
        amendment.marks_clear = (uint8_t)simrun_below(run, GOBLIN_MARKS + 1);
        state->marks = (uint8_t)((state->marks & ~amendment.marks_clear) | amendment.marks_set);
    }
    return amendment;
}

bool simwork_amend(struct simrun *run, unsigned key)
{
    struct attempt amend = {.what = "amend", .key = key, .state = *simkey_current(&run->keys[key])};
    struct goblin_amendment amendment = draw_amendment(run, key, &amend.state);
    amend.nowait = amendment.nowait = draw_nowait(run, &amendment.durability);
    amend.expected = simwork_expected(
        run, key, amendment.condition != GOBLIN_ALWAYS ? amendment.condition : GOBLIN_IF_PRESENT,
        amendment.if_version);
    amend.durability = simwork_promised(run, amendment.durability);
    struct goblin_info before;
    simlimits_begin_call(run);
    int rc = goblin_amend(run->store, simrun_name(run, key), &amendment, &before);
    if ((rc == GOBLIN_OK || rc == GOBLIN_CHANGED) &&
        !simkey_agrees(&run->keys[key], &before, run->now_ms)) {
        return simrun_fail(run, "amend of key %u: it was not flags %x version %llu marks %x", key,
                           before.flags, (unsigned long long)before.version, before.marks);
    }
    /* The store may have numbered it; that is the version from now on. */
    return settle(run, &amend, rc) && (rc != GOBLIN_OK || simcheck_info(run, key));
}

static bool step_touch(struct simrun *run, unsigned key)
{
    enum goblin_durability durability = simwork_draw_durability(run);
    struct attempt touch = {
        .what = "touch",
        .key = key,
        .expected = simwork_expected(run, key, GOBLIN_IF_PRESENT, 0),
        .durability = simwork_promised(run, durability),
        .state = *simkey_current(&run->keys[key]),
    };
    touch.state.expires_ms = draw_later(run);
    simlimits_begin_call(run);
    int rc = goblin_touch(run->store, simrun_name(run, key), touch.state.expires_ms, durability);
    return settle(run, &touch, rc);
}

/* ---- streams ------------------------------------------------------------------------------- */

void simwork_drop_streams(struct simrun *run)
{
    for (unsigned i = 0; i < SIMRUN_STREAMS; i++) {
        goblin_writer_abort(run->streams[i].writer);
        run->streams[i].writer = NULL;
    }
}

static uint64_t count_failures(struct simrun *run)
{
    struct simdisk_counts counts;
    simdisk_counts(run->disk, &counts);
    return counts.failed - counts.failed_reads;
}

static bool begin_stream(struct simrun *run, struct simstream *stream, unsigned key,
                         struct simstate state)
{
    unsigned char meta[GOBLIN_META_MAX];
    *stream = (struct simstream){.key = key, .state = state};
    stream->failures = count_failures(run);
    struct goblin_put_options options = draw_options(run, key, &stream->state, meta);
    /* A version that was right at begin is not worth much at commit. */
    options.condition = options.condition == GOBLIN_IF_VERSION ? GOBLIN_ALWAYS : options.condition;
    options.condition = simwork_draw_order(run, options.condition);
    stream->condition = options.condition;
    stream->durability = simwork_promised(run, options.durability);
    uint64_t size = simrun_chance(run, 50) ? GOBLIN_SIZE_UNKNOWN : stream->state.size;
    /* A proxy learns these only at the end of the value. */
    stream->learns_options_late = simrun_chance(run, 25);
    if (stream->learns_options_late) {
        options =
            (struct goblin_put_options){.meta = options.meta, .durability = options.durability};
    }
    int rc =
        goblin_writer_begin(&stream->writer, run->store, simrun_name(run, key), size, &options);
    simrun_trace(run, "begin key %u write %u size %llu: %d", key, stream->state.flags,
                 (unsigned long long)size, rc);
    if (rc != GOBLIN_OK) {
        stream->writer = NULL;
    }
    return rc == GOBLIN_OK || simwork_may_refuse(run, rc) || simrun_dark(run) ||
           simrun_fail(run, "begin of key %u: %s", key, goblin_strerror(rc));
}

static bool feed_stream(struct simrun *run, struct simstream *stream)
{
    uint64_t left = stream->state.size - stream->given;
    size_t len = (size_t)gb_min(left, 1 + simrun_below(run, 200 * GB_KIB));
    gb_pattern_fill(run->value, len, simrun_value_seed(stream->key, stream->state.flags),
                    stream->given);
    int rc = goblin_writer_write(stream->writer, run->value, len);
    simrun_trace(run, "write %zu of write %u: %d", len, stream->state.flags, rc);
    stream->given += len;
    if (rc == GOBLIN_OK) {
        return true;
    }
    goblin_writer_abort(stream->writer);
    stream->writer = NULL;
    return (simoutage_explains(run, rc) && !(rc == -EIO && simfaults_bearable(run))) ||
           simwork_may_refuse(run, rc) || simrun_dark(run) ||
           simrun_fail(run, "write to key %u: %s", stream->key, goblin_strerror(rc));
}

static bool set_late_options(struct simrun *run, const struct simstream *stream)
{
    const struct simstate *state = &stream->state;
    int rc = goblin_writer_amend(stream->writer, state->version, state->expires_ms, state->flags,
                                 state->marks);
    if (rc == GOBLIN_OK) {
        rc = goblin_writer_set_condition(stream->writer, stream->condition, 0);
    }
    return rc == GOBLIN_OK || simrun_fail(run, "setting a stream's options: %d", rc);
}

/* Commits in either of the two ways, and frees the writer. */
static int commit_writer(struct simrun *run, struct goblin_writer *writer, uint64_t *version)
{
    if (simrun_chance(run, 50)) {
        return goblin_writer_commit(writer, version);
    }
    int rc = goblin_writer_try_commit(writer, version);
    if (rc != GOBLIN_OK) {
        goblin_writer_abort(writer);
    }
    return rc;
}

static bool commit_stream(struct simrun *run, struct simstream *stream)
{
    struct attempt commit = {
        .what = "commit",
        .key = stream->key,
        .expected = simwork_expected(run, stream->key, stream->condition, 0),
        .durability = stream->durability,
        .state = stream->state,
    };
    uint64_t version = 0;
    if (stream->learns_options_late && !set_late_options(run, stream)) {
        return false;
    }
    simlimits_begin_call(run);
    int rc = commit_writer(run, stream->writer, &version);
    stream->writer = NULL;
    if (rc < 0 && !simoutage_explains(run, rc) && !simrun_dark(run) &&
        count_failures(run) > stream->failures) {
        /* A sync failed while it was unfinished, however long ago. It must have had no effect. */
        simrun_trace(run, "commit of write %u: %d", stream->state.flags, rc);
        return simcheck_info(run, stream->key);
    }
    if (rc == GOBLIN_OK) {
        commit.state.version = version;
    }
    return settle(run, &commit, rc);
}

/* Writes the rest of the value and commits it. */
static bool finish_stream(struct simrun *run, struct simstream *stream)
{
    bool good = true;
    while (good && stream->writer != NULL && stream->given < stream->state.size) {
        good = feed_stream(run, stream);
    }
    if (good && stream->writer != NULL) {
        good = simcheck_info(run, stream->key) && commit_stream(run, stream);
    }
    goblin_writer_abort(stream->writer);
    return good;
}

/* Stores a value that is all at hand, as a server does with the table of a collection. One that
 * is no larger than the value that it replaces may use the reserve of a full store. */
static bool step_copy(struct simrun *run, unsigned key)
{
    const struct simstate *old = simkey_current(&run->keys[key]);
    struct simstream stream = {.key = key,
                               .state = simwork_draw_state(run),
                               .failures = count_failures(run),
                               .durability = run->options.durability,
                               .learns_options_late = true};
    stream.state.meta_len = 0;
    int rc = goblin_writer_begin_copy(&stream.writer, run->store, simrun_name(run, key),
                                      stream.state.size);
    simrun_trace(run, "begin copy of key %u write %u: %d", key, stream.state.flags, rc);
    if (rc != GOBLIN_OK) {
        return simwork_may_refuse(run, rc) || simrun_dark(run) ||
               simrun_fail(run, "begin of a copy of key %u: %s", key, goblin_strerror(rc));
    }
    if (simstate_visible(old, run->now_ms) && stream.state.size <= old->size &&
        goblin_writer_use_reserve(stream.writer) != GOBLIN_OK) {
        goblin_writer_abort(stream.writer);
        return simrun_fail(run, "a copy may not use the reserve");
    }
    return finish_stream(run, &stream);
}

bool simwork_stream(struct simrun *run, unsigned key, void (*midway)(struct simrun *run))
{
    struct simstream stream;
    struct simstate state = simwork_draw_state(run);
    /* A value that fits in one block is stored without extents. */
    const uint64_t block_bytes = gb_config_stream_block_bytes(&run->store->options);
    state.size = gb_min(state.size + block_bytes, SIMRUN_VALUE_MAX);
    run->space.needed_bytes += block_bytes;
    if (state.expires_ms == 0) {
        state.expires_ms = draw_expiry(run);
    }
    bool good = begin_stream(run, &stream, key, state);
    while (good && stream.writer != NULL && stream.given < block_bytes) {
        good = feed_stream(run, &stream);
    }
    if (!good) {
        goblin_writer_abort(stream.writer);
        return false;
    }
    midway(run);
    return finish_stream(run, &stream);
}

static bool step_stream(struct simrun *run, unsigned key)
{
    struct simstream *stream = &run->streams[simrun_below(run, SIMRUN_STREAMS)];
    if (stream->writer == NULL) {
        return begin_stream(run, stream, key, simwork_draw_state(run));
    }
    if (simrun_chance(run, 5)) {
        simrun_trace(run, "abort write %u", stream->state.flags);
        goblin_writer_abort(stream->writer);
        stream->writer = NULL;
        return true;
    }
    while (stream->given < stream->state.size) {
        if (!feed_stream(run, stream)) {
            return false;
        }
        if (stream->writer == NULL || simrun_chance(run, 30)) {
            return true;
        }
    }
    return simcheck_info(run, stream->key) && commit_stream(run, stream);
}

/* ---- steps --------------------------------------------------------------------------------- */

static bool step_background(struct simrun *run)
{
    gb_stubs_drop_items(run->store);
    switch (simrun_below(run, 4)) {
    case 0:
        gb_maintenance_tick(run->store);
        gb_run_state_record_time(run->store);
        simrun_trace(run, "round");
        return true;
    case 1: {
        unsigned lane = (unsigned)simrun_below(run, run->store->lane_count);
        int rc = gb_lane_flush(&run->store->lanes[lane], 0);
        simrun_trace(run, "flush lane %u: %d", lane, rc);
        return true;
    }
    case 2:
        run->now_ms += (int64_t)simrun_below(run, 2000);
        simrun_trace(run, "now %lld", (long long)run->now_ms);
        return true;
    default:
        return simcheck_iteration(run) &&
               (!(run->outage.enabled || run->damage.enabled) || simcheck_scan(run));
    }
}

bool simwork_put(struct simrun *run, unsigned key)
{
    simspace_step(run);
    return simcheck_info(run, key) && step_put(run, key) && simrun_check_step(run);
}

bool simwork_change(struct simrun *run, unsigned key)
{
    static bool (*const steps[])(struct simrun *, unsigned) = {
        step_put, step_put, step_delete, step_delete, step_touch, simwork_amend};
    if (!simstate_visible(simkey_current(&run->keys[key]), run->now_ms)) {
        return step_put(run, key);
    }
    return steps[simrun_below(run, GB_ARRAY_LEN(steps))](run, key);
}

bool simwork_churn(struct simrun *run, unsigned puts)
{
    bool good = true;
    run->churning = true;
    for (unsigned i = 0; good && i < puts && !simrun_dark(run); i++) {
        good = simwork_put(run, (unsigned)simrun_below(run, run->key_count));
        if (i % 8 == 7) {
            gb_maintenance_tick(run->store);
            good = good && simrun_check_step(run);
        }
    }
    run->churning = false;
    return good;
}

/* The calls that a server makes besides those of most programs. */
static bool step_server_call(struct simrun *run, unsigned key)
{
    uint64_t roll = simrun_below(run, 100);
    if (roll < 55) {
        return simholds_step_pin(run, key);
    } else if (roll < 65) {
        return simholds_step_chunk(run, key);
    } else if (roll < 80) {
        return step_copy(run, key);
    } else if (roll < 92 || !run->has_groups) {
        return simwhole_flush(run);
    }
    return simwhole_clear_group(run, simrun_group(run, key));
}

bool simwork_step(struct simrun *run)
{
    unsigned key = (unsigned)simrun_below(run, run->key_count);
    run->result->operations++;
    run->result->operations_full += run->full.reached;
    if (simrun_failures(run) > 0 && !simcheck_info(run, key)) {
        return false;
    }
    if (run->options.defer_listing && simrun_chance(run, 15)) {
        return simwhole_list_changes(run);
    }
    if (run->full.kind == SIMFULL_NOT && simrun_chance(run, run->life_steps++ == 0 ? 30 : 2)) {
        return simcollect_step(run);
    }
    if (run->full.kind == SIMFULL_NOT && simrun_chance(run, 5)) {
        return simchain_step(run, key);
    }
    if (simrun_chance(run, 8)) {
        return step_server_call(run, key);
    }
    if (run->batching && simrun_chance(run, 12)) {
        return simbatch_step(run, key);
    }
    if (run->full.kind != SIMFULL_NOT && simrun_chance(run, 1)) {
        return simlimits_step(run);
    }
    if (run->clearing) {
        gb_cleared_sweep(run->store, (uint32_t)simrun_below(run, 4));
        if (simrun_chance(run, 2)) {
            return simwhole_clear(run);
        }
    }
    uint64_t roll = simrun_below(run, 1000);
    if (roll < 380) {
        return step_put(run, key);
    } else if (roll < 540) {
        return step_stream(run, key);
    } else if (roll < 640) {
        return step_delete(run, key);
    } else if (roll < 660) {
        return step_touch(run, key);
    } else if (roll < 720) {
        return simwork_amend(run, key);
    } else if (roll < 800) {
        return simcheck_bytes(run, key, SIMCRASH_NONE);
    } else if (roll < 850) {
        return simcheck_range(run, key);
    } else if (roll < 880) {
        return simwhole_sync(run);
    } else if (roll < 892) {
        return simwhole_checkpoint(run);
    } else if (roll < 895) {
        return simwhole_clear(run);
    }
    return step_background(run);
}
