/*
 * Finds the keys that are requested most.
 *
 * Problem: A counter for each key is too large, and any shared counter is too slow for a hit in
 * RAM.
 *
 * Method: Space-Saving (Metwally, Agrawal and El Abbadi, ICDT 2005): a key without a counter takes
 * over the lowest in the set that its hash selects, whose count becomes its possible error. Readers
 * skip a random number of gets between those that they count, and more the busier the store is. The
 * counts cover the current period of 30 seconds and the previous one.
 *
 * Invariants: The counts add up to `total`. A key with more than 1/16 of its set's count
 * has a counter. The reported share leaves out the possible error.
 */
#include "engine/core/access/hot_keys.h"

#include <stdlib.h>
#include <string.h>

#include <goblin/hit_ratio.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/parts.h"
#include "base/rng.h"
#include "engine/core/memory/budget.h"
#include "engine/core/store.h"

#define WAYS           16u /* counters in a set */
#define PERIOD_MS      30000
#define SAMPLES_WANTED 2048u /* of the gets in `total` */
#define MEAN_SKIPS_MAX 256u

struct owner {
    uint64_t earlier; /* the part of the count that is from the previous period */
    uint64_t error;
    uint32_t key_len;
    unsigned char key[GOBLIN_HOT_KEY_BYTES];
};

/* `lock` guards all fields. */
struct gb_hot_keys {
    pthread_mutex_t lock;
    struct gb_rng rng;
    int64_t period_began_ms;
    uint64_t total;
    uint32_t count;
    uint64_t hashes[GB_HOT_KEYS_MAX];
    uint64_t gets[GB_HOT_KEYS_MAX];
    struct owner owners[];
};

size_t gb_hot_keys_bytes(uint32_t count)
{
    return sizeof(struct gb_hot_keys) + count * sizeof(struct owner);
}

int gb_hot_keys_create(struct goblin *store, uint32_t count)
{
    GB_ASSERT(count >= WAYS && count <= GB_HOT_KEYS_MAX);
    size_t bytes = gb_hot_keys_bytes(count);
    struct gb_hot_keys *hot = calloc(1, bytes);
    if (hot == NULL) {
        return -ENOMEM;
    }
    gb_budget_charge(store, GB_ACCOUNT_OTHER, bytes);
    (void)pthread_mutex_init(&hot->lock, NULL);
    gb_rng_init(&hot->rng, store->io->seed);
    hot->count = count;
    hot->period_began_ms = gb_store_now_ms(store);
    store->evictions.hot_keys = hot;
    return 0;
}

void gb_hot_keys_destroy(struct gb_hot_keys *hot)
{
    if (hot != NULL) {
        (void)pthread_mutex_destroy(&hot->lock);
        free(hot);
    }
}

static void age_counts(struct gb_hot_keys *hot, int64_t now_ms)
{
    int64_t periods = (now_ms - hot->period_began_ms) / PERIOD_MS;
    hot->period_began_ms += periods * PERIOD_MS; /* also if the clock was set back */
    for (uint32_t i = 0; periods > 0 && i < hot->count; i++) {
        struct owner *owner = &hot->owners[i];
        uint64_t expired = periods > 1 ? hot->gets[i] : owner->earlier;
        hot->total -= expired;
        hot->gets[i] -= expired;
        owner->error -= gb_min(owner->error, expired);
        owner->earlier = hot->gets[i];
    }
}

/* Returns the key's counter, or else the lowest of its set. */
static uint32_t find_counter(const struct gb_hot_keys *hot, uint64_t hash)
{
    const uint32_t first = (uint32_t)hash % (hot->count / WAYS) * WAYS;
    uint32_t lowest = first;
    uint64_t min_gets = UINT64_MAX;
    for (uint32_t i = first; i < first + WAYS; i++) {
        if (hot->hashes[i] == hash) {
            return i;
        }
        lowest = hot->gets[i] < min_gets ? i : lowest;
        min_gets = gb_min(min_gets, hot->gets[i]);
    }
    return lowest;
}

void gb_hot_keys_count(struct goblin *store, struct gb_hot_sampler *sampler,
                       struct goblin_slice key, uint64_t hash)
{
    struct gb_hot_keys *hot = store->evictions.hot_keys;
    if (hot == NULL) {
        sampler->skips_left = INT32_MAX;
        return;
    }
    int64_t now_ms = gb_store_now_ms(store);
    /* No client knows the key of a part, and the request has counted for its owner. */
    if (gb_parts_slot_of(key) >= 0 || pthread_mutex_trylock(&hot->lock) != 0) {
        sampler->skips_left = (int32_t)sampler->mean_skips;
        return;
    }
    age_counts(hot, now_ms);
    /* After a pause, most of the skipped gets are too old to count. */
    uint32_t mean_skips = (uint32_t)gb_min(hot->total / SAMPLES_WANTED, MEAN_SKIPS_MAX);
    uint32_t skips = (uint32_t)gb_min(sampler->mean_skips, mean_skips);
    uint32_t i = find_counter(hot, hash);
    if (hot->hashes[i] != hash) {
        struct owner *owner = &hot->owners[i];
        hot->hashes[i] = hash;
        owner->error = hot->gets[i] + skips; /* one sample proves only one get */
        owner->key_len = (uint32_t)key.len;
        memcpy(owner->key, key.data, gb_min(key.len, sizeof(owner->key)));
    }
    hot->gets[i] += skips + 1;
    hot->total += skips + 1;
    sampler->mean_skips = mean_skips;
    sampler->skips_left = (int32_t)gb_rng_below(&hot->rng, 2 * (uint64_t)mean_skips + 1);
    (void)pthread_mutex_unlock(&hot->lock);
}

struct rank {
    uint64_t gets;
    const struct owner *owner;
};

static int compare_ranks(const void *a, const void *b)
{
    const struct rank *x = a;
    const struct rank *y = b;
    return gb_order_u64(y->gets, x->gets);
}

size_t goblin_hot_keys(struct goblin *store, struct goblin_hot_key *keys, size_t max)
{
    if (gb_store_is_inherited(store) || store->evictions.hot_keys == NULL) {
        return 0;
    }
    struct gb_hot_keys *hot = store->evictions.hot_keys;
    int64_t now_ms = gb_store_now_ms(store);
    struct rank ranks[GB_HOT_KEYS_MAX];
    size_t count = 0;
    (void)pthread_mutex_lock(&hot->lock);
    age_counts(hot, now_ms);
    for (uint32_t i = 0; i < hot->count; i++) {
        const struct owner *owner = &hot->owners[i];
        ranks[count] = (struct rank){hot->gets[i] - owner->error, owner};
        /* A key that was seen once has its counter by chance, unless the counts are exact. */
        bool is_exact = owner->error == 0;
        if (ranks[count].gets >= (is_exact ? 1u : 2u)) {
            count++;
        }
    }
    qsort(ranks, count, sizeof(ranks[0]), compare_ranks);
    count = gb_min(count, max);
    for (size_t i = 0; i < count; i++) {
        const struct owner *owner = ranks[i].owner;
        keys[i] = (struct goblin_hot_key){.share = (double)ranks[i].gets / (double)hot->total,
                                          .key_len = owner->key_len};
        memcpy(keys[i].key, owner->key, gb_min(owner->key_len, sizeof(owner->key)));
    }
    (void)pthread_mutex_unlock(&hot->lock);
    return count;
}
