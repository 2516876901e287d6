/*
 * Implements put and stat, and the publishing step that makes a new record the value of its key.
 * "The write path" in ARCHITECTURE.md lists the steps.
 */
#include "engine/write/put.h"

#include <errno.h>
#include <string.h>

#include "base/assert.h"
#include "engine/core/catalog/catalog_inline.h"
#include "engine/log/deferred_batches.h"
#include "engine/log/pending.h"
#include "engine/log/throttle.h"
#include "engine/log/write_through.h"
#include "engine/util/prefetch.h"
#include "engine/util/rcu.h"
#include "engine/write/admission.h"
#include "engine/write/growth.h"

#define PURGES_MAX 3u /* for one write */

static const struct goblin_put_options no_options;

#define KEEP_BITS (GOBLIN_KEEP_EXPIRY | GOBLIN_KEEP_FLAGS | GOBLIN_KEEP_MARKS)

static bool is_emptied(const struct goblin_put_options *options, const struct gb_item *item)
{
    if ((options->condition & GOBLIN_IF_NOT_EMPTY) == 0) {
        return false;
    }
    struct goblin_info info;
    gb_item_describe(item, &info);
    return info.size == 0;
}

int gb_check_condition(const struct goblin_put_options *options, const struct gb_item *item)
{
    switch (gb_condition_of(options)) {
    case GOBLIN_ALWAYS:
        return GOBLIN_OK;
    case GOBLIN_IF_ABSENT:
        return item == NULL ? GOBLIN_OK : GOBLIN_EXISTS;
    case GOBLIN_IF_PRESENT:
        return item != NULL ? GOBLIN_OK : GOBLIN_MISS;
    case GOBLIN_IF_VERSION:
    default: /* with further bits */
        if (item == NULL) {
            return (options->condition & GOBLIN_OR_ABSENT) != 0 ? GOBLIN_OK : GOBLIN_MISS;
        }
        uint64_t version = atomic_load_explicit(&item->version, memory_order_relaxed);
        return version == options->if_version && !is_emptied(options, item) ? GOBLIN_OK
                                                                            : GOBLIN_CHANGED;
    }
}

static bool is_valid_condition(unsigned condition)
{
    return condition <= GOBLIN_IF_VERSION ||
           (condition & ~(KEEP_BITS | GOBLIN_IF_NOT_EMPTY)) == GOBLIN_IF_VERSION;
}

int gb_check_put(const struct goblin *store, struct goblin_slice key, uint64_t value_len,
                 const struct goblin_put_options *options)
{
    if (gb_store_is_inherited(store)) {
        return GOBLIN_EFORKED;
    }
    if (store->options.read_only) {
        return -EROFS;
    }
    if (options->meta.len > GOBLIN_META_MAX) {
        return GOBLIN_EMETA;
    }
    if (options->marks > GOBLIN_MARKS || !is_valid_condition(gb_condition_of(options)) ||
        (unsigned)options->durability > GOBLIN_DURABILITY_SYNCED ||
        (options->nowait &&
         gb_put_durability(store, options->durability) > GOBLIN_DURABILITY_NONE)) {
        return -EINVAL;
    }
    /* A value may fill at most 7/8 of the segments. */
    uint64_t usable = (store->segments.count - store->segments.count / 8) *
                      (store->segments.segment_bytes - GB_SEGMENT_HEADER - GB_SEGMENT_TRAILER);
    if (value_len > GB_SIZE_MASK - GOBLIN_META_MAX || value_len > usable) {
        return GOBLIN_ETOOBIG;
    }
    return gb_check_key(key);
}

/* ---- publishing ---------------------------------------------------------------------------- */

/* Allocates `bytes` in the arena, from the lane's block if possible. Returns NULL if RAM is
 * short. */
