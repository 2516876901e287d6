/* Finds, writes and deletes the parts of values: see txn_parts.h. txn_read.c reads them. */
#include "server/txn/txn_parts.h"

#include <goblin/groups.h>
#include <goblin/peek.h>

#include "base/assert.h"
#include "server/backend/backend_local.h"
#include "server/txn/node_parts.h"
#include "server/txn/txn_internal.h"

static unsigned lowest(unsigned slots)
{
    return (unsigned)__builtin_ctz(slots);
}

/* `flags` says whether this counts as an access. */
static bool stat_part(struct goblin *store, struct goblin_slice owner, struct gb_txn_part *part,
                      unsigned flags)
{
    unsigned char buffer[GB_PARTS_KEY_BYTES];
    const struct goblin_slice name = gb_parts_key(owner, part->slot, buffer);
    return goblin_stat(store, name, &part->info) == GOBLIN_OK &&
           gb_parts_is_part(name, part->info.marks, part->info.flags) &&
           (flags == GOBLIN_GET_QUIET ||
            goblin_peek(store, name, part->info.version, 0, (struct iovec){0}, flags) == GOBLIN_OK);
}

int64_t gb_txn_parts_bytes(struct goblin *store, struct goblin_slice key, uint8_t marks,
                           uint32_t flags)
{
    int64_t bytes = 0;
    uint32_t found = 0;
    for (unsigned slots = gb_parts_slots(marks, flags); slots != 0; slots &= slots - 1) {
        struct gb_txn_part part = {.slot = lowest(slots)};
        if (!stat_part(store, key, &part, GOBLIN_GET_QUIET)) {
            return -1;
        }
        found = gb_parts_add(found, part.slot, part.info.flags);
        bytes += (int64_t)part.info.size;
    }
    return found == 0 || found == flags ? bytes : -1;
}

/* Like stat_part, but also finds a pending one. */
static bool find_part(struct gb_txn *txn, const struct gb_txn_key *owner, struct gb_txn_part *part,
                      unsigned flags)
{
    const struct gb_txn_key *pending = gb_txn_find_pending_part(txn, owner, part->slot);
    if (pending != NULL) {
        part->info = gb_txn_pending_info(pending);
    }
    return pending != NULL || stat_part(txn->loop->store, gb_txn_name(owner), part, flags);
}

int64_t gb_txn_measure_parts(struct gb_txn *txn, const struct gb_txn_key *owner)
{
    const unsigned listed = gb_parts_slots(owner->object.marks, owner->object.flags);
    int64_t bytes = 0;
    uint32_t found = 0;
    for (unsigned slots = listed; slots != 0; slots &= slots - 1) {
        struct gb_txn_part part = {.slot = lowest(slots)};
        if (find_part(txn, owner, &part, GOBLIN_GET_QUIET)) {
            found = gb_parts_add(found, part.slot, part.info.flags);
            bytes += (int64_t)part.info.size;
        }
    }
    return listed == 0 || found == owner->object.flags ? bytes : -1;
}

struct gb_txn_part gb_txn_own_part(const struct gb_txn_key *owner)
{
    return (struct gb_txn_part){GB_TXN_OWNER,
                                owner->object.is_stored ? owner->info : gb_txn_pending_info(owner)};
}

bool gb_txn_find_part(struct gb_txn *txn, const struct gb_txn_key *owner, uint32_t id,
                      struct gb_txn_part *part)
{
    if (find_part(txn, owner, part, GOBLIN_GET_AUXILIARY) &&
        part->info.flags == gb_parts_flags(id)) {
        return true;
    }
    if (txn->deadline_ms == 0 && txn->mode != GB_TXN_IN_PIECES) {
        gb_txn_stop(txn, GB_TXN_CONFLICT);
    }
    return false;
}

static unsigned seen_slots(const struct gb_txn_key *key)
{
    return key->seen == GB_TXN_PRESENT ? gb_parts_slots(key->info.marks, key->info.flags) : 0;
}

static unsigned pending_slots(const struct gb_txn_key *key)
{
    return gb_parts_slots(key->object.marks, key->object.flags);
}

static unsigned stored_slots(const struct gb_txn *txn, const struct gb_txn_key *key)
{
    struct goblin_info info;
    bool exists = goblin_stat(txn->loop->store, gb_txn_name(key), &info) == GOBLIN_OK;
    return exists ? gb_parts_slots(info.marks, info.flags) : 0;
}

