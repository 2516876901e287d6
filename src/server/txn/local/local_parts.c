/*
 * Writes and deletes the parts of long values on a standalone server.
 *
 * A value such as a large Redis hash is stored as several objects. The *owner* is the object under
 * the user's key. Its flags list numbered *slots*, and each listed slot has a *part*, a hidden
 * object. A transaction writes a new part straight to the store, into a slot that is not listed.
 * Its commit then puts the owner that lists the new part, and finally deletes the parts that the
 * owner has *dropped*. A part that no owner lists is a *leftover*, which the background sweep
 * removes (sweep.h).
 *
 * A crash must not keep a later one of these steps without the earlier ones, or an owner would list
 * a missing part. Where the store can order writes (GOBLIN_IN_ORDER, see gb_txn_uses_order), that
 * costs no wait. Otherwise the steps are *separated* by a sync or, in a cache, by *saving* the
 * buffered changes so that they survive a kill of the process.
 *
 * For example, a transaction replaces the part in slot 0. It writes a part into slot 1, puts an
 * owner that lists slot 1 instead of slot 0, and deletes the part in slot 0. A crash after the
 * first or second step leaves a whole value and one leftover.
 *
 * An *attempt* is one execution of a transaction, whose puts of owners are *pending* in memory
 * until the commit. A transaction is *in pieces* if its writes need several atomic batches. Sets of
 * slots are bitmaps. txn_parts.h gives the invariants.
 */
#include <goblin/peek.h>

#include "base/assert.h"
#include "server/backend/backend_local.h"
#include "server/txn/local/local_internal.h"

/* Counts one access for a set that has been rewritten, and for its new parts. A put resets the
 * count by which a cache evicts, so a set that lists other keys would otherwise be evicted before
 * them. An order other than GB_TXN_USUAL identifies a set that has gained or lost members. */
void gb_txn_use_changed(struct gb_txn *txn, const struct gb_txn_key *key)
{
    struct goblin *store = txn->loop->store;
    const struct goblin_slice name = gb_txn_name(key);
    struct goblin_info info;
    if (txn->loop->context->mode == GOBLIN_MODE_STORE || key->write != GB_TXN_PUT ||
        key->order == GB_TXN_USUAL || key->seen != GB_TXN_PRESENT ||
        goblin_stat(store, name, &info) != GOBLIN_OK ||
        goblin_peek(store, name, info.version, 0, (struct iovec){}, GOBLIN_GET_AUXILIARY) !=
            GOBLIN_OK) {
        return;
    }
    for (unsigned slots = key->new_slots & gb_txn_pending_slots(key); slots != 0;
         slots &= slots - 1) {
        (void)gb_txn_stat_part(store, name,
                               &(struct gb_txn_part){.slot = gb_txn_lowest_slot(slots)},
                               GOBLIN_GET_AUXILIARY);
    }
}

bool gb_txn_uses_order(const struct gb_txn *txn)
{
    return txn->loop->context->mode != GOBLIN_MODE_CACHE &&
           gb_local_of(txn->loop->backend)->durability != GOBLIN_DURABILITY_SYNCED;
}

/* Returns the condition for the put or delete of a part. */
static enum goblin_condition condition_of_parts(const struct gb_txn *txn)
{
    return gb_txn_uses_order(txn) ? GOBLIN_IN_ORDER : GOBLIN_ALWAYS;
}

/* Makes sure that no crash keeps a later write and loses an earlier one. A cache may lose a value
 * in a power failure, so it needs this only for a kill of the process, unless its durability is
 * `synced`. */
static int separate_writes(const struct gb_txn *txn)
{
    GB_DEV_ASSERT(txn->place != GB_TXN_ON_LOOP);
    if (txn->loop->context->mode != GOBLIN_MODE_CACHE ||
        gb_local_of(txn->loop->backend)->durability == GOBLIN_DURABILITY_SYNCED) {
        return goblin_sync(txn->loop->store);
    }
    return goblin_list_changes(txn->loop->store, false);
}

/* Does the same for the earlier writes of this transaction, unless the store orders those. */
static int separate_own_writes(const struct gb_txn *txn)
{
    if (gb_txn_uses_order(txn)) {
        return 0;
    }
    return separate_writes(txn);
}

static int write_to_store(void *writer, const void *data, size_t len)
{
    return goblin_writer_write(writer, data, len);
}

/* Writes the part `name` to the store, with the bytes that its `fill` callback produces. A part
 * that replaces others may use the space that a full store keeps in reserve. */
