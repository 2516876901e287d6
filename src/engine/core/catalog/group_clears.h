/*
 * Deletes all objects of one *group* of keys without visiting them (ADR 59). A group is one of a
 * store's 16 key spaces (<goblin/groups.h>), such as a Redis database. This implements
 * goblin_group_clear, and so the FLUSHDB of Redis.
 *
 * Terms: The *catalog* is the store's index of objects in RAM (catalog.h). Every record that is
 * written gets a rising *sequence* number. A *lane* is one of the logs to which writers append, and
 * a change of a key holds the lock of that key's lane.
 *
 * Problem: A clear of the whole store (cleared.h) resets all counts of objects, memory and space,
 * and replaces the tree of keys. A clear of one group cannot, because the other groups share those.
 *
 * Method: With all lanes locked, the clear draws a sequence number, saves it in the file CLEARS,
 * and then *publishes* it to lookups. An object of the group with a lower sequence is now a
 * *leftover*. It stays in the index and in every count except those of its group. Lookups without a
 * lock ignore it. Lookups with a lock, walks over the catalog, and the clock hand that frees memory
 * (residency.h) remove it. The *sweep* is a walk that circles the catalog until no leftover
 * remains. The file is kept permanently, so removing a leftover needs no delete record in the log,
 * and recovery loads no leftover.
 *
 * Invariants: The catalog returns no leftover. An object gets a new sequence only after a lookup
 * under its lane's lock, so a leftover never gets one. The count `leftovers` is exact: it rises
 * under the locks of all lanes and the exclusive lock of cleared.h, and falls under the lock of one
 * lane or the shared lock of cleared.h.
 */
#ifndef GB_ENGINE_GROUP_CLEARS_H
#define GB_ENGINE_GROUP_CLEARS_H

#include "engine/core/catalog/catalog.h"

/* The state of the file CLEARS. */
enum gb_clears_file {
    GB_CLEARS_FILE_UNUSED, /* no group has been cleared, and the file may not exist */
    GB_CLEARS_FILE_BEHIND, /* a published clear may not be durable */
    GB_CLEARS_FILE_SAVED,  /* every published clear is durable */
};

/* The published sequences are in struct gb_cleared, which every lookup reads anyway. */
struct gb_group_clears {
    pthread_mutex_t lock;             /* held throughout a clear; taken before lane locks */
    _Atomic enum gb_clears_file file; /* changes under `lock` */
    _Atomic uint64_t leftovers;       /* how many remain in the catalog */
    pthread_mutex_t sweep_lock;       /* guards `cursor`; taken after `lock`, before bucket locks */
    struct gb_catalog_cursor cursor;  /* where the sweep continues */
};

/* ---- group_clears.c -------------------------------------------------------------------------- */

void gb_group_clears_init(struct gb_group_clears *clears);
void gb_group_clears_fini(struct gb_group_clears *clears);

/* Lets the next sweep begin at the group's keys, unless a sweep is unfinished. The caller must hold
 * no lane's lock. */
void gb_group_clears_aim_sweep(struct goblin *store, unsigned group);
/* Turns the group's objects into leftovers. The caller has held the locks of all lanes since it
 * drew `sequence`. */
void gb_group_clears_publish(struct goblin *store, unsigned group, uint64_t sequence);
/* Continues the sweep for some thousand keys. Returns false if there was no leftover.
 * Threads: any that holds no lock of an index bucket. */
bool gb_group_clears_sweep(struct goblin *store);
/* Like gb_group_clears_sweep, but removes only a few leftovers. It is for a write that lacks memory
 * and will try again. */
bool gb_group_clears_sweep_for_write(struct goblin *store);

/* ---- group_clears_file.c --------------------------------------------------------------------- */

/* Publishes the clears that any drive has saved. The catalog must be empty. Returns 0, or an error
 * that is explained in `error`. */
int gb_group_clears_load(struct goblin *store, struct goblin_error *error);
/* Durably saves the published clears. Unless `sequence` is 0, it also saves a new clear of `group`
 * at that sequence. Returns 0 if any drive has saved them, or an error. The caller holds `lock`. */
int gb_group_clears_save_locked(struct goblin *store, unsigned group, uint64_t sequence);
/* Saves the published clears if they may not be durable. Does nothing while another thread holds
 * `lock`. Returns 0 or an error. */
int gb_group_clears_persist(struct goblin *store);
/* Like gb_group_clears_persist, but waits for `lock`. Call it before reporting anything as durable
 * that may depend on the absence of a cleared object. The caller must hold no lane's lock. */
int gb_group_clears_make_durable(struct goblin *store);

#endif
