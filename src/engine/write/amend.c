/*
 * Deletes and metadata updates (amend, touch). Each appends a record without payload, a tombstone
 * or a META record, and changes the key's item. The record is begun under the lane's lock; under
 * the bucket's lock the item then decides whether it is committed or cancelled.
 */
#include <errno.h>
#include <limits.h>

#include "base/assert.h"
#include "engine/core/catalog/catalog_inline.h"
#include "engine/log/batch_deletes.h"
#include "engine/log/batches.h"
#include "engine/log/deferred_batches.h"
#include "engine/log/lane_internal.h"
#include "engine/log/pending.h"
#include "engine/log/write_through.h"
#include "engine/write/admission.h"
#include "engine/write/growth.h"
#include "engine/write/put.h"

static const struct goblin_put_options no_options;

/* An internal result: the item needs a wider header, and the copy does not fit in the cursor. */
#define NEEDS_BLOCK INT_MIN

/* One delete or metadata update. */
struct amend_change {
    const struct goblin_put_options *options; /* condition, if_version, durability, nowait */
    const struct goblin_amendment *amendment; /* NULL: delete the object */
    int64_t shorten_ms;                       /* see gb_amend_shorten; 0: none */
    struct goblin_info *before;               /* out, if not NULL: the object before the change */
    struct gb_cursor *cursor;                 /* allocates a copy of the item with a wider header */
    uint32_t copy_bytes;                      /* out, with NEEDS_BLOCK: the size of that copy */
    int index_memory;                         /* the result of gb_catalog_ensure_memory */
    struct gb_append append;
    uint64_t sequence; /* out: of the record; 0: cancel the record */
};

/* Removes the item from the index, and turns the record that is being appended into its
 * tombstone. */
static void delete_item(struct goblin *store, struct gb_locked *locked, const struct gb_item *item,
                        struct amend_change *change)
{
    struct gb_append *append = &change->append;
    append->record = (struct gb_record){
        .type = GB_RECORD_DELETE,
        .key_len = append->record.key_len,
        .version = atomic_load_explicit(&item->version, memory_order_relaxed),
    };
    /* A RAM-only object is not in the log, so it needs no tombstone. */
    change->sequence = gb_item_ram_only(item) ? 0 : gb_store_next_sequence(store);
    gb_store_forget_locked(store, locked, item);
}

static bool differs(const struct gb_record *a, const struct gb_record *b)
{
    return a->version != b->version || a->expires_ms != b->expires_ms || a->flags != b->flags ||
           a->marks != b->marks;
}

/* Applies the metadata update to the item, and stores the new metadata in the record that is being
 * appended. Returns GOBLIN_OK, NEEDS_BLOCK, or an error if the index has no memory. */
static int apply_update(struct goblin *store, struct gb_locked *locked, struct gb_item *item,
                        struct amend_change *change)
{
    const struct goblin_amendment *amendment = change->amendment;
    struct gb_record *record = &change->append.record;
    gb_item_fill_record(item, record);
    const struct gb_record was = *record;
    if ((amendment->what & GOBLIN_AMEND_EXPIRES) != 0) {
        record->expires_ms = gb_put_expiry(store, amendment->expires_ms);
    }
    /* An odd expiry counts as new, so it is not shortened again (gc/catch_up.h). */
    if (change->shorten_ms > 0 && gb_steady_predates_open(was.expires_ms)) {
        record->expires_ms = gb_steady_shift(was.expires_ms, -change->shorten_ms) | 1;
    }
    if ((amendment->what & GOBLIN_AMEND_FLAGS) != 0) {
        record->flags = amendment->flags;
    }
    if ((amendment->what & GOBLIN_AMEND_VERSION) != 0) {
        record->version = amendment->version;
    }
    record->marks = (uint8_t)((was.marks & ~amendment->marks_clear) | amendment->marks_set);
    if (!differs(record, &was)) {
        return GOBLIN_OK;
    }
    if (change->index_memory < 0 && gb_catalog_would_grow(store, item, record)) {
        return change->index_memory;
    }
    uint64_t sequence = gb_store_next_sequence(store);
    /* A requested version of 0 lets the store choose: it uses the sequence number. */
    bool numbered = (amendment->what & GOBLIN_AMEND_VERSION) != 0 && amendment->version == 0;
    record->version = numbered ? sequence : record->version;
    record->link = atomic_load_explicit(&item->sequence, memory_order_relaxed);
    bool ram_only = gb_item_ram_only(item);
    if (!gb_store_amend_locked(store, locked, item, record, change->cursor)) {
        change->copy_bytes = gb_item_footprint(item) +
                             (uint32_t)gb_align_up(GB_HEADER_WIDE_BYTES - GB_HEADER_SHORT_BYTES, 8);
        return NEEDS_BLOCK;
    }
    change->sequence = ram_only ? 0 : sequence;
    return GOBLIN_OK;
}