void gb_txn_use_parts(struct gb_txn *txn, const struct gb_txn_key *key)
{
    for (unsigned slots = seen_slots(key); slots != 0; slots &= slots - 1) {
        (void)stat_part(txn->loop->store, gb_txn_name(key),
                        &(struct gb_txn_part){.slot = lowest(slots)}, GOBLIN_GET_AUXILIARY);
    }
}

void gb_txn_use_changed(struct gb_txn *txn, const struct gb_txn_key *key)
{
    struct goblin *store = txn->loop->store;
    const struct goblin_slice name = gb_txn_name(key);
    struct goblin_info info;
    if (txn->loop->context->mode != GOBLIN_MODE_CACHE || key->write != GB_TXN_PUT ||
        key->order == GB_TXN_USUAL || key->seen != GB_TXN_PRESENT ||
        goblin_stat(store, name, &info) != GOBLIN_OK ||
        goblin_peek(store, name, info.version, 0, (struct iovec){0}, GOBLIN_GET_AUXILIARY) !=
            GOBLIN_OK) {
        return;
    }
    for (unsigned slots = key->new_slots & pending_slots(key); slots != 0; slots &= slots - 1) {
        (void)stat_part(store, name, &(struct gb_txn_part){.slot = lowest(slots)},
                        GOBLIN_GET_AUXILIARY);
    }
}

/* ---- writes --------------------------------------------------------------------------------- */

/* Keeps a crash from undoing earlier writes without later ones. A cache may lose a value with the
 * power, so it needs that only for a kill. */
static int separate_writes(const struct gb_txn *txn)
{
    GB_DEV_ASSERT(txn->place != GB_TXN_ON_LOOP);
    bool must_sync = txn->loop->context->mode == GOBLIN_MODE_STORE ||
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

/* Deletes parts that the transaction has written and superseded, which may hold the reserve. */
static int delete_own_parts(struct gb_txn *txn, struct gb_txn_key *owner, unsigned slots)
{
    const struct goblin_put_options options = {.durability = GOBLIN_DURABILITY_NONE};
    int rc = GOBLIN_OK;
    for (; rc >= 0 && slots != 0; slots &= slots - 1) {
        unsigned char buffer[GB_PARTS_KEY_BYTES];
        const struct goblin_slice name = gb_parts_key(gb_txn_name(owner), lowest(slots), buffer);
        rc = gb_txn_is_on_node(txn) ? gb_node_parts_delete(txn, name)
                                    : goblin_delete(txn->loop->store, name, &options);
    }
    return rc;
}

int gb_txn_write_part(struct gb_txn *txn, struct gb_txn_key *owner,
                      const struct gb_txn_new_part *new_part, struct gb_txn_part *out)
{
    GB_ASSERT(txn->mode != GB_TXN_SINGLE_READ);
    if (!gb_txn_require(txn, GB_TXN_ON_WORKER) || owner == NULL ||
        !gb_txn_charge(txn, new_part->fill_bytes)) {
        return GOBLIN_EKEY;
    }
    gb_txn_refund(txn, new_part->fill_bytes); /* the attempt keeps that memory */

    struct goblin *store = txn->loop->store;
    const unsigned unused =
        ~(new_part->busy_slots | pending_slots(owner) | stored_slots(txn, owner));
    out->slot = lowest(unused);
    if (out->slot >= GB_PARTS_SLOTS) {
        return GOBLIN_ECORRUPT;
    }
    int rc = new_part->effect == GB_TXN_PART_REPLACES
                 ? delete_own_parts(txn, owner, owner->new_slots & unused)
                 : GOBLIN_OK;
    if (rc < 0) {
        return rc;
    }
    if (gb_txn_is_on_node(txn)) {
        owner->new_slots |= 1u << out->slot;
        return gb_txn_expect_writes(txn) ? gb_node_parts_write(txn, owner, new_part, out)
                                         : -ECANCELED;
    }
    /* A crash could still bring back an owner of the part that this one replaces. */
    bool replaces_foreign = (owner->new_slots >> out->slot & 1) == 0 &&
                            stat_part(store, gb_txn_name(owner), out, GOBLIN_GET_QUIET);
    rc = replaces_foreign ? separate_writes(txn) : 0;
    if (rc < 0) {
        return rc;
    }
    unsigned char buffer[GB_PARTS_KEY_BYTES];
    owner->new_slots |= 1u << out->slot;
    txn->attempt.new_parts++;
    gb_txn_enter_writers(txn);
    rc = stream_part(store, gb_parts_key(gb_txn_name(owner), out->slot, buffer), new_part);
    gb_txn_leave_writers(txn);
    /* A small cache may have evicted it already. */
    return rc < 0 || stat_part(store, gb_txn_name(owner), out, GOBLIN_GET_QUIET) ? rc : -ENOSPC;
}

/* ---- commits -------------------------------------------------------------------------------- */

static unsigned dropped_slots(const struct gb_txn_key *key)
{
    return (seen_slots(key) | key->new_slots) & ~pending_slots(key);
}

void gb_txn_extend_owner(struct gb_txn *txn, struct gb_txn_key *key)
{
    const int64_t expires_ms = key->object.expires_ms;
    if (txn->mode < GB_TXN_FIRST_PIECE || key->write != GB_TXN_PUT ||
        (seen_slots(key) & pending_slots(key)) == 0 || key->info.expires_ms == 0 ||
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
    } else if (rc < 0) {
        gb_txn_fail(txn, rc);
    } else {
        gb_txn_stop(txn, GB_TXN_CONFLICT);
    }
}

/* Finds the parts of the keys that are overwritten unseen. A cache leaves those to the sweep, and
 * saves a lookup. */
static void find_unseen_parts(struct gb_txn *txn)
{
    if (txn->loop->context->mode != GOBLIN_MODE_STORE ||
        goblin_group_count_parts(txn->loop->store) == 0) {
        return;
    }
    for (struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        if (key->write != GB_TXN_NO_WRITE && key->seen == GB_TXN_UNSEEN) {
            key->new_slots |= stored_slots(txn, key);
        }
    }
}

void gb_txn_delete_parts(struct gb_txn *txn)
{
    find_unseen_parts(txn);
    /* The keys of the parts are added in front. */
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        const bool is_judged = key->write != GB_TXN_NO_WRITE || key->seen != GB_TXN_UNSEEN;
        unsigned slots =
            key->write != GB_TXN_NO_WRITE ? dropped_slots(key) : key->new_slots & ~seen_slots(key);
        for (; is_judged && slots != 0; slots &= slots - 1) {
            unsigned char buffer[GB_PARTS_KEY_BYTES];
            gb_txn_delete(txn,
                          gb_txn_open(txn, gb_parts_key(gb_txn_name(key), lowest(slots), buffer)));
        }
    }
}

