/*
 * Opens the drives of a store together: creates them, checks that they belong together, finds those
 * that are missing or stale, and advances their epoch. See ADR 8 and docs/internals/format.md.
 *
 * Problem: a drive that was absent while the store was written may hold values that have since been
 * replaced or deleted. The next open must detect that, even if a crash interrupts the update of the
 * superblocks at any point.
 *
 * Method: every writable open raises the epoch in the superblock of each drive that is present, and
 * records which drives are absent. Several drives advance in two steps, from even to odd to even,
 * and all finish a step before any takes the next. A drive that is more than one epoch behind, or
 * is recorded as absent, is stale: it is erased before it is used again.
 *
 * Invariants: the superblock of epoch E is stored in block E % 2, and no write overwrites a drive's
 * only valid block. No records are written until all present drives have taken the last step. Only
 * that step changes the replay start and the set of absent drives.
 */
#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <time.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/clock.h"
#include "base/explain.h"
#include "base/macros.h"
#include "engine/disk/config.h"
#include "engine/disk/drive_internal.h"
#include "engine/disk/drive_read.h"
#include "engine/util/error_kinds.h"

#define FIRST_EPOCH 2u /* the first writable epoch of a store with several drives */

/* The state of gb_drives_open. */
struct drive_set {
    struct gb_drive *drives;
    unsigned count;
    struct gb_io *io;
    const struct goblin_options *options;
    const struct gb_refusals *refusals;
    struct gb_identity newest; /* the newest superblock of the drives that are present */
    struct goblin_error *error;
};

[[gnu::format(printf, 2, 3)]] static void warn(const struct drive_set *set, const char *format,
                                               ...);

static void warn(const struct drive_set *set, const char *format, ...)
{
    if (set->options->log == NULL) {
        return;
    }
    char line[512];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(line, sizeof(line), format, args);
    va_end(args);
    set->options->log(set->options->log_arg, GOBLIN_LOG_WARN, line);
}

/* ---- creating a store ----------------------------------------------------------------------- */

/* Generates a store id, and writes the first superblock, of epoch 0, to every drive. */
static int create_superblocks(struct drive_set *set)
{
    const struct goblin_options *options = set->options;
    struct gb_identity identity = {
        .version = GB_FORMAT_VERSION,
        .drive_count = set->count,
        .slot_count = gb_config_slots(options->size_bytes, options->segment_bytes, set->count),
        .lanes = options->lanes,
        .mode = (uint32_t)options->mode,
        .segment_bytes = options->segment_bytes,
        .size_bytes = options->size_bytes,
        .created_ms = gb_wall_ms() / 1000 * 1000,
    };
    if (getrandom(identity.store_id, sizeof(identity.store_id), 0) !=
        (ssize_t)sizeof(identity.store_id)) {
        return -EIO;
    }
    for (unsigned i = 0; i < set->count; i++) {
        struct gb_drive *drive = &set->drives[i];
        drive->created = true;
        drive->identity = identity;
        drive->identity.drive = i;
        drive->identity.first_slot = i * identity.slot_count;
        int rc = gb_drive_sync_parents(set->io, drive->dir);
        if (rc == 0) {
            rc = gb_drive_write_identity(drive);
        }
        if (rc < 0) {
            gb_explain_set(set->error, "%s: %s", drive->dir, goblin_strerror(rc));
            return rc;
        }
    }
    return 0;
}

/* Returns whether the drive belongs to a store that has been opened before, and may thus hold data.
 * `claim` is the result of gb_drive_claim. */
static bool was_opened(const struct gb_drive *drive, int claim)
{
    return claim == GB_FOUND_STORE || (claim == GB_FOUND_BARE && drive->identity.epoch > 0);
}

/* Creates a store in directories that are empty, or hold only the remains of an interrupted
 * creation. */
static int create_store(struct drive_set *set)
{
    for (unsigned i = 0; i < set->count; i++) {
        struct gb_drive *drive = &set->drives[i];
        gb_drive_release(drive);
        drive->missing = false;
        int rc = gb_drive_claim(drive, set->io, set->options, true);
        if (was_opened(drive, rc)) {
            return gb_explain_fail(set->error, -EAGAIN,
                                   "%s: holds a store that was not found a moment ago", drive->dir);
        }
        if (rc < 0) {
            gb_drive_explain(drive, rc, set->error);
            return rc;
        }
    }
    return create_superblocks(set);
}

/* ---- missing and stale drives --------------------------------------------------------------- */

