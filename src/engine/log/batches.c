/* Batches: settling, and what came to nothing. How they are judged at opening stands in
 * batches_judge.c. */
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

#define MEMBER_BYTES  2048u /* of the store's memory, for each member that may be unsettled */
#define MEMBERS_LEAST 4096u
#define MEMBERS_MOST  65536u
#define OVERDUE       4u /* times as many */

void gb_batches_init(struct gb_batches *batches)
{
    (void)pthread_mutex_init(&batches->lock, NULL);
    (void)pthread_mutex_init(&batches->settling, NULL);
    (void)pthread_mutex_init(&batches->rejects_lock, NULL);
}

void gb_batches_fini(struct gb_batches *batches)
{
    gb_batches_forget_log(batches);
    free(batches->pending);
    free(batches->rejects.list);
    (void)pthread_mutex_destroy(&batches->lock);
    (void)pthread_mutex_destroy(&batches->settling);
    (void)pthread_mutex_destroy(&batches->rejects_lock);
}

/* ---- what came to nothing -------------------------------------------------------------------- */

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

int gb_rejects_reserve(struct gb_rejects *rejects)
{
    if (rejects->count < rejects->capacity) {
        return 0;
    }
    size_t capacity = 2 * rejects->capacity + 8;
    struct gb_reject *list = realloc(rejects->list, capacity * sizeof(*list));
    if (list == NULL) {
        return -ENOMEM;
    }
    rejects->list = list;
    rejects->capacity = capacity;
    return 0;
}

int gb_batches_add_pending(struct gb_batches *batches, uint64_t batch, uint32_t lanes)
{
    if (batches->pending_count == batches->pending_capacity) {
        size_t capacity = 2 * batches->pending_capacity + 8;
        struct gb_pending *pending = realloc(batches->pending, capacity * sizeof(*pending));
        if (pending == NULL) {
            return -ENOMEM;
        }
        batches->pending = pending;
        batches->pending_capacity = capacity;
    }
    batches->pending[batches->pending_count++] = (struct gb_pending){batch, lanes};
    return 0;
}

int gb_batches_prepare(struct goblin *store)
{
    struct gb_batches *batches = &store->batches;
    int rc = gb_batches_add_pending(batches, 0, 0);
    batches->pending_count -= rc == 0;
    if (rc == 0) {
        (void)pthread_mutex_lock(&batches->rejects_lock);
        rc = gb_rejects_reserve(&batches->rejects);
        (void)pthread_mutex_unlock(&batches->rejects_lock);
    }
    return rc;
}

void gb_batches_fail(struct goblin *store, uint64_t batch, uint32_t lanes)
{
    struct gb_batches *batches = &store->batches;
    int rc = gb_batches_add_pending(batches, batch, lanes);
    GB_ASSERT(rc == 0);
    atomic_store(&batches->last, batch);
    (void)pthread_mutex_lock(&batches->rejects_lock);
    struct gb_rejects *rejects = &batches->rejects;
    GB_ASSERT(rejects->count < rejects->capacity);
    rejects->list[rejects->count++] = (struct gb_reject){.batch = batch};
    (void)pthread_mutex_unlock(&batches->rejects_lock);
}

bool gb_batches_binds(struct goblin *store, const struct gb_record *record)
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

void gb_batches_loosen(struct goblin *store, struct gb_record *record)
{
    if (gb_record_is_member(record) && !gb_batches_binds(store, record)) {
        record->link = 0;
        record->members = 0;
        record->member = 0;
    }
}

static int lay_void(struct gb_lane *lane, uint64_t batch)
{
    struct gb_append append = {
        .record = {.type = GB_RECORD_VOID, .link = batch},
        .claim = GB_CLAIM_MOVE,
    };
    gb_lane_lock(lane);
    int rc = gb_lane_begin(lane, &append);
    if (rc == 0) {
        (void)gb_lane_commit(lane, &append, gb_store_next_sequence(lane->store));
    }
    gb_lane_unlock(lane);
    return rc;
}

/* What finds no room stays, and no later batch is settled before it. */
static void lay_pending(struct goblin *store)
{
    struct gb_batches *batches = &store->batches;
    size_t kept = 0;
    for (size_t i = 0; i < batches->pending_count; i++) {
        struct gb_pending pending = batches->pending[i];
        for (unsigned lane = 0; lane < store->lane_count; lane++) {
            if ((pending.lanes >> lane & 1) != 0 &&
                lay_void(&store->lanes[lane], pending.batch) == 0) {
                pending.lanes &= ~(1u << lane);
            }
        }
        if (pending.lanes != 0) {
            batches->pending[kept++] = pending;
        }
    }
    batches->pending_count = kept;
}

static uint64_t ripe_locked(struct goblin *store)
{
    struct gb_batches *batches = &store->batches;
    lay_pending(store);
    uint64_t ripe = atomic_load(&batches->last);
    for (size_t i = 0; i < batches->pending_count; i++) {
        ripe = gb_min(ripe, batches->pending[i].batch - 1);
    }
    return ripe;
}

uint64_t gb_batches_ripe(struct goblin *store)
{
    (void)pthread_mutex_lock(&store->batches.lock);
    uint64_t ripe = ripe_locked(store);
    (void)pthread_mutex_unlock(&store->batches.lock);
    return ripe;
}

void gb_batches_laid(struct goblin *store, uint64_t batch, uint32_t members)
{
    atomic_store(&store->batches.last, batch);
    store->batches.unsettled_members += members;
    if (store->batches.unsettled_members > gb_batches_members_max(store)) {
        gb_store_wake(store, GB_CLEANER);
    }
}

