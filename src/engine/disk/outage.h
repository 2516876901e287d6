/*
 * Whether a drive fails all reads, or all writes, at present.
 *
 * One failed operation proves nothing: it may be a bad block, or already past. So any thread that
 * meets an error only marks the drive as suspected, and the cleaner decides with a probe
 * (gc/trial.c). It repeats the probe until the outage has ended.
 *
 *   none -> suspected -> none | confirmed        confirmed -> (ending ->) none
 */
#ifndef GB_ENGINE_OUTAGE_H
#define GB_ENGINE_OUTAGE_H

#include <stdatomic.h>

#include "engine/util/backoff.h"

enum gb_outage_state {
    GB_OUTAGE_NONE,
    GB_OUTAGE_SUSPECTED, /* an operation has failed; the next round of the cleaner probes */
    GB_OUTAGE_CONFIRMED, /* so has the probe */
    GB_OUTAGE_ENDING,    /* confirmed, but an operation has succeeded since; probed at once */
};

struct gb_outage {
    _Atomic int state;         /* enum gb_outage_state; stored after the next two */
    _Atomic int error;         /* the latest */
    _Atomic uint64_t place;    /* of the read that failed last */
    struct gb_backoff backoff; /* of the probes; owned by the cleaner */
    bool logged;               /* its start; the same */
};

static inline void gb_outage_suspect(struct gb_outage *outage, int error)
{
    int none = GB_OUTAGE_NONE;
    if (atomic_load(&outage->state) < GB_OUTAGE_CONFIRMED) {
        atomic_store(&outage->error, error);
        (void)atomic_compare_exchange_strong(&outage->state, &none, GB_OUTAGE_SUSPECTED);
    }
}

static inline void gb_outage_note_success(struct gb_outage *outage)
{
    int confirmed = GB_OUTAGE_CONFIRMED;
    (void)atomic_compare_exchange_strong(&outage->state, &confirmed, GB_OUTAGE_ENDING);
}

static inline bool gb_outage_is_possible(const struct gb_outage *outage)
{
    return atomic_load(&outage->state) != GB_OUTAGE_NONE;
}

/* The error of a confirmed outage, or 0. */
static inline int gb_outage_error(const struct gb_outage *outage)
{
    return atomic_load(&outage->state) >= GB_OUTAGE_CONFIRMED ? atomic_load(&outage->error) : 0;
}

#endif
