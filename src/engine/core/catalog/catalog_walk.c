/*
 * The catalog's calls for many objects: walks, samples and keys in order. The hashed index is
 * walked one bucket at a time, and the packed index a few keys at a time.
 */
#include "engine/core/catalog/catalog.h"

#include "engine/core/catalog/packed.h"
#include "engine/core/store.h"

#define STEP_OBJECTS       8u  /* about as many as a bucket has */
#define STEP_EXPIRED_STUBS 32u /* skipping a stub is much faster than visiting an object */
#define SAMPLE_STEPS_MAX   (UINT64_C(16) * GB_CATALOG_SAMPLES)
#define GOLDEN_STEP        UINT64_C(0x9e3779b97f4a7c15) /* its multiples are spread evenly */

struct catalog_visitor {
    struct goblin *store;
    gb_index_visit_fn visit;
    void *arg;
};

static void visit_unless_cleared(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    const struct catalog_visitor *visitor = arg;
    if (!gb_cleared_remove_locked(visitor->store, locked, item)) {
        visitor->visit(visitor->arg, locked, item);
    }
}

static void scan_bucket(struct goblin *store, uint64_t *position, gb_index_visit_fn visit,
                        void *arg)
{
    gb_index_scan_bucket(store->index, position, visit_unless_cleared,
                         &(struct catalog_visitor){store, visit, arg});
}

bool gb_catalog_step(struct goblin *store, struct gb_catalog_cursor *cursor,
                     gb_index_visit_fn visit, void *arg)
{
    if (store->packed != NULL) {
        const struct gb_packed_step step = {.max_stubs = STEP_OBJECTS, .visit = visit, .arg = arg};
        return gb_packed_step(store, &cursor->key, &step);
    }
    scan_bucket(store, &cursor->position, visit, arg);
    return cursor->position != 0;
}

bool gb_catalog_step_expired(struct goblin *store, struct gb_catalog_cursor *cursor, int64_t now_ms,
                             gb_index_visit_fn visit, void *arg)
{
    if (store->packed == NULL) {
        return gb_catalog_step(store, cursor, visit, arg);
    }
    const struct gb_packed_step step = {.max_stubs = STEP_EXPIRED_STUBS,
                                        .filter = &(struct gb_packed_filter){.now_ms = now_ms},
                                        .visit = visit,
                                        .arg = arg};
    return gb_packed_step(store, &cursor->key, &step);
}

void gb_catalog_walk(struct goblin *store, gb_index_visit_fn visit, void *arg)
{
    struct gb_catalog_cursor cursor = {};
    while (gb_catalog_step(store, &cursor, visit, arg)) {
    }
}

uint64_t gb_catalog_position(const struct goblin *store, struct goblin_slice key)
{
    return store->packed != NULL ? 0 : gb_index_scan_position(store->index, key.data, key.len);
}

void gb_catalog_seek(const struct goblin *store, struct gb_catalog_cursor *cursor,
                     struct goblin_slice key)
{
    cursor->position = gb_catalog_position(store, key);
    gb_keybuf_set(&cursor->key, key);
}

void gb_catalog_load_cursor(struct goblin *store, uint64_t number, struct gb_catalog_cursor *cursor)
{
    cursor->position = store->packed != NULL ? 0 : number;
    cursor->key.len = 0;
    if (store->packed != NULL) {
        gb_saved_keys_load(&store->packed->cursors, number, &cursor->key);
    }
}

int gb_catalog_save_cursor(struct goblin *store, const struct gb_catalog_cursor *cursor,
                           uint64_t *number)
{
    if (store->packed != NULL) {
        return gb_saved_keys_replace(&store->packed->cursors, number, gb_keybuf_key(&cursor->key));
    }
    *number = cursor->position;
    return 0;
}

/* ---- regions --------------------------------------------------------------------------------- */

static uint64_t region_width(const struct goblin *store)
{
    return UINT64_MAX / store->expiry.earliest.regions + 1;
}

