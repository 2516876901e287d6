/*
 * The state of admission, which decides whether a cache writes a new value to disk or keeps it in
 * RAM only. struct goblin embeds this state; write/admission.h declares the operations.
 */
#ifndef GB_ENGINE_ADMISSION_STATE_H
#define GB_ENGINE_ADMISSION_STATE_H

#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

/* Keys of RAM-only objects that have been read and should now be written to disk. The keys are
 * stored back to back, each after its length. */
struct gb_key_queue {
    unsigned char *bytes;
    size_t len;
};

/* The write budget that the last day has left unused; see write/write_budget.c. */
struct gb_savings {
    struct gb_hour {
        int64_t saved;
        int64_t spent;
    } hours[25];     /* a ring */
    size_t hour;     /* the current one */
    int64_t hour_ms; /* that have passed of it */
    int64_t advance; /* by which `kept_for_moves` is lowered during moves; owned by the cleaner */
};

struct gb_admission {
    uint64_t day_bytes;             /* daily write budget; 0: unlimited */
    uint32_t ram_max;               /* largest RAM-only payload; 0: every value is written */
    bool on_second_use;             /* write a new value only after it has been read */
    _Atomic int64_t left;           /* bytes that may be written now; negative: debt */
    _Atomic int64_t kept_for_moves; /* the part of `left` that puts may not use */
    _Atomic uint64_t objects;       /* number of RAM-only objects */
    _Atomic uint64_t key_bytes;     /* their keys, with a short header for each */

    pthread_mutex_t lock;        /* guards the next four fields */
    _Atomic int64_t refilled_ms; /* when `left` was last refilled */
    double refill_fraction;      /* fraction of a byte left over for the next refill */
    struct gb_savings savings;
    struct gb_key_queue requested;

    struct gb_key_queue taken; /* the queue that the cleaner took over and is writing */
    /* Offset of the next key in `taken`. Only the cleaner uses these two fields. */
    size_t taken_at;
};

/* Subtracts bytes that were written to the device from the write budget, if there is one. */
static inline void gb_admission_charge(struct gb_admission *admission, uint64_t bytes)
{
    if (admission->day_bytes != 0) {
        atomic_fetch_sub_explicit(&admission->left, (int64_t)bytes, memory_order_relaxed);
    }
}

#endif
