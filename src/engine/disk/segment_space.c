/* Totals over the segments. See segment_space.h. */
#include "engine/disk/segment_space.h"

uint64_t gb_segments_live_bytes(const struct gb_segments *segments)
{
    uint64_t live = 0;
    for (uint32_t i = 0; i < segments->count; i++) {
        live += atomic_load_explicit(&segments->table[i].live_bytes, memory_order_relaxed);
    }
    return live;
}

uint64_t gb_segments_evictable_bytes(const struct gb_segments *segments)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < segments->count; i++) {
        bytes += gb_segment_evictable_bytes(&segments->table[i]);
    }
    return bytes;
}

void gb_segments_reset_live(struct gb_segments *segments)
{
    for (uint32_t i = 0; i < segments->count; i++) {
        atomic_store_explicit(&segments->table[i].live_bytes, 0, memory_order_release);
        atomic_store_explicit(&segments->table[i].expiry.evictable, 0, memory_order_relaxed);
    }
    atomic_store(&segments->live_user_bytes, 0);
}
