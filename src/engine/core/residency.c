/*
 * The clock hand, which frees memory in the arena (ADR 5). Promotion is in promote.c.
 *
 * Problem: The arena is a log of blocks, so a single item cannot be freed in place. Memory must be
 * freed a block at a time, the most valuable bytes must survive, and copying them must stay cheap
 * compared with reading them from the device.
 *
 * Method: The hand takes a sealed block, a sparsely filled one if there is any and otherwise the
 * oldest, and visits each item. It skips dead items. It copies a live item to another block, either
 * complete or *cut* to its cover or minimum head, or under pressure to its header and key. With
 * the packed index it drops the item instead of that last cut, and the object keeps its stub. The
 * worth of the item's bytes and the threshold of a struct gb_demand decide how much is kept. Access
 * counts have four bits and halve about once per six requests per object. Surviving minimum heads
 * and headers go to *cold* blocks, which are walked mainly when much in them is dead; other
 * survivors go to *hot* blocks. For new objects, the threshold rises while walks free too little,
 * and falls when they free much. If even the highest threshold frees too little because keys fill
 * the memory, a cache evicts objects.
 *
 * Invariants: At most one block is being walked, and only the holder of the residency lock moves
 * the hand. An item is replaced or removed under its bucket lock. A walked block waits in *limbo*
 * until an RCU grace period has passed and no reader pins it. The hand can always allocate its
 * copy, because the arena has address space beyond the budget.
 */
#include "engine/core/residency.h"

#include <string.h>
#include <time.h>

#include "base/assert.h"
#include "engine/core/evict.h"
#include "engine/core/residency_internal.h"
#include "engine/core/store.h"
#include "engine/index/span.h"
#include "engine/util/rcu.h"
#include "engine/util/steps.h"

/* The cost model of a device read: a fixed time, plus a time per byte. Only the ratio matters: it
 * gives the number of bytes that cost as much as one more read. */
#define READ_NS 55000.0
#define BYTE_NS 0.4

#define MIN_HEAD_BONUS      4.0  /* multiplies a minimum head's worth: it also hides latency */
#define GREEDY_LIVE         0.85 /* blocks with a smaller live fraction are walked first */
#define KEPT_MUCH           0.75 /* a walk that keeps more of its block has freed too little */
#define EPOCH_REQUESTS      6u   /* requests per object until access counts are halved */
#define SPARE_MAX           8u   /* limits the spare blocks that follow from the rate of puts */
#define SPARE_MAX_SHARE     8u   /* as does 1/8 of the arena */
#define SPARE_STARVED_SHARE 32u  /* 1/32 of the arena may stay spare if puts still find no block */
#define SPARE_CALM_ROUNDS   16u  /* rounds with a surplus until the target falls by one */
/* The hot share is 1/4 of the arena; see gb_residency_within_hot_share. */
#define HOT_SHARE           4u
#define DEAD_BYTES_MIN      (8 * GB_MIB) /* less is not worth recycling */
#define SHRINK_TRIES        16u
#define RENEW_TRIES         32u
#define PINNED_NS           100000 /* pause while readers pin the walked blocks */
#define THRESHOLD_MIN       0.2    /* below the worth of anything that was read recently */
#define THRESHOLD_MAX       1e7    /* above any possible worth */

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
    return atomic_load(&residency->spare_target) + atomic_load(&residency->claim.blocks) +
           GB_RESIDENCY_RESERVE;
}

