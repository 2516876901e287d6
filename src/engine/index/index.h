/*
 * The index: a concurrent hash table that maps each key to its item in the arena.
 *
 * A bucket is one cache line: a version word and seven 64-bit slots. A slot holds a 16-bit tag, ten
 * more bits of the key's hash, and the item's *place*: its byte offset from the arena's base, which
 * is a multiple of 8, below 2^41 and never 0. The table is one array in a reserved address range.
 * It grows one bucket at a time (linear hashing), so growth never pauses, never copies the table,
 * and takes memory only as objects are added.
 *
 * Readers take no lock: they read a bucket's version, search the bucket, and check that the version
 * is unchanged. A writer locks the key's *home bucket*, the one that the hash selects. That lock
 * guards the key's slot and the mutable fields of its item. A thread that reads items without the
 * bucket lock must be inside an RCU read-side section, because an item's block is reused after a
 * grace period.
 *
 * The index never frees or moves an item.
 *
 * Threads: any thread may make any call. Blocks: a thread that waits for a lock spins, then yields.
 */
#ifndef GB_ENGINE_INDEX_H
#define GB_ENGINE_INDEX_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

struct gb_index;
struct gb_bucket;
struct gb_item;

/* Creates an empty index. Places are offsets from `arena`, which must outlive the index.
 * `max_bytes` of address space are reserved, without using memory; the table never grows beyond
 * them.
 * Owns: the caller owns *out until gb_index_destroy.
 * Errors: -EINVAL if `max_bytes` is too small or too large; -ENOMEM. */
int gb_index_create(struct gb_index **out, const unsigned char *arena, uint64_t max_bytes);
void gb_index_destroy(struct gb_index *index);

/* Sets the hash seed, which is 0 at first. Clients choose the keys, so they must not be able to
 * predict the buckets. The index must be empty. */
void gb_index_seed(struct gb_index *index, uint64_t seed);

/* Returns the seeded XXH3 hash of the key. Its low bits select the bucket; its top 16 are the
 * tag. */
uint64_t gb_index_hash(const struct gb_index *index, const void *key, size_t len);

/* Prefetches the home bucket of `hash` into the CPU cache. */
void gb_index_prefetch(const struct gb_index *index, uint64_t hash);

/* Prefetches the header and key of each item in the home bucket whose tag matches `hash`. It reads
 * the bucket, so call it some time after gb_index_prefetch to avoid a stall. */
void gb_index_prefetch_item(const struct gb_index *index, uint64_t hash);

/* gb_index_prefetch_many prefetches the buckets of up to this many keys and, with `items`, their
 * items. The cache misses overlap, so all buckets cost little more than one miss, as do all
 * items. */
#define GB_INDEX_PREFETCH_MAX 32u
void gb_index_prefetch_many(const struct gb_index *index, const uint64_t *hashes, size_t count,
                            bool items);

/* ---- without a lock (inside an RCU read-side section) --------------------------------------- */

/* The state of a lock-free lookup (a "glimpse"): the home bucket and its version at the start. */
struct gb_glimpse {
    const struct gb_bucket *bucket;
    uint64_t version;
};

/* Returns the key's item, or NULL. The mutable fields that the caller then reads from the item are
 * consistent only if gb_index_unchanged returns true afterwards. Otherwise repeat the lookup. */
const struct gb_item *gb_index_find(const struct gb_index *index, uint64_t hash, const void *key,
                                    size_t len, struct gb_glimpse *lookup);
bool gb_index_unchanged(const struct gb_glimpse *lookup);

/* ---- with the bucket lock ------------------------------------------------------------------ */

/* A locked home bucket, and the position of one key in it. */
struct gb_locked {
    struct gb_index *index;
    struct gb_bucket *bucket; /* the home bucket */
    uint64_t hash;
    _Atomic uint64_t *slot; /* the key's slot, set by the find functions; NULL: absent */
};

