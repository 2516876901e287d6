/*
 * Promotion: gives more resident bytes to an object that is being read from the device (ADR 5, ADR
 * 33). Warming uses the same mechanism to restore resident bytes after an open.
 *
 * Problem: When memory is full, promoting one object displaces bytes of others. That pays only if
 * the object is worth more than they are, and the decision is made during a read, so it must be
 * cheap and must not wait.
 *
 * Method: The object, called the *candidate*, takes free memory if there is any. Otherwise the
 * reader moves the clock hand (residency.c), which cuts items worth less than the candidate, until
 * the freed bytes pay for it. The candidate is refused after SURVIVORS_MAX more valuable items. Two
 * more limits keep futile attempts cheap. *Small* candidates, which need no more than a minimum
 * head, skip a growing number of attempts while they are refused. *Large* candidates share a *copy
 * budget* for copying that frees nothing. A hot candidate that still gets no memory makes a
 * promotion request (promote_request.c). An admitted candidate gets a larger copy of its item,
 * which the reader fills and gb_residency_finish publishes.
 *
 * Invariants: Promotions leave the blocks that are reserved for puts, the hand and that request. A
 * block has one *filler* for each unfinished copy in it, and the hand does not walk a block with
 * fillers. A copy is published only if the object's sequence number is unchanged.
 */
#include <errno.h>
#include <string.h>

#include "base/assert.h"
#include "engine/core/residency/residency_internal.h"
#include "engine/core/store.h"
#include "engine/index/span.h"
#include "engine/util/memory_shares.h"

#define SURVIVORS_MAX         4u /* more valuable items met before a refusal */
#define FUTILE_WALKS_MAX      8u /* blocks compacted without a gain before memory counts as full */
#define STEPS_MAX             256u /* steps of the hand for one candidate */
/* Reads of small objects skipped between two attempts, if memory is full. */
#define PAUSE_MIN             3u
#define PAUSE_MAX             255u
#define SPAN_COUNT            2u /* accesses needed to get a span while half the arena is free */
#define PROMOTE_REQUEST_COUNT 4u /* accesses needed to use any free memory, or request it */
#define MIN_HEAD_COUNT        8u /* accesses needed to displace another minimum head */

/* Copying an item that has only its minimum head takes time and frees nothing. Large candidates pay
 * for such copying, and for each step of the hand, from a shared copy budget, in bytes. */
#define COPY_BUDGET_SHARE 8   /* each attempt adds 1/8 of the candidate's size */
#define COPY_BUDGET_TIMES 16  /* each freed byte adds 16 bytes */
#define STEP_BYTES        256 /* the cost of a step: an index lookup takes as long as this copy */

/* An object that is to have its first shape.resident bytes in RAM. */
struct promote_candidate {
    struct gb_shape shape;
    uint64_t hash;
    uint32_t old_resident; /* payload bytes that are resident now */
    unsigned count;        /* the access count, including the current read */
};

/* Returns whether there is unreserved free memory. Even an object's first read may then promote it,
 * without moving the hand. */
static bool has_free_memory(struct goblin *store)
{
    return gb_arena_available(&store->arena) > gb_residency_reserve(store);
}

/* Returns whether this read should attempt a promotion to `resident` bytes. For an object within
 * the minimum head, an attempt costs a large part of a disk read. Most such attempts are skipped: a
 * popular object will soon be read again. Concurrent updates of the pause may be lost, like those
 * of access counts. */
static bool should_attempt(struct goblin *store, uint32_t resident, unsigned count)
{
    if (resident > store->options.head_bytes || has_free_memory(store)) {
        return true;
    }
    if (count < MIN_HEAD_COUNT && gb_residency_within_hot_share(store, 0)) {
        return false; /* minimum heads fill the memory, and this object may not cut any */
    }
    _Atomic uint32_t *pause = &store->residency.small_pause;
    uint32_t left = atomic_load_explicit(pause, memory_order_relaxed);
    if (left > 0) {
        atomic_store_explicit(pause, left - 1, memory_order_relaxed);
    }
    return left == 0;
}

/* Sets the number of attempts that small objects skip. A refusal doubles the pause and an admission
 * quarters it, so the hand nearly stops when promotion gains nothing, as under uniform reads. */
static void update_small_pause(struct gb_residency *residency, bool admitted)
{
    uint32_t last = residency->small_backoff;
    uint64_t next = admitted ? last / 4 : 2 * last + 1;
    residency->small_backoff = (uint32_t)gb_min(gb_max(next, PAUSE_MIN), PAUSE_MAX);
    atomic_store_explicit(&residency->small_pause, residency->small_backoff, memory_order_relaxed);
}

