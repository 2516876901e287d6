/* The state of admission, which the store embeds. write/admission.h has its operations. */
#ifndef GB_ENGINE_ADMISSION_STATE_H
#define GB_ENGINE_ADMISSION_STATE_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Keys that were asked for, back to back, each behind its length. */
struct gb_asked {
    unsigned char *bytes;
    size_t len;
};

struct gb_admission {
    uint64_t day_bytes;       /* the write budget; 0: none */
    uint32_t ram_max;         /* the largest payload kept in RAM alone; 0: all is admitted */
    bool second;              /* only what is asked for after its put */
    _Atomic int64_t left;     /* bytes that may be written now; negative: debt */
    _Atomic uint64_t objects; /* in RAM alone */

    pthread_mutex_t lock; /* guards the next three */
    _Atomic int64_t refilled_ms;
    double owed; /* a part of a byte, for the next refill */
    struct gb_asked asked;

    struct gb_asked taken; /* by the cleaner, which owns the rest */
    size_t taken_at;
};

/* Takes what went to the device from the budget. */
static inline void gb_admission_charge(struct gb_admission *admission, uint64_t bytes)
{
    if (admission->day_bytes != 0) {
        atomic_fetch_sub_explicit(&admission->left, (int64_t)bytes, memory_order_relaxed);
    }
}

#endif
