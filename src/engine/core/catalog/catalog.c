/* The catalog's calls for the whole store and for one object. catalog_walk.c has the walks. */
#include "engine/core/catalog/catalog.h"

#include "base/assert.h"
#include "engine/core/catalog/catalog_inline.h"
#include "engine/core/catalog/hashed_memory.h"
#include "engine/core/catalog/packed.h"
#include "engine/core/memory/budget.h"
#include "engine/core/store.h"
#include "engine/util/memory_shares.h"

int gb_catalog_open(struct goblin *store)
{
    int rc = gb_earliest_init(&store->expiry.earliest, store->budget.total);
    if (rc < 0) {
        return rc;
    }
    gb_budget_charge(store, GB_ACCOUNT_OTHER, gb_earliest_bytes(&store->expiry.earliest));
    store->arena.holds_all_keys = store->options.index != GOBLIN_INDEX_PACKED;
    return store->arena.holds_all_keys ? 0 : gb_packed_create(store);
}

/* The table never shrinks, so it is sized only for the objects that are sure to fit. */
void gb_catalog_reserve(struct goblin *store, uint64_t objects, uint64_t bytes)
{
    if (store->packed == NULL && objects > 0) {
        uint64_t each = bytes / objects + GB_HEADER_WIDE_BYTES + GB_SLOT_BYTES;
        uint64_t share =
            gb_memory_share(GB_MEMORY_CHECKPOINT_KEYS, gb_budget_remaining_bytes(store));
        gb_index_reserve(store->index, gb_min(objects, share / each));
        gb_index_form_huge_pages(store->index, UINT32_MAX);
    }
}

void gb_catalog_end_recovery(struct goblin *store)
{
    if (store->packed != NULL) {
        gb_packed_end_recovery(store);
    } else if (store->options.ordered == GOBLIN_ORDERED_ALWAYS) {
        /* Only start the build; the maintenance thread and scans continue it. */
        (void)gb_ordered_build(store);
    }
}

void gb_catalog_close(struct goblin *store)
{
    gb_packed_destroy(store->packed);
    store->packed = NULL;
    gb_earliest_fini(&store->expiry.earliest);
}

void gb_catalog_maintain(struct goblin *store)
{
    gb_cleared_sweep(store, GB_CLEARED_SLICE_BUCKETS);
    (void)gb_group_clears_sweep(store);
    if (store->packed != NULL) {
        gb_packed_maintain(store);
    } else {
        gb_ordered_maintain(store);
    }
}

uint64_t gb_catalog_count(const struct goblin *store)
{
    return store->packed != NULL
               ? gb_keymap_count(store->packed->tree)
               : atomic_load_explicit(&store->hashed.objects, memory_order_relaxed);
}

uint64_t gb_catalog_ordered_count(const struct goblin *store)
{
    return store->packed != NULL ? gb_keymap_count(store->packed->tree)
                                 : gb_ordered_count(&store->ordered);
}

uint64_t gb_catalog_ordered_bytes(const struct goblin *store)
{
    return store->packed != NULL ? gb_keymap_bytes(store->packed->tree)
                                 : gb_ordered_bytes(&store->ordered);
}

/* ---- finding an object ----------------------------------------------------------------------- */

struct gb_item *gb_catalog_lock(struct goblin *store, const void *key, size_t key_len,
                                struct gb_lookup *lookup)
{
    gb_index_lock(store->index, gb_index_hash(store->index, key, key_len), &lookup->locked);
    return gb_catalog_find_locked(store, &lookup->locked, (struct goblin_slice){key, key_len},
                                  &lookup->unpacked);
}

void gb_catalog_prefetch_entries(const struct goblin *store, const struct gb_entry *entries,
                                 size_t count)
{
    uint64_t hashes[GB_INDEX_PREFETCH_MAX] = {};
    GB_ASSERT(count <= GB_INDEX_PREFETCH_MAX);
    for (size_t i = 0; i < count; i++) {
        hashes[i] = gb_index_hash(store->index, entries[i].key, entries[i].record.key_len);
    }
    gb_index_prefetch_many(store->index, hashes, count, true);
}

/* ---- memory for keys ------------------------------------------------------------------------- */

bool gb_catalog_keys_fit(const struct goblin *store, uint64_t memory_bytes, enum gb_keys keys)
{
    return store->packed != NULL ? gb_packed_keys_fit(store, memory_bytes)
                                 : gb_hashed_keys_fit(store, memory_bytes, keys);
}

