/*
 * Settles batches, and cancels failed ones with VOID records. batches.h describes the method, and
 * batches_recover.c checks batches during recovery.
 */
#include "engine/log/batches.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "engine/core/store.h"
#include "engine/disk/drive_files.h"
#include "engine/log/batches_internal.h"
#include "engine/log/lane.h"
#include "engine/log/write_through.h"
#include "engine/util/memory_shares.h"

#define SHARE_WAIT_NS    2000000
#define NS_PER_S         1000000000
#define MEMBER_LIMIT_MIN 4096u
#define MEMBER_LIMIT_MAX 65536u
#define OVERDUE_FACTOR   4u /* writers settle at this multiple of the limit */

void gb_batches_init(struct gb_batches *batches)
{
    /* Otherwise a stream of short batches would keep the cleaner from settling them. */
    pthread_rwlockattr_t attributes;
    (void)pthread_rwlockattr_init(&attributes);
    (void)pthread_rwlockattr_setkind_np(&attributes, PTHREAD_RWLOCK_PREFER_WRITER_NONRECURSIVE_NP);
    (void)pthread_rwlock_init(&batches->lock, &attributes);
    (void)pthread_rwlockattr_destroy(&attributes);
    (void)pthread_mutex_init(&batches->order_lock, NULL);
    (void)pthread_mutex_init(&batches->settling, NULL);
    (void)pthread_mutex_init(&batches->rejects_lock, NULL);
}

void gb_batches_fini(struct gb_batches *batches)
{
    gb_batches_free_replay_state(batches);
    free(batches->pending);
    free(batches->rejects.list);
    (void)pthread_rwlock_destroy(&batches->lock);
    (void)pthread_mutex_destroy(&batches->order_lock);
    (void)pthread_mutex_destroy(&batches->settling);
    (void)pthread_mutex_destroy(&batches->rejects_lock);
}

static void raise_last(struct gb_batches *batches, uint64_t batch)
{
    uint64_t last = atomic_load(&batches->last);
    while (last < batch && !atomic_compare_exchange_weak(&batches->last, &last, batch)) {
    }
}

/* ---- failed batches ------------------------------------------------------------------------- */

const struct gb_reject *gb_rejects_find(const struct gb_rejects *rejects, uint64_t batch)
{
    size_t low = 0;
    size_t high = rejects->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (rejects->list[middle].batch < batch) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low < rejects->count && rejects->list[low].batch == batch ? &rejects->list[low] : NULL;
}

static int reserve_rejects(struct gb_rejects *rejects, size_t more)
{
    if (rejects->count + more <= rejects->capacity) {
        return 0;
    }
    size_t capacity = 2 * rejects->capacity + more;
    struct gb_reject *list = realloc(rejects->list, capacity * sizeof(*list));
    if (list == NULL) {
        return -ENOMEM;
    }
    rejects->list = list;
    rejects->capacity = capacity;
    return 0;
}

int gb_rejects_reserve(struct gb_rejects *rejects)
{
    return reserve_rejects(rejects, 1);
}

static int reserve_voids(struct gb_batches *batches, size_t more)
{
    if (batches->pending_count + more <= batches->pending_capacity) {
        return 0;
    }
    size_t capacity = 2 * batches->pending_capacity + more;
    struct gb_pending *pending = realloc(batches->pending, capacity * sizeof(*pending));
    if (pending == NULL) {
        return -ENOMEM;
    }
    batches->pending = pending;
    batches->pending_capacity = capacity;
    return 0;
}

int gb_batches_queue_void(struct gb_batches *batches, struct gb_pending voids)
{
    int rc = reserve_voids(batches, 1);
    if (rc == 0) {
        batches->pending[batches->pending_count++] = voids;
    }
    return rc;
}

