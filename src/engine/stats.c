/*
 * Implements goblin_stats: adds up the counters of the store, its readers and its lanes, and
 * computes the gauges.
 */
#include <goblin/stats.h>

#include <string.h>

#include "base/assert.h"
#include "base/macros.h"
#include "engine/core/store.h"
#include "engine/gc/evictable_parts.h"
#include "engine/gc/victim.h"
#include "engine/index/arena_pins.h"
#include "engine/log/lane_internal.h"
#include "engine/read/reader_internal.h"
#include "engine/recovery/recover.h"
#include "engine/write/write_budget.h"

#define SNAPSHOT_TRIES 64u

static const struct goblin_stats_field fields[] = {
#define COUNTER(name, help) {#name, help, offsetof(struct goblin_stats, name), true},
#define GAUGE(name, help)   {#name, help, offsetof(struct goblin_stats, name), false},
    GOBLIN_STATS(COUNTER, GAUGE)};

const struct goblin_stats_field *goblin_stats_fields(size_t *count)
{
    *count = GB_ARRAY_LEN(fields);
    return fields;
}

static void add_counters(struct goblin_stats *stats, const struct gb_counters *counters)
{
#define GOBLIN_X(name, help) stats->name += gb_counters_get(counters, GB_COUNT_##name);
    GOBLIN_COUNTERS(GOBLIN_X)
#undef GOBLIN_X
}

/* Adds the small resident hits, which readers serve at once and count separately. */
static void add_small_hits(struct goblin_stats *stats, const struct goblin_reader *reader)
{
    uint64_t hits = atomic_load_explicit(&reader->small_hits, memory_order_relaxed);
    uint64_t bytes = atomic_load_explicit(&reader->small_bytes, memory_order_relaxed);
    stats->gets += hits;
    stats->hits += hits;
    stats->hits_resident += hits;
    stats->get_bytes += bytes;
    stats->get_resident_bytes += bytes;
}

/* The argument of count_segment. */
struct segment_counts {
    const struct goblin *store;
    struct goblin_stats *stats;
    uint64_t with_file;   /* free segments that have a file */
    uint64_t unavailable; /* segments that are parked or on a missing drive */
};

static bool count_segment(void *arg, struct gb_segment *segment)
{
    struct segment_counts *segment_counts = arg;
    if (segment->status == GB_SEGMENT_FREE && segment->file != NULL) {
        segment_counts->with_file++;
    }
    if (gb_store_drive(segment_counts->store, segment)->missing ||
        segment->status == GB_SEGMENT_PARKED) {
        segment_counts->unavailable++;
    }
    segment_counts->stats->segments_free = segment_counts->store->segments.free_count;
    if (gb_segment_is_out_of_use(segment)) {
        segment_counts->stats->segments_lost++;
    }
    if (atomic_load(&segment->health.failing) && gb_segment_is_log(segment)) {
        segment_counts->stats->segments_failing++;
    }
    return false;
}

static void count_segments(struct goblin *store, struct goblin_stats *stats)
{
    struct gb_segments *segments = &store->segments;
    struct segment_counts segment_counts = {.store = store, .stats = stats};
    (void)gb_segments_visit(segments, 0, count_segment, &segment_counts);
    stats->segments = segments->count;
    stats->disk_bytes =
        gb_align_down(store->options.size_bytes / store->drive_count, segments->segment_bytes) *
        store->drive_count;
    stats->disk_used_bytes = (segments->count - stats->segments_free - segment_counts.unavailable) *
                             segments->segment_bytes;
    stats->drives = store->drive_count;
    for (unsigned i = 0; i < store->drive_count; i++) {
        if (store->drives[i].missing) {
            stats->drives_missing++;
        }
        if (gb_segments_is_retired(segments, i)) {
            stats->drives_retired++;
        }
    }
    /* Add the files other than segments, including two superblock copies per drive. */
    stats->disk_used_bytes += atomic_load(&store->checkpoint_bytes) +
                              atomic_load(&store->heads_bytes) +
                              2 * (uint64_t)GB_BLOCK * (stats->drives - stats->drives_missing);
    stats->disk_file_bytes =
        stats->disk_used_bytes + segment_counts.with_file * segments->segment_bytes;
    stats->live_bytes = gb_segments_live_bytes(segments);
    stats->live_user_bytes = atomic_load(&segments->live_user_bytes);
}

