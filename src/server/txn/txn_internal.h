/* The keys of a transaction, and the functions that the files of this folder share. */
#ifndef GB_SERVER_TXN_INTERNAL_H
#define GB_SERVER_TXN_INTERNAL_H

#include "base/bits.h"
#include "base/parts.h"
#include "server/txn/txn_ops.h"

#define GB_TXN_TIMEOUT_MS     10000
#define GB_TXN_RETRY_MS       5
#define GB_TXN_LOCK_WAITS_MAX 4u /* a body that keeps finding further keys then gets all locks */
#define GB_TXN_WINDOW_BYTES   (256 * GB_KIB) /* for copying a long value */
#define GB_TXN_RECORD_BYTES   (52 * GB_KIB)  /* any store puts such a value without a writer */
#define GB_TXN_BATCH_BYTES    GB_MIB         /* unless the store's batches are smaller */

enum gb_txn_write { GB_TXN_NO_WRITE, GB_TXN_EXPIRY, GB_TXN_PUT, GB_TXN_DELETE };

struct gb_txn_key {
    struct gb_txn_key *next;
    struct gb_txn_key *next_in_bucket; /* of its attempt, and afterwards of its commit group */
    uint64_t hash;
    enum { GB_TXN_UNSEEN, GB_TXN_ABSENT, GB_TXN_PRESENT } seen;
    struct goblin_info info; /* with GB_TXN_PRESENT */
    enum gb_txn_write write;
    enum gb_txn_order order;
    uint32_t short_pins;         /* of a value that could be copied instead */
    unsigned new_slots;          /* of its parts that `info` does not list */
    struct gb_txn_object object; /* valid once the key is seen or written */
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

static inline unsigned gb_txn_lowest_slot(unsigned slots)
{
    return (unsigned)__builtin_ctz(slots);
}

static inline bool gb_txn_is_pending_part(const struct gb_txn_key *key)
{
    return key->write == GB_TXN_PUT && gb_parts_slot_of(gb_txn_name(key)) >= 0;
}

/* Returns the key of that name if the attempt has opened it, or NULL. */
struct gb_txn_key *gb_txn_find_key(const struct gb_txn_attempt *attempt, struct goblin_slice name,
                                   uint64_t hash);
/* Adds a key to the attempt. Returns NULL if that has ended. */
struct gb_txn_key *gb_txn_add_key(struct gb_txn *txn, struct goblin_slice name, uint64_t hash);
/* Makes the new expiry of a key its pending write, unless it has one. */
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
/* Charges an attempt on the loop to the pool, so that it can wait. Returns false if that is
 * short. */
bool gb_txn_keep_attempt(struct gb_txn *txn);
/* The same for one in a commit group, which then keeps its memory while others run. */
bool gb_txn_keep_in_commit_group(struct gb_txn *txn);
/* Returns 1 if an attempt after GB_TXN_NEEDS_MEMORY would get further, 0 if not yet, or the error
 * that ends the wait. Threads: the event loop. */
int gb_txn_check_memory(struct gb_txn *txn);

/* Call before a key's value is replaced or deleted: see gb_txn_must_copy. */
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
/* Finds the parts of the keys that are overwritten unseen. A cache leaves those to the sweep, and
 * saves a lookup. */
void gb_txn_find_unseen_parts(struct gb_txn *txn);

/* If an attempt with joined transactions has ended, prepares its repeat. Its error must not be one
 * after which the batch may be stored. */
void gb_txn_split(struct gb_txn *txn);
/* Call if a commit has ended before it stored anything. With joined transactions, an error then
 * leads to a split, so that only its cause gets it. */
void gb_txn_blame_any(struct gb_txn *txn);

#endif
