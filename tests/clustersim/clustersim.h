/*
 * A whole cluster in one thread: the product's nodes on simulated disks, with a network, clocks,
 * faults and clients drawn from one seed. A rough time is followed by the healing, perhaps with a
 * node left dead, then by a calm time under load, and last by a recovery or a restore.
 *
 * Checked throughout: one leader for each term, one entry and one state for each committed index,
 * no node ends or loses its data without a cause, transactions are atomic also for stale readers,
 * no TTL ends early, counters count once, watches miss nothing, and a node that is cut off says so.
 * Checked in the healing: every member serves again by itself; see also damage.c.
 * Checked in the calm time: see calm.c. Checked at the end: each key's history is linearizable.
 */
#ifndef GB_CLUSTERSIM_CLUSTERSIM_H
#define GB_CLUSTERSIM_CLUSTERSIM_H

#include <stdint.h>

/* Errors made on purpose, which the checks must find. */
enum clustersim_plant {
    CLUSTERSIM_NOTHING,
    CLUSTERSIM_STALE_READ,   /* linearizable reads are asked as stale ones */
    CLUSTERSIM_LOST_WRITE,   /* some writes count as done and are never sent */
    CLUSTERSIM_DOUBLE_APPLY, /* retries carry no identity */
};

struct clustersim_options {
    uint64_t seed;
    enum clustersim_plant plant;
    bool trace;
    uint64_t quota_keys; /* these two are for world_create; a run draws them. 0: plenty */
    bool packed;         /* most opens of a data store choose the packed index; a run draws it */
    bool old_founders;   /* their directories are from release 0.2 */
};

/* X(name) */
/* clang-format off */
#define CLUSTERSIM_COUNTS(X) \
    X(writes) X(reads) X(lease_reads) X(unknown) X(retries) X(crashes) X(elections) X(copies) \
    X(damages) X(changes) X(repairs) X(long_writes) X(locks) X(expiries) X(counts) X(events) \
    X(idle_spells) X(wipes) X(rollbacks) X(quota_refusals) X(refusals) X(recoveries) X(restores) \
    X(ranges) X(renewals) X(prefix_events) X(outages) X(lost_values) X(archived_appends) \
    X(fetches) X(resumed_copies)
/* clang-format on */

struct clustersim_result {
    char why[256]; /* empty: all checks held */
#define CLUSTERSIM_X(name) uint64_t name;
    CLUSTERSIM_COUNTS(CLUSTERSIM_X)
#undef CLUSTERSIM_X
};

/* Adds to the counts of `result`. Returns whether all checks held. */
bool clustersim_run(const struct clustersim_options *options, struct clustersim_result *result);

#endif