bool gb_txn_prepare_parts(struct gb_txn *txn)
{
    unsigned dropped = 0;
    find_unseen_parts(txn);
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        dropped |= key->write != GB_TXN_NO_WRITE ? dropped_slots(key) : 0;
    }
    int rc = txn->attempt.new_parts > 0 ? separate_writes(txn) : 0;
    txn->attempt.new_parts = 0;
    return rc < 0 ? gb_txn_fail(txn, rc) : dropped == 0 || gb_txn_require(txn, GB_TXN_ON_WORKER);
}

void gb_txn_drop_parts(struct gb_txn *txn, struct gb_txn_key *const *keys, size_t count)
{
    unsigned dropped = 0;
    for (size_t i = 0; i < count; i++) {
        dropped |= dropped_slots(keys[i]);
    }
    /* If a crash undoes a lone delete, the missing parts complete it. */
    const bool is_lone_delete =
        count == 1 && keys[0]->write == GB_TXN_DELETE && txn->mode == GB_TXN_LOCKING;
    /* After an error, the sweep finds them. */
    int rc = dropped != 0 && !is_lone_delete ? separate_writes(txn) : 0;
    for (size_t i = 0; dropped != 0 && i < count; i++) {
        const struct goblin_put_options options = {.durability = GOBLIN_DURABILITY_NONE};
        const struct goblin_slice owner = gb_txn_name(keys[i]);
        unsigned slots = dropped_slots(keys[i]) & ~stored_slots(txn, keys[i]);
        for (; rc >= 0 && slots != 0; slots &= slots - 1) {
            unsigned char buffer[GB_PARTS_KEY_BYTES];
            rc = goblin_delete(txn->loop->store, gb_parts_key(owner, lowest(slots), buffer),
                               &options);
        }
    }
}
