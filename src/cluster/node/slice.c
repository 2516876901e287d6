/*
 * Limits the client work of one tick with time slices.
 *
 * Problem: The node's thread also sends heartbeats and votes, so clients must not occupy it for
 * long. Even one call can take too long: a range or a transaction may read thousands of values from
 * the disk, and its response must show the data at one moment.
 *
 * Method: Each kind of work (applying, evaluating, reading) gets one slice per tick, handles at
 * least one item, and leaves the rest to the next tick. When an attempt at a call has waited a
 * whole slice for the disk, it is undone and the call joins the queue of *long calls*. The first
 * long call gets another attempt in each tick. The values that it reads are cached by key and
 * version, so each attempt gets further, and the last one runs from start to end between two
 * entries. Short calls overtake long ones.
 *
 * Invariants: Only the first long call adds to the cache, which is emptied when that call leaves
 * the queue for the last time.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "cluster/node/slice.h"

#define RAM_READ_US 30 /* a faster read is repeated rather than cached */
#define CACHE_BYTES (2 * (uint64_t)GB_KV_BYTES_MAX)

struct gb_cached_value {
    struct gb_key_entry entry; /* must be the first member */
    LIST_ENTRY(gb_cached_value) link;
    uint64_t version;
    size_t size; /* of this allocation */
    struct goblin_slice meta;
    struct goblin_slice value; /* its data is NULL if only the metadata was read */
    unsigned char bytes[];
};

static int64_t now_us(const struct gb_node *node)
{
    return node->options.host.now_us(node->options.host.arg);
}

void gb_slice_begin(struct gb_node *node, int64_t length_us)
{
    node->slices.until_us = now_us(node) + length_us;
}

bool gb_slice_has_expired(const struct gb_node *node)
{
    return now_us(node) >= node->slices.until_us;
}

/* ---- the cache ----------------------------------------------------------------------------- */

static struct gb_cached_value *find_cached(const struct gb_read_cache *cache,
                                           struct goblin_slice key)
{
    return (struct gb_cached_value *)(void *)gb_key_table_find(&cache->table, key);
}

static void drop_cached(struct gb_read_cache *cache, struct gb_cached_value *cached)
{
    GB_DEV_ASSERT(cache->bytes >= cached->size);
    gb_key_table_remove(&cache->table, &cached->entry);
    LIST_REMOVE(cached, link);
    cache->bytes -= cached->size;
    free(cached);
}

void gb_slice_clear_cache(struct gb_node *node)
{
    struct gb_read_cache *cache = &node->slices.cache;
    for (struct gb_cached_value *at = LIST_FIRST(&cache->values), *next = NULL; at != NULL;
         at = next) {
        next = LIST_NEXT(at, link);
        drop_cached(cache, at);
    }
    GB_ASSERT(cache->bytes == 0);
}

static struct goblin_slice copy_to(unsigned char **at, struct goblin_slice from)
{
    const struct goblin_slice copy = {*at, from.len};
    if (from.len > 0) {
        memcpy(*at, from.data, from.len);
    }
    *at += from.len;
    return copy;
}

/* Copies an object into the cache, replacing any older copy. Returns GOBLIN_OK, -EBUSY if the cache
 * is full, or -ENOMEM. */
static int add_cached(struct gb_read_cache *cache, const struct gb_effect *put, bool with_value)
{
    struct gb_cached_value *older = find_cached(cache, put->key);
    if (older != NULL) {
        drop_cached(cache, older);
    }
    size_t size = sizeof(*older) + put->key.len + put->meta.len + put->value.len;
    if (cache->bytes + size > CACHE_BYTES) {
        return -EBUSY;
    }
    struct gb_cached_value *cached = malloc(size);
    if (cached == NULL) {
        return -ENOMEM;
    }
    *cached = (struct gb_cached_value){.version = put->info.version, .size = size};
    unsigned char *at = cached->bytes;
    cached->entry.key = copy_to(&at, put->key);
    cached->meta = copy_to(&at, put->meta);
    if (with_value) {
        cached->value = copy_to(&at, put->value);
    }
    if (!gb_key_table_add(&cache->table, &cached->entry)) {
        free(cached);
        return -ENOMEM;
    }
    LIST_INSERT_HEAD(&cache->values, cached, link);
    cache->bytes += size;
    return GOBLIN_OK;
}

/* ---- attempts ------------------------------------------------------------------------------ */

void gb_slice_begin_attempt(struct gb_node *node)
{
    node->slices.waited_us = 0;
}

int gb_slice_read(struct gb_node *node, struct goblin_slice key, const struct goblin_info *info,
                  bool with_value, struct gb_effect *put)
{
    struct gb_slices *slices = &node->slices;
    /* Bypass the cache for a stored response, which can change without a new version. A call reads
     * only its own response, so this takes little time. */
    if (gb_kv_is_internal(key)) {
        return gb_data_read(&node->data, key, with_value, put);
    }
    const struct gb_cached_value *cached = find_cached(&slices->cache, key);
    if (cached != NULL && cached->version == info->version &&
        (cached->value.data != NULL || !with_value)) {
        *put = (struct gb_effect){.kind = GB_EFFECT_PUT,
                                  .key = key,
                                  .meta = cached->meta,
                                  .value = cached->value,
                                  .info = *info};
        return GOBLIN_OK;
    }
    if (slices->waited_us >= GB_SLICE_US) {
        return GB_SLICE_INTERRUPTED;
    }
    int64_t began_us = now_us(node);
    int rc = gb_data_read(&node->data, key, with_value, put);
    int64_t took_us = now_us(node) - began_us;
    if (took_us < RAM_READ_US) {
        return rc;
    }
    slices->waited_us += took_us;
    return rc == GOBLIN_OK && slices->attempt == GB_ATTEMPT_RESUMED
               ? add_cached(&slices->cache, put, with_value)
               : rc;
}

void gb_slice_postpone(struct gb_node *node, struct gb_call *call)
{
    struct gb_slices *slices = &node->slices;
    struct gb_calls *calls = &slices->long_calls;
    gb_codec_free(&call->response);
    /* A resumed call returns to the front of the queue, because the cache holds its values. */
    if (slices->attempt == GB_ATTEMPT_RESUMED && calls->first != NULL) {
        call->next = calls->first;
        calls->first = call;
    } else {
        gb_route_push(calls, call);
    }
    slices->attempt = GB_ATTEMPT_FIRST;
}

/* Refuses the first long calls while they have less than half of their timeout left, except for the
 * last call in the queue. Otherwise, under lasting overload, each call would start just before its
 * deadline and none would finish. */
static void shed_load(struct gb_node *node)
{
    struct gb_calls *calls = &node->slices.long_calls;
    while (calls->first != calls->last &&
           calls->first->deadline_ms - node->now_ms < calls->first->timeout_ms / 2) {
        gb_route_respond_status(node, gb_route_pop(calls), -EBUSY);
    }
}

void gb_slice_resume(struct gb_node *node, void (*attempt)(struct gb_node *, struct gb_call *))
{
    GB_DEV_ASSERT(node->slices.attempt == GB_ATTEMPT_FIRST &&
                  node->slices.long_calls.first != NULL);
    struct gb_slices *slices = &node->slices;
    slices->attempt = GB_ATTEMPT_RESUMED;
    attempt(node, gb_route_pop(&slices->long_calls));
    if (slices->attempt == GB_ATTEMPT_RESUMED) { /* the call was not postponed again */
        slices->attempt = GB_ATTEMPT_FIRST;
        gb_slice_clear_cache(node);
        shed_load(node);
    }
}
