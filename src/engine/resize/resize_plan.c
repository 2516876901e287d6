/*
 * Reads, writes and locks the plan of a resize: the file RESIZE in each of its directories. The
 * file lists the drives before and after the resize, followed by one byte for the phase. That byte
 * is outside the checksum, so that it can be overwritten alone. docs/internals/format.md defines
 * the bytes.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <time.h>

#include <xxhash.h>

#include "base/assert.h"
#include "engine/disk/drive_internal.h"
#include "engine/resize/resize.h"

#define MAGIC       "GOBLINRS"
#define CHECKSUM_AT 8u
#define LEN_AT      16u
#define ID_AT       20u
#define SELF_AT     28u
#define HEADER      30u
#define PLAN_MAX    (HEADER + GB_PLAN_DIRS_MAX * (2 + PATH_MAX) + 1)
#define PHASE_BYTES "1234"
#define LOCK_TRIES  100u /* 10 ms apart: a killed process may hold the lock for a moment */

void gb_plan_fini(struct gb_plan *plan)
{
    for (unsigned i = 0; i < plan->count; i++) {
        if (plan->dirs[i].file != NULL) {
            plan->io->ops->file_close(plan->dirs[i].file);
        }
        free(plan->dirs[i].path);
    }
    plan->count = 0;
}

size_t gb_plan_list_dirs(const struct gb_plan *plan, bool old, const char *dirs[GB_DRIVES_MAX])
{
    size_t count = 0;
    for (unsigned i = 0; i < plan->count; i++) {
        unsigned position = old ? plan->dirs[i].old_position : plan->dirs[i].new_position;
        if (position != 0) {
            dirs[position - 1] = plan->dirs[i].path;
            count++;
        }
    }
    return count;
}

/* Appends a directory to the plan and returns it, or NULL if out of memory. */
static struct gb_plan_dir *add_dir(struct gb_plan *plan, const char *path)
{
    GB_DEV_ASSERT(plan->count < GB_PLAN_DIRS_MAX);
    struct gb_plan_dir *dir = &plan->dirs[plan->count];
    *dir = (struct gb_plan_dir){.path = strdup(path)};
    if (dir->path == NULL) {
        return NULL;
    }
    plan->count++;
    return dir;
}

/* Opens and locks the directory's RESIZE file. Returns 0, -EBUSY if another process keeps the lock,
 * or another error; dir->file is then NULL. */
static int lock_plan_file(struct gb_io *io, struct gb_plan_dir *dir, unsigned flags)
{
    GB_DEV_ASSERT(dir->file == NULL);
    char path[PATH_MAX];
    int rc = gb_resize_path(path, dir->path, GB_RESIZE_NAME);
    if (rc >= 0) {
        rc = io->ops->file_open(io, path, flags, &dir->file);
    }
    if (rc < 0) {
        return rc;
    }
    rc = io->ops->file_lock(dir->file, false);
    for (unsigned i = 0; rc == -EWOULDBLOCK && i < LOCK_TRIES; i++) {
        (void)nanosleep(&(struct timespec){.tv_nsec = 10000000}, NULL);
        rc = io->ops->file_lock(dir->file, false);
    }
    /* Check that the file still exists: the previous holder may have finished and removed it. */
    struct gb_file *reopened = NULL;
    if (rc >= 0) {
        rc = io->ops->file_open(io, path, GB_OPEN_READ_ONLY, &reopened);
    }
    io->ops->file_close(rc < 0 ? dir->file : reopened);
    dir->file = rc < 0 ? NULL : dir->file;
    return rc == -EWOULDBLOCK ? -EBUSY : rc;
}

/* ---- writing ------------------------------------------------------------------------------- */

/* Writes and syncs the plan in its directory number `self`. No phase byte means tentative. */
static int write_copy(struct gb_plan *plan, unsigned self)
{
    GB_DEV_ASSERT(self < plan->count && plan->phase == GB_RESIZE_TENTATIVE);
    size_t len = HEADER;
    for (unsigned i = 0; i < plan->count; i++) {
        len += 2 + strlen(plan->dirs[i].path) + 1;
    }
    unsigned char *bytes = malloc(len);
    if (bytes == NULL) {
        return -ENOMEM;
    }
    memcpy(bytes, MAGIC, sizeof(MAGIC));
    gb_store_le32(bytes + LEN_AT, (uint32_t)len);
    gb_store_le64(bytes + ID_AT, plan->id);
    gb_store_le16(bytes + SELF_AT, (uint16_t)self);
    unsigned char *at = bytes + HEADER;
    for (unsigned i = 0; i < plan->count; i++) {
        *at++ = (unsigned char)plan->dirs[i].old_position;
        *at++ = (unsigned char)plan->dirs[i].new_position;
        at = (unsigned char *)stpcpy((char *)at, plan->dirs[i].path) + 1;
    }
    gb_store_le64(bytes + CHECKSUM_AT, XXH3_64bits(bytes + LEN_AT, len - LEN_AT));
    struct gb_plan_dir *dir = &plan->dirs[self];
    int64_t rc = plan->io->ops->file_write(dir->file, bytes, len, 0);
    free(bytes);
    dir->len = len;
    if (rc >= 0) {
        rc = plan->io->ops->file_sync(dir->file);
    }
    return rc < 0 ? (int)rc : plan->io->ops->sync_dir(plan->io, dir->path);
}

