/*
 * The *memory plan*: how a store with given options divides its memory limit.
 *
 * Problem: An open store must know the size of each buffer, and how much memory its keys may take.
 * The error message of a failed open, a resize and goblin_capacity need the same figures, but for
 * another memory limit or for keys that do not exist yet. If each had an estimate of its own, it
 * would drift from the store's real rules.
 *
 * Method: One pure function computes all figures from the options and the table of shares
 * (util/memory_shares.h). The components of a store take their sizes from it. It divides the limit
 * into:
 * - *tables*, the structures that stay allocated while the store is open;
 * - *shadow blocks*, the copies of write buffers that survive a kill (log/shadows.h);
 * - *reserves* for the buffers that even a full store needs in order to read and write;
 * - *working blocks*, the few blocks without which the *arena* cannot work. The arena is the memory
 *   that holds *items*, each of which is an object's header, key and cached bytes;
 * - keys, with some slack.
 *
 * Cached values use whatever the others leave unused.
 *
 * The rules that decide whether keys fit are pure functions too. They depend on the store's index:
 * the *hashed* index has an item and a slot in a hash table for every key, while the *packed* index
 * keeps its keys in a tree. The open store applies the rules to the keys that it has
 * (catalog/catalog.h), and gb_memory_plan_holds applies them to planned ones.
 *
 * Invariants: A writable store that has just opened has charged the plan's tables to its budget, to
 * within a page.
 */
#ifndef GB_ENGINE_MEMORY_PLAN_H
#define GB_ENGINE_MEMORY_PLAN_H

#include <goblin/options.h>

#include "engine/util/memory_shares.h"

/* Enough for a reader with one buffer and a few requests. Recovery leaves this much free. */
#define GB_SMALL_READER_BYTES (384 * GB_KIB)
/* The hash table grows by this much for each item. */
#define GB_SLOT_BYTES         16u
/* When a key gets its first expiry, its entry in the packed index grows by at most this much. */
#define GB_KEY_EXPIRY_BYTES   8u

/* The inputs of the plan other than the options. None depends on the memory limit. */
struct gb_geometry {
    uint32_t segments;
    unsigned drives;
    uint64_t default_reader_bytes;
};

/* Memory that keys may not take, in bytes; see budget.c. */
struct gb_reserves {
    uint64_t lanes;   /* the write blocks: buffers of the lanes, the logs to which writers append */
    uint64_t streams; /* one streamed write */
    uint64_t read;    /* one reader */
    uint64_t other;   /* the buffers of the cleaner, the thread that frees disk space */
};

struct gb_memory_plan {
    uint64_t total_bytes;
    bool is_cache;
    bool packed;

    /* The sizes of the components. One that the options do not call for has size 0. */
    uint32_t arena_block_bytes;
    unsigned lane_blocks;           /* the write blocks of each lane */
    unsigned slabs;                 /* the most huge pages that write blocks share (slab.h) */
    uint32_t summary_piece_bytes;   /* of one record that lists the other records of a log file */
    uint32_t change_list_entries;   /* of each lane, for the keys of buffered writes (pending.h) */
    uint32_t deferred_entries;      /* of those, how many a lane may queue in RAM; a power of two */
    unsigned cleaner_chunks;        /* buffers for the cleaner's read-ahead */
    uint32_t cleaner_copy_bytes;    /* the buffer for a value that the cleaner moves */
    uint32_t admission_queue_bytes; /* each of two queues for values that are not on disk */
    uint32_t sample_keys;           /* of access/key_sample.h; a power of two */
    uint32_t hot_keys;              /* counters of access/hot_keys.h */
    uint32_t recent_misses;         /* slots of access/recent_misses.h; a power of two, or 0 */

    /* The division of the limit. Keys may have the rest: see gb_memory_plan_key_limit. */
    uint64_t tables_bytes; /* all that stays allocated while the store is open */
    uint64_t shadows_bytes;
    struct gb_reserves reserves;
    uint64_t working_bytes; /* the arena blocks without which the index cannot work */

    /* The arena blocks with which the packed index lets all lanes write at full speed. */
    uint64_t busy_bytes;
    /* The write blocks without which the lanes cannot work. */
    uint64_t min_lane_bytes;
};

/* Returns the plan for `options`, in which all defaults must have been filled in. */
struct gb_memory_plan gb_memory_plan_make(const struct goblin_options *options,
                                          const struct gb_geometry *geometry);

/* Returns whether a store may open whose tables take `tables_bytes`. */
bool gb_memory_plan_allows_tables(const struct gb_memory_plan *plan, uint64_t tables_bytes);

/* ---- the rules for keys ---------------------------------------------------------------------- */

/* The memory that some keys take. */
struct gb_key_memory {
    uint64_t table_bytes;  /* the hash table */
    uint64_t item_bytes;   /* the headers, keys and extent lists that cannot leave the arena */
    uint64_t tree_bytes;   /* the packed index's tree */
    uint64_t expiry_bytes; /* with `shrink_reserve`: the growth if every key gets an expiry */
};

/* Returns `bytes` of the hashed index's items plus the *slack* that new keys must leave. The arena
 * frees a block by copying its live items, so without spare memory every overwrite would copy very
 * many. */
static inline uint64_t gb_memory_plan_with_slack(uint64_t bytes)
{
    return bytes + gb_memory_share(GB_MEMORY_GROWING_SLACK, bytes);
}

/* Returns `bytes` plus the slack for moving them in the arena. They are the packed index's items of
 * streamed values, which must stay there because they list the value's *extents*, its pieces on
 * disk. */
static inline uint64_t gb_memory_plan_with_extents_slack(uint64_t bytes)
{
    return bytes + gb_memory_share(GB_MEMORY_EXTENTS_SLACK, bytes);
}

/* Returns the size to which the packed index's tree may grow once the store is open, given the hash
 * table and the items of `keys`. `uncharged_bytes` is the memory limit less all tables and buffers
 * that are charged to the budget. `remaining_bytes` is that amount less the unused reserves. */
uint64_t gb_memory_plan_tree_limit(const struct gb_memory_plan *plan,
                                   const struct gb_key_memory *keys, uint64_t uncharged_bytes,
                                   uint64_t remaining_bytes);

/* Returns the memory limit less the tables and buffers that are charged while all lanes write and
 * readers hold `read_bytes`. */
uint64_t gb_memory_plan_uncharged_bytes(const struct gb_memory_plan *plan, uint64_t read_bytes);

/* Returns the memory for keys while readers hold `read_bytes`. With the hashed index, that is for
 * the items and the table. With the packed one it is for the tree alone. */
uint64_t gb_memory_plan_key_limit(const struct gb_memory_plan *plan,
                                  const struct gb_key_memory *keys, uint64_t read_bytes);

/* Returns whether store mode takes a new key in addition to `keys`, while readers hold
 * `read_bytes`. */
bool gb_memory_plan_holds(const struct gb_memory_plan *plan, const struct gb_key_memory *keys,
                          uint64_t read_bytes);

/* Returns the size that the hash table of the packed index reaches with `count` objects, if each
 * has an item of `item_bytes` while those fit in `memory_bytes`. The table never shrinks. */
uint64_t gb_memory_plan_packed_table_bytes(uint64_t count, uint64_t item_bytes,
                                           uint64_t memory_bytes);

#endif
