/*
 * The engine's event counters, named by GOBLIN_COUNTERS in the public header. A struct gb_counters
 * is one set of all counters. Either one thread or lock owns the set (gb_counters_add), or all
 * threads share it (gb_counters_add_shared). goblin_stats adds up all sets.
 */
#ifndef GB_ENGINE_COUNTERS_H
#define GB_ENGINE_COUNTERS_H

#include <stdatomic.h>
#include <stdint.h>

#include <goblin/stats.h>

enum gb_counter {
#define GOBLIN_X(name, help) GB_COUNT_##name,
    GOBLIN_COUNTERS(GOBLIN_X)
#undef GOBLIN_X
        GB_COUNTERS
};

struct gb_counters {
    _Atomic uint64_t value[GB_COUNTERS];
};

/* Adds to a counter that only the caller may change. Costs a load and a store, and no atomic
 * read-modify-write instruction. */
static inline void gb_counters_add(struct gb_counters *counters, enum gb_counter counter,
                                   uint64_t amount)
{
    uint64_t now = atomic_load_explicit(&counters->value[counter], memory_order_relaxed);
    atomic_store_explicit(&counters->value[counter], now + amount, memory_order_relaxed);
}

static inline void gb_counters_add_shared(struct gb_counters *counters, enum gb_counter counter,
                                          uint64_t amount)
{
    atomic_fetch_add_explicit(&counters->value[counter], amount, memory_order_relaxed);
}

static inline uint64_t gb_counters_get(const struct gb_counters *counters, enum gb_counter counter)
{
    return atomic_load_explicit(&counters->value[counter], memory_order_relaxed);
}

#endif
