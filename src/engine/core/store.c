/*
 * Helpers that all parts of the engine share: logging, waking the background threads, and the
 * accounts of live bytes on disk.
 */
#include "engine/core/store.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/assert.h"

void gb_store_log(const struct goblin *store, enum goblin_log_level level, const char *format, ...)
{
    if (store->options.log == NULL) {
        return;
    }
    char line[512];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(line, sizeof(line), format, args);
    va_end(args);
    store->options.log(store->options.log_arg, level, line);
}

void gb_store_count_superblock_writes(struct goblin *store)
{
    for (unsigned i = 0; i < store->drive_count; i++) {
        struct gb_drive *drive = &store->drives[i];
        for (; drive->writes > 0; drive->writes--) {
            gb_store_count_write(store, GB_BLOCK, 0);
        }
        for (; drive->syncs > 0; drive->syncs--) {
            gb_store_count_sync(store);
        }
    }
}

void gb_store_wake(struct goblin *store, uint32_t threads)
{
    /* A thread whose bit was already set has been signalled before. */
    uint32_t new_bits = threads & ~atomic_fetch_or(&store->wake_bits, threads);
    if (new_bits == 0) {
        return;
    }
    (void)pthread_mutex_lock(&store->wake_lock);
    if ((new_bits & GB_MAINTENANCE) != 0) {
        (void)pthread_cond_signal(&store->maintenance.wake);
    }
    if ((new_bits & (GB_SEALER | GB_FLUSHER)) != 0) {
        (void)pthread_cond_signal(&store->sealer.wake);
    }
    if ((new_bits & GB_CLEANER) != 0) {
        (void)pthread_cond_signal(&store->cleaner.wake);
    }
    (void)pthread_mutex_unlock(&store->wake_lock);
}

bool gb_store_request_cleaning(struct goblin *store)
{
    if (store->cleaner.running) {
        gb_store_wake(store, GB_SEALER | GB_CLEANER);
    } else {
        store->run_tick(store);
    }
    return store->cleaner.running;
}

/* Calls `account` with the disk location, size and expiry of the item's record and, for a streamed
 * object, of each extent. */
static void for_each_disk_range(struct goblin *store, const struct gb_item *item,
                                void (*account)(struct gb_segments *, uint64_t place, uint64_t span,
                                                int64_t expires_ms))
{
    int64_t expires_ms = gb_item_expiry(item);
    uint32_t key_len = gb_item_key_len(item);
    uint64_t place = atomic_load_explicit(&item->place, memory_order_relaxed);
    if (gb_item_form(item) != GB_FORM_EXTENTS) {
        account(&store->segments, place, gb_span(key_len, gb_item_size(item)), expires_ms);
        return;
    }
    /* The extent list follows the key in the item, and starts with its count. */
    const unsigned char *side = gb_item_key(item) + key_len;
    uint64_t count = gb_load_le64(side);
    account(&store->segments, place, gb_span(key_len, count * GB_EXTENT_SIZE), expires_ms);
    for (uint64_t i = 0; i < count; i++) {
        struct gb_extent extent;
        if (gb_extent_decode(&extent, side + GB_EXTENTS_HEADER + i * GB_EXTENT_SIZE) == 0) {
            account(&store->segments, extent.place, gb_span(key_len, extent.len), expires_ms);
        }
    }
}

static void add_evictable(struct gb_segments *segments, uint64_t place, uint64_t amount,
                          int64_t expires_ms)
{
    (void)expires_ms;
    atomic_fetch_add(&gb_segment_at(segments, place)->expiry.evictable, amount);
}

static void sub_evictable(struct gb_segments *segments, uint64_t place, uint64_t amount,
                          int64_t expires_ms)
{
    (void)expires_ms;
    atomic_fetch_sub(&gb_segment_at(segments, place)->expiry.evictable, amount);
}

static _Atomic uint64_t *key_bytes_of_kind(struct goblin *store, int64_t expires_ms)
{
    struct gb_evictions *evictions = &store->evictions;
    return expires_ms != 0 ? &evictions->evictable_key_bytes : &evictions->lasting_key_bytes;
}

/* These two add an object to, or remove it from, the accounts that only volatile mode has. */
static void add_volatile(struct goblin *store, const struct gb_item *item)
{
    if (store->options.mode != GOBLIN_MODE_VOLATILE) {
        return;
    }
    const int64_t expires_ms = gb_item_expiry(item);
    atomic_fetch_add(key_bytes_of_kind(store, expires_ms),
                     GB_HEADER_WIDE_BYTES + gb_item_key_len(item));
    if (expires_ms != 0) {
        add_evictable(&store->segments, atomic_load(&item->place), GB_EVICTABLE_OBJECT, expires_ms);
        for_each_disk_range(store, item, add_evictable);
    }
}

static void remove_volatile(struct goblin *store, const struct gb_item *item, int64_t expires_ms)
{
    if (store->options.mode != GOBLIN_MODE_VOLATILE) {
        return;
    }
    atomic_fetch_sub(key_bytes_of_kind(store, expires_ms),
                     GB_HEADER_WIDE_BYTES + gb_item_key_len(item));
    if (expires_ms != 0) {
        sub_evictable(&store->segments, atomic_load(&item->place), GB_EVICTABLE_OBJECT, expires_ms);
        for_each_disk_range(store, item, sub_evictable);
    }
}

