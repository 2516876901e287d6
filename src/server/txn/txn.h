/*
 * Transactions on the store of the local backend (docs/adr/0060).
 *
 * Problem: Commands that read and write several keys must be isolated, and may be far larger than a
 * batch. Each should be written once, as a plain function, and still run on the loop when it can.
 *
 * Method: A transaction runs its *body* in *attempts*. The body locks each key that it opens, notes
 * its version, and keeps its writes aside until the commit. An attempt that cannot continue records
 * what it needs, and from then on the functions here do nothing. It is discarded, and repeated when
 * it has that: a worker, the locks, or memory. Other protocols, expiry and eviction take no locks,
 * so the commit also checks the versions. Writes that exceed one batch are committed in *pieces*.
 *
 * Invariants: An attempt on the loop never blocks, and a worker never waits for a key's lock or for
 * a client. After its first piece a transaction is not repeated, so it commits one before the end
 * of its body only while it holds all locks.
 *
 * Threads: gb_txn_start, `undo` and `done` on the loop; the rest in the body, wherever that runs.
 */
#ifndef GB_SERVER_TXN_H
#define GB_SERVER_TXN_H

#include <semaphore.h>

#include "server/backend/backend.h"
#include "server/backend/spoolbuf.h"
#include "server/loop/retry.h"
#include "server/txn/locks.h"

/* The errors of a transaction, besides those of the store and GB_SPOOLBUF_EFULL. */
#define GB_TXN_EBUSY     (-EBUSY)     /* conflicts, or a lack of memory, lasted for ten seconds */
#define GB_TXN_ETOOLARGE (-E2BIG)     /* it needs more memory than a transaction may have */
#define GB_TXN_ETIME     (-ETIMEDOUT) /* see gb_txn_begin_limit */

#define GB_TXN_FILTER_WORDS 8u

/* A set of keys with false positives: each sets one bit, by its hash. */
struct gb_txn_filter {
    uint64_t words[GB_TXN_FILTER_WORDS];
};

/* What the transactions of one server share. */
struct gb_txns {
    struct gb_locks locks;
    /* Transactions that have begun their pieces, and ended them. Sequentially consistent. */
    _Atomic uint64_t pieces_begun;
    _Atomic uint64_t pieces_ended;
    _Atomic(struct gb_txn *) privileged; /* the one that may wait for memory while it holds some */
    sem_t writers;                       /* limits their use of the engine's write blocks */
    _Atomic bool is_cancelled;
    struct { /* see txn_flush.c; sequentially consistent */
        _Atomic uint64_t last;
        _Atomic uint64_t covered;
        uint64_t of_lock[GB_LOCKS_COUNT]; /* each guarded by that lock */
    } stamps;
};

enum gb_txn_status {
    GB_TXN_RUNNING, /* after the commit: finished */
    GB_TXN_NEEDS_WORKER,
    GB_TXN_NEEDS_COMMIT, /* the attempt is kept, and a worker commits it */
    GB_TXN_NEEDS_LOCKS,
    GB_TXN_NEEDS_READER,
    GB_TXN_NEEDS_MEMORY,
    GB_TXN_NEEDS_PAUSE, /* for something that the body checks itself */
    GB_TXN_NEEDS_SPLIT, /* see txn_join.h */
    GB_TXN_CONFLICT,
    GB_TXN_FAILED,
};

/* Where attempts run. The last is a GB_JOB_WALK. */
enum gb_txn_place { GB_TXN_ON_LOOP, GB_TXN_ON_WORKER, GB_TXN_ON_LONG_WORKER };

enum gb_txn_mode {
    GB_TXN_LOCKING,
    GB_TXN_SINGLE_READ, /* takes no lock, and is valid unless another one has pieces meanwhile */
    GB_TXN_FIRST_PIECE,
    GB_TXN_IN_PIECES, /* some writes are committed */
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
    uint64_t used_bytes; /* on the loop it never falls, and so also bounds the work */
    uint64_t charged_bytes;
    struct gb_txn_key *keys;
    struct gb_txn_key **buckets; /* NULL while there are few keys */
    uint32_t key_count;
    uint32_t write_count;
    uint64_t value_bytes;          /* of written values in the heap */
    struct gb_txn_filter old_pins; /* the freed keys whose values are pinned */
    uint64_t replaced_pins;
    uint32_t new_parts;   /* since the last commit */
    int64_t growth_bytes; /* the body counts here how it changes values with parts */
    enum gb_txn_renames renames;
    uint64_t pieces_ended; /* of gb_txns, when a single read began */
    int64_t now_ms;        /* 0 before gb_txn_now_ms */
    int64_t leave_loop_ns; /* 0 on a worker, and before gb_txn_begin_limit */
};

