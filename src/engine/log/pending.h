/*
 * The list of changes that a cache has acknowledged and may not have written (docs/adr/0031).
 *
 * Each lane has a ring of entries in the file PENDING, long enough for every record that its write
 * blocks can hold. The page cache keeps the file when the process dies, and the next open drops the
 * keys whose change the log lacks (recovery/unwritten.h). An entry is never taken back: its
 * sequence tells whether it still matters.
 */
#ifndef GB_ENGINE_PENDING_H
#define GB_ENGINE_PENDING_H

#include "engine/log/lane.h"

static inline bool gb_pending_is_kept(const struct goblin *store)
{
    return store->options.mode == GOBLIN_MODE_CACHE || store->options.never_stale;
}

/* Begins the list, once recovery has made use of the old one. A failure is logged. */
void gb_pending_open(struct goblin *store);
void gb_pending_close(struct goblin *store);

/* Whether a change that is acknowledged at this durability has to be listed. */
static inline bool gb_pending_wants(const struct goblin *store, enum goblin_durability durability)
{
    return store->pending.file != NULL &&
           gb_put_durability(store, durability) <= GOBLIN_DURABILITY_NONE;
}

/* Whether gb_pending_note can return without waiting. The lane is locked. */
bool gb_pending_has_room(const struct gb_lane *lane);

/* After the change's record has been committed, with the lane still locked. With `nowait` and the
 * option `defer_listing`, the entry stays in memory until goblin_list_changes. */
void gb_pending_note(struct gb_lane *lane, const void *key, size_t key_len, uint64_t sequence,
                     bool nowait);

/* Removes the lane's overflow mark if it no longer holds. The lane is locked. */
void gb_pending_keep(struct gb_lane *lane);

#endif
