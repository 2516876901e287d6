/* Reads the arguments of a call, and maps its keys to those of the store. */
#include <stdckdint.h>
#include <strings.h>

#include "base/clear_note.h"
#include "server/redis/core/redis_reply.h"

bool gb_redis_arg_is(const struct gb_redis_call *call, size_t i, const char *word)
{
    return call->argv[i].len == strlen(word) &&
           strncasecmp(call->argv[i].data, word, strlen(word)) == 0;
}

int gb_redis_arg_among(const struct gb_redis_call *call, size_t i, const char *const *words)
{
    for (int at = 0; words[at] != NULL; at++) {
        if (gb_redis_arg_is(call, i, words[at])) {
            return at;
        }
    }
    return -1;
}

bool gb_redis_arg_integer(struct gb_redis_call *call, size_t i, int64_t *out)
{
    if (!gb_resp_parse_integer(gb_redis_arg(call, i), out)) {
        return gb_reply_error(call, GB_REDIS_NOT_INTEGER);
    }
    return true;
}

bool gb_redis_arg_database(struct gb_redis_call *call, size_t i, uint8_t *out)
{
    int64_t number = 0;
    if (!gb_redis_arg_integer(call, i, &number)) {
        return false;
    }
    if (number < INT32_MIN || number > INT32_MAX) {
        return gb_reply_error(call, "ERR value is out of range, value must between %d and %d",
                              INT32_MIN, INT32_MAX);
    }
    if (number < 0 || number >= (call->redis->options.speaks_cluster ? 1 : GOBLIN_GROUPS)) {
        return gb_reply_error(call, "ERR DB index is out of range");
    }
    *out = (uint8_t)number;
    return true;
}

bool gb_redis_arg_expiry(struct gb_redis_call *call, size_t i, enum gb_redis_time unit, int64_t min,
                         int64_t *at_ms)
{
    int64_t time = 0;
    if (!gb_redis_arg_integer(call, i, &time)) {
        return false;
    }
    if (unit >= GB_REDIS_AT_S) {
        gb_txn_note_wall_time(call->txn);
    }
    if (time < min || ckd_mul(&time, time, (unit & GB_REDIS_IN_MS) != 0 ? 1 : 1000) ||
        ckd_add(at_ms, time, unit >= GB_REDIS_AT_S ? 0 : gb_txn_now_ms(call->txn))) {
        return gb_reply_error(call, "ERR invalid expire time in '%s' command", call->command->name);
    }
    return true;
}

/* ---- keys ----------------------------------------------------------------------------------- */

static bool starts_with(struct goblin_slice key, const char *prefix)
{
    return key.len >= strlen(prefix) && memcmp(key.data, prefix, strlen(prefix)) == 0;
}

/* Database 0 is the store's own key space, apart from the keys that the server reserves. */
static bool needs_prefix(uint8_t database, struct goblin_slice key)
{
    return database != 0 || key.len == 0 || starts_with(key, GOBLIN_GROUP_PREFIX) ||
           starts_with(key, "\xffgb/");
}

struct goblin_slice gb_redis_encode_key(uint8_t database, struct goblin_slice key,
                                        unsigned char buffer[GOBLIN_KEY_MAX])
{
    if (!needs_prefix(database, key) && key.len <= GOBLIN_KEY_MAX) {
        return key;
    }
    if (key.len > GB_REDIS_KEY_MAX) {
        return (struct goblin_slice){buffer, 0};
    }
    memcpy(buffer, GOBLIN_GROUP_PREFIX, GB_REDIS_PREFIX_BYTES);
    buffer[GB_REDIS_PREFIX_BYTES - 1] = database;
    memcpy(buffer + GB_REDIS_PREFIX_BYTES, key.data, key.len);
    return (struct goblin_slice){buffer, GB_REDIS_PREFIX_BYTES + key.len};
}

