/*
 * Notices that the node's disk has stopped answering, whichever thread it holds up.
 *
 * A monitor thread that never touches the disk looks at four signs. While one of them shows, the
 * node is stalled: it claims to be neither ready nor led, serves no reads, and ends its watches.
 * The monitor counts its own ticks, not time, so a process that was paused is not stalled.
 *
 * Threads: any, unless said otherwise.
 */
#ifndef GB_CLUSTER_STALL_H
#define GB_CLUSTER_STALL_H

#include <goblin/reader.h>

#include "cluster/host/helper_thread.h"

#define GB_STALL_ELECTIONS 3 /* election timeouts without an answer */

struct gb_cluster;

enum gb_stall_cause {
    GB_STALL_NONE,
    GB_STALL_ROUND, /* the node's thread does not finish its round */
    GB_STALL_SYNC,  /* the node says so in its status */
    GB_STALL_READ,  /* the probe does not return */
    GB_STALL_SPOOL, /* a job on an upload's file is overdue */
};

enum gb_probe_state { GB_PROBE_IDLE, GB_PROBE_ASKED, GB_PROBE_RUNNING };

/* Repeats a read that makes no progress, to tell a hung disk from a slow client. */
struct gb_probe {
    enum gb_probe_state state;
    struct gb_helper_thread errand; /* the monitor's; it reads the rest while the probe runs */
    uint64_t offset;
    size_t key_len;
    unsigned char key[GOBLIN_KEY_MAX];
};

struct gb_stall {
    _Atomic enum gb_stall_cause cause; /* the monitor writes it, after the next one */
    _Atomic uint64_t stuck_round;
    _Atomic unsigned overdue_jobs; /* the loops count them */

    /* Of `ending` and the probe. The monitor ends watches under it, so it comes before the watch
     * lock. */
    pthread_mutex_t lock;
    pthread_cond_t changed;
    pthread_t thread;
    bool started;
    bool ending;
    struct gb_probe probe;

    _Atomic uint64_t round; /* the node's thread counts them */
};

void gb_stall_init(struct gb_stall *stall);
void gb_stall_fini(struct gb_stall *stall);
/* Threads: the main one. Stopping waits for the probe, and is harmless twice. */
int gb_stall_start(struct gb_cluster *cluster);
void gb_stall_stop(struct gb_stall *stall);

static inline bool gb_stall_is_on(const struct gb_stall *stall)
{
    enum gb_stall_cause cause = stall->cause;
    return cause == GB_STALL_ROUND ? stall->round == stall->stuck_round : cause != GB_STALL_NONE;
}

/* Has the object read from `offset` on, unless a probe is under way. */
void gb_stall_probe(struct gb_stall *stall, struct goblin_slice key, uint64_t offset);

#endif
