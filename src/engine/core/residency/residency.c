/*
 * The clock hand, which frees memory in the arena (ADR 5). Promotion is in promote.c.
 *
 * Problem: The arena is a log of blocks, so a single item cannot be freed in place. Memory must be
 * freed a block at a time, the most valuable bytes must survive, and copying them must stay cheap
 * compared with reading them from the device.
 *
 * Method: The hand takes a sealed block (residency_choice.c) and visits each item. It skips dead
 * items. It copies a live item to another block, either complete or *cut* to its cover or minimum
 * head, or under pressure to its header and key. With the packed index it drops the item instead of
 * that last cut, and the object keeps its stub. The worth of the item's bytes and the threshold of
 * a struct gb_demand decide how much is kept. Access counts have four bits and halve about once per
 * six requests per object. Surviving minimum heads and headers go to *cold* blocks, which are
 * walked mainly when much in them is dead; other survivors go to *hot* blocks. For new objects, the
 * threshold rises while walks free too little, and falls when they free much. The hand never
 * evicts an object that is in the log; key_limit.h bounds the keys of a cache.
 *
 * Invariants: At most one block is being walked, and only the holder of the residency lock moves
 * the hand. An item is replaced or removed under its bucket lock. A walked block waits in *limbo*
 * until an RCU grace period has passed and no reader pins it. The hand can always allocate its
 * copy, because the arena has address space beyond the budget.
 */
#include "engine/core/residency/residency.h"

#include <string.h>

#include "base/assert.h"
#include "engine/core/memory/budget.h"
#include "engine/core/residency/evict.h"
#include "engine/core/residency/residency_internal.h"
#include "engine/core/store.h"
#include "engine/index/span.h"
#include "engine/util/memory_shares.h"
#include "engine/util/steps.h"

/* The cost model of a device read: a fixed time, plus a time per byte. Only the ratio matters: it
 * gives the number of bytes that cost as much as one more read. */
#define READ_NS 55000.0
#define BYTE_NS 0.4

#define MIN_HEAD_BONUS 4.0 /* multiplies a minimum head's worth: it also hides latency */
#define EPOCH_REQUESTS 6u  /* requests per object until access counts are halved */
#define THRESHOLD_MIN  0.2 /* below the worth of anything that was read recently */

void gb_residency_init(struct gb_residency *residency)
{
    *residency =
        (struct gb_residency){.block = GB_NO_BLOCK, .threshold = THRESHOLD_MIN, .spare_target = 1};
    gb_cursor_init(&residency->hot, GB_BLOCK_HOT);
    gb_cursor_init(&residency->cold, GB_BLOCK_COLD);
    (void)pthread_mutex_init(&residency->lock, NULL);
}

void gb_residency_fini(struct gb_residency *residency)
{
    (void)pthread_mutex_destroy(&residency->lock);
}

static uint32_t min_head_of(const struct goblin *store, uint64_t size)
{
    return (uint32_t)gb_min(size, store->options.head_bytes);
}

uint32_t gb_residency_initial(const struct goblin *store, uint64_t size)
{
    return min_head_of(store, size);
}

double gb_residency_worth(const struct goblin *store, unsigned count, uint64_t size, uint64_t from,
                          uint64_t to)
{
    if (to <= from) {
        return 0;
    }
    /* A fully resident object also saves the fixed cost of the read. */
    double saved = (double)(to - from) * BYTE_NS + (to >= size ? READ_NS : 0);
    saved += gb_cover_saved_ns(&store->residency.cover, size, from, to);
    return count * saved / (double)(to - from);
}

uint32_t gb_residency_reserve(const struct goblin *store)
{
    const struct gb_residency *residency = &store->residency;
    return atomic_load(&residency->spare_target) + atomic_load(&residency->promote_request.blocks) +
           GB_RESIDENCY_RESERVE;
}

bool gb_residency_within_hot_share(const struct goblin *store, uint64_t more)
{
    const struct gb_arena *arena = &store->arena;
    return atomic_load_explicit(&arena->promoted_bytes, memory_order_relaxed) + more <=
           gb_memory_share(GB_MEMORY_HOT_BLOCKS,
                           (uint64_t)atomic_load(&arena->allowed) * arena->block_bytes);
}

