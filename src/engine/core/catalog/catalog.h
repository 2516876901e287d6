/*
 * The catalog: the one interface through which the engine finds, changes and walks its objects. It
 * hides which of the two indexes the store uses (ADR 49). catalog_inline.h has the calls that every
 * get and put makes.
 *
 * - With the *hashed index*, every object has an item in the arena and a slot in the hash table
 *   (index/index.h). Scans use a separate ordered set (ordered.h).
 * - With the *packed index* (packed.h), every object has a stub in a tree. Only objects with
 *   resident bytes or extents need an item and a slot as well.
 *
 * Callers always see an item. For an object that has only a stub, that is an *unpacked* item: a
 * private copy in the caller's struct gb_unpacked. It has no resident bytes and cannot be pinned.
 *
 * With both indexes, the lock of a key's bucket guards all its state. "Found" below means that the
 * bucket is locked, and that the item is the result of the last lookup with `locked`.
 */
#ifndef GB_ENGINE_CATALOG_H
#define GB_ENGINE_CATALOG_H

#include <goblin/goblin.h>

#include "engine/core/catalog/cleared.h"
#include "engine/core/catalog/groups.h"
#include "engine/core/catalog/ordered.h"
#include "engine/index/arena.h"
#include "engine/index/earliest.h"
#include "engine/index/index.h"
#include "engine/index/stub.h"

/* Totals over the objects of the hashed index, without cleared items (cleared.h). */
struct gb_hashed_totals {
    _Atomic uint64_t objects;
    _Atomic uint64_t key_bytes; /* see gb_catalog_fixed_arena_bytes */
    /* What wide headers for all would add to that. Counted only with `shrink_reserve`. */
    _Atomic uint64_t widening_bytes;
};

/* Sets up the index that the options select. The arena, the hash table and the table of segments
 * must exist. Returns 0 or -ENOMEM. */
int gb_catalog_open(struct goblin *store);
/* Prepares an empty catalog for `objects` whose keys and extent lists take at most `bytes`. */
void gb_catalog_reserve(struct goblin *store, uint64_t objects, uint64_t bytes);
/* Call this once recovery has added the last object. */
void gb_catalog_end_recovery(struct goblin *store);
void gb_catalog_close(struct goblin *store);

/* Does a short slice of background work. Threads: the maintenance thread, once per tick. */
void gb_catalog_maintain(struct goblin *store);

/* Returns the number of objects, including leftovers (group_clears.h). */
uint64_t gb_catalog_count(const struct goblin *store);
/* These return the number of keys that are kept in order, and the memory of their tree. */
uint64_t gb_catalog_ordered_count(const struct goblin *store);
uint64_t gb_catalog_ordered_bytes(const struct goblin *store);

/* ---- finding an object ----------------------------------------------------------------------- */

/* A locked bucket, and space for the item of one key in it. */
struct gb_lookup {
    struct gb_locked locked;
    struct gb_unpacked unpacked;
};

/* Locks the key's bucket and returns the key's item, or NULL. Unlock it in both cases. */
struct gb_item *gb_catalog_lock(struct goblin *store, const void *key, size_t key_len,
                                struct gb_lookup *lookup);

static inline void gb_catalog_unlock(struct gb_lookup *lookup)
{
    gb_index_unlock(&lookup->locked);
}

/* Prefetches what the lookups of up to GB_INDEX_PREFETCH_MAX entries need of the hash table. */
void gb_catalog_prefetch_entries(const struct goblin *store, const struct gb_entry *entries,
                                 size_t count);

/* ---- memory for keys ------------------------------------------------------------------------- */

enum gb_keys {
    GB_KEYS_PRESENT, /* the store can keep its keys, and change their objects */
    GB_KEYS_GROWING, /* it can also take new ones; this needs a little more memory */
};

/* Returns whether the catalog and the arena can work in `memory_bytes`. */
bool gb_catalog_keys_fit(const struct goblin *store, uint64_t memory_bytes, enum gb_keys keys);

/* Makes the keys fit in the remaining memory (budget.h) plus `change`, for a request of `bytes`.
 * Evicts nothing. Returns false to refuse.
 * Blocks: as gb_catalog_ensure_memory. Hold no bucket. */
bool gb_catalog_shrink(struct goblin *store, uint64_t bytes, int64_t change);

/* Returns whether the index needs more memory if `old`, which is NULL for a new key, is replaced by
 * the object of a PUT record or updated by a META record. */
bool gb_catalog_would_grow(const struct goblin *store, const struct gb_item *old,
                           const struct gb_record *record);

/* Returns the memory to set aside for the hash table and the tree, including their growth until the
 * budget is next checked. */
uint64_t gb_catalog_reserved_bytes(const struct goblin *store);

/* Returns the bytes in the arena that the clock hand cannot free. */
uint64_t gb_catalog_fixed_arena_bytes(const struct goblin *store);
/* Returns the memory that new keys must leave for first expiries; 0 without `shrink_reserve`. */
uint64_t gb_catalog_expiry_reserve_bytes(const struct goblin *store);

/* Gives up the memory of keys that have been removed. Threads: one, without others. */
void gb_catalog_trim(struct goblin *store);

/* Likewise, but first packs the keys that remain. */
void gb_catalog_compact(struct goblin *store);

/* Estimates the least memory that holds the keys in the log, with their part of the index. */
uint64_t gb_catalog_key_bytes(const struct goblin *store);
/* Returns the value of that at which the keys would leave no memory to values. */
uint64_t gb_catalog_key_capacity(const struct goblin *store);

