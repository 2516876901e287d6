/* Spans (span.h): allocating their slots, and accounting for their pages. */
#include "engine/index/span.h"

#include <sys/mman.h>

#include "base/assert.h"
#include "base/mapping.h"
#include "base/page_size.h"
#include "engine/index/arena_pins.h"
#include "engine/util/memory_shares.h"

uint32_t gb_arena_span_max(const struct gb_arena *arena)
{
    uint64_t share =
        gb_memory_share(GB_MEMORY_SPAN, atomic_load(&arena->allowed)) * arena->block_bytes;
    return arena->span_slots == 0 ? 0 : (uint32_t)gb_min(share, GB_RESIDENT_MAX);
}

static uint32_t blocks_of(const struct gb_arena *arena, uint64_t bytes)
{
    return (uint32_t)((bytes + arena->block_bytes - 1) >> arena->block_shift);
}

uint32_t gb_arena_span_blocks(const struct gb_arena *arena, uint32_t bytes)
{
    return blocks_of(arena, gb_whole_pages(bytes));
}

static unsigned char *address_of(const struct gb_arena *arena, uint32_t number)
{
    return arena->base + ((uint64_t)number << arena->block_shift);
}

/* Sets the total memory of all spans, and adjusts the arena's `used` to match. */
static void set_span_bytes_locked(struct gb_arena *arena, uint64_t span_bytes)
{
    GB_ASSERT_LOCKED(&arena->lock);
    uint32_t before = blocks_of(arena, arena->span_bytes);
    arena->span_bytes = span_bytes;
    /* A decrease wraps around, which subtracts. */
    atomic_fetch_add(&arena->used, blocks_of(arena, span_bytes) - before);
}

/* Returns the first of `length` consecutive free slots (first fit), or GB_NO_BLOCK. All slots from
 * span_end on are free. */
static uint32_t find_slots_locked(const struct gb_arena *arena, uint32_t length)
{
    GB_ASSERT_LOCKED(&arena->lock);
    uint32_t end = atomic_load(&arena->span_end);
    uint32_t first = arena->block_count;
    for (uint32_t at = first; at < end && at - first < length;) {
        if (arena->blocks[at].state == GB_BLOCK_FREE) {
            at++;
        } else {
            first = at += arena->blocks[at].length;
        }
    }
    return first + length <= arena->block_count + arena->span_slots ? first : GB_NO_BLOCK;
}

/* Makes the slots before `end` accessible; returns false on failure. Slots are inaccessible until
 * their first use, so that the system does not commit memory to them. */
static bool enable_slots_locked(struct gb_arena *arena, uint32_t end)
{
    GB_ASSERT_LOCKED(&arena->lock);
    uint32_t old_end = atomic_load(&arena->span_end);
    if (end <= old_end) {
        return true;
    }
    if (mprotect(address_of(arena, old_end), (uint64_t)(end - old_end) << arena->block_shift,
                 PROT_READ | PROT_WRITE) != 0) {
        return false;
    }
    atomic_store(&arena->span_end, end);
    return true;
}

uint64_t gb_arena_span_open(struct gb_arena *arena, uint32_t bytes, uint32_t reserve)
{
    uint32_t length = gb_arena_span_blocks(arena, bytes);
    uint32_t number = GB_NO_BLOCK;
    (void)pthread_mutex_lock(&arena->lock);
    if (atomic_load(&arena->used) + length + reserve <= atomic_load(&arena->allowed)) {
        number = find_slots_locked(arena, length);
    }
    /* Test with one page that the span's memory can be discarded. If it cannot, it would stay
     * allocated permanently, in addition to the memory of the blocks. */
    bool opened = number != GB_NO_BLOCK && enable_slots_locked(arena, number + length) &&
                  gb_mapping_discard(address_of(arena, number), gb_whole_pages(1));
    if (opened) {
        struct gb_block *span = &arena->blocks[number];
        GB_DEV_ASSERT(span->state == GB_BLOCK_FREE);
        span->state = GB_BLOCK_SEALED;
        span->kind = GB_BLOCK_HOT;
        span->stamp = ++arena->next_stamp;
        span->fill = bytes;
        span->length = length;
        atomic_store(&span->fillers, 1);
        set_span_bytes_locked(arena, arena->span_bytes + gb_whole_pages(bytes));
    }
    (void)pthread_mutex_unlock(&arena->lock);
    if (!opened) {
        return 0;
    }
    /* Pay for the span by returning the memory of free blocks. */
    gb_arena_trim(arena, 0);
    return (uint64_t)number << arena->block_shift;
}

void gb_arena_span_keep(struct gb_arena *arena, uint32_t number)
{
    (void)pthread_mutex_lock(&arena->lock);
    struct gb_block *span = &arena->blocks[number];
    GB_ASSERT(span->state == GB_BLOCK_WALKING);
    span->state = GB_BLOCK_SEALED;
    span->stamp = ++arena->next_stamp;
    (void)pthread_mutex_unlock(&arena->lock);
}

uint32_t gb_arena_span_release(struct gb_arena *arena, uint64_t before)
{
    uint32_t freed = 0;
    (void)pthread_mutex_lock(&arena->lock);
    for (uint32_t i = arena->block_count; i < atomic_load(&arena->span_end); i++) {
        struct gb_block *span = &arena->blocks[i];
        if (!gb_block_is_releasable(arena, span, before)) {
            continue;
        }
        /* Discarding the pages takes milliseconds, and puts must not wait for that, so drop the
         * lock. GB_BLOCK_OPEN keeps other threads from reusing or freeing the span meanwhile. */
        uint64_t bytes = gb_whole_pages(span->fill);
        span->state = GB_BLOCK_OPEN;
        (void)pthread_mutex_unlock(&arena->lock);
        (void)gb_mapping_discard(address_of(arena, i), bytes);
        (void)pthread_mutex_lock(&arena->lock);
        GB_DEV_ASSERT(span->state == GB_BLOCK_OPEN && arena->span_bytes >= bytes);
        span->state = GB_BLOCK_FREE;
        set_span_bytes_locked(arena, arena->span_bytes - bytes);
        atomic_fetch_sub(&arena->limbo, 1);
        freed++;
    }
    (void)pthread_mutex_unlock(&arena->lock);
    return freed;
}
