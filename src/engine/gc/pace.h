/*
 * Paces the cleaner's walk through a victim. The walk earns credit for throttled writers
 * (log/throttle.h), and pauses when it can afford to, because bursts of moves would delay readers.
 *
 * Threads: the cleaner.
 */
#ifndef GB_ENGINE_PACE_H
#define GB_ENGINE_PACE_H

#include "engine/gc/relocate.h"

struct gb_pace {
    uint64_t position;      /* offset in the victim up to which writers have been credited */
    uint64_t charged_bytes; /* the part of the mover's cost_bytes already deducted from that */
    int64_t resumed_ns;     /* when the cleaner's last pause ended */
    uint32_t target;        /* the number of free segments that the cleaner tries to maintain */
};

/* Writers have been credited with the victim's bytes before `position` already. */
void gb_pace_init(struct gb_pace *pace, uint32_t target, uint64_t position);

/* Notes that the walk has reached `position`. Credits writers and pauses once per stride. */
void gb_pace_advance(struct gb_pace *pace, struct gb_mover *mover, uint64_t position);

/* Credits writers with the victim's bytes up to `position`, less the bytes that had to be moved. */
void gb_pace_credit(struct gb_pace *pace, const struct gb_mover *mover, uint64_t position);

#endif
