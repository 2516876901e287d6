/*
 * Keeps the two committer threads of a cluster's leader from using the same keys at once. Each
 * thread commits one *group* of transactions at a time. One thread runs ordinary, *short* groups.
 * The other runs *long* groups, each a single transaction that uploads much data (committer.h).
 *
 * Problem: Each group's request has conditions on the keys that it has read, so it is correct
 * without any lock. But a long transaction would lose against every short one on a busy key, and
 * upload its value again each time.
 *
 * Method: Each group has a number, which it writes into a table of slots, at the hash of each key
 * that it opens. A slot with the number of a running group is locked by that group, so the end of a
 * group releases all its locks at once. A short transaction that meets a lock leaves its group, and
 * is queued until the long group ends. A long transaction takes the slot anyway, and waits for the
 * end of the short group that had it.
 *
 * A *walk*, which lists the store's keys, depends on all keys. A short transaction that walks takes
 * one fixed slot, which the long group needs for its commit. A long transaction that walks locks
 * every slot.
 *
 * Invariants: Only the thread for long transactions blocks here, so there is no deadlock. Short
 * groups have odd numbers, and long groups even numbers above 0. A collision of hashes or numbers
 * only causes a wait.
 *
 * Threads: the thread that runs the group. All atomics are sequentially consistent.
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
    uint16_t last[GB_COMMIT_GROUP_KINDS]; /* each thread's latest number; private to it */
    _Atomic bool long_has_all; /* the long group walks, so every slot counts as locked by it */
    pthread_mutex_t lock;      /* for `short_ended`; a leaf lock */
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

/* These take a lock for the transaction's group. A short transaction that meets a lock is stopped,
 * to be run again later, and its `awaited_group` is set to the long group's number. They return
 * whether the transaction may continue. */
bool gb_commit_group_lock_key(struct gb_txn *txn, uint64_t hash);
bool gb_commit_group_lock_walk(struct gb_txn *txn);
/* Call before a long transaction commits. Waits for a short group that is walking the store. */
void gb_commit_group_lock_commit(struct gb_txn *txn);

#endif