static double worth_of(const struct goblin *store, const struct promote_candidate *candidate)
{
    return gb_residency_worth(store, candidate->count, candidate->shape.size,
                              candidate->old_resident, candidate->shape.resident);
}

/* Adds `bytes`, which may be negative, to the copy budget, up to its maximum. */
static void add_to_copy_budget(struct goblin *store, int64_t bytes)
{
    int64_t sum = store->residency.copy_budget_bytes + bytes;
    int64_t max_bytes = (int64_t)store->arena.block_bytes * COPY_BUDGET_TIMES;
    store->residency.copy_budget_bytes = sum < max_bytes ? sum : max_bytes;
}

/* Moves the hand until the credit covers the candidate's footprint, then spends that much and
 * returns true. The credit is the memory freed for candidates and not yet spent, so bytes freed by
 * a refused attempt help the next one. Returns false if the candidate is refused. */
static bool earn_credit(struct goblin *store, const struct promote_candidate *candidate)
{
    GB_ASSERT_LOCKED(&store->residency.lock);
    GB_DEV_ASSERT(store->residency.credit >= 0);
    struct gb_residency *residency = &store->residency;
    int64_t bytes = gb_shape_footprint(&candidate->shape);
    /* A small candidate with enough accesses may cut less valuable minimum heads, as long as
     * promoted objects are within the hot share. */
    bool for_min_head = candidate->shape.resident <= store->options.head_bytes &&
                        candidate->count >= MIN_HEAD_COUNT &&
                        gb_residency_within_hot_share(store, 0);
    const struct gb_demand demand = {.threshold = worth_of(store, candidate),
                                     .min_heads = for_min_head ? GB_MIN_HEADS_CUT_BY_WORTH
                                                               : GB_MIN_HEADS_KEEP};
    unsigned survivors = 0;
    /* Small ones pause instead. */
    bool large = candidate->shape.resident > store->options.head_bytes;
    add_to_copy_budget(store, large ? bytes / COPY_BUDGET_SHARE : 0);
    for (unsigned steps = 0; residency->credit < bytes; steps++) {
        if (large && residency->copy_budget_bytes <= 0) {
            return false;
        }
        if (gb_arena_available(&store->arena) == 0) {
            /* Survivors take new blocks before the walked blocks are released. With no block
             * available, walking further would exceed the budget. */
            gb_store_wake(store, GB_MAINTENANCE);
            return false;
        }
        uint32_t freed = 0;
        enum gb_hand_step step = gb_residency_step(store, &demand, &freed);
        residency->credit += freed;
        if (large) {
            /* Freed bytes add to the copy budget; the step and the copy of a cut item cost some. */
            int64_t copied = step == GB_STEP_CUT ? residency->last_kept : 0;
            add_to_copy_budget(store, (int64_t)freed * COPY_BUDGET_TIMES - copied - STEP_BYTES);
        }
        if (step == GB_STEP_SURVIVED) {
            survivors++;
        }
        if (step == GB_STEP_NOTHING || survivors >= SURVIVORS_MAX || steps >= STEPS_MAX) {
            return false;
        }
    }
    residency->credit -= bytes;
    return true;
}

/* Returns whether the candidate may displace the minimum heads of unread objects: its access count
 * is saturated, and it fits in the hot share. */
static bool outranks_min_heads(const struct goblin *store,
                               const struct promote_candidate *candidate)
{
    return candidate->count == GB_HEAT_MAX &&
           gb_residency_within_hot_share(store,
                                         candidate->shape.resident - candidate->old_resident);
}

/* Returns whether dead items take more than an eighth of the used blocks plus `bytes`. */
static bool has_garbage(const struct goblin *store, uint32_t bytes)
{
    uint64_t live = 0;
    uint64_t resident = 0;
    gb_arena_count(&store->arena, &live, &resident);
    uint64_t used = (uint64_t)atomic_load(&store->arena.used) * store->arena.block_bytes;
    return live + bytes < used - used / 8;
}

/* Makes a promotion request for the candidate, unless another recent request exists. */
static void make_promote_request(struct goblin *store, const struct promote_candidate *candidate)
{
    if (!gb_promote_request_is_vacant(store)) {
        return;
    }
    bool outranks = outranks_min_heads(store, candidate);
    const struct gb_demand demand = {.threshold = worth_of(store, candidate),
                                     .min_heads =
                                         outranks ? GB_MIN_HEADS_CUT_UNREAD : GB_MIN_HEADS_KEEP};
    uint32_t bytes = gb_shape_footprint(&candidate->shape);
    /* Make a request only if the hand can free something: unread minimum heads, promoted bytes
     * beyond the hot share, or dead items. A futile request would only block others. */
    if (outranks || !gb_residency_within_hot_share(store, 0) || has_garbage(store, bytes)) {
        gb_promote_request_make(store, candidate->hash, gb_arena_span_blocks(&store->arena, bytes),
                                &demand);
    }
}

