/*
 * Operations on one drive: choosing the I/O backend, locking the directory, reading and writing the
 * superblock, and erasing the drive. drives.c combines them for all drives of a store.
 */
#include "engine/disk/drive_internal.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <time.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/explain.h"
#include "engine/disk/config.h"
#include "engine/disk/drive_files.h"
#include "engine/disk/drive_read.h"
#include "engine/format/format_clears.h"
#include "engine/format/format_pending.h"
#include "engine/format/format_seal.h"
#include "engine/format/format_shadow.h"
#include "engine/format/format_state.h"

#define NAME       GB_SUPERBLOCK_NAME
#define LOCK_TRIES 100u /* 10 ms apart */

static int path_in(const char *dir, const char *name, char *path, size_t len)
{
    int n = snprintf(path, len, "%s/%s", dir, name);
    return n > 0 && (size_t)n < len ? 0 : -ENAMETOOLONG;
}

/* ---- choosing the backend ------------------------------------------------------------------- */

/* Copies `dir` to `existing` if it exists, or else its nearest ancestor that does. */
static void find_existing_dir(const char *dir, char *existing, size_t len)
{
    (void)snprintf(existing, len, "%s", dir);
    struct stat info;
    while (stat(existing, &info) != 0) {
        char *slash = strrchr(existing, '/');
        if (slash == NULL || slash == existing) {
            (void)snprintf(existing, len, "%s", slash == NULL ? "." : "/");
            return;
        }
        *slash = '\0';
    }
}

/* Returns the first of the store's directories that exists, or the first one if none does. */
static const char *first_existing_dir(const struct goblin_options *options)
{
    struct stat info;
    for (size_t i = 0; i < options->dir_count; i++) {
        if (stat(options->dirs[i], &info) == 0) {
            return options->dirs[i];
        }
    }
    return options->dirs[0];
}

int gb_drives_choose_io(struct gb_io **io, const struct goblin_options *options,
                        struct goblin_error *error)
{
    if (options->io != GOBLIN_IO_SYNC) {
        char probe_dir[PATH_MAX];
        char why[256] = "";
        find_existing_dir(first_existing_dir(options), probe_dir, sizeof(probe_dir));
        int rc = gb_io_uring_create(io, options->read_only ? NULL : probe_dir, why, sizeof(why));
        if (rc >= 0 && (options->io == GOBLIN_IO_URING ||
                        gb_io_uring_enable_fallback(*io, options->log, options->log_arg) == 0)) {
            return 0;
        }
        /* io_uring works, but its fallback backend could not be allocated. */
        if (rc >= 0) {
            (*io)->ops->destroy(*io);
            gb_explain_set(error, "%s", goblin_strerror(-ENOMEM));
            return -ENOMEM;
        }
        if (options->io == GOBLIN_IO_URING) {
            gb_explain_set(error, "io_uring cannot be used: %s", why);
            return rc;
        }
        if (options->log != NULL) {
            char line[320];
            (void)snprintf(line, sizeof(line), "io_uring is not used: %s", why);
            options->log(options->log_arg, GOBLIN_LOG_WARN, line);
        }
    }
    int rc = gb_io_sync_create(io);
    if (rc < 0) {
        gb_explain_set(error, "%s", goblin_strerror(rc));
    }
    return rc;
}

/* ---- one directory ------------------------------------------------------------------------- */

int gb_drive_count_other_files(void *arg, const char *name)
{
    if (strcmp(name, NAME) != 0 && strcmp(name, "lost+found") != 0 &&
        strcmp(name, "CREATOR") != 0 && strcmp(name, "CREATOR.new") != 0) {
        ++*(unsigned *)arg;
    }
    return 0;
}

/* Creates `dir` and its missing ancestors, like mkdir -p. */
static int make_dirs(struct gb_io *io, const char *dir)
{
    char path[PATH_MAX];
    int n = snprintf(path, sizeof(path), "%s", dir);
    if (n < 0 || (size_t)n >= sizeof(path)) {
        return -ENAMETOOLONG;
    }
    for (char *at = path + 1; *at != '\0'; at++) {
        if (*at == '/') {
            *at = '\0';
            int rc = io->ops->make_dir(io, path);
            *at = '/';
            if (rc < 0 && rc != -EEXIST && rc != -EROFS && rc != -EACCES) {
                return rc;
            }
        }
    }
    int rc = io->ops->make_dir(io, path);
    return rc == -EEXIST ? 0 : rc;
}

/* Ignores ancestors that may not be read or synced, because Goblin cannot have created those. */
int gb_drive_sync_parents(struct gb_io *io, const char *dir)
{
    char path[PATH_MAX];
    int n = snprintf(path, sizeof(path), "%s", dir);
    if (n < 0 || (size_t)n >= sizeof(path)) {
        return -ENAMETOOLONG;
    }
    for (;;) {
        char *slash = strrchr(path, '/');
        const char *parent = ".";
        if (slash != NULL) {
            parent = slash == path ? "/" : path;
            *slash = '\0';
        }
        int rc = io->ops->sync_dir(io, parent);
        if (rc < 0 && rc != -EACCES && rc != -EPERM && rc != -EROFS && rc != -EINVAL) {
            return rc;
        }
        if (slash == NULL || slash == path) {
            return 0;
        }
    }
}

