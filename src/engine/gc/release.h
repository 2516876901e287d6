/*
 * Freeing segments that garbage collection has emptied.
 *
 * Whatever replaces a segment's records must be durable before its headers are wiped, and the wipe
 * must be durable before the slot is used again. Until then the segment counts as part of the log,
 * so the tombstones that guard against it stay. A step that fails is repeated later; nothing is
 * moved twice for it.
 *
 * Threads: the cleaner.
 */
#ifndef GB_ENGINE_RELEASE_H
#define GB_ENGINE_RELEASE_H

#include "engine/gc/victim.h"
#include "engine/log/headers.h"

/* Victims that share their syncs. */
struct gb_emptied_group {
    struct gb_emptied {
        struct gb_victim victim;
        bool moved; /* something out of it */
        int fault;
    } some[GB_WIPES_MAX / 2];
    unsigned count;
};

/* Frees those whose records can be made durable elsewhere, and defers the others. Returns 1, or the
 * error if it got nowhere. */
int gb_release_group(struct goblin *store, struct gb_emptied_group *group);

/* Frees what was emptied and is not read any more. Returns how many segments. */
uint32_t gb_release_drained(struct goblin *store);

#endif
