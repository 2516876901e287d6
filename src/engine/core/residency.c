/* Residency, the hand: walking blocks, deciding what stays, making room. Promotion stands in
 * promote.c. */
#include "engine/core/residency.h"

#include <string.h>
#include <time.h>

#include "base/assert.h"
#include "engine/core/evict.h"
#include "engine/core/residency_internal.h"
#include "engine/core/store.h"
#include "engine/index/span.h"
#include "engine/util/rcu.h"

/* A device read costs about this much, whatever its size, and this much per byte. Only the ratio
 * matters: it says how many bytes weigh as much as one read. */
#define READ_NS 55000.0
#define BYTE_NS 0.4

#define FLOOR_BONUS    4.0  /* a floor's byte hides latency as well as saving device time */
#define GREEDY_LIVE    0.85 /* blocks with less of themselves alive are walked first */
#define KEPT_MUCH      0.75 /* of a block that was walked: with more, too little was freed */
#define EPOCH_REQUESTS 6u   /* per object, until heat is halved */
#define AHEAD_MAX      8u   /* blocks kept available for puts at the most, however many they take */
#define AHEAD_PART     8u   /* nor more than 1/8 of all */
#define AHEAD_SHARE    32u  /* of all blocks, kept if puts have found none all the same */
#define AHEAD_CALM     16u  /* rounds with more than enough, until there is one less */
#define HOT_SHARE      4u
#define GIVE_WAY_TRIES 16u
#define RENEW_TRIES    32u
#define PINNED_NS      100000 /* wait for blocks that readers hold */
#define THRESHOLD_MIN  0.2    /* below what anything read since is worth */
#define THRESHOLD_MAX  1e7    /* above what anything can be */

void gb_residency_init(struct gb_residency *residency)
{
    *residency =
        (struct gb_residency){.block = GB_NO_BLOCK, .threshold = THRESHOLD_MIN, .ahead = 1};
    gb_cursor_init(&residency->hot, GB_BLOCK_HOT);
    gb_cursor_init(&residency->cold, GB_BLOCK_COLD);
    (void)pthread_mutex_init(&residency->lock, NULL);
}

void gb_residency_fini(struct gb_residency *residency)
{
    (void)pthread_mutex_destroy(&residency->lock);
}

static uint32_t floor_of(const struct goblin *store, uint64_t size)
{
    return (uint32_t)gb_min(size, store->options.head_bytes);
}

uint32_t gb_residency_initial(const struct goblin *store, uint64_t size)
{
    return floor_of(store, size);
}

double gb_residency_worth(const struct goblin *store, unsigned count, uint64_t size, uint64_t from,
                          uint64_t to)
{
    if (to <= from) {
        return 0;
    }
    double saved = (double)(to - from) * BYTE_NS + (to >= size ? READ_NS : 0);
    saved += gb_cover_saved_ns(&store->residency.cover, size, from, to);
    return count * saved / (double)(to - from);
}

uint32_t gb_residency_reserve(const struct goblin *store)
{
    const struct gb_residency *residency = &store->residency;
    return atomic_load(&residency->ahead) + atomic_load(&residency->claim.blocks) +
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
    uint64_t period = gb_max(1024, EPOCH_REQUESTS * gb_index_count(store->index));
    if (now >= period && atomic_compare_exchange_strong(&residency->epoch_requests, &now, 0)) {
        atomic_fetch_add_explicit(&residency->epoch, 1, memory_order_relaxed);
    }
}

/* ---- which block --------------------------------------------------------------------------- */

/* Its live bytes. Headers and keys weigh more: it is items that take time to move, not bytes, and
 * that a block of nothing else frees little must not look like a want of memory. */
static double weight_of(const struct gb_block *block)
{
    uint64_t live = atomic_load_explicit(&block->live, memory_order_relaxed);
    uint32_t resident = (uint32_t)(live >> 32);
    return resident + ((uint32_t)live - resident) * GREEDY_LIVE / KEPT_MUCH;
}

