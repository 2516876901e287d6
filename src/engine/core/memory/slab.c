/* Allocates write blocks from shared huge pages: see slab.h. */
#include "engine/core/memory/slab.h"

#include "base/assert.h"
#include "base/bits.h"
#include "base/page_size.h"
#include "engine/core/memory/budget.h"
#include "engine/core/store.h"
#include "engine/io/iomem.h"

void gb_slabs_init(struct gb_slabs *slabs)
{
    *slabs = (struct gb_slabs){.count = 0};
    (void)pthread_mutex_init(&slabs->lock, NULL);
}

void gb_slabs_fini(struct gb_slabs *slabs)
{
    GB_ASSERT(slabs->count == 0);
    (void)pthread_mutex_destroy(&slabs->lock);
}

/* Maps memory and charges it to the write budget without a limit, which shrinks the arena by as
 * much. Returns NULL if the mapping fails. */
static unsigned char *map_and_charge(struct goblin *store, size_t bytes)
{
    unsigned char *memory = gb_iomem_map(bytes);
    if (memory != NULL) {
        (void)gb_budget_take(store, GB_ACCOUNT_LANES, gb_whole_pages(bytes), UINT64_MAX);
    }
    return memory;
}

static void unmap_and_refund(struct goblin *store, unsigned char *memory, size_t bytes)
{
    gb_iomem_unmap(memory, bytes);
    gb_budget_refund(store, GB_ACCOUNT_LANES, gb_whole_pages(bytes));
}

/* Takes a block from the first slab that has a free one, so that later slabs can become empty.
 * Returns NULL if all slabs are full. */
static unsigned char *take_locked(struct gb_slabs *slabs, size_t block_bytes)
{
    GB_ASSERT_LOCKED(&slabs->lock);
    for (struct gb_slab *slab = slabs->at; slab < slabs->at + GB_SLABS_MAX; slab++) {
        /* A block has at least 64 KiB, so a slab never uses all 64 bits, and ~taken is not 0. */
        unsigned number = (unsigned)__builtin_ctzll(~slab->taken);
        if (slab->base != NULL && number < gb_buffer_page_bytes() / block_bytes) {
            slab->taken |= UINT64_C(1) << number;
            return slab->base + number * block_bytes;
        }
    }
    return NULL;
}

/* Maps a new slab, which the caller has already added to `count`, and returns its first block, or
 * NULL. The slab is mapped without the lock, because shrinking the arena takes other locks. */
static unsigned char *add_slab(struct goblin *store)
{
    struct gb_slabs *slabs = &store->slabs;
    unsigned char *base = map_and_charge(store, gb_buffer_page_bytes());
    (void)pthread_mutex_lock(&slabs->lock);
    GB_DEV_ASSERT(slabs->count > 0 && slabs->count <= GB_SLABS_MAX);
    if (base == NULL) {
        slabs->count--;
    } else {
        struct gb_slab *slab = slabs->at;
        while (slab->base != NULL) {
            slab++;
        }
        *slab = (struct gb_slab){.base = base, .taken = 1};
    }
    (void)pthread_mutex_unlock(&slabs->lock);
    return base;
}

unsigned char *gb_slabs_take(struct goblin *store)
{
    struct gb_slabs *slabs = &store->slabs;
    size_t block_bytes = store->options.write_block_bytes;
    (void)pthread_mutex_lock(&slabs->lock);
    unsigned char *block = take_locked(slabs, block_bytes);
    bool adds = block == NULL && slabs->count < store->budget.plan.slabs;
    if (adds) {
        slabs->count++;
    }
    (void)pthread_mutex_unlock(&slabs->lock);
    if (block != NULL) {
        return block;
    }
    if (adds) {
        return add_slab(store);
    }
    return map_and_charge(store, block_bytes);
}

/* Returns the slab that contains the block, or NULL if the block was mapped individually. */
static struct gb_slab *find_locked(struct gb_slabs *slabs, const unsigned char *block)
{
    GB_ASSERT_LOCKED(&slabs->lock);
    for (struct gb_slab *slab = slabs->at; slab < slabs->at + GB_SLABS_MAX; slab++) {
        if (slab->base != NULL &&
            (uintptr_t)block - (uintptr_t)slab->base < gb_buffer_page_bytes()) {
            return slab;
        }
    }
    return NULL;
}

void gb_slabs_give(struct goblin *store, unsigned char *block)
{
    struct gb_slabs *slabs = &store->slabs;
    size_t block_bytes = store->options.write_block_bytes;
    if (block == NULL) {
        return;
    }
    (void)pthread_mutex_lock(&slabs->lock);
    struct gb_slab *slab = find_locked(slabs, block);
    if (slab == NULL) {
        unmap_and_refund(store, block, block_bytes);
    } else {
        uint64_t bit = UINT64_C(1) << ((size_t)(block - slab->base) / block_bytes);
        GB_DEV_ASSERT((slab->taken & bit) != 0);
        slab->taken &= ~bit;
        if (slab->taken == 0) {
            unmap_and_refund(store, slab->base, gb_buffer_page_bytes());
            slab->base = NULL;
            slabs->count--;
        }
    }
    (void)pthread_mutex_unlock(&slabs->lock);
}
