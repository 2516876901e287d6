/* The stubs of the packed index: finding, writing and walking them. */
#include "engine/core/catalog/packed.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "engine/core/memory/budget.h"
#include "engine/core/store.h"
#include "engine/util/memory_shares.h"
#include "engine/util/steps.h"

#define STEP_KEY_BYTES ((size_t)2 * GOBLIN_KEY_MAX) /* for the keys that one step copies out */

int gb_packed_create(struct goblin *store)
{
    struct gb_packed *packed = calloc(1, sizeof(*packed));
    if (packed == NULL) {
        return -ENOMEM;
    }
    int rc = gb_keymap_create(&packed->tree, store->budget.total);
    if (rc < 0) {
        free(packed);
        return rc;
    }
    packed->layout = gb_stub_layout(store->segments.count, store->segments.segment_bytes);
    gb_keymap_track_expiries(packed->tree, &store->expiry.earliest, gb_stub_expiry,
                             &packed->layout);
    gb_packed_compaction_init(&packed->compaction);
    gb_saved_keys_init(&packed->cursors, store,
                       gb_memory_share(GB_MEMORY_CURSORS, store->budget.total));
    gb_budget_charge(store, GB_ACCOUNT_OTHER, sizeof(*packed));
    store->packed = packed;
    return 0;
}

void gb_packed_destroy(struct gb_packed *packed)
{
    if (packed != NULL) {
        gb_keymap_destroy(packed->tree);
        gb_saved_keys_fini(&packed->cursors);
        (void)pthread_mutex_destroy(&packed->compaction.lock);
        free(packed);
    }
}

void gb_packed_reset(struct gb_packed *packed, struct gb_keypages *old)
{
    gb_keymap_reset(packed->tree, old);
    atomic_store(&packed->extent_item_bytes, 0);
    atomic_store(&packed->full_entry_bytes, 0);
    atomic_store(&packed->granted_bytes, 0);
}

/* ---- one object ------------------------------------------------------------------------------ */

static struct gb_item *unpack_value(const struct gb_packed *packed, struct goblin_slice key,
                                    const unsigned char *value, struct gb_unpacked *unpacked)
{
    const struct gb_stub stub = gb_stub_decode(&packed->layout, value);
    return gb_stub_unpack(&stub, key, unpacked);
}

struct gb_item *gb_packed_find(struct gb_packed *packed, struct goblin_slice key,
                               struct gb_unpacked *unpacked)
{
    unsigned char value[GB_KEYMAP_VALUE_MAX];
    return gb_keymap_get(packed->tree, key, value) ? unpack_value(packed, key, value, unpacked)
                                                   : NULL;
}

/* Writes the item's stub. Returns whether its key had one, and then copies that to `old`. */
static bool put_stub(struct gb_packed *packed, const struct gb_item *item,
                     unsigned char old[GB_KEYMAP_VALUE_MAX])
{
    unsigned char value[GB_KEYMAP_VALUE_MAX];
    const struct gb_stub stub = gb_stub_of_item(item);
    (void)gb_stub_encode(&packed->layout, &stub, value);
    return gb_keymap_put(packed->tree, gb_item_key_slice(item), value, old);
}

/* Adds the item to `extent_item_bytes` if it has extents. `sign` is 1, or -1 to subtract it. */
static void count_extent_item(struct gb_packed *packed, const struct gb_item *item, int64_t sign)
{
    if (gb_item_form(item) == GB_FORM_EXTENTS) {
        const struct gb_shape shape = gb_shape_of(item, 0);
        atomic_fetch_add_explicit(&packed->extent_item_bytes,
                                  (uint64_t)(sign * gb_shape_footprint(&shape)),
                                  memory_order_relaxed);
    }
}

const struct gb_item *gb_packed_replace(struct gb_packed *packed, const struct gb_item *old_item,
                                        const struct gb_item *item, struct gb_unpacked *unpacked)
{
    unsigned char old[GB_KEYMAP_VALUE_MAX];
    bool replaced = put_stub(packed, item, old);
    count_extent_item(packed, item, 1);
    if (old_item != NULL) {
        GB_ASSERT(replaced);
        count_extent_item(packed, old_item, -1);
        return old_item;
    }
    return replaced ? unpack_value(packed, gb_item_key_slice(item), old, unpacked) : NULL;
}

void gb_packed_update(struct gb_packed *packed, const struct gb_item *item)
{
    unsigned char old[GB_KEYMAP_VALUE_MAX];
    bool replaced = put_stub(packed, item, old);
    GB_ASSERT(replaced);
}

