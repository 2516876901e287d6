/*
 * The defaults and the validation of the arguments of goblin_batch_commit, which applies several
 * puts and deletes atomically (batch.c).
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

/* Returns 0 or an error. Sets *which to the index of the invalid change, or to GB_BATCH_NO_CHANGE
 * if no single change is at fault. */
int gb_batch_check(const struct goblin *store, const struct goblin_change *changes, size_t count,
                   enum goblin_durability durability, size_t *which);

#endif
