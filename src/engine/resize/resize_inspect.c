/*
 * Reads the superblocks in a store's directories and compares them with the caller's options, to
 * decide whether a resize is needed and valid. Nothing is locked, so this also works while another
 * process has the store open.
 */
#include <string.h>

#include "base/assert.h"
#include "base/explain.h"
#include "engine/disk/config.h"
#include "engine/disk/drive_internal.h"
#include "engine/resize/resize.h"
#include "engine/util/error_kinds.h"

struct inspect_context {
    struct gb_resize_inspection *inspection;
    struct gb_io *io;
    const struct goblin_resize_options *options;
    struct goblin_error *error;
};

/* Decodes the newer of the two superblocks in `dir`. Returns 0, GOBLIN_ENOTSTORE if the file is
 * absent, or another error. */
static int read_superblock(struct gb_io *io, const char *dir, struct gb_identity *identity)
{
    char path[PATH_MAX];
    unsigned char blocks[2][GB_BLOCK] = {};
    struct gb_file *file = NULL;
    int64_t rc = gb_resize_path(path, dir, "GOBLIN");
    if (rc >= 0) {
        rc = io->ops->file_open(io, path, GB_OPEN_READ_ONLY, &file);
    }
    if (rc < 0) {
        return rc == -ENOENT ? GOBLIN_ENOTSTORE : (int)rc;
    }
    rc = io->ops->file_read(file, blocks, sizeof(blocks), 0);
    io->ops->file_close(file);
    /* The file exists, so this must not look like an absent one. */
    rc = rc == -ENOENT ? -EAGAIN : rc;
    if (rc >= 0) {
        rc = gb_identity_decode(identity, blocks[0]);
    }
    struct gb_identity second;
    if (gb_identity_decode(&second, blocks[1]) == 0 && (rc < 0 || second.epoch > identity->epoch)) {
        *identity = second;
        return 0;
    }
    return (int)rc;
}

/* Reads the superblock of a directory. Returns GOBLIN_OK; GOBLIN_MISS if the directory is absent or
 * no store was ever opened in it; or an explained error. */
static int inspect_dir(struct gb_io *io, const char *dir, struct gb_identity *identity,
                       struct goblin_error *error)
{
    unsigned other_files = 0;
    int rc = io->ops->list(io, dir, gb_drive_count_other_files, &other_files);
    if (rc == 0) {
        rc = read_superblock(io, dir, identity);
        rc = other_files == 0 && (rc == GOBLIN_ENOTSTORE || rc == GOBLIN_ECORRUPT) ? -ENOENT : rc;
    }
    if (rc >= 0 || rc == -ENOENT) {
        return rc >= 0 ? GOBLIN_OK : GOBLIN_MISS;
    }
    return gb_explain_fail(error, rc, "%s: %s", dir,
                           rc == GOBLIN_ENOTSTORE
                               ? "neither empty nor a Goblin store; nothing was changed"
                               : goblin_strerror(rc));
}

/* Finds the store's current drives among `dirs`, and their newest superblock. If the directories
 * that hold a drive are as many as the store has, they are its drives. Otherwise all of `dirs` are
 * taken, so that a missing drive keeps its position. */
static int find_drives(const struct inspect_context *context, const char *const *dirs, size_t count)
{
    GB_DEV_ASSERT(count <= GB_DRIVES_MAX);
    struct gb_resize_inspection *inspection = context->inspection;
    for (size_t i = 0; i < count; i++) {
        struct gb_identity identity = {.epoch = 0};
        int rc = inspect_dir(context->io, dirs[i], &identity, context->error);
        if (rc == GOBLIN_OK) {
            bool newest =
                inspection->from_count == 0 || identity.epoch > inspection->identity.epoch;
            inspection->identity = newest ? identity : inspection->identity;
            inspection->from[inspection->from_count++] = dirs[i];
        } else if (rc < 0 && (count == 1 || rc == GOBLIN_ENOTSTORE || rc == GOBLIN_EFORMAT)) {
            return rc;
        }
    }
    if (inspection->from_count == 0) {
        return gb_explain_fail(context->error, -ENOENT, "%s: no store here; create one first",
                               dirs[0]);
    }
    if (inspection->from_count != inspection->identity.drive_count) {
        memcpy(inspection->from, dirs, count * sizeof(*dirs));
        inspection->from_count = count;
    }
    return 0;
}

