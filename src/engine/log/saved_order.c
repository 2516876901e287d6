/*
 * Writes two numbers to the file BLOCKS: the first and the last batch number of the ordered changes
 * (order.h) that are known to survive a kill of the process. Recovery uses this range to tell a
 * damaged change from one that was never saved. goblin_list_changes extends the range, and it
 * starts again at each open and whenever written data may have been lost. saved_order.h gives the
 * reasons.
 */
#include "engine/log/saved_order.h"

#include <endian.h>

#include "engine/format/format_shadow.h"

static bool write_word(struct goblin *store, uint64_t position, uint64_t value)
{
    const uint64_t word = htole64(value);
    return store->pending.blocks.file != NULL &&
           gb_blocks_file_write(store, position, &word, sizeof(word));
}

void gb_saved_order_restart(void *store)
{
    struct goblin *own = store;
    struct gb_blocks_file *blocks = &own->pending.blocks;
    (void)pthread_mutex_lock(&own->lanes[0].shadows.lock);
    blocks->first_saved = atomic_load(&own->sequence) + 1;
    if (blocks->has_range) {
        blocks->has_range = write_word(own, GB_SAVED_FIRST_AT, blocks->first_saved);
    }
    (void)pthread_mutex_unlock(&own->lanes[0].shadows.lock);
}

void gb_saved_order_extend(struct goblin *store, uint64_t batch)
{
    struct gb_blocks_file *blocks = &store->pending.blocks;
    if (!store->options.kill_safe || batch <= atomic_load(&blocks->last_saved)) {
        return;
    }
    (void)pthread_mutex_lock(&store->lanes[0].shadows.lock);
    if (batch > atomic_load(&blocks->last_saved)) {
        if (!blocks->has_range) {
            blocks->has_range = write_word(store, GB_SAVED_FIRST_AT, blocks->first_saved);
        }
        if (blocks->has_range) {
            (void)write_word(store, GB_SAVED_LAST_AT, batch);
        }
        atomic_store(&blocks->last_saved, batch);
    }
    (void)pthread_mutex_unlock(&store->lanes[0].shadows.lock);
}
