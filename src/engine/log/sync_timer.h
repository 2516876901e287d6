/*
 * Bounds what a power loss can take from a store that is not a cache: every change is synced within
 * five seconds, whatever its durability.
 *
 * Each change draws a sequence number, so the store has unsynced changes if that number has risen
 * since the last sync began. The timer starts when a tick sees this, and syncs the store after
 * GB_SYNC_TIMER_DELAY_MS. The rest of the five seconds is for the pauses between ticks and for the
 * sync itself. A longer `flush_ms` replaces the delay, because it asks that changes stay in their
 * buffers. A store without changes is neither written nor synced.
 *
 * Threads: one; the sealer, if the store has threads.
 */
#ifndef GB_ENGINE_SYNC_TIMER_H
#define GB_ENGINE_SYNC_TIMER_H

#include <stdint.h>

struct goblin;

static constexpr int64_t GB_SYNC_TIMER_DELAY_MS = 3000;

/* Initially zero. Owned by the thread that runs the ticks. */
struct gb_sync_timer {
    uint64_t synced_sequence; /* the changes up to this number are durable */
    bool is_running;
    int64_t started_ms;
};

/* Starts the timer, or syncs the store if that is due. `now_ms` is from a monotonic clock. Call it
 * several times a second. Blocks: on the device. */
void gb_sync_timer_tick(struct gb_sync_timer *timer, struct goblin *store, int64_t now_ms);

#endif
