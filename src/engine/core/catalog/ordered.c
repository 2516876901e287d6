/* The ordered set of keys: its state changes, and its incremental build from the index. */
#include "engine/core/catalog/ordered.h"

#include <errno.h>

#include "base/assert.h"
#include "engine/core/memory/budget.h"
#include "engine/util/memory_shares.h"

#define SLICE_BUCKETS 2048u /* index buckets per call of gb_ordered_build: about 9,000 keys */

void gb_ordered_init(struct gb_ordered *ordered)
{
    pthread_rwlockattr_t attributes;
    (void)pthread_rwlockattr_init(&attributes);
    /* Prefer writers, so that back-to-back scans cannot starve them. */
    (void)pthread_rwlockattr_setkind_np(&attributes, PTHREAD_RWLOCK_PREFER_WRITER_NONRECURSIVE_NP);
    (void)pthread_rwlock_init(&ordered->lock, &attributes);
    (void)pthread_rwlockattr_destroy(&attributes);
    (void)pthread_mutex_init(&ordered->building, NULL);
}

void gb_ordered_fini(struct gb_ordered *ordered)
{
    gb_keytree_fini(&ordered->tree);
    (void)pthread_rwlock_destroy(&ordered->lock);
    (void)pthread_mutex_destroy(&ordered->building);
}

uint64_t gb_ordered_bytes(const struct gb_ordered *ordered)
{
    return gb_keytree_bytes(&ordered->tree);
}

uint64_t gb_ordered_count(const struct gb_ordered *ordered)
{
    return gb_keytree_count(&ordered->tree);
}

static unsigned state_of(const struct gb_ordered *ordered)
{
    return atomic_load_explicit(&ordered->state, memory_order_acquire);
}

/* Changes the state to `to` if it is `from`. Returns whether it did. */
static bool change_state(struct gb_ordered *ordered, enum gb_ordered_state from,
                         enum gb_ordered_state to)
{
    (void)pthread_rwlock_wrlock(&ordered->lock);
    bool changes = state_of(ordered) == from;
    if (changes) {
        atomic_store_explicit(&ordered->state, to, memory_order_release);
    }
    (void)pthread_rwlock_unlock(&ordered->lock);
    return changes;
}

/* ---- adding, removing and copying keys ------------------------------------------------------ */

void gb_ordered_add(struct gb_ordered *ordered, struct goblin_slice key)
{
    (void)pthread_rwlock_wrlock(&ordered->lock);
    if (gb_ordered_is_active(ordered) && gb_keytree_insert(&ordered->tree, key) < 0) {
        atomic_store_explicit(&ordered->state, GB_ORDERED_DROPPED, memory_order_release);
    }
    (void)pthread_rwlock_unlock(&ordered->lock);
}

void gb_ordered_remove(struct gb_ordered *ordered, struct goblin_slice key)
{
    (void)pthread_rwlock_wrlock(&ordered->lock);
    if (gb_ordered_is_active(ordered)) {
        /* The key is absent if the build has not reached its bucket yet. */
        (void)gb_keytree_remove(&ordered->tree, key);
    }
    (void)pthread_rwlock_unlock(&ordered->lock);
}

void gb_ordered_reset(struct gb_ordered *ordered, struct gb_keypages *old)
{
    (void)pthread_rwlock_wrlock(&ordered->lock);
    if (gb_ordered_is_active(ordered)) {
        gb_keytree_reset(&ordered->tree, old);
    }
    (void)pthread_rwlock_unlock(&ordered->lock);
}

bool gb_ordered_copy(struct gb_ordered *ordered, const struct gb_ordered_request *request)
{
    (void)pthread_rwlock_rdlock(&ordered->lock);
    bool complete = state_of(ordered) == GB_ORDERED_COMPLETE;
    if (complete && request->reverse) {
        gb_keytree_backward(&ordered->tree, request->bound, request->max_keys, request->batch);
    } else if (complete) {
        gb_keytree_forward(&ordered->tree, request->bound, request->exclusive, request->max_keys,
                           request->batch);
    }
    (void)pthread_rwlock_unlock(&ordered->lock);
    return complete;
}

