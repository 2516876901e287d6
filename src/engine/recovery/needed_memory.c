/* Estimates the memory that a store needs. needed_memory.h describes the method. */
#include "engine/recovery/needed_memory.h"

#include "base/assert.h"
#include "base/explain.h"
#include "engine/core/catalog/packed.h"
#include "engine/core/memory/budget.h"
#include "engine/disk/config.h"
#include "engine/disk/drive.h"

#define SAMPLE_BITS_MAX 40u
#define MARGIN          16u /* keys count 1/16 more, for the error of the sample */
#define PRECISION       64u /* each limit that is tried is 1/64 above the last */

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

/* ---- the amount ------------------------------------------------------------------------------ */

/* A store, and the keys that it should hold. */
struct need {
    const struct goblin *store;
    bool chooses_lanes; /* it is yet to be created, with the default lanes for its memory */
    uint64_t count;
    struct gb_key_memory keys; /* without the hash table */
};

/* Returns the amount for all keys of `holder`, with a margin, from that for its sample. */
static uint64_t scale_up(const struct goblin *holder, uint64_t amount)
{
    amount <<= holder->budget.overflow.sample_bits;
    return amount + amount / MARGIN;
}

static struct need measure_keys(const struct goblin *store, const struct goblin *holder)
{
    uint64_t items = gb_catalog_fixed_arena_bytes(holder);
    uint64_t expiries = gb_catalog_expiry_reserve_bytes(holder);
    uint64_t tree = 0;
    if (holder->packed != NULL) {
        tree = gb_catalog_key_bytes(holder) - gb_memory_plan_with_extents_slack(items);
        expiries = gb_packed_expiry_reserve_bytes(holder, tree);
    }
    return (struct need){
        .store = store,
        .count = scale_up(holder, gb_catalog_count(holder)),
        .keys = {.item_bytes = scale_up(holder, items),
                 .tree_bytes = scale_up(holder, tree),
                 .expiry_bytes = scale_up(holder, expiries)},
    };
}

/* The store's write blocks may have been set by an option, so they are not made smaller. */
static struct gb_memory_plan plan_for(const struct need *need, uint64_t memory_bytes)
{
    const struct goblin *store = need->store;
    struct goblin_options options = store->options;
    options.memory_bytes = memory_bytes;
    options.write_block_bytes = 0;
    if (need->chooses_lanes) {
        options.lanes = 0;
    }
    gb_config_resolve(&options);
    options.write_block_bytes =
        (uint32_t)gb_max(options.write_block_bytes, store->options.write_block_bytes);
    return gb_memory_plan_make(&options, &store->budget.geometry);
}

static bool suffices(const struct need *need, uint64_t memory_bytes)
{
    const struct gb_memory_plan plan = plan_for(need, memory_bytes);
    struct gb_key_memory keys = need->keys;
    keys.table_bytes = need->count * GB_SLOT_BYTES;
    if (plan.packed && need->count > 0) {
        /* The warmer fills the other memory with items, and none is smaller than its entry. */
        uint64_t taken = gb_min(memory_bytes, plan.tables_bytes + keys.tree_bytes);
        keys.table_bytes = gb_memory_plan_packed_table_bytes(
            need->count, keys.tree_bytes / need->count, memory_bytes - taken);
    }
    return gb_memory_plan_allows_tables(&plan, plan.tables_bytes) &&
           gb_memory_plan_holds(&plan, &keys, plan.reserves.read);
}

static uint64_t next_limit(uint64_t bytes)
{
    return gb_align_up(bytes + bytes / PRECISION, GB_MIB);
}

/* Writes the limit that the user should set. Blocks double at certain limits, so a higher limit can
 * hold fewer keys. The search thus continues until all limits up to twice its result suffice. */
static const char *format_advice(char text[GB_UNITS_TEXT], const struct need *need)
{
    const struct goblin_options *options = &need->store->options;
    uint64_t advice = gb_align_up(options->memory_bytes + 1, GB_MIB);
    for (uint64_t bytes = advice; bytes < 2 * advice; bytes = next_limit(bytes)) {
        if (!suffices(need, bytes)) {
            advice = next_limit(bytes);
        }
    }
    GB_DEV_ASSERT(suffices(need, advice));
    if (options->total_memory != NULL) {
        advice = gb_align_up(options->total_memory(options->total_memory_arg, advice), GB_MIB);
    }
    return gb_units_format_size_exact(text, GB_UNITS_TEXT, advice);
}

const char *gb_needed_memory_format(char text[GB_UNITS_TEXT], const struct goblin *store,
                                    const struct goblin *holder)
{
    const struct need need = measure_keys(store, holder);
    return format_advice(text, &need);
}

/* ---- messages -------------------------------------------------------------------------------- */

void gb_needed_memory_explain(struct goblin *store, struct goblin_error *error)
{
    char keys[GB_UNITS_TEXT];
    char bytes[GB_UNITS_TEXT];
    gb_explain_set(
        error, "the memory is too small for the store's keys, about %s: " GB_EXPLAIN_MEMORY "%s%s",
        gb_units_format_count(keys, sizeof(keys),
                              gb_catalog_count(store) << store->budget.overflow.sample_bits),
        gb_needed_memory_format(bytes, store, store), gb_catalog_memory_advice(store));
}

void gb_needed_memory_explain_tables(struct goblin *store, bool has_default_lanes,
                                     struct goblin_error *error)
{
    bool is_new = gb_drives_epoch(store->drives, store->drive_count) == 0;
    const struct need need = {.store = store, .chooses_lanes = is_new && has_default_lanes};
    char limit[GB_UNITS_TEXT];
    char bytes[GB_UNITS_TEXT];
    gb_explain_set(error, "memory %s " GB_EXPLAIN_TABLES,
                   gb_units_format_size_exact(limit, sizeof(limit), store->budget.total),
                   format_advice(bytes, &need));
}

void gb_needed_memory_warn(struct goblin *store)
{
    /* The ordered set gives way to keys and readers. */
    const uint64_t memory_bytes =
        gb_budget_remaining_bytes(store) + gb_ordered_bytes(&store->ordered);
    if (gb_evict_is_enabled(store) || gb_catalog_count(store) == 0 ||
        gb_catalog_keys_fit(store, memory_bytes, GB_KEYS_PRESENT)) {
        return;
    }
    char bytes[GB_UNITS_TEXT];
    gb_store_log(store, GOBLIN_LOG_WARN,
                 "the keys leave too little memory, so new keys and readers may be refused: the "
                 "store needs a limit of %s",
                 gb_needed_memory_format(bytes, store, store));
}
