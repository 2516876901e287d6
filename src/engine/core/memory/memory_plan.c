/*
 * Computes the *memory plan*: how a store divides its memory limit. It also decides whether a given
 * set of keys fits. The limit is divided into:
 * - *tables*, the structures that stay allocated while the store is open;
 * - *shadow blocks*, the copies of the write buffers that survive a kill of the process;
 * - *reserves* for the buffers that even a full store needs in order to read and write;
 * - *working blocks*, the minimum size of the *arena*. The arena is the memory, in equal blocks,
 *   that holds *items*: the headers, keys and cached bytes of objects;
 * - the keys. The *hashed* index has an item and a slot in a hash table for each, and the *packed*
 *   index keeps them in a tree.
 *
 * Cached values use whatever the others leave unused. Most sizes are a fraction of the limit, which
 * gb_memory_share looks up in a table, kept between a minimum and a maximum.
 *
 * Every function here is pure, so the same code serves an open store and predicts one that does not
 * exist yet, as a resize and goblin_capacity must. The first section sizes each component, the
 * second adds them up, and the third has the rules for keys. memory_plan.h describes the fields and
 * the calls.
 */
#include "engine/core/memory/memory_plan.h"

#include "base/assert.h"
#include "base/page_size.h"
#include "engine/core/access/hot_keys.h"
#include "engine/core/catalog/packed.h"
#include "engine/core/store.h"
#include "engine/disk/config.h"
#include "engine/format/format_pending.h"
#include "engine/io/readahead.h"

/* Shadow blocks beyond two for each lane take at most 1/64 of a drive. */
#define SHADOWS_PER_DRIVE 64u
#define SUMMARY_PIECES    512u /* a record that lists other records takes 1/512 of a log file */
#define PIECE_MIN_BYTES   (64 * GB_KIB)
#define SMALLEST_RECORD   (GB_RECORD_HEADER + 8u)
#define DEFERRED_MAX      4096u /* entries of the change list that a lane may queue in RAM */
#define COPY_MIN_BYTES    (256 * GB_KIB) /* of the buffer in which the cleaner moves a value */
#define ADMISSION_BYTES   (64 * GB_KIB)  /* each of two queues for values that are not on disk */
#define RECENT_MISSES_MAX (1u << 20)     /* 20 s of 50,000 misses a second */
#define CACHE_SAMPLE_KEYS 8192u
#define STORE_SAMPLE_KEYS 512u /* store mode predicts no hit ratio, and needs its memory */
/* Options can make a default reader huge, so its reserve is capped: at its share of the memory, or
 * at this size if that is more. */
#define READ_MIN_BYTES    (2 * GB_MIB)
#define SMALLEST_LIMIT    (8 * GB_MIB)

/* The arena blocks that do not count against the arena's limit. The clock hand, which frees memory
 * by copying the items worth keeping out of a block (residency/residency.h), works with them. */
#define OUTSIDE_BLOCKS (GB_RESIDENCY_HAND + GB_RESIDENCY_MARGIN)
/* The hashed index also needs the clock hand's two open blocks, and a free one. */
#define HASHED_BLOCKS  (OUTSIDE_BLOCKS + 3)
/* The packed index needs four within the limit, and two each for the growth of the hash table
 * and of the tree. */
#define PACKED_BLOCKS  (OUTSIDE_BLOCKS + 4 + 2 + 2)
/* At full speed the packed index needs two for each lane, and these: four for the cursors of the
 * clock hand, the reserve of residency.h, two for puts and two for the tree's growth. */
#define BUSY_BLOCKS    (OUTSIDE_BLOCKS + 4 + GB_RESIDENCY_RESERVE + 2 + 2)

/* Returns a - b, or 0 if b is larger. */
static uint64_t excess(uint64_t a, uint64_t b)
{
    return a - gb_min(a, b);
}

static uint64_t clamp(uint64_t value, uint64_t min, uint64_t max)
{
    return gb_min(gb_max(value, min), max);
}

