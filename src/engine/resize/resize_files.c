/*
 * File handling for a resize. The new store shares its directories with the old one through a
 * *view*, an I/O backend that adds a prefix to every file name. At the end, the new files replace
 * the old ones, or are removed if the resize is undone.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/macros.h"
#include "engine/format/format_clears.h"
#include "engine/format/format_pending.h"
#include "engine/format/format_state.h"
#include "engine/resize/resize.h"

#define NAMES_AT_ONCE 256u
#define NAME_BYTES    32u

int gb_resize_path(char path[PATH_MAX], const char *dir, const char *name)
{
    return snprintf(path, PATH_MAX, "%s/%s", dir, name) < PATH_MAX ? 0 : -ENAMETOOLONG;
}

bool gb_resize_file_exists(struct gb_io *io, const char *dir, const char *name)
{
    char path[PATH_MAX];
    struct gb_file *file = NULL;
    if (gb_resize_path(path, dir, name) < 0 ||
        io->ops->file_open(io, path, GB_OPEN_READ_ONLY, &file) < 0) {
        return false;
    }
    io->ops->file_close(file);
    return true;
}

/* ---- the view ------------------------------------------------------------------------------ */

struct resize_view {
    struct gb_io base;
    /* The operations of `disk`, with those that take a path or the backend replaced. */
    struct gb_io_ops ops;
    struct gb_io *disk;
    const char *prefix;
};

static struct gb_io *disk_of(struct gb_io *io)
{
    return ((struct resize_view *)io)->disk;
}

/* Writes `path` to `out` with the prefix before its last component, and returns `out`. The buffer
 * exceeds PATH_MAX, so a truncated path is still too long and the disk refuses it. */
static const char *add_prefix(struct gb_io *io, const char *path, char out[PATH_MAX + NAME_BYTES])
{
    const char *slash = strrchr(path, '/');
    const char *name = slash != NULL ? slash + 1 : path;
    (void)snprintf(out, PATH_MAX + NAME_BYTES, "%.*s%s%s", (int)(name - path), path,
                   ((struct resize_view *)io)->prefix, name);
    return out;
}

static void view_destroy(struct gb_io *io)
{
    free(io);
}

static int view_open(struct gb_io *io, const char *path, unsigned flags, struct gb_file **out)
{
    char real[PATH_MAX + NAME_BYTES];
    return disk_of(io)->ops->file_open(disk_of(io), add_prefix(io, path, real), flags, out);
}

static int view_rename(struct gb_io *io, const char *from, const char *to)
{
    char real[2][PATH_MAX + NAME_BYTES];
    return disk_of(io)->ops->rename(disk_of(io), add_prefix(io, from, real[0]),
                                    add_prefix(io, to, real[1]));
}

static int view_unlink(struct gb_io *io, const char *path)
{
    char real[PATH_MAX + NAME_BYTES];
    return disk_of(io)->ops->unlink(disk_of(io), add_prefix(io, path, real));
}

struct resize_listing {
    const char *prefix;
    gb_list_fn visit;
    void *arg;
};

/* Passes on only the names that have the prefix, and removes it from them. */
static int visit_if_prefixed(void *arg, const char *name)
{
    const struct resize_listing *listing = arg;
    size_t len = strlen(listing->prefix);
    return strncmp(name, listing->prefix, len) == 0 ? listing->visit(listing->arg, name + len) : 0;
}

static int view_list(struct gb_io *io, const char *dir, gb_list_fn visit, void *arg)
{
    struct resize_listing listing = {((struct resize_view *)io)->prefix, visit, arg};
    return disk_of(io)->ops->list(disk_of(io), dir, visit_if_prefixed, &listing);
}

static int view_make_dir(struct gb_io *io, const char *path)
{
    return disk_of(io)->ops->make_dir(disk_of(io), path);
}

static int view_sync_dir(struct gb_io *io, const char *dir)
{
    return disk_of(io)->ops->sync_dir(disk_of(io), dir);
}

static int view_free_space(struct gb_io *io, const char *dir, uint64_t *bytes)
{
    return disk_of(io)->ops->free_space(disk_of(io), dir, bytes);
}

static int view_queue_create(struct gb_io *io, unsigned depth, struct gb_queue **out)
{
    return disk_of(io)->ops->queue_create(disk_of(io), depth, out);
}

struct gb_io *gb_resize_view(struct gb_io *disk, const char *prefix)
{
    struct resize_view *view = malloc(sizeof(*view));
    if (view == NULL) {
        return NULL;
    }
    *view = (struct resize_view){*disk, *disk->ops, disk, prefix};
    view->base.ops = &view->ops;
    view->ops.destroy = view_destroy;
    view->ops.file_open = view_open;
    view->ops.rename = view_rename;
    view->ops.unlink = view_unlink;
    view->ops.list = view_list;
    view->ops.make_dir = view_make_dir;
    view->ops.sync_dir = view_sync_dir;
    view->ops.free_space = view_free_space;
    view->ops.queue_create = view_queue_create;
    return &view->base;
}

/* ---- removing and renaming ----------------------------------------------------------------- */

