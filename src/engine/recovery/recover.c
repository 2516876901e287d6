/*
 * Rebuilds the index from the segment headers, the checkpoint and the log. recover_all has the
 * steps in order.
 *
 * Problem: The index exists only in RAM. After a crash, the checkpoint may be old or absent,
 * segments without a footer may end in torn records, and a batch or a streamed value may be on disk
 * only in part.
 *
 * Method: Load the checkpoint. Then replay each lane, oldest segment first, from its first segment
 * that the checkpoint does not cover. Sealed segments are read from their summaries; the others are
 * scanned with every payload verified. Whether a batch is complete is known only at the end of the
 * log, so an incomplete batch makes the open start again with that batch rejected. Finally, drop
 * the objects that may be outdated (losses.c, unwritten.h).
 *
 * Invariants:
 * - A record replaces or deletes only an object with a lower sequence, so replaying a record that
 *   the checkpoint already includes is harmless.
 * - A key's records are all in one lane and in sequence order, so a deleted key needs no marker in
 *   the index: no older record follows its tombstone.
 * - An object enters the index only if all its extents are in segments of the expected generation.
 * - Recovery changes no file, so an open that it refuses can be repeated. A writable open only
 *   syncs every replayed segment that has no footer.
 */
#include "engine/recovery/recover.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/explain.h"
#include "engine/core/catalog/catalog_inline.h"
#include "engine/disk/config.h"
#include "engine/disk/file_list.h"
#include "engine/log/batches.h"
#include "engine/log/headers.h"
#include "engine/recovery/bad_blocks.h"
#include "engine/recovery/completion.h"
#include "engine/recovery/discards.h"
#include "engine/recovery/needed_memory.h"
#include "engine/recovery/oldest.h"
#include "engine/recovery/renewals.h"
#include "engine/recovery/run_state.h"
#include "engine/recovery/unwritten.h"

/* ---- objects ------------------------------------------------------------------------------- */

/* Returns whether every extent in the encoded list is valid and its segment still has the
 * generation that it names. Counts the object as lost if a lost drive or segment is the cause. */
static bool extents_exist(struct goblin *store, const unsigned char *list, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        struct gb_extent extent;
        if (gb_extent_decode(&extent, list + (size_t)i * GB_EXTENT_SIZE) < 0 ||
            gb_place_slot(extent.place) >= store->segments.count) {
            return false;
        }
        const struct gb_segment *segment = gb_segment_at(&store->segments, extent.place);
        if (segment->status != GB_SEGMENT_SEALED || segment->generation != extent.generation) {
            (void)gb_losses_count_object(store, segment->slot);
            return false;
        }
    }
    return true;
}

/* Returns space for an item: in the arena if it must be there, and otherwise in `unpacked`. Returns
 * NULL if the arena has no space. */
static struct gb_item *alloc_item(struct goblin *store, const struct gb_shape *shape,
                                  struct gb_unpacked *unpacked)
{
    if (!gb_catalog_needs_item(store, shape)) {
        return gb_unpacked_item(unpacked);
    }
    struct gb_cursor *cursor = &store->residency.cold; /* bare items go into cold blocks */
    uint32_t bytes = gb_shape_footprint(shape);
    if (bytes > gb_arena_item_max(&store->arena) ||
        (!gb_cursor_fits(&store->arena, cursor, bytes) && !gb_residency_renew(store, cursor))) {
        return NULL;
    }
    return gb_arena_item(&store->arena, gb_cursor_alloc(&store->arena, cursor, bytes));
}

/* Makes an item that has no resident bytes, without adding it to the index. Returns NULL if the
 * arena has no space. */
