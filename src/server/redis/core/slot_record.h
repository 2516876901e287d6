/*
 * Reads and writes the file SLOTS, from which a restarted cache learns which keys it can trust.
 *
 * Redis Cluster hashes each key to one of 16,384 *slots*. A *slot map* divides them among
 * independent caches, and has a *generation* that rises with each change (slot_manager.h). While a
 * slot belongs to another cache, its keys change there, so any copies here become stale. The
 * *record* in SLOTS lists the slots whose stored keys are *current*, that is, not stale. For
 * example, a cache that regains slot 7 sets its bit only after it has deleted the old keys of slot
 * 7. If it is killed before that, the next start finds the bit clear, and deletes them.
 *
 * An object in the cache could not hold this list, because it could be evicted. Each of the store's
 * directories, normally one for each drive, has a copy. docs/internals/server-format.md defines the
 * bytes.
 *
 * Blocks: both functions wait for the drives.
 */
#ifndef GB_SERVER_SLOT_RECORD_H
#define GB_SERVER_SLOT_RECORD_H

#include "proto/redis/slots.h"
#include "server/loop/context.h"

struct gb_slot_record {
    uint64_t generation;           /* of the last map; 0: there is no record */
    uint64_t hash;                 /* of that map */
    uint64_t kept[GB_SLOTS_WORDS]; /* a bit for each slot whose keys are current */
};

/* Returns the valid copy with the highest generation. If there is none, the result is zero, and so
 * has no current slot. *is_found is false only if no directory has the file, valid or not. */
struct gb_slot_record gb_slot_record_read(const struct gb_context *context, bool *is_found);
/* Replaces the record durably, on all drives that work. Returns a negative errno if none does. */
int gb_slot_record_write(const struct gb_context *context, const struct gb_slot_record *record);

#endif