static bool is_zero(const unsigned char *bytes, size_t len)
{
    static const unsigned char zeros[GB_BLOCK];
    return memcmp(bytes, zeros, len) == 0;
}

/* Returns whether `block` may be a superblock of which only some sectors, or none, were written. A
 * superblock has its fields in the first sector, its checksum in the last 8 bytes, and zeros
 * between. */
static bool is_torn(const unsigned char *block)
{
    return (memcmp(block, GB_IDENTITY_MAGIC, 8) == 0 || is_zero(block, 512)) &&
           is_zero(block + 512, GB_BLOCK - 512 - sizeof(uint64_t));
}

/* Returns whether a superblock file of `len` bytes may be the remains of crashes while a drive's
 * first superblock was written. Both blocks can be torn: a replacement drive starts with the second
 * block, and an interrupted attempt is repeated over the remains. */
static bool is_unfinished(const unsigned char *blocks, int64_t len)
{
    return len <= 2 * (int64_t)GB_BLOCK && is_torn(blocks) && is_torn(blocks + GB_BLOCK);
}

/* Reads both blocks of the superblock file, and stores the newer valid one in drive->identity.
 * Returns GB_FOUND_BARE if one is valid. Otherwise returns GB_FOUND_EMPTY if the file was never
 * completed and the directory has no other files (`alone`), or else an error. */
static int read_identity(struct gb_drive *drive, bool alone)
{
    unsigned char blocks[2 * GB_BLOCK] = {};
    int64_t n = gb_drive_read(drive, drive->identity_file, blocks, sizeof(blocks), 0, NULL);
    if (n < 0) {
        return (int)n;
    }
    drive->read_bytes = (uint64_t)n;
    int results[2];
    bool found = false;
    for (unsigned i = 0; i < 2; i++) {
        struct gb_identity identity;
        const unsigned char *block = blocks + (size_t)i * GB_BLOCK;
        results[i] = gb_identity_decode(&identity, block);
        if (results[i] == GOBLIN_EFORMAT) {
            drive->identity.version = gb_load_le32(block + GB_SEAL_VERSION_AT);
            return GOBLIN_EFORMAT;
        }
        if (results[i] == 0 && (!found || identity.epoch > drive->identity.epoch)) {
            drive->identity = identity;
            found = true;
        }
    }
    if (found) {
        drive->one_block = results[0] < 0 || results[1] < 0;
        return GB_FOUND_BARE;
    }
    return alone && is_unfinished(blocks, n) ? GB_FOUND_EMPTY : results[0];
}

/* Locks the superblock file. Retries for a second, because a killed process keeps its lock until
 * its I/O has completed. Returns -EBUSY if the lock is still held then. */
static int lock_superblock(struct gb_drive *drive, bool shared)
{
    const struct timespec pause = {.tv_nsec = 10000000};
    int rc = drive->identity_file->io->ops->file_lock(drive->identity_file, shared);
    for (unsigned i = 0; rc == -EWOULDBLOCK && i < LOCK_TRIES; i++) {
        (void)nanosleep(&pause, NULL);
        rc = drive->identity_file->io->ops->file_lock(drive->identity_file, shared);
    }
    return rc == -EWOULDBLOCK ? -EBUSY : rc;
}

int gb_drive_claim(struct gb_drive *drive, struct gb_io *io, const struct goblin_options *options,
                   bool create)
{
    GB_DEV_ASSERT(drive->identity_file == NULL);
    char path[PATH_MAX];
    int rc = path_in(drive->dir, NAME, path, sizeof(path));
    if (rc == 0 && create) {
        rc = make_dirs(io, drive->dir);
    }
    if (rc < 0) {
        return rc;
    }
    unsigned other_files = 0;
    rc = io->ops->list(io, drive->dir, gb_drive_count_other_files, &other_files);
    if (rc < 0) {
        return rc;
    }
    unsigned flags = create && other_files == 0 ? GB_OPEN_CREATE : 0u;
    drive->io = io;
    drive->read_only = options->read_only;
    flags |= drive->read_only ? GB_OPEN_READ_ONLY : 0u;
    rc = io->ops->file_open(io, path, flags, &drive->identity_file);
    if (rc == -ENOENT) {
        return other_files > 0 ? GOBLIN_ENOTSTORE : GB_FOUND_EMPTY;
    }
    if (rc < 0) {
        return rc;
    }
    rc = lock_superblock(drive, options->read_only);
    if (rc < 0) {
        return rc;
    }
    rc = read_identity(drive, other_files == 0);
    return rc == GB_FOUND_BARE && other_files > 0 ? GB_FOUND_STORE : rc;
}

void gb_drive_release(struct gb_drive *drive)
{
    if (drive->identity_file != NULL) {
        drive->identity_file->io->ops->file_close(drive->identity_file);
        drive->identity_file = NULL;
    }
}

