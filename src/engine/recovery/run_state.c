/* The memory that a store is used to, the mark that it is open, and when it last ran. */
#include "engine/recovery/run_state.h"

#include <string.h>

#include "base/clock.h"
#include "engine/disk/config.h"
#include "engine/disk/drive.h"
#include "engine/disk/file_list.h"

#define BEAT_MS       200                 /* between two records of the time, under a limit */
#define LAZY_BEAT_MS  1000                /* and without one */
#define CLOCK_STEP_MS 1000                /* backwards, that is put down to time keeping */
#define SETTLE_NS     INT64_C(1000000000) /* an open that ends sooner was a failed start */

/* ---- steps of the clock -------------------------------------------------------------------- */

int64_t gb_run_state_expiry(const struct goblin *store, uint64_t sequence, int64_t expires_ms)
{
    const struct gb_state_skews *skews = &store->state.skews;
    for (uint32_t i = 0; i < skews->count; i++) {
        if (sequence <= skews->runs[i].last) {
            expires_ms = gb_steady_shift(expires_ms, -skews->runs[i].skew_ms);
        }
    }
    return expires_ms;
}

/* NULL: every run has ended. */
static struct gb_state_skew *find_open_run(struct gb_state_skews *skews)
{
    bool open = skews->count > 0 && skews->runs[skews->count - 1].last == UINT64_MAX;
    return open ? &skews->runs[skews->count - 1] : NULL;
}

/* Returns whether the state has changed. */
static bool end_last_run(struct goblin *store)
{
    struct gb_state_skew *run = find_open_run(&store->state.skews);
    if (run != NULL) {
        run->last = store->opening_sequence - 1;
    }
    return run != NULL;
}

/* Notes the clock too. Returns whether the skew has changed. The oldest run makes room. */
static bool note_skew(struct goblin *store)
{
    struct gb_state_skews *skews = &store->state.skews;
    struct gb_state_skew *run = find_open_run(skews);
    int64_t skew_ms =
        gb_steady_snapshot(&store->uptime.steady, &store->options, &store->state.clock);
    if (skew_ms == (run != NULL ? run->skew_ms : 0)) {
        return false;
    }
    if (run == NULL && skews->count == GB_STATE_SKEWS) {
        memmove(skews->runs, skews->runs + 1, --skews->count * sizeof(skews->runs[0]));
    }
    run = run != NULL ? run : &skews->runs[skews->count++];
    *run = (struct gb_state_skew){UINT64_MAX, skew_ms};
    return true;
}

/* Returns whether the state must be synced. An open without steady_expiry sets expiries by the
 * clock as it is, so a later open must not move them for a step that came before. */
static bool note_clock_at_open(struct goblin *store)
{
    if (store->options.steady_expiry) {
        return note_skew(store);
    }
    struct gb_state_clock *clock = &store->state.clock;
    int64_t now_ms = clock->last_ms != 0 ? gb_store_clock_ms(store) : 0;
    bool stepped = now_ms < clock->last_ms ||
                   (clock->set_back_ms > 0 && now_ms >= clock->last_ms + clock->set_back_ms);
    if (stepped) {
        *clock = (struct gb_state_clock){.last_ms = 0};
    }
    return stepped;
}

/* ---- opening and closing ------------------------------------------------------------------- */

int gb_run_state_adopt(struct goblin *store, struct goblin_options *options,
                       struct goblin_error *error)
{
    int rc = gb_state_read(store->drives, store->drive_count, &store->state, error);
    if (rc < 0) {
        return rc;
    }
    gb_steady_init(&store->uptime.steady, &store->options, &store->state.clock);
    uint64_t last = store->state.memory_bytes;
    if (options->memory_bytes == 0) {
        bool exactly = options->maintenance && last != 0;
        options->memory_bytes = exactly ? last : gb_max(last, GB_MEMORY_DEFAULT);
    }
    bool fresh = gb_drives_epoch(store->drives, store->drive_count) == 0;
    store->keeps_keys = options->maintenance && (last == 0 ? !fresh : options->memory_bytes < last);
    return 0;
}

/* Of a store that may have had more, memory that only just holds its keys is no measure. */
static uint64_t memory_to_record(struct goblin *store)
{
    uint64_t last = store->state.memory_bytes;
    bool doubtful = store->keeps_keys && (last != 0 || gb_residency_is_crowded(store));
    return doubtful ? last : store->options.memory_bytes;
}

