/*
 * Key locks between the two threads that commit Redis transactions at a cluster's leader. Each
 * thread runs one *group* of transactions at a time: ordinary *short* groups on one thread, and
 * *long* groups, which upload much data, on the other. Without locks, short groups would keep
 * changing a busy key during an upload, and the long group would have to start over each time.
 *
 * A group locks a key by writing its own number into a table, in the *slot* that the key's hash
 * selects. The lock lasts as long as that number is in `running`, so the end of a group releases
 * all its locks at once. A long group overwrites a locked slot, and waits for the short group that
 * had it. A short transaction never waits here: it leaves its group, and is repeated after the long
 * one. commit_group_locks.h gives the invariants.
 */
#include "server/txn/node/commit_group_locks.h"

#include "base/assert.h"
#include "server/txn/node/committer.h"

/* A *walk* goes through all keys of the store, as KEYS does. A short transaction that walks locks
 * this hash, and so does a long one for its commit. A long group therefore cannot commit during the
 * walk. */
#define WALK_HASH 0u

void gb_commit_group_locks_init(struct gb_commit_group_locks *locks)
{
    locks->last[GB_COMMIT_GROUP_SHORT] = 1;
    (void)pthread_mutex_init(&locks->lock, NULL);
    (void)pthread_cond_init(&locks->short_ended, NULL);
}

void gb_commit_group_locks_fini(struct gb_commit_group_locks *locks)
{
    (void)pthread_cond_destroy(&locks->short_ended);
    (void)pthread_mutex_destroy(&locks->lock);
}

void gb_commit_group_locks_begin(struct gb_commit_group_locks *locks,
                                 enum gb_commit_group_kind kind)
{
    GB_ASSERT(locks->running[kind] == 0);
    /* Steps of two keep short groups odd and long groups even. The number 0 means no group. */
    do {
        locks->last[kind] = (uint16_t)(locks->last[kind] + 2);
    } while (locks->last[kind] == 0);
    locks->running[kind] = locks->last[kind];
}

void gb_commit_group_locks_end(struct gb_commit_group_locks *locks, enum gb_commit_group_kind kind)
{
    (void)pthread_mutex_lock(&locks->lock);
    locks->running[kind] = 0;
    if (kind == GB_COMMIT_GROUP_LONG) {
        locks->long_has_all = false;
    }
    (void)pthread_cond_signal(&locks->short_ended);
    (void)pthread_mutex_unlock(&locks->lock);
}

/* Returns once the short group with that number is not running. */
static void await_short_group(struct gb_commit_group_locks *locks, uint16_t number)
{
    if (number == 0 || locks->running[GB_COMMIT_GROUP_SHORT] != number) {
        return;
    }
    (void)pthread_mutex_lock(&locks->lock);
    while (locks->running[GB_COMMIT_GROUP_SHORT] == number) {
        (void)pthread_cond_wait(&locks->short_ended, &locks->lock);
    }
    (void)pthread_mutex_unlock(&locks->lock);
}

/* Takes a slot for the short group. Returns 0, or the number of the long group that has it. */
static uint16_t try_slot(struct gb_commit_group_locks *locks, _Atomic uint16_t *slot)
{
    for (;;) {
        uint16_t seen = *slot;
        const uint16_t long_group = locks->running[GB_COMMIT_GROUP_LONG];
        if (long_group != 0 && (seen == long_group || locks->long_has_all)) {
            return long_group;
        }
        if (atomic_compare_exchange_strong(slot, &seen, locks->last[GB_COMMIT_GROUP_SHORT])) {
            return 0;
        }
    }
}

bool gb_commit_group_lock_key(struct gb_txn *txn, uint64_t hash)
{
    struct gb_commit_group_locks *locks = txn->node.group->locks;
    _Atomic uint16_t *slot = &locks->slots[hash % GB_COMMIT_GROUP_LOCK_SLOTS];
    if (txn->node.is_long) {
        await_short_group(locks, atomic_exchange(slot, locks->last[GB_COMMIT_GROUP_LONG]));
        return gb_txn_is_running(txn);
    }
    txn->node.awaited_group = try_slot(locks, slot);
    if (txn->node.awaited_group != 0) {
        gb_txn_stop(txn, GB_TXN_NEEDS_WORKER);
    }
    return gb_txn_is_running(txn);
}

/* Locks for a walk. A long transaction locks all slots at once, by setting `long_has_all`. */
bool gb_commit_group_lock_walk(struct gb_txn *txn)
{
    if (!txn->node.is_long) {
        return gb_commit_group_lock_key(txn, WALK_HASH);
    }
    struct gb_commit_group_locks *locks = txn->node.group->locks;
    locks->long_has_all = true;
    await_short_group(locks, locks->running[GB_COMMIT_GROUP_SHORT]);
    return gb_txn_is_running(txn);
}

void gb_commit_group_lock_commit(struct gb_txn *txn)
{
    GB_ASSERT(txn->node.is_long);
    gb_commit_group_lock_key(txn, WALK_HASH);
}
