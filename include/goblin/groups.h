/*
 * Groups of objects, for callers that divide a store into a few key spaces.
 *
 * A key that starts with GOBLIN_GROUP_PREFIX and a byte below GOBLIN_GROUPS is in the group of that
 * number. Every other key is in group 0. Groups affect nothing but the calls below.
 */
#ifndef GOBLIN_GROUPS_H
#define GOBLIN_GROUPS_H

#include <goblin/goblin.h>

#ifdef __cplusplus
extern "C" {
#endif

#define GOBLIN_GROUP_PREFIX "\xffrd"
#define GOBLIN_GROUPS       16u

/* Returns the number of a group's objects, including expired ones that have not been removed.
 * Unless `expiring` is NULL, it receives how many of them have an expiry. An unknown group is
 * empty.
 * Blocks:  never. */
uint64_t goblin_group_count(const struct goblin *store, unsigned group, uint64_t *expiring);

/* Returns how many keys of group 0 start with the prefix and a byte from 16 to 236. A server gives
 * such keys to the hidden *parts* of large Redis collections. A clear deletes them with the group
 * of their collection instead.
 * Blocks:  never. */
uint64_t goblin_group_count_parts(const struct goblin *store);

/* Durably deletes every object of a group in one step: a crash leaves all of them or none. A
 * concurrent operation takes effect either before the clear or after it. The call does not visit
 * the objects. Their space and memory are freed in the background, and a write that needs them
 * waits for that.
 * Blocks:  on the device, and other writes wait meanwhile.
 * Errors:  -EINVAL for an unknown group; -EROFS; an error of the device, after which the group may
 *          be cleared, but not yet durably. */
GOBLIN_NODISCARD int goblin_group_clear(struct goblin *store, unsigned group);

/* Takes the 8 KiB on each drive that a store's first clear of a group needs, so that it also works
 * on a full file system.
 * Errors:  -EROFS; an error of the device. */
GOBLIN_NODISCARD int goblin_group_prepare_clears(struct goblin *store);

#ifdef __cplusplus
}
#endif

#endif