uint32_t gb_catalog_hashed_region(const struct goblin *store, const struct gb_item *item)
{
    return (uint32_t)(gb_catalog_position(store, gb_item_key_slice(item)) / region_width(store));
}

struct hashed_visit {
    struct goblin *store;
    struct gb_region_visit *visit;
    int64_t next_ms; /* the earliest expiry that has not passed */
};

static void visit_in_region(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    struct hashed_visit *hashed = arg;
    struct gb_region_visit *visit = hashed->visit;
    int64_t expires_ms = gb_item_expiry(item);
    visit->seen++;
    /* A bucket may reach into other regions. */
    if (expires_ms == 0 || expires_ms >= hashed->next_ms ||
        gb_catalog_hashed_region(hashed->store, item) != visit->region ||
        gb_cleared_remove_locked(hashed->store, locked, item)) {
        return;
    }
    if (gb_expired(expires_ms, visit->now_ms)) {
        visit->found(visit->arg, gb_item_key_slice(item));
    } else {
        hashed->next_ms = expires_ms;
    }
}

void gb_catalog_visit_region(struct goblin *store, struct gb_region_visit *visit)
{
    if (store->packed != NULL) {
        gb_keymap_visit_region(store->packed->tree, visit);
        return;
    }
    struct hashed_visit hashed = {store, visit, INT64_MAX};
    uint64_t first = visit->region * region_width(store);
    uint64_t last = first + gb_min(region_width(store) - 1, UINT64_MAX - first);
    gb_index_scan_range(store->index, first, last, visit_in_region, &hashed);
    gb_earliest_note(&store->expiry.earliest, visit->region, hashed.next_ms);
}

/* ---- samples --------------------------------------------------------------------------------- */

struct sampling {
    gb_catalog_sample_fn visit;
    void *arg;
    uint32_t count;
};

static void visit_unweighted(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)locked;
    struct sampling *sampling = arg;
    sampling->count++;
    sampling->visit(sampling->arg, item, 1);
}

static void sample_first_objects(struct goblin *store, struct sampling *sampling)
{
    struct gb_catalog_cursor cursor = {};
    for (unsigned steps = 0; steps < SAMPLE_STEPS_MAX; steps++) {
        bool has_more = gb_catalog_step(store, &cursor, visit_unweighted, sampling);
        if (!has_more || sampling->count >= GB_CATALOG_SAMPLES) {
            return;
        }
    }
}

void gb_catalog_sample(struct goblin *store, gb_catalog_sample_fn visit, void *arg)
{
    struct sampling sampling = {.visit = visit, .arg = arg};
    if (gb_catalog_count(store) <= GB_CATALOG_SAMPLES) {
        sample_first_objects(store, &sampling);
        return;
    }
    if (store->packed != NULL) {
        gb_packed_sample(store, visit, arg);
        return;
    }
    /* Neighbours in the hash table are no fair sample: warming puts them into the same block. */
    for (uint64_t i = 0; i < SAMPLE_STEPS_MAX && sampling.count < GB_CATALOG_SAMPLES; i++) {
        uint64_t position = i * GOLDEN_STEP;
        scan_bucket(store, &position, visit_unweighted, &sampling);
    }
}

/* ---- keys in order --------------------------------------------------------------------------- */

int gb_catalog_copy_keys(struct goblin *store, const struct gb_ordered_request *request)
{
    int rc = 0;
    if (store->packed != NULL && request->reverse) {
        gb_keymap_backward(store->packed->tree, request->bound, request->max_keys, request->batch);
    } else if (store->packed != NULL) {
        gb_keymap_forward(store->packed->tree, request->bound, request->exclusive,
                          request->max_keys, request->batch);
    } else {
        /* The copy fails if the ordered set has not been built yet, or has been dropped. */
        while (rc >= 0 && !gb_ordered_copy(&store->ordered, request)) {
            rc = gb_ordered_build(store);
        }
    }
    return rc < 0 ? rc : 0;
}
