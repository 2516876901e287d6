/* Drops items from the arena on behalf of a test. */
#include "lib/stubs.h"

#include "engine/core/store.h"

static void drop_item(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    struct goblin *store = arg;
    const struct gb_shape bare = gb_shape_of(item, 0);
    if (!gb_catalog_needs_item(store, &bare) && !gb_item_ram_only(item)) {
        gb_catalog_drop_item_locked(store, locked, item);
    }
}

void gb_stubs_drop_items(struct goblin *store)
{
    uint64_t cursor = 0;
    while (store->packed != NULL) {
        gb_index_scan_bucket(store->index, &cursor, drop_item, store);
        if (cursor == 0) {
            return;
        }
    }
}
