/*
 * Copies objects, tombstones and metadata updates out of a victim segment: see relocate.h. An
 * object moves as one record, in a group of small records, or extent by extent.
 */
#include "engine/gc/relocate.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/clock.h"
#include "base/parts.h"
#include "engine/core/catalog/catalog_inline.h"
#include "engine/core/memory/budget.h"
#include "engine/gc/damaged.h"
#include "engine/gc/reinsertion.h"
#include "engine/index/arena_pins.h"
#include "engine/io/iomem.h"
#include "engine/log/batch_deletes.h"
#include "engine/log/batches.h"
#include "engine/log/lane_internal.h"
#include "engine/log/refresh.h"
#include "engine/log/throttle.h"
#include "engine/util/rcu.h"
#include "engine/write/put.h"
#include "engine/write/writer_internal.h"

#define PART_BYTES GB_RELOCATE_GROUP_BYTES /* a large payload is copied in parts of this size */

static size_t chunks_bytes(const struct goblin *store)
{
    return store->budget.plan.cleaner_chunks * GB_READAHEAD_CHUNK;
}

static size_t buffer_bytes(const struct goblin *store)
{
    GB_DEV_ASSERT(store->budget.plan.cleaner_copy_bytes >= PART_BYTES);
    return store->budget.plan.cleaner_copy_bytes;
}

static void free_buffers(struct goblin *store)
{
    gb_iomem_unmap(store->cleaning.moving.chunks, chunks_bytes(store));
    free(store->cleaning.moving.buffer);
    store->cleaning.moving = (struct gb_moving){.chunks = NULL};
    gb_budget_refund(store, GB_ACCOUNT_CLEANER, chunks_bytes(store) + buffer_bytes(store));
    gb_store_rebudget(store);
}

/* Allocates the read-ahead chunks and the copy buffer, and charges them to the memory budget. */
static int alloc_buffers(struct goblin *store)
{
    (void)gb_budget_take(store, GB_ACCOUNT_CLEANER, chunks_bytes(store) + buffer_bytes(store),
                         UINT64_MAX);
    store->cleaning.moving.chunks = gb_iomem_map(chunks_bytes(store));
    store->cleaning.moving.buffer = malloc(buffer_bytes(store));
    if (store->cleaning.moving.chunks == NULL || store->cleaning.moving.buffer == NULL) {
        free_buffers(store);
        return -ENOMEM;
    }
    return 0;
}

int gb_mover_init(struct gb_mover *mover, struct goblin *store, struct gb_segment *segment)
{
    GB_DEV_ASSERT((store->cleaning.moving.chunks == NULL) ==
                  (store->cleaning.moving.buffer == NULL));
    int rc = store->cleaning.moving.chunks == NULL ? alloc_buffers(store) : 0;
    *mover = (struct gb_mover){
        .store = store,
        .segment = segment,
        .buffer = store->cleaning.moving.buffer,
        .ahead = {.queue = &store->cleaning.queue,
                  .counters = &store->counters,
                  .memory = store->cleaning.moving.chunks,
                  .count = store->budget.plan.cleaner_chunks},
    };
    rc = rc < 0 ? rc : gb_segment_reader_open_narrow(&mover->payloads, &store->segments, segment);
    if (rc == 0) {
        gb_segment_reader_read_ahead(&mover->payloads, &mover->ahead);
    }
    return rc;
}

void gb_mover_fini(struct gb_mover *mover)
{
    gb_segment_reader_close(&mover->payloads);
    mover->store->cleaning.moving.used_ns = gb_now_ns();
}

void gb_mover_trim(struct goblin *store, int64_t min_age_ns)
{
    if (store->cleaning.moving.chunks != NULL &&
        gb_now_ns() - store->cleaning.moving.used_ns >= min_age_ns) {
        free_buffers(store);
    }
}

/* ---- looking up the object ------------------------------------------------------------------ */

/* A snapshot of the object to move, taken from its item. */
struct move_source {
    struct goblin_slice key;
    uint64_t hash;
    uint64_t sequence;
    uint64_t size;
    uint64_t place; /* on disk: of the payload, or of the list of extents */
    uint32_t meta_len;
    enum gb_form form;
    uint64_t pinned; /* the item's place in the arena, whose block is pinned; 0: no pin */
    const unsigned char *resident;
    uint32_t resident_len;
    /* NULL if the object moves as one record. A direct object that is too large for that is
     * described as a single extent. */
    struct gb_extent *extents;
    uint32_t extent_count;
    struct gb_damaged_units damaged; /* the bad units of an object that moves as one record */
};

