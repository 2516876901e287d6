/*
 * Tracks an outage: a period in which a drive fails all reads, or all writes.
 *
 * One failed operation does not prove an outage: the cause may be a bad block, or may have passed.
 * A thread that gets an error therefore only marks the outage as suspected. The cleaner decides
 * with a health probe (gc/health_probe.c), and repeats the probe until the outage has ended.
 *
 *     none -> suspected -> none | confirmed        confirmed -> (ending ->) none
 */
#ifndef GB_ENGINE_OUTAGE_H
#define GB_ENGINE_OUTAGE_H

#include <stdatomic.h>

#include "engine/util/backoff.h"

enum gb_outage_state {
    GB_OUTAGE_NONE,
    GB_OUTAGE_SUSPECTED, /* an operation has failed; the cleaner probes in its next tick */
    GB_OUTAGE_CONFIRMED, /* the probe has failed too */
    GB_OUTAGE_ENDING,    /* confirmed, but an operation has succeeded since; probed at once */
};

struct gb_outage {
    _Atomic int state;         /* enum gb_outage_state; stored after `error` and `place` */
    _Atomic int error;         /* the latest error */
    _Atomic uint64_t place;    /* slot and offset of the read that failed last */
    struct gb_backoff backoff; /* delay between probes; owned by the cleaner */
    bool logged;               /* the start of the outage has been logged; owned by the cleaner */
};

/* Records a failed operation. Does nothing if the outage is already confirmed. */
static inline void gb_outage_suspect(struct gb_outage *outage, int error)
{
    int none = GB_OUTAGE_NONE;
    if (atomic_load(&outage->state) < GB_OUTAGE_CONFIRMED) {
        atomic_store(&outage->error, error);
        (void)atomic_compare_exchange_strong(&outage->state, &none, GB_OUTAGE_SUSPECTED);
    }
}

/* Records a successful operation, so that a confirmed outage is probed without delay. */
static inline void gb_outage_note_success(struct gb_outage *outage)
{
    int confirmed = GB_OUTAGE_CONFIRMED;
    (void)atomic_compare_exchange_strong(&outage->state, &confirmed, GB_OUTAGE_ENDING);
}

static inline bool gb_outage_is_possible(const struct gb_outage *outage)
{
    return atomic_load(&outage->state) != GB_OUTAGE_NONE;
}

/* Returns the error of a confirmed outage, or 0. */
static inline int gb_outage_error(const struct gb_outage *outage)
{
    return atomic_load(&outage->state) >= GB_OUTAGE_CONFIRMED ? atomic_load(&outage->error) : 0;
}

#endif
