/* Batches at opening: which of those that are not settled are whole. */
#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

#include "engine/core/store.h"
#include "engine/disk/drive.h"
#include "engine/disk/drive_files.h"
#include "engine/disk/drive_read.h"
#include "engine/log/batches.h"
#include "engine/log/batches_internal.h"

void gb_batches_forget_log(struct gb_batches *batches)
{
    free(batches->seen);
    batches->seen = NULL;
    batches->seen_count = batches->seen_capacity = 0;
    free(batches->voided.list);
    batches->voided = (struct gb_rejects){.list = NULL};
}

/* ---- the notes ------------------------------------------------------------------------------- */

/* 1: it says something; 0: it is not there; GOBLIN_ECORRUPT: both copies are damaged or in bad
 * blocks; any other error ends the opening. */
static int read_note(struct goblin *store, const struct gb_drive *drive, uint64_t *settled)
{
    struct gb_io *io = store->io;
    char path[PATH_MAX];
    struct gb_file *file = NULL;
    int rc = gb_batches_path(drive, path, sizeof(path));
    rc = rc == 0 ? gb_drive_open_file(drive, path, GB_OPEN_READ_ONLY, &file) : rc;
    if (rc < 0) {
        return rc == -ENOENT ? 0 : rc;
    }
    (void)io->ops->file_advise_away(file); /* the page cache may keep a note whose sync failed */
    bool first = true; /* a crash was faster than the first note: the second block is begun when the
                          first is safe */
    for (unsigned copy = 0; copy < 2; copy++) {
        unsigned char block[GB_BLOCK] = {0};
        struct gb_settled note;
        bool bad_block = false;
        int64_t got =
            gb_drive_read(drive, file, block, sizeof(block), copy * (uint64_t)GB_BLOCK, &bad_block);
        if (got < 0 && !bad_block) {
            io->ops->file_close(file);
            return (int)got;
        }
        gb_store_count_read(store, got > 0 ? (uint64_t)got : 0);
        first = got >= 0 && memcmp(block, (unsigned char[8]){0}, 8) == 0;
        if (got >= 0 && gb_settled_decode(&note, block) == 0 &&
            memcmp(note.store_id, store->segments.store_id, sizeof(note.store_id)) == 0) {
            *settled = gb_max(*settled, note.settled);
            rc = 1;
        }
    }
    io->ops->file_close(file);
    return rc == 1 ? 1 : first ? 0 : GOBLIN_ECORRUPT;
}

int gb_batches_load(struct goblin *store)
{
    struct gb_batches *batches = &store->batches;
    uint64_t settled = 0;
    bool told = false;
    int fault = 0;
    for (unsigned i = 0; i < store->drive_count; i++) {
        int rc = store->drives[i].missing ? 0 : read_note(store, &store->drives[i], &settled);
        if (rc < 0 && rc != GOBLIN_ECORRUPT) {
            return rc;
        }
        told |= rc == 1;
        fault = rc < 0 ? rc : fault;
    }
    if (fault < 0 && !told) {
        /* Of two evils: what was written together may come apart, but nothing old is lost. */
        gb_store_log(
            store, GOBLIN_LOG_WARN,
            "the record of completed batches cannot be read (%s): all batches are assumed complete",
            goblin_strerror(fault));
        batches->known = UINT64_MAX;
        return 0;
    }
    atomic_store(&batches->settled, settled);
    batches->known = settled;
    atomic_store(&batches->last, settled);
    return 0;
}

void gb_batches_load_checkpoint(struct goblin *store, uint64_t settled)
{
    struct gb_batches *batches = &store->batches;
    batches->known = gb_max(batches->known, settled);
    atomic_store(&batches->last, gb_max(atomic_load(&batches->last), settled));
}

/* ---- the log --------------------------------------------------------------------------------- */

static int note_member(struct gb_batches *batches, const struct gb_record *record, unsigned lane)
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
        (struct gb_seen){record->link, record->members, record->member, lane};
    return 0;
}

static int note_void(struct gb_batches *batches, uint64_t batch)
{
    int rc = gb_rejects_reserve(&batches->voided);
    if (rc == 0) {
        batches->voided.list[batches->voided.count++] = (struct gb_reject){.batch = batch};
    }
    return rc;
}

