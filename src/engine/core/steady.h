/*
 * Expiry that steps of the clock do not affect (the option `steady_expiry`).
 *
 * Items and records then hold expiries in the store's own time, which counts the time that passes
 * from the open on. The *skew* is how far it is ahead of the clock. Callers give and get times by
 * the clock, so the skew is added on the way in and taken off on the way out. The file STATE
 * remembers the skew of past opens for recovery (recovery/tenancy.h).
 *
 * The store's time starts at the clock, unless that has been set back since the store last ran. It
 * then continues where it stopped, and the downtime is unknown until the clock is corrected. If no
 * expiry has been set by then, the store's time catches up; otherwise that would end them early.
 */
#ifndef GB_ENGINE_STEADY_H
#define GB_ENGINE_STEADY_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

#include <goblin/options.h>

#include "engine/format/format_state.h"

struct gb_steady {
    pthread_mutex_t lock;    /* for changing the atomics; a leaf */
    _Atomic int64_t boot_ms; /* the store's time when CLOCK_BOOTTIME was zero; relaxed */
    _Atomic int64_t skew_ms; /* relaxed: a number by itself */
    /* Cleared with release after the last change of boot_ms; gb_steady_import acquires it. */
    _Atomic bool may_catch_up;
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

/* What to record for the next open, together with the skew that it returns. */
int64_t gb_steady_snapshot(struct gb_steady *steady, const struct goblin_options *options,
                           struct gb_state_clock *clock);

/* An expiry as a record holds it, moved. Never, long past and the latest stay what they are. */
int64_t gb_steady_shift(int64_t expires_ms, int64_t by_ms);

#endif
