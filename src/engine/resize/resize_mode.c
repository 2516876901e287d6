/*
 * Changes the mode of a store in place.
 *
 * A log written in store mode is valid for a cache, but not the reverse: a cache drops keys without
 * a tombstone, and those keys could return in store mode. The segments that hold such records are
 * therefore garbage-collected first. Every step before the superblocks are rewritten is ordinary
 * garbage collection, so a crash loses nothing. Store mode and volatile mode write the same log.
 */
#include "base/assert.h"
#include "base/explain.h"
#include "engine/disk/drive.h"
#include "engine/gc/dropped_keys.h"
#include "engine/open.h"
#include "engine/resize/resize.h"

static int open_store(struct goblin **out, struct gb_io *io, const struct goblin_options *target,
                      struct goblin_error *error)
{
    struct goblin_options options = gb_resize_base_options(target);
    options.dirs = target->dirs;
    options.dir_count = target->dir_count;
    options.degraded = target->degraded;
    options.maintenance = true;
    struct gb_io *view = gb_resize_view(io, "");
    if (view == NULL) {
        gb_explain_set(error, "%s", goblin_strerror(-ENOMEM));
        return -ENOMEM;
    }
    return gb_store_load(out, &options, view, error);
}

static int explain_error(int rc, struct goblin_error *error)
{
    const char *advice = "";
    if (rc == -ENOSPC) {
        advice = "; free space on the file system, or give a larger size";
    } else if (rc == -ENOMEM) {
        advice = "; increase the memory limit";
    }
    return gb_explain_fail(error, rc, "changing the mode: %s%s", goblin_strerror(rc), advice);
}

int gb_resize_mode(struct gb_io *io, const struct gb_resize_inspection *inspection,
                   const struct goblin_resize_options *options, struct goblin_error *error)
{
    GB_DEV_ASSERT(inspection->work == GB_RESIZE_MODE_ONLY);
    enum goblin_mode mode = inspection->target.mode;
    struct goblin *store = NULL;
    int rc = open_store(&store, io, &inspection->target, error);
    if (rc < 0) {
        return rc;
    }
    if (store->options.mode == GOBLIN_MODE_CACHE) {
        store->options.mode = GOBLIN_MODE_STORE; /* from here on nothing is evicted */
        rc = gb_dropped_keys_collect(store, UINT64_MAX, GB_DROPPED_MOVE_STALE, options->on_progress,
                                     options->arg);
    }
    if (rc >= 0) {
        rc = gb_drives_write_mode(store->drives, store->drive_count, mode);
    }
    if (rc < 0) {
        gb_store_abandon(store);
        return explain_error(rc, error);
    }
    struct goblin_resize_result result = {.dropped = 0};
    gb_resize_count_losses(&result, store);
    gb_resize_report(&result, store, options);
    rc = goblin_close(store);
    return rc < 0 ? explain_error(rc, error) : GOBLIN_OK;
}
