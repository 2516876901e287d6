/*
 * Pins blocks of the arena, the memory that holds keys and cached bytes, so that they are not
 * reused while a reader uses them. A reader finds an object inside an RCU read-side section, and
 * pins its block to keep using the bytes after that section. A *place* is a byte offset in the
 * arena.
 *
 * There are two kinds of pin. A pin in a *slot* is counted in a small table that belongs to one
 * reader, so it causes no traffic between cores. A thread that wants to empty or free a block
 * *scans* all readers' slots first. A *shared* pin is counted atomically in the block. It is used
 * when no slot is available, and for a *span*, the memory of one object that is larger than a
 * block.
 *
 * Both kinds count against one limit, a quarter of the arena's blocks, because pinned memory cannot
 * be freed. arena_pins.h has the full method and its invariants.
 */
#include "engine/index/arena_pins.h"

#include "base/assert.h"

#define NO_SLOT GB_PIN_SLOTS

struct gb_pin_slots *gb_arena_pins_open(struct gb_arena *arena)
{
    struct gb_pin_slots *slots = NULL;
    (void)pthread_mutex_lock(&arena->lock);
    for (uint32_t i = 0; i < GB_PIN_READERS_MAX && slots == NULL; i++) {
        if (!arena->readers[i].is_open) {
            slots = &arena->readers[i];
            slots->is_open = true;
            atomic_store(&arena->readers_end, (uint32_t)gb_max(arena->readers_end, i + 1));
        }
    }
    (void)pthread_mutex_unlock(&arena->lock);
    return slots;
}

void gb_arena_pins_close(struct gb_arena *arena, struct gb_pin_slots *slots)
{
    if (slots == NULL) {
        return;
    }
    (void)pthread_mutex_lock(&arena->lock);
    for (unsigned i = 0; i < GB_PIN_SLOTS; i++) {
        atomic_store(&slots->pins[i], 0);
    }
    slots->is_open = false;
    uint32_t end = atomic_load(&arena->readers_end);
    while (end > 0 && !arena->readers[end - 1].is_open) {
        end--;
    }
    atomic_store(&arena->readers_end, end);
    (void)pthread_mutex_unlock(&arena->lock);
}

/* ---- slots ----------------------------------------------------------------------------------- */

static uint32_t block_of(const struct gb_arena *arena, uint64_t place)
{
    return (uint32_t)(place >> arena->block_shift);
}

/* Returns the limit on the number of pinned blocks. */
static uint32_t pinned_max(const struct gb_arena *arena)
{
    return atomic_load_explicit(&arena->allowed, memory_order_relaxed) / 4 + 1;
}

/* Returns the index after the last reader that has slots. */
static uint32_t readers_end(const struct gb_arena *arena)
{
    return atomic_load_explicit(&arena->readers_end, memory_order_relaxed);
}

static uint32_t pins_in(const struct gb_pin_slots *slots, unsigned slot)
{
    return atomic_load_explicit(&slots->pins[slot], memory_order_relaxed);
}

/* Release: orders the store of the slot's block number, and the reader's last access to the block
 * that the slot pinned earlier, before the acquire loads in gb_arena_pins_scan_locked. */
static void set_pins(struct gb_pin_slots *slots, unsigned slot, uint32_t pins)
{
    atomic_store_explicit(&slots->pins[slot], pins, memory_order_release);
}

/* Returns the slot that pins the block, or NO_SLOT. */
static unsigned find_slot(const struct gb_pin_slots *slots, uint32_t block)
{
    for (unsigned i = 0; slots != NULL && i < GB_PIN_SLOTS; i++) {
        if (pins_in(slots, i) > 0 &&
            atomic_load_explicit(&slots->blocks[i], memory_order_relaxed) == block) {
            return i;
        }
    }
    return NO_SLOT;
}

/* Returns how many slots each reader may fill now. All readers together get up to half of the limit
 * on pinned blocks. They get none while the shared pins leave less than those slots would need. For
 * example, with a limit of 40 blocks, 8 readers get 2 slots each, or none while shared pins hold
 * more than 24 blocks. */
static unsigned usable_slots(const struct gb_arena *arena)
{
    const uint32_t limit = pinned_max(arena);
    const uint32_t readers = readers_end(arena);
    unsigned count = GB_PIN_SLOTS;
    while (count * readers > limit / 2) {
        count /= 2;
    }
    if (atomic_load_explicit(&arena->pinned, memory_order_relaxed) + count * readers > limit) {
        return 0;
    }
    return count;
}

/* Returns the slot that pins the block, or else a free one that now names it, or else NO_SLOT. */
static unsigned choose_slot(const struct gb_arena *arena, struct gb_pin_slots *slots,
                            uint32_t block)
{
    const unsigned found = find_slot(slots, block);
    if (found != NO_SLOT || slots == NULL || gb_arena_is_span(arena, block)) {
        return found;
    }
    for (unsigned i = 0, count = usable_slots(arena); i < count; i++) {
        if (pins_in(slots, i) == 0) {
            atomic_store_explicit(&slots->blocks[i], block, memory_order_release);
            return i;
        }
    }
    return NO_SLOT;
}

