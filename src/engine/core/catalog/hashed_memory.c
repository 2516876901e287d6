/*
 * Decides whether the keys of the *hashed index*, a store's default index, fit in its memory
 * budget.
 *
 * Terms: That index has a slot in a hash table and an *item* for every object. An item is a header,
 * the key, and any cached bytes of the value. Its header is *short*, or *wide* if the object needs
 * more fields, as for an expiry. Items are appended to the blocks of the *arena*. The *clock hand*
 * frees the oldest block by copying its live items elsewhere. It can drop cached bytes, but the
 * headers and keys are *fixed*: they must stay. The *ordered set* is an optional sorted copy of the
 * keys, which speeds up scans.
 *
 * Problem: The fuller the arena is of fixed bytes, the more the hand must copy to free one byte. If
 * they take 99 % of it, one overwrite copies about 99 other items. That number has no bound if keys
 * may fill the arena.
 *
 * Method: A *slack* is added to the fixed bytes, and a request that would exceed the budget with it
 * is refused before the hand moves. There are two limits:
 * - New keys must leave a slack of 1/20 (GB_KEYS_GROWING). An overwrite then copies at most twenty
 *   items, on average.
 * - Buffers for readers and memory that is lent to the program must leave only 1/32
 *   (GB_KEYS_PRESENT), so a store that is full of keys can still be read.
 *
 * The ordered set is dropped before either is refused. With the option `shrink_reserve`, new keys
 * must also leave an *expiry reserve*, enough to make every short header wide.
 *
 * Invariants: A change for which gb_hashed_would_grow is false is never refused here.
 */
#include "engine/core/catalog/hashed_memory.h"

#include <errno.h>

#include "engine/core/memory/budget.h"
#include "engine/util/memory_shares.h"

static uint64_t active_ordered_bytes(const struct goblin *store)
{
    return gb_ordered_is_active(&store->ordered) ? gb_ordered_bytes(&store->ordered) : 0;
}

/* Returns the expiry reserve, including its slack. */
static uint64_t expiry_reserve_bytes(const struct goblin *store)
{
    return gb_memory_plan_with_slack(gb_catalog_expiry_reserve_bytes(store));
}

/* Returns whether `memory_bytes` holds the fixed bytes with their slack, the hash table, the
 * ordered set, and the few blocks that the arena needs to work at all (`working_bytes`). */
bool gb_hashed_keys_fit(const struct goblin *store, uint64_t memory_bytes, enum gb_keys keys)
{
    uint64_t fixed = gb_catalog_fixed_arena_bytes(store);
    uint64_t items = fixed + gb_memory_share(GB_MEMORY_PRESENT_SLACK, fixed);
    if (gb_budget_is_restoring(store)) {
        items = fixed; /* a restore overwrites nothing, and so needs no slack */
    } else if (keys == GB_KEYS_GROWING) {
        items = gb_memory_plan_with_slack(fixed) + expiry_reserve_bytes(store);
    }
    uint64_t tables = gb_index_bytes(store->index) + active_ordered_bytes(store);
    return items + tables + store->budget.plan.working_bytes <= memory_bytes;
}

/* Returns the fraction of the memory for keys that is in use. The ordered set does not count,
 * because it is dropped when keys need its memory. The hash table counts as in use up to two slots
 * for each key, and the rest of it as unavailable. */
double gb_hashed_fill(const struct goblin *store)
{
    uint64_t fixed = gb_catalog_fixed_arena_bytes(store);
    uint64_t items = gb_memory_plan_with_slack(fixed) + expiry_reserve_bytes(store);
    uint64_t table =
        gb_min(gb_index_bytes(store->index), gb_catalog_count(store) * 2 * GB_SLOT_BYTES);
    uint64_t unavailable = store->budget.plan.working_bytes + gb_index_bytes(store->index) - table;
    return (double)(items + table) /
           (double)gb_max(1, gb_budget_remaining_after(store, -(int64_t)unavailable));
}

/* Returns the memory that the keys and their slots could take if none were left for values. */
uint64_t gb_hashed_key_capacity(const struct goblin *store)
{
    /* The table never shrinks, so it may be much larger than the keys need. */
    uint64_t slots = gb_catalog_count(store) * GB_SLOT_BYTES;
    uint64_t other = store->budget.plan.working_bytes + gb_index_bytes(store->index);
    other += store->options.ordered == GOBLIN_ORDERED_ALWAYS ? active_ordered_bytes(store) : 0;
    return gb_budget_remaining_after(store, (int64_t)slots - (int64_t)other);
}