/* ---- building ------------------------------------------------------------------------------ */

static void add_item(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)locked;
    struct goblin *store = arg;
    if (gb_cleared_block(&store->cleared, item) && gb_ordered_is_active(&store->ordered)) {
        gb_ordered_add(&store->ordered, gb_item_key_slice(item));
    }
    gb_cleared_unblock(&store->cleared);
}

/* Frees the tree of a dropped set and logs a warning. `building` must be held. No other thread uses
 * the tree in this state. */
static void free_dropped_tree(struct goblin *store)
{
    GB_ASSERT_LOCKED(&store->ordered.building);
    struct gb_ordered *ordered = &store->ordered;
    if (gb_ordered_bytes(ordered) == 0) {
        return;
    }
    /* The tree still has the keys that were deleted after the drop. */
    ordered->failed_count = gb_max(gb_catalog_count(store), gb_ordered_count(ordered));
    ordered->failed_bytes = gb_budget_remaining_bytes(store);
    gb_store_log(store, GOBLIN_LOG_WARN,
                 "memory of %llu bytes is too small to keep %llu keys in order: scans are slow "
                 "until there are fewer; increase the memory limit%s",
                 (unsigned long long)store->budget.total, (unsigned long long)ordered->failed_count,
                 gb_catalog_memory_advice(store));
    gb_keytree_fini(&ordered->tree);
    gb_store_rebudget(store);
}

/* Starts a build with an empty tree. Returns -ENOMEM if the set was dropped, and since then neither
 * the objects have fallen by a quarter nor the memory has grown as much, as after a loan. */
static int begin_build(struct goblin *store)
{
    GB_ASSERT_LOCKED(&store->ordered.building);
    struct gb_ordered *ordered = &store->ordered;
    unsigned state = state_of(ordered);
    GB_DEV_ASSERT(state == GB_ORDERED_IDLE || state == GB_ORDERED_DROPPED);
    if (state == GB_ORDERED_DROPPED) {
        free_dropped_tree(store);
        if (gb_catalog_count(store) > ordered->failed_count / 4 * 3 &&
            gb_memory_share(GB_MEMORY_ORDERED_RETRY, gb_budget_remaining_bytes(store)) <=
                ordered->failed_bytes) {
            return -ENOMEM;
        }
    }
    int rc = gb_keytree_init(&ordered->tree,
                             gb_memory_share(GB_MEMORY_ORDERED_SET, store->budget.total));
    if (rc == 0) {
        ordered->cursor = 0;
        atomic_fetch_add(&ordered->builds, 1);
        (void)change_state(ordered, state, GB_ORDERED_BUILDING);
    }
    return rc;
}

/* Returns whether a cache would soon drop the set again, instead of evicting for it. */
static bool crowds_cache(const struct goblin *store)
{
    uint64_t limit = atomic_load_explicit(&store->evictions.key_limit.bytes, memory_order_relaxed);
    return limit != 0 && store->options.ordered != GOBLIN_ORDERED_ALWAYS &&
           gb_catalog_key_bytes(store) + gb_ordered_bytes(&store->ordered) > limit;
}

/* Shrinks the arena by the memory that the set has gained. No object may be evicted for the set, so
 * the set is dropped instead if headers and keys would fill three quarters of the arena, or
 * leave no space for new keys. A set within one block stays, because the arena would gain none. */
static void shrink_arena_or_drop(struct goblin *store)
{
    GB_ASSERT_LOCKED(&store->ordered.building);
    struct gb_arena *arena = &store->arena;
    gb_store_rebudget(store);
    uint64_t allowed = (uint64_t)atomic_load(&arena->allowed) * arena->block_bytes;
    bool is_crowded =
        gb_catalog_fixed_arena_bytes(store) > allowed / 4 * 3 ||
        !gb_catalog_keys_fit(store, gb_budget_remaining_bytes(store), GB_KEYS_GROWING);
    if (crowds_cache(store) ||
        (is_crowded && gb_ordered_bytes(&store->ordered) > arena->block_bytes)) {
        (void)change_state(&store->ordered, GB_ORDERED_BUILDING, GB_ORDERED_DROPPED);
    } else {
        (void)gb_residency_shrink(store, 0, UINT64_MAX);
    }
}

