/*
 * Connects the two halves of the Redis simulator's model (model.h): the search for an order of
 * transactions in model.c, and the effects of single commands in model_commands.c.
 */
#ifndef GB_SIM_REDIS_MODEL_INTERNAL_H
#define GB_SIM_REDIS_MODEL_INTERNAL_H

#include "sim/redis/model.h"

/* Applies a command to the value of its key, and returns the digest (a hash) of its reply. For COPY
 * and RENAME, the caller must change the target key. */
uint64_t model_apply(const struct model *model, const struct model_op *op,
                     struct model_value *value);
/* Returns an upper bound on the size of the object under the value's own key. A large collection
 * usually keeps its members in further objects, its tables, but a full store may have refused
 * those. */
uint64_t model_object_bytes(const struct model *model, const struct model_value *value,
                            bool is_full);

#endif
