/*
 * Decides during recovery which unsettled batches are complete.
 *
 * The replay applies members as it finds them, and collects unsettled members and VOID records.
 * Afterwards gb_batches_verify counts the members of each batch and lists the batches to reject. If
 * that list differs from the one the replay used, recovery starts again with the new list. An
 * ordered batch (order.h) is also incomplete without its predecessor, which is counted first.
 */
#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "engine/core/store.h"
#include "engine/disk/drive.h"
#include "engine/disk/drive_files.h"
#include "engine/disk/drive_read.h"
#include "engine/log/batches.h"
#include "engine/log/batches_internal.h"
#include "engine/log/order.h"

void gb_batches_free_replay_state(struct gb_batches *batches)
{
    free(batches->seen);
    batches->seen = NULL;
    batches->seen_count = batches->seen_capacity = 0;
    free(batches->voided.list);
    batches->voided = (struct gb_rejects){.list = NULL};
}

/* ---- the file BATCHES ----------------------------------------------------------------------- */

/* Reads both blocks of a drive's BATCHES file, and raises *settled to the highest valid number.
 * Returns 1 if a block is valid; 0 if the file is absent or was never completely written;
 * GOBLIN_ECORRUPT if both copies are damaged or in bad blocks; or another error, which fails the
 * open. */
static int read_batches_file(struct goblin *store, const struct gb_drive *drive, uint64_t *settled)
{
    struct gb_io *io = store->io;
    char path[PATH_MAX];
    struct gb_file *file = NULL;
    int rc = gb_batches_path(drive, path, sizeof(path));
    if (rc == 0) {
        rc = gb_drive_open_file(drive, path, GB_OPEN_READ_ONLY, &file);
    }
    if (rc < 0) {
        return rc == -ENOENT ? 0 : rc;
    }
    (void)io->ops->file_advise_away(file); /* the page cache may hold data whose sync failed */
    /* After the loop: whether the second block is empty. It is written only once the first is
     * durable, so an invalid first block then means a crash during the very first write, not
     * damage. */
    bool never_completed = true;
    for (unsigned copy = 0; copy < 2; copy++) {
        unsigned char block[GB_BLOCK] = {};
        struct gb_settled contents;
        bool bad_block = false;
        int64_t got =
            gb_drive_read(drive, file, block, sizeof(block), copy * (uint64_t)GB_BLOCK, &bad_block);
        if (got < 0 && !bad_block) {
            io->ops->file_close(file);
            return (int)got;
        }
        gb_store_count_read(store, got > 0 ? (uint64_t)got : 0);
        never_completed = got >= 0 && memcmp(block, (unsigned char[8]){}, 8) == 0;
        if (got >= 0 && gb_settled_decode(&contents, block) == 0 &&
            memcmp(contents.store_id, store->segments.store_id, sizeof(contents.store_id)) == 0) {
            *settled = gb_max(*settled, contents.settled);
            rc = 1;
        }
    }
    io->ops->file_close(file);
    if (rc == 1) {
        return 1;
    }
    return never_completed ? 0 : GOBLIN_ECORRUPT;
}

/* Makes a drive's BATCHES file durable as it is, and returns whether that has succeeded. A killed
 * process may have written it without syncing it. */
static bool sync_batches_file(struct goblin *store, const struct gb_drive *drive)
{
    struct gb_io *io = store->io;
    struct gb_file *file = NULL;
    int rc = gb_drive_open_named(drive, GB_BATCHES_NAME, GB_OPEN_READ_ONLY, &file);
    if (rc == 0) {
        rc = io->ops->file_sync(file);
        gb_store_count_sync(store);
        io->ops->file_close(file);
    }
    return rc >= 0 && io->ops->sync_dir(io, drive->dir) >= 0;
}

