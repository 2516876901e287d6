/*
 * Drops objects that may be outdated after a crash. See unwritten.h and docs/adr/0031.
 *
 * Problem: A cache acknowledges a change while its record is still in a write block, and evicts
 * objects without writing a record. After a kill, replay alone would bring back the older values
 * and the evicted objects.
 *
 * Method: The change list (the file PENDING) has a key hash and a sequence for each buffered
 * change, and a watermark for each lane. Its entries are loaded into a hash table before replay. An
 * object that a watermark has reached is dropped before replay, or skipped by it. After replay, an
 * object is dropped if the table has a later change of its key. An overflow mark in the file means
 * that entries were lost, so all objects are dropped.
 *
 * Invariants: The table keeps only the highest sequence for each key hash. The file is removed only
 * after the drops have been recorded in the log.
 */
#include "engine/recovery/unwritten.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "engine/disk/drive_files.h"
#include "engine/disk/drive_read.h"
#include "engine/format/format_membership.h"
#include "engine/format/format_pending.h"
#include "engine/log/batches.h"
#include "engine/log/pending.h"
#include "engine/recovery/run_state.h"
#include "engine/util/compare.h"

#define FILE_MAX  (256 * GB_MIB) /* more than the list for the largest write blocks needs */
#define READ_STEP 16384

struct unwritten_change {
    uint64_t hash;
    uint64_t sequence; /* of the key's newest saved change; 0: the slot is empty */
};

/* A growable byte array. */
struct bytes {
    unsigned char *data;
    size_t len;
    size_t capacity;
};

struct gb_unwritten {
    struct unwritten_change *table; /* open addressing, at most three quarters full */
    size_t slots;
    size_t count;
    struct bytes sequences; /* of all entries, as sorted uint64_t; used to look up batches */
    struct bytes keys;      /* the dropped keys, each preceded by its length as a uint16_t */
    uint64_t watermarks[GB_LANES_MAX]; /* as read from the files */
    uint64_t dropped;
    bool found;    /* some drive has the file */
    bool all;      /* all objects must be dropped */
    bool expiring; /* all objects with an expiry must be, because evictions are missing */
    int error;
};

static int append_bytes(struct bytes *to, const void *data, size_t len)
{
    if (to->len + len > to->capacity) {
        size_t capacity = 2 * to->capacity + len;
        unsigned char *grown = realloc(to->data, capacity);
        if (grown == NULL) {
            return -ENOMEM;
        }
        to->data = grown;
        to->capacity = capacity;
    }
    memcpy(to->data + to->len, data, len);
    to->len += len;
    return 0;
}

/* ---- the newest change of each key --------------------------------------------------------- */

/* Returns the slot that holds `hash`, or the empty slot where it belongs. `slots` is a power of
 * two. */
static struct unwritten_change *find_slot(struct unwritten_change *table, size_t slots,
                                          uint64_t hash)
{
    GB_DEV_ASSERT(slots > 0 && (slots & (slots - 1)) == 0);
    size_t at = hash & (slots - 1);
    while (table[at].sequence != 0 && table[at].hash != hash) {
        at = (at + 1) & (slots - 1);
    }
    return &table[at];
}

/* Every object is looked up, and the table exceeds the processor's caches. So it is followed by a
 * filter of one byte for each slot, in which each hash sets one bit. */
static uint8_t *filter_byte(struct unwritten_change *table, size_t slots, uint64_t hash)
{
    return (uint8_t *)(table + slots) + (hash & (slots - 1));
}

static uint8_t filter_bit(uint64_t hash)
{
    return (uint8_t)(1u << (hash >> 61));
}

/* Like find_slot, for a hash that the caller then stores. */
static struct unwritten_change *take_slot(struct unwritten_change *table, size_t slots,
                                          uint64_t hash)
{
    *filter_byte(table, slots, hash) |= filter_bit(hash);
    return find_slot(table, slots, hash);
}

