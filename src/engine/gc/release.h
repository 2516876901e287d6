/*
 * Frees the segments that garbage collection has emptied.
 *
 * The records that replace a segment's contents must be durable before its headers are wiped, and
 * the wipe must be durable before the slot is reused. Until then the segment counts as part of the
 * log, so the tombstones that override its records are kept. A step that fails is repeated later,
 * without moving any record twice.
 *
 * Threads: the cleaner.
 */
#ifndef GB_ENGINE_RELEASE_H
#define GB_ENGINE_RELEASE_H

#include "engine/gc/victim.h"
#include "engine/log/headers.h"

/* Emptied victims that are freed together, to share their syncs (ADR 20). */
struct gb_emptied_group {
    struct gb_emptied {
        struct gb_victim victim;
        bool moved; /* records were copied out of it, and may not be durable yet */
        int error;  /* keeps it in the log; 0: none */
    } entries[GB_WIPES_MAX / 2];
    unsigned count;
};

/* Syncs the records that replace the group's victims or were moved out of them, and sets each
 * entry's error. */
void gb_release_sync(struct goblin *store, struct gb_emptied_group *group);

/* Frees each victim of a synced group once no request reads it. A victim with an error stays in the
 * log and is deferred. Obsolete segments are freed along with the group. Returns 1, or the first
 * error if every victim has one. */
int gb_release_group(struct goblin *store, struct gb_emptied_group *group);

/* Wipes and frees the emptied segments that no request reads any more. Returns how many became
 * free. */
uint32_t gb_release_drained(struct goblin *store);

#endif
