/*
 * Commits a batch: puts and deletes that take effect atomically (ADR 19).
 *
 * Problem: The keys of a batch are in different lanes and buckets. Readers must see all its changes
 * or none, and so must recovery.
 *
 * Method: The commit locks all the batch's lanes, in order, and ensures that each has space for its
 * part. It checks the conditions and allocates the items in RAM. It then appends the records, each
 * marked as a member of the batch; recovery ignores them unless it finds them all. Even a delete of
 * an absent key gets a record, because a crash may undo the change that removed the key. Finally it
 * locks all buckets and updates all index slots. For an event loop, it only tries the locks, and
 * checks before the first record that no append will wait (log/lane_nowait.c).
 *
 * Invariants: The lanes stay locked from before the sequence numbers are drawn until the batch is
 * visible. So no other writer changes its keys meanwhile, and the records of a key stay in sequence
 * order. A failure after the first record leaves members of an incomplete batch in the log, which
 * VOID records then cancel (log/batches.h).
 */
#include <goblin/batch.h>

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/macros.h"
#include "engine/core/catalog/catalog_inline.h"
#include "engine/disk/config.h"
#include "engine/log/batches.h"
#include "engine/log/deferred_batches.h"
#include "engine/log/lane_internal.h"
#include "engine/log/pending.h"
#include "engine/log/throttle.h"
#include "engine/log/write_through.h"
#include "engine/write/batch_check.h"
#include "engine/write/batch_internal.h"
#include "engine/write/growth.h"
#include "engine/write/put.h"

/* Each change counts this much against gb_config_batch_bytes, besides its key and payload. */
#define FIXED_BYTES 512u
#define TRIES       16u /* attempts, if other writers take the space or a device fails */

/* ---- collecting the changes ----------------------------------------------------------------- */

uint64_t goblin_batch_room(const struct goblin *store)
{
    return gb_config_batch_bytes(&store->options);
}

static bool same_key(const struct gb_batch_member *a, const struct gb_batch_member *b)
{
    return a->change->key.len == b->change->key.len &&
           memcmp(a->change->key.data, b->change->key.data, a->change->key.len) == 0;
}

/* Returns the table slot that holds the member's key, or the empty slot where the key belongs. */
static uint16_t *find_key(const struct gb_batch *batch, const struct gb_batch_member *member)
{
    for (uint64_t at = member->locked.hash;; at++) {
        uint16_t *number = &batch->table[at & batch->table_mask];
        if (*number == 0 || same_key(&batch->members[*number - 1], member)) {
            return number;
        }
    }
}

/* Keeps only the last change of each key. The walk runs backwards, so that is the first one
 * seen. */
static void drop_superseded(struct gb_batch *batch)
{
    GB_DEV_ASSERT(2 * (uint64_t)batch->count <= batch->table_mask + 1);
    uint32_t kept = batch->count;
    for (uint32_t i = batch->count; i > 0; i--) {
        uint16_t *number = find_key(batch, &batch->members[i - 1]);
        if (*number == 0) {
            *number = (uint16_t)i;
        } else {
            batch->members[i - 1].change = NULL;
            kept--;
        }
    }
    if (kept == batch->count) {
        return;
    }
    uint32_t count = 0;
    for (uint32_t i = 0; i < batch->count; i++) {
        if (batch->members[i].change != NULL) {
            batch->members[count++] = batch->members[i];
        }
    }
    GB_DEV_ASSERT(count == kept);
    batch->count = count;
}

/* Adds up the space that the members need in their lanes and in RAM. A batch of only deletes may
 * use the segments reserved for deletes. Returns GOBLIN_ETOOBIG if the batch exceeds its limit. */
