/*
 * The structs and enums of Redis transactions. txn.h has their functions, describes the method, and
 * includes this file.
 *
 * A transaction runs its commands, the *body*, in *attempts*. An attempt keeps its writes in memory
 * until it commits. If it lacks something, it records that as its status and is discarded, to be
 * repeated later. For example, an attempt on the event loop that needs a value from the drive ends
 * with GB_TXN_NEEDS_WORKER, and the next one runs on a worker thread. Further terms:
 * - A transaction whose writes exceed one atomic batch commits in several *pieces*, and cannot be
 *   repeated after the first.
 * - On a cluster node, the leader commits several transactions together as a *commit group*
 *   (node/committer.h).
 * - Transactions of one client's pipeline may be *joined*, to run in one attempt. If that fails, it
 *   is *split*: repeated with fewer of them (txn_join.h).
 * - A reply may *pin* a stored value, which means that it refers to it instead of copying it.
 * - A *part* is a hidden object that holds some of a large collection (txn_parts.h).
 */
#ifndef GB_SERVER_TXN_STATE_H
#define GB_SERVER_TXN_STATE_H

#include <semaphore.h>

#include "base/key_filter.h"
#include "server/backend/replicated.h"
#include "server/backend/spoolbuf.h"
#include "server/loop/retry.h"
#include "server/loop/save_mark.h"
#include "server/txn/locks.h"

/* What the transactions of one server share. */
struct gb_txns {
    const struct gb_txn_ops *ops;
    struct gb_committer *committer; /* NULL unless the server is a cluster node */
    struct gb_locks locks;
    /* Transactions that have begun their pieces, and ended them. Sequentially consistent. */
    _Atomic uint64_t pieces_begun;
    _Atomic uint64_t pieces_ended;
    _Atomic(struct gb_txn *) privileged; /* may wait for memory while it holds some */
    sem_t writers;                       /* limits how many stream values into the store at once */
    _Atomic bool is_cancelled;           /* the server is shutting down */
    /* Writes that are not durable yet get rising numbers (local/txn_flush.c): the last one given
     * out, the last one flushed, and the last one under each lock. Sequentially consistent. */
    struct {
        _Atomic uint64_t last;
        _Atomic uint64_t covered;
        uint64_t of_lock[GB_LOCKS_COUNT]; /* each guarded by that lock */
    } stamps;
    /* For each lock, and guarded by it: when the last batch under it can no longer be undone by a
     * kill (local/txn_unsaved.c). */
    struct gb_save_mark unsaved[GB_LOCKS_COUNT];
};

/* Whether an attempt is still running, and otherwise what the next attempt needs. */
enum gb_txn_status {
    GB_TXN_RUNNING,      /* after the commit: finished */
    GB_TXN_NEEDS_WORKER, /* it is repeated at once, at its `place` */
    GB_TXN_NEEDS_COMMIT, /* the attempt is kept, and a worker commits it */
    GB_TXN_NEEDS_LOCKS,
    GB_TXN_NEEDS_READER, /* the loop's handle for reads is exhausted */
    GB_TXN_NEEDS_MEMORY,
    GB_TXN_NEEDS_PAUSE, /* it is repeated after a few milliseconds */
    GB_TXN_NEEDS_SPLIT, /* it is repeated with fewer joined transactions */
    GB_TXN_NEEDS_FENCE, /* a node's store must first have every acknowledged write */
    GB_TXN_NEEDS_CHECK, /* the attempt is kept, and the node checks that its reads still hold */
    GB_TXN_CONFLICT,    /* something that it has read has changed */
    GB_TXN_FAILED,
};

/* Where attempts run. */
enum gb_txn_place {
    GB_TXN_ON_LOOP,
    GB_TXN_ON_WORKER,
    GB_TXN_ON_LONG_WORKER,  /* as a job that may take long (GB_JOB_WALK) */
    GB_TXN_IN_COMMIT_GROUP, /* only on a node */
};

/* How an attempt is isolated from other transactions. */
enum gb_txn_mode {
    GB_TXN_LOCKING,     /* on a node there are no locks, and the commit's conditions isolate it */
    GB_TXN_SINGLE_READ, /* takes no lock; valid unless another transaction is in pieces meanwhile */
    GB_TXN_FIRST_PIECE, /* it will commit in pieces, but has committed none yet */
    GB_TXN_IN_PIECES,   /* some writes are committed */
};

/* The renames among the uncommitted writes, in store mode. */
enum gb_txn_renames {
    GB_TXN_NO_RENAME,
    GB_TXN_RENAMED,
    GB_TXN_NAME_REUSED, /* a put may have replaced the delete of an old name */
};

/* Allocations that are freed together. A zeroed struct is empty. */
struct gb_txn_heap {
    struct gb_txn_block *first;
};