/* Allocates a span for the candidate, and returns its place with one filler counted. Returns 0 if
 * there is not enough free memory; a hot candidate then makes a promotion request. */
static uint64_t place_in_span(struct goblin *store, const struct promote_candidate *candidate)
{
    GB_ASSERT_LOCKED(&store->residency.lock);
    bool has_request = gb_promote_request_is_for(store, candidate->hash);
    /* The object that made the request may use the requested blocks and those kept for puts. A
     * candidate with few accesses must leave half of the arena free. */
    uint32_t reserve = has_request ? GB_RESIDENCY_RESERVE : gb_residency_reserve(store);
    if (!has_request && candidate->count < PROMOTE_REQUEST_COUNT) {
        reserve +=
            (uint32_t)gb_memory_share(GB_MEMORY_FREE_OF_SPANS, atomic_load(&store->arena.allowed));
    }
    uint64_t place =
        gb_arena_span_open(&store->arena, gb_shape_footprint(&candidate->shape), reserve);
    if (place != 0 && has_request) {
        gb_promote_request_end(store);
    } else if (place == 0 && candidate->count >= PROMOTE_REQUEST_COUNT) {
        make_promote_request(store, candidate);
    }
    return place;
}

/* Gives the cursor a new block if `reserve` blocks stay free. Checks the budget first, because
 * promotions may have enlarged the hash table. */
static bool renew_cursor(struct goblin *store, struct gb_cursor *cursor, uint32_t reserve)
{
    gb_store_tighten(store);
    return gb_cursor_renew(&store->arena, cursor, reserve);
}

/* Allocates the candidate's copy in a hot block, and counts a filler for that block. A new block is
 * opened only if `reserve` blocks stay free. May shorten the candidate to fit the rest of the
 * current block, if it still gains bytes. Returns the place, or 0. */
static uint64_t allocate_promotion(struct goblin *store, struct promote_candidate *candidate,
                                   uint32_t reserve)
{
    GB_ASSERT_LOCKED(&store->residency.lock);
    struct gb_cursor *cursor = &store->residency.hot;
    struct gb_shape shortened = candidate->shape;
    (void)gb_residency_fit(store, cursor, &shortened);
    if (shortened.resident > candidate->old_resident) {
        candidate->shape = shortened;
    }
    uint32_t bytes = gb_shape_footprint(&candidate->shape);
    if (!gb_cursor_fits(&store->arena, cursor, bytes) && !renew_cursor(store, cursor, reserve)) {
        gb_store_wake(store, GB_MAINTENANCE);
        return 0;
    }
    uint64_t place = gb_cursor_alloc(&store->arena, cursor, bytes);
    atomic_fetch_add(&gb_arena_block(&store->arena, place)->fillers, 1);
    return place;
}

/* Finds memory for the candidate in a block: from its own promotion request, from free memory, or
 * by moving the hand, in that order. Returns the place with one filler counted, or 0. May shorten
 * the candidate. */
static uint64_t place_in_block(struct goblin *store, struct promote_candidate *candidate)
{
    uint32_t reserve = gb_residency_reserve(store);
    bool whole = candidate->shape.resident == candidate->shape.size;
    if (whole && gb_promote_request_is_for(store, candidate->hash)) {
        uint64_t place = allocate_promotion(store, candidate, reserve - 1);
        if (place != 0) {
            gb_promote_request_end(store);
            return place;
        }
    }
    if (has_free_memory(store)) {
        return allocate_promotion(store, candidate, reserve);
    }
    bool admitted = candidate->count >= 1 && earn_credit(store, candidate);
    if (candidate->shape.resident <= store->options.head_bytes) {
        update_small_pause(&store->residency, admitted);
    }
    uint64_t place = admitted ? allocate_promotion(store, candidate, reserve) : 0;
    /* Leave a very hot object that was refused to the maintenance thread. */
    if (place == 0 && whole && candidate->shape.size > store->options.head_bytes &&
        outranks_min_heads(store, candidate)) {
        make_promote_request(store, candidate);
    }
    return place;
}

