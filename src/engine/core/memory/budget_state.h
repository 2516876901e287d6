/* The accounts of the memory budget. Only budget.c changes them. */
#ifndef GB_ENGINE_BUDGET_STATE_H
#define GB_ENGINE_BUDGET_STATE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "engine/core/memory/memory_plan.h"
#include "engine/core/residency/cutoff.h"

/* How recovery copes with a log that has more keys than fit. Only the open uses this. */
struct gb_overflow {
    unsigned sample_bits;         /* see recovery/needed_memory.h */
    struct gb_renewals *renewals; /* see recovery/renewals.h; NULL until memory is short */
    struct gb_cutoff evicted;     /* see recovery/oldest.h */
};

/* The memory budget and its uses, in bytes. The catalog counts its own memory,
 * and the arena gets the remainder. */
struct gb_budget {
    uint64_t total;
    _Atomic uint64_t write;
    _Atomic uint64_t read;
    _Atomic uint64_t other;
    _Atomic uint64_t lent;     /* the part of `other` that the application has borrowed */
    _Atomic uint64_t scans;    /* the part of `other` for the pages of scans */
    _Atomic uint64_t lanes;    /* the part of `write` that holds the lanes' write blocks */
    _Atomic uint64_t incoming; /* being freed by the arena for an account; not yet charged */
    _Atomic uint64_t incoming_reserved; /* likewise, but covered by `reserved.other` */
    struct gb_reserves reserved;        /* all 0 during recovery, and in a read-only store */
    _Atomic bool tight;                 /* see gb_budget_is_tight */
    _Atomic bool warmer_must_stop;
    _Atomic bool has_last_reader; /* see budget.c; until any reader is destroyed */
    _Atomic bool restoring;       /* see gb_budget_is_restoring */
    struct gb_overflow overflow;
    struct gb_geometry geometry; /* this and `plan` do not change after the open */
    struct gb_memory_plan plan;
};

#endif
