/*
 * Opens and closes a store. An open locks the directories and reads their superblocks, sets up
 * memory, recovers the index, begins a new epoch and starts the background threads. It starts over
 * if a drive turns out to be unwritable, or a batch incomplete.
 */
#include "engine/open.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>

#include "base/assert.h"
#include "base/explain.h"
#include "engine/core/memory/budget.h"
#include "engine/core/store.h"
#include "engine/disk/config.h"
#include "engine/disk/drive.h"
#include "engine/gc/catch_up.h"
#include "engine/gc/evict_keys.h"
#include "engine/gc/expire.h"
#include "engine/gc/reinsertion.h"
#include "engine/gc/relocate.h"
#include "engine/hit_report.h"
#include "engine/io/descriptors.h"
#include "engine/io/io_many.h"
#include "engine/log/batches.h"
#include "engine/log/footers.h"
#include "engine/log/headers.h"
#include "engine/log/lane.h"
#include "engine/log/order.h"
#include "engine/log/pending.h"
#include "engine/log/shadows.h"
#include "engine/log/write_through.h"
#include "engine/maintenance.h"
#include "engine/read/fetch.h"
#include "engine/read/reader.h"
#include "engine/recovery/completion.h"
#include "engine/recovery/epochs.h"
#include "engine/recovery/heads.h"
#include "engine/recovery/needed_memory.h"
#include "engine/recovery/oldest.h"
#include "engine/recovery/recover.h"
#include "engine/recovery/run_state.h"
#include "engine/recovery/unwritten.h"
#include "engine/util/error_kinds.h"
#include "engine/volumes.h"
#include "engine/write/admission.h"

/* An internal result of build_store: the open must start over. */
#define OPEN_AGAIN INT_MIN

/* ---- memory -------------------------------------------------------------------------------- */

static int build_memory(struct goblin *store, struct goblin_error *error)
{
    const struct goblin_options *options = &store->options;
    store->budget.total = options->memory_bytes;
    uint32_t block_bytes = gb_config_arena_block_bytes(options);
    uint64_t spare = (uint64_t)GB_RESIDENCY_EXTRA * block_bytes;
    int rc = gb_arena_init(&store->arena, options->memory_bytes + spare, block_bytes);
    if (rc == 0) {
        rc = gb_index_create(&store->index, store->arena.base, options->memory_bytes);
    }
    if (rc < 0) {
        gb_explain_set(error, "reserving addresses for %llu bytes of memory: %s",
                       (unsigned long long)options->memory_bytes, goblin_strerror(rc));
        return rc;
    }
    gb_index_seed(store->index, store->io->seed);
    store->arena.min_head_bytes = options->head_bytes;
    gb_residency_init(&store->residency);
    gb_cover_init(&store->residency.cover,
                  options->residency == GOBLIN_RESIDENCY_ADAPTIVE ? options->link_rate_bps : 0);
    uint64_t entries = (uint64_t)store->arena.block_count + store->arena.span_slots;
    gb_budget_charge(store, GB_ACCOUNT_OTHER, entries * sizeof(struct gb_block) + sizeof(*store));
    return 0;
}

static int build_segments(struct goblin *store, struct goblin_error *error)
{
    int rc = gb_segments_init(&store->segments, store->io, store->drives, store->drive_count);
    if (rc < 0) {
        gb_explain_set(error, "table of segments: %s", goblin_strerror(rc));
        return rc;
    }
    gb_budget_charge(store, GB_ACCOUNT_OTHER, store->segments.count * sizeof(struct gb_segment));
    store->segments.counters = &store->counters;
    if (store->segments.count > gb_descriptors_share()) {
        gb_store_log(store, GOBLIN_LOG_INFO,
                     "the store has %u segments, but RLIMIT_NOFILE allows %u open at once: segment "
                     "files are opened on demand",
                     store->segments.count, gb_descriptors_share());
    }
    return 0;
}

static void plan_memory(struct goblin *store)
{
    store->budget.geometry = (struct gb_geometry){
        .segments = store->segments.count,
        .drives = store->drive_count,
        .default_reader_bytes = gb_reader_default_bytes(store),
    };
    store->budget.plan = gb_memory_plan_make(&store->options, &store->budget.geometry);
}

