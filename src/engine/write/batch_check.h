/*
 * Validates the arguments of goblin_batch_commit, which applies a *batch* of puts and deletes, its
 * *changes*, atomically. batch.c calls gb_batch_check before it changes anything, so one invalid
 * change refuses the whole batch. The check looks only at the arguments: whether a condition such
 * as "only if the key is absent" holds is decided later.
 */
#ifndef GB_ENGINE_BATCH_CHECK_H
#define GB_ENGINE_BATCH_CHECK_H

#include <goblin/batch.h>

#define GB_BATCH_NO_CHANGE SIZE_MAX

/* Returns the options of the change, or the defaults if it has none. */
static inline const struct goblin_put_options *gb_batch_options(const struct goblin_change *change)
{
    static const struct goblin_put_options none;
    return change->options != NULL ? change->options : &none;
}

/* Returns 0 if the batch is valid. Otherwise returns an error, such as -EINVAL for an unsupported
 * option or too many changes, GOBLIN_ETOOBIG for a value that does not fit in one record of the
 * log, or -EROFS for a read-only store. Sets *which to the index of the first invalid change, or to
 * GB_BATCH_NO_CHANGE if no single change is invalid. */
int gb_batch_check(const struct goblin *store, const struct goblin_change *changes, size_t count,
                   enum goblin_durability durability, size_t *which);

#endif