static int grow_table(struct gb_unwritten *list)
{
    size_t slots = gb_max(2 * list->slots, 256);
    struct unwritten_change *table = calloc(slots, sizeof(*table) + 1);
    if (table == NULL) {
        return -ENOMEM;
    }
    for (size_t i = 0; i < list->slots; i++) {
        if (list->table[i].sequence != 0) {
            *take_slot(table, slots, list->table[i].hash) = list->table[i];
        }
    }
    free(list->table);
    list->table = table;
    list->slots = slots;
    return 0;
}

/* Records a change, unless its key hash has a later one. Returns 0 or -ENOMEM. */
static int add_change(struct gb_unwritten *list, uint64_t hash, uint64_t sequence)
{
    if (list->count >= list->slots / 4 * 3 && grow_table(list) < 0) {
        return -ENOMEM;
    }
    struct unwritten_change *slot = take_slot(list->table, list->slots, hash);
    if (slot->sequence == 0) {
        list->count++;
    }
    *slot = (struct unwritten_change){hash, gb_max(slot->sequence, sequence)};
    GB_DEV_ASSERT(list->count <= list->slots / 4 * 3);
    return 0;
}

/* Returns the newest saved change of the key, or NULL if it has none. */
static struct unwritten_change *find_change(const struct goblin *store, const void *key,
                                            size_t key_len)
{
    const struct gb_unwritten *list = store->unwritten;
    if (list == NULL || list->count == 0) {
        return NULL;
    }
    uint64_t hash = gb_pending_hash(store->segments.store_id, key, key_len);
    if ((*filter_byte(list->table, list->slots, hash) & filter_bit(hash)) == 0) {
        return NULL;
    }
    struct unwritten_change *slot = find_slot(list->table, list->slots, hash);
    return slot->sequence != 0 ? slot : NULL;
}

/* ---- reading the files --------------------------------------------------------------------- */

static bool lists_only_evictions(const struct goblin *store)
{
    return store->options.mode == GOBLIN_MODE_VOLATILE && !store->options.never_stale;
}

static const char *effect_of_unreadable_list(const struct gb_unwritten *list)
{
    if (list->all) {
        return "all objects are dropped, because they may be out of date";
    }
    return list->expiring ? "objects with an expiry are dropped, because they may have been evicted"
                          : "keys changed just before a crash may show their older values";
}

/* Parses entries of the file. Watermarks and overflow marks are entries with reserved hashes
 * (format/format_pending.h). Changes that the checkpoint already includes are ignored. */
static int parse_entries(struct goblin *store, const unsigned char *bytes, size_t len)
{
    struct gb_unwritten *list = store->unwritten;
    uint64_t overflow_hash = gb_pending_hash(store->segments.store_id, "", 0);
    uint64_t first_watermark = gb_pending_watermark_hash(store->segments.store_id, 0);
    int rc = 0;
    for (size_t at = 0; rc == 0 && at + GB_PENDING_ENTRY <= len; at += GB_PENDING_ENTRY) {
        uint64_t hash = gb_load_le64(bytes + at);
        uint64_t sequence = gb_load_le64(bytes + at + 8);
        uint64_t lane = hash - first_watermark;
        if (lane < 2 * (uint64_t)GB_PENDING_REPLAY_WATERMARKS) {
            uint64_t *watermark =
                lane < GB_PENDING_REPLAY_WATERMARKS
                    ? &list->watermarks[lane]
                    : &store->pending.watermarks.of_replay[lane - GB_PENDING_REPLAY_WATERMARKS];
            *watermark =
                store->options.mode == GOBLIN_MODE_CACHE ? gb_max(*watermark, sequence) : 0;
        } else if (!store->closed_cleanly && sequence > store->checkpoint_sequence) {
            if (hash == overflow_hash && lists_only_evictions(store)) {
                list->expiring = true;
            } else if (hash == overflow_hash) {
                list->all = true;
            }
            rc = add_change(list, hash, sequence);
            if (rc >= 0) {
                rc = append_bytes(&list->sequences, &sequence, sizeof(sequence));
            }
        }
    }
    return rc;
}

