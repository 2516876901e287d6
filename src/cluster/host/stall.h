/*
 * Detects that the node's disk has stopped responding.
 *
 * Problem: a hung disk returns no error, and may block any thread, including the node's thread,
 * which could otherwise report the problem.
 *
 * Method: a monitor thread periodically checks for the four symptoms in enum gb_stall_cause. While
 * any of them is present, the node is stalled: it reports that it is not ready and knows no leader,
 * serves no reads, and ends its watches.
 *
 * Invariants: the monitor never touches the disk. It measures durations by counting its own checks
 * and not by a clock, so a process that was merely paused does not count as stalled.
 *
 * Threads: any, unless noted.
 */
#ifndef GB_CLUSTER_STALL_H
#define GB_CLUSTER_STALL_H

#include <goblin/reader.h>

#include "cluster/host/helper_thread.h"

#define GB_STALL_ELECTIONS 3 /* election timeouts without progress that make a stall */

struct gb_cluster;

enum gb_stall_cause {
    GB_STALL_NONE,
    GB_STALL_TICK,  /* the node's thread does not finish its tick */
    GB_STALL_SYNC,  /* a sync does not finish, as the node reports in its status */
    GB_STALL_READ,  /* a read of the probe or of a job does not return */
    GB_STALL_SPOOL, /* a job on a spool file is overdue */
};

enum gb_probe_state { GB_PROBE_IDLE, GB_PROBE_REQUESTED, GB_PROBE_RUNNING };

/* Repeats a client's read that makes no progress, to distinguish a hung disk from a slow client. */
struct gb_probe {
    enum gb_probe_state state;
    /* Driven by the monitor. While the probe runs, the helper thread reads the fields below without
     * the lock. */
    struct gb_helper_thread helper;
    uint64_t offset;
    size_t key_len;
    unsigned char key[GOBLIN_KEY_MAX];
};

struct gb_stall {
    _Atomic enum gb_stall_cause cause; /* written by the monitor, after `seen_ticks` */
    /* The value of `ticks` at the monitor's latest check. */
    _Atomic uint64_t seen_ticks;
    _Atomic unsigned overdue_jobs; /* the number of overdue spool jobs; updated by the loops */

    /* Guards `stopping` and the probe. The monitor ends watches while it holds this lock, so it is
     * taken before the watch lock. */
    pthread_mutex_t lock;
    pthread_cond_t changed;
    pthread_t thread;
    bool started;
    bool stopping;
    struct gb_probe probe;

    _Atomic uint64_t ticks;       /* the number of ticks that the node's thread has finished */
    _Atomic int64_t read_wait_ms; /* gb_node_read_wait_ms as of the latest tick */
};

void gb_stall_init(struct gb_stall *stall);
void gb_stall_fini(struct gb_stall *stall);
/* These two start and stop the monitor and the probe's thread. Stopping waits for a running probe,
 * and may be repeated. Threads: the main thread. */
int gb_stall_start(struct gb_cluster *cluster);
void gb_stall_stop(struct gb_stall *stall);

/* Returns whether the node is stalled. GB_STALL_TICK ends as soon as the node's thread finishes a
 * tick, without waiting for the monitor's next check. */
static inline bool gb_stall_is_active(const struct gb_stall *stall)
{
    enum gb_stall_cause cause = stall->cause;
    return cause == GB_STALL_TICK ? stall->ticks == stall->seen_ticks : cause != GB_STALL_NONE;
}

/* Requests a probe that reads the object from `offset`. Does nothing if a probe is already
 * pending. */
void gb_stall_probe(struct gb_stall *stall, struct goblin_slice key, uint64_t offset);

#endif
