/*
 * Runs a resize from start to finish, and finishes or undoes one that was interrupted.
 *
 * Problem: The segment layout follows from the store's size and drives, so it cannot change in
 * place. The file system may be too full for a second copy, and the process may crash at any point.
 *
 * Method: Record a plan in every directory. Create a new store in the same directories under
 * prefixed file names, and copy the objects into it. Then remove the old files and rename the new
 * ones. If both stores do not fit, *consume* the old store: remove its segments as they are copied.
 * The next writable open undoes a plan that is still tentative, and continues any other.
 * resize_memory.c keeps the two stores within one memory limit.
 *
 * Invariants: The old store is intact for as long as the plan is tentative. A later phase cannot be
 * undone, so consuming begins only if the objects certainly fit. An old segment is removed only
 * after its objects are durable in the new store.
 */
#include "engine/resize/resize.h"

#include <stdlib.h>

#include "base/assert.h"
#include "base/explain.h"
#include "base/units.h"
#include "engine/maintenance.h"
#include "engine/open.h"
#include "engine/recovery/epochs.h"
#include "engine/recovery/recover.h"
#include "engine/recovery/run_state.h"
#include "engine/util/error_kinds.h"

/* State of one resize. */
struct resize_job {
    struct gb_plan plan;
    struct gb_copy_job copy;
    struct goblin_options target;
    struct goblin_resize_result result;
    uint64_t safe_size_bytes; /* a store size that certainly holds the objects */
    bool refused;             /* the resize cannot fit, by calculation */
    bool threads;
    struct goblin_error *error;
};

/* ---- the two stores ------------------------------------------------------------------------ */

static int open_store(struct resize_job *job, struct goblin **out,
                      const struct goblin_options *options, const char *prefix)
{
    struct gb_io *view = gb_resize_view(job->plan.io, prefix);
    return view != NULL ? gb_store_load(out, options, view, job->error) : -ENOMEM;
}

struct goblin_options gb_resize_base_options(const struct goblin_options *options)
{
    return (struct goblin_options){
        .memory_bytes = options->memory_bytes,
        .ordered = GOBLIN_ORDERED_OFF,
        .index = options->index,
        .checkpoint_s = UINT32_MAX,
        .caching = options->caching,
        .log = options->log,
        .log_arg = options->log_arg,
        .clock = options->clock,
        .clock_arg = options->clock_arg,
        .keep_expired = options->keep_expired,
        .maintenance = options->maintenance,
        .lose_writes_on_kill = true, /* the resize syncs before it gives up any of the old store */
        .total_memory = options->total_memory,
        .total_memory_arg = options->total_memory_arg,
    };
}

static struct goblin_options options_for_drives(const struct resize_job *job, const char *dirs[],
                                                bool old)
{
    struct goblin_options options = gb_resize_base_options(&job->target);
    options.dirs = dirs;
    options.dir_count = gb_plan_list_dirs(&job->plan, old, dirs);
    options.degraded = old && job->target.degraded;
    return options;
}

/* Opens the old store. While it is being consumed, its removed segments look lost. That is
 * expected, so it is opened as `degraded` and without logging. */
static int open_old(struct resize_job *job, bool read_only)
{
    GB_DEV_ASSERT(job->copy.from == NULL);
    GB_DEV_ASSERT(read_only || job->plan.phase == GB_RESIZE_TENTATIVE);
    const char *dirs[GB_DRIVES_MAX];
    struct goblin_options options = options_for_drives(job, dirs, true);
    options.read_only = read_only;
    if (job->plan.phase == GB_RESIZE_CONSUMING) {
        options.degraded = true;
        options.log = NULL;
    }
    return open_store(job, &job->copy.from, &options, "");
}

/* Opens the new store, which exists. */
static int reopen_new(struct resize_job *job)
{
    GB_DEV_ASSERT(job->copy.to == NULL && job->copy.from == NULL);
    const char *dirs[GB_DRIVES_MAX];
    const struct goblin_options options = options_for_drives(job, dirs, false);
    return open_store(job, &job->copy.to, &options, GB_RESIZE_PREFIX);
}

