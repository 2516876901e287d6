/*
 * Keeps expiry independent of steps of the wall clock (the option `steady_expiry`).
 *
 * Problem: Callers give and get expiries as times on the clock. If the clock is stepped, while the
 * store runs or between two runs, objects would expire too early or too late.
 *
 * Method: Items and records hold expiries in *store time*, which advances with the time that really
 * passes from the open on. The *skew* is store time minus the clock. It is added to expiries on the
 * way in and subtracted on the way out. The file STATE keeps the skews of past runs for recovery
 * (recovery/run_state.h). Store time starts at the clock, unless the clock has been set back since
 * the last run. In that case store time continues where it stopped, and the downtime is unknown
 * until the clock is corrected. If no expiry has been set by then, store time jumps forward by the
 * downtime. Otherwise a jump would end the new expiries early, so the cleaner shortens the older
 * ones individually (gc/catch_up.h).
 *
 * Invariants: In every phase but GB_STEADY_SETTLED, expiries from before the open are even and
 * newer ones are odd. The phases change as follows:
 *
 *     BEHIND -> SETTLED | MIXED      MIXED -> SETTLED | OWING      OWING -> SETTLED
 */
#ifndef GB_ENGINE_STEADY_H
#define GB_ENGINE_STEADY_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

#include <goblin/options.h>

#include "engine/core/catalog/catalog.h"
#include "engine/format/format_state.h"
#include "engine/io/io.h"

enum gb_steady_phase {
    GB_STEADY_SETTLED, /* the normal phase: no downtime remains to be accounted for */
    GB_STEADY_BEHIND,  /* the clock was behind at the open, and no expiry has been set since */
    GB_STEADY_MIXED,   /* the clock is still behind, and some expiries have been set */
    GB_STEADY_OWING,   /* the clock was then corrected: older expiries must lose `owed_ms` */
};

struct gb_steady {
    pthread_mutex_t lock;    /* held while the atomics are changed; a leaf */
    _Atomic int64_t boot_ms; /* store time when CLOCK_BOOTTIME was zero; relaxed */
    _Atomic int64_t skew_ms; /* store time minus the clock; relaxed, it orders no other data */
    _Atomic int phase;       /* enum gb_steady_phase; stored after boot_ms and owed_ms */
    int64_t owed_ms;         /* the downtime, once it is known */
    struct gb_catalog_cursor
        cursor;                /* position of the cleaner's walk that shortens older expiries */
    int64_t set_back_ms;       /* how far the clock was behind at the open */
    int64_t corrected_skew_ms; /* the skew once the clock has made up set_back_ms */
    int64_t recorded_ms;       /* the clock as last written to STATE; under the state_lock */
    const int64_t *simulated_since_boot_ms; /* as in struct gb_io */
};

/* Starts store time. `recorded` is the clock state that the previous run left in STATE. */
void gb_steady_init(struct gb_steady *steady, const struct goblin_options *options,
                    const struct gb_io *io, const struct gb_state_clock *recorded);

/* Returns the current store time, and updates the skew if the clock has been stepped. */
int64_t gb_steady_now_ms(struct gb_steady *steady, const struct goblin_options *options);

/* Converts an expiry from the caller's clock to store time. */
int64_t gb_steady_import(struct gb_steady *steady, const struct goblin_options *options,
                         int64_t expires_ms);

/* Returns whether an item's expiry was set before the open. Not valid in GB_STEADY_SETTLED. */
static inline bool gb_steady_predates_open(int64_t expires_ms)
{
    return expires_ms != 0 && expires_ms % 2 == 0;
}

/* Fills *clock with the state to record for the next open, and returns the matching skew. */
int64_t gb_steady_snapshot(struct gb_steady *steady, const struct goblin_options *options,
                           struct gb_state_clock *clock);

/* Returns a stored expiry moved by `by_ms`, clamped to the valid range. The special values 0
 * (never), 1 (long past) and the maximum are returned unchanged. */
int64_t gb_steady_shift(int64_t expires_ms, int64_t by_ms);

#endif
