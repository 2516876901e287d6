/*
 * Commits the transactions that write, at the leader of a Raft cluster. A transaction is a Redis
 * command, MULTI or script. It runs its code, the *body*, in *attempts*, which keep their writes in
 * memory and can be discarded and repeated (txn.h).
 *
 * Problem: A commit takes a round trip to the followers and a sync. With one commit for each write,
 * the clients of a hot key would take turns at that pace.
 *
 * Method: One thread, the *committer*, runs the waiting transactions one after another as a *commit
 * group*. Each has an attempt of its own, whose keys start as the earlier transactions have left
 * them, so a transaction that fails is simply left out. The group then becomes one request to the
 * cluster. It has a condition for each key that was read from the store, and the last write of each
 * key. For example, three INCRs of a key at version 7 with the value 10 give the replies 11, 12 and
 * 13, and the request "if its version is 7, put 13".
 *
 * If the request fails, all its transactions are repeated. A second failure, or a full storage
 * quota, halves the size of their next groups until the transaction that causes it is alone. The
 * quota rarely causes that, because a transaction that exceeds it is refused before it joins.
 *
 * Clients of other protocols could change a hot key before every commit. So during a group that
 * repeats a conflict, the leader *holds* (delays) their writes of the keys that had changed.
 *
 * An upload can take a second. So a *long* transaction, which writes more than one request takes or
 * uploads a part of a large collection, leaves its group. It is repeated on a second thread, in a
 * group of its own, while the first thread continues with the transactions that use other keys
 * (commit_group_locks.h).
 *
 * A transaction whose keys keep expiring before its commit is repeated *ahead* of the clock: as of
 * a *moment* in the near future, at which it then commits (commit_group_ahead.c). The *parts* of a
 * large collection are the hidden objects that hold its data (node_parts.h).
 *
 * Invariants: No transaction ends before its group. A thread's next group begins only after the
 * node has applied the previous one, and the two threads use different keys, so Redis clients cause
 * no conflicts among themselves. A hold ends with its group, and only progress depends on it, not
 * correctness.
 */
#ifndef GB_SERVER_TXN_COMMITTER_H
#define GB_SERVER_TXN_COMMITTER_H

#include "server/txn/node/commit_group_locks.h"
#include "server/txn/node/txn_node.h"
#include "server/txn/txn_internal.h"

/* Starts the threads. Errors: -ENOMEM, -EAGAIN. */
int gb_committer_create(struct gb_committer **out);
/* No transaction may be running. */
void gb_committer_destroy(struct gb_committer *committer);
/* Queues a transaction for its next attempt. When its group has ended, gb_txn_conclude is called on
 * the transaction's event loop. Threads: that loop. */
void gb_committer_submit(struct gb_txn *txn);

/* ---- commit_group.c. Threads: that of the group ---------------------------------------------- */

#define GB_COMMIT_GROUP_BUCKETS 1024u

struct gb_commit_group {
    struct gb_commit_group_size {
        size_t keys;
        uint64_t bytes;
    } size; /* of the request, at most: a key counts for each transaction that uses it */
    struct {
        bool is_counted; /* only near the quota, because it takes a lookup of each key */
        struct gb_quota_use growth;
    } quota;
    struct gb_replica start; /* the group's clock continues from here, whatever steps follow */
    int64_t moment_ms;       /* steady time for which it runs ahead (commit_group_ahead.c), or 0 */
    unsigned txn_count;      /* the transactions whose keys are in the buckets */
    bool has_wall_time;      /* some transaction has used an absolute time, as EXPIREAT does */
    bool has_writes;
    bool has_parts;                      /* some key is that of a part */
    struct gb_commit_group_locks *locks; /* shared with the other thread */
    /* Each key as its last transaction has left it. A transaction with many keys brings a larger
     * table. */
    struct gb_txn_key **buckets;
    size_t bucket_count; /* a power of two */
    struct gb_txn_key *own_buckets[GB_COMMIT_GROUP_BUCKETS];
    struct gb_txn_key *long_put; /* the key whose value is uploaded, or NULL */
};

