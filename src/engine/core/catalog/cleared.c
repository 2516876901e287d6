/* Publishes a clear, and removes the cleared items. cleared.h describes the method. */
#include "engine/core/catalog/cleared.h"

#include "engine/core/catalog/packed.h"
#include "engine/core/store.h"

void gb_cleared_init(struct gb_cleared *cleared)
{
    pthread_rwlockattr_t attributes;
    (void)pthread_rwlockattr_init(&attributes);
    /* A clear holds all lanes while it waits, so evictions must not starve it. */
    (void)pthread_rwlockattr_setkind_np(&attributes, PTHREAD_RWLOCK_PREFER_WRITER_NONRECURSIVE_NP);
    (void)pthread_rwlock_init(&cleared->lock, &attributes);
    (void)pthread_rwlockattr_destroy(&attributes);
    (void)pthread_mutex_init(&cleared->sweep.lock, NULL);
}

void gb_cleared_fini(struct gb_cleared *cleared)
{
    (void)pthread_rwlock_destroy(&cleared->lock);
    (void)pthread_mutex_destroy(&cleared->sweep.lock);
}

void gb_cleared_note_departure(struct goblin *store, uint64_t hash)
{
    gb_miss_causes_record(&store->evictions.miss_causes, hash, GB_MISS_CAUSE_CLEARED);
    gb_key_sample_leave(&store->evictions.sample, hash,
                        &(struct gb_departure){.cause = GB_ABSENCE_DELETED});
}

static void note_departure(struct goblin *store, struct goblin_slice key)
{
    gb_cleared_note_departure(store, gb_index_hash(store->index, key.data, key.len));
}

/* ---- the clear ------------------------------------------------------------------------------- */

struct departures {
    struct goblin *store;
    uint32_t left;
};

static bool note_stub(void *arg, struct goblin_slice key, const unsigned char *value)
{
    (void)value;
    struct departures *departures = arg;
    note_departure(departures->store, key);
    return --departures->left > 0;
}

static void replace_tree(struct goblin *store, struct gb_keypages *old_tree)
{
    *old_tree = (struct gb_keypages){.base = NULL};
    if (store->packed == NULL) {
        gb_ordered_reset(&store->ordered, old_tree);
        return;
    }
    /* The sweep meets no stubs, so note as many of them as the table of causes holds. */
    struct departures departures = {store, GB_MISS_CAUSES_SETS * GB_MISS_CAUSES_WAYS};
    struct gb_keybuf cursor = {.len = 0};
    (void)gb_keymap_visit(store->packed->tree, &cursor, note_stub, &departures);
    gb_packed_reset(store->packed, old_tree);
}

void gb_cleared_publish(struct goblin *store, struct gb_keypages *old_tree)
{
    struct gb_cleared *cleared = &store->cleared;
    uint64_t block_stamp = gb_arena_stamp(&store->arena);
    (void)pthread_rwlock_wrlock(&cleared->lock);
    uint64_t counted = atomic_exchange(&store->group_clears.leftovers, 0);
    gb_counters_add_shared(&store->counters, GB_COUNT_left_cleared,
                           gb_catalog_count(store) - counted);
    /* This comes first, so that all objects disappear in one step. */
    atomic_store(&cleared->before, gb_store_next_sequence(store));
    atomic_store(&cleared->block_stamp, block_stamp);
    atomic_store(&store->hashed.objects, 0);
    atomic_store(&store->hashed.key_bytes, 0);
    atomic_store(&store->hashed.widening_bytes, 0);
    atomic_store(&store->admission.objects, 0);
    atomic_store(&store->admission.key_bytes, 0);
    atomic_store(&store->evictions.lasting_key_bytes, 0);
    atomic_store(&store->evictions.evictable_key_bytes, 0);
    gb_groups_reset(&store->groups);
    gb_segments_reset_live(&store->segments);
    replace_tree(store, old_tree);
    atomic_fetch_add(&cleared->old_tree_bytes, gb_keypages_bytes(old_tree));
    (void)pthread_rwlock_unlock(&cleared->lock);
    gb_key_sample_clear(&store->evictions.sample);
}

void gb_cleared_finish(struct goblin *store, struct gb_keypages *old_tree)
{
    uint64_t bytes = gb_keypages_bytes(old_tree);
    gb_keypages_fini(old_tree);
    atomic_fetch_sub(&store->cleared.old_tree_bytes, bytes);
    gb_store_rebudget(store);
    if (store->maintenance.running) {
        gb_cleared_sweep(store, GB_CLEARED_SLICE_BUCKETS); /* which is all of a small store */
    }
}

/* ---- the sweep ------------------------------------------------------------------------------- */

bool gb_cleared_remove_locked(struct goblin *store, struct gb_locked *locked,
                              const struct gb_item *item)
{
    if (gb_cleared_is_leftover(&store->cleared, item)) {
        note_departure(store, gb_item_key_slice(item));
        (void)gb_catalog_remove_locked(store, locked, item);
        return true;
    }
    if (!gb_cleared_has(&store->cleared, item)) {
        return false;
    }
    /* Wait until the clear has reset the accounts: the cleaner expects no live bytes in a segment
     * whose keys it has all found absent. */
    (void)gb_cleared_block(&store->cleared, item);
    gb_cleared_unblock(&store->cleared);
    note_departure(store, gb_item_key_slice(item));
    gb_index_remove_locked(locked);
    gb_arena_remove_live(&store->arena, item);
    return true;
}

static void remove_if_cleared(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)gb_cleared_remove_locked(arg, locked, item);
}

void gb_cleared_sweep_locked(struct goblin *store, struct gb_locked *locked)
{
    gb_index_visit_locked(locked, remove_if_cleared, store);
}

/* A pass that a further clear has overtaken is followed by another. */
void gb_cleared_sweep(struct goblin *store, uint32_t buckets)
{
    struct gb_cleared *cleared = &store->cleared;
    struct gb_cleared_sweep *sweep = &cleared->sweep;
    if (!gb_cleared_is_sweeping(cleared) || pthread_mutex_trylock(&sweep->lock) != 0) {
        return;
    }
    uint64_t cursor = sweep->cursor; /* every get reads that cache line */
    for (uint32_t i = 0; i < buckets && gb_cleared_is_sweeping(cleared); i++) {
        if (cursor == 0) {
            sweep->before = atomic_load(&cleared->before);
        }
        gb_index_scan_bucket(store->index, &cursor, remove_if_cleared, store);
        if (cursor == 0) {
            atomic_store(&cleared->swept_before, sweep->before);
        }
    }
    sweep->cursor = cursor;
    (void)pthread_mutex_unlock(&sweep->lock);
    if (gb_cleared_is_sweeping(cleared)) {
        gb_store_wake(store, GB_MAINTENANCE); /* start the next tick without a pause */
    }
}