static struct gb_item *make_bare_item(struct goblin *store, const struct gb_entry *entry,
                                      const unsigned char *extents, struct gb_unpacked *unpacked)
{
    const struct gb_record *record = &entry->record;
    uint32_t side = extents != NULL ? GB_EXTENTS_HEADER + record->extent_count * GB_EXTENT_SIZE : 0;
    const struct gb_shape shape = {.size = record->size,
                                   .key_len = record->key_len,
                                   .side_len = side,
                                   .warm = (uint32_t)gb_min(entry->resident, record->size),
                                   .plain = gb_record_is_plain(record)};
    struct gb_item *item = alloc_item(store, &shape, unpacked);
    if (item == NULL) {
        return NULL;
    }
    gb_item_init_shape(item, &shape);
    atomic_init(&item->place, entry->place);
    atomic_init(&item->sequence, record->sequence);
    gb_item_init_state(item, record);
    gb_store_note_expiry(store, record->expires_ms);
    atomic_init(&item->accesses, entry->heat);
    if (gb_heat_stored(entry->heat) > 0) {
        gb_residency_note_count(&store->residency);
    }
    memcpy(gb_item_key(item), entry->key, record->key_len);
    if (extents != NULL) {
        gb_store_le64(gb_item_key(item) + record->key_len, record->extent_count);
        memcpy(gb_item_key(item) + record->key_len + GB_EXTENTS_HEADER, extents,
               side - GB_EXTENTS_HEADER);
    }
    return item;
}

void gb_recover_delete(struct goblin *store, const struct gb_entry *entry)
{
    const struct gb_record *record = &entry->record;
    struct gb_lookup lookup;
    struct gb_item *item = gb_catalog_lock(store, entry->key, record->key_len, &lookup);
    if (item != NULL && atomic_load(&item->sequence) < record->sequence) {
        gb_store_forget_locked(store, &lookup.locked, item);
    }
    gb_catalog_unlock(&lookup);
}

/* Adds the object, unless its key has a newer one. Returns 0 or GB_RECOVER_KEYS_DO_NOT_FIT. */
static int add_object(struct goblin *store, const struct gb_entry *entry,
                      const unsigned char *extents)
{
    const struct gb_record *record = &entry->record;
    /* Allocate before locking the bucket, and undo the allocation if the item is not used. */
    int memory = gb_catalog_ensure_memory(store, 1, record->key_len, false);
    struct gb_unpacked unpacked;
    struct gb_item *item = make_bare_item(store, entry, extents, &unpacked);
    if (item == NULL) {
        return GB_RECOVER_KEYS_DO_NOT_FIT;
    }
    struct gb_lookup lookup;
    const struct gb_item *old = gb_catalog_lock(store, entry->key, record->key_len, &lookup);
    bool newer = old == NULL || atomic_load(&old->sequence) < record->sequence;
    if (!newer && atomic_load(&old->sequence) > record->sequence) {
        /* This may be a copy that a rescue has put behind its replacement (lane_rescue.c). */
        struct gb_segment *segment = gb_segment_at(&store->segments, atomic_load(&old->place));
        if (segment->generation < gb_segment_at(&store->segments, entry->place)->generation) {
            atomic_store(&segment->writing.overrides_later, true);
        }
    }
    int rc = newer && memory < 0 && gb_catalog_would_grow(store, old, record) ? memory : 0;
    if (newer && rc == 0) {
        rc = gb_catalog_set_locked(store, &lookup.locked, item);
    }
    if ((!newer || rc < 0) && gb_arena_contains(&store->arena, item)) {
        gb_cursor_undo_alloc(&store->residency.cold, gb_item_footprint(item));
    }
    gb_catalog_unlock(&lookup);
    return rc < 0 ? GB_RECOVER_KEYS_DO_NOT_FIT : 0;
}

/* Frees the memory of objects that the rest of the log shows to be gone. If the live keys do not
 * fit, a cache evicts, and store mode finds out how much memory it needs. Returns 0 if the caller
 * should try again, or an error. */
static int free_memory(struct goblin *store, struct gb_remaining_log log)
{
    if (log.clears != NULL && gb_clears_apply(log.clears, store)) {
        return 0;
    }
    const struct gb_overflow *overflow = &store->budget.overflow;
    int rc = GB_RECOVER_KEYS_DO_NOT_FIT;
    bool may_fit = overflow->sample_bits == 0 && overflow->evicted.sequences[0] == 0;
    if (may_fit || overflow->renewals == NULL) {
        rc = gb_renewals_drop_expired(store, log);
    }
    if (may_fit && rc == GB_RECOVER_KEYS_DO_NOT_FIT) {
        rc = gb_early_deletes_apply(store, log);
    }
    if (rc == 0 && store->options.mode == GOBLIN_MODE_CACHE) {
        gb_catalog_compact(store);
    }
    if (rc == GB_RECOVER_KEYS_DO_NOT_FIT && store->options.mode == GOBLIN_MODE_VOLATILE) {
        const int noted = gb_renewals_note_persisted(store, log);
        if (noted < 0) {
            return noted;
        }
    }
    if (rc == GB_RECOVER_KEYS_DO_NOT_FIT &&
        (gb_oldest_evict(store) || gb_needed_memory_halve_sample(store))) {
        return 0;
    }
    return rc;
}