/* Creates the new store, with the epochs and sequences of the old one, which must be open. */
static int create_new(struct resize_job *job)
{
    GB_DEV_ASSERT(job->copy.to == NULL && job->copy.from->options.read_only);
    const char *dirs[GB_DRIVES_MAX];
    const struct goblin *old = job->copy.from;
    struct goblin_options options = options_for_drives(job, dirs, false);
    options.memory_bytes = old->options.memory_bytes;
    options.index = old->options.index;
    options.create = true;
    options.size_bytes = job->target.size_bytes;
    options.segment_bytes = job->target.segment_bytes;
    options.lanes = job->target.lanes;
    options.mode = job->target.mode;
    int rc = open_store(job, &job->copy.to, &options, GB_RESIZE_PREFIX);
    if (rc < 0) {
        return rc;
    }
    return gb_epochs_inherit(job->copy.to, old);
}

/* Gives the new store the old one's run state, its share of the memory, and its threads. */
static int start_new(struct resize_job *job)
{
    gb_run_state_inherit(job->copy.to, job->copy.from);
    gb_resize_share_memory(&job->copy);
    return job->threads ? gb_maintenance_start(job->copy.to) : 0;
}

/* Closes the store cleanly or, if `rc` is an error, abandons it without writing. Returns `rc` if
 * that is an error, and otherwise the result of the close. */
static int close_store(struct goblin **store, int rc)
{
    if (rc < 0 && *store != NULL) {
        gb_store_abandon(*store);
    }
    if (rc >= 0) {
        rc = goblin_close(*store);
    }
    *store = NULL;
    return rc;
}

/* ---- losses -------------------------------------------------------------------------------- */

void gb_resize_count_losses(struct goblin_resize_result *result, struct goblin *store)
{
    struct goblin_stats stats;
    goblin_stats(store, &stats);
    /* A caller that opens a store as `degraded` or without a drive has accepted that loss. */
    bool accepted = store->options.degraded;
    for (unsigned i = 0; i < store->drive_count; i++) {
        if (store->drives[i].missing || store->drives[i].newly_lost) {
            accepted = true;
        }
    }
    /* Each loss of unknown size counts as one object. The warning about a store that was copied
     * while open does not count. */
    uint64_t unknown =
        accepted ? 0 : stats.damage_at_open - gb_min(stats.damage_at_open, store->state.copied);
    const uint64_t evicted = stats.left_disk + stats.left_ram - stats.tables_evicted;
    result->dropped += evicted + stats.left_drive + stats.left_bad + unknown;
    result->damaged += stats.left_bad + unknown + (accepted ? 0 : stats.left_drive);
}

void gb_resize_report(const struct goblin_resize_result *result, const struct goblin *store,
                      const struct goblin_resize_options *options)
{
    if (options->result != NULL) {
        options->result->dropped += result->dropped;
        options->result->damaged += result->damaged;
    } else if (result->dropped > 0) {
        gb_store_log(store, GOBLIN_LOG_WARN, "the resize dropped %llu objects",
                     (unsigned long long)result->dropped);
    }
}

/* ---- space ---------------------------------------------------------------------------------- */

/* Returns the free space of a new drive's file system, divided by the number of new drives on that
 * file system. `ids` identifies the file system of each directory. */
static uint64_t free_share(const struct gb_plan *plan, const uint64_t ids[], unsigned dir)
{
    uint64_t bytes = 0;
    uint64_t sharers = 1;
    (void)plan->io->ops->free_space(plan->io, plan->dirs[dir].path, &bytes);
    for (unsigned i = 0; i < plan->count; i++) {
        if (i != dir && ids[i] == ids[dir] && plan->dirs[i].new_position != 0) {
            sharers++;
        }
    }
    return bytes / sharers;
}

/* Returns the space that the new store can get in its directories, up to its size. With `consumes`,
 * includes the space of the old store's segment files there. */
