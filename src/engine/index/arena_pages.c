/*
 * The arena's free blocks and their memory.
 *
 * Problem: The arena's share of the budget changes, so free blocks must return their memory. Hits
 * are faster in huge pages, but the kernel fills every hole in a range that allows huge pages, and
 * the process would exceed its budget.
 *
 * Method: Blocks that share a huge page form a *group*. A group allows huge pages only while all
 * its blocks count as having memory, and stops before one of them is discarded. To keep the holes
 * in few groups, the arena moves toward its lowest blocks: a free block beyond the share is always
 * discarded, and the lowest bare block is the first to get memory again.
 *
 * Invariants: Only the blocks below `backed_end` that are not bare can have memory, even after the
 * kernel has formed all huge pages that it may. never_used <= backed_end. A free block below
 * never_used is either bare or on the free list.
 */
#include "engine/index/arena_pages.h"

#include <sys/mman.h>

#include "base/assert.h"
#include "base/mapping.h"
#include "base/page_size.h"

#define HUGE_PAGES_MIN 8u    /* an arena that holds fewer huge pages uses none */
#define GROUPS_MAX     4096u /* each may become a mapping of its own, and those are limited */

static unsigned char *address_of(const struct gb_arena *arena, uint32_t number)
{
    return arena->base + ((uint64_t)number << arena->block_shift);
}

static uint64_t bytes_of(const struct gb_arena *arena, uint32_t blocks)
{
    return (uint64_t)blocks << arena->block_shift;
}

/* Returns how many blocks may have memory: the allowed ones and `spare`, less those of spans. */
static uint32_t limit_locked(const struct gb_arena *arena, uint32_t spare)
{
    uint64_t limit = (uint64_t)atomic_load(&arena->allowed) + spare;
    uint64_t spans = gb_align_up(arena->span_bytes, arena->block_bytes) >> arena->block_shift;
    return (uint32_t)(limit - gb_min(limit, spans));
}

static uint32_t count_backed_locked(const struct gb_arena *arena)
{
    return arena->pages.backed_end - arena->pages.bare_count;
}

/* ---- groups -------------------------------------------------------------------------------- */

size_t gb_arena_pages_alignment(const struct gb_arena *arena)
{
    size_t huge = gb_huge_page_bytes();
    return bytes_of(arena, arena->block_count) / huge >= HUGE_PAGES_MIN ? huge : 0;
}

void gb_arena_pages_init(struct gb_arena *arena)
{
    size_t huge = gb_arena_pages_alignment(arena);
    arena->pages = (struct gb_arena_pages){.free_head = GB_NO_BLOCK, .lowest_bare = GB_NO_BLOCK};
    if (huge > arena->block_bytes) {
        arena->pages.group_blocks = (uint32_t)(huge >> arena->block_shift);
        while (arena->block_count / arena->pages.group_blocks > GROUPS_MAX) {
            arena->pages.group_blocks *= 2;
        }
    } else if (huge > 0) { /* a discarded block leaves no hole in a huge page */
        gb_mapping_allow_huge(arena->base, bytes_of(arena, arena->block_count), true);
    }
}

/* Returns whether the block is in a group that allows huge pages. */
static bool is_huge_locked(const struct gb_arena *arena, uint32_t number)
{
    uint32_t group = arena->pages.group_blocks;
    return group > 0 && arena->blocks[number - number % group].huge;
}

static void set_huge_locked(struct gb_arena *arena, uint32_t number, bool huge)
{
    uint32_t group = arena->pages.group_blocks;
    if (is_huge_locked(arena, number) != huge) {
        uint32_t first = number - number % group;
        arena->blocks[first].huge = huge;
        gb_mapping_allow_huge(address_of(arena, first), bytes_of(arena, group), huge);
    }
}

/* Allows huge pages again in the groups within the share whose holes have been filled. */
static void restore_huge_locked(struct gb_arena *arena)
{
    uint32_t group = arena->pages.group_blocks;
    uint64_t end = gb_min(gb_min(arena->pages.backed_end, limit_locked(arena, 0)),
                          arena->pages.bare_count > 0 ? arena->pages.lowest_bare : GB_NO_BLOCK);
    for (uint32_t first = 0; group > 0 && first + group <= end; first += group) {
        set_huge_locked(arena, first, true);
    }
}

/* Counts the block, which has never been used, as having memory. If it begins a group that fits in
 * the share, counts the whole group, so that its first page fault brings a huge page. */
static void extend_locked(struct gb_arena *arena, uint32_t number)
{
    uint32_t group = arena->pages.group_blocks;
    if (number < arena->pages.backed_end) {
        return;
    }
    bool whole = group > 0 && number % group == 0 && number + group <= arena->block_count &&
                 count_backed_locked(arena) + group <= limit_locked(arena, 0);
    arena->pages.backed_end = number + (whole ? group : 1);
    if (whole) {
        set_huge_locked(arena, number, true);
    }
}

/* ---- free blocks --------------------------------------------------------------------------- */

static uint32_t take_bare_locked(struct gb_arena *arena)
{
    struct gb_arena_pages *pages = &arena->pages;
    uint32_t number = pages->lowest_bare;
    GB_DEV_ASSERT(arena->blocks[number].bare);
    arena->blocks[number].bare = false;
    pages->lowest_bare = --pages->bare_count > 0 ? number : GB_NO_BLOCK;
    while (pages->bare_count > 0 && !arena->blocks[pages->lowest_bare].bare) {
        pages->lowest_bare++;
    }
    return number;
}