static enum goblin_mode wanted_mode(const struct inspect_context *context)
{
    if (context->options->mode != NULL) {
        return *context->options->mode;
    }
    return context->options->store->mode != GOBLIN_MODE_CACHE
               ? context->options->store->mode
               : (enum goblin_mode)context->inspection->identity.mode;
}

/* Checks that the directory at `position` holds that drive of this store. A missing or unreadable
 * drive is accepted with `degraded`, or in a cache that keeps its mode. Returns 0 or an explained
 * error. */
static int check_drive(const struct inspect_context *context, size_t position)
{
    const struct gb_resize_inspection *inspection = context->inspection;
    const char *dir = inspection->from[position];
    struct gb_identity identity = {.drive = 0};
    int rc = inspect_dir(context->io, dir, &identity, NULL);
    if (rc != GOBLIN_OK) {
        bool needed =
            inspection->identity.mode != GOBLIN_MODE_CACHE && !context->options->store->degraded;
        if (needed && gb_error_is_errno(rc) &&
            inspection->from_count == inspection->identity.drive_count) {
            return gb_explain_fail(context->error, rc, "%s: could not be read: %s", dir,
                                   goblin_strerror(rc));
        }
        if (inspection->identity.mode != wanted_mode(context) &&
            !context->options->store->degraded &&
            inspection->from_count == inspection->identity.drive_count) {
            return gb_explain_option(
                context->error,
                "%s: drive %zu of %zu is missing; restore it before changing the "
                "mode, or continue without it using `degraded` (--degraded)",
                dir, position + 1, inspection->from_count);
        }
        return needed && inspection->from_count == inspection->identity.drive_count
                   ? gb_explain_fail(context->error, GOBLIN_EDRIVE,
                                     "%s: drive %zu of %zu is missing; restore it, or continue "
                                     "without its objects using `degraded` (--degraded)",
                                     dir, position + 1, inspection->from_count)
                   : 0;
    }
    if (memcmp(identity.store_id, inspection->identity.store_id, sizeof(identity.store_id)) != 0) {
        return gb_explain_fail(context->error, GOBLIN_EIDENTITY,
                               "%s: this drive belongs to a different store", dir);
    }
    if (identity.drive != position || identity.drive_count != inspection->from_count) {
        return gb_explain_fail(context->error, GOBLIN_EIDENTITY,
                               "%s: this is drive %u of %u, but it was given as drive %zu of %zu",
                               dir, identity.drive + 1, identity.drive_count, position + 1,
                               inspection->from_count);
    }
    return 0;
}

static bool is_among(const char *dir, const char *const *dirs, size_t count)
{
    bool found = false;
    for (size_t i = 0; i < count; i++) {
        if (strcmp(dirs[i], dir) == 0) {
            found = true;
        }
    }
    return found;
}

/* Checks that no target directory is given twice, and that the added ones are absent or empty. */
static int check_new_drives(const struct inspect_context *context)
{
    const struct gb_resize_inspection *inspection = context->inspection;
    const struct goblin_options *target = &inspection->target;
    for (size_t i = 0; i < target->dir_count; i++) {
        const char *dir = target->dirs[i];
        struct gb_identity identity;
        if (is_among(dir, target->dirs, i)) {
            return gb_explain_option(context->error, "%s: the directory is given twice", dir);
        }
        int rc = is_among(dir, inspection->from, inspection->from_count)
                     ? GOBLIN_MISS
                     : inspect_dir(context->io, dir, &identity, context->error);
        if (rc != GOBLIN_MISS) {
            if (rc < 0) {
                return rc;
            }
            return gb_explain_fail(context->error, GOBLIN_EIDENTITY,
                                   "%s: a new drive must be empty, but this holds a store", dir);
        }
    }
    return 0;
}