bool gb_relocate_is_in(const struct gb_item *item, uint32_t slot)
{
    uint64_t place = atomic_load_explicit(&item->place, memory_order_relaxed);
    return (!gb_item_ram_only(item) && gb_place_slot(place) == slot) ||
           (gb_item_form(item) == GB_FORM_EXTENTS && gb_relocate_has_extent_in(item, slot));
}

bool gb_relocate_has_extent_in(const struct gb_item *item, uint32_t slot)
{
    GB_DEV_ASSERT(gb_item_form(item) == GB_FORM_EXTENTS);
    const unsigned char *side = gb_item_side(item);
    uint64_t count = gb_load_le64(side);
    for (uint64_t i = 0; i < count; i++) {
        struct gb_extent extent;
        if (gb_extent_decode(&extent, side + GB_EXTENTS_HEADER + i * GB_EXTENT_SIZE) == 0 &&
            gb_place_slot(extent.place) == slot) {
            return true;
        }
    }
    return false;
}

/* Fills source->extents from the item, whose bucket is locked. Returns 0 or -ENOMEM. */
static int copy_extents(struct goblin *store, const struct gb_item *item,
                        struct move_source *source)
{
    bool direct = source->form == GB_FORM_DIRECT;
    const unsigned char *side = gb_item_side(item);
    source->extent_count = direct ? 1 : (uint32_t)gb_load_le64(side);
    source->extents = calloc(source->extent_count, sizeof(*source->extents));
    if (source->extents == NULL) {
        return -ENOMEM;
    }
    if (direct) {
        source->extents[0] = (struct gb_extent){
            .place = source->place,
            .len = source->size,
            .generation = gb_segment_at(&store->segments, source->place)->generation,
        };
        return 0;
    }
    for (uint32_t i = 0; i < source->extent_count; i++) {
        int rc = gb_extent_decode(&source->extents[i],
                                  side + GB_EXTENTS_HEADER + (size_t)i * GB_EXTENT_SIZE);
        GB_ASSERT(rc == 0);
    }
    return 0;
}

static void describe_item(const struct gb_item *item, struct move_source *source)
{
    source->sequence = atomic_load_explicit(&item->sequence, memory_order_relaxed);
    source->size = gb_item_size(item);
    source->place = atomic_load_explicit(&item->place, memory_order_relaxed);
    source->meta_len = gb_meta_len_of(gb_item_expiry_meta(item));
    source->form = gb_item_form(item);
}

/* Fills `source` from the key's item, and pins its resident bytes if possible. Returns 1 if the
 * object has a part in the victim, 0 if not, or -ENOMEM. Call release_source in every case. */
static int find_source(struct gb_mover *mover, struct goblin_slice key, struct move_source *source)
{
    struct goblin *store = mover->store;
    *source =
        (struct move_source){.key = key, .hash = gb_index_hash(store->index, key.data, key.len)};
    struct gb_lookup lookup;
    const struct gb_item *item = gb_catalog_lock(store, key.data, key.len, &lookup);
    int rc = item != NULL && gb_relocate_is_in(item, mover->segment->slot) &&
             (mover->purpose != GB_MOVE_PAST_WATERMARK ||
              atomic_load(&item->sequence) == mover->sequence);
    if (rc == 1) {
        describe_item(item, source);
        /* Records written with larger write blocks may exceed the limit, and move as extents. */
        bool whole = source->form == GB_FORM_DIRECT && source->size <= gb_lane_inline_max(store) &&
                     !gb_mover_leaves_payload(mover, source->form, source->size);
        int copied = whole ? 0 : copy_extents(store, item, source);
        if (copied == 0 && gb_item_resident(item) > 0 &&
            gb_arena_pin(&store->arena, NULL, gb_arena_place(&store->arena, item))) {
            source->pinned = gb_arena_place(&store->arena, item);
            source->resident = gb_item_bytes(item);
            source->resident_len = gb_item_resident(item);
        }
        rc = copied < 0 ? copied : 1;
    }
    gb_catalog_unlock(&lookup);
    return rc;
}

