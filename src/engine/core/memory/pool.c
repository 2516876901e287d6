/* The pool of write buffers for streams: see pool.h. */
#include "engine/core/memory/pool.h"

#include "base/assert.h"
#include "engine/core/memory/budget.h"
#include "engine/core/store.h"
#include "engine/disk/config.h"
#include "engine/io/iomem.h"
#include "engine/util/memory_shares.h"

void gb_pool_init(struct gb_pool *pool)
{
    *pool = (struct gb_pool){.count = 0};
    (void)pthread_mutex_init(&pool->lock, NULL);
}

static void unmap_block(struct goblin *store, void *block)
{
    uint32_t bytes = gb_config_stream_block_bytes(&store->options);
    gb_iomem_unmap(block, bytes);
    gb_budget_refund(store, GB_ACCOUNT_WRITE, bytes);
}

/* Returns a spare block, or else maps a new one if write memory stays within `max_bytes`. */
static void *take_block(struct goblin *store, uint64_t max_bytes)
{
    struct gb_pool *pool = &store->pool;
    void *block = NULL;
    (void)pthread_mutex_lock(&pool->lock);
    if (pool->count > 0) {
        block = pool->spare[--pool->count];
        pool->min_count = pool->count < pool->min_count ? pool->count : pool->min_count;
    }
    (void)pthread_mutex_unlock(&pool->lock);
    uint32_t bytes = gb_config_stream_block_bytes(&store->options);
    if (block != NULL || !gb_budget_take(store, GB_ACCOUNT_WRITE, bytes, max_bytes)) {
        return block;
    }
    block = gb_iomem_map(bytes);
    if (block == NULL) {
        gb_budget_refund(store, GB_ACCOUNT_WRITE, bytes);
        return NULL;
    }
    return block;
}

uint64_t gb_pool_spare_bytes(struct goblin *store)
{
    (void)pthread_mutex_lock(&store->pool.lock);
    uint64_t count = store->pool.count;
    (void)pthread_mutex_unlock(&store->pool.lock);
    return count * gb_config_stream_block_bytes(&store->options);
}

bool gb_pool_can_supply(struct goblin *store, unsigned count, uint64_t more_bytes)
{
    struct gb_pool *pool = &store->pool;
    (void)pthread_mutex_lock(&pool->lock);
    unsigned spare = pool->count < count ? pool->count : count;
    (void)pthread_mutex_unlock(&pool->lock);
    uint64_t bytes =
        (uint64_t)(count - spare) * gb_config_stream_block_bytes(&store->options) + more_bytes;
    return atomic_load(&store->budget.write) + bytes <=
           gb_memory_share(GB_MEMORY_WRITES, store->budget.total);
}

void *gb_pool_take(struct goblin *store)
{
    return take_block(store, gb_memory_share(GB_MEMORY_WRITES, store->budget.total));
}

void *gb_pool_take_unlimited(struct goblin *store)
{
    return take_block(store, UINT64_MAX);
}

void gb_pool_give(struct goblin *store, void *block)
{
    struct gb_pool *pool = &store->pool;
    (void)pthread_mutex_lock(&pool->lock);
    bool keep = pool->count < GB_POOL_SPARE_MAX;
    if (keep) {
        pool->spare[pool->count++] = block;
    }
    (void)pthread_mutex_unlock(&pool->lock);
    if (!keep) {
        unmap_block(store, block);
    }
}

static void unmap_locked(struct goblin *store, unsigned count)
{
    GB_DEV_ASSERT(count <= store->pool.count);
    for (unsigned i = 0; i < count; i++) {
        unmap_block(store, store->pool.spare[--store->pool.count]);
    }
}

void gb_pool_trim(struct goblin *store)
{
    struct gb_pool *pool = &store->pool;
    (void)pthread_mutex_lock(&pool->lock);
    unmap_locked(store, pool->min_count);
    pool->min_count = pool->count;
    (void)pthread_mutex_unlock(&pool->lock);
}

void gb_pool_fini(struct goblin *store)
{
    unmap_locked(store, store->pool.count);
    (void)pthread_mutex_destroy(&store->pool.lock);
}
