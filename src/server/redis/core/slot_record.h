/*
 * The file SLOTS in each directory of a cache that runs under a slot map (slot_manager.h). It lists
 * the Redis Cluster slots whose stored keys are current, so that a restart knows which keys it must
 * delete. An object in the cache could not hold this list, because it could be evicted.
 * docs/internals/server-format.md defines the bytes.
 *
 * Blocks: on the drives.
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

/* Returns the newest record of the store's directories. If all are damaged, it keeps no slot. */
struct gb_slot_record gb_slot_record_read(const struct gb_context *context, bool *is_found);
/* Replaces the record durably, on all drives that work. Returns a negative errno if none does. */
int gb_slot_record_write(const struct gb_context *context, const struct gb_slot_record *record);

#endif
