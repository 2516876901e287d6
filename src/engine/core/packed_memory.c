/*
 * Keeps the tree of the packed index within the memory budget.
 *
 * Problem: The tree holds the only copy of most keys, so it can be neither dropped nor left half
 * changed when memory runs out. It takes its memory from the arena, which needs some to work at
 * all.
 *
 * Method: Writers ask for memory before they change anything; the changes themselves cannot fail.
 * The tree may grow up to its *limit*, which leaves the arena and the hash table an eighth of the
 * memory. The arena gives that memory up in *grants*, a little ahead of the growth. Near the limit,
 * the maintenance thread *sweeps* the tree in key order, in short steps. A sweep compacts the
 * leaves. If that would gain too little, a cache's sweep also evicts. It samples the objects,
 * raises the horizon (pending_file.h) over the oldest sixteenth, and evicts those below it that
 * have not been read. A writer that finds no memory takes steps of the sweep until there is some.
 *
 * Invariants: The sweep's lock comes after the lanes, and before the buckets and the horizons.
 * An object is evicted only after the horizon has reached it.
 */
#include <errno.h>
#include <stdlib.h>

#include "base/assert.h"
#include "engine/core/packed.h"
#include "engine/core/store.h"

#define ARENA_SHARE      8u  /* the arena and the hash table keep 1/8 of the memory */
#define MARGIN_SHARE     32u /* a sweep begins 1/32 below the limit */
#define EVICT_SHARE      16u /* a sweep evicts about 1/16 of the objects */
#define AGING_SWEEPS     16u /* sweeps until access counts are halved */
#define FUTILE_MAX       5u /* sweeps after which objects are evicted however often they are read */
#define STEP_STUBS       512u
#define STEPS_PER_ROUND  64u /* the maintenance thread has other work too */
#define USUAL_STUB_BYTES 32u
#define NODE_OVERHEAD    1.04 /* for headers and inner nodes */
#define LEAF_BYTES       1024u

/* Blocks that the arena needs in addition to two for each lane: four for the cursors of the clock
 * hand, the reserves of residency.h, two for puts and two for the grant. */
#define WORKING_BLOCKS  (4 + GB_RESIDENCY_RESERVE + GB_RESIDENCY_HAND + GB_RESIDENCY_MARGIN + 4)
#define RECOVERY_BLOCKS 8u /* the same during recovery, which hardly uses the arena */
/* The arena's minimum (store.c) with its reserves, and the grant. */
#define MINIMUM_BLOCKS  (8 + GB_RESIDENCY_HAND + GB_RESIDENCY_MARGIN + 2)
#define MIN_TREE_BLOCKS 4u /* the limit if other accounts leave nothing */

struct gb_sweep_policy {
    uint32_t fill; /* of compacted leaves, in sixteenths */
    uint32_t
        gain_share; /* a sweep that only compacts must free at least 1/gain_share of the tree */
};

/* Compacts as far as possible, to avoid refusing keys or losing them during recovery. */
static const struct gb_sweep_policy tight = {GB_KEYMAP_FULL, MARGIN_SHARE};
/* A full cache sweeps all the time. Full leaves would split at once, and cause more sweeps. */
static const struct gb_sweep_policy loose = {14, 8};

static void set_policy(struct gb_sweep *sweep, const struct gb_sweep_policy *policy)
{
    if (sweep->policy != policy) {
        sweep->policy = policy;
        sweep->overhead_until = 0;
    }
}

void gb_packed_sweep_init(struct gb_sweep *sweep)
{
    (void)pthread_mutex_init(&sweep->lock, NULL);
    set_policy(sweep, &tight);
}

/* ---- the limit and the grant ----------------------------------------------------------------- */

/* Returns the memory that is left for the tree if the arena and the hash table keep `arena_blocks`
 * in addition to the table, and at least `min_bytes` together. */
static uint64_t memory_left(const struct goblin *store, uint32_t arena_blocks, uint64_t min_bytes)
{
    const struct gb_budget *budget = &store->budget;
    uint64_t block_bytes = store->arena.block_bytes;
    uint64_t kept = gb_max(gb_index_bytes(store->index) + arena_blocks * block_bytes, min_bytes);
    /* Items with extents stay in the arena, and must not crowd it (gb_residency_is_crowded). */
    uint64_t fixed = gb_catalog_fixed_arena_bytes(store);
    kept += gb_evict_is_enabled(store) ? 2 * fixed : fixed + fixed / 4;
    kept += atomic_load(&budget->incoming) + atomic_load(&budget->write) +
            atomic_load(&budget->read) + atomic_load(&budget->other);
    return gb_max(budget->total - gb_min(kept, budget->total), MIN_TREE_BLOCKS * block_bytes);
}