static void release_source(struct gb_mover *mover, struct move_source *source)
{
    if (source->pinned != 0) {
        gb_arena_unpin(&mover->store->arena, NULL, source->pinned);
    }
    free(source->extents);
    gb_damaged_units_fini(&source->damaged);
}

/* Gives a new record the batch membership of the record being collected: the batch's number
 * (`link`), its number of members, and the record's index among them (log/batches.h). */
static void copy_membership(struct gb_mover *mover, struct gb_record *record)
{
    record->link = mover->member.link;
    record->members = mover->member.members;
    record->member = mover->member.member;
}

void gb_mover_count(struct gb_mover *mover, uint32_t key_len, uint64_t payload_len)
{
    uint64_t record_bytes = gb_span(key_len, payload_len);
    mover->cost_bytes += gb_throttle_cost(key_len, payload_len);
    mover->moved_bytes += record_bytes;
    gb_counters_add_shared(&mover->store->counters, GB_COUNT_reinserted_bytes, record_bytes);
}

/* Halves the access count of an object that has been reinserted. Its bucket is locked. */
static void halve_if_reinserted(const struct gb_mover *mover, struct gb_item *item)
{
    if (mover->purpose != GB_MOVE_TO_COLLECT) {
        uint8_t heat = atomic_load_explicit(&item->accesses, memory_order_relaxed);
        atomic_store_explicit(&item->accesses, gb_heat_halved(heat), memory_order_relaxed);
    }
}

/* ---- objects in one record ------------------------------------------------------------------ */

/* Points the key's item at the record that is being appended, and gives both a new sequence number.
 * Nothing moves in RAM. Returns false if the object has changed since its lookup. */
static bool repoint_item(struct gb_mover *mover, const struct move_source *source,
                         struct gb_lane *lane, struct gb_append *append)
{
    GB_ASSERT_LOCKED(&lane->lock);
    GB_DEV_ASSERT(lane->segment != mover->segment || mover->purpose == GB_MOVE_PAST_WATERMARK);
    struct goblin *store = mover->store;
    struct gb_lookup lookup;
    struct gb_item *item = gb_catalog_lock(store, source->key.data, source->key.len, &lookup);
    bool same = item != NULL &&
                atomic_load_explicit(&item->sequence, memory_order_relaxed) == source->sequence;
    if (same) {
        uint64_t place = gb_place(lane->segment->slot, append->layout.payload_offset);
        halve_if_reinserted(mover, item);
        gb_store_move_locked(store, item, place, &append->record);
    }
    gb_catalog_unlock(&lookup);
    return same;
}

/* Appends the object as one PUT record; the lane is locked. Returns 1 if it was moved, 0 if it has
 * changed since its lookup, or the error of the append. */
static int append_object_locked(struct gb_mover *mover, const struct move_source *source,
                                struct gb_lane *lane, const unsigned char *payload)
{
    GB_ASSERT_LOCKED(&lane->lock);
    GB_DEV_ASSERT(source->form == GB_FORM_DIRECT);
    struct gb_append append = {
        .record = {.type = GB_RECORD_PUT,
                   .key_len = (uint16_t)source->key.len,
                   .meta_len = (uint16_t)source->meta_len,
                   .size = source->size},
        .key = source->key.data,
        .parts = {payload},
        .part_len = {source->size},
        .damaged = source->damaged.bits != NULL ? &source->damaged : NULL,
        .priority = GB_PRIORITY_MOVE,
    };
    bool is_member = source->sequence == mover->member.sequence;
    if (is_member) {
        copy_membership(mover, &append.record);
    }
    int rc = gb_lane_begin(lane, &append);
    if (rc < 0) {
        return rc;
    }
    if (!repoint_item(mover, source, lane, &append)) {
        gb_lane_cancel(lane, &append);
        return 0;
    }
    (void)gb_lane_commit(lane, &append, append.record.sequence);
    if (is_member) {
        mover->member_written = true;
    }
    gb_mover_count(mover, (uint32_t)source->key.len, source->size);
    return 1;
}

static int read_payload(struct gb_mover *mover, const struct move_source *source, unsigned char *to)
{
    return gb_segment_reader_payload(&mover->payloads, gb_place_offset(source->place), source->size,
                                     to);
}

