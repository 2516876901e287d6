/* The table of keys that recently expired or were removed: see miss_causes.h. */
#include "engine/core/access/miss_causes.h"

#include <stddef.h>

#include "base/assert.h"

#define CAUSE_MASK 3u
#define MISSED     4u
#define TAG_MASK   (~(CAUSE_MASK | MISSED))

static uint32_t tag_of(uint64_t hash)
{
    return (uint32_t)(hash >> 32) & TAG_MASK;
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
        if (slot != 0 && (slot & TAG_MASK) == tag_of(hash)) {
            return &set[i];
        }
    }
    return NULL;
}

void gb_miss_causes_record(struct gb_miss_causes *departed, uint64_t hash, enum gb_miss_cause cause)
{
    GB_DEV_ASSERT(cause != GB_MISS_CAUSE_NONE && cause < GB_MISS_CAUSES);
    if (find_slot(departed, hash) != NULL) {
        return;
    }
    _Atomic uint32_t *set = departed->slots[hash % GB_MISS_CAUSES_SETS];
    /* Use an empty slot if there is one; otherwise the hash selects the entry to replace. */
    unsigned way = hash / GB_MISS_CAUSES_SETS % GB_MISS_CAUSES_WAYS;
    for (unsigned i = 0; i < GB_MISS_CAUSES_WAYS; i++) {
        way = load_slot(&set[i]) == 0 ? i : way;
    }
    /* The statistics count the first miss of the other causes, so deletes leave those entries. */
    uint32_t old = load_slot(&set[way]) & ~TAG_MASK;
    if (cause == GB_MISS_CAUSE_DELETED &&
        (old == GB_MISS_CAUSE_EXPIRED || old == GB_MISS_CAUSE_CLEARED)) {
        return;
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

struct gb_miss gb_miss_causes_take(struct gb_miss_causes *departed, uint64_t hash, bool expired)
{
    if (expired) {
        gb_miss_causes_record(departed, hash, GB_MISS_CAUSE_EXPIRED);
    }
    _Atomic uint32_t *slot = find_slot(departed, hash);
    uint32_t entry = slot != NULL ? load_slot(slot) : 0;
    const struct gb_miss miss = {entry & CAUSE_MASK, entry != 0 && (entry & MISSED) == 0};
    if (miss.is_first) {
        (void)atomic_compare_exchange_strong(slot, &entry, entry | MISSED);
    }
    if (miss.cause != GB_MISS_CAUSE_NONE) {
        atomic_fetch_add_explicit(&departed->misses[miss.cause], 1, memory_order_relaxed);
    }
    return miss;
}
