/*
 * Keeps the often-read blocks of large Redis collections in RAM (ADR 63). Such a collection stores
 * most of its members in *tables*, long objects that never change (collection/large.h).
 *
 * Problem: The storage engine can keep the first bytes of an object in RAM, or all of it, but no
 * piece from the middle. A table may be larger than the memory, and its readers mostly want a few
 * places in it.
 *
 * Method: A hash table finds blocks of 16 KiB. A caller tries gb_block_cache_read, and after a miss
 * reads the blocks from the drive itself and passes them to gb_block_cache_add. The blocks form a
 * queue. The block at its front is freed, unless it has been read since it was last there; then it
 * moves to the back (the CLOCK algorithm). New blocks displace old ones in this way, and a timer
 * examines 1/30 of the queue each second, so that unused blocks leave.
 *
 * The memory is borrowed from the store in *chunks* of 512 KiB, and is returned when it is unused,
 * or when the store has little left to lend. A node of a Raft cluster needs the store's memory for
 * the keys that it has promised to hold. So it takes its chunks from the *network pool*, the memory
 * for connections.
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

/* Creates an empty cache, whose timer runs on `loop`. Returns NULL without memory. Threads: that
 * event loop. */
struct gb_block_cache *gb_block_cache_start(struct gb_loop *loop);
/* Stops the timer, and returns all chunks. Reads miss from then on. Threads: that event loop. */
void gb_block_cache_stop(struct gb_block_cache *cache);
/* Frees the cache, which may be NULL. Call it after all event loops have ended. */
void gb_block_cache_destroy(struct gb_block_cache *cache);

/* Copies a range of the object, unless `to` is NULL. Returns false if a block is missing. */
bool gb_block_cache_read(struct gb_block_cache *cache, struct gb_block_source source,
                         uint64_t offset, void *to, size_t len);
/* Offers whole blocks from `offset`, a multiple of the block size. Only the object's last block may
 * be short. The cache copies them if it has memory. Threads: a worker. */
void gb_block_cache_add(struct gb_block_cache *cache, struct gb_block_source source,
                        uint64_t offset, struct goblin_slice bytes);
/* Frees the blocks of an object that will not be read again. */
void gb_block_cache_forget(struct gb_block_cache *cache, struct gb_block_source source,
                           uint64_t size);

#endif
