/*
 * A hashed timing wheel for deadlines. Arming, moving and dropping a deadline take constant time,
 * even among 100,000.
 *
 * Time is divided into ticks of GB_WHEEL_TICK_MS, and a deadline fires at the first tick at or
 * after its time. Each tick maps to one slot of a circular array. A deadline more than one
 * revolution away stays in its slot and is skipped until it is due. Times are on the loop's clock.
 * The wheel has no timer: its owner reads `armed`, sets a timer by gb_wheel_soonest_ms and calls
 * gb_wheel_turn.
 *
 * Threads: only the thread that owns the wheel.
 */
#ifndef GB_SERVER_WHEEL_H
#define GB_SERVER_WHEEL_H

#include <stddef.h>
#include <stdint.h>

#define GB_WHEEL_TICK_MS 16
#define GB_WHEEL_SLOTS   1024u

/* Embedded in the object that has a deadline. A zeroed deadline is not armed. */
struct gb_deadline {
    struct gb_deadline *next;
    struct gb_deadline *prev;
    int64_t at_ms;
    /* Called when the deadline is due and no longer armed. It may arm this deadline again, and arm
     * or drop others. */
    void (*fire)(struct gb_deadline *deadline);
};

struct gb_wheel {
    struct gb_deadline slots[GB_WHEEL_SLOTS]; /* heads of circular lists */
    int64_t last_tick_ms;                     /* all deadlines up to this time have fired */
    size_t armed;
};

void gb_wheel_init(struct gb_wheel *wheel, int64_t now_ms);

/* Arms a deadline, or moves it if it is armed already. Its `fire` must be set. */
void gb_wheel_arm(struct gb_wheel *wheel, struct gb_deadline *deadline, int64_t at_ms);
/* Disarms a deadline. Does nothing if it is not armed. */
void gb_wheel_drop(struct gb_wheel *wheel, struct gb_deadline *deadline);
bool gb_wheel_is_armed(const struct gb_deadline *deadline);

/* Returns when to call gb_wheel_turn next: the time of the next tick whose slot is not empty, which
 * is at or before the earliest deadline. Looks at most `within_ms`, rounded up to a tick, beyond
 * the last processed tick. */
int64_t gb_wheel_soonest_ms(const struct gb_wheel *wheel, int64_t within_ms);

/* Advances ("turns") the wheel to `now_ms` and fires the deadlines that are due. Returns their
 * number. */
size_t gb_wheel_turn(struct gb_wheel *wheel, int64_t now_ms);

#endif
