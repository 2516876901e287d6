/*
 * Reads and writes the file STATE (see state.h). Its first block holds the run state, its second
 * the list of segment files, and its third the boot.
 */
#include "engine/disk/state.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "base/bits.h"
#include "base/explain.h"
#include "engine/disk/drive_files.h"
#include "engine/disk/drive_read.h"
#include "engine/format/format_state.h"

#define BOOT_OFFSET (UINT64_C(2) * GB_BLOCK)

/* Opens the drive's STATE, and gets the fingerprint of the drive's superblock file. */
static int open_state(const struct gb_drive *drive, unsigned flags, struct gb_file **file,
                      struct gb_fingerprint *fingerprint)
{
    struct gb_io *io = drive->io;
    char path[PATH_MAX];
    int n = snprintf(path, sizeof(path), "%s/" GB_STATE_NAME, drive->dir);
    if (n < 0 || (size_t)n >= sizeof(path)) {
        return -ENAMETOOLONG;
    }
    int rc = io->ops->file_fingerprint(drive->identity_file, fingerprint);
    if (rc < 0) {
        return rc;
    }
    return gb_drive_open_file(drive, path, flags, file);
}

/* Reads the block of STATE at `offset`. Returns 1, 0 if the file or the block does not exist, or an
 * error. */
static int read_block(const struct gb_drive *drive, uint64_t offset, unsigned char *block,
                      struct gb_fingerprint *fingerprint)
{
    struct gb_file *file = NULL;
    int rc = open_state(drive, GB_OPEN_READ_ONLY, &file, fingerprint);
    if (rc < 0) {
        return rc == -ENOENT ? 0 : rc;
    }
    int64_t n = gb_drive_read(drive, file, block, GB_BLOCK, offset, NULL);
    file->io->ops->file_close(file);
    return n < 0 ? (int)n : n == GB_BLOCK;
}

/* Writes one block of STATE, durably if `sync` is set, and closes the file. */
static int write_block(const struct gb_drive *drive, struct gb_file *file, uint64_t offset,
                       const unsigned char *block, bool sync)
{
    struct gb_io *io = drive->io;
    int64_t n = io->ops->file_write(file, block, GB_BLOCK, offset);
    int rc = n < 0 ? (int)n : 0;
    if (rc == 0 && sync) {
        rc = io->ops->file_sync(file);
    }
    io->ops->file_close(file);
    return rc == 0 && sync ? io->ops->sync_dir(io, drive->dir) : rc;
}

/* Merges the run state of one drive into `state`. Ignores a block that is absent, invalid or from
 * another store. */
static int merge_drive_state(const struct gb_drive *drive, struct gb_state_info *state)
{
    struct gb_fingerprint fingerprint = {};
    unsigned char block[GB_BLOCK];
    struct gb_state_block found;
    int rc = read_block(drive, 0, block, &fingerprint);
    if (rc <= 0 || gb_state_block_decode(&found, block) < 0 ||
        memcmp(found.store_id, drive->identity.store_id, sizeof(found.store_id)) != 0) {
        return rc < 0 ? rc : 0;
    }
    /* The store was copied while open if the superblock is no longer the file that STATE
     * recorded. */
    bool have_birth_times = found.birth_ns != 0 && fingerprint.born_ns != 0;
    bool same_file = found.inode == fingerprint.inode &&
                     (!have_birth_times || found.birth_ns == fingerprint.born_ns);
    if (found.copied || (found.open && !same_file)) {
        state->copied = true;
    }
    if (found.packed) {
        state->packed = true;
    }
    state->restoring = state->restoring || found.restoring;
    state->memory_bytes = gb_max(state->memory_bytes, found.memory_bytes);
    state->running_ms = (int64_t)gb_max((uint64_t)state->running_ms, found.running_ms);
    /* Use the clock fields of the drive with the most skews or, among those, the latest time. */
    if (found.skews.count > state->skews.count ||
        (found.skews.count == state->skews.count && found.clock.last_ms > state->clock.last_ms)) {
        state->skews = found.skews;
        state->clock = found.clock;
    }
    return 0;
}

/* Sets drive->boot. Returns 0 or a read error. */
static int read_boot(struct gb_drive *drive)
{
    struct gb_fingerprint fingerprint = {};
    unsigned char block[GB_BLOCK];
    struct gb_state_boot found;
    uint64_t id = drive->missing ? 0 : drive->io->boot_id;
    int rc = id != 0 ? read_block(drive, BOOT_OFFSET, block, &fingerprint) : 0;
    drive->boot = (struct gb_drive_boot){.recorded = false};
    if (rc > 0) {
        drive->boot.recorded =
            gb_state_boot_decode(&found, block) == 0 && found.id == id &&
            memcmp(found.store_id, drive->identity.store_id, sizeof(found.store_id)) == 0;
        drive->boot.first_sequence = drive->boot.recorded ? found.first_sequence : UINT64_MAX;
    }
    return rc < 0 ? rc : 0;
}