/* Adds the keys of the next SLICE_BUCKETS buckets, starting a build if necessary. Returns the same
 * results as gb_ordered_build. `building` must be held. */
static int build_slice(struct goblin *store)
{
    GB_ASSERT_LOCKED(&store->ordered.building);
    struct gb_ordered *ordered = &store->ordered;
    if (!gb_ordered_is_active(ordered)) {
        int rc = begin_build(store);
        if (rc < 0) {
            return rc;
        }
    }
    if (state_of(ordered) == GB_ORDERED_BUILDING) {
        uint32_t buckets = 0;
        do {
            gb_index_scan_bucket(store->index, &ordered->cursor, add_item, store);
            buckets++;
        } while (ordered->cursor != 0 && buckets < SLICE_BUCKETS && !crowds_cache(store));
        shrink_arena_or_drop(store);
        if (ordered->cursor == 0) {
            (void)change_state(ordered, GB_ORDERED_BUILDING, GB_ORDERED_COMPLETE);
        }
    }
    if (state_of(ordered) == GB_ORDERED_DROPPED) {
        free_dropped_tree(store);
        return -ENOMEM;
    }
    return state_of(ordered) == GB_ORDERED_COMPLETE;
}

int gb_ordered_build(struct goblin *store)
{
    if (state_of(&store->ordered) == GB_ORDERED_COMPLETE) {
        return 1;
    }
    (void)pthread_mutex_lock(&store->ordered.building);
    int rc = build_slice(store);
    (void)pthread_mutex_unlock(&store->ordered.building);
    return rc;
}

void gb_ordered_maintain(struct goblin *store)
{
    struct gb_ordered *ordered = &store->ordered;
    unsigned state = state_of(ordered);
    bool always = store->options.ordered == GOBLIN_ORDERED_ALWAYS;
    bool more = false;
    if (state == GB_ORDERED_DROPPED || (always && state != GB_ORDERED_COMPLETE)) {
        (void)pthread_mutex_lock(&ordered->building);
        if (always) {
            /* Ignore an error: a set that does not fit has caused a warning already, and a later
             * tick tries again. */
            more = build_slice(store) == 0;
        } else if (state_of(ordered) == GB_ORDERED_DROPPED) {
            free_dropped_tree(store);
        }
        (void)pthread_mutex_unlock(&ordered->building);
    }
    if (more) {
        gb_store_wake(store, GB_MAINTENANCE); /* start the next tick without a pause */
    }
}

void gb_ordered_abandon(struct goblin *store)
{
    /* In this order, because the build may complete between the two. */
    if (change_state(&store->ordered, GB_ORDERED_BUILDING, GB_ORDERED_DROPPED) ||
        change_state(&store->ordered, GB_ORDERED_COMPLETE, GB_ORDERED_DROPPED)) {
        gb_store_wake(store, GB_MAINTENANCE);
    }
}

void gb_ordered_free_dropped(struct goblin *store)
{
    struct gb_ordered *ordered = &store->ordered;
    if (state_of(ordered) != GB_ORDERED_DROPPED || gb_ordered_bytes(ordered) == 0) {
        return;
    }
    (void)pthread_mutex_lock(&ordered->building);
    if (state_of(ordered) == GB_ORDERED_DROPPED) { /* unless another thread has begun a build */
        free_dropped_tree(store);
    }
    (void)pthread_mutex_unlock(&ordered->building);
}

bool gb_ordered_drop(struct goblin *store)
{
    if (gb_ordered_bytes(&store->ordered) == 0) {
        return false;
    }
    gb_ordered_abandon(store);
    gb_ordered_free_dropped(store);
    return true;
}