static uint64_t permille(uint64_t part, uint64_t whole)
{
    return whole == 0 ? 0 : (uint64_t)(1000.0 * (double)part / (double)whole + 0.5);
}

/* Counts of segments by their use to future puts. */
struct supply {
    const struct goblin *store;
    /* Not lost, not on a retired drive, and not lacking a file on a full file system. */
    uint64_t usable;
    uint64_t empty; /* usable ones that are free, or will be when a writer needs them */
    uint64_t parked;
};

static bool count_supply(void *arg, struct gb_segment *segment)
{
    struct supply *supply = arg;
    const struct gb_drive *drive = gb_store_drive(supply->store, segment);
    bool cannot_be_made =
        segment->status == GB_SEGMENT_FREE && segment->file == NULL && drive->full;
    if (!gb_segment_is_out_of_use(segment) && !drive->retired && !cannot_be_made) {
        supply->usable++;
        if (!gb_segment_is_log(segment)) {
            supply->empty++;
        }
        if (segment->status == GB_SEGMENT_PARKED) {
            supply->parked++;
        }
    }
    return false;
}

/* Returns how full the disk is, where 1000 means that puts are refused. A put is refused when its
 * lane finds no free segment beyond the reserve, and garbage collection gains none. Open segments
 * count as full, because no lane can use the rest of another lane's segment. What a volatile store
 * can evict counts as free. */
static uint64_t disk_fill_permille(struct goblin *store, struct gb_part_sums evictable_parts)
{
    struct supply supply = {.store = store};
    (void)gb_segments_visit(&store->segments, 0, count_supply, &supply);
    uint64_t segment_bytes = store->segments.segment_bytes;
    uint64_t set_aside = gb_lane_reserved_segments(store, GB_PRIORITY_PLAIN) +
                         gb_max(supply.parked, gb_checkpoint_last_slots(store));
    if (supply.usable <= set_aside) {
        return 1000;
    }
    uint64_t capacity = (supply.usable - set_aside) * segment_bytes;
    GB_DEV_ASSERT(supply.empty <= supply.usable);
    uint64_t taken = (supply.usable - supply.empty) * segment_bytes;
    taken -= gb_min(taken, gb_victim_gains_bytes(store) + evictable_parts.disk_bytes);
    return permille(gb_min(taken, capacity), capacity);
}

/* The memory that the library holds, in bytes, by purpose. */
struct memory {
    uint64_t arena;
    uint64_t index;
    uint64_t ordered;
    uint64_t write;
    uint64_t read;
    uint64_t other;
};

static struct memory read_memory(struct goblin *store)
{
    return (struct memory){
        .arena = (uint64_t)atomic_load(&store->arena.used) * store->arena.block_bytes,
        .index = gb_index_bytes(store->index),
        .ordered = gb_catalog_ordered_bytes(store),
        .write = atomic_load(&store->budget.write),
        .read = atomic_load(&store->budget.read),
        .other = atomic_load(&store->budget.other),
    };
}

/* Fills in the memory gauges. Memory can move from one account to another while the accounts are
 * read, and would be counted twice if this thread were delayed in between. So they are read until
 * two readings agree, or at most SNAPSHOT_TRIES times. */
static void count_memory(struct goblin *store, struct goblin_stats *stats)
{
    struct memory memory = read_memory(store);
    for (unsigned i = 0; i < SNAPSHOT_TRIES; i++) {
        struct memory again = read_memory(store);
        if (memcmp(&again, &memory, sizeof(memory)) == 0) {
            break;
        }
        memory = again;
    }
    stats->memory_budget_bytes = store->budget.total;
    stats->memory_arena_bytes = memory.arena;
    stats->memory_index_bytes = memory.index;
    stats->memory_ordered_bytes = memory.ordered;
    stats->memory_write_bytes = memory.write;
    stats->memory_read_bytes = memory.read;
    stats->memory_other_bytes = memory.other;
    stats->memory_used_bytes =
        memory.arena + memory.index + memory.ordered + memory.write + memory.read + memory.other;
}

