/*
 * Checks one *trial* of the Redis simulator: a few concurrent transactions, after which all keys
 * were read back. The check decides whether a correct server could have given the replies that the
 * clients got. model.h has the interface.
 *
 * A crash, an expiry or an eviction can leave a key's value uncertain, so the model keeps a list of
 * the values that each key may have, its *choices*. A command is applied to every choice, and the
 * choices that contradict its reply are dropped.
 *
 * `explain` searches depth-first through the orders of the transactions, and through the *fates* of
 * each: it took effect wholly, not at all, or in part. The search succeeds if some path agrees with
 * every reply and with the keys that were read back. After a crash, model_check also tries orders
 * whose last transactions ran but were then undone.
 *
 * A transaction can take effect in part only if the server writes it in *pieces*, as it does when
 * one atomic batch cannot hold it (docs/adr/0060). A crash or an error can then *tear* it. Some
 * pieces have a promised order, for the sake of *tags*: sets in which a web framework lists its
 * cached items. A tag that gains members is written before the other keys, and a tag that only
 * loses members after them. So a kill leaves no item that its tag does not list.
 */
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "sim/redis/model_internal.h"

#define CHOICES_MAX 512u

/* The limits of one batch (docs/adr/0060), for segments of 1 MiB. */
#define BATCH_BYTES       (256 * GB_KIB)
#define BATCH_VALUE_BYTES (52 * GB_KIB)
#define BATCH_KEY_BYTES   (5 * GB_KIB)

/* The values that a key may have. */
struct choices {
    unsigned count;
    struct model_value of[CHOICES_MAX];
};

struct state {
    struct choices keys[MODEL_KEYS];
};

/* What became of a transaction. Its writes have three ranks: the key that must be written first,
 * the usual keys, and the key that must be written last. A torn transaction stopped among the
 * writes of the rank in its name. */
enum fate { WHOLE, NOTHING, TORN_EARLY, TORN_USUAL, TORN_LATE, FATES };

struct search {
    struct model *model;
    const struct model_trial *trial;
    struct state states[MODEL_TXNS_MAX + 1]; /* [n]: after the first n transactions */
    struct state passed; /* each value that a key has had during the last transaction */
    struct state history[MODEL_TXNS_MAX + 1]; /* with `has_lost_writes`: each value so far */
    struct choices scratch;
    unsigned kept_count; /* a crash has undone all but this many transactions */
};

static const struct model_value absent;

static void add_choice(struct choices *choices, const struct model_value *value)
{
    for (unsigned i = 0; i < choices->count; i++) {
        if (memcmp(&choices->of[i], value, sizeof(*value)) == 0) {
            return;
        }
    }
    GB_ASSERT(choices->count < CHOICES_MAX);
    choices->of[choices->count++] = *value;
}

static void add_choices(struct choices *to, const struct choices *from)
{
    for (unsigned i = 0; i < from->count; i++) {
        add_choice(to, &from->of[i]);
    }
}

static void copy_choices(struct choices *to, const struct choices *from)
{
    to->count = from->count;
    memcpy(to->of, from->of, from->count * sizeof(from->of[0]));
}

static void copy_state(struct state *to, const struct state *from)
{
    for (unsigned key = 0; key < MODEL_KEYS; key++) {
        copy_choices(&to->keys[key], &from->keys[key]);
    }
}

static bool is_expired(const struct search *search, const struct model_value *value)
{
    return value->expires_ms != 0 && value->expires_ms <= search->trial->end_ms;
}

/* Lets a key be absent if it may have expired or been evicted by now. */
static void allow_loss(const struct search *search, struct choices *choices)
{
    for (unsigned i = 0; i < choices->count; i++) {
        const bool is_evictable = search->trial->is_cache || choices->of[i].expires_ms != 0;
        if ((search->trial->has_evicted && is_evictable) || is_expired(search, &choices->of[i])) {
            add_choice(choices, &absent);
        }
    }
}

