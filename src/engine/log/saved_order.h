/*
 * Records which ordered changes a kill of the process cannot have lost. An *ordered change*
 * (order.h) survives a crash only together with the ordered change before it, its *predecessor*.
 * This module is used when buffered records are saved in *shadow blocks* in the file BLOCKS
 * (shadows.h).
 *
 * Problem: Recovery rejects an ordered change whose predecessor is missing. But after a kill, a
 * record can also be missing because it is damaged. That must cost only this record, and not the
 * acknowledged changes after it.
 *
 * Method: Each ordered change is a numbered batch, and the file BLOCKS has a range of batch numbers
 * (format_shadow.h). The range's end advances when the changes are saved, which precedes their
 * acknowledgement. If the system has not restarted since the range began, the page cache has kept
 * every batch in it. So a batch in the range that recovery does not find whole has been damaged,
 * and its successor is accepted.
 *
 * Invariants:
 * - Every ordered change in the range is in a shadow block or has been written.
 * - A failed sync may have dropped what was written, so it makes the range start again.
 *
 * Locks: `shadows.lock` of the store's first lane, which the caller must not hold.
 */
#ifndef GB_ENGINE_SAVED_ORDER_H
#define GB_ENGINE_SAVED_ORDER_H

#include "engine/core/store.h"

/* Makes the range begin with the next change. `store` is a struct goblin; it is untyped because
 * this is also a callback. */
void gb_saved_order_restart(void *store);

/* Returns whether an ordered change is later than the range's end. */
static inline bool gb_saved_order_is_behind(const struct goblin *store)
{
    return !store->options.lose_writes_on_kill &&
           atomic_load(&store->batches.last_ordered) >
               atomic_load(&store->pending.blocks.last_saved);
}

/* Moves the range's end to `batch`, up to which all ordered changes have been saved. */
void gb_saved_order_extend(struct goblin *store, uint64_t batch);

#endif