/* Locks the home bucket of `hash`. A thread may hold only one bucket, except through
 * gb_index_lock_many. gb_index_try_lock returns false instead of waiting. */
void gb_index_lock(struct gb_index *index, uint64_t hash, struct gb_locked *locked);
bool gb_index_try_lock(struct gb_index *index, uint64_t hash, struct gb_locked *locked);
/* Unlocks the bucket, which makes overlapping lookups retry. If the table is too full, the call may
 * then split other buckets. */
void gb_index_unlock(struct gb_locked *locked);

/* Locks the home buckets of all elements of `locked`, and sorts that array. The caller sets each
 * element's `hash` first. The changes made under these locks are atomic to readers, because no
 * bucket can be searched until the last change has been made. The table does not grow meanwhile. */
void gb_index_lock_many(struct gb_index *index, struct gb_locked **locked, size_t count);
void gb_index_unlock_many(struct gb_locked **locked, size_t count);

/* Returns the key's item, or NULL. Records the slot in `locked` for an insert, replace or
 * remove. */
struct gb_item *gb_index_find_locked(struct gb_locked *locked, const void *key, size_t len);
/* Finds and records the slot that holds exactly `place`. Returns false if there is none. */
bool gb_index_find_place_locked(struct gb_locked *locked, uint64_t place);
/* Returns the item in the recorded slot, or NULL if the last find has failed. */
struct gb_item *gb_index_item_locked(const struct gb_locked *locked);
/* Adds an entry, after a find that failed. Returns 0, or -ENOMEM with nothing changed if the
 * reserved range is full. */
int gb_index_insert_locked(struct gb_locked *locked, uint64_t place);
/* Replace or remove the entry that a successful find has recorded. */
void gb_index_replace_locked(struct gb_locked *locked, uint64_t place);
void gb_index_remove_locked(struct gb_locked *locked);

/* ---- the whole table ----------------------------------------------------------------------- */

/* gb_index_scan_bucket locks the bucket that *cursor selects, calls `visit` for each of its items,
 * and advances *cursor. Start with a cursor of 0; it is 0 again after the last bucket. The order
 * (reverse binary) stays valid while the table grows. `visit` must not lock another bucket. */
typedef void (*gb_index_visit_fn)(void *arg, struct gb_locked *locked, struct gb_item *item);
void gb_index_scan_bucket(struct gb_index *index, uint64_t *cursor, gb_index_visit_fn visit,
                          void *arg);
/* Does the same for all buckets that cover the cursors from `first` to `last`, a short range. */
void gb_index_scan_range(struct gb_index *index, uint64_t first, uint64_t last,
                         gb_index_visit_fn visit, void *arg);
/* Does the same for a bucket that the caller has locked. Afterwards no slot is recorded. */
void gb_index_visit_locked(struct gb_locked *locked, gb_index_visit_fn visit, void *arg);
/* Returns the key's position in the scan order. Used as a cursor, it selects the key's bucket. */
uint64_t gb_index_scan_position(const struct gb_index *index, const void *key, size_t key_len);

/* Moves up to `max_pages` ranges that the table has filled completely into huge pages. A huge page
 * at the growing end would hold memory that is not counted. Threads: one at a time. */
void gb_index_form_huge_pages(struct gb_index *index, uint32_t max_pages);

/* Empties every bucket. No other thread may be using the index. */
void gb_index_reset(struct gb_index *index);
/* Enlarges a new table for `count` entries. No other thread may be using the index. */
void gb_index_reserve(struct gb_index *index, uint64_t count);
/* Rebuilds the table if it is a sixteenth or more larger than its entries need, and returns whether
 * it did. Meanwhile it takes 8 bytes for each entry. No other thread may be using the index. */
bool gb_index_shrink(struct gb_index *index);

uint64_t gb_index_count(const struct gb_index *index);
/* Returns the memory in use: home buckets, overflow nodes and struct gb_index. */
uint64_t gb_index_bytes(const struct gb_index *index);

#endif
