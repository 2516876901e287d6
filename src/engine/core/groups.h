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
    } of[GOBLIN_GROUPS];
};

/* Adds -1, 0 or 1 to each count of the item's group. */
void gb_groups_add(struct gb_groups *groups, const struct gb_item *item, int objects, int expiring);
uint64_t gb_groups_count_without_expiry(const struct gb_groups *groups);
void gb_groups_reset(struct gb_groups *groups);

#endif