/* Returns whether an error ends the open, whatever the state of the other drives. These errors do
 * not indicate a failed drive, so they must not make it count as missing. */
static bool is_fatal(int rc)
{
    static const int fatal_errors[] = {-EBUSY, GOBLIN_ENOTSTORE, GOBLIN_EFORMAT, -EINVAL};
    for (size_t i = 0; i < GB_ARRAY_LEN(fatal_errors); i++) {
        if (fatal_errors[i] == rc) {
            return true;
        }
    }
    return gb_error_is_resource(rc);
}

/* Derives the superblock of a drive that has no usable one from the newest superblock of the
 * store. */
static void derive_identity(const struct drive_set *set, struct gb_drive *drive)
{
    drive->identity = set->newest;
    drive->identity.drive = (uint32_t)(drive - set->drives);
    drive->identity.first_slot = drive->identity.drive * drive->identity.slot_count;
    memset(drive->identity.absent, 0, sizeof(drive->identity.absent));
}

/* Marks the drive as missing. Returns 0 after logging a warning, or GOBLIN_EDRIVE in store mode
 * without `degraded`. `why` describes the problem, and `advice` how to get the drive back. */
static int continue_without(struct drive_set *set, struct gb_drive *drive, const char *why,
                            const char *advice)
{
    gb_drive_release(drive);
    derive_identity(set, drive);
    drive->missing = true;
    unsigned number = drive->identity.drive + 1;
    if (set->newest.mode != GOBLIN_MODE_CACHE && !set->options->degraded) {
        gb_explain_set(
            set->error,
            "%s: drive %u of %u %s; %s, or open the store without it using `degraded` "
            "(--degraded): its objects are then lost, unless the store is only read offline",
            drive->dir, number, set->count, why, advice);
        return GOBLIN_EDRIVE;
    }
    warn(set, "%s: drive %u of %u %s: its objects are lost, the others are served; %s", drive->dir,
         number, set->count, why, advice);
    return 0;
}

/* Returns whether this open may put a stale or replaced drive back into use. */
static bool may_readd(const struct drive_set *set)
{
    return !set->options->read_only &&
           (set->newest.mode == GOBLIN_MODE_CACHE || set->options->readd_drives);
}

/*
 * Gives an erased or replacement drive a provisional superblock with a stale epoch. The drive thus
 * still counts as stale if a crash occurs before the new epoch has recorded the loss of its
 * contents.
 *
 * The provisional superblock goes into block 1, because the new epoch is even and will go into
 * block 0. If the drive's newest superblock is in block 1 already, it stays: block 0 may be torn,
 * and then only block 1 identifies the drive.
 */
static int write_provisional_superblock(const struct drive_set *set, struct gb_drive *drive)
{
    uint64_t even_epoch = gb_align_down(set->newest.epoch, 2);
    bool in_odd_block = drive->identity.epoch % 2 == 1;
    derive_identity(set, drive);
    drive->identity.epoch = even_epoch >= 4 ? even_epoch - 3 : 0;
    return in_odd_block ? 0 : gb_drive_write_block(drive, 1);
}

/* Erases a stale drive and puts it back into use, because it may hold values that have since been
 * deleted or replaced. If that is not allowed or fails, continues without the drive. */
static int reuse_stale_drive(struct drive_set *set, struct gb_drive *drive)
{
    char why[96];
    (void)snprintf(
        why, sizeof(why), "is stale: the store was opened without it (epoch %llu, not %llu)",
        (unsigned long long)drive->identity.epoch, (unsigned long long)set->newest.epoch);
    static const char advice[] = "goblin check --repair --yes erases and reuses it";
    if (!may_readd(set)) {
        return continue_without(set, drive, why, advice);
    }
    int rc = gb_drive_erase(drive);
    if (rc >= 0) {
        rc = write_provisional_superblock(set, drive);
    }
    if (rc < 0) {
        char reason[160];
        (void)snprintf(reason, sizeof(reason), "%s and cannot be erased: %s", why,
                       goblin_strerror(rc));
        return continue_without(set, drive, reason, "repair or replace it");
    }
    warn(set, "%s: drive %u of %u %s; it has been erased and is in use again", drive->dir,
         drive->identity.drive + 1, set->count, why);
    return 0;
}

/* Uses an empty directory in place of a lost drive, if the options request that. Otherwise
 * continues without the drive and leaves the directory alone: it may be the mount point of a file
 * system that is not mounted. */
