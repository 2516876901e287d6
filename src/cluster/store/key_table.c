/* A hash table with chaining: see key_table.h. */
#include "cluster/store/key_table.h"

#include <stdlib.h>

#include <xxhash.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/codec.h"

#define FIRST_BUCKETS 16u

/* The seed is the table's address, which differs between runs, so clients cannot choose keys that
 * collide. */
static uint64_t hash_of(const struct gb_key_table *table, struct goblin_slice key)
{
    return XXH3_64bits_withSeed(key.data, key.len, (uintptr_t)table);
}

static struct gb_key_entry **bucket_of(const struct gb_key_table *table, uint64_t hash)
{
    GB_DEV_ASSERT(gb_is_power_of_two(table->bucket_count));
    return &table->buckets[hash & (table->bucket_count - 1)];
}

static void link_entry(struct gb_key_table *table, struct gb_key_entry *entry)
{
    struct gb_key_entry **bucket = bucket_of(table, entry->hash);
    entry->next = *bucket;
    *bucket = entry;
}

/* Doubles the number of buckets. If memory runs out, the table stays as it is and its chains get
 * longer. */
static void grow(struct gb_key_table *table)
{
    const struct gb_key_table old = *table;
    size_t count = old.bucket_count > 0 ? 2 * old.bucket_count : FIRST_BUCKETS;
    struct gb_key_entry **buckets = calloc(count, sizeof(void *));
    if (buckets == NULL) {
        return;
    }
    table->buckets = buckets;
    table->bucket_count = count;
    for (size_t i = 0; i < old.bucket_count; i++) {
        for (struct gb_key_entry *at = old.buckets[i], *next = NULL; at != NULL; at = next) {
            next = at->next;
            link_entry(table, at);
        }
    }
    free(old.buckets);
}

struct gb_key_entry *gb_key_table_find(const struct gb_key_table *table, struct goblin_slice key)
{
    return table->count > 0 ? gb_key_table_find_hashed(table, key, hash_of(table, key)) : NULL;
}

struct gb_key_entry *gb_key_table_find_hashed(const struct gb_key_table *table,
                                              struct goblin_slice key, uint64_t hash)
{
    if (table->count == 0) {
        return NULL;
    }
    struct gb_key_entry *at = *bucket_of(table, hash);
    while (at != NULL && (at->hash != hash || !gb_codec_equal(at->key, key))) {
        at = at->next;
    }
    return at;
}

bool gb_key_table_add(struct gb_key_table *table, struct gb_key_entry *entry)
{
    return gb_key_table_add_hashed(table, entry, hash_of(table, entry->key));
}

bool gb_key_table_add_hashed(struct gb_key_table *table, struct gb_key_entry *entry, uint64_t hash)
{
    GB_DEV_ASSERT(gb_key_table_find_hashed(table, entry->key, hash) == NULL);
    if (table->count >= table->bucket_count) {
        grow(table);
    }
    if (table->bucket_count == 0) {
        return false;
    }
    entry->hash = hash;
    link_entry(table, entry);
    table->count++;
    return true;
}

void gb_key_table_remove(struct gb_key_table *table, struct gb_key_entry *entry)
{
    struct gb_key_entry **link = bucket_of(table, entry->hash);
    while (*link != entry) {
        link = &(*link)->next;
    }
    *link = entry->next;
    if (--table->count == 0) {
        free(table->buckets);
        *table = (struct gb_key_table){.buckets = NULL};
    }
}
