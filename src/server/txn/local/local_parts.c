/* Writes the parts of values straight to the store of a standalone server, and deletes those that
 * a commit has made unnecessary. txn_parts.h explains the order of these writes. */
#include <goblin/peek.h>

#include "base/assert.h"
#include "server/backend/backend_local.h"
#include "server/txn/local/local_internal.h"

void gb_txn_use_changed(struct gb_txn *txn, const struct gb_txn_key *key)
{
    struct goblin *store = txn->loop->store;
    const struct goblin_slice name = gb_txn_name(key);
    struct goblin_info info;
    if (txn->loop->context->mode == GOBLIN_MODE_STORE || key->write != GB_TXN_PUT ||
        key->order == GB_TXN_USUAL || key->seen != GB_TXN_PRESENT ||
        goblin_stat(store, name, &info) != GOBLIN_OK ||
        goblin_peek(store, name, info.version, 0, (struct iovec){0}, GOBLIN_GET_AUXILIARY) !=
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

/* Keeps a crash from undoing earlier writes without later ones. A cache may lose a value with the
 * power, so it needs that only for a kill. */
static int separate_writes(const struct gb_txn *txn)
{
    GB_DEV_ASSERT(txn->place != GB_TXN_ON_LOOP);
    bool must_sync = txn->loop->context->mode != GOBLIN_MODE_CACHE ||
                     gb_local_of(txn->loop->backend)->durability == GOBLIN_DURABILITY_SYNCED;
    return must_sync ? goblin_sync(txn->loop->store) : goblin_list_changes(txn->loop->store, false);
}

static int write_to_store(void *writer, const void *data, size_t len)
{
    return goblin_writer_write(writer, data, len);
}

static int stream_part(struct goblin *store, struct goblin_slice name,
                       const struct gb_txn_new_part *part)
{
    struct goblin_writer *writer = NULL;
    int rc = goblin_writer_begin_copy(&writer, store, name, part->size);
    rc = rc < 0 ? rc : goblin_writer_amend(writer, 0, 0, gb_parts_flags(part->id), GB_PARTS_MARKS);
    if (rc >= 0 && part->effect == GB_TXN_PART_REPLACES) {
        rc = goblin_writer_use_reserve(writer);
    }
    rc = rc < 0 ? rc : part->fill(part->arg, &(struct gb_txn_sink){write_to_store, writer});
    if (rc < 0) {
        goblin_writer_abort(writer);
        return rc;
    }
    return goblin_writer_commit(writer, NULL);
}

int gb_local_parts_write(struct gb_txn *txn, struct gb_txn_key *owner,
                         const struct gb_txn_new_part *part, struct gb_txn_part *out)
{
    struct goblin *store = txn->loop->store;
    /* A crash could still bring back an owner of the part that this one replaces. */
    bool replaces_foreign = (owner->new_slots >> out->slot & 1) == 0 &&
                            gb_txn_stat_part(store, gb_txn_name(owner), out, GOBLIN_GET_QUIET);
    int rc = replaces_foreign ? separate_writes(txn) : 0;
    if (rc < 0) {
        return rc;
    }
    unsigned char buffer[GB_PARTS_KEY_BYTES];
    owner->new_slots |= 1u << out->slot;
    txn->attempt.new_parts++;
    gb_txn_enter_writers(txn);
    rc = stream_part(store, gb_parts_key(gb_txn_name(owner), out->slot, buffer), part);
    gb_txn_leave_writers(txn);
    /* A small cache may have evicted it already. */
    return rc < 0 || gb_txn_stat_part(store, gb_txn_name(owner), out, GOBLIN_GET_QUIET) ? rc
                                                                                        : -ENOSPC;
}

int gb_local_parts_delete(struct gb_txn *txn, struct goblin_slice name)
{
    const struct goblin_put_options options = {.durability = GOBLIN_DURABILITY_NONE};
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

bool gb_txn_prepare_parts(struct gb_txn *txn)
{
    unsigned dropped = 0;
    gb_txn_find_unseen_parts(txn);
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        dropped |= key->write != GB_TXN_NO_WRITE ? gb_txn_dropped_slots(key) : 0;
    }
    int rc = txn->attempt.new_parts > 0 ? separate_writes(txn) : 0;
    txn->attempt.new_parts = 0;
    return rc < 0 ? gb_txn_fail(txn, rc) : dropped == 0 || gb_txn_require(txn, GB_TXN_ON_WORKER);
}

void gb_txn_drop_parts(struct gb_txn *txn, struct gb_txn_key *const *keys, size_t count)
{
    unsigned dropped = 0;
    for (size_t i = 0; i < count; i++) {
        dropped |= gb_txn_dropped_slots(keys[i]);
    }
    /* If a crash undoes a lone delete, the missing parts complete it. */
    const bool is_lone_delete =
        count == 1 && keys[0]->write == GB_TXN_DELETE && txn->mode == GB_TXN_LOCKING;
    /* After an error, the sweep finds them. */
    int rc = dropped != 0 && !is_lone_delete ? separate_writes(txn) : 0;
    for (size_t i = 0; dropped != 0 && i < count; i++) {
        const struct goblin_put_options options = {.durability = GOBLIN_DURABILITY_NONE};
        const struct goblin_slice owner = gb_txn_name(keys[i]);
        unsigned slots = gb_txn_dropped_slots(keys[i]) & ~gb_txn_stored_slots(txn, keys[i]);
        for (; rc >= 0 && slots != 0; slots &= slots - 1) {
            unsigned char buffer[GB_PARTS_KEY_BYTES];
            rc = goblin_delete(txn->loop->store,
                               gb_parts_key(owner, gb_txn_lowest_slot(slots), buffer), &options);
        }
    }
}