/* ---- one transaction ------------------------------------------------------------------------ */

/* Applies a command to one key. Returns false if no value of that key explains the reply. */
static bool apply_to_key(struct search *search, struct state *state, const struct model_op *op,
                         unsigned key)
{
    const bool has_target = op->kind == MODEL_COPY || op->kind == MODEL_RENAME;
    struct choices *choices = &state->keys[key];
    struct choices *before = &search->scratch;
    allow_loss(search, choices);
    copy_choices(before, choices);
    choices->count = 0;
    unsigned sources = 0; /* the values that go to the target are collected in `before` */
    bool may_keep_target = false;
    for (unsigned i = 0; i < before->count; i++) {
        struct model_value value = before->of[i];
        const uint64_t reply = model_apply(search->model, op, &value);
        if (op->status == MODEL_ANSWERED && reply != op->reply) {
            continue;
        }
        add_choice(choices, &value);
        if (before->of[i].type == MODEL_ABSENT) {
            may_keep_target = true;
        } else {
            before->of[sources++] = before->of[i];
        }
    }
    before->count = sources;
    if (has_target && may_keep_target) {
        add_choices(&state->keys[op->target], before);
    } else if (has_target) {
        copy_choices(&state->keys[op->target], before);
    }
    return choices->count > 0;
}

/* A transaction in pieces extends a key's expiry before it makes the key's other changes. So each
 * value that the key has had may also appear with the new expiry. */
static void pass_expiry(struct choices *passed, const struct model_op *op)
{
    for (unsigned i = 0; i < passed->count; i++) {
        struct model_value value = passed->of[i];
        if (value.expires_ms != 0 && (op->expires_ms == 0 || op->expires_ms > value.expires_ms)) {
            value.expires_ms = op->expires_ms;
            add_choice(passed, &value);
        }
    }
}

/* Applies a whole transaction to `state`, and collects in search->passed each value that a key has
 * on the way. Returns false if a reply cannot be explained. */
static bool apply_txn(struct search *search, struct state *state, const struct model_txn *txn)
{
    copy_state(&search->passed, state);
    for (const struct model_op *op = txn->ops; op < txn->ops + txn->op_count; op++) {
        if (op->status == MODEL_REFUSED) {
            continue;
        }
        for (unsigned key = 0; key < MODEL_KEYS; key++) {
            if ((key == op->key || op->kind == MODEL_FLUSH) &&
                !apply_to_key(search, state, op, key)) {
                return false;
            }
        }
        for (unsigned key = 0; key < MODEL_KEYS; key++) {
            add_choices(&search->passed.keys[key], &state->keys[key]);
        }
        if (op->kind == MODEL_EXPIRE || op->kind == MODEL_PERSIST) {
            pass_expiry(&search->passed.keys[op->key], op);
        }
    }
    return true;
}

bool model_txn_adds_data(const struct model_txn *txn)
{
    for (unsigned i = 0; i < txn->op_count; i++) {
        if (txn->ops[i].kind >= MODEL_SET_STRING && txn->ops[i].kind < MODEL_DEL) {
            return true;
        }
    }
    return false;
}

/* Returns whether the manual lets the transaction that has just been applied have pieces. */
static bool may_have_pieces(const struct search *search, const struct model_txn *txn)
{
    const struct model_trial *trial = search->trial;
    unsigned written = 0;
    for (const struct model_op *op = txn->ops; op < txn->ops + txn->op_count; op++) {
        if (op->kind == MODEL_FLUSH || (op->kind == MODEL_KEYS_NONE && written != 0)) {
            return true;
        }
        if (op->kind >= MODEL_SET_STRING) {
            written |= 1u << op->key;
        }
        if (op->kind == MODEL_COPY || op->kind == MODEL_RENAME) {
            written |= 1u << op->target;
        }
    }
    if (__builtin_popcount(written) < 2) {
        return false;
    }
    uint64_t total_bytes = 0;
    for (unsigned key = 0; key < MODEL_KEYS; key++) {
        const struct choices *passed = &search->passed.keys[key];
        uint64_t bytes = 0;
        for (unsigned i = 0; (written >> key & 1) != 0 && i < passed->count; i++) {
            bytes =
                gb_max(bytes, model_object_bytes(search->model, &passed->of[i], trial->is_full));
        }
        if (bytes > BATCH_VALUE_BYTES) {
            return true;
        }
        total_bytes += bytes + BATCH_KEY_BYTES;
    }
    return total_bytes > BATCH_BYTES ||
           (trial->is_full && (trial->is_cache || !model_txn_adds_data(txn)));
}

