/*
 * Draws the random transactions for one trial of the Redis simulator (sim.h).
 *
 * Most are random commands on a few keys. The others imitate web frameworks, which list their
 * cached *items* in *tags*: sets or sorted sets through which all items with one label can be
 * deleted. A *save* writes items and adds members to a tag. A *clean* removes members, or the whole
 * tag. A *renewal* adds members and changes the tag's expiry.
 *
 * Sizes are chosen to reach the server's rarer paths. Long values make a transaction too large for
 * one atomic batch, so that it is written in *pieces*. A collection with many members is split into
 * further objects, its *tables*.
 */
#include "base/bits.h"
#include "base/macros.h"
#include "sim/redis/sim.h"

/* Returns a length just below or above one at which the server changes its method. */
static uint64_t draw_long_len(void)
{
    static const uint64_t thresholds_kib[] = {4, 16, 48, 52, 64, 64, 100, 256};
    const uint64_t threshold = thresholds_kib[sim_below(GB_ARRAY_LEN(thresholds_kib))] * GB_KIB;
    return threshold - 2 + sim_below(5);
}

static int64_t draw_expiry(void)
{
    return sim.wall_ms + (int64_t)(1 + sim_below(2)) * SIM_TTL_MS;
}

/* Usually returns the type of the key's collection, so that few commands are refused. */
static enum model_type draw_type(unsigned key)
{
    const enum model_type type = (enum model_type)sim.model.values[key].type;
    if (type >= MODEL_HASH && sim_chance(95)) {
        return type;
    }
    return (enum model_type)(MODEL_HASH + sim_below(3));
}

static void draw_members(struct model_op *op, enum model_type type)
{
    op->type = type;
    op->count = 1 + sim_below(sim_chance(35) ? 4 : MODEL_MEMBERS);
    op->first = sim_below(MODEL_MEMBERS - op->count + 1);
    if (op->kind == MODEL_ADD && type == MODEL_SET) {
        op->version = 1;
    } else if (op->kind == MODEL_ADD) {
        op->version = (uint8_t)(1 + sim_below(UINT8_MAX));
    }
}

static struct model_op *add_op(struct model_txn *txn, enum model_kind kind, unsigned key)
{
    struct model_op *op = &txn->ops[txn->op_count++];
    *op = (struct model_op){.kind = kind, .key = key};
    if (kind == MODEL_GET || kind == MODEL_SET_STRING || kind == MODEL_APPEND) {
        op->type = MODEL_STRING;
    }
    if (kind == MODEL_SET_STRING || kind == MODEL_APPEND) {
        op->text.len = sim_below(200);
    } else if (kind == MODEL_COPY || kind == MODEL_RENAME) {
        op->target = (key + 1 + sim_below(MODEL_KEYS - 1)) % MODEL_KEYS;
    } else if (kind == MODEL_EXPIRE) {
        op->expires_ms = draw_expiry();
    }
    return op;
}

static void add_random_op(struct model_txn *txn)
{
    static const enum model_kind kinds[] = {
        MODEL_GET,        MODEL_GET,        MODEL_EXPIRETIME, MODEL_COUNT,    MODEL_LIST,
        MODEL_SET_STRING, MODEL_SET_STRING, MODEL_SET_STRING, MODEL_APPEND,   MODEL_ADD,
        MODEL_ADD,        MODEL_ADD,        MODEL_ADD,        MODEL_ADD,      MODEL_COPY,
        MODEL_RENAME,     MODEL_DEL,        MODEL_DEL,        MODEL_REMOVE,   MODEL_REMOVE,
        MODEL_EXPIRE,     MODEL_EXPIRE,     MODEL_PERSIST,    MODEL_KEYS_NONE};
    enum model_kind kind = kinds[sim_below(GB_ARRAY_LEN(kinds))];
    if (sim_below(400) == 0) {
        kind = MODEL_FLUSH;
    }
    struct model_op *op = add_op(txn, kind, sim_below(MODEL_KEYS));
    if (kind == MODEL_ADD || kind == MODEL_REMOVE) {
        draw_members(op, draw_type(op->key));
    } else if (kind == MODEL_COUNT || kind == MODEL_LIST) {
        op->type = draw_type(op->key);
    } else if ((kind == MODEL_SET_STRING || kind == MODEL_APPEND) && sim_chance(40)) {
        op->text.len = draw_long_len();
    }
    if (kind == MODEL_SET_STRING && sim_chance(20)) {
        op->expires_ms = draw_expiry();
    }
}

/* Returns whether the key is a large tag that will expire with the next advance of the clock. */
static bool is_due_for_renewal(unsigned key)
{
    const struct model_value *value = &sim.model.values[key];
    return value->type >= MODEL_SET && model_has_tables(value) &&
           value->expires_ms == sim.wall_ms + SIM_TTL_MS;
}

/* Returns a set or a sorted set if there is one, and prefers one that is due for its renewal. */
static unsigned draw_tag(void)
{
    const unsigned first = sim_below(MODEL_KEYS);
    unsigned tag = first;
    for (unsigned i = 0; i < MODEL_KEYS && !is_due_for_renewal(tag); i++) {
        const unsigned key = (first + i) % MODEL_KEYS;
        if (sim.model.values[key].type >= MODEL_SET) {
            tag = key;
        }
    }
    return tag;
}

static enum model_type type_of_tag(unsigned tag)
{
    return sim.model.values[tag].type == MODEL_ZSET ? MODEL_ZSET : MODEL_SET;
}

static void add_items(struct model_txn *txn, unsigned tag)
{
    for (unsigned count = sim_below(4); count > 0; count--) {
        const unsigned key = (tag + 1 + sim_below(3)) % MODEL_KEYS;
        if (sim_chance(80)) {
            struct model_op *op = add_op(txn, MODEL_SET_STRING, key);
            op->text.len = draw_long_len();
        } else {
            add_op(txn, MODEL_DEL, key);
        }
    }
}