static uint64_t available_bytes(const struct resize_job *job, bool consumes)
{
    const struct gb_plan *plan = &job->plan;
    const struct gb_segments *old = &job->copy.from->segments;
    uint64_t ids[GB_PLAN_DIRS_MAX] = {};
    uint64_t available = 0;
    for (unsigned i = 0; i < plan->count; i++) {
        (void)plan->io->ops->space_id(plan->io, plan->dirs[i].path, &ids[i]);
    }
    for (unsigned i = 0; i < plan->count; i++) {
        uint64_t bytes = plan->dirs[i].new_position != 0 ? free_share(plan, ids, i) : 0;
        for (uint32_t slot = 0; consumes && slot < old->count; slot++) {
            const struct gb_segment *segment = &old->table[slot];
            bool here = segment->drive + 1u == plan->dirs[i].old_position && segment->file != NULL;
            bytes += here ? old->segment_bytes : 0;
        }
        uint64_t share = job->target.size_bytes / job->target.dir_count;
        bool usable = plan->dirs[i].new_position != 0 && bytes >= job->target.segment_bytes;
        available += usable ? gb_min(bytes, share) : 0;
    }
    return available;
}

/* Returns -ENOSPC, explained by `reason` and the size that would be needed. */
static int fail_no_space(struct resize_job *job, const char *reason, uint64_t bytes)
{
    GB_DEV_ASSERT(job->plan.phase == GB_RESIZE_TENTATIVE);
    job->refused = true;
    char text[GB_UNITS_TEXT];
    (void)gb_units_format_size(text, sizeof(text), bytes);
    return gb_explain_fail(job->error, -ENOSPC, "%s about %s", reason, text);
}

/* Returns the space for the new store's open and spare segments. */
static uint64_t spare_segment_bytes(const struct goblin_options *target)
{
    return (2 * (uint64_t)target->lanes + 2) * target->segment_bytes;
}

/* Returns the free space that consuming needs in advance. It frees space in steps, so that includes
 * one step and the largest object. */
static uint64_t working_bytes(const struct resize_job *job, uint64_t largest_bytes)
{
    const struct gb_segments *old = &job->copy.from->segments;
    return spare_segment_bytes(&job->target) +
           (old->count / GB_RESIZE_STEPS + 1) * old->segment_bytes + largest_bytes;
}

/* Sets the bytes of its oldest segments that a consumed cache gives up for its working space. */
static void plan_skipping(struct resize_job *job)
{
    /* A resumed resize knows its target only from the new store. */
    const struct goblin *to = job->copy.to;
    job->target.size_bytes = to->options.size_bytes;
    job->target.segment_bytes = to->segments.segment_bytes;
    job->target.lanes = to->lane_count;
    job->target.dir_count = to->drive_count;
    uint64_t working = gb_min(working_bytes(job, 0), job->target.size_bytes);
    bool skips = job->copy.consumes && to->options.mode == GOBLIN_MODE_CACHE;
    job->copy.skip_bytes = skips ? working - gb_min(working, available_bytes(job, false)) : 0;
}

static bool removes_drive(const struct gb_plan *plan)
{
    bool removes = false;
    for (unsigned i = 0; i < plan->count; i++) {
        if (plan->dirs[i].new_position == 0) {
            removes = true;
        }
    }
    return removes;
}

/* Decides whether the old store stays intact or is consumed, and sets copy.consumes. Returns 0, or
 * -ENOSPC if neither is possible. Consuming cannot be undone, so it is chosen only if the objects
 * that must be kept certainly fit. */