/* Checks the condition and performs the change; the key's bucket is locked. An expired object is
 * removed and counts as a miss. Returns an enum goblin_answer, or another result of
 * apply_update. */
static int change_locked(struct goblin *store, struct gb_locked *locked,
                         struct amend_change *change)
{
    const struct gb_append *append = &change->append;
    const struct goblin_slice key = {append->key, append->record.key_len};
    struct gb_unpacked unpacked;
    struct gb_item *item = gb_catalog_find_locked(store, locked, key, &unpacked);
    bool erase = change->amendment == NULL;
    if (item == NULL) {
        /* The log may hold an object that the index has dropped; a delete must cover that too. An
         * ordered one must also cover an object whose removal a crash could undo. */
        if (erase && gb_check_condition(change->options, NULL) == GOBLIN_OK &&
            (atomic_load_explicit(&store->log_has_unindexed, memory_order_relaxed) ||
             gb_order_is_wanted(change->options))) {
            change->sequence = gb_store_next_sequence(store);
        }
        return GOBLIN_MISS;
    }
    struct goblin_info info;
    gb_item_describe(item, &info);
    bool expired = gb_store_expired(store, info.expires_ms);
    if (expired && !erase &&
        gb_batches_may_undo(&store->batches,
                            atomic_load_explicit(&item->sequence, memory_order_relaxed))) {
        /* No tombstone: if a crash undid the batch, it would also delete the previous value. */
        return GOBLIN_MISS;
    }
    if (expired) {
        gb_counters_add_shared(&store->counters, GB_COUNT_left_expired, 1);
        delete_item(store, locked, item, change);
        return GOBLIN_MISS;
    }
    if (change->before != NULL) {
        *change->before = info;
        gb_store_export_info(store, change->before);
    }
    int result = gb_check_condition(change->options, item);
    if (result == GOBLIN_OK && erase) {
        delete_item(store, locked, item, change);
    } else if (result == GOBLIN_OK) {
        result = apply_update(store, locked, item, change);
    }
    return result;
}

/* Begins the append. That does not wait for space on behalf of a delete, so a delete that finds
 * none waits here. */
static int begin_append(struct gb_lane *lane, struct gb_append *append)
{
    int rc = gb_growth_begin_append(lane, append);
    int waited = append->priority == GB_PRIORITY_DELETE ? 0 : -ENOSPC;
    while (rc == -ENOSPC && waited == 0) {
        waited = gb_lane_wait_for_space(lane, GB_PRIORITY_DELETE);
        rc = gb_lane_begin(lane, append);
    }
    /* The wait may have found the error behind the lack of space. */
    return rc == -ENOSPC ? waited : rc;
}

/* Looks the item up again, because the update may have replaced it. */
static void count_access(struct goblin *store, struct gb_locked *locked,
                         const struct gb_append *append)
{
    const struct goblin_slice key = {append->key, append->record.key_len};
    struct gb_unpacked unpacked;
    struct gb_item *item = gb_catalog_find_locked(store, locked, key, &unpacked);
    if (item != NULL) {
        (void)gb_catalog_touch(store, item);
        gb_admission_queue_write(store, item);
    }
}

