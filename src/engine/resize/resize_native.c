/*
 * The entry points for resizing on real file systems. They make the paths absolute, choose an I/O
 * backend and call resize.c.
 */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/explain.h"
#include "engine/disk/config.h"
#include "engine/disk/drive.h"
#include "engine/resize/resize.h"

/* Returns whether any of the directories has a RESIZE file: a resize is running or was
 * interrupted. */
static bool is_interrupted(struct gb_io *io, const char *const *dirs, size_t count)
{
    bool found = false;
    for (size_t i = 0; i < count; i++) {
        if (gb_resize_file_exists(io, dirs[i], GB_RESIZE_NAME)) {
            found = true;
        }
    }
    return found;
}

int gb_resize_recover(const struct goblin_options *options, struct goblin_error *error)
{
    struct gb_io *io = NULL;
    if (goblin_options_check(options, NULL) < 0 || gb_io_sync_create(&io) < 0) {
        return GOBLIN_OK; /* the open will report the error */
    }
    bool interrupted = is_interrupted(io, options->dirs, options->dir_count);
    io->ops->destroy(io);
    if (!interrupted) {
        return GOBLIN_OK;
    }
    if (options->read_only) {
        return gb_explain_fail(error, -EINPROGRESS,
                               "%s: a resize is running or was interrupted; opening the store for "
                               "writing settles it",
                               options->dirs[0]);
    }
    int rc = gb_drives_choose_io(&io, options, error);
    if (rc >= 0) {
        rc = gb_resize_recover_on(io, &(struct goblin_resize_options){.store = options}, true,
                                  error);
        io->ops->destroy(io);
    }
    return rc;
}

/* Fills `out` with absolute paths, which the caller frees. The plan may be read from another
 * working directory, and directories are compared by name. A directory that does not exist yet
 * cannot be canonicalized, so its path is only made absolute. */
static int resolve_paths(char *out[], const char *const *dirs, size_t count)
{
    char cwd[PATH_MAX];
    for (size_t i = 0; i < count; i++) {
        out[i] = realpath(dirs[i], NULL);
        if (out[i] != NULL) {
            continue;
        }
        bool absolute = dirs[i][0] == '/';
        if ((!absolute && getcwd(cwd, sizeof(cwd)) == NULL) ||
            asprintf(&out[i], "%s%s%s", absolute ? "" : cwd, absolute ? "" : "/", dirs[i]) < 0) {
            out[i] = NULL;
            return -errno;
        }
    }
    return 0;
}

/* Inspects the store with plain I/O first, so that the real I/O backend is chosen, and its warnings
 * are logged, only if there is work to do. */
static int resize_if_needed(const struct goblin_resize_options *options, struct goblin_error *error)
{
    struct gb_resize_inspection inspection;
    struct gb_io *io = NULL;
    int rc = gb_io_sync_create(&io);
    if (rc < 0) {
        return rc;
    }
    bool interrupted = is_interrupted(io, options->store->dirs, options->store->dir_count) ||
                       is_interrupted(io, options->from_dirs, options->from_dir_count);
    rc = interrupted ? GOBLIN_OK : gb_resize_inspect(&inspection, io, options, error);
    io->ops->destroy(io);
    if (options->check_only || (rc != GOBLIN_OK && options->from_dirs == NULL)) {
        return rc;
    }
    rc = gb_drives_choose_io(&io, options->store, error);
    if (rc >= 0) {
        rc = gb_resize_on(io, options, true, error);
        io->ops->destroy(io);
    }
    return rc;
}

int goblin_resize(const struct goblin_resize_options *options, struct goblin_error *error)
{
    if (options == NULL || options->store == NULL) {
        return goblin_options_check(NULL, error);
    }
    char *paths[2][GB_DRIVES_MAX] = {{NULL}};
    struct goblin_options store = *options->store;
    struct goblin_resize_options resolved = *options;
    size_t from_count = options->from_dirs != NULL ? options->from_dir_count : 0;
    store.create = false;
    store.mode = options->mode != NULL ? *options->mode : store.mode;
    if (options->result != NULL) {
        *options->result = (struct goblin_resize_result){.dropped = 0};
    }
    int rc = goblin_options_check(&store, error);
    if (rc >= 0 && options->from_dirs != NULL) {
        rc = gb_config_check_dirs("from_dirs", options->from_dirs, from_count, error);
    }
    if (rc >= 0) {
        rc = resolve_paths(paths[0], options->from_dirs, from_count);
    }
    if (rc >= 0) {
        rc = resolve_paths(paths[1], store.dirs, store.dir_count);
    }
    store.dirs = (const char *const *)paths[1];
    resolved.store = &store;
    resolved.from_dirs = from_count > 0 ? (const char *const *)paths[0] : NULL;
    resolved.from_dir_count = from_count;
    if (rc >= 0) {
        rc = resize_if_needed(&resolved, error);
    }
    for (size_t i = 0; i < GB_DRIVES_MAX; i++) {
        free(paths[0][i]);
        free(paths[1][i]);
    }
    return rc;
}
