/*
 * Expiry that steps of the clock do not affect (the option `steady_expiry`).
 *
 * Items and records then hold expiries in the store's own time, which counts the time that passes
 * from the open on. The *skew* is how far it is ahead of the clock. Callers give and get times by
 * the clock, so the skew is added on the way in and taken off on the way out. The file STATE
 * remembers the skew of past opens for recovery (recovery/run_state.h).
 *
 * The store's time starts at the clock, unless that has been set back since the store last ran. It
 * then continues where it stopped, and the downtime is unknown until the clock is corrected. If no
 * expiry has been set by then, the store's time catches up. That would end newer expiries early, so
 * otherwise the older ones are shortened one by one (gc/catch_up.h).
 */
#ifndef GB_ENGINE_STEADY_H
#define GB_ENGINE_STEADY_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

#include <goblin/options.h>

#include "engine/format/format_state.h"

enum gb_steady_phase {
    GB_STEADY_SETTLED,
    GB_STEADY_BEHIND, /* the clock was behind at the open, and no expiry has been set since */
    GB_STEADY_MIXED,  /* some have */
    GB_STEADY_OWING,  /* and then the clock was corrected: `owed_ms` is the downtime */
};

struct gb_steady {
    pthread_mutex_t lock;    /* for changing the atomics; a leaf */
    _Atomic int64_t boot_ms; /* the store's time when CLOCK_BOOTTIME was zero; relaxed */
    _Atomic int64_t skew_ms; /* relaxed: a number by itself */
    _Atomic int phase;       /* enum gb_steady_phase; stored after boot_ms and owed_ms */
    int64_t owed_ms;
    uint64_t cursor;           /* of the walk that shortens older expiries; the cleaner's */
    int64_t set_back_ms;       /* how far the clock was behind at the open */
    int64_t corrected_skew_ms; /* the skew once it has made up for that */
    int64_t recorded_ms;       /* the clock when it was last written to STATE; under its lock */
};

/* `recorded` is what the last open left. */
void gb_steady_init(struct gb_steady *steady, const struct goblin_options *options,
                    const struct gb_state_clock *recorded);

/* The store's time. Brings the skew up to date. */
int64_t gb_steady_now_ms(struct gb_steady *steady, const struct goblin_options *options);

/* Turns an expiry by the clock into the store's time. */
int64_t gb_steady_import(struct gb_steady *steady, const struct goblin_options *options,
                         int64_t expires_ms);

/* Unless the phase is GB_STEADY_SETTLED: whether an item's expiry was set before the open. */
static inline bool gb_steady_is_older(int64_t expires_ms)
{
    return expires_ms != 0 && expires_ms % 2 == 0;
}

/* What to record for the next open, together with the skew that it returns. */
int64_t gb_steady_snapshot(struct gb_steady *steady, const struct goblin_options *options,
                           struct gb_state_clock *clock);

/* An expiry as a record holds it, moved. Never, long past and the latest stay what they are. */
int64_t gb_steady_shift(int64_t expires_ms, int64_t by_ms);

#endif