/* Returns whether the request of such a group exceeds the limits of one *fragment*, the unit in
 * which a request is passed to the node, and so needs several. */
static inline bool gb_commit_group_is_large(struct gb_commit_group_size size)
{
    return size.keys > GB_KV_ITEMS_MAX || size.bytes > GB_KV_BYTES_MAX;
}

static inline bool gb_commit_group_is_empty(const struct gb_commit_group *group)
{
    return group->txn_count == 0;
}

/* Converts a reading of the steady clock to the time by which the group's transactions evaluate
 * expiry. */
static inline int64_t gb_commit_group_time_ms(const struct gb_commit_group *group,
                                              int64_t steady_ms)
{
    if (steady_ms < group->moment_ms) {
        steady_ms = group->moment_ms;
    }
    return group->start.now_ms + (steady_ms - group->start.steady_ms);
}

/* Returns the key of that name as the group's transactions have left it, or NULL. */
const struct gb_txn_key *gb_commit_group_find(struct gb_commit_group *group,
                                              struct goblin_slice name, uint64_t hash);
/* Gives a key that has just been opened the state that it has in the group. */
void gb_commit_group_inherit(struct gb_txn *txn, struct gb_txn_key *key);
/* Adds an attempt whose body has run to the group, or ends the attempt if it cannot join. Returns
 * whether further transactions may follow in this group. */
bool gb_commit_group_add(struct gb_commit_group *group, struct gb_txn *txn);
/* Ends an attempt, so that the transaction is repeated in a group of its own. Returns false. */
bool gb_commit_group_leave(struct gb_txn *txn);
/* Returns whether the attempt runs on the thread for long transactions. If not, the attempt ends,
 * and is repeated there. */
bool gb_commit_group_require_long(struct gb_txn *txn);

/* ---- commit_group_ahead.c. Threads: that of the group ---------------------------------------- */

/* After a conflict: makes the next group run ahead if a key that was read has expired. */
void gb_commit_group_plan_ahead(const struct gb_commit_group *group, struct gb_txn *txn);
/* Returns whether an object will have expired at the moment of a group that runs ahead. */
bool gb_commit_group_hides(const struct gb_commit_group *group, const struct goblin_info *info);
/* Blocks until the clock has reached that moment. */
void gb_commit_group_await_moment(const struct gb_commit_group *group, const struct gb_txn *txn);

/* ---- commit_group_request.c. Threads: that of the group -------------------------------------- */

#define GB_COMMIT_GROUP_PART_BYTES (512 * GB_KIB) /* of an uploaded value, in each request */

/* Returns the memory that the commit needs for a transaction with that many keys. */
uint64_t gb_commit_group_request_bytes(const struct gb_commit_group *group,
                                       struct gb_commit_group_size size, size_t key_count);
/* Sends the group's request, waits for it, and returns its status. `txn` is any of the group's
 * transactions. */
int gb_commit_group_submit(struct gb_commit_group *group, struct gb_txn *txn);

/* ---- commit_group_quota.c. Threads: that of the group ---------------------------------------- */

/* Returns false if a group of that size surely fits. */
bool gb_commit_group_is_near_quota(const struct gb_commit_group *group, const struct gb_txn *txn,
                                   struct gb_commit_group_size size);
/* Returns whether the quota can take a new part under `key`, after the attempt's pending ones. */
bool gb_commit_group_admits_part(const struct gb_txn *txn, const struct gb_txn_key *key,
                                 const struct gb_txn_new_part *part);
/* Fails an attempt with -ENOSPC if the quota cannot take it after the earlier transactions.
 * Returns gb_txn_is_running. */
bool gb_commit_group_check_quota(struct gb_commit_group *group, struct gb_txn *txn);

/* ---- txn_delete_all.c ----------------------------------------------------------------------- */

/* Implements gb_txn_delete_all (txn.h) for a node. */
bool gb_node_delete_all(struct gb_txn *txn, bool (*selects)(void *arg, struct goblin_slice key),
                        void *arg);

#endif