static struct gb_item *alloc_bytes(struct goblin *store, struct gb_publication *publication,
                                   uint32_t bytes)
{
    struct gb_arena *arena = &store->arena;
    struct gb_lane *lane = publication->lane;
    struct gb_cursor *cursor = &lane->cursor;
    if (!gb_cursor_fits(arena, cursor, bytes)) {
        cursor = bytes <= gb_arena_item_max(arena)
                     ? gb_lane_acquire_cursor(lane, bytes, publication->options->nowait)
                     : NULL;
    }
    if (cursor == NULL) {
        return NULL;
    }
    struct gb_item *item = gb_arena_item(arena, gb_cursor_alloc(arena, cursor, bytes));
    publication->holds_block = cursor != &lane->cursor;
    if (publication->holds_block) {
        gb_arena_hold(arena, item, 1);
        gb_residency_release_cursor(store, cursor);
    }
    return item;
}

struct gb_item *gb_publish_alloc_item(struct goblin *store, struct gb_publication *publication)
{
    GB_ASSERT_LOCKED(&publication->lane->lock);
    const struct gb_record *record = &publication->append.record;
    /* The item of a streamed object holds its list of extents between key and resident bytes. */
    uint32_t side = publication->form == GB_FORM_EXTENTS
                        ? GB_EXTENTS_HEADER + record->extent_count * GB_EXTENT_SIZE
                        : 0;
    uint64_t available = publication->resident_len[0] + publication->resident_len[1];
    uint64_t wanted =
        gb_max(gb_residency_initial(store, publication->object_size), publication->resident_min);
    uint32_t resident = (uint32_t)gb_min(wanted, available);
    if (resident >
        gb_arena_item_max(&store->arena) - GB_HEADER_WIDE_BYTES - record->key_len - side) {
        /* Too large for an arena block. A moved object loses its span and must be promoted
         * again. */
        resident =
            (uint32_t)gb_min(gb_residency_initial(store, publication->object_size), available);
    }
    /* A first expiry would copy an item with the short header. That halves the time for which
     * RAM-only values can wait for a get. */
    bool is_costly_to_copy = publication->ram_only && resident > 4 * GB_HEADER_WIDE_BYTES;
    const struct gb_shape shape = {
        .size = publication->object_size,
        .key_len = record->key_len,
        .side_len = side,
        .resident = resident,
        /* A relocation learns its metadata only when it publishes, so it needs the wide header. */
        .plain =
            publication->source_sequence == 0 && !is_costly_to_copy && gb_record_is_plain(record),
    };
    struct gb_item *item = alloc_bytes(store, publication, gb_shape_footprint(&shape));
    if (item == NULL) {
        return NULL;
    }
    gb_item_init_shape(item, &shape);
    unsigned char *to = gb_item_key(item);
    memcpy(to, publication->append.key, record->key_len);
    to += record->key_len;
    if (side > 0) {
        gb_store_le64(to, record->extent_count);
        memcpy(to + GB_EXTENTS_HEADER, publication->append.extents, side - GB_EXTENTS_HEADER);
        to += side;
    }
    for (unsigned i = 0; i < 2 && resident > 0; i++) {
        uint32_t n = (uint32_t)gb_min(resident, publication->resident_len[i]);
        if (n > 0) {
            memcpy(to, publication->resident_parts[i], n);
        }
        to += n;
        resident -= n;
    }
    gb_prefetch_for_write(to, gb_shape_footprint(&shape));
    return item;
}

/* Returns GOBLIN_OK if the publication may replace `old`, the key's current item or NULL. A
 * relocation requires the object that it copied. For a put's condition, an expired object counts as
 * absent. Returns an error if the index has no memory for the object. */
static int check_publication(struct goblin *store, const struct gb_publication *publication,
                             const struct gb_item *old)
{
    if (publication->source_sequence != 0) {
        bool same = old != NULL && atomic_load_explicit(&old->sequence, memory_order_relaxed) ==
                                       publication->source_sequence;
        return same ? GOBLIN_OK : GOBLIN_CHANGED;
    }
    bool expired = old != NULL && gb_store_expired(store, gb_item_expiry(old));
    int result = gb_check_condition(publication->options, expired ? NULL : old);
    if (result == GOBLIN_OK && publication->index_memory < 0 &&
        gb_catalog_would_grow(store, old, &publication->append.record)) {
        return publication->index_memory;
    }
    return result;
}

