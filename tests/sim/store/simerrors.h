/* The simulator's outages and damaged values, and its invariant on space. */
#ifndef GB_SIM_SIMERRORS_H
#define GB_SIM_SIMERRORS_H

#include "base/rng.h"
#include "sim/disk/simdisk.h"
#include "sim/store/simmodel.h"

struct goblin_info;
struct simrun;

/* See simoutage.c. */
struct simoutage {
    struct gb_rng rng;
    bool enabled;             /* for this seed */
    unsigned kinds;           /* of the outage in progress; 0: none */
    bool limited;             /* it begins and ends within operations */
    int error;                /* of the last one */
    unsigned errors;          /* a bit for each kind of error since the last recovery */
    bool no_files;            /* since then, creating files has failed as on a full file system */
    bool refused;             /* since then, a drive has refused writes */
    bool has_unsaved_clear;   /* of a group, when the present operation began */
    bool hit_open;            /* reads failed during the open that began this life */
    unsigned lines[2];        /* of the log about this one, for reads and writes */
    struct simdisk_counts at; /* when the store was opened, or last seen to have recovered */
    uint64_t doomed;          /* syncs_doomed at the last goblin_sync that succeeded */
};

/* See simdamage.c. */
#define SIMRUN_DAMAGES_MAX 32u

struct simdamage {
    struct gb_rng rng;
    bool enabled;
    unsigned count;
    struct {
        uint32_t write;
        uint64_t unit; /* of its payload */
    } list[SIMRUN_DAMAGES_MAX];
};

/* As of the start of an operation. */
struct simspace {
    uint64_t needed_bytes;    /* live, held by streams, and what the operation writes */
    uint64_t evictable_bytes; /* the part of that which a volatile store may evict */
    uint64_t evicted;
    bool had_pins;     /* a segment was pinned when the step began */
    bool no_free_left; /* a drive is missing, and it had all the free segments */
    bool has_evicted;  /* set when the step's evictions are judged, which follows its replies */
};

/* ---- simoutage.c --------------------------------------------------------------------------- */

void simoutage_init(struct simrun *run);
/* Around each attempt to open the store, which an outage of reads may hit. The second returns
 * whether one explains the result `rc`. */
void simoutage_before_open(struct simrun *run);
bool simoutage_after_open(struct simrun *run, int rc);
/* Before each operation: starts or ends an outage, and checks how the store copes. */
bool simoutage_step(struct simrun *run);
/* Before each call that makes all changes durable. */
void simoutage_note_clears(struct simrun *run);
/* The process has ended, or the power has failed. */
void simoutage_end(struct simrun *run, enum simcrash crash);
/* An operation of the disk has failed, and the store has not had its time to recover since. */
bool simoutage_recovering(struct simrun *run);
/* Whether that explains the error of a call that needs space, or of one that only syncs. */
bool simoutage_explains(struct simrun *run, int rc);
bool simoutage_explains_sync(struct simrun *run, int rc);
/* Reads that have failed so far. */
uint64_t simoutage_failed_reads(struct simrun *run);
/* A read that met a failure returned `rc`: whether that is the documented result. */
bool simoutage_explains_read(struct simrun *run, int rc);
/* Counts the lines that report an outage. False: it was reported before. */
bool simoutage_hear(struct simrun *run, const char *line);

/* ---- simdamage.c --------------------------------------------------------------------------- */

void simdamage_init(struct simrun *run);
/* Perhaps changes a stored byte of some values. The store has just been opened after a power
 * cut. */
void simdamage_draw(struct simrun *run);
/* Whether a read of the value's bytes [from, until) meets a damaged unit. */
bool simdamage_within(const struct simrun *run, const struct goblin_info *info, uint64_t from,
                      uint64_t until);

/* ---- simspace.c ---------------------------------------------------------------------------- */

/* Before and after each operation. */
void simspace_step(struct simrun *run);
bool simspace_check(struct simrun *run);
/* The store has refused or evicted for lack of space. False if it is far from full. */
bool simspace_ran_out(struct simrun *run, const char *how);
/* The same for a write that was refused. */
bool simspace_may_refuse(struct simrun *run);

#endif
