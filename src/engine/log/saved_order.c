/*
 * Records which ordered changes are known to survive a kill of the process. *Ordered changes*
 * (order.h) have rising numbers, and recovery normally rejects one if the previous one is missing.
 * By default, buffered changes are *saved* in the file BLOCKS, and this file
 * writes two numbers there: the first and the last of a range of changes that have all been saved.
 *
 * Recovery uses the range to tell a damaged change from one that was never saved. For example, if
 * the range is 100 to 200 and change 150 is missing after a kill, then 150 was damaged, and the
 * changes after it are still accepted.
 *
 * goblin_list_changes extends the range. It starts again at each open, and whenever written data
 * may have been lost. The lock of the first lane's saved copies (`shadows.lock`) guards it.
 * saved_order.h has the invariants.
 */
#include "engine/log/saved_order.h"

#include <endian.h>

#include "engine/format/format_shadow.h"

/* Writes one number to the file BLOCKS, and returns whether that has succeeded. */
static bool write_word(struct goblin *store, uint64_t position, uint64_t value)
{
    const uint64_t word = htole64(value);
    return store->pending.blocks.file != NULL &&
           gb_blocks_file_write(store, position, &word, sizeof(word));
}

/* Empties the range by moving its start past all existing changes. `has_range` shows whether the
 * file has the current start; if not, gb_saved_order_extend writes the start before the end. */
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
    if (store->options.lose_writes_on_kill || batch <= atomic_load(&blocks->last_saved)) {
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
