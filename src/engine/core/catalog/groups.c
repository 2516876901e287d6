/*
 * Counts the objects in each *group*, one of the 16 key spaces of a store, such as a Redis database
 * (<goblin/groups.h>). A key that begins with GOBLIN_GROUP_PREFIX and a byte below 16 is in the
 * group of that number, and other keys are in group 0.
 *
 * The index reports each object that it adds or removes, in the form of an *item*: the object's
 * header and key in RAM. So reading a count, or resetting it when a group is cleared, needs no walk
 * over the objects.
 *
 * A large Redis collection is stored as one object under the user's key and several hidden *parts*
 * (base/parts.h). The keys of parts have the prefix and a higher byte. The public count includes
 * them in group 0, but a clear must delete them with the group of their collection. So there are 32
 * counters: number g is for the ordinary objects of group g, and 16 + g for the parts of its
 * collections.
 *
 * The sizes of the parts are tracked too. A collection frees disk space only by being rewritten, so
 * a full store keeps enough space free to rewrite its largest part (log/lane_reserve.c).
 */
#include "engine/core/catalog/groups.h"

#include <string.h>

#include "base/macros.h"
#include "base/parts.h"
#include "engine/core/store.h"

/* Returns the number of the key's counter in gb_groups.of: its group, or for a part GOBLIN_GROUPS
 * plus the group of its collection. */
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

/* Returns whether the item is a large collection in *joined* form: one object with the bytes of all
 * its parts, as a backup restores it. It stays so until its first change, and counts as one large
 * part. It has the marks of a collection, but no flags. */
static bool is_joined(const struct gb_item *item)
{
    if (gb_item_size(item) <= 2 * GB_MIB) {
        return false; /* the disk space that is kept free suffices anyway */
    }
    struct goblin_info info;
    gb_item_describe(item, &info);
    return (info.marks & GB_PARTS_MARKS) != 0 && info.flags == 0;
}

/* If the item is a part, adds its size, multiplied by `sign`, to its size class. Class i has the
 * sizes from 2^i to just below 2^(i + 1). */
void gb_groups_weigh_part(struct gb_groups *groups, const struct gb_item *item, int sign)
{
    if (group_of(gb_item_key_slice(item)) >= GOBLIN_GROUPS || is_joined(item)) {
        const uint32_t size = (uint32_t)gb_min(gb_item_size(item), UINT32_MAX);
        atomic_fetch_add_explicit(&groups->part_bytes[31 - __builtin_clz(size | 1)],
                                  sign * (int64_t)size, memory_order_relaxed);
    }
}

/* The largest part is no larger than the upper end of the highest class in use, nor than all parts
 * together. For parts of 5 and 1 MiB, that gives the smaller of 8 and 6 MiB. */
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

/* Returns whether the key's group has been cleared after the write with this sequence number. Such
 * numbers rise with every write and clear. */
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
