/*
 * A set of keys with expiry times, in bounded memory. It finds a key by name, and the key that
 * expires first. prefixes.h uses it to report expiries to watchers.
 *
 * Threads: one at a time.
 */
#ifndef GB_CLUSTER_EXPIRIES_H
#define GB_CLUSTER_EXPIRIES_H

#include "base/codec.h"
#include "cluster/store/key_table.h"

#define GB_EXPIRY_BYTES 96u /* charged for each key, in addition to its length */

struct gb_expiry {
    struct gb_key_entry entry; /* must be first: the table's entry is cast to this struct */
    uint64_t version;
    int64_t expires_ms;
    size_t position; /* index in the heap */
    unsigned char key[];
};

/* Zero it, and set `max_bytes`. An empty set holds no memory. */
struct gb_expiries {
    uint64_t max_bytes;
    uint64_t bytes;
    struct gb_key_table table;
    struct gb_outbuf heap; /* a binary min-heap of gb_expiry pointers, ordered by expires_ms */
};

/* Return the entry of a key, and the entry that expires first; NULL if there is none. */
struct gb_expiry *gb_expiries_find(const struct gb_expiries *set, struct goblin_slice key);
struct gb_expiry *gb_expiries_earliest(const struct gb_expiries *set);

/* Adds the key or updates its entry, with the version and expiry in `info`. Returns false if a new
 * key exceeds `max_bytes` or memory runs out. */
bool gb_expiries_set(struct gb_expiries *set, struct goblin_slice key,
                     const struct goblin_info *info);
/* Removes the entry and frees it. */
void gb_expiries_remove(struct gb_expiries *set, struct gb_expiry *expiry);
/* Removes every key for which `keeps` returns false, or all keys if `keeps` is NULL. */
void gb_expiries_filter(struct gb_expiries *set, bool (*keeps)(void *arg, struct goblin_slice key),
                        void *arg);

#endif
