/* Applies the CLEAR records of the log in few walks. clears.h describes the method. */
#include "engine/recovery/clears.h"

#define STEPS_PER_OBJECT 128u /* of a walk, for which each added object pays */
#define BUCKET_BYTES     64u

struct walk {
    struct goblin *store;
    const struct gb_clears *clears;
};

static void remove_if_cleared(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    const struct walk *walk = arg;
    unsigned lane = gb_store_lane(walk->store, gb_item_key(item), gb_item_key_len(item))->number;
    if (atomic_load(&item->sequence) < walk->clears->lanes[lane].before) {
        gb_store_forget_locked(walk->store, locked, item);
    }
}

void gb_clears_init(struct gb_clears *clears, const struct goblin *store)
{
    for (unsigned i = 0; i < GB_LANES_MAX; i++) {
        clears->lanes[i] = (struct gb_lane_clear){.objects = gb_catalog_count(store)};
    }
}

bool gb_clears_apply(struct gb_clears *clears, struct goblin *store)
{
    const struct gb_clears noted = *clears;
    bool any = false;
    for (unsigned i = 0; i < store->lane_count; i++) {
        if (clears->lanes[i].before != 0) {
            clears->lanes[i] = (struct gb_lane_clear){.before = 0};
            any = true;
        }
    }
    if (any) {
        gb_catalog_walk(store, remove_if_cleared, &(struct walk){store, &noted});
    }
    return any;
}

static uint64_t walk_steps(const struct goblin *store)
{
    return gb_index_bytes(store->index) / BUCKET_BYTES + gb_catalog_count(store);
}

void gb_clears_note(struct gb_clears *clears, struct goblin *store, unsigned lane,
                    const struct gb_record *record)
{
    struct gb_lane_clear *clear = &clears->lanes[lane];
    clear->objects += record->type == GB_RECORD_PUT;
    if (record->type == GB_RECORD_CLEAR) {
        clear->before = gb_max(clear->before, record->sequence);
    }
    if (clear->before != 0 && clear->objects * STEPS_PER_OBJECT >= walk_steps(store)) {
        (void)gb_clears_apply(clears, store);
    }
}
