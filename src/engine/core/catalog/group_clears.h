/*
 * Empties one group of keys without a walk (ADR 59).
 *
 * Problem: Unlike a clear of the store (cleared.h), this cannot reset the accounts or replace the
 * tree, because other groups share them.
 *
 * Method: Under all lanes, the clear draws a sequence number, saves it in the file CLEARS, and then
 * publishes it. An object of the group with a lower sequence is a *leftover*. It stays in the index
 * and in every account except its group's counts. Lookups without a lock ignore it. Lookups with a
 * lock, walks and the clock hand remove it. The *sweep* is a walk that goes round the catalog until
 * no leftover remains. The file is kept for good, so a removal needs no tombstone, and recovery
 * loads no leftover.
 *
 * Invariants: The catalog returns no leftover. An object gets a new sequence only after a lookup
 * under its lane's lock, so a leftover never gets one. `leftovers` is exact: it rises under all
 * lanes and the exclusive lock of cleared.h, and falls under a lane or the shared lock.
 */
#ifndef GB_ENGINE_GROUP_CLEARS_H
#define GB_ENGINE_GROUP_CLEARS_H

#include "engine/core/catalog/catalog.h"

enum gb_clears_file {
    GB_CLEARS_FILE_UNUSED, /* no group has been cleared, and the file may not exist */
    GB_CLEARS_FILE_BEHIND, /* a published clear may not be durable */
    GB_CLEARS_FILE_SAVED,
};

/* The published sequences are in struct gb_cleared, which every lookup reads anyway. */
struct gb_group_clears {
    pthread_mutex_t lock;             /* held throughout a clear; comes before the lanes */
    _Atomic enum gb_clears_file file; /* changes under `lock` */
    _Atomic uint64_t leftovers;
    pthread_mutex_t sweep_lock; /* guards `cursor`; between `lock` and the buckets */
    struct gb_catalog_cursor cursor;
};

/* ---- group_clears.c -------------------------------------------------------------------------- */

void gb_group_clears_init(struct gb_group_clears *clears);
void gb_group_clears_fini(struct gb_group_clears *clears);

/* Lets the next sweep begin at the group's keys, unless one is under way. Hold no lane. */
void gb_group_clears_aim_sweep(struct goblin *store, unsigned group);
/* Turns the group's objects into leftovers. The caller has held all lanes since it drew
 * `sequence`. */
void gb_group_clears_publish(struct goblin *store, unsigned group, uint64_t sequence);
/* Continues the sweep for some thousand keys. Returns false if there was no leftover.
 * Threads: any that holds no bucket. */
bool gb_group_clears_sweep(struct goblin *store);
/* The same for a write that lacks memory, and then tries again: it removes only a few. */
bool gb_group_clears_sweep_for_write(struct goblin *store);

/* ---- group_clears_file.c --------------------------------------------------------------------- */

/* Publishes the clears that any drive has saved. The catalog must be empty. Returns 0, or an error
 * that is explained in `error`. */
int gb_group_clears_load(struct goblin *store, struct goblin_error *error);
/* Durably saves the published clears, and one of `group` at `sequence` unless that is 0. Returns 0
 * if any drive has them, or an error. The caller holds `lock`. */
int gb_group_clears_save_locked(struct goblin *store, unsigned group, uint64_t sequence);
/* Saves the published clears if the file is behind, unless a clear is under way. Returns 0 or an
 * error. */
int gb_group_clears_persist(struct goblin *store);
/* The same, but waits for such a clear. Call it before reporting anything as durable that may rest
 * on the absence of a cleared object. Hold no lane. */
int gb_group_clears_make_durable(struct goblin *store);

#endif
