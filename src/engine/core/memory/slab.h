/*
 * Allocates the lanes' write blocks. Blocks smaller than a huge page are cut from a shared huge
 * page, a slab, because the device reads them faster from there (docs/adr/0007). Only as many slabs
 * are created as fit completely into the lanes' share of the budget; further blocks are mapped
 * individually. A whole slab counts as write memory, and is unmapped when its last block is freed.
 *
 * Threads: any; `lock` guards all fields, and is a leaf.
 */
#ifndef GB_ENGINE_SLAB_H
#define GB_ENGINE_SLAB_H

#include <pthread.h>
#include <stdint.h>

struct goblin;

#define GB_SLABS_MAX 16u

struct gb_slab {
    unsigned char *base; /* NULL: this entry is unused */
    uint64_t taken;      /* one bit for each block in use */
};

struct gb_slabs {
    pthread_mutex_t lock;
    unsigned count; /* slabs that exist or are being mapped */
    struct gb_slab at[GB_SLABS_MAX];
};

void gb_slabs_init(struct gb_slabs *slabs);
/* Destroys the allocator. All blocks must have been freed. */
void gb_slabs_fini(struct gb_slabs *slabs);

/* Returns an uninitialized block of write_block_bytes, or NULL if the system is out of memory. The
 * budget never refuses a block; the arena shrinks instead. */
unsigned char *gb_slabs_take(struct goblin *store);
/* Frees a block from gb_slabs_take. Does nothing for NULL. */
void gb_slabs_give(struct goblin *store, unsigned char *block);

#endif