int gb_batches_secure(struct goblin *store, enum goblin_durability durability)
{
    struct gb_batches *batches = &store->batches;
    if (gb_put_durability(store, durability) <= GOBLIN_DURABILITY_NONE) {
        return 0;
    }
    bool whole = gb_batches_are_settled(batches);
    int rc = 0;
    for (unsigned i = 0; !whole && i < store->lane_count; i++) {
        struct gb_lane *lane = &store->lanes[i];
        int made = gb_make_durable(store, lane, gb_lane_serial(lane), durability);
        rc = rc < 0 ? rc : made;
    }
    return rc;
}

/* ---- the note -------------------------------------------------------------------------------- */

int gb_batches_path(const struct gb_drive *drive, char *path, size_t len)
{
    int n = snprintf(path, len, "%s/" GB_BATCHES_NAME, drive->dir);
    return n > 0 && (size_t)n < len ? 0 : -ENAMETOOLONG;
}

/* One block after the other, so that a crash spoils one at the most, and a device another day. */
static int write_note(struct goblin *store, const struct gb_drive *drive, uint64_t settled)
{
    struct gb_io *io = store->io;
    char path[PATH_MAX];
    struct gb_file *file = NULL;
    int rc = gb_batches_path(drive, path, sizeof(path));
    rc = rc == 0 ? gb_drive_open_file(drive, path, GB_OPEN_CREATE, &file) : rc;
    if (rc < 0) {
        return rc;
    }
    unsigned char block[GB_BLOCK];
    struct gb_settled note = {.settled = settled};
    memcpy(note.store_id, store->segments.store_id, sizeof(note.store_id));
    gb_settled_encode(&note, block);
    for (unsigned copy = 0; rc >= 0 && copy < 2; copy++) {
        int64_t n = io->ops->file_write(file, block, sizeof(block), copy * (uint64_t)GB_BLOCK);
        gb_store_count_write(store, sizeof(block), n);
        rc = n < 0 ? (int)n : io->ops->file_sync(file);
        gb_store_count_sync(store);
    }
    io->ops->file_close(file);
    return rc >= 0 && !store->batches.named ? io->ops->sync_dir(io, drive->dir) : rc;
}

/* On each drive, so that any may be lost. One that refuses is passed over. */
static int write_notes(struct goblin *store, uint64_t settled)
{
    int rc = -EIO;
    bool all = true;
    for (unsigned i = 0; i < store->drive_count; i++) {
        const struct gb_drive *drive = &store->drives[i];
        if (drive->missing) {
            continue;
        }
        int wrote = write_note(store, drive, settled);
        all &= wrote >= 0;
        rc = rc >= 0 ? rc : wrote;
    }
    store->batches.named |= all;
    if (rc < 0 && rc != store->batches.note_error) {
        gb_store_log(store, GOBLIN_LOG_WARN, "recording completed batches failed: %s",
                     goblin_strerror(rc));
    }
    store->batches.note_error = rc;
    return rc < 0 ? rc : 0;
}

static void forget_rejects(struct gb_batches *batches, uint64_t settled)
{
    (void)pthread_mutex_lock(&batches->rejects_lock);
    struct gb_rejects *rejects = &batches->rejects;
    size_t gone = 0;
    while (gone < rejects->count && rejects->list[gone].batch <= settled) {
        gone++;
    }
    rejects->count -= gone;
    if (gone > 0) {
        memmove(rejects->list, rejects->list + gone, rejects->count * sizeof(*rejects->list));
    }
    (void)pthread_mutex_unlock(&batches->rejects_lock);
}

static int settle(struct goblin *store)
{
    struct gb_batches *batches = &store->batches;
    (void)pthread_mutex_lock(&batches->lock);
    uint64_t ripe = ripe_locked(store);
    uint64_t members = batches->unsettled_members;
    (void)pthread_mutex_unlock(&batches->lock);
    if (ripe <= atomic_load(&batches->settled)) {
        return 0;
    }
    int rc = goblin_sync(store);
    rc = rc < 0 ? rc : write_notes(store, ripe);
    if (rc < 0) {
        return rc;
    }
    atomic_store(&batches->settled, ripe);
    forget_rejects(batches, ripe);
    (void)pthread_mutex_lock(&batches->lock);
    batches->unsettled_members -= members;
    (void)pthread_mutex_unlock(&batches->lock);
    return 0;
}

int gb_batches_settle(struct goblin *store)
{
    (void)pthread_mutex_lock(&store->batches.settling);
    int rc = settle(store);
    (void)pthread_mutex_unlock(&store->batches.settling);
    return rc;
}

uint64_t gb_batches_members_max(const struct goblin *store)
{
    uint64_t members = store->options.memory_bytes / MEMBER_BYTES;
    return gb_min(gb_max(members, MEMBERS_LEAST), MEMBERS_MOST);
}

static bool exceeds(struct goblin *store, uint64_t members)
{
    (void)pthread_mutex_lock(&store->batches.lock);
    bool more = store->batches.unsettled_members > members;
    (void)pthread_mutex_unlock(&store->batches.lock);
    return more;
}

bool gb_batches_overdue(struct goblin *store)
{
    return exceeds(store, OVERDUE * gb_batches_members_max(store));
}

int gb_batches_round(struct goblin *store)
{
    return exceeds(store, gb_batches_members_max(store)) ? gb_batches_settle(store) : 0;
}
