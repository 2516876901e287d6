/* The table of keys that expired or were cleared. */
#include "engine/core/departed.h"

#include <stddef.h>

#define WHY_MASK 3u

static uint32_t tag_of(uint64_t hash)
{
    return (uint32_t)(hash >> 32) & ~WHY_MASK;
}

static uint32_t load(const _Atomic uint32_t *slot)
{
    return atomic_load_explicit(slot, memory_order_relaxed);
}

/* NULL: the key is not noted. */
static _Atomic uint32_t *find(struct gb_departed *departed, uint64_t hash)
{
    if (!atomic_load_explicit(&departed->used, memory_order_relaxed)) {
        return NULL;
    }
    _Atomic uint32_t *set = departed->slots[hash % GB_DEPARTED_SETS];
    for (unsigned i = 0; i < GB_DEPARTED_WAYS; i++) {
        uint32_t slot = load(&set[i]);
        if (slot != 0 && (slot & ~WHY_MASK) == tag_of(hash)) {
            return &set[i];
        }
    }
    return NULL;
}

void gb_departed_note(struct gb_departed *departed, uint64_t hash, enum gb_departure why)
{
    if (find(departed, hash) != NULL) {
        return;
    }
    _Atomic uint32_t *set = departed->slots[hash % GB_DEPARTED_SETS];
    unsigned way = hash / GB_DEPARTED_SETS % GB_DEPARTED_WAYS;
    for (unsigned i = 0; i < GB_DEPARTED_WAYS; i++) {
        way = load(&set[i]) == 0 ? i : way;
    }
    atomic_store_explicit(&set[way], tag_of(hash) | why, memory_order_relaxed);
    if (!atomic_load_explicit(&departed->used, memory_order_relaxed)) {
        atomic_store_explicit(&departed->used, true, memory_order_relaxed);
    }
}

void gb_departed_forget(struct gb_departed *departed, uint64_t hash)
{
    _Atomic uint32_t *slot = find(departed, hash);
    if (slot != NULL) {
        atomic_store_explicit(slot, 0, memory_order_relaxed);
    }
}

enum gb_departure gb_departed_ask(struct gb_departed *departed, uint64_t hash, bool expired)
{
    if (expired) {
        gb_departed_note(departed, hash, GB_DEPARTURE_EXPIRED);
    }
    _Atomic uint32_t *slot = find(departed, hash);
    enum gb_departure why = slot != NULL ? load(slot) & WHY_MASK : GB_DEPARTURE_NONE;
    if (why != GB_DEPARTURE_EXPIRED && why != GB_DEPARTURE_CLEARED) {
        return GB_DEPARTURE_NONE;
    }
    atomic_store_explicit(slot, tag_of(hash) | GB_DEPARTURE_COUNTED, memory_order_relaxed);
    return why;
}
