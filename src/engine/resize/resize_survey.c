/* What the directories of a store hold, compared with what is asked for. Nothing is locked, so this
 * also works beside a process that has the store open. */
#include <string.h>

#include "base/explain.h"
#include "engine/disk/config.h"
#include "engine/disk/drive_internal.h"
#include "engine/resize/resize.h"
#include "engine/util/error_kinds.h"

struct surveying {
    struct gb_survey *survey;
    struct gb_io *io;
    const struct goblin_resize_options *options;
    struct goblin_error *error;
};

static int count_stranger(void *arg, const char *name)
{
    *(unsigned *)arg += strcmp(name, "GOBLIN") != 0 && strcmp(name, "lost+found") != 0;
    return 0;
}

static int read_superblock(struct gb_io *io, const char *dir, struct gb_identity *identity)
{
    char path[PATH_MAX];
    unsigned char blocks[2][GB_BLOCK] = {{0}};
    struct gb_file *file = NULL;
    int64_t rc = gb_resize_path(path, dir, "GOBLIN");
    rc = rc < 0 ? rc : io->ops->file_open(io, path, GB_OPEN_READ_ONLY, &file);
    if (rc < 0) {
        return rc == -ENOENT ? GOBLIN_ENOTSTORE : (int)rc;
    }
    rc = io->ops->file_read(file, blocks, sizeof(blocks), 0);
    io->ops->file_close(file);
    rc = rc == -ENOENT ? -EAGAIN : rc; /* the file exists */
    rc = rc < 0 ? rc : gb_identity_decode(identity, blocks[0]);
    struct gb_identity second;
    if (gb_identity_decode(&second, blocks[1]) == 0 && (rc < 0 || second.epoch > identity->epoch)) {
        *identity = second;
        return 0;
    }
    return (int)rc;
}

/* GOBLIN_OK; GOBLIN_MISS: the directory is absent, or no store was ever opened in it. */
static int peek(struct gb_io *io, const char *dir, struct gb_identity *identity,
                struct goblin_error *error)
{
    unsigned strangers = 0;
    int rc = io->ops->list(io, dir, count_stranger, &strangers);
    if (rc == 0) {
        rc = read_superblock(io, dir, identity);
        rc = strangers == 0 && (rc == GOBLIN_ENOTSTORE || rc == GOBLIN_ECORRUPT) ? -ENOENT : rc;
    }
    if (rc >= 0 || rc == -ENOENT) {
        return rc >= 0 ? GOBLIN_OK : GOBLIN_MISS;
    }
    return gb_explain_fail(error, rc, "%s: %s", dir,
                           rc == GOBLIN_ENOTSTORE
                               ? "neither empty nor a Goblin store; nothing was changed"
                               : goblin_strerror(rc));
}

/* The drives that the store has now are those of the list that hold one, unless all are listed: a
 * missing one then keeps its place. */
static int find_drives(const struct surveying *at, const char *const *dirs, size_t count)
{
    struct gb_survey *survey = at->survey;
    for (size_t i = 0; i < count; i++) {
        struct gb_identity identity = {.epoch = 0};
        int rc = peek(at->io, dirs[i], &identity, at->error);
        if (rc == GOBLIN_OK) {
            bool newest = survey->from_count == 0 || identity.epoch > survey->identity.epoch;
            survey->identity = newest ? identity : survey->identity;
            survey->from[survey->from_count++] = dirs[i];
        } else if (rc < 0 && (count == 1 || rc == GOBLIN_ENOTSTORE || rc == GOBLIN_EFORMAT)) {
            return rc;
        }
    }
    if (survey->from_count == 0) {
        return gb_explain_fail(at->error, -ENOENT, "%s: no store here; create one first", dirs[0]);
    }
    if (survey->from_count != survey->identity.drive_count) {
        memcpy(survey->from, dirs, count * sizeof(*dirs));
        survey->from_count = count;
    }
    return 0;
}

static enum goblin_mode wanted_mode(const struct surveying *at)
{
    if (at->options->mode != NULL) {
        return *at->options->mode;
    }
    return at->options->store->mode == GOBLIN_MODE_STORE
               ? GOBLIN_MODE_STORE
               : (enum goblin_mode)at->survey->identity.mode;
}

static int check_drive(const struct surveying *at, size_t place)
{
    const struct gb_survey *survey = at->survey;
    const char *dir = survey->from[place];
    struct gb_identity identity = {.drive = 0};
    int rc = peek(at->io, dir, &identity, NULL);
    if (rc != GOBLIN_OK) {
        bool needed = survey->identity.mode == GOBLIN_MODE_STORE && !at->options->store->degraded;
        if (needed && gb_error_is_errno(rc) && survey->from_count == survey->identity.drive_count) {
            return gb_explain_fail(at->error, rc, "%s: could not be read: %s", dir,
                                   goblin_strerror(rc));
        }
        if (survey->identity.mode != wanted_mode(at) && !at->options->store->degraded &&
            survey->from_count == survey->identity.drive_count) {
            return gb_explain_option(
                at->error,
                "%s: drive %zu of %zu is missing; restore it before changing the "
                "mode, or continue without it using `degraded` (--degraded)",
                dir, place + 1, survey->from_count);
        }
        return needed && survey->from_count == survey->identity.drive_count
                   ? gb_explain_fail(at->error, GOBLIN_EDRIVE,
                                     "%s: drive %zu of %zu is missing; restore it, or continue "
                                     "without its objects using `degraded` (--degraded)",
                                     dir, place + 1, survey->from_count)
                   : 0;
    }
    if (memcmp(identity.store_id, survey->identity.store_id, sizeof(identity.store_id)) != 0) {
        return gb_explain_fail(at->error, GOBLIN_EIDENTITY,
                               "%s: this drive belongs to a different store", dir);
    }
    if (identity.drive != place || identity.drive_count != survey->from_count) {
        return gb_explain_fail(at->error, GOBLIN_EIDENTITY,
                               "%s: this is drive %u of %u, but it was given as drive %zu of %zu",
                               dir, identity.drive + 1, identity.drive_count, place + 1,
                               survey->from_count);
    }
    return 0;
}

