/*
 * Declares what a Redis transaction knows about each of its keys (struct gb_txn_key), and the
 * functions that the files of this folder share. The comments use these terms:
 * - An *attempt* is one execution of the transaction's commands, its *body*. It runs on the event
 *   loop or on a worker thread. An attempt that *ends* early is discarded, and usually repeated.
 * - The body *opens* each key that it uses. A key is *seen* once it has been looked up in the
 *   store. Its write stays *pending*, in memory, until the commit.
 * - A *part* is a hidden object that holds some of a large collection. It occupies a numbered
 *   *slot* of its *owner*, the object under the user's key. A set of slots is a bit mask: 0x5 means
 *   the slots 0 and 2.
 * - A *pin* lets a reply refer to a stored value instead of copying it. A pin can lose a value that
 *   is replaced, so an attempt that replaces a value that it has pinned is repeated with a copy.
 * - *Joined* transactions come from one client's pipeline, and run in one attempt. If that fails,
 *   it is *split*: repeated with fewer of them.
 * - A *commit group* is a set of transactions that the leader of a cluster commits together.
 */
#ifndef GB_SERVER_TXN_INTERNAL_H
#define GB_SERVER_TXN_INTERNAL_H

#include "base/bits.h"
#include "base/parts.h"
#include "server/txn/txn_ops.h"

#define GB_TXN_TIMEOUT_MS     10000 /* for repeats after conflicts, pauses or a lack of memory */
#define GB_TXN_RETRY_MS       5     /* the pause after GB_TXN_NEEDS_PAUSE */
#define GB_TXN_LOCK_WAITS_MAX 4u /* after more waits for locks, a transaction takes all of them */
#define GB_TXN_WINDOW_BYTES   (256 * GB_KIB) /* for copying a long value */
#define GB_TXN_RECORD_BYTES   (52 * GB_KIB)  /* no store needs to stream a value of this size */
#define GB_TXN_BATCH_BYTES    GB_MIB         /* of one atomic batch, unless the store allows less */

/* A key's pending write. GB_TXN_EXPIRY changes only the expiry. */
enum gb_txn_write { GB_TXN_NO_WRITE, GB_TXN_EXPIRY, GB_TXN_PUT, GB_TXN_DELETE };

/* A key that an attempt has opened. */
struct gb_txn_key {
    struct gb_txn_key *next;
    struct gb_txn_key *next_in_bucket; /* in the hash table of its attempt or commit group */
    uint64_t hash;
    enum { GB_TXN_UNSEEN, GB_TXN_ABSENT, GB_TXN_PRESENT } seen;
    struct goblin_info info; /* the result of the lookup, with GB_TXN_PRESENT */
    enum gb_txn_write write;
    enum gb_txn_order order;     /* when it is written, if the commit takes several batches */
    uint32_t short_pins;         /* pins of its value, if that is short enough to copy */
    unsigned new_slots;          /* the slots of its parts that `info` does not list */
    struct gb_txn_object object; /* as the body sees it; valid once the key is seen or written */
    struct gb_bytes value;       /* with GB_TXN_PUT */
    size_t name_len;
    unsigned char name[];
};

/* Describes the value of a pending put. */
static inline struct goblin_info gb_txn_pending_info(const struct gb_txn_key *key)
{
    const struct gb_txn_object *object = &key->object;
    return (struct goblin_info){
        .size = object->size, .resident = object->size, .flags = object->flags};
}

/* Returns the lowest slot of a set, which must not be empty. */
static inline unsigned gb_txn_lowest_slot(unsigned slots)
{
    return (unsigned)__builtin_ctz(slots);
}

/* Returns whether the key is that of a part, and has a pending put. */
static inline bool gb_txn_is_pending_part(const struct gb_txn_key *key)
{
    return key->write == GB_TXN_PUT && gb_parts_slot_of(gb_txn_name(key)) >= 0;
}

/* Returns the key of that name if the attempt has opened it, or NULL. */
struct gb_txn_key *gb_txn_find_key(const struct gb_txn_attempt *attempt, struct goblin_slice name,
                                   uint64_t hash);
