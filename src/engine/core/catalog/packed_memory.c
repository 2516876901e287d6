/*
 * Keeps the tree of the *packed index* within a store's memory budget.
 *
 * Terms: That index is a tree whose leaves have an *entry* for every object: its compressed key,
 * and a *stub* with its location and attributes. Cached values are in *items* in the *arena*, which
 * gets the memory that nothing else uses; a hash table finds them. Buffers are *charged* to the
 * budget, and *uncharged* memory is the rest. The store is *serving* once its recovery has ended.
 *
 * Problem: The tree holds the only copy of most keys, so it can be neither dropped nor left half
 * changed when memory runs out. It takes its memory from the arena, which needs some to work at
 * all.
 *
 * Method: Writers ask for memory before they change anything; the changes themselves cannot fail.
 * The tree may grow up to its *limit*, which leaves the arena and the hash table an eighth of the
 * memory. The arena gives that memory up a little ahead of the growth, and the amount that it has
 * given up is the *grant*. Within a *margin* of 1/32 below the limit, a background thread runs a
 * *compaction*, which packs the leaves more densely, in key order and in short *steps*. A cache
 * also evicts objects, before compactions gain too little (key_limit.h).
 *
 * A writer that finds the tree at its limit takes a few steps of the compaction, in proportion to
 * its bytes, and may then pass the limit by an *overdraft* of 1/64. That is far more than writers
 * add during one compaction. Half of the overdraft also lets new keys replace deleted ones whose
 * space is too scattered to be worth a compaction. A compaction begins when that half is used up.
 * For example, with a limit of 640 MiB, compactions may begin at 620 MiB, and new keys are refused
 * at 650 MiB at the latest, unless the store can evict.
 *
 * With the option `shrink_reserve`, new keys also leave an *expiry reserve*, so that every stub can
 * grow by an expiry later.
 *
 * Invariants: The compaction's lock is taken after the locks of the *lanes*, the logs to which
 * writers append.
 */
#include <errno.h>

#include "engine/core/catalog/packed.h"
#include "engine/core/memory/budget.h"
#include "engine/util/memory_shares.h"

#define STEPS_PER_TICK   64u  /* the maintenance thread has other work too */
#define BYTES_PER_STEP   256u /* a caller takes one step for this many bytes that it needs */
#define CALLER_STEPS_MIN 2u
#define KEY_STEPS_MAX    8u /* longer keys have larger leaves, so a step covers more bytes */
#define GRANT_BYTES      (128 * GB_KIB) /* the grant stays at least this far ahead of the tree */
#define GROWTH_SHARE     512u /* a compaction that has added 1/512 to the tree uses SPARSE_FILL */
#define SPARSE_FILL      12u  /* sixteenths of a leaf */
#define USUAL_STUB_BYTES 32u
#define NODE_OVERHEAD    1.04 /* for headers and inner nodes */
#define LEAF_BYTES       1024u
/* A longer stub can split a leaf, and only one leaf in this many may have space to give back. */
#define SPLIT_STEPS_MAX  128u

#define RECOVERY_BLOCKS 8u /* all that the arena needs during recovery, which hardly uses it */
#define MIN_TREE_BLOCKS 4u /* the limit if other accounts leave nothing */

struct gb_compaction_policy {
    uint32_t fill;       /* of compacted leaves, in sixteenths */
    uint32_t gain_share; /* a compaction must free at least 1/gain_share of the tree */
};

/* Compacts as far as possible, to avoid refusing keys or losing them during recovery. */
static const struct gb_compaction_policy tight = {GB_KEYMAP_FULL, 32};
/* A full cache compacts all the time. Full leaves would split at once, and cause more
 * compactions. */
static const struct gb_compaction_policy loose = {14, 8};

static void set_policy(struct gb_compaction *compaction, const struct gb_compaction_policy *policy)
{
    if (compaction->policy != policy) {
        compaction->policy = policy;
        compaction->overhead_until = 0;
    }
}

