/*
 * Keeps the two stores of a resize within one memory limit.
 *
 * Problem: The keys of the old store may fill the memory, and they are needed until the copy ends.
 * The new store cannot hold them a second time.
 *
 * Method: Both stores are opened with the whole limit, and the new one is charged for the memory of
 * the old. If the keys do not fit in the rest, the new store *sheds* them: whenever they take an
 * arena block, it syncs its log and empties its index. Each key is put once, so no put needs an
 * earlier one. After the old store is closed, recovery builds the new index from the log.
 *
 * Invariants: A shedding store cannot know which records are live. It therefore moves none, and
 * writes no checkpoint; a cache still evicts its oldest segments. Only durable objects are shed.
 */
#include "base/explain.h"
#include "engine/core/memory/budget.h"
#include "engine/recovery/needed_memory.h"
#include "engine/resize/resize.h"
#include "engine/util/memory_shares.h"

#define KEY_BLOCKS   2u           /* for the keys that a shedding store holds, and their slack */
#define BUFFER_BYTES (2 * GB_MIB) /* for reading the old store */
#define KEY_BYTES    64u          /* memory of an object without its key and extents, at most */

/* Returns the least memory in which the new store works, beside its accounts. */
static uint64_t working_bytes(const struct goblin *to)
{
    return to->budget.plan.working_bytes + (uint64_t)KEY_BLOCKS * to->arena.block_bytes;
}

/* Charges the new store for up to `bytes`, and returns that memory to the system. */
static void charge(struct goblin *to, uint64_t bytes)
{
    uint64_t spare = gb_budget_remaining_after(to, -(int64_t)working_bytes(to));
    bytes = gb_min(bytes, spare);
    (void)gb_budget_take(to, GB_ACCOUNT_LOANS, bytes, UINT64_MAX);
    gb_arena_trim(&to->arena, 0);
}

static void begin_shedding(struct goblin *to)
{
    if (to->cleaning.shed.active) {
        return;
    }
    to->cleaning.shed.active = true;
    to->keeps_keys = true;
    /* It has no readers, and only a cache's cleaner has work. */
    struct gb_reserves reserves = to->budget.plan.reserves;
    reserves.read = 1; /* 0 would mean that the store has no reserves */
    if (to->options.mode != GOBLIN_MODE_CACHE) {
        reserves.other = 0;
    }
    gb_budget_reserve(to, reserves);
}

static void forget_item(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    gb_store_forget_locked(arg, locked, item);
}

int gb_resize_shed(struct gb_copy_job *copy)
{
    struct goblin *to = copy->to;
    int rc = goblin_sync(to);
    if (rc >= 0) {
        copy->shed_objects += gb_catalog_count(to);
        copy->shed_parts += goblin_group_count_parts(to);
        atomic_fetch_add(&to->cleaning.shed.bytes, gb_segments_live_bytes(&to->segments));
        gb_catalog_walk(to, forget_item, to);
        copy->key_bytes = 0;
    }
    return rc < 0 ? rc : 0;
}

int gb_resize_count_key(struct gb_copy_job *copy, size_t key_len, uint64_t size)
{
    const struct goblin *to = copy->to;
    copy->key_bytes += KEY_BYTES + key_len + size / to->options.write_block_bytes * GB_EXTENT_SIZE;
    bool due = to->cleaning.shed.active && copy->key_bytes >= to->arena.block_bytes;
    return due ? gb_resize_shed(copy) : 0;
}

int gb_resize_yield_memory(struct gb_copy_job *copy)
{
    struct goblin *to = copy->to;
    if (gb_catalog_key_bytes(to) <= gb_memory_share(GB_MEMORY_RESUMED_KEYS, to->budget.total)) {
        return 0;
    }
    begin_shedding(to);
    int rc = gb_resize_shed(copy);
    gb_catalog_trim(to);
    charge(to, UINT64_MAX);
    return rc;
}

int gb_resize_check_memory(const struct gb_copy_job *copy, struct goblin_error *error)
{
    const struct goblin *to = copy->to;
    uint64_t needed =
        gb_catalog_key_bytes(copy->from) + atomic_load(&to->budget.other) + working_bytes(to);
    /* The estimate is generous, so it must not refuse keys that fitted beside tables as large. */
    uint64_t growth =
        (uint64_t)(to->segments.count - gb_min(to->segments.count, copy->from->segments.count)) *
        sizeof(struct gb_segment);
    if (to->options.mode == GOBLIN_MODE_CACHE || needed <= to->budget.total ||
        growth < to->arena.block_bytes) {
        return 0;
    }
    char amount[GB_UNITS_TEXT];
    return gb_explain_fail(
        error, -ENOMEM,
        "the keys do not fit beside the larger table of segments: " GB_EXPLAIN_MEMORY "%s",
        gb_needed_memory_format(amount, to, copy->from));
}

void gb_resize_share_memory(const struct gb_copy_job *copy)
{
    struct goblin *to = copy->to;
    struct goblin_stats old;
    /* The old store takes no more blocks, so the rest of its last huge page can go too. */
    atomic_store(&copy->from->arena.allowed, atomic_load(&copy->from->arena.used));
    gb_arena_trim(&copy->from->arena, 0);
    goblin_stats(copy->from, &old);
    uint64_t bytes = old.memory_used_bytes + BUFFER_BYTES;
    uint64_t key_bytes = gb_catalog_key_bytes(copy->from) + gb_catalog_key_bytes(to);
    uint64_t left = gb_budget_remaining_after(to, -(int64_t)(bytes + working_bytes(to)));
    if (key_bytes > gb_max(gb_memory_share(GB_MEMORY_RESIZE_KEYS, left), to->arena.block_bytes)) {
        begin_shedding(to);
    }
    charge(to, bytes);
}
