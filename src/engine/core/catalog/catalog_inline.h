/*
 * The lookups and memory checks that every get and put makes in the *catalog*, the store's index of
 * its objects in RAM. catalog.h has its other functions.
 *
 * A store uses one of two indexes. With the *hashed* index, every object has an *item* (its header,
 * key and bytes in RAM), which a hash table finds. With the *packed* index (store->packed is set),
 * every object has a small entry in a tree, and only some also have an item. A lookup therefore
 * tries the hash table first, and then the tree. For an object that is only in the tree, it builds
 * a temporary item in the caller's `unpacked`. The functions are inline, so that the hashed index
 * pays only a comparison for this choice.
 *
 * A change of a key holds two locks: that of its *lane*, the one of the store's logs to which the
 * key is written, and that of its *bucket* in the hash table. `locked` stands for a locked bucket.
 *
 * A *clear* deletes all objects, or a group of them, without visiting each. Their items stay in the
 * index for a while, so the lookups here have to hide or remove them. Those of a group are called
 * *leftovers*.
 */
#ifndef GB_ENGINE_CATALOG_INLINE_H
#define GB_ENGINE_CATALOG_INLINE_H

#include "engine/core/catalog/hashed_memory.h"
#include "engine/core/catalog/packed.h"
#include "engine/core/memory/budget.h"

/* Starts to load into the CPU's cache what a change of the key needs. Call it before taking the
 * lane's lock. */
static inline void gb_catalog_prefetch(const struct goblin *store, uint64_t hash,
                                       struct goblin_slice key)
{
    gb_index_prefetch(store->index, hash);
    if (store->packed != NULL) {
        gb_keymap_prefetch(store->packed->tree, key);
    }
}

/* Returns the key's item, or NULL, without a lock. The caller must be in an RCU read-side section.
 * After reading mutable fields of the item, it must call gb_index_unchanged(lookup), which returns
 * false if a writer has interfered. */
static inline const struct gb_item *gb_catalog_find(struct goblin *store, uint64_t hash,
                                                    struct goblin_slice key,
                                                    struct gb_glimpse *lookup,
                                                    struct gb_unpacked *unpacked)
{
    const struct gb_item *item = NULL;
    do {
        item = gb_index_find(store->index, hash, key.data, key.len, lookup);
        if (item != NULL || store->packed == NULL) {
            break;
        }
        /* A writer that has locked the bucket meanwhile may have given the object an item, or may
         * be halfway through a batch. */
        item = gb_packed_find(store->packed, key, unpacked);
    } while (!gb_index_unchanged(lookup));
    if (item != NULL && gb_cleared_hides(&store->cleared, item)) {
        gb_miss_causes_record(&store->evictions.miss_causes, hash, GB_MISS_CAUSE_CLEARED);
        return NULL;
    }
    return item;
}

/* Returns the key's item in the hash table, or NULL. The key's bucket must be locked. The item may
 * be a leftover (group_clears.h), so it is good only for being replaced. */
static inline struct gb_item *gb_catalog_find_item_locked(struct goblin *store,
                                                          struct gb_locked *locked,
                                                          struct goblin_slice key)
{
    if (gb_cleared_is_sweeping(&store->cleared)) {
        gb_cleared_sweep_locked(store, locked);
    }
    return gb_index_find_locked(locked, key.data, key.len);
}

/* Returns the key's item, or NULL. The key's bucket must be locked. */
static inline struct gb_item *gb_catalog_find_locked(struct goblin *store, struct gb_locked *locked,
                                                     struct goblin_slice key,
                                                     struct gb_unpacked *unpacked)
{
    struct gb_item *item = gb_catalog_find_item_locked(store, locked, key);
    if (item == NULL && store->packed != NULL) {
        item = gb_packed_find(store->packed, key, unpacked);
    }
    if (item != NULL && gb_cleared_is_leftover(&store->cleared, item)) {
        (void)gb_cleared_remove_locked(store, locked, item);
        return NULL;
    }
    return item;
}

/* Counts an access to an item from gb_catalog_find, and returns the new count. That count, the
 * *heat*, decides what stays in RAM. An item outside the arena, the memory that holds the items of
 * the index, is a temporary one, so its heat is written back to the tree. */
static inline unsigned gb_catalog_touch(struct goblin *store, const struct gb_item *item)
{
    uint32_t epoch = atomic_load_explicit(&store->residency.epoch, memory_order_relaxed);
    unsigned count = gb_heat_touch((struct gb_item *)(uintptr_t)item, epoch);
    gb_residency_note_count(&store->residency);
    if (!gb_arena_contains(&store->arena, item)) {
        gb_packed_save_heat(store->packed, item);
    }
    return count;
}

/* Ensures memory for `keys` new keys of `key_bytes` in all. Returns 0, -ENOMEM, or GB_MUST_EVICT if
 * the caller should wait for evictions and try again. With `nowait`, it returns -EAGAIN instead of
 * that. After an error, the caller may still make the changes for which gb_catalog_would_grow is
 * false. Deletes, and moves of an object on disk, need neither call.
 * Blocks: may wait for an RCU grace period. Hold no lock of a lane or bucket. */
static inline int gb_catalog_ensure_memory(struct goblin *store, uint32_t keys, uint64_t key_bytes,
                                           bool nowait)
{
    int rc = 0;
    if (store->packed != NULL) {
        rc = gb_packed_ensure_memory(store, keys, key_bytes, nowait);
    } else if (keys > 1 || gb_budget_is_tight(store)) {
        /* A single key needs no check until memory is short (the budget is *tight*), because that
         * happens well before keys reach their limit. */
        rc = gb_hashed_ensure_memory(store, keys, key_bytes, nowait);
    }
    if (gb_key_limit_applies(&store->evictions.key_limit)) {
        rc = gb_key_limit_admit(store, rc, key_bytes + (uint64_t)keys * GB_HEADER_WIDE_BYTES);
    }
    return rc == GB_MUST_EVICT && nowait ? -EAGAIN : rc;
}

/* Call it after -ENOMEM from gb_catalog_ensure_memory. Ensures memory for a change of `keys`
 * existing objects, such as giving one its first expiry, so that this works in a full store. The
 * memory comes from a margin that new keys may not use. Returns 0 or -ENOMEM. */
static inline int gb_catalog_overdraw(struct goblin *store, uint32_t keys)
{
    if (store->packed != NULL) {
        return gb_packed_overdraw(store, keys);
    }
    return gb_hashed_overdraw(store, keys);
}

#endif
