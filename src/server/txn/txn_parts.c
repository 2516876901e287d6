/*
 * Finds, writes and deletes the parts of long values, for a standalone server and a cluster node
 * alike.
 *
 * A large Redis collection consists of an *owner*, the object under the user's key, and hidden
 * *parts* in numbered *slots*. The owner's flags have a bit for each of its slots and the sum of
 * its parts' ids, so the index alone shows whether a value is whole. Sets of slots are passed
 * around as such bitmaps. A *pending* part or owner is one that a transaction has written but not
 * yet committed. txn_parts.h has the rules for changing a value, and txn_read.c reads the parts.
 *
 * For example, an owner with part 7 in slot 0 and part 9 in slot 2 has the bitmap 101 and the sum
 * 16. If slot 2 is empty or holds part 10, the value is not whole, and counts as absent.
 *
 * A lookup with GOBLIN_GET_AUXILIARY counts as an access of the part, which protects it from
 * eviction. One with GOBLIN_GET_QUIET does not.
 */
#include "server/txn/txn_parts.h"

#include <goblin/groups.h>
#include <goblin/peek.h>

#include "base/assert.h"
#include "server/txn/txn_internal.h"

/* Looks up the stored part in part->slot, and fills in part->info. Returns whether it exists. */
bool gb_txn_stat_part(struct goblin *store, struct goblin_slice owner, struct gb_txn_part *part,
                      unsigned flags)
{
    unsigned char buffer[GB_PARTS_KEY_BYTES];
    const struct goblin_slice name = gb_parts_key(owner, part->slot, buffer);
    return goblin_stat(store, name, &part->info) == GOBLIN_OK &&
           gb_parts_is_part(name, part->info.marks, part->info.flags) &&
           (flags == GOBLIN_GET_QUIET ||
            goblin_peek(store, name, part->info.version, 0, (struct iovec){}, flags) == GOBLIN_OK);
}

/* Returns the total size of the stored parts of the object `key`, or -1 if its value is not
 * whole. */
int64_t gb_txn_parts_bytes(struct goblin *store, struct goblin_slice key, uint8_t marks,
                           uint32_t flags)
{
    int64_t bytes = 0;
    uint32_t found = 0;
    for (unsigned slots = gb_parts_slots(marks, flags); slots != 0; slots &= slots - 1) {
        struct gb_txn_part part = {.slot = gb_txn_lowest_slot(slots)};
        if (!gb_txn_stat_part(store, key, &part, GOBLIN_GET_QUIET)) {
            return -1;
        }
        found = gb_parts_add(found, part.slot, part.info.flags);
        bytes += (int64_t)part.info.size;
    }
    return found == 0 || found == flags ? bytes : -1;
}

/* Like gb_txn_stat_part, but also finds a pending one. */
static bool find_part(struct gb_txn *txn, const struct gb_txn_key *owner, struct gb_txn_part *part,
                      unsigned flags)
{
    const struct gb_txn_key *pending = gb_txn_find_pending_part(txn, owner, part->slot);
    if (pending != NULL) {
        part->info = gb_txn_pending_info(pending);
    }
    return pending != NULL || gb_txn_stat_part(txn->loop->store, gb_txn_name(owner), part, flags);
}

/* Like gb_txn_parts_bytes, but after the transaction's own writes. */
int64_t gb_txn_measure_parts(struct gb_txn *txn, const struct gb_txn_key *owner)
{
    const unsigned listed = gb_parts_slots(owner->object.marks, owner->object.flags);
    int64_t bytes = 0;
    uint32_t found = 0;
    for (unsigned slots = listed; slots != 0; slots &= slots - 1) {
        struct gb_txn_part part = {.slot = gb_txn_lowest_slot(slots)};
        if (find_part(txn, owner, &part, GOBLIN_GET_QUIET)) {
            found = gb_parts_add(found, part.slot, part.info.flags);
            bytes += (int64_t)part.info.size;
        }
    }
    return listed == 0 || found == owner->object.flags ? bytes : -1;
}

/* Describes the owner's own bytes as if they were a part, so that both can be read alike. */
struct gb_txn_part gb_txn_own_part(const struct gb_txn_key *owner)
{
    return (struct gb_txn_part){GB_TXN_OWNER,
                                owner->object.is_stored ? owner->info : gb_txn_pending_info(owner)};
}

uint64_t gb_txn_stored_size(const struct gb_txn_key *key)
{
    return key->seen == GB_TXN_PRESENT ? key->info.size : 0;
}

/* Looks up the part in part->slot, and returns whether it exists and has that id. */
bool gb_txn_find_part(struct gb_txn *txn, const struct gb_txn_key *owner, uint32_t id,
                      struct gb_txn_part *part)
{
    if (find_part(txn, owner, part, GOBLIN_GET_AUXILIARY) &&
        part->info.flags == gb_parts_flags(id)) {
        return true;
    }
    /* The owner may have changed meanwhile, so the transaction is repeated, unless it is a repeat
     * already or has committed some writes. */
    if (txn->deadline_ms == 0 && txn->mode != GB_TXN_IN_PIECES) {
        gb_txn_stop(txn, GB_TXN_CONFLICT);
    }
    return false;
}