bool gb_catalog_shrink(struct goblin *store, uint64_t bytes, int64_t change)
{
    if (store->packed != NULL) {
        return gb_packed_shrink(store, bytes, change);
    }
    return gb_hashed_shrink(store, change);
}

bool gb_catalog_would_grow(const struct goblin *store, const struct gb_item *old,
                           const struct gb_record *record)
{
    return old == NULL || (store->packed != NULL ? gb_packed_would_grow(store, old, record)
                                                 : gb_hashed_would_grow(store, old, record));
}

uint64_t gb_catalog_reserved_bytes(const struct goblin *store)
{
    /* No thread may check the budget until each lane has filled its current arena block. The hash
     * table and the ordered set grow in proportion to the arena. If the budget is tight, lanes have
     * no blocks and every write checks it. */
    uint64_t table = gb_index_bytes(store->index);
    uint64_t ordered = gb_ordered_bytes(&store->ordered);
    uint64_t used = gb_max(1, atomic_load(&store->arena.used));
    uint64_t more = gb_budget_is_tight(store) ? 0 : gb_min(store->lane_count, used);
    /* The table never shrinks, so it may already suffice for an arena of the smallest items. */
    uint64_t ample = gb_max(table, (used + more) * store->arena.block_bytes / 2);
    uint64_t bytes = gb_min(table + table * more / used, ample) + ordered + ordered * more / used;
    bytes += atomic_load_explicit(&store->cleared.old_tree_bytes, memory_order_relaxed);
    return store->packed != NULL ? bytes + gb_packed_reserved_bytes(store->packed) : bytes;
}

uint64_t gb_catalog_fixed_arena_bytes(const struct goblin *store)
{
    if (store->packed != NULL) {
        return atomic_load_explicit(&store->packed->extent_item_bytes, memory_order_relaxed);
    }
    uint64_t bytes = atomic_load_explicit(&store->hashed.key_bytes, memory_order_relaxed);
    return bytes -
           gb_min(bytes, atomic_load_explicit(&store->admission.key_bytes, memory_order_relaxed));
}

uint64_t gb_catalog_expiry_reserve_bytes(const struct goblin *store)
{
    if (!gb_budget_has_shrink_reserve(store)) {
        return 0;
    }
    return store->packed != NULL
               ? gb_groups_count_without_expiry(&store->groups) * GB_KEY_EXPIRY_BYTES
               : atomic_load_explicit(&store->hashed.widening_bytes, memory_order_relaxed);
}

void gb_catalog_trim(struct goblin *store)
{
    (void)gb_index_shrink(store->index);
    if (store->packed != NULL) {
        gb_packed_reset_grant(store);
    }
}

void gb_catalog_compact(struct goblin *store)
{
    if (store->packed != NULL) {
        gb_packed_compact(store);
    }
    gb_catalog_trim(store);
    gb_store_rebudget(store);
}

uint64_t gb_catalog_key_bytes(const struct goblin *store)
{
    uint64_t fixed = gb_catalog_fixed_arena_bytes(store);
    uint64_t count = gb_catalog_count(store);
    uint64_t ram_only =
        gb_min(count, atomic_load_explicit(&store->admission.objects, memory_order_relaxed));
    if (store->packed != NULL) {
        uint64_t entries = gb_keymap_entry_bytes(store->packed->tree);
        entries -= ram_only > 0 ? entries / count * ram_only : 0;
        return entries + gb_memory_share(GB_MEMORY_TREE_NODES, entries) +
               gb_memory_plan_with_extents_slack(fixed);
    }
    return fixed + (count - ram_only) * GB_SLOT_BYTES;
}

uint64_t gb_catalog_key_capacity(const struct goblin *store)
{
    return store->packed != NULL ? gb_packed_key_capacity(store) : gb_hashed_key_capacity(store);
}

double gb_catalog_fill(const struct goblin *store)
{
    double fill = 0;
    if (gb_evict_is_enabled(store)) {
        fill = gb_key_limit_fill(store);
    } else {
        fill = store->packed != NULL ? gb_packed_fill(store) : gb_hashed_fill(store);
    }
    if (store->options.mode == GOBLIN_MODE_VOLATILE) {
        fill *= gb_evict_lasting_share(store);
    }
    return fill < 1 ? fill : 1;
}

const char *gb_catalog_memory_advice(const struct goblin *store)
{
    return store->packed != NULL ? "" : ", or try the packed index (--index packed)";
}