/* Each batch in progress holds a lane, so space for one failure in each lane serves them all. */
int gb_batches_reserve_failure(struct goblin *store, bool nowait)
{
    struct gb_batches *batches = &store->batches;
    if (atomic_load(&batches->has_failure_reserve)) {
        return 0;
    }
    if (nowait) {
        return -EAGAIN;
    }
    (void)pthread_mutex_lock(&batches->rejects_lock);
    int rc = reserve_voids(batches, store->lane_count);
    if (rc == 0) {
        rc = reserve_rejects(&batches->rejects, store->lane_count);
    }
    atomic_store(&batches->has_failure_reserve, rc == 0);
    (void)pthread_mutex_unlock(&batches->rejects_lock);
    return rc;
}

void gb_batches_fail(struct goblin *store, uint64_t batch, uint32_t lanes)
{
    struct gb_batches *batches = &store->batches;
    struct gb_rejects *rejects = &batches->rejects;
    (void)pthread_mutex_lock(&batches->rejects_lock);
    GB_ASSERT(batches->pending_count < batches->pending_capacity);
    GB_ASSERT(rejects->count < rejects->capacity);
    atomic_store(&batches->has_failure_reserve, false);
    batches->pending[batches->pending_count++] = (struct gb_pending){batch, lanes, 0};
    /* A later batch may have failed first. */
    size_t at = rejects->count++;
    for (; at > 0 && rejects->list[at - 1].batch > batch; at--) {
        rejects->list[at] = rejects->list[at - 1];
    }
    rejects->list[at] = (struct gb_reject){.batch = batch};
    (void)pthread_mutex_unlock(&batches->rejects_lock);
    raise_last(batches, batch);
}

bool gb_batches_needs_member(struct goblin *store, const struct gb_record *record)
{
    struct gb_batches *batches = &store->batches;
    if (!gb_record_is_member(record) || record->link <= atomic_load(&batches->settled)) {
        return false;
    }
    (void)pthread_mutex_lock(&batches->rejects_lock);
    bool rejected = gb_rejects_find(&batches->rejects, record->link) != NULL;
    (void)pthread_mutex_unlock(&batches->rejects_lock);
    return !rejected;
}

void gb_batches_strip_membership(struct goblin *store, struct gb_record *record)
{
    if (gb_record_is_member(record) && !gb_batches_needs_member(store, record)) {
        record->link = 0;
        record->members = 0;
        record->member = 0;
    }
}

/* Appends a VOID record for the batch to one lane. It may use the last free segment. */
static int append_void(struct gb_lane *lane, uint64_t batch)
{
    struct gb_append append = {
        .record = {.type = GB_RECORD_VOID, .link = batch},
        .priority = GB_PRIORITY_MOVE,
    };
    gb_lane_lock(lane);
    int rc = gb_lane_begin(lane, &append);
    if (rc == 0) {
        (void)gb_lane_commit(lane, &append, gb_store_next_sequence(lane->store));
    }
    gb_lane_unlock(lane);
    return rc;
}

/* Appends the queued VOID records. Those that cannot be appended, as for lack of space, stay queued
 * and keep later batches from being settled. */
static void append_queued_voids(struct goblin *store)
{
    struct gb_batches *batches = &store->batches;
    size_t kept = 0;
    for (size_t i = 0; i < batches->pending_count; i++) {
        struct gb_pending *pending = &batches->pending[i];
        for (unsigned lane = 0; lane < store->lane_count; lane++) {
            if ((pending->lanes >> lane & 1) != 0 &&
                append_void(&store->lanes[lane], pending->batch) == 0) {
                pending->lanes &= ~(1u << lane);
            }
        }
        if (pending->lanes != 0) {
            batches->pending[kept++] = *pending;
        }
    }
    batches->pending_count = kept;
}

/* Appends the queued VOID records. Returns the highest batch that may be settled: the last one, or
 * the one before the first batch that still lacks a VOID, and before its predecessor. */
static uint64_t prepare_settle_locked(struct goblin *store)
{
    struct gb_batches *batches = &store->batches;
    append_queued_voids(store);
    (void)gb_batches_reserve_failure(store, false); /* which a `nowait` batch cannot do */
    uint64_t settle_up_to = atomic_load(&batches->last);
    for (size_t i = 0; i < batches->pending_count; i++) {
        const struct gb_pending *pending = &batches->pending[i];
        settle_up_to = gb_min(settle_up_to, pending->batch - pending->distance - 1);
    }
    return settle_up_to;
}