int gb_batches_load(struct goblin *store)
{
    struct gb_batches *batches = &store->batches;
    uint64_t known = 0;
    uint64_t settled = 0; /* lets the cleaner drop members, so it must survive a power cut */
    bool found_valid = false;
    int error = 0;
    for (unsigned i = 0; i < store->drive_count; i++) {
        const struct gb_drive *drive = &store->drives[i];
        uint64_t recorded = 0;
        int rc = drive->missing ? 0 : read_batches_file(store, drive, &recorded);
        if (rc < 0 && rc != GOBLIN_ECORRUPT) {
            return rc;
        }
        known = gb_max(known, recorded);
        if (recorded > settled && (store->options.read_only || sync_batches_file(store, drive))) {
            settled = recorded;
        }
        if (rc == 1) {
            found_valid = true;
        }
        error = rc < 0 ? rc : error;
    }
    if (error < 0 && !found_valid) {
        /* Choose the smaller harm. This may apply a part of an interrupted batch, whereas counting
         * members would discard old batches whose records have since been freed. */
        gb_store_log(
            store, GOBLIN_LOG_WARN,
            "the record of completed batches cannot be read (%s): all batches are assumed complete",
            goblin_strerror(error));
        batches->known = UINT64_MAX;
        return 0;
    }
    atomic_store(&batches->settled, settled);
    batches->known = known;
    atomic_store(&batches->last, known);
    return 0;
}

void gb_batches_load_checkpoint(struct goblin *store, uint64_t settled)
{
    struct gb_batches *batches = &store->batches;
    batches->known = gb_max(batches->known, settled);
    atomic_store(&batches->last, gb_max(atomic_load(&batches->last), settled));
    atomic_store(&batches->last_stream, settled); /* an upper bound */
}

/* ---- replaying the log ---------------------------------------------------------------------- */

static int remember_member(struct gb_batches *batches, const struct gb_record *record,
                           unsigned lane)
{
    if (batches->seen_count == batches->seen_capacity) {
        size_t capacity = 2 * batches->seen_capacity + 64;
        struct gb_seen *seen = realloc(batches->seen, capacity * sizeof(*seen));
        if (seen == NULL) {
            return -ENOMEM;
        }
        batches->seen = seen;
        batches->seen_capacity = capacity;
    }
    batches->seen[batches->seen_count++] =
        (struct gb_seen){record->link, record->members, record->member, lane, false, false};
    return 0;
}

static int remember_void(struct gb_batches *batches, uint64_t batch)
{
    int rc = gb_rejects_reserve(&batches->voided);
    if (rc == 0) {
        batches->voided.list[batches->voided.count++] = (struct gb_reject){.batch = batch};
    }
    return rc;
}

enum gb_verdict gb_batches_verdict(const struct goblin *store, const struct gb_record *record)
{
    const struct gb_reject *reject =
        gb_record_is_member(record) ? gb_rejects_find(&store->batches.rejects, record->link) : NULL;
    if (reject == NULL) {
        return GB_VERDICT_COUNTS;
    }
    return reject->drops ? GB_VERDICT_DROPS : GB_VERDICT_VOID;
}

uint32_t gb_batches_known_members(const struct goblin *store, const struct gb_record *record)
{
    const struct gb_membership membership = gb_record_membership(record);
    if (!membership.is_ordered || membership.members == 1) {
        return membership.members;
    }
    const struct gb_reject *reject = gb_rejects_find(&store->batches.rejects, record->link);
    GB_ASSERT(reject != NULL);
    return (uint32_t)gb_max(reject->members, 2);
}

bool gb_batches_is_listed(const struct goblin *store, const struct gb_record *record)
{
    const struct gb_reject *reject = gb_rejects_find(&store->batches.rejects, record->link);
    return reject != NULL && reject->is_listed;
}

bool gb_batches_is_ordinary(const struct goblin *store, const struct gb_record *record)
{
    return !gb_record_is_member(record) || (record->link <= store->batches.known &&
                                            gb_batches_verdict(store, record) == GB_VERDICT_COUNTS);
}

int gb_batches_replay(struct goblin *store, const struct gb_record *record, unsigned lane)
{
    struct gb_batches *batches = &store->batches;
    if (record->type == GB_RECORD_VOID) {
        /* The members of a settled batch are not remembered, so its VOID stands for them. */
        int rc = record->link <= batches->known ? remember_member(batches, record, lane) : 0;
        if (rc < 0) {
            return rc;
        }
        return remember_void(batches, record->link);
    }
    if (!gb_record_is_member(record)) {
        return GB_VERDICT_COUNTS;
    }
    atomic_store(&batches->last, gb_max(atomic_load(&batches->last), record->link));
    if (record->extent_count > 0 && record->link > batches->known) {
        gb_order_note_stream(store, record);
    }
    int rc = 0;
    if (record->link > batches->known) {
        rc = remember_member(batches, record, lane);
    } else if (record->link > atomic_load(&batches->settled)) {
        atomic_fetch_add(&batches->unsettled_members, 1); /* BATCHES does not durably record it */
    }
    return rc < 0 ? rc : (int)gb_batches_verdict(store, record);
}