/* Locks the key's bucket and checks the condition. If it holds, draws *sequence, completes the item
 * and points the index at it, which makes the value visible. Returns an enum goblin_answer, or an
 * error if the index has no memory. */
static int update_index(struct goblin *store, struct gb_publication *publication,
                        struct gb_item *item, uint64_t *sequence)
{
    struct gb_append *append = &publication->append;
    const struct goblin_slice key = {append->key, append->record.key_len};
    struct gb_locked locked;
    struct gb_unpacked unpacked;
    gb_index_lock(store->index, publication->hash, &locked);
    const struct gb_item *old = gb_catalog_find_locked(store, &locked, key, &unpacked);
    int result = check_publication(store, publication, old);
    publication->version =
        old != NULL ? atomic_load_explicit(&old->version, memory_order_relaxed) : 0;
    if (result == GOBLIN_OK) {
        *sequence = gb_store_next_sequence(store);
        if (publication->source_sequence == 0 && append->record.version == 0) {
            append->record.version = *sequence;
        }
        uint8_t access_count = 0;
        /* A relocation keeps the object's current metadata and access count. */
        if (publication->source_sequence != 0) {
            gb_item_fill_record(old, &append->record);
            access_count = atomic_load_explicit(&old->accesses, memory_order_relaxed);
        } else if (old == NULL && !publication->follows_miss) {
            access_count = gb_evict_heat_of_new_key(store, key, publication->hash);
        }
        uint64_t place = publication->ram_only ? GB_PLACE_RAM
                                               : gb_place(publication->lane->segment->slot,
                                                          append->layout.payload_offset);
        publication->needs_tombstone =
            (old != NULL && !gb_item_ram_only(old)) ||
            atomic_load_explicit(&store->log_has_unindexed, memory_order_relaxed);
        atomic_init(&item->place, place);
        atomic_init(&item->sequence, *sequence);
        gb_item_init_state(item, &append->record);
        gb_store_note_expiry(store, append->record.expires_ms);
        atomic_init(&item->accesses, access_count);
        publication->version = append->record.version;
        int replaced = gb_catalog_set_locked(store, &locked, item);
        result = replaced < 0 ? replaced : GOBLIN_OK;
    }
    if (result == GOBLIN_OK && publication->source_sequence == 0) {
        gb_evict_note_put(&store->evictions, publication->hash, key.len + publication->object_size);
        if (old != NULL) {
            gb_counters_add(&publication->lane->counters, GB_COUNT_left_overwritten, 1);
        }
    }
    gb_index_unlock(&locked);
    return result;
}

/* Copies the attributes that the put keeps from the key's object into the record. The lane is
 * locked until the record is published, so no metadata update can come in between. */
static void keep_attributes(struct goblin *store, struct gb_publication *publication)
{
    unsigned keeps = publication->options->condition;
    struct gb_record *record = &publication->append.record;
    struct gb_record old = *record;
    struct gb_lookup lookup;
    const struct gb_item *item =
        gb_catalog_lock(store, publication->append.key, record->key_len, &lookup);
    if (item != NULL) {
        gb_item_fill_record(item, &old);
    }
    gb_catalog_unlock(&lookup);
    record->expires_ms = (keeps & GOBLIN_KEEP_EXPIRY) != 0 ? old.expires_ms : record->expires_ms;
    record->flags = (keeps & GOBLIN_KEEP_FLAGS) != 0 ? old.flags : record->flags;
    record->marks |= (keeps & GOBLIN_KEEP_MARKS) != 0 ? old.marks : 0;
}

/* Returns the error with which a full index would refuse the publication, or 0. This saves a
 * refusal the work of appending its record and making space for its item. */
static int predict_refusal(struct goblin *store, struct gb_publication *publication)
{
    const struct gb_append *append = &publication->append;
    struct gb_lookup lookup;
    const struct gb_item *old =
        gb_catalog_lock(store, append->key, append->record.key_len, &lookup);
    int result = check_publication(store, publication, old);
    gb_catalog_unlock(&lookup);
    return result < 0 ? result : 0;
}

