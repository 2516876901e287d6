/*
 * Keeps the often-read blocks of large Redis collections in RAM (ADR 63). Such a collection stores
 * most of its members in *tables*, long objects that never change (collection/large.h).
 *
 * Problem: The engine keeps an object in RAM from its start, and a long object only whole. A table
 * may be larger than the memory, and its readers mostly want a few places in it.
 *
 * Method: A hash table finds blocks of 16 KiB. They wait in a queue. The block at its front is
 * freed, unless it has been read since it was last there; then it moves to the back (CLOCK). New
 * blocks displace old ones in this way, and a timer passes through the whole queue in half a
 * minute, so that unused blocks leave. The memory is borrowed from the store in *chunks*, and is
 * returned when it is unused, or when the store has little left to lend. A cluster node's quota
 * counts on the store's memory, so a node takes its chunks from the *network pool*, the memory for
 * connections.
 *
 * Invariants: A block belongs to one version of an object, and so is never outdated. The memory of
 * each chunk is reserved for as long as it is mapped.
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
 * Threads: the event loop, for the first two. */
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
