/*
 * Fits a store to its volumes.
 *
 * Problem: A volume may have less space than the store's size, from the start or because others
 * fill it. On Btrfs an overwrite also takes new space, and the old extent stays allocated while any
 * of its blocks is in use, so a file that is reused in place can take twice its size.
 *
 * Method: Segment files are created on demand, and a drive on which that fails is *full*: only its
 * slots with a file count (gb_segments_usable_count), until a later attempt succeeds. New files
 * leave *headroom* for a checkpoint. On Btrfs they get the attribute that turns copying off. A file
 * that lacks it, or shares extents with a snapshot, is replaced once its segment is free.
 *
 * Invariants: Only the file of a free segment is removed, and only after it has been taken off the
 * file list, so a crash at any point loses nothing and reports no loss.
 */
#include "engine/volumes.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "base/explain.h"
#include "base/units.h"
#include "engine/disk/config.h"
#include "engine/disk/drive_files.h"
#include "engine/gc/reclaim.h"
#include "engine/log/footers.h"
#include "engine/util/error_kinds.h"

#define SEGMENTS_WANTED   64u            /* a new store halves its segments until this many fit, */
#define FITTED_SLOTS_MAX  4096u          /* as long as its table of segments stays this small */
#define SMALL_FILES_BYTES (256 * GB_KIB) /* headroom for superblocks, headers and lists */
#define SYNCS_PER_TRIM    128u           /* they leave a few MiB in the log of Btrfs */
#define EMPTY_SHARE       8u             /* a store is nearly empty below 1/8 of its files' bytes */

/* Returns the segments that a store needs to work: one for each lane, the reserve, and one more. */
static uint32_t min_segments(const struct goblin_options *options)
{
    return options->lanes + 2 + (options->mode != GOBLIN_MODE_CACHE ? options->lanes : 0);
}

/* ---- measuring ------------------------------------------------------------------------------ */

struct volume {
    uint64_t id;
    uint64_t free_bytes;
};

/* Measures the volume of `dir`, or that of its nearest ancestor if it does not exist yet. Returns
 * whether it could. */
static bool measure(struct gb_io *io, const char *dir, struct volume *volume)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s%s", dir[0] == '/' ? "/" : "./", dir);
    int rc = io->ops->free_space(io, path, &volume->free_bytes);
    for (char *slash; rc == -ENOENT && (slash = strrchr(path, '/')) != NULL;) {
        *slash = '\0';
        rc = io->ops->free_space(io, path[0] != '\0' ? path : "/", &volume->free_bytes);
    }
    return rc == 0 && io->ops->space_id(io, path[0] != '\0' ? path : "/", &volume->id) == 0;
}

/* Returns the first of the volumes that is the same as number `i`. */
static size_t first_same(const struct volume *volumes, size_t i)
{
    size_t first = 0;
    while (volumes[first].id != volumes[i].id) {
        first++;
    }
    return first;
}

/* ---- a new store ---------------------------------------------------------------------------- */

static bool has_superblock(struct gb_io *io, const char *dir)
{
    char path[PATH_MAX];
    struct gb_file *file = NULL;
    (void)snprintf(path, sizeof(path), "%s/" GB_SUPERBLOCK_NAME, dir);
    int rc = io->ops->file_open(io, path, GB_OPEN_READ_ONLY, &file);
    if (rc == 0) {
        io->ops->file_close(file);
    }
    return rc != -ENOENT;
}

/* Returns how many segments of a store with these resolved options fit on the volumes, or
 * UINT64_MAX if all do. */
static uint64_t count_fitting(const struct goblin_options *options, const struct volume *volumes)
{
    uint64_t slots =
        gb_config_slots(options->size_bytes, options->segment_bytes, (unsigned)options->dir_count);
    uint64_t taken[GB_DRIVES_MAX] = {};
    uint64_t total = 0;
    for (size_t i = 0; i < options->dir_count; i++) {
        size_t first = first_same(volumes, i);
        uint64_t fit = volumes[first].free_bytes / options->segment_bytes - taken[first];
        taken[first] += gb_min(fit, slots);
        total += gb_min(fit, slots);
    }
    return total == slots * options->dir_count ? UINT64_MAX : total;
}

static struct goblin_options resolved(struct goblin_options options)
{
    gb_config_resolve(&options);
    return options;
}

static void shrink_segments(struct goblin_options *options, const struct volume *volumes)
{
    for (;;) {
        const struct goblin_options now = resolved(*options);
        struct goblin_options smaller = *options;
        smaller.segment_bytes = now.segment_bytes / 2;
        if (count_fitting(&now, volumes) >= SEGMENTS_WANTED || smaller.segment_bytes < GB_MIB ||
            smaller.size_bytes / smaller.segment_bytes > FITTED_SLOTS_MAX ||
            goblin_options_check(&smaller, NULL) < 0) {
            return;
        }
        *options = smaller;
    }
}