/* Commits the record of a put that has become visible, or cancels it if it is not needed. */
static void commit_record(struct gb_publication *publication, struct gb_append *append,
                          uint64_t sequence)
{
    struct gb_lane *lane = publication->lane;
    if (publication->ram_only && !publication->needs_tombstone) {
        gb_lane_cancel(lane, append);
        publication->serial = lane->next_serial - 1;
    } else if (gb_order_is_wanted(publication->options)) {
        publication->serial =
            gb_order_commit(lane, append, sequence, publication->options->durability);
    } else {
        publication->serial = gb_lane_commit(lane, append, sequence);
        if (publication->source_sequence == 0 &&
            gb_pending_is_required(lane->store, publication->options->durability)) {
            gb_pending_add(lane, append->key, append->record.key_len, sequence, append->nowait);
        }
    }
}

/* Makes the item visible and commits its record. Returns as update_index, or -EAGAIN. */
static int publish_item(struct goblin *store, struct gb_publication *publication,
                        struct gb_append *append, struct gb_item *item)
{
    const bool is_ordered = gb_order_is_wanted(publication->options);
    if (is_ordered && !gb_order_lock(store, append->nowait)) {
        return -EAGAIN;
    }
    uint64_t sequence = 0;
    const int result = update_index(store, publication, item, &sequence);
    if (result == GOBLIN_OK) {
        commit_record(publication, append, sequence);
    }
    if (is_ordered) {
        gb_order_unlock(store);
    }
    return result;
}

int gb_publish(struct goblin *store, struct gb_publication *publication)
{
    struct gb_lane *lane = publication->lane;
    GB_ASSERT_LOCKED(&lane->lock);
    GB_DEV_ASSERT(
        lane == gb_store_lane(store, publication->append.key, publication->append.record.key_len));
    struct gb_append tombstone = {
        .record = {.type = GB_RECORD_DELETE, .key_len = publication->append.record.key_len},
        .key = publication->append.key,
    };
    bool nowait = publication->options->nowait;
    /* A RAM-only put appends a tombstone instead, and cancels it if it proves unnecessary. */
    struct gb_append *append = publication->ram_only ? &tombstone : &publication->append;
    append->nowait = nowait;
    bool keeps = (publication->options->condition & KEEP_BITS) != 0;
    int rc = publication->index_memory < 0 && !keeps ? predict_refusal(store, publication) : 0;
    if (rc >= 0) {
        rc = gb_growth_begin_append(lane, append);
    }
    if (rc < 0) {
        return rc;
    }
    /* Only now, because the lane may have been unlocked during a wait for space. */
    if (gb_condition_of(publication->options) != GOBLIN_ALWAYS) {
        rc = gb_deferred_batches_protect(lane, publication->hash, nowait);
    }
    if (rc < 0) {
        gb_lane_cancel(lane, append);
        return rc;
    }
    if (keeps) {
        keep_attributes(store, publication);
    }
    gb_index_prefetch_item(store->index, publication->hash);
    struct gb_item *item = gb_publish_alloc_item(store, publication);
    if (item == NULL) {
        gb_lane_cancel(lane, append);
        /* Only a caller that may wait can find out whether waiting helps. */
        return nowait ? -EAGAIN : -ENOMEM;
    }
    GB_DEV_ASSERT(!publication->ram_only || gb_item_resident(item) == publication->object_size);
    const int result = publish_item(store, publication, append, item);
    if (publication->holds_block) {
        gb_arena_hold(&store->arena, item, -1);
    } else if (result != GOBLIN_OK) {
        gb_cursor_undo_alloc(&lane->cursor, gb_item_footprint(item));
    }
    if (result != GOBLIN_OK) {
        gb_lane_cancel(lane, append);
    }
    return result;
}

/* ---- put ----------------------------------------------------------------------------------- */