static int build_catalog(struct goblin *store, struct goblin_error *error)
{
    plan_memory(store);
    int rc = gb_catalog_open(store);
    return rc < 0 ? gb_explain_fail(error, rc, "the index: %s", goblin_strerror(rc)) : 0;
}

static int build_lanes(struct goblin *store, bool has_default_lanes, struct goblin_error *error)
{
    store->lane_count = store->options.lanes;
    for (unsigned i = 0; i < store->lane_count; i++) {
        int rc = gb_lane_init(&store->lanes[i], store, i);
        if (rc < 0) {
            gb_explain_set(error, "write buffers: %s", goblin_strerror(rc));
            return rc;
        }
    }
    uint64_t tables_bytes = atomic_load(&store->budget.other);
    if (!gb_memory_plan_allows_tables(&store->budget.plan, tables_bytes)) {
        gb_needed_memory_explain_tables(store, has_default_lanes, error);
        return GOBLIN_EOPTION;
    }
    gb_store_rebudget(store);
    return 0;
}

/* Creates the I/O queues of the background threads. They are not created on first use, because that
 * happens under load, when descriptors are scarcest. */
static int build_queues(struct goblin *store, struct goblin_error *error)
{
    struct gb_io *io = store->io;
    int rc = io->ops->queue_create(io, GB_IO_MANY_MAX, &store->footers.queue);
    if (rc >= 0) {
        rc = io->ops->queue_create(io, GB_IO_MANY_MAX, &store->cleaning.queue);
    }
    if (rc < 0) {
        gb_explain_set(error, "I/O queues: %s", goblin_strerror(rc));
    }
    return rc;
}

/* ---- the store ----------------------------------------------------------------------------- */

/* Frees the store, which may be only partly built. Writes nothing. */
static void destroy_store(struct goblin *store)
{
    GB_DEV_ASSERT(!store->maintenance.running && !store->sealer.running && !store->cleaner.running);
    GB_DEV_ASSERT(!store->checkpointer.running && !store->warmer.running);
    for (unsigned i = 0; i < GB_LANES_MAX; i++) {
        gb_lane_fini(&store->lanes[i]);
    }
    gb_pending_close(store);
    gb_unwritten_free(store);
    gb_mover_trim(store, 0);
    gb_io_many_end(&store->cleaning.queue);
    gb_io_many_end(&store->footers.queue);
    gb_segments_fini(&store->segments);
    gb_drives_close(store->drives, store->drive_count);
    if (store->index != NULL) {
        gb_index_destroy(store->index);
    }
    gb_catalog_close(store);
    gb_cleared_fini(&store->cleared);
    gb_group_clears_fini(&store->group_clears);
    gb_ordered_fini(&store->ordered);
    gb_arena_fini(&store->arena);
    gb_pool_fini(store);
    gb_slabs_fini(&store->slabs);
    gb_residency_fini(&store->residency);
    gb_admission_fini(store);
    gb_batches_fini(&store->batches);
    gb_hit_report_fini(store);
    gb_evict_fini(&store->evictions);
    gb_expire_fini(&store->expiry);
    (void)pthread_mutex_destroy(&store->footers.lock);
    (void)pthread_mutex_destroy(&store->rescue_lock);
    (void)pthread_mutex_destroy(&store->uptime.state_lock);
    (void)pthread_mutex_destroy(&store->readers_lock);
    gb_fetch_pool_fini(&store->fetch_pool);
    (void)pthread_mutex_destroy(&store->wake_lock);
    (void)pthread_mutex_destroy(&store->checkpoint_lock);
    (void)pthread_cond_destroy(&store->maintenance.wake);
    (void)pthread_cond_destroy(&store->sealer.wake);
    (void)pthread_cond_destroy(&store->cleaner.wake);
    (void)pthread_cond_destroy(&store->checkpointer.wake);
    if (store->io != NULL) {
        store->io->ops->destroy(store->io);
    }
    free(store->heads_dir);
    free(store);
}