static int measure_batch(struct gb_batch *batch)
{
    struct goblin *store = batch->store;
    uint64_t space = 0;
    batch->priority = GB_PRIORITY_DELETE;
    for (uint32_t i = 0; i < batch->count; i++) {
        const struct gb_batch_member *member = &batch->members[i];
        uint64_t len = gb_batch_payload_len(member);
        space += 2 * (uint64_t)gb_batch_key_len(member) + len + FIXED_BYTES +
                 (len > GB_PACKED_MAX ? GB_BLOCK : 0);
        batch->bytes += gb_batch_key_len(member) + len;
        batch->lanes |= 1u << member->lane->number;
        gb_load_add(&batch->loads[member->lane->number], &member->record);
        if (!member->change->remove) {
            uint32_t resident = gb_residency_initial(store, len);
            batch->priority = GB_PRIORITY_PLAIN;
            batch->bare_bytes += gb_align_up(GB_HEADER_WIDE_BYTES + gb_batch_key_len(member), 8);
            batch->resident_bytes += resident;
            batch->index.keys++;
            batch->index.key_bytes += gb_batch_key_len(member);
        }
    }
    return space > goblin_batch_room(store) ? GOBLIN_ETOOBIG : 0;
}

static void fill_record(struct gb_batch_member *member)
{
    const struct goblin_put_options *options = member->options;
    const struct goblin_change *change = member->change;
    member->record =
        (struct gb_record){.type = GB_RECORD_DELETE, .key_len = (uint16_t)change->key.len};
    if (!change->remove) {
        member->record = (struct gb_record){
            .type = GB_RECORD_PUT,
            .key_len = (uint16_t)change->key.len,
            .meta_len = (uint16_t)options->meta.len,
            .marks = options->marks,
            .flags = options->flags,
            .version = options->version,
            .size = gb_batch_payload_len(member),
            .expires_ms = gb_put_expiry(member->lane->store, options->expires_ms),
        };
    }
}

/* Creates the members from the caller's changes. Returns 0 or GOBLIN_ETOOBIG. */
static int build_members(struct gb_batch *batch)
{
    size_t count = batch->change_count;
    memset(batch->members, 0, count * sizeof(*batch->members));
    memset(batch->table, 0, (batch->table_mask + 1) * sizeof(*batch->table));
    batch->count = (uint32_t)count;
    for (size_t i = 0; i < count; i++) {
        struct gb_batch_member *member = &batch->members[i];
        struct goblin_change *change = &batch->changes[i];
        member->change = change;
        member->options = gb_batch_options(change);
        if (gb_order_is_wanted(member->options)) {
            batch->is_ordered = true;
        }
        member->locked.hash = gb_index_hash(batch->store->index, change->key.data, change->key.len);
        member->lane = gb_store_lane(batch->store, change->key.data, change->key.len);
        gb_index_prefetch(batch->store->index, member->locked.hash);
        fill_record(member);
    }
    drop_superseded(batch);
    return measure_batch(batch);
}

static bool is_short(const struct gb_batch *batch)
{
    return batch->change_count <= GOBLIN_BATCH_SHORT_MAX &&
           batch->bytes <= GOBLIN_BATCH_SHORT_BYTES;
}

/* Returns whether, in store mode, the batch adds neither objects nor bytes in total. */
static bool may_use_reserve(const struct gb_batch *batch)
{
    struct gb_growth growth = {};
    for (uint32_t i = 0; i < batch->count; i++) {
        gb_growth_add(&growth, batch->store, batch->members[i].change->key,
                      &batch->members[i].record);
    }
    return gb_growth_may_use_reserve(&growth, batch->store);
}

/* ---- lanes ----------------------------------------------------------------------------------- */

static bool has_lane(const struct gb_batch *batch, unsigned number)
{
    return (batch->lanes >> number & 1) != 0;
}

/* Unlocks the lanes of a mask, and then the batches. */
static void unlock_lanes(struct goblin *store, uint32_t lanes)
{
    for (; lanes != 0; lanes &= lanes - 1) {
        gb_lane_unlock(&store->lanes[__builtin_ctz(lanes)]);
    }
    (void)pthread_rwlock_unlock(&store->batches.lock);
}

