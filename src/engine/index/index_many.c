/* The index: several buckets locked at once, so that what changes in them is seen at once. */
#include <stdlib.h>

#include "base/assert.h"
#include "engine/index/index_internal.h"

static int by_bucket(const void *a, const void *b)
{
    const struct gb_locked *x = *(struct gb_locked *const *)a;
    const struct gb_locked *y = *(struct gb_locked *const *)b;
    return (x->bucket > y->bucket) - (x->bucket < y->bucket);
}

static bool is_first(struct gb_locked *const *locked, size_t i)
{
    return i == 0 || locked[i]->bucket != locked[i - 1]->bucket;
}

void gb_index_lock_many(struct gb_index *index, struct gb_locked **locked, size_t count)
{
    unsigned turns = 0;
    /* Acquire: pairs with the release of whoever split last. Until the unlock nobody splits a
     * bucket, so all keep their numbers, and nobody else holds more than one. */
    while (atomic_flag_test_and_set_explicit(&index->growing, memory_order_acquire)) {
        gb_index_wait(&turns);
    }
    uint64_t buckets = atomic_load_explicit(&index->buckets, memory_order_acquire);
    for (size_t i = 0; i < count; i++) {
        locked[i]->index = index;
        locked[i]->bucket = &index->table[gb_index_home(buckets, locked[i]->hash)];
        locked[i]->slot = NULL;
    }
    qsort(locked, count, sizeof(struct gb_locked *), by_bucket);
    for (size_t i = 0; i < count; i++) {
        turns = 0;
        while (is_first(locked, i) && !gb_index_bucket_try_lock(locked[i]->bucket)) {
            gb_index_wait(&turns);
        }
    }
}

void gb_index_unlock_many(struct gb_locked **locked, size_t count)
{
    GB_ASSERT(count > 0);
    struct gb_index *index = locked[0]->index;
    for (size_t i = 0; i < count; i++) {
        if (is_first(locked, i)) {
            gb_index_bucket_unlock(locked[i]->bucket);
        }
    }
    atomic_flag_clear_explicit(&index->growing, memory_order_release);
    for (size_t i = 0; i < count; i++) {
        gb_index_grow(index, locked[i]->hash);
    }
}
