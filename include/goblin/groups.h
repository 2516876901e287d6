/*
 * Counts of objects by group, for callers that divide a store into a few key spaces. Since 0.5.
 *
 * A key that starts with GOBLIN_GROUP_PREFIX and a byte below GOBLIN_GROUPS is in the group of that
 * number. Every other key is in group 0. Groups affect nothing but these counts.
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
 * empty. Blocks:  never. */
uint64_t goblin_group_count(const struct goblin *store, unsigned group, uint64_t *expiring);

#ifdef __cplusplus
}
#endif

#endif