/* A key that a transaction has opened. NULL stands for an absent key that cannot be written. */
struct gb_txn_key;

/* The state that is discarded with an attempt. */
struct gb_txn_attempt {
    struct gb_txn_heap heap;
    uint64_t used_bytes;    /* on the loop it never falls, and so also bounds the work */
    uint64_t charged_bytes; /* taken from the server's memory pool */
    struct gb_txn_key *keys;
    struct gb_txn_key **buckets; /* NULL while there are few keys */
    uint32_t bucket_count;       /* a power of two */
    uint32_t key_count;
    uint32_t write_count;
    uint64_t value_bytes;          /* of written values in the heap */
    struct gb_key_filter old_pins; /* the freed keys whose values are pinned */
    uint64_t replaced_pins;        /* how often it has overwritten or deleted a pinned value */
    uint32_t new_parts;            /* since the last commit */
    uint32_t reserve_parts;        /* on a node: stored with the right to exceed the quota */
    int64_t growth_bytes;          /* the body counts here how it changes values with parts */
    bool has_extended;             /* it has stored a later expiry ahead of its pieces */
    enum gb_txn_renames renames;
    uint64_t pieces_ended; /* of gb_txns, when a single read began */
    uint64_t epoch;        /* the node's epoch (gb_replica) at the first read; 0 before */
    struct {
        /* The last applied log entry at the first read; 0: an entry was being applied. */
        uint64_t index;
        bool needs_index;  /* its keys do not describe all that it has read */
        bool has_paused;   /* it keeps the node from applying entries */
    } reads;               /* on a node: see node/node_reads.h */
    bool has_wall_time;    /* it has used an absolute time that the client gave */
    int64_t now_ms;        /* 0 before gb_txn_now_ms */
    int64_t leave_loop_ns; /* when long work must move to a worker; 0: not set */
};

/* The state of a transaction on a cluster node. */
struct gb_txn_node {
    /* Positions in the client's input: the end of this transaction, the end of all that has
     * arrived, and the end of what the last *fence* covers. A fence is a wait until the store has
     * every acknowledged write, and one serves a whole pipeline. gb_txn_set_input sets the first
     * two. */
    uint64_t own_end;
    uint64_t received;
    uint64_t fenced;
    struct gb_fence fence;
    struct gb_transaction check;
    struct gb_commit_group *group;  /* NULL unless it runs in a commit group */
    unsigned group_size_max;        /* of its next commit group; 0: no limit */
    uint32_t ahead_ms;              /* how far its next commit group runs ahead of the clock */
    bool pauses_log;                /* its next attempt pauses the log, unless in a group */
    bool is_long;                   /* its commit groups run on the thread for long transactions */
    uint16_t awaited_group;         /* the long commit group that has one of its keys; 0: none */
    struct gb_key_filter contended; /* the keys that may have caused its conflicts */
    TAILQ_ENTRY(gb_txn) link;
};

struct gb_txn {
    struct gb_txns *txns;
    struct gb_loop *loop;
    void (*body)(struct gb_txn *txn); /* the commit follows it */
    void (*undo)(struct gb_txn *txn); /* after each attempt that has not committed */
    void (*done)(struct gb_txn *txn);

    enum gb_txn_status status;
    enum gb_txn_place place;
    enum gb_txn_mode mode;
    int error;         /* with GB_TXN_FAILED */
    bool awaits_flush; /* at its end: reply only after a later gb_txns_flush has succeeded */
    bool is_writer;    /* some attempt has written, or meant to */
    int64_t limit_ms;  /* of CLOCK_MONOTONIC_COARSE, from gb_txn_begin_limit; 0: none */
    struct {
        uint32_t count;     /* the further transactions that share its result (txn_join.h) */
        uint32_t total_max; /* of an attempt, from a split until the next write; 0: no limit */
    } joined;
    struct gb_txn_node node;

    struct gb_txn_attempt attempt; /* this and the following members are private */
    struct gb_spoolbuf old_reads;  /* what the attempt saw of the keys that it has freed */
    struct gb_lock_request locks;
    unsigned lock_waits;
    unsigned refused_loans; /* how often the memory pool could not grow enough for it */
    enum { GB_TXN_JOINS_RENAMES, GB_TXN_COMMITS_EACH_RENAME } grouping;
    struct gb_key_filter copied; /* the keys whose values a repeat copies instead of pinning */
    int64_t deadline_ms;         /* for retries; 0 before the first */
    struct gb_job job;
    struct gb_waiter reader_waiter;
    struct gb_deadline retry_timer;
    struct {
        struct gb_retry retry;
        uint64_t bytes; /* that the last attempt needed */
        int64_t since_ms;
    } memory_wait;
};

#endif
