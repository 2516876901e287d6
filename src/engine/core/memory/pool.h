/*
 * A pool of write buffers for streams, all of one size. Every block is a mapping of its
 * own, so that surplus blocks really return to the kernel. Free blocks are kept for a while,
 * because a new mapping costs page faults. A block counts as write memory for as long as it is
 * mapped, whether or not it is in use.
 *
 * Threads: any; `lock` guards all fields.
 */
#ifndef GB_ENGINE_POOL_H
#define GB_ENGINE_POOL_H

#include <pthread.h>
#include <stdint.h>

struct goblin;

#define GB_POOL_SPARE_MAX 8u

struct gb_pool {
    pthread_mutex_t lock;
    void *spare[GB_POOL_SPARE_MAX];
    unsigned count;
    unsigned min_count; /* lowest `count` since the last trim: this many blocks were never needed */
    _Atomic unsigned puts; /* calls of goblin_put that hold blocks */
};

void gb_pool_init(struct gb_pool *pool);
void gb_pool_fini(struct goblin *store);

/* Returns whether `count` blocks and another `more_bytes` are available within the limit on write
 * memory, a quarter of the budget. Does not wait. */
bool gb_pool_can_supply(struct goblin *store, unsigned count, uint64_t more_bytes);

uint64_t gb_pool_spare_bytes(struct goblin *store);

/* Returns a block, or NULL if the system is out of memory or write memory is at its limit. */
void *gb_pool_take(struct goblin *store);
/* Like gb_pool_take, but ignores the limit: returns NULL only if the system is out of memory. */
void *gb_pool_take_unlimited(struct goblin *store);
/* Returns a block to the pool, or unmaps it if the pool is full. */
void gb_pool_give(struct goblin *store, void *block);

/* Unmaps the spare blocks that have not been needed since the last call. */
void gb_pool_trim(struct goblin *store);

#endif
