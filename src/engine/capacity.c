/*
 * Implements goblin_capacity, which predicts how many objects of a given shape (struct
 * goblin_workload) fit in a store's memory. It changes nothing in the store.
 *
 * Problem: Every object needs memory in the index, even if its value is only on disk. The *memory
 * plan* (memory_plan.h), which divides the memory limit among its uses, gives the memory for keys
 * in bytes. That amount cannot simply be divided by the size of a key, because it may itself depend
 * on the number of objects: their hash table takes a part of it.
 *
 * Method: The memory of one object follows from how the store's index encodes it.
 * - The *hashed* index keeps an *item* for each object: a header, the key, and any *resident*
 *   bytes, which are the part of the value that is kept in RAM. For scans it may also keep the
 *   *ordered set*, a sorted copy of the keys.
 * - The *packed* index keeps a tree of *front-coded* keys, each stored without the prefix that it
 *   shares with the previous key. Each key there has a *stub*, with the object's location and
 *   attributes. Objects with resident bytes have an item too. Near the memory limit, a *compaction*
 *   packs the leaves of the tree more densely.
 *
 * A binary search then finds the largest number of objects that the plan's rules allow.
 *
 * Invariant: If a number of objects fits, every smaller number does.
 */
#include <goblin/capacity.h>

#include "base/assert.h"
#include "engine/core/memory/budget.h"
#include "engine/index/item_make.h"
#include "engine/index/keytree_internal.h"
#include "engine/index/stub.h"
#include "engine/read/reader.h"

#define ENTRY_HEADER_BYTES 2u /* the two lengths before a front-coded key (keylist.h) */
/* The bytes of a tree for each 100 bytes of entries. */
#define COMPACTED_PERCENT  109u /* the packed index at its limit, as measured */
#define GROWING_PERCENT    120u /* the packed index before its first compaction */
#define ORDERED_PERCENT    150u /* the ordered set: the sorted keys of the hashed index */

/* The memory of each object, and the other inputs of the search. */
struct capacity_model {
    const struct goblin *store;
    struct gb_memory_plan plan;
    uint64_t read_bytes;     /* the memory of all readers */
    uint64_t bare_bytes;     /* an item without resident bytes */
    uint64_t resident_bytes; /* an item with the resident bytes of a new object */
    uint64_t coded_bytes;    /* a front-coded key */
    uint64_t entry_bytes;    /* a front-coded key with its stub */
    uint64_t expiry_bytes;   /* kept free so that the object can get an expiry later */
};

/* Returns the size of an object's stub, by encoding an example. */
static uint64_t stub_bytes(const struct goblin *store, const struct goblin_workload *workload)
{
    const struct gb_stub_layout layout =
        gb_stub_layout(store->segments.count, store->segments.segment_bytes);
    const struct gb_stub stub = {.size = workload->value_bytes,
                                 .expiry_meta = workload->expires ? 1 : 0};
    unsigned char encoded[GB_KEYMAP_VALUE_MAX];
    return gb_stub_encode(&layout, &stub, encoded);
}

/* Returns whether the *shadow blocks*, the copies of the write buffers that survive a kill
 * (log/shadows.h), take memory. They do only if the store could map their file. */
static bool has_mapped_shadows(struct goblin *store)
{
    (void)pthread_mutex_lock(&store->lanes[0].shadows.lock);
    bool mapped = store->pending.blocks.mapping.bytes != NULL;
    (void)pthread_mutex_unlock(&store->lanes[0].shadows.lock);
    return mapped;
}

static struct capacity_model make_model(struct goblin *store,
                                        const struct goblin_workload *workload)
{
    const struct goblin_reader_options reader = {.buffers = workload->reader_buffers,
                                                 .requests = workload->reader_requests};
    struct gb_shape shape = {
        .size = workload->value_bytes, .key_len = workload->key_bytes, .plain = !workload->expires};
    struct capacity_model model = {
        .store = store,
        .plan = store->budget.plan,
        .read_bytes = gb_reader_planned_bytes(store, &reader, workload->readers),
        .bare_bytes = gb_shape_footprint(&shape),
        .coded_bytes = ENTRY_HEADER_BYTES + workload->key_bytes - workload->shared_key_bytes,
    };
    model.entry_bytes = model.coded_bytes + stub_bytes(store, workload);
    /* The first key of each leaf shares nothing. */
    model.entry_bytes += workload->shared_key_bytes * model.entry_bytes / GB_KEYTREE_VALUE_LEAF;
    /* A volatile store is a cache for objects with an expiry. */
    if (store->options.mode == GOBLIN_MODE_VOLATILE && workload->expires) {
        model.plan.is_cache = true;
    }
    if (!has_mapped_shadows(store)) {
        model.plan.shadows_bytes = 0;
    }
    /* With the option `shrink_reserve`, every object must be able to get an expiry later. That
     * needs a longer stub, or the wide form of the item's header. */
    if (gb_budget_has_shrink_reserve(store) && !workload->expires) {
        uint64_t wide_bytes = gb_align_up(gb_shape_fixed(&shape), 8);
        model.expiry_bytes =
            model.plan.packed ? GB_KEY_EXPIRY_BYTES : wide_bytes - model.bare_bytes;
    }
    shape.resident = gb_residency_initial(store, workload->value_bytes);
    model.resident_bytes = gb_shape_footprint(&shape);
    return model;
}

