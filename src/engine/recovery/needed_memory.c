/* Estimates the memory that a store needs. needed_memory.h describes the method. */
#include "engine/recovery/needed_memory.h"

#include "base/explain.h"
#include "base/units.h"
#include "engine/core/budget.h"
#include "engine/core/packed.h"
#include "engine/disk/config.h"
#include "engine/gc/relocate.h"
#include "engine/read/reader.h"
#include "engine/util/memory_shares.h"

#define SAMPLE_BITS_MAX 40u
#define MARGIN_SHARE    12u /* for the catalog's slack, and the error of the sample */
#define HASHED_BLOCKS   8u  /* the arena blocks that the catalog needs to work */
#define PACKED_BLOCKS   13u
#define STEP_SHARE      64u /* the precision of the result */

static void drop_if_not_sampled(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    if (!gb_needed_memory_is_sampled(arg, gb_item_key(item), gb_item_key_len(item))) {
        gb_store_forget_locked(arg, locked, item);
    }
}

bool gb_needed_memory_halve_sample(struct goblin *store)
{
    if (store->budget.overflow.sample_bits == SAMPLE_BITS_MAX) {
        return false;
    }
    store->budget.overflow.sample_bits++;
    gb_catalog_walk(store, drop_if_not_sampled, store);
    gb_store_rebudget(store);
    return true;
}

/* Returns whether `memory_bytes` hold `key_bytes` and the reserves of budget.c. Blocks and buffers
 * grow with the memory. */
static bool suffices(struct goblin *store, uint64_t key_bytes, uint64_t memory_bytes)
{
    struct goblin_options options = store->options;
    options.memory_bytes = memory_bytes;
    options.write_block_bytes = 0;
    gb_config_resolve(&options);
    uint64_t write_block = gb_max(options.write_block_bytes, store->options.write_block_bytes);
    uint64_t lanes = gb_max(2 * write_block * store->lane_count,
                            gb_memory_share(GB_MEMORY_WRITE_BLOCKS, memory_bytes));
    uint64_t tables = atomic_load(&store->budget.other);
    uint64_t cleaner =
        gb_max(store->budget.plan.reserves.other,
               gb_min(gb_memory_share(GB_MEMORY_READ_AHEAD, memory_bytes), 4 * GB_MIB));
    uint64_t buffers = lanes + 3 * write_block + cleaner + gb_reader_default_bytes(store);
    uint64_t block = gb_config_arena_block_bytes(&options);
    uint64_t other = buffers + HASHED_BLOCKS * block;
    if (options.index == GOBLIN_INDEX_PACKED) {
        uint64_t arena = (2 * (uint64_t)store->lane_count + PACKED_BLOCKS) * block;
        other =
            gb_max(buffers + PACKED_BLOCKS * block,
                   lanes + gb_max(arena, gb_memory_share(GB_MEMORY_PACKED_ARENA, memory_bytes)));
    }
    other += options.kill_safe ? lanes : 0; /* the twins of the write blocks */
    return key_bytes + tables + other <= memory_bytes && 2 * (lanes + tables) <= memory_bytes;
}

/* Returns a limit, in whole MiB, with which the store opens and takes new keys. */
static uint64_t needed_bytes(struct goblin *store)
{
    uint64_t key_bytes = gb_catalog_key_bytes(store);
    uint64_t items = gb_catalog_fixed_arena_bytes(store) / 4 * 5; /* outside a packed tree */
    key_bytes += store->packed != NULL ? gb_packed_expiry_reserve_bytes(store, key_bytes - items)
                                       : gb_catalog_expiry_reserve_bytes(store);
    key_bytes <<= store->budget.overflow.sample_bits;
    key_bytes += key_bytes / MARGIN_SHARE;
    uint64_t bytes = gb_align_up(gb_max(key_bytes, store->budget.total + 1), GB_MIB);
    while (!suffices(store, key_bytes, bytes)) {
        bytes = gb_align_up(bytes + bytes / STEP_SHARE, GB_MIB);
    }
    return bytes;
}

void gb_needed_memory_explain(struct goblin *store, struct goblin_error *error)
{
    char keys[GB_UNITS_TEXT];
    char bytes[GB_UNITS_TEXT];
    gb_explain_set(
        error, "the memory is too small for the store's keys, about %s: " GB_EXPLAIN_MEMORY "%s%s",
        gb_units_format_count(keys, sizeof(keys),
                              gb_catalog_count(store) << store->budget.overflow.sample_bits),
        gb_units_format_size_exact(bytes, sizeof(bytes), needed_bytes(store)),
        gb_catalog_memory_advice(store));
}

void gb_needed_memory_warn(struct goblin *store)
{
    if (gb_evict_is_enabled(store) || gb_catalog_count(store) == 0 ||
        gb_catalog_keys_fit(store, gb_budget_remaining_bytes(store), GB_KEYS_PRESENT)) {
        return;
    }
    char bytes[GB_UNITS_TEXT];
    gb_store_log(store, GOBLIN_LOG_WARN,
                 "the keys leave too little memory, so new keys and readers may be refused: the "
                 "store needs %s, not counting a server's network memory",
                 gb_units_format_size_exact(bytes, sizeof(bytes), needed_bytes(store)));
}