/* Reads one drive's file. Returns 0, -ENOENT if it has none, or another error. */
static int read_file(struct goblin *store, const struct gb_drive *drive, bool *bad_block)
{
    struct gb_io *io = store->io;
    char path[PATH_MAX];
    if (snprintf(path, sizeof(path), "%s/" GB_PENDING_NAME, drive->dir) >= (int)sizeof(path)) {
        return -ENOENT;
    }
    struct gb_file *file = NULL;
    int rc = gb_drive_open_file(drive, path, GB_OPEN_READ_ONLY, &file);
    if (rc < 0) {
        return rc;
    }
    store->unwritten->found = true;
    int64_t n = READ_STEP;
    /* After a clean close only the watermarks matter, and they are at the start of the file. */
    uint64_t end = store->closed_cleanly ? READ_STEP : FILE_MAX;
    for (uint64_t at = 0; rc == 0 && n == READ_STEP && at < end; at += READ_STEP) {
        unsigned char bytes[READ_STEP];
        n = gb_drive_read(drive, file, bytes, sizeof(bytes), at, bad_block);
        rc = n < 0 ? (int)n : parse_entries(store, bytes, (size_t)n);
    }
    io->ops->file_close(file);
    return rc;
}

static void drop_if_evicted(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    struct goblin *store = arg;
    unsigned lane = gb_store_lane(store, gb_item_key(item), gb_item_key_len(item))->number;
    if (atomic_load(&item->sequence) <= store->unwritten->watermarks[lane]) {
        gb_store_forget_locked(store, locked, item);
    }
}

/* Drops the checkpoint's objects that have been evicted since, before they take the memory of newer
 * ones. An exact checkpoint has none. If a watermark has passed its objects, a release up to 0.5
 * has reinserted them without a move. That watermark becomes a replay watermark, so no later kill
 * drops them. */
static void apply_watermarks(struct goblin *store)
{
    uint64_t *watermarks = store->unwritten->watermarks;
    uint64_t *of_replay = store->pending.watermarks.of_replay;
    bool has_evicted = false;
    for (uint32_t i = 0; i < store->segments.count; i++) {
        const struct gb_segment *segment = &store->segments.table[i];
        uint64_t min_sequence = segment->at_open.min_sequence;
        bool is_passed = min_sequence != 0 && min_sequence <= watermarks[segment->lane];
        if (is_passed && store->closed_cleanly) {
            of_replay[segment->lane] = gb_max(of_replay[segment->lane], watermarks[segment->lane]);
            watermarks[segment->lane] = 0;
        }
        if (is_passed && !store->closed_cleanly) {
            has_evicted = true;
        }
    }
    for (unsigned lane = 0; lane < store->lane_count; lane++) {
        gb_pending_file_raise(store, lane, watermarks[lane]);
    }
    if (has_evicted) {
        gb_catalog_walk(store, drop_if_evicted, store);
    }
}

int gb_unwritten_load(struct goblin *store)
{
    GB_DEV_ASSERT(store->unwritten == NULL);
    struct gb_unwritten *list = calloc(1, sizeof(*list));
    if (list == NULL) {
        return -ENOMEM;
    }
    store->unwritten = list;
    bool is_crashed_cache = store->options.mode == GOBLIN_MODE_CACHE && !store->closed_cleanly;
    list->all = is_crashed_cache && store->pending.blocks.read_error < 0;
    for (unsigned i = 0; i < store->drive_count; i++) {
        bool bad_block = false;
        int rc = store->drives[i].missing ? 0 : read_file(store, &store->drives[i], &bad_block);
        if (rc < 0 && rc != -ENOENT && !bad_block) {
            return rc;
        }
        if (rc < 0 && rc != -ENOENT) {
            /* A watermark may have taken the place of tombstones (gc/hide.c). */
            if (is_crashed_cache) {
                list->all = true;
            }
            if (store->options.mode == GOBLIN_MODE_VOLATILE && !store->closed_cleanly) {
                list->expiring = true;
            }
            gb_store_log(store, GOBLIN_LOG_WARN, "%s/" GB_PENDING_NAME " cannot be read (%s): %s",
                         store->drives[i].dir, goblin_strerror(rc),
                         effect_of_unreadable_list(list));
        }
    }
    if (list->sequences.len > 0) {
        qsort(list->sequences.data, list->sequences.len / 8, 8, gb_compare_u64);
    }
    apply_watermarks(store);
    return 0;
}

