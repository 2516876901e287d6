/* Counts evictions, reports them to the application, and chooses the eviction horizon. */
#include "engine/core/evict.h"

#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "engine/core/store.h"
#include "engine/util/steps.h"

#define INFO_SIZE_MAX 1024u
#define OLD_SHARE     8u /* the oldest 1/8 of the objects may be evicted */
#define SAMPLES       64u
#define DEAD_MAX      8u /* dead items that the search for a horizon skips */

void gb_evict_init(struct gb_evictions *evictions)
{
    (void)pthread_mutex_init(&evictions->lock, NULL);
    evictions->oldest_block = evictions->wanted_block = GB_NO_BLOCK;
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

/* The items that the hand is about to walk. */
struct slice {
    uint64_t start; /* places in the arena */
    uint64_t end;
};

/* Returns a sequence number that only the slice's outliers exceed, such as the objects that garbage
 * collection has just moved. */
static uint64_t find_outlier_limit(struct goblin *store, struct slice slice)
{
    uint64_t samples[SAMPLES];
    unsigned count = 0;
    for (uint64_t at = slice.start; at < slice.end;) {
        const struct gb_item *item = gb_arena_item(&store->arena, at);
        gb_steps_count(1, 0);
        /* Take the samples at evenly spaced offsets. */
        if (at - slice.start >= (slice.end - slice.start) * count / SAMPLES) {
            samples[count++] = atomic_load_explicit(&item->sequence, memory_order_relaxed);
        }
        at += gb_item_footprint(item);
    }
    if (count == 0) {
        return 0;
    }
    qsort(samples, count, sizeof(samples[0]), compare_sequences);
    /* Outliers are above the upper quartile by more than twice its distance from the median. */
    uint64_t quartile = samples[count * 3 / 4];
    return quartile + 2 * (quartile - samples[count / 2]);
}

struct criteria {
    uint32_t epoch;
    int64_t now_ms;
    bool spares_none;
};

/* Returns whether the hand would evict the item, if it is live and the horizon has reached it. */
static bool would_evict(const struct criteria *criteria, const struct gb_item *item)
{
    uint8_t heat = atomic_load_explicit(&item->accesses, memory_order_relaxed);
    return gb_evict_is_tiny(item) &&
           (criteria->spares_none || gb_heat_count(heat, criteria->epoch) == 0) &&
           !gb_expired(gb_item_expiry(item), criteria->now_ms);
}

/* Returns the slice's newest item up to `limit` that the hand would evict, or NULL. */
static const struct gb_item *find_newest_victim(struct goblin *store, struct slice slice,
                                                uint64_t limit, const struct criteria *criteria)
{
    const struct gb_item *newest = NULL;
    uint64_t newest_sequence = 0;
    for (uint64_t at = slice.start; at < slice.end;) {
        const struct gb_item *item = gb_arena_item(&store->arena, at);
        uint64_t sequence = atomic_load_explicit(&item->sequence, memory_order_relaxed);
        if (sequence > newest_sequence && sequence <= limit && would_evict(criteria, item)) {
            newest = item;
            newest_sequence = sequence;
        }
        at += gb_item_footprint(item);
    }
    return newest;
}

static bool is_live(struct goblin *store, const struct gb_item *item)
{
    struct gb_locked locked;
    gb_index_lock(store->index,
                  gb_index_hash(store->index, gb_item_key(item), gb_item_key_len(item)), &locked);
    bool live = gb_index_find_place_locked(&locked, gb_arena_place(&store->arena, item));
    gb_index_unlock(&locked);
    return live;
}

struct sequences {
    unsigned count;
    uint64_t list[GB_CATALOG_SAMPLES];
};

static void add_sequence(struct sequences *sequences, uint64_t sequence)
{
    if (sequences->count < GB_CATALOG_SAMPLES) {
        sequences->list[sequences->count++] = sequence;
    }
}

/* Returns the sequence that ends the oldest 1/share, or UINT64_MAX if there is none. */
static uint64_t end_of_oldest(struct sequences *sequences, unsigned share)
{
    qsort(sequences->list, sequences->count, sizeof(uint64_t), compare_sequences);
    return sequences->count > 0 ? sequences->list[sequences->count / share] : UINT64_MAX;
}

/* A sample of the whole catalog. */
struct sample {
    struct criteria criteria;
    const struct gb_item *oldest; /* of the victims; only its address may be used */
    uint64_t oldest_sequence;
    struct sequences victims; /* the objects that the hand would evict */
    struct sequences tiny;    /* those, and the ones that are spared */
};

static void add_to_sample(void *arg, const struct gb_item *item, double weight)
{
    (void)weight;
    struct sample *sample = arg;
    uint64_t sequence = atomic_load_explicit(&item->sequence, memory_order_relaxed);
    if (would_evict(&sample->criteria, item)) {
        add_sequence(&sample->victims, sequence);
        if (sample->oldest == NULL || sequence < sample->oldest_sequence) {
            sample->oldest = item;
            sample->oldest_sequence = sequence;
        }
    }
    if (gb_evict_is_tiny(item)) {
        add_sequence(&sample->tiny, sequence);
    }
}

/* Returns a sequence number that only the oldest objects have reached, among those that the hand
 * would evict. If most have been read, those are new ones. A kill would then drop nearly all, so
 * the limit passes at most half of the objects, and the hand continues until their access counts
 * have fallen. It is sampled again only if the last result is below `wanted`. */
static uint64_t find_old_limit(struct goblin *store, const struct criteria *criteria,
                               uint64_t wanted)
{
    uint64_t *limit = &store->evictions.old_limits[criteria->spares_none];
    if (*limit < wanted) {
        struct sample sample = {.criteria = *criteria};
        gb_catalog_sample(store, add_to_sample, &sample);
        *limit = gb_min(end_of_oldest(&sample.victims, OLD_SHARE), end_of_oldest(&sample.tiny, 2));
        *limit = *limit != UINT64_MAX ? *limit : wanted;
        const struct gb_arena *arena = &store->arena;
        store->evictions.oldest_block =
            sample.oldest != NULL && gb_arena_contains(arena, sample.oldest)
                ? (uint32_t)(gb_arena_place(arena, sample.oldest) >> arena->block_shift)
                : GB_NO_BLOCK;
    }
    return *limit;
}

/* Recovery after a kill drops every object up to the horizon, so the horizon rises only to an
 * object that is about to be evicted, and is among the oldest. The arena's order does not ensure
 * that: garbage collection renews an object's sequence without moving its item, and a checkpoint
 * loads items in the order of their hashes. */
uint64_t gb_evict_choose_horizon(struct goblin *store, uint32_t bytes, enum gb_evict_need need)
{
    const struct gb_residency *residency = &store->residency;
    GB_ASSERT_LOCKED(&residency->lock);
    uint64_t base = (uint64_t)residency->block << store->arena.block_shift;
    uint64_t fill = store->arena.blocks[residency->block].fill;
    const struct slice slice = {base + residency->offset,
                                base + gb_min(fill, (uint64_t)residency->offset + bytes)};
    const struct criteria criteria = {
        .epoch = atomic_load_explicit(&residency->epoch, memory_order_relaxed),
        .now_ms = gb_store_expiry_now_ms(store),
        .spares_none = need >= GB_EVICT_READ_TOO,
    };
    uint64_t limit = find_outlier_limit(store, slice);
    if (need != GB_EVICT_ANY) {
        limit = gb_min(limit, find_old_limit(store, &criteria, limit));
    }
    store->evictions.wanted_block = GB_NO_BLOCK;
    for (unsigned dead = 0; dead < DEAD_MAX; dead++) {
        const struct gb_item *item = find_newest_victim(store, slice, limit, &criteria);
        if (item == NULL) {
            /* The hand has moved the old objects behind newer ones, so it must skip those. */
            store->evictions.wanted_block = store->evictions.oldest_block;
            store->evictions.oldest_block = GB_NO_BLOCK;
            break;
        }
        uint64_t sequence = atomic_load_explicit(&item->sequence, memory_order_relaxed);
        if (is_live(store, item)) {
            return sequence;
        }
        limit = sequence - 1;
    }
    return 0; /* a slice with so many dead items frees enough without evictions */
}

bool gb_evict_is_allowed(const struct goblin *store, const struct gb_item *item)
{
    return atomic_load_explicit(&item->sequence, memory_order_relaxed) <=
           atomic_load_explicit(&store->pending.horizons.of_all, memory_order_acquire);
}

bool gb_evict_spare(const struct goblin *store, struct gb_item *item)
{
    uint32_t epoch = atomic_load_explicit(&store->residency.epoch, memory_order_relaxed);
    uint8_t heat = atomic_load_explicit(&item->accesses, memory_order_relaxed);
    unsigned count = gb_heat_count(heat, epoch);
    if (count > 0) { /* the stored count stays, for eviction from disk */
        atomic_store_explicit(&item->accesses, gb_heat_aged(heat, 1), memory_order_relaxed);
    }
    return count > 0;
}

bool gb_evict_forget_locked(struct goblin *store, struct gb_locked *locked,
                            const struct gb_item *item, enum gb_absence cause)
{
    uint64_t hash = gb_index_hash(store->index, gb_item_key(item), gb_item_key_len(item));
    struct gb_departure departure = {.cause = cause,
                                     .bytes = gb_item_key_len(item) + gb_item_size(item),
                                     .expires_ms = gb_item_expiry(item)};
    if (gb_store_expired(store, departure.expires_ms)) {
        gb_miss_causes_record(&store->evictions.miss_causes, hash, GB_MISS_CAUSE_EXPIRED);
        departure.cause = GB_ABSENCE_EXPIRED;
    } else if (cause == GB_ABSENCE_DELETED && store->evictions.history != NULL) {
        gb_miss_causes_record(&store->evictions.miss_causes, hash, GB_MISS_CAUSE_DELETED);
    }
    gb_key_sample_leave(&store->evictions.sample, hash, &departure);
    return gb_catalog_remove_locked(store, locked, item);
}

void gb_evict_locked(struct goblin *store, struct gb_locked *locked, const struct gb_item *item,
                     enum goblin_eviction_cause cause)
{
    static const enum gb_counter counters[] = {
        [GOBLIN_EVICTION_DISK] = GB_COUNT_left_disk,
        [GOBLIN_EVICTION_RAM] = GB_COUNT_left_ram,
        [GOBLIN_EVICTION_ADMISSION] = GB_COUNT_left_admission,
    };
    static const enum gb_absence absences[] = {
        [GOBLIN_EVICTION_DISK] = GB_ABSENCE_DISK,
        [GOBLIN_EVICTION_RAM] = GB_ABSENCE_MEMORY,
        [GOBLIN_EVICTION_ADMISSION] = GB_ABSENCE_ADMISSION,
    };
    if (!gb_evict_forget_locked(store, locked, item, absences[cause])) {
        return;
    }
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
