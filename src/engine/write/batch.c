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
 * locks all buckets and updates all index slots.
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
#include "engine/core/catalog_inline.h"
#include "engine/disk/config.h"
#include "engine/log/batch_deletes.h"
#include "engine/log/batches.h"
#include "engine/log/lane_internal.h"
#include "engine/log/pending.h"
#include "engine/log/throttle.h"
#include "engine/log/write_through.h"
#include "engine/write/batch_check.h"
#include "engine/write/growth.h"
#include "engine/write/put.h"

/* Each change counts this much against gb_config_batch_bytes, besides its key and payload. */
#define FIXED_BYTES 512u
#define TRIES       16u /* attempts, if other writers take the space or a device fails */

static const struct goblin_put_options no_options;

/* One change that takes effect, with its record and item. */
struct member {
    struct goblin_change *change;
    const struct goblin_put_options *options;
    struct gb_lane *lane;
    struct gb_locked locked; /* the key's hash and, while publishing, its bucket lock */
    struct gb_item *item;    /* a put's new item while it is held; otherwise NULL */
    struct gb_record record;
    /* Location of the payload on disk. */
    uint64_t place;
    /* The key had no item, and insert_new_keys has added it to the hash table. */
    bool inserted;
};

/* The batch's request for memory in the index. A cache must evict nothing for a batch whose
 * conditions fail, but cannot evict while the lanes are locked to check them. So the request is
 * made twice if necessary:
 * 1. With INDEX_FREE_MEMORY, which only takes what is free. If that fails, the conditions hold and
 *    the batch would enlarge the index, the attempt ends with -EAGAIN.
 * 2. With INDEX_ANY_MEMORY in all later attempts. A failure is then final: -ENOMEM. */
struct index_request {
    uint32_t keys;
    uint64_t key_bytes;
    enum { INDEX_FREE_MEMORY, INDEX_ANY_MEMORY } source;
    int result; /* of gb_catalog_ensure_memory in the current attempt */
};

struct batch {
    struct goblin *store;
    struct goblin_change *changes; /* the caller's array */
    size_t change_count;
    bool buffered;          /* its changes go into the change list (log/pending.h) */
    struct member *members; /* in the order of the changes; only the last change of each key */
    struct gb_locked **locks;
    uint16_t *table; /* hash table for finding duplicate keys: member index + 1; 0: empty */
    uint64_t table_mask;
    uint32_t count;
    uint32_t lanes;          /* a bit for each lane with a member */
    uint32_t appended_lanes; /* a bit for each lane with a record of the current attempt */
    enum gb_claim claim;
    uint64_t bytes; /* keys, metadata and values */
    /* RAM that the new items need: for their resident bytes, and for headers and keys. */
    uint64_t resident_bytes;
    uint64_t bare_bytes;
    struct index_request index;
    /* For each lane: the space that its records need, and the write block to wait for. */
    struct gb_load loads[GB_LANES_MAX];
    uint64_t serials[GB_LANES_MAX];
    size_t which; /* index of the change whose condition failed, or GB_BATCH_NO_CHANGE */
};

static uint64_t payload_len(const struct member *member)
{
    return member->change->remove ? 0 : member->options->meta.len + member->change->value.len;
}

static uint32_t key_len(const struct member *member)
{
    return (uint32_t)member->change->key.len;
}

/* ---- collecting the changes ----------------------------------------------------------------- */

uint64_t goblin_batch_room(const struct goblin *store)
{
    return gb_config_batch_bytes(&store->options);
}

static bool same_key(const struct member *a, const struct member *b)
{
    return a->change->key.len == b->change->key.len &&
           memcmp(a->change->key.data, b->change->key.data, a->change->key.len) == 0;
}