void gb_packed_compaction_init(struct gb_compaction *compaction)
{
    (void)pthread_mutex_init(&compaction->lock, NULL);
    set_policy(compaction, &tight);
}

/* ---- the limit and the grant ----------------------------------------------------------------- */

static uint64_t uncharged_bytes(const struct goblin *store)
{
    return store->budget.total - gb_min(gb_budget_charged_bytes(store), store->budget.total);
}

/* Returns the memory for the items of streamed values. They cannot leave the arena, because they
 * list the value's *extents*, its pieces on disk. The result includes the slack that the arena
 * needs to move them. */
static uint64_t extent_items_bytes(const struct goblin *store)
{
    return gb_memory_plan_with_extents_slack(gb_catalog_fixed_arena_bytes(store));
}

/* Returns the part of `memory_bytes` that is left for the tree if the arena keeps `arena_bytes`. */
static uint64_t memory_left(const struct goblin *store, uint64_t memory_bytes, uint64_t arena_bytes)
{
    uint64_t kept = gb_index_bytes(store->index) + arena_bytes + extent_items_bytes(store);
    return memory_bytes - gb_min(kept, memory_bytes);
}

/* Returns the limit of the tree during recovery. */
static uint64_t recovery_limit(const struct goblin *store)
{
    return memory_left(store, uncharged_bytes(store),
                       (uint64_t)RECOVERY_BLOCKS * store->arena.block_bytes);
}

/* Returns the limit of the tree after recovery, if `uncharged` bytes of the budget are not
 * charged. */
static uint64_t serving_limit(const struct goblin *store, uint64_t uncharged)
{
    const struct gb_key_memory keys = {.table_bytes = gb_index_bytes(store->index),
                                       .item_bytes = gb_catalog_fixed_arena_bytes(store)};
    return gb_memory_plan_tree_limit(&store->budget.plan, &keys, uncharged,
                                     gb_budget_remaining_bytes(store));
}

/* Returns whether `memory_bytes` holds the tree, the hash table and an arena of minimum size. */
bool gb_packed_keys_fit(const struct goblin *store, uint64_t memory_bytes)
{
    return gb_keymap_bytes(store->packed->tree) <
           memory_left(store, memory_bytes, store->budget.plan.working_bytes);
}

/* Returns the size to which the tree may grow. The limit is higher during recovery, so that a full
 * store opens again although its keys arrive in another order. */
static uint64_t whole_limit(const struct goblin *store)
{
    uint64_t limit = 0;
    if (gb_budget_is_restoring(store)) {
        limit =
            memory_left(store, gb_budget_remaining_bytes(store), store->budget.plan.working_bytes);
        limit -= gb_memory_share(GB_MEMORY_TREE_OVERDRAFT, limit);
    } else if (store->packed->stage == GB_PACKED_SERVING) {
        /* The limit must not follow the buffers that are freed while idle, or a full store would be
         * above it whenever they are allocated again. So the lanes always count as busy, and
         * the cleaner as idle. Its reserve is kept in either case. */
        uint64_t uncharged = uncharged_bytes(store) + atomic_load(&store->budget.cleaner);
        uncharged -= gb_min(uncharged, gb_budget_idle_lane_bytes(store));
        limit = serving_limit(store, uncharged);
    } else {
        limit = recovery_limit(store);
    }
    return gb_max(limit, (uint64_t)MIN_TREE_BLOCKS * store->arena.block_bytes);
}

/* Returns the size that counts against the limit. Free nodes in used pages count only beyond a
 * margin, because new nodes take them first. */
static uint64_t counted_size(struct gb_keymap_size size)
{
    return gb_max(size.allocated_bytes,
                  size.bytes - gb_memory_share(GB_MEMORY_TREE_MARGIN, size.bytes));
}

static uint64_t tree_size(const struct goblin *store)
{
    return counted_size(gb_keymap_measure(store->packed->tree));
}

