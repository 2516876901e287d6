/*
 * Removes evicted objects from the index, counts them, and reports them to the callback that the
 * application has set with goblin_watch_evictions. The callers choose which objects to evict. An
 * object's *item* is its entry in the index. The functions whose names end in `_locked` need the
 * lock of the item's bucket, so an eviction is reported before its key can get a newer value.
 *
 * The file also tells its callers what the store's mode allows. A cache may evict any object, a
 * volatile store only objects with an expiry, and store mode none. The objects that a volatile
 * store must keep are called *lasting*. While `keeps_keys` is set, as it is for the target of a
 * resize, nothing is evicted for lack of RAM. evict.h describes each function.
 */
#include "engine/core/residency/evict.h"

#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/parts.h"
#include "engine/core/memory/budget.h"
#include "engine/core/store.h"

/* The largest struct goblin_info that a binding for another release may have, in bytes. */
#define INFO_SIZE_MAX 1024u

void gb_evict_init(struct gb_evictions *evictions)
{
    (void)pthread_mutex_init(&evictions->lock, NULL);
    gb_key_limit_init(&evictions->key_limit);
}

void gb_evict_fini(struct gb_evictions *evictions)
{
    free((void *)evictions->recent_misses.slots);
    gb_key_limit_fini(&evictions->key_limit);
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

void goblin_watch_evictions(struct goblin *store, goblin_evicted_fn evicted, void *arg)
{
    goblin_watch_evictions_sized(store, evicted, arg, sizeof(struct goblin_info));
}

/* Calls the callback of a binding that was written for another release. struct goblin_eviction
 * embeds a struct goblin_info, whose size may differ, so the fields after it are moved. */
static void call_resized(const struct gb_evictions *evictions, const struct goblin_eviction *native)
{
    union {
        struct goblin_eviction eviction;
        unsigned char bytes[sizeof(*native) + INFO_SIZE_MAX];
    } converted = {.bytes = {}};
    size_t before = offsetof(struct goblin_eviction, info);
    size_t after = before + sizeof(native->info);
    memcpy(converted.bytes, native, before + gb_min(evictions->info_size, sizeof(native->info)));
    memcpy(converted.bytes + before + evictions->info_size, (const unsigned char *)native + after,
           sizeof(*native) - after);
    evictions->evicted(evictions->arg, &converted.eviction);
}

/* Calls the eviction callback, if there is one. The lock is held during the call, so a thread that
 * has replaced the callback knows that the old one is no longer running. */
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

bool gb_evict_serves_memory(const struct goblin *store)
{
    return store->options.mode != GOBLIN_MODE_STORE && !store->keeps_keys;
}

uint64_t gb_evict_count_candidates(const struct goblin *store)
{
    if (store->options.mode == GOBLIN_MODE_STORE) {
        return 0;
    }
    if (store->options.mode == GOBLIN_MODE_VOLATILE) {
        return gb_groups_count_expiring(&store->groups);
    }
    return gb_catalog_count(store);
}

double gb_evict_lasting_share(const struct goblin *store)
{
    GB_DEV_ASSERT(store->options.mode == GOBLIN_MODE_VOLATILE);
    const uint64_t lasting = atomic_load(&store->evictions.lasting_key_bytes);
    const uint64_t all = lasting + atomic_load(&store->evictions.evictable_key_bytes);
    return all > 0 ? (double)lasting / (double)all : 1;
}

/* Allocates the table of the keys that gets have recently missed. Its size is a power of two. */
int gb_evict_remember_misses(struct goblin *store)
{
    struct gb_recent_misses *misses = &store->evictions.recent_misses;
    const uint32_t count = store->budget.plan.recent_misses;
    if (count == 0) {
        return 0;
    }
    misses->slots = calloc(count, sizeof(*misses->slots));
    if (misses->slots == NULL) {
        return -ENOMEM;
    }
    misses->mask = count - 1;
    gb_budget_charge(store, GB_ACCOUNT_OTHER, count * sizeof(*misses->slots));
    return 0;
}

/* Returns the initial *heat* of an object with a new key: its encoded access count, which decides
 * whether a cache keeps it. If no get has recently missed the key, the object is *unasked*. It is
 * probably an upload that will be read only once, so its first read does not protect it from
 * eviction. A *part*, a hidden object with a piece of a large value (base/parts.h), is never
 * unasked: no get misses it beforehand, but it must last as long as the rest of the value. */
uint8_t gb_evict_heat_of_new_key(const struct goblin *store, struct goblin_slice key, uint64_t hash)
{
    const bool is_asked =
        gb_recent_misses_has(&store->evictions.recent_misses, hash) || gb_parts_slot_of(key) >= 0;
    return (uint8_t)(is_asked ? 0 : GB_HEAT_UNASKED);
}

/* Removes the item from the index, and records why it has left, so that the statistics can explain
 * later misses of its key. If the object has expired, that takes the place of `cause`. */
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
    bool existed = gb_catalog_remove_locked(store, locked, item);
    if (!existed) {
        /* A clear has overtaken the removal, and the cause above may have replaced the clear's. */
        gb_cleared_note_departure(store, hash);
    }
    return existed;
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
    gb_counters_add_shared(&store->counters, counters[cause], 1);
    struct goblin_info info;
    gb_item_describe(item, &info);
    if (gb_parts_is_part(gb_item_key_slice(item), info.marks, info.flags)) {
        gb_counters_add_shared(&store->counters, GB_COUNT_tables_evicted, 1);
    }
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
