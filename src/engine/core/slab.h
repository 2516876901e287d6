/*
 * The memory of the lanes' write blocks. Blocks smaller than a huge page share one, a slab, because
 * the device takes them faster from there (docs/adr/0007). There are no more slabs than fit whole
 * into the lanes' share of the budget; further blocks are mapped one by one. A slab counts as write
 * memory as a whole, and goes back to the system with its last block.
 *
 * Threads: any; `lock` guards all, and is a leaf.
 */
#ifndef GB_ENGINE_SLAB_H
#define GB_ENGINE_SLAB_H

#include <pthread.h>
#include <stdint.h>

struct goblin;

#define GB_SLABS_SHARE 24u /* of the budget, for the write blocks of all lanes */
#define GB_SLABS_MAX   16u

struct gb_slab {
    unsigned char *base; /* NULL: there is none */
    uint64_t taken;      /* a bit for each block */
};

struct gb_slabs {
    pthread_mutex_t lock;
    unsigned count; /* that are there, or being mapped */
    struct gb_slab at[GB_SLABS_MAX];
};

void gb_slabs_init(struct gb_slabs *slabs);
/* All blocks have been given back. */
void gb_slabs_fini(struct gb_slabs *slabs);

/* A block of write_block_bytes, with any content. The budget never refuses it; the RAM log gives
 * way. NULL: the system has no memory. */
unsigned char *gb_slabs_take(struct goblin *store);
/* NULL is fine. */
void gb_slabs_give(struct goblin *store, unsigned char *block);

#endif