/* Returns the maximum number of resident bytes that an item of this shape can have in a block. */
static uint32_t max_resident_in_block(const struct goblin *store, const struct gb_shape *shape)
{
    uint32_t max_bytes = gb_arena_item_max(&store->arena) - gb_shape_fixed(shape) - 8;
    return shape->size <= max_bytes ? (uint32_t)shape->size
                                    : (uint32_t)gb_align_down(max_bytes, GB_BLOCK);
}

/* Returns whether the complete object is too large for a block, and is allowed to have a span. */
static bool fits_span(const struct goblin *store, const struct gb_shape *shape)
{
    return store->options.residency == GOBLIN_RESIDENCY_ADAPTIVE &&
           shape->size > max_resident_in_block(store, shape) &&
           shape->size + gb_shape_fixed(shape) + 8 <= gb_arena_span_max(&store->arena);
}

/* When memory is short, an object gets its cover first and the rest at a later read. Returns the
 * cover if it should be the target of this promotion. Returns 0 if the object already has most of
 * its cover, or if promoting it to `part` bytes is the better use of memory. */
static uint32_t cover_first(struct goblin *store, const struct promote_candidate *candidate,
                            uint32_t part)
{
    uint64_t size = candidate->shape.size;
    uint32_t old_resident = candidate->old_resident;
    uint32_t cover = gb_cover_bytes(&store->residency.cover, size);
    if (cover <= store->options.head_bytes || cover >= part || old_resident > cover - cover / 4 ||
        has_free_memory(store)) {
        return 0;
    }
    bool is_better = gb_residency_worth(store, 1, size, old_resident, cover) >
                     gb_residency_worth(store, 1, size, old_resident, part);
    return is_better ? cover : 0;
}

bool gb_residency_admit(struct goblin *store, const struct gb_item *item, unsigned count,
                        struct gb_promotion *promotion)
{
    promotion->place = 0;
    uint64_t size = gb_item_size(item);
    uint32_t old_resident = gb_item_resident(item);
    struct promote_candidate candidate = {
        .shape = gb_shape_of(item, 0), .old_resident = old_resident, .count = count};
    /* The target for a copy in a block: the minimum head, as much as fits, or the cover. */
    uint32_t part = store->options.residency == GOBLIN_RESIDENCY_FIXED
                        ? gb_residency_initial(store, size)
                        : max_resident_in_block(store, &candidate.shape);
    uint32_t cover = cover_first(store, &candidate, part);
    part = cover > 0 ? cover : part;
    /* A partial copy pays only if at least a quarter of it is new. */
    bool for_block = part > old_resident && (part == size || part - old_resident >= part / 4);
    bool for_span = cover == 0 && old_resident < size && count >= SPAN_COUNT &&
                    fits_span(store, &candidate.shape);
    /* A read never waits for the residency lock; it skips the attempt instead. */
    if (!(for_block || for_span) || !should_attempt(store, part, count) ||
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
        gb_counters_add_shared(&store->counters, GB_COUNT_promotions_refused, 1);
        return false;
    }
    GB_DEV_ASSERT(candidate.shape.resident > old_resident && candidate.shape.resident <= size);
    /* Copy the header, the key and the resident bytes. The caller fills in the rest. */
    gb_item_copy_header(gb_arena_item(&store->arena, promotion->place), item, &candidate.shape);
    promotion->sequence = atomic_load_explicit(&item->sequence, memory_order_relaxed);
    promotion->resident = candidate.shape.resident;
    promotion->filled = old_resident;
    memcpy(gb_promotion_bytes(store, promotion), gb_item_bytes(item), old_resident);
    return true;
}

/* Warming leaves this many blocks free, or 1/32 of the arena if that is more, so that fast warming
 * does not delay the next thread that needs memory. */
#define RESTORE_RESERVE 4u

/* Allocates a copy of `item` with space for `resident` bytes, from free memory only. Returns the
 * same results as gb_residency_restore. The residency lock and the bucket's lock must be held. */
