/*
 * The cursors of SCAN with the packed index. A client needs a number below 2^53, but a scan
 * continues after a key, so a table of limited size has the keys. A cursor can be used again. Those
 * that have been used are forgotten first, so that a quick scan does not end a slow one.
 *
 * Threads: any.
 */
#ifndef GB_SERVER_CURSORS_H
#define GB_SERVER_CURSORS_H

#include <stdatomic.h>

#include <goblin/groups.h>

struct gb_redis_cursors;

struct gb_redis_cursors *gb_cursors_create(void); /* NULL: no memory */
void gb_cursors_destroy(struct gb_redis_cursors *cursors);

/* Returns a new cursor, or 0 if there is no memory. */
uint64_t gb_cursors_save(struct gb_redis_cursors *cursors, struct goblin_slice key, int64_t now_ms);
/* Returns the length of the cursor's key, or 0 if it is unknown. */
size_t gb_cursors_load(struct gb_redis_cursors *cursors, uint64_t cursor,
                       unsigned char key[GOBLIN_KEY_MAX]);
/* Returns the cursor of the scan from which RANDOMKEY draws, with either index. */
_Atomic uint64_t *gb_cursors_random(struct gb_redis_cursors *cursors, unsigned database);

#endif