int gb_would_wait(struct goblin *store)
{
    gb_counters_add_shared(&store->counters, GB_COUNT_would_wait, 1);
    return -EAGAIN;
}

/* Counts one more try of a write. Returns whether the write may still make it. */
static bool take_try(unsigned *tries)
{
    (*tries)++;
    return *tries <= PURGES_MAX;
}

/* Waits for an eviction, and returns whether to try again. Only a wait in vain counts as a try. */
static bool await_eviction_or_retry(struct goblin *store, unsigned *tries)
{
    if (gb_key_limit_await(store)) {
        return true;
    }
    return take_try(tries);
}

bool gb_put_purge_for_retry(struct goblin *store, int *result, unsigned *tries)
{
    if (*result == GB_MUST_SAVE) {
        *result = goblin_list_changes(store, false);
        return *result == GOBLIN_OK;
    }
    if (*result == -ENOMEM && gb_key_limit_applies(&store->evictions.key_limit) &&
        (gb_evict_is_enabled(store) || gb_evict_count_candidates(store) > 0)) {
        /* A grant can take the memory for an item before the cache has evicted for it. */
        if (store->packed != NULL) {
            gb_packed_trim_grant(store);
        }
        bool keys_fit =
            gb_catalog_keys_fit(store, gb_budget_remaining_bytes(store), GB_KEYS_PRESENT);
        if (!keys_fit) {
            return await_eviction_or_retry(store, tries);
        }
        return take_try(tries);
    }
    if (*result == GB_MUST_EVICT) {
        /* After a step that has failed, the keys may pass their limit. */
        *result = -ENOMEM;
        return await_eviction_or_retry(store, tries);
    }
    if (*result == -ENOMEM && gb_group_clears_sweep_for_write(store)) {
        return true;
    }
    /* Another thread may have finished that sweep since the attempt. */
    bool may_be_swept = *tries == 0 && atomic_load(&store->cleared.last_group_clear) != 0;
    if (*result != -ENOMEM) {
        return false;
    }
    if (!take_try(tries)) {
        return false;
    }
    if (gb_budget_stop_warmer(store)) {
        return true;
    }
    return store->purge_expired(store, *tries > 1) || may_be_swept;
}

/* Applies throttling for a put of `bytes` and locks the lane. With `nowait`, returns false and
 * leaves the lane unlocked if either step would wait. */
static bool enter_lane(struct goblin *store, struct gb_lane *lane, uint64_t bytes, bool nowait)
{
    if (nowait) {
        return !gb_throttle_would_wait(store, bytes) && gb_lane_try_lock(lane);
    }
    gb_throttle_wait(store, bytes);
    gb_lane_lock(lane);
    return true;
}

/* Puts a value that fits in one record, and waits for the requested durability. */
static int put_inline(struct goblin *store, struct gb_publication *publication, uint64_t *version)
{
    struct gb_lane *lane = publication->lane;
    const struct gb_record *record = &publication->append.record;
    bool nowait = publication->options->nowait;
    uint64_t size = publication->object_size;
    uint64_t cost = gb_throttle_cost(record->key_len, size);
    const bool is_ordered = gb_order_is_wanted(publication->options);
    int rc = is_ordered ? gb_order_prepare(store, nowait) : 0;
    if (rc < 0) {
        return nowait ? gb_would_wait(store) : rc;
    }
    publication->index_memory = gb_catalog_ensure_memory(store, 1, record->key_len, nowait);
    if (!enter_lane(store, lane, cost, nowait)) {
        return gb_would_wait(store);
    }
    int result = gb_admission_publish(store, publication);
    if (result == GOBLIN_OK) {
        gb_counters_add(&lane->counters, GB_COUNT_puts, 1);
        gb_counters_add(&lane->counters, GB_COUNT_put_bytes, size);
        gb_counters_add(&lane->counters, GB_COUNT_put_key_bytes, record->key_len);
    } else if (result >= 0) {
        gb_counters_add(&lane->counters, GB_COUNT_puts_refused, 1);
    }
    gb_lane_unlock(lane);
    if (version != NULL) {
        *version = publication->version;
    }
    if (nowait) {
        gb_throttle_spend(store, result == GOBLIN_OK ? cost : 0);
    }
    if (nowait && result == -EAGAIN) {
        return gb_would_wait(store);
    }
    if (result == GOBLIN_OK && nowait) {
        rc = gb_write_through_finish_nowait(lane, publication->serial);
    } else if (result == GOBLIN_OK) {
        rc = gb_make_durable(store, lane, publication->serial, publication->options->durability);
    }
    if (result == GOBLIN_OK && rc >= 0 && is_ordered) {
        rc = gb_order_finish(store, publication->options->durability, nowait);
    }
    return rc < 0 ? rc : result;
}

