/* Counts evictions, reports them to the application, and chooses the eviction horizon. */
#include "engine/core/evict.h"

#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "engine/core/store.h"
#include "engine/util/steps.h"

#define INFO_SIZE_MAX 1024u
#define SAMPLES       64u

void gb_evict_init(struct gb_evictions *evictions)
{
    (void)pthread_mutex_init(&evictions->lock, NULL);
}

void gb_evict_fini(struct gb_evictions *evictions)
{
    (void)pthread_mutex_destroy(&evictions->lock);
}

void goblin_watch_evictions_sized(struct goblin *store, goblin_evicted_fn evicted, void *arg,
                                  size_t info_size)
{
    if (gb_store_is_inherited(store)) {
        return;
    }
    GB_ASSERT(info_size <= INFO_SIZE_MAX);
    struct gb_evictions *evictions = &store->evictions;
    (void)pthread_mutex_lock(&evictions->lock);
    evictions->evicted = evicted;
    evictions->arg = arg;
    evictions->info_size = info_size;
    atomic_store_explicit(&evictions->watched, evicted != NULL, memory_order_relaxed);
    (void)pthread_mutex_unlock(&evictions->lock);
}

/* Calls the callback of an application that was built for another release. struct goblin_eviction
 * embeds a struct goblin_info, whose size may differ, so the fields after it are moved. */
static void call_resized(const struct gb_evictions *evictions, const struct goblin_eviction *native)
{
    union {
        struct goblin_eviction eviction;
        unsigned char bytes[sizeof(*native) + INFO_SIZE_MAX];
    } converted = {.bytes = {0}};
    size_t before = offsetof(struct goblin_eviction, info);
    size_t after = before + sizeof(native->info);
    memcpy(converted.bytes, native, before + gb_min(evictions->info_size, sizeof(native->info)));
    memcpy(converted.bytes + before + evictions->info_size, (const unsigned char *)native + after,
           sizeof(*native) - after);
    evictions->evicted(evictions->arg, &converted.eviction);
}

static void notify_application(struct goblin *store, const struct goblin_eviction *eviction)
{
    struct gb_evictions *evictions = &store->evictions;
    (void)pthread_mutex_lock(&evictions->lock);
    if (evictions->evicted != NULL && evictions->info_size == sizeof(eviction->info)) {
        evictions->evicted(evictions->arg, eviction);
    } else if (evictions->evicted != NULL) {
        call_resized(evictions, eviction);
    }
    (void)pthread_mutex_unlock(&evictions->lock);
}

bool gb_evict_is_enabled(const struct goblin *store)
{
    return store->options.mode == GOBLIN_MODE_CACHE && !store->keeps_keys;
}

static int compare_sequences(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a;
    uint64_t y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

/* Recovery after a kill drops every object up to the horizon, so the horizon should stay low. This
 * function samples the items' sequence numbers and ignores the few that are far newer than the
 * rest, such as those of objects that garbage collection has just moved. */
uint64_t gb_evict_choose_horizon(struct goblin *store, uint32_t bytes)
{
    GB_ASSERT_LOCKED(&store->residency.lock);
    uint32_t block = store->residency.block;
    uint32_t start = store->residency.offset;
    uint64_t base = (uint64_t)block << store->arena.block_shift;
    uint32_t end = (uint32_t)gb_min(store->arena.blocks[block].fill, (uint64_t)start + bytes);
    uint64_t samples[SAMPLES];
    uint64_t newest = 0;
    unsigned count = 0;
    for (uint32_t at = start; at < end;) {
        const struct gb_item *item = gb_arena_item(&store->arena, base + at);
        uint64_t sequence = atomic_load_explicit(&item->sequence, memory_order_relaxed);
        newest = gb_max(newest, sequence);
        gb_steps_count(1, 0);
        /* Take the samples at evenly spaced offsets. */
        if (at - start >= (uint64_t)(end - start) * count / SAMPLES) {
            samples[count++] = sequence;
        }
        at += gb_item_footprint(item);
    }
    if (count == 0) {
        return 0;
    }
    qsort(samples, count, sizeof(samples[0]), compare_sequences);
    /* Outliers are above the upper quartile by more than twice its distance from the median. */
    uint64_t quartile = samples[count * 3 / 4];
    return gb_min(newest, quartile + 2 * (quartile - samples[count / 2]));
}

bool gb_evict_is_allowed(const struct goblin *store, const struct gb_item *item)
{
    return atomic_load_explicit(&item->sequence, memory_order_relaxed) <=
           atomic_load_explicit(&store->pending.horizons.of_all, memory_order_acquire);
}

bool gb_evict_spare(const struct goblin *store, struct gb_item *item)
{
    uint32_t epoch = atomic_load_explicit(&store->residency.epoch, memory_order_relaxed);
    unsigned count =
        gb_heat_count(atomic_load_explicit(&item->accesses, memory_order_relaxed), epoch);
    if (count > 0) {
        atomic_store_explicit(&item->accesses, (uint8_t)((count / 2) << 4 | (epoch & 15u)),
                              memory_order_relaxed);
    }
    return count > 0;
}

void gb_evict_locked(struct goblin *store, struct gb_locked *locked, const struct gb_item *item,
                     enum goblin_eviction_cause cause)
{
    static const enum gb_counter counters[] = {
        [GOBLIN_EVICTION_DISK] = GB_COUNT_left_disk,
        [GOBLIN_EVICTION_RAM] = GB_COUNT_left_ram,
        [GOBLIN_EVICTION_ADMISSION] = GB_COUNT_left_admission,
    };
    gb_store_forget_locked(store, locked, item);
    gb_tally_add_shared(&store->tally, counters[cause], 1);
    if (atomic_load_explicit(&store->evictions.watched, memory_order_relaxed)) {
        /* The item is still readable: the clock hand cannot finish walking its block while the
         * bucket is locked. */
        struct goblin_eviction eviction = {
            .key = {gb_item_key(item), gb_item_key_len(item)},
            .now_ms = gb_store_clock_ms(store),
            .cause = cause,
        };
        gb_item_describe(item, &eviction.info);
        gb_store_export_info(store, &eviction.info);
        notify_application(store, &eviction);
    }
}