void gb_packed_save_heat(struct gb_packed *packed, const struct gb_item *item)
{
    gb_keymap_set_byte(packed->tree, gb_item_key_slice(item), GB_STUB_HEAT_AT,
                       atomic_load_explicit(&item->accesses, memory_order_relaxed));
}

void gb_packed_remove(struct gb_packed *packed, const struct gb_item *item)
{
    bool removed = gb_keymap_remove(packed->tree, gb_item_key_slice(item));
    GB_ASSERT(removed);
    count_extent_item(packed, item, -1);
}

bool gb_packed_would_grow(const struct goblin *store, const struct gb_item *old,
                          const struct gb_record *record)
{
    const struct gb_stub_layout *layout = &store->packed->layout;
    const struct gb_stub before = gb_stub_of_item(old);
    struct gb_stub after = before;
    uint32_t meta_len = gb_meta_len_of(before.expiry_meta);
    /* A sequence that has outgrown 48 bits is left out: relocations lengthen stubs by that
     * anyway. */
    if (record->type == GB_RECORD_PUT) {
        after.size = record->size;
        after.warm = 0;
        meta_len = record->meta_len;
    }
    after.version = record->version;
    after.flags = record->flags;
    after.expiry_meta = gb_item_pack_expiry(record->expires_ms, meta_len, record->marks);
    unsigned char value[GB_KEYMAP_VALUE_MAX];
    uint32_t len_before = gb_stub_encode(layout, &before, value);
    return gb_stub_encode(layout, &after, value) > len_before;
}

/* ---- many objects ---------------------------------------------------------------------------- */

/* The keys of one step. They are copied out first, because a bucket must be locked before the
 * tree. */
struct step_keys {
    const struct gb_stub_layout *layout;
    const struct gb_packed_step *step;
    uint32_t seen;
    size_t len;
    unsigned char bytes[STEP_KEY_BYTES]; /* each key as a uint16_t length and its bytes */
};

static bool is_selected(const struct step_keys *keys, const unsigned char *value)
{
    const struct gb_packed_filter *filter = keys->step->filter;
    return filter == NULL || gb_expired(gb_stub_expiry(keys->layout, value), filter->now_ms);
}

static bool copy_selected_key(void *arg, struct goblin_slice key, const unsigned char *value)
{
    struct step_keys *keys = arg;
    const uint16_t len = (uint16_t)key.len;
    if (keys->seen++ == keys->step->max_stubs || keys->len + sizeof(len) + len > STEP_KEY_BYTES) {
        return false;
    }
    gb_steps_count(1, 0);
    if (is_selected(keys, value)) {
        memcpy(keys->bytes + keys->len, &len, sizeof(len));
        memcpy(keys->bytes + keys->len + sizeof(len), key.data, len);
        keys->len += sizeof(len) + len;
    }
    return true;
}

bool gb_packed_step(struct goblin *store, struct gb_keybuf *cursor,
                    const struct gb_packed_step *step)
{
    struct step_keys keys;
    keys.layout = &store->packed->layout;
    keys.step = step;
    keys.seen = 0;
    keys.len = 0;
    bool more = gb_keymap_visit(store->packed->tree, cursor, copy_selected_key, &keys);
    uint16_t len = 0;
    for (size_t at = 0; at < keys.len; at += sizeof(len) + len) {
        memcpy(&len, keys.bytes + at, sizeof(len));
        struct gb_lookup lookup;
        struct gb_item *item = gb_catalog_lock(store, keys.bytes + at + sizeof(len), len, &lookup);
        if (item != NULL) {
            step->visit(step->arg, &lookup.locked, item);
        }
        gb_catalog_unlock(&lookup);
    }
    return more;
}

void gb_packed_sample(struct goblin *store, gb_catalog_sample_fn visit, void *arg)
{
    struct gb_rng rng;
    gb_rng_init(&rng, atomic_load_explicit(&store->sequence, memory_order_relaxed));
    for (unsigned i = 0; i < GB_CATALOG_SAMPLES; i++) {
        struct gb_keybuf key;
        double weight = gb_keymap_sample(store->packed->tree, &rng, &key);
        if (weight <= 0) {
            return;
        }
        struct gb_lookup lookup;
        const struct gb_item *item = gb_catalog_lock(store, key.bytes, key.len, &lookup);
        if (item != NULL) {
            visit(arg, item, weight);
        }
        gb_catalog_unlock(&lookup);
    }
}