/* Returns the size to which the tree may grow. The limit is higher during recovery, so that a full
 * store opens again although its keys arrive in another order. */
static uint64_t tree_limit(const struct goblin *store)
{
    return store->packed->stage == GB_PACKED_SERVING
               ? memory_left(store, 2 * store->lane_count + WORKING_BLOCKS,
                             store->budget.total / ARENA_SHARE)
               : memory_left(store, RECOVERY_BLOCKS, 0);
}

/* Returns the size that counts against the limit. Free nodes in used pages count only beyond a
 * margin, because new nodes take them first. */
static uint64_t tree_size(const struct goblin *store)
{
    const struct gb_keymap *tree = store->packed->tree;
    uint64_t bytes = gb_keymap_bytes(tree);
    return gb_max(gb_keymap_allocated_bytes(tree), bytes - bytes / MARGIN_SHARE);
}

/* Returns whether the tree is within the margin of its limit, or would be with `bytes` more. */
static bool is_near_limit(const struct goblin *store, uint64_t bytes)
{
    uint64_t limit = tree_limit(store);
    return tree_size(store) + bytes > limit - limit / MARGIN_SHARE;
}

uint64_t gb_packed_reserved_bytes(const struct gb_packed *packed)
{
    return gb_max(gb_keymap_bytes(packed->tree), atomic_load(&packed->granted_bytes));
}

/* Ensures that the tree can grow by `bytes` within its grant. One more block stays unused, for the
 * writers that continue while the arena shrinks. Returns 0, or with `nowait` -EAGAIN. */
static int extend_grant(struct goblin *store, uint64_t bytes, bool nowait)
{
    struct gb_packed *packed = store->packed;
    uint64_t needed = gb_keymap_bytes(packed->tree) + bytes + store->arena.block_bytes;
    uint64_t granted = atomic_load(&packed->granted_bytes);
    if (granted >= needed) {
        return 0;
    }
    if (nowait &&
        (uint64_t)gb_arena_available(&store->arena) * store->arena.block_bytes < needed - granted) {
        gb_store_wake(store, GB_MAINTENANCE);
        return -EAGAIN;
    }
    while (granted < needed && !atomic_compare_exchange_weak(&packed->granted_bytes, &granted,
                                                             needed + store->arena.block_bytes)) {
    }
    gb_store_tighten(store);
    if (!nowait) {
        gb_residency_shrink(store);
    }
    return 0;
}

/* Moves the grant to two blocks above the tree's size. It falls only by half the difference,
 * because a batch may be about to use it. */
static void adjust_grant(struct goblin *store)
{
    struct gb_packed *packed = store->packed;
    uint64_t wanted = gb_keymap_bytes(packed->tree) + 2 * (uint64_t)store->arena.block_bytes;
    uint64_t granted = atomic_load(&packed->granted_bytes);
    wanted += granted > wanted ? (granted - wanted) / 2 : 0;
    (void)atomic_compare_exchange_strong(&packed->granted_bytes, &granted, wanted);
}

/* ---- eviction -------------------------------------------------------------------------------- */

struct sample {
    uint64_t sequence; /* 0 for an expired object */
    double weight;
    bool evictable;
};

struct samples {
    const struct goblin *store;
    double total_weight;
    unsigned count;
    struct sample list[GB_CATALOG_SAMPLES];
};

static bool was_read(const struct goblin *store, const struct gb_item *item)
{
    uint32_t epoch = atomic_load_explicit(&store->residency.epoch, memory_order_relaxed);
    return gb_heat_count(atomic_load_explicit(&item->accesses, memory_order_relaxed), epoch) > 0;
}

static void add_sample(void *arg, const struct gb_item *item, double weight)
{
    struct samples *samples = arg;
    const struct goblin *store = samples->store;
    GB_ASSERT(samples->count < GB_CATALOG_SAMPLES);
    bool expired = gb_store_expired(store, gb_item_expiry(item));
    samples->list[samples->count++] = (struct sample){
        .sequence = expired ? 0 : atomic_load_explicit(&item->sequence, memory_order_relaxed),
        .weight = weight,
        .evictable = expired || !was_read(store, item) || store->packed->sweep.futile >= FUTILE_MAX,
    };
    samples->total_weight += weight;
}

static int compare_samples(const void *a, const void *b)
{
    const struct sample *x = a;
    const struct sample *y = b;
    return (x->sequence > y->sequence) - (x->sequence < y->sequence);
}

/* Chooses the lowest horizon below which enough objects can be evicted. A kill loses everything
 * below the horizon, so it passes at most half of the objects that are still above it.
 *
 * An object that is spared stays below the horizon, so every sweep meets it. Its access count is
 * halved only about once while the cache turns over, or when too few objects are unread. */
