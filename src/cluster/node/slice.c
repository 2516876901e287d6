/*
 * Time slices: the bound on the client work of one turn.
 *
 * The node's thread also sends heartbeats and votes, so clients must not keep it. Each kind of work
 * (applying, deciding, reading) gets one slice a turn, does at least one item, and leaves the rest
 * to the next turn.
 *
 * One call can be too long by itself: a range or a transaction reads thousands of values from the
 * disk, and its answer must show one moment. When an attempt has waited a slice for the disk, it is
 * undone and the call joins the queue of long calls. The first of them gets another attempt in each
 * turn. The values that it has read are cached by key and version, so each attempt gets further,
 * and the last one runs from start to end between two entries. Short calls overtake long ones.
 *
 * Invariant: only the first long call adds to the cache, which is emptied when that call leaves.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "cluster/node/slice.h"

#define RAM_READ_US 30 /* a faster read is repeated rather than cached */
#define CACHE_BYTES (2 * (uint64_t)GB_KV_BYTES_MAX)

struct gb_cached_value {
    struct gb_key_entry entry; /* first */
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

bool gb_slice_is_over(const struct gb_node *node)
{
    return now_us(node) >= node->slices.until_us;
}

/* ---- the cache ----------------------------------------------------------------------------- */

static struct gb_cached_value *find(const struct gb_read_cache *cache, struct goblin_slice key)
{
    return (struct gb_cached_value *)(void *)gb_key_table_find(&cache->table, key);
}

static void drop(struct gb_read_cache *cache, struct gb_cached_value *cached)
{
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
        drop(cache, at);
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

static int add(struct gb_read_cache *cache, const struct gb_effect *put, bool with_value)
{
    struct gb_cached_value *older = find(cache, put->key);
    if (older != NULL) {
        drop(cache, older);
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
    /* A stored answer can change and keep its version. A call reads only its own. */
    if (gb_kv_is_internal(key)) {
        return gb_data_read(&node->data, key, with_value, put);
    }
    const struct gb_cached_value *cached = find(&slices->cache, key);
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
               ? add(&slices->cache, put, with_value)
               : rc;
}

void gb_slice_postpone(struct gb_node *node, struct gb_call *call)
{
    struct gb_slices *slices = &node->slices;
    struct gb_calls *calls = &slices->long_calls;
    gb_codec_free(&call->response);
    if (slices->attempt == GB_ATTEMPT_RESUMED && calls->first != NULL) {
        call->next = calls->first;
        calls->first = call;
    } else {
        gb_route_push(calls, call);
    }
    slices->attempt = GB_ATTEMPT_FIRST;
}

/* Under lasting overload, each call would begin just before its deadline, and none would finish. */
static void shed_load(struct gb_node *node)
{
    struct gb_calls *calls = &node->slices.long_calls;
    while (calls->first != calls->last &&
           calls->first->deadline_ms - node->now_ms < calls->first->timeout_ms / 2) {
        gb_route_refuse(node, gb_route_pop(calls), -EBUSY);
    }
}

void gb_slice_resume(struct gb_node *node, void (*attempt)(struct gb_node *, struct gb_call *))
{
    struct gb_slices *slices = &node->slices;
    slices->attempt = GB_ATTEMPT_RESUMED;
    attempt(node, gb_route_pop(&slices->long_calls));
    if (slices->attempt == GB_ATTEMPT_RESUMED) { /* it was not postponed again */
        slices->attempt = GB_ATTEMPT_FIRST;
        gb_slice_clear_cache(node);
        shed_load(node);
    }
}
