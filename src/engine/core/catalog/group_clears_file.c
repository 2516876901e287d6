/*
 * Reads and writes the file CLEARS, which makes the clear of a group of keys (goblin_group_clear)
 * survive a restart. A *group* is one of a store's 16 key spaces, such as a Redis database.
 *
 * Every write gets a rising *sequence* number. For each group, the file holds the number of its
 * last clear, and the group's objects with a lower number count as deleted (group_clears.h). A
 * clear is *published* once lookups in RAM apply that number. Recovery loads the file, and every
 * clear saves it. While a published clear may not be durable, the file is *behind*, and must be
 * saved again.
 *
 * Each *drive*, one of the store's directories, has the file, and each file holds two *copies* of
 * the same block. Loading takes the highest number for each group from all valid copies. Saving
 * overwrites the copies in place, the older one first, and syncs after each. So only a store's
 * first clear needs free space.
 *
 * Invariants: While one copy is written, the other is durable and at least as recent as the one
 * that is being replaced. A crash thus loses no earlier clear. For example, if a crash has left the
 * copies at 100 and 200, the next save overwrites the 100 first, so a torn write still leaves 200.
 */
#include <string.h>

#include "base/assert.h"
#include "base/explain.h"
#include "engine/core/store.h"
#include "engine/disk/drive_files.h"
#include "engine/disk/drive_read.h"
#include "engine/format/format_clears.h"

static_assert(GB_CLEARS_GROUPS == GOBLIN_GROUPS, "the file has a sequence for each group");

enum copy_state {
    COPY_ABSENT, /* never written, or written by another store */
    COPY_DAMAGED,
    COPY_VALID,
};

struct clears_copy {
    enum copy_state state;
    struct gb_clears_block contents; /* zero unless it is valid */
};

/* Reads both blocks into `copies`, which must be zero. Returns 0 or an error of the whole drive. */
static int read_copies(struct goblin *store, const struct gb_drive *drive, struct gb_file *file,
                       struct clears_copy copies[2])
{
    (void)store->io->ops->file_advise_away(file); /* the page cache may hold a failed write */
    for (uint64_t i = 0; i < 2; i++) {
        unsigned char block[GB_BLOCK] = {};
        bool bad_block = false;
        int64_t got = gb_drive_read(drive, file, block, sizeof(block), i * GB_BLOCK, &bad_block);
        if (got < 0 && !bad_block) {
            return (int)got;
        }
        gb_store_count_read(store, got > 0 ? (uint64_t)got : 0);
        struct gb_clears_block found;
        if (got < 0 || gb_clears_block_decode(&found, block) != 0) {
            copies[i].state = got >= 0 && gb_load_le64(block) == 0 ? COPY_ABSENT : COPY_DAMAGED;
        } else if (memcmp(found.store_id, store->segments.store_id, sizeof(found.store_id)) == 0) {
            copies[i] = (struct clears_copy){COPY_VALID, found};
        }
    }
    return 0;
}

/* ---- loading --------------------------------------------------------------------------------- */

/* Reads the copies of one drive. They stay absent if the drive has no file. Returns 0 or an
 * error. */
static int read_drive(struct goblin *store, const struct gb_drive *drive,
                      struct clears_copy copies[2])
{
    struct gb_file *file = NULL;
    int rc = gb_drive_open_named(drive, GB_CLEARS_NAME, GB_OPEN_READ_ONLY, &file);
    if (rc < 0) {
        return rc == -ENOENT ? 0 : rc;
    }
    rc = read_copies(store, drive, file, copies);
    store->io->ops->file_close(file);
    return rc;
}

/* Raises each group's published sequence to that in the copy. */
static void merge_copy(struct gb_cleared *cleared, const struct clears_copy *copy)
{
    for (unsigned i = 0; i < GOBLIN_GROUPS; i++) {
        uint64_t before = gb_max(copy->contents.before[i], atomic_load(&cleared->group_before[i]));
        uint64_t last = gb_max(before, atomic_load(&cleared->last_group_clear));
        atomic_store(&cleared->group_before[i], before);
        atomic_store(&cleared->last_group_clear, last);
    }
}

int gb_group_clears_load(struct goblin *store, struct goblin_error *error)
{
    GB_DEV_ASSERT(gb_catalog_count(store) == 0);
    bool any_valid = false;
    bool any_damaged = false;
    for (unsigned i = 0; i < store->drive_count; i++) {
        struct clears_copy copies[2] = {{.state = COPY_ABSENT}, {.state = COPY_ABSENT}};
        int rc = store->drives[i].missing ? 0 : read_drive(store, &store->drives[i], copies);
        if (rc < 0) {
            return gb_explain_fail(error, rc, GB_CLEARS_NAME ": %s", goblin_strerror(rc));
        }
        merge_copy(&store->cleared, &copies[0]);
        merge_copy(&store->cleared, &copies[1]);
        if (copies[0].state == COPY_VALID || copies[1].state == COPY_VALID) {
            any_valid = true;
        }
        /* A crash during the file's creation can tear the first block, but not both. */
        if (copies[1].state == COPY_DAMAGED) {
            any_damaged = true;
        }
    }
    if (any_damaged && !any_valid) {
        return gb_explain_fail(error, GOBLIN_ECORRUPT,
                               "%s: every copy is damaged; the store opens without the file, but "
                               "the objects of cleared groups (FLUSHDB) may then reappear",
                               GB_CLEARS_NAME);
    }
    /* A killed process may have left the file unsynced, and a new drive lacks it. */
    if (atomic_load(&store->cleared.last_group_clear) != 0) {
        store->group_clears.file = GB_CLEARS_FILE_BEHIND;
    }
    return 0;
}

