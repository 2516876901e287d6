/*
 * A Bloom filter of 512 bits, which remembers a small set of keys without storing them.
 *
 * Adding a key sets two bits that are chosen by the key's hash. A key that was added is always
 * found, and another key may be found by mistake: with 30 keys in the filter, about one in 80 is.
 * A zeroed struct is an empty filter.
 *
 * A Redis transaction (server/txn) runs again if another writer has changed a key that it read. It
 * uses such filters to remember keys from one run to the next, for example the changed ones.
 */
#ifndef GB_BASE_KEY_FILTER_H
#define GB_BASE_KEY_FILTER_H

#include "base/hash.h"

#define GB_KEY_FILTER_WORDS 8u

struct gb_key_filter {
    uint64_t words[GB_KEY_FILTER_WORDS];
};

/* Returns the `hash` that stands for the key in the functions below. */
static inline uint64_t gb_key_filter_hash(struct goblin_slice key)
{
    return gb_hash_bytes(key, 0);
}

/* Returns false only if the key has not been added. */
static inline bool gb_key_filter_has(const struct gb_key_filter *filter, uint64_t hash)
{
    const uint64_t other = hash >> 16;
    const uint64_t first_bit = filter->words[hash / 64 % GB_KEY_FILTER_WORDS] >> (hash % 64);
    const uint64_t second_bit = filter->words[other / 64 % GB_KEY_FILTER_WORDS] >> (other % 64);
    return (first_bit & second_bit & 1) != 0;
}

/* Bits 0 to 8 of the hash choose the first of the two bits, and bits 16 to 24 the second. */
static inline void gb_key_filter_add(struct gb_key_filter *filter, uint64_t hash)
{
    const uint64_t other = hash >> 16;
    filter->words[hash / 64 % GB_KEY_FILTER_WORDS] |= UINT64_C(1) << hash % 64;
    filter->words[other / 64 % GB_KEY_FILTER_WORDS] |= UINT64_C(1) << other % 64;
}

static inline void gb_key_filter_add_all(struct gb_key_filter *filter,
                                         const struct gb_key_filter *other)
{
    for (unsigned i = 0; i < GB_KEY_FILTER_WORDS; i++) {
        filter->words[i] |= other->words[i];
    }
}

static inline bool gb_key_filter_is_empty(const struct gb_key_filter *filter)
{
    uint64_t bits = 0;
    for (unsigned i = 0; i < GB_KEY_FILTER_WORDS; i++) {
        bits |= filter->words[i];
    }
    return bits == 0;
}

#endif