/* Returns whether the object of a PUT is loaded although memory has been short. If not, counts it,
 * and removes the key's older object. */
static bool is_kept(struct goblin *store, const struct gb_entry *entry)
{
    const struct gb_record *record = &entry->record;
    bool expired = gb_renewals_is_final(store, record->sequence, record->expires_ms);
    if (expired || gb_oldest_covers(store, entry)) {
        gb_counters_add_shared(&store->counters,
                               expired ? GB_COUNT_left_expired : GB_COUNT_left_ram, 1);
        gb_recover_delete(store, entry);
        return false;
    }
    return gb_needed_memory_is_sampled(store, entry->key, record->key_len);
}

/* Returns whether an eviction or a clear of its group has removed the object of a PUT, and with it
 * all older objects of its key. */
static bool is_gone(struct goblin *store, const struct gb_entry *entry)
{
    const struct gb_record *record = &entry->record;
    const struct goblin_slice key = {entry->key, record->key_len};
    return gb_cleared_group_since(&store->cleared, key, record->sequence) ||
           gb_unwritten_may_be_evicted(store, entry->key, record->key_len, record->sequence);
}

int gb_recover_object(struct goblin *store, const struct gb_entry *entry,
                      const unsigned char *extents, struct gb_remaining_log log)
{
    const struct gb_record *record = &entry->record;
    GB_DEV_ASSERT(record->type == GB_RECORD_PUT);
    GB_DEV_ASSERT((extents != NULL) == (record->extent_count > 0));
    if (is_gone(store, entry)) {
        return 0;
    }
    if (extents != NULL && !extents_exist(store, extents, record->extent_count)) {
        /* The value is gone, but its record still supersedes any older object of the key. */
        gb_recover_delete(store, entry);
        return 0;
    }
    int rc = 0;
    while (rc == 0 && is_kept(store, entry) && add_object(store, entry, extents) < 0) {
        rc = free_memory(store, log);
    }
    return rc;
}

/* ---- replay -------------------------------------------------------------------------------- */

/* State of the replay of one segment. */
struct replay {
    struct goblin *store;
    struct gb_segment_reader lists; /* for lists of extents; opened at the first */
    struct gb_segment *segment;
    struct gb_remaining_log log; /* this segment and the later ones */
    struct gb_discards **discards;
    struct gb_bad_blocks *bad_blocks;
    uint64_t max_sequence;
    bool sealed; /* it has a footer, so its records and their extents are known to be complete */
};

/* Reads and verifies a payload in the segment that is being replayed. Uses a separate segment
 * reader, because the current entry points into the window of the replay's own reader. */
static int read_payload(struct replay *replay, uint64_t offset, uint64_t len, unsigned char *out)
{
    struct gb_segment_reader *reader = &replay->lists;
    int rc = reader->window == NULL
                 ? gb_segment_reader_open_narrow(reader, &replay->store->segments, replay->segment)
                 : 0;
    gb_bad_blocks_attach(replay->bad_blocks, reader);
    return rc < 0 ? rc : gb_segment_reader_payload(reader, offset, len, out);
}

/* Verifies that an extent was written completely. Skips a segment that has a footer, because the
 * footer is written only when all extents in the segment are durable. An extent that fails its
 * checksums there was damaged later, and its key must stay. */
static int verify_extent(struct replay *replay, const struct gb_extent *extent)
{
    struct goblin *store = replay->store;
    GB_DEV_ASSERT(gb_segment_at(&store->segments, extent->place)->generation == extent->generation);
    struct gb_segment_reader reader;
    int rc = gb_segment_reader_open_narrow(&reader, &store->segments,
                                           gb_segment_at(&store->segments, extent->place));
    rc = rc < 0 ? rc : gb_segment_reader_has_footer(&reader);
    gb_bad_blocks_attach(replay->bad_blocks, &reader);
    rc = rc != 0 ? rc
                 : gb_segment_reader_check_complete(&reader, gb_place_offset(extent->place),
                                                    extent->len);
    gb_segment_reader_close(&reader);
    return rc < 0 ? rc : 0;
}

