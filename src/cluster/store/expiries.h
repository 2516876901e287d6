/*
 * Keys that will expire, by key and by time, in bounded memory.
 *
 * Threads: one at a time.
 */
#ifndef GB_CLUSTER_EXPIRIES_H
#define GB_CLUSTER_EXPIRIES_H

#include "backup/codec.h"
#include "cluster/store/key_table.h"

#define GB_EXPIRY_BYTES 96u /* that a key counts for, besides its length */

struct gb_expiry {
    struct gb_key_entry entry; /* first */
    uint64_t version;
    int64_t expires_ms;
    size_t position; /* in the heap */
    unsigned char key[];
};

/* Zero it, and set the first. An empty set holds no memory. */
struct gb_expiries {
    uint64_t most_bytes;
    uint64_t bytes;
    struct gb_key_table table;
    struct gb_outbuf heap; /* pointers; the earliest expiry comes first */
};

/* These return NULL if there is none. */
struct gb_expiry *gb_expiries_find(const struct gb_expiries *set, struct goblin_slice key);
struct gb_expiry *gb_expiries_earliest(const struct gb_expiries *set);

/* Adds the key, or updates it. False: there is no room. */
bool gb_expiries_set(struct gb_expiries *set, struct goblin_slice key,
                     const struct goblin_info *info);
/* Frees it. */
void gb_expiries_remove(struct gb_expiries *set, struct gb_expiry *expiry);
/* Removes every key that `keeps` rejects; NULL: all. */
void gb_expiries_filter(struct gb_expiries *set, bool (*keeps)(void *arg, struct goblin_slice key),
                        void *arg);

#endif
