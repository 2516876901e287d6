/*
 * Tracks which batches are complete, so that a batch survives a crash entirely or not at all
 * (docs/adr/0019-batches.md). write/batch.c appends the records.
 *
 * Problem: The keys of a batch belong to different lanes, and a crash may keep any subset of its
 * records. Recovery must recognize a complete batch even after some of its records have been moved
 * or replaced.
 *
 * Method: A batch is numbered with the sequence of its first record. Each record, a *member*,
 * carries that number, the number of members and its own index. Recovery accepts a batch if it
 * finds all members. This counting ends when the batch is *settled*: the log is synced, and then
 * the file BATCHES durably records that all batches up to some number are complete. From then on
 * the members are ordinary records, which may be moved, replaced and freed.
 *
 * Invariants: Until a batch is settled, a member that is appended again keeps its membership, and a
 * member that is dropped leaves a STANDIN record. A failed batch gets a VOID record in each lane
 * that holds one of its members, before any later batch is settled.
 *
 * Locks: `settling`, then `lock`, then the lanes' locks. A short batch shares `lock` while it is
 * appended, unless it has to wait for that, and its lanes keep it apart from others. Anything else
 * takes `lock` exclusively, and then finds no batch in progress. `rejects_lock` is a leaf.
 */
#ifndef GB_ENGINE_BATCHES_H
#define GB_ENGINE_BATCHES_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

#include <goblin/options.h>

#include "engine/core/batches_state.h"
#include "engine/format/format_membership.h"

struct goblin;

void gb_batches_init(struct gb_batches *batches);
void gb_batches_fini(struct gb_batches *batches);

/* Returns whether the record is a member of a batch that is neither settled nor rejected. Such a
 * record must not be lost, or recovery would discard the whole batch. */
bool gb_batches_needs_member(struct goblin *store, const struct gb_record *record);
/* Turns a member of a settled or rejected batch into an ordinary record. Leaves others
 * unchanged. */
void gb_batches_strip_membership(struct goblin *store, struct gb_record *record);

/* Returns 0 if it has got a share of the batches' lock. The lock prefers writers, so a longer wait
 * could starve. Without any wait, one writer would turn all later batches into writers. */
int gb_batches_share_lock_soon(struct goblin *store);

/* ---- appending, with `lock` held ------------------------------------------------------------ */

/* Records that all members of a batch have been appended. Wakes the cleaner if it is time to
 * settle. A batch of one record cannot fail, and needs only the lock of its lane. */
void gb_batches_appended(struct goblin *store, uint64_t batch, uint32_t members);
/* Rejects a batch that was appended only in part, or failed afterwards. `lanes` has a bit for each
 * lane with a member. Cannot fail, because gb_batches_reserve_failure has allocated the memory. */
void gb_batches_fail(struct goblin *store, uint64_t batch, uint32_t lanes);
/* Ensures the memory for one call of gb_batches_fail. The batch's lanes must be locked, or no batch
 * be in progress. Returns 0, -ENOMEM, or with `nowait` -EAGAIN if it would have to allocate. */
int gb_batches_reserve_failure(struct goblin *store, bool nowait);

/* Returns whether every batch so far is settled. This and the next function need no lock. */
static inline bool gb_batches_are_settled(const struct gb_batches *batches)
{
    return atomic_load(&batches->last) <= atomic_load(&batches->settled);
}

/* Returns whether a record with this sequence may belong to an unsettled batch, which a crash could
 * undo. */
static inline bool gb_batches_may_undo(const struct gb_batches *batches, uint64_t sequence)
{
    return sequence > atomic_load(&batches->settled) && !gb_batches_are_settled(batches);
}

/* Returns whether recovery would need the extents of a streamed member (order.h). */
static inline bool gb_batches_need_extents(const struct gb_batches *batches)
{
    return atomic_load(&batches->last_stream) > atomic_load(&batches->settled);
}

/* Makes all lanes as durable as requested, if any batch is unsettled. For an operation that relies
 * on the state it found, such as a delete of a missing key: a batch may have produced that state,
 * which is then durable only if the whole batch is. Returns 0 or the first error.
 * Blocks: on the device. Call it with no lock held. */
int gb_batches_make_durable(struct goblin *store, enum goblin_durability durability);

/* ---- settling -------------------------------------------------------------------------------- */

/* Settles every batch that has been appended. Returns 0, or the error of syncing the log or of
 * writing BATCHES.
 * Blocks: on the device. Call it with no lock held. */
int gb_batches_settle(struct goblin *store);
/* Settles if so many members are unsettled that recovery would need much time or memory. Called by
 * the cleaner. */
int gb_batches_settle_if_due(struct goblin *store);
/* Returns whether the cleaner is so far behind that a writer should settle the batches itself. */
bool gb_batches_overdue(struct goblin *store);

/* Appends the outstanding VOID records. Returns the highest batch that may be declared settled once
 * the log has been synced. */
uint64_t gb_batches_prepare_settle(struct goblin *store);

/* ---- recovery ------------------------------------------------------------------------------- */

/* Reads the settled number from the BATCHES files of all drives. If the file exists but no copy is
 * usable, all batches are assumed complete. Returns 0, or an error that fails the open. */
int gb_batches_load(struct goblin *store);
/* Records that the loaded checkpoint declares the batches up to `settled` complete. */
void gb_batches_load_checkpoint(struct goblin *store, uint64_t settled);

/* How recovery treats a record. */
enum gb_verdict {
    /* Apply it. */
    GB_VERDICT_COUNTS,
    /* Ignore it. */
    GB_VERDICT_VOID,
    GB_VERDICT_DROPS, /* apply it as a delete of its key */
};

enum gb_verdict gb_batches_verdict(const struct goblin *store, const struct gb_record *record);

/* Returns how many members the record's rejected batch is known to have. That is its size, unless
 * nothing but the first record of an ordered batch was found, which does not give the size. Then it
 * includes one of the missing members. */
uint32_t gb_batches_known_members(const struct goblin *store, const struct gb_record *record);

/* Returns whether the record's batch is marked as listed (pending.h), and is rejected only because
 * the crash has lost an ordered change before it. */
bool gb_batches_is_listed(const struct goblin *store, const struct gb_record *record);

/* Returns whether the record counts whatever else the replay finds: it belongs to no batch, or to
 * a settled one that is not rejected. */
bool gb_batches_is_ordinary(const struct goblin *store, const struct gb_record *record);

/* Called for each replayed record whose payload is complete. Remembers unsettled members and VOID
 * records for gb_batches_verify. Returns an enum gb_verdict or -ENOMEM. */
int gb_batches_replay(struct goblin *store, const struct gb_record *record, unsigned lane);

/* Checks, after the replay, which batches are complete. Returns 0 if the replay was right; 1 if it
 * applied incomplete batches, so that the store must be opened again with the list now in
 * `rejects`; or -ENOMEM. `exact` means that the checkpoint was the last thing written. */
int gb_batches_verify(struct goblin *store, bool exact);

#endif
