/*
 * The arena: the memory that holds all items. It is one reserved address range, divided into blocks
 * of equal size. This module manages the blocks; residency.c decides which block to reclaim and
 * which of its items to keep. The top of arena.c describes the method.
 *
 * A *place* is an item's byte offset from the arena's base. A block passes through these states:
 *
 *     free -> open -> sealed -> walking -> limbo -> free
 *
 * The blocks are followed by block-sized slots for spans (span.h), which use the same table of
 * struct gb_block and the same states.
 *
 * Threads: any. `lock` guards the block states and the free lists; `live`, `pins` and `fillers` are
 * atomics. Each cursor is guarded by a lock that its owner chooses.
 */
#ifndef GB_ENGINE_ARENA_H
#define GB_ENGINE_ARENA_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

#include "engine/index/item_make.h"

enum gb_block_state {
    GB_BLOCK_FREE,
    /* A cursor allocates items in the block. */
    GB_BLOCK_OPEN,
    /* The block takes no more items. */
    GB_BLOCK_SEALED,
    /* The clock hand is moving the live items out. */
    GB_BLOCK_WALKING,
    /* No item is live, but readers may remain until an RCU grace period and all pins have ended. */
    GB_BLOCK_LIMBO,
};

enum gb_block_kind {
    GB_BLOCK_HOT,  /* new items, and moved items that keep more than the minimum head */
    GB_BLOCK_COLD, /* moved items that keep at most the minimum head */
};

struct gb_block {
    /* Totals of the block's live items, those that an index slot points to: resident payload bytes
     * in the upper 32 bits, footprint in the lower 32. They share a word so that adding or removing
     * an item is one atomic operation. goblin_stats adds up all blocks. */
    _Atomic uint64_t live;
    _Atomic uint32_t pins; /* shared pins: see arena_pins.h */
    /* Promotions and writes that have an unpublished item in the block. The block is not walked
     * until this count is 0. */
    _Atomic uint32_t fillers;
    _Atomic int32_t fixed_correction; /* see gb_block_fixed_bytes */
    uint32_t fill;                    /* bytes allocated; set when the block is sealed */
    uint32_t next_free;
    uint32_t length; /* slots that a span covers; 1 for a block */
    uint8_t state;
    uint8_t kind;
    /* The block's memory was returned to the system, and the block has not been opened since. */
    bool bare;
    bool huge;          /* the block begins a group that allows huge pages: see arena_pages.c */
    uint64_t stamp;     /* orders the blocks by when they were sealed or entered limbo */
    uint64_t slot_scan; /* the arena's `slot_scans` when the block was last found in a slot */
};

#define GB_NO_BLOCK UINT32_MAX

/* The free blocks, and which blocks have memory: see arena_pages.c. */
struct gb_arena_pages {
    uint32_t free_head; /* a stack of the free blocks that have memory, linked by `next_free` */
    uint32_t free_count;
    uint32_t bare_count;
    uint32_t lowest_bare;  /* GB_NO_BLOCK: none */
    uint32_t backed_end;   /* no block from this one on has memory */
    uint32_t prefaulted;   /* first block that has not been prefaulted */
    uint32_t group_blocks; /* blocks in a group; 0: blocks share no huge pages */
};

#define GB_PIN_SLOTS         4u
#define GB_PIN_READERS_MAX   64u
#define GB_ARENA_APART_BYTES 96u /* between fields that different cores write */

/* The slots of one reader: see arena_pins.h. Only that reader writes the two arrays. */
struct gb_pin_slots {
    unsigned char padding[GB_ARENA_APART_BYTES - sizeof(uint32_t)];
    bool is_open; /* guarded by the arena's lock */
    _Atomic uint32_t blocks[GB_PIN_SLOTS];
    _Atomic uint32_t pins[GB_PIN_SLOTS]; /* 0: the slot is free */
};

struct gb_arena {
    unsigned char *base;
    uint64_t reserved_bytes;
    uint32_t block_bytes;
    unsigned block_shift;
    uint32_t block_count;    /* blocks in the reserved range */
    uint32_t span_slots;     /* slots after the blocks; 0 if the address space is limited */
    uint32_t min_head_bytes; /* an item with more resident bytes counts as promoted */
    bool holds_all_keys;     /* false: only items with extents need to stay in the arena */
    struct gb_block *blocks;

