/*
 * Reduces the objects of a store with the packed index to their stubs, as a lack of memory would.
 * Tests with few objects would otherwise find nearly all of them in the arena.
 */
#ifndef GB_TESTS_STUBS_H
#define GB_TESTS_STUBS_H

#include <goblin/goblin.h>

/* Drops every item that the index can do without. With the hashed index there is none. */
void gb_stubs_drop_items(struct goblin *store);

#endif
