/*
 * Declares the implementation of goblin_capacity, which predicts how many objects fit in a store's
 * memory. It expects struct goblin_workload as this build of the library lays it out. abi/sized.c
 * calls it, after converting the struct of a program that was built for another release.
 */
#ifndef GB_ENGINE_CAPACITY_H
#define GB_ENGINE_CAPACITY_H

#include <goblin/capacity.h>

int gb_native_capacity(struct goblin *store, const struct goblin_workload *workload,
                       uint64_t *objects);

#endif
