/*
 * The arena's blocks: allocation cursors and reclamation.
 *
 * Problem: Items of many sizes are created and replaced all the time, within a fixed memory budget.
 * Readers use them without a lock, so memory cannot be reused as soon as its item is dead.
 *
 * Method: The arena is managed as a log. A cursor allocates items one after another in an open
 * block, and seals the block when it is full. Items are never freed singly. To free memory, the
 * clock hand (residency.c) walks a sealed block from front to back and copies the items worth
 * keeping to another block. The emptied block waits in limbo until an RCU grace period has passed
 * and no reader pins it (arena_pins.h), and then becomes free (arena_pages.c).
 *
 * Invariants: A block enters limbo only when it has no live items. A reader that has found an item
 * may use its bytes until the reader leaves its read-side section or, if it pinned the block, until
 * it unpins. `used` counts every block that is not free. No item has place 0.
 */
#include "engine/index/arena.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/resource.h>

#include "base/assert.h"
#include "base/mapping.h"
#include "base/page_size.h"
#include "engine/index/arena_pages.h"
#include "engine/index/arena_pins.h"
#include "engine/index/span.h"

#define FIRST_PLACE 64u /* block 0 is filled from this offset, so that no place is 0 */

/* Reserves address space for the blocks, followed by `span_slots` slots that stay inaccessible
 * until a span uses them. Returns 0 or -ENOMEM. */
static int reserve_addresses(struct gb_arena *arena, uint32_t span_slots)
{
    uint64_t block_range = (uint64_t)arena->block_count << arena->block_shift;
    uint64_t span_range = (uint64_t)span_slots << arena->block_shift;
    uint64_t bytes = block_range + span_range;
    unsigned char *base =
        gb_mapping_create(bytes, gb_arena_pages_alignment(arena), PROT_NONE, MAP_NORESERVE);
    if (base == NULL) {
        return -ENOMEM;
    }
    if (mprotect(base, block_range, PROT_READ | PROT_WRITE) != 0) {
        gb_mapping_destroy(base, bytes);
        return -ENOMEM;
    }
    arena->base = base;
    arena->reserved_bytes = bytes;
    arena->span_slots = span_slots;
    gb_arena_pages_init(arena);
    return 0;
}

/* Returns whether the process has a limit on its address space. The arena then does without spans:
 * their slots would double its range, and other mappings need the space more. */
