/* Residency, promotion: an object that was read from the device asks for room in RAM. */
#include <errno.h>
#include <string.h>

#include "base/assert.h"
#include "engine/core/residency_internal.h"
#include "engine/core/store.h"
#include "engine/index/span.h"

#define SURVIVORS_MAX 4u   /* worthier items met before a candidate is refused */
#define TIDY_VAIN_MAX 8u   /* blocks tidied without a gain before memory counts as full */
#define STEPS_MAX     256u /* items met at all */
#define PAUSE_LEAST   3u   /* reads of small objects between two that ask, if memory is full */
#define PAUSE_MOST    255u
#define SPAN_COUNT    2u /* accesses from which an object gets a span if half the arena is free */
#define CLAIM_COUNT   4u /* from which it takes any free memory, or claims some */
#define FLOOR_COUNT   8u /* from which an object without its floor may take another's */

/* Copying a floor frees nothing, so large candidates have an allowance for it. */
#define ALLOWANCE_SHARE 8   /* each adds 1/8 of its size */
#define ALLOWANCE_TIMES 16  /* and each freed byte adds this many */
#define STEP_BYTES      256 /* take as long to copy as an item takes to look up */

/* An object that asks for its first shape.resident bytes. */
struct candidate {
    struct gb_shape shape;
    uint64_t hash;
    uint32_t had;
    unsigned count;
};

/* Memory that nobody has asked for yet: a first read may promote, without the hand. */
static bool has_slack(struct goblin *store)
{
    return gb_arena_available(&store->arena) > gb_residency_reserve(store);
}

/* Deciding about as little as a floor costs a good part of reading it once more. What is popular is
 * read again soon, and asks then. Lossy, as heat is. */
static bool may_ask(struct goblin *store, uint32_t resident, unsigned count)
{
    if (resident > store->options.head_bytes || has_slack(store)) {
        return true;
    }
    if (count < FLOOR_COUNT && gb_residency_within_hot_share(store, 0)) {
        return false; /* floors fill the memory, and it could cut none */
    }
    _Atomic uint32_t *pause = &store->residency.small_pause;
    uint32_t left = atomic_load_explicit(pause, memory_order_relaxed);
    if (left > 0) {
        atomic_store_explicit(pause, left - 1, memory_order_relaxed);
    }
    return left == 0;
}

/* Small objects ask less often while they are refused, as under uniform reads. */
static void pause_small(struct gb_residency *residency, bool admitted)
{
    uint32_t last = residency->small_backoff;
    uint64_t next = admitted ? last / 4 : 2 * last + 1;
    residency->small_backoff = (uint32_t)gb_min(gb_max(next, PAUSE_LEAST), PAUSE_MOST);
    atomic_store_explicit(&residency->small_pause, residency->small_backoff, memory_order_relaxed);
}

static double worth_of(const struct goblin *store, const struct candidate *candidate)
{
    return gb_residency_worth(store, candidate->count, candidate->shape.size, candidate->had,
                              candidate->shape.resident);
}

static void add_allowance(struct goblin *store, int64_t bytes)
{
    int64_t sum = store->residency.allowance_bytes + bytes;
    int64_t most = (int64_t)store->arena.block_bytes * ALLOWANCE_TIMES;
    store->residency.allowance_bytes = sum < most ? sum : most;
}

/* Moves the hand until what it freed pays for the candidate. */
static bool win_credit(struct goblin *store, const struct candidate *candidate)
{
    struct gb_residency *residency = &store->residency;
    int64_t bytes = gb_shape_footprint(&candidate->shape);
    bool for_floor = candidate->shape.resident <= store->options.head_bytes &&
                     candidate->count >= FLOOR_COUNT && gb_residency_within_hot_share(store, 0);
    const struct gb_demand demand = {worth_of(store, candidate),
                                     for_floor ? GB_FLOORS_LESSER : GB_FLOORS_STAY, false};
    unsigned survivors = 0;
    bool large = candidate->shape.resident > store->options.head_bytes; /* small ones pause */
    add_allowance(store, large ? bytes / ALLOWANCE_SHARE : 0);
    for (unsigned steps = 0; residency->credit < bytes; steps++) {
        if (large && residency->allowance_bytes <= 0) {
            return false;
        }
        if (gb_arena_available(&store->arena) == 0) {
            /* What survives takes blocks before those walked come back: not beyond the budget. */
            gb_store_wake(store, GB_MAINTENANCE);
            return false;
        }
        uint32_t freed = 0;
        enum gb_step step = gb_residency_step(store, &demand, &freed);
        residency->credit += freed;
        if (large) {
            int64_t copied = step == GB_STEP_CUT ? residency->last_kept : 0;
            add_allowance(store, (int64_t)freed * ALLOWANCE_TIMES - copied - STEP_BYTES);
        }
        survivors += step == GB_STEP_SURVIVED;
        if (step == GB_STEP_NOTHING || survivors >= SURVIVORS_MAX || steps >= STEPS_MAX) {
            return false;
        }
    }
    residency->credit -= bytes;
    return true;
}