int gb_batches_replay(struct goblin *store, const struct gb_record *record, unsigned lane)
{
    struct gb_batches *batches = &store->batches;
    if (record->type == GB_RECORD_VOID) {
        return note_void(batches, record->link);
    }
    if (!gb_record_is_member(record)) {
        return GB_VERDICT_COUNTS;
    }
    atomic_store(&batches->last, gb_max(atomic_load(&batches->last), record->link));
    int rc = note_member(batches, record, lane);
    if (rc < 0) {
        return rc;
    }
    const struct gb_reject *reject = gb_rejects_find(&batches->rejects, record->link);
    return reject == NULL ? GB_VERDICT_COUNTS : reject->drops ? GB_VERDICT_DROPS : GB_VERDICT_VOID;
}

/* ---- judging --------------------------------------------------------------------------------- */

static int by_member(const void *a, const void *b)
{
    const struct gb_seen *x = a;
    const struct gb_seen *y = b;
    if (x->batch != y->batch) {
        return x->batch > y->batch ? 1 : -1;
    }
    return (x->member > y->member) - (x->member < y->member);
}

static int by_batch(const void *a, const void *b)
{
    const struct gb_reject *x = a;
    const struct gb_reject *y = b;
    return (x->batch > y->batch) - (x->batch < y->batch);
}

/* What was met of one batch. */
struct met {
    uint64_t batch;
    uint32_t members;
    uint32_t found;
    uint32_t lanes;
};

/* From seen[at] on; returns where the next batch begins. A member that was laid again counts
 * once. */
static size_t count_members(const struct gb_batches *batches, size_t at, struct met *met)
{
    const struct gb_seen *seen = batches->seen;
    *met = (struct met){.batch = seen[at].batch, .members = seen[at].members};
    size_t i = at;
    for (; i < batches->seen_count && seen[i].batch == met->batch; i++) {
        met->found += i == at || seen[i].member != seen[i - 1].member;
        met->lanes |= 1u << seen[i].lane;
    }
    return i;
}

/* Incomplete because of a lost drive, perhaps: a store keeps what there is, a cache what is
 * certain. */
static bool is_rejected(struct goblin *store, const struct met *met, bool lossy, bool *drops)
{
    const struct gb_batches *batches = &store->batches;
    *drops = false;
    if (gb_rejects_find(&batches->voided, met->batch) != NULL) {
        return true;
    }
    if (met->found == met->members || met->batch <= batches->known) {
        return false;
    }
    *drops = lossy;
    return !lossy || store->options.mode == GOBLIN_MODE_CACHE;
}

static int judge(struct goblin *store, bool lossy, struct gb_rejects *rejects)
{
    struct gb_batches *batches = &store->batches;
    int rc = 0;
    for (size_t at = 0; rc == 0 && at < batches->seen_count;) {
        struct met met;
        at = count_members(batches, at, &met);
        bool drops = false;
        if (!is_rejected(store, &met, lossy, &drops)) {
            batches->unsettled_members +=
                met.batch > atomic_load(&batches->settled) ? met.found : 0;
            continue;
        }
        rc = gb_rejects_reserve(rejects);
        if (rc == 0) {
            rejects->list[rejects->count++] = (struct gb_reject){met.batch, drops};
        }
        /* A VOID in one lane does not show that the other lanes had room for theirs. */
        if (rc == 0 && !drops && met.batch > batches->known) {
            rc = gb_batches_add_pending(batches, met.batch, met.lanes);
        }
    }
    return rc;
}

static bool are_the_same(const struct gb_rejects *a, const struct gb_rejects *b)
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

int gb_batches_judge(struct goblin *store, bool exact)
{
    struct gb_batches *batches = &store->batches;
    bool lossy = !exact && gb_drives_bereft(store->drives, store->drive_count);
    struct gb_rejects rejects = {.list = NULL};
    sort(batches->seen, batches->seen_count, sizeof(*batches->seen), by_member);
    sort(batches->voided.list, batches->voided.count, sizeof(*batches->voided.list), by_batch);
    int rc = judge(store, lossy, &rejects);
    if (rc < 0) {
        free(rejects.list);
        return rc;
    }
    bool again = !are_the_same(&rejects, &batches->rejects);
    if (again) {
        gb_store_log(
            store, GOBLIN_LOG_INFO,
            "%zu batches were incomplete or rolled back: reading the log again without them",
            rejects.count);
    }
    free(batches->rejects.list);
    batches->rejects = rejects;
    gb_batches_forget_log(batches);
    return again;
}
