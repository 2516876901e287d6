/* The counts of <goblin/groups.h>. The catalog keeps them, with either index. */
#ifndef GB_ENGINE_GROUPS_H
#define GB_ENGINE_GROUPS_H

#include <goblin/groups.h>

#include "engine/index/item.h"

/* Relaxed atomics, which change like the other accounts of cleared.h. */
struct gb_groups {
    struct {
        _Atomic int64_t objects;
        _Atomic int64_t expiring;
    } of[2 * GOBLIN_GROUPS];        /* each group, and then the parts (base/parts.h) of each */
    _Atomic int64_t part_bytes[32]; /* by the binary logarithm of their sizes; includes leftovers */
};

/* Adds -1, 0 or 1 to each count of the item's group. */
void gb_groups_add(struct gb_groups *groups, const struct gb_item *item, int objects, int expiring);

/* Returns the argument `expiring` of gb_groups_add for an object whose expiry changes. An expiry of
 * 0 means that the object has none. */
static inline int gb_groups_expiring_change(int64_t old_expires_ms, int64_t new_expires_ms)
{
    if (old_expires_ms == 0) {
        return new_expires_ms != 0 ? 1 : 0;
    }
    return new_expires_ms == 0 ? -1 : 0;
}

/* Call it with 1 for each item that enters the catalog, and with -1 for each that leaves. */
void gb_groups_weigh_part(struct gb_groups *groups, const struct gb_item *item, int sign);
/* Returns between one and two times the size of the largest part. */
uint64_t gb_groups_largest_part_bound(const struct gb_groups *groups);
uint64_t gb_groups_count_without_expiry(const struct gb_groups *groups);
uint64_t gb_groups_count_expiring(const struct gb_groups *groups);
/* Resets the counts of a group and its parts. Returns how many objects they had. */
uint64_t gb_groups_clear(struct gb_groups *groups, unsigned group);
void gb_groups_reset(struct gb_groups *groups);

#endif