/* Returns whether a cache keeps keys of `key_bytes` without evicting. They may take only a share of
 * the memory for keys, after `other_bytes` have been subtracted from it. The rest is for values. */
static bool fits_in_cache(const struct capacity_model *model, const struct gb_key_memory *keys,
                          uint64_t key_bytes, uint64_t other_bytes)
{
    uint64_t limit = gb_memory_plan_key_limit(&model->plan, keys, model->read_bytes);
    return key_bytes <= gb_memory_share(GB_MEMORY_CACHE_KEYS, limit - gb_min(limit, other_bytes));
}

static bool fits_hashed(const struct capacity_model *model, uint64_t count)
{
    const struct gb_key_memory keys = {.table_bytes = count * GB_SLOT_BYTES,
                                       .item_bytes = count * model->bare_bytes,
                                       .expiry_bytes = count * model->expiry_bytes};
    if (!model->plan.is_cache) {
        return gb_memory_plan_holds(&model->plan, &keys, model->read_bytes);
    }
    /* Unless the options demand the ordered set, a cache drops it to make space for keys. */
    bool keeps_order = model->store->options.ordered == GOBLIN_ORDERED_ALWAYS;
    uint64_t ordered = keeps_order ? count * model->coded_bytes * ORDERED_PERCENT / 100 : 0;
    return fits_in_cache(model, &keys, keys.item_bytes + keys.table_bytes, ordered);
}

static bool fits_packed(const struct capacity_model *model, uint64_t count)
{
    const struct gb_memory_plan *plan = &model->plan;
    uint64_t entries = count * model->entry_bytes;
    struct gb_key_memory keys = {
        .tree_bytes = entries * COMPACTED_PERCENT / 100,
        .expiry_bytes = count * model->expiry_bytes * COMPACTED_PERCENT / 100,
    };
    /* The hash table is largest when the first objects, which all have items, fill the memory. Each
     * lane (an append stream of the log) then also has a block of memory that holds no item yet. */
    uint64_t filled = gb_memory_plan_uncharged_bytes(plan, model->read_bytes);
    filled -= gb_min(filled, (uint64_t)model->store->lane_count * plan->arena_block_bytes);
    uint64_t each = model->resident_bytes + model->entry_bytes * GROWING_PERCENT / 100;
    keys.table_bytes = gb_memory_plan_packed_table_bytes(count, each, filled);
    if (!model->plan.is_cache) {
        return gb_memory_plan_holds(plan, &keys, model->read_bytes);
    }
    return fits_in_cache(model, &keys, entries + gb_memory_share(GB_MEMORY_TREE_NODES, entries), 0);
}

int goblin_capacity(struct goblin *store, const struct goblin_workload *workload, uint64_t *objects)
{
    if (gb_store_is_inherited(store)) {
        return GOBLIN_EFORKED;
    }
    if (workload == NULL || workload->key_bytes == 0 || workload->key_bytes > GOBLIN_KEY_MAX) {
        return GOBLIN_EKEY;
    }
    if (workload->shared_key_bytes >= workload->key_bytes) {
        return -EINVAL;
    }
    const struct capacity_model model = make_model(store, workload);
    bool (*fits)(const struct capacity_model *, uint64_t) =
        model.plan.packed ? fits_packed : fits_hashed;
    uint64_t enough = 0;
    uint64_t too_many = model.plan.total_bytes;
    GB_ASSERT(!fits(&model, too_many));
    while (too_many - enough > 1) {
        uint64_t middle = enough + (too_many - enough) / 2;
        if (fits(&model, middle)) {
            enough = middle;
        } else {
            too_many = middle;
        }
    }
    *objects = enough;
    return GOBLIN_OK;
}