/* Reads `part`, which begins at byte `position` of the object's payload, into the cleaner's buffer.
 * In store mode its damaged units are added to `damaged`, numbered from `first_unit`; a cache gets
 * GOBLIN_ECORRUPT. A failed read also sets mover->read_error. */
static int read_part(struct gb_mover *mover, const struct move_source *source,
                     const struct gb_part *part, uint64_t position,
                     struct gb_damaged_units *damaged, uint64_t first_unit)
{
    struct goblin *store = mover->store;
    GB_DEV_ASSERT(part->from <= part->to && part->to - part->from <= buffer_bytes(store));
    unsigned char *buffer = mover->buffer;
    uint64_t place = gb_place(mover->segment->slot, part->offset);
    int rc = gb_segment_reader_part(&mover->payloads, part, buffer);
    rc = rc == -ENODATA ? GOBLIN_ECORRUPT : rc;
    if (rc == GOBLIN_ECORRUPT && store->options.mode != GOBLIN_MODE_CACHE) {
        struct gb_damaged_part request = {
            .part = *part, .key = source->key, .units = damaged, .first_unit = first_unit};
        if (position < source->resident_len) {
            request.resident =
                (struct goblin_slice){source->resident + position, source->resident_len - position};
        }
        rc = gb_damaged_read(store, &mover->payloads, &request, buffer);
    }
    if (rc == GOBLIN_ECORRUPT) {
        gb_device_damaged(store, place);
    } else if (rc < 0) {
        mover->read_error = rc;
        gb_device_read_failed(store, place, rc);
    }
    return rc;
}

/* Moves an object that fits in one record. A fully resident payload is not read from disk. */
static int move_direct(struct gb_mover *mover, struct move_source *source)
{
    unsigned char *buffer = mover->buffer;
    const struct gb_part whole = {
        .offset = gb_place_offset(source->place), .len = source->size, .to = source->size};
    bool resident = source->resident_len == source->size;
    int rc = resident ? 0 : read_part(mover, source, &whole, 0, &source->damaged, 0);
    if (rc < 0) {
        return rc;
    }
    struct gb_lane *lane = gb_store_lane(mover->store, source->key.data, source->key.len);
    gb_lane_lock(lane);
    rc = append_object_locked(mover, source, lane, resident ? source->resident : buffer);
    gb_lane_unlock(lane);
    return rc < 0 ? rc : 0;
}

/* ---- groups of small objects ---------------------------------------------------------------- */

/* The largest payload in a group, so that a whole group fits in the buffer. */
#define SMALL_BYTES (PART_BYTES / GB_SEGMENT_READER_PREVIEW)

/* The small live objects among the summary entries that the segment reader passes to one call of
 * its `preview` callback. */
struct small_group {
    struct small_move {
        struct move_source source; /* not pinned: the resident bytes are copied at once */
        unsigned char *payload;
        uint32_t bit;
    } objects[GB_SEGMENT_READER_PREVIEW];
    unsigned count;
    unsigned char *free; /* the unused part of the cleaner's buffer; NULL: add no more objects */
    /* A bit for each entry that is finished; an object's `bit` is that of its entry. */
    uint32_t done;
    enum gb_live_objects live_objects;
    struct gb_unpacked unpacked; /* for each lookup in turn; its items have no resident bytes */
};

/* Marks the entry as done if its object has been replaced or is skipped, or adds a small live
 * object to the group. Runs in an RCU read-side section without the bucket's lock. That is safe
 * because a replaced record never becomes live again, and a live object is checked again when it is
 * moved. */
