/*
 * The values that a node has read from disk for its calls, or is about to read (node/fetch.c).
 * Calls that need the same key share one read. Every change of an object is reported here, so a
 * loaded value is always the one that the store has now.
 *
 * Threads: one at a time.
 */
#ifndef GB_CLUSTER_VALUE_CACHE_H
#define GB_CLUSTER_VALUE_CACHE_H

#include <sys/queue.h>

#include "cluster/store/bulk.h"
#include "cluster/store/key_table.h"

enum gb_cached_state {
    GB_CACHED_WANTED,
    GB_CACHED_READING,
    GB_CACHED_LOADED,
    GB_CACHED_FAILED,
    GB_CACHED_OUTDATED, /* the object has changed, and the new bytes were not kept */
};

struct gb_cached_value {
    struct gb_key_entry entry;         /* must be the first member */
    TAILQ_ENTRY(gb_cached_value) link; /* in `unused`, while it has no users */
    unsigned users;
    enum gb_cached_state state;
    int error;              /* with GB_CACHED_FAILED */
    bool with_value;        /* otherwise only the metadata is read */
    uint64_t size;          /* the bytes that are counted for `bytes` */
    struct gb_outbuf bytes; /* the metadata and then the value */
    unsigned char key[];
};

/* Zero it, and initialize `unused`. */
struct gb_value_cache {
    struct gb_key_table table;
    TAILQ_HEAD(gb_cached_values, gb_cached_value)
    unused;         /* all loaded; least recently used first */
    uint64_t bytes; /* the cost of all values */
};

/* Returns the memory for an object's metadata and, optionally, its value. */
uint64_t gb_value_cache_cost(struct goblin_slice key, const struct goblin_info *info,
                             bool with_value);
/* Returns the key's value in any state, or NULL. */
struct gb_cached_value *gb_value_cache_find(const struct gb_value_cache *cache,
                                            struct goblin_slice key);
/* Adds a user to the key's value, which becomes wanted unless it is loaded or being read. `info`
 * describes the stored object. Returns NULL if memory runs out. */
struct gb_cached_value *gb_value_cache_acquire(struct gb_value_cache *cache,
                                               struct goblin_slice key,
                                               const struct goblin_info *info, bool with_value);
void gb_value_cache_release(struct gb_value_cache *cache, struct gb_cached_value *value);

/* Returns the read for a wanted value. The read counts as a user until it is completed. */
struct gb_bulk_item gb_value_cache_begin_read(struct gb_cached_value *value);
/* Takes the bytes of a read. They are dropped if the object has changed since the read began. */
void gb_value_cache_complete_read(struct gb_value_cache *cache, struct gb_bulk_item *item);

/* Must precede each change of an object. A value in use takes the bytes of a put, while the cache
 * is below `max_bytes` or they are no longer than the old ones. */
void gb_value_cache_changed(struct gb_value_cache *cache, const struct gb_effect *effect,
                            uint64_t max_bytes);
/* Outdates all values, because the store may change without notice. */
void gb_value_cache_invalidate(struct gb_value_cache *cache);
/* Frees unused values while the cache takes more than `bytes`. */
void gb_value_cache_shrink(struct gb_value_cache *cache, uint64_t bytes);

#endif
