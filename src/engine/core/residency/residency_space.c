/*
 * Moves the clock hand (residency.c) to make space: for new items, for another account of the
 * budget, and ahead of demand on the maintenance thread.
 *
 * Problem: Only whole blocks become free. Blocks grow with the memory, and when keys fill it, one
 * free block takes the walk of dozens. A caller cannot wait for that.
 *
 * Method: The hand moves in *slices* of a fixed size, and space is counted in bytes. The part of a
 * block that the hand has passed is as good as free, because the budget has two blocks for the
 * hand. A lane normally allocates from a block of its own. If none is free, or the budget is tight
 * (budget.h), a write takes one slice and allocates from the hand's hot block instead. It takes
 * further slices only until it has freed its own bytes. After FUTILE_SLICES without a gain, a
 * caller cuts values whatever their worth.
 *
 * Invariants: The maintenance thread offers the residency lock to callers after each slice. The
 * work of a caller depends on the bytes that it needs and on the share of a block that can be
 * freed, for which the limit on keys sets a minimum (hashed_memory.c). The hand cannot walk a
 * lane's open blocks, so either they all fit beside the keys, or the budget is tight and the hand
 * seals them.
 */
#include <sched.h>
#include <time.h>

#include "base/assert.h"
#include "engine/core/memory/budget.h"
#include "engine/core/residency/residency_internal.h"
#include "engine/util/memory_shares.h"
#include "engine/util/rcu.h"

#define SLICE_BYTES      ((uint32_t)(128 * GB_KIB)) /* the smallest block */
#define FUTILE_SHARE     64u /* a futile slice frees less than 1/64 of its bytes */
#define FUTILE_SLICES    4u
#define SPARE_MAX        8u  /* limits the spare blocks that follow from the rate of puts */
#define SPARE_CALM_TICKS 16u /* ticks with a surplus until the target falls by one */
#define DEAD_BYTES_MIN   (8 * GB_MIB) /* less is not worth recycling */
#define PINNED_TRIES     32u
#define PINNED_NS        100000 /* pause while readers pin the walked blocks */
#define YIELDS_MAX       64u

/* ---- slices ---------------------------------------------------------------------------------- */

/* Takes the residency lock ahead of the maintenance thread. */
static void lock_as_caller(struct gb_residency *residency)
{
    atomic_fetch_add(&residency->waiting_callers, 1);
    (void)pthread_mutex_lock(&residency->lock);
    atomic_fetch_sub(&residency->waiting_callers, 1);
}

static void yield_to_callers(struct gb_residency *residency)
{
    if (atomic_load(&residency->waiting_callers) > 0) {
        (void)pthread_mutex_unlock(&residency->lock);
        for (unsigned i = 0; i < YIELDS_MAX && atomic_load(&residency->waiting_callers) > 0; i++) {
            (void)sched_yield();
        }
        (void)pthread_mutex_lock(&residency->lock);
    }
}

/* Moves the hand over one slice of its block, and ends the walk after the last item. Returns the
 * bytes that were freed. */
static uint64_t walk_slice(struct goblin *store, const struct gb_demand *demand)
{
    struct gb_residency *residency = &store->residency;
    uint64_t end = (uint64_t)residency->offset + SLICE_BYTES;
    uint64_t total = 0;
    while (residency->block != GB_NO_BLOCK &&
           (residency->offset < end ||
            residency->offset >= store->arena.blocks[residency->block].fill)) {
        uint32_t freed = 0;
        if (gb_residency_step(store, demand, &freed) == GB_STEP_BLOCK && demand->for_puts) {
            gb_residency_adjust_threshold(store);
        }
        total += freed;
    }
    return total;
}

void gb_residency_finish_block(struct goblin *store, const struct gb_demand *demand)
{
    while (store->residency.block != GB_NO_BLOCK) {
        (void)walk_slice(store, demand);
        yield_to_callers(&store->residency);
    }
}

void gb_residency_seal_lanes(struct goblin *store)
{
    for (unsigned i = 0; i < store->lane_count && gb_budget_is_tight(store); i++) {
        struct gb_lane *lane = &store->lanes[i];
        if (pthread_mutex_trylock(&lane->lock) == 0) {
            gb_cursor_seal(&store->arena, &lane->cursor);
            (void)pthread_mutex_unlock(&lane->lock);
        }
    }
}