/* ---- the sizes of the components ------------------------------------------------------------- */

/* Sizes the *write blocks*, the buffers in which each *lane* (one of the logs to which writers
 * append) collects records, and their shadow blocks in the file BLOCKS. Small write blocks share
 * huge pages, the *slabs*. */
static void plan_lanes(struct gb_memory_plan *plan, const struct goblin_options *options,
                       unsigned drives)
{
    uint64_t block = options->write_block_bytes;
    uint64_t share = gb_memory_share(GB_MEMORY_WRITE_BLOCKS, plan->total_bytes);
    uint64_t page = gb_buffer_page_bytes();
    if (block <= page / 2) {
        plan->slabs = (unsigned)gb_min(share / page, GB_SLABS_MAX);
    }
    if (!options->lose_writes_on_kill) {
        share = gb_min(share, options->size_bytes / drives / SHADOWS_PER_DRIVE);
    }
    plan->lane_blocks = (unsigned)clamp(share / options->lanes / block, 2, GB_LANE_BLOCKS_MAX);
    plan->min_lane_bytes = 2 * block * options->lanes;
    plan->summary_piece_bytes =
        (uint32_t)clamp(options->segment_bytes / SUMMARY_PIECES, PIECE_MIN_BYTES, block / 4);

    uint64_t bytes = block * plan->lane_blocks * options->lanes;
    plan->reserves.lanes = bytes < plan->slabs * page ? gb_align_up(bytes, page) : bytes;
    plan->shadows_bytes = options->lose_writes_on_kill ? 0 : GB_BLOCK + bytes;
}

/* Sizes the change list, which names the keys of buffered writes for recovery (log/pending.h). It
 * has an entry for every record that a lane's write blocks can hold. */
static void plan_change_list(struct gb_memory_plan *plan, const struct goblin_options *options)
{
    if (options->mode == GOBLIN_MODE_STORE && !options->never_stale) {
        return;
    }
    uint64_t buffered = (uint64_t)plan->lane_blocks * options->write_block_bytes;
    plan->change_list_entries = (uint32_t)(buffered / SMALLEST_RECORD + 2);
    if (options->defer_listing && options->lose_writes_on_kill) {
        plan->deferred_entries = DEFERRED_MAX;
        while (plan->deferred_entries > plan->change_list_entries / 4) {
            plan->deferred_entries /= 2;
        }
    }
}

/* Sizes the tables that observe accesses: a sample of the keys, the hottest keys, and recent
 * misses. A store that a maintenance tool has opened has none. */
static void plan_samples(struct gb_memory_plan *plan, const struct goblin_options *options)
{
    if (options->maintenance) {
        return;
    }
    plan->sample_keys = options->mode == GOBLIN_MODE_CACHE ? CACHE_SAMPLE_KEYS : STORE_SAMPLE_KEYS;
    while (plan->sample_keys > gb_memory_share(GB_MEMORY_SAMPLE_COUNT, plan->total_bytes)) {
        plan->sample_keys /= 2;
    }
    uint64_t hot_keys = gb_memory_share(GB_MEMORY_HOT_KEY_COUNT, plan->total_bytes);
    plan->hot_keys = (uint32_t)gb_min(hot_keys, GB_HOT_KEYS_MAX);
    if (options->mode != GOBLIN_MODE_STORE) {
        plan->recent_misses = RECENT_MISSES_MAX;
        while (plan->recent_misses > gb_memory_share(GB_MEMORY_MISS_COUNT, plan->total_bytes)) {
            plan->recent_misses /= 2;
        }
    }
}

