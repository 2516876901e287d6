/* Exponential back-off: the pause between two attempts at something that keeps failing. */
#ifndef GB_ENGINE_BACKOFF_H
#define GB_ENGINE_BACKOFF_H

#include <stdint.h>

#define GB_BACKOFF_FIRST_MS INT64_C(100)
/* Recovery from errors takes a few such pauses in a row, and must finish within 30 seconds. */
#define GB_BACKOFF_MAX_MS   INT64_C(5000)

/* When zero-initialized, the next attempt is due at once. */
struct gb_backoff {
    int64_t since_ms; /* time of the last attempt */
    int64_t pause_ms;
};

/* Returns whether the pause has ended. Also returns true if the clock was set back. */
static inline bool gb_backoff_is_due(const struct gb_backoff *backoff, int64_t now_ms)
{
    return now_ms < backoff->since_ms || now_ms - backoff->since_ms >= backoff->pause_ms;
}

/* Records an attempt, and doubles the pause. */
static inline void gb_backoff_extend(struct gb_backoff *backoff, int64_t now_ms)
{
    int64_t pause_ms = backoff->pause_ms == 0 ? GB_BACKOFF_FIRST_MS : 2 * backoff->pause_ms;
    backoff->pause_ms = pause_ms < GB_BACKOFF_MAX_MS ? pause_ms : GB_BACKOFF_MAX_MS;
    backoff->since_ms = now_ms;
}

#endif