int gb_volumes_fit_options(struct goblin_options *options, struct gb_io *io,
                           struct goblin_error *error)
{
    struct volume volumes[GB_DRIVES_MAX] = {};
    uint64_t free_bytes = 0;
    if (!options->create || options->read_only || options->size_bytes == 0) {
        return 0;
    }
    for (size_t i = 0; i < options->dir_count; i++) {
        if (has_superblock(io, options->dirs[i]) || !measure(io, options->dirs[i], &volumes[i])) {
            return 0; /* the store exists, or the open will report the error */
        }
        free_bytes += first_same(volumes, i) == i ? volumes[i].free_bytes : 0;
    }
    if (options->segment_bytes == 0) {
        shrink_segments(options, volumes);
    }
    const struct goblin_options chosen = resolved(*options);
    if (count_fitting(&chosen, volumes) >= min_segments(&chosen)) {
        return 0;
    }
    char text[3][GB_UNITS_TEXT];
    return gb_explain_fail(
        error, -ENOSPC,
        "%s: %s: %s are free, but a store of %s needs at least %u segments of %s; free some "
        "space, or choose a smaller size",
        options->dirs[0], goblin_strerror(-ENOSPC),
        gb_units_format_size(text[0], GB_UNITS_TEXT, free_bytes),
        gb_units_format_size(text[1], GB_UNITS_TEXT, chosen.size_bytes), min_segments(&chosen),
        gb_units_format_size(text[2], GB_UNITS_TEXT, chosen.segment_bytes));
}

/* ---- opening -------------------------------------------------------------------------------- */

static bool is_copied(const struct goblin *store, struct gb_file *file)
{
    return file != NULL && store->io->ops->file_overwrite(file) == GB_OVERWRITE_FILE_COPIES;
}

/* Returns whether the segment is free, and recovery has left nothing to do with its file. */
static bool is_spare(const struct gb_segment *segment)
{
    return segment->status == GB_SEGMENT_FREE && segment->file != NULL &&
           segment->at_open.headers_to_repair == 0 && !segment->at_open.contents_lost;
}

void gb_volumes_drop_copied_files(struct goblin *store)
{
    const struct gb_io_ops *ops = store->io->ops;
    for (unsigned d = 0; d < store->drive_count; d++) {
        const struct gb_drive *drive = &store->drives[d];
        if (drive->missing || drive->newly_lost) {
            continue;
        }
        /* A superblock is never replaced, so one that is copied needs space at every open. */
        bool needs_space = is_copied(store, drive->identity_file) &&
                           ops->file_lacks_space(drive->identity_file, SMALL_FILES_BYTES, true);
        for (uint32_t i = 0; i < drive->identity.slot_count; i++) {
            struct gb_segment *segment = &store->segments.table[drive->identity.first_slot + i];
            if (is_spare(segment) && (needs_space || is_copied(store, segment->file))) {
                gb_segments_drop_file(&store->segments, segment);
                needs_space = false;
            }
        }
    }
}

/* Warns if the drive's files are copied on write, and returns whether they are. */
static bool warn_of_copies(const struct goblin *store, const struct gb_drive *drive)
{
    enum gb_overwrite how = store->io->ops->file_overwrite(drive->identity_file);
    uint32_t copied = 0;
    for (uint32_t i = 0; i < drive->identity.slot_count; i++) {
        if (is_copied(store, store->segments.table[drive->identity.first_slot + i].file)) {
            copied++;
        }
    }
    if (how == GB_OVERWRITE_ALWAYS_COPIES || (how == GB_OVERWRITE_FILE_COPIES && drive->created)) {
        gb_store_log(store, GOBLIN_LOG_WARN,
                     "%s: the file system copies on write, and that cannot be turned off: the "
                     "store may take more than its size, and needs free space even for deletes",
                     drive->dir);
    } else if (copied > 0) {
        gb_store_log(store, GOBLIN_LOG_WARN,
                     "%s: %u segment files are copied on write, because they are older than "
                     "release 0.5 or part of a snapshot: the store may take more than its size "
                     "until they have been emptied and replaced",
                     drive->dir, copied);
    }
    return how != GB_OVERWRITE_IN_PLACE || copied > 0;
}

/* Returns the bytes of the drive's segment files that do not exist yet. */
static uint64_t missing_bytes(const struct goblin *store, const struct gb_drive *drive)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < drive->identity.slot_count; i++) {
        if (store->segments.table[drive->identity.first_slot + i].file == NULL) {
            count++;
        }
    }
    return count * store->segments.segment_bytes;
}

static void warn_of_small_volumes(const struct goblin *store)
{
    struct volume volumes[GB_DRIVES_MAX] = {};
    uint64_t needed[GB_DRIVES_MAX] = {};
    for (unsigned i = 0; i < store->drive_count; i++) {
        const struct gb_drive *drive = &store->drives[i];
        if (!drive->missing && measure(store->io, drive->dir, &volumes[i])) {
            needed[first_same(volumes, i)] += missing_bytes(store, drive);
        }
    }
    /* The checkpoint takes the place of some segments, and exists already. */
    uint64_t checkpoint = atomic_load(&store->checkpoint_bytes) + store->segments.segment_bytes;
    for (unsigned i = 0; i < store->drive_count; i++) {
        char text[3][GB_UNITS_TEXT];
        if (needed[i] > volumes[i].free_bytes + checkpoint) {
            gb_store_log(
                store, GOBLIN_LOG_WARN,
                "%s has only %s free on its file system, and needs %s more space to reach the "
                "store's size of %s: %s when the file system is full",
                store->drives[i].dir,
                gb_units_format_size(text[0], GB_UNITS_TEXT, volumes[i].free_bytes),
                gb_units_format_size(text[1], GB_UNITS_TEXT, needed[i] - volumes[i].free_bytes),
                gb_units_format_size(text[2], GB_UNITS_TEXT, store->options.size_bytes),
                store->options.mode == GOBLIN_MODE_CACHE ? "the cache will evict"
                                                         : "puts will be refused");
        }
    }
}

