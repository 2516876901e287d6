/*
 * An intrusive hash table of keys, which grows as keys are added. The caller embeds a gb_key_entry
 * in each of its own structs, and owns the entries and their keys.
 *
 * Threads: one at a time.
 */
#ifndef GB_CLUSTER_KEY_TABLE_H
#define GB_CLUSTER_KEY_TABLE_H

#include <goblin/goblin.h>

struct gb_key_entry {
    struct goblin_slice key; /* set by the caller before the entry is added */
    uint64_t hash;
    struct gb_key_entry *next;
};

/* Zero it before use. An empty table holds no memory. */
struct gb_key_table {
    struct gb_key_entry **buckets;
    size_t bucket_count; /* 0 or a power of two */
    size_t count;
};

/* Returns the key's entry, or NULL if the key is not in the table. */
struct gb_key_entry *gb_key_table_find(const struct gb_key_table *table, struct goblin_slice key);
/* Adds an entry, whose key must not be in the table yet. Returns false if memory runs out. */
bool gb_key_table_add(struct gb_key_table *table, struct gb_key_entry *entry);
/* Like the two above, for a table whose owner computes the hashes. Do not mix the two kinds. */
struct gb_key_entry *gb_key_table_find_hashed(const struct gb_key_table *table,
                                              struct goblin_slice key, uint64_t hash);
bool gb_key_table_add_hashed(struct gb_key_table *table, struct gb_key_entry *entry, uint64_t hash);
/* Removes an entry, which must be in the table. */
void gb_key_table_remove(struct gb_key_table *table, struct gb_key_entry *entry);

#endif