/* Whether it may displace the floors of objects that nobody reads. */
static bool outranks_floors(const struct goblin *store, const struct candidate *candidate)
{
    return candidate->count == GB_HEAT_MAX &&
           gb_residency_within_hot_share(store, candidate->shape.resident - candidate->had);
}

/* Whether dead items take an eighth of the arena and `bytes` more. */
static bool has_garbage(const struct goblin *store, uint32_t bytes)
{
    uint64_t live = 0;
    uint64_t resident = 0;
    gb_arena_count(&store->arena, &live, &resident);
    uint64_t used = (uint64_t)atomic_load(&store->arena.used) * store->arena.block_bytes;
    return live + bytes < used - used / 8;
}

static void claim(struct goblin *store, const struct candidate *candidate)
{
    if (!gb_ram_claim_is_vacant(store)) {
        return;
    }
    bool outranks = outranks_floors(store, candidate);
    const struct gb_demand demand = {worth_of(store, candidate),
                                     outranks ? GB_FLOORS_UNREAD : GB_FLOORS_STAY, false};
    uint32_t bytes = gb_shape_footprint(&candidate->shape);
    /* There must be something that it could cut, or it would only be in the way of other claims. */
    if (outranks || !gb_residency_within_hot_share(store, 0) || has_garbage(store, bytes)) {
        gb_ram_claim_make(store, candidate->hash, gb_arena_span_blocks(&store->arena, bytes),
                          &demand);
    }
}

/* The place of a span with one filler, or 0. */
static uint64_t place_in_span(struct goblin *store, const struct candidate *candidate)
{
    bool claimed = gb_ram_claim_is_of(store, candidate->hash);
    uint32_t reserve = claimed ? GB_RESIDENCY_RESERVE : gb_residency_reserve(store);
    if (!claimed && candidate->count < CLAIM_COUNT) {
        reserve += atomic_load(&store->arena.allowed) / 2;
    }
    uint64_t place =
        gb_arena_span_open(&store->arena, gb_shape_footprint(&candidate->shape), reserve);
    if (place != 0 && claimed) {
        gb_ram_claim_end(store);
    } else if (place == 0 && candidate->count >= CLAIM_COUNT) {
        claim(store, candidate);
    }
    return place;
}

static uint64_t lay_promotion(struct goblin *store, struct candidate *candidate, uint32_t reserve)
{
    struct gb_cursor *cursor = &store->residency.hot;
    struct gb_shape shortened = candidate->shape;
    (void)gb_residency_fit(store, cursor, &shortened);
    if (shortened.resident > candidate->had) {
        candidate->shape = shortened;
    }
    uint32_t bytes = gb_shape_footprint(&candidate->shape);
    if (!gb_cursor_fits(&store->arena, cursor, bytes) &&
        !gb_cursor_renew(&store->arena, cursor, reserve)) {
        gb_store_wake(store, GB_MAINTENANCE);
        return 0;
    }
    uint64_t place = gb_cursor_lay(&store->arena, cursor, bytes);
    atomic_fetch_add(&gb_arena_block(&store->arena, place)->fillers, 1);
    return place;
}

/* A place in a block, which has one more filler, or 0. It may shorten the candidate. */
static uint64_t place_in_block(struct goblin *store, struct candidate *candidate)
{
    uint32_t reserve = gb_residency_reserve(store);
    bool whole = candidate->shape.resident == candidate->shape.size;
    if (whole && gb_ram_claim_is_of(store, candidate->hash)) {
        uint64_t place = lay_promotion(store, candidate, reserve - 1);
        if (place != 0) {
            gb_ram_claim_end(store);
            return place;
        }
    }
    if (has_slack(store)) {
        return lay_promotion(store, candidate, reserve);
    }
    bool admitted = candidate->count >= 1 && win_credit(store, candidate);
    if (candidate->shape.resident <= store->options.head_bytes) {
        pause_small(&store->residency, admitted);
    }
    uint64_t place = admitted ? lay_promotion(store, candidate, reserve) : 0;
    if (place == 0 && whole && candidate->shape.size > store->options.head_bytes &&
        outranks_floors(store, candidate)) {
        claim(store, candidate);
    }
    return place;
}