/* Returns whether the order of the transaction's pieces is promised. For a tag, the promise holds
 * only for kills, and only if the tag gains a member or is a set that loses some. */
static bool is_ordered(const struct search *search, const struct model_txn *txn,
                       const struct state *before, const struct state *after)
{
    const struct model_trial *trial = search->trial;
    if (txn->early_key != MODEL_NO_KEY && txn->late_key != MODEL_NO_KEY) {
        return !trial->is_cache; /* a RENAME */
    }
    const unsigned tag = (unsigned)gb_min(txn->early_key, txn->late_key);
    if (tag == MODEL_NO_KEY || trial->has_lost_power || before->keys[tag].count > 1 ||
        after->keys[tag].count > 1) {
        return false;
    }
    const struct model_value *old = &before->keys[tag].of[0];
    if (tag == txn->late_key) {
        return old->type == MODEL_SET || old->type == MODEL_ZSET;
    }
    for (unsigned i = 0; i < MODEL_MEMBERS; i++) {
        if (old->members[i] == 0 && after->keys[tag].of[0].members[i] != 0) {
            return true;
        }
    }
    return false;
}

/* Returns whether the transaction deletes `key`, and the key is a set or a sorted set. Such a set
 * counts as a tag too, and there is no order among tags. */
static bool deletes_set(const struct model_txn *txn, const struct state *before, unsigned key)
{
    bool is_deleted = false;
    bool is_set = false;
    for (unsigned i = 0; i < txn->op_count; i++) {
        if (txn->ops[i].kind == MODEL_DEL && txn->ops[i].key == key) {
            is_deleted = true;
        }
    }
    for (unsigned i = 0; i < before->keys[key].count; i++) {
        const struct model_value *old = &before->keys[key].of[i];
        if (old->type == MODEL_SET || old->type == MODEL_ZSET) {
            is_set = true;
        }
    }
    return is_deleted && is_set;
}

/* Turns `state`, which follows the whole transaction, into the state after only some of its pieces.
 * Returns false if the transaction cannot have had this fate. */
static bool tear(struct search *search, const struct model_txn *txn, struct state *state,
                 enum fate fate)
{
    const struct state *before = state - 1;
    if (!may_have_pieces(search, txn)) {
        return false;
    }
    if (!is_ordered(search, txn, before, state)) {
        copy_state(state, &search->passed);
        return fate == TORN_USUAL;
    }
    for (unsigned key = 0; key < MODEL_KEYS; key++) {
        enum fate rank = TORN_USUAL;
        if (key == txn->early_key) {
            rank = TORN_EARLY;
        } else if (key == txn->late_key || (fate == TORN_LATE && deletes_set(txn, before, key))) {
            rank = TORN_LATE;
        }
        if (rank > fate) {
            copy_choices(&state->keys[key], &before->keys[key]);
        } else if (rank == fate) {
            add_choices(&state->keys[key], &before->keys[key]);
        }
    }
    return true;
}

/* Computes `state` from the one before it. Returns false if the transaction had another fate. */
static bool try_fate(struct search *search, const struct model_txn *txn, struct state *state,
                     enum fate fate)
{
    if ((txn->outcome == MODEL_ENDED && fate != WHOLE) ||
        (txn->outcome == MODEL_PARTLY_MADE && fate < TORN_EARLY)) {
        return false;
    }
    copy_state(state, state - 1);
    if (fate == NOTHING) {
        return true;
    }
    if (!apply_txn(search, state, txn)) {
        return false;
    }
    return fate == WHOLE || tear(search, txn, state, fate);
}

