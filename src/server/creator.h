/*
 * Records which command has created a store, where a later start chooses a default by that. The
 * record is the file CREATOR in each of the store's directories. A store without it keeps its
 * objects and its mode at every start.
 *
 * Blocks: on the drive.
 */
#ifndef GB_SERVER_CREATOR_H
#define GB_SERVER_CREATOR_H

#include <stdint.h>

#include <goblin/options.h>

/* The value is the file's only byte. */
enum gb_creator : uint8_t {
    GB_CREATOR_NONE = 0,
    GB_CREATOR_MEMCACHED = 'm', /* `goblin memcached`, whose caches start empty */
    /* `goblin serve`, when nothing has chosen the mode. The package's service creates such a cache
     * before its operator has added a Redis listener. */
    GB_CREATOR_SERVE = 's',
};

enum gb_creator gb_creator_read(const struct goblin_options *store);

/* Makes `creator` the record on each of the store's drives, or with GB_CREATOR_NONE removes it. A
 * directory without a drive is left without one. One that fails is skipped: any copy counts, and
 * the next start tries again. */
void gb_creator_write(const struct goblin_options *store, enum gb_creator creator);

/* The same before the store is created. The engine takes a directory with only this file for
 * empty. */
void gb_creator_prepare(const struct goblin_options *store, enum gb_creator creator);

#endif