/* The most resident bytes that an item in that shape can have in a block. */
static uint32_t block_takes(const struct goblin *store, const struct gb_shape *shape)
{
    uint32_t most = gb_arena_item_max(&store->arena) - gb_shape_fixed(shape) - 8;
    return shape->size <= most ? (uint32_t)shape->size : (uint32_t)gb_align_down(most, GB_BLOCK);
}

/* Whether the whole object needs a span, and may have one. */
static bool fits_span(const struct goblin *store, const struct gb_shape *shape)
{
    return store->options.residency == GOBLIN_RESIDENCY_ADAPTIVE &&
           shape->size > block_takes(store, shape) &&
           shape->size + gb_shape_fixed(shape) + 8 <= gb_arena_span_most(&store->arena);
}

/* Where memory is short, an object earns its cover first, and the rest by a later read. Returns
 * that cover, or 0 if it has most of it, or if `part` bytes are the better use of memory. */
static uint32_t cover_first(struct goblin *store, const struct candidate *candidate, uint32_t part)
{
    uint64_t size = candidate->shape.size;
    uint32_t had = candidate->had;
    uint32_t cover = gb_cover_bytes(&store->residency.cover, size);
    if (cover <= store->options.head_bytes || cover >= part || had > cover - cover / 4 ||
        has_slack(store)) {
        return 0;
    }
    bool is_better = gb_residency_worth(store, 1, size, had, cover) >
                     gb_residency_worth(store, 1, size, had, part);
    return is_better ? cover : 0;
}

bool gb_residency_admit(struct goblin *store, const struct gb_item *item, unsigned count,
                        struct gb_promotion *promotion)
{
    promotion->place = 0;
    uint64_t size = gb_item_size(item);
    uint32_t had = gb_item_resident(item);
    struct candidate candidate = {.shape = gb_shape_of(item, 0), .had = had, .count = count};
    uint32_t part = store->options.residency == GOBLIN_RESIDENCY_FIXED
                        ? gb_residency_initial(store, size)
                        : block_takes(store, &candidate.shape);
    uint32_t cover = cover_first(store, &candidate, part);
    part = cover > 0 ? cover : part;
    bool for_block = part > had && (part == size || part - had >= part / 4);
    bool for_span =
        cover == 0 && had < size && count >= SPAN_COUNT && fits_span(store, &candidate.shape);
    if (!(for_block || for_span) || !may_ask(store, part, count) ||
        pthread_mutex_trylock(&store->residency.lock) != 0) {
        return false;
    }
    candidate.hash = gb_index_hash(store->index, gb_item_key(item), gb_item_key_len(item));
    if (for_span) {
        candidate.shape.resident = (uint32_t)size;
        promotion->place = place_in_span(store, &candidate);
    }
    if (for_block && promotion->place == 0) {
        candidate.shape.resident = part;
        promotion->place = place_in_block(store, &candidate);
    }
    (void)pthread_mutex_unlock(&store->residency.lock);
    if (promotion->place == 0) {
        gb_tally_add_shared(&store->tally, GB_COUNT_promotions_refused, 1);
        return false;
    }
    gb_item_copy_head(gb_arena_item(&store->arena, promotion->place), item, &candidate.shape);
    promotion->sequence = atomic_load_explicit(&item->sequence, memory_order_relaxed);
    promotion->hash = candidate.hash;
    promotion->resident = candidate.shape.resident;
    promotion->filled = had;
    memcpy(gb_promotion_bytes(store, promotion), gb_item_bytes(item), had);
    return true;
}

/* Blocks, or a share of all: what warms up fast must not be in the way of who needs memory next. */
#define RESTORE_LEAVES 4u