static int stream_part(const struct gb_txn *txn, struct goblin_slice name,
                       const struct gb_txn_new_part *part)
{
    struct goblin_writer *writer = NULL;
    int rc = goblin_writer_begin_copy(&writer, txn->loop->store, name, part->size);
    if (rc >= 0) {
        rc = goblin_writer_amend(writer, 0, 0, gb_parts_flags(part->id), GB_PARTS_MARKS);
    }
    if (rc >= 0) {
        rc = goblin_writer_set_condition(writer, condition_of_parts(txn), 0);
    }
    if (rc >= 0 && part->effect == GB_TXN_PART_REPLACES) {
        rc = goblin_writer_use_reserve(writer);
    }
    if (rc >= 0) {
        rc = part->fill(part->arg, &(struct gb_txn_sink){write_to_store, writer});
    }
    if (rc < 0) {
        goblin_writer_abort(writer);
        return rc;
    }
    return goblin_writer_commit(writer, NULL);
}

/* Returns whether the slot has a part that this attempt has not written. */
static bool has_leftover(const struct gb_txn *txn, const struct gb_txn_key *owner, unsigned slot)
{
    return (owner->new_slots >> slot & 1) == 0 &&
           gb_txn_stat_part(txn->loop->store, gb_txn_name(owner),
                            &(struct gb_txn_part){.slot = slot}, GOBLIN_GET_QUIET);
}

/* Call before a part is written into a slot that the stored owner does not list. If the slot has a
 * leftover, the write of the owner that dropped it may not be durable yet. A crash could then bring
 * back the older owner, which lists the slot, after its part has been overwritten. So this makes
 * sure that the owner's write is ordered or separated before the new part. */
static int release_slot(struct gb_txn *txn, const struct gb_txn_key *owner, unsigned slot)
{
    if (!has_leftover(txn, owner, slot)) {
        return 0;
    }
    if (!gb_txn_uses_order(txn)) {
        return separate_writes(txn);
    }
    /* Only transactions write an owner that has parts, and they order that write. */
    if (gb_txn_stored_slots(txn, owner) != 0) {
        return 0;
    }
    /* If the owner is absent, its removal is repeated as an ordered write. No object has the
     * version 0, so this cannot delete an existing one. */
    const struct goblin_put_options options = {.condition = GOBLIN_IF_VERSION | GOBLIN_OR_ABSENT |
                                                            GOBLIN_IN_ORDER,
                                               .durability = GOBLIN_DURABILITY_NONE};
    if (goblin_delete(txn->loop->store, gb_txn_name(owner), &options) == GOBLIN_MISS) {
        return 0;
    }
    return separate_writes(txn);
}

/* Moves a new part to a slot without a leftover if that avoids the sync in release_slot. The sweep
 * then deletes the leftover. A part that replaces others in a full store cannot wait for that
 * space, and keeps its slot. */
static void avoid_leftovers(const struct gb_txn *txn, const struct gb_txn_key *owner,
                            const struct gb_txn_new_part *part, struct gb_txn_part *out)
{
    struct goblin_info info;
    if (!gb_txn_uses_order(txn) || part->effect == GB_TXN_PART_REPLACES ||
        goblin_stat(txn->loop->store, gb_txn_name(owner), &info) != GOBLIN_OK ||
        gb_parts_slots(info.marks, info.flags) != 0) {
        return;
    }
    const unsigned busy = part->busy_slots | gb_txn_pending_slots(owner);
    for (unsigned slot = out->slot; slot < GB_PARTS_SLOTS; slot++) {
        if ((busy >> slot & 1) == 0 && !has_leftover(txn, owner, slot)) {
            out->slot = slot;
            return;
        }
    }
}

int gb_local_parts_write(struct gb_txn *txn, struct gb_txn_key *owner,
                         const struct gb_txn_new_part *part, struct gb_txn_part *out)
{
    struct goblin *store = txn->loop->store;
    avoid_leftovers(txn, owner, part, out);
    int rc = release_slot(txn, owner, out->slot);
    if (rc < 0) {
        return rc;
    }
    unsigned char buffer[GB_PARTS_KEY_BYTES];
    owner->new_slots |= 1u << out->slot;
    txn->attempt.new_parts++;
    gb_txn_enter_writers(txn);
    rc = stream_part(txn, gb_parts_key(gb_txn_name(owner), out->slot, buffer), part);
    gb_txn_leave_writers(txn);
    /* A small cache may have evicted the new part already. */
    if (rc >= 0 && !gb_txn_stat_part(store, gb_txn_name(owner), out, GOBLIN_GET_QUIET)) {
        return -ENOSPC;
    }
    return rc;
}

int gb_local_parts_delete(struct gb_txn *txn, struct goblin_slice name)
{
    const struct goblin_put_options options = {.condition = condition_of_parts(txn),
                                               .durability = GOBLIN_DURABILITY_NONE};
    return goblin_delete(txn->loop->store, name, &options);
}

/* Returns whether the key's pending write is lost if its stored object expires first. */
static bool needs_stored_object(const struct gb_txn_key *key)
{
    if (key->write == GB_TXN_PUT) {
        return (gb_txn_seen_slots(key) & gb_txn_pending_slots(key)) != 0;
    }
    return key->write == GB_TXN_EXPIRY;
}

