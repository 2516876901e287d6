/*
 * The counters of a store's memory limit, its *budget*. budget.c has the rules by which they
 * change.
 *
 * Three things share the budget. Buffers are charged to one of three *accounts*: `write`, `read`
 * and `other`. The *catalog*, the index of the objects, counts its own memory. The *arena*, which
 * holds keys and cached value bytes, gets the remainder. So before an account can grow, the arena
 * must shrink. For example, the 1 MiB for a new reader counts as `incoming` while the arena frees
 * it, and then moves to `read`.
 *
 * A *reserve* is memory that is kept from the keys, so that a store that is full of keys still has
 * the buffers with which to read, overwrite and delete.
 */
#ifndef GB_ENGINE_BUDGET_STATE_H
#define GB_ENGINE_BUDGET_STATE_H

#include <stdatomic.h>
#include <stdint.h>

#include "engine/core/memory/memory_plan.h"
#include "engine/core/residency/cutoff.h"

/* How recovery, which loads the keys from the log on disk, copes with more keys than fit in memory.
 * Only the open uses this. */
struct gb_overflow {
    /* Above 0, the open will fail, and loads only one key in 2^sample_bits to estimate the memory
     * that all would need (recovery/needed_memory.h). */
    unsigned sample_bits;
    /* Finds the expired objects that no later record renews, so that they can be dropped
     * (recovery/renewals.h). NULL until memory is short. */
    struct gb_renewals *renewals;
    /* Selects the oldest objects, which recovery evicts to make the rest fit
     * (recovery/oldest.h). */
    struct gb_cutoff evicted;
};

/* The memory budget and its uses, in bytes. */
struct gb_budget {
    uint64_t total;            /* the limit */
    _Atomic uint64_t write;    /* buffers of writes */
    _Atomic uint64_t read;     /* buffers of readers */
    _Atomic uint64_t other;    /* all other buffers and tables */
    _Atomic uint64_t lent;     /* the part of `other` that the application has borrowed */
    _Atomic uint64_t scans;    /* the part of `other` for the pages of scans */
    _Atomic uint64_t cleaner;  /* the part of `other` for the cleaner's buffers */
    _Atomic uint64_t lanes;    /* the part of `write` that buffers the lanes, the logs on disk */
    _Atomic uint64_t incoming; /* being freed by the arena for an account; not yet charged */
    _Atomic uint64_t incoming_reserved; /* likewise, but covered by `reserved.other` */
    struct gb_reserves reserved;        /* all 0 during recovery, and in a read-only store */
    /* The keys leave the arena only a few blocks, so values may no longer use idle reserves. */
    _Atomic bool tight;
    /* The warmer, the thread that reads values back into RAM after an open, must end, because its
     * buffers are needed. */
    _Atomic bool warmer_must_stop;
    /* The one small reader that a full store allows beyond its reserve, as for a backup, has been
     * granted. Reset when any reader is destroyed. */
    _Atomic bool has_last_reader;
    /* A backup is being restored, and its keys may take some of the reserves. */
    _Atomic bool restoring;
    struct gb_overflow overflow;
    /* The store's dimensions, and the buffer sizes that were chosen for them. Neither changes after
     * the open. */
    struct gb_geometry geometry;
    struct gb_memory_plan plan;
};

#endif
