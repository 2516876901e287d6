/*
 * A cache in RAM for 16 KiB blocks of *tables*, the long, unchanging objects in which large Redis
 * collections keep their members. collection/level_cursor.c looks here before it reads from the
 * drive.
 *
 * A hash table finds a block by the 64-bit hash of its object's name, the object's version, and the
 * block's number. A rewritten object has a new version, so a block is never outdated. The names
 * themselves are not compared. A standalone store gives each write its own version, so two names
 * with the same hash still differ in that. On a node of a Raft cluster, objects that are written
 * together share a version, and only the hash distinguishes them.
 *
 * Blocks are evicted by the CLOCK algorithm: a *step* takes the first block of a queue, and frees
 * it unless it has been read since its last step; then the block moves to the back.
 *
 * The cache has no memory of its own. It borrows *chunks* of 512 KiB, each with 31 blocks and their
 * headers. A standalone server borrows them from the store, which needs its memory for other uses
 * too, so the cache leaves it a *margin* of up to 4 MiB. A node borrows them from the *network
 * pool*, the memory for connections. It takes nothing from the store, and so checks no margin.
 *
 * A timer *ticks* every 100 ms, and makes steps for 1/300 of the blocks. Blocks that are not read
 * thus leave even if no new block needs their place. The timer also returns the chunks that are
 * unused or that the store needs back. block_cache.h describes the interface.
 */
#include "server/redis/core/block_cache.h"

#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "base/mapping.h"
#include "base/page_size.h"
#include "base/rng.h"
#include "server/backend/replicated.h"
#include "server/loop/context.h"

#define BLOCK_BYTES      GB_BLOCK_CACHE_BLOCK_BYTES
#define CHUNK_BYTES      (512 * GB_KIB)
#define CHUNK_BLOCKS     (CHUNK_BYTES / BLOCK_BYTES - 1) /* the rest has their headers */
#define TICK_MS          100
#define IDLE_TICK_MS     1000         /* while the cache has no chunk */
#define TICKS_PER_PASS   300u         /* through the whole queue */
#define MARGIN_MAX_BYTES (4 * GB_MIB) /* the largest amount that the network pool borrows at once */

struct cached_block {
    struct gb_block_source source;
    uint64_t number;
    bool is_used;          /* it holds data, and is in the queue `used`; otherwise in `free` */
    _Atomic bool was_read; /* relaxed; readers set it under the shared lock */
    unsigned char *bytes;
    LIST_ENTRY(cached_block) in_bucket;
    TAILQ_ENTRY(cached_block) in_queue;
};

LIST_HEAD(bucket, cached_block);
TAILQ_HEAD(queue, cached_block);

/* The headers of a chunk's blocks. They take the first 16 KiB of its mapping. */
struct chunk {
    struct chunk *older;
    struct cached_block blocks[CHUNK_BLOCKS];
};

static_assert(sizeof(struct chunk) <= BLOCK_BYTES / 2, "the headers take the place of one block");

/* `lock` guards the members after it. No other lock is taken while it is held. */
struct gb_block_cache {
    struct gb_loop *loop;
    struct gb_deadline timer;
    pthread_rwlock_t lock;
    struct chunk *newest;
    uint64_t chunks;
    uint64_t chunks_max; /* 0 once it has stopped */
    struct queue used;
    struct queue free;
    uint64_t used_count;
    uint64_t owed_steps; /* steps of the queue that are due, times TICKS_PER_PASS */
    uint64_t bucket_count;
    struct bucket buckets[];
};

/* ---- blocks --------------------------------------------------------------------------------- */

static struct bucket *bucket_of(struct gb_block_cache *cache, struct gb_block_source source,
                                uint64_t number)
{
    const uint64_t hash = gb_rng_mix(gb_rng_mix(source.name_hash + source.version) + number);
    return &cache->buckets[hash % cache->bucket_count];
}

static struct cached_block *find_locked(struct gb_block_cache *cache, struct gb_block_source source,
                                        uint64_t number)
{
    struct cached_block *block = LIST_FIRST(bucket_of(cache, source, number));
    while (block != NULL && (block->number != number || block->source.version != source.version ||
                             block->source.name_hash != source.name_hash)) {
        block = LIST_NEXT(block, in_bucket);
    }
    return block;
}

static void free_block_locked(struct gb_block_cache *cache, struct cached_block *block)
{
    GB_ASSERT(block->is_used);
    LIST_REMOVE(block, in_bucket);
    TAILQ_REMOVE(&cache->used, block, in_queue);
    TAILQ_INSERT_HEAD(&cache->free, block, in_queue);
    block->is_used = false;
    cache->used_count--;
}

/* Frees the first block of the queue, or moves it to the back if it has been read. */
static void step_locked(struct gb_block_cache *cache)
{
    struct cached_block *block = TAILQ_FIRST(&cache->used);
    if (!atomic_exchange_explicit(&block->was_read, false, memory_order_relaxed)) {
        free_block_locked(cache, block);
        return;
    }
    TAILQ_REMOVE(&cache->used, block, in_queue);
    TAILQ_INSERT_TAIL(&cache->used, block, in_queue);
}

