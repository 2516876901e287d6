/*
 * Keeps a cache from serving stale keys when several independent caches share a key space
 * (docs/adr/0065). Redis Cluster hashes each key to one of 16,384 *slots*. The *slot map* is a file
 * that gives each slot to one cache, and has a *generation* that rises with each change
 * (proto/redis/slots.h).
 *
 * Problem: Servers do not talk to each other. While a slot is on another server, its keys change
 * there, so the copies here become stale. A kill may come at any moment, and a server may miss a
 * map.
 *
 * Method: With a new map, the server at once stops serving the slots that it loses. If it has
 * skipped a generation, it stops serving all slots, because the missed map may have given any of
 * them to another server. A background job then *cleans* the store: it deletes every key outside
 * the served slots, and syncs. Only then are the gained slots served, and added to the *record*, a
 * file from which the next start learns which slots have current keys (slot_record.h).
 *
 * For example, a server with slots A and B gets a map with B and C. It keeps serving B, redirects
 * A, and lets the commands for C wait until the keys of both A and C are gone.
 *
 * Invariant: The keys of a served slot were written since this server last gained it.
 *
 * Threads: the first event loop, unless stated.
 */
#ifndef GB_SERVER_SLOT_MANAGER_H
#define GB_SERVER_SLOT_MANAGER_H

#include "server/backend/backend.h"

struct gb_slot_manager;

/* Reads the map. Borrows `path`. Errors: those of gb_slots_load; -ENOMEM. */
int gb_slot_manager_create(struct gb_slot_manager **out, const char *path,
                           struct goblin_error *error);
/* Checks that the server may start with the map, and writes nothing. The store must be a cache, the
 * map must be the recorded one or newer, and a cache that has keys must not be missing from the map
 * by mistake. The server's line in the map is the first that has one of `addresses`, which are
 * borrowed and end with NULL. Errors: GOBLIN_EOPTION. */
int gb_slot_manager_check(struct gb_slot_manager *manager, const struct gb_context *context,
                          const char *const *addresses, bool has_objects,
                          struct goblin_error *error);
/* Makes the same check, begins to serve the slots whose keys are current, and schedules a cleaning.
 * Call it before the loops start. Errors: also those of writing the record. */
int gb_slot_manager_start(struct gb_slot_manager *manager, struct gb_loop *loop,
                          const char *const *addresses, struct goblin_error *error);
/* Reads the map again, and applies it if it is newer. If it is invalid, logs that and keeps the old
 * one. */
void gb_slot_manager_reload(struct gb_slot_manager *manager);
/* Starts no further step of a cleaning. For a shutdown. */
void gb_slot_manager_stop(struct gb_slot_manager *manager);
void gb_slot_manager_destroy(struct gb_slot_manager *manager); /* takes NULL */

/* Returns the map, which is valid until the unlock. Sets *own to this server's position in it plus
 * one, or to 0 if it is not listed. Threads: any. */
const struct gb_slot_map *gb_slot_manager_lock(struct gb_slot_manager *manager, unsigned *own);
void gb_slot_manager_unlock(struct gb_slot_manager *manager);
/* Returns whether a cleaning is pending, so that the store's count of keys may include those of
 * slots that are not served. Threads: any. */
bool gb_slot_manager_is_cleaning(const struct gb_slot_manager *manager);

#endif
