/*
 * Spans: items that are too large for an arena block (ADR 33).
 *
 * A span holds one item in a range of addresses of its own, behind the arena's blocks. It has an
 * entry in the table of blocks, that of its first address, and lives as a block does: it is pinned,
 * walked and freed after a grace period. It counts against the arena's share by its pages.
 */
#ifndef GB_ENGINE_SPAN_H
#define GB_ENGINE_SPAN_H

#include "engine/index/arena.h"

/* The largest footprint of a span: a fifth of the arena, so that a reader can always pin it. */
uint32_t gb_arena_span_most(const struct gb_arena *arena);

/* Blocks of the arena's share that a span of `bytes` takes at most. */
uint32_t gb_arena_span_blocks(const struct gb_arena *arena, uint32_t bytes);

/* Opens a span, leaving `reserve` blocks allowed to others. Returns its place, or 0. It is sealed,
 * and has one filler. */
uint64_t gb_arena_span_open(struct gb_arena *arena, uint32_t bytes, uint32_t reserve);

/* Ends the walk of a span whose item stays where it is. */
void gb_arena_span_keep(struct gb_arena *arena, uint32_t number);

/* As gb_arena_release, which calls it. Returns spans freed. */
uint32_t gb_arena_span_release(struct gb_arena *arena, uint64_t before);

#endif
