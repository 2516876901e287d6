/*
 * Keeps the blocks of large collections that are read often in RAM (ADR 63).
 *
 * Problem: The engine keeps an object in RAM from its start, and a long one only whole. A table may
 * be larger than the memory, and its readers mostly want a few places in it.
 *
 * Method: A hash table finds blocks of 16 KiB. They wait in a queue, where one that was read gets a
 * second round (CLOCK). New blocks displace the first, and a timer turns the queue once in half a
 * minute, so that unused blocks leave. The memory is borrowed from the store in *chunks*, and is
 * returned when it is unused, or when the store has little left to lend. A cluster node's quota
 * counts on the store's memory, so a node takes its chunks from the network pool.
 *
 * Invariants: A block belongs to one version of an object, and so is never outdated. Each chunk is
 * paid for while it is mapped.
 *
 * Threads: any, unless stated. No call waits for a drive.
 */
#ifndef GB_SERVER_REDIS_BLOCK_CACHE_H
#define GB_SERVER_REDIS_BLOCK_CACHE_H

#include "server/loop/loop.h"

#define GB_BLOCK_CACHE_BLOCK_BYTES 16384u

struct gb_block_cache;

/* One version of an object. */
struct gb_block_source {
    uint64_t name_hash;
    uint64_t version;
};

/* Returns NULL without memory. Destroy the result after all loops have ended.
 * Threads: the loop's, for the first two. */
struct gb_block_cache *gb_block_cache_start(struct gb_loop *loop);
void gb_block_cache_stop(struct gb_block_cache *cache);
void gb_block_cache_destroy(struct gb_block_cache *cache); /* takes NULL */

/* Copies a range of the object, unless `to` is NULL. Returns false if a block is missing. */
bool gb_block_cache_read(struct gb_block_cache *cache, struct gb_block_source source,
                         uint64_t offset, void *to, size_t len);
/* Offers whole blocks. Only the object's last block may be short. Threads: a worker. */
void gb_block_cache_add(struct gb_block_cache *cache, struct gb_block_source source,
                        uint64_t offset, struct goblin_slice bytes);
/* Frees the blocks of an object that will not be read again. */
void gb_block_cache_forget(struct gb_block_cache *cache, struct gb_block_source source,
                           uint64_t size);

#endif