static bool has_other_drives(const struct gb_resize_inspection *inspection)
{
    bool other = inspection->from_count != inspection->target.dir_count;
    for (size_t i = 0; !other && i < inspection->from_count; i++) {
        GB_ASSERT(inspection->from[i] != NULL);
        other = strcmp(inspection->from[i], inspection->target.dirs[i]) != 0;
    }
    return other;
}

/* Compares the options for a store whose layout stays. Returns GOBLIN_OK if the mode changes,
 * GOBLIN_EXISTS if nothing does, or an error if other options conflict with the store. */
static int compare_modes(const struct inspect_context *context)
{
    struct gb_identity changed = context->inspection->identity;
    changed.mode = (uint32_t)context->inspection->target.mode;
    int rc = gb_config_adopt_superblock(&context->inspection->target, &changed, context->error);
    context->inspection->work = GB_RESIZE_MODE_ONLY;
    if (rc < 0) {
        return rc;
    }
    return changed.mode == context->inspection->identity.mode ? GOBLIN_EXISTS : GOBLIN_OK;
}

/* Decides what has to change, and completes the target options. Returns as gb_resize_inspect
 * does. */
static int compare_with_options(const struct inspect_context *context)
{
    const struct gb_identity *identity = &context->inspection->identity;
    struct goblin_options *target = &context->inspection->target;
    bool other_drives = has_other_drives(context->inspection);
    bool changes =
        other_drives || (target->size_bytes != 0 && target->size_bytes != identity->size_bytes);
    target->mode = wanted_mode(context);
    /* With `caches_only`, only a cache may change its drives, and a volatile store its size. */
    if (!context->options->caches_only) {
        if (target->segment_bytes != 0 && target->segment_bytes != identity->segment_bytes) {
            changes = true;
        }
        if (target->lanes != 0 && target->lanes != identity->lanes) {
            changes = true;
        }
    } else if (identity->mode != GOBLIN_MODE_CACHE && other_drives) {
        return gb_explain_fail(context->error, GOBLIN_EIDENTITY,
                               "%s: the store has %u drive(s), but %zu were given; goblin resize "
                               "adds drives",
                               context->inspection->from[0], identity->drive_count,
                               target->dir_count);
    } else if (identity->mode != GOBLIN_MODE_CACHE && target->mode == GOBLIN_MODE_CACHE) {
        return gb_explain_option(context->error,
                                 "mode cache: the store is %s; omit the option, or let it evict "
                                 "any object with goblin resize --mode cache",
                                 gb_config_mode_phrase((enum goblin_mode)identity->mode));
    }
    const bool may_shrink =
        identity->mode == GOBLIN_MODE_CACHE ||
        (identity->mode == GOBLIN_MODE_VOLATILE && identity->mode == target->mode);
    if (!changes || (context->options->caches_only && !may_shrink)) {
        return compare_modes(context);
    }
    /* A copy is needed. Options that are 0 are chosen as for a new store, except the size. */
    target->create = true;
    target->read_only = false;
    target->size_bytes = target->size_bytes != 0 ? target->size_bytes : identity->size_bytes;
    struct goblin_options resolved = *target;
    gb_config_resolve(&resolved);
    target->segment_bytes = resolved.segment_bytes;
    target->lanes = resolved.lanes;
    int rc = goblin_options_check(target, context->error);
    if (rc >= 0) {
        rc = check_new_drives(context);
    }
    return rc < 0 ? rc : GOBLIN_OK;
}

int gb_resize_inspect(struct gb_resize_inspection *inspection, struct gb_io *io,
                      const struct goblin_resize_options *options, struct goblin_error *error)
{
    const struct inspect_context context = {inspection, io, options, error};
    const struct goblin_options *store = options->store;
    *inspection = (struct gb_resize_inspection){.target = *store};
    int rc;
    if (options->from_dirs != NULL) {
        rc = find_drives(&context, options->from_dirs, options->from_dir_count);
    } else {
        rc = find_drives(&context, store->dirs, store->dir_count);
    }
    for (size_t i = 0; rc >= 0 && i < inspection->from_count; i++) {
        rc = check_drive(&context, i);
    }
    if (rc < 0) {
        return rc;
    }
    return compare_with_options(&context);
}
