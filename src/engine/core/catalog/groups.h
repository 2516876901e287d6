/*
 * The number of objects in each *group*, one of the 16 key spaces of a store, such as a Redis
 * database (<goblin/groups.h>). The *catalog*, the store's index in RAM, updates the counts
 * whenever it adds, changes or removes an object. It passes the object's *item*, which is its
 * header and key.
 *
 * A large Redis collection is stored as one object under the user's key and several hidden *parts*
 * (base/parts.h). Parts are counted separately, under the group of their collection. Their sizes
 * are tracked too, because a full store must keep enough disk space free to rewrite the largest
 * one.
 *
 * Clearing a group sets its counts to 0 at once. Its objects stay in the catalog for a while as
 * *leftovers* (group_clears.h), and removing those does not lower the counts again.
 */
#ifndef GB_ENGINE_GROUPS_H
#define GB_ENGINE_GROUPS_H

#include <goblin/groups.h>

#include "engine/index/item.h"

/* All fields are relaxed atomics. cleared.h has the locks that order their changes against a
 * clear. */
struct gb_groups {
    struct {
        _Atomic int64_t objects;
        _Atomic int64_t expiring; /* the objects that have an expiry */
    } of[2 * GOBLIN_GROUPS];      /* the 16 groups, and then the parts of each */
    /* Element i has the total size of the parts of 2^i to 2^(i + 1) - 1 bytes, with leftovers. */
    _Atomic int64_t part_bytes[32];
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

/* Updates `part_bytes` if the item is a part. Call it with the sign 1 for each item that enters the
 * catalog, and with -1 for each that leaves. */
void gb_groups_weigh_part(struct gb_groups *groups, const struct gb_item *item, int sign);
/* Returns between one and two times the size of the largest part. */
uint64_t gb_groups_largest_part_bound(const struct gb_groups *groups);
/* These two count the objects of all groups, apart from parts. */
uint64_t gb_groups_count_without_expiry(const struct gb_groups *groups);
uint64_t gb_groups_count_expiring(const struct gb_groups *groups);
/* Resets the counts of a group and its parts. Returns how many objects they had. */
uint64_t gb_groups_clear(struct gb_groups *groups, unsigned group);
/* Resets all counts and sizes, for a clear of the whole store. */
void gb_groups_reset(struct gb_groups *groups);

#endif