void gb_residency_tick(struct goblin *store, uint64_t requests)
{
    struct gb_residency *residency = &store->residency;
    uint64_t now =
        atomic_fetch_add_explicit(&residency->epoch_requests, requests, memory_order_relaxed) +
        requests;
    uint64_t period = gb_max(1024, EPOCH_REQUESTS * gb_catalog_count(store));
    if (now >= period && atomic_compare_exchange_strong(&residency->epoch_requests, &now, 0)) {
        atomic_fetch_add_explicit(&residency->epoch, 1, memory_order_relaxed);
    }
}

/* ---- beginning and ending a walk ------------------------------------------------------------ */

/* Returns whether the hand may start on another block. While readers pin walked blocks, survivors
 * take new blocks and none is freed in return. The hand then stays within its own share of the
 * budget, unless an urgent caller has already waited without success. */
static bool may_walk(struct goblin *store)
{
    const struct gb_arena *arena = &store->arena;
    uint32_t used = atomic_load(&arena->used);
    uint32_t limbo = atomic_load(&arena->limbo);
    if (limbo > 0 && store->residency.urgent) {
        return used + GB_RESIDENCY_HAND <= arena->block_count;
    }
    return limbo == 0 || (limbo < GB_RESIDENCY_EXTRA / 2 &&
                          used < atomic_load(&arena->allowed) + GB_RESIDENCY_HAND);
}

bool gb_residency_begin_walk(struct goblin *store, enum gb_aim aim)
{
    GB_ASSERT_LOCKED(&store->residency.lock);
    GB_DEV_ASSERT(store->residency.block == GB_NO_BLOCK);
    struct gb_residency *residency = &store->residency;
    if (!may_walk(store)) {
        return false;
    }
    uint32_t block = gb_residency_choose_block(store, aim);
    if (block == GB_NO_BLOCK || !gb_arena_walk(&store->arena, block)) {
        return false;
    }
    residency->block = block;
    /* The arena's first bytes hold no item, because place 0 means "none". */
    residency->offset = block == 0 ? 64 : 0;
    residency->prefetch_first = residency->prefetch_end = 0;
    residency->walked_fixed = gb_block_fixed_bytes(&store->arena, &store->arena.blocks[block]);
    residency->walked_kept = 0;
    return true;
}

/* Finishes the current block. It goes to limbo, unless it is a span whose item stays in place. */
static void end_walk(struct goblin *store)
{
    GB_DEV_ASSERT(store->residency.block != GB_NO_BLOCK);
    struct gb_residency *residency = &store->residency;
    if (gb_arena_is_span(&store->arena, residency->block) &&
        gb_block_live(&store->arena.blocks[residency->block]) > 0) {
        gb_arena_span_keep(&store->arena, residency->block);
    } else {
        gb_arena_walked(&store->arena, residency->block);
    }
    residency->block = GB_NO_BLOCK;
}

/* ---- moving an item ------------------------------------------------------------------------ */

uint32_t gb_residency_fit(struct goblin *store, const struct gb_cursor *cursor,
                          struct gb_shape *shape)
{
    GB_ASSERT_LOCKED(&store->residency.lock);
    uint32_t fixed = gb_shape_fixed(shape);
    uint32_t space = gb_cursor_space(&store->arena, cursor);
    if (!gb_cursor_fits(&store->arena, cursor, gb_shape_footprint(shape)) &&
        space > fixed + shape->resident / 2) {
        shape->resident = (uint32_t)gb_align_down(space - fixed, GB_BLOCK);
    }
    return gb_shape_footprint(shape);
}

/* Returns whether the item is in RAM only, and would make a cold block look as if a walk could free
 * little of it. */
static bool is_mostly_key_in_ram(const struct gb_item *item)
{
    return gb_item_ram_only(item) && gb_item_resident(item) <= gb_item_footprint(item) / 2;
}

/* Allocates space for the copy of a surviving item, and returns its place or 0. May reduce
 * shape->resident to fit the rest of the current hot block, except for a RAM-only item. */