/* Locks the bucket and performs the change, with as many attempts as its copy of the item needs. */
static int change_item(struct goblin *store, struct gb_lane *lane, uint64_t hash,
                       struct amend_change *change)
{
    bool nowait = change->append.nowait;
    change->cursor = &lane->cursor;
    while (change->cursor != NULL) {
        struct gb_locked locked;
        gb_index_lock(store->index, hash, &locked);
        int result = change_locked(store, &locked, change);
        if (result == GOBLIN_OK && change->amendment != NULL &&
            (change->amendment->what & GOBLIN_AMEND_ACCESS) != 0) {
            count_access(store, &locked, &change->append);
        }
        gb_index_unlock(&locked);
        gb_residency_release_cursor(store, change->cursor);
        if (result != NEEDS_BLOCK) {
            return result;
        }
        change->cursor = gb_lane_acquire_cursor(lane, change->copy_bytes, nowait);
    }
    return nowait ? -EAGAIN : -ENOMEM;
}

/* Removes the object from the index although an error has kept its tombstone from being written. A
 * miss is better than the value that the caller wants deleted. */
static void forget_unrecorded(struct goblin *store, const struct amend_change *change)
{
    struct gb_lookup lookup;
    const struct gb_item *item =
        gb_catalog_lock(store, change->append.key, change->append.record.key_len, &lookup);
    if (item != NULL && gb_check_condition(change->options, item) == GOBLIN_OK) {
        gb_store_note_unindexed(store, item);
        atomic_store(&store->log_has_outdated, true);
        bool removed = gb_store_forget_locked(store, &lookup.locked, item);
        gb_counters_add_shared(&store->counters, GB_COUNT_left_deleted, removed);
    }
    gb_catalog_unlock(&lookup);
}

/* Begins the record, performs the change, and commits or cancels the record; the lane is locked.
 * Sets *serial to the write block to wait for. Returns an enum goblin_answer or an error. */
static int append_change(struct goblin *store, struct gb_lane *lane, uint64_t hash,
                         struct amend_change *change, uint64_t *serial)
{
    GB_ASSERT_LOCKED(&lane->lock);
    bool erase = change->amendment == NULL;
    struct gb_append *append = &change->append;
    int rc = begin_append(lane, append);
    if (rc < 0 && rc != -EAGAIN && erase && gb_pending_is_enabled(store) &&
        (rc != -ENOSPC || !gb_device_can_write(store))) {
        forget_unrecorded(store, change);
    }
    if (rc < 0) {
        return rc;
    }
    rc = gb_deferred_batches_protect(lane, hash, append->nowait);
    if (rc < 0) {
        gb_lane_cancel(lane, append);
        return rc;
    }
    const bool is_ordered = gb_order_is_wanted(change->options);
    if (is_ordered && !gb_order_lock(store, append->nowait)) {
        gb_lane_cancel(lane, append);
        return -EAGAIN;
    }
    int result = change_item(store, lane, hash, change);
    GB_DEV_ASSERT(result >= 0 || change->sequence == 0);
    if (change->sequence != 0 && is_ordered) {
        *serial = gb_order_commit(lane, append, change->sequence, change->options->durability);
        gb_batch_deletes_add(lane, (struct gb_batch_delete){hash, change->sequence});
    } else if (change->sequence != 0) {
        *serial = gb_lane_commit(lane, append, change->sequence);
        if (gb_pending_is_required(store, change->options->durability)) {
            gb_pending_add(lane, append->key, append->record.key_len, change->sequence,
                           append->nowait);
        }
    } else {
        gb_lane_cancel(lane, append);
        /* The result may depend on an earlier record that is not durable yet, so wait for that. */
        *serial = lane->next_serial - 1;
    }
    if (is_ordered) {
        gb_order_unlock(store);
    }
    if (result == GOBLIN_OK) {
        gb_counters_add(&lane->counters, erase ? GB_COUNT_deletes : GB_COUNT_amends, 1);
        gb_counters_add(&lane->counters, GB_COUNT_left_deleted, erase);
    } else if (result == GOBLIN_MISS && erase) {
        gb_key_sample_delete_absent(&store->evictions.sample, hash);
    }
    return result;
}

