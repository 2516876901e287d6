/*
 * Locks several buckets of the index together, so that readers see the changes of a batch
 * atomically.
 */
#include <stdlib.h>

#include "base/assert.h"
#include "base/bits.h"
#include "engine/index/index_internal.h"

static int compare_buckets(const void *a, const void *b)
{
    const struct gb_locked *x = *(struct gb_locked *const *)a;
    const struct gb_locked *y = *(struct gb_locked *const *)b;
    return gb_order_u64((uintptr_t)x->bucket, (uintptr_t)y->bucket);
}

/* Returns whether element `i` of the sorted array is the first with its bucket. Several keys may
 * share a bucket, which must be locked and unlocked only once. */
static bool is_first_in_bucket(struct gb_locked *const *locked, size_t i)
{
    return i == 0 || locked[i]->bucket != locked[i - 1]->bucket;
}

void gb_index_lock_many(struct gb_index *index, struct gb_locked **locked, size_t count)
{
    unsigned spins = 0;
    /* Hold `growing` until the unlock. No bucket is split meanwhile, so every key keeps its home
     * bucket, and no other thread holds more than one bucket. Acquire: pairs with the release by
     * the flag's previous holder. */
    while (atomic_flag_test_and_set_explicit(&index->growing, memory_order_acquire)) {
        gb_index_wait(&spins);
    }
    uint64_t buckets = atomic_load_explicit(&index->buckets, memory_order_acquire);
    for (size_t i = 0; i < count; i++) {
        locked[i]->index = index;
        locked[i]->bucket = &index->table[gb_index_home(buckets, locked[i]->hash)];
        locked[i]->slot = NULL;
    }
    qsort(locked, count, sizeof(struct gb_locked *), compare_buckets);
    for (size_t i = 0; i < count; i++) {
        spins = 0;
        while (is_first_in_bucket(locked, i) && !gb_index_bucket_try_lock(locked[i]->bucket)) {
            gb_index_wait(&spins);
        }
    }
}

void gb_index_unlock_many(struct gb_locked **locked, size_t count)
{
    GB_ASSERT(count > 0);
    struct gb_index *index = locked[0]->index;
    for (size_t i = 0; i < count; i++) {
        if (is_first_in_bucket(locked, i)) {
            gb_index_bucket_unlock(locked[i]->bucket);
        }
    }
    atomic_flag_clear_explicit(&index->growing, memory_order_release);
    for (size_t i = 0; i < count; i++) {
        gb_index_grow(index, locked[i]->hash);
    }
}
