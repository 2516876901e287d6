/*
 * Declares the implementation of goblin_capacity, which predicts how many objects of a given key
 * and value size fit in a store's memory.
 *
 * Public structs may gain fields, so a program that was built for another release may pass a struct
 * goblin_workload of another size. The exported function in abi/sized.c converts it to the *native*
 * layout, that of this build of the library, and then calls the function below.
 */
#ifndef GB_ENGINE_CAPACITY_H
#define GB_ENGINE_CAPACITY_H

#include <goblin/capacity.h>

/* Sets *objects to the number at which the memory is full. Returns GOBLIN_OK, GOBLIN_EKEY or
 * -EINVAL for impossible key sizes, or GOBLIN_EFORKED in a child of the process that opened the
 * store. */
int gb_native_capacity(struct goblin *store, const struct goblin_workload *workload,
                       uint64_t *objects);

#endif
