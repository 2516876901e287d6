/*
 * A hash table of keys that grows with them. The entries are embedded in what they index.
 *
 * Threads: one at a time.
 */
#ifndef GB_CLUSTER_KEY_TABLE_H
#define GB_CLUSTER_KEY_TABLE_H

#include <goblin/goblin.h>

struct gb_key_entry {
    struct goblin_slice key; /* the owner sets it */
    uint64_t hash;
    struct gb_key_entry *next;
};

/* Zero it first. An empty table holds no memory. */
struct gb_key_table {
    struct gb_key_entry **buckets;
    size_t bucket_count; /* 0 or a power of two */
    size_t count;
};

/* NULL: the key is not in the table. */
struct gb_key_entry *gb_key_table_find(const struct gb_key_table *table, struct goblin_slice key);
/* The key must be absent. False: out of memory. */
bool gb_key_table_add(struct gb_key_table *table, struct gb_key_entry *entry);
/* The same two for a table whose owner hashes the keys. */
struct gb_key_entry *gb_key_table_find_hashed(const struct gb_key_table *table,
                                              struct goblin_slice key, uint64_t hash);
bool gb_key_table_add_hashed(struct gb_key_table *table, struct gb_key_entry *entry, uint64_t hash);
void gb_key_table_remove(struct gb_key_table *table, struct gb_key_entry *entry);

#endif