/* Verifies that all extents of a streamed object reached the device; otherwise its PUT is invalid.
 * Returns 0, GOBLIN_ECORRUPT or a read error. */
static int verify_extents(struct replay *replay, const unsigned char *list, uint32_t count)
{
    GB_DEV_ASSERT(!replay->sealed);
    int rc = 0;
    for (uint32_t i = 0; rc == 0 && i < count; i++) {
        struct gb_extent extent;
        rc = gb_extent_decode(&extent, list + (size_t)i * GB_EXTENT_SIZE);
        rc = rc < 0 ? rc : verify_extent(replay, &extent);
    }
    return rc == -ENODATA ? GOBLIN_ECORRUPT : rc;
}

/* Checks the record against the rejected batches. Returns GB_VERDICT_COUNTS if the caller must
 * apply the record, another verdict if this function has handled it, or -ENOMEM. */
static int check_batch(struct replay *replay, const struct gb_entry *entry)
{
    int rc = gb_batches_replay(replay->store, &entry->record, replay->segment->lane);
    if (rc == GB_VERDICT_DROPS && entry->record.key_len > 0) {
        gb_recover_delete(replay->store, entry);
    }
    if (rc == GB_VERDICT_VOID &&
        gb_unwritten_on_void_member(replay->store, &entry->record, entry->key) < 0) {
        return -ENOMEM;
    }
    return rc;
}

static int on_discard(void *arg, const struct gb_discard *discard)
{
    struct replay *replay = arg;
    return gb_discards_add(replay->discards, replay->segment, discard);
}

/* Replays a PUT without extents. `object` is `entry` with the location of the payload. */
static int replay_direct(struct replay *replay, const struct gb_entry *entry,
                         const struct gb_entry *object)
{
    int rc = check_batch(replay, entry);
    rc = rc == GB_VERDICT_COUNTS ? gb_recover_object(replay->store, object, NULL, replay->log) : rc;
    return rc < 0 ? rc : 0;
}

/* Returns whether a PUT's extents may be missing because the object expired. A cache forgets an
 * expired object without a tombstone. Freeing its extents writes one, unless an error has destroyed
 * their EXTENT record. The key's older value must stay hidden even then. If an earlier open
 * has served that value, it has a newer record by now (gb_discards_persist). */
static bool may_have_lost_extents_by_expiry(const struct goblin *store,
                                            const struct gb_record *record)
{
    return store->options.mode == GOBLIN_MODE_CACHE && gb_batches_is_ordinary(store, record) &&
           gb_store_expired(store, record->expires_ms);
}

/* Replays a PUT. For a streamed object, reads the extent list and, in a segment without a footer,
 * verifies the extents. A PUT that fails these checks is discarded. Returns 0 or an error. */
static int replay_put(struct replay *replay, const struct gb_entry *entry)
{
    struct gb_layout layout;
    gb_record_layout(&entry->record, entry->place, &layout);
    struct gb_entry object = *entry;
    object.place = gb_place(replay->segment->slot, layout.payload_offset);
    /* The log has no access counts. But a record that is newer than its version has been moved, in
     * a store that evicts most likely because it was being read. */
    if (replay->store->options.mode != GOBLIN_MODE_STORE &&
        entry->record.version < entry->record.sequence) {
        object.heat = gb_heat_of_count(1);
    }
    if (entry->record.extent_count == 0) {
        return replay_direct(replay, entry, &object);
    }
    /* The extents of an evicted or cleared object may have been freed. */
    if (gb_batches_is_ordinary(replay->store, &entry->record) && is_gone(replay->store, entry)) {
        return 0;
    }
    unsigned char *list = malloc(layout.payload_len);
    if (list == NULL) {
        return -ENOMEM;
    }
    int rc = read_payload(replay, layout.payload_offset, layout.payload_len, list);
    if (rc == GOBLIN_ECORRUPT && replay->sealed &&
        replay->store->options.mode != GOBLIN_MODE_CACHE) {
        /* The extent list is damaged, so the extents cannot be found. Treat the list itself as the
         * value: the key then stays, and every read of it fails. */
        free(list);
        object.record.size = layout.payload_len;
        object.record.meta_len = 0;
        object.record.extent_count = 0;
        return replay_direct(replay, entry, &object);
    }
    bool torn = false; /* the extents are incomplete rather than freed: their segments all exist */
    if (rc == 0 && !replay->sealed) {
        bool exist = extents_exist(replay->store, list, entry->record.extent_count);
        rc = exist ? verify_extents(replay, list, entry->record.extent_count) : GOBLIN_ECORRUPT;
        torn = exist && rc == GOBLIN_ECORRUPT;
    }
    rc = rc == 0 ? check_batch(replay, entry) : rc;
    if (rc == GB_VERDICT_COUNTS) {
        rc = gb_recover_object(replay->store, &object, list, replay->log);
    }
    /* Any other verdict means that check_batch has handled the record. */
    rc = rc > 0 ? 0 : rc;
    free(list);
    if (rc == GOBLIN_ECORRUPT && !torn &&
        may_have_lost_extents_by_expiry(replay->store, &entry->record)) {
        gb_recover_delete(replay->store, entry);
        return 0;
    }
    const struct gb_discard discard = {.entry = *entry, .verified = true, .torn = true};
    return rc == GOBLIN_ECORRUPT ? on_discard(replay, &discard) : rc;
}