static void classify_entry(struct goblin *store, const struct gb_entry *entry, uint64_t hash,
                           uint32_t bit, struct small_group *group)
{
    const struct gb_record *record = &entry->record;
    if (record->type != GB_RECORD_PUT || gb_batches_needs_member(store, record)) {
        return;
    }
    const struct goblin_slice key = {entry->key, record->key_len};
    struct gb_glimpse lookup;
    const struct gb_item *item = gb_catalog_find(store, hash, key, &lookup, &group->unpacked);
    if (item == NULL) {
        return;
    }
    struct small_move *small = &group->objects[group->count];
    struct move_source *source = &small->source;
    describe_item(item, source);
    uint64_t expiry = gb_item_expiry_meta(item);
    uint8_t heat = atomic_load_explicit(&item->accesses, memory_order_relaxed);
    if (!gb_index_unchanged(&lookup) || source->form == GB_FORM_EXTENTS) {
        return;
    }
    bool skips =
        group->live_objects == GB_LIVE_SKIP_UNREAD || group->live_objects == GB_LIVE_MOVE_READ;
    if (skips && gb_parts_slot_of(key) >= 0) {
        return; /* its owner decides */
    }
    if (source->sequence != record->sequence || (skips && gb_heat_stored(heat) == 0)) {
        group->done |= bit;
    } else if (group->free != NULL && source->form == GB_FORM_DIRECT &&
               source->size <= SMALL_BYTES && !gb_store_expired(store, gb_expiry_of(expiry))) {
        source->key = key;
        source->hash = hash;
        source->resident = gb_item_bytes(item);
        source->resident_len = gb_item_resident(item);
        small->payload = group->free;
        small->bit = bit;
        group->free += source->size;
        group->count++;
    }
}

/* Reads the payloads that are not fully resident, then appends the group under one hold of the
 * lane's lock. An error leaves the remaining objects to the caller's single-record path. */
static void move_group(struct gb_mover *mover, struct small_group *group)
{
    int rc = 0;
    for (unsigned i = 0; rc >= 0 && i < group->count; i++) {
        const struct small_move *small = &group->objects[i];
        if (small->source.resident_len < small->source.size) {
            rc = read_payload(mover, &small->source, small->payload);
        }
    }
    struct gb_lane *lane = &mover->store->lanes[mover->segment->lane];
    gb_lane_lock(lane);
    for (unsigned i = 0; rc >= 0 && i < group->count; i++) {
        const struct small_move *small = &group->objects[i];
        rc = append_object_locked(mover, &small->source, lane, small->payload);
        group->done |= rc > 0 ? small->bit : 0;
    }
    gb_lane_unlock(lane);
}

uint32_t gb_relocate_small_objects(struct gb_mover *mover, const struct gb_entry *entries,
                                   size_t count, enum gb_live_objects live_objects)
{
    GB_DEV_ASSERT(count <= GB_SEGMENT_READER_PREVIEW);
    struct goblin *store = mover->store;
    uint64_t hashes[GB_SEGMENT_READER_PREVIEW] = {};
    for (size_t i = 0; i < count; i++) {
        hashes[i] = gb_index_hash(store->index, entries[i].key, entries[i].record.key_len);
    }
    gb_index_prefetch_many(store->index, hashes, count, true);
    bool moves = live_objects == GB_LIVE_MOVE_SMALL || live_objects == GB_LIVE_MOVE_READ;
    struct small_group group = {
        .free = moves ? mover->buffer : NULL,
        .live_objects = live_objects,
    };
    gb_rcu_read_lock();
    for (size_t i = 0; i < count; i++) {
        classify_entry(store, &entries[i], hashes[i], UINT32_C(1) << i, &group);
        if (entries[i].record.size > SMALL_BYTES && (group.done >> i & 1) == 0) {
            group.free = NULL; /* defer later objects, so that the reads stay in order */
        }
    }
    /* The items are not pinned, so copy their bytes before leaving the read-side section. */
    for (unsigned i = 0; i < group.count; i++) {
        const struct small_move *small = &group.objects[i];
        GB_DEV_ASSERT(small->source.resident_len <= small->source.size);
        memcpy(small->payload, small->source.resident, small->source.resident_len);
    }
    gb_rcu_read_unlock();
    if (group.count > 0) {
        move_group(mover, &group);
    }
    return group.done;
}

/* ---- objects in extents --------------------------------------------------------------------- */

/* The object's new list of extents, encoded as on disk. */
struct list {
    unsigned char *bytes;
    uint32_t count;
    uint32_t capacity;
};

static int add_extents(struct list *list, const unsigned char *extents, uint32_t count)
{
    if (count == 0) {
        return 0; /* an empty object has no extents */
    }
    if (list->count + count > list->capacity) {
        uint32_t capacity = 2 * (list->count + count);
        unsigned char *bytes = realloc(list->bytes, (size_t)capacity * GB_EXTENT_SIZE);
        if (bytes == NULL) {
            return -ENOMEM;
        }
        list->bytes = bytes;
        list->capacity = capacity;
    }
    memcpy(list->bytes + (size_t)list->count * GB_EXTENT_SIZE, extents,
           (size_t)count * GB_EXTENT_SIZE);
    list->count += count;
    return 0;
}