static int use_replacement_drive(struct drive_set *set, struct gb_drive *drive)
{
    bool requested = set->options->create || set->options->readd_drives;
    if (!may_readd(set) || !requested) {
        return continue_without(set, drive, "is an empty directory",
                                "goblin check --repair --yes uses it in place of the drive");
    }
    gb_drive_release(drive);
    int rc = gb_drive_claim(drive, set->io, set->options, true);
    if (rc >= 0) {
        rc = gb_drive_sync_parents(set->io, drive->dir);
    }
    if (rc >= 0) {
        rc = write_provisional_superblock(set, drive);
    }
    /* Write both blocks, so that the next write cannot tear the only valid one. */
    if (rc >= 0) {
        rc = gb_drive_write_block(drive, 0);
    }
    if (rc < 0) {
        return continue_without(set, drive, goblin_strerror(rc), "repair or replace it");
    }
    warn(set, "%s: an empty directory replaces drive %u of %u, whose objects are lost", drive->dir,
         drive->identity.drive + 1, set->count);
    return 0;
}

/* ---- checking the drives against each other ------------------------------------------------- */

/* Checks that `drive` belongs to the same store as `other`, and was given at its original position
 * in the list of directories. Returns 0 or GOBLIN_EIDENTITY. */
static int check_membership(const struct drive_set *set, const struct gb_drive *drive,
                            const struct gb_drive *other)
{
    const struct gb_identity *identity = &drive->identity;
    unsigned position = (unsigned)(drive - set->drives);
    if (memcmp(identity->store_id, other->identity.store_id, sizeof(identity->store_id)) != 0) {
        gb_explain_set(set->error, "%s: this drive belongs to a different store than %s",
                       drive->dir, other->dir);
        return GOBLIN_EIDENTITY;
    }
    if (identity->drive != position || identity->drive_count != set->count ||
        identity->first_slot != position * identity->slot_count) {
        gb_explain_set(set->error, "%s: this is drive %u of %u, but it was given as drive %u of %u",
                       drive->dir, identity->drive + 1, identity->drive_count, position + 1,
                       set->count);
        return GOBLIN_EIDENTITY;
    }
    return 0;
}

/* Checks that all drives with a superblock belong to one store, and sets set->newest to the newest
 * superblock, with the strayed lanes of all drives. claims[i] is the result of gb_drive_claim for
 * drive i. */
static int find_newest_superblock(struct drive_set *set, const int *claims)
{
    const struct gb_drive *first = NULL;
    const struct gb_drive *newest = NULL;
    uint32_t strayed = 0;
    for (unsigned i = 0; i < set->count; i++) {
        const struct gb_drive *drive = &set->drives[i];
        if (claims[i] < GB_FOUND_BARE) {
            continue;
        }
        first = first == NULL ? drive : first;
        int rc = check_membership(set, drive, first);
        if (rc < 0) {
            return rc;
        }
        if (newest == NULL || drive->identity.epoch > newest->identity.epoch) {
            newest = drive;
        }
        strayed |= drive->identity.strayed;
    }
    GB_ASSERT(newest != NULL);
    set->newest = newest->identity;
    set->newest.strayed = strayed;
    return 0;
}

/* Handles a drive that is unreadable, empty or stale, and copies the store-wide fields of the
 * newest superblock to the drive. `claim` is the result of gb_drive_claim. */
static int evaluate_drive(struct drive_set *set, struct gb_drive *drive, int claim)
{
    const struct gb_identity *newest = &set->newest;
    bool known_lost = gb_identity_absent(newest, (unsigned)(drive - set->drives));
    bool stale = claim >= GB_FOUND_BARE && drive->identity.epoch + 1 < newest->epoch;
    int rc = 0;
    drive->newly_lost = (claim < GB_FOUND_BARE || stale) && !known_lost;
    if (claim < 0) {
        rc = continue_without(set, drive, goblin_strerror(claim), "restore or replace it");
    } else if (claim == GB_FOUND_EMPTY) {
        rc = use_replacement_drive(set, drive);
    } else if (stale || known_lost) {
        rc = reuse_stale_drive(set, drive);
    }
    drive->identity.strayed = newest->strayed;
    drive->identity.floor = newest->floor;
    drive->identity.mode = newest->mode; /* a crash may have interrupted gb_drives_write_mode */
    return rc;
}

/* Claims each drive that could not be read once more, and updates `claims`. An outage of all drives
 * must not be mistaken for the loss of those that it happened to hit. A drive is therefore given up
 * only if it fails again between two successful reads of another drive, the control. Returns 0, or
 * the error that ends the open. */
