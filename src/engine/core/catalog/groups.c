/* Counts the objects of each group of keys: see <goblin/groups.h>. */
#include "engine/core/catalog/groups.h"

#include <string.h>

#include "base/macros.h"
#include "base/parts.h"
#include "engine/core/store.h"

/* Returns a position in gb_groups.of. */
static unsigned group_of(struct goblin_slice key)
{
    const unsigned char *bytes = key.data;
    const size_t len = sizeof(GOBLIN_GROUP_PREFIX) - 1;
    bool has_prefix = key.len > len && memcmp(bytes, GOBLIN_GROUP_PREFIX, len) == 0;
    if (has_prefix && bytes[len] < GOBLIN_GROUPS) {
        return bytes[len];
    }
    return has_prefix && gb_parts_slot_of(key) >= 0 ? GOBLIN_GROUPS + gb_parts_group_of(key) : 0;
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

/* A restored value has its parts within it, until its first change. */
static bool is_joined(const struct gb_item *item)
{
    if (gb_item_size(item) <= 2 * GB_MIB) {
        return false; /* any reserve holds that */
    }
    struct goblin_info info;
    gb_item_describe(item, &info);
    return (info.marks & GB_PARTS_MARKS) != 0 && info.flags == 0;
}

void gb_groups_weigh_part(struct gb_groups *groups, const struct gb_item *item, int sign)
{
    if (group_of(gb_item_key_slice(item)) >= GOBLIN_GROUPS || is_joined(item)) {
        const uint32_t size = (uint32_t)gb_min(gb_item_size(item), UINT32_MAX);
        atomic_fetch_add_explicit(&groups->part_bytes[31 - __builtin_clz(size | 1)],
                                  sign * (int64_t)size, memory_order_relaxed);
    }
}

uint64_t gb_groups_largest_part_bound(const struct gb_groups *groups)
{
    uint64_t total = 0;
    uint64_t bound = 0;
    for (unsigned i = 0; i < GB_ARRAY_LEN(groups->part_bytes); i++) {
        const int64_t bytes = atomic_load_explicit(&groups->part_bytes[i], memory_order_relaxed);
        if (bytes > 0) {
            total += (uint64_t)bytes;
            bound = UINT64_C(2) << i;
        }
    }
    return gb_min(total, bound);
}

uint64_t gb_groups_count_expiring(const struct gb_groups *groups)
{
    int64_t count = 0;
    for (unsigned i = 0; i < GOBLIN_GROUPS; i++) {
        count += atomic_load_explicit(&groups->of[i].expiring, memory_order_relaxed);
    }
    return count > 0 ? (uint64_t)count : 0;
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
    unsigned group = group_of(key) % GOBLIN_GROUPS;
    return sequence < atomic_load_explicit(&cleared->group_before[group], memory_order_relaxed);
}

void gb_groups_reset(struct gb_groups *groups)
{
    for (unsigned i = 0; i < GB_ARRAY_LEN(groups->part_bytes); i++) {
        atomic_store(&groups->part_bytes[i], 0);
    }
    for (unsigned i = 0; i < 2 * GOBLIN_GROUPS; i++) {
        atomic_store(&groups->of[i].objects, 0);
        atomic_store(&groups->of[i].expiring, 0);
    }
}

uint64_t gb_groups_clear(struct gb_groups *groups, unsigned group)
{
    uint64_t objects = 0;
    for (unsigned i = group; i < 2 * GOBLIN_GROUPS; i += GOBLIN_GROUPS) {
        objects += (uint64_t)atomic_exchange(&groups->of[i].objects, 0);
        atomic_store(&groups->of[i].expiring, 0);
    }
    return objects;
}

uint64_t goblin_group_count(const struct goblin *store, unsigned group, uint64_t *expiring)
{
    uint64_t objects = 0;
    uint64_t with_expiry = 0;
    for (unsigned i = 0; i < 2 * GOBLIN_GROUPS && !gb_store_is_inherited(store); i++) {
        if ((i < GOBLIN_GROUPS ? i : 0) == group) {
            objects += (uint64_t)atomic_load(&store->groups.of[i].objects);
            with_expiry += (uint64_t)atomic_load(&store->groups.of[i].expiring);
        }
    }
    if (expiring != NULL) {
        *expiring = with_expiry;
    }
    return objects;
}

uint64_t goblin_group_count_parts(const struct goblin *store)
{
    uint64_t objects = 0;
    for (unsigned i = GOBLIN_GROUPS; i < 2 * GOBLIN_GROUPS && !gb_store_is_inherited(store); i++) {
        objects += (uint64_t)atomic_load(&store->groups.of[i].objects);
    }
    return objects;
}
