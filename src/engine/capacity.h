/* The implementation of goblin_capacity, for the native layout of its struct (util/native.h). */
#ifndef GB_ENGINE_CAPACITY_H
#define GB_ENGINE_CAPACITY_H

#include <goblin/capacity.h>

int gb_native_capacity(struct goblin *store, const struct goblin_workload *workload,
                       uint64_t *objects);

#endif