/* Returns the expiry reserve for a tree of `tree_bytes`. Leaves are allocated in units of a fixed
 * size, and longer entries may fit them worse, so that each leaf takes another unit. With long
 * keys, that outweighs the expiries themselves. */
uint64_t gb_packed_expiry_reserve_bytes(const struct goblin *store, uint64_t tree_bytes)
{
    uint64_t expiries = gb_catalog_expiry_reserve_bytes(store);
    if (expiries == 0) {
        return 0;
    }
    const struct gb_keymap *tree = store->packed->tree;
    uint64_t entries = gb_keymap_entry_bytes(tree) + expiries;
    uint64_t worst =
        (uint64_t)((double)entries * NODE_OVERHEAD) + gb_keymap_max_unused_bytes(tree, entries);
    uint64_t growth =
        worst - gb_min(worst, tree_bytes + gb_memory_share(GB_MEMORY_TREE_OVERDRAFT, entries));
    /* Each expiry makes at most one leaf grow. */
    uint64_t max_growth = gb_groups_count_without_expiry(&store->groups) * LEAF_BYTES;
    return gb_max(expiries, gb_min(growth, max_growth));
}

/* Returns the limit for new keys: the whole limit less the expiry reserve. */
static uint64_t tree_limit(const struct goblin *store)
{
    uint64_t limit = whole_limit(store);
    if (store->packed->stage == GB_PACKED_SERVING && !gb_budget_is_restoring(store)) {
        limit -= gb_min(limit / 2, gb_packed_expiry_reserve_bytes(store, tree_size(store)));
    }
    return limit;
}

/* Returns whether the tree is within the margin of its limit, or would be with `bytes` more. */
static bool is_near_limit(const struct goblin *store, uint64_t bytes)
{
    uint64_t limit = tree_limit(store);
    return tree_size(store) + bytes > limit - gb_memory_share(GB_MEMORY_TREE_MARGIN, limit);
}

/* Returns the fraction of the memory for keys that is in use. Below the limit, space that a
 * compaction would free does not count. */
double gb_packed_fill(const struct goblin *store)
{
    uint64_t limit = tree_limit(store);
    uint64_t size = tree_size(store);
    uint64_t entries = gb_keymap_entry_bytes(store->packed->tree);
    uint64_t compacted = entries + gb_memory_share(GB_MEMORY_TREE_NODES, entries);
    size = size + gb_memory_share(GB_MEMORY_TREE_OVERDRAFT, limit) < limit ? gb_min(size, compacted)
                                                                           : size;
    uint64_t items = extent_items_bytes(store);
    return (double)(size + items) / (double)(limit + items);
}

/* Returns the memory that keys could take, from which a cache derives when to evict. Buffers that
 * are freed while the store is idle count as allocated, or the cache would evict whenever they are
 * allocated again. */
uint64_t gb_packed_key_capacity(const struct goblin *store)
{
    uint64_t memory_bytes = uncharged_bytes(store);
    memory_bytes -= gb_min(memory_bytes, gb_budget_idle_buffer_bytes(store));
    uint64_t busy_limit = serving_limit(store, memory_bytes);
    return gb_min(gb_min(tree_limit(store),
                         gb_max(busy_limit, (uint64_t)MIN_TREE_BLOCKS * store->arena.block_bytes)) +
                      extent_items_bytes(store),
                  gb_budget_remaining_after(store, -(int64_t)store->budget.plan.working_bytes));
}

uint64_t gb_packed_reserved_bytes(const struct gb_packed *packed)
{
    return gb_max(gb_keymap_bytes(packed->tree), atomic_load(&packed->granted_bytes));
}

/* Ensures that the tree can grow by `bytes` within its grant. Another GRANT_BYTES stay unused, for
 * the writers that continue while the arena shrinks. Returns 0, or with `nowait` -EAGAIN. */