static int retry_failed_claims(struct drive_set *set, int *claims)
{
    const struct gb_drive *control = NULL;
    for (unsigned i = 0; i < set->count; i++) {
        control = claims[i] >= GB_FOUND_BARE ? &set->drives[i] : control;
    }
    for (unsigned i = 0; control != NULL && i < set->count; i++) {
        struct gb_drive *drive = &set->drives[i];
        if (claims[i] >= 0 || claims[i] == -ENOENT || set->refusals->errors[i] != 0) {
            continue;
        }
        int rc = gb_drive_probe_read(control);
        if (rc == 0) {
            gb_drive_release(drive);
            claims[i] = gb_drive_claim(drive, set->io, set->options, false);
            rc = is_fatal(claims[i]) ? claims[i] : gb_drive_probe_read(control);
        }
        if (rc < 0) {
            gb_drive_explain(drive, rc, set->error);
            return rc;
        }
        atomic_store(&drive->read_outage.error, gb_error_is_errno(claims[i]) ? claims[i] : 0);
    }
    return 0;
}

/* Claims every directory, then creates the store or checks its drives against each other. */
static int open_all(struct drive_set *set)
{
    int claims[GB_DRIVES_MAX] = {};
    unsigned present_count = 0;
    bool opened = false; /* the store has been opened before */
    /* The last drive that exists but could not be claimed; 0 if there is none. */
    unsigned failed = 0;
    for (unsigned i = 0; i < set->count; i++) {
        struct gb_drive *drive = &set->drives[i];
        drive->dir = strdup(set->options->dirs[i]);
        claims[i] = drive->dir == NULL ? -ENOMEM : set->refusals->errors[i];
        if (claims[i] == 0) {
            claims[i] = gb_drive_claim(drive, set->io, set->options, false);
        }
        if (claims[i] < 0 && (is_fatal(claims[i]) || set->count == 1) && claims[i] != -ENOENT) {
            gb_drive_explain(drive, claims[i], set->error);
            return claims[i];
        }
        failed = claims[i] < 0 && claims[i] != -ENOENT ? i : failed;
        if (claims[i] >= GB_FOUND_BARE) {
            present_count++;
        }
        if (was_opened(drive, claims[i])) {
            opened = true;
        }
    }
    /* Do not create a store if a drive could not be read, because that drive may hold one. */
    if (set->options->create && !opened && (claims[failed] >= 0 || claims[failed] == -ENOENT)) {
        return create_store(set);
    }
    if (present_count == 0) {
        int rc = claims[failed] < 0 ? claims[failed] : -ENOENT;
        gb_drive_explain(&set->drives[failed], rc, set->error);
        return rc;
    }
    int rc = retry_failed_claims(set, claims);
    if (rc >= 0) {
        rc = find_newest_superblock(set, claims);
    }
    for (unsigned i = 0; rc == 0 && i < set->count; i++) {
        rc = evaluate_drive(set, &set->drives[i], claims[i]);
    }
    return rc;
}

int gb_drives_open(struct gb_drive **drives, unsigned *count, struct gb_io *io,
                   const struct goblin_options *options, const struct gb_refusals *refusals,
                   struct goblin_error *error)
{
    struct drive_set set = {
        .count = (unsigned)options->dir_count,
        .io = io,
        .options = options,
        .refusals = refusals,
        .error = error,
    };
    set.drives = calloc(set.count, sizeof(*set.drives));
    if (set.drives == NULL) {
        gb_explain_set(error, "%s", goblin_strerror(-ENOMEM));
        return -ENOMEM;
    }
    int rc = open_all(&set);
    if (rc < 0) {
        gb_drives_close(set.drives, set.count);
        return rc;
    }
    for (unsigned i = 0; i < set.count; i++) {
        if (!set.drives[i].missing) {
            gb_drive_probe_direct(&set.drives[i], options);
        }
    }
    *drives = set.drives;
    *count = set.count;
    return 0;
}

void gb_drives_close(struct gb_drive *drives, unsigned count)
{
    for (unsigned i = 0; drives != NULL && i < count; i++) {
        gb_drive_release(&drives[i]);
        free(drives[i].dir);
    }
    free(drives);
}

bool gb_drives_have_new_loss(const struct gb_drive *drives, unsigned count)
{
    bool has_loss = false;
    for (unsigned i = 0; i < count; i++) {
        if (drives[i].newly_lost || drives[i].lost_segment) {
            has_loss = true;
        }
    }
    return has_loss;
}

