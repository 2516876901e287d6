/* The drives of a store together: making them, which belong, which are missing, and the epochs that
 * tell who missed what. docs/adr/0008 says why. */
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
#include "engine/disk/config.h"
#include "engine/disk/drive_internal.h"
#include "engine/disk/drive_read.h"
#include "engine/util/error_kinds.h"

#define FIRST_EPOCH 2u /* of several drives, in which anything is written */

/* All drives while they are being opened. */
struct party {
    struct gb_drive *drives;
    unsigned count;
    struct gb_io *io;
    const struct goblin_options *options;
    const struct gb_refusals *refusals;
    struct gb_identity newest; /* what the drives that are there say of the store */
    struct goblin_error *error;
};

static void warn(const struct party *party, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

static void warn(const struct party *party, const char *format, ...)
{
    if (party->options->log == NULL) {
        return;
    }
    char line[512];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(line, sizeof(line), format, args);
    va_end(args);
    party->options->log(party->options->log_arg, GOBLIN_LOG_WARN, line);
}

/* ---- making -------------------------------------------------------------------------------- */

static int make_identities(struct party *party)
{
    const struct goblin_options *options = party->options;
    struct gb_identity identity = {
        .version = GB_FORMAT_VERSION,
        .drive_count = party->count,
        .slot_count = gb_config_slots(options->size_bytes, options->segment_bytes, party->count),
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
    for (unsigned i = 0; i < party->count; i++) {
        struct gb_drive *drive = &party->drives[i];
        drive->made = true;
        drive->identity = identity;
        drive->identity.drive = i;
        drive->identity.first_slot = i * identity.slot_count;
        int rc = gb_drive_sync_parents(party->io, drive->dir);
        rc = rc == 0 ? gb_drive_write_identity(drive) : rc;
        if (rc < 0) {
            gb_explain_set(party->error, "%s: %s", drive->dir, goblin_strerror(rc));
            return rc;
        }
    }
    return 0;
}

static bool was_opened(const struct gb_drive *drive, int claim)
{
    return claim == GB_CLAIM_STORE || (claim == GB_CLAIM_BARE && drive->identity.epoch > 0);
}

/* Also of what a crash left of making it. */
static int make_store(struct party *party)
{
    for (unsigned i = 0; i < party->count; i++) {
        struct gb_drive *drive = &party->drives[i];
        gb_drive_release(drive);
        drive->missing = false;
        int rc = gb_drive_claim(drive, party->io, party->options, true);
        if (was_opened(drive, rc)) {
            return gb_explain_fail(party->error, -EAGAIN,
                                   "%s: holds a store that was not found a moment ago", drive->dir);
        }
        if (rc < 0) {
            gb_drive_explain(drive, rc, party->error);
            return rc;
        }
    }
    return make_identities(party);
}

/* ---- who is missing ------------------------------------------------------------------------ */

/* Faults that are no drive's: they end the opening, whatever the other drives say. */
static bool is_final(int rc)
{
    static const int finals[] = {-EBUSY, GOBLIN_ENOTSTORE, GOBLIN_EFORMAT, -EINVAL};
    for (size_t i = 0; i < sizeof(finals) / sizeof(finals[0]); i++) {
        if (finals[i] == rc) {
            return true;
        }
    }
    return gb_error_is_resource(rc);
}

/* What the others say of a drive that cannot say it itself. */
static void deduce_identity(const struct party *party, struct gb_drive *drive)
{
    drive->identity = party->newest;
    drive->identity.drive = (uint32_t)(drive - party->drives);
    drive->identity.first_slot = drive->identity.drive * drive->identity.slot_count;
    memset(drive->identity.absent, 0, sizeof(drive->identity.absent));
}

/* Goes on without the drive, if that is allowed. `advice` is what would bring it back. */
static int do_without(struct party *party, struct gb_drive *drive, const char *why,
                      const char *advice)
{
    gb_drive_release(drive);
    deduce_identity(party, drive);
    drive->missing = true;
    unsigned number = drive->identity.drive + 1;
    if (party->newest.mode == GOBLIN_MODE_STORE && !party->options->degraded) {
        gb_explain_set(
            party->error,
            "%s: drive %u of %u %s; %s, or open the store without it using `degraded` "
            "(--degraded): its objects will be missing, permanently after the first write",
            drive->dir, number, party->count, why, advice);
        return GOBLIN_EDRIVE;
    }
    warn(party, "%s: drive %u of %u %s: its objects are lost, the others are served; %s",
         drive->dir, number, party->count, why, advice);
    return 0;
}

static bool may_readd(const struct party *party)
{
    return !party->options->read_only &&
           (party->newest.mode == GOBLIN_MODE_CACHE || party->options->readd_drives);
}

/* The identity of a drive that is used again, or of another in its place. Until the new epoch says
 * that something was lost with it, it counts as one that missed an opening: its own is long past.
 * It lies in the block of odd epochs, as the new one will not. What lies there already stays: the
 * other block may be torn, and then this one is all that tells whose the drive is. */
static int renew_identity(const struct party *party, struct gb_drive *drive)
{
    uint64_t present = gb_align_down(party->newest.epoch, 2);
    bool lies_there = drive->identity.epoch % 2 == 1;
    deduce_identity(party, drive);
    drive->identity.epoch = present >= 4 ? present - 3 : 0;
    return lies_there ? 0 : gb_drive_write_block(drive, 1);
}

/* A drive that missed an opening holds what may have been deleted or replaced since. */
static int take_back(struct party *party, struct gb_drive *drive)
{
    char why[96];
    (void)snprintf(
        why, sizeof(why), "is stale: the store was opened without it (epoch %llu, not %llu)",
        (unsigned long long)drive->identity.epoch, (unsigned long long)party->newest.epoch);
    static const char advice[] = "goblin check --repair --yes erases and reuses it";
    if (!may_readd(party)) {
        return do_without(party, drive, why, advice);
    }
    int rc = gb_drive_empty(drive);
    rc = rc < 0 ? rc : renew_identity(party, drive);
    if (rc < 0) {
        char fault[160];
        (void)snprintf(fault, sizeof(fault), "%s and cannot be erased: %s", why,
                       goblin_strerror(rc));
        return do_without(party, drive, fault, "repair or replace it");
    }
    warn(party, "%s: drive %u of %u %s; it has been erased and is in use again", drive->dir,
         drive->identity.drive + 1, party->count, why);
    return 0;
}

/* An empty directory where a drive was. Without being asked it stays as it is: it may be where a
 * file system should have been mounted. */
static int take_replacement(struct party *party, struct gb_drive *drive)
{
    bool asked = party->options->create || party->options->readd_drives;
    if (!may_readd(party) || !asked) {
        return do_without(party, drive, "is an empty directory",
                          "goblin check --repair --yes uses it in place of the drive");
    }
    gb_drive_release(drive);
    int rc = gb_drive_claim(drive, party->io, party->options, true);
    rc = rc < 0 ? rc : gb_drive_sync_parents(party->io, drive->dir);
    rc = rc < 0 ? rc : renew_identity(party, drive);
    /* Both blocks, so that the next write cannot tear the only one. */
    rc = rc < 0 ? rc : gb_drive_write_block(drive, 0);
    if (rc < 0) {
        return do_without(party, drive, goblin_strerror(rc), "repair or replace it");
    }
    warn(party, "%s: an empty directory replaces drive %u of %u, whose objects are lost",
         drive->dir, drive->identity.drive + 1, party->count);
    return 0;
}

/* ---- who belongs --------------------------------------------------------------------------- */

static int check_membership(const struct party *party, const struct gb_drive *drive,
                            const struct gb_drive *other)
{
    const struct gb_identity *identity = &drive->identity;
    unsigned place = (unsigned)(drive - party->drives);
    if (memcmp(identity->store_id, other->identity.store_id, sizeof(identity->store_id)) != 0) {
        gb_explain_set(party->error, "%s: this drive belongs to a different store than %s",
                       drive->dir, other->dir);
        return GOBLIN_EIDENTITY;
    }
    if (identity->drive != place || identity->drive_count != party->count ||
        identity->first_slot != place * identity->slot_count) {
        gb_explain_set(party->error,
                       "%s: this is drive %u of %u, but it was given as drive %u of %u", drive->dir,
                       identity->drive + 1, identity->drive_count, place + 1, party->count);
        return GOBLIN_EIDENTITY;
    }
    return 0;
}

/* Finds the newest identity; all that are there must be of one store. */
static int compare_identities(struct party *party, const int *claims)
{
    const struct gb_drive *first = NULL;
    const struct gb_drive *newest = NULL;
    uint32_t strayed = 0;
    for (unsigned i = 0; i < party->count; i++) {
        const struct gb_drive *drive = &party->drives[i];
        if (claims[i] < GB_CLAIM_BARE) {
            continue;
        }
        first = first == NULL ? drive : first;
        int rc = check_membership(party, drive, first);
        if (rc < 0) {
            return rc;
        }
        if (newest == NULL || drive->identity.epoch > newest->identity.epoch) {
            newest = drive;
        }
        strayed |= drive->identity.strayed;
    }
    GB_ASSERT(newest != NULL);
    party->newest = newest->identity;
    party->newest.strayed = strayed;
    return 0;
}

static int judge_drive(struct party *party, struct gb_drive *drive, int claim)
{
    const struct gb_identity *newest = &party->newest;
    bool known_lost = gb_identity_absent(newest, (unsigned)(drive - party->drives));
    bool behind = claim >= GB_CLAIM_BARE && drive->identity.epoch + 1 < newest->epoch;
    int rc = 0;
    drive->bereft = (claim < GB_CLAIM_BARE || behind) && !known_lost;
    if (claim < 0) {
        rc = do_without(party, drive, goblin_strerror(claim), "restore or replace it");
    } else if (claim == GB_CLAIM_EMPTY) {
        rc = take_replacement(party, drive);
    } else if (behind || known_lost) {
        rc = take_back(party, drive);
    }
    drive->identity.strayed = newest->strayed;
    drive->identity.floor = newest->floor;
    drive->identity.mode = newest->mode; /* a crash may have interrupted gb_drives_note_mode */
    return rc;
}

/* An outage of all drives must not pass for the loss of those that it happened to hit. So a drive
 * is given up only if it fails again, between two reads of another drive that succeed. Returns 0 or
 * the error that ends the opening. */
static int claim_again(struct party *party, int *claims)
{
    const struct gb_drive *control = NULL;
    for (unsigned i = 0; i < party->count; i++) {
        control = claims[i] >= GB_CLAIM_BARE ? &party->drives[i] : control;
    }
    for (unsigned i = 0; control != NULL && i < party->count; i++) {
        struct gb_drive *drive = &party->drives[i];
        if (claims[i] >= 0 || claims[i] == -ENOENT || party->refusals->faults[i] != 0) {
            continue;
        }
        int rc = gb_drive_probe_read(control);
        if (rc == 0) {
            gb_drive_release(drive);
            claims[i] = gb_drive_claim(drive, party->io, party->options, false);
            rc = is_final(claims[i]) ? claims[i] : gb_drive_probe_read(control);
        }
        if (rc < 0) {
            gb_drive_explain(drive, rc, party->error);
            return rc;
        }
        atomic_store(&drive->read_outage.error, gb_error_is_errno(claims[i]) ? claims[i] : 0);
    }
    return 0;
}

static int open_all(struct party *party)
{
    int claims[GB_DRIVES_MAX] = {0};
    unsigned there = 0;
    bool opened = false; /* the store was, before */
    unsigned blamed = 0;
    for (unsigned i = 0; i < party->count; i++) {
        struct gb_drive *drive = &party->drives[i];
        drive->dir = strdup(party->options->dirs[i]);
        claims[i] = drive->dir == NULL ? -ENOMEM : party->refusals->faults[i];
        if (claims[i] == 0) {
            claims[i] = gb_drive_claim(drive, party->io, party->options, false);
        }
        if (claims[i] < 0 && (is_final(claims[i]) || party->count == 1) && claims[i] != -ENOENT) {
            gb_drive_explain(drive, claims[i], party->error);
            return claims[i];
        }
        blamed = claims[i] < 0 && claims[i] != -ENOENT ? i : blamed;
        there += claims[i] >= GB_CLAIM_BARE;
        opened |= was_opened(drive, claims[i]);
    }
    /* A drive that could not be read may hold a store. */
    if (party->options->create && !opened && (claims[blamed] >= 0 || claims[blamed] == -ENOENT)) {
        return make_store(party);
    }
    if (there == 0) {
        int rc = claims[blamed] < 0 ? claims[blamed] : -ENOENT;
        gb_drive_explain(&party->drives[blamed], rc, party->error);
        return rc;
    }
    int rc = claim_again(party, claims);
    rc = rc < 0 ? rc : compare_identities(party, claims);
    for (unsigned i = 0; rc == 0 && i < party->count; i++) {
        rc = judge_drive(party, &party->drives[i], claims[i]);
    }
    return rc;
}

int gb_drives_open(struct gb_drive **drives, unsigned *count, struct gb_io *io,
                   const struct goblin_options *options, const struct gb_refusals *refusals,
                   struct goblin_error *error)
{
    struct party party = {
        .count = (unsigned)options->dir_count,
        .io = io,
        .options = options,
        .refusals = refusals,
        .error = error,
    };
    party.drives = calloc(party.count, sizeof(*party.drives));
    if (party.drives == NULL) {
        gb_explain_set(error, "%s", goblin_strerror(-ENOMEM));
        return -ENOMEM;
    }
    int rc = open_all(&party);
    if (rc < 0) {
        gb_drives_close(party.drives, party.count);
        return rc;
    }
    for (unsigned i = 0; i < party.count; i++) {
        if (!party.drives[i].missing) {
            gb_drive_probe_direct(&party.drives[i], options);
        }
    }
    *drives = party.drives;
    *count = party.count;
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

bool gb_drives_bereft(const struct gb_drive *drives, unsigned count)
{
    bool bereft = false;
    for (unsigned i = 0; i < count; i++) {
        bereft |= drives[i].bereft || drives[i].pierced;
    }
    return bereft;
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
    bool torn = count > 1 && newest % 2 == 1;
    for (unsigned i = 0; i < count; i++) {
        const struct gb_drive *drive = &drives[i];
        if (!drive->missing && !drive->bereft && drive->identity.epoch + 1 >= newest) {
            torn &= drive->identity.epoch == newest && drive->one_block;
        }
    }
    return newest + torn;
}

/* ---- epochs -------------------------------------------------------------------------------- */

static int write_one(struct gb_drive *drive, struct goblin_error *error)
{
    int rc = gb_drive_write_identity(drive);
    if (rc < 0) {
        drive->refused = true;
        gb_explain_set(error, "%s: %s", drive->dir, goblin_strerror(rc));
    }
    return rc;
}

bool gb_drives_refused(const struct gb_drive *drives, unsigned count, int fault,
                       struct gb_refusals *refusals)
{
    bool any = false;
    unsigned left = 0;
    for (unsigned i = 0; i < count; i++) {
        /* A store that is being made wants all of them. */
        bool made = drives[i].identity.epoch > FIRST_EPOCH;
        if (drives[i].refused && made && !is_final(fault) && refusals->faults[i] == 0) {
            refusals->faults[i] = fault;
            refusals->epoch = gb_max(refusals->epoch, drives[i].identity.epoch);
            any = true;
        } else {
            left += !drives[i].missing;
        }
    }
    return any && left > 0;
}

/* What only the last step says: until all that are there have come to it, nothing is written. */
static void complete(struct gb_drive *drives, unsigned count, struct gb_identity *identity,
                     const struct gb_passage *passage)
{
    identity->strayed = passage->strayed;
    identity->floor = passage->floor;
    memset(identity->absent, 0, sizeof(identity->absent));
    for (unsigned i = 0; i < count; i++) {
        identity->absent[i / 8] |= (unsigned char)(drives[i].missing << i % 8);
    }
}

/* The greatest epoch that a drive may have noted which is lost: `newest` is that of those that are
 * there, and a crash may have met a lost one a step ahead of them, the last one even. */
static uint64_t lost_epoch(const struct gb_drive *drives, unsigned count, uint64_t newest)
{
    bool lost = false;
    for (unsigned i = 0; i < count; i++) {
        lost |= drives[i].missing || drives[i].bereft;
    }
    return lost ? newest + 1 : newest;
}

/* A drive that came to the last step at once has an old identity in its other block, by which it
 * would be emptied should the newest be torn when a strayed lane is noted in it. */
static int back_up(struct gb_drive *drive, uint64_t epoch, struct goblin_error *error)
{
    uint64_t newest = drive->identity.epoch;
    drive->identity.epoch = epoch;
    int rc = write_one(drive, error);
    drive->identity.epoch = newest;
    return rc;
}

int gb_drives_enter_epoch(struct gb_drive *drives, unsigned count, const struct gb_passage *passage,
                          struct goblin_error *error)
{
    uint64_t least = UINT64_MAX;
    uint64_t most = 0;
    for (unsigned i = 0; i < count; i++) {
        if (!drives[i].missing) {
            least = gb_min(least, drives[i].identity.epoch);
            most = gb_max(most, drives[i].identity.epoch);
        }
    }
    most = gb_max(passage->beyond, lost_epoch(drives, count, most));
    most = gb_max(most, gb_drives_epoch_reached(drives, count));
    uint64_t last = count == 1 ? most + 1 : gb_align_down(most, 2) + 2;
    for (uint64_t epoch = least + 1; epoch <= last; epoch++) {
        for (unsigned i = 0; i < count; i++) {
            /* What lay on a drive that is bereft is known to be lost only with the last step. */
            bool waits = drives[i].bereft && epoch != last;
            if (drives[i].missing || drives[i].identity.epoch >= epoch || waits) {
                continue;
            }
            drives[i].identity.epoch = epoch;
            if (epoch == last) {
                complete(drives, count, &drives[i].identity, passage);
            }
            int rc = write_one(&drives[i], error);
            if (rc < 0) {
                return rc;
            }
        }
    }
    for (unsigned i = 0; i < count; i++) {
        int rc = drives[i].missing || !drives[i].bereft ? 0 : back_up(&drives[i], last - 1, error);
        if (rc < 0) {
            return rc;
        }
        drives[i].identity.epoch = last;
    }
    return 0;
}

int gb_drives_note_stray(struct gb_drive *drive, unsigned lane, bool retry)
{
    uint32_t bit = 1u << lane;
    if ((drive->identity.strayed & bit) != 0) {
        return retry && (drive->strays_unwritten & bit) != 0 ? gb_drives_note_again(drive) : 0;
    }
    drive->identity.strayed |= bit;
    drive->strays_unwritten |= bit;
    return gb_drives_note_again(drive) == 0 ? 0 : gb_drives_note_again(drive);
}

int gb_drives_note_mode(struct gb_drive *drives, unsigned count, enum goblin_mode mode)
{
    int rc = 0;
    for (unsigned i = 0; rc >= 0 && i < count; i++) {
        struct gb_drive *drive = &drives[i];
        drive->identity.mode = (uint32_t)mode;
        if (!drive->missing) {
            /* Both blocks, so that damage to the newer one cannot restore the old mode. */
            rc = back_up(drive, drive->identity.epoch - 1, NULL);
            rc = rc < 0 ? rc : gb_drive_write_identity(drive);
        }
    }
    return rc;
}

int gb_drives_note_epoch(struct gb_drive *drive, uint64_t epoch)
{
    drive->identity.epoch = epoch;
    return gb_drive_write_identity(drive);
}

/* The write may tear the newest block, so the other one must first have the floor and the absent
 * drives of this epoch. After a failed write that one may be the only valid block, and stays. */
int gb_drives_note_again(struct gb_drive *drive)
{
    int rc = drive->rewrite_failed ? 0 : gb_drive_write_fallback(drive);
    if (rc < 0) {
        return rc;
    }
    rc = gb_drive_write_identity(drive);
    drive->rewrite_failed = rc < 0;
    if (rc == 0) {
        drive->strays_unwritten = 0;
    }
    return rc;
}