static int copy_settings(struct goblin *store, const struct goblin_options *options)
{
    store->options = *options;
    if (options->heads_dir != NULL) {
        store->heads_dir = strdup(options->heads_dir);
        if (store->heads_dir == NULL) {
            return -ENOMEM;
        }
    }
    return 0;
}

/* Adds the I/O that the open did on the drives' superblocks to the counters, and measures the heads
 * file. */
static void count_open_io(struct goblin *store)
{
    for (unsigned i = 0; i < store->drive_count; i++) {
        gb_store_count_read(store, store->drives[i].read_bytes);
    }
    gb_store_count_superblock_writes(store);
    if (store->heads_dir != NULL) {
        gb_heads_measure(store);
    }
}

/* Returns a bit mask of the lanes that have segments outside their home drive, or will have because
 * that drive is missing. */
static uint32_t find_displaced_lanes(struct goblin *store)
{
    uint32_t displaced = 0;
    for (unsigned lane = 0; lane < store->lane_count; lane++) {
        unsigned home = gb_segments_home_drive(&store->segments, lane);
        if (home < store->drive_count && store->drives[home].missing) {
            displaced |= UINT32_C(1) << lane;
        }
    }
    for (uint32_t i = 0; i < store->segments.count; i++) {
        const struct gb_segment *segment = &store->segments.table[i];
        if (segment->status == GB_SEGMENT_SEALED &&
            gb_segments_home_drive(&store->segments, segment->lane) != segment->drive) {
            displaced |= 1u << segment->lane;
        }
    }
    return displaced;
}

/* Records a new epoch in the superblocks. If data has been lost since the last open, first sets the
 * replay start and writes a checkpoint, so that the lost data cannot reappear once this run has
 * changed anything. */
static int begin_epoch(struct goblin *store, const struct gb_refusals *refusals,
                       struct goblin_error *error)
{
    struct gb_epoch_params start = {
        .replay_start = store->drives[0].identity.floor,
        .greater_than = gb_max(refusals->epoch, gb_epochs_last_used(store)),
        .strayed = find_displaced_lanes(store),
    };
    if (gb_drives_have_new_loss(store->drives, store->drive_count) && store->epoch > 0) {
        start.replay_start = gb_store_next_sequence(store);
        int rc = gb_checkpoint_write(store, GB_CHECKPOINT_AT_OPEN);
        if (rc < 0) {
            gb_explain_set(error, "writing a checkpoint after data loss: %s", goblin_strerror(rc));
            return rc;
        }
    }
    int rc = gb_drives_enter_epoch(store->drives, store->drive_count, &start, error);
    store->epoch = gb_drives_epoch(store->drives, store->drive_count);
    return rc;
}

static void warn_of_buffering(const struct goblin *store)
{
    for (unsigned i = 0; i < store->drive_count; i++) {
        if (!store->drives[i].direct && !store->drives[i].missing &&
            store->options.caching == GOBLIN_CACHING_DIRECT) {
            gb_store_log(store, GOBLIN_LOG_WARN,
                         "%s: the file system does not support direct I/O; using the page cache, "
                         "which the memory limit does not cover",
                         store->drives[i].dir);
        }
    }
}

/* Writes the corrections that recovery found necessary: discards the old shadow blocks, repairs
 * segment headers, reopens segments if none is free, and records the keys that were dropped or have
 * reverted. */
static int apply_repairs(struct goblin *store, const struct gb_discards *discards,
                         struct goblin_error *error)
{
    gb_completion_discard_shadows(store);
    int rc = gb_headers_repair(store);
    if (rc < 0) {
        return gb_explain_fail(error, rc, "wiping a segment header: %s", goblin_strerror(rc));
    }
    gb_resume_if_stalled(store);
    (void)gb_group_clears_persist(store);
    (void)gb_clears_persist(store);
    gb_unwritten_persist_drops(store);
    gb_discards_persist(store, discards);
    gb_order_settle_recovered(store);
    return 0;
}