int gb_state_read(struct gb_drive *drives, unsigned count, struct gb_state_info *state,
                  struct goblin_error *error)
{
    *state = (struct gb_state_info){.memory_bytes = 0};
    for (unsigned i = 0; i < count; i++) {
        int rc = drives[i].missing ? 0 : merge_drive_state(&drives[i], state);
        if (rc >= 0) {
            rc = read_boot(&drives[i]);
        }
        if (rc < 0) {
            return gb_explain_fail(error, rc,
                                   "%s/" GB_STATE_NAME ": could not be read: %s; if that persists, "
                                   "remove the file",
                                   drives[i].dir, goblin_strerror(rc));
        }
    }
    return 0;
}

static int write_drive_state(const struct gb_drive *drive, struct gb_state_block *state, bool sync)
{
    struct gb_file *file = NULL;
    struct gb_fingerprint fingerprint = {};
    int rc = open_state(drive, GB_OPEN_CREATE, &file, &fingerprint);
    if (rc < 0) {
        return rc;
    }
    unsigned char block[GB_BLOCK];
    memcpy(state->store_id, drive->identity.store_id, sizeof(state->store_id));
    state->inode = fingerprint.inode;
    state->birth_ns = fingerprint.born_ns;
    gb_state_block_encode(state, block);
    return write_block(drive, file, 0, block, sync);
}

int gb_state_write(const struct gb_drive *drives, unsigned count, const struct gb_state_info *state,
                   bool open, bool sync)
{
    struct gb_state_block block = {
        .open = open,
        .copied = state->copied,
        .packed = state->packed,
        .restoring = state->restoring,
        .skews = state->skews,
        .clock = state->clock,
        .memory_bytes = state->memory_bytes,
        .running_ms =
            state->running_ms > 0 ? gb_min((uint64_t)state->running_ms, GB_STATE_TIME_MAX) : 0,
    };
    int error = 0;
    for (unsigned i = 0; i < count; i++) {
        int rc = drives[i].missing ? 0 : write_drive_state(&drives[i], &block, sync);
        error = rc < 0 ? rc : error;
    }
    return error;
}

int gb_state_read_files(const struct gb_drive *drive, struct gb_state_files *files)
{
    struct gb_fingerprint fingerprint = {};
    unsigned char block[GB_BLOCK];
    int rc = drive->missing ? 0 : read_block(drive, GB_BLOCK, block, &fingerprint);
    if (rc <= 0) {
        return rc < 0 ? rc : GB_STATE_LIST_NONE;
    }
    if (gb_state_files_decode(files, block) < 0 ||
        memcmp(files->store_id, drive->identity.store_id, sizeof(files->store_id)) != 0) {
        *files = (struct gb_state_files){.epoch = 0};
        return GB_STATE_LIST_OUTDATED;
    }
    return files->epoch == drive->identity.epoch ? GB_STATE_LIST_CURRENT : GB_STATE_LIST_OUTDATED;
}

int gb_state_write_files(const struct gb_drive *drive, struct gb_state_files *files, bool sync)
{
    if (drive->missing) {
        return 0;
    }
    struct gb_file *file = NULL;
    struct gb_fingerprint fingerprint = {};
    int rc = open_state(drive, GB_OPEN_CREATE, &file, &fingerprint);
    if (rc < 0) {
        return rc;
    }
    unsigned char block[GB_BLOCK];
    memcpy(files->store_id, drive->identity.store_id, sizeof(files->store_id));
    gb_state_files_encode(files, block);
    return write_block(drive, file, GB_BLOCK, block, sync);
}

int gb_state_erase_files(const struct gb_drive *drive)
{
    struct gb_file *file = NULL;
    struct gb_fingerprint fingerprint = {};
    int rc = open_state(drive, 0, &file, &fingerprint);
    if (rc < 0) {
        return rc;
    }
    rc = drive->io->ops->file_truncate(file, GB_BLOCK);
    if (rc >= 0) {
        rc = drive->io->ops->file_truncate(file, UINT64_C(2) * GB_BLOCK);
    }
    if (rc >= 0) {
        rc = drive->io->ops->file_sync(file);
    }
    drive->io->ops->file_close(file);
    return rc;
}

void gb_state_record_boot(const struct gb_drive *drive, uint64_t sequence)
{
    struct gb_file *file = NULL;
    struct gb_fingerprint fingerprint = {};
    struct gb_state_boot boot = {
        .id = drive->missing ? 0 : drive->io->boot_id,
        .first_sequence = gb_min(drive->boot.first_sequence, sequence),
    };
    if (boot.id != 0 && !drive->boot.recorded &&
        open_state(drive, GB_OPEN_CREATE, &file, &fingerprint) == 0) {
        unsigned char block[GB_BLOCK];
        memcpy(boot.store_id, drive->identity.store_id, sizeof(boot.store_id));
        gb_state_boot_encode(&boot, block);
        (void)write_block(drive, file, BOOT_OFFSET, block, true);
    }
}