static int extend_grant(struct goblin *store, uint64_t bytes, bool nowait)
{
    struct gb_packed *packed = store->packed;
    uint64_t needed = gb_keymap_bytes(packed->tree) + bytes + GRANT_BYTES;
    uint64_t granted = atomic_load(&packed->granted_bytes);
    if (granted >= needed) {
        return 0;
    }
    if (nowait &&
        (uint64_t)gb_arena_available(&store->arena) * store->arena.block_bytes < needed - granted) {
        gb_store_wake(store, GB_MAINTENANCE);
        return -EAGAIN;
    }
    const uint64_t granted_before = granted;
    while (granted < needed &&
           !atomic_compare_exchange_weak(&packed->granted_bytes, &granted, needed + GRANT_BYTES)) {
    }
    gb_store_tighten(store);
    if (!nowait) {
        (void)gb_residency_shrink(store, 0, needed + GRANT_BYTES - granted_before);
    }
    return 0;
}

/* Moves the grant to twice GRANT_BYTES above the tree's size. It falls only by half the difference,
 * because a batch may be about to use it. */
static void adjust_grant(struct goblin *store)
{
    struct gb_packed *packed = store->packed;
    uint64_t wanted = gb_keymap_bytes(packed->tree) + 2 * GRANT_BYTES;
    uint64_t granted = atomic_load(&packed->granted_bytes);
    wanted += granted > wanted ? (granted - wanted) / 2 : 0;
    (void)atomic_compare_exchange_strong(&packed->granted_bytes, &granted, wanted);
}

/* ---- compactions ----------------------------------------------------------------------------- */

/* Returns whether compaction alone would free the policy's share of the tree. The result is
 * estimated as the entries' bytes times an overhead, which is 1.04 for full leaves. Some keys pack
 * worse. For example, 100 MB of entries may still take 112 MB after a compaction, and the estimate
 * of 104 MB would then start one useless compaction after another. So such a compaction records
 * 1.12 as `overhead`, which applies until there have been a quarter as many writes as there are
 * keys. */
static bool is_worth_compacting(const struct goblin *store)
{
    const struct gb_compaction *compaction = &store->packed->compaction;
    uint64_t size = tree_size(store);
    uint64_t max_size = size - size / compaction->policy->gain_share;
    uint64_t entry_bytes = gb_keymap_entry_bytes(store->packed->tree);
    double overhead = atomic_load(&store->sequence) < compaction->overhead_until
                          ? compaction->overhead
                          : NODE_OVERHEAD * GB_KEYMAP_FULL / compaction->policy->fill;
    return entry_bytes > 0 && (double)entry_bytes * overhead < (double)max_size;
}

/* Compacts the next leaves. */
static void compact_step(struct goblin *store)
{
    struct gb_packed *packed = store->packed;
    struct gb_compaction *compaction = &packed->compaction;
    /* Leaves of long keys differ in size. Filling one moves it, and leaves a gap that may be too
     * small for the next. Once that has cost memory, compact only leaves that are sparse. */
    bool has_grown =
        compaction->added_bytes > compaction->freed_bytes + tree_size(store) / GROWTH_SHARE;
    uint32_t fill = has_grown ? SPARSE_FILL : compaction->policy->fill;
    /* Sizes read here would include growth from writers, which can hide the whole gain. */
    struct gb_keymap_step step;
    bool more = gb_keymap_compact(packed->tree, &compaction->compact_cursor, fill, &step);
    uint64_t before = counted_size(step.before);
    uint64_t size = counted_size(step.after);
    compaction->freed_bytes += before - gb_min(before, size);
    /* Count only new pages that new nodes do not explain. */
    uint64_t allocated = step.after.allocated_bytes;
    uint64_t explained =
        step.before.bytes + allocated - gb_min(allocated, step.before.allocated_bytes);
    compaction->added_bytes += step.after.bytes - gb_min(step.after.bytes, explained);
    if (more) {
        return;
    }
    /* If compaction has hardly helped, the tree is as small as these keys allow. */
    if (compaction->freed_bytes <
        compaction->added_bytes + size / compaction->policy->gain_share / 2) {
        compaction->overhead =
            (double)size / (double)gb_max(gb_keymap_entry_bytes(packed->tree), 1);
        compaction->overhead_until =
            atomic_load(&store->sequence) + gb_catalog_count(store) / 4 + 1;
    }
    compaction->freed_bytes = compaction->added_bytes = 0;
    compaction->phase = GB_COMPACTION_IDLE;
}