static void plan_eviction(struct goblin *store)
{
    struct gb_sweep *sweep = &store->packed->sweep;
    struct samples samples = {.store = store};
    gb_packed_sample(store, add_sample, &samples);
    qsort(samples.list, samples.count, sizeof(samples.list[0]), compare_samples);
    uint64_t old_horizon = atomic_load(&store->pending.horizons.of_all);
    double to_evict = samples.total_weight / EVICT_SHARE;
    double above = samples.total_weight; /* the weight after the sample */
    double min_above = samples.total_weight / 2;
    sweep->horizon = 0;
    for (unsigned i = 0; i < samples.count && to_evict > 0 && above >= min_above; i++) {
        const struct sample *sample = &samples.list[i];
        sweep->horizon = sample->sequence;
        to_evict -= sample->evictable ? sample->weight : 0;
        above -= sample->weight;
        min_above = sample->sequence <= old_horizon ? above / 2 : min_above;
    }
    sweep->ages = ++sweep->serial % AGING_SWEEPS == 0 || to_evict > 0;
}

/* Returns whether the object gets a second chance, because it has been read recently. */
static bool spare_if_read(struct goblin *store, struct gb_item *item)
{
    const struct gb_sweep *sweep = &store->packed->sweep;
    bool spared = sweep->futile < FUTILE_MAX && was_read(store, item);
    if (spared && sweep->ages) {
        (void)gb_evict_spare(store, item);
        gb_packed_save_heat(store->packed, item);
    }
    return spared;
}

/* Removes the object if it has expired. Below the horizon, evicts it or gives it a second
 * chance. */
static void evict_if_due(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    struct goblin *store = arg;
    struct gb_sweep *sweep = &store->packed->sweep;
    if (gb_store_expired(store, gb_item_expiry(item))) {
        gb_store_note_unindexed(store, item);
        gb_store_forget_locked(store, locked, item);
        gb_tally_add_shared(&store->tally, GB_COUNT_left_expired, 1);
        sweep->evicted++;
    } else if (atomic_load_explicit(&item->sequence, memory_order_relaxed) <= sweep->horizon &&
               !spare_if_read(store, item)) {
        GB_DEV_ASSERT(gb_evict_is_allowed(store, item));
        gb_store_note_unindexed(store, item);
        gb_evict_locked(store, locked, item,
                        gb_item_ram_only(item) ? GOBLIN_EVICTION_ADMISSION : GOBLIN_EVICTION_RAM);
        sweep->evicted++;
    }
}

static void evict_step(struct goblin *store)
{
    struct gb_sweep *sweep = &store->packed->sweep;
    const struct gb_packed_filter filter = {gb_store_expiry_now_ms(store), sweep->horizon};
    const struct gb_packed_step step = {STEP_STUBS, &filter, evict_if_due, store};
    if (!gb_packed_step(store, &sweep->evict_cursor, &step)) {
        bool futile = sweep->evicted <= gb_catalog_count(store) / EVICT_SHARE / 4;
        sweep->futile = futile ? sweep->futile + 1 : 0;
        sweep->phase = GB_SWEEP_COMPACTING;
    }
}

/* ---- sweeps ---------------------------------------------------------------------------------- */

static bool is_worth_compacting(const struct goblin *store)
{
    const struct gb_sweep *sweep = &store->packed->sweep;
    uint64_t size = tree_size(store);
    uint64_t max_size = size - size / sweep->policy->gain_share;
    uint64_t entry_bytes = gb_keymap_entry_bytes(store->packed->tree);
    double overhead = atomic_load(&store->sequence) < sweep->overhead_until
                          ? sweep->overhead
                          : NODE_OVERHEAD * GB_KEYMAP_FULL / sweep->policy->fill;
    return entry_bytes > 0 && (double)entry_bytes * overhead < (double)max_size;
}

/* Begins a sweep. Returns false if none would free memory. */
static bool begin_sweep(struct goblin *store)
{
    struct gb_sweep *sweep = &store->packed->sweep;
    sweep->evicted = 0;
    sweep->freed_bytes = 0;
    if (is_worth_compacting(store)) {
        sweep->phase = GB_SWEEP_COMPACTING;
        return true;
    }
    if (!gb_evict_is_enabled(store) || gb_catalog_count(store) == 0) {
        return false;
    }
    gb_catalog_warn_full(store);
    set_policy(sweep, &loose);
    plan_eviction(store);
    gb_pending_file_raise_all(store, sweep->horizon);
    sweep->phase = GB_SWEEP_EVICTING;
    return true;
}