/* Adds a key to the attempt. Returns NULL if the attempt has ended. */
struct gb_txn_key *gb_txn_add_key(struct gb_txn *txn, struct goblin_slice name, uint64_t hash);
/* Makes the key's new expiry its pending write, unless the key has a pending write already. */
void gb_txn_keep_expiry(struct gb_txn *txn, struct gb_txn_key *key);
/* Returns the key of a part that has been written but not yet stored, or NULL. */
const struct gb_txn_key *gb_txn_find_pending_part(struct gb_txn *txn,
                                                  const struct gb_txn_key *owner, unsigned slot);

/* Runs the body of a new attempt. */
void gb_txn_run_body(struct gb_txn *txn);
/* Continues a transaction on its loop, after an attempt that has ended elsewhere. */
void gb_txn_conclude(struct gb_txn *txn);

/* Looks the key up again, and keeps a new expiry if the object still exists. */
void gb_txn_look_up(struct gb_txn *txn, struct gb_txn_key *key);
/* Changes the key's pending write, and frees the value of an earlier one. */
void gb_txn_set_write(struct gb_txn *txn, struct gb_txn_key *key, enum gb_txn_write write);
/* Frees the keys that have no pending write. Their locks stay. */
void gb_txn_forget_reads(struct gb_txn *txn);
void gb_txn_free_attempt(struct gb_txn *txn);
/* Charges the memory of an attempt on the loop to the server's memory pool, so that the attempt can
 * be kept while it waits. Returns false if the pool has too little. */
bool gb_txn_keep_attempt(struct gb_txn *txn);
/* The same for an attempt in a commit group, which then keeps its memory while others run. */
bool gb_txn_keep_in_commit_group(struct gb_txn *txn);
/* Returns 1 if an attempt after GB_TXN_NEEDS_MEMORY would get further, 0 if not yet, or the error
 * that ends the wait. Threads: the event loop. */
int gb_txn_check_memory(struct gb_txn *txn);

/* Call before a key's value is replaced or deleted. If the attempt has pinned a short value of that
 * key, it is repeated, and copies the value instead (gb_txn_must_copy). */
void gb_txn_protect_pin(struct gb_txn *txn, const struct gb_txn_key *key);
/* Ends an attempt that has pinned short values, so that the next one copies them. */
void gb_txn_protect_all_pins(struct gb_txn *txn);
/* Call before a key is freed while the attempt continues. */
void gb_txn_forget_pin(struct gb_txn *txn, const struct gb_txn_key *key);
/* Protects an object from eviction as a get does, without counting a hit. */
void gb_txn_count_use(struct gb_txn *txn, const struct gb_txn_key *key);

/* Counts an access to each part of an object that has been looked up. */
void gb_txn_use_parts(struct gb_txn *txn, const struct gb_txn_key *key);
/* Looks up the stored part in part->slot. `flags` says whether this counts as an access. */
bool gb_txn_stat_part(struct goblin *store, struct goblin_slice owner, struct gb_txn_part *part,
                      unsigned flags);
/* These return the slots of a key's parts: those that it listed when it was looked up, that it
 * lists after its pending write, that it lists in the store now, and that its write drops. */
unsigned gb_txn_seen_slots(const struct gb_txn_key *key);
unsigned gb_txn_pending_slots(const struct gb_txn_key *key);
unsigned gb_txn_stored_slots(const struct gb_txn *txn, const struct gb_txn_key *key);
unsigned gb_txn_dropped_slots(const struct gb_txn_key *key);
/* Finds the parts of the keys that are overwritten without a lookup, as by SET, so that the commit
 * deletes them. A cache saves those lookups, and leaves such parts to a background sweep. */
void gb_txn_find_unseen_parts(struct gb_txn *txn);

/* If an attempt with joined transactions has ended early, chooses how many of them the repeat may
 * have. Do not call it after an error with which the writes may have been stored, because the
 * repeat would make them twice. */
void gb_txn_split(struct gb_txn *txn);
/* Call if a commit has ended before it stored anything. Any of the joined transactions may have
 * caused its error, so this converts the error to a split. In the end only the one that causes the
 * error gets it. */
void gb_txn_blame_any(struct gb_txn *txn);

#endif