/* Copies one extent from the victim to `writer`. It begins at offset `start` of the payload. */
static int copy_extent(struct gb_mover *mover, const struct move_source *source,
                       const struct gb_extent *extent, uint64_t start, struct goblin_writer *writer)
{
    int rc = 0;
    for (uint64_t at = 0; rc == 0 && at < extent->len; at += PART_BYTES) {
        const struct gb_part part = {
            .offset = gb_place_offset(extent->place),
            .len = extent->len,
            .from = at,
            .to = gb_min(at + PART_BYTES, extent->len),
        };
        rc = read_part(mover, source, &part, start + at, &writer->damaged,
                       writer->payload_len / GB_UNIT);
        if (rc == 0) {
            int wrote = goblin_writer_write(writer, mover->buffer, part.to - part.from);
            rc = wrote < 0 ? wrote : 0;
        }
    }
    return rc;
}

static void halve_at_last_extent(const struct gb_mover *mover, const struct move_source *source)
{
    if (mover->purpose == GB_MOVE_PAST_WATERMARK ||
        gb_reinsertion_is_last_extent(mover, source->extents, source->extent_count)) {
        struct gb_lookup lookup;
        struct gb_item *item =
            gb_catalog_lock(mover->store, source->key.data, source->key.len, &lookup);
        if (item != NULL) {
            halve_if_reinserted(mover, item);
        }
        gb_catalog_unlock(&lookup);
    }
}

/* Appends a PUT record with the new list and replaces the item, unless the object has changed.
 * Returns 0 in both cases, GOBLIN_ETOOBIG if the list does not fit in a record, or another
 * error. */
static int publish_extents(struct gb_mover *mover, const struct move_source *source,
                           const struct list *list)
{
    static const struct goblin_put_options unconditional;
    size_t list_bytes = (size_t)list->count * GB_EXTENT_SIZE;
    if (list_bytes > gb_lane_inline_max(mover->store)) {
        return GOBLIN_ETOOBIG;
    }
    struct gb_publication publication = {
        .lane = gb_store_lane(mover->store, source->key.data, source->key.len),
        .hash = source->hash,
        .append = {.record = {.type = GB_RECORD_PUT,
                              .key_len = (uint16_t)source->key.len,
                              .meta_len = (uint16_t)source->meta_len,
                              .size = source->size,
                              .extent_count = list->count},
                   .key = source->key.data,
                   .parts = {list->bytes},
                   .part_len = {list_bytes},
                   .extents = list->bytes,
                   .priority = GB_PRIORITY_MOVE},
        .options = &unconditional,
        .form = GB_FORM_EXTENTS,
        .object_size = source->size,
        .resident_parts = {source->resident},
        .resident_len = {source->resident_len},
        .resident_min = source->resident_len,
        .source_sequence = source->sequence,
    };
    bool is_member = source->sequence == mover->member.sequence;
    if (is_member) {
        copy_membership(mover, &publication.append.record);
    }
    gb_lane_lock(publication.lane);
    int rc = gb_publish(mover->store, &publication);
    if (rc == GOBLIN_OK && mover->purpose != GB_MOVE_TO_COLLECT) {
        halve_at_last_extent(mover, source);
    }
    gb_lane_unlock(publication.lane);
    if (rc == GOBLIN_OK) {
        if (is_member) {
            mover->member_written = true;
        }
        gb_mover_count(mover, (uint32_t)source->key.len, list_bytes);
    }
    return rc < 0 ? rc : 0;
}

/* Copies the consecutive extents from index *at on that are in the victim through one new writer,
 * and advances *at past them. The caller must abort *writer, also after an error. */
