/*
 * Expiry that steps of the clock do not affect (the option `steady_expiry`).
 *
 * Items and records then hold expiries in the store's own time, which equals the clock at open and
 * from there on counts the time that passes. The *skew* is how far it is ahead of the clock.
 * Callers give and get times by the clock, so the skew is added on the way in and taken off on the
 * way out. The file STATE remembers the skew of past openings for recovery (recovery/tenancy.h).
 */
#ifndef GB_ENGINE_STEADY_H
#define GB_ENGINE_STEADY_H

#include <stdatomic.h>
#include <stdint.h>

#include <goblin/options.h>

struct gb_steady {
    int64_t boot_ms;         /* the store's time when CLOCK_BOOTTIME was zero */
    _Atomic int64_t skew_ms; /* relaxed: a number by itself */
};

void gb_steady_init(struct gb_steady *steady, const struct goblin_options *options);

/* The store's time. Brings the skew up to date. */
int64_t gb_steady_now_ms(struct gb_steady *steady, const struct goblin_options *options);

/* An expiry as a record holds it, moved. Never, long past and the latest stay what they are. */
int64_t gb_steady_shift(int64_t expires_ms, int64_t by_ms);

#endif