uint32_t gb_arena_pins_count(const struct gb_arena *arena)
{
    uint32_t count = atomic_load_explicit(&arena->pinned, memory_order_relaxed);
    for (uint32_t reader = 0, end = readers_end(arena); reader < end; reader++) {
        for (unsigned i = 0; i < GB_PIN_SLOTS; i++) {
            if (pins_in(&arena->readers[reader], i) > 0) {
                count++;
            }
        }
    }
    return count;
}

/* Stamps each block that is in a slot with the number of this scan. Older stamps need no clearing,
 * because only the latest number counts as pinned. */
void gb_arena_pins_scan_locked(struct gb_arena *arena)
{
    GB_ASSERT_LOCKED(&arena->lock);
    arena->slot_scans++;
    for (uint32_t reader = 0, end = readers_end(arena); reader < end; reader++) {
        const struct gb_pin_slots *slots = &arena->readers[reader];
        for (unsigned i = 0; i < GB_PIN_SLOTS; i++) {
            /* If the slot changes between the two loads, the earlier pin has ended. */
            if (atomic_load_explicit(&slots->pins[i], memory_order_acquire) > 0) {
                const uint32_t block =
                    atomic_load_explicit(&slots->blocks[i], memory_order_acquire);
                arena->blocks[block].slot_scan = arena->slot_scans;
            }
        }
    }
}

/* ---- shared pins ----------------------------------------------------------------------------- */

static void unpin_shared(struct gb_arena *arena, struct gb_block *block)
{
    uint32_t length = block->length; /* read first: the block may be reused after the unpin */
    /* Release: orders the reader's last access to the bytes before the acquire load in
     * gb_block_is_pinned. */
    uint32_t pins = atomic_fetch_sub_explicit(&block->pins, 1, memory_order_release);
    GB_ASSERT(pins > 0);
    if (pins == 1) {
        atomic_fetch_sub_explicit(&arena->pinned, length, memory_order_relaxed);
    }
}

/* Takes a shared pin. Returns false if that would exceed the limit on pinned blocks. */
static bool pin_shared(struct gb_arena *arena, struct gb_block *block)
{
    uint32_t pins = atomic_fetch_add_explicit(&block->pins, 1, memory_order_acquire);
    if (pins > 0) {
        return true;
    }
    /* This is the block's first pin, so the block now counts against the limit on pinned blocks.
     * The slots of other readers are read only if they could make a difference. */
    const uint32_t pinned =
        atomic_fetch_add_explicit(&arena->pinned, block->length, memory_order_relaxed) +
        block->length;
    const uint32_t limit = pinned_max(arena);
    if (pinned + GB_PIN_SLOTS * readers_end(arena) > limit && gb_arena_pins_count(arena) > limit) {
        unpin_shared(arena, block);
        return false;
    }
    return true;
}

/* ---- either kind ----------------------------------------------------------------------------- */

bool gb_arena_pin(struct gb_arena *arena, struct gb_pin_slots *slots, uint64_t place)
{
    const unsigned slot = choose_slot(arena, slots, block_of(arena, place));
    if (slot == NO_SLOT) {
        return pin_shared(arena, gb_arena_block(arena, place));
    }
    set_pins(slots, slot, pins_in(slots, slot) + 1);
    return true;
}

void gb_arena_pin_again(struct gb_arena *arena, struct gb_pin_slots *slots, uint64_t place)
{
    const unsigned slot = find_slot(slots, block_of(arena, place));
    if (slot == NO_SLOT) {
        const uint32_t pins = atomic_fetch_add(&gb_arena_block(arena, place)->pins, 1);
        GB_ASSERT(pins > 0);
    } else {
        set_pins(slots, slot, pins_in(slots, slot) + 1);
    }
}

bool gb_arena_has_pin(struct gb_arena *arena, struct gb_pin_slots *slots, uint64_t place)
{
    return find_slot(slots, block_of(arena, place)) != NO_SLOT ||
           atomic_load(&gb_arena_block(arena, place)->pins) > 0;
}

/* A reader may have pins of both kinds on one block. They are interchangeable: whichever remains
 * has protected the block since the read-side section in which it was taken. */
void gb_arena_unpin(struct gb_arena *arena, struct gb_pin_slots *slots, uint64_t place)
{
    const unsigned slot = find_slot(slots, block_of(arena, place));
    if (slot == NO_SLOT) {
        unpin_shared(arena, gb_arena_block(arena, place));
    } else {
        set_pins(slots, slot, pins_in(slots, slot) - 1);
    }
}
