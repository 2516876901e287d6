/*
 * Counts the work that a thread does in the engine's memory, so that tests can bound the work of
 * one call without a clock. Only builds with GB_DEV_ASSERTS count; in others the counts stay 0.
 *
 * A *step* is locking a bucket, or visiting one entry of a tree or one item of the arena. The bytes
 * are those that are copied to free memory: by the clock hand, and by repacking leaves.
 */
#ifndef GB_ENGINE_STEPS_H
#define GB_ENGINE_STEPS_H

#include <stdint.h>

#include "base/assert.h"

struct gb_steps {
    uint64_t steps;
    uint64_t moved_bytes;
};

/* Returns the totals of the calling thread. */
struct gb_steps gb_steps_get(void);

/* Returns the work of the calling thread since gb_steps_get returned `start`. */
struct gb_steps gb_steps_since(struct gb_steps start);

/* The implementation of gb_steps_count. */
void gb_steps_add(uint64_t steps, uint64_t moved_bytes);

static inline void gb_steps_count(uint64_t steps, uint64_t moved_bytes)
{
    if (GB_DEV_ASSERTS) {
        gb_steps_add(steps, moved_bytes);
    }
}

#endif