/* The slices that one caller has taken. */
struct effort {
    uint64_t freed_bytes;
    unsigned futile; /* the latest consecutive slices that freed next to nothing */
};

/* Takes one slice for new items. Returns false if no block can be walked. */
static bool take_slice(struct goblin *store, struct effort *effort)
{
    struct gb_residency *residency = &store->residency;
    GB_ASSERT_LOCKED(&residency->lock);
    if (residency->block == GB_NO_BLOCK) {
        if (atomic_load(&store->arena.used) > atomic_load(&store->arena.allowed)) {
            gb_residency_release(store);
        }
        gb_residency_seal_lanes(store);
        if (!gb_residency_begin_walk(store, GB_AIM_BYTES)) {
            return false;
        }
    }
    const struct gb_demand demand = {
        .threshold = effort->futile < FUTILE_SLICES ? residency->threshold : GB_THRESHOLD_MAX,
        .min_heads = GB_MIN_HEADS_CUT_BY_WORTH,
        .for_puts = true,
    };
    uint64_t freed = walk_slice(store, &demand);
    effort->freed_bytes += freed;
    effort->futile = freed < SLICE_BYTES / FUTILE_SHARE ? effort->futile + 1 : 0;
    return true;
}

/* Returns a number of slices that ends any loop: enough to raise the threshold to its maximum, and
 * then to walk the arena twice. */
static uint64_t max_slices(const struct gb_arena *arena)
{
    return (2 * (uint64_t)atomic_load(&arena->used) + 64) * (arena->block_bytes / SLICE_BYTES);
}

void gb_residency_release(struct goblin *store)
{
    if (atomic_load(&store->arena.limbo) == 0) {
        return;
    }
    uint64_t stamp = gb_arena_stamp(&store->arena);
    gb_rcu_synchronize();
    (void)gb_arena_release(&store->arena, stamp);
}

/* ---- space in bytes -------------------------------------------------------------------------- */

/* Returns the bytes that the arena may still allocate, or a negative number if it holds too many.
 * Walked blocks, the walked part of the current one and the rest of the hand's blocks are free. */
static int64_t free_bytes(struct goblin *store)
{
    const struct gb_residency *residency = &store->residency;
    const struct gb_arena *arena = &store->arena;
    GB_ASSERT_LOCKED(&residency->lock);
    int64_t bytes = gb_budget_arena_bytes(store);
    /* In this order, so that a concurrent release cannot count twice. */
    int64_t blocks = atomic_load(&arena->used);
    blocks -= atomic_load(&arena->limbo);
    if (residency->block != GB_NO_BLOCK && !gb_arena_is_span(arena, residency->block)) {
        bytes += residency->offset;
    }
    return bytes - blocks * arena->block_bytes + gb_cursor_space(arena, &residency->hot) +
           gb_cursor_space(arena, &residency->cold);
}

/* Takes slices until free_bytes is at least `target`, or they have freed `enough_bytes`. Waits
 * briefly for walked blocks that readers pin, and then lets the hand exceed the budget by them.
 * Returns false if the hand gets stuck. */
static bool walk_until(struct goblin *store, int64_t target, uint64_t enough_bytes)
{
    struct gb_residency *residency = &store->residency;
    struct effort effort = {.futile = 0};
    unsigned waits = 0;
    for (uint64_t left = max_slices(&store->arena); left > 0; left--) {
        if (effort.freed_bytes >= enough_bytes || free_bytes(store) >= target) {
            return true;
        }
        bool urgent = waits > PINNED_TRIES;
        /* Another thread may release these blocks just after they have stopped the hand. */
        bool had_limbo = atomic_load(&store->arena.limbo) > 0;
        residency->urgent = urgent;
        bool walked = take_slice(store, &effort);
        residency->urgent = false;
        if (walked) {
            continue;
        }
        if (urgent || (!had_limbo && atomic_load(&store->arena.limbo) == 0)) {
            break;
        }
        waits++;
        (void)pthread_mutex_unlock(&residency->lock);
        (void)nanosleep(&(struct timespec){.tv_nsec = PINNED_NS}, NULL);
        gb_residency_release(store);
        lock_as_caller(residency);
    }
    return free_bytes(store) >= target;
}