/* Returns the table slot that holds the member's key, or the empty slot where the key belongs. */
static uint16_t *find_key(const struct batch *batch, const struct member *member)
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
static void drop_superseded(struct batch *batch)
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
static int measure_batch(struct batch *batch)
{
    struct goblin *store = batch->store;
    uint64_t space = 0;
    batch->claim = GB_CLAIM_DELETE;
    /* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): release frees the members */
    for (uint32_t i = 0; i < batch->count; i++) {
        const struct member *member = &batch->members[i];
        uint64_t len = payload_len(member);
        space += 2 * (uint64_t)key_len(member) + len + FIXED_BYTES +
                 (len > GB_PACKED_MAX ? GB_BLOCK : 0);
        batch->bytes += key_len(member) + len;
        batch->lanes |= 1u << member->lane->number;
        gb_load_add(&batch->loads[member->lane->number], &member->record);
        if (!member->change->remove) {
            uint32_t resident = gb_residency_initial(store, len);
            batch->claim = GB_CLAIM_PLAIN;
            batch->bare_bytes += gb_align_up(GB_HEADER_WIDE_BYTES + key_len(member), 8);
            batch->resident_bytes += resident;
            batch->index.keys++;
            batch->index.key_bytes += key_len(member);
        }
    }
    return space > goblin_batch_room(store) ? GOBLIN_ETOOBIG : 0;
}

static void fill_record(struct member *member)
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
            .size = payload_len(member),
            .expires_ms = gb_put_expiry(member->lane->store, options->expires_ms),
        };
    }
}

/* Creates the members from the caller's changes. Returns 0, -ENOMEM or GOBLIN_ETOOBIG. */
static int build_members(struct batch *batch)
{
    size_t count = batch->change_count;
    batch->members = calloc(count, sizeof(*batch->members));
    batch->locks = calloc(count, sizeof(struct gb_locked *));
    batch->table_mask = (UINT64_C(4) << (63 - __builtin_clzll(count))) - 1; /* at most half full */
    batch->table = calloc(batch->table_mask + 1, sizeof(*batch->table));
    if (batch->members == NULL || batch->locks == NULL || batch->table == NULL) {
        return -ENOMEM;
    }
    batch->count = (uint32_t)count;
    for (size_t i = 0; i < count; i++) {
        struct member *member = &batch->members[i];
        struct goblin_change *change = &batch->changes[i];
        member->change = change;
        member->options = gb_batch_options(change);
        member->locked.hash = gb_index_hash(batch->store->index, change->key.data, change->key.len);
        member->lane = gb_store_lane(batch->store, change->key.data, change->key.len);
        gb_index_prefetch(batch->store->index, member->locked.hash);
        fill_record(member);
    }
    drop_superseded(batch);
    return measure_batch(batch);
}

static void free_batch(struct batch *batch)
{
    free(batch->members);
    free(batch->locks);
    free(batch->table);
}

/* Returns whether, in store mode, the batch adds neither objects nor bytes in total. */
static bool may_use_reserve(const struct batch *batch)
{
    struct gb_growth growth = {0};
    for (uint32_t i = 0; i < batch->count; i++) {
        gb_growth_add(&growth, batch->store, batch->members[i].change->key,
                      &batch->members[i].record);
    }
    return gb_growth_may_use_reserve(&growth, batch->store);
}

/* ---- lanes ----------------------------------------------------------------------------------- */

static bool has_lane(const struct batch *batch, unsigned number)
{
    return (batch->lanes >> number & 1) != 0;
}

static void unlock_lanes(struct batch *batch)
{
    for (unsigned i = batch->store->lane_count; i > 0; i--) {
        if (has_lane(batch, i - 1)) {
            gb_lane_unlock(&batch->store->lanes[i - 1]);
        }
    }
    (void)pthread_mutex_unlock(&batch->store->batches.lock);
}

/* Takes the lock of the batches, then the batch's lanes in order. Returns a mask of the lanes that
 * have no space for their part. The locks are held in any case. */