static bool is_store_file(const char *name)
{
    static const char *const names[] = {"GOBLIN",           GB_STATE_NAME,
                                        GB_PENDING_NAME,    GB_BLOCKS_NAME,
                                        GB_BATCHES_NAME,    GB_CLEARS_NAME,
                                        GB_CHECKPOINT_NAME, (GB_CHECKPOINT_NAME GB_CHECKPOINT_NEW)};
    bool known = strspn(name, "0123456789") == 8 && strcmp(name + 8, ".seg") == 0;
    for (size_t i = 0; i < GB_ARRAY_LEN(names); i++) {
        if (strcmp(name, names[i]) == 0) {
            known = true;
        }
    }
    return known;
}

struct resize_names {
    const char *prefix;
    unsigned count;
    char list[NAMES_AT_ONCE][NAME_BYTES];
};

/* Collects the names of store files that have the prefix. Stops the listing when the list is
 * full. */
static int collect_name(void *arg, const char *name)
{
    struct resize_names *names = arg;
    GB_DEV_ASSERT(names->count < NAMES_AT_ONCE);
    size_t len = strlen(names->prefix);
    if (strncmp(name, names->prefix, len) == 0 && is_store_file(name + len)) {
        (void)snprintf(names->list[names->count++], NAME_BYTES, "%s", name);
    }
    return names->count == NAMES_AT_ONCE;
}

/* Durably removes the store files in `dir` whose names have `prefix`, or with `renames` strips the
 * prefix from them. Lists the directory repeatedly until no such file is left. */
static int remove_or_rename(struct gb_io *io, const char *dir, const char *prefix, bool renames)
{
    GB_DEV_ASSERT(!renames || prefix[0] != '\0');
    struct resize_names names = {.prefix = prefix};
    int rc = 0;
    do {
        names.count = 0;
        rc = io->ops->list(io, dir, collect_name, &names);
        for (unsigned i = 0; rc >= 0 && i < names.count; i++) {
            char from[PATH_MAX];
            char to[PATH_MAX];
            (void)gb_resize_path(to, dir, names.list[i] + strlen(prefix));
            rc = gb_resize_path(from, dir, names.list[i]);
            if (rc >= 0) {
                rc = renames ? io->ops->rename(io, from, to) : io->ops->unlink(io, from);
            }
        }
    } while (rc >= 0 && names.count > 0);
    if (rc < 0) {
        return rc;
    }
    return io->ops->sync_dir(io, dir);
}

/* Removes the RESIZE files, in two passes. The directories that stay in use come last: after a
 * crash, the next open finds the remaining copies only through theirs. */
static int remove_plan(struct gb_plan *plan, bool keeps_old)
{
    GB_DEV_ASSERT(plan->phase == (keeps_old ? GB_RESIZE_TENTATIVE : GB_RESIZE_DONE));
    struct gb_io *io = plan->io;
    int rc = 0;
    for (unsigned i = 0; rc >= 0 && i < 2 * plan->count; i++) {
        const struct gb_plan_dir *dir = &plan->dirs[i < plan->count ? i : i - plan->count];
        bool stays = (keeps_old ? dir->old_position : dir->new_position) != 0;
        char path[PATH_MAX];
        if (dir->file != NULL && stays == (i >= plan->count)) {
            rc = gb_resize_path(path, dir->path, GB_RESIZE_NAME);
            if (rc >= 0) {
                rc = io->ops->unlink(io, path);
            }
            if (rc >= 0) {
                rc = io->ops->sync_dir(io, dir->path);
            }
        }
    }
    return rc;
}

int gb_resize_undo(struct gb_plan *plan)
{
    GB_DEV_ASSERT(plan->phase == GB_RESIZE_TENTATIVE);
    int rc = 0;
    for (unsigned i = 0; rc >= 0 && i < plan->count; i++) {
        if (plan->dirs[i].file != NULL) {
            rc = remove_or_rename(plan->io, plan->dirs[i].path, GB_RESIZE_PREFIX, false);
        }
    }
    if (rc < 0) {
        return rc;
    }
    return remove_plan(plan, true);
}

/* Records the phase and does its work, unless the plan is already past it. Repeating a phase after
 * a crash is harmless. */
static int run_phase(struct gb_plan *plan, enum gb_resize_phase phase)
{
    if (plan->phase > phase) {
        return 0;
    }
    /* Only the consuming phase may be skipped. */
    GB_DEV_ASSERT(phase == GB_RESIZE_REMOVING || plan->phase + 1 >= phase);
    int rc = gb_plan_enter_phase(plan, phase);
    for (unsigned i = 0; rc >= 0 && i < plan->count; i++) {
        const struct gb_plan_dir *dir = &plan->dirs[i];
        if (phase == GB_RESIZE_REMOVING && dir->old_position != 0) {
            rc = remove_or_rename(plan->io, dir->path, "", false);
        } else if (phase == GB_RESIZE_RENAMING && dir->new_position != 0) {
            rc = remove_or_rename(plan->io, dir->path, GB_RESIZE_PREFIX, true);
        }
    }
    return rc;
}

int gb_resize_replace(struct gb_plan *plan)
{
    int rc = run_phase(plan, GB_RESIZE_REMOVING);
    if (rc >= 0) {
        rc = run_phase(plan, GB_RESIZE_RENAMING);
    }
    if (rc >= 0) {
        rc = run_phase(plan, GB_RESIZE_DONE);
    }
    if (rc < 0) {
        return rc;
    }
    return remove_plan(plan, false);
}
