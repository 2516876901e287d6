/*
 * Adds up the disk space and memory of the parts that a volatile store could evict, for its
 * statistics. A volatile store may evict only objects that have an expiry. A *part* is a hidden
 * object that holds a piece of a large value, and its *owner* is the object under the user's key
 * (base/parts.h).
 *
 * A part has no expiry of its own, but is evicted with an owner that has one. The owner can gain or
 * lose its expiry without any change of the part, so no running count can follow this. Instead the
 * cleaner, the background thread that collects garbage, walks the index a little at each call of
 * gb_evictable_parts_tick, and looks up each part's owner. It publishes the totals at the end of
 * each walk, when the cursor has returned to 0.
 */
#include "engine/gc/evictable_parts.h"

#include "base/parts.h"

/* Steps of this size with this pause between them take about a hundredth of one CPU. */
#define STEP_OBJECTS 10000u
#define PAUSE_MS     100

struct evictable_part_walk {
    struct goblin *store;
    struct gb_part_sums *sums;
};

static bool is_needed(const struct goblin *store)
{
    return store->options.mode == GOBLIN_MODE_VOLATILE && goblin_group_count_parts(store) > 0;
}

/* Adds the object to the totals if it is a part whose owner has an expiry. A part without an owner
 * is about to be deleted, so it counts too. */
static int add_if_evictable(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    const struct evictable_part_walk *weighing = arg;
    if (!gb_parts_is_part(key, info->marks, info->flags) || info->expires_ms != 0) {
        return 0;
    }
    unsigned char buffer[GB_PARTS_KEY_BYTES];
    struct goblin_info owner;
    const int rc = goblin_stat(weighing->store, gb_parts_owner(key, buffer), &owner);
    if (rc != GOBLIN_OK || owner.expires_ms != 0) {
        weighing->sums->disk_bytes += gb_span((uint32_t)key.len, info->size);
        weighing->sums->key_bytes += GB_HEADER_WIDE_BYTES + key.len;
    }
    return 0;
}

void gb_evictable_parts_tick(struct goblin *store)
{
    struct gb_part_walk *walk = &store->cleaning.parts;
    if (store->options.mode != GOBLIN_MODE_VOLATILE || gb_device_now_ms(store) < walk->due_ms) {
        return;
    }
    walk->due_ms = gb_device_now_ms(store) + PAUSE_MS;
    struct evictable_part_walk weighing = {store, &walk->sums};
    if (!is_needed(store)) {
        walk->cursor = 0;
        walk->sums = (struct gb_part_sums){};
    } else if (goblin_iterate(store, &walk->cursor, STEP_OBJECTS, add_if_evictable, &weighing) <
               0) {
        return;
    }
    if (walk->cursor == 0) {
        atomic_store_explicit(&walk->disk_bytes, walk->sums.disk_bytes, memory_order_relaxed);
        atomic_store_explicit(&walk->key_bytes, walk->sums.key_bytes, memory_order_relaxed);
        walk->sums = (struct gb_part_sums){};
    }
}

struct gb_part_sums gb_evictable_parts_get(struct goblin *store)
{
    struct gb_part_sums sums = {};
    if (!is_needed(store)) {
        return sums;
    }
    if (store->options.read_only) {
        struct evictable_part_walk weighing = {store, &sums};
        uint64_t cursor = 0;
        const int rc = goblin_iterate(store, &cursor, 0, add_if_evictable, &weighing);
        return rc < 0 ? (struct gb_part_sums){} : sums;
    }
    const struct gb_part_walk *walk = &store->cleaning.parts;
    sums.disk_bytes = atomic_load_explicit(&walk->disk_bytes, memory_order_relaxed);
    sums.key_bytes = atomic_load_explicit(&walk->key_bytes, memory_order_relaxed);
    return sums;
}
