/* Syncs the changes of a store that is not a cache after a few seconds: see sync_timer.h. */
#include "engine/log/sync_timer.h"

#include "base/bits.h"
#include "engine/core/store.h"

void gb_sync_timer_tick(struct gb_sync_timer *timer, struct goblin *store, int64_t now_ms)
{
    /* A change draws its number with its lane locked, so a sync that begins later includes it. */
    const uint64_t sequence = atomic_load(&store->sequence);
    if (store->options.mode == GOBLIN_MODE_CACHE || sequence == timer->synced_sequence) {
        timer->is_running = false;
        return;
    }
    if (!timer->is_running) {
        timer->is_running = true;
        timer->started_ms = now_ms;
    }
    const int64_t delay_ms = (int64_t)gb_max(GB_SYNC_TIMER_DELAY_MS, store->options.flush_ms);
    if (now_ms - timer->started_ms < delay_ms || !gb_device_can_write(store)) {
        return;
    }
    /* The next period covers the changes made during this sync, and the retry if it fails. */
    timer->started_ms = now_ms;
    if (goblin_sync(store) == GOBLIN_OK) {
        timer->synced_sequence = sequence;
    }
}
