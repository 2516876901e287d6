/* Lends part of the memory budget to the application. */
#include <errno.h>

#include <goblin/goblin.h>

#include "engine/core/memory/budget.h"
#include "engine/core/store.h"
#include "engine/util/memory_shares.h"

/* The borrower frees this much itself. An event loop cannot wait for more. */
#define PROMPT_BYTES (8 * GB_MIB)

enum lend_margin { KEEPS_MARGIN, LENDS_MARGIN };

/* Returns whether the arena can give up `bytes`. A loan must not cause evictions, so it leaves
 * twice the memory of the headers and keys. The arena also keeps at least a quarter of
 * the budget. */
static bool can_spare(struct goblin *store, uint64_t bytes, enum lend_margin margin)
{
    uint64_t headers = gb_catalog_fixed_arena_bytes(store);
    uint64_t capacity = (uint64_t)atomic_load(&store->arena.allowed) * store->arena.block_bytes;
    uint64_t min_bytes = gb_memory_share(GB_MEMORY_NOT_LENT, store->budget.total);
    /* Store mode cannot evict, so it also keeps space for the keys that arrive during the loan. */
    uint64_t needed = store->options.mode == GOBLIN_MODE_CACHE ? gb_max(2 * headers, min_bytes)
                                                               : 2 * headers + min_bytes;
    /* The ordered set is dropped when headers fill three quarters. */
    if (margin == LENDS_MARGIN && store->options.mode != GOBLIN_MODE_CACHE) {
        needed = gb_max(headers / 2 * 3, min_bytes);
    }
    return capacity > needed && capacity - needed >= bytes;
}

static int lend(struct goblin *store, uint64_t bytes, enum lend_margin margin)
{
    if (gb_store_is_inherited(store)) {
        return GOBLIN_EFORKED;
    }
    if (store->options.read_only) {
        return -EROFS;
    }
    uint64_t prompt = gb_min(bytes, PROMPT_BYTES);
    if (!can_spare(store, bytes, margin) ||
        !gb_budget_take(store, GB_ACCOUNT_LOANS, prompt, store->budget.total)) {
        return -ENOMEM;
    }
    gb_budget_charge(store, GB_ACCOUNT_LOANS, bytes - prompt);
    gb_store_rebudget(store);
    gb_store_wake(store, GB_MAINTENANCE);
    return GOBLIN_OK;
}

int goblin_borrow_memory(struct goblin *store, uint64_t bytes)
{
    return lend(store, bytes, KEEPS_MARGIN);
}

int goblin_borrow_margin(struct goblin *store, uint64_t bytes)
{
    return lend(store, bytes, LENDS_MARGIN);
}

void goblin_return_memory(struct goblin *store, uint64_t bytes)
{
    if (gb_store_is_inherited(store)) {
        return;
    }
    gb_budget_refund(store, GB_ACCOUNT_LOANS, gb_min(bytes, atomic_load(&store->budget.lent)));
    gb_store_rebudget(store);
}