    pthread_mutex_t lock;
    struct gb_arena_pages pages;
    uint32_t never_used; /* first block that has never been opened */
    /* Memory of all spans, in whole pages. */
    uint64_t span_bytes;
    _Atomic uint32_t span_end; /* first span slot that has never been used */
    uint64_t next_stamp;
    _Atomic uint32_t allowed; /* blocks that the memory budget allows */
    _Atomic uint32_t used;    /* blocks that are not free, plus span_bytes in blocks */
    _Atomic uint32_t limbo;   /* blocks in limbo; a span counts as one */
    _Atomic uint32_t pinned;  /* blocks with shared pins; a span counts by its length */

    uint64_t slot_scans;          /* counts from 1, so that a new block is not marked */
    _Atomic uint32_t readers_end; /* no slots from this one on are open; set under `lock` */
    struct gb_pin_slots readers[GB_PIN_READERS_MAX];

    /* Many puts change this, and every get reads the fields that follow the arena in the store. */
    unsigned char padding_before[GB_ARENA_APART_BYTES];
    _Atomic uint64_t promoted_bytes;
    unsigned char padding_after[GB_ARENA_APART_BYTES];
};

/* Reserves `reserve` bytes of address space, a multiple of block_bytes, without touching any
 * memory. Returns 0 or -ENOMEM. */
int gb_arena_init(struct gb_arena *arena, uint64_t reserve, uint32_t block_bytes);
void gb_arena_fini(struct gb_arena *arena);

static inline struct gb_item *gb_arena_item(const struct gb_arena *arena, uint64_t place)
{
    return (struct gb_item *)(void *)(arena->base + place);
}

static inline uint64_t gb_arena_place(const struct gb_arena *arena, const struct gb_item *item)
{
    return (uint64_t)((const unsigned char *)item - arena->base);
}

static inline bool gb_arena_contains(const struct gb_arena *arena, const struct gb_item *item)
{
    return (uintptr_t)item - (uintptr_t)arena->base < arena->reserved_bytes;
}

static inline struct gb_block *gb_arena_block(struct gb_arena *arena, uint64_t place)
{
    return &arena->blocks[place >> arena->block_shift];
}

static inline bool gb_arena_is_span(const struct gb_arena *arena, uint32_t number)
{
    return number >= arena->block_count;
}

/* ---- allocating items ----------------------------------------------------------------------- */

/* A bump allocator with up to two open blocks: the current block, and the previous one (the *gap*
 * block), whose unused end can still take smaller items. */
struct gb_cursor {
    uint32_t block; /* GB_NO_BLOCK: none */
    uint32_t fill;
    uint32_t gap_block;
    uint32_t gap_fill;
    bool in_gap;  /* the last allocation came from the gap block */
    uint8_t kind; /* enum gb_block_kind */
};

#define GB_CURSOR_BLOCKS 2u

static inline void gb_cursor_init(struct gb_cursor *cursor, enum gb_block_kind kind)
{
    *cursor =
        (struct gb_cursor){.block = GB_NO_BLOCK, .gap_block = GB_NO_BLOCK, .kind = (uint8_t)kind};
}

/* Returns the footprint of the largest item that fits in a block. */
uint32_t gb_arena_item_max(const struct gb_arena *arena);

/* Returns the bytes left in the cursor's current block. */
static inline uint32_t gb_cursor_space(const struct gb_arena *arena, const struct gb_cursor *cursor)
{
    return cursor->block == GB_NO_BLOCK ? 0 : arena->block_bytes - cursor->fill;
}

static inline bool gb_cursor_fits_gap(const struct gb_arena *arena, const struct gb_cursor *cursor,
                                      uint32_t bytes)
{
    return cursor->gap_block != GB_NO_BLOCK && bytes <= arena->block_bytes - cursor->gap_fill;
}

/* Returns whether an item of `bytes` fits in the current block or in the gap block. */
static inline bool gb_cursor_fits(const struct gb_arena *arena, const struct gb_cursor *cursor,
                                  uint32_t bytes)
{
    return bytes <= gb_cursor_space(arena, cursor) || gb_cursor_fits_gap(arena, cursor, bytes);
}

