/* The table of keys that recently expired or were cleared: see miss_causes.h. */
#include "engine/core/miss_causes.h"

#include <stddef.h>

#include "base/assert.h"

#define CAUSE_MASK 3u

static uint32_t tag_of(uint64_t hash)
{
    return (uint32_t)(hash >> 32) & ~CAUSE_MASK;
}

static uint32_t load_slot(const _Atomic uint32_t *slot)
{
    return atomic_load_explicit(slot, memory_order_relaxed);
}

/* Returns the key's slot, or NULL if the key has no entry. */
static _Atomic uint32_t *find_slot(struct gb_miss_causes *departed, uint64_t hash)
{
    if (!atomic_load_explicit(&departed->used, memory_order_relaxed)) {
        return NULL;
    }
    _Atomic uint32_t *set = departed->slots[hash % GB_MISS_CAUSES_SETS];
    for (unsigned i = 0; i < GB_MISS_CAUSES_WAYS; i++) {
        uint32_t slot = load_slot(&set[i]);
        if (slot != 0 && (slot & ~CAUSE_MASK) == tag_of(hash)) {
            return &set[i];
        }
    }
    return NULL;
}

void gb_miss_causes_record(struct gb_miss_causes *departed, uint64_t hash, enum gb_miss_cause cause)
{
    GB_DEV_ASSERT(cause == GB_MISS_CAUSE_EXPIRED || cause == GB_MISS_CAUSE_CLEARED);
    if (find_slot(departed, hash) != NULL) {
        return;
    }
    _Atomic uint32_t *set = departed->slots[hash % GB_MISS_CAUSES_SETS];
    /* Use an empty slot if there is one; otherwise the hash selects the entry to replace. */
    unsigned way = hash / GB_MISS_CAUSES_SETS % GB_MISS_CAUSES_WAYS;
    for (unsigned i = 0; i < GB_MISS_CAUSES_WAYS; i++) {
        way = load_slot(&set[i]) == 0 ? i : way;
    }
    atomic_store_explicit(&set[way], tag_of(hash) | cause, memory_order_relaxed);
    if (!atomic_load_explicit(&departed->used, memory_order_relaxed)) {
        atomic_store_explicit(&departed->used, true, memory_order_relaxed);
    }
}

void gb_miss_causes_forget(struct gb_miss_causes *departed, uint64_t hash)
{
    _Atomic uint32_t *slot = find_slot(departed, hash);
    if (slot != NULL) {
        atomic_store_explicit(slot, 0, memory_order_relaxed);
    }
}

enum gb_miss_cause gb_miss_causes_take(struct gb_miss_causes *departed, uint64_t hash, bool expired)
{
    if (expired) {
        gb_miss_causes_record(departed, hash, GB_MISS_CAUSE_EXPIRED);
    }
    _Atomic uint32_t *slot = find_slot(departed, hash);
    enum gb_miss_cause cause = slot != NULL ? load_slot(slot) & CAUSE_MASK : GB_MISS_CAUSE_NONE;
    if (cause != GB_MISS_CAUSE_EXPIRED && cause != GB_MISS_CAUSE_CLEARED) {
        return GB_MISS_CAUSE_NONE;
    }
    atomic_store_explicit(slot, tag_of(hash) | GB_MISS_CAUSE_COUNTED, memory_order_relaxed);
    return cause;
}