static uint32_t lock_lanes(struct batch *batch)
{
    struct goblin *store = batch->store;
    uint32_t full_lanes = 0;
    (void)pthread_mutex_lock(&store->batches.lock);
    /* Under that lock, so that two batches cannot count on the same memory. */
    if (batch->index.keys > 0) {
        batch->index.result =
            gb_catalog_ensure_memory(store, batch->index.keys, batch->index.key_bytes,
                                     batch->index.source == INDEX_FREE_MEMORY);
    }
    if (batch->index.result == -ENOMEM && may_use_reserve(batch)) {
        batch->index.result = gb_catalog_overdraw(store, batch->index.keys);
    }
    for (unsigned i = 0; i < store->lane_count; i++) {
        if (has_lane(batch, i)) {
            struct gb_lane *lane = &store->lanes[i];
            gb_lane_lock(lane);
            (void)gb_lane_rescue(lane); /* first append the records of failed blocks again */
            full_lanes |= gb_lane_load_fits(lane, &batch->loads[i], batch->claim) ? 0 : 1u << i;
        }
    }
    return full_lanes;
}

/* Waits until the lane has space for its part. Call with no lock held: the cleaner may need any
 * lane. */
static int wait_for_space(struct batch *batch, struct gb_lane *lane)
{
    const struct gb_load *load = &batch->loads[lane->number];
    gb_lane_lock(lane);
    bool shrinks = batch->claim == GB_CLAIM_PLAIN && may_use_reserve(batch);
    int rc =
        shrinks && gb_lane_is_full(lane) ? -ENOSPC : gb_lane_make_space(lane, load, batch->claim);
    if (rc == -ENOSPC && batch->claim == GB_CLAIM_DELETE) {
        rc = gb_lane_wait_for_space(lane, GB_CLAIM_DELETE);
        rc = rc == 0 || rc == -ENOSPC ? gb_lane_make_space(lane, load, batch->claim) : rc;
    } else if (rc == -ENOSPC && shrinks) {
        batch->claim = GB_CLAIM_SHRINK;
        rc = gb_lane_make_space(lane, load, batch->claim);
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

/* Checks every condition, also that of a change which a later one supersedes. The lanes are locked,
 * so until the batch is published its keys can only expire or be evicted. */
static int check_conditions(struct batch *batch)
{
    for (size_t i = 0; i < batch->change_count; i++) {
        struct goblin_change *change = &batch->changes[i];
        uint64_t version = 0;
        int result = gb_batch_options(change)->condition == GOBLIN_ALWAYS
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
static int check_index_memory(struct batch *batch)
{
    bool grows = false;
    for (uint32_t i = 0; batch->index.result < 0 && !grows && i < batch->count; i++) {
        const struct member *member = &batch->members[i];
        struct gb_lookup lookup;
        const struct gb_item *old =
            gb_catalog_lock(batch->store, member->change->key.data, key_len(member), &lookup);
        grows =
            !member->change->remove && gb_catalog_would_grow(batch->store, old, &member->record);
        gb_catalog_unlock(&lookup);
    }
    if (!grows) {
        return 0;
    }
    batch->index.source = INDEX_ANY_MEMORY;
    return batch->index.result;
}

/* The lanes are locked, so no metadata update can come before the member is published. */
static void keep_expiry(struct goblin *store, struct member *member)
{
    struct gb_lookup lookup;
    const struct gb_item *old =
        gb_catalog_lock(store, member->change->key.data, key_len(member), &lookup);
    if (old != NULL) {
        member->record.expires_ms = gb_item_expiry(old);
    }
    gb_catalog_unlock(&lookup);
}

/* Resets the records for a new attempt. A tombstone gets the version of the object that it
 * deletes. */
static void prepare_records(struct batch *batch)
{
    for (uint32_t i = 0; i < batch->count; i++) {
        struct member *member = &batch->members[i];
        fill_record(member);
        if (member->change->remove) {
            (void)evaluate(batch->store, member->change, &member->record.version);
        } else if ((gb_batch_options(member->change)->condition & GOBLIN_KEEP_EXPIRY) != 0) {
            keep_expiry(batch->store, member);
        }
    }
}

/* ---- items in RAM ---------------------------------------------------------------------------- */

static void release_items(struct batch *batch)
{
    for (uint32_t i = 0; i < batch->count; i++) {
        struct member *member = &batch->members[i];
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
static struct gb_item *alloc_item(struct goblin *store, const struct member *member, bool bare)
{
    const struct goblin_put_options *options = member->options;
    const struct goblin_slice value = member->change->value;
    struct gb_publication publication = {
        .lane = member->lane,
        .append = {.record = member->record, .key = member->change->key.data},
        .options = &no_options,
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
static bool alloc_all_items(struct batch *batch, bool bare)
{
    for (uint32_t i = 0; i < batch->count; i++) {
        struct member *member = &batch->members[i];
        GB_DEV_ASSERT(member->item == NULL);
        if (member->change->remove) {
            continue;
        }
        member->item = alloc_item(batch->store, member, bare);
        if (member->item == NULL) {
            release_items(batch);
            return false;
        }
    }
    return true;
}

/* Gives the puts items with resident bytes if the batch's share of RAM allows that. Otherwise the
 * packed index does without items, and the hashed index gets bare ones. Returns 0 or -ENOMEM. */
static int alloc_items(struct batch *batch)
{
    struct goblin *store = batch->store;
    uint64_t share = share_of_ram(store);
    uint64_t max_resident_bytes = gb_budget_is_tight(store) ? store->arena.block_bytes : share;
    bool with_values = batch->bare_bytes + batch->resident_bytes <= share &&
                       batch->resident_bytes <= max_resident_bytes;
    if (with_values && alloc_all_items(batch, false)) {
        return 0;
    }
    if (!gb_catalog_needs_item(store, &(struct gb_shape){.resident = 0})) {
        return 0;
    }
    return batch->bare_bytes <= share && alloc_all_items(batch, true) ? 0 : -ENOMEM;
}

/* ---- records --------------------------------------------------------------------------------- */

/* Appends the record of member `number` of the batch `first`. Returns -EAGAIN if the lane would
 * have to switch segments. */
static int append_record(struct batch *batch, struct member *member, uint64_t first,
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
    record->version = record->version == 0 ? record->sequence : record->version;
    struct gb_append append = {
        .record = *record,
        .key = member->change->key.data,
        .parts = {put ? options->meta.data : NULL, put ? value.data : NULL},
        .part_len = {put ? options->meta.len : 0, put ? value.len : 0},
        /* The whole load has been checked against the part of the reserve that it may use. */
        .claim = batch->claim == GB_CLAIM_SHRINK ? GB_CLAIM_DELETE : batch->claim,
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
static void void_attempt(struct batch *batch, uint64_t first)
{
    GB_ASSERT_LOCKED(&batch->store->batches.lock);
    GB_DEV_ASSERT((batch->appended_lanes & ~batch->lanes) == 0);
    if (batch->appended_lanes != 0) {
        gb_batches_fail(batch->store, first, batch->appended_lanes);
    }
}

/* Draws consecutive sequence numbers and appends all records. Sets *first to the first of those
 * numbers, which identifies the batch. */
static int append_records(struct batch *batch, uint64_t *first)
{
    struct goblin *store = batch->store;
    *first = atomic_fetch_add_explicit(&store->sequence, batch->count, memory_order_relaxed) + 1;
    batch->appended_lanes = 0;
    int rc = gb_batches_reserve_failure(store);
    for (uint32_t i = 0; rc == 0 && i < batch->count; i++) {
        rc = append_record(batch, &batch->members[i], *first, i);
    }
    return rc;
}

/* ---- publishing ------------------------------------------------------------------------------ */

/* Returns the item that the member's key has in the hash table, or NULL. */
static struct gb_item *find_item(const struct batch *batch, struct member *member)
{
    return gb_catalog_find_item_locked(batch->store, &member->locked, member->change->key);
}

static uint64_t place_in_ram(const struct batch *batch, const struct member *member)
{
    return gb_arena_place(&batch->store->arena, member->item);
}

/* Inserts the keys that are not in the hash table yet, and removes them again on an error. This
 * comes first because it is the only step of publishing that can fail. No reader sees the keys
 * before the buckets are unlocked. */
static int insert_new_keys(struct batch *batch)
{
    int rc = 0;
    uint32_t i = 0;
    for (; rc == 0 && i < batch->count; i++) {
        struct member *member = &batch->members[i];
        member->inserted = false;
        if (member->item != NULL && find_item(batch, member) == NULL) {
            rc = gb_index_insert_locked(&member->locked, place_in_ram(batch, member));
            member->inserted = rc == 0;
        }
    }
    for (; rc < 0 && i > 0; i--) {
        struct member *member = &batch->members[i - 1];
        if (member->inserted &&
            gb_index_find_place_locked(&member->locked, place_in_ram(batch, member))) {
            gb_index_remove_locked(&member->locked);
        }
    }
    return rc;
}

static void init_item(const struct batch *batch, const struct member *member, struct gb_item *item)
{
    const struct gb_record *record = &member->record;
    atomic_init(&item->place, member->place);
    atomic_init(&item->sequence, record->sequence);
    atomic_init(&item->accesses, 0);
    gb_item_init_state(item, record);
    gb_store_note_expiry(batch->store, record->expires_ms);
}

/* With the packed index, a key that the hash table has lacked may still be in the tree. */
static bool is_new_key(const struct batch *batch, struct member *member)
{
    struct goblin *store = batch->store;
    if (store->packed == NULL) {
        return member->inserted;
    }
    struct gb_unpacked unpacked;
    if (member->inserted) {
        return gb_packed_find(store->packed, member->change->key, &unpacked) == NULL;
    }
    return gb_catalog_find_locked(store, &member->locked, member->change->key, &unpacked) == NULL;
}

static void publish_put(struct batch *batch, struct member *member)
{
    struct goblin *store = batch->store;
    struct gb_item *item = member->item;
    struct gb_tally *tally = &member->lane->tally;
    struct gb_unpacked unpacked;
    if (item == NULL) {
        item = gb_stub_unpack(&(struct gb_stub){.size = member->record.size}, member->change->key,
                              &unpacked);
        init_item(batch, member, item);
    }
    const uint8_t heat = gb_evict_heat_of_new_key(store, member->change->key, member->locked.hash);
    if (heat != 0 && is_new_key(batch, member)) {
        atomic_store_explicit(&item->accesses, heat, memory_order_relaxed);
    }
    gb_evict_note_put(&store->evictions, member->locked.hash,
                      key_len(member) + payload_len(member));
    int replaced = 0;
    if (member->inserted) {
        replaced = gb_catalog_adopt_locked(store, item);
    } else {
        (void)find_item(batch, member); /* other members may have moved its slot */
        replaced = gb_catalog_set_locked(store, &member->locked, item);
        GB_ASSERT(replaced >= 0); /* it inserts nothing into the hash table */
    }
    gb_tally_add(tally, GB_COUNT_left_overwritten, replaced > 0);
    member->change->version = member->record.version;
    gb_tally_add(tally, GB_COUNT_puts, 1);
    gb_tally_add(tally, GB_COUNT_put_bytes, payload_len(member));
    gb_tally_add(tally, GB_COUNT_put_key_bytes, key_len(member));
}

static void publish_delete(struct batch *batch, struct member *member)
{
    struct gb_unpacked unpacked;
    const struct gb_item *old =
        gb_catalog_find_locked(batch->store, &member->locked, member->change->key, &unpacked);
    if (old != NULL) {
        gb_store_forget_locked(batch->store, &member->locked, old);
        gb_batch_deletes_add(member->lane,
                             (struct gb_batch_delete){member->locked.hash, member->record.link});
        gb_tally_add(&member->lane->tally, GB_COUNT_deletes, 1);
        gb_tally_add(&member->lane->tally, GB_COUNT_left_deleted, 1);
    } else {
        gb_key_sample_delete_absent(&batch->store->evictions.sample, member->locked.hash);
    }
}

/* Makes all changes visible at once, with all their buckets locked. An error changes nothing. */
static int publish_batch(struct batch *batch)
{
    struct gb_index *index = batch->store->index;
    for (uint32_t i = 0; i < batch->count; i++) {
        struct member *member = &batch->members[i];
        GB_DEV_ASSERT(!member->change->remove || member->item == NULL);
        batch->locks[i] = &member->locked;
        gb_index_prefetch_item(index, member->locked.hash);
        if (member->item != NULL) {
            init_item(batch, member, member->item);
        }
    }
    gb_index_lock_many(index, batch->locks, batch->count);
    int rc = insert_new_keys(batch);
    for (uint32_t i = 0; rc == 0 && i < batch->count; i++) {
        struct member *member = &batch->members[i];
        if (member->change->remove) {
            publish_delete(batch, member);
        } else {
            publish_put(batch, member);
        }
    }
    gb_index_unlock_many(batch->locks, batch->count);
    return rc;
}

/* ---- commit ---------------------------------------------------------------------------------- */

/* Makes one attempt; the lanes are locked and have space. Returns an enum goblin_answer or an
 * error, which is -EAGAIN if a device failed meanwhile or the index must free memory first. */
static int commit_locked(struct batch *batch)
{
    struct goblin *store = batch->store;
    GB_ASSERT_LOCKED(&store->batches.lock);
    int result = check_conditions(batch);
    if (result != GOBLIN_OK) {
        return result;
    }
    prepare_records(batch);
    int rc = check_index_memory(batch);
    rc = rc < 0 ? rc : alloc_items(batch);
    if (rc < 0) {
        return rc;
    }
    uint64_t first = 0;
    rc = append_records(batch, &first);
    rc = rc < 0 ? rc : publish_batch(batch);
    release_items(batch);
    if (rc < 0) {
        void_attempt(batch, first);
        return rc;
    }
    gb_batches_appended(store, first, batch->count);
    for (uint32_t i = 0; batch->buffered && i < batch->count; i++) {
        const struct member *member = &batch->members[i];
        gb_pending_add(member->lane, member->change->key.data, key_len(member), first + i, false);
        /* Changes in other lanes may rest on the batch before this call has waited for the drive.
         */
        if (gb_write_through_is_on(member->lane)) {
            gb_write_through_note_unprotected(member->lane);
        }
    }
    gb_tally_add_shared(&store->tally, GB_COUNT_batches, 1);
    return GOBLIN_OK;
}

/* Repeats the attempt up to TRIES times, and waits for space in between with the lanes unlocked. */
static int commit_with_retries(struct batch *batch)
{
    struct goblin *store = batch->store;
    int rc = -EAGAIN;
    for (unsigned i = 0; rc == -EAGAIN && i < TRIES; i++) {
        uint32_t full_lanes = lock_lanes(batch);
        rc = full_lanes == 0 ? commit_locked(batch) : -EAGAIN;
        unlock_lanes(batch);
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
static int make_durable(struct batch *batch, enum goblin_durability durability)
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
static int execute_batch(struct batch *batch, enum goblin_durability durability)
{
    struct goblin *store = batch->store;
    int rc = gb_batches_overdue(store) ? gb_batches_settle(store) : 0;
    if (rc < 0) {
        return rc;
    }
    if (batch->claim == GB_CLAIM_PLAIN) {
        gb_throttle_wait(store, batch->bytes);
    }
    int result = commit_with_retries(batch);
    for (unsigned tries = 0; gb_put_purge_for_retry(store, &result, &tries);) {
        result = commit_with_retries(batch);
    }
    if (result == GOBLIN_OK) {
        rc = make_durable(batch, durability);
    }
    return rc < 0 ? rc : result;
}

int gb_native_batch_commit(struct goblin *store, struct goblin_change *changes, size_t count,
                           enum goblin_durability durability, size_t *which)
{
    size_t unused = 0;
    which = which != NULL ? which : &unused;
    int rc = gb_batch_check(store, changes, count, durability, which);
    if (rc < 0 || count == 0) {
        return rc < 0 ? rc : GOBLIN_OK;
    }
    struct batch batch = {
        .store = store,
        .changes = changes,
        .change_count = count,
        .which = GB_BATCH_NO_CHANGE,
        .buffered = gb_pending_is_required(store, durability),
    };
    rc = build_members(&batch);
    if (rc == 0) {
        rc = execute_batch(&batch, durability);
    }
    *which = batch.which;
    free_batch(&batch);
    return rc;
}
