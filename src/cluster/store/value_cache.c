/* The values that a node has read for its calls: see value_cache.h. */
#include "cluster/store/value_cache.h"

#include <stdlib.h>
#include <string.h>

#include "base/assert.h"

/* For a value's struct, its place in the table, and the slack of its two allocations. */
#define OVERHEAD_BYTES (sizeof(struct gb_cached_value) + 176u)

static uint64_t size_of(const struct goblin_info *info, bool with_value)
{
    return info->meta_len + (with_value ? info->size : 0);
}

uint64_t gb_value_cache_cost(struct goblin_slice key, const struct goblin_info *info,
                             bool with_value)
{
    return OVERHEAD_BYTES + key.len + size_of(info, with_value);
}

struct gb_cached_value *gb_value_cache_find(const struct gb_value_cache *cache,
                                            struct goblin_slice key)
{
    return (struct gb_cached_value *)(void *)gb_key_table_find(&cache->table, key);
}

/* Drops the value's bytes, and counts `size` for its next ones. */
static void reset_value(struct gb_value_cache *cache, struct gb_cached_value *value,
                        enum gb_cached_state state, uint64_t size)
{
    gb_codec_free(&value->bytes);
    cache->bytes += size - value->size;
    value->size = size;
    value->state = state;
}

static struct gb_cached_value *create_value(struct gb_value_cache *cache, struct goblin_slice key)
{
    struct gb_cached_value *value = malloc(sizeof(*value) + key.len);
    if (value == NULL) {
        return NULL;
    }
    *value = (struct gb_cached_value){.state = GB_CACHED_OUTDATED};
    value->entry.key = (struct goblin_slice){memcpy(value->key, key.data, key.len), key.len};
    if (!gb_key_table_add(&cache->table, &value->entry)) {
        free(value);
        return NULL;
    }
    cache->bytes += OVERHEAD_BYTES + key.len;
    return value;
}

static void destroy_value(struct gb_value_cache *cache, struct gb_cached_value *value)
{
    reset_value(cache, value, GB_CACHED_OUTDATED, 0);
    cache->bytes -= OVERHEAD_BYTES + value->entry.key.len;
    gb_key_table_remove(&cache->table, &value->entry);
    free(value);
}

struct gb_cached_value *gb_value_cache_acquire(struct gb_value_cache *cache,
                                               struct goblin_slice key,
                                               const struct goblin_info *info, bool with_value)
{
    struct gb_cached_value *value = gb_value_cache_find(cache, key);
    if (value == NULL) {
        value = create_value(cache, key);
    } else if (value->users == 0) {
        TAILQ_REMOVE(&cache->unused, value, link);
    }
    if (value == NULL) {
        return NULL;
    }
    value->users++;
    if (value->state == GB_CACHED_OUTDATED || value->state == GB_CACHED_FAILED ||
        (with_value && !value->with_value)) {
        value->with_value = with_value;
        reset_value(cache, value, GB_CACHED_WANTED, size_of(info, with_value));
    }
    return value;
}

void gb_value_cache_release(struct gb_value_cache *cache, struct gb_cached_value *value)
{
    GB_DEV_ASSERT(value->users > 0);
    if (--value->users > 0) {
        return;
    }
    if (value->state == GB_CACHED_LOADED) {
        TAILQ_INSERT_TAIL(&cache->unused, value, link);
    } else {
        destroy_value(cache, value);
    }
}

struct gb_bulk_item gb_value_cache_begin_read(struct gb_cached_value *value)
{
    GB_DEV_ASSERT(value->state == GB_CACHED_WANTED && value->users > 0);
    value->state = GB_CACHED_READING;
    value->users++;
    /* A range beyond the end of the value reads only the metadata. */
    return (struct gb_bulk_item){.key = value->entry.key,
                                 .offset = value->with_value ? 0 : UINT64_MAX,
                                 .length = value->size + 1};
}

void gb_value_cache_complete_read(struct gb_value_cache *cache, struct gb_bulk_item *item)
{
    struct gb_cached_value *value = gb_value_cache_find(cache, item->key);
    if (value->state == GB_CACHED_READING) {
        value->state = item->result == GOBLIN_OK ? GB_CACHED_LOADED : GB_CACHED_FAILED;
        value->error = item->result;
        value->bytes = item->bytes;
    } else {
        gb_codec_free(&item->bytes);
    }
    gb_value_cache_release(cache, value);
}

void gb_value_cache_changed(struct gb_value_cache *cache, const struct gb_effect *effect,
                            uint64_t max_bytes)
{
    bool changes_bytes = cache->table.count > 0 && effect->kind != GB_EFFECT_AMEND;
    struct gb_cached_value *value = changes_bytes ? gb_value_cache_find(cache, effect->key) : NULL;
    if (value == NULL) {
        return;
    }
    uint64_t size = size_of(&effect->info, value->with_value);
    if (value->users == 0) {
        TAILQ_REMOVE(&cache->unused, value, link);
        destroy_value(cache, value);
    } else if (effect->kind == GB_EFFECT_PUT &&
               (size <= value->size || cache->bytes + size <= max_bytes)) {
        reset_value(cache, value, GB_CACHED_LOADED, size);
        (void)gb_codec_extend(&value->bytes, size);
        value->bytes.len = 0;
        gb_codec_put_raw(&value->bytes, effect->meta);
        gb_codec_put_raw(&value->bytes,
                         (struct goblin_slice){effect->value.data, size - effect->meta.len});
        value->state = value->bytes.failed ? GB_CACHED_OUTDATED : GB_CACHED_LOADED;
    } else {
        reset_value(cache, value, GB_CACHED_OUTDATED, 0);
    }
}

void gb_value_cache_shrink(struct gb_value_cache *cache, uint64_t bytes)
{
    for (struct gb_cached_value *at = TAILQ_FIRST(&cache->unused), *next = NULL;
         at != NULL && cache->bytes > bytes; at = next) {
        next = TAILQ_NEXT(at, link);
        TAILQ_REMOVE(&cache->unused, at, link);
        destroy_value(cache, at);
    }
}

void gb_value_cache_invalidate(struct gb_value_cache *cache)
{
    gb_value_cache_shrink(cache, 0);
    for (size_t i = 0; i < cache->table.bucket_count; i++) {
        for (struct gb_key_entry *at = cache->table.buckets[i]; at != NULL; at = at->next) {
            reset_value(cache, (struct gb_cached_value *)(void *)at, GB_CACHED_OUTDATED, 0);
        }
    }
}
