/* Which segment to empty next. */
#ifndef GB_ENGINE_VICTIM_H
#define GB_ENGINE_VICTIM_H

#include <stdbool.h>

#include "engine/core/store.h"

struct gb_victim {
    struct gb_segment *segment; /* marked as reclaiming */
    bool oldest;                /* of its lane: its tombstones guard against nothing any more */
    bool streaming;             /* a stream still writes to it: it is emptied, but not freed */
    bool evict;                 /* what has not been read leaves; else all that lives moves on */
};

/* What may be done to have a segment free. */
enum gb_effort {
    GB_EFFORT_SAVE,  /* only what lies in failing segments moves */
    GB_EFFORT_MOVE,  /* nothing that lives leaves */
    GB_EFFORT_ANY,   /* a cache also evicts if there is nothing to move */
    GB_EFFORT_EVICT, /* only that: there is no room to move things in */
};

/* False: no segment is worth it, or none can be emptied now. */
bool gb_victim_choose(struct goblin *store, enum gb_effort effort, struct gb_victim *victim);

/* Makes this segment the victim, whatever it gains. False: it cannot be emptied now. */
bool gb_victim_claim(struct goblin *store, struct gb_segment *segment, struct gb_victim *victim);

/* The space that store mode would gain from the segments worth collecting. Threads: any. */
uint64_t gb_victim_gains_bytes(struct goblin *store);

/* Segments marked `cramped` are passed over until this call. */
void gb_victim_retry_all(struct goblin *store);

/* Collecting the segment failed: it is tried again with back-off. `error` is what writers that wait
 * for space are told. */
void gb_victim_defer(struct goblin *store, struct gb_segment *segment, int error);
/* Errors have ended: all deferred segments may be tried at once. */
void gb_victim_forget_failures(struct goblin *store);
/* No victim was found: deferred segments whose turn has come are no longer a reason for that. */
void gb_victim_expire_errors(struct goblin *store);

/* Whether its records need not be looked at: nothing of it lives, and it guards against nothing
 * that is older. Either there is no such in its lane; or it holds no deletes, and whatever its
 * objects had replaced has been replaced again, or deleted, by records that are still there. Rooms
 * of streams are asked for by records elsewhere. */
bool gb_victim_is_outdated(const struct goblin *store, const struct gb_victim *victim);

/* Such segments, of which it is known that what replaced them is safe: they are marked as
 * reclaiming. Returns how many, `most` at the most. */
unsigned gb_victim_choose_others(struct goblin *store, struct gb_segment **others, unsigned most);

#endif