static bool is_among(const char *dir, const char *const *dirs, size_t count)
{
    bool found = false;
    for (size_t i = 0; i < count; i++) {
        found |= strcmp(dirs[i], dir) == 0;
    }
    return found;
}

static int check_new_drives(const struct surveying *at)
{
    const struct gb_survey *survey = at->survey;
    const struct goblin_options *target = &survey->target;
    for (size_t i = 0; i < target->dir_count; i++) {
        const char *dir = target->dirs[i];
        struct gb_identity identity;
        if (is_among(dir, target->dirs, i)) {
            return gb_explain_option(at->error, "%s: the directory is given twice", dir);
        }
        int rc = is_among(dir, survey->from, survey->from_count)
                     ? GOBLIN_MISS
                     : peek(at->io, dir, &identity, at->error);
        if (rc != GOBLIN_MISS) {
            return rc < 0 ? rc
                          : gb_explain_fail(at->error, GOBLIN_EIDENTITY,
                                            "%s: a new drive must be empty, but this holds a store",
                                            dir);
        }
    }
    return 0;
}

static bool has_other_drives(const struct gb_survey *survey)
{
    bool other = survey->from_count != survey->target.dir_count;
    for (size_t i = 0; !other && i < survey->from_count; i++) {
        other = strcmp(survey->from[i], survey->target.dirs[i]) != 0;
    }
    return other;
}

/* For a store whose layout stays. */
static int compare_modes(const struct surveying *at)
{
    struct gb_identity changed = at->survey->identity;
    changed.mode = (uint32_t)at->survey->target.mode;
    int rc = gb_config_adopt(&at->survey->target, &changed, at->error);
    at->survey->work = GB_RESIZE_MODE_ONLY;
    return rc < 0 ? rc : changed.mode == at->survey->identity.mode ? GOBLIN_EXISTS : GOBLIN_OK;
}

static int compare(const struct surveying *at)
{
    const struct gb_identity *identity = &at->survey->identity;
    struct goblin_options *target = &at->survey->target;
    bool other_drives = has_other_drives(at->survey);
    bool changes =
        other_drives || (target->size_bytes != 0 && target->size_bytes != identity->size_bytes);
    target->mode = wanted_mode(at);
    if (!at->options->caches_only) {
        changes |= target->segment_bytes != 0 && target->segment_bytes != identity->segment_bytes;
        changes |= target->lanes != 0 && target->lanes != identity->lanes;
    } else if (identity->mode == GOBLIN_MODE_STORE && other_drives) {
        return gb_explain_fail(at->error, GOBLIN_EIDENTITY,
                               "%s: the store has %u drive(s), but %zu were given; goblin resize "
                               "adds drives",
                               at->survey->from[0], identity->drive_count, target->dir_count);
    } else if (identity->mode == GOBLIN_MODE_STORE && target->mode == GOBLIN_MODE_CACHE) {
        return gb_explain_option(at->error,
                                 "mode cache: the store is in store mode; omit the option, or let "
                                 "it evict objects with goblin resize --mode cache");
    }
    if (!changes || (at->options->caches_only && identity->mode == GOBLIN_MODE_STORE)) {
        return compare_modes(at);
    }
    target->create = true;
    target->read_only = false;
    target->size_bytes = target->size_bytes != 0 ? target->size_bytes : identity->size_bytes;
    struct goblin_options resolved = *target;
    gb_config_resolve(&resolved);
    target->segment_bytes = resolved.segment_bytes;
    target->lanes = resolved.lanes;
    int rc = gb_native_options_check(target, at->error);
    rc = rc < 0 ? rc : check_new_drives(at);
    return rc < 0 ? rc : GOBLIN_OK;
}

int gb_resize_survey(struct gb_survey *survey, struct gb_io *io,
                     const struct goblin_resize_options *options, struct goblin_error *error)
{
    const struct surveying at = {survey, io, options, error};
    const struct goblin_options *store = options->store;
    *survey = (struct gb_survey){.target = *store};
    int rc = options->from_dirs != NULL
                 ? find_drives(&at, options->from_dirs, options->from_dir_count)
                 : find_drives(&at, store->dirs, store->dir_count);
    for (size_t i = 0; rc >= 0 && i < survey->from_count; i++) {
        rc = check_drive(&at, i);
    }
    return rc < 0 ? rc : compare(&at);
}