uint32_t gb_arena_pages_take_locked(struct gb_arena *arena)
{
    GB_ASSERT_LOCKED(&arena->lock);
    struct gb_arena_pages *pages = &arena->pages;
    if (pages->free_count > 0) {
        uint32_t number = pages->free_head;
        pages->free_head = arena->blocks[number].next_free;
        pages->free_count--;
        return number;
    }
    if (pages->bare_count > 0 && arena->never_used == pages->backed_end) {
        return take_bare_locked(arena);
    }
    if (arena->never_used == arena->block_count) {
        return GB_NO_BLOCK;
    }
    extend_locked(arena, arena->never_used);
    return arena->never_used++;
}

void gb_arena_pages_give_locked(struct gb_arena *arena, uint32_t number)
{
    GB_ASSERT_LOCKED(&arena->lock);
    arena->blocks[number].next_free = arena->pages.free_head;
    arena->pages.free_head = number;
    arena->pages.free_count++;
}

uint32_t gb_arena_reusable(struct gb_arena *arena)
{
    (void)pthread_mutex_lock(&arena->lock);
    uint32_t count = arena->pages.free_count + arena->pages.bare_count;
    (void)pthread_mutex_unlock(&arena->lock);
    return count;
}

/* ---- returning memory ----------------------------------------------------------------------- */

static void discard_locked(struct gb_arena *arena, uint32_t first, uint32_t count)
{
    for (uint32_t number = first; number < first + count; number++) {
        GB_DEV_ASSERT(arena->blocks[number].state == GB_BLOCK_FREE);
        set_huge_locked(arena, number, false);
    }
    (void)gb_mapping_discard(address_of(arena, first), bytes_of(arena, count));
}

/* The free blocks that a pass of gb_arena_trim discards, in the order of the passes. */
enum trim_pass { BEYOND_LIMIT, IN_SMALL_PAGES, ANY };

static bool is_chosen_locked(const struct gb_arena *arena, uint32_t number, uint32_t limit,
                             enum trim_pass pass)
{
    bool excess = count_backed_locked(arena) > limit;
    if (pass == BEYOND_LIMIT) {
        return number >= limit && (excess || arena->pages.group_blocks > 0);
    }
    return excess && (pass == ANY || !is_huge_locked(arena, number));
}

static void discard_free_locked(struct gb_arena *arena, uint32_t limit, enum trim_pass pass)
{
    struct gb_arena_pages *pages = &arena->pages;
    for (uint32_t *link = &pages->free_head; *link != GB_NO_BLOCK;) {
        uint32_t number = *link;
        if (!is_chosen_locked(arena, number, limit, pass)) {
            link = &arena->blocks[number].next_free;
            continue;
        }
        *link = arena->blocks[number].next_free;
        pages->free_count--;
        discard_locked(arena, number, 1);
        arena->blocks[number].bare = true;
        pages->bare_count++;
        pages->lowest_bare = (uint32_t)gb_min(pages->lowest_bare, number);
    }
}

void gb_arena_trim(struct gb_arena *arena, uint32_t spare)
{
    struct gb_arena_pages *pages = &arena->pages;
    (void)pthread_mutex_lock(&arena->lock);
    uint32_t limit = limit_locked(arena, spare);
    uint32_t end = (uint32_t)gb_max(arena->never_used, limit);
    if (pages->backed_end > end) {
        discard_locked(arena, end, pages->backed_end - end);
        pages->backed_end = end;
        pages->prefaulted = (uint32_t)gb_min(pages->prefaulted, end);
    }
    if (pages->backed_end > limit) {
        for (enum trim_pass pass = BEYOND_LIMIT; pass <= ANY; pass++) {
            discard_free_locked(arena, limit, pass);
        }
    }
    restore_huge_locked(arena);
    (void)pthread_mutex_unlock(&arena->lock);
}

/* ---- prefaulting ---------------------------------------------------------------------------- */

/* Returns the next block to prefault and counts it as prefaulted, or returns GB_NO_BLOCK. The block
 * is within the share, and among the first `blocks` unused ones. */
static uint32_t next_block_to_prefault(struct gb_arena *arena, uint32_t blocks)
{
    (void)pthread_mutex_lock(&arena->lock);
    uint64_t end = gb_min((uint64_t)arena->never_used + blocks, limit_locked(arena, 0));
    uint32_t next = (uint32_t)gb_max(arena->never_used, arena->pages.prefaulted);
    bool wanted = next < gb_min(end, arena->block_count);
    if (wanted) {
        extend_locked(arena, next);
        arena->pages.prefaulted = next + 1;
    }
    (void)pthread_mutex_unlock(&arena->lock);
    return wanted ? next : GB_NO_BLOCK;
}

void gb_arena_prefault(struct gb_arena *arena, uint32_t blocks)
{
    /* MADV_POPULATE_WRITE does not change existing contents, so another thread may open the block
     * meanwhile. Populate one block per call, because threads that map memory wait for the call to
     * end, and 32 MiB take 50 ms. Kernels before 5.14 lack this advice; there the first access
     * takes the page fault. */
    for (uint32_t i = 0; i < blocks; i++) {
        uint32_t number = next_block_to_prefault(arena, blocks);
        if (number == GB_NO_BLOCK) {
            return;
        }
        (void)madvise(address_of(arena, number), arena->block_bytes, MADV_POPULATE_WRITE);
    }
}