static int choose_method(struct resize_job *job)
{
    GB_DEV_ASSERT(job->plan.phase == GB_RESIZE_TENTATIVE);
    struct goblin *old = job->copy.from;
    const struct goblin_options *target = &job->target;
    const struct gb_resize_estimate estimate = gb_resize_estimate_space(old, target->mode);
    uint64_t safe_size = estimate.bytes / GB_RESIZE_USABLE_PERCENT * 100;
    job->safe_size_bytes = safe_size;
    uint64_t live = gb_segments_live_bytes(&old->segments);
    bool cache = target->mode == GOBLIN_MODE_CACHE;
    if (target->mode == GOBLIN_MODE_STORE && live > target->size_bytes) {
        return fail_no_space(job, "the objects do not fit: they need a size of", safe_size);
    }
    uint64_t target_bytes = target->size_bytes / target->dir_count * target->dir_count;
    uint64_t available = available_bytes(job, false);
    /* A copy that had space only for the lasting objects would evict the others needlessly. */
    uint64_t copy_bytes = estimate.all_bytes / GB_RESIZE_USABLE_PERCENT * 100;
    job->copy.consumes = available < gb_min(copy_bytes + spare_segment_bytes(target), target_bytes);
    if (!job->copy.consumes) {
        return 0;
    }
    /* A cache makes its working space by giving up its oldest segments, and evicts if it must. */
    uint64_t working = gb_min(working_bytes(job, cache ? 0 : estimate.largest_bytes), target_bytes);
    if ((cache ? available_bytes(job, true) : available) < working) {
        return fail_no_space(job, "the file system is too full: resizing needs free space of",
                             working);
    }
    /* A cache may stay on file systems that are too small for it, but is not moved onto them. */
    uint64_t moved = removes_drive(&job->plan) ? gb_min(safe_size, target_bytes) : 0;
    uint64_t kept = cache ? moved : safe_size;
    return available_bytes(job, true) < kept
               ? fail_no_space(
                     job,
                     "without room for a second copy, resizing needs a size, and space on the "
                     "file system, of",
                     kept)
               : 0;
}

/* Reopens the old store for writing and closes it, which writes a clean checkpoint, and then
 * reopens it read-only. Once segments are missing, only that checkpoint shows which objects are
 * current. */
static int prepare_to_consume(struct resize_job *job)
{
    int rc = close_store(&job->copy.from, 0);
    if (rc >= 0) {
        rc = open_old(job, false);
    }
    rc = close_store(&job->copy.from, rc);
    if (rc < 0) {
        return rc;
    }
    return open_old(job, true);
}

/* ---- steps --------------------------------------------------------------------------------- */

/* Closes the new store. If the old one was consumed, the file system may have no space for a
 * checkpoint until its last files are removed. A synced log is enough then. */
static int close_new(struct resize_job *job, int rc)
{
    if (rc < 0 || !job->copy.consumes) {
        return close_store(&job->copy.to, rc);
    }
    int synced = goblin_sync(job->copy.to);
    rc = close_store(&job->copy.to, synced);
    return synced >= 0 && rc == -ENOSPC ? 0 : rc;
}

/* Closes both stores, and reopens the new one, which has shed its keys. Its index is then complete,
 * so that it can write a checkpoint. */
static int rebuild_index(struct resize_job *job, bool resumes)
{
    struct gb_copy_job *copy = &job->copy;
    int rc = close_store(&copy->from, close_new(job, gb_resize_shed(copy)));
    if (rc >= 0) {
        rc = reopen_new(job);
    }
    if (rc < 0) {
        return rc;
    }
    /* Objects are missing if a cache evicted their segments. A resumed copy has repeated some
     * objects, so it cannot count them. */
    struct goblin_stats stats;
    goblin_stats(copy->to, &stats);
    uint64_t found = stats.objects + stats.left_expired + stats.left_ram;
    uint64_t missing = resumes ? 0 : copy->shed_objects - gb_min(found, copy->shed_objects);
    if (missing > 0 && copy->to->options.mode != GOBLIN_MODE_CACHE) {
        return gb_explain_fail(job->error, -EIO, "the copy lacks %llu objects",
                               (unsigned long long)missing);
    }
    const uint64_t found_parts = goblin_group_count_parts(copy->to) + stats.tables_evicted;
    const uint64_t missing_parts = copy->shed_parts - gb_min(found_parts, copy->shed_parts);
    job->result.dropped += missing - gb_min(missing, missing_parts);
    gb_checkpoint_reserve_space(copy->to);
    gb_maintenance_finish(copy->to);
    gb_resize_count_losses(&job->result, copy->to);
    return 0;
}

/* Opens both stores, copies the objects and closes the stores. Continues an interrupted copy if the
 * plan is already in the consuming phase. */
