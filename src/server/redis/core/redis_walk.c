/* Walks the keys of a database: see redis_walk.h. */
#include "server/redis/core/redis_walk.h"

#include <goblin/scan.h>

#include "server/redis/core/cursors.h"

#define STOP         2      /* a result of a visitor */
#define FOREIGN_KEYS 10000u /* of other databases, that one step may pass beyond its count */

struct redis_walk_step {
    struct gb_redis_walk *walk;
    uint64_t own;
    uint64_t passed;
    size_t last_len; /* with the packed index: of the last key that was passed */
    unsigned char last[GOBLIN_KEY_MAX];
};

static bool is_enough(const struct redis_walk_step *step)
{
    return step->own >= step->walk->count || step->passed >= step->walk->count + FOREIGN_KEYS;
}

static int visit_any(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    struct redis_walk_step *step = arg;
    struct goblin_info shown = *info;
    step->passed++;
    if (gb_backend_is_visible(step->walk->call->txn->loop->backend, key, &shown) &&
        gb_txn_keeps_key(step->walk->call->txn, key, &shown) &&
        gb_redis_decode_key(&key) == step->walk->call->client->database) {
        step->own++;
        step->walk->visit(step->walk, key, &shown);
    }
    return gb_txn_check(step->walk->call->txn) ? 0 : STOP;
}

/* Between buckets, the engine's cursor has only high bits. */
static uint64_t reverse_bits(uint64_t bits)
{
    uint64_t reversed = 0;
    for (unsigned i = 0; i < 64; i++, bits >>= 1) {
        reversed = reversed << 1 | (bits & 1);
    }
    return reversed;
}

static int step_hashed(struct redis_walk_step *step)
{
    struct gb_redis_walk *walk = step->walk;
    uint64_t cursor = reverse_bits(walk->cursor);
    int rc = 0;
    do {
        rc = goblin_iterate(walk->call->txn->loop->store, &cursor, walk->count - step->own + 1,
                            visit_any, step);
    } while (rc == GOBLIN_OK && cursor != 0 && !is_enough(step));
    walk->cursor = reverse_bits(cursor);
    return rc;
}

static int visit_in_order(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    struct redis_walk_step *step = arg;
    if (is_enough(step)) {
        return STOP;
    }
    step->last_len = key.len;
    memcpy(step->last, key.data, key.len);
    return visit_any(arg, key, info);
}

/* Database 0 has keys on both sides of the other databases. */
static int step_packed(struct redis_walk_step *step, struct goblin_slice after)
{
    struct gb_redis_walk *walk = step->walk;
    struct gb_redis_call *call = walk->call;
    unsigned char buffer[GOBLIN_KEY_MAX];
    struct goblin_slice prefix = {walk->prefix.len > 0 ? walk->prefix.data : "",
                                  gb_min(walk->prefix.len, GB_REDIS_KEY_MAX)};
    struct goblin_range ranges[2] = {
        {.after = after, .prefix = gb_redis_encode_key(call->client->database, prefix, buffer)}};
    size_t count = 1;
    if (call->client->database == 0 &&
        (prefix.len == 0 || *(const unsigned char *)prefix.data == 0xff)) {
        ranges[0] =
            (struct goblin_range){.after = after, .to = GOBLIN_LITERAL(GOBLIN_GROUP_PREFIX "\x01")};
        ranges[count++] = (struct goblin_range){.after = after,
                                                .from = GOBLIN_LITERAL(GOBLIN_GROUP_PREFIX "\x10")};
    }
    int rc = GOBLIN_OK;
    for (size_t i = 0; i < count && rc == GOBLIN_OK; i++) {
        rc = goblin_scan(call->txn->loop->store, &ranges[i], visit_in_order, step);
    }
    const struct goblin_slice last = {step->last, step->last_len};
    if (rc == STOP) {
        walk->cursor = gb_cursors_save(call->redis->cursors, last, gb_txn_now_ms(call->txn));
    } else {
        walk->cursor = 0;
    }
    return rc == STOP && walk->cursor == 0 ? -ENOMEM : rc;
}

static bool walk_store(struct gb_redis_walk *walk)
{
    struct gb_redis_call *call = walk->call;
    struct redis_walk_step step = {.walk = walk};
    unsigned char key[GOBLIN_KEY_MAX];
    struct goblin_slice after = {key, 0};
    if (goblin_group_count(call->txn->loop->store, call->client->database, NULL) == 0) {
        walk->cursor = 0;
        return true;
    }
    if (call->redis->is_packed && walk->cursor != 0) {
        after.len = gb_cursors_load(call->redis->cursors, walk->cursor, key);
        if (after.len == 0) {
            return false;
        }
    }
    int rc = 0;
    if (call->redis->is_packed) {
        rc = step_packed(&step, after);
    } else {
        rc = step_hashed(&step);
    }
    if (rc < 0) {
        gb_txn_fail(call->txn, rc);
    }
    return true;
}

/* Visits a key that only the transaction's pending writes have. */
static void visit_if_new(void *arg, struct goblin_slice name, const struct gb_txn_object *object)
{
    struct gb_redis_walk *walk = arg;
    struct goblin_slice key = name;
    struct goblin_info stored;
    if (object->exists && gb_redis_decode_key(&key) == walk->call->client->database &&
        gb_backend_stat(walk->call->txn->loop, name, &stored) != GOBLIN_OK) {
        walk->visit(walk, key, &(struct goblin_info){.marks = object->marks});
    }
}

bool gb_redis_walk(struct gb_redis_walk *walk)
{
    const bool is_known = walk_store(walk);
    if (is_known && walk->cursor == 0) {
        gb_txn_visit_writes(walk->call->txn, visit_if_new, walk);
    }
    return is_known;
}
