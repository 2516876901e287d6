/*
 * The packed index (ADR 49): a tree with the key and the stub (index/stub.h) of every object. Only
 * the catalog (catalog.h) uses it. packed.c reads and writes stubs, and packed_memory.c keeps the
 * tree within the memory budget.
 *
 * Invariants:
 * - Every object has one stub. If it also has an item in the arena, the two agree, except that only
 *   the item's access count is current.
 * - Stub and item change together, under the lock of the key's bucket. The tree's locks come after
 *   that lock. Only a stub's access count changes without it, and such updates may be lost.
 * - An object that has extents or is in RAM only always has an item.
 */
#ifndef GB_ENGINE_PACKED_H
#define GB_ENGINE_PACKED_H

#include <pthread.h>

#include "engine/core/catalog/catalog.h"
#include "engine/core/catalog/saved_keys.h"

enum gb_compaction_phase {
    GB_COMPACTION_IDLE,
    GB_COMPACTION_COMPACTING,
};

struct gb_compaction_policy;

/* A pass over the tree that frees memory; see packed_memory.c. `lock` guards all other fields. */
struct gb_compaction {
    pthread_mutex_t lock;
    enum gb_compaction_phase phase;
    const struct gb_compaction_policy *policy;
    /* The size of the tree per byte of its entries, when compaction last proved futile. It holds
     * until the store's sequence reaches `overhead_until`: by then the keys may be quite
     * different. */
    double overhead;
    uint64_t overhead_until;
    uint64_t freed_bytes; /* by compaction */
    uint64_t added_bytes; /* by compaction, which may enlarge leaves */
    struct gb_keybuf compact_cursor;
};

enum gb_packed_stage {
    GB_PACKED_RECOVERING,
    GB_PACKED_SERVING,
};

struct gb_packed {
    struct gb_keymap *tree;
    struct gb_stub_layout layout;
    enum gb_packed_stage stage; /* changes only while the store has one thread */
    /* Memory that the arena has given up for the tree, which includes memory to grow. */
    _Atomic uint64_t granted_bytes;
    /* The footprints of the items that have extents, without their resident bytes. */
    _Atomic uint64_t extent_item_bytes;
    /* The most bytes of entries that the tree has held at its limit. */
    _Atomic uint64_t full_entry_bytes;
    struct gb_compaction compaction;
    struct gb_saved_keys cursors;
};

/* ---- packed.c -------------------------------------------------------------------------------- */

/* Creates store->packed. Returns 0 or -ENOMEM. */
int gb_packed_create(struct goblin *store);
void gb_packed_destroy(struct gb_packed *packed);
/* Removes all stubs, as gb_keytree_reset does. */
void gb_packed_reset(struct gb_packed *packed, struct gb_keypages *old);

/* Returns the unpacked item of the key's stub, or NULL. */
struct gb_item *gb_packed_find(struct gb_packed *packed, struct goblin_slice key,
                               struct gb_unpacked *unpacked);

/* Writes the stub of a new object. `old_item` is the key's previous item in the arena, or NULL.
 * Returns the object that was replaced, which may be in `unpacked`, or NULL. */
const struct gb_item *gb_packed_replace(struct gb_packed *packed, const struct gb_item *old_item,
                                        const struct gb_item *item, struct gb_unpacked *unpacked);
/* These write all fields, or only the access count, of an existing object to its stub. */
void gb_packed_update(struct gb_packed *packed, const struct gb_item *item);
void gb_packed_save_heat(struct gb_packed *packed, const struct gb_item *item);
void gb_packed_remove(struct gb_packed *packed, const struct gb_item *item);

bool gb_packed_would_grow(const struct goblin *store, const struct gb_item *old,
                          const struct gb_record *record);

/* Selects the objects that have expired at `now_ms`. */
struct gb_packed_filter {
    int64_t now_ms;
};

struct gb_packed_step {
    uint32_t max_stubs;                    /* to look at */
    const struct gb_packed_filter *filter; /* NULL: visit all */
    gb_index_visit_fn visit;
    void *arg;
};

/* Takes one step of a walk, as gb_catalog_step does. An object may have changed since the filter
 * selected it. */
bool gb_packed_step(struct goblin *store, struct gb_keybuf *cursor,
                    const struct gb_packed_step *step);

/* Visits up to GB_CATALOG_SAMPLES random objects, as gb_catalog_sample does. */
void gb_packed_sample(struct goblin *store, gb_catalog_sample_fn visit, void *arg);

/* ---- packed_memory.c ------------------------------------------------------------------------- */

void gb_packed_compaction_init(struct gb_compaction *compaction);

/* Returns the memory to set aside for the tree. */
uint64_t gb_packed_reserved_bytes(const struct gb_packed *packed);

/* Returns how much first expiries can enlarge the tree from `tree_bytes`, beyond an overdraft; 0
 * without `shrink_reserve`. */
uint64_t gb_packed_expiry_reserve_bytes(const struct goblin *store, uint64_t tree_bytes);

/* Returns whether the keys of a store have used up half of their overdraft. */
bool gb_packed_is_overdrawn(const struct goblin *store);

/* These implement the catalog's calls of the same names. */
int gb_packed_ensure_memory(struct goblin *store, uint32_t keys, uint64_t key_bytes, bool nowait);
int gb_packed_overdraw(struct goblin *store, uint32_t keys);
bool gb_packed_keys_fit(const struct goblin *store, uint64_t memory_bytes);
double gb_packed_fill(const struct goblin *store);
uint64_t gb_packed_key_capacity(const struct goblin *store);
bool gb_packed_shrink(struct goblin *store, uint64_t bytes, int64_t change);
void gb_packed_end_recovery(struct goblin *store);
void gb_packed_maintain(struct goblin *store);
void gb_packed_compact(struct goblin *store);

/* Returns the memory that the tree no longer uses to the arena. Threads: one, without others. */
void gb_packed_reset_grant(struct goblin *store);
/* Returns half of it. Threads: any. */
void gb_packed_trim_grant(struct goblin *store);

#endif