int goblin_put(struct goblin *store, struct goblin_slice key, struct goblin_slice value,
               const struct goblin_put_options *options, uint64_t *version)
{
    options = options != NULL ? options : &no_options;
    int rc = gb_check_put(store, key, value.len, options);
    if (rc < 0 || !gb_slice_is_valid(value) || !gb_slice_is_valid(options->meta)) {
        return rc < 0 ? rc : -EINVAL;
    }
    uint64_t size = options->meta.len + value.len;
    if (size > gb_lane_inline_max(store)) {
        if (options->nowait) {
            return gb_would_wait(store);
        }
        return gb_put_streamed(store, key, value, options, version);
    }
    uint64_t hash = gb_index_hash(store->index, key.data, key.len);
    gb_catalog_prefetch(store, hash, key);
    struct gb_publication publication = {
        .lane = gb_store_lane(store, key.data, key.len),
        .hash = hash,
        .append =
            {
                .record = {.type = GB_RECORD_PUT,
                           .key_len = (uint16_t)key.len,
                           .meta_len = (uint16_t)options->meta.len,
                           .marks = options->marks,
                           .flags = options->flags,
                           .version = options->version,
                           .size = size,
                           .expires_ms = gb_put_expiry(store, options->expires_ms)},
                .key = key.data,
                .parts = {options->meta.data, value.data},
                .part_len = {options->meta.len, value.len},
            },
        .options = options,
        .form = GB_FORM_DIRECT,
        .object_size = size,
        .resident_parts = {options->meta.data, value.data},
        .resident_len = {options->meta.len, value.len},
    };
    unsigned tries = 0;
    do {
        rc = put_inline(store, &publication, version);
    } while (rc < 0 && !options->nowait && publication.serial == 0 &&
             gb_put_purge_for_retry(store, &rc, &tries));
    /* The packed index gains from a removal only when a compaction passes it, which is too late
     * once puts are refused. */
    if (rc == GOBLIN_OK && tries == 0 && store->packed != NULL && !options->nowait &&
        atomic_load(&store->expiring) && gb_packed_is_overdrawn(store)) {
        (void)store->purge_expired(store, true);
    }
    return rc;
}

/* ---- stat ---------------------------------------------------------------------------------- */

int goblin_stat(struct goblin *store, struct goblin_slice key, struct goblin_info *info)
{
    if (gb_store_is_inherited(store)) {
        return GOBLIN_EFORKED;
    }
    int rc = gb_check_key(key);
    if (rc < 0) {
        return rc;
    }
    uint64_t hash = gb_index_hash(store->index, key.data, key.len);
    int64_t now = gb_store_expiry_now_ms(store);
    int result = GOBLIN_MISS;
    struct goblin_info unwanted;
    info = info != NULL ? info : &unwanted;
    gb_rcu_read_lock();
    struct gb_glimpse lookup;
    struct gb_unpacked unpacked;
    const struct gb_item *item = gb_catalog_find(store, hash, key, &lookup, &unpacked);
    if (item != NULL) {
        gb_item_describe(item, info);
        result = gb_expired(info->expires_ms, now) ? GOBLIN_MISS : GOBLIN_OK;
        gb_store_export_info(store, info);
    }
    gb_rcu_read_unlock();
    return result;
}