/* ---- replay -------------------------------------------------------------------------------- */

bool gb_unwritten_may_be_evicted(struct goblin *store, const void *key, size_t key_len,
                                 uint64_t sequence)
{
    const struct gb_unwritten *list = store->unwritten;
    if (list == NULL || !list->found) {
        return false;
    }
    unsigned lane = gb_store_lane(store, key, key_len)->number;
    return sequence <= gb_max(list->watermarks[lane], store->pending.watermarks.of_replay[lane]);
}

/* An item keeps the sequence of its PUT, so it would look older than a saved metadata update that
 * did reach the log. Cancel the saved change instead. */
void gb_unwritten_on_amend(struct goblin *store, const struct gb_record *record, const void *key)
{
    GB_DEV_ASSERT(record->type == GB_RECORD_META);
    struct unwritten_change *change = find_change(store, key, record->key_len);
    if (change != NULL && change->sequence <= record->sequence) {
        change->sequence = 1; /* not above any object's sequence; 0 would mark the slot as empty */
    }
}

/* The sequences of a batch's members. */
struct batch_range {
    uint64_t first;
    uint32_t count;
};

/* Compares, for bsearch, a batch's range with a saved sequence. */
static int compare_with_batch(const void *batch, const void *entry)
{
    const struct batch_range *range = batch;
    uint64_t sequence = *(const uint64_t *)entry;
    if (sequence < range->first) {
        return 1;
    }
    return sequence - range->first < range->count ? 0 : -1;
}

/* Returns whether the member's rejected batch may have been acknowledged. The entry of a member
 * that was written may have been overwritten by now, but not the entry of a missing member. An
 * ordered batch may lack no member. Its mark then counts, if the list has got as far as it in the
 * same run. The sequences of later runs are farther away than any distance (epochs.h). */
static bool is_batch_in_list(const struct goblin *store, const struct gb_record *record)
{
    const struct bytes *sequences = &store->unwritten->sequences;
    struct batch_range range = {record->link, gb_batches_known_members(store, record)};
    if (gb_batches_is_listed(store, record)) {
        range.count = GB_DISTANCE_MAX;
    }
    return bsearch(&range, sequences->data, sequences->len / 8, 8, compare_with_batch) != NULL;
}

/* Treats the member as a saved change if its batch is in the list. */
int gb_unwritten_on_void_member(struct goblin *store, const struct gb_record *record,
                                const void *key)
{
    GB_DEV_ASSERT(gb_record_is_member(record));
    struct gb_unwritten *list = store->unwritten;
    if (list == NULL || list->sequences.len == 0 || record->key_len == 0 ||
        !is_batch_in_list(store, record)) {
        return 0;
    }
    return add_change(list, gb_pending_hash(store->segments.store_id, key, record->key_len),
                      record->link + gb_record_membership(record).index);
}

/* ---- dropping ------------------------------------------------------------------------------ */

/* Removes the item if it has a later saved change, and keeps its key for a tombstone. */
static void drop_if_outdated(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    struct goblin *store = arg;
    struct gb_unwritten *list = store->unwritten;
    uint16_t len = (uint16_t)gb_item_key_len(item);
    if (!list->all) {
        const struct unwritten_change *change = find_change(store, gb_item_key(item), len);
        const bool is_listed = change != NULL && change->sequence > atomic_load(&item->sequence);
        if (!is_listed && !(list->expiring && gb_item_expiry(item) != 0)) {
            return;
        }
        if (append_bytes(&list->keys, &len, sizeof(len)) < 0 ||
            append_bytes(&list->keys, gb_item_key(item), len) < 0) {
            list->error = -ENOMEM;
        }
    }
    gb_store_forget_locked(store, locked, item);
    list->dropped++;
}