static uint64_t memory_fill_permille(const struct goblin *store,
                                     struct gb_part_sums evictable_parts)
{
    double fill = gb_catalog_fill(store);
    const uint64_t lasting_bytes = atomic_load(&store->evictions.lasting_key_bytes);
    if (lasting_bytes > 0) {
        fill *=
            1 - (double)gb_min(evictable_parts.key_bytes, lasting_bytes) / (double)lasting_bytes;
    }
    return (uint64_t)(1000 * fill);
}

static void count_lasting(struct goblin *store, struct gb_part_sums evictable_parts,
                          struct goblin_stats *stats)
{
    if (store->options.mode != GOBLIN_MODE_CACHE) {
        uint64_t evictable_bytes =
            gb_segments_evictable_bytes(&store->segments) + evictable_parts.disk_bytes;
        stats->lasting_bytes = stats->live_bytes - gb_min(stats->live_bytes, evictable_bytes);
        stats->lasting_objects = stats->objects;
    }
    if (store->options.mode == GOBLIN_MODE_VOLATILE) {
        stats->lasting_objects = gb_groups_count_without_expiry(&store->groups);
    }
}

void goblin_stats(struct goblin *store, struct goblin_stats *stats)
{
    *stats = (struct goblin_stats){};
    if (gb_store_is_inherited(store)) {
        return;
    }
    (void)pthread_mutex_lock(&store->readers_lock);
    add_counters(stats, &store->counters);
    for (const struct goblin_reader *reader = store->readers; reader != NULL;
         reader = reader->next) {
        add_counters(stats, &reader->counters);
        add_small_hits(stats, reader);
    }
    (void)pthread_mutex_unlock(&store->readers_lock);
    for (unsigned i = 0; i < store->lane_count; i++) {
        add_counters(stats, &store->lanes[i].counters);
    }
    count_segments(store, stats);
    const struct gb_part_sums evictable_parts = gb_evictable_parts_get(store);
    stats->disk_fill_permille = disk_fill_permille(store, evictable_parts);
    stats->reads_failing = gb_device_read_error(store) < 0;
    stats->writes_failing =
        gb_lane_lacks_files(store) ||
        gb_device_write_error(store, gb_lane_reserved_segments(store, GB_PRIORITY_PLAIN)) < 0;
    stats->store_mode = store->options.mode != GOBLIN_MODE_CACHE;
    stats->volatile_mode = store->options.mode == GOBLIN_MODE_VOLATILE;
    stats->packed_index = store->options.index == GOBLIN_INDEX_PACKED;
    stats->write_amplification_permille =
        permille(stats->device_write_bytes, stats->put_bytes + stats->put_key_bytes);
    stats->space_amplification_permille = permille(stats->disk_used_bytes, stats->live_user_bytes);
    struct gb_arena *arena = &store->arena;
    stats->objects = gb_catalog_count(store);
    stats->objects -= gb_min(stats->objects, atomic_load(&store->group_clears.leftovers));
    count_lasting(store, evictable_parts, stats);
    stats->ordered_keys = gb_catalog_ordered_count(store);
    stats->ram_only_objects = atomic_load(&store->admission.objects);
    stats->write_budget_left_bytes = gb_write_budget_left(&store->admission);
    count_memory(store, stats);
    stats->memory_fill_permille = memory_fill_permille(store, evictable_parts);
    gb_arena_count(arena, &stats->arena_live_bytes, &stats->resident_bytes);
    stats->arena_capacity_bytes = (uint64_t)atomic_load(&arena->allowed) * arena->block_bytes;
    stats->pinned_blocks = gb_arena_pins_count(arena);
    stats->downtime_ms = store->uptime.downtime_ms;
    stats->restore_unfinished = atomic_load(&store->state.restoring);
    stats->warming = atomic_load(&store->warming);
}