static bool addresses_are_limited(void)
{
    struct rlimit limit;
    return getrlimit(RLIMIT_AS, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY;
}

int gb_arena_init(struct gb_arena *arena, uint64_t reserve, uint32_t block_bytes)
{
    GB_ASSERT(gb_is_power_of_two(block_bytes) && reserve >= block_bytes);
    GB_ASSERT(block_bytes >= gb_page_bytes());
    *arena = (struct gb_arena){
        .block_bytes = block_bytes, .min_head_bytes = UINT32_MAX, .slot_scans = 1};
    arena->block_shift = (unsigned)__builtin_ctz(block_bytes);
    arena->block_count = (uint32_t)(reserve / block_bytes);
    uint32_t span_slots = addresses_are_limited() ? 0 : arena->block_count;
    arena->blocks = calloc((size_t)arena->block_count + span_slots, sizeof(*arena->blocks));
    if (arena->blocks == NULL) {
        return -ENOMEM;
    }
    int rc = reserve_addresses(arena, span_slots);
    if (rc < 0) {
        free(arena->blocks);
        arena->blocks = NULL;
        return rc;
    }
    (void)pthread_mutex_init(&arena->lock, NULL);
    atomic_store(&arena->span_end, arena->block_count);
    atomic_store(&arena->allowed, arena->block_count);
    return 0;
}

void gb_arena_fini(struct gb_arena *arena)
{
    if (arena->base != NULL) {
        gb_mapping_destroy(arena->base, arena->reserved_bytes);
        (void)pthread_mutex_destroy(&arena->lock);
    }
    free(arena->blocks);
    *arena = (struct gb_arena){};
}

uint32_t gb_arena_item_max(const struct gb_arena *arena)
{
    return (uint32_t)gb_min(arena->block_bytes - FIRST_PLACE, gb_align_down(GB_RESIDENT_MAX, 4096));
}

static void seal_locked(struct gb_arena *arena, uint32_t number, uint32_t fill)
{
    GB_ASSERT_LOCKED(&arena->lock);
    struct gb_block *block = &arena->blocks[number];
    GB_DEV_ASSERT(block->state == GB_BLOCK_OPEN && fill <= arena->block_bytes);
    block->fill = fill;
    block->state = GB_BLOCK_SEALED;
    block->stamp = ++arena->next_stamp;
}

/* Makes the cursor's current block its gap block, and seals the previous gap block. */
static void retire_block_locked(struct gb_arena *arena, struct gb_cursor *cursor)
{
    GB_ASSERT_LOCKED(&arena->lock);
    if (cursor->block == GB_NO_BLOCK) {
        return;
    }
    if (cursor->gap_block != GB_NO_BLOCK) {
        seal_locked(arena, cursor->gap_block, cursor->gap_fill);
    }
    cursor->gap_block = cursor->block;
    cursor->gap_fill = cursor->fill;
    cursor->block = GB_NO_BLOCK;
    cursor->fill = 0;
}

/* ---- allocating items ----------------------------------------------------------------------- */

bool gb_cursor_renew(struct gb_arena *arena, struct gb_cursor *cursor, uint32_t reserve)
{
    (void)pthread_mutex_lock(&arena->lock);
    retire_block_locked(arena, cursor);
    uint32_t used = atomic_load(&arena->used);
    uint32_t number = GB_NO_BLOCK;
    if (reserve == GB_RENEW_FORCED || used + reserve < atomic_load(&arena->allowed)) {
        number = gb_arena_pages_take_locked(arena);
    }
    if (number != GB_NO_BLOCK) {
        struct gb_block *block = &arena->blocks[number];
        GB_DEV_ASSERT(block->state == GB_BLOCK_FREE);
        block->state = GB_BLOCK_OPEN;
        block->kind = cursor->kind;
        block->length = 1;
        atomic_store_explicit(&block->live, 0, memory_order_relaxed);
        atomic_store(&arena->used, used + 1);
        cursor->block = number;
        cursor->fill = number == 0 ? FIRST_PLACE : 0;
    }
    (void)pthread_mutex_unlock(&arena->lock);
    return number != GB_NO_BLOCK;
}

void gb_cursor_seal_gap(struct gb_arena *arena, struct gb_cursor *cursor)
{
    if (cursor->gap_block != GB_NO_BLOCK) {
        (void)pthread_mutex_lock(&arena->lock);
        seal_locked(arena, cursor->gap_block, cursor->gap_fill);
        (void)pthread_mutex_unlock(&arena->lock);
        cursor->gap_block = GB_NO_BLOCK;
    }
}

void gb_cursor_seal(struct gb_arena *arena, struct gb_cursor *cursor)
{
    if (cursor->block != GB_NO_BLOCK) {
        (void)pthread_mutex_lock(&arena->lock);
        retire_block_locked(arena, cursor);
        (void)pthread_mutex_unlock(&arena->lock);
    }
    gb_cursor_seal_gap(arena, cursor);
}

uint64_t gb_cursor_alloc(struct gb_arena *arena, struct gb_cursor *cursor, uint32_t bytes)
{
    GB_ASSERT(bytes % 8 == 0 && gb_cursor_fits(arena, cursor, bytes));
    cursor->in_gap = gb_cursor_fits_gap(arena, cursor, bytes);
    uint32_t block = cursor->in_gap ? cursor->gap_block : cursor->block;
    uint32_t *fill = cursor->in_gap ? &cursor->gap_fill : &cursor->fill;
    uint64_t place = ((uint64_t)block << arena->block_shift) + *fill;
    *fill += bytes;
    return place;
}

void gb_cursor_undo_alloc(struct gb_cursor *cursor, uint32_t bytes)
{
    uint32_t *fill = cursor->in_gap ? &cursor->gap_fill : &cursor->fill;
    GB_ASSERT(*fill >= bytes);
    *fill -= bytes;
}

/* Returns the item's contribution to gb_block.live. */
static uint64_t pack_live_bytes(const struct gb_item *item)
{
    return (uint64_t)gb_item_resident(item) << 32 | gb_item_footprint(item);
}

/* A block's fixed bytes are estimated as its live bytes without the resident ones, or as 0 if the
 * arena does not hold all keys. That is close enough except for two kinds of item, for which this
 * function adds `sign` times the error to the block's correction. A value below 8 bytes may lie
 * entirely in the padding, and an item with extents always stays. */
static inline void correct_fixed_bytes(const struct gb_arena *arena, struct gb_block *block,
                                       const struct gb_item *item, int32_t sign)
{
    uint32_t resident = gb_item_resident(item);
    if (arena->holds_all_keys ? resident > 0 && resident < 8
                              : gb_item_form(item) == GB_FORM_EXTENTS) {
        uint32_t estimate = arena->holds_all_keys ? gb_item_footprint(item) - resident : 0;
        int32_t error = (int32_t)gb_item_fixed_bytes(item) - (int32_t)estimate;
        atomic_fetch_add_explicit(&block->fixed_correction, sign * error, memory_order_relaxed);
    }
}

uint32_t gb_block_fixed_bytes(const struct gb_arena *arena, const struct gb_block *block)
{
    uint64_t live = atomic_load_explicit(&block->live, memory_order_relaxed);
    int64_t bytes = arena->holds_all_keys ? (uint32_t)live - (uint32_t)(live >> 32) : 0;
    bytes += atomic_load_explicit(&block->fixed_correction, memory_order_relaxed);
    return bytes > 0 ? (uint32_t)bytes : 0;
}

void gb_arena_add_live(struct gb_arena *arena, const struct gb_item *item)
{
    struct gb_block *block = gb_arena_block(arena, gb_arena_place(arena, item));
    atomic_fetch_add_explicit(&block->live, pack_live_bytes(item), memory_order_relaxed);
    correct_fixed_bytes(arena, block, item, 1);
    uint32_t resident = gb_item_resident(item);
    if (resident > arena->min_head_bytes) {
        atomic_fetch_add_explicit(&arena->promoted_bytes, resident, memory_order_relaxed);
    }
}

void gb_arena_remove_live(struct gb_arena *arena, const struct gb_item *item)
{
    uint64_t removed = pack_live_bytes(item);
    struct gb_block *block = gb_arena_block(arena, gb_arena_place(arena, item));
    uint64_t before = atomic_fetch_sub_explicit(&block->live, removed, memory_order_relaxed);
    GB_ASSERT((uint32_t)before >= (uint32_t)removed && before >= removed);
    correct_fixed_bytes(arena, block, item, -1);
    if (removed >> 32 > arena->min_head_bytes) {
        atomic_fetch_sub_explicit(&arena->promoted_bytes, removed >> 32, memory_order_relaxed);
    }
}

void gb_arena_count(const struct gb_arena *arena, uint64_t *live_bytes, uint64_t *resident_bytes)
{
    *live_bytes = 0;
    *resident_bytes = 0;
    for (uint32_t i = 0, end = atomic_load(&arena->span_end); i < end; i++) {
        uint64_t live = atomic_load_explicit(&arena->blocks[i].live, memory_order_relaxed);
        *live_bytes += (uint32_t)live;
        *resident_bytes += live >> 32;
    }
}

bool gb_arena_walk(struct gb_arena *arena, uint32_t number)
{
    (void)pthread_mutex_lock(&arena->lock);
    struct gb_block *block = &arena->blocks[number];
    bool taken = block->state == GB_BLOCK_SEALED &&
                 atomic_load_explicit(&block->fillers, memory_order_acquire) == 0;
    if (taken) {
        block->state = GB_BLOCK_WALKING;
    }
    (void)pthread_mutex_unlock(&arena->lock);
    return taken;
}

void gb_arena_walked(struct gb_arena *arena, uint32_t number)
{
    (void)pthread_mutex_lock(&arena->lock);
    struct gb_block *block = &arena->blocks[number];
    GB_ASSERT(block->state == GB_BLOCK_WALKING);
    GB_ASSERT(atomic_load(&block->live) == 0);
    block->state = GB_BLOCK_LIMBO;
    block->stamp = ++arena->next_stamp;
    atomic_fetch_add(&arena->limbo, 1);
    (void)pthread_mutex_unlock(&arena->lock);
}

uint64_t gb_arena_stamp(struct gb_arena *arena)
{
    (void)pthread_mutex_lock(&arena->lock);
    uint64_t stamp = arena->next_stamp;
    (void)pthread_mutex_unlock(&arena->lock);
    return stamp;
}

uint32_t gb_arena_release(struct gb_arena *arena, uint64_t before)
{
    uint32_t freed = 0;
    (void)pthread_mutex_lock(&arena->lock);
    gb_arena_pins_scan_locked(arena);
    for (uint32_t i = 0; i < arena->never_used && atomic_load(&arena->limbo) > 0; i++) {
        if (gb_block_is_releasable(arena, &arena->blocks[i], before)) {
            arena->blocks[i].state = GB_BLOCK_FREE;
            gb_arena_pages_give_locked(arena, i);
            GB_DEV_ASSERT(atomic_load(&arena->used) > 0);
            atomic_fetch_sub(&arena->limbo, 1);
            atomic_fetch_sub(&arena->used, 1);
            freed++;
        }
    }
    (void)pthread_mutex_unlock(&arena->lock);
    return freed + (atomic_load(&arena->limbo) > 0 ? gb_arena_span_release(arena, before) : 0);
}

uint32_t gb_arena_available(struct gb_arena *arena)
{
    uint32_t used = atomic_load(&arena->used);
    uint32_t allowed = atomic_load(&arena->allowed);
    return used < allowed ? allowed - used : 0;
}
