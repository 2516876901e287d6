/*
 * Pins on the arena's blocks. A pinned block is not reused, so a reader may use an item's bytes
 * after it has left its RCU read-side section.
 *
 * Problem: Every get of more than 2 KiB pins a block, mostly for less than a microsecond. A count
 * in the block, and one of all pinned blocks, make the cores pass those cache lines around.
 *
 * Method: A reader has a few *slots* on a cache line of its own. Each names a block and counts the
 * reader's pins on it, without an atomic operation. The few threads that need to know, the clock
 * hand and the one that frees blocks, read all slots and mark those blocks. A reader without a free
 * slot takes a *shared* pin, which is counted in the block. So do the cleaner and all spans.
 *
 * Invariants: A slot is filled only inside a read-side section, so a scan after a grace period sees
 * it. Slots and shared pins together hold at most a quarter of the allowed blocks: a slot is filled
 * only if that quarter has space for the slots of all readers.
 *
 * Threads: any; a struct gb_pin_slots belongs to the thread of its reader.
 */
#ifndef GB_ENGINE_ARENA_PINS_H
#define GB_ENGINE_ARENA_PINS_H

#include "engine/index/arena.h"

/* Returns the slots for a new reader, or NULL if it must do with shared pins. */
struct gb_pin_slots *gb_arena_pins_open(struct gb_arena *arena);
/* Gives the slots back, and ends their pins. Accepts NULL. */
void gb_arena_pins_close(struct gb_arena *arena, struct gb_pin_slots *slots);

/* Pins the block that contains `place`. Call it inside the read-side section in which the item was
 * found. `slots` may be NULL. Returns false if too many other blocks are pinned. */
bool gb_arena_pin(struct gb_arena *arena, struct gb_pin_slots *slots, uint64_t place);
/* Adds a pin to a block that the caller has pinned with the same `slots`. */
void gb_arena_pin_again(struct gb_arena *arena, struct gb_pin_slots *slots, uint64_t place);
/* Returns whether the block has a pin in `slots`, or a shared one. */
bool gb_arena_has_pin(struct gb_arena *arena, struct gb_pin_slots *slots, uint64_t place);
/* Ends one pin that was taken with the same `slots`. */
void gb_arena_unpin(struct gb_arena *arena, struct gb_pin_slots *slots, uint64_t place);

/* Returns the number of pinned blocks. One that several readers have in a slot counts for each. */
uint32_t gb_arena_pins_count(const struct gb_arena *arena);

/* Marks the blocks that are in a slot now, for gb_block_is_pinned. */
void gb_arena_pins_scan_locked(struct gb_arena *arena);

/* Returns whether the block has a shared pin, or was in a slot at the last scan. The caller holds
 * the arena's lock. The acquire load pairs with the release in gb_arena_unpin. */
static inline bool gb_block_is_pinned(const struct gb_arena *arena, const struct gb_block *block)
{
    return atomic_load_explicit(&block->pins, memory_order_acquire) > 0 ||
           block->slot_scan == arena->slot_scans;
}

/* Returns whether the block entered limbo by the stamp `before` and has no pins. */
static inline bool gb_block_is_releasable(const struct gb_arena *arena,
                                          const struct gb_block *block, uint64_t before)
{
    return block->state == GB_BLOCK_LIMBO && block->stamp <= before &&
           !gb_block_is_pinned(arena, block);
}

#endif