static bool blocks_fit_budget(const struct goblin *store)
{
    const struct gb_arena *arena = &store->arena;
    return (int64_t)atomic_load(&arena->used) * arena->block_bytes <= gb_budget_arena_bytes(store);
}

uint64_t gb_residency_deficit(struct goblin *store)
{
    if (blocks_fit_budget(store)) {
        return 0;
    }
    lock_as_caller(&store->residency);
    int64_t bytes = free_bytes(store);
    (void)pthread_mutex_unlock(&store->residency.lock);
    return bytes < 0 ? (uint64_t)-bytes : 0;
}

bool gb_residency_shrink(struct goblin *store, uint64_t max_deficit, uint64_t enough_bytes)
{
    if (blocks_fit_budget(store)) {
        return true;
    }
    lock_as_caller(&store->residency);
    bool fits = walk_until(store, 0, enough_bytes) || free_bytes(store) >= -(int64_t)max_deficit;
    (void)pthread_mutex_unlock(&store->residency.lock);
    gb_residency_release(store);
    return fits;
}

/* ---- space for new items --------------------------------------------------------------------- */

/* Gives a lane's cursor a free block, if there is one and the budget is not tight. */
static bool renew_lane(struct goblin *store, struct gb_cursor *cursor)
{
    struct gb_residency *residency = &store->residency;
    struct gb_arena *arena = &store->arena;
    /* The catalog may have grown at the arena's expense. Lower the limit here, so that the budget
     * holds even if the maintenance thread gets no CPU time. */
    gb_store_tighten(store);
    bool renewed = false;
    if (gb_budget_is_tight(store)) {
        gb_cursor_seal(arena, cursor);
        if (gb_arena_available(arena) > 0) {
            return false;
        }
    } else if (gb_cursor_renew(arena, cursor, 0)) {
        atomic_fetch_add_explicit(&residency->renewals, 1, memory_order_relaxed);
        renewed = true;
    } else {
        atomic_store_explicit(&residency->starved, true, memory_order_relaxed);
    }
    if (!renewed || gb_min(gb_arena_available(arena), gb_arena_reusable(arena)) <
                        atomic_load(&residency->spare_target)) {
        gb_store_wake(store, GB_MAINTENANCE);
    }
    return renewed;
}

/* Moves the hand for an item of `bytes`. Returns whether the item may be allocated: there is space
 * for it, or it has freed more than it takes. */
static bool pay_for_item(struct goblin *store, uint32_t bytes)
{
    if (gb_arena_available(&store->arena) == 0) {
        gb_residency_release(store);
    }
    struct effort effort = {.futile = 0};
    if (gb_arena_available(&store->arena) == 0) {
        (void)take_slice(store, &effort);
    }
    uint64_t enough_bytes = 2 * (uint64_t)bytes;
    return effort.freed_bytes >= enough_bytes || walk_until(store, bytes, enough_bytes);
}

struct gb_cursor *gb_residency_acquire(struct goblin *store, struct gb_cursor *own, uint32_t bytes,
                                       bool nowait)
{
    struct gb_residency *residency = &store->residency;
    struct gb_arena *arena = &store->arena;
    if (renew_lane(store, own)) {
        return own;
    }
    bool tight = gb_budget_is_tight(store);
    if (!nowait) {
        lock_as_caller(residency);
    } else if (!tight || pthread_mutex_trylock(&residency->lock) != 0) {
        return NULL;
    }
    if (tight) {
        /* Dead items in a gap block are out of the hand's reach. */
        gb_cursor_seal_gap(arena, &residency->hot);
        gb_cursor_seal_gap(arena, &residency->cold);
    }
    bool has_space;
    if (nowait) {
        has_space = gb_arena_available(arena) > 0 ||
                    (gb_cursor_fits(arena, &residency->hot, bytes) && free_bytes(store) >= bytes);
    } else {
        has_space = pay_for_item(store, bytes);
    }
    if (has_space && (gb_cursor_fits(arena, &residency->hot, bytes) ||
                      gb_cursor_renew(arena, &residency->hot, GB_RENEW_FORCED))) {
        return &residency->hot;
    }
    (void)pthread_mutex_unlock(&residency->lock);
    return NULL;
}