uint64_t gb_drives_epoch(const struct gb_drive *drives, unsigned count)
{
    uint64_t newest = 0;
    for (unsigned i = 0; i < count; i++) {
        newest = gb_max(newest, drives[i].identity.epoch);
    }
    return newest;
}

uint64_t gb_drives_epoch_reached(const struct gb_drive *drives, unsigned count)
{
    uint64_t newest = gb_drives_epoch(drives, count);
    /* A torn rewrite of the even epoch leaves one valid block, with the odd epoch before it. If
     * every current drive looks like that, the even epoch may have been used. */
    bool torn = count > 1 && newest % 2 == 1;
    for (unsigned i = 0; i < count; i++) {
        const struct gb_drive *drive = &drives[i];
        if (!drive->missing && !drive->newly_lost && drive->identity.epoch + 1 >= newest) {
            torn = torn && drive->identity.epoch == newest && drive->one_block;
        }
    }
    return torn ? newest + 1 : newest;
}

/* ---- epochs -------------------------------------------------------------------------------- */

/* Writes the drive's superblock. On an error, marks the drive as `refused`, unless the store is
 * still being created and so needs all of its drives. */
static int write_or_mark_refused(struct gb_drive *drive, struct goblin_error *error)
{
    int rc = gb_drive_write_identity(drive);
    if (rc < 0) {
        drive->refused = drive->identity.epoch > FIRST_EPOCH;
        gb_explain_set(error, "%s: %s", drive->dir, goblin_strerror(rc));
    }
    return rc;
}

bool gb_drives_collect_refusals(const struct gb_drive *drives, unsigned count, int error,
                                struct gb_refusals *refusals)
{
    bool any = false;
    unsigned remaining = 0;
    for (unsigned i = 0; i < count; i++) {
        if (drives[i].refused && !is_fatal(error) && refusals->errors[i] == 0) {
            refusals->errors[i] = error;
            refusals->epoch = gb_max(refusals->epoch, drives[i].identity.epoch);
            any = true;
        } else if (!drives[i].missing) {
            remaining++;
        }
    }
    return any && remaining > 0;
}

/* Sets the fields that only the last step of an epoch change records. Nothing else is written until
 * all present drives have taken that step. */
static void set_final_fields(struct gb_drive *drives, unsigned count, struct gb_identity *identity,
                             const struct gb_epoch_params *params)
{
    GB_DEV_ASSERT(count == 1 || identity->epoch % 2 == 0);
    identity->strayed = params->strayed;
    identity->floor = params->replay_start;
    memset(identity->absent, 0, sizeof(identity->absent));
    for (unsigned i = 0; i < count; i++) {
        if (drives[i].missing) {
            identity->absent[i / 8] |= (unsigned char)(1u << i % 8);
        }
    }
}

/* Returns the greatest epoch that any drive, including a lost one, may have stored. `newest` is the
 * greatest on the present drives. A crash may have left a lost drive one step ahead of them, and
 * that may even have been the last step. */
static uint64_t max_possible_epoch(const struct gb_drive *drives, unsigned count, uint64_t newest)
{
    bool lost = false;
    for (unsigned i = 0; i < count; i++) {
        if (drives[i].missing || drives[i].newly_lost) {
            lost = true;
        }
    }
    return lost ? newest + 1 : newest;
}

/* Writes the drive's superblock under the earlier `epoch`, which puts it into the other block. A
 * drive that skipped to the last step still has a stale superblock there. If recording a strayed
 * lane later tore the newest block, the next open would find the stale one and erase the drive. */
static int write_other_block(struct gb_drive *drive, uint64_t epoch, struct goblin_error *error)
{
    uint64_t newest = drive->identity.epoch;
    drive->identity.epoch = epoch;
    int rc = write_or_mark_refused(drive, error);
    drive->identity.epoch = newest;
    return rc;
}

/* Syncs the superblocks as they were read. A process that was killed before its sync leaves a block
 * that a power loss can still undo or tear. The drive would then be two steps behind the others, or
 * have no valid block if the next write is torn too. */