/* Applies a metadata update if the key still has the PUT that the update names. An item whose
 * header is too short for the update is copied; if the copy does not fit, this gets a new arena
 * block and retries. */
static int apply_meta(struct goblin *store, const struct gb_entry *entry)
{
    const struct gb_record *record = &entry->record;
    struct gb_cursor *cursor = &store->residency.cold;
    if (gb_catalog_ensure_memory(store, 1, 0, false) < 0) {
        return GB_RECOVER_KEYS_DO_NOT_FIT;
    }
    bool done = false;
    do {
        struct gb_lookup lookup;
        struct gb_item *item = gb_catalog_lock(store, entry->key, record->key_len, &lookup);
        bool applies = item != NULL && atomic_load(&item->sequence) == record->link;
        if (applies && gb_renewals_is_final(store, record->link, record->expires_ms)) {
            gb_counters_add_shared(&store->counters, GB_COUNT_left_expired,
                                   gb_store_forget_locked(store, &lookup.locked, item));
            applies = false;
        }
        /* Updates are replayed in order, so the last one wins. */
        done = !applies || gb_store_amend_locked(store, &lookup.locked, item, record, cursor);
        if (applies && done) {
            gb_unwritten_on_amend(store, record, entry->key);
        }
        gb_catalog_unlock(&lookup);
    } while (!done && gb_residency_renew(store, cursor));
    return done ? 0 : GB_RECOVER_KEYS_DO_NOT_FIT;
}

static int replay_meta(struct replay *replay, const struct gb_entry *entry)
{
    int rc = 0;
    while (rc == 0 && apply_meta(replay->store, entry) < 0) {
        rc = free_memory(replay->store, replay->log);
    }
    return rc;
}

/* Replays one record, after correcting its expiry for steps of the clock. Returns 0 or an error. */
static int replay_entry(void *arg, const struct gb_entry *written)
{
    struct replay *replay = arg;
    struct gb_entry adjusted = *written;
    adjusted.record.expires_ms = gb_run_state_adjust_expiry(replay->store, written->record.sequence,
                                                            written->record.expires_ms);
    const struct gb_entry *entry = &adjusted;
    replay->log.offset = entry->place;
    replay->max_sequence = gb_max(replay->max_sequence, entry->record.sequence);
    gb_segment_count_appended(replay->segment, &entry->record);
    gb_clears_note(replay->log.clears, replay->store, replay->segment->lane, &entry->record);
    int rc = 0;
    switch (entry->record.type) {
    case GB_RECORD_PUT:
        return replay_put(replay, entry);
    case GB_RECORD_DELETE:
        rc = check_batch(replay, entry);
        if (rc == GB_VERDICT_COUNTS) {
            gb_recover_delete(replay->store, entry);
        }
        return rc < 0 ? rc : 0;
    case GB_RECORD_META:
        return replay_meta(replay, entry);
    case GB_RECORD_EXTENT:
        /* The PUT that lists the extent creates the object. Only avoid reusing the stream
         * number. */
        atomic_store(&replay->store->next_stream,
                     gb_max(atomic_load(&replay->store->next_stream), entry->record.link));
        return 0;
    case GB_RECORD_VOID:
    case GB_RECORD_STANDIN:
        rc = check_batch(replay, entry);
        return rc < 0 ? rc : 0;
    case GB_RECORD_CLEAR:
    case GB_RECORD_SUMMARY:
    default:
        return 0;
    }
}