struct gb_txn {
    struct gb_txns *txns;
    struct gb_loop *loop;
    void (*body)(struct gb_txn *txn); /* gb_txn_commit follows it */
    void (*undo)(struct gb_txn *txn); /* after each attempt that has not committed */
    void (*done)(struct gb_txn *txn);

    enum gb_txn_status status;
    enum gb_txn_place place;
    enum gb_txn_mode mode;
    int error;         /* with GB_TXN_FAILED */
    bool awaits_flush; /* at its end: reply only after a later gb_txns_flush has succeeded */
    int64_t limit_ms;  /* of CLOCK_MONOTONIC_COARSE, from gb_txn_begin_limit; 0: none */
    struct {
        uint32_t count;     /* the further transactions that share its result (txn_join.h) */
        uint32_t total_max; /* of an attempt, from a split until the next write; 0: no limit */
    } joined;

    struct gb_txn_attempt attempt; /* this and the following members are private */
    struct gb_spoolbuf old_reads;  /* what the attempt saw of the keys that it has freed */
    struct gb_lock_request locks;
    unsigned lock_waits;
    unsigned refused_loans;
    enum { GB_TXN_JOINS_RENAMES, GB_TXN_COMMITS_EACH_RENAME } grouping;
    struct gb_txn_filter copied; /* see gb_txn_must_copy */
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

/* Bytes that need not be in RAM. */
struct gb_bytes {
    enum {
        GB_BYTES_LASTING,   /* `data` is valid until the attempt ends */
        GB_BYTES_TEMPORARY, /* `data` must be copied to be kept */
        GB_BYTES_OWNED,     /* `data` is from gb_txn_alloc, and passes to the key */
        GB_BYTES_SPOOLED,
        GB_BYTES_PATCHED,  /* all of `patched`, which passes to the key */
        GB_BYTES_UPLOADED, /* all bytes of an open stream for the same key; only for gb_txn_put */
    } kind;
    union {
        const void *data;
        const struct gb_spoolbuf *buffer;
        struct gb_spoolbuf *patched;
        struct gb_stream *stream;
    };
    uint64_t offset; /* in the spool buffer */
    uint64_t len;
};

/* An object as the transaction sees it, after its own writes. */
struct gb_txn_object {
    bool exists;
    bool is_stored; /* the value is the store's, so it can be pinned */
    uint8_t marks;
    uint32_t flags;
    uint64_t size;
    uint64_t resident;
    uint64_t version; /* before the transaction */
    int64_t expires_ms;
};

void gb_txns_init(struct gb_txns *txns);
/* Makes gb_txn_check fail from now on, unless that would tear a transaction. For a shutdown. */
void gb_txns_cancel(struct gb_txns *txns);
void gb_txns_fini(struct gb_txns *txns);
/* Gives all earlier writes the server's durability. Blocks. Returns the result of the store. */
int gb_txns_flush(struct gb_txns *txns, const struct gb_loop *loop);
/* Returns the durability for the stream of a GB_BYTES_UPLOADED value. */
enum goblin_durability gb_txn_upload_durability(const struct gb_txn *txn);

/* ---- attempts (txn.c) ----------------------------------------------------------------------- */

/* Runs a transaction. Set the first five members and zero the others; the struct can then be used
 * again. Returns true if it has ended, and otherwise calls `done` later. If it ends on the loop,
 * the caller must await the listing of its changes (gb_conn_await_listing). */
bool gb_txn_start(struct gb_txn *txn);

static inline bool gb_txn_is_running(const struct gb_txn *txn)
{
    return txn->status == GB_TXN_RUNNING;
}

/* These end the attempt, unless it has ended already. They return false. */
bool gb_txn_stop(struct gb_txn *txn, enum gb_txn_status status);
bool gb_txn_fail(struct gb_txn *txn, int error);
/* These enclose work of unknown length, which calls gb_txn_check often. On a worker it fails after
 * `limit_ms`. On the loop, the attempt moves to a worker after half a millisecond. */
void gb_txn_begin_limit(struct gb_txn *txn, int64_t limit_ms);
void gb_txn_end_limit(struct gb_txn *txn);
/* Fails the transaction if it is cancelled or out of time. Returns gb_txn_is_running. */
bool gb_txn_check(struct gb_txn *txn);
/* Returns whether the attempt runs at that place or a later one. If not, the next attempt does. */
bool gb_txn_require(struct gb_txn *txn, enum gb_txn_place place);

/* Returns the store's clock as it was at the attempt's first call. */
int64_t gb_txn_now_ms(struct gb_txn *txn);

/* Promises that the body only reads one key. */
void gb_txn_expect_single_read(struct gb_txn *txn);
/* Announces a key, so that the next lock is taken together with this one. */
void gb_txn_expect_key(struct gb_txn *txn, struct goblin_slice name);
bool gb_txn_lock_all(struct gb_txn *txn);
/* After a conflict in pieces, resumes the attempt and returns true. The caller then repeats its
 * current step, which must not have written yet. */
bool gb_txn_resume(struct gb_txn *txn);

/* ---- memory (txn_memory.c) ------------------------------------------------------------------ */

/* Returns NULL if the attempt has ended. A NULL heap is the attempt's own. */
void *gb_txn_alloc(struct gb_txn *txn, struct gb_txn_heap *heap, size_t bytes);
void gb_txn_free(struct gb_txn *txn, const void *memory);
/* Moves an allocation to the attempt's own heap. */
void gb_txn_keep(struct gb_txn *txn, const void *memory);
void gb_txn_free_heap(struct gb_txn *txn, struct gb_txn_heap *heap);
/* For memory that the caller allocates itself. */
bool gb_txn_charge(struct gb_txn *txn, uint64_t bytes);
void gb_txn_refund(struct gb_txn *txn, uint64_t bytes);

/* Both require a worker only if they need the spool. */
bool gb_txn_append(struct gb_txn *txn, struct gb_spoolbuf *buffer, const void *data, size_t len);
bool gb_txn_copy(struct gb_txn *txn, const struct gb_bytes *bytes, uint64_t offset, void *to,
                 size_t len);

/* ---- keys (txn_keys.c) ---------------------------------------------------------------------- */

/* Locks a key. The result is valid until the next gb_txn_trim or gb_txn_publish. */
struct gb_txn_key *gb_txn_open(struct gb_txn *txn, struct goblin_slice name);
struct goblin_slice gb_txn_name(const struct gb_txn_key *key);
/* Looks the key up, which makes the commit depend on its version. */
struct gb_txn_object gb_txn_stat(struct gb_txn *txn, struct gb_txn_key *key);

/* Stores a value with the expiry, flags and marks of `like`. */
void gb_txn_put(struct gb_txn *txn, struct gb_txn_key *key, struct gb_bytes value,
                const struct gb_txn_object *like);
void gb_txn_delete(struct gb_txn *txn, struct gb_txn_key *key);
/* When a key is written among the pieces. A set that lists other keys gains its members early and
 * loses them late, so a kill leaves no key that it misses. If it does both, it is early. */
enum gb_txn_order { GB_TXN_EARLY = -1, GB_TXN_USUAL, GB_TXN_LATE };
void gb_txn_set_order(struct gb_txn_key *key, enum gb_txn_order order);
/* Deletes a key whose value has just been put under another name. */
void gb_txn_delete_renamed(struct gb_txn *txn, struct gb_txn_key *key);
/* For an object that exists. Gives it a new version. */
void gb_txn_set_expiry(struct gb_txn *txn, struct gb_txn_key *key, int64_t expires_ms);

/* ---- values (txn_read.c), of objects that exist --------------------------------------------- */

struct gb_txn_range {
    uint64_t offset;
    uint64_t len;
    unsigned flags; /* enum goblin_get_flags: how the read is counted */
};

bool gb_txn_read(struct gb_txn *txn, struct gb_txn_key *key, struct gb_txn_range range, void *to);
/* A pin can lose a value that has been replaced. An attempt that replaces one is therefore
 * repeated, and this then returns true for that key, unless its value is very long. */
bool gb_txn_must_copy(const struct gb_txn *txn, const struct gb_txn_key *key);
/* Returns a pin of the loop's reader, or NULL if the attempt has ended. */
struct goblin_pin *gb_txn_pin(struct gb_txn *txn, struct gb_txn_key *key);
/* Counts a get of the key, which may be absent, without reading its value. */
void gb_txn_count_get(struct gb_txn *txn, struct gb_txn_key *key);
/* Returns, for one gb_txn_put, the key's value with `patch` written at `offset`. Any gap is filled
 * with zeros. The key may be absent. Unless the patch is empty, the put must be to this key. */
struct gb_bytes gb_txn_patch(struct gb_txn *txn, struct gb_txn_key *key, uint64_t offset,
                             const struct gb_bytes *patch);

/* ---- commits (txn_commit.c); each returns gb_txn_is_running --------------------------------- */

bool gb_txn_commit(struct gb_txn *txn);
/* Bounds the time of a long body, and its memory by a piece if necessary. Call between steps. */
bool gb_txn_trim(struct gb_txn *txn);
/* Takes all locks and commits the writes so far, so that the store itself can be read. */
bool gb_txn_publish(struct gb_txn *txn);
/* The same, before the body changes the store itself. */
bool gb_txn_write_through(struct gb_txn *txn);

#endif