void gb_run_state_begin(struct goblin *store)
{
    if (store->state.copied) {
        gb_store_log(store, GOBLIN_LOG_WARN,
                     "%s: the store was copied while it was open, so objects may be missing or out "
                     "of date; copy it with goblin backup instead, or accept it as it is with "
                     "goblin check --repair",
                     store->drives[0].dir);
        gb_tally_add_shared(&store->tally, GB_COUNT_damage_at_open, 1);
    }
    if (store->state.restoring) {
        gb_store_log(store, GOBLIN_LOG_WARN,
                     "%s: a restore into this store did not finish, so objects are missing; repeat "
                     "it with --overwrite, or accept the store as it is with goblin check --repair",
                     store->drives[0].dir);
    }
    if (store->options.read_only) {
        return;
    }
    gb_file_list_begin(&store->segments);
    uint64_t memory_bytes = memory_to_record(store);
    bool news = memory_bytes != store->state.memory_bytes || store->state.copied;
    news |= end_last_run(store);
    news |= note_clock_at_open(store);
    store->state.memory_bytes = memory_bytes;
    if (gb_index_count(store->index) == 0) {
        store->state.running_ms =
            gb_store_clock_ms(store); /* nothing is left that could be stale */
    }
    int rc = gb_state_write(store->drives, store->drive_count, &store->state, true, news);
    if (rc < 0) {
        gb_store_log(store, GOBLIN_LOG_WARN,
                     "the file STATE cannot be written (%s): the memory limit is not recorded, and "
                     "a copy of the open store will not be recognised",
                     goblin_strerror(rc));
    }
}

void gb_run_state_succeed(struct goblin *store, const struct goblin *old)
{
    store->state = old->state;
    store->state.skews.count = 0; /* the copies got their expiries by the clock */
    store->keeps_keys = old->keeps_keys;
    (void)gb_state_write(store->drives, store->drive_count, &store->state, true, true);
}

void gb_run_state_end(struct goblin *store)
{
    bool stepped = store->options.steady_expiry && note_skew(store);
    (void)gb_file_list_update(&store->segments);
    /* A mark that stays looks like a crash. */
    (void)gb_state_write(store->drives, store->drive_count, &store->state, false, stepped);
}

/* ---- downtime ------------------------------------------------------------------------------ */

bool gb_run_state_check_downtime(struct goblin *store)
{
    int64_t last = store->state.running_ms;
    int64_t now = last != 0 ? gb_store_clock_ms(store) : 0;
    bool known = last != 0 && now >= last - CLOCK_STEP_MS;
    store->uptime.downtime_ms = !known ? 0 : now > last ? (uint64_t)(now - last) : 1;
    int64_t limit = store->options.max_downtime_ms;
    return limit < 0 || (limit > 0 && (!known || store->uptime.downtime_ms > (uint64_t)limit));
}

void gb_run_state_serve(struct goblin *store)
{
    store->uptime.counts = store->options.mode == GOBLIN_MODE_CACHE && !store->options.maintenance;
    store->uptime.opened_ns = gb_now_ns();
    store->uptime.sequence = atomic_load(&store->sequence);
}

/* A server that fails soon after each start must not pass for one that is running. */
static bool is_running(const struct goblin *store)
{
    return store->uptime.counts && (atomic_load(&store->sequence) != store->uptime.sequence ||
                                    gb_now_ns() - store->uptime.opened_ns >= SETTLE_NS);
}

/* A step is recorded at once; the time only after changes, and if some object can expire. A cache
 * writes the state then anyway. */
static void record_clock_locked(struct goblin *store)
{
    struct gb_steady *steady = &store->uptime.steady;
    bool stepped = note_skew(store);
    int64_t now_ms = store->state.clock.last_ms;
    uint64_t sequence = atomic_load(&store->sequence);
    bool due = !store->uptime.counts && atomic_load(&store->expiring) &&
               sequence != store->uptime.sequence && now_ms >= steady->recorded_ms + LAZY_BEAT_MS;
    if (stepped || due) {
        steady->recorded_ms = now_ms;
        store->uptime.sequence = due ? sequence : store->uptime.sequence;
        (void)gb_state_write(store->drives, store->drive_count, &store->state, true, stepped);
    }
}

static void record_time_locked(struct goblin *store)
{
    if (store->options.steady_expiry) {
        record_clock_locked(store);
    }
    bool limited = store->options.max_downtime_ms > 0;
    uint64_t sequence = atomic_load(&store->sequence);
    if (!is_running(store) || (!limited && sequence == store->uptime.sequence)) {
        return;
    }
    int64_t now = gb_store_clock_ms(store);
    int64_t last = store->state.running_ms;
    if (now < last || now >= last + (limited ? BEAT_MS : LAZY_BEAT_MS)) {
        store->state.running_ms = now;
        store->uptime.sequence = sequence;
        (void)gb_state_write(store->drives, store->drive_count, &store->state, true, false);
    }
}

void gb_run_state_round(struct goblin *store)
{
    (void)pthread_mutex_lock(&store->uptime.state_lock);
    record_time_locked(store);
    (void)pthread_mutex_unlock(&store->uptime.state_lock);
}

void gb_run_state_stop_serving(struct goblin *store)
{
    if (is_running(store)) {
        store->state.running_ms = gb_store_clock_ms(store);
    }
}