void gb_residency_release_cursor(struct goblin *store, const struct gb_cursor *cursor)
{
    if (cursor == &store->residency.hot) {
        (void)pthread_mutex_unlock(&store->residency.lock);
    }
}

/* ---- whole blocks, for background work and recovery ------------------------------------------ */

bool gb_residency_reclaim(struct goblin *store, uint32_t blocks)
{
    struct gb_residency *residency = &store->residency;
    struct gb_arena *arena = &store->arena;
    bool walked = true;
    for (uint64_t left = max_slices(arena); walked && left > 0; left--) {
        if (atomic_load(&arena->allowed) + atomic_load(&arena->limbo) >=
            atomic_load(&arena->used) + blocks) {
            return true;
        }
        (void)pthread_mutex_lock(&residency->lock);
        /* No caller waits, so each slice is a new effort and the threshold has time to adapt. */
        walked = take_slice(store, &(struct effort){.futile = 0});
        yield_to_callers(residency);
        (void)pthread_mutex_unlock(&residency->lock);
    }
    return false;
}

bool gb_residency_renew(struct goblin *store, struct gb_cursor *cursor)
{
    struct gb_arena *arena = &store->arena;
    uint32_t reserve =
        (uint32_t)(gb_align_up(GB_SMALL_READER_BYTES, arena->block_bytes) / arena->block_bytes);
    gb_store_tighten(store);
    if (gb_cursor_renew(arena, cursor, reserve)) {
        return true;
    }
    (void)gb_residency_reclaim(store, reserve + 2);
    gb_residency_release(store);
    return gb_cursor_renew(arena, cursor, reserve);
}

/* Walks a sparse block, and cuts the items that are worth `threshold` or less. Returns false if
 * there is no such block. */
static bool compact_block(struct goblin *store, double threshold)
{
    struct gb_residency *residency = &store->residency;
    (void)pthread_mutex_lock(&residency->lock);
    bool walks = residency->block != GB_NO_BLOCK || gb_residency_begin_walk(store, GB_AIM_DEAD);
    gb_residency_finish_block(store, &(struct gb_demand){.threshold = threshold});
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

uint32_t gb_residency_update_spare_target(struct goblin *store)
{
    struct gb_residency *residency = &store->residency;
    uint32_t taken = atomic_exchange(&residency->renewals, 0);
    bool starved = atomic_exchange(&residency->starved, false);
    uint32_t target = atomic_load(&residency->spare_target);
    uint32_t allowed = atomic_load(&store->arena.allowed);
    uint64_t share = gb_memory_share(GB_MEMORY_STARVED_BLOCKS, allowed);
    share = gb_max(1, gb_min(share, UINT64_C(2) * SPARE_MAX));
    /* If puts used up the spare blocks, aim at one more than they took, and double the target, up
     * to `share`, if a put found none. Otherwise lower the target by one: at once if it is above
     * `share`, else after SPARE_CALM_TICKS ticks. */
    if (gb_budget_is_tight(store)) {
        target = 1; /* each further free block would make the walks less productive */
    } else if (starved || taken >= target) {
        /* A small arena cannot afford to keep many blocks free. */
        uint32_t max_blocks = (uint32_t)gb_max(2, gb_memory_share(GB_MEMORY_SPARE_BLOCKS, allowed));
        uint32_t wanted = (uint32_t)gb_min(gb_min(taken + 1, SPARE_MAX), max_blocks);
        uint32_t kept = (uint32_t)gb_min(starved ? 2 * target : target, share);
        target = (uint32_t)gb_max(wanted, kept);
        residency->calm_ticks = 0;
    } else if (target > share || residency->calm_ticks + 1 >= SPARE_CALM_TICKS) {
        target = (uint32_t)gb_max(target - 1, 1);
        residency->calm_ticks = 0;
    } else {
        residency->calm_ticks++;
    }
    atomic_store(&residency->spare_target, target);
    return target;
}