/* Returns the slots that the owner listed when the transaction looked it up. */
unsigned gb_txn_seen_slots(const struct gb_txn_key *key)
{
    return key->seen == GB_TXN_PRESENT ? gb_parts_slots(key->info.marks, key->info.flags) : 0;
}

/* Returns the slots that the owner lists after the transaction's writes so far. */
unsigned gb_txn_pending_slots(const struct gb_txn_key *key)
{
    return gb_parts_slots(key->object.marks, key->object.flags);
}

/* Returns the slots that the owner lists in the store now. */
unsigned gb_txn_stored_slots(const struct gb_txn *txn, const struct gb_txn_key *key)
{
    struct goblin_info info;
    bool exists = goblin_stat(txn->loop->store, gb_txn_name(key), &info) == GOBLIN_OK;
    return exists ? gb_parts_slots(info.marks, info.flags) : 0;
}

/* Returns the slots whose parts the commit must delete: the old and the newly written ones that the
 * pending owner does not list. */
unsigned gb_txn_dropped_slots(const struct gb_txn_key *key)
{
    return (gb_txn_seen_slots(key) | key->new_slots) & ~gb_txn_pending_slots(key);
}

/* Counts an access to each part, so that a cache keeps the parts as long as their owner. */
void gb_txn_use_parts(struct gb_txn *txn, const struct gb_txn_key *key)
{
    for (unsigned slots = gb_txn_seen_slots(key); slots != 0; slots &= slots - 1) {
        (void)gb_txn_stat_part(txn->loop->store, gb_txn_name(key),
                               &(struct gb_txn_part){.slot = gb_txn_lowest_slot(slots)},
                               GOBLIN_GET_AUXILIARY);
    }
}

/* ---- writes --------------------------------------------------------------------------------- */

/* Deletes parts that the transaction has written and then superseded. In a full store they may
 * occupy the *reserve*, the space that is kept for parts that replace others, which the next part
 * needs. */
static int delete_own_parts(struct gb_txn *txn, struct gb_txn_key *owner, unsigned slots)
{
    int rc = GOBLIN_OK;
    for (; rc >= 0 && slots != 0; slots &= slots - 1) {
        unsigned char buffer[GB_PARTS_KEY_BYTES];
        const struct goblin_slice name =
            gb_parts_key(gb_txn_name(owner), gb_txn_lowest_slot(slots), buffer);
        rc = gb_txn_ops_of(txn)->delete_part(txn, name);
    }
    return rc;
}

/* Writes a new part into the lowest slot that neither the stored nor the pending owner lists, so
 * that the old value stays whole until the commit. Describes the part in `out`. */
int gb_txn_write_part(struct gb_txn *txn, struct gb_txn_key *owner,
                      const struct gb_txn_new_part *new_part, struct gb_txn_part *out)
{
    GB_ASSERT(txn->mode != GB_TXN_SINGLE_READ);
    if (!gb_txn_require(txn, GB_TXN_ON_WORKER) || owner == NULL ||
        !gb_txn_charge(txn, new_part->fill_bytes)) {
        return GOBLIN_EKEY;
    }
    gb_txn_refund(txn, new_part->fill_bytes); /* the attempt keeps that memory */

    const unsigned unused =
        ~(new_part->busy_slots | gb_txn_pending_slots(owner) | gb_txn_stored_slots(txn, owner));
    out->slot = gb_txn_lowest_slot(unused);
    if (out->slot >= GB_PARTS_SLOTS) {
        return GOBLIN_ECORRUPT;
    }
    if (new_part->effect == GB_TXN_PART_REPLACES) {
        const int rc = delete_own_parts(txn, owner, owner->new_slots & unused);
        if (rc < 0) {
            return rc;
        }
    }
    return gb_txn_ops_of(txn)->write_part(txn, owner, new_part, out);
}

/* ---- commits -------------------------------------------------------------------------------- */

/* A command such as SET overwrites a key without looking it up, so the old value may have parts
 * that the transaction does not know. This adds their slots to `new_slots`, so that the commit
 * deletes them. A cache saves the lookups, and leaves such parts to the background sweep
 * (sweep.h). */
void gb_txn_find_unseen_parts(struct gb_txn *txn)
{
    if (txn->loop->context->mode == GOBLIN_MODE_CACHE ||
        goblin_group_count_parts(txn->loop->store) == 0) {
        return;
    }
    for (struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        if (key->write != GB_TXN_NO_WRITE && key->seen == GB_TXN_UNSEEN) {
            key->new_slots |= gb_txn_stored_slots(txn, key);
        }
    }
}
