/*
 * The part of clearing a group of keys (goblin_group_clear) that happens in RAM. A *group* is one
 * of a store's 16 key spaces, such as a Redis database, and a key's prefix selects it.
 *
 * Every write gets a rising *sequence* number. A clear does not visit the group's objects. It
 * *publishes* a sequence number of its own, and from then on every object of the group with a lower
 * number is a *leftover*, which lookups treat as absent. For example, after a clear at 100, an
 * object written at 90 is a leftover, and one written at 101 is not.
 *
 * The *sweep* later removes the leftovers from the *catalog*, the store's index of objects in RAM.
 * It is a walk that continues in short *slices*, in the background or for a write that lacks
 * memory, until no leftover remains. group_clears.h has the full method and its invariants.
 */
#include "engine/core/catalog/group_clears.h"

#include "base/assert.h"
#include "engine/core/store.h"

/* The steps of the walk over the catalog that one slice of the sweep takes at most. */
#define SLICE_STEPS        512u
/* A write removes only this many leftovers, because each removal may rewrite several leaves if the
 * catalog is a tree (the *packed index*). */
#define WRITE_REMOVALS_MAX 32u

void gb_group_clears_init(struct gb_group_clears *clears)
{
    (void)pthread_mutex_init(&clears->lock, NULL);
    (void)pthread_mutex_init(&clears->sweep_lock, NULL);
}

void gb_group_clears_fini(struct gb_group_clears *clears)
{
    (void)pthread_mutex_destroy(&clears->lock);
    (void)pthread_mutex_destroy(&clears->sweep_lock);
}

/* Moves the sweep to the group's first key, unless an earlier sweep is unfinished. Only the packed
 * index is walked in key order, which keeps a group's keys together. Group 0 also has all keys
 * without a group's prefix. Most of those sort before the prefix, so its sweep begins at the empty
 * key. */
void gb_group_clears_aim_sweep(struct goblin *store, unsigned group)
{
    struct gb_group_clears *clears = &store->group_clears;
    if (store->packed == NULL || atomic_load(&clears->leftovers) > 0) {
        return;
    }
    char first_key[] = GOBLIN_GROUP_PREFIX;
    first_key[sizeof(first_key) - 1] = (char)group;
    (void)pthread_mutex_lock(&clears->sweep_lock);
    gb_catalog_seek(store, &clears->cursor,
                    (struct goblin_slice){first_key, group != 0 ? sizeof(first_key) : 0});
    (void)pthread_mutex_unlock(&clears->sweep_lock);
}

/* Turns all objects of the group into leftovers. The caller has kept all writers out since it drew
 * `sequence`. */
void gb_group_clears_publish(struct goblin *store, unsigned group, uint64_t sequence)
{
    struct gb_cleared *cleared = &store->cleared;
    GB_ASSERT(group < GOBLIN_GROUPS && sequence > atomic_load(&cleared->last_group_clear));
    (void)pthread_rwlock_wrlock(&cleared->lock);
    atomic_store(&cleared->last_group_clear, sequence);
    atomic_store(&cleared->group_before[group], sequence); /* all objects disappear here */
    uint64_t objects = gb_groups_clear(&store->groups, group);
    atomic_fetch_add(&store->group_clears.leftovers, objects);
    GB_DEV_ASSERT(atomic_load(&store->group_clears.leftovers) <= gb_catalog_count(store));
    (void)pthread_rwlock_unlock(&cleared->lock);
    gb_counters_add_shared(&store->counters, GB_COUNT_left_cleared, objects);
}

/* The sweep's visitor has nothing to do: the walk itself removes the leftovers that it meets, and
 * passes only the other objects to its visitor. */
static void keep_object(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)arg;
    (void)locked;
    (void)item;
}

/* Takes one slice of the sweep, which ends early once it has removed `removals_max` leftovers.
 * Returns false if there was no leftover. */
static bool sweep_slice(struct goblin *store, uint64_t removals_max)
{
    struct gb_group_clears *clears = &store->group_clears;
    if (atomic_load(&clears->leftovers) == 0) {
        return false;
    }
    (void)pthread_mutex_lock(&clears->sweep_lock);
    const uint64_t leftovers = atomic_load(&clears->leftovers);
    const uint64_t goal = leftovers - gb_min(leftovers, removals_max);
    for (unsigned i = 0; i < SLICE_STEPS && atomic_load(&clears->leftovers) > goal; i++) {
        (void)gb_catalog_step(store, &clears->cursor, keep_object, NULL);
    }
    (void)pthread_mutex_unlock(&clears->sweep_lock);
    gb_store_wake(store, GB_MAINTENANCE); /* so that the next slice follows at once */
    return true;
}

bool gb_group_clears_sweep(struct goblin *store)
{
    return sweep_slice(store, UINT64_MAX);
}

bool gb_group_clears_sweep_for_write(struct goblin *store)
{
    return sweep_slice(store, WRITE_REMOVALS_MAX);
}