void gb_volumes_watch(struct goblin *store)
{
    struct gb_headroom *headroom = &store->segments.headroom;
    warn_of_small_volumes(store);
    for (unsigned i = 0; i < store->drive_count; i++) {
        if (!store->drives[i].missing && warn_of_copies(store, &store->drives[i])) {
            headroom->always_bytes = SMALL_FILES_BYTES;
        }
    }
    headroom->min_files = min_segments(&store->options);
    atomic_store(&headroom->usual_bytes, SMALL_FILES_BYTES);
}

/* ---- the cleaner's ticks -------------------------------------------------------------------- */

static bool awaits_wipe(void *arg, struct gb_segment *segment)
{
    (void)arg;
    return gb_segment_status_awaits_wipe(segment->status);
}

/* Returns whether the drive waits for an overwrite that needs space: one that ends an outage, or
 * wipes the headers in a file that is copied. */
static bool awaits_overwrite(struct goblin *store, const struct gb_drive *drive)
{
    const struct gb_segment *segment =
        gb_segments_visit(&store->segments, drive->identity.first_slot, awaits_wipe, NULL);
    return gb_error_is_no_space(gb_outage_error(&drive->write_outage)) ||
           (segment != NULL && gb_store_drive(store, segment) == drive &&
            is_copied(store, segment->file));
}

static void trim_logs(struct goblin *store)
{
    uint64_t syncs = gb_counters_get(&store->counters, GB_COUNT_device_syncs);
    if (syncs - store->segments.headroom.trimmed_syncs < SYNCS_PER_TRIM) {
        return;
    }
    store->segments.headroom.trimmed_syncs = syncs;
    for (unsigned i = 0; i < store->drive_count; i++) {
        if (!store->drives[i].missing) {
            store->io->ops->file_trim_log(store->drives[i].identity_file);
        }
    }
}

void gb_volumes_keep_headroom(struct goblin *store)
{
    struct gb_segments *segments = &store->segments;
    struct gb_headroom *headroom = &segments->headroom;
    if (!gb_headroom_is_kept(headroom)) {
        return;
    }
    trim_logs(store);
    /* A new checkpoint is complete before the old one is removed. */
    uint64_t written = atomic_load(&store->checkpoint_bytes);
    uint64_t both = 2 * gb_max(store->cleaning.checkpoint_estimate_bytes, written);
    atomic_store(&headroom->usual_bytes, SMALL_FILES_BYTES + both - written);
    /* Others may have taken the headroom. Then a free file has to make way. */
    int64_t now_ms = gb_device_now_ms(store);
    for (unsigned i = 0; headroom->always_bytes > 0 && i < store->drive_count; i++) {
        const struct gb_drive *drive = &store->drives[i];
        if (!drive->missing && gb_backoff_is_due(&headroom->retry, now_ms) &&
            awaits_overwrite(store, drive) &&
            store->io->ops->file_lacks_space(drive->identity_file, SMALL_FILES_BYTES, true)) {
            gb_backoff_extend(&headroom->retry, now_ms);
            (void)gb_segments_drop_spare_file(segments, i, 0);
        }
    }
}

static bool is_full(const struct goblin *store, const struct gb_drive *drive)
{
    uint64_t wanted =
        store->segments.segment_bytes + atomic_load(&store->segments.headroom.usual_bytes);
    return !drive->missing && store->io->ops->file_lacks_space(drive->identity_file, wanted, false);
}

void gb_volumes_give_back(struct goblin *store, uint32_t keep)
{
    struct gb_segments *segments = &store->segments;
    if (!gb_headroom_is_kept(&segments->headroom) || store->options.preallocate) {
        return;
    }
    uint32_t files = gb_segments_file_count(segments);
    if (files <= keep + 2 * store->lane_count ||
        gb_segments_live_bytes(segments) > files * segments->segment_bytes / EMPTY_SHARE) {
        return;
    }
    for (unsigned i = 0; i < store->drive_count; i++) {
        if (!is_full(store, &store->drives[i])) {
            continue;
        }
        (void)gb_footers_settle(store, true);
        for (uint32_t step = 0; step < files && !atomic_load(&store->stopping) &&
                                gb_reclaim_some(store, GB_EFFORT_MOVE) > 0;) {
            step++;
        }
        while (gb_segments_drop_spare_file(segments, i, keep)) {
            gb_segments_clear_full(segments);
        }
    }
}