static uint64_t allocate_copy(struct goblin *store, const struct gb_item *item,
                              struct gb_shape *shape)
{
    struct gb_residency *residency = &store->residency;
    bool hot = shape->resident > min_head_of(store, shape->size) || is_mostly_key_in_ram(item);
    struct gb_cursor *cursor = hot ? &residency->hot : &residency->cold;
    uint32_t bytes = hot && !gb_item_ram_only(item) ? gb_residency_fit(store, cursor, shape)
                                                    : gb_shape_footprint(shape);
    if (!gb_cursor_fits(&store->arena, cursor, bytes) &&
        !gb_cursor_renew(&store->arena, cursor, GB_RENEW_FORCED)) {
        return 0;
    }
    return gb_cursor_alloc(&store->arena, cursor, bytes);
}

/* Returns whether the item can be cut to `resident` bytes. A RAM-only item cannot, and an item in a
 * span may have a cover that is too large for a block. */
static bool can_shorten(const struct goblin *store, const struct gb_item *item, uint32_t resident)
{
    const struct gb_shape shape = gb_shape_of(item, resident);
    return !gb_item_ram_only(item) &&
           gb_shape_footprint(&shape) <= gb_arena_item_max(&store->arena);
}

/* Returns how many bytes an item keeps that has more than its minimum head: all of them, or its
 * cover. The cover and the rest are evaluated separately. Returns 0 if neither is worth keeping. */
static uint32_t keep_above_min_head(const struct goblin *store, const struct gb_item *item,
                                    unsigned count, double threshold)
{
    uint32_t resident = gb_item_resident(item);
    uint64_t size = gb_item_size(item);
    uint32_t min_head = min_head_of(store, size);
    uint32_t cover = gb_cover_bytes(&store->residency.cover, size);
    bool cuts = cover > min_head && cover < resident && can_shorten(store, item, cover) &&
                gb_residency_worth(store, count, size, cover, resident) <= threshold;
    uint32_t keep = cuts ? cover : resident;
    return gb_residency_worth(store, count, size, min_head, keep) > threshold ? keep : 0;
}

/* Returns the worth of an unread value that fits in a minimum head. It is that of the longest such
 * value, so that every read one ranks higher. */
static double unread_worth(const struct goblin *store)
{
    uint64_t size = store->options.head_bytes;
    return MIN_HEAD_BONUS * gb_residency_worth(store, 1, size, 0, size);
}

/* Returns how many payload bytes of a live item stay resident under `demand`. */
static uint32_t bytes_to_keep(const struct goblin *store, const struct gb_item *item,
                              const struct gb_demand *demand)
{
    uint32_t resident = gb_item_resident(item);
    uint64_t size = gb_item_size(item);
    uint32_t min_head = (uint32_t)gb_min(min_head_of(store, size), resident);
    uint32_t epoch = atomic_load_explicit(&store->residency.epoch, memory_order_relaxed);
    unsigned count =
        gb_heat_count(atomic_load_explicit(&item->accesses, memory_order_relaxed), epoch);
    if (resident > min_head) {
        /* A saturated count may understate the accesses by any amount, so within the hot share such
         * an item is kept until the threshold is at its maximum. */
        bool reinserted = count == GB_HEAT_MAX && demand->threshold < GB_THRESHOLD_MAX &&
                          gb_residency_within_hot_share(store, 0);
        uint32_t keep =
            reinserted ? resident : keep_above_min_head(store, item, count, demand->threshold);
        if (keep > 0) {
            return keep;
        }
    }
    /* At most the minimum head remains. Decide whether to cut that too. */
    if (demand->min_heads == GB_MIN_HEADS_KEEP || min_head == 0) {
        return min_head;
    }
    if (demand->min_heads == GB_MIN_HEADS_CUT_UNREAD) {
        return count > 0 ? min_head : 0;
    }
    double worth = count == 0 && min_head == size
                       ? unread_worth(store)
                       : MIN_HEAD_BONUS * gb_residency_worth(store, count + 1, size, 0, min_head);
    return worth > demand->threshold ? min_head : 0;
}