/* Adds the old and then the new directories to the plan. A directory that is both gets one entry
 * with both positions. */
static int add_all_dirs(struct gb_plan *plan, const struct gb_resize_inspection *inspection)
{
    for (size_t i = 0; i < inspection->from_count + inspection->target.dir_count; i++) {
        bool old = i < inspection->from_count;
        size_t position = old ? i : i - inspection->from_count;
        const char *path = old ? inspection->from[position] : inspection->target.dirs[position];
        unsigned at = 0;
        while (at < plan->count && strcmp(plan->dirs[at].path, path) != 0) {
            at++;
        }
        if (at == plan->count && add_dir(plan, path) == NULL) {
            return -ENOMEM;
        }
        *(old ? &plan->dirs[at].old_position : &plan->dirs[at].new_position) =
            (unsigned)position + 1;
    }
    return 0;
}

static int make_dir(struct gb_io *io, const char *dir)
{
    int rc = io->ops->make_dir(io, dir);
    return rc < 0 && rc != -EEXIST ? rc : gb_drive_sync_parents(io, dir);
}

/* Opens the old superblocks before any file is created, because the I/O backend gives new files the
 * owner of the first file that it has opened. */
static void adopt_owner(struct gb_io *io, const struct gb_resize_inspection *inspection)
{
    for (size_t i = 0; i < inspection->from_count; i++) {
        char path[PATH_MAX];
        struct gb_file *file = NULL;
        if (gb_resize_path(path, inspection->from[i], "GOBLIN") == 0 &&
            io->ops->file_open(io, path, GB_OPEN_READ_ONLY, &file) == 0) {
            (void)io->ops->file_lock(file, true);
            io->ops->file_close(file);
        }
    }
}

int gb_plan_create(struct gb_plan *plan, const struct gb_resize_inspection *inspection)
{
    GB_DEV_ASSERT(plan->count == 0 && inspection->work == GB_RESIZE_COPY);
    adopt_owner(plan->io, inspection);
    int rc =
        getrandom(&plan->id, sizeof(plan->id), 0) < 0 ? -errno : add_all_dirs(plan, inspection);
    for (unsigned i = 0; rc >= 0 && i < plan->count; i++) {
        struct gb_plan_dir *dir = &plan->dirs[i];
        rc = dir->old_position != 0 ? 0 : make_dir(plan->io, dir->path);
        if (rc >= 0) {
            rc = lock_plan_file(plan->io, dir, GB_OPEN_CREATE | GB_OPEN_EXCLUSIVE);
        }
        if (rc >= 0) {
            rc = write_copy(plan, i);
        }
    }
    return rc == -EEXIST ? -EBUSY : rc;
}

int gb_plan_enter_phase(struct gb_plan *plan, enum gb_resize_phase phase)
{
    GB_DEV_ASSERT(phase > GB_RESIZE_TENTATIVE && phase >= plan->phase);
    int64_t rc = 0;
    plan->phase = phase;
    for (unsigned i = 0; rc >= 0 && i < plan->count; i++) {
        const struct gb_plan_dir *dir = &plan->dirs[i];
        if (dir->file != NULL) {
            rc = plan->io->ops->file_write(dir->file, &PHASE_BYTES[phase - 1], 1, dir->len);
            if (rc >= 0) {
                rc = plan->io->ops->file_sync(dir->file);
            }
        }
    }
    return rc < 0 ? (int)rc : 0;
}

/* ---- reading ------------------------------------------------------------------------------- */

/* Returns whether the old (or new) positions are 1 to some n, each used once. */
static bool is_complete(const struct gb_plan *plan, bool old)
{
    const char *dirs[GB_DRIVES_MAX] = {NULL};
    size_t count = gb_plan_list_dirs(plan, old, dirs);
    bool complete = count > 0 && count <= GB_DRIVES_MAX;
    for (size_t i = 0; complete && i < count; i++) {
        complete = dirs[i] != NULL;
    }
    return complete;
}