/* Takes one step of the current compaction. If there is none, begins one if `bytes` more would
 * bring the tree near its limit. Returns false if it has done nothing. */
static bool compaction_step(struct goblin *store, uint64_t bytes)
{
    struct gb_compaction *compaction = &store->packed->compaction;
    (void)pthread_mutex_lock(&compaction->lock);
    bool is_compacting = compaction->phase != GB_COMPACTION_IDLE ||
                         (is_near_limit(store, bytes) && is_worth_compacting(store));
    if (is_compacting) {
        compaction->phase = GB_COMPACTION_COMPACTING;
        compact_step(store);
    }
    (void)pthread_mutex_unlock(&compaction->lock);
    return is_compacting;
}

/* Returns whether the tree can grow by `bytes` within its limit plus 0, 1 or 2 `halves` of the
 * overdraft. */
static bool fits_in_limit(const struct goblin *store, uint64_t bytes, unsigned halves)
{
    uint64_t limit = tree_limit(store);
    return tree_size(store) + bytes <=
           limit + gb_memory_share(GB_MEMORY_TREE_OVERDRAFT, limit) / 2 * halves;
}

bool gb_packed_is_overdrawn(const struct goblin *store)
{
    return !gb_evict_is_enabled(store) && !fits_in_limit(store, 0, 1);
}

/* Returns whether the entries now take at least `bytes` less than their peak while the tree was at
 * its limit. New keys may then replace the deleted ones. */
static bool has_lost_entries(struct gb_packed *packed, uint64_t bytes)
{
    uint64_t now = gb_keymap_entry_bytes(packed->tree);
    uint64_t full = atomic_load(&packed->full_entry_bytes);
    while (full < now && !atomic_compare_exchange_weak(&packed->full_entry_bytes, &full, now)) {
    }
    return now + bytes <= full;
}

/* Begins a compaction, to collect the space of deleted entries. has_lost_entries forgets those
 * entries, so a compaction that gains nothing is not repeated. */
static void begin_compaction(struct goblin *store)
{
    struct gb_packed *packed = store->packed;
    (void)pthread_mutex_lock(&packed->compaction.lock);
    if (packed->compaction.phase == GB_COMPACTION_IDLE) {
        packed->compaction.phase = GB_COMPACTION_COMPACTING;
    }
    (void)pthread_mutex_unlock(&packed->compaction.lock);
    atomic_store(&packed->full_entry_bytes, 0);
}

/* Returns whether a writer that has taken its steps may add `bytes` during a compaction. The
 * buffers of new readers may have lowered the limit of a cache far below the size of its tree. Its
 * writers then use the memory that recovery may use. A *volatile* store evicts only objects with an
 * expiry, and may find none later. So beyond the overdraft, its writers only refill memory that an
 * eviction has freed. */
static bool may_overdraw(const struct goblin *store, uint64_t bytes)
{
    if (!gb_evict_is_enabled(store) && !gb_key_limit_may_refill(store, bytes)) {
        return fits_in_limit(store, bytes, 2);
    }
    return gb_keymap_bytes(store->packed->tree) + bytes <= recovery_limit(store);
}

/* Returns whether the writer of a volatile store should wait for the next eviction instead of
 * compacting. It tries again after each of many evictions, and must not compact in vain every
 * time. */
