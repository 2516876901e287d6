/*
 * Counts the most requested keys, for goblin_hot_keys. hot_keys.c describes the method.
 *
 * Threads: any, unless noted. The counters' lock comes after all others.
 */
#ifndef GB_ENGINE_HOT_KEYS_H
#define GB_ENGINE_HOT_KEYS_H

#include <goblin/goblin.h>

#define GB_HOT_KEYS_MAX 256u

struct gb_hot_keys;

/* Chooses the gets of one reader that are counted. All zero chooses the next get. */
struct gb_hot_sampler {
    int32_t skips_left;
    uint32_t mean_skips; /* from which `skips_left` was drawn */
};

/* Returns the memory of `count` counters. */
size_t gb_hot_keys_bytes(uint32_t count);

/* Gives the store `count` counters, and charges their memory. Returns 0 or -ENOMEM.
 * Threads: one, without others. */
int gb_hot_keys_create(struct goblin *store, uint32_t count);
void gb_hot_keys_destroy(struct gb_hot_keys *hot);

/* Counts a get that the sampler has chosen, and chooses the next. */
void gb_hot_keys_count(struct goblin *store, struct gb_hot_sampler *sampler,
                       struct goblin_slice key, uint64_t hash);

/* Returns whether the current get must be passed to gb_hot_keys_count. */
static inline bool gb_hot_keys_is_due(const struct gb_hot_sampler *sampler)
{
    return sampler->skips_left < 0;
}

/* Call this once for each get. Returns gb_hot_keys_is_due. */
static inline bool gb_hot_keys_advance(struct gb_hot_sampler *sampler)
{
    return --sampler->skips_left < 0;
}

#endif