uint64_t gb_batches_prepare_settle(struct goblin *store)
{
    (void)pthread_rwlock_wrlock(&store->batches.lock);
    uint64_t settle_up_to = prepare_settle_locked(store);
    (void)pthread_rwlock_unlock(&store->batches.lock);
    return settle_up_to;
}

int gb_batches_share_lock_soon(struct goblin *store)
{
    if (pthread_rwlock_tryrdlock(&store->batches.lock) == 0) {
        return 0;
    }
    struct timespec until;
    (void)clock_gettime(CLOCK_REALTIME, &until);
    until.tv_nsec += SHARE_WAIT_NS;
    until.tv_sec += until.tv_nsec / NS_PER_S;
    until.tv_nsec %= NS_PER_S;
    return pthread_rwlock_timedrdlock(&store->batches.lock, &until);
}

void gb_batches_appended(struct goblin *store, uint64_t batch, uint32_t members)
{
    raise_last(&store->batches, batch);
    const uint64_t earlier = atomic_fetch_add(&store->batches.unsettled_members, members);
    if (earlier + members > gb_batches_members_max(store)) {
        gb_store_wake(store, GB_CLEANER);
    }
}

int gb_batches_make_durable(struct goblin *store, enum goblin_durability durability)
{
    struct gb_batches *batches = &store->batches;
    const bool is_buffered = gb_put_durability(store, durability) <= GOBLIN_DURABILITY_NONE;
    bool all_settled = gb_batches_are_settled(batches);
    int rc = 0;
    if (gb_put_durability(store, durability) == GOBLIN_DURABILITY_SYNCED &&
        gb_batches_need_extents(batches)) {
        rc = gb_segments_sync_streams(&store->segments);
    }
    for (unsigned i = 0; !all_settled && i < store->lane_count; i++) {
        struct gb_lane *lane = &store->lanes[i];
        if (is_buffered && !gb_write_through_has_unprotected(lane)) {
            continue;
        }
        int lane_rc = gb_make_durable(store, lane, gb_lane_serial(lane), durability);
        rc = rc < 0 ? rc : lane_rc;
    }
    return rc;
}

/* ---- settling and the file BATCHES ---------------------------------------------------------- */

int gb_batches_path(const struct gb_drive *drive, char *path, size_t len)
{
    int n = snprintf(path, len, "%s/" GB_BATCHES_NAME, drive->dir);
    return n > 0 && (size_t)n < len ? 0 : -ENAMETOOLONG;
}

/* Writes both blocks of a drive's BATCHES file. The first is synced before the second is written,
 * so a crash tears at most one. The second copy also protects against later damage to a block.
 * Until the file is known to be durable, its directory is synced too, and the file itself before
 * the first write, because a killed process may have left the second block unsynced. */
static int write_batches_file(struct goblin *store, const struct gb_drive *drive, uint64_t settled)
{
    struct gb_io *io = store->io;
    char path[PATH_MAX];
    struct gb_file *file = NULL;
    int rc = gb_batches_path(drive, path, sizeof(path));
    if (rc == 0) {
        rc = gb_drive_open_file(drive, path, GB_OPEN_CREATE, &file);
    }
    if (rc < 0) {
        return rc;
    }
    unsigned char block[GB_BLOCK];
    struct gb_settled contents = {.settled = settled};
    memcpy(contents.store_id, store->segments.store_id, sizeof(contents.store_id));
    gb_settled_encode(&contents, block);
    if (!store->batches.file_is_durable) {
        rc = io->ops->file_sync(file);
        gb_store_count_sync(store);
    }
    for (unsigned copy = 0; rc >= 0 && copy < 2; copy++) {
        int64_t n = io->ops->file_write(file, block, sizeof(block), copy * (uint64_t)GB_BLOCK);
        gb_store_count_write(store, sizeof(block), n);
        rc = n < 0 ? (int)n : io->ops->file_sync(file);
        gb_store_count_sync(store);
    }
    io->ops->file_close(file);
    return rc >= 0 && !store->batches.file_is_durable ? io->ops->sync_dir(io, drive->dir) : rc;
}