static uint64_t user_bytes(const struct gb_item *item)
{
    return gb_item_key_len(item) + gb_item_size(item);
}

void gb_store_disk_add_live(struct goblin *store, const struct gb_item *item)
{
    if (gb_item_ram_only(item)) {
        atomic_fetch_add_explicit(&store->admission.objects, 1, memory_order_relaxed);
        atomic_fetch_add_explicit(&store->admission.key_bytes,
                                  GB_HEADER_SHORT_BYTES + gb_item_key_len(item),
                                  memory_order_relaxed);
        return;
    }
    for_each_disk_range(store, item, gb_segments_add_live);
    add_volatile(store, item);
    atomic_fetch_add_explicit(&store->segments.live_user_bytes, user_bytes(item),
                              memory_order_relaxed);
}

void gb_store_disk_remove_live(struct goblin *store, const struct gb_item *item)
{
    if (gb_item_ram_only(item)) {
        GB_DEV_ASSERT(atomic_load(&store->admission.objects) > 0);
        atomic_fetch_sub_explicit(&store->admission.objects, 1, memory_order_relaxed);
        atomic_fetch_sub_explicit(&store->admission.key_bytes,
                                  GB_HEADER_SHORT_BYTES + gb_item_key_len(item),
                                  memory_order_relaxed);
        return;
    }
    remove_volatile(store, item, gb_item_expiry(item));
    for_each_disk_range(store, item, gb_segments_sub_live);
    atomic_fetch_sub_explicit(&store->segments.live_user_bytes, user_bytes(item),
                              memory_order_relaxed);
}

void gb_store_move_locked(struct goblin *store, struct gb_item *item, uint64_t place,
                          struct gb_record *record)
{
    gb_item_fill_record(item, record);
    record->sequence = gb_store_next_sequence(store);
    gb_store_disk_remove_live(store, item);
    atomic_store_explicit(&item->place, place, memory_order_relaxed);
    atomic_store_explicit(&item->sequence, record->sequence, memory_order_relaxed);
    gb_store_disk_add_live(store, item);
    gb_catalog_update_locked(store, item);
}

/* Notes the item's new expiry in its group, and in its segments unless they will be measured before
 * it anyway. */
static void note_new_expiry(struct goblin *store, const struct gb_item *item,
                            int64_t old_expires_ms)
{
    gb_groups_add(&store->groups, item, 0,
                  gb_groups_expiring_change(old_expires_ms, gb_item_expiry(item)));
    add_volatile(store, item);
    remove_volatile(store, item, old_expires_ms);
    if (!gb_item_ram_only(item) && (old_expires_ms == 0 || gb_item_expiry(item) < old_expires_ms)) {
        for_each_disk_range(store, item, gb_segments_note_expiry);
    }
}

bool gb_store_amend_locked(struct goblin *store, struct gb_locked *locked, struct gb_item *item,
                           const struct gb_record *record, struct gb_cursor *cursor)
{
    struct gb_arena *arena = &store->arena;
    gb_store_note_expiry(store, record->expires_ms);
    int64_t old_expires_ms = gb_item_expiry(item);
    if (gb_item_can_hold(item, record)) {
        gb_item_amend(item, record);
        note_new_expiry(store, item, old_expires_ms);
        gb_catalog_update_locked(store, item);
        return true;
    }
    /* The item has the short header. Replace it by a copy with the long one. */
    struct gb_shape shape = gb_shape_of(item, gb_item_resident(item));
    shape.plain = false;
    if (!gb_cursor_fits(arena, cursor, gb_shape_footprint(&shape))) {
        return false;
    }
    uint64_t place = gb_cursor_alloc(arena, cursor, gb_shape_footprint(&shape));
    struct gb_item *wide = gb_arena_item(arena, place);
    gb_item_copy(wide, item, &shape);
    gb_item_amend(wide, record);
    note_new_expiry(store, wide, old_expires_ms);
    (void)gb_catalog_replace_item_locked(store, locked, item, wide); /* unpacked items are wide */
    gb_catalog_update_locked(store, wide);
    return true;
}

void gb_store_disk_replace_live(struct goblin *store, const struct gb_item *old,
                                const struct gb_item *item)
{
    if (gb_item_ram_only(item) || gb_item_ram_only(old)) {
        gb_store_disk_add_live(store, item);
        gb_store_disk_remove_live(store, old);
        return;
    }
    for_each_disk_range(store, item, gb_segments_add_live);
    add_volatile(store, item);
    remove_volatile(store, old, gb_item_expiry(old));
    for_each_disk_range(store, old, gb_segments_sub_live);
    /* Wraps around if the new object is smaller. */
    uint64_t growth = user_bytes(item) - user_bytes(old);
    if (growth != 0) {
        atomic_fetch_add_explicit(&store->segments.live_user_bytes, growth, memory_order_relaxed);
    }
}

bool gb_store_forget_locked(struct goblin *store, struct gb_locked *locked,
                            const struct gb_item *item)
{
    return gb_evict_forget_locked(store, locked, item, GB_ABSENCE_DELETED);
}
