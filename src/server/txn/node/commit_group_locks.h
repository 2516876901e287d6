/*
 * Keeps the groups of the two threads (committer.h) from using the same keys.
 *
 * Problem: The conditions of a group make it safe beside the other thread's. But a long transaction
 * would lose against every short one on a busy key, and upload its value again each time.
 *
 * Method: Each group has a number, which it writes into a table at the hash of each key that it
 * opens. A slot with the number of a running group is that group's lock, so no lock is released
 * one by one. A short transaction that meets a lock leaves its group, and waits for the long one's
 * end. A long one takes the slot anyway, and waits for the end of the short group that had it.
 *
 * A walk of the store depends on all keys. A short one takes a slot that the long group needs for
 * its commit, and a long one locks every slot.
 *
 * Invariants: Only the thread for long transactions blocks here, so there is no deadlock. Short
 * groups have odd numbers, and long ones even numbers above 0. A collision of hashes or numbers
 * only causes a wait.
 *
 * Threads: that of the group. All atomics are sequentially consistent.
 */
#ifndef GB_SERVER_COMMIT_GROUP_LOCKS_H
#define GB_SERVER_COMMIT_GROUP_LOCKS_H

#include <pthread.h>

#include "server/txn/txn.h"

#define GB_COMMIT_GROUP_LOCK_SLOTS 32768u

enum gb_commit_group_kind { GB_COMMIT_GROUP_SHORT, GB_COMMIT_GROUP_LONG, GB_COMMIT_GROUP_KINDS };

struct gb_commit_group_locks {
    /* The number of each thread's current group; 0: none. */
    _Atomic uint16_t running[GB_COMMIT_GROUP_KINDS];
    uint16_t last[GB_COMMIT_GROUP_KINDS]; /* each used by that thread */
    _Atomic bool long_has_all;
    pthread_mutex_t lock; /* for `short_ended`; a leaf lock */
    pthread_cond_t short_ended;
    _Atomic uint16_t slots[GB_COMMIT_GROUP_LOCK_SLOTS];
};

/* The struct must be zeroed before. */
void gb_commit_group_locks_init(struct gb_commit_group_locks *locks);
void gb_commit_group_locks_fini(struct gb_commit_group_locks *locks);
/* These enclose a group. The second releases all its locks. */
void gb_commit_group_locks_begin(struct gb_commit_group_locks *locks,
                                 enum gb_commit_group_kind kind);
void gb_commit_group_locks_end(struct gb_commit_group_locks *locks, enum gb_commit_group_kind kind);

/* These take a lock for the transaction's group. A short transaction that has to wait ends its
 * attempt, and gets an `awaited_group`. They return gb_txn_is_running. */
bool gb_commit_group_lock_key(struct gb_txn *txn, uint64_t hash);
bool gb_commit_group_lock_walk(struct gb_txn *txn);
/* Only for a long transaction. */
void gb_commit_group_lock_commit(struct gb_txn *txn);

#endif