enum aim {
    AIM_DEAD,   /* mostly dead blocks only */
    AIM_BYTES,  /* then whatever holds more than floors */
    AIM_FLOORS, /* then the oldest with resident bytes */
};

/* The sealed blocks that come first by each measure. */
struct survey {
    uint32_t emptiest;
    double least_live;
    uint32_t oldest[2]; /* by enum gb_block_kind */
    uint32_t oldest_filled;
    uint32_t oldest_held; /* by a reader; the others leave those out */
    uint32_t hot;
};

static void note_older(const struct gb_arena *arena, uint32_t *oldest, uint32_t number)
{
    if (*oldest == GB_NO_BLOCK || arena->blocks[number].stamp < arena->blocks[*oldest].stamp) {
        *oldest = number;
    }
}

static void survey_locked(const struct gb_arena *arena, uint32_t from, uint32_t to,
                          struct survey *survey)
{
    for (uint32_t i = from; i < to; i++) {
        const struct gb_block *block = &arena->blocks[i];
        if (block->state != GB_BLOCK_SEALED || atomic_load(&block->fillers) > 0) {
            continue;
        }
        survey->hot += block->kind == GB_BLOCK_HOT ? block->length : 0;
        if (atomic_load_explicit(&block->pins, memory_order_relaxed) > 0 &&
            gb_block_live(block) > 0) {
            note_older(arena, &survey->oldest_held, i); /* its items would be in RAM twice */
            continue;
        }
        double live = weight_of(block) / arena->block_bytes;
        if (live < survey->least_live) {
            survey->least_live = live;
            survey->emptiest = i;
        }
        note_older(arena, &survey->oldest[block->kind], i);
        if (atomic_load_explicit(&block->live, memory_order_relaxed) >> 32 >
            arena->block_bytes / 2) {
            note_older(arena, &survey->oldest_filled, i);
        }
    }
}

/* The block with the smallest live share if that is small; else the oldest of what is aimed at. */
static uint32_t choose_block(struct goblin *store, enum aim aim)
{
    struct gb_arena *arena = &store->arena;
    struct survey survey = {.emptiest = GB_NO_BLOCK,
                            .least_live = GREEDY_LIVE,
                            .oldest = {GB_NO_BLOCK, GB_NO_BLOCK},
                            .oldest_filled = GB_NO_BLOCK,
                            .oldest_held = GB_NO_BLOCK};
    (void)pthread_mutex_lock(&arena->lock);
    survey_locked(arena, 0, arena->never_used, &survey);
    survey_locked(arena, arena->block_count, atomic_load(&arena->span_end), &survey);
    uint32_t used = atomic_load(&arena->used);
    (void)pthread_mutex_unlock(&arena->lock);
    store->residency.oldest_cold = survey.oldest[GB_BLOCK_COLD];
    if (survey.emptiest != GB_NO_BLOCK || aim == AIM_DEAD) {
        return survey.emptiest;
    }
    if (aim == AIM_FLOORS && survey.oldest_filled != GB_NO_BLOCK) {
        return survey.oldest_filled;
    }
    /* Hot blocks are walked in turn; when few are left, what fills memory lies in cold ones. */
    uint32_t hot = survey.oldest[GB_BLOCK_HOT];
    uint32_t cold = survey.oldest[GB_BLOCK_COLD];
    if (hot == GB_NO_BLOCK && cold == GB_NO_BLOCK) {
        return survey.oldest_held;
    }
    return hot != GB_NO_BLOCK && (survey.hot > used / 8 || cold == GB_NO_BLOCK) ? hot : cold;
}

/* While readers hold what was walked, what survives takes blocks that do not come back: not beyond
 * the hand's own, unless a put has waited in vain. */