/* ---- memory --------------------------------------------------------------------------------- */

static bool is_node(const struct gb_block_cache *cache)
{
    return gb_backend_is_replicated(cache->loop->backend);
}

/* Returns whether the store could still lend this many margins, to its keys or to the network pool.
 * The cache grows only while two margins are left, and shrinks when not even one is, so that it
 * does not alternate between the two. */
static bool store_can_spare(const struct gb_block_cache *cache, unsigned margins)
{
    const uint64_t margin =
        gb_shares_part(GB_SHARE_TABLES_MARGIN, cache->loop->context->memory_bytes);
    const uint64_t bytes = margins * gb_min(margin, MARGIN_MAX_BYTES);
    if (goblin_borrow_memory(cache->loop->store, bytes) < 0) {
        return false;
    }
    goblin_return_memory(cache->loop->store, bytes);
    return true;
}

static bool take_memory(const struct gb_block_cache *cache)
{
    if (is_node(cache)) {
        return gb_limits_take_spare(cache->loop->limits, CHUNK_BYTES, GB_LIMITS_FOR_SPEED);
    }
    return store_can_spare(cache, 2) && goblin_borrow_memory(cache->loop->store, CHUNK_BYTES) >= 0;
}

static void give_memory(const struct gb_block_cache *cache)
{
    if (is_node(cache)) {
        gb_loop_give_bytes(cache->loop, CHUNK_BYTES);
    } else {
        goblin_return_memory(cache->loop->store, CHUNK_BYTES);
    }
}

static void free_chunk(const struct gb_block_cache *cache, struct chunk *chunk)
{
    gb_mapping_destroy(chunk, CHUNK_BYTES);
    give_memory(cache);
}

/* Adds a chunk if no block is free, and memory is available. */
static void grow(struct gb_block_cache *cache)
{
    (void)pthread_rwlock_rdlock(&cache->lock);
    const bool is_wanted = TAILQ_EMPTY(&cache->free) && cache->chunks < cache->chunks_max;
    (void)pthread_rwlock_unlock(&cache->lock);
    if (!is_wanted || !take_memory(cache)) {
        return;
    }
    struct chunk *chunk =
        gb_mapping_create(CHUNK_BYTES, gb_page_bytes(), PROT_READ | PROT_WRITE, 0);
    if (chunk == NULL) {
        give_memory(cache);
        return;
    }
    (void)pthread_rwlock_wrlock(&cache->lock);
    const bool fits = cache->chunks < cache->chunks_max;
    if (fits) {
        for (size_t i = 0; i < CHUNK_BLOCKS; i++) {
            chunk->blocks[i].bytes = (unsigned char *)chunk + (i + 1) * BLOCK_BYTES;
            TAILQ_INSERT_TAIL(&cache->free, &chunk->blocks[i], in_queue);
        }
        chunk->older = cache->newest;
        cache->newest = chunk;
        cache->chunks++;
    }
    (void)pthread_rwlock_unlock(&cache->lock);
    if (!fits) {
        free_chunk(cache, chunk);
    }
}

/* Frees the newest chunk if there are more than `kept` chunks, and returns whether it did. Blocks
 * in that chunk are evicted even if they are read often, and are not moved to other chunks. That is
 * safe, because readers copy bytes out under the lock, and read the drive after a miss. */
static bool shrink(struct gb_block_cache *cache, uint64_t kept)
{
    (void)pthread_rwlock_wrlock(&cache->lock);
    struct chunk *chunk = cache->chunks > kept ? cache->newest : NULL;
    if (chunk != NULL) {
        for (size_t i = 0; i < CHUNK_BLOCKS; i++) {
            if (chunk->blocks[i].is_used) {
                free_block_locked(cache, &chunk->blocks[i]);
            }
            TAILQ_REMOVE(&cache->free, &chunk->blocks[i], in_queue);
        }
        cache->newest = chunk->older;
        cache->chunks--;
    }
    (void)pthread_rwlock_unlock(&cache->lock);
    if (chunk != NULL) {
        free_chunk(cache, chunk);
    }
    return chunk != NULL;
}

static void on_tick(struct gb_deadline *timer)
{
    struct gb_block_cache *cache = GB_CONTAINER_OF(timer, struct gb_block_cache, timer);
    (void)pthread_rwlock_wrlock(&cache->lock);
    cache->owed_steps += cache->used_count;
    for (; cache->owed_steps >= TICKS_PER_PASS && cache->used_count > 0;
         cache->owed_steps -= TICKS_PER_PASS) {
        step_locked(cache);
    }
    const uint64_t chunks = cache->chunks;
    /* Keep space for twice the used blocks. When a table is replaced, its blocks are freed at once,
     * but the new table will soon need as many. */
    const uint64_t needed = (2 * cache->used_count + CHUNK_BLOCKS - 1) / CHUNK_BLOCKS;
    (void)pthread_rwlock_unlock(&cache->lock);
    if (chunks > 0) {
        (void)shrink(cache, needed);
    }
    for (bool has_chunks = chunks > 0;
         has_chunks && !is_node(cache) && !store_can_spare(cache, 1);) {
        has_chunks = shrink(cache, 0);
    }
    gb_loop_arm(cache->loop, timer, cache->loop->now_ms + (chunks > 0 ? TICK_MS : IDLE_TICK_MS));
}