int gb_redis_decode_key(struct goblin_slice *key)
{
    if (key->len < GB_REDIS_PREFIX_BYTES || !starts_with(*key, GOBLIN_GROUP_PREFIX)) {
        return needs_prefix(0, *key) ? -1 : 0;
    }
    const unsigned char *rest = (const unsigned char *)key->data + GB_REDIS_PREFIX_BYTES;
    *key = (struct goblin_slice){rest, key->len - GB_REDIS_PREFIX_BYTES};
    return rest[-1] < GOBLIN_GROUPS && needs_prefix(rest[-1], *key) ? rest[-1] : -1;
}

void gb_redis_stop_fetches(struct gb_redis_call *call, struct goblin_slice name)
{
    struct gb_txn *txn = call->txn;
    struct gb_origin *origin = txn->loop->context->origin;
    const enum gb_origin_match match = name.len > 0 ? GB_ORIGIN_MATCH_KEY : GB_ORIGIN_MATCH_PREFIX;
    /* In pieces the attempt cannot be repeated, and the last writer wins. */
    if (origin != NULL && !gb_origin_purge_fills(origin, name, match, &call->peer->cutoff) &&
        txn->mode != GB_TXN_IN_PIECES) {
        gb_txn_stop(txn, GB_TXN_NEEDS_PAUSE);
    }
}

struct gb_txn_key *gb_redis_open(struct gb_redis_call *call, size_t i)
{
    unsigned char buffer[GOBLIN_KEY_MAX];
    const struct goblin_slice name =
        gb_redis_encode_key(call->client->database, gb_redis_arg(call, i), buffer);
    if ((call->command->flags & GB_REDIS_WRITES) != 0 && name.len > 0) {
        gb_redis_stop_fetches(call, name);
    }
    return gb_txn_open(call->txn, name);
}

struct gb_redis_key gb_redis_find(struct gb_redis_call *call, size_t i)
{
    struct gb_txn_key *handle = gb_redis_open(call, i);
    return (struct gb_redis_key){handle, gb_txn_stat(call->txn, handle)};
}

bool gb_redis_find_typed(struct gb_redis_call *call, size_t i, enum gb_redis_type type,
                         struct gb_redis_key *key)
{
    *key = gb_redis_find(call, i);
    if (key->object.exists && (key->object.marks & GB_REDIS_ZSET) != type) {
        return gb_reply_error(call,
                              "WRONGTYPE Operation against a key holding the wrong kind of value");
    }
    if (!key->object.exists && gb_redis_counts_reads(call)) {
        gb_reply_note_lookup(call, key);
    }
    key->object.marks = (uint8_t)type; /* for a put like this object */
    return gb_txn_is_running(call->txn);
}

void gb_redis_expire(struct gb_redis_call *call, struct gb_txn_key *key, int64_t at_ms)
{
    if (at_ms <= gb_txn_now_ms(call->txn)) {
        gb_txn_delete(call->txn, key);
    } else {
        gb_txn_set_expiry(call->txn, key, at_ms);
    }
}

const char *gb_redis_type_name(unsigned marks)
{
    static const char *const names[] = {"string", "hash", "set", "zset"};
    return names[(marks & GB_REDIS_ZSET) / GB_REDIS_HASH];
}

uint64_t gb_redis_count_keys(const struct gb_loop *loop, unsigned database, uint64_t *expiring)
{
    struct goblin *store = loop->store;
    uint64_t count = goblin_group_count(store, database, expiring);
    count -= database == 0 ? gb_min(count, goblin_group_count_parts(store)) : 0;
    if (database == 0 && gb_backend_is_replicated(loop->backend)) {
        struct gb_kv_status status;
        loop->backend->ops->replicated->status(loop->backend, &status);
        count -= gb_min(count, status.stored_answers);
        if (expiring != NULL) {
            *expiring -= gb_min(*expiring, status.stored_answers);
        }
    }
    if (database == 0 && count > 0 &&
        goblin_stat(store, GOBLIN_LITERAL(GB_CLEAR_NOTE_KEY), NULL) == GOBLIN_OK) {
        count--;
    }
    return count;
}
