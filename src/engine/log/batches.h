/*
 * Batches: which of them count. docs/adr/0019-batches.md explains.
 *
 * Every record of a batch says which batch it belongs to, of how many members it is one, and which.
 * After a crash a batch counts if all of its members are found. That is so until it is *settled*:
 * everything of it is safe, and so is a note, in the file BATCHES, that all batches up to one are.
 * From then on its records count by themselves, and may be moved, replaced and freed as others.
 *
 * Until then whoever lays a member again keeps its membership, and whoever lets one go leaves a
 * STANDIN for it. A batch that came to nothing gets a VOID in each lane that has something of it,
 * before any later batch is settled.
 *
 * Locks: `lock` comes before those of lanes, and is held while a batch is laid; `settling` before
 * that; `rejects_lock` is a leaf.
 */
#ifndef GB_ENGINE_BATCHES_H
#define GB_ENGINE_BATCHES_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include <goblin/options.h>

#include "engine/core/batches_state.h"
#include "engine/format/format.h"

struct goblin;

void gb_batches_init(struct gb_batches *batches);
void gb_batches_fini(struct gb_batches *batches);

/* Whether the record counts only with the rest of its batch, so that it must not be lost. */
bool gb_batches_binds(struct goblin *store, const struct gb_record *record);
/* Takes the membership off a record that does not need it any more. */
void gb_batches_loosen(struct goblin *store, struct gb_record *record);

/* ---- with `lock` ----------------------------------------------------------------------------- */

/* A batch has been laid whole. */
void gb_batches_laid(struct goblin *store, uint64_t batch, uint32_t members);
/* Of this one only a part, in these lanes (a bit for each), or it has come to nothing otherwise.
 * Room was made for that before: see gb_batches_prepare. */
void gb_batches_fail(struct goblin *store, uint64_t batch, uint32_t lanes);
/* Room to note one more that fails. 0 or -ENOMEM. */
int gb_batches_prepare(struct goblin *store);

static inline bool gb_batches_are_settled(const struct gb_batches *batches)
{
    return atomic_load(&batches->last) <= atomic_load(&batches->settled);
}

/* Whether a crash may take a record of this sequence back that belongs to a batch. */
static inline bool gb_batches_may_undo(const struct gb_batches *batches, uint64_t sequence)
{
    return sequence > atomic_load(&batches->settled) && !gb_batches_are_settled(batches);
}

/* What a call found, rather than laid, is to be as safe as that, and may be the work of a batch:
 * then all of that must be. Blocks: on the device. No lock is held. */
int gb_batches_secure(struct goblin *store, enum goblin_durability durability);

/* ---- settling -------------------------------------------------------------------------------- */

/* Settles every batch that has been laid. Blocks: on the device. No lock is held. */
int gb_batches_settle(struct goblin *store);
/* The cleaner's: if so much is unsettled that opening would take long, or much memory. */
int gb_batches_round(struct goblin *store);
/* Whether a writer should do that himself. */
bool gb_batches_overdue(struct goblin *store);

/* Lays what is to be said of batches that came to nothing, and says up to which one all are settled
 * as soon as everything has been synced. */
uint64_t gb_batches_ripe(struct goblin *store);

/* ---- opening --------------------------------------------------------------------------------- */

/* Reads the notes. */
int gb_batches_load(struct goblin *store);
/* The checkpoint knows of these. */
void gb_batches_load_checkpoint(struct goblin *store, uint64_t settled);

enum gb_verdict {
    GB_VERDICT_COUNTS,
    GB_VERDICT_VOID,
    GB_VERDICT_DROPS, /* as a delete of its key */
};

/* A record of the log with everything that belongs to it: notes it if it is a member or a VOID, and
 * says whether it counts. -ENOMEM. */
int gb_batches_replay(struct goblin *store, const struct gb_record *record, unsigned lane);

/* The log has been read. 1: batches that were taken to be whole are not: open again with what
 * `rejects` says then. 0: it is as it should be. `exact`: a checkpoint told of all there was. */
int gb_batches_judge(struct goblin *store, bool exact);

#endif
