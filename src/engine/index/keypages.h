/*
 * The allocator for the nodes of a key tree (keytree.h). It divides reserved address space into
 * 512-byte units with 32-bit numbers, and allocates short ranges of consecutive units. A memory
 * page is returned to the system as soon as all its units are free, so the bytes counted are the
 * bytes that the process really holds.
 *
 * Threads: the caller serializes all calls except those that return bytes. Blocks: never.
 */
#ifndef GB_ENGINE_KEYPAGES_H
#define GB_ENGINE_KEYPAGES_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#define GB_KEYPAGES_UNIT 512u
#define GB_KEYPAGES_NONE UINT32_MAX

/* The longest range that can be allocated, in units. */
#define GB_KEYPAGES_UNITS_MAX   64u
/* Runs of up to this many units fill the gaps that others leave. */
#define GB_KEYPAGES_SHORT_UNITS 2u

struct gb_keypages {
    unsigned char *base; /* NULL: nothing is reserved */
    uint64_t *used;      /* bitmap of allocated units; stored after the units */
    size_t range_bytes;
    uint32_t words;      /* 64-bit words in `used`; a range never crosses a word */
    uint32_t page_units; /* units per memory page */
    /* Where to start searching: no word before search[n] has a free range of n units. */
    uint32_t search[GB_KEYPAGES_UNITS_MAX + 1];
    uint64_t max_bytes;
    _Atomic uint64_t bytes;      /* bytes of the pages that contain allocated units */
    _Atomic uint32_t units;      /* allocated units */
    _Atomic uint32_t long_units; /* those in ranges above GB_KEYPAGES_SHORT_UNITS */
    _Atomic uint32_t words_used; /* leading words of `used` that have ever been written */
};

/* Reserves address space for `max_bytes` of nodes, without using memory. `pages` must be zeroed or
 * have been through gb_keypages_fini. Returns 0 or -ENOMEM. */
int gb_keypages_init(struct gb_keypages *pages, uint64_t max_bytes);
/* Unmaps the range. Harmless if nothing is reserved. */
void gb_keypages_fini(struct gb_keypages *pages);
/* Frees all units. Returning their memory takes time, so it moves to `old`, which must be zeroed.
 * The caller passes that to gb_keypages_fini when it holds no lock. */
void gb_keypages_reset(struct gb_keypages *pages, struct gb_keypages *old);

/* Allocates a range of `units`, which may contain old data. Returns the number of its first unit,
 * or GB_KEYPAGES_NONE if the address space is full or `max_bytes` would be exceeded. */
uint32_t gb_keypages_alloc(struct gb_keypages *pages, uint32_t units);
void gb_keypages_free(struct gb_keypages *pages, uint32_t first, uint32_t units);

static inline void *gb_keypages_at(const struct gb_keypages *pages, uint32_t unit)
{
    return pages->base + (size_t)unit * GB_KEYPAGES_UNIT;
}

/* Returns the memory in use, including the bitmap. Threads: any. */
uint64_t gb_keypages_bytes(const struct gb_keypages *pages);

/* Returns the bytes of the allocated units, without the free units in their pages. Threads: any. */
static inline uint64_t gb_keypages_allocated_bytes(const struct gb_keypages *pages)
{
    return (uint64_t)atomic_load_explicit(&pages->units, memory_order_relaxed) * GB_KEYPAGES_UNIT;
}

/* Returns the part of those bytes that is in long ranges. Threads: any. */
static inline uint64_t gb_keypages_long_bytes(const struct gb_keypages *pages)
{
    return (uint64_t)atomic_load_explicit(&pages->long_units, memory_order_relaxed) *
           GB_KEYPAGES_UNIT;
}

/* Returns false if an allocation of `units` would not be noticeably lower than `number`. */
static inline bool gb_keypages_may_have_lower(const struct gb_keypages *pages, uint32_t number,
                                              uint32_t units)
{
    return pages->search[units] < number / GB_KEYPAGES_UNITS_MAX;
}

#endif