/* Sizes the buffers of the cleaner, the thread that moves live records to free disk space. */
static void plan_cleaner(struct gb_memory_plan *plan, const struct goblin_options *options)
{
    uint64_t share = gb_memory_share(GB_MEMORY_READ_AHEAD, plan->total_bytes);
    plan->cleaner_chunks = (unsigned)clamp(share / GB_READAHEAD_CHUNK, 2, GB_READAHEAD_CHUNKS);
    plan->cleaner_copy_bytes = (uint32_t)gb_max(COPY_MIN_BYTES, gb_config_inline_max(options));
    plan->reserves.other = plan->cleaner_chunks * GB_READAHEAD_CHUNK + plan->cleaner_copy_bytes;
    if (options->admit == GOBLIN_ADMIT_SECOND || options->write_budget_day_bytes != 0) {
        plan->admission_queue_bytes = ADMISSION_BYTES;
    }
}

/* ---- the division of the limit --------------------------------------------------------------- */

/* Returns the memory of all tables, for a store with this many *segments*, the files of its log. */
static uint64_t sum_tables(const struct gb_memory_plan *plan, const struct goblin_options *options,
                           uint32_t segments)
{
    /* The arena has an entry for each block, and as many for objects larger than a block. */
    uint64_t arena_entries = 2 * (plan->total_bytes / plan->arena_block_bytes + GB_RESIDENCY_EXTRA);
    uint64_t lane_bytes = plan->summary_piece_bytes + GB_ENTRY_MAX +
                          plan->deferred_entries * sizeof(struct gb_deferred_entry);
    uint64_t bytes = sizeof(struct goblin) + arena_entries * sizeof(struct gb_block) +
                     segments * sizeof(struct gb_segment) + options->lanes * lane_bytes +
                     gb_earliest_bytes_for(plan->total_bytes) +
                     2 * (uint64_t)plan->admission_queue_bytes;
    if (plan->packed) {
        bytes += sizeof(struct gb_packed);
    }
    if (options->maintenance) {
        return bytes; /* a maintenance tool takes no samples, and maps no change list */
    }
    if (plan->change_list_entries > 0) {
        bytes += gb_pending_bytes(options->lanes, plan->change_list_entries);
    }
    return bytes + gb_key_sample_bytes(plan->sample_keys) + gb_hot_keys_bytes(plan->hot_keys) +
           plan->recent_misses * sizeof(uint16_t);
}

/* Returns the reserve for one *reader*, a thread's handle and buffers for reads. A reader with
 * default options falls back on one buffer if it is refused more, so a small store reserves
 * less. */
static uint64_t read_reserve(uint64_t total_bytes, uint64_t default_reader_bytes)
{
    uint64_t bytes = gb_max(gb_memory_share(GB_MEMORY_READ_RESERVE, total_bytes), READ_MIN_BYTES);
    uint64_t beyond_smallest = excess(total_bytes, SMALLEST_LIMIT);
    bytes = gb_min(bytes, gb_memory_share(GB_MEMORY_SMALL_RESERVE, beyond_smallest));
    return gb_min(default_reader_bytes, gb_max(bytes, GB_SMALL_READER_BYTES));
}

struct gb_memory_plan gb_memory_plan_make(const struct goblin_options *options,
                                          const struct gb_geometry *geometry)
{
    GB_ASSERT(options->lanes > 0 && options->write_block_bytes > 0 && geometry->drives > 0);
    struct gb_memory_plan plan = {
        .total_bytes = options->memory_bytes,
        .is_cache = options->mode == GOBLIN_MODE_CACHE,
        .packed = options->index == GOBLIN_INDEX_PACKED,
        .arena_block_bytes = gb_config_arena_block_bytes(options),
    };
    plan_lanes(&plan, options, geometry->drives);
    plan_change_list(&plan, options);
    plan_samples(&plan, options);
    plan_cleaner(&plan, options);
    plan.tables_bytes = sum_tables(&plan, options, geometry->segments);

    uint64_t stream = 2 * (uint64_t)gb_config_stream_block_bytes(options) + options->head_bytes;
    uint64_t writes = gb_memory_share(GB_MEMORY_WRITES, plan.total_bytes);
    plan.reserves.streams = gb_min(stream, excess(writes, plan.reserves.lanes));
    plan.reserves.read = read_reserve(plan.total_bytes, geometry->default_reader_bytes);

    uint64_t block = plan.arena_block_bytes;
    plan.working_bytes = block * (plan.packed ? PACKED_BLOCKS : HASHED_BLOCKS);
    plan.busy_bytes = block * (2 * options->lanes + BUSY_BLOCKS);
    return plan;
}

