/*
 * Chooses the block that the clock hand (residency.c) walks next.
 *
 * Problem: A walk copies everything that survives. It must free a fair share of its block, or the
 * work for one put would grow with the arena.
 *
 * Method: A sparsely filled block comes first, and otherwise the oldest. A block is *barren* if it
 * holds hardly anything but headers and keys. The hand skips barren blocks, except for hot ones
 * that may hold RAM-only objects, which it frees whole. When keys make the budget tight, the hand
 * takes the block with the fewest of them.
 *
 * Invariants: No block is chosen whose walk could free nothing, so the hand of a full store rests.
 */
#include "base/assert.h"
#include "engine/core/memory/budget.h"
#include "engine/core/residency/residency_internal.h"
#include "engine/index/arena_pins.h"

#define GREEDY_LIVE    0.85 /* blocks with a smaller live fraction are walked first */
#define BARREN_SHARE   16u  /* a barren block would free less than 1/16 of its bytes */
#define MIN_GAIN_SHARE 128u /* no block is walked for less than 1/128 */
#define TAIL_SHARE     8u   /* an unused end below 1/8 of a block may recur in the copy */

/* The best sealed block by each criterion; GB_NO_BLOCK where none qualifies. */
struct ranking {
    uint64_t cleared_stamp; /* blocks that were sealed by then count as empty (cleared.h) */
    bool has_ram_only;
    /* The sparsest block, and its weighted live fraction. */
    uint32_t emptiest;
    double min_live;
    /* The block that can free the most, and that amount. */
    uint32_t richest;
    uint32_t max_gain;
    uint32_t oldest[2];     /* indexed by enum gb_block_kind; not barren */
    uint32_t oldest_filled; /* the oldest block that is more than half live payload */
    uint32_t oldest_pinned; /* pinned by a reader; the other criteria skip such blocks */
    uint32_t hot;           /* the number of hot blocks; a span counts by its length */
};

/* Returns the block's live bytes, with headers and keys weighted more than payload. The time to
 * walk a block depends on its items rather than its bytes. The weight also keeps a block of mere
 * headers from being chosen as sparse and then freeing so little that memory seems short. */
static double weighted_live_bytes(const struct gb_block *block)
{
    uint64_t live = atomic_load_explicit(&block->live, memory_order_relaxed);
    uint32_t resident = (uint32_t)(live >> 32);
    return resident + ((uint32_t)live - resident) * GREEDY_LIVE / GB_KEPT_MUCH;
}

/* Returns the bytes that a walk would free if it cut every item of the block. */
static uint32_t max_gain(const struct gb_arena *arena, uint32_t number)
{
    const struct gb_block *block = &arena->blocks[number];
    if (gb_arena_is_span(arena, number)) {
        return arena->block_bytes;
    }
    bool counts_tail = arena->block_bytes - block->fill > arena->block_bytes / TAIL_SHARE;
    uint32_t bytes = counts_tail ? arena->block_bytes : block->fill;
    return bytes - (uint32_t)gb_min(bytes, gb_block_fixed_bytes(arena, block));
}

static void note_older(const struct gb_arena *arena, uint32_t *oldest, uint32_t number)
{
    if (*oldest == GB_NO_BLOCK || arena->blocks[number].stamp < arena->blocks[*oldest].stamp) {
        *oldest = number;
    }
}

static void rank_block(const struct gb_arena *arena, uint32_t number, struct ranking *best)
{
    const struct gb_block *block = &arena->blocks[number];
    uint32_t gain = best->has_ram_only && block->kind == GB_BLOCK_HOT ? arena->block_bytes
                                                                      : max_gain(arena, number);
    bool barren = gain < arena->block_bytes / BARREN_SHARE;
    best->hot += block->kind == GB_BLOCK_HOT && !barren ? block->length : 0;
    if (gb_block_is_pinned(arena, block) && gb_block_live(block) > 0) {
        /* Walking a pinned block frees nothing yet, and its items would be in RAM twice. */
        if (!barren) {
            note_older(arena, &best->oldest_pinned, number);
        }
        return;
    }
    double live =
        block->stamp <= best->cleared_stamp ? 0 : weighted_live_bytes(block) / arena->block_bytes;
    if (live < best->min_live) {
        best->min_live = live;
        best->emptiest = number;
    }
    if (gain > best->max_gain) {
        best->max_gain = gain;
        best->richest = number;
    }
    if (!barren) {
        note_older(arena, &best->oldest[block->kind], number);
    }
    if (atomic_load_explicit(&block->live, memory_order_relaxed) >> 32 > arena->block_bytes / 2) {
        note_older(arena, &best->oldest_filled, number);
    }
}

/* Ranks the blocks [from, to), except those that a promotion or a write is still filling. */
static void rank_blocks_locked(const struct gb_arena *arena, uint32_t from, uint32_t to,
                               struct ranking *best)
{
    GB_ASSERT_LOCKED(&arena->lock);
    for (uint32_t i = from; i < to; i++) {
        const struct gb_block *block = &arena->blocks[i];
        if (block->state == GB_BLOCK_SEALED && atomic_load(&block->fillers) == 0) {
            rank_block(arena, i, best);
        }
    }
}

static struct ranking rank_blocks(struct goblin *store)
{
    struct gb_arena *arena = &store->arena;
    struct ranking best = {.cleared_stamp = atomic_load(&store->cleared.block_stamp),
                           .has_ram_only = atomic_load(&store->admission.objects) > 0,
                           .emptiest = GB_NO_BLOCK,
                           .min_live = GREEDY_LIVE,
                           .richest = GB_NO_BLOCK,
                           .max_gain = arena->block_bytes / MIN_GAIN_SHARE,
                           .oldest = {GB_NO_BLOCK, GB_NO_BLOCK},
                           .oldest_filled = GB_NO_BLOCK,
                           .oldest_pinned = GB_NO_BLOCK};
    (void)pthread_mutex_lock(&arena->lock);
    gb_arena_pins_scan_locked(arena);
    rank_blocks_locked(arena, 0, arena->never_used, &best);
    rank_blocks_locked(arena, arena->block_count, atomic_load(&arena->span_end), &best);
    (void)pthread_mutex_unlock(&arena->lock);
    return best;
}

static uint32_t either(uint32_t first, uint32_t second)
{
    return first != GB_NO_BLOCK ? first : second;
}

uint32_t gb_residency_choose_block(struct goblin *store, enum gb_aim aim)
{
    const struct ranking best = rank_blocks(store);
    uint32_t hot = best.oldest[GB_BLOCK_HOT];
    uint32_t cold = best.oldest[GB_BLOCK_COLD];
    /* Once hot blocks are at most an eighth of the used ones, cold blocks fill the memory. */
    bool prefers_hot = hot != GB_NO_BLOCK && best.hot > atomic_load(&store->arena.used) / 8;
    if (best.emptiest != GB_NO_BLOCK || aim == GB_AIM_DEAD) {
        return best.emptiest;
    }
    if (aim == GB_AIM_MIN_HEADS && best.oldest_filled != GB_NO_BLOCK) {
        return best.oldest_filled;
    }
    bool greedy = gb_budget_is_tight(store);
    uint32_t by_age = prefers_hot ? hot : either(cold, hot);
    return either(greedy ? best.richest : either(by_age, best.richest), best.oldest_pinned);
}
