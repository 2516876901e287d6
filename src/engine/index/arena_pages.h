/* The part of arena_pages.c that only arena.c uses. arena.h declares the rest. */
#ifndef GB_ENGINE_ARENA_PAGES_H
#define GB_ENGINE_ARENA_PAGES_H

#include "engine/index/arena.h"

/* Returns the alignment that the arena's base needs for huge pages, or 0 if it will use none. */
size_t gb_arena_pages_alignment(const struct gb_arena *arena);

/* Initializes arena->pages, once the range is mapped. */
void gb_arena_pages_init(struct gb_arena *arena);

/* Takes a free block, preferably one that has memory. Returns GB_NO_BLOCK if there is none. */
uint32_t gb_arena_pages_take_locked(struct gb_arena *arena);

/* Adds a block that has left limbo to the free blocks. */
void gb_arena_pages_give_locked(struct gb_arena *arena, uint32_t number);

#endif