static int sync_superblocks(struct gb_drive *drives, unsigned count, struct goblin_error *error)
{
    for (unsigned i = 0; i < count; i++) {
        struct gb_drive *drive = &drives[i];
        if (drive->missing || drive->created) {
            continue;
        }
        int rc = drive->io->ops->file_sync(drive->identity_file);
        drive->syncs++;
        if (rc < 0) {
            drive->refused = drive->identity.epoch >= FIRST_EPOCH;
            return gb_explain_fail(error, rc, "%s: %s", drive->dir, goblin_strerror(rc));
        }
    }
    return 0;
}

int gb_drives_enter_epoch(struct gb_drive *drives, unsigned count,
                          const struct gb_epoch_params *params, struct goblin_error *error)
{
    int synced = sync_superblocks(drives, count, error);
    if (synced < 0) {
        return synced;
    }
    uint64_t min_epoch = UINT64_MAX;
    uint64_t max_epoch = 0;
    for (unsigned i = 0; i < count; i++) {
        if (!drives[i].missing) {
            min_epoch = gb_min(min_epoch, drives[i].identity.epoch);
            max_epoch = gb_max(max_epoch, drives[i].identity.epoch);
        }
    }
    /* The new epoch, `last`, must exceed every epoch that any drive may have stored. */
    max_epoch = gb_max(params->greater_than, max_possible_epoch(drives, count, max_epoch));
    max_epoch = gb_max(max_epoch, gb_drives_epoch_reached(drives, count));
    uint64_t last = count == 1 ? max_epoch + 1 : gb_align_down(max_epoch, 2) + 2;
    /* Advance all drives together, one epoch at a time. */
    for (uint64_t epoch = min_epoch + 1; epoch <= last; epoch++) {
        for (unsigned i = 0; i < count; i++) {
            /* A drive with newly lost contents must stay stale until the last step records that
             * loss. */
            bool skips = drives[i].newly_lost && epoch != last;
            if (drives[i].missing || drives[i].identity.epoch >= epoch || skips) {
                continue;
            }
            drives[i].identity.epoch = epoch;
            if (epoch == last) {
                set_final_fields(drives, count, &drives[i].identity, params);
            }
            int rc = write_or_mark_refused(&drives[i], error);
            if (rc < 0) {
                return rc;
            }
        }
    }
    for (unsigned i = 0; i < count; i++) {
        /* A drive that skipped the earlier steps needs a current superblock in its other block
         * too. */
        int rc = drives[i].missing || !drives[i].newly_lost
                     ? 0
                     : write_other_block(&drives[i], last - 1, error);
        if (rc < 0) {
            return rc;
        }
        drives[i].identity.epoch = last;
    }
    return 0;
}

int gb_drives_record_strayed_lane(struct gb_drive *drive, unsigned lane, bool retry)
{
    GB_DEV_ASSERT(lane < GB_LANES_MAX && !drive->missing);
    uint32_t bit = 1u << lane;
    if ((drive->identity.strayed & bit) != 0) {
        if (retry && (drive->strayed_unwritten & bit) != 0) {
            return gb_drives_note_again(drive);
        }
        return 0;
    }
    drive->identity.strayed |= bit;
    drive->strayed_unwritten |= bit;
    int rc = gb_drives_note_again(drive);
    if (rc != 0) {
        rc = gb_drives_note_again(drive); /* try twice */
    }
    return rc;
}

int gb_drives_write_mode(struct gb_drive *drives, unsigned count, enum goblin_mode mode)
{
    int rc = 0;
    for (unsigned i = 0; rc >= 0 && i < count; i++) {
        struct gb_drive *drive = &drives[i];
        drive->identity.mode = (uint32_t)mode;
        if (!drive->missing) {
            /* Both blocks, so that damage to the newer one cannot restore the old mode. */
            rc = write_other_block(drive, drive->identity.epoch - 1, NULL);
            if (rc >= 0) {
                rc = gb_drive_write_identity(drive);
            }
        }
    }
    return rc;
}

int gb_drives_write_epoch(struct gb_drive *drive, uint64_t epoch)
{
    drive->identity.epoch = epoch;
    return gb_drive_write_identity(drive);
}

/* The write may tear the newest block, so the other block first gets this epoch's replay start and
 * absent drives. After a failed write, that other block may be the only valid one, so it is not
 * overwritten. */
int gb_drives_note_again(struct gb_drive *drive)
{
    int rc = drive->rewrite_failed ? 0 : gb_drive_write_fallback(drive);
    if (rc < 0) {
        return rc;
    }
    rc = gb_drive_write_identity(drive);
    drive->rewrite_failed = rc < 0;
    if (rc == 0) {
        drive->strayed_unwritten = 0;
    }
    return rc;
}
