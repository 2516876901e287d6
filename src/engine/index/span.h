/*
 * Spans: memory for items that are too large for an arena block (ADR 33).
 *
 * A span holds one item. It covers consecutive block-sized slots in the address range that follows
 * the arena's blocks, and is described by the block table's entry for its first slot. Like a block,
 * a span is pinned, walked and freed after a grace period. Only the pages that it needs, not its
 * whole slots, count against the arena's memory.
 */
#ifndef GB_ENGINE_SPAN_H
#define GB_ENGINE_SPAN_H

#include "engine/index/arena.h"

/* Returns the largest footprint that a span may have, or 0 if the arena has no span slots. The
 * limit is at most a fifth of the arena, so that a reader can always pin a span. */
uint32_t gb_arena_span_max(const struct gb_arena *arena);

/* Returns the maximum number of allowed blocks that a span of `bytes` uses up. */
uint32_t gb_arena_span_blocks(const struct gb_arena *arena, uint32_t bytes);

/* Allocates a span of `bytes`, leaving `reserve` of the allowed blocks for other users. Returns its
 * place, or 0 on failure. The span starts sealed, with `fillers` at 1, so that it is not walked
 * while the caller fills in the item. */
uint64_t gb_arena_span_open(struct gb_arena *arena, uint32_t bytes, uint32_t reserve);

/* Ends the walk of a span whose item stays in place, and seals the span again. */
void gb_arena_span_keep(struct gb_arena *arena, uint32_t number);

/* Frees the spans in limbo, on behalf of gb_arena_release. Returns their number. */
uint32_t gb_arena_span_release(struct gb_arena *arena, uint64_t before);

#endif