/* Recovers the contents, and prepares a writable store for changes. Returns as gb_recover does. */
static int recover_and_repair(struct goblin *store, const struct gb_refusals *refusals,
                              struct goblin_error *error)
{
    struct gb_discards *discards = NULL;
    store->epoch = gb_drives_epoch(store->drives, store->drive_count);
    int rc = gb_recover(store, &discards, error);
    if (rc == 0 && !store->options.read_only) {
        gb_volumes_drop_copied_files(store);
        const int completed = gb_completion_write(store);
        /* This comes even after an error, because it finds a drive that a cache can do without. */
        rc = begin_epoch(store, refusals, error);
        if (rc == 0 && completed < 0) {
            rc = gb_explain_fail(error, completed, "the last changes before the crash: %s",
                                 goblin_strerror(completed));
        }
        gb_epochs_advance_sequence(store);
        if (rc == 0) {
            rc = apply_repairs(store, discards, error);
        }
    }
    gb_discards_free(discards);
    return rc;
}

static int preallocate(struct goblin *store, struct goblin_error *error)
{
    int rc = gb_segments_prepare(&store->segments, store->segments.count);
    return rc < 0 ? gb_explain_fail(error, rc, "allocating all segments: %s", goblin_strerror(rc))
                  : 0;
}

/*
 * Opens the drives, builds the store's parts and recovers its contents. Returns 0, OPEN_AGAIN or an
 * error; the caller destroys the store unless the result is 0.
 *
 * The options are resolved twice: first as given, in case the store has to be created, and again
 * after adopting the settings that the drives record. If the memory is too small, a store that this
 * call created is removed again.
 */
static int build_store(struct goblin *store, const struct goblin_options *options,
                       const struct gb_refusals *refusals, struct goblin_error *error)
{
    int rc = copy_settings(store, options);
    if (rc < 0) {
        gb_explain_set(error, "%s", goblin_strerror(rc));
        return rc;
    }
    gb_config_resolve(&store->options); /* in case the store is created */
    rc = gb_drives_open(&store->drives, &store->drive_count, store->io, &store->options, refusals,
                        error);
    if (rc < 0) {
        return rc;
    }
    struct goblin_options adopted = *options;
    rc = gb_config_adopt_superblock(&adopted, &store->drives[0].identity, error);
    if (rc >= 0) {
        rc = gb_run_state_load(store, &adopted, error);
    }
    if (rc < 0) {
        return rc;
    }
    gb_config_resolve(&adopted);
    store->options = adopted;
    store->options.dirs = NULL;
    store->options.heads_dir = NULL;
    warn_of_buffering(store);
    rc = build_memory(store, error);
    if (rc == 0) {
        rc = build_segments(store, error);
    }
    if (rc == 0) {
        rc = build_catalog(store, error);
    }
    if (rc == 0) {
        rc = build_lanes(store, options->lanes == 0, error);
    }
    if (rc == GOBLIN_EOPTION) {
        gb_drives_undo_create(store->drives, store->drive_count);
    }
    if (rc == 0 && !options->read_only) {
        rc = build_queues(store, error);
    }
    if (rc == 0) {
        rc = gb_admission_init(store);
    }
    if (rc == 0) {
        rc = recover_and_repair(store, refusals, error);
    }
    if (rc > 0) {
        return OPEN_AGAIN;
    }
    if (rc == 0 && options->preallocate && !options->read_only) {
        rc = preallocate(store, error);
    }
    gb_unwritten_free(store);
    count_open_io(store);
    return rc;
}

static struct goblin *create_store(struct gb_io *io)
{
    struct goblin *store = calloc(1, sizeof(*store));
    if (store == NULL) {
        return NULL;
    }
    store->io = io;
    store->forks = gb_forks_depth;
    store->run_tick = gb_maintenance_tick;
    store->purge_expired = gb_expire_for_write;
    store->evictions.key_limit.take_step = gb_evict_keys_for_caller;
    gb_expire_init(&store->expiry);
    gb_pool_init(&store->pool);
    gb_slabs_init(&store->slabs);
    gb_cleared_init(&store->cleared);
    gb_group_clears_init(&store->group_clears);
    gb_ordered_init(&store->ordered);
    gb_batches_init(&store->batches);
    gb_evict_init(&store->evictions);
    gb_pending_file_init(&store->pending);
    (void)pthread_mutex_init(&store->footers.lock, NULL);
    (void)pthread_mutex_init(&store->rescue_lock, NULL);
    (void)pthread_mutex_init(&store->uptime.state_lock, NULL);
    (void)pthread_mutex_init(&store->readers_lock, NULL);
    gb_fetch_pool_init(&store->fetch_pool);
    (void)pthread_mutex_init(&store->wake_lock, NULL);
    (void)pthread_mutex_init(&store->checkpoint_lock, NULL);
    (void)pthread_cond_init(&store->maintenance.wake, NULL);
    (void)pthread_cond_init(&store->sealer.wake, NULL);
    (void)pthread_cond_init(&store->cleaner.wake, NULL);
    (void)pthread_cond_init(&store->checkpointer.wake, NULL);
    return store;
}

