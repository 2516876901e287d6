/* Spans: finding addresses for them, and accounting for their pages. */
#include "engine/index/span.h"

#include <sys/mman.h>
#include <unistd.h>

#include "base/assert.h"

#define SHARE 5u

static uint64_t in_pages(uint32_t bytes)
{
    return gb_align_up(bytes, (uint64_t)sysconf(_SC_PAGESIZE));
}

uint32_t gb_arena_span_most(const struct gb_arena *arena)
{
    uint64_t share = (uint64_t)(atomic_load(&arena->allowed) / SHARE) * arena->block_bytes;
    return arena->span_slots == 0 ? 0 : (uint32_t)gb_min(share, GB_RESIDENT_MAX);
}

static uint32_t blocks_of(const struct gb_arena *arena, uint64_t bytes)
{
    return (uint32_t)((bytes + arena->block_bytes - 1) >> arena->block_shift);
}

uint32_t gb_arena_span_blocks(const struct gb_arena *arena, uint32_t bytes)
{
    return blocks_of(arena, in_pages(bytes));
}

static unsigned char *address_of(const struct gb_arena *arena, uint32_t number)
{
    return arena->base + ((uint64_t)number << arena->block_shift);
}

static void account_locked(struct gb_arena *arena, uint64_t span_bytes)
{
    uint32_t before = blocks_of(arena, arena->span_bytes);
    arena->span_bytes = span_bytes;
    atomic_fetch_add(&arena->used, blocks_of(arena, span_bytes) - before); /* wraps if fewer */
}

/* The first run of `length` free slots, or GB_NO_BLOCK. */
static uint32_t find_slots_locked(const struct gb_arena *arena, uint32_t length)
{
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

/* Slots are inaccessible until first used, so that the system does not commit memory to them. */
static bool reach_locked(struct gb_arena *arena, uint32_t end)
{
    uint32_t reached = atomic_load(&arena->span_end);
    if (end <= reached) {
        return true;
    }
    if (mprotect(address_of(arena, reached), (uint64_t)(end - reached) << arena->block_shift,
                 PROT_READ | PROT_WRITE) != 0) {
        return false;
    }
    if (reached == arena->block_count && arena->block_bytes < 2 * GB_MIB) {
        /* Spans take the memory of free blocks. The kernel would fill those holes again to make
         * huge pages, beyond the budget. */
        (void)madvise(arena->base, (uint64_t)reached << arena->block_shift, MADV_NOHUGEPAGE);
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
    /* Pages that could not be given back would add to the blocks' memory for good. */
    bool opened = number != GB_NO_BLOCK && reach_locked(arena, number + length) &&
                  gb_arena_discard(address_of(arena, number), in_pages(1));
    if (opened) {
        struct gb_block *span = &arena->blocks[number];
        span->state = GB_BLOCK_SEALED;
        span->kind = GB_BLOCK_HOT;
        span->stamp = ++arena->next_stamp;
        span->fill = bytes;
        span->length = length;
        atomic_store(&span->fillers, 1);
        account_locked(arena, arena->span_bytes + in_pages(bytes));
    }
    (void)pthread_mutex_unlock(&arena->lock);
    if (!opened) {
        return 0;
    }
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
        if (!gb_block_is_releasable(span, before)) {
            continue;
        }
        /* Unmapping takes milliseconds, which puts must not wait for. */
        uint64_t bytes = in_pages(span->fill);
        span->state = GB_BLOCK_OPEN;
        (void)pthread_mutex_unlock(&arena->lock);
        (void)gb_arena_discard(address_of(arena, i), bytes);
        (void)pthread_mutex_lock(&arena->lock);
        span->state = GB_BLOCK_FREE;
        account_locked(arena, arena->span_bytes - bytes);
        atomic_fetch_sub(&arena->limbo, 1);
        freed++;
    }
    (void)pthread_mutex_unlock(&arena->lock);
    return freed;
}