bool gb_memory_plan_allows_tables(const struct gb_memory_plan *plan, uint64_t tables_bytes)
{
    return tables_bytes + plan->min_lane_bytes <=
           gb_memory_share(GB_MEMORY_TABLES, plan->total_bytes);
}

/* ---- the rules for keys ---------------------------------------------------------------------- */

/* Returns the size to which the packed index's tree may grow. `uncharged_bytes` is the memory that
 * no table or buffer uses now, and `remaining_bytes` is that amount less the unused reserves. The
 * tree has two bounds. It must leave the arena its working blocks apart from the reserves. It must
 * also leave the arena enough for full speed, but that amount may include the unused reserves,
 * because values use them too. */
uint64_t gb_memory_plan_tree_limit(const struct gb_memory_plan *plan,
                                   const struct gb_key_memory *keys, uint64_t uncharged_bytes,
                                   uint64_t remaining_bytes)
{
    uint64_t items = gb_memory_plan_with_extents_slack(keys->item_bytes);
    uint64_t limit = excess(remaining_bytes, items + keys->table_bytes + plan->working_bytes);
    limit -= gb_memory_share(GB_MEMORY_TREE_SLACK, limit);
    uint64_t arena = gb_max(keys->table_bytes + plan->busy_bytes,
                            gb_memory_share(GB_MEMORY_PACKED_ARENA, plan->total_bytes));
    return gb_min(limit, excess(uncharged_bytes, items + arena));
}

uint64_t gb_memory_plan_uncharged_bytes(const struct gb_memory_plan *plan, uint64_t read_bytes)
{
    return excess(plan->total_bytes,
                  plan->tables_bytes + plan->shadows_bytes + plan->reserves.lanes + read_bytes);
}

/* Returns the memory for keys while all lanes write and readers hold `read_bytes`. */
uint64_t gb_memory_plan_key_limit(const struct gb_memory_plan *plan,
                                  const struct gb_key_memory *keys, uint64_t read_bytes)
{
    const struct gb_reserves *reserves = &plan->reserves;
    uint64_t uncharged = gb_memory_plan_uncharged_bytes(plan, read_bytes);
    uint64_t unused = reserves->streams + reserves->other + excess(reserves->read, read_bytes);
    uint64_t remaining = excess(uncharged, unused);
    if (plan->packed) {
        /* A cache's cleaner is always at work, and so holds its reserve. */
        if (plan->is_cache) {
            uncharged = excess(uncharged, reserves->other);
        }
        return gb_memory_plan_tree_limit(plan, keys, uncharged, remaining);
    }
    return excess(remaining, plan->working_bytes);
}

/* Returns whether a store that does not evict would accept a new key in addition to `keys`. */
bool gb_memory_plan_holds(const struct gb_memory_plan *plan, const struct gb_key_memory *keys,
                          uint64_t read_bytes)
{
    uint64_t limit = gb_memory_plan_key_limit(plan, keys, read_bytes);
    if (plan->packed) {
        return keys->tree_bytes + keys->expiry_bytes < limit;
    }
    GB_ASSERT(keys->tree_bytes == 0);
    return gb_memory_plan_with_slack(keys->item_bytes + keys->expiry_bytes) + keys->table_bytes <
           limit;
}

uint64_t gb_memory_plan_packed_table_bytes(uint64_t count, uint64_t item_bytes,
                                           uint64_t memory_bytes)
{
    return gb_min(count, memory_bytes / (item_bytes + GB_SLOT_BYTES)) * GB_SLOT_BYTES;
}
