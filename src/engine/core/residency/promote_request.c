/*
 * Frees memory in the background for one frequently read object at a time, so that it can be
 * *promoted*, that is, held in RAM completely (ADR 33).
 *
 * Terms: The *arena* is the memory for keys and values, and is divided into blocks. Each object has
 * an *item* there, with its key and some of its bytes. The *clock hand* is a cursor that frees a
 * block by walking its items: it shortens those of little *worth* (device time saved per byte of
 * RAM), and the other bytes *survive*. A *demand* tells the hand what it may cut.
 *
 * Problem: Promoting a large object may require freeing megabytes, which is too slow for a read on
 * an event loop.
 *
 * Method: The read records a *promotion request* for a number of blocks, and returns. The store's
 * maintenance thread then moves the clock hand and shortens items that are worth less than the
 * object. Other promotions leave the requested blocks free, and the object's next read takes them.
 *
 * Invariants: There is at most one request, and it changes only under the residency lock. A request
 * expires after EXPIRY_MS, or when too many bytes have proved more valuable than the object. For
 * example, a request for 3 blocks is given up once more than 8 × (3 + 1) blocks of bytes have
 * survived.
 */
#include "base/assert.h"
#include "engine/core/residency/residency_internal.h"
#include "engine/core/store.h"

#define EXCLUSIVE_MS    1000  /* age at which another object may replace the request */
#define EXPIRY_MS       10000 /* age at which the requested memory is open to all again */
#define SURVIVOR_FACTOR 8u    /* give up when this many times the requested bytes have survived */
#define BLOCKS_PER_TICK 32u   /* limits one call: the maintenance thread has other work too */

static int64_t request_age_ms(struct goblin *store)
{
    int64_t age = gb_store_now_ms(store) - store->residency.promote_request.made_ms;
    return age < 0 ? EXPIRY_MS : age; /* negative: the clock was set back */
}

/* Returns whether a new request may be made: there is none, or it is old enough to be replaced. */
bool gb_promote_request_is_vacant(struct goblin *store)
{
    GB_ASSERT_LOCKED(&store->residency.lock);
    return !store->residency.promote_request.made || request_age_ms(store) >= EXCLUSIVE_MS;
}

void gb_promote_request_make(struct goblin *store, uint64_t hash, uint32_t blocks,
                             const struct gb_demand *demand)
{
    GB_ASSERT_LOCKED(&store->residency.lock);
    struct gb_promote_request *request = &store->residency.promote_request;
    request->made = true;
    request->hash = hash;
    request->demand = *demand;
    request->made_ms = gb_store_now_ms(store);
    request->survivor_limit_bytes =
        (int64_t)SURVIVOR_FACTOR * (blocks + 1) * store->arena.block_bytes;
    atomic_store(&request->blocks, blocks);
    gb_store_wake(store, GB_MAINTENANCE);
}

bool gb_promote_request_is_for(const struct goblin *store, uint64_t hash)
{
    GB_ASSERT_LOCKED(&store->residency.lock);
    const struct gb_promote_request *request = &store->residency.promote_request;
    return atomic_load(&request->blocks) > 0 && request->hash == hash;
}

void gb_promote_request_end(struct goblin *store)
{
    GB_ASSERT_LOCKED(&store->residency.lock);
    GB_DEV_ASSERT(store->residency.promote_request.made);
    store->residency.promote_request.made = false;
    atomic_store(&store->residency.promote_request.blocks, 0);
}

/* Moves the clock hand to the end of one block on behalf of the request. Returns false if there is
 * nothing to do now: the request has ended, enough memory is free, or no block can be walked. */
static bool walk_for_request(struct goblin *store)
{
    GB_ASSERT_LOCKED(&store->residency.lock);
    struct gb_residency *residency = &store->residency;
    struct gb_promote_request *request = &residency->promote_request;
    if (request->survivor_limit_bytes < 0 || request_age_ms(store) >= EXPIRY_MS) {
        /* The request expires. `made` stays set, so no new request is accepted until this one is
         * EXCLUSIVE_MS old. */
        atomic_store(&request->blocks, 0);
    }
    if (atomic_load(&request->blocks) == 0 ||
        gb_arena_available(&store->arena) >= gb_residency_reserve(store)) {
        return false;
    }
    const struct gb_demand demand = request->demand;
    uint32_t freed = 0;
    if (gb_residency_step(store, &demand, &freed) == GB_STEP_NOTHING) {
        return false;
    }
    gb_residency_finish_block(store, &demand);
    /* A *span* is the separate memory of an object that is larger than a block. The hand never
     * copies one, so a surviving span counts as one block at most. */
    request->survivor_limit_bytes -=
        (int64_t)gb_min(residency->walked_kept, store->arena.block_bytes);
    return true;
}

/* The maintenance thread calls this in each *tick*, a pass over its pending work.
 * gb_residency_release frees a walked block once no reader uses it. */
void gb_residency_serve_promote_request(struct goblin *store)
{
    struct gb_residency *residency = &store->residency;
    for (unsigned i = 0; i < BLOCKS_PER_TICK; i++) {
        if (atomic_load(&residency->promote_request.blocks) == 0) {
            return;
        }
        (void)pthread_mutex_lock(&residency->lock);
        bool walked = walk_for_request(store);
        (void)pthread_mutex_unlock(&residency->lock);
        if (!walked) {
            return;
        }
        gb_residency_release(store);
    }
    /* The request may need more blocks: continue in the next tick, without a pause. */
    gb_store_wake(store, GB_MAINTENANCE);
}