/* Writes BATCHES on every drive, so that it survives the loss of any of them. Drives that fail are
 * skipped: the result is 0 if at least one succeeded. A repeated error is logged once. */
static int write_batches_files(struct goblin *store, uint64_t settled)
{
    GB_ASSERT_LOCKED(&store->batches.settling);
    GB_DEV_ASSERT(settled > atomic_load(&store->batches.settled));
    int rc = -EIO;
    bool all_written = true;
    for (unsigned i = 0; i < store->drive_count; i++) {
        const struct gb_drive *drive = &store->drives[i];
        if (drive->missing) {
            continue;
        }
        int drive_rc = write_batches_file(store, drive, settled);
        if (drive_rc < 0) {
            all_written = false;
        }
        rc = rc >= 0 ? rc : drive_rc;
    }
    if (all_written) {
        store->batches.file_is_durable = true;
    }
    if (rc < 0 && rc != store->batches.note_error) {
        gb_store_log(store, GOBLIN_LOG_WARN, "recording completed batches failed: %s",
                     goblin_strerror(rc));
    }
    store->batches.note_error = rc;
    return rc < 0 ? rc : 0;
}

/* Removes the batches up to `settled` from the list of rejected batches. */
static void remove_settled_rejects(struct gb_batches *batches, uint64_t settled)
{
    (void)pthread_mutex_lock(&batches->rejects_lock);
    struct gb_rejects *rejects = &batches->rejects;
    size_t removed = 0;
    while (removed < rejects->count && rejects->list[removed].batch <= settled) {
        removed++;
    }
    rejects->count -= removed;
    if (removed > 0) {
        memmove(rejects->list, rejects->list + removed, rejects->count * sizeof(*rejects->list));
    }
    (void)pthread_mutex_unlock(&batches->rejects_lock);
}

/* Syncs the log and then records the new settled number. The caller holds `settling`. `lock` is
 * released during the I/O, so new batches may be appended; they stay unsettled. */
static int settle_locked(struct goblin *store)
{
    GB_ASSERT_LOCKED(&store->batches.settling);
    struct gb_batches *batches = &store->batches;
    (void)pthread_rwlock_wrlock(&batches->lock);
    uint64_t members = atomic_load(&batches->unsettled_members);
    uint64_t settle_up_to = prepare_settle_locked(store);
    (void)pthread_rwlock_unlock(&batches->lock);
    if (settle_up_to <= atomic_load(&batches->settled)) {
        return 0;
    }
    int rc = goblin_sync(store);
    if (rc >= 0) {
        rc = write_batches_files(store, settle_up_to);
    }
    if (rc < 0) {
        return rc;
    }
    atomic_store(&batches->settled, settle_up_to);
    remove_settled_rejects(batches, settle_up_to);
    GB_DEV_ASSERT(atomic_load(&batches->unsettled_members) >= members);
    atomic_fetch_sub(&batches->unsettled_members, members);
    return 0;
}

int gb_batches_settle(struct goblin *store)
{
    (void)pthread_mutex_lock(&store->batches.settling);
    int rc = settle_locked(store);
    (void)pthread_mutex_unlock(&store->batches.settling);
    return rc;
}

uint64_t gb_batches_members_max(const struct goblin *store)
{
    uint64_t members = gb_memory_share(GB_MEMORY_MEMBER_COUNT, store->options.memory_bytes);
    return gb_min(gb_max(members, MEMBER_LIMIT_MIN), MEMBER_LIMIT_MAX);
}

static bool unsettled_exceeds(struct goblin *store, uint64_t members)
{
    return atomic_load(&store->batches.unsettled_members) > members;
}

bool gb_batches_overdue(struct goblin *store)
{
    return unsettled_exceeds(store, OVERDUE_FACTOR * gb_batches_members_max(store));
}

int gb_batches_settle_if_due(struct goblin *store)
{
    return unsettled_exceeds(store, gb_batches_members_max(store)) ? gb_batches_settle(store) : 0;
}