/* Takes the lock of the batches, then the batch's lanes in order. Returns a mask of the lanes that
 * have no space for their part. The locks are held in any case. */
static uint32_t lock_lanes(struct gb_batch *batch)
{
    struct goblin *store = batch->store;
    uint32_t full_lanes = 0;
    /* Two batches must not count on the same memory, unless that is as little as for puts. */
    int rc = EBUSY;
    if (is_short(batch) && !gb_budget_is_tight(store)) {
        rc = gb_batches_share_lock_soon(store);
    }
    if (rc != 0) {
        (void)pthread_rwlock_wrlock(&store->batches.lock);
    }
    if (batch->index.keys > 0) {
        batch->index.result =
            gb_catalog_ensure_memory(store, batch->index.keys, batch->index.key_bytes,
                                     batch->index.source == GB_INDEX_FREE_MEMORY);
    }
    if (batch->index.result == -ENOMEM && may_use_reserve(batch)) {
        batch->index.result = gb_catalog_overdraw(store, batch->index.keys);
    }
    for (unsigned i = 0; i < store->lane_count; i++) {
        if (has_lane(batch, i)) {
            struct gb_lane *lane = &store->lanes[i];
            gb_lane_lock(lane);
            (void)gb_lane_rescue(lane); /* first append the records of failed blocks again */
            full_lanes |= gb_lane_load_fits(lane, &batch->loads[i], batch->priority) ? 0 : 1u << i;
        }
    }
    return full_lanes;
}

/* Waits until the lane has space for its part. Call with no lock held: the cleaner may need any
 * lane. */
static int wait_for_space(struct gb_batch *batch, struct gb_lane *lane)
{
    const struct gb_load *load = &batch->loads[lane->number];
    gb_lane_lock(lane);
    bool shrinks = batch->priority == GB_PRIORITY_PLAIN && may_use_reserve(batch);
    int rc = shrinks && gb_lane_is_full(lane) ? -ENOSPC
                                              : gb_lane_make_space(lane, load, batch->priority);
    if (rc == -ENOSPC && batch->priority == GB_PRIORITY_DELETE) {
        rc = gb_lane_wait_for_space(lane, GB_PRIORITY_DELETE);
        rc = rc == 0 || rc == -ENOSPC ? gb_lane_make_space(lane, load, batch->priority) : rc;
    } else if (rc == -ENOSPC && shrinks) {
        batch->priority = GB_PRIORITY_SHRINK;
        rc = gb_lane_make_space(lane, load, batch->priority);
    }
    gb_lane_unlock(lane);
    return rc;
}

/* ---- conditions ----------------------------------------------------------------------------- */

/* Evaluates the condition of `change`, and sets *version to that of the key's item, or to 0. */
static int evaluate(struct goblin *store, const struct goblin_change *change, uint64_t *version)
{
    const struct goblin_slice key = change->key;
    struct gb_lookup lookup;
    const struct gb_item *old = gb_catalog_lock(store, key.data, key.len, &lookup);
    *version = old != NULL ? atomic_load_explicit(&old->version, memory_order_relaxed) : 0;
    if (old != NULL && gb_store_expired(store, gb_item_expiry(old))) {
        old = NULL;
    }
    int result = gb_check_condition(gb_batch_options(change), old);
    gb_catalog_unlock(&lookup);
    return result;
}

/* Protects the deferred batches on which the conditions, and what the changes keep, may rest. */
static int protect_sources(const struct gb_batch *batch)
{
    struct goblin *store = batch->store;
    int rc = 0;
    for (size_t i = 0; rc >= 0 && i < batch->change_count; i++) {
        const struct goblin_slice key = batch->changes[i].key;
        if (gb_condition_of(gb_batch_options(&batch->changes[i])) != GOBLIN_ALWAYS) {
            rc = gb_deferred_batches_protect(gb_store_lane(store, key.data, key.len),
                                             gb_index_hash(store->index, key.data, key.len),
                                             batch->nowait);
        }
    }
    return rc;
}