int gb_unwritten_drop(struct goblin *store)
{
    struct gb_unwritten *list = store->unwritten;
    if (list == NULL) {
        return 0;
    }
    bool overdue = store->options.mode == GOBLIN_MODE_CACHE && gb_run_state_check_downtime(store);
    if (overdue) {
        list->all = true;
    }
    if (list->all || list->expiring || list->count > 0) {
        gb_catalog_walk(store, drop_if_outdated, store);
    }
    gb_counters_add_shared(&store->counters,
                           overdue ? GB_COUNT_downtime_dropped : GB_COUNT_crash_dropped,
                           list->dropped);
    if (list->dropped > 0 && !overdue) {
        gb_store_log(store, GOBLIN_LOG_INFO,
                     "%llu objects are dropped, because changes to them may have been lost in the "
                     "crash",
                     (unsigned long long)list->dropped);
    }
    return list->error;
}

/* Removes the file from every drive. This discards overflow marks that have had their effect, or a
 * list that this run does not continue. */
static void remove_files(struct goblin *store)
{
    for (unsigned i = 0; i < store->drive_count; i++) {
        char path[PATH_MAX];
        if (!store->drives[i].missing && snprintf(path, sizeof(path), "%s/" GB_PENDING_NAME,
                                                  store->drives[i].dir) < (int)sizeof(path)) {
            (void)store->io->ops->unlink(store->io, path);
        }
    }
}

/* Writes and syncs a tombstone for each dropped key. The caller has set `log_has_unindexed`, so a
 * delete writes a tombstone although the key is not in the index. */
static int write_tombstones(struct goblin *store, const struct bytes *keys)
{
    GB_DEV_ASSERT(atomic_load(&store->log_has_unindexed));
    const struct goblin_put_options buffered = {.durability = GOBLIN_DURABILITY_NONE};
    int rc = 0;
    for (size_t at = 0; rc >= 0 && at < keys->len;) {
        uint16_t len = 0;
        memcpy(&len, keys->data + at, sizeof(len));
        at += sizeof(len);
        GB_DEV_ASSERT(len <= keys->len - at);
        rc = goblin_delete(store, (struct goblin_slice){keys->data + at, len}, &buffered);
        at += len;
    }
    if (rc < 0) {
        return rc;
    }
    return goblin_sync(store);
}

void gb_unwritten_persist_drops(struct goblin *store)
{
    GB_DEV_ASSERT(!store->options.read_only && !store->cleaner.running);
    const struct gb_unwritten *list = store->unwritten;
    if (list == NULL) {
        return;
    }
    bool had_unindexed = atomic_load(&store->log_has_unindexed);
    atomic_store(&store->log_has_unindexed, had_unindexed || list->dropped > 0);
    int rc = 0;
    if (list->all) {
        rc = atomic_load(&store->log_has_unindexed) ? goblin_clear(store) : 0;
    } else if (list->keys.len > 0) {
        rc = write_tombstones(store, &list->keys);
    }
    if (rc >= 0 && store->options.mode != GOBLIN_MODE_CACHE) {
        atomic_store(&store->log_has_unindexed, had_unindexed); /* the log now records all drops */
    }
    /* An overflow mark that stayed would make a later open drop everything again. */
    bool overflowed = (list->all || list->expiring) && list->count > 0;
    if (rc >= 0 && (overflowed || (list->found && !gb_pending_needs_file(store)))) {
        remove_files(store);
    }
    if (rc < 0) {
        atomic_store(&store->log_has_outdated, true);
        gb_store_log(store, GOBLIN_LOG_WARN,
                     "recording that outdated objects were dropped failed (%s): they may reappear "
                     "after another crash",
                     goblin_strerror(rc));
    }
}

void gb_unwritten_free(struct goblin *store)
{
    struct gb_unwritten *list = store->unwritten;
    if (list != NULL) {
        free(list->table);
        free(list->sequences.data);
        free(list->keys.data);
        free(list);
        store->unwritten = NULL;
    }
}