static int allocate_restored(struct goblin *store, const struct gb_item *item, uint32_t resident,
                             struct gb_promotion *promotion)
{
    GB_ASSERT_LOCKED(&store->residency.lock);
    struct gb_residency *residency = &store->residency;
    uint64_t size = gb_item_size(item);
    /* A fully resident object goes to a hot block even if it is within the minimum head, so that it
     * is cut first when puts need memory. */
    bool hot = resident > gb_residency_initial(store, size) || resident == size;
    struct gb_cursor *cursor = hot ? &residency->hot : &residency->cold;
    const struct gb_shape shape = gb_shape_of(item, resident);
    uint32_t bytes = gb_shape_footprint(&shape);
    uint64_t share = gb_memory_share(GB_MEMORY_NOT_WARMED, atomic_load(&store->arena.allowed));
    uint32_t reserve =
        atomic_load(&residency->spare_target) + (uint32_t)gb_max(RESTORE_RESERVE, share);
    if (bytes > gb_arena_item_max(&store->arena)) {
        bool spans = resident == size && fits_span(store, &shape);
        promotion->place = spans ? gb_arena_span_open(&store->arena, bytes, reserve) : 0;
        if (promotion->place == 0) {
            return 0; /* smaller objects may still fit */
        }
    } else {
        /* The hand may have opened the cursor's block beyond the arena's limit. If warming filled
         * it, the next walk would open another, and the arena would grow without end. */
        if (gb_arena_available(&store->arena) == 0) {
            return -ENOMEM;
        }
        if (!gb_cursor_fits(&store->arena, cursor, bytes) &&
            !renew_cursor(store, cursor, reserve)) {
            return -ENOMEM;
        }
        promotion->place = gb_cursor_alloc(&store->arena, cursor, bytes);
        atomic_fetch_add(&gb_arena_block(&store->arena, promotion->place)->fillers, 1);
    }
    promotion->resident = resident;
    promotion->filled = 0;
    gb_item_copy_header(gb_arena_item(&store->arena, promotion->place), item, &shape);
    return 1;
}

/* Looks the key up, and allocates its copy if the object is unchanged and lacks the bytes. */
static int try_restore(struct goblin *store, struct goblin_slice key, uint32_t resident,
                       struct gb_promotion *promotion)
{
    int rc = 0;
    (void)pthread_mutex_lock(&store->residency.lock);
    struct gb_lookup lookup;
    const struct gb_item *item = gb_catalog_lock(store, key.data, key.len, &lookup);
    if (item != NULL && resident <= gb_item_size(item) && gb_item_resident(item) < resident &&
        atomic_load_explicit(&item->sequence, memory_order_relaxed) == promotion->sequence) {
        rc = allocate_restored(store, item, resident, promotion);
    }
    gb_catalog_unlock(&lookup);
    (void)pthread_mutex_unlock(&store->residency.lock);
    return rc;
}

int gb_residency_restore(struct goblin *store, struct goblin_slice key, uint64_t sequence,
                         uint32_t resident, struct gb_promotion *promotion)
{
    *promotion = (struct gb_promotion){.sequence = sequence};
    int rc = try_restore(store, key, resident, promotion);
    /* Each restored object leaves its old item dead. If memory is full, compact those blocks and
     * retry. Stop after several walks without a gain: blocks with one large item each can be walked
     * endlessly without freeing any. */
    uint32_t used = atomic_load(&store->arena.used);
    for (unsigned futile = 0;
         rc == -ENOMEM && futile < FUTILE_WALKS_MAX && gb_residency_compact(store);) {
        gb_residency_release(store);
        rc = try_restore(store, key, resident, promotion);
        uint32_t before = used;
        used = atomic_load(&store->arena.used);
        futile = used < before ? 0 : futile + 1;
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
        GB_DEV_ASSERT(atomic_load(&gb_arena_block(&store->arena, promotion->place)->fillers) > 0);
        /* Release: when the hand loads 0 with acquire, it sees all bytes that were filled in. */
        atomic_fetch_sub_explicit(&gb_arena_block(&store->arena, promotion->place)->fillers, 1,
                                  memory_order_release);
        promotion->place = 0;
    }
}

void gb_residency_finish(struct goblin *store, struct gb_promotion *promotion)
{
    struct gb_item *copy = gb_arena_item(&store->arena, promotion->place);
    struct gb_lookup lookup;
    struct gb_item *current =
        gb_catalog_lock(store, gb_item_key(copy), gb_item_key_len(copy), &lookup);
    bool same = current != NULL && atomic_load_explicit(&current->sequence, memory_order_relaxed) ==
                                       promotion->sequence;
    /* A metadata update may have changed the item since it was copied. Carry that over, or discard
     * the copy if its header is too short for the new metadata. */
    struct gb_record amended = {};
    if (same) {
        gb_item_fill_record(current, &amended);
    }
    if (same && gb_item_resident(current) < promotion->resident &&
        gb_item_can_hold(copy, &amended)) {
        gb_item_amend(copy, &amended);
        atomic_store_explicit(&copy->accesses,
                              atomic_load_explicit(&current->accesses, memory_order_relaxed),
                              memory_order_relaxed);
        bool replaced = gb_catalog_replace_item_locked(store, &lookup.locked, current, copy);
        gb_counters_add_shared(&store->counters, GB_COUNT_promotions, replaced);
    }
    gb_catalog_unlock(&lookup);
    gb_residency_drop(store, promotion);
}