/* Writes `identity` to block `number` of the superblock file, then syncs the file and its
 * directory. */
static int write_block(struct gb_drive *drive, const struct gb_identity *identity, unsigned number)
{
    GB_DEV_ASSERT(number < 2 && !drive->missing);
    unsigned char block[GB_BLOCK];
    struct gb_io *io = drive->io;
    gb_identity_encode(identity, block);
    int64_t n = io->ops->file_write(drive->identity_file, block, sizeof(block),
                                    (uint64_t)number * GB_BLOCK);
    if (n < 0) {
        return (int)n;
    }
    drive->writes++;
    drive->syncs++;
    int rc = io->ops->file_sync(drive->identity_file);
    if (rc < 0) {
        return rc;
    }
    return io->ops->sync_dir(io, drive->dir);
}

int gb_drive_write_identity(struct gb_drive *drive)
{
    return gb_drive_write_block(drive, drive->identity.epoch % 2);
}

int gb_drive_write_block(struct gb_drive *drive, unsigned number)
{
    return write_block(drive, &drive->identity, number);
}

int gb_drive_write_fallback(struct gb_drive *drive)
{
    struct gb_identity fallback = drive->identity;
    fallback.epoch--;
    return write_block(drive, &fallback, fallback.epoch % 2);
}

/* Removes a file from the drive's directory. A missing file is not an error. */
static int remove_file(struct gb_drive *drive, const char *name)
{
    char path[PATH_MAX];
    struct gb_io *io = drive->io;
    int rc = path_in(drive->dir, name, path, sizeof(path));
    if (rc == 0) {
        rc = io->ops->unlink(io, path);
    }
    return rc == -ENOENT ? 0 : rc;
}

void gb_drives_undo_create(struct gb_drive *drives, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        if (drives[i].created) {
            (void)remove_file(&drives[i], NAME);
        }
    }
}

int gb_drive_erase(struct gb_drive *drive)
{
    const struct gb_identity *identity = &drive->identity;
    int rc = 0;
    for (uint32_t i = 0; rc >= 0 && i < identity->slot_count; i++) {
        char name[16];
        (void)snprintf(name, sizeof(name), GB_SEGMENT_NAME, identity->first_slot + i);
        rc = remove_file(drive, name);
    }
    if (rc >= 0) {
        rc = remove_file(drive, GB_CHECKPOINT_NAME);
    }
    if (rc >= 0) {
        rc = remove_file(drive, GB_CHECKPOINT_NAME GB_CHECKPOINT_NEW);
    }
    if (rc >= 0) {
        rc = remove_file(drive, GB_BATCHES_NAME);
    }
    if (rc >= 0) {
        rc = remove_file(drive, GB_CLEARS_NAME);
    }
    if (rc >= 0) {
        rc = remove_file(drive, GB_STATE_NAME);
    }
    if (rc >= 0) {
        rc = remove_file(drive, GB_PENDING_NAME);
    }
    if (rc >= 0) {
        rc = remove_file(drive, GB_BLOCKS_NAME);
    }
    struct gb_io *io = drive->io;
    if (rc < 0) {
        return rc;
    }
    return io->ops->sync_dir(io, drive->dir);
}

void gb_drive_probe_direct(struct gb_drive *drive, const struct goblin_options *options)
{
    struct gb_io *io = drive->io;
    char path[PATH_MAX];
    drive->alignment = (struct gb_alignment){.memory = 1, .offset = 512};
    if (options->caching != GOBLIN_CACHING_DIRECT ||
        path_in(drive->dir, NAME, path, sizeof(path)) < 0) {
        return;
    }
    struct gb_file *file = NULL;
    if (io->ops->file_open(io, path, GB_OPEN_DIRECT | GB_OPEN_READ_ONLY, &file) < 0) {
        return;
    }
    struct gb_alignment alignment;
    if (io->ops->file_alignment(file, &alignment) == 0 && alignment.offset <= GB_BLOCK &&
        alignment.memory <= GB_BLOCK) {
        drive->direct = true;
        drive->alignment.memory = alignment.memory;
        drive->alignment.offset = (uint32_t)gb_max(alignment.offset, 512);
    }
    io->ops->file_close(file);
}

void gb_drive_explain(const struct gb_drive *drive, int rc, struct goblin_error *error)
{
    const char *dir = drive->dir;
    switch (rc) {
    case -EBUSY:
        gb_explain_set(error, "%s: the store is open in another process; stop that process", dir);
        break;
    case GOBLIN_ENOTSTORE:
        gb_explain_set(error, "%s: neither empty nor a Goblin store; nothing was changed", dir);
        break;
    case GOBLIN_EFORMAT:
        gb_explain_set(error,
                       "%s: the store has format version %u, but this library reads only version "
                       "%u; nothing was changed",
                       dir, drive->identity.version, GB_FORMAT_VERSION);
        break;
    case -ENOENT:
        gb_explain_set(error, "%s: no store here; create one first", dir);
        break;
    default:
        gb_explain_set(error, "%s: %s", dir, goblin_strerror(rc));
        break;
    }
}