static bool may_walk(struct goblin *store)
{
    const struct gb_arena *arena = &store->arena;
    uint32_t used = atomic_load(&arena->used);
    uint32_t limbo = atomic_load(&arena->limbo);
    if (limbo > 0 && atomic_load(&store->residency.pressed) > 0) {
        return used + GB_RESIDENCY_HAND <= arena->block_count;
    }
    return limbo == 0 || (limbo < GB_RESIDENCY_SPARE / 2 &&
                          used < atomic_load(&arena->allowed) + GB_RESIDENCY_HAND);
}

static bool begin_walk(struct goblin *store, enum aim aim)
{
    struct gb_residency *residency = &store->residency;
    if (!may_walk(store)) {
        return false;
    }
    uint32_t block = choose_block(store, aim);
    if (block == GB_NO_BLOCK || !gb_arena_walk(&store->arena, block)) {
        return false;
    }
    residency->block = block;
    residency->offset = block == 0 ? 64 : 0;
    residency->ahead_first = residency->ahead_end = 0;
    residency->walked_live = gb_block_live(&store->arena.blocks[block]);
    residency->walked_kept = 0;
    return true;
}

static void end_walk(struct goblin *store)
{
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
    uint32_t fixed = gb_shape_fixed(shape);
    uint32_t room = gb_cursor_room(&store->arena, cursor);
    if (!gb_cursor_fits(&store->arena, cursor, gb_shape_footprint(shape)) &&
        room > fixed + shape->resident / 2) {
        shape->resident = (uint32_t)gb_align_down(room - fixed, GB_BLOCK);
    }
    return gb_shape_footprint(shape);
}

/* Room for a copy in that shape, with fewer resident bytes if only that many fit. */
static uint64_t lay_copy(struct goblin *store, const struct gb_item *item, struct gb_shape *shape)
{
    struct gb_residency *residency = &store->residency;
    bool hot = shape->resident > floor_of(store, shape->size);
    struct gb_cursor *cursor = hot ? &residency->hot : &residency->cold;
    uint32_t bytes = hot && !gb_item_ram_only(item) ? gb_residency_fit(store, cursor, shape)
                                                    : gb_shape_footprint(shape);
    if (!gb_cursor_fits(&store->arena, cursor, bytes) &&
        !gb_cursor_renew(&store->arena, cursor, GB_RENEW_FORCED)) {
        return 0;
    }
    return gb_cursor_lay(&store->arena, cursor, bytes);
}

/* An item from a span may have a cover that no block holds. */
static bool can_shorten(const struct goblin *store, const struct gb_item *item, uint32_t resident)
{
    const struct gb_shape shape = gb_shape_of(item, resident);
    return !gb_item_ram_only(item) &&
           gb_shape_footprint(&shape) <= gb_arena_item_max(&store->arena);
}

/* Of the bytes above the floor, the cover and the rest are judged apart. 0: neither stays. */
static uint32_t keep_above_floor(const struct goblin *store, const struct gb_item *item,
                                 unsigned count, double threshold)
{
    uint32_t resident = gb_item_resident(item);
    uint64_t size = gb_item_size(item);
    uint32_t floor = floor_of(store, size);
    uint32_t cover = gb_cover_bytes(&store->residency.cover, size);
    bool cuts = cover > floor && cover < resident && can_shorten(store, item, cover) &&
                gb_residency_worth(store, count, size, cover, resident) <= threshold;
    uint32_t keep = cuts ? cover : resident;
    return gb_residency_worth(store, count, size, floor, keep) > threshold ? keep : 0;
}