/* Checks every condition, also that of a change which a later one supersedes. The lanes are locked,
 * so until the batch is published its keys can only expire or be evicted. */
static int check_conditions(struct gb_batch *batch)
{
    for (size_t i = 0; i < batch->change_count; i++) {
        struct goblin_change *change = &batch->changes[i];
        uint64_t version = 0;
        int result = gb_condition_of(gb_batch_options(change)) == GOBLIN_ALWAYS
                         ? GOBLIN_OK
                         : evaluate(batch->store, change, &version);
        if (result != GOBLIN_OK) {
            change->version = version;
            batch->which = i;
            return result;
        }
    }
    return GOBLIN_OK;
}

/* Returns 0 if the index has memory for the batch or needs no more, and otherwise the error. */
static int check_index_memory(struct gb_batch *batch)
{
    bool grows = false;
    for (uint32_t i = 0; batch->index.result < 0 && !grows && i < batch->count; i++) {
        const struct gb_batch_member *member = &batch->members[i];
        struct gb_lookup lookup;
        const struct gb_item *old = gb_catalog_lock(batch->store, member->change->key.data,
                                                    gb_batch_key_len(member), &lookup);
        grows =
            !member->change->remove && gb_catalog_would_grow(batch->store, old, &member->record);
        gb_catalog_unlock(&lookup);
    }
    if (!grows) {
        return 0;
    }
    batch->index.source = GB_INDEX_ANY_MEMORY;
    return batch->index.result;
}

/* The lanes are locked, so no metadata update can come before the member is published. */
static void keep_expiry(struct goblin *store, struct gb_batch_member *member)
{
    struct gb_lookup lookup;
    const struct gb_item *old =
        gb_catalog_lock(store, member->change->key.data, gb_batch_key_len(member), &lookup);
    if (old != NULL) {
        member->record.expires_ms = gb_item_expiry(old);
    }
    gb_catalog_unlock(&lookup);
}

/* Resets the records for a new attempt. A tombstone gets the version of the object that it
 * deletes. */
static void prepare_records(struct gb_batch *batch)
{
    for (uint32_t i = 0; i < batch->count; i++) {
        struct gb_batch_member *member = &batch->members[i];
        fill_record(member);
        if (member->change->remove) {
            (void)evaluate(batch->store, member->change, &member->record.version);
        } else if ((gb_batch_options(member->change)->condition & GOBLIN_KEEP_EXPIRY) != 0) {
            keep_expiry(batch->store, member);
        }
    }
}

/* ---- items in RAM ---------------------------------------------------------------------------- */

static void release_items(struct gb_batch *batch)
{
    for (uint32_t i = 0; i < batch->count; i++) {
        struct gb_batch_member *member = &batch->members[i];
        if (member->item != NULL) {
            gb_arena_hold(&batch->store->arena, member->item, -1);
            member->item = NULL;
        }
    }
}

/* Returns how much of the arena a batch may keep from the clock hand: a quarter. */
static uint64_t share_of_ram(const struct goblin *store)
{
    return (uint64_t)atomic_load(&store->arena.allowed) * store->arena.block_bytes / 4;
}

/* Allocates and holds the item of a put, without resident bytes if `bare`. Returns NULL if RAM is
 * short. */
static struct gb_item *alloc_item(const struct gb_batch *batch,
                                  const struct gb_batch_member *member, bool bare)
{
    struct goblin *store = batch->store;
    const struct goblin_put_options waiting = {.nowait = batch->nowait};
    const struct goblin_put_options *options = member->options;
    const struct goblin_slice value = member->change->value;
    struct gb_publication publication = {
        .lane = member->lane,
        .append = {.record = member->record, .key = member->change->key.data},
        .options = &waiting,
        .form = GB_FORM_DIRECT,
        .object_size = member->record.size,
        .resident_parts = {options->meta.data, value.data},
        .resident_len = {bare ? 0 : options->meta.len, bare ? 0 : value.len},
    };
    struct gb_item *item = gb_publish_alloc_item(store, &publication);
    if (item != NULL && !publication.holds_block) {
        gb_arena_hold(&store->arena, item, 1);
    }
    return item;
}