/* A transaction in pieces cannot be repeated, so an object that its pending write needs must not
 * expire before the commit. If that write has a later expiry, this stores the expiry now. */
void gb_txn_extend_expiry(struct gb_txn *txn, struct gb_txn_key *key)
{
    const int64_t expires_ms = key->object.expires_ms;
    if (txn->mode < GB_TXN_FIRST_PIECE || !needs_stored_object(key) || key->info.expires_ms == 0 ||
        (expires_ms != 0 && expires_ms <= key->info.expires_ms)) {
        return;
    }
    const struct goblin_amendment amendment = {.what = GOBLIN_AMEND_EXPIRES,
                                               .expires_ms = expires_ms,
                                               .condition = GOBLIN_IF_VERSION,
                                               .if_version = key->info.version};
    int rc = goblin_amend(txn->loop->store, gb_txn_name(key), &amendment, NULL);
    if (rc == GOBLIN_OK) {
        key->info.expires_ms = expires_ms;
        txn->attempt.has_extended = true;
    } else if (rc < 0) {
        gb_txn_fail(txn, rc);
    } else {
        if (rc == GOBLIN_MISS) { /* it has expired, and its pending change with it */
            gb_txn_set_write(txn, key, GB_TXN_NO_WRITE);
            gb_txn_look_up(txn, key);
        }
        gb_txn_stop(txn, GB_TXN_CONFLICT);
    }
}

/* Precedes the commit of the owners, and separates it from the writes of their new parts. If parts
 * will be deleted afterwards, the attempt must run on a worker thread. Returns false if it has
 * ended. */
bool gb_txn_prepare_parts(struct gb_txn *txn)
{
    unsigned dropped = 0;
    gb_txn_find_unseen_parts(txn);
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        dropped |= key->write != GB_TXN_NO_WRITE ? gb_txn_dropped_slots(key) : 0;
    }
    int rc = 0;
    if (txn->attempt.new_parts > 0) {
        rc = separate_own_writes(txn);
    }
    txn->attempt.new_parts = 0;
    if (rc < 0) {
        return gb_txn_fail(txn, rc);
    }
    if (dropped != 0) {
        return gb_txn_require(txn, GB_TXN_ON_WORKER);
    }
    return true;
}

/* Deletes the parts that the keys have dropped. After an error, the sweep finds the rest. */
static void delete_dropped(struct gb_txn *txn, struct gb_txn_key *const *keys, size_t count)
{
    int rc = 0;
    for (size_t i = 0; i < count; i++) {
        const struct goblin_slice owner = gb_txn_name(keys[i]);
        unsigned slots = gb_txn_dropped_slots(keys[i]) & ~gb_txn_stored_slots(txn, keys[i]);
        for (; rc >= 0 && slots != 0; slots &= slots - 1) {
            unsigned char buffer[GB_PARTS_KEY_BYTES];
            rc = gb_local_parts_delete(txn, gb_parts_key(owner, gb_txn_lowest_slot(slots), buffer));
        }
    }
}

/* Follows the commit of the owners `keys`, and deletes the parts that they have dropped. */
void gb_txn_drop_parts(struct gb_txn *txn, struct gb_txn_key *const *keys, size_t count)
{
    unsigned dropped = 0;
    for (size_t i = 0; i < count; i++) {
        dropped |= gb_txn_dropped_slots(keys[i]);
    }
    /* A transaction's single delete needs no separation. If a crash undoes the delete of the owner
     * but not those of its parts, the owner still counts as absent, because it lacks a part. */
    const bool is_lone_delete =
        count == 1 && keys[0]->write == GB_TXN_DELETE && txn->mode == GB_TXN_LOCKING;
    if (dropped != 0 && (is_lone_delete || separate_own_writes(txn) >= 0)) {
        delete_dropped(txn, keys, count);
    }
}

/* Returns whether any part that the key has dropped is still stored. */
static bool has_dropped_part(const struct gb_txn *txn, const struct gb_txn_key *key)
{
    for (unsigned slots = gb_txn_dropped_slots(key); slots != 0; slots &= slots - 1) {
        struct gb_txn_part part = {.slot = gb_txn_lowest_slot(slots)};
        if (gb_txn_stat_part(txn->loop->store, gb_txn_name(key), &part, GOBLIN_GET_QUIET)) {
            return true;
        }
    }
    return false;
}

/* Deletes the leftovers that the background sweep has found for the owners `keys`. */
void gb_local_parts_sweep(struct gb_txn *txn, struct gb_txn_key *const *keys, size_t count)
{
    bool has_work = false;
    for (size_t i = 0; i < count && !has_work; i++) {
        has_work = has_dropped_part(txn, keys[i]);
    }
    /* Another protocol may have replaced an owner, and its writes are not ordered. */
    if (has_work && separate_writes(txn) >= 0) {
        delete_dropped(txn, keys, count);
    }
}
