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