/* Allocates the items of all puts. If one does not fit, releases the others and returns false;
 * they are then dead, and the clock hand frees them. */
static bool alloc_all_items(struct gb_batch *batch, bool bare)
{
    for (uint32_t i = 0; i < batch->count; i++) {
        struct gb_batch_member *member = &batch->members[i];
        GB_DEV_ASSERT(member->item == NULL);
        if (member->change->remove) {
            continue;
        }
        member->item = alloc_item(batch, member, bare);
        if (member->item == NULL) {
            release_items(batch);
            return false;
        }
    }
    return true;
}

/* Gives the puts items with resident bytes if the batch's share of RAM allows that. Otherwise the
 * packed index does without items, and the hashed index gets bare ones. Returns 0 or -ENOMEM. */
static int alloc_items(struct gb_batch *batch)
{
    struct goblin *store = batch->store;
    uint64_t share = share_of_ram(store);
    uint64_t max_resident_bytes = gb_budget_is_tight(store) ? store->arena.block_bytes : share;
    bool with_values = batch->bare_bytes + batch->resident_bytes <= share &&
                       batch->resident_bytes <= max_resident_bytes;
    if (with_values && alloc_all_items(batch, false)) {
        return 0;
    }
    if (with_values && batch->nowait) {
        return -EAGAIN; /* a caller that may wait can get that memory */
    }
    if (!gb_catalog_needs_item(store, &(struct gb_shape){.resident = 0})) {
        return 0;
    }
    return batch->bare_bytes <= share && alloc_all_items(batch, true) ? 0 : -ENOMEM;
}

/* ---- records --------------------------------------------------------------------------------- */

/* Appends the record of member `number` of the batch `first`. Returns -EAGAIN if the lane would
 * have to switch segments. */
static int append_record(struct gb_batch *batch, struct gb_batch_member *member, uint64_t first,
                         uint32_t number)
{
    GB_ASSERT_LOCKED(&member->lane->lock);
    const struct goblin_put_options *options = member->options;
    const struct goblin_slice value = member->change->value;
    bool put = !member->change->remove;
    struct gb_record *record = &member->record;
    record->members = batch->count;
    record->member = number;
    record->link = first;
    record->sequence = first + number;
    if (batch->is_ordered && number == 0) {
        gb_order_mark(batch->store, record, batch->count, batch->buffered);
    }
    record->version = record->version == 0 ? record->sequence : record->version;
    struct gb_append append = {
        .record = *record,
        .key = member->change->key.data,
        .parts = {put ? options->meta.data : NULL, put ? value.data : NULL},
        .part_len = {put ? options->meta.len : 0, put ? value.len : 0},
        /* The whole load has been checked against the part of the reserve that it may use. */
        .priority = batch->priority == GB_PRIORITY_SHRINK ? GB_PRIORITY_DELETE : batch->priority,
        .nowait = batch->nowait,
        .same_segment = true,
    };
    int rc = gb_lane_begin(member->lane, &append);
    if (rc < 0) {
        return rc;
    }
    batch->appended_lanes |= 1u << member->lane->number;
    member->place = gb_place(member->lane->segment->slot, append.layout.payload_offset);
    batch->serials[member->lane->number] = gb_lane_commit(member->lane, &append, record->sequence);
    return 0;
}

/* Registers the attempt as failed, so that the lanes that have some of its records get a VOID. */
static void void_attempt(struct gb_batch *batch, uint64_t first)
{
    GB_DEV_ASSERT((batch->appended_lanes & ~batch->lanes) == 0);
    if (batch->appended_lanes != 0) {
        gb_batches_fail(batch->store, first, batch->appended_lanes);
    }
}