static int move_extent_range(struct gb_mover *mover, const struct move_source *source, uint32_t *at,
                             struct goblin_writer **writer)
{
    uint32_t end = *at;
    uint64_t len = 0;
    for (; end < source->extent_count &&
           gb_place_slot(source->extents[end].place) == mover->segment->slot;
         end++) {
        len += source->extents[end].len;
    }
    GB_DEV_ASSERT(end > *at);
    uint64_t start = 0;
    for (uint32_t i = 0; i < *at; i++) {
        start += source->extents[i].len;
    }
    int rc = gb_writer_begin_move(writer, mover->store, source->key, len);
    for (; rc == 0 && *at < end; start += source->extents[(*at)++].len) {
        rc = copy_extent(mover, source, &source->extents[*at], start, *writer);
    }
    if (rc == 0) {
        gb_mover_count(mover, (uint32_t)source->key.len, len);
    }
    return rc;
}

/* Copies the object's extents that are in the victim, and publishes a list of the copies and the
 * other extents. The writers stay open until then, which keeps the segments with the copies from
 * being collected. */
static int move_extents(struct gb_mover *mover, const struct move_source *source)
{
    struct list list = {.bytes = NULL};
    struct goblin_writer **writers = calloc(source->extent_count, sizeof(struct goblin_writer *));
    uint32_t writer_count = 0;
    int rc = writers != NULL ? 0 : -ENOMEM;
    for (uint32_t i = 0; rc == 0 && i < source->extent_count;) {
        if (gb_place_slot(source->extents[i].place) != mover->segment->slot ||
            gb_mover_leaves_payload(mover, source->form, source->size)) {
            unsigned char same[GB_EXTENT_SIZE];
            gb_extent_encode(&source->extents[i], same);
            rc = add_extents(&list, same, 1);
            i++;
            continue;
        }
        const unsigned char *extents = NULL;
        uint32_t count = 0;
        rc = move_extent_range(mover, source, &i, &writers[writer_count]);
        rc = rc == 0 ? gb_writer_finish_move(writers[writer_count], &extents, &count) : rc;
        rc = rc == 0 ? add_extents(&list, extents, count) : rc;
        writer_count++;
    }
    rc = rc == 0 ? publish_extents(mover, source, &list) : rc;
    /* Close the writers. After a successful publication, the new list keeps their extents live. */
    for (uint32_t i = 0; i < writer_count; i++) {
        goblin_writer_abort(writers[i]);
    }
    free(writers);
    free(list.bytes);
    return rc;
}

#define MOVE_ATTEMPTS 4u

/* An object in extents is looked up again after each move. If one of the lane's block writes fails
 * during the move, the lane may rescue the object's list by appending it again under a new
 * sequence. The copy is then refused as outdated, although the extents are still in the victim. */
int gb_relocate_object(struct gb_mover *mover, struct goblin_slice key)
{
    mover->read_error = 0;
    for (unsigned attempts = 0;; attempts++) {
        struct move_source source;
        int rc = find_source(mover, key, &source);
        bool extents = rc == 1 && source.extents != NULL;
        if (rc == 1 && attempts == MOVE_ATTEMPTS) {
            rc = -EIO;
        } else if (extents) {
            rc = move_extents(mover, &source);
        } else if (rc == 1) {
            rc = move_direct(mover, &source);
        }
        release_source(mover, &source);
        if (rc != 0 || !extents) {
            return rc;
        }
    }
}

/* ---- tombstones and metadata updates -------------------------------------------------------- */

#define NEEDS_SYNC 1

/* After an error, syncs may work again only once these records have moved. */
static enum gb_tombstone check_tombstone(const struct gb_mover *mover, struct gb_lane *lane,
                                         const struct gb_append *append)
{
    if (append->record.type != GB_RECORD_DELETE || atomic_load(&mover->segment->health.failing)) {
        return GB_TOMBSTONE_SAFE;
    }
    const struct goblin_slice key = {append->key, append->record.key_len};
    enum gb_tombstone result = gb_batch_deletes_check(lane, key, mover->sequence);
    return result == GB_TOMBSTONE_AFTER_SYNC && mover->sync_error < 0 ? GB_TOMBSTONE_SAFE : result;
}