/* Performs a delete or metadata update, and waits for the requested durability. Returns an enum
 * goblin_answer or an error. */
static int execute_change(struct goblin *store, struct goblin_slice key,
                          struct amend_change *change)
{
    uint64_t hash = gb_index_hash(store->index, key.data, key.len);
    struct gb_lane *lane = gb_store_lane(store, key.data, key.len);
    bool erase = change->amendment == NULL;
    enum goblin_durability durability = change->options->durability;
    change->append.key = key.data;
    change->append.record.key_len = (uint16_t)key.len;
    change->append.nowait = change->options->nowait;
    change->index_memory = erase ? 0 : gb_catalog_ensure_memory(store, 1, 0, change->append.nowait);
    const struct gb_append unused_append = change->append;
    uint64_t serial = 0;
    if (!change->append.nowait) {
        gb_lane_lock(lane);
    } else if (!gb_lane_try_lock(lane)) {
        return gb_would_wait(store);
    }
    int result = append_change(store, lane, hash, change, &serial);
    gb_lane_unlock(lane);
    if (result == -ENOMEM && change->index_memory == -ENOMEM &&
        gb_catalog_overdraw(store, 1) == 0) {
        change->index_memory = 0;
        change->append = unused_append;
        gb_lane_lock(lane);
        result = append_change(store, lane, hash, change, &serial);
        gb_lane_unlock(lane);
    }
    while (result == GB_MUST_SAVE) {
        result = goblin_list_changes(store, false);
        if (result == GOBLIN_OK) {
            change->append = unused_append;
            gb_lane_lock(lane);
            result = append_change(store, lane, hash, change, &serial);
            gb_lane_unlock(lane);
        }
    }
    if (change->append.nowait && result == -EAGAIN) {
        return gb_would_wait(store);
    }
    int rc = 0;
    if (change->append.nowait) {
        rc = change->sequence != 0 ? gb_write_through_finish_nowait(lane, serial) : 0;
        return rc < 0 ? rc : result;
    }
    if (result == GOBLIN_OK && !erase &&
        gb_put_durability(store, durability) == GOBLIN_DURABILITY_SYNCED) {
        /* The whole object must become durable, and its extents may not have been synced. */
        rc = gb_segments_sync_streams(&store->segments);
    }
    /* The absence of the key, or the updated object, may be the work of a batch. The result is then
     * durable only when the whole batch is. */
    if (rc >= 0 && result == (erase ? GOBLIN_MISS : GOBLIN_OK)) {
        rc = gb_batches_make_durable(store, durability);
    }
    if (rc >= 0 && (result == GOBLIN_OK || (erase && result == GOBLIN_MISS))) {
        rc = gb_make_durable(store, lane, serial, durability);
    }
    return rc < 0 ? rc : result;
}

int goblin_delete(struct goblin *store, struct goblin_slice key,
                  const struct goblin_put_options *options)
{
    options = options != NULL ? options : &no_options;
    const struct goblin_put_options plain = gb_delete_options(*options);
    int rc = gb_check_put(store, key, 0, &plain);
    if (rc == 0 && gb_condition_of(options) == GOBLIN_IF_ABSENT) {
        rc = -EINVAL;
    }
    if (rc == 0 && gb_order_is_wanted(options)) {
        rc = gb_order_prepare(store, options->nowait);
    }
    if (rc < 0) {
        return rc == -EAGAIN ? gb_would_wait(store) : rc;
    }
    struct amend_change change = {
        .options = options,
        .append = {.record = {.type = GB_RECORD_DELETE}, .priority = GB_PRIORITY_DELETE},
    };
    const int result = execute_change(store, key, &change);
    if (result >= 0 && change.sequence != 0 && gb_order_is_wanted(options)) {
        rc = gb_order_finish(store, options->durability, options->nowait);
    }
    return rc < 0 ? rc : result;
}