/* How many bytes of a live item stay. */
static uint32_t keep_of(const struct goblin *store, const struct gb_item *item,
                        const struct gb_demand *demand)
{
    uint32_t resident = gb_item_resident(item);
    uint64_t size = gb_item_size(item);
    uint32_t floor = (uint32_t)gb_min(floor_of(store, size), resident);
    uint32_t epoch = atomic_load_explicit(&store->residency.epoch, memory_order_relaxed);
    unsigned count = gb_heat_count(atomic_load_explicit(&item->heat, memory_order_relaxed), epoch);
    if (resident > floor) {
        /* A saturated count understates the accesses by any amount. */
        bool spared = count == GB_HEAT_MAX && demand->threshold < THRESHOLD_MAX &&
                      gb_residency_within_hot_share(store, 0);
        uint32_t keep = spared ? resident : keep_above_floor(store, item, count, demand->threshold);
        if (keep > 0) {
            return keep;
        }
    }
    if (demand->floors == GB_FLOORS_STAY || floor == 0) {
        return floor;
    }
    if (demand->floors == GB_FLOORS_UNREAD) {
        return count > 0 ? floor : 0;
    }
    double worth = FLOOR_BONUS * gb_residency_worth(store, count + 1, size, 0, floor);
    return worth > demand->threshold ? floor : 0;
}

static bool may_evict(const struct goblin *store)
{
    return store->options.mode == GOBLIN_MODE_CACHE && !store->keeps_keys;
}

/* One item under its bucket lock: moved with what it keeps, or gone. Returns bytes it takes now. */
static uint32_t settle_item(struct goblin *store, struct gb_locked *locked, struct gb_item *item,
                            uint32_t keep)
{
    struct gb_residency *residency = &store->residency;
    int64_t expires = gb_item_expiry(item);
    bool cache = store->options.mode == GOBLIN_MODE_CACHE;
    if (cache && gb_store_expired(store, expires)) {
        gb_store_forgetful(store, item);
        gb_store_forget_locked(store, locked, item);
        gb_tally_add_shared(&store->tally, GB_COUNT_left_expired, 1);
        return 0;
    }
    if (residency->evicting && gb_store_expired(store, expires)) {
        atomic_store_explicit(&residency->clogged, true, memory_order_relaxed);
    }
    bool cut = keep < gb_item_size(item) || residency->evicting;
    if (gb_item_ram_only(item) && cut) {
        gb_evict_locked(store, locked, item, GOBLIN_EVICTION_ADMISSION);
        return 0;
    }
    /* Of a tiny item, the value costs less than the header and key that would stay. */
    uint32_t resident = gb_item_resident(item);
    bool tiny = resident <= gb_item_footprint(item) / 2;
    if (may_evict(store) && tiny && (residency->evicting || keep < resident)) {
        if (gb_evict_spare(store, item)) {
            keep = resident;
        } else if (residency->evicting && gb_evict_is_allowed(store, item)) {
            atomic_store_explicit(&store->forgetful, true, memory_order_relaxed);
            gb_evict_locked(store, locked, item, GOBLIN_EVICTION_RAM);
            return 0;
        }
    }
    if (gb_arena_is_span(&store->arena, residency->block) && keep == gb_item_resident(item)) {
        return gb_item_footprint(item);
    }
    struct gb_shape shape = gb_shape_of(item, keep);
    uint64_t place = lay_copy(store, item, &shape);
    GB_ASSERT(place != 0); /* gb_store_rebudget keeps spare addresses for the hand */
    struct gb_item *copy = gb_arena_item(&store->arena, place);
    gb_item_copy(copy, item, &shape);
    gb_arena_born(&store->arena, copy);
    gb_index_replace_locked(locked, place);
    gb_arena_died(&store->arena, item);
    gb_tally_add_shared(&store->tally, GB_COUNT_arena_moved_bytes, gb_item_footprint(copy));
    return gb_item_footprint(copy);
}

/* Looks at the items that the hand comes to next, so that their buckets come from memory at
 * once. */