void gb_catalog_warn_full(struct goblin *store)
{
    if (!atomic_exchange(&store->evictions.warned, true)) {
        const char *effect = "new keys will soon be refused";
        if (gb_evict_is_enabled(store)) {
            effect = "objects are being evicted";
        } else if (gb_evict_serves_memory(store)) {
            effect = "objects with an expiry are evicted, and then new keys are refused";
        }
        gb_store_log(store, GOBLIN_LOG_WARN,
                     "memory of %llu bytes is too small for the keys of this store: %s; increase "
                     "the memory limit or store fewer objects%s",
                     (unsigned long long)store->budget.total, effect,
                     gb_catalog_memory_advice(store));
    }
}

/* ---- changing an object ---------------------------------------------------------------------- */

bool gb_catalog_needs_item(const struct goblin *store, const struct gb_shape *shape)
{
    return store->packed == NULL || shape->resident > 0 || shape->side_len > 0;
}

static uint64_t widening_of(const struct gb_item *item)
{
    if (item == NULL || gb_item_is_wide(item)) {
        return 0;
    }
    return gb_align_up(GB_HEADER_WIDE_BYTES + gb_item_key_len(item), 8) - gb_item_fixed_bytes(item);
}

/* Counts the header and key of `added` instead of those of `removed`. Either may be NULL. */
static inline void count_key_bytes(struct goblin *store, const struct gb_item *removed,
                                   const struct gb_item *added)
{
    bool both_short =
        removed != NULL && added != NULL && !gb_item_is_wide(removed) && !gb_item_is_wide(added);
    if (store->packed != NULL || both_short) {
        return;
    }
    uint64_t growth = added != NULL ? gb_item_fixed_bytes(added) : 0;
    growth -= removed != NULL ? gb_item_fixed_bytes(removed) : 0; /* may wrap around */
    if (growth != 0) {
        atomic_fetch_add_explicit(&store->hashed.key_bytes, growth, memory_order_relaxed);
    }
    if (gb_budget_has_shrink_reserve(store)) {
        atomic_fetch_add_explicit(&store->hashed.widening_bytes,
                                  widening_of(added) - widening_of(removed), memory_order_relaxed);
    }
}

/* The tree of the packed index notes its expiries itself. */
static inline void note_expiry(struct goblin *store, const struct gb_item *item)
{
    if (store->packed == NULL && gb_item_expiry(item) != 0) {
        gb_earliest_note(&store->expiry.earliest, gb_catalog_hashed_region(store, item),
                         gb_item_expiry(item));
    }
}

/* If the item, which is leaving the catalog, is a leftover, counts it off and returns true. */
static inline bool count_off_leftover(struct goblin *store, const struct gb_item *item)
{
    if (!gb_cleared_is_leftover(&store->cleared, item)) {
        return false;
    }
    uint64_t leftovers = atomic_fetch_sub(&store->group_clears.leftovers, 1);
    GB_ASSERT(leftovers > 0);
    return true;
}

/* Updates the tree and the accounts, once the hash table has `item` instead of `old_item`. That is
 * NULL if the key had no item in the arena. Returns whether the key had an object. */
static bool record_new_item(struct goblin *store, const struct gb_item *old_item,
                            const struct gb_item *item)
{
    struct gb_unpacked unpacked;
    const struct gb_item *old = old_item;
    if (store->packed != NULL) {
        old = gb_packed_replace(store->packed, old_item, item, &unpacked);
    } else if (old == NULL) {
        atomic_fetch_add_explicit(&store->hashed.objects, 1, memory_order_relaxed);
        if (gb_ordered_is_active(&store->ordered)) {
            gb_ordered_add(&store->ordered, gb_item_key_slice(item));
        }
    }
    GB_DEV_ASSERT(old == NULL || !gb_cleared_has(&store->cleared, old));
    count_key_bytes(store, old_item, item);
    gb_groups_weigh_part(&store->groups, item, 1);
    if (old != NULL) {
        gb_groups_weigh_part(&store->groups, old, -1);
    }
    bool existed = old != NULL && !count_off_leftover(store, old);
    int added_objects = 1;
    int64_t old_expires_ms = 0;
    if (existed) {
        added_objects = 0;
        old_expires_ms = gb_item_expiry(old);
    }
    gb_groups_add(&store->groups, item, added_objects,
                  gb_groups_expiring_change(old_expires_ms, gb_item_expiry(item)));
    note_expiry(store, item);
    if (gb_arena_contains(&store->arena, item)) {
        gb_arena_add_live(&store->arena, item);
    }
    if (old != NULL) {
        gb_store_disk_replace_live(store, old, item);
    } else {
        gb_store_disk_add_live(store, item);
    }
    if (old_item != NULL) {
        gb_arena_remove_live(&store->arena, old_item);
    }
    return existed;
}