static uint32_t on_preview(void *arg, const struct gb_entry *entries, size_t count)
{
    const struct replay *replay = arg;
    gb_catalog_prefetch_entries(replay->store, entries, count);
    return 0;
}

/* Syncs a segment that has no footer. Its records may have been written after its last sync, but
 * from now on the store treats them as durable and lists them in checkpoints. */
static int sync_unsealed(struct goblin *store, struct gb_segment *segment)
{
    return store->options.read_only ? 0 : gb_segment_sync(&store->segments, segment);
}

/* Replays all records of a segment, and recomputes its space accounting from them. */
static int replay_segment(struct goblin *store, struct gb_segment *segment,
                          struct gb_remaining_log log, struct gb_discards **discards,
                          struct gb_bad_blocks *bad_blocks)
{
    GB_DEV_ASSERT(segment->status == GB_SEGMENT_SEALED && segment->lane < store->lane_count);
    struct gb_segment_reader reader;
    int rc = gb_segment_reader_open(&reader, &store->segments, segment);
    if (rc < 0) {
        return rc;
    }
    struct replay replay = {.store = store,
                            .segment = segment,
                            .log = log,
                            .discards = discards,
                            .bad_blocks = bad_blocks};
    gb_bad_blocks_attach(bad_blocks, &reader);
    reader.discarded = on_discard;
    reader.preview = on_preview;
    gb_index_form_huge_pages(store->index, UINT32_MAX);
    /* Drop the cached pages. If a sync failed in the last run, the page cache may hold records that
     * the device lacks. */
    (void)store->io->ops->file_advise_away(segment->file);
    atomic_store(&segment->appended_bytes, 0);
    segment->packing = (struct gb_packing){.overhead_bytes = 0};
    uint64_t used = 0;
    rc = gb_segment_reader_records(&reader, replay_entry, &replay, &used, &replay.sealed);
    segment->used_bytes = gb_align_up(used, GB_BLOCK);
    atomic_store(&store->sequence, gb_max(atomic_load(&store->sequence), replay.max_sequence));
    gb_segment_reader_close(&reader);
    gb_segment_reader_close(&replay.lists);
    return rc == 0 && !replay.sealed ? sync_unsealed(store, segment) : rc;
}

/* ---- segments ------------------------------------------------------------------------------ */

static int compare_generations(const void *a, const void *b)
{
    const struct gb_segment *x = *(struct gb_segment *const *)a;
    const struct gb_segment *y = *(struct gb_segment *const *)b;
    return gb_order_u64(x->generation, y->generation);
}

/* Returns whether all segments in which the checkpoint lists objects are covered or gone, so that
 * none of those objects has to come from the log. */
static bool covers_its_objects(const struct gb_segments *segments, const bool *covered)
{
    bool all = true;
    for (uint32_t i = 0; i < segments->count; i++) {
        const struct gb_segment *segment = &segments->table[i];
        if (!covered[i] && segment->at_open.live_in_checkpoint &&
            segment->status == GB_SEGMENT_SEALED) {
            all = false;
        }
    }
    return all;
}

/*
 * Returns whether to replay a segment that the checkpoint does not cover. Segments below the replay
 * start are skipped.
 *
 * `complete` means that the checkpoint is exact and needs nothing from the log. An uncovered
 * segment then exists only because an earlier open missed it and was interrupted. If another part
 * of its lane is lost now, nothing records which of its objects were replaced, so it is skipped
 * too.
 */
static bool should_replay(struct goblin *store, const struct gb_segment *segment,
                          uint64_t replay_start, bool complete)
{
    if (segment->generation >= replay_start && complete &&
        gb_losses_affect_lane(store, segment->lane)) {
        gb_store_log(store, GOBLIN_LOG_WARN,
                     "segment %u was absent at an earlier open, and another drive or segment has "
                     "been lost since: its objects are dropped, because they may be out of date",
                     segment->slot);
        return false;
    }
    return segment->generation >= replay_start;
}