/* Lays a copy of `item` with room for `resident` bytes; memory must have a block to spare. */
static int lay_restored(struct goblin *store, const struct gb_item *item, uint32_t resident,
                        struct gb_promotion *promotion)
{
    struct gb_residency *residency = &store->residency;
    uint64_t size = gb_item_size(item);
    /* What is whole, if only by its floor, is the first to go when puts need room. */
    bool hot = resident > gb_residency_initial(store, size) || resident == size;
    struct gb_cursor *cursor = hot ? &residency->hot : &residency->cold;
    const struct gb_shape shape = gb_shape_of(item, resident);
    uint32_t bytes = gb_shape_footprint(&shape);
    uint32_t reserve = atomic_load(&residency->ahead) +
                       (uint32_t)gb_max(RESTORE_LEAVES, atomic_load(&store->arena.allowed) / 32);
    if (bytes > gb_arena_item_max(&store->arena)) {
        bool spans = resident == size && fits_span(store, &shape);
        promotion->place = spans ? gb_arena_span_open(&store->arena, bytes, reserve) : 0;
        if (promotion->place == 0) {
            return 0; /* smaller objects may still fit */
        }
    } else if (gb_cursor_fits(&store->arena, cursor, bytes) ||
               gb_cursor_renew(&store->arena, cursor, reserve)) {
        promotion->place = gb_cursor_lay(&store->arena, cursor, bytes);
        atomic_fetch_add(&gb_arena_block(&store->arena, promotion->place)->fillers, 1);
    } else {
        return -ENOMEM;
    }
    promotion->resident = resident;
    promotion->filled = 0;
    gb_item_copy_head(gb_arena_item(&store->arena, promotion->place), item, &shape);
    return 1;
}

static int try_restore(struct goblin *store, struct goblin_slice key, uint32_t resident,
                       struct gb_promotion *promotion)
{
    int rc = 0;
    (void)pthread_mutex_lock(&store->residency.lock);
    struct gb_locked locked;
    gb_index_lock(store->index, promotion->hash, &locked);
    const struct gb_item *item = gb_index_find_locked(&locked, key.data, key.len);
    if (item != NULL && resident <= gb_item_size(item) && gb_item_resident(item) < resident &&
        atomic_load_explicit(&item->sequence, memory_order_relaxed) == promotion->sequence) {
        rc = lay_restored(store, item, resident, promotion);
    }
    gb_index_unlock(&locked);
    (void)pthread_mutex_unlock(&store->residency.lock);
    return rc;
}

int gb_residency_restore(struct goblin *store, struct goblin_slice key, uint64_t sequence,
                         uint32_t resident, struct gb_promotion *promotion)
{
    *promotion = (struct gb_promotion){.sequence = sequence,
                                       .hash = gb_index_hash(store->index, key.data, key.len)};
    int rc = try_restore(store, key, resident, promotion);
    /* Restoring leaves bare items dead behind it: their blocks come first. Blocks with one large
     * item each can be walked for ever and none comes back. */
    uint32_t used = atomic_load(&store->arena.used);
    for (unsigned vain = 0; rc == -ENOMEM && vain < TIDY_VAIN_MAX && gb_residency_tidy(store);) {
        gb_residency_release(store);
        rc = try_restore(store, key, resident, promotion);
        uint32_t before = used;
        used = atomic_load(&store->arena.used);
        vain = used < before ? 0 : vain + 1;
    }
    return rc;
}

unsigned char *gb_promotion_bytes(struct goblin *store, const struct gb_promotion *promotion)
{
    return gb_item_bytes(gb_arena_item(&store->arena, promotion->place));
}

void gb_residency_drop(struct goblin *store, struct gb_promotion *promotion)
{
    if (promotion->place != 0) {
        /* Release: the walker's acquire load of 0 sees all that was filled in. */
        atomic_fetch_sub_explicit(&gb_arena_block(&store->arena, promotion->place)->fillers, 1,
                                  memory_order_release);
        promotion->place = 0;
    }
}

void gb_residency_finish(struct goblin *store, struct gb_promotion *promotion)
{
    struct gb_item *copy = gb_arena_item(&store->arena, promotion->place);
    struct gb_locked locked;
    gb_index_lock(store->index, promotion->hash, &locked);
    struct gb_item *now = gb_index_find_locked(&locked, gb_item_key(copy), gb_item_key_len(copy));
    bool same = now != NULL &&
                atomic_load_explicit(&now->sequence, memory_order_relaxed) == promotion->sequence;
    struct gb_record amended = {0};
    if (same) {
        gb_item_tell(now, &amended);
    }
    if (same && gb_item_resident(now) < promotion->resident && gb_item_holds(copy, &amended)) {
        gb_item_amend(copy, &amended);
        atomic_store_explicit(&copy->heat, atomic_load_explicit(&now->heat, memory_order_relaxed),
                              memory_order_relaxed);
        gb_arena_born(&store->arena, copy);
        gb_index_replace_locked(&locked, promotion->place);
        gb_arena_died(&store->arena, now);
        gb_tally_add_shared(&store->tally, GB_COUNT_promotions, 1);
    }
    gb_index_unlock(&locked);
    gb_residency_drop(store, promotion);
}
