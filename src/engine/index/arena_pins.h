/*
 * Lets readers *pin* blocks of the arena, the memory that holds the objects' keys and cached bytes
 * (arena.h). Readers find an object without a lock, inside an RCU read-side section, and its block
 * is not reused before that section ends. A pinned block is not reused either, so a reader may use
 * the bytes after it has left the section.
 *
 * Problem: Every get of more than 2 KiB pins a block, mostly for less than a microsecond. If each
 * pin changed a count in the block and a count of all pinned blocks, the cores would keep passing
 * those cache lines around.
 *
 * Method: A reader has a few *slots* on a cache line of its own. Each slot names a block and counts
 * the reader's pins on it, without an atomic read-modify-write. Few threads need to know about
 * pins: the one that chooses a block to empty (the clock hand of residency.h), and the one that
 * frees blocks. They *scan* the slots of all readers, and mark the blocks that they find there.
 *
 * A reader without a free slot takes a *shared* pin instead, which is counted in the block. The
 * cleaner thread uses only shared pins. So do all pins on a *span*, the memory of one object that
 * is larger than a block.
 *
 * Invariants: A slot is filled only inside a read-side section, so a scan after an RCU grace period
 * sees it. Slots and shared pins together hold at most a quarter of the blocks that the arena may
 * use: a slot is filled only if that quarter has space for the slots of all readers.
 *
 * Threads: any; a struct gb_pin_slots belongs to the thread of its reader.
 */
#ifndef GB_ENGINE_ARENA_PINS_H
#define GB_ENGINE_ARENA_PINS_H

#include "engine/index/arena.h"

/* Returns the slots for a new reader, or NULL if none are left and it must use shared pins. */
struct gb_pin_slots *gb_arena_pins_open(struct gb_arena *arena);
/* Gives the slots back, and ends their pins. Accepts NULL. */
void gb_arena_pins_close(struct gb_arena *arena, struct gb_pin_slots *slots);

/* Pins the block that contains `place`, an object's byte offset in the arena. Call it inside the
 * read-side section in which the object was found. `slots` may be NULL. Returns false if too many
 * other blocks are pinned. */
bool gb_arena_pin(struct gb_arena *arena, struct gb_pin_slots *slots, uint64_t place);
/* Adds a pin to a block that the caller has pinned with the same `slots`. */
void gb_arena_pin_again(struct gb_arena *arena, struct gb_pin_slots *slots, uint64_t place);
/* Returns whether the block has a pin in `slots`, or a shared one. */
bool gb_arena_has_pin(struct gb_arena *arena, struct gb_pin_slots *slots, uint64_t place);
/* Ends one pin that was taken with the same `slots`. */
void gb_arena_unpin(struct gb_arena *arena, struct gb_pin_slots *slots, uint64_t place);

/* Returns the number of pinned blocks. A block in the slots of several readers counts once for
 * each. */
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

/* Returns whether the block may be freed: it has no pins, and it entered *limbo*, where an emptied
 * block waits for a grace period, no later than the stamp `before`. */
static inline bool gb_block_is_releasable(const struct gb_arena *arena,
                                          const struct gb_block *block, uint64_t before)
{
    return block->state == GB_BLOCK_LIMBO && block->stamp <= before &&
           !gb_block_is_pinned(arena, block);
}

#endif
