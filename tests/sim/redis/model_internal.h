/* Connects the model's search (model.c) with its version of the commands (model_commands.c). */
#ifndef GB_SIM_REDIS_MODEL_INTERNAL_H
#define GB_SIM_REDIS_MODEL_INTERNAL_H

#include "sim/redis/model.h"

/* Applies a command to the value of its key, and returns the digest of its reply. COPY and RENAME
 * leave their target to the caller. */
uint64_t model_apply(const struct model *model, const struct model_op *op,
                     struct model_value *value);
/* Returns the most that the object under the value's own key can take. A full store may have
 * refused a collection's tables. */
uint64_t model_object_bytes(const struct model *model, const struct model_value *value,
                            bool is_full);

#endif