/* Draws consecutive sequence numbers and appends all records. Sets *first to the first of those
 * numbers, which identifies the batch. */
static int append_records(struct gb_batch *batch, uint64_t *first)
{
    struct goblin *store = batch->store;
    *first = atomic_fetch_add_explicit(&store->sequence, batch->count, memory_order_relaxed) + 1;
    batch->appended_lanes = 0;
    int rc = gb_batches_reserve_failure(store, batch->nowait);
    for (uint32_t i = 0; rc == 0 && i < batch->count; i++) {
        rc = append_record(batch, &batch->members[i], *first, i);
    }
    return rc;
}

/* ---- commit ---------------------------------------------------------------------------------- */

static void mark_as_deferred(const struct gb_batch *batch)
{
    const uint64_t serial = gb_deferred_batches_draw(batch->store);
    for (uint32_t i = 0; i < batch->count; i++) {
        const struct gb_batch_member *member = &batch->members[i];
        gb_deferred_batches_mark(member->lane, member->locked.hash, serial);
    }
}

/* Appends the records and publishes the items. Returns GOBLIN_OK or an error. */
static int write_members(struct gb_batch *batch)
{
    struct goblin *store = batch->store;
    uint64_t first = 0;
    int rc = append_records(batch, &first);
    if (rc >= 0) {
        rc = gb_batch_publish(batch);
    }
    release_items(batch);
    if (rc < 0) {
        void_attempt(batch, first);
        return rc;
    }
    gb_batches_appended(store, first, batch->count);
    for (uint32_t i = 0; batch->buffered && i < batch->count; i++) {
        const struct gb_batch_member *member = &batch->members[i];
        gb_pending_add(member->lane, member->change->key.data, gb_batch_key_len(member), first + i,
                       batch->nowait);
        /* Changes in other lanes may rest on the batch before this call has waited for the drive.
         */
        if (gb_write_through_is_on(member->lane)) {
            gb_write_through_note_unprotected(member->lane);
        }
    }
    if (batch->buffered && batch->nowait && store->options.defer_listing) {
        mark_as_deferred(batch);
    }
    if (batch->is_ordered) {
        gb_order_advance(store, first);
    }
    gb_counters_add(&batch->members[0].lane->counters, GB_COUNT_batches, 1);
    return GOBLIN_OK;
}

/* Makes one attempt; the lanes are locked and have space. Returns an enum goblin_answer or an
 * error, which is -EAGAIN if a device failed meanwhile or the index must free memory first. */
static int commit_locked(struct gb_batch *batch)
{
    struct goblin *store = batch->store;
    int rc = protect_sources(batch);
    if (rc < 0) {
        return rc;
    }
    const int result = check_conditions(batch);
    if (result != GOBLIN_OK) {
        return result;
    }
    prepare_records(batch);
    rc = check_index_memory(batch);
    if (rc >= 0) {
        rc = alloc_items(batch);
    }
    if (rc < 0) {
        return rc;
    }
    if (!batch->is_ordered) {
        return write_members(batch);
    }
    if (!gb_order_lock(store, batch->nowait)) {
        release_items(batch);
        return -EAGAIN;
    }
    rc = write_members(batch);
    gb_order_unlock(store);
    return rc;
}

/* Repeats the attempt up to TRIES times, and waits for space in between with the lanes unlocked. */
static int commit_with_retries(struct gb_batch *batch)
{
    struct goblin *store = batch->store;
    int rc = -EAGAIN;
    for (unsigned i = 0; rc == -EAGAIN && i < TRIES; i++) {
        uint32_t full_lanes = lock_lanes(batch);
        rc = full_lanes == 0 ? commit_locked(batch) : -EAGAIN;
        unlock_lanes(store, batch->lanes);
        for (unsigned lane = 0; rc == -EAGAIN && lane < store->lane_count; lane++) {
            int waited = full_lanes >> lane & 1 ? wait_for_space(batch, &store->lanes[lane]) : 0;
            rc = waited < 0 ? waited : rc;
        }
    }
    if (rc == -EAGAIN) {
        return store->options.mode != GOBLIN_MODE_CACHE ? -ENOSPC : -EIO;
    }
    return rc;
}

