/* Checks before a commit that no other protocol has changed a key that the attempt has read. */
#include "base/parts.h"
#include "server/txn/local/local_internal.h"

/* What the attempt saw of a key. In gb_txn.old_reads the name follows. */
struct observation {
    uint64_t version;
    uint64_t size;
    int64_t expires_ms;
    uint32_t name_len;
    uint32_t existed;
};

enum validation_verdict { UNCHANGED, EXPIRED, CHANGED };

static struct observation observation_of(const struct gb_txn_key *key)
{
    return (struct observation){key->info.version, key->info.size, key->info.expires_ms,
                                (uint32_t)key->name_len, key->seen == GB_TXN_PRESENT};
}

static enum validation_verdict compare(const struct gb_txn *txn, struct observation then,
                                       const void *name)
{
    struct goblin_info now;
    if (goblin_stat(txn->loop->store, (struct goblin_slice){name, then.name_len}, &now) ==
        GOBLIN_OK) {
        bool is_same = then.existed && now.version == then.version && now.size == then.size &&
                       now.expires_ms == then.expires_ms;
        return is_same ? UNCHANGED : CHANGED;
    }
    if (!then.existed) {
        return UNCHANGED;
    }
    return then.expires_ms != 0 && then.expires_ms <= gb_loop_read_wall_ms(txn->loop) ? EXPIRED
                                                                                      : CHANGED;
}

void gb_txn_save_reads(struct gb_txn *txn)
{
    if (txn->mode == GB_TXN_IN_PIECES || !gb_txn_require(txn, GB_TXN_ON_WORKER)) {
        return;
    }
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        if (key->write == GB_TXN_NO_WRITE && key->seen != GB_TXN_UNSEEN) {
            const struct observation seen = observation_of(key);
            gb_txn_append(txn, &txn->old_reads, &seen, sizeof(seen));
            gb_txn_append(txn, &txn->old_reads, key->name, key->name_len);
        }
    }
}

static bool validate_old_reads(struct gb_txn *txn)
{
    const struct gb_bytes reads = {.kind = GB_BYTES_SPOOLED, .buffer = &txn->old_reads};
    struct observation then = {};
    for (uint64_t at = 0; at < gb_spoolbuf_len(reads.buffer); at += sizeof(then) + then.name_len) {
        unsigned char name[GOBLIN_KEY_MAX];
        gb_txn_copy(txn, &reads, at, &then, sizeof(then));
        if (then.name_len > sizeof(name) ||
            !gb_txn_copy(txn, &reads, at + sizeof(then), name, then.name_len) ||
            compare(txn, then, name) == CHANGED) {
            return gb_txn_stop(txn, GB_TXN_CONFLICT);
        }
    }
    return true;
}

static bool needs_stored_value(const struct gb_txn_key *key)
{
    return key->write == GB_TXN_EXPIRY ||
           (key->write == GB_TXN_PUT && gb_parts_slots(key->object.marks, key->object.flags) != 0);
}

/* In a batch, a new expiry replaces the value with a copy. */
static void protect_pins_of_expiries(struct gb_txn *txn)
{
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        if (key->write == GB_TXN_EXPIRY) {
            gb_txn_protect_pin(txn, key);
        }
    }
}

bool gb_txn_validate(struct gb_txn *txn)
{
    if (txn->attempt.write_count > 1) {
        protect_pins_of_expiries(txn);
    }
    if (txn->attempt.replaced_pins > 0 && txn->mode != GB_TXN_IN_PIECES) {
        return gb_txn_stop(txn, GB_TXN_CONFLICT);
    }
    /* The write of a single key has its own condition. */
    if (txn->mode == GB_TXN_IN_PIECES || (txn->attempt.key_count == 1 && txn->joined.count == 0 &&
                                          gb_spoolbuf_len(&txn->old_reads) == 0)) {
        return true;
    }
    for (struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        enum validation_verdict verdict =
            key->seen != GB_TXN_UNSEEN ? compare(txn, observation_of(key), key->name) : UNCHANGED;
        /* An expiry is no conflict, or a long transaction might never find all its keys alive. */
        if (verdict == CHANGED || (verdict == EXPIRED && needs_stored_value(key))) {
            return gb_txn_stop(txn, GB_TXN_CONFLICT);
        }
        key->seen = verdict == EXPIRED ? GB_TXN_ABSENT : key->seen;
    }
    return validate_old_reads(txn);
}