static bool must_await_eviction(const struct goblin *store, uint64_t bytes)
{
    return store->options.mode == GOBLIN_MODE_VOLATILE &&
           gb_key_limit_is_active(&store->evictions.key_limit) &&
           !gb_key_limit_may_refill(store, bytes) && gb_evict_count_candidates(store) > 0;
}

/* Takes a writer's steps of the compaction. Returns whether the tree may then grow by `bytes`. A
 * cache and recovery would evict or fail next, so they take as many steps as are necessary. */
static bool compaction_for_writer(struct goblin *store, uint32_t keys, uint64_t bytes)
{
    bool serving = store->packed->stage == GB_PACKED_SERVING;
    if (must_await_eviction(store, bytes)) {
        gb_store_wake(store, GB_MAINTENANCE);
        return false;
    }
    uint64_t steps =
        CALLER_STEPS_MIN + gb_min(bytes / BYTES_PER_STEP, (uint64_t)keys * KEY_STEPS_MAX);
    for (uint64_t i = 1; compaction_step(store, bytes); i++) {
        bool has_helped = serving && i >= steps;
        if (fits_in_limit(store, bytes, 0) || (has_helped && may_overdraw(store, bytes))) {
            return true;
        }
        if (has_helped && !gb_evict_is_enabled(store)) {
            gb_store_wake(store, GB_MAINTENANCE);
            return false;
        }
    }
    if (!serving || !has_lost_entries(store->packed, bytes)) {
        return fits_in_limit(store, bytes, 0);
    }
    if (!fits_in_limit(store, bytes, 1)) {
        begin_compaction(store);
    }
    return fits_in_limit(store, bytes, 2);
}

/* Makes memory available for `keys` new keys of `key_bytes` in all, adding a quarter for unused
 * space in the leaves. Returns 0 or -ENOMEM, or with `nowait` -EAGAIN if it would have to compact
 * or wait. */
int gb_packed_ensure_memory(struct goblin *store, uint32_t keys, uint64_t key_bytes, bool nowait)
{
    /* New keys that fall into full leaves also cause a split each. That memory is granted too, but
     * not held against the limit. */
    uint64_t bytes = (key_bytes + (uint64_t)keys * USUAL_STUB_BYTES) / 4 * 5;
    uint64_t split_bytes = gb_min((uint64_t)keys * LEAF_BYTES, tree_size(store) / 3);
    if (bytes > tree_limit(store) / 2) {
        return -ENOMEM;
    }
    if (!fits_in_limit(store, bytes, 0)) {
        if (nowait) {
            gb_store_wake(store, GB_MAINTENANCE);
            return -EAGAIN;
        }
        if (!compaction_for_writer(store, keys, bytes)) {
            if (store->packed->stage == GB_PACKED_SERVING) {
                gb_catalog_warn_full(store);
            }
            return -ENOMEM;
        }
    }
    return extend_grant(store, bytes + split_bytes, nowait);
}

/* Compacts until the tree fits in the remaining memory plus `change`, so that a buffer of `bytes`
 * can be allocated. Takes steps in proportion to `bytes`, and returns false if those do not
 * suffice. */
bool gb_packed_shrink(struct goblin *store, uint64_t bytes, int64_t change)
{
    const struct gb_keymap *tree = store->packed->tree;
    for (uint64_t steps = CALLER_STEPS_MIN + bytes / BYTES_PER_STEP;; steps--) {
        uint64_t memory_bytes = gb_budget_remaining_after(store, change);
        if (gb_packed_keys_fit(store, memory_bytes)) {
            return true;
        }
        /* Refuse at once if the best possible compaction would not suffice. */
        double min_bytes = (double)gb_keymap_entry_bytes(tree) * NODE_OVERHEAD;
        if (steps == 0 ||
            min_bytes >
                (double)memory_left(store, memory_bytes, store->budget.plan.working_bytes) ||
            !compaction_step(store, change < 0 ? (uint64_t)-change : 0)) {
            return false;
        }
        adjust_grant(store);
    }
}

