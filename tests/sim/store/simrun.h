/*
 * One simulated life of a store: a seed draws the options, the operations, the crashes and what the
 * disk does in them, and everything the store answers is held against what it promised.
 *
 * Everything happens on one thread, the store's background work included, so a seed gives the same
 * run every time (but for the random salts of segments, on which nothing depends).
 */
#ifndef GB_SIM_SIMRUN_H
#define GB_SIM_SIMRUN_H

#include <stdbool.h>
#include <stdint.h>

struct simrun_result {
    char why[512]; /* empty: all promises were kept */
    uint64_t operations;
    uint64_t operations_full; /* of those: while the disk or the memory was full */
    unsigned servers;         /* lives with a server's options */
    unsigned group_clears;
    unsigned read_only_opens;
    unsigned reads_of_old_values; /* through pins */
    unsigned failed_saves;        /* of changes that could be neither saved nor written */
    unsigned crashes;
    unsigned kills_in_calls;
    unsigned crashes_in_sweeps; /* of cleared items */
    unsigned clears_in_sweeps;
    unsigned power_cuts;
    unsigned clean_closes;
    uint64_t reclaimed;   /* segments */
    uint64_t evicted;     /* objects */
    uint64_t kept_in_ram; /* values, by admission */
    uint64_t written_later;
    uint64_t refused;    /* operations, for lack of room */
    uint64_t rescued;    /* times that a stream was moved from a segment that failed */
    uint64_t returned;   /* drives, after they had been retired */
    unsigned times_full; /* that others filled the file system */
    unsigned headers;    /* of segments that were damaged, one of two or both */
    unsigned segments_lost;
    unsigned outages;
    unsigned recoveries;     /* that were checked */
    unsigned failed_opens;   /* by an outage */
    unsigned damaged;        /* values */
    uint64_t batches;        /* committed */
    uint64_t batches_nowait; /* those of them by goblin_batch_try_commit */
    uint64_t batches_whole;  /* of those looked at after an opening: seen to be there, */
    uint64_t batches_gone;   /* and not to be there */
};

/* Seeds from here on draw batches, too. */
#define SIMRUN_WITH_BATCHES (UINT64_C(1) << 40)
/* With this bit, a seed gives the same life with the packed index. One open in eight switches to
 * the hashed one. */
#define SIMRUN_PACKED       (UINT64_C(1) << 48)
/* With this bit, the store is full for most of its life: see simfull.c. */
#define SIMRUN_FULL         (UINT64_C(1) << 49)
/* With this bit, clears are frequent, and their sweeps advance a little with each operation. */
#define SIMRUN_CLEARS       (UINT64_C(1) << 50)
/* With this bit, half of the puts, streams, deletes and batches have GOBLIN_IN_ORDER, and
 * some batches must not wait. */
#define SIMRUN_ORDERED      (UINT64_C(1) << 51)

/* Returns whether all promises were kept. `trace`: prints every step. */
bool simrun(uint64_t seed, bool trace, struct simrun_result *result);

#endif