/* Returns 0, NEEDS_SYNC or an error. */
static int append_delete_or_meta(struct gb_mover *mover, const struct gb_entry *entry)
{
    GB_DEV_ASSERT(entry->record.type == GB_RECORD_DELETE || entry->record.type == GB_RECORD_META);
    struct goblin *store = mover->store;
    struct gb_lane *lane = gb_store_lane(store, entry->key, entry->record.key_len);
    struct gb_append append = {
        .record = entry->record, .key = entry->key, .priority = GB_PRIORITY_MOVE};
    /* The record stays a member of its batch only until that batch is settled or rejected. */
    gb_batches_strip_membership(store, &append.record);
    gb_lane_lock(lane);
    int rc = gb_lane_begin(lane, &append);
    if (rc == 0) {
        struct gb_lookup lookup;
        const struct gb_item *item =
            gb_catalog_lock(store, entry->key, entry->record.key_len, &lookup);
        /* Bring the record up to date with the item, and find out whether it is still needed. */
        bool needed = gb_refresh_record(&append.record, item);
        uint64_t sequence = needed ? gb_store_next_sequence(store) : 0;
        gb_catalog_unlock(&lookup);
        enum gb_tombstone tombstone =
            needed ? check_tombstone(mover, lane, &append) : GB_TOMBSTONE_UNNEEDED;
        rc = tombstone == GB_TOMBSTONE_AFTER_SYNC ? NEEDS_SYNC : 0;
        if (tombstone == GB_TOMBSTONE_SAFE) {
            (void)gb_lane_commit(lane, &append, sequence);
            if (gb_record_is_member(&append.record)) {
                mover->member_written = true;
            }
            gb_mover_count(mover, entry->record.key_len, 0);
        } else {
            gb_lane_cancel(lane, &append);
        }
    }
    gb_lane_unlock(lane);
    return rc;
}

int gb_relocate_delete_or_meta(struct gb_mover *mover, const struct gb_entry *entry)
{
    int rc = append_delete_or_meta(mover, entry);
    if (rc == NEEDS_SYNC) {
        mover->sync_error = gb_batch_deletes_sync(mover->store);
        rc = append_delete_or_meta(mover, entry);
    }
    /* Batches have overtaken the sync, so they must wait for the next. Single ordered deletes do
     * not wait, and may overtake that one too. */
    while (rc == NEEDS_SYNC) {
        (void)pthread_rwlock_wrlock(&mover->store->batches.lock);
        mover->sync_error = gb_batch_deletes_sync(mover->store);
        rc = append_delete_or_meta(mover, entry);
        (void)pthread_rwlock_unlock(&mover->store->batches.lock);
    }
    GB_DEV_ASSERT(rc <= 0);
    return rc;
}

int gb_relocate_write_tombstone(struct gb_mover *mover, struct goblin_slice key)
{
    struct gb_entry tombstone = {
        .record = {.type = GB_RECORD_DELETE, .key_len = (uint16_t)key.len},
        .key = key.data,
    };
    copy_membership(mover, &tombstone.record);
    return gb_relocate_delete_or_meta(mover, &tombstone);
}

/* ---- records without a key ------------------------------------------------------------------ */

/* A CLEAR removes all older objects, a VOID cancels a failed batch, and a STANDIN takes the place
 * of a dropped batch member, so that recovery still finds the batch complete. */
int gb_relocate_keyless(struct gb_mover *mover, const struct gb_record *record)
{
    GB_DEV_ASSERT(record->type == GB_RECORD_CLEAR || record->type == GB_RECORD_VOID ||
                  record->type == GB_RECORD_STANDIN);
    struct goblin *store = mover->store;
    struct gb_lane *lane = &store->lanes[mover->segment->lane];
    struct gb_append append = {.record = *record, .priority = GB_PRIORITY_MOVE};
    gb_lane_lock(lane);
    int rc = gb_lane_begin(lane, &append);
    if (rc == 0) {
        /* A CLEAR keeps its sequence: with a new one it would also remove later objects. */
        bool keep_sequence = record->type == GB_RECORD_CLEAR;
        (void)gb_lane_commit(lane, &append,
                             keep_sequence ? record->sequence : gb_store_next_sequence(store));
        gb_mover_count(mover, 0, 0);
    }
    gb_lane_unlock(lane);
    return rc;
}

int gb_relocate_write_standin(struct gb_mover *mover)
{
    if (!gb_record_is_member(&mover->member) || mover->member_written) {
        return 0;
    }
    struct gb_record record = {.type = GB_RECORD_STANDIN};
    copy_membership(mover, &record);
    return gb_relocate_keyless(mover, &record);
}