/* ---- saving ---------------------------------------------------------------------------------- */

/* Returns whether `copy` has a later clear of any group than `other`, or is the only valid one. */
static bool is_more_recent(const struct clears_copy *copy, const struct clears_copy *other)
{
    bool is_ahead = copy->state == COPY_VALID && other->state != COPY_VALID;
    for (unsigned i = 0; i < GOBLIN_GROUPS; i++) {
        if (copy->contents.before[i] > other->contents.before[i]) {
            is_ahead = true;
        }
    }
    return is_ahead;
}

static int sync_file(struct goblin *store, struct gb_file *file)
{
    gb_store_count_sync(store);
    return store->io->ops->file_sync(file);
}

/* Writes `block` over both copies on one drive. An earlier save may have ended at any step, so this
 * first syncs the file, and reads it to find the older copy. */
static int write_drive(struct goblin *store, const struct gb_drive *drive,
                       const unsigned char *block)
{
    struct gb_io *io = store->io;
    struct gb_file *file = NULL;
    int rc = gb_drive_open_named(drive, GB_CLEARS_NAME, GB_OPEN_CREATE, &file);
    if (rc < 0) {
        return rc;
    }
    struct clears_copy copies[2] = {{.state = COPY_ABSENT}, {.state = COPY_ABSENT}};
    rc = sync_file(store, file);
    if (rc >= 0) {
        rc = read_copies(store, drive, file, copies);
    }
    uint64_t older = is_more_recent(&copies[0], &copies[1]) ? 1 : 0;
    for (uint64_t i = 0; rc >= 0 && i < 2; i++) {
        int64_t n = io->ops->file_write(file, block, GB_BLOCK, (older + i) % 2 * GB_BLOCK);
        gb_store_count_write(store, GB_BLOCK, n);
        rc = n < 0 ? (int)n : sync_file(store, file);
    }
    io->ops->file_close(file);
    if (rc < 0) {
        return rc;
    }
    return io->ops->sync_dir(io, drive->dir);
}

/* Saves the published clears on all drives, and also a new clear of `group` unless `sequence` is 0.
 * One drive suffices for success, because loading merges them all. */
int gb_group_clears_save_locked(struct goblin *store, unsigned group, uint64_t sequence)
{
    GB_ASSERT_LOCKED(&store->group_clears.lock);
    struct gb_clears_block contents;
    memcpy(contents.store_id, store->segments.store_id, sizeof(contents.store_id));
    for (unsigned i = 0; i < GOBLIN_GROUPS; i++) {
        contents.before[i] = atomic_load(&store->cleared.group_before[i]);
    }
    contents.before[group] = gb_max(contents.before[group], sequence);
    unsigned char block[GB_BLOCK];
    gb_clears_block_encode(&contents, block);
    int result = -EIO;
    for (unsigned i = 0; i < store->drive_count; i++) {
        struct gb_drive *drive = &store->drives[i];
        if (drive->missing) {
            continue;
        }
        int rc = write_drive(store, drive, block);
        if (rc < 0) {
            gb_outage_suspect(&drive->write_outage, rc);
        }
        result = result < 0 ? rc : result;
    }
    if (result >= 0) {
        store->group_clears.file = GB_CLEARS_FILE_SAVED;
    } else if (sequence != 0) {
        store->group_clears.file = GB_CLEARS_FILE_BEHIND;
    }
    return result < 0 ? result : 0;
}

/* Saves the published clears if they may not be durable, and releases the lock. */
static int persist_and_unlock(struct goblin *store)
{
    struct gb_group_clears *clears = &store->group_clears;
    int rc = clears->file == GB_CLEARS_FILE_BEHIND ? gb_group_clears_save_locked(store, 0, 0) : 0;
    (void)pthread_mutex_unlock(&clears->lock);
    return rc;
}

int gb_group_clears_persist(struct goblin *store)
{
    if (pthread_mutex_trylock(&store->group_clears.lock) != 0) {
        return 0;
    }
    return persist_and_unlock(store);
}

int gb_group_clears_make_durable(struct goblin *store)
{
    if (store->options.read_only || store->group_clears.file != GB_CLEARS_FILE_BEHIND) {
        return 0;
    }
    (void)pthread_mutex_lock(&store->group_clears.lock);
    return persist_and_unlock(store);
}