/* Replaces a live item by a copy with about `keep` payload bytes, and returns its footprint. */
static uint32_t move_item(struct goblin *store, struct gb_locked *locked,
                          const struct gb_item *item, uint32_t keep)
{
    /* A span that keeps all its bytes is not copied. */
    if (gb_arena_is_span(&store->arena, store->residency.block) && keep == gb_item_resident(item)) {
        return gb_item_footprint(item);
    }
    struct gb_shape shape = gb_shape_of(item, keep);
    uint64_t place = allocate_copy(store, item, &shape);
    GB_ASSERT(place != 0); /* gb_store_rebudget leaves extra address space for the hand */
    struct gb_item *copy = gb_arena_item(&store->arena, place);
    gb_item_copy(copy, item, &shape);
    gb_steps_count(0, gb_item_footprint(copy));
    (void)gb_catalog_replace_item_locked(store, locked, item, copy);
    gb_counters_add_shared(&store->counters, GB_COUNT_arena_moved_bytes, gb_item_footprint(copy));
    return gb_item_footprint(copy);
}

/* Removes a live item, or replaces it by a copy with about `keep` payload bytes. The item's bucket
 * must be locked. Returns the bytes that the item now takes, or 0 if it was removed. */
static uint32_t move_or_remove_item(struct goblin *store, struct gb_locked *locked,
                                    struct gb_item *item, uint32_t keep, bool for_puts)
{
    GB_DEV_ASSERT(keep <= gb_item_resident(item));
    if (gb_expired(gb_item_expiry(item), store->residency.prefetch_ms)) {
        gb_store_note_unindexed(store, item);
        bool removed = gb_store_forget_locked(store, locked, item);
        gb_counters_add_shared(&store->counters, GB_COUNT_left_expired, removed);
        return 0;
    }
    /* A RAM-only value has no copy on disk, so it is evicted instead of being cut. */
    bool cut = keep < gb_item_size(item) || (keep == 0 && for_puts);
    if (gb_item_ram_only(item) && cut) {
        gb_evict_locked(store, locked, item, GOBLIN_EVICTION_ADMISSION);
        return 0;
    }
    const struct gb_shape shape = gb_shape_of(item, keep);
    if (!gb_catalog_needs_item(store, &shape) && !gb_item_ram_only(item)) {
        gb_catalog_drop_item_locked(store, locked, item);
        return 0;
    }
    return move_item(store, locked, item, keep);
}

/* Hashes the keys of the next items in the block and prefetches their buckets, so that the cache
 * misses overlap. `base` is the block's place in the arena. */
static void prefetch_next_items(struct goblin *store, uint64_t base)
{
    struct gb_residency *residency = &store->residency;
    uint32_t fill = store->arena.blocks[residency->block].fill;
    residency->prefetch_first = residency->prefetch_end = 0;
    for (uint32_t at = residency->offset;
         residency->prefetch_end < GB_RESIDENCY_PREFETCH && at < fill;) {
        const struct gb_item *item = gb_arena_item(&store->arena, base + at);
        uint32_t bytes = gb_item_footprint(item);
        /* An item's size is unknown until its header is loaded, but neighbours often have the same
         * size. Prefetch where the items of the next batch would then be. */
        uint64_t guess = at + (uint64_t)GB_RESIDENCY_PREFETCH * bytes;
        if (guess + 64 < fill) {
            __builtin_prefetch(gb_arena_item(&store->arena, base + guess));
            __builtin_prefetch(gb_arena_item(&store->arena, base + guess + 64));
        }
        residency->prefetch_hash[residency->prefetch_end++] =
            gb_index_hash(store->index, gb_item_key(item), gb_item_key_len(item));
        at += bytes;
    }
    /* Store mode needs a tombstone. During recovery, a later record may still renew the expiry. */
    bool expires = store->options.mode == GOBLIN_MODE_CACHE && gb_budget_has_reserves(store) &&
                   atomic_load_explicit(&store->expiring, memory_order_relaxed);
    residency->prefetch_ms = expires ? gb_store_expiry_now_ms(store) : INT64_MIN;
    gb_index_prefetch_many(store->index, residency->prefetch_hash, residency->prefetch_end, false);
}