/* ---- counting members ----------------------------------------------------------------------- */

static int compare_batches(const void *a, const void *b)
{
    const struct gb_seen *x = a;
    const struct gb_seen *y = b;
    if (x->batch == y->batch) {
        return 0;
    }
    return x->batch > y->batch ? 1 : -1;
}

static int compare_members(const void *a, const void *b)
{
    const struct gb_seen *x = a;
    const struct gb_seen *y = b;
    if (x->batch != y->batch) {
        return compare_batches(a, b);
    }
    if (x->members != y->members) {
        return x->members > y->members ? 1 : -1;
    }
    return gb_order_u64(x->member, y->member);
}

static int compare_rejects(const void *a, const void *b)
{
    const struct gb_reject *x = a;
    const struct gb_reject *y = b;
    return gb_order_u64(x->batch, y->batch);
}

/* The members of one batch that the replay found. */
struct batch_count {
    uint64_t batch;
    /* The number that a complete batch has. */
    uint32_t members;
    /* The number of distinct members found. */
    uint32_t found;
    /* A bit for each lane with a member. */
    uint32_t lanes;
    uint32_t distance; /* to its predecessor; 0: it has none */
    bool is_listed;
};

/* Counts the members of the batch that starts at seen[at], in the sorted list. A member that was
 * appended twice counts once. Returns the index at which the next batch starts. */
static size_t count_members(const struct gb_batches *batches, size_t at,
                            struct batch_count *batch_count)
{
    GB_DEV_ASSERT(at < batches->seen_count);
    const struct gb_seen *seen = batches->seen;
    *batch_count = (struct batch_count){.batch = seen[at].batch, .members = UINT32_MAX};
    size_t i = at;
    for (; i < batches->seen_count && seen[i].batch == batch_count->batch; i++) {
        const struct gb_membership membership = gb_record_membership(
            &(struct gb_record){.members = seen[i].members, .member = seen[i].member});
        if (i == at || compare_members(&seen[i], &seen[i - 1]) != 0) {
            batch_count->found++;
        }
        batch_count->members = (uint32_t)gb_min(batch_count->members, membership.members);
        if (membership.is_ordered) {
            batch_count->distance = (uint32_t)gb_min(membership.distance, batch_count->batch - 1);
            batch_count->is_listed = membership.is_listed;
        }
        batch_count->lanes |= 1u << seen[i].lane;
    }
    return i;
}

/* Returns whether the batch needs no predecessor, or that is settled, has been accepted, or can be
 * incomplete only by damage (saved_order.h). */
static bool has_predecessor(const struct goblin *store, const struct batch_count *batch_count)
{
    const struct gb_batches *batches = &store->batches;
    const struct gb_seen wanted = {.batch = batch_count->batch - batch_count->distance};
    if (batch_count->distance == 0 || wanted.batch <= batches->known) {
        return true;
    }
    const struct gb_seen *found =
        bsearch(&wanted, batches->seen, batches->seen_count, sizeof(wanted), compare_batches);
    if (found != NULL && (found->is_accepted || !found->is_incomplete)) {
        return found->is_accepted;
    }
    const struct gb_blocks_file *blocks = &store->pending.blocks;
    return wanted.batch >= blocks->old_first_saved && wanted.batch <= blocks->old_last_saved;
}

/* Returns whether a batch must be rejected: it has a VOID, or it is unsettled and lacks members or
 * its predecessor. With `lossy`, those may have been on a lost drive. Store mode then keeps the
 * members that remain. A cache keeps only certain data, so it rejects the batch and sets *drops to
 * delete its keys. */