static void look_at_next(struct goblin *store, uint64_t base)
{
    struct gb_residency *residency = &store->residency;
    uint32_t fill = store->arena.blocks[residency->block].fill;
    residency->ahead_first = residency->ahead_end = 0;
    for (uint32_t at = residency->offset; residency->ahead_end < GB_RESIDENCY_AHEAD && at < fill;) {
        const struct gb_item *item = gb_arena_item(&store->arena, base + at);
        uint32_t bytes = gb_item_footprint(item);
        /* Where an item ends is known when it has come; but neighbours are often of one size. */
        uint64_t guess = at + (uint64_t)GB_RESIDENCY_AHEAD * bytes;
        if (guess + 64 < fill) {
            __builtin_prefetch(gb_arena_item(&store->arena, base + guess));
            __builtin_prefetch(gb_arena_item(&store->arena, base + guess + 64));
        }
        residency->ahead_hash[residency->ahead_end++] =
            gb_index_hash(store->index, gb_item_key(item), gb_item_key_len(item));
        at += bytes;
    }
    gb_index_prefetch_many(store->index, residency->ahead_hash, residency->ahead_end, false);
}

/* Of the block being walked. */
static struct gb_item *next_item(struct goblin *store, uint64_t *hash)
{
    struct gb_residency *residency = &store->residency;
    uint64_t base = (uint64_t)residency->block << store->arena.block_shift;
    if (residency->ahead_first == residency->ahead_end) {
        look_at_next(store, base);
    }
    *hash = residency->ahead_hash[residency->ahead_first++];
    return gb_arena_item(&store->arena, base + residency->offset);
}

