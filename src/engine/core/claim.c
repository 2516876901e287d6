/* Residency, the claim: the keeper frees memory for one hot object at a time (ADR 33). */
#include "engine/core/residency_internal.h"
#include "engine/core/store.h"

#define SOLE_MS       1000  /* until another object may claim */
#define HELD_MS       10000 /* until the memory is free for all again */
#define PATIENCE      8u    /* times the bytes wanted may survive before the claim is given up */
#define BLOCKS_A_TURN 32u   /* the keeper has other work too */

static int64_t age_ms(struct goblin *store)
{
    int64_t age = gb_store_now_ms(store) - store->residency.claim.made_ms;
    return age < 0 ? HELD_MS : age; /* the clock was set back */
}

bool gb_ram_claim_is_vacant(struct goblin *store)
{
    return !store->residency.claim.made || age_ms(store) >= SOLE_MS;
}

void gb_ram_claim_make(struct goblin *store, uint64_t hash, uint32_t blocks,
                       const struct gb_demand *demand)
{
    struct gb_ram_claim *claim = &store->residency.claim;
    claim->made = true;
    claim->hash = hash;
    claim->demand = *demand;
    claim->made_ms = gb_store_now_ms(store);
    claim->patience_bytes = (int64_t)PATIENCE * (blocks + 1) * store->arena.block_bytes;
    atomic_store(&claim->blocks, blocks);
    gb_store_wake(store, GB_MAINTENANCE);
}

bool gb_ram_claim_is_of(const struct goblin *store, uint64_t hash)
{
    const struct gb_ram_claim *claim = &store->residency.claim;
    return atomic_load(&claim->blocks) > 0 && claim->hash == hash;
}

void gb_ram_claim_end(struct goblin *store)
{
    store->residency.claim.made = false;
    atomic_store(&store->residency.claim.blocks, 0);
}

/* Walks to the end of a block. False: nothing more is to be done for now. */
static bool walk_for_claim(struct goblin *store)
{
    struct gb_residency *residency = &store->residency;
    struct gb_ram_claim *claim = &residency->claim;
    if (claim->patience_bytes < 0 || age_ms(store) >= HELD_MS) {
        atomic_store(&claim->blocks, 0); /* it stays made, so the next one has to wait */
    }
    if (atomic_load(&claim->blocks) == 0 ||
        gb_arena_available(&store->arena) >= gb_residency_reserve(store)) {
        return false;
    }
    enum gb_step step = GB_STEP_DEAD;
    while (step != GB_STEP_BLOCK) {
        uint32_t freed = 0;
        step = gb_residency_step(store, &claim->demand, &freed);
        if (step == GB_STEP_NOTHING) {
            return false;
        }
    }
    /* A span is not moved, so one that survives costs no more than a block. */
    claim->patience_bytes -= (int64_t)gb_min(residency->walked_kept, store->arena.block_bytes);
    return true;
}

void gb_residency_serve_claim(struct goblin *store)
{
    struct gb_residency *residency = &store->residency;
    for (unsigned i = 0; i < BLOCKS_A_TURN; i++) {
        if (atomic_load(&residency->claim.blocks) == 0) {
            return;
        }
        (void)pthread_mutex_lock(&residency->lock);
        bool walked = walk_for_claim(store);
        (void)pthread_mutex_unlock(&residency->lock);
        if (!walked) {
            return;
        }
        gb_residency_release(store);
    }
    gb_store_wake(store, GB_MAINTENANCE);
}
