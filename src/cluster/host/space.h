/*
 * Checks, releases and allocates the disk space of a stopped node, for a resize. A node's stores
 * are preallocated in full, so most of their files may be space that was never written.
 *
 * Threads: one at a time.
 * Errors: a negative code, with a message in `error`.
 */
#ifndef GB_CLUSTER_SPACE_H
#define GB_CLUSTER_SPACE_H

#include "cluster/store/layout.h"

/* Checks that the stores can grow to the sizes in `plan`. Changes nothing.
 * Errors: GOBLIN_EOPTION if the whole file system is smaller than that; -ENOSPC if it is too
 * full. */
int gb_space_check(const struct gb_layout_plan *plan, const char *dir, struct goblin_error *error);
/* Returns the stores' unwritten space to the file system, where possible. The contents of the files
 * do not change. */
void gb_space_release(const struct gb_layout_plan *plan);
/* Allocates all space of the stores that exist, which must already have the sizes in `plan`.
 * Returns GOBLIN_OK, or GB_SPACE_SPARSE with a message in `error` if some released space could not
 * be allocated again; the node can still start. */
#define GB_SPACE_SPARSE (GOBLIN_OK + 1)
int gb_space_allocate(const struct gb_layout_plan *plan, struct goblin_error *error);

#endif