struct gb_block_cache *gb_block_cache_start(struct gb_loop *loop)
{
    const uint64_t bytes = gb_backend_is_replicated(loop->backend)
                               ? gb_limits_share(loop->limits, GB_SHARE_NODE_TABLES)
                               : gb_shares_part(GB_SHARE_TABLES, loop->context->memory_bytes);
    const uint64_t buckets = bytes / BLOCK_BYTES + 1;
    struct gb_block_cache *cache = calloc(1, sizeof(*cache) + buckets * sizeof(struct bucket));
    if (cache == NULL) {
        return NULL;
    }
    cache->loop = loop;
    cache->timer.fire = on_tick;
    cache->chunks_max = bytes / CHUNK_BYTES;
    cache->bucket_count = buckets;
    (void)pthread_rwlock_init(&cache->lock, NULL);
    TAILQ_INIT(&cache->used);
    TAILQ_INIT(&cache->free);
    gb_loop_arm(loop, &cache->timer, loop->now_ms + IDLE_TICK_MS);
    return cache;
}

void gb_block_cache_stop(struct gb_block_cache *cache)
{
    gb_wheel_drop(&cache->loop->wheel, &cache->timer);
    (void)pthread_rwlock_wrlock(&cache->lock);
    cache->chunks_max = 0;
    (void)pthread_rwlock_unlock(&cache->lock);
    while (shrink(cache, 0)) {
    }
}

void gb_block_cache_destroy(struct gb_block_cache *cache)
{
    if (cache == NULL) {
        return;
    }
    while (cache->newest != NULL) { /* its loop has not stopped in the usual way */
        struct chunk *chunk = cache->newest;
        cache->newest = chunk->older;
        gb_mapping_destroy(chunk, CHUNK_BYTES);
    }
    (void)pthread_rwlock_destroy(&cache->lock);
    free(cache);
}

/* ---- reads and writes ----------------------------------------------------------------------- */

bool gb_block_cache_read(struct gb_block_cache *cache, struct gb_block_source source,
                         uint64_t offset, void *to, size_t len)
{
    size_t done = 0;
    (void)pthread_rwlock_rdlock(&cache->lock);
    while (done < len) {
        struct cached_block *block = find_locked(cache, source, (offset + done) / BLOCK_BYTES);
        if (block == NULL) {
            break;
        }
        const size_t start = (offset + done) % BLOCK_BYTES;
        const size_t piece = gb_min(len - done, BLOCK_BYTES - start);
        if (to != NULL) {
            memcpy((unsigned char *)to + done, block->bytes + start, piece);
        }
        if (!atomic_load_explicit(&block->was_read, memory_order_relaxed)) {
            atomic_store_explicit(&block->was_read, true, memory_order_relaxed);
        }
        done += piece;
    }
    (void)pthread_rwlock_unlock(&cache->lock);
    return done == len;
}

static void add_block_locked(struct gb_block_cache *cache, struct gb_block_source source,
                             uint64_t number, struct goblin_slice bytes)
{
    if (cache->chunks == 0 || find_locked(cache, source, number) != NULL) {
        return;
    }
    while (TAILQ_EMPTY(&cache->free)) {
        step_locked(cache);
    }
    struct cached_block *block = TAILQ_FIRST(&cache->free);
    TAILQ_REMOVE(&cache->free, block, in_queue);
    block->source = source;
    block->number = number;
    block->is_used = true;
    atomic_store_explicit(&block->was_read, false, memory_order_relaxed);
    memcpy(block->bytes, bytes.data, bytes.len);
    LIST_INSERT_HEAD(bucket_of(cache, source, number), block, in_bucket);
    TAILQ_INSERT_TAIL(&cache->used, block, in_queue);
    cache->used_count++;
}

void gb_block_cache_add(struct gb_block_cache *cache, struct gb_block_source source,
                        uint64_t offset, struct goblin_slice bytes)
{
    GB_ASSERT(offset % BLOCK_BYTES == 0);
    for (size_t at = 0; at < bytes.len; at += BLOCK_BYTES) {
        const struct goblin_slice block = {(const unsigned char *)bytes.data + at,
                                           gb_min(bytes.len - at, BLOCK_BYTES)};
        grow(cache);
        (void)pthread_rwlock_wrlock(&cache->lock);
        add_block_locked(cache, source, (offset + at) / BLOCK_BYTES, block);
        (void)pthread_rwlock_unlock(&cache->lock);
    }
}

void gb_block_cache_forget(struct gb_block_cache *cache, struct gb_block_source source,
                           uint64_t size)
{
    (void)pthread_rwlock_wrlock(&cache->lock);
    for (uint64_t number = 0; cache->used_count > 0 && number * BLOCK_BYTES < size; number++) {
        struct cached_block *block = find_locked(cache, source, number);
        if (block != NULL) {
            free_block_locked(cache, block);
        }
    }
    (void)pthread_rwlock_unlock(&cache->lock);
}