#define GB_RENEW_FORCED UINT32_MAX

/* Gives the cursor a new current block. The old current block becomes the gap block, and the old
 * gap block is sealed. At least `reserve` of the allowed blocks are left for other users. With
 * GB_RENEW_FORCED the arena may exceed `allowed` by a few blocks: the clock hand needs them to move
 * items into. Returns false if no block is available; the cursor then has no current block. */
bool gb_cursor_renew(struct gb_arena *arena, struct gb_cursor *cursor, uint32_t reserve);

/* These seal the cursor's gap block, or both its blocks. */
void gb_cursor_seal_gap(struct gb_arena *arena, struct gb_cursor *cursor);
void gb_cursor_seal(struct gb_arena *arena, struct gb_cursor *cursor);

/* Allocates `bytes`, which must be a multiple of 8 and fit (gb_cursor_fits). Returns the place. */
uint64_t gb_cursor_alloc(struct gb_arena *arena, struct gb_cursor *cursor, uint32_t bytes);

/* Undoes the cursor's last allocation. The item must never have been published in the index. */
void gb_cursor_undo_alloc(struct gb_cursor *cursor, uint32_t bytes);

/* ---- live items ----------------------------------------------------------------------------- */

/* Returns the total footprint of the block's live items. */
static inline uint32_t gb_block_live(const struct gb_block *block)
{
    return (uint32_t)atomic_load_explicit(&block->live, memory_order_relaxed);
}

/* Returns about the bytes that the block's items would take if all were cut. */
uint32_t gb_block_fixed_bytes(const struct gb_arena *arena, const struct gb_block *block);

/* Adds up the footprints and the resident payload bytes of all live items. */
void gb_arena_count(const struct gb_arena *arena, uint64_t *live_bytes, uint64_t *resident_bytes);

/* Count an item as live when an index slot is pointed at it, and as dead when the slot no longer
 * points to it. The caller holds the item's bucket lock. */
void gb_arena_add_live(struct gb_arena *arena, const struct gb_item *item);
void gb_arena_remove_live(struct gb_arena *arena, const struct gb_item *item);

/* Adds `change` (1 or -1) to the fillers of the item's block. The clock hand skips a block with
 * fillers, which protects an item that is not in the index yet. */
static inline void gb_arena_hold(struct gb_arena *arena, const struct gb_item *item, int32_t change)
{
    struct gb_block *block = gb_arena_block(arena, gb_arena_place(arena, item));
    GB_DEV_ASSERT(change > 0 || atomic_load(&block->fillers) > 0);
    /* Release: pairs with the acquire load in gb_arena_walk. */
    atomic_fetch_add_explicit(&block->fillers, (uint32_t)change, memory_order_release);
}

/* ---- reclaiming blocks ---------------------------------------------------------------------- */

/* Begins the walk of a block. Returns false if the block is not sealed or still has fillers. */
bool gb_arena_walk(struct gb_arena *arena, uint32_t number);
/* Ends the walk and puts the block in limbo. The index must no longer point into the block. */
void gb_arena_walked(struct gb_arena *arena, uint32_t number);
/* To free the blocks in limbo, get a stamp from gb_arena_stamp, wait for an RCU grace period,
 * and pass the stamp to gb_arena_release. That function frees the unpinned blocks and spans that
 * were in limbo at the stamp, and returns their number. */
uint64_t gb_arena_stamp(struct gb_arena *arena);
uint32_t gb_arena_release(struct gb_arena *arena, uint64_t before);

/* Returns how many more blocks may be opened within `allowed`. */
uint32_t gb_arena_available(struct gb_arena *arena);
/* Returns the number of free blocks that have been used before. */
uint32_t gb_arena_reusable(struct gb_arena *arena);

/* Populates the memory of up to `blocks` blocks that have never been used, within `allowed`, so
 * that the first items written there do not wait for page faults. The maintenance thread calls
 * it. */
void gb_arena_prefault(struct gb_arena *arena, uint32_t blocks);

/* Returns the memory of free blocks to the system, until at most `allowed` + `spare` blocks have
 * memory or no free block has any. Spans count as blocks. */
void gb_arena_trim(struct gb_arena *arena, uint32_t spare);

#endif