enum gb_step gb_residency_step(struct goblin *store, const struct gb_demand *demand,
                               uint32_t *freed)
{
    struct gb_residency *residency = &store->residency;
    *freed = 0;
    bool for_floors = demand->floors != GB_FLOORS_STAY && !demand->for_puts;
    if (residency->block == GB_NO_BLOCK &&
        !begin_walk(store, for_floors ? AIM_FLOORS : AIM_BYTES)) {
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
    if (!gb_index_find_place_locked(&locked, place)) {
        gb_index_unlock(&locked);
        *freed = bytes;
        return GB_STEP_DEAD;
    }
    uint32_t keep = keep_of(store, item, demand);
    uint32_t safe = for_floors ? 0 : floor_of(store, gb_item_size(item));
    uint32_t now = settle_item(store, &locked, item, keep);
    gb_index_unlock(&locked);
    residency->walked_kept += now;
    residency->last_kept = now;
    *freed = bytes > now ? bytes - now : 0;
    if (now == 0) {
        return GB_STEP_DEAD;
    }
    return keep == resident && keep > safe ? GB_STEP_SURVIVED : GB_STEP_CUT;
}

/* ---- making room --------------------------------------------------------------------------- */

bool gb_residency_is_crowded(struct goblin *store)
{
    uint64_t live = 0;
    uint64_t resident = 0;
    gb_arena_count(&store->arena, &live, &resident);
    uint64_t capacity = (uint64_t)atomic_load(&store->arena.allowed) * store->arena.block_bytes;
    uint64_t most = store->options.mode == GOBLIN_MODE_CACHE ? capacity / 2 : capacity / 4 * 3;
    return live > resident && live - resident > most;
}

/* Cutting values would free little. Eviction then goes on without a pause, in which the hand would
 * carry the oldest keys past newer ones. */
static bool holds_few_values(struct goblin *store)
{
    uint64_t live = 0;
    uint64_t resident = 0;
    gb_arena_count(&store->arena, &live, &resident);
    return resident < live / 3;
}

/* After a block walked for new objects: too little freed raises the threshold. */
static void adjust_threshold(struct goblin *store)
{
    struct gb_residency *residency = &store->residency;
    double kept = (double)residency->walked_kept / store->arena.block_bytes;
    if (kept > KEPT_MUCH) {
        residency->threshold =
            residency->threshold * 2 < THRESHOLD_MAX ? residency->threshold * 2 : THRESHOLD_MAX;
    } else if (kept < 0.5 && residency->threshold > THRESHOLD_MIN) {
        residency->threshold *= 0.8;
    }
    /* Some blocks hold nothing but headers; that is no want of memory while others hold more. */
    bool stuck = kept > KEPT_MUCH && residency->threshold >= THRESHOLD_MAX;
    bool goes_on = residency->evicting && may_evict(store) && holds_few_values(store);
    bool evict = (stuck || goes_on) && gb_residency_is_crowded(store);
    if (evict && !residency->told) {
        residency->told = true; /* it may be so, and not, with every block */
        gb_store_log(store, GOBLIN_LOG_WARN,
                     "memory of %llu bytes is too small for the keys of this store: %s; increase "
                     "the memory limit or store fewer objects",
                     (unsigned long long)store->budget.total,
                     may_evict(store) ? "objects are being evicted"
                                      : "new keys will soon be refused");
    }
    residency->evicting = evict;
}

/* Begins the next walk, and lets the horizon reach what it is to evict. The lock is released
 * meanwhile, because recording the horizon may wait for the file system. */
static void prepare_eviction(struct goblin *store)
{
    struct gb_residency *residency = &store->residency;
    if (!may_evict(store) || !residency->evicting || residency->block != GB_NO_BLOCK ||
        !begin_walk(store, AIM_BYTES) || residency->block != residency->oldest_cold) {
        return;
    }
    uint64_t horizon = gb_evict_choose_horizon(store, residency->block);
    (void)pthread_mutex_unlock(&residency->lock);
    gb_pending_file_raise_all(store, horizon);
    (void)pthread_mutex_lock(&residency->lock);
}

static bool walk_block(struct goblin *store)
{
    struct gb_residency *residency = &store->residency;
    prepare_eviction(store);
    const struct gb_demand demand = {residency->threshold, GB_FLOORS_LESSER, true};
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

/* Whether the arena has more blocks than its share, the hand's own left aside. */
static bool beyond(struct goblin *store)
{
    return atomic_load(&store->arena.used) > atomic_load(&store->arena.allowed);
}

bool gb_residency_reclaim(struct goblin *store, uint32_t blocks)
{
    struct gb_residency *residency = &store->residency;
    /* Every pass may free nothing but raise the threshold; it doubles, so this many are enough. */
    uint32_t passes = 2 * atomic_load(&store->arena.used) + 64;
    for (uint32_t i = 0; i < passes; i++) {
        if (gb_arena_available(&store->arena) + atomic_load(&store->arena.limbo) >= blocks) {
            return true;
        }
        (void)pthread_mutex_lock(&residency->lock);
        if (beyond(store)) {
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

/* Whether the arena would exceed its share even if readers released every block. */
static bool exceeds_share(const struct gb_arena *arena)
{
    return atomic_load(&arena->used) > atomic_load(&arena->allowed) + atomic_load(&arena->limbo);
}

/* Frees other blocks in place of those that readers hold, so that only these exceed the share. */
static void free_around_pins(struct goblin *store)
{
    struct gb_residency *residency = &store->residency;
    atomic_fetch_add(&residency->pressed, 1);
    uint32_t passes = 2 * atomic_load(&store->arena.used) + 64;
    for (bool walked = true; walked && passes > 0 && exceeds_share(&store->arena); passes--) {
        (void)pthread_mutex_lock(&residency->lock);
        walked = walk_block(store);
        gb_residency_release(store);
        (void)pthread_mutex_unlock(&residency->lock);
    }
    atomic_fetch_sub(&residency->pressed, 1);
}

void gb_residency_give_way(struct goblin *store)
{
    for (unsigned i = 0; i < GIVE_WAY_TRIES && beyond(store); i++) {
        (void)gb_residency_reclaim(store, GB_RESIDENCY_RESERVE);
        gb_residency_release(store);
    }
    if (exceeds_share(&store->arena)) {
        free_around_pins(store);
    }
}

bool gb_residency_tidy(struct goblin *store)
{
    struct gb_residency *residency = &store->residency;
    (void)pthread_mutex_lock(&residency->lock);
    bool walks = residency->block != GB_NO_BLOCK || begin_walk(store, AIM_DEAD);
    enum gb_step step = walks ? GB_STEP_DEAD : GB_STEP_NOTHING;
    while (step != GB_STEP_BLOCK && step != GB_STEP_NOTHING) {
        uint32_t freed = 0;
        step = gb_residency_step(store, &(struct gb_demand){0}, &freed);
    }
    (void)pthread_mutex_unlock(&residency->lock);
    return walks;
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

uint32_t gb_residency_look_ahead(struct goblin *store)
{
    struct gb_residency *residency = &store->residency;
    uint32_t taken = atomic_exchange(&residency->renewals, 0);
    bool starved = atomic_exchange(&residency->starved, false);
    uint32_t ahead = atomic_load(&residency->ahead);
    uint32_t share = atomic_load(&store->arena.allowed) / AHEAD_SHARE;
    share = (uint32_t)gb_max(1, gb_min(share, UINT64_C(2) * AHEAD_MAX));
    if (starved || taken >= ahead) {
        /* Of a small arena what is kept free is missed. */
        uint32_t most = (uint32_t)gb_max(2, atomic_load(&store->arena.allowed) / AHEAD_PART);
        uint32_t wanted = (uint32_t)gb_min(gb_min(taken + 1, AHEAD_MAX), most);
        uint32_t kept = (uint32_t)gb_min(starved ? 2 * ahead : ahead, share);
        ahead = (uint32_t)gb_max(wanted, kept);
        residency->calm_rounds = 0;
    } else if (ahead > share || ++residency->calm_rounds >= AHEAD_CALM) {
        ahead = (uint32_t)gb_max(ahead - 1, 1);
        residency->calm_rounds = 0;
    }
    atomic_store(&residency->ahead, ahead);
    return ahead;
}

bool gb_residency_try_renew(struct goblin *store, struct gb_cursor *cursor)
{
    struct gb_residency *residency = &store->residency;
    atomic_fetch_add_explicit(&residency->renewals, 1, memory_order_relaxed);
    /* What the index and the ordered set have grown by since the last block is the arena's loss; a
     * keeper that gets no processor time must not make that an overrun. */
    gb_store_tighten(store);
    bool renewed = gb_cursor_renew(&store->arena, cursor, 0);
    if (!renewed) {
        atomic_store_explicit(&residency->starved, true, memory_order_relaxed);
    }
    if (!renewed || gb_arena_available(&store->arena) < atomic_load(&residency->ahead)) {
        gb_store_wake(store, GB_MAINTENANCE);
    }
    return renewed;
}

/* Walks until there is a block; what readers hold comes back soon, as a rule. */
static bool walk_and_renew(struct goblin *store, struct gb_cursor *cursor)
{
    const struct timespec pause = {.tv_nsec = PINNED_NS};
    uint32_t stuck = 0;
    for (unsigned attempt = 0; attempt < RENEW_TRIES; attempt++) {
        bool gained = gb_residency_reclaim(store, 2 + stuck);
        gb_residency_release(store);
        if (gb_cursor_renew(&store->arena, cursor, 0)) {
            return true;
        }
        stuck = atomic_load(&store->arena.limbo);
        if (stuck > 0) {
            (void)nanosleep(&pause, NULL);
        } else if (!gained && !may_evict(store) && gb_residency_is_crowded(store)) {
            return false; /* keys fill the memory, and walking it again changes nothing */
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
        atomic_fetch_add(&residency->pressed, 1);
        renewed = walk_and_renew(store, cursor);
        atomic_fetch_sub(&residency->pressed, 1);
    }
    if (renewed && gb_arena_available(&store->arena) < atomic_load(&residency->ahead)) {
        gb_store_wake(store, GB_MAINTENANCE);
    }
    return renewed;
}