/* Replays every lane from its first uncovered segment on, oldest segment first. Later segments are
 * replayed even if they are covered, because they may hold tombstones for objects that the
 * uncovered segment brings back. */
static int replay_uncovered(struct goblin *store, const bool *covered, uint64_t replay_start,
                            bool exact, struct gb_discards **discards, struct goblin_error *error)
{
    struct gb_bad_blocks bad_blocks = {.store = store, .error = error};
    /* The generation of each lane's first uncovered segment; UINT64_MAX: it has none. */
    uint64_t first[GB_LANES_MAX];
    for (unsigned i = 0; i < GB_LANES_MAX; i++) {
        first[i] = UINT64_MAX;
    }
    struct gb_segments *segments = &store->segments;
    struct gb_segment **order = calloc(segments->count, sizeof(struct gb_segment *));
    if (order == NULL) {
        return -ENOMEM;
    }
    bool complete = exact && covers_its_objects(segments, covered);
    uint32_t count = 0;
    for (uint32_t i = 0; i < segments->count; i++) {
        struct gb_segment *segment = &segments->table[i];
        GB_DEV_ASSERT(!covered[i] || segment->status == GB_SEGMENT_SEALED);
        if (segment->status == GB_SEGMENT_SEALED &&
            (covered[i] || should_replay(store, segment, replay_start, complete))) {
            order[count++] = segment;
            if (!covered[i]) {
                first[segment->lane] = gb_min(first[segment->lane], segment->generation);
            }
        }
    }
    qsort(order, count, sizeof(struct gb_segment *), compare_generations);
    struct gb_clears clears;
    gb_clears_init(&clears, store);
    int rc = 0;
    for (uint32_t i = 0; rc == 0 && i < count; i++) {
        if (order[i]->generation >= first[order[i]->lane]) {
            const struct gb_remaining_log log = {covered, order[i]->generation, 0, &clears};
            rc = replay_segment(store, order[i], log, discards, &bad_blocks);
        }
    }
    gb_clears_finish(&clears, store);
    free(order);
    return rc;
}

/* Chooses the replay start (`floor` in the superblock) for an open without a checkpoint. A nonzero
 * replay start means that a drive or segment was lost earlier, perhaps with records that replaced
 * or deleted older objects. A cache skips the log below that point. Store mode fails with
 * GOBLIN_EDRIVE, or with `degraded` replays the whole log. */
static int choose_replay_start(struct goblin *store, uint64_t *replay_start,
                               struct goblin_error *error)
{
    GB_DEV_ASSERT(store->checkpoint_sequence == 0);
    *replay_start = store->drives[0].identity.floor;
    if (*replay_start == 0) {
        return 0;
    }
    if (store->options.mode == GOBLIN_MODE_CACHE) {
        gb_store_log(store, GOBLIN_LOG_WARN,
                     "there is no checkpoint: objects stored before the loss of a drive or segment "
                     "are dropped");
        return 0;
    }
    if (!store->options.degraded) {
        gb_explain_set(error, "a drive or segment was lost, and so was the checkpoint that "
                              "recorded which older objects are current: `degraded` (--degraded) "
                              "serves the newest remaining value of each");
        return GOBLIN_EDRIVE;
    }
    gb_store_log(store, GOBLIN_LOG_WARN,
                 "a drive or segment and the following checkpoint are lost: replaced or deleted "
                 "values may reappear");
    gb_counters_add_shared(&store->counters, GB_COUNT_damage_at_open, 1);
    *replay_start = 0;
    return 0;
}