/* Returns the share of the memory for keys that is in use, from 0 to 1. */
double gb_catalog_fill(const struct goblin *store);

/* Returns the end of a message about too little memory for keys: further advice, or "". */
const char *gb_catalog_memory_advice(const struct goblin *store);

/* Logs that keys fill the memory, on the first call only. */
void gb_catalog_warn_full(struct goblin *store);

/* ---- changing an object ---------------------------------------------------------------------- */

/* Returns whether an object of this shape must have an item in the arena. */
bool gb_catalog_needs_item(const struct goblin *store, const struct gb_shape *shape);

/* Makes `item` the object of its key, after a lookup with `locked`, and updates the live bytes of
 * the arena and the segments. The item may be outside the arena if it needs none there. Returns 1
 * if it replaced an object, 0 if the key is new, or -ENOMEM with nothing changed. In a store that
 * is in use, this call and gb_catalog_update_locked need the lock of the key's lane. */
int gb_catalog_set_locked(struct goblin *store, struct gb_locked *locked,
                          const struct gb_item *item);

/* Like gb_catalog_set_locked, for an item that the caller has already inserted into the hash table.
 * That is the only step that can fail. Returns whether the item replaced an object. */
bool gb_catalog_adopt_locked(struct goblin *store, const struct gb_item *item);

/* Removes a found object, and updates the live bytes of the arena and the segments. Returns false
 * if a clear has removed and counted it since it was found. */
bool gb_catalog_remove_locked(struct goblin *store, struct gb_locked *locked,
                              const struct gb_item *item);

/* Saves the changes that the caller has made to the header of a found item. */
void gb_catalog_update_locked(struct goblin *store, const struct gb_item *item);

/* Replaces a found item by `copy`, an item of the same object in the arena. Returns false, with
 * nothing changed, if the item is unpacked, and is cleared or finds no slot. */
bool gb_catalog_replace_item_locked(struct goblin *store, struct gb_locked *locked,
                                    const struct gb_item *item, const struct gb_item *copy);

/* Takes a found item out of the arena, and keeps its object. gb_catalog_needs_item must be false
 * for the object without resident bytes. */
void gb_catalog_drop_item_locked(struct goblin *store, struct gb_locked *locked,
                                 const struct gb_item *item);

/* ---- walking all objects --------------------------------------------------------------------- */

/* The position of a walk, which stays valid through any changes. All zero is the start. */
struct gb_catalog_cursor {
    uint64_t position;    /* in the hash table */
    struct gb_keybuf key; /* the next key in the tree */
};

/* Copies a cursor faster than an assignment does. */
static inline void gb_catalog_cursor_copy(struct gb_catalog_cursor *to,
                                          const struct gb_catalog_cursor *from)
{
    to->position = from->position;
    gb_keybuf_set(&to->key, gb_keybuf_key(&from->key));
}

/* Visits the next few objects, at most about eight, and advances the cursor. Returns false after
 * the last object; the cursor is then at the start again. `visit` gets a found item. It may change
 * or remove that object, but must not lock another bucket. An object that exists throughout a walk
 * is visited at least once. */
bool gb_catalog_step(struct goblin *store, struct gb_catalog_cursor *cursor,
                     gb_index_visit_fn visit, void *arg);

/* Like gb_catalog_step, but may skip objects that have not expired at `now_ms`. */
bool gb_catalog_step_expired(struct goblin *store, struct gb_catalog_cursor *cursor, int64_t now_ms,
                             gb_index_visit_fn visit, void *arg);

/* Visits the expired keys of a region (index/earliest.h), and notes the expiries of the others. */
void gb_catalog_visit_region(struct goblin *store, struct gb_region_visit *visit);
/* Returns the item's region in the hashed index, where each is an interval of positions. */
uint32_t gb_catalog_hashed_region(const struct goblin *store, const struct gb_item *item);

/* Takes all steps of a walk. */
void gb_catalog_walk(struct goblin *store, gb_index_visit_fn visit, void *arg);

/* Returns the key's `position` in a walk. A step covers an interval of positions, and visits
 * objects of equal position in the order of the walk. */
uint64_t gb_catalog_position(const struct goblin *store, struct goblin_slice key);
/* Sets the cursor so that the walk continues with `key`. */
void gb_catalog_seek(const struct goblin *store, struct gb_catalog_cursor *cursor,
                     struct goblin_slice key);

/* Convert between a cursor and the number that goblin_iterate gives out, which is 0 at the start.
 * gb_catalog_save_cursor replaces the walk's earlier number, and returns 0 or -ENOMEM. */
void gb_catalog_load_cursor(struct goblin *store, uint64_t number,
                            struct gb_catalog_cursor *cursor);
int gb_catalog_save_cursor(struct goblin *store, const struct gb_catalog_cursor *cursor,
                           uint64_t *number);

/* Visits about GB_CATALOG_SAMPLES found items, which together represent all objects. Each stands
 * for a share of the objects that is proportional to its weight. */
#define GB_CATALOG_SAMPLES 256u
typedef void (*gb_catalog_sample_fn)(void *arg, const struct gb_item *item, double weight);
void gb_catalog_sample(struct goblin *store, gb_catalog_sample_fn visit, void *arg);

/* Copies one batch of keys in order. Returns 0 or an error of gb_ordered_build.
 * Blocks: while the ordered set is being built. */
int gb_catalog_copy_keys(struct goblin *store, const struct gb_ordered_request *request);

#endif
