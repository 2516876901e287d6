/* Counts the objects of each group of keys: see <goblin/groups.h>. */
#include "engine/core/groups.h"

#include <string.h>

#include "engine/core/store.h"

static unsigned group_of(struct goblin_slice key)
{
    const unsigned char *bytes = key.data;
    const size_t len = sizeof(GOBLIN_GROUP_PREFIX) - 1;
    bool has_prefix = key.len > len && memcmp(bytes, GOBLIN_GROUP_PREFIX, len) == 0;
    return has_prefix && bytes[len] < GOBLIN_GROUPS ? bytes[len] : 0;
}

void gb_groups_add(struct gb_groups *groups, const struct gb_item *item, int objects, int expiring)
{
    if (objects != 0) {
        atomic_fetch_add_explicit(&groups->of[group_of(gb_item_key_slice(item))].objects, objects,
                                  memory_order_relaxed);
    }
    if (expiring != 0) {
        atomic_fetch_add_explicit(&groups->of[group_of(gb_item_key_slice(item))].expiring, expiring,
                                  memory_order_relaxed);
    }
}

uint64_t gb_groups_count_without_expiry(const struct gb_groups *groups)
{
    int64_t count = 0;
    for (unsigned i = 0; i < GOBLIN_GROUPS; i++) {
        count += atomic_load_explicit(&groups->of[i].objects, memory_order_relaxed) -
                 atomic_load_explicit(&groups->of[i].expiring, memory_order_relaxed);
    }
    return count > 0 ? (uint64_t)count : 0;
}

bool gb_cleared_group_since(const struct gb_cleared *cleared, struct goblin_slice key,
                            uint64_t sequence)
{
    unsigned group = group_of(key);
    return group < GOBLIN_GROUPS &&
           sequence < atomic_load_explicit(&cleared->group_before[group], memory_order_relaxed);
}

void gb_groups_reset(struct gb_groups *groups)
{
    for (unsigned i = 0; i < GOBLIN_GROUPS; i++) {
        atomic_store(&groups->of[i].objects, 0);
        atomic_store(&groups->of[i].expiring, 0);
    }
}

uint64_t goblin_group_count(const struct goblin *store, unsigned group, uint64_t *expiring)
{
    bool is_known = group < GOBLIN_GROUPS && !gb_store_is_inherited(store);
    if (expiring != NULL) {
        *expiring = is_known ? (uint64_t)atomic_load(&store->groups.of[group].expiring) : 0;
    }
    return is_known ? (uint64_t)atomic_load(&store->groups.of[group].objects) : 0;
}