int gb_catalog_set_locked(struct goblin *store, struct gb_locked *locked,
                          const struct gb_item *item)
{
    const struct gb_item *old_item = gb_index_item_locked(locked);
    bool in_arena = gb_arena_contains(&store->arena, item);
    GB_DEV_ASSERT(in_arena || store->packed != NULL);
    int rc = 0;
    if (in_arena && old_item != NULL) {
        gb_index_replace_locked(locked, gb_arena_place(&store->arena, item));
    } else if (in_arena) {
        rc = gb_index_insert_locked(locked, gb_arena_place(&store->arena, item));
    } else if (old_item != NULL) {
        gb_index_remove_locked(locked);
    }
    if (rc < 0) {
        return rc;
    }
    return record_new_item(store, old_item, item);
}

bool gb_catalog_adopt_locked(struct goblin *store, const struct gb_item *item)
{
    return record_new_item(store, NULL, item);
}

/* Takes the object out of the tree, and of all accounts but the arena's. Returns false for a
 * leftover. */
static bool record_removal(struct goblin *store, const struct gb_item *item)
{
    if (store->packed != NULL) {
        gb_packed_remove(store->packed, item);
    } else {
        atomic_fetch_sub_explicit(&store->hashed.objects, 1, memory_order_relaxed);
        if (gb_ordered_is_active(&store->ordered)) {
            gb_ordered_remove(&store->ordered, gb_item_key_slice(item));
        }
    }
    gb_store_disk_remove_live(store, item);
    count_key_bytes(store, item, NULL);
    gb_groups_weigh_part(&store->groups, item, -1);
    if (count_off_leftover(store, item)) {
        return false;
    }
    gb_groups_add(&store->groups, item, -1, -(gb_item_expiry(item) != 0));
    return true;
}

bool gb_catalog_remove_locked(struct goblin *store, struct gb_locked *locked,
                              const struct gb_item *item)
{
    bool existed = gb_cleared_block(&store->cleared, item) && record_removal(store, item);
    gb_cleared_unblock(&store->cleared);
    if (gb_arena_contains(&store->arena, item)) {
        gb_index_remove_locked(locked);
        gb_arena_remove_live(&store->arena, item);
    }
    return existed;
}

void gb_catalog_update_locked(struct goblin *store, const struct gb_item *item)
{
    GB_DEV_ASSERT(!gb_cleared_hides(&store->cleared, item));
    if (store->packed != NULL) {
        gb_packed_update(store->packed, item);
    }
    note_expiry(store, item);
}

bool gb_catalog_replace_item_locked(struct goblin *store, struct gb_locked *locked,
                                    const struct gb_item *item, const struct gb_item *copy)
{
    uint64_t place = gb_arena_place(&store->arena, copy);
    bool in_arena = gb_arena_contains(&store->arena, item);
    /* A cleared stub can be found until its tree is replaced, when the sweep may have begun. */
    if (!in_arena &&
        (gb_cleared_has(&store->cleared, item) || gb_index_insert_locked(locked, place) < 0)) {
        return false;
    }
    gb_arena_add_live(&store->arena, copy);
    if (gb_item_is_wide(item) != gb_item_is_wide(copy)) {
        if (gb_cleared_block(&store->cleared, item)) {
            count_key_bytes(store, item, copy);
        }
        gb_cleared_unblock(&store->cleared);
    }
    if (in_arena) {
        gb_index_replace_locked(locked, place);
        gb_arena_remove_live(&store->arena, item);
    }
    return true;
}

void gb_catalog_drop_item_locked(struct goblin *store, struct gb_locked *locked,
                                 const struct gb_item *item)
{
    GB_ASSERT(store->packed != NULL && gb_item_form(item) == GB_FORM_DIRECT &&
              !gb_item_ram_only(item));
    /* Most items are dropped unread. Their stubs are right as they are, which saves a descent. */
    if (atomic_load_explicit(&item->accesses, memory_order_relaxed) > GB_HEAT_UNASKED) {
        gb_packed_save_heat(store->packed, item);
    }
    gb_index_remove_locked(locked);
    gb_arena_remove_live(&store->arena, item);
}
