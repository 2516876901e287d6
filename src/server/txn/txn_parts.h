/*
 * Lets transactions use values that consist of several objects, as large Redis collections do. The
 * *owner* is the object under the user's key. Its flags list numbered *slots*, and each listed slot
 * has a *part*, a hidden object that never changes (base/parts.h).
 *
 * Problem: A part is too large for an atomic batch, and the engine evicts each object on its own. A
 * value must still be whole or absent, and leave nothing behind.
 *
 * Method: The owner's lock also guards its parts. A command writes a new part at once, into a slot
 * that is not in use, and then puts an owner that lists it. The commit of that put makes the change
 * visible, and deletes the parts that are no longer listed. A background task removes any others
 * (sweep.h). An owner that lacks a part counts as absent. Each use of an owner counts as a use of
 * its parts too, so that eviction treats them alike.
 *
 * For example, HSET replaces the part in slot 0. It writes a new part into slot 1, and commits an
 * owner that lists slot 1 instead of slot 0. Only then is the part in slot 0 deleted.
 *
 * Invariants: No part that the stored owner lists is replaced or deleted. Unless the store is a
 * cache, these three steps also survive a power loss in their order: it never keeps the new owner
 * without the new part, nor the delete without the new owner. The store orders these writes
 * (docs/adr/0067), or a sync separates them.
 *
 * On a cluster node, the conditions of a request replace the lock (node/node_parts.h). A part is
 * deleted only in a request that also shows that its owner does not list it.
 *
 * An *attempt* is one execution of a transaction, which can be discarded and repeated. An *access*
 * is a use of an object, by which a cache decides what to evict.
 */
#ifndef GB_SERVER_TXN_PARTS_H
#define GB_SERVER_TXN_PARTS_H

#include "base/parts.h"
#include "server/txn/txn.h"

#define GB_TXN_OWNER_BYTES GB_PARTS_OWNER_BYTES
#define GB_TXN_OWNER       GB_PARTS_SLOTS /* instead of a slot: the owner's own bytes */

struct gb_txn_part {
    unsigned slot;
    struct goblin_info info;
};

/* Describes the bytes of an existing owner itself. */
struct gb_txn_part gb_txn_own_part(const struct gb_txn_key *owner);
/* Returns the size that a key had in the store when it was looked up; 0 if it was absent. */
uint64_t gb_txn_stored_size(const struct gb_txn_key *key);
/* Looks up the part in part->slot, and counts an access. Returns false unless it has that id; the
 * attempt may then be repeated, because the owner may have changed. */
bool gb_txn_find_part(struct gb_txn *txn, const struct gb_txn_key *owner, uint32_t id,
                      struct gb_txn_part *part);
/* Reads a range of a part, without counting an access. */
bool gb_txn_read_part(struct gb_txn *txn, struct gb_txn_key *owner, const struct gb_txn_part *part,
                      struct gb_txn_range range, void *to);
/* Reads and discards a part, so that the engine may keep it in RAM. Updates part->info. */
void gb_txn_warm_part(struct gb_txn *txn, const struct gb_txn_key *owner, struct gb_txn_part *part);

/* A part that replaces at least as much data may use the reserve: the space that a full store keeps
 * back so that values can still shrink. */
enum gb_txn_part_effect { GB_TXN_PART_ADDS, GB_TXN_PART_REPLACES };

/* Takes the bytes of a new part. `write` returns 0 or an error. */
struct gb_txn_sink {
    int (*write)(void *arg, const void *data, size_t len);
    void *arg;
};

struct gb_txn_new_part {
    uint32_t id; /* distinguishes it from earlier parts in the same slot */
    uint64_t size;
    unsigned busy_slots; /* to avoid, besides those of the stored and the pending owner */
    enum gb_txn_part_effect effect;
    int (*fill)(void *arg, const struct gb_txn_sink *sink); /* writes its `size` bytes */
    void *arg;
    uint64_t fill_bytes; /* memory for `fill`, which is reserved before a writer is held */
};

/* Writes a part, on a worker. Returns GOBLIN_OK or an error, which need not end the attempt. */
int gb_txn_write_part(struct gb_txn *txn, struct gb_txn_key *owner,
                      const struct gb_txn_new_part *new_part, struct gb_txn_part *out);

/* Returns the largest size that a part may have. */
uint64_t gb_txn_part_max_bytes(const struct gb_txn *txn);
/* Returns whether the parts that a transaction replaces keep their space until it commits. */
bool gb_txn_holds_reserve(const struct gb_txn *txn);

/* Returns the bytes of the parts that an object lists, or -1 if it lacks one. */
int64_t gb_txn_parts_bytes(struct goblin *store, struct goblin_slice key, uint8_t marks,
                           uint32_t flags);
/* The same for a key that has been looked up, after the transaction's own writes. */
int64_t gb_txn_measure_parts(struct gb_txn *txn, const struct gb_txn_key *owner);

#endif