/* Returns the item under the hand, and sets *hash to the hash of its key. */
static struct gb_item *next_item(struct goblin *store, uint64_t *hash)
{
    struct gb_residency *residency = &store->residency;
    uint64_t base = (uint64_t)residency->block << store->arena.block_shift;
    if (residency->prefetch_first == residency->prefetch_end) {
        prefetch_next_items(store, base);
    }
    GB_DEV_ASSERT(residency->prefetch_first < residency->prefetch_end);
    *hash = residency->prefetch_hash[residency->prefetch_first++];
    return gb_arena_item(&store->arena, base + residency->offset);
}

enum gb_hand_step gb_residency_step(struct goblin *store, const struct gb_demand *demand,
                                    uint32_t *freed)
{
    GB_ASSERT_LOCKED(&store->residency.lock);
    struct gb_residency *residency = &store->residency;
    *freed = 0;
    /* A promotion that may cut minimum heads needs the blocks that hold them. */
    bool for_min_heads = demand->min_heads != GB_MIN_HEADS_KEEP && !demand->for_puts;
    if (residency->block == GB_NO_BLOCK &&
        !gb_residency_begin_walk(store, for_min_heads ? GB_AIM_MIN_HEADS : GB_AIM_BYTES)) {
        return GB_STEP_NOTHING;
    }
    const struct gb_block *block = &store->arena.blocks[residency->block];
    if (residency->offset >= block->fill) {
        end_walk(store);
        return GB_STEP_BLOCK;
    }
    uint64_t hash;
    struct gb_item *item = next_item(store, &hash);
    uint64_t place = gb_arena_place(&store->arena, item);
    uint32_t bytes = gb_item_footprint(item);
    uint32_t resident = gb_item_resident(item);
    residency->offset += bytes;
    struct gb_locked locked;
    gb_index_lock(store->index, hash, &locked);
    /* An item is dead if the index no longer points to it, or if it is cleared. */
    if (!gb_index_find_place_locked(&locked, place) ||
        gb_cleared_remove_locked(store, &locked, item)) {
        gb_index_unlock(&locked);
        *freed = bytes;
        return GB_STEP_DEAD;
    }
    uint32_t keep = bytes_to_keep(store, item, demand);
    /* An item counts as a survivor only if it keeps more than these bytes. */
    uint32_t protected_bytes = for_min_heads ? 0 : min_head_of(store, gb_item_size(item));
    uint32_t new_bytes = move_or_remove_item(store, &locked, item, keep, demand->for_puts);
    gb_index_unlock(&locked);
    residency->walked_kept += new_bytes;
    residency->last_kept = new_bytes;
    *freed = bytes > new_bytes ? bytes - new_bytes : 0;
    if (new_bytes == 0) {
        return GB_STEP_DEAD;
    }
    return keep == resident && keep > protected_bytes ? GB_STEP_SURVIVED : GB_STEP_CUT;
}

/* ---- the threshold -------------------------------------------------------------------------- */

/* No threshold frees headers and keys. If they counted, a cache of small values would keep it at
 * its maximum, and cut its hottest values. Only a tight budget needs that, to make each walk
 * pay. */
void gb_residency_adjust_threshold(struct goblin *store)
{
    GB_ASSERT_LOCKED(&store->residency.lock);
    struct gb_residency *residency = &store->residency;
    uint64_t fixed =
        gb_budget_is_tight(store) ? 0 : gb_min(residency->walked_fixed, residency->walked_kept);
    double kept =
        (double)(residency->walked_kept - fixed) /
        (double)gb_max(1, store->arena.block_bytes - gb_min(fixed, store->arena.block_bytes));
    if (kept > GB_KEPT_MUCH) {
        residency->threshold = residency->threshold * 2 < GB_THRESHOLD_MAX
                                   ? residency->threshold * 2
                                   : GB_THRESHOLD_MAX;
    } else if (kept < 0.5 && residency->threshold > THRESHOLD_MIN) {
        residency->threshold *= 0.8;
    }
    /* Among that many keys, an unread value would be copied only to be cut by the next walk. */
    if (gb_catalog_fill(store) > 0.5 && residency->threshold < unread_worth(store)) {
        residency->threshold = unread_worth(store);
    }
}