/* Finishes the current compaction, and compacts the tree while that helps it to get below its
 * limit. */
static void compact_after_recovery(struct goblin *store)
{
    while (store->packed->compaction.phase != GB_COMPACTION_IDLE ||
           (is_near_limit(store, 0) && is_worth_compacting(store))) {
        (void)compaction_step(store, 0);
    }
}

void gb_packed_compact(struct goblin *store)
{
    compact_after_recovery(store); /* so that the next compaction begins at the first key */
    begin_compaction(store);
    compact_after_recovery(store);
}

void gb_packed_trim_grant(struct goblin *store)
{
    adjust_grant(store);
    gb_store_rebudget(store);
}

void gb_packed_reset_grant(struct goblin *store)
{
    atomic_store(&store->packed->granted_bytes, 0);
    gb_packed_trim_grant(store);
}

void gb_packed_end_recovery(struct goblin *store)
{
    struct gb_packed *packed = store->packed;
    compact_after_recovery(store);
    packed->stage = GB_PACKED_SERVING; /* which lowers the limit */
    compact_after_recovery(store);
    set_policy(&packed->compaction, gb_evict_is_enabled(store) ? &loose : &tight);
    gb_packed_reset_grant(store);
}

/* Does the background thread's share of the compaction, and adjusts the grant. That thread calls it
 * in each pass over its work, a *tick*. */
void gb_packed_maintain(struct goblin *store)
{
    unsigned steps = 0;
    while (steps < STEPS_PER_TICK && compaction_step(store, 0)) {
        steps++;
    }
    if (steps == STEPS_PER_TICK) {
        gb_store_wake(store, GB_MAINTENANCE); /* start the next tick without a pause */
    } else if (is_near_limit(store, 0) && !gb_evict_is_enabled(store)) {
        gb_catalog_warn_full(store);
    }
    adjust_grant(store);
}

/* Makes memory available for longer stubs of `keys` existing objects, after new keys have been
 * refused. Returns 0 or -ENOMEM. Such a change may use the expiry reserve, and twice the overdraft
 * of new keys. A longer stub splits a full leaf, so compaction gets most of that memory back. */
int gb_packed_overdraw(struct goblin *store, uint32_t keys)
{
    uint64_t bytes = (uint64_t)keys * USUAL_STUB_BYTES;
    uint64_t limit = whole_limit(store);
    uint64_t overdraft = gb_memory_share(GB_MEMORY_TREE_OVERDRAFT, limit);
    /* A step copies more if the keys are longer than a usual leaf. */
    uint64_t entry_bytes =
        gb_keymap_entry_bytes(store->packed->tree) / (gb_catalog_count(store) + 1);
    uint64_t max_steps = gb_budget_has_shrink_reserve(store) && entry_bytes < LEAF_BYTES
                             ? SPLIT_STEPS_MAX
                             : KEY_STEPS_MAX;
    /* Keep pace with the splits, because the compaction may be far from them. */
    if (tree_size(store) + bytes > limit + overdraft) {
        begin_compaction(store);
        (void)compaction_step(store, bytes);
    }
    for (unsigned steps = 0; tree_size(store) + bytes > limit + 2 * overdraft ||
                             !gb_packed_keys_fit(store, gb_budget_remaining_bytes(store));
         steps++) {
        begin_compaction(store);
        if (steps < max_steps && compaction_step(store, bytes)) {
            continue;
        }
        /* Readers and loans may have lowered the limit since the keys left their reserve. */
        if (!gb_budget_has_shrink_reserve(store) ||
            !gb_packed_keys_fit(store,
                                gb_budget_remaining_after(store, -(int64_t)LEAF_BYTES * keys))) {
            return -ENOMEM;
        }
        break;
    }
    return extend_grant(store, bytes + (uint64_t)keys * LEAF_BYTES, false);
}