/* Returns whether the keys fit in `memory_bytes`. Drops the ordered set if only that helps. */
static bool fit_or_drop_ordered(struct goblin *store, uint64_t memory_bytes, enum gb_keys keys)
{
    if (gb_hashed_keys_fit(store, memory_bytes, keys)) {
        return true;
    }
    if (gb_hashed_keys_fit(store, memory_bytes + active_ordered_bytes(store), keys)) {
        gb_ordered_abandon(store);
    }
    return gb_hashed_keys_fit(store, memory_bytes, keys);
}

/* Returns whether the present keys still fit if their memory changes by `change` bytes, as it does
 * when a reader gets buffers. */
bool gb_hashed_shrink(struct goblin *store, int64_t change)
{
    bool fits =
        fit_or_drop_ordered(store, gb_budget_remaining_after(store, change), GB_KEYS_PRESENT);
    if (fits) {
        gb_ordered_free_dropped(store); /* the caller needs the memory now */
    }
    return fits;
}

/* Checks that `keys` new keys of `key_bytes` in all would fit. Returns 0 or -ENOMEM. With `nowait`
 * it does not drop the ordered set, and returns -EAGAIN instead of -ENOMEM. */
int gb_hashed_ensure_memory(struct goblin *store, uint32_t keys, uint64_t key_bytes, bool nowait)
{
    uint64_t bytes = key_bytes + (uint64_t)keys * (GB_HEADER_WIDE_BYTES + GB_SLOT_BYTES);
    uint64_t memory_bytes = gb_budget_remaining_bytes(store);
    memory_bytes -= gb_min(bytes, memory_bytes);
    if (nowait) {
        return gb_hashed_keys_fit(store, memory_bytes, GB_KEYS_GROWING) ? 0 : -EAGAIN;
    }
    if (gb_budget_is_tight(store) && !gb_ordered_is_active(&store->ordered) &&
        !gb_evict_is_enabled(store)) {
        gb_catalog_warn_full(store);
    }
    return fit_or_drop_ordered(store, memory_bytes, GB_KEYS_GROWING) ? 0 : -ENOMEM;
}

/* Checks, after new keys have been refused, whether `keys` existing objects may still get a wide
 * header. Returns 0 or -ENOMEM. Such a change may use the expiry reserve, and half of the
 * difference between the two slacks. Streamed writes and scans may hold all of that memory for a
 * while, so their *passing* bytes count as available up to half of the larger slack. The slack then
 * falls as far as 1/64. */
int gb_hashed_overdraw(struct goblin *store, uint32_t keys)
{
    uint64_t fixed = gb_catalog_fixed_arena_bytes(store);
    int64_t overdraft = (int64_t)(gb_memory_share(GB_MEMORY_GROWING_SLACK, fixed) -
                                  gb_memory_share(GB_MEMORY_PRESENT_SLACK, fixed)) /
                        2;
    int64_t bytes = (int64_t)keys * (GB_HEADER_WIDE_BYTES - GB_HEADER_SHORT_BYTES);
    const uint64_t passing_max = gb_memory_share(GB_MEMORY_GROWING_SLACK, fixed) / 2;
    overdraft += (int64_t)gb_min(gb_budget_passing_bytes(store), passing_max);
    uint64_t memory_bytes =
        gb_budget_remaining_after(store, overdraft - bytes) + expiry_reserve_bytes(store);
    return fit_or_drop_ordered(store, memory_bytes, GB_KEYS_GROWING) ? 0 : -ENOMEM;
}

/* Returns whether the item `old` needs more fixed bytes once `record`, a put or an update of its
 * metadata, is applied. */
bool gb_hashed_would_grow(const struct goblin *store, const struct gb_item *old,
                          const struct gb_record *record)
{
    if (record->type != GB_RECORD_PUT) {
        return !gb_item_can_hold(old, record);
    }
    /* The item of a streamed value lists its *extents*, its pieces on disk. Values of the same size
     * have about as many. The old value may have none, if the store had larger write buffers when
     * it was put. The new list then comes out of the slack, as a reader's memory does. */
    if (record->extent_count > 0) {
        return record->size > gb_item_size(old) ||
               (gb_item_form(old) != GB_FORM_EXTENTS &&
                !gb_hashed_keys_fit(store, gb_budget_remaining_bytes(store), GB_KEYS_PRESENT));
    }
    const struct gb_shape bare = {
        .size = record->size, .key_len = record->key_len, .plain = gb_record_is_plain(record)};
    return !gb_item_is_wide(old) && !gb_shape_is_short(&bare);
}