static int copy_objects(struct resize_job *job)
{
    GB_DEV_ASSERT(job->plan.phase <= GB_RESIZE_CONSUMING);
    bool resumes = job->plan.phase == GB_RESIZE_CONSUMING;
    job->copy.consumes = resumes;
    int rc = resumes ? reopen_new(job) : 0;
    rc = rc < 0 || !resumes ? rc : gb_resize_yield_memory(&job->copy);
    if (rc >= 0) {
        rc = open_old(job, true);
    }
    if (rc >= 0 && !resumes) {
        gb_resize_count_losses(&job->result, job->copy.from);
        rc = choose_method(job);
    }
    rc = rc < 0 || resumes || !job->copy.consumes ? rc : prepare_to_consume(job);
    rc = rc < 0 || resumes ? rc : create_new(job);
    if (rc >= 0 && !resumes && job->copy.consumes) {
        rc = gb_resize_check_memory(&job->copy, job->error);
        job->refused = rc < 0;
    }
    if (rc >= 0) {
        plan_skipping(job);
        rc = start_new(job);
        gb_resize_choose_evictions(&job->copy, available_bytes(job, job->copy.consumes));
    }
    rc = rc < 0 || !job->copy.consumes ? rc : gb_plan_enter_phase(&job->plan, GB_RESIZE_CONSUMING);
    if (rc >= 0) {
        GB_DEV_ASSERT(job->copy.consumes == (job->plan.phase == GB_RESIZE_CONSUMING));
        rc = gb_resize_copy(&job->copy);
        bool cache = job->copy.to->options.mode == GOBLIN_MODE_CACHE;
        if (rc >= 0) {
            gb_maintenance_finish(job->copy.to); /* so that nothing is evicted after the count */
            gb_resize_count_losses(&job->result, job->copy.to);
            rc = job->copy.to->cleaning.shed.active ? rebuild_index(job, resumes) : 0;
        }
        if (rc >= 0) {
            rc = gb_resize_remove_fragments(&job->copy);
        }
        if (rc >= 0) {
            gb_resize_report(&job->result, job->copy.to, job->copy.options);
        } else if ((rc == -ENOSPC || rc == GOBLIN_ETOOBIG) && !job->copy.consumes && !cache) {
            rc = fail_no_space(job, "the objects do not fit: they need a size of",
                               gb_max(job->safe_size_bytes, job->target.size_bytes / 8 * 9));
        } else if (rc == GOBLIN_ECORRUPT) {
            gb_explain_set(job->error, "an object is damaged: goblin check --repair removes it");
        }
    }
    return close_store(&job->copy.from, close_new(job, rc));
}

/* Frees the job and returns GOBLIN_OK or the error `rc`. Gives the error a text if it has none, and
 * adds whether the resize is unfinished. */
static int finish_job(struct resize_job *job, int rc)
{
    GB_DEV_ASSERT(job->copy.from == NULL && job->copy.to == NULL);
    if (rc < 0 && job->error != NULL && job->error->text[0] == '\0') {
        gb_explain_set(job->error, "%s",
                       rc == -EBUSY ? "another process is resizing the store"
                                    : goblin_strerror(rc));
    }
    if (rc < 0) {
        gb_explain_wrap(job->error,
                        job->plan.phase == GB_RESIZE_TENTATIVE
                            ? "resize"
                            : "the resize is unfinished and continues at the next open");
    }
    gb_plan_fini(&job->plan);
    free(job);
    return rc < 0 ? rc : GOBLIN_OK;
}

static struct resize_job *create_job(struct gb_io *io, const struct goblin_resize_options *options,
                                     bool threads, struct goblin_error *error)
{
    struct resize_job *job = calloc(1, sizeof(*job));
    if (job != NULL) {
        job->plan.io = io;
        job->copy.options = options;
        job->copy.result = &job->result;
        job->target = *options->store;
        job->threads = threads;
        job->error = error;
    }
    gb_explain_set(error, "%s", job != NULL ? "" : goblin_strerror(-ENOMEM));
    return job;
}

/* Undoes an interrupted resize that is still tentative, and finishes any other. Finishing needs all
 * directories, unless only the plan is left to remove. */