static bool is_rejected(struct goblin *store, const struct batch_count *batch_count, bool lossy,
                        bool *drops)
{
    const struct gb_batches *batches = &store->batches;
    *drops = false;
    if (gb_rejects_find(&batches->voided, batch_count->batch) != NULL) {
        return true;
    }
    if (batch_count->batch <= batches->known ||
        (batch_count->found == batch_count->members && has_predecessor(store, batch_count))) {
        return false;
    }
    *drops = lossy;
    return !lossy || store->options.mode == GOBLIN_MODE_CACHE;
}

/* Notes that the batch of the members seen[from] to seen[to - 1] takes effect. */
static void accept_batch(struct gb_batches *batches, const struct batch_count *batch_count,
                         size_t from, size_t to)
{
    for (size_t i = from; i < to; i++) {
        batches->seen[i].is_accepted = true;
    }
    if (batch_count->batch > atomic_load(&batches->settled)) {
        atomic_fetch_add(&batches->unsettled_members, batch_count->found);
    }
}

/* Adds the batches that must be rejected to `rejects`, in ascending order, and queues their VOID
 * records. Counts the unsettled members of the others. Returns 0 or -ENOMEM. */
static int collect_rejects(struct goblin *store, bool lossy, struct gb_rejects *rejects)
{
    struct gb_batches *batches = &store->batches;
    int rc = 0;
    for (size_t at = 0; rc == 0 && at < batches->seen_count;) {
        struct batch_count batch_count;
        const size_t from = at;
        at = count_members(batches, from, &batch_count);
        for (size_t i = from; i < at; i++) {
            batches->seen[i].is_incomplete = batch_count.found != batch_count.members;
        }
        bool drops = false;
        if (!is_rejected(store, &batch_count, lossy, &drops)) {
            accept_batch(batches, &batch_count, from, at);
            continue;
        }
        GB_DEV_ASSERT(rejects->count == 0 ||
                      rejects->list[rejects->count - 1].batch < batch_count.batch);
        /* A record that is alone may be the first of an ordered batch, and not give the size. */
        const uint32_t members = batch_count.found > 1 ? batch_count.members : 1;
        const bool is_listed = batch_count.is_listed && batch_count.found == batch_count.members &&
                               !has_predecessor(store, &batch_count);
        rc = gb_rejects_reserve(rejects);
        if (rc == 0) {
            rejects->list[rejects->count++] =
                (struct gb_reject){batch_count.batch, drops, members, is_listed};
        }
        /* Queue the VOID records even if one was found: the other lanes may have had no space for
         * theirs. */
        if (rc == 0 && !drops && batch_count.batch > batches->known) {
            rc = gb_batches_queue_void(
                batches,
                (struct gb_pending){batch_count.batch, batch_count.lanes, batch_count.distance});
        }
    }
    return rc;
}

static bool rejects_equal(const struct gb_rejects *a, const struct gb_rejects *b)
{
    bool same = a->count == b->count;
    for (size_t i = 0; same && i < a->count; i++) {
        same = a->list[i].batch == b->list[i].batch && a->list[i].drops == b->list[i].drops;
    }
    return same;
}

static void sort(void *list, size_t count, size_t size, int (*compare)(const void *, const void *))
{
    if (count > 0) {
        qsort(list, count, size, compare);
    }
}

int gb_batches_verify(struct goblin *store, bool exact)
{
    struct gb_batches *batches = &store->batches;
    bool lossy = !exact && gb_drives_have_new_loss(store->drives, store->drive_count);
    struct gb_rejects rejects = {.list = NULL};
    sort(batches->seen, batches->seen_count, sizeof(*batches->seen), compare_members);
    sort(batches->voided.list, batches->voided.count, sizeof(*batches->voided.list),
         compare_rejects);
    int rc = collect_rejects(store, lossy, &rejects);
    if (rc < 0) {
        free(rejects.list);
        return rc;
    }
    bool must_replay = !rejects_equal(&rejects, &batches->rejects);
    if (must_replay) {
        gb_store_log(
            store, GOBLIN_LOG_INFO,
            "%zu batches were incomplete or rolled back: reading the log again without them",
            rejects.count);
    }
    free(batches->rejects.list);
    batches->rejects = rejects;
    gb_batches_free_replay_state(batches);
    return must_replay;
}