/* Builds the store, and starts over in two cases:
 * - A drive refuses writes. It then counts as missing, so the data read from it must be discarded.
 * - The end of the log shows that records which were already replayed belong to an incomplete
 *   batch. The next attempt gets the list of such batches. */
static int open_with_retries(struct goblin **out, const struct goblin_options *options,
                             struct gb_io *io, struct goblin_error *error)
{
    struct gb_refusals refusals = {.epoch = 0};
    struct gb_rejects rejects = {.list = NULL};
    for (;;) {
        struct goblin *store = create_store(io);
        if (store == NULL) {
            io->ops->destroy(io);
            free(rejects.list);
            gb_explain_set(error, "%s", goblin_strerror(-ENOMEM));
            return -ENOMEM;
        }
        store->batches.rejects = rejects;
        int rc = build_store(store, options, &refusals, error);
        if (rc >= 0) {
            *out = store;
            return 0;
        }
        rejects = (struct gb_rejects){.list = NULL};
        bool again = rc == OPEN_AGAIN;
        if (again) {
            rejects = store->batches.rejects;
            store->batches.rejects.list = NULL;
        } else {
            again = gb_drives_collect_refusals(store->drives, store->drive_count, rc, &refusals);
        }
        /* The next attempt reuses the I/O backend, so destroy_store must not free it. */
        store->io = again ? NULL : io;
        destroy_store(store);
        if (!again) {
            return rc;
        }
    }
}

/* Returns 0, or the error that has kept a volatile store from recording its evictions. */
static int reserve_memory(struct goblin *store)
{
    if (store->options.read_only) {
        return 0;
    }
    gb_budget_reserve(store, store->budget.plan.reserves);
    return gb_oldest_evict_for_reserves(store);
}

int gb_store_load(struct goblin **out, const struct goblin_options *options, struct gb_io *io,
                  struct goblin_error *error)
{
    int rc = open_with_retries(out, options, io, error);
    if (rc < 0) {
        gb_explain_wrap(error, "open store");
        return rc;
    }
    gb_explain_set(error, "%s", "");
    gb_index_form_huge_pages((*out)->index, UINT32_MAX);
    gb_run_state_begin(*out);
    gb_reinsertion_reserve(*out);
    rc = reserve_memory(*out);
    if (rc < 0) {
        gb_store_abandon(*out);
        *out = NULL;
        gb_explain_set(error, "open store: evicting for the memory limit: %s", goblin_strerror(rc));
        return rc;
    }
    return GOBLIN_OK;
}

/* Adds to a loaded, writable store what it needs to take a program's changes. Returns 0 or an
 * error. */
static int prepare_to_serve(struct goblin *store)
{
    int rc = gb_hit_report_init(store);
    if (rc >= 0) {
        rc = gb_evict_remember_misses(store);
    }
    if (rc < 0) {
        return rc;
    }
    gb_volumes_watch(store);
    gb_pending_open(store);
    rc = reserve_memory(store); /* again, now that samples and change list have their memory */
    if (rc < 0) {
        return rc;
    }
    (void)gb_batches_reserve_failure(store, false); /* else the first blocking batch does it */
    gb_needed_memory_warn(store);
    gb_shadows_open(store);
    for (unsigned i = 0; i < store->lane_count; i++) {
        gb_write_through_end(&store->lanes[i]);
    }
    gb_expire_count_at_open(store);
    gb_catch_up_prepare(store);
    gb_run_state_start_serving(store);
    return 0;
}