/* Runs the steps of recovery. Returns as gb_recover does, or GB_RECOVER_KEYS_DO_NOT_FIT. */
static int recover_all(struct goblin *store, bool *covered, struct gb_discards **discards,
                       struct goblin_error *error)
{
    int rc = gb_headers_read(store, error);
    rc = rc < 0 ? rc : gb_group_clears_load(store, error);
    if (rc < 0) {
        return rc;
    }
    rc = gb_file_list_read(&store->segments);
    if (rc < 0) {
        return gb_explain_fail(error, rc, GB_STATE_NAME ": could not be read: %s",
                               goblin_strerror(rc));
    }
    rc = gb_completion_load(store);
    if (rc < 0) {
        return gb_explain_fail(error, rc, GB_BLOCKS_NAME ": %s", goblin_strerror(rc));
    }
    /* A store that was never opened has nothing to recover, as if it had an exact checkpoint. */
    bool exact = store->epoch == 0;
    uint64_t replay_start = store->drives[0].identity.floor;
    rc = gb_batches_load(store);
    if (rc < 0) {
        return gb_explain_fail(error, rc, GB_BATCHES_NAME ": %s", goblin_strerror(rc));
    }
    int unusable = 0;
    rc = gb_checkpoint_load(store, covered, &exact, &unusable);
    if (rc < 0) {
        return gb_explain_fail(error, rc, GB_CHECKPOINT_NAME ": %s", goblin_strerror(rc));
    }
    if (unusable < 0 && unusable != -ENOENT) {
        gb_store_log(store, GOBLIN_LOG_WARN,
                     "the checkpoint is not usable (%s): reading the log instead",
                     goblin_strerror(unusable));
    }
    if (unusable < 0) {
        memset(covered, 0, store->segments.count * sizeof(*covered));
        rc = choose_replay_start(store, &replay_start, error);
    }
    /* Decide which segments are lost, read the change list, and replay the log. */
    rc = rc < 0 ? rc : gb_headers_check_lost(store, exact, error);
    store->closed_cleanly = exact;
    rc = rc < 0 ? rc : gb_unwritten_load(store);
    rc = rc < 0 ? rc : replay_uncovered(store, covered, replay_start, exact, discards, error);
    rc = rc >= 0 && store->budget.overflow.sample_bits > 0 ? GB_RECOVER_KEYS_DO_NOT_FIT : rc;
    rc = rc < 0 ? rc : gb_batches_verify(store, exact);
    /* The replay is final. Count the losses, and drop the objects that may be outdated. */
    if (rc == 0) {
        gb_losses_count_segments(store, exact);
        gb_losses_drop_outdated(store, exact);
        rc = gb_unwritten_drop(store);
        gb_discards_report(store, *discards);
    }
    return rc;
}

/* Returns whether the log may hold objects that are not in the index, in which case deleting an
 * absent key must still write a tombstone. No checkpoint lists the objects that a cache evicted for
 * lack of RAM, and a segment that is unreadable now may be readable at the next open. */
static bool log_may_have_unindexed(const struct goblin *store)
{
    const struct gb_segments *segments = &store->segments;
    bool unindexed =
        store->options.mode == GOBLIN_MODE_CACHE && segments->free_count < segments->count;
    for (uint32_t i = 0; i < segments->count; i++) {
        if (gb_segment_is_out_of_use(&segments->table[i])) {
            unindexed = true;
        }
    }
    return unindexed;
}

static uint32_t count_free_segments(const struct gb_segments *segments)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < segments->count; i++) {
        if (segments->table[i].status == GB_SEGMENT_FREE) {
            count++;
        }
    }
    return count;
}

int gb_recover(struct goblin *store, struct gb_discards **discards, struct goblin_error *error)
{
    GB_DEV_ASSERT(gb_catalog_count(store) == 0 && !store->cleaner.running);
    bool *covered = calloc(store->segments.count, sizeof(*covered));
    gb_explain_set(error, "%s", "");
    int rc = covered != NULL ? recover_all(store, covered, discards, error) : -ENOMEM;
    if (rc == GB_RECOVER_KEYS_DO_NOT_FIT) {
        rc = -ENOMEM;
        gb_needed_memory_explain(store, error);
    } else if (rc < 0 && error != NULL && error->text[0] == '\0') {
        gb_explain_set(error, "%s", goblin_strerror(rc));
    }
    if (rc < 0) {
        gb_explain_wrap(error, "recovery");
    } else if (rc == 0) {
        /* The clear of a group draws a sequence that no record has. */
        uint64_t last_clear = atomic_load(&store->cleared.last_group_clear);
        atomic_store(&store->sequence, gb_max(atomic_load(&store->sequence), last_clear));
        gb_catalog_end_recovery(store);
        GB_DEV_ASSERT(count_free_segments(&store->segments) == store->segments.free_count);
        atomic_store(&store->log_has_unindexed, log_may_have_unindexed(store));
    }
    gb_renewals_free(store);
    free(covered);
    return rc;
}