/* Waits for the requested durability. Starts the writes of all lanes before it waits for any. */
static int make_durable(struct gb_batch *batch, enum goblin_durability durability)
{
    struct goblin *store = batch->store;
    int rc = 0;
    for (unsigned i = 0; i < store->lane_count; i++) {
        if (has_lane(batch, i) && gb_put_durability(store, durability) > GOBLIN_DURABILITY_NONE) {
            (void)gb_lane_flush(&store->lanes[i], 0);
        }
    }
    for (unsigned i = 0; i < store->lane_count; i++) {
        if (has_lane(batch, i)) {
            int made = gb_make_durable(store, &store->lanes[i], batch->serials[i], durability);
            rc = rc < 0 ? rc : made;
        }
    }
    return rc;
}

/* Commits the batch and waits for its durability. First settles earlier batches if too many members
 * have accumulated, and submits to throttling. */
static int execute_batch(struct gb_batch *batch, enum goblin_durability durability)
{
    struct goblin *store = batch->store;
    int rc = gb_order_prepare(store, false);
    if (rc < 0) {
        return rc;
    }
    if (batch->priority == GB_PRIORITY_PLAIN) {
        gb_throttle_wait(store, batch->bytes);
    }
    int result = commit_with_retries(batch);
    for (unsigned tries = 0; gb_put_purge_for_retry(store, &result, &tries);) {
        result = commit_with_retries(batch);
    }
    if (result == GOBLIN_OK) {
        rc = make_durable(batch, durability);
    }
    if (result == GOBLIN_OK && rc >= 0 && batch->is_ordered) {
        rc = gb_order_finish(store, durability, false);
    }
    return rc < 0 ? rc : result;
}

/* Locks the lanes if that needs no wait and each is ready for its part. Returns the mask of the
 * locked ones, which is all of the batch's if it can go on. */
static uint32_t try_lock_lanes(struct gb_batch *batch)
{
    uint32_t locked = 0;
    for (uint32_t left = batch->lanes; left != 0; left &= left - 1) {
        struct gb_lane *lane = &batch->store->lanes[__builtin_ctz(left)];
        if (!gb_lane_try_lock(lane)) {
            break;
        }
        if (!gb_lane_is_ready_for(lane, &batch->loads[lane->number], batch->priority)) {
            gb_lane_unlock(lane);
            break;
        }
        locked |= 1u << lane->number;
    }
    return locked;
}

/* Makes one attempt, if nothing in it would wait. Returns an enum goblin_answer, or any error if it
 * has changed nothing. */
static int commit_nowait(struct gb_batch *batch)
{
    struct goblin *store = batch->store;
    const uint64_t throttled_bytes = batch->priority == GB_PRIORITY_PLAIN ? batch->bytes : 0;
    if (!is_short(batch) || gb_order_prepare(store, true) < 0 ||
        (throttled_bytes > 0 && gb_throttle_would_wait(store, throttled_bytes)) ||
        pthread_rwlock_tryrdlock(&store->batches.lock) != 0) {
        return -EAGAIN;
    }
    if (batch->index.keys > 0) {
        batch->index.result =
            gb_catalog_ensure_memory(store, batch->index.keys, batch->index.key_bytes, true);
    }
    const uint32_t locked = try_lock_lanes(batch);
    const int result = locked == batch->lanes ? commit_locked(batch) : -EAGAIN;
    unlock_lanes(store, locked);
    if (result == GOBLIN_OK) {
        gb_throttle_spend(store, throttled_bytes);
    }
    return result;
}

