/* Evicts by age during an open. oldest.h describes the method. */
#include "engine/recovery/oldest.h"

#include <stdlib.h>

#include "base/assert.h"
#include "engine/core/budget.h"
#include "engine/recovery/renewals.h"
#include "engine/util/compare.h"

#define EVICTED_SHARE 8u

struct sequences {
    unsigned count;
    uint64_t list[GB_CATALOG_SAMPLES];
};

static void add_sequence(void *arg, const struct gb_item *item, double weight)
{
    (void)weight;
    struct sequences *sequences = arg;
    if (sequences->count < GB_CATALOG_SAMPLES) {
        sequences->list[sequences->count++] = atomic_load(&item->sequence);
    }
}

static void evict_if_old(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    struct goblin *store = arg;
    if (atomic_load(&item->sequence) <= store->budget.overflow.evicted_sequence) {
        gb_evict_locked(store, locked, item, GOBLIN_EVICTION_RAM);
    }
}

bool gb_oldest_evict(struct goblin *store)
{
    GB_DEV_ASSERT(!store->cleaner.running);
    struct sequences sample = {.count = 0};
    if (gb_evict_is_enabled(store)) {
        gb_catalog_sample(store, add_sequence, &sample);
    }
    if (sample.count == 0) {
        return false;
    }
    qsort(sample.list, sample.count, sizeof(sample.list[0]), gb_compare_u64);
    uint64_t sequence = sample.list[sample.count / EVICTED_SHARE];
    GB_ASSERT(sequence > store->budget.overflow.evicted_sequence);
    store->budget.overflow.evicted_sequence = sequence;
    gb_catalog_warn_full(store);
    for (unsigned lane = 0; lane < store->lane_count; lane++) {
        gb_pending_file_raise(store, lane, sequence);
    }
    gb_catalog_walk(store, evict_if_old, store);
    gb_catalog_compact(store);
    return true;
}

static bool leaves_buffers(const struct goblin *store)
{
    return gb_budget_barely_fits(store, GB_BUFFERS_OF_CLEANER_TOO, 0);
}

void gb_oldest_evict_for_reserves(struct goblin *store)
{
    if (!gb_evict_is_enabled(store)) {
        return;
    }
    if (gb_key_limit_fill(store) > 1) {
        gb_renewals_finish(store);
    }
    if (!leaves_buffers(store)) {
        gb_catalog_compact(store);
        while (!leaves_buffers(store) && gb_oldest_evict(store)) {
        }
        (void)gb_residency_shrink(store, 0, UINT64_MAX);
        gb_pending_file_sync_horizons(store);
    }
    gb_key_limit_start(store);
}