/* Draws a save or a clean. The server promises to write the tag first in a save, and last in a
 * clean. */
static void draw_tagged(struct model_txn *txn)
{
    const unsigned tag = draw_tag();
    const bool is_save = sim_chance(60);
    add_items(txn, tag);
    if (!is_save && sim_chance(30)) {
        add_op(txn, MODEL_DEL, tag);
    } else if (!is_save || sim_chance(60)) {
        draw_members(add_op(txn, MODEL_REMOVE, tag), type_of_tag(tag));
    }
    if (is_save) {
        draw_members(add_op(txn, MODEL_ADD, tag), type_of_tag(tag));
        txn->early_key = tag;
    } else {
        txn->late_key = tag;
    }
    add_items(txn, tag);
}

/* Changes a tag and its expiry, often in pieces. */
static void draw_renewal(struct model_txn *txn)
{
    const unsigned tag = draw_tag();
    add_items(txn, tag);
    if (sim_chance(75)) {
        add_op(txn, MODEL_KEYS_NONE, tag);
    }
    struct model_op *addition = add_op(txn, MODEL_ADD, tag);
    draw_members(addition, type_of_tag(tag));
    addition->count = (unsigned)gb_min(addition->count, 20); /* so the tag keeps its tables */
    add_op(txn, sim_chance(40) ? MODEL_PERSIST : MODEL_EXPIRE, tag);
    add_items(txn, tag);
}

/* Makes a tag with so many members that it has a table, and lets it expire soon. */
static void draw_large_tag(struct model_txn *txn)
{
    const unsigned tag = draw_tag();
    add_op(txn, MODEL_DEL, tag);
    struct model_op *addition = add_op(txn, MODEL_ADD, tag);
    draw_members(addition, sim_chance(70) ? MODEL_SET : MODEL_ZSET);
    addition->first = 0;
    addition->count = MODEL_MEMBERS / 2 + sim_below(MODEL_MEMBERS / 2);
    if (sim_chance(70)) {
        add_op(txn, MODEL_EXPIRE, tag)->expires_ms = sim.wall_ms + SIM_TTL_MS;
    }
}

static void draw_txn(struct model_txn *txn, unsigned client)
{
    *txn = (struct model_txn){.client = client,
                              .form = sim_chance(50) ? MODEL_MULTI : MODEL_SCRIPT,
                              .early_key = MODEL_NO_KEY,
                              .late_key = MODEL_NO_KEY};
    const unsigned roll = sim_below(100);
    if ((is_due_for_renewal(draw_tag()) && sim_chance(70)) || roll >= 84) {
        draw_renewal(txn);
    } else if (roll < 3) {
        txn->form = MODEL_ALONE; /* so its value is uploaded while it arrives */
        struct model_op *op = add_op(txn, MODEL_SET_STRING, sim_below(MODEL_KEYS));
        op->text.len = 256 * GB_KIB + sim_below(3);
    } else if (roll < 7) {
        txn->form = MODEL_ALONE;
        add_op(txn, MODEL_DEL, draw_tag());
    } else if (roll < 35) {
        txn->form = MODEL_ALONE;
        add_random_op(txn);
    } else if (roll < 58) {
        for (unsigned count = 1 + sim_below(6); count > 0; count--) {
            add_random_op(txn);
        }
    } else if (roll < 66) {
        draw_large_tag(txn);
    } else {
        draw_tagged(txn);
    }
    if (txn->op_count == 1 && txn->ops[0].kind == MODEL_RENAME) {
        txn->early_key = txn->ops[0].target;
        txn->late_key = txn->ops[0].key;
    }
}

/* Draws a batch of short strings, which the event loop can commit without a worker, or an APPEND
 * that depends on such a batch. */
static void draw_short_txn(struct model_txn *txn, unsigned client)
{
    *txn = (struct model_txn){.client = client,
                              .form = sim_chance(70) ? MODEL_MULTI : MODEL_SCRIPT,
                              .early_key = MODEL_NO_KEY,
                              .late_key = MODEL_NO_KEY};
    if (sim_chance(40)) {
        txn->form = MODEL_ALONE;
        add_op(txn, MODEL_APPEND, sim_below(3));
        return;
    }
    for (unsigned key = 0; key < 3; key++) {
        add_op(txn, sim_chance(85) ? MODEL_SET_STRING : MODEL_DEL, key);
    }
}

/* Reads every key as every type, and its expiry, so that the replies determine its whole value. */
static void draw_read_back(struct model_txn *txn)
{
    *txn = (struct model_txn){.form = MODEL_ALONE};
    for (unsigned key = 0; key < MODEL_KEYS; key++) {
        add_op(txn, MODEL_GET, key);
        for (enum model_type type = MODEL_HASH; type <= MODEL_ZSET; type++) {
            add_op(txn, MODEL_LIST, key)->type = type;
        }
        add_op(txn, MODEL_EXPIRETIME, key);
    }
}

void sim_workload_draw(void)
{
    struct model_trial *trial = &sim.trial;
    unsigned client = 0;
    trial->txn_count = 1 + sim_below(MODEL_TXNS_MAX);
    const bool are_short = sim.options.durability == GOBLIN_DURABILITY_NONE && sim_chance(30);
    for (unsigned i = 0; i < trial->txn_count; i++) {
        if (are_short) {
            draw_short_txn(&trial->txns[i], client);
        } else {
            draw_txn(&trial->txns[i], client);
        }
        if (client + 1 < SIM_CLIENTS && sim_chance(60)) {
            client++;
        }
    }
    draw_read_back(&trial->read_back);
}