static int execute_nowait(struct gb_batch *batch)
{
    struct goblin *store = batch->store;
    const int result = commit_nowait(batch);
    if (result < 0) {
        return gb_would_wait(store);
    }
    if (result != GOBLIN_OK) {
        return result;
    }
    int rc = 0;
    for (uint32_t left = batch->lanes; rc >= 0 && left != 0; left &= left - 1) {
        const int number = __builtin_ctz(left);
        rc = gb_write_through_finish_nowait(&store->lanes[number], batch->serials[number]);
    }
    if (rc >= 0 && batch->is_ordered) {
        rc = gb_order_finish(store, GOBLIN_DURABILITY_NONE, true);
    }
    return rc < 0 ? rc : GOBLIN_OK;
}

/* Commits a batch whose arrays have their memory. */
static int build_and_execute(struct gb_batch *batch, enum goblin_durability durability)
{
    const int rc = build_members(batch);
    if (rc < 0) {
        return rc;
    }
    batch->buffered = gb_pending_is_required(
        batch->store,
        batch->is_ordered ? gb_order_protection(batch->store, durability) : durability);
    if (batch->nowait) {
        return execute_nowait(batch);
    }
    return execute_batch(batch, durability);
}

static int commit_from_stack(struct gb_batch *batch, enum goblin_durability durability)
{
    struct gb_batch_member members[GOBLIN_BATCH_SHORT_MAX];
    struct gb_locked *locks[GOBLIN_BATCH_SHORT_MAX];
    uint16_t table[4 * GOBLIN_BATCH_SHORT_MAX];
    GB_ASSERT(batch->table_mask < GB_ARRAY_LEN(table));
    batch->members = members;
    batch->locks = locks;
    batch->table = table;
    const int rc = build_and_execute(batch, durability);
    batch->members = NULL;
    batch->locks = NULL;
    batch->table = NULL;
    return rc;
}

static int commit_from_heap(struct gb_batch *batch, enum goblin_durability durability)
{
    batch->members = malloc(batch->change_count * sizeof(*batch->members));
    batch->locks = malloc(batch->change_count * sizeof(struct gb_locked *));
    batch->table = malloc((batch->table_mask + 1) * sizeof(*batch->table));
    int rc = -ENOMEM;
    if (batch->members != NULL && batch->locks != NULL && batch->table != NULL) {
        rc = build_and_execute(batch, durability);
    }
    free(batch->members);
    free(batch->locks);
    free(batch->table);
    return rc;
}

static int commit_changes(struct goblin *store, struct goblin_change *changes, size_t count,
                          enum goblin_durability durability, size_t *which, bool nowait)
{
    size_t unused = 0;
    which = which != NULL ? which : &unused;
    if (nowait && count > GOBLIN_BATCH_SHORT_MAX) {
        *which = GB_BATCH_NO_CHANGE;
        return gb_store_is_inherited(store) ? GOBLIN_EFORKED : gb_would_wait(store);
    }
    int rc = gb_batch_check(store, changes, count, durability, which);
    if (rc < 0 || count == 0) {
        return rc < 0 ? rc : GOBLIN_OK;
    }
    struct gb_batch batch = {
        .store = store,
        .changes = changes,
        .change_count = count,
        .nowait = nowait,
        .table_mask = (UINT64_C(4) << (63 - __builtin_clzll(count))) - 1, /* at most half full */
        .which = GB_BATCH_NO_CHANGE,
    };
    if (count <= GOBLIN_BATCH_SHORT_MAX) {
        rc = commit_from_stack(&batch, durability);
    } else {
        rc = commit_from_heap(&batch, durability);
    }
    *which = batch.which;
    return rc;
}

int goblin_batch_commit(struct goblin *store, struct goblin_change *changes, size_t count,
                        enum goblin_durability durability, size_t *which)
{
    return commit_changes(store, changes, count, durability, which, false);
}

int goblin_batch_try_commit(struct goblin *store, struct goblin_change *changes, size_t count,
                            size_t *which)
{
    return commit_changes(store, changes, count, GOBLIN_DURABILITY_NONE, which, true);
}