/* ---- all transactions ----------------------------------------------------------------------- */

/* Returns whether `state` agrees with the keys that were read back. If so, the model takes over
 * their values for the next trial. */
static bool explains_read_back(struct search *search, struct state *state)
{
    for (unsigned key = 0; key < MODEL_KEYS; key++) {
        for (unsigned i = 0; i < state->keys[key].count; i++) {
            if (is_expired(search, &state->keys[key].of[i])) {
                state->keys[key].of[i] = absent;
            }
        }
    }
    if (!apply_txn(search, state, &search->trial->read_back)) {
        return false;
    }
    for (unsigned key = 0; key < MODEL_KEYS; key++) {
        search->model->values[key] = state->keys[key].of[0];
    }
    return true;
}

/* A client's transactions are next to each other in the trial, in the order that it sent them. */
static bool may_be_next(const struct model_trial *trial, unsigned placed, unsigned i)
{
    const bool follows_another = i > 0 && trial->txns[i - 1].client == trial->txns[i].client;
    return (placed >> i & 1) == 0 && (!follows_another || (placed >> (i - 1) & 1) != 0);
}

/* A kill loses no acknowledged write. But a read of one key never waits for the drive, so it can
 * see a write that is still unacknowledged (docs/adr/0060). */
static bool may_be_undone(const struct model_txn *txn)
{
    return txn->outcome == MODEL_UNKNOWN ||
           (txn->form == MODEL_ALONE && txn->ops[0].kind < MODEL_KEYS_NONE);
}

/* A power loss may take each key back to any value that it has had since the trial began. */
static void extend_history(struct search *search, unsigned depth, enum fate fate)
{
    struct state *history = &search->history[depth + 1];
    copy_state(history, history - 1);
    for (unsigned key = 0; fate != NOTHING && key < MODEL_KEYS; key++) {
        add_choices(&history->keys[key], &search->passed.keys[key]);
    }
}

/* Returns whether some order of the remaining transactions explains the trial. `placed` has a bit
 * for each transaction that is in the order already. */
static bool explain(struct search *search, unsigned placed)
{
    const struct model_trial *trial = search->trial;
    const unsigned depth = (unsigned)__builtin_popcount(placed);
    if (depth == trial->txn_count && trial->has_lost_writes) {
        return explains_read_back(search, &search->history[depth]);
    }
    if (depth == trial->txn_count) {
        if (search->kept_count < depth) {
            copy_state(&search->states[depth], &search->states[search->kept_count]);
        }
        return explains_read_back(search, &search->states[depth]);
    }
    for (unsigned i = 0; i < trial->txn_count; i++) {
        if (depth >= search->kept_count && !may_be_undone(&trial->txns[i])) {
            continue;
        }
        for (enum fate fate = WHOLE; may_be_next(trial, placed, i) && fate < FATES; fate++) {
            if (!try_fate(search, &trial->txns[i], &search->states[depth + 1], fate)) {
                continue;
            }
            if (trial->has_lost_writes) {
                extend_history(search, depth, fate);
            }
            if (explain(search, placed | 1u << i)) {
                return true;
            }
        }
    }
    return false;
}

bool model_check(struct model *model, const struct model_trial *trial)
{
    static struct search search;
    search.model = model;
    search.trial = trial;
    for (unsigned key = 0; key < MODEL_KEYS; key++) {
        search.states[0].keys[key].count = 1;
        search.states[0].keys[key].of[0] = model->values[key];
    }
    copy_state(&search.history[0], &search.states[0]);
    search.kept_count = trial->txn_count;
    while (!explain(&search, 0)) {
        if (!trial->has_crashed || search.kept_count == 0) {
            return false;
        }
        search.kept_count--;
    }
    return true;
}