bool gb_residency_within_hot_share(const struct goblin *store, uint64_t more)
{
    const struct gb_arena *arena = &store->arena;
    return atomic_load_explicit(&arena->promoted_bytes, memory_order_relaxed) + more <=
           (uint64_t)atomic_load(&arena->allowed) * arena->block_bytes / HOT_SHARE;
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

/* ---- choosing a block ----------------------------------------------------------------------- */

/* Returns the block's live bytes, with headers and keys weighted more than payload. The time to
 * walk a block depends on its items rather than its bytes. The weight also keeps a block of mere
 * headers from being chosen as sparse and then freeing so little that memory seems short. */
static double weighted_live_bytes(const struct gb_block *block)
{
    uint64_t live = atomic_load_explicit(&block->live, memory_order_relaxed);
    uint32_t resident = (uint32_t)(live >> 32);
    return resident + ((uint32_t)live - resident) * GREEDY_LIVE / KEPT_MUCH;
}

/* Which block to walk if no block is sparse. A sparse block is always preferred. */
enum aim {
    AIM_DEAD,      /* none */
    AIM_BYTES,     /* the oldest, preferring hot blocks, which hold more than minimum heads */
    AIM_MIN_HEADS, /* the oldest that is more than half payload; else as AIM_BYTES */
};

/* The best sealed block by each criterion; GB_NO_BLOCK where none qualifies. */
struct ranking {
    /* The sparsest block, and its weighted live fraction. */
    uint32_t emptiest;
    double min_live;
    uint32_t oldest[2];     /* indexed by enum gb_block_kind */
    uint32_t oldest_filled; /* the oldest block that is more than half live payload */
    uint32_t oldest_pinned; /* pinned by a reader; the other criteria skip such blocks */
    uint32_t hot;           /* the number of hot blocks; a span counts by its length */
};

static void note_older(const struct gb_arena *arena, uint32_t *oldest, uint32_t number)
{
    if (*oldest == GB_NO_BLOCK || arena->blocks[number].stamp < arena->blocks[*oldest].stamp) {
        *oldest = number;
    }
}

/* Adds the blocks [from, to) to `best`, except those that a promotion is still filling. The arena's
 * lock must be held. */
static void rank_blocks_locked(const struct gb_arena *arena, uint32_t from, uint32_t to,
                               struct ranking *best)
{
    GB_ASSERT_LOCKED(&arena->lock);
    for (uint32_t i = from; i < to; i++) {
        const struct gb_block *block = &arena->blocks[i];
        if (block->state != GB_BLOCK_SEALED || atomic_load(&block->fillers) > 0) {
            continue;
        }
        best->hot += block->kind == GB_BLOCK_HOT ? block->length : 0;
        if (atomic_load_explicit(&block->pins, memory_order_relaxed) > 0 &&
            gb_block_live(block) > 0) {
            /* Walking a pinned block frees nothing yet, and its items would be in RAM twice. */
            note_older(arena, &best->oldest_pinned, i);
            continue;
        }
        double live = weighted_live_bytes(block) / arena->block_bytes;
        if (live < best->min_live) {
            best->min_live = live;
            best->emptiest = i;
        }
        note_older(arena, &best->oldest[block->kind], i);
        if (atomic_load_explicit(&block->live, memory_order_relaxed) >> 32 >
            arena->block_bytes / 2) {
            note_older(arena, &best->oldest_filled, i);
        }
    }
}

/* Returns the next block to walk: the sparsest one if its live fraction is below GREEDY_LIVE, and
 * otherwise the one that `aim` selects. Returns GB_NO_BLOCK if there is none. */
static uint32_t choose_block(struct goblin *store, enum aim aim)
{
    struct gb_arena *arena = &store->arena;
    struct ranking best = {.emptiest = GB_NO_BLOCK,
                           .min_live = GREEDY_LIVE,
                           .oldest = {GB_NO_BLOCK, GB_NO_BLOCK},
                           .oldest_filled = GB_NO_BLOCK,
                           .oldest_pinned = GB_NO_BLOCK};
    (void)pthread_mutex_lock(&arena->lock);
    rank_blocks_locked(arena, 0, arena->never_used, &best);
    rank_blocks_locked(arena, arena->block_count, atomic_load(&arena->span_end), &best);
    uint32_t used = atomic_load(&arena->used);
    (void)pthread_mutex_unlock(&arena->lock);
    store->residency.oldest_cold = best.oldest[GB_BLOCK_COLD];
    if (best.emptiest != GB_NO_BLOCK || aim == AIM_DEAD) {
        return best.emptiest;
    }
    if (aim == AIM_MIN_HEADS && best.oldest_filled != GB_NO_BLOCK) {
        return best.oldest_filled;
    }
    /* Walk hot blocks oldest first. Once they are at most an eighth of the used blocks, the cold
     * blocks are what fills the memory, so walk those. A pinned block is the last resort. */
    uint32_t hot = best.oldest[GB_BLOCK_HOT];
    uint32_t cold = best.oldest[GB_BLOCK_COLD];
    if (hot == GB_NO_BLOCK && cold == GB_NO_BLOCK) {
        return best.oldest_pinned;
    }
    return hot != GB_NO_BLOCK && (best.hot > used / 8 || cold == GB_NO_BLOCK) ? hot : cold;
}

/* Returns whether the hand may start on another block. While readers pin walked blocks, survivors
 * take new blocks and none is freed in return. The hand then stays within its own share of the
 * budget, unless an urgent caller has already waited without success. */
static bool may_walk(struct goblin *store)
{
    const struct gb_arena *arena = &store->arena;
    uint32_t used = atomic_load(&arena->used);
    uint32_t limbo = atomic_load(&arena->limbo);
    if (limbo > 0 && atomic_load(&store->residency.urgent_callers) > 0) {
        return used + GB_RESIDENCY_HAND <= arena->block_count;
    }
    return limbo == 0 || (limbo < GB_RESIDENCY_EXTRA / 2 &&
                          used < atomic_load(&arena->allowed) + GB_RESIDENCY_HAND);
}

/* Chooses a block and puts the hand at its first item. Returns false if none can be walked. */
static bool begin_walk(struct goblin *store, enum aim aim)
{
    GB_ASSERT_LOCKED(&store->residency.lock);
    GB_DEV_ASSERT(store->residency.block == GB_NO_BLOCK);
    struct gb_residency *residency = &store->residency;
    if (!may_walk(store)) {
        return false;
    }
    uint32_t block = choose_block(store, aim);
    if (block == GB_NO_BLOCK || !gb_arena_walk(&store->arena, block)) {
        return false;
    }
    residency->block = block;
    /* The arena's first bytes hold no item, because place 0 means "none". */
    residency->offset = block == 0 ? 64 : 0;
    residency->prefetch_first = residency->prefetch_end = 0;
    residency->walked_live = gb_block_live(&store->arena.blocks[block]);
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

/* Allocates space for the copy of a surviving item, and returns its place or 0. May reduce
 * shape->resident to fit the rest of the current hot block, except for a RAM-only item. */
static uint64_t allocate_copy(struct goblin *store, const struct gb_item *item,
                              struct gb_shape *shape)
{
    struct gb_residency *residency = &store->residency;
    bool hot = shape->resident > min_head_of(store, shape->size);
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
        bool spared = count == GB_HEAT_MAX && demand->threshold < THRESHOLD_MAX &&
                      gb_residency_within_hot_share(store, 0);
        uint32_t keep =
            spared ? resident : keep_above_min_head(store, item, count, demand->threshold);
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
    double worth = MIN_HEAD_BONUS * gb_residency_worth(store, count + 1, size, 0, min_head);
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
    gb_tally_add_shared(&store->tally, GB_COUNT_arena_moved_bytes, gb_item_footprint(copy));
    return gb_item_footprint(copy);
}

/* Removes a live item, or replaces it by a copy with about `keep` payload bytes. The item's bucket
 * must be locked. Returns the bytes that the item now takes, or 0 if it was removed. */
static uint32_t move_or_remove_item(struct goblin *store, struct gb_locked *locked,
                                    struct gb_item *item, uint32_t keep)
{
    GB_DEV_ASSERT(keep <= gb_item_resident(item));
    struct gb_residency *residency = &store->residency;
    int64_t expires = gb_item_expiry(item);
    bool cache = store->options.mode == GOBLIN_MODE_CACHE;
    if (cache && gb_store_expired(store, expires)) {
        gb_store_note_unindexed(store, item);
        gb_store_forget_locked(store, locked, item);
        gb_tally_add_shared(&store->tally, GB_COUNT_left_expired, 1);
        return 0;
    }
    /* In store mode only the cleaner may remove an expired object. */
    if (residency->evicting && gb_store_expired(store, expires)) {
        atomic_store_explicit(&residency->needs_expiry, true, memory_order_relaxed);
    }
    /* A RAM-only value has no copy on disk, so it is evicted instead of being cut. */
    bool cut = keep < gb_item_size(item) || residency->evicting;
    if (gb_item_ram_only(item) && cut) {
        gb_evict_locked(store, locked, item, GOBLIN_EVICTION_ADMISSION);
        return 0;
    }
    const struct gb_shape shape = gb_shape_of(item, keep);
    if (!gb_catalog_needs_item(store, &shape) && !gb_item_ram_only(item)) {
        gb_catalog_drop_item_locked(store, locked, item);
        return 0;
    }
    /* A tiny item's value is smaller than the header and key that would remain, so cutting it gains
     * little. A cache keeps it complete if it has been read, and otherwise evicts it if keys fill
     * the memory. */
    uint32_t resident = gb_item_resident(item);
    const struct gb_shape bare = gb_shape_of(item, 0);
    bool tiny = resident <= gb_item_footprint(item) / 2 && gb_catalog_needs_item(store, &bare);
    if (gb_evict_is_enabled(store) && tiny && (residency->evicting || keep < resident)) {
        if (gb_evict_spare(store, item)) {
            keep = resident;
        } else if (residency->evicting && gb_evict_is_allowed(store, item)) {
            atomic_store_explicit(&store->log_has_unindexed, true, memory_order_relaxed);
            gb_evict_locked(store, locked, item, GOBLIN_EVICTION_RAM);
            return 0;
        }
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

enum gb_step gb_residency_step(struct goblin *store, const struct gb_demand *demand,
                               uint32_t *freed)
{
    GB_ASSERT_LOCKED(&store->residency.lock);
    struct gb_residency *residency = &store->residency;
    *freed = 0;
    /* A promotion that may cut minimum heads needs the blocks that hold them. */
    bool for_min_heads = demand->min_heads != GB_MIN_HEADS_KEEP && !demand->for_puts;
    if (residency->block == GB_NO_BLOCK &&
        !begin_walk(store, for_min_heads ? AIM_MIN_HEADS : AIM_BYTES)) {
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
    /* An item is dead if the index no longer points to it. */
    if (!gb_index_find_place_locked(&locked, place)) {
        gb_index_unlock(&locked);
        *freed = bytes;
        return GB_STEP_DEAD;
    }
    uint32_t keep = bytes_to_keep(store, item, demand);
    /* An item counts as a survivor only if it keeps more than these bytes. */
    uint32_t protected_bytes = for_min_heads ? 0 : min_head_of(store, gb_item_size(item));
    uint32_t new_bytes = move_or_remove_item(store, &locked, item, keep);
    gb_index_unlock(&locked);
    residency->walked_kept += new_bytes;
    residency->last_kept = new_bytes;
    *freed = bytes > new_bytes ? bytes - new_bytes : 0;
    if (new_bytes == 0) {
        return GB_STEP_DEAD;
    }
    return keep == resident && keep > protected_bytes ? GB_STEP_SURVIVED : GB_STEP_CUT;
}

/* ---- freeing memory ------------------------------------------------------------------------- */

bool gb_residency_is_crowded(struct goblin *store)
{
    uint64_t capacity = (uint64_t)atomic_load(&store->arena.allowed) * store->arena.block_bytes;
    uint64_t max_bytes = store->options.mode == GOBLIN_MODE_CACHE ? capacity / 2 : capacity / 4 * 3;
    return gb_catalog_fixed_arena_bytes(store) > max_bytes;
}

/* Returns whether payload is less than a third of the live bytes, so that cutting values would free
 * little. Eviction then continues without a pause, because during a pause the hand would copy the
 * oldest keys past newer ones. */
static bool holds_few_values(struct goblin *store)
{
    uint64_t live = 0;
    uint64_t resident = 0;
    gb_arena_count(&store->arena, &live, &resident);
    return resident < live / 3;
}

/* Adapts the threshold after a block was walked for new objects: doubles it if the walk freed too
 * little, and lowers it if the walk freed more than half. Also starts or stops eviction. */
static void adjust_threshold(struct goblin *store)
{
    GB_ASSERT_LOCKED(&store->residency.lock);
    struct gb_residency *residency = &store->residency;
    double kept = (double)residency->walked_kept / store->arena.block_bytes;
    if (kept > KEPT_MUCH) {
        residency->threshold =
            residency->threshold * 2 < THRESHOLD_MAX ? residency->threshold * 2 : THRESHOLD_MAX;
    } else if (kept < 0.5 && residency->threshold > THRESHOLD_MIN) {
        residency->threshold *= 0.8;
    }
    /* Evict only if headers and keys crowd the whole arena. A single block of mere headers frees
     * little, but does not mean that memory is short while other blocks hold payload. */
    bool stuck = kept > KEPT_MUCH && residency->threshold >= THRESHOLD_MAX;
    bool continues = residency->evicting && gb_evict_is_enabled(store) && holds_few_values(store);
    bool evict = (stuck || continues) && gb_residency_is_crowded(store);
    if (evict) {
        gb_catalog_warn_full(store);
    }
    residency->evicting = evict;
}

/* While a cache is evicting, begins the next walk. If the walk is of the oldest cold block, raises
 * the horizon over the items to be evicted. Releases the residency lock meanwhile, because writing
 * the horizon may wait for the file system. */
static void prepare_eviction(struct goblin *store)
{
    GB_ASSERT_LOCKED(&store->residency.lock);
    struct gb_residency *residency = &store->residency;
    if (!gb_evict_is_enabled(store) || !residency->evicting || residency->block != GB_NO_BLOCK ||
        !begin_walk(store, AIM_BYTES) || residency->block != residency->oldest_cold) {
        return;
    }
    uint64_t horizon = gb_evict_choose_horizon(store, residency->block);
    (void)pthread_mutex_unlock(&residency->lock);
    gb_pending_file_raise_all(store, horizon);
    (void)pthread_mutex_lock(&residency->lock);
}

/* Moves the hand to the end of a block to free memory for new objects. Returns false if no block
 * can be walked. The residency lock must be held, and may be released temporarily. */
static bool walk_block(struct goblin *store)
{
    struct gb_residency *residency = &store->residency;
    prepare_eviction(store);
    const struct gb_demand demand = {residency->threshold, GB_MIN_HEADS_CUT_BY_WORTH, true};
    enum gb_step step = GB_STEP_DEAD;
    while (step != GB_STEP_BLOCK) {
        uint32_t freed = 0;
        step = gb_residency_step(store, &demand, &freed);
        if (step == GB_STEP_NOTHING) {
            return false;
        }
    }
    adjust_threshold(store);
    return true;
}

/* Returns whether the arena uses more blocks than its limit, which excludes the hand's own. */
static bool is_over_limit(struct goblin *store)
{
    return atomic_load(&store->arena.used) > atomic_load(&store->arena.allowed);
}

bool gb_residency_reclaim(struct goblin *store, uint32_t blocks)
{
    struct gb_residency *residency = &store->residency;
    /* A pass may free nothing and only raise the threshold. The threshold doubles each time, so
     * this number of passes is enough. */
    uint32_t passes = 2 * atomic_load(&store->arena.used) + 64;
    for (uint32_t i = 0; i < passes; i++) {
        if (gb_arena_available(&store->arena) + atomic_load(&store->arena.limbo) >= blocks) {
            return true;
        }
        (void)pthread_mutex_lock(&residency->lock);
        if (is_over_limit(store)) {
            gb_residency_release(store);
        }
        bool walked = walk_block(store);
        (void)pthread_mutex_unlock(&residency->lock);
        if (!walked) {
            return false;
        }
    }
    return false;
}

/* Returns whether the arena would exceed its limit even if all walked blocks were released. */
static bool exceeds_limit_without_limbo(const struct gb_arena *arena)
{
    return atomic_load(&arena->used) > atomic_load(&arena->allowed) + atomic_load(&arena->limbo);
}

/* Frees other blocks in place of those that readers have pinned, until only the pinned blocks
 * exceed the arena's limit. */
static void free_around_pins(struct goblin *store)
{
    struct gb_residency *residency = &store->residency;
    atomic_fetch_add(&residency->urgent_callers, 1);
    uint32_t passes = 2 * atomic_load(&store->arena.used) + 64;
    for (bool walked = true; walked && passes > 0 && exceeds_limit_without_limbo(&store->arena);
         passes--) {
        (void)pthread_mutex_lock(&residency->lock);
        walked = walk_block(store);
        gb_residency_release(store);
        (void)pthread_mutex_unlock(&residency->lock);
    }
    atomic_fetch_sub(&residency->urgent_callers, 1);
}

void gb_residency_shrink(struct goblin *store)
{
    for (unsigned i = 0; i < SHRINK_TRIES && is_over_limit(store); i++) {
        (void)gb_residency_reclaim(store, GB_RESIDENCY_RESERVE);
        gb_residency_release(store);
    }
    if (exceeds_limit_without_limbo(&store->arena)) {
        free_around_pins(store);
    }
}

/* Walks a sparse block, and cuts the items that are worth `threshold` or less. Returns false if
 * there is no such block. */
static bool compact_block(struct goblin *store, double threshold)
{
    struct gb_residency *residency = &store->residency;
    (void)pthread_mutex_lock(&residency->lock);
    bool walks = residency->block != GB_NO_BLOCK || begin_walk(store, AIM_DEAD);
    enum gb_step step = walks ? GB_STEP_DEAD : GB_STEP_NOTHING;
    while (step != GB_STEP_BLOCK && step != GB_STEP_NOTHING) {
        uint32_t freed = 0;
        step = gb_residency_step(store, &(struct gb_demand){.threshold = threshold}, &freed);
    }
    (void)pthread_mutex_unlock(&residency->lock);
    return walks;
}

bool gb_residency_compact(struct goblin *store)
{
    return compact_block(store, 0);
}

/* Returns whether the used blocks, other than those being released, are more than two thirds dead.
 * With less, copying the live items would slow puts by a tenth. */
static bool is_mostly_dead(struct goblin *store)
{
    const struct gb_arena *arena = &store->arena;
    uint64_t live = 0;
    uint64_t resident = 0;
    gb_arena_count(arena, &live, &resident);
    uint64_t open = store->lane_count + GB_RESIDENCY_HAND + atomic_load(&arena->limbo);
    return (uint64_t)atomic_load(&arena->used) * arena->block_bytes >
           3 * live + open * arena->block_bytes + DEAD_BYTES_MIN;
}

void gb_residency_recycle(struct goblin *store, uint32_t blocks)
{
    struct gb_arena *arena = &store->arena;
    for (uint32_t i = 0; i < 2 * blocks; i++) {
        if (gb_arena_reusable(arena) + atomic_load(&arena->limbo) >= blocks ||
            !is_mostly_dead(store) || !compact_block(store, -1)) {
            return;
        }
    }
}

void gb_residency_release(struct goblin *store)
{
    if (atomic_load(&store->arena.limbo) == 0) {
        return;
    }
    uint64_t stamp = gb_arena_limbo_stamp(&store->arena);
    gb_rcu_synchronize();
    (void)gb_arena_release(&store->arena, stamp);
}

uint32_t gb_residency_update_spare_target(struct goblin *store)
{
    struct gb_residency *residency = &store->residency;
    uint32_t taken = atomic_exchange(&residency->renewals, 0);
    bool starved = atomic_exchange(&residency->starved, false);
    uint32_t target = atomic_load(&residency->spare_target);
    uint32_t share = atomic_load(&store->arena.allowed) / SPARE_STARVED_SHARE;
    share = (uint32_t)gb_max(1, gb_min(share, UINT64_C(2) * SPARE_MAX));
    /* If puts used up the spare blocks, aim at one more than they took, and double the target, up
     * to `share`, if a put found none. Otherwise lower the target by one: at once if it is above
     * `share`, else after SPARE_CALM_ROUNDS rounds. */
    if (starved || taken >= target) {
        /* A small arena cannot afford to keep many blocks free. */
        uint32_t max_blocks =
            (uint32_t)gb_max(2, atomic_load(&store->arena.allowed) / SPARE_MAX_SHARE);
        uint32_t wanted = (uint32_t)gb_min(gb_min(taken + 1, SPARE_MAX), max_blocks);
        uint32_t kept = (uint32_t)gb_min(starved ? 2 * target : target, share);
        target = (uint32_t)gb_max(wanted, kept);
        residency->calm_rounds = 0;
    } else if (target > share || ++residency->calm_rounds >= SPARE_CALM_ROUNDS) {
        target = (uint32_t)gb_max(target - 1, 1);
        residency->calm_rounds = 0;
    }
    atomic_store(&residency->spare_target, target);
    return target;
}

bool gb_residency_try_renew(struct goblin *store, struct gb_cursor *cursor)
{
    struct gb_residency *residency = &store->residency;
    atomic_fetch_add_explicit(&residency->renewals, 1, memory_order_relaxed);
    /* The catalog may have grown since the last block, at the arena's expense.
     * Lower the limit here, so that the budget holds even if the maintenance thread gets no CPU
     * time. */
    gb_store_tighten(store);
    bool renewed = gb_cursor_renew(&store->arena, cursor, 0);
    if (!renewed) {
        atomic_store_explicit(&residency->starved, true, memory_order_relaxed);
    }
    uint32_t ready =
        (uint32_t)gb_min(gb_arena_available(&store->arena), gb_arena_reusable(&store->arena));
    if (!renewed || ready < atomic_load(&residency->spare_target)) {
        gb_store_wake(store, GB_MAINTENANCE);
    }
    return renewed;
}

/* Moves the hand until the cursor gets a new block. Waits briefly for pinned blocks, which readers
 * usually release soon. Returns false after RENEW_TRIES attempts, or if walking cannot help. */
static bool walk_and_renew(struct goblin *store, struct gb_cursor *cursor)
{
    const struct timespec pause = {.tv_nsec = PINNED_NS};
    uint32_t pinned = 0;
    for (unsigned attempt = 0; attempt < RENEW_TRIES; attempt++) {
        /* Blocks that stayed in limbo after the last attempt are pinned; walk others instead. */
        bool gained = gb_residency_reclaim(store, 2 + pinned);
        gb_residency_release(store);
        if (gb_cursor_renew(&store->arena, cursor, 0)) {
            return true;
        }
        pinned = atomic_load(&store->arena.limbo);
        if (pinned > 0) {
            (void)nanosleep(&pause, NULL);
        } else if (!gained && !gb_evict_is_enabled(store) && gb_residency_is_crowded(store)) {
            return false; /* keys fill the memory, and another walk would change nothing */
        }
    }
    return false;
}

bool gb_residency_renew(struct goblin *store, struct gb_cursor *cursor)
{
    struct gb_residency *residency = &store->residency;
    if (gb_residency_try_renew(store, cursor)) {
        return true;
    }
    bool renewed = walk_and_renew(store, cursor);
    if (!renewed) {
        /* Try again, and let the hand exceed the budget if readers pin the walked blocks. */
        atomic_fetch_add(&residency->urgent_callers, 1);
        renewed = walk_and_renew(store, cursor);
        atomic_fetch_sub(&residency->urgent_callers, 1);
    }
    if (renewed && gb_arena_available(&store->arena) < atomic_load(&residency->spare_target)) {
        gb_store_wake(store, GB_MAINTENANCE);
    }
    return renewed;
}