/* A miss and a failed condition need no space. Returns that result, or else -ENOSPC. */
static int result_without_space(struct goblin *store, struct goblin_slice key,
                                const struct amend_change *change)
{
    struct gb_lookup lookup;
    struct goblin_info info = {};
    const struct gb_item *item = gb_catalog_lock(store, key.data, key.len, &lookup);
    int result = GOBLIN_MISS;
    if (item != NULL) {
        gb_item_describe(item, &info);
        if (!gb_store_expired(store, info.expires_ms)) {
            result = gb_check_condition(change->options, item);
        }
    }
    gb_catalog_unlock(&lookup);
    if (result == GOBLIN_CHANGED && change->before != NULL) {
        *change->before = info;
        gb_store_export_info(store, change->before);
    }
    return result == GOBLIN_OK ? -ENOSPC : result;
}

int goblin_amend(struct goblin *store, struct goblin_slice key,
                 const struct goblin_amendment *amendment, struct goblin_info *before)
{
    const unsigned known =
        GOBLIN_AMEND_EXPIRES | GOBLIN_AMEND_FLAGS | GOBLIN_AMEND_VERSION | GOBLIN_AMEND_ACCESS;
    const struct goblin_put_options options = {
        .expires_ms = amendment->expires_ms,
        .marks = amendment->marks_set | amendment->marks_clear,
        .condition = amendment->condition,
        .if_version = amendment->if_version,
        .durability = amendment->durability,
        .nowait = amendment->nowait,
    };
    int rc = gb_check_put(store, key, 0, &options);
    if (rc == 0 && ((amendment->what & ~known) != 0 || options.condition == GOBLIN_IF_ABSENT ||
                    gb_order_is_wanted(&options))) {
        rc = -EINVAL;
    }
    if (rc == 0 && store->admission.ram_max != 0 &&
        gb_put_durability(store, options.durability) > GOBLIN_DURABILITY_NONE) {
        /* A durable update needs the object itself on disk. */
        rc = gb_admission_write(store, key);
    }
    if (rc < 0) {
        return rc;
    }
    const struct amend_change wanted = {
        .options = &options,
        .amendment = amendment,
        .before = before,
        .append = {.record = {.type = GB_RECORD_META}},
    };
    struct amend_change change;
    unsigned tries = 0;
    do {
        change = wanted;
        rc = execute_change(store, key, &change);
    } while (change.sequence == 0 && gb_put_purge_for_retry(store, &rc, &tries));
    return rc == -ENOSPC && change.sequence == 0 ? result_without_space(store, key, &change) : rc;
}

int gb_amend_shorten(struct goblin *store, struct goblin_slice key, int64_t by_ms, bool nowait)
{
    GB_DEV_ASSERT(by_ms > 0);
    static const struct goblin_amendment nothing;
    const struct goblin_put_options options = {.durability = GOBLIN_DURABILITY_NONE,
                                               .nowait = nowait};
    struct amend_change change = {
        .options = &options,
        .amendment = &nothing,
        .shorten_ms = by_ms,
        .append = {.record = {.type = GB_RECORD_META}},
    };
    int rc = execute_change(store, key, &change);
    return rc == GB_MUST_EVICT ? -ENOMEM : rc;
}

int goblin_touch(struct goblin *store, struct goblin_slice key, int64_t expires_ms,
                 enum goblin_durability durability)
{
    const struct goblin_amendment amendment = {.what = GOBLIN_AMEND_EXPIRES | GOBLIN_AMEND_ACCESS,
                                               .expires_ms = expires_ms,
                                               .durability = durability};
    return goblin_amend(store, key, &amendment, NULL);
}
