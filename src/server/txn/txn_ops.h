/*
 * A standalone server and a cluster node isolate and commit a Redis transaction in different ways.
 * Each fills in this table, in local/local.c and node/txn_node.c. The other files of this folder
 * reach the two implementations only through the table, and the Redis commands only through txn.h.
 *
 * A transaction runs its commands, the *body*, in *attempts*, which keep their writes in memory and
 * can be discarded and repeated (txn.h). A *place* is the kind of thread on which an attempt runs.
 * A *part* is a hidden object that holds some of a large collection, whose *owner* is the object
 * under the user's key (txn_parts.h).
 *
 * Threads: the thread that runs the body, unless stated.
 */
#ifndef GB_SERVER_TXN_OPS_H
#define GB_SERVER_TXN_OPS_H

#include "server/txn/txn_parts.h"

struct gb_txn_ops {
    enum gb_txn_place write_place; /* the first place at which a body may write */
    bool takes_uploads;            /* a value may be streamed to the store as it arrives */
    bool holds_reserve;            /* replaced parts keep their space until the commit */

    /* Each of these implements the function gb_txn_<name> of txn.h or txn_parts.h. Those that can
     * end the attempt return whether it is still running. */
    bool (*may_write)(const struct gb_txn *txn); /* false on a follower */
    bool (*expect_writes)(struct gb_txn *txn);   /* moves the body to where it can write */
    bool (*begin_reads)(struct gb_txn *txn);     /* precedes direct reads of the store */
    bool (*begin_count)(struct gb_txn *txn);     /* precedes a read of its counts of keys */
    bool (*trim)(struct gb_txn *txn);            /* bounds a long body's memory and time */
    bool (*publish)(struct gb_txn *txn);         /* isolates all keys, as KEYS in a script needs */
    bool (*write_through)(struct gb_txn *txn);   /* precedes direct changes of the store */
    uint64_t (*part_max_bytes)(const struct gb_txn *txn);

    /* Reads the clock by which the store's objects expire. */
    int64_t (*read_clock_ms)(const struct gb_txn *txn);
    /* Isolates a key that the attempt has not opened yet, and returns gb_txn_add_key. */
    struct gb_txn_key *(*open_key)(struct gb_txn *txn, struct goblin_slice name, uint64_t hash);
    /* Looks an object up, with the results of goblin_stat or GB_KV_EUNAVAILABLE. */
    int (*stat)(struct gb_txn *txn, struct goblin_slice name, struct goblin_info *info);
    /* Makes the new expiry in key->object a write. */
    void (*write_expiry)(struct gb_txn *txn, struct gb_txn_key *key);
    /* Writes a part into the slot in `out`, as gb_txn_write_part does. */
    int (*write_part)(struct gb_txn *txn, struct gb_txn_key *owner,
                      const struct gb_txn_new_part *part, struct gb_txn_part *out);
    /* Deletes a part that the attempt has written. */
    int (*delete_part)(struct gb_txn *txn, struct goblin_slice name);
    /* Returns whether the client's next pipelined transaction should run within this attempt, to
     * share its wait for the drive or the cluster (txn_join.h). */
    bool (*shares_wait)(const struct gb_txn *txn);
    /* Follows the body on a loop or a worker. Frees the attempt, unless its status keeps it. */
    void (*commit)(struct gb_txn *txn);

    /* ---- The remaining members may be NULL. ---- */

    /* These three implement functions of txn.h. They make all earlier writes durable, return the
     * durability for a streamed value, and delete the selected keys one request at a time. */
    int (*flush)(struct gb_txns *txns, const struct gb_loop *loop);
    enum goblin_durability (*upload_durability)(const struct gb_txn *txn);
    bool (*delete_all)(struct gb_txn *txn, bool (*selects)(void *arg, struct goblin_slice key),
                       void *arg);

    /* Returns whether the attempt sees an object as expired, although the store still shows it. */
    bool (*hides)(const struct gb_txn *txn, const struct goblin_info *info);
    /* Returns the key of a part that has been written but not yet stored, or NULL. */
    const struct gb_txn_key *(*find_pending_part)(struct gb_txn *txn,
                                                  const struct gb_txn_key *owner, unsigned slot);
    /* Deletes the parts that these keys no longer list. Without it, the commit does that. */
    void (*drop_parts)(struct gb_txn *txn, struct gb_txn_key *const *keys, size_t count);
    /* Precedes the copying of a value of that size. Returns gb_txn_is_running. */
    bool (*expect_value)(struct gb_txn *txn, uint64_t size);
    /* Ends an attempt that must not wait for memory where it runs. Returns gb_txn_is_running. */
    bool (*prepare_memory_wait)(struct gb_txn *txn);
    /* Follows `commit` on a worker, and may block. */
    void (*finish_job)(struct gb_txn *txn);
    /* Queues an attempt for the thread that commits writes at a cluster's leader. gb_txn_conclude
     * continues the transaction afterwards. Threads: the event loop. */
    void (*submit)(struct gb_txn *txn);
    /* On a node, the first waits until the store has every acknowledged write (GB_TXN_NEEDS_FENCE),
     * and the second checks that the keys which were read are unchanged (GB_TXN_NEEDS_CHECK). They
     * return true if gb_txn_conclude will follow. Otherwise they have updated the status. Threads:
     * the event loop. */
    bool (*await_fence)(struct gb_txn *txn);
    bool (*check_reads)(struct gb_txn *txn);
    void (*fini)(struct gb_txns *txns);
};

static inline const struct gb_txn_ops *gb_txn_ops_of(const struct gb_txn *txn)
{
    return txn->txns->ops;
}

#endif