int64_t gb_plan_decode(struct gb_plan *plan, struct goblin_slice bytes, unsigned *self)
{
    GB_DEV_ASSERT(plan->count == 0);
    const unsigned char *data = bytes.data;
    size_t len = bytes.len >= HEADER ? gb_load_le32(data + LEN_AT) : 0;
    if (len < HEADER || len > bytes.len || memcmp(data, MAGIC, CHECKSUM_AT) != 0 ||
        gb_load_le64(data + CHECKSUM_AT) != XXH3_64bits(data + LEN_AT, len - LEN_AT)) {
        return GOBLIN_ECORRUPT;
    }
    for (size_t at = HEADER; at < len;) {
        const unsigned char *end = at + 2 < len ? memchr(data + at + 2, 0, len - at - 2) : NULL;
        if (end == NULL || plan->count == GB_PLAN_DIRS_MAX) {
            return GOBLIN_ECORRUPT;
        }
        struct gb_plan_dir *dir = add_dir(plan, (const char *)data + at + 2);
        if (dir == NULL) {
            return -ENOMEM;
        }
        dir->old_position = data[at];
        dir->new_position = data[at + 1];
        at = (size_t)(end - data) + 1;
    }
    const char *phase = len < bytes.len ? memchr(PHASE_BYTES, data[len], GB_RESIZE_DONE) : NULL;
    plan->phase = phase != NULL ? (enum gb_resize_phase)(*phase - '0') : GB_RESIZE_TENTATIVE;
    plan->id = gb_load_le64(data + ID_AT);
    *self = gb_load_le16(data + SELF_AT);
    bool valid = *self < plan->count && is_complete(plan, true) && is_complete(plan, false);
    return valid ? (int64_t)len : GOBLIN_ECORRUPT;
}

/* Reads the locked file of `found` and merges it into the plan, which then owns the file. The first
 * copy defines the plan, and the highest phase of any copy counts. The directory keeps the path
 * under which it was found, because the store may have been moved. Returns 0, GOBLIN_ECORRUPT if
 * the file is not a copy of this plan, or another error. */
static int merge_copy(struct gb_plan *plan, struct gb_plan_dir *found)
{
    struct gb_plan *copy = calloc(1, sizeof(*copy));
    unsigned char *bytes = malloc(PLAN_MAX);
    unsigned self = 0;
    int64_t rc = copy != NULL && bytes != NULL ? 0 : -ENOMEM;
    if (rc >= 0) {
        rc = plan->io->ops->file_read(found->file, bytes, PLAN_MAX, 0);
    }
    if (rc >= 0) {
        rc = gb_plan_decode(copy, (struct goblin_slice){bytes, (size_t)rc}, &self);
    }
    free(bytes);
    /* This is the first copy, so the plan takes over its paths. */
    if (rc >= 0 && plan->count == 0) {
        copy->io = plan->io;
        *plan = *copy;
        copy->count = 0;
    }
    if (rc >= 0 && (copy->id != plan->id || self >= plan->count || plan->dirs[self].file != NULL)) {
        rc = GOBLIN_ECORRUPT;
    }
    char *path = rc >= 0 ? strdup(found->path) : NULL;
    if (path != NULL) {
        struct gb_plan_dir *dir = &plan->dirs[self];
        free(dir->path);
        *dir = (struct gb_plan_dir){path, dir->old_position, dir->new_position, found->file,
                                    (uint64_t)rc};
        found->file = NULL;
        plan->phase = copy->phase > plan->phase ? copy->phase : plan->phase;
    }
    if (copy != NULL) {
        gb_plan_fini(copy);
    }
    free(copy);
    if (rc < 0) {
        return (int)rc;
    }
    return path != NULL ? 0 : -ENOMEM;
}

/* Locks the directory's RESIZE file, if it has one, and merges it into the plan. An invalid file
 * without a new store next to it is left from an interrupted start, and is removed. */
static int load_from_dir(struct gb_plan *plan, const char *dir)
{
    struct gb_io *io = plan->io;
    char name[PATH_MAX];
    char path[PATH_MAX];
    (void)snprintf(name, sizeof(name), "%s", dir);
    struct gb_plan_dir found = {.path = name};
    int rc = lock_plan_file(io, &found, 0);
    if (rc < 0) {
        return rc == -ENOENT || rc == -ENOTDIR ? 0 : rc;
    }
    rc = merge_copy(plan, &found);
    if (rc == GOBLIN_ECORRUPT && !gb_resize_file_exists(io, name, GB_RESIZE_PREFIX "GOBLIN")) {
        (void)gb_resize_path(path, name, GB_RESIZE_NAME);
        rc = io->ops->unlink(io, path);
    }
    if (found.file != NULL) {
        io->ops->file_close(found.file);
    }
    return rc;
}

int gb_plan_load(struct gb_plan *plan, const char *const *dirs, size_t count)
{
    int rc = 0;
    for (size_t i = 0; rc >= 0 && i < count; i++) {
        rc = load_from_dir(plan, dirs[i]);
    }
    /* The plan may name directories that the caller did not give. */
    for (unsigned i = 0; rc >= 0 && i < plan->count; i++) {
        rc = plan->dirs[i].file == NULL ? load_from_dir(plan, plan->dirs[i].path) : 0;
    }
    return rc >= 0 && plan->count == 0 ? -ENOENT : rc;
}