int gb_store_open(struct goblin **out, const struct goblin_options *options, struct gb_io *io,
                  struct goblin_error *error)
{
    struct goblin_options fitted = *options;
    int rc = gb_volumes_fit_options(&fitted, io, error);
    if (rc < 0) {
        io->ops->destroy(io);
        gb_explain_wrap(error, "open store");
        return rc;
    }
    rc = gb_store_load(out, &fitted, io, error);
    if (rc < 0 || options->read_only) {
        return rc;
    }
    rc = prepare_to_serve(*out);
    if (rc < 0) {
        (void)goblin_close(*out);
        return gb_explain_fail(error, rc, "open store: %s", goblin_strerror(rc));
    }
    return GOBLIN_OK;
}

int gb_store_start(struct goblin **out, const struct goblin_options *options,
                   struct goblin_error *error)
{
    struct gb_io *io = NULL;
    int rc = goblin_options_check(options, error);
    if (rc >= 0) {
        rc = gb_drives_choose_io(&io, options, error);
    }
    if (rc < 0) {
        gb_explain_wrap(error, "open store");
        return rc;
    }
    rc = gb_store_open(out, options, io, error);
    if (rc < 0 || options->read_only) {
        return rc;
    }
    rc = gb_maintenance_start(*out);
    if (rc < 0) {
        gb_explain_set(error, "open store: background threads: %s", goblin_strerror(rc));
        gb_store_abandon(*out);
        return rc;
    }
    return GOBLIN_OK;
}

/* Returns whether the caller still has a reader or a writer of the store. */
static bool is_in_use(struct goblin *store)
{
    gb_fetch_pool_drain(store);
    (void)gb_budget_stop_warmer(store); /* it has a reader too, or is about to */
    return gb_reader_is_any_open(store) || atomic_load(&store->writer_count) > 0;
}

int goblin_close(struct goblin *store)
{
    if (store == NULL) {
        return GOBLIN_OK;
    }
    if (gb_store_is_inherited(store)) {
        return GOBLIN_EFORKED;
    }
    if (is_in_use(store)) {
        const int synced = store->options.read_only ? GOBLIN_OK : goblin_sync(store);
        gb_store_log(store, synced < 0 ? GOBLIN_LOG_ERROR : GOBLIN_LOG_WARN,
                     "the store stays open, because it still has a reader or a writer; saving its "
                     "changes: %s",
                     goblin_strerror(synced));
        return -EBUSY;
    }
    gb_maintenance_stop(store);
    GB_ASSERT(store->readers == NULL);
    int rc = 0;
    if (!store->options.read_only) {
        gb_run_state_stop_serving(store);
        gb_maintenance_recover(store);
        gb_catch_up_finish(store);
        gb_admission_tick(store);
        rc = gb_group_clears_persist(store);
        /* So that the checkpoint has no records to append. */
        (void)gb_batches_prepare_settle(store);
        /* Seal every open segment, then write a clean checkpoint. Report the first error. */
        for (unsigned i = 0; i < store->lane_count; i++) {
            int rolled = gb_lane_roll(&store->lanes[i]);
            rc = rc < 0 ? rc : rolled;
        }
        int settled = gb_footers_settle(store, true);
        rc = rc < 0 ? rc : settled;
        gb_checkpoint_reserve_space(store);
        int written = gb_checkpoint_write(store, GB_CHECKPOINT_CLEAN);
        /* Without a checkpoint the next open only takes longer. That is no reason to fail a
         * command that deletes objects on a full file system, as long as the log is durable. But a
         * removal whose tombstone could not be written is recorded only by the checkpoint. */
        if (gb_error_is_no_space(written) && gb_headroom_is_kept(&store->segments.headroom) &&
            !atomic_load(&store->log_has_outdated)) {
            written = goblin_sync(store);
        }
        rc = rc < 0 ? rc : written;
        gb_run_state_end(store);
    }
    destroy_store(store);
    return rc < 0 ? rc : GOBLIN_OK;
}

void gb_store_abandon(struct goblin *store)
{
    gb_fetch_pool_drain(store);
    gb_maintenance_stop(store);
    destroy_store(store);
}
