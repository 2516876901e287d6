/*
 * Transactions on the store (docs/adr/0060). node/txn_node.h describes those of a cluster.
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

#include "server/txn/txn_state.h"

/* The errors of a transaction, besides those of the store and GB_SPOOLBUF_EFULL. */
#define GB_TXN_EBUSY     (-EBUSY)     /* conflicts, or a lack of memory, lasted for ten seconds */
#define GB_TXN_ETOOLARGE (-E2BIG)     /* it needs more memory than a transaction may have */
#define GB_TXN_ETIME     (-ETIMEDOUT) /* see gb_txn_begin_limit */
#define GB_TXN_EREQUEST  (-EOVERFLOW) /* its writes exceed one entry of a cluster's log */
#define GB_TXN_ECLEAR    (-ENOTSUP)   /* see gb_txn_write_through */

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

/* The version of an object that an earlier transaction of the commit group has written. */
#define GB_TXN_PENDING_VERSION UINT64_MAX

/* An object as the transaction sees it, after its own writes. */
struct gb_txn_object {
    bool exists;
    bool is_stored; /* the value is the store's, so it can be pinned */
    uint8_t marks;
    uint32_t flags;
    uint64_t size;
    uint64_t resident;
    uint64_t version; /* before the transaction; see also GB_TXN_PENDING_VERSION */
    int64_t expires_ms;
};

void gb_txns_init(struct gb_txns *txns, const struct gb_txn_ops *ops);
/* Makes gb_txn_check fail from now on, unless that would tear a transaction. For a shutdown. */
void gb_txns_cancel(struct gb_txns *txns);
void gb_txns_fini(struct gb_txns *txns);
/* Gives all earlier writes the server's durability. Blocks. Returns the result of the store. */
int gb_txns_flush(struct gb_txns *txns, const struct gb_loop *loop);
/* Returns whether a value may be GB_BYTES_UPLOADED. If not, a commit may have to be repeated. */
bool gb_txn_takes_uploads(const struct gb_txn *txn);
/* Returns the durability for the stream of a GB_BYTES_UPLOADED value. */
enum goblin_durability gb_txn_upload_durability(const struct gb_txn *txn);

/* ---- attempts (txn.c) ----------------------------------------------------------------------- */

/* Runs a transaction. Set the first five members and zero the others; the struct can then be used
 * again. Returns true if it has ended, and otherwise calls `done` later. If it ends on the loop,
 * the caller must wait until its changes are saved (gb_conn_await_save). */
bool gb_txn_start(struct gb_txn *txn);

/* Call before each start. `own_end` is where the transaction ends in the client's input, of which
 * `received` bytes have arrived. Reads that arrived together then share a wait for current data. */
static inline void gb_txn_set_input(struct gb_txn *txn, uint64_t own_end, uint64_t received)
{
    txn->node.own_end = own_end;
    txn->node.received = received;
}

static inline bool gb_txn_is_running(const struct gb_txn *txn)
{
    return txn->status == GB_TXN_RUNNING;
}

/* These end the attempt, unless it has ended already. They return false. */
bool gb_txn_stop(struct gb_txn *txn, enum gb_txn_status status);
bool gb_txn_fail(struct gb_txn *txn, int error);
/* A transaction that is repeated for too long fails. This gives it the whole time again. */
void gb_txn_restart_timeout(struct gb_txn *txn);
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

/* Announces that the body compares that clock with a time that the client has taken from the wall
 * clock. A node then repeats the attempt if the wall clock has stepped since its commit group
 * began. */
static inline void gb_txn_note_wall_time(struct gb_txn *txn)
{
    txn->attempt.has_wall_time = true;
}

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
/* Takes memory for later allocations that the attempt can do without. Returns false, and ends
 * nothing, if the pool is short or less than half of the attempt's limit would remain. */
bool gb_txn_try_reserve(struct gb_txn *txn, uint64_t bytes);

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

/* These two let a walk of the store see the writes that gb_txn_publish has left pending. The first
 * returns whether a stored key still exists, and updates its marks. The second visits each key that
 * has a pending put or delete. */
bool gb_txn_keeps_key(const struct gb_txn *txn, struct goblin_slice name, struct goblin_info *info);
void gb_txn_visit_writes(const struct gb_txn *txn,
                         void (*visit)(void *arg, struct goblin_slice name,
                                       const struct gb_txn_object *object),
                         void *arg);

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

/* ---- commits (txn_ops.c) -------------------------------------------------------------------- */

/* Returns whether the server takes writes, as far as it knows. Threads: any. */
bool gb_txn_may_write(const struct gb_txn *txn);
/* Returns whether the body can clear the store itself, after gb_txn_write_through. */
bool gb_txn_has_clears(const struct gb_txn *txn);
/* Announces that the body may write, so that it moves to the place for that before it does its
 * work. Returns false if it has to move. */
bool gb_txn_prepare_writes(struct gb_txn *txn);

/* The remaining functions return gb_txn_is_running. */

/* Moves the transaction to where it can write, or fails it with GB_KV_ENOTLEADER. */
bool gb_txn_expect_writes(struct gb_txn *txn);
/* Call before the body reads the store itself. Such reads are not isolated. */
bool gb_txn_begin_reads(struct gb_txn *txn);
/* Call before a body that does nothing else reads the store's counts of keys. */
bool gb_txn_begin_count(struct gb_txn *txn);
/* Bounds the time of a long body, and its memory by a piece if necessary. Call between steps. */
bool gb_txn_trim(struct gb_txn *txn);
/* Isolates all keys from other transactions, so that the store itself can be read. A standalone
 * server commits the writes so far, and a node leaves them pending. */
bool gb_txn_publish(struct gb_txn *txn);
/* The same, before the body changes the store itself. A node refuses that. */
bool gb_txn_write_through(struct gb_txn *txn);
/* Deletes the keys that `selects` returns true for, in any number of steps. Only for a server
 * without clears, and a body that does nothing else. */
bool gb_txn_delete_all(struct gb_txn *txn, bool (*selects)(void *arg, struct goblin_slice key),
                       void *arg);

#endif