/* Compacts the next leaves, unless eviction has not passed them yet. Returns whether it did. */
static bool compact_step(struct goblin *store)
{
    struct gb_packed *packed = store->packed;
    struct gb_sweep *sweep = &packed->sweep;
    uint64_t before = tree_size(store);
    enum gb_keymap_progress progress =
        gb_keymap_compact(packed->tree, &sweep->compact_cursor, gb_keybuf_key(&sweep->evict_cursor),
                          sweep->policy->fill);
    uint64_t size = tree_size(store);
    sweep->freed_bytes += before - gb_min(before, size);
    if (progress != GB_KEYMAP_ENDED) {
        return progress == GB_KEYMAP_MORE;
    }
    /* If compaction has hardly helped, the tree is as small as these keys allow. */
    if (sweep->evicted == 0 && sweep->freed_bytes < size / sweep->policy->gain_share / 2) {
        sweep->overhead = (double)size / (double)gb_max(gb_keymap_entry_bytes(packed->tree), 1);
        sweep->overhead_until = atomic_load(&store->sequence) + gb_catalog_count(store) / 4 + 1;
    }
    sweep->evict_cursor.len = 0;
    sweep->phase = GB_SWEEP_IDLE;
    return true;
}

/* Takes one step of the current sweep. If there is none, begins one if `bytes` more would bring
 * the tree near its limit. Returns false if it has done nothing. */
static bool sweep_step(struct goblin *store, uint64_t bytes)
{
    struct gb_sweep *sweep = &store->packed->sweep;
    (void)pthread_mutex_lock(&sweep->lock);
    bool sweeping = sweep->phase != GB_SWEEP_IDLE;
    if (!sweeping && is_near_limit(store, bytes)) {
        sweeping = begin_sweep(store);
    }
    /* An empty eviction cursor is no bound, so eviction takes the first step. */
    bool evicting = sweep->phase == GB_SWEEP_EVICTING;
    if (sweeping && ((evicting && sweep->evict_cursor.len == 0) || !compact_step(store))) {
        evict_step(store);
    }
    (void)pthread_mutex_unlock(&sweep->lock);
    return sweeping;
}

static bool fits_in_limit(const struct goblin *store, uint64_t bytes)
{
    return tree_size(store) + bytes <= tree_limit(store);
}

int gb_packed_ensure_memory(struct goblin *store, uint32_t keys, uint64_t key_bytes, bool nowait)
{
    /* New keys that fall into full leaves also cause a split each. That memory is granted too, but
     * not held against the limit. */
    uint64_t bytes = (key_bytes + (uint64_t)keys * USUAL_STUB_BYTES) / 4 * 5;
    uint64_t split_bytes = gb_min((uint64_t)keys * LEAF_BYTES, tree_size(store) / 3);
    if (bytes > tree_limit(store) / 2) {
        return -ENOMEM;
    }
    while (!fits_in_limit(store, bytes)) {
        if (nowait) {
            gb_store_wake(store, GB_MAINTENANCE);
            return -EAGAIN;
        }
        if (sweep_step(store, bytes) || fits_in_limit(store, bytes)) {
            continue;
        }
        if (store->packed->stage == GB_PACKED_SERVING) {
            gb_catalog_warn_full(store);
        }
        return -ENOMEM;
    }
    return extend_grant(store, bytes + split_bytes, nowait);
}

void gb_packed_shrink(struct goblin *store)
{
    struct gb_packed *packed = store->packed;
    while (gb_keymap_bytes(packed->tree) > memory_left(store, MINIMUM_BLOCKS, 0) &&
           sweep_step(store, 0)) {
        adjust_grant(store);
    }
}

/* Finishes the current sweep, and compacts the tree while that helps it to get below its limit. */
static void compact_after_recovery(struct goblin *store)
{
    while (store->packed->sweep.phase != GB_SWEEP_IDLE ||
           (is_near_limit(store, 0) && is_worth_compacting(store))) {
        (void)sweep_step(store, 0);
    }
}

void gb_packed_end_recovery(struct goblin *store)
{
    struct gb_packed *packed = store->packed;
    compact_after_recovery(store);
    packed->stage = GB_PACKED_SERVING; /* which lowers the limit */
    compact_after_recovery(store);
    set_policy(&packed->sweep, gb_evict_is_enabled(store) ? &loose : &tight);
    atomic_store(&packed->granted_bytes, 0);
    adjust_grant(store);
    gb_store_rebudget(store);
}

void gb_packed_maintain(struct goblin *store)
{
    unsigned steps = 0;
    while (steps < STEPS_PER_ROUND && sweep_step(store, 0)) {
        steps++;
    }
    if (steps == STEPS_PER_ROUND) {
        gb_store_wake(store, GB_MAINTENANCE); /* start the next round without a pause */
    } else if (is_near_limit(store, 0)) {
        gb_catalog_warn_full(store);
    }
    adjust_grant(store);
}
