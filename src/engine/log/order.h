/*
 * Ordered changes (GOBLIN_IN_ORDER, ADR 67): a crash keeps such a change only if it keeps all
 * earlier ordered changes. The write path calls gb_order_prepare, commits the change under the
 * order lock, and then calls gb_order_finish.
 *
 * Problem: A change may refer to an earlier one. For example, a large Redis collection is written
 * as several objects with its elements, and then one object that refers to them. Their records are
 * in different *lanes*, the append streams into which the log is divided by key hash, and a power
 * loss can keep any subset of them. A sync between the changes would make the caller wait.
 *
 * Method: Each ordered change is a *batch* (batches.h), a group of records that recovery accepts
 * entirely or not at all; mostly it has one record. Its first record names the ordered batch before
 * it, its *predecessor*. Recovery accepts the batch only if the predecessor is accepted or
 * *settled* (recorded as complete after a sync), or if only damage can explain its absence
 * (saved_order.h). Everything else follows from the rules for batches: garbage collection frees
 * no record that an ordered change has replaced before all lanes are synced.
 *
 * Invariants:
 * - `order_lock` is held from before a change draws its sequence number until its record is marked
 *   for the shadow blocks, the copies of buffered records that survive a kill (shadows.h). So a
 *   predecessor has a lower number, and a change that fails is never a predecessor.
 * - The first change after an open needs no predecessor, because recovery syncs what it finds.
 * - A change is acknowledged only when its predecessors are as safe as itself.
 * - A *stream* is a value whose record only lists its pieces, the *extents*. No segment with
 *   extents is wiped while an ordered stream is unsettled, unless a STANDIN record takes the
 *   stream's place in its batch. Recovery could not tell freed extents from ones that were never
 *   written.
 *
 * Locks: the lanes, then order_lock, then the index's buckets.
 */
#ifndef GB_ENGINE_ORDER_H
#define GB_ENGINE_ORDER_H

#include "engine/log/lane.h"

static inline bool gb_order_is_wanted(const struct goblin_put_options *options)
{
    return (options->condition & GOBLIN_IN_ORDER) != 0;
}

/* Call before an ordered change, with no lock held. Settles the batches if that is overdue.
 * Returns 0 or an error, which with `nowait` is -EAGAIN. */
int gb_order_prepare(struct goblin *store, bool nowait);

/* Returns the durability that decides whether an ordered change must be protected from a kill. With
 * shadow blocks that is GOBLIN_DURABILITY_NONE, so it always is protected, because a later ordered
 * change may be acknowledged before this one's call has returned. */
static inline enum goblin_durability gb_order_protection(const struct goblin *store,
                                                         enum goblin_durability durability)
{
    return store->options.lose_writes_on_kill ? durability : GOBLIN_DURABILITY_NONE;
}

/* Returns false if `nowait` is set and another thread has the lock. */
bool gb_order_lock(struct goblin *store, bool nowait);
void gb_order_unlock(struct goblin *store);

/* Marks the first record of the batch `record->link`, which has `members` records. `is_protected`
 * says that gb_pending_add will be called for them. */
void gb_order_mark(struct goblin *store, struct gb_record *record, uint32_t members,
                   bool is_protected);
/* Makes the batch the predecessor of the next ordered change. Call it once the batch can no longer
 * fail, and is marked for the shadow blocks. */
void gb_order_advance(struct goblin *store, uint64_t batch);

/* Like gb_lane_commit, for the only record of an ordered change. Also protects it from a kill. */
uint64_t gb_order_commit(struct gb_lane *lane, struct gb_append *append, uint64_t sequence,
                         enum goblin_durability durability);

/* Call after an ordered change, with no lock held. Makes its predecessors as durable as the change
 * itself. Returns 0 or an error. */
int gb_order_finish(struct goblin *store, enum goblin_durability durability, bool nowait);

/* Settles the ordered changes that recovery has accepted after a kill. If one of them was damaged,
 * the next recovery could no longer tell that from a loss in the crash (saved_order.h), and would
 * reject the changes after it. */
void gb_order_settle_recovered(struct goblin *store);

/* Remembers the record of an ordered stream. Hold `order_lock`, unless the store is being
 * opened. */
void gb_order_note_stream(struct goblin *store, const struct gb_record *record);
/* Call before a segment with extents is wiped, with no lock held. Settles the ordered streams, or
 * if that fails gives each a durable STANDIN record in the lane. Returns 0 or an error. */
int gb_order_release_extents(struct gb_lane *lane);

#endif
