/*
 * The disk space of a stopped node. Its stores are allocated in full, so most of a node's files may
 * be space that was never written.
 *
 * Threads: one at a time. Errors are explained.
 */
#ifndef GB_CLUSTER_SPACE_H
#define GB_CLUSTER_SPACE_H

#include "cluster/store/layout.h"

/* Whether the stores can grow to the sizes of `plan`. Changes nothing.
 * Errors: GOBLIN_EOPTION: the file system is smaller than that; -ENOSPC: it is too full. */
int gb_space_check(const struct gb_layout_plan *plan, const char *dir, struct goblin_error *error);
/* Returns unwritten space to the file system, where that is possible. No file's contents change. */
void gb_space_release(const struct gb_layout_plan *plan);
/* Allocates all space of the stores that exist. They have the sizes of `plan`.
 * GB_SPACE_SPARSE, explained: the node can start, but some released space is gone. */
#define GB_SPACE_SPARSE 1
int gb_space_allocate(const struct gb_layout_plan *plan, struct goblin_error *error);

#endif