static int continue_plan(struct resize_job *job)
{
    struct gb_plan *plan = &job->plan;
    if (plan->phase == GB_RESIZE_TENTATIVE) {
        return gb_resize_undo(plan);
    }
    for (unsigned i = 0; i < plan->count && plan->phase != GB_RESIZE_DONE; i++) {
        if (plan->dirs[i].file == NULL) {
            return gb_explain_fail(job->error, GOBLIN_EDRIVE, "%s: this drive is missing",
                                   plan->dirs[i].path);
        }
    }
    int rc = plan->phase == GB_RESIZE_CONSUMING ? copy_objects(job) : 0;
    if (rc < 0) {
        return rc;
    }
    return gb_resize_replace(plan);
}

int gb_resize_recover_on(struct gb_io *io, const struct goblin_resize_options *options,
                         bool threads, struct goblin_error *error)
{
    const char *const *dirs =
        options->from_dirs != NULL ? options->from_dirs : options->store->dirs;
    size_t count = options->from_dirs != NULL ? options->from_dir_count : options->store->dir_count;
    struct resize_job *job = create_job(io, options, threads, error);
    if (job == NULL) {
        return -ENOMEM;
    }
    int rc = gb_plan_load(&job->plan, dirs, count);
    if (rc == -ENOENT) {
        return finish_job(job, 0); /* no resize was interrupted */
    }
    return finish_job(job, rc < 0 ? rc : continue_plan(job));
}

struct attempt {
    int rc;
    bool refused;         /* it has found by calculation that the resize cannot fit */
    bool met_full_volume; /* a write found no space, and the resize has been undone */
};

static struct attempt try_resize(struct gb_io *io, const struct gb_resize_inspection *inspection,
                                 const struct goblin_resize_options *options, bool threads,
                                 struct goblin_error *error)
{
    struct resize_job *job = create_job(io, options, threads, error);
    if (job == NULL) {
        return (struct attempt){.rc = -ENOMEM};
    }
    job->target = inspection->target;
    int rc = gb_plan_create(&job->plan, inspection);
    if (rc >= 0) {
        rc = copy_objects(job);
    }
    bool undoes = rc < 0 && job->plan.phase == GB_RESIZE_TENTATIVE;
    if (undoes) {
        (void)gb_resize_undo(&job->plan);
    }
    struct attempt attempt = {.refused = job->refused,
                              .met_full_volume =
                                  undoes && gb_error_is_no_space(rc) && !job->refused};
    attempt.rc = finish_job(job, rc < 0 ? rc : gb_resize_replace(&job->plan));
    return attempt;
}

int gb_resize_on(struct gb_io *io, const struct goblin_resize_options *options, bool threads,
                 struct goblin_error *error)
{
    struct gb_resize_inspection inspection;
    int rc = gb_resize_recover_on(io, options, threads, error);
    /* An earlier attempt may have finished, or have left its plan only in the new directories. */
    if (rc >= 0 && options->from_dirs != NULL) {
        const struct goblin_resize_options done = {
            .store = options->store, .mode = options->mode, .result = options->result};
        rc = gb_resize_recover_on(io, &done, threads, error);
        if (rc >= 0 && gb_resize_inspect(&inspection, io, &done, NULL) == GOBLIN_EXISTS &&
            inspection.identity.drive_count != options->from_dir_count) {
            return GOBLIN_EXISTS;
        }
    }
    if (rc >= 0) {
        rc = gb_resize_inspect(&inspection, io, options, error);
    }
    if (rc == GOBLIN_OK && inspection.work == GB_RESIZE_MODE_ONLY) {
        return gb_resize_mode(io, &inspection, options, error);
    }
    if (rc != GOBLIN_OK) {
        return rc;
    }
    struct attempt attempt = try_resize(io, &inspection, options, threads, error);
    uint64_t evicted = 0;
    if (attempt.met_full_volume && gb_resize_make_space(io, &inspection, options, &evicted)) {
        attempt = try_resize(io, &inspection, options, threads, error);
    }
    if (attempt.rc < 0 && evicted > 0 && error != NULL) {
        gb_explain_set(error, "%s; %llu objects were evicted to make space for the attempt",
                       error->text, (unsigned long long)evicted);
    } else if (attempt.refused && error != NULL) {
        gb_explain_set(error, "%s; nothing was changed", error->text);
    }
    return attempt.rc;
}
