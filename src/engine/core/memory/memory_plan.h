/*
 * The memory plan: how a store with given options divides its memory.
 *
 * Problem: An open store must know the size of each buffer, and how much memory its keys may take.
 * The advice of a failed open, a resize and goblin_capacity need the same figures, but for another
 * memory limit or for keys that do not exist yet. Estimates of their own would drift from the rule.
 *
 * Method: One pure function computes all figures from the options and the table of shares
 * (memory_shares.h). The parts of a store take their sizes from it. It divides the limit:
 *
 *     tables | shadow blocks | reserves | working blocks | keys, with their slack
 *
 * Resident values use whatever the others leave unused. The rules for keys are pure functions too.
 * The catalog applies them to its present accounts, and gb_memory_plan_holds to planned ones.
 *
 * Invariants: A writable store that has just opened has charged the plan's tables, within a page.
 */
#ifndef GB_ENGINE_MEMORY_PLAN_H
#define GB_ENGINE_MEMORY_PLAN_H

#include <goblin/options.h>

#include "engine/util/memory_shares.h"

/* Enough for a reader with one buffer and a few requests. Recovery leaves this much free. */
#define GB_SMALL_READER_BYTES (384 * GB_KIB)
/* The hash table grows by this much for each item. */
#define GB_SLOT_BYTES         16u
/* A first expiry makes an entry of the packed index this much longer, at most. */
#define GB_KEY_EXPIRY_BYTES   8u

/* The inputs of the plan other than the options. None depends on the memory limit. */
struct gb_geometry {
    uint32_t segments;
    unsigned drives;
    uint64_t default_reader_bytes;
};

/* Memory that keys may not take, in bytes; see budget.c. */
struct gb_reserves {
    uint64_t lanes;
    uint64_t streams;
    uint64_t read;
    uint64_t other;
};

struct gb_memory_plan {
    uint64_t total_bytes;
    bool is_cache;
    bool packed;

    /* The sizes of the parts. A part that the options do not call for has size 0. */
    uint32_t arena_block_bytes;
    unsigned lane_blocks;           /* the write blocks of each lane */
    unsigned slabs;                 /* the most huge pages that write blocks share (slab.h) */
    uint32_t summary_piece_bytes;   /* of entries that a lane gathers for one SUMMARY record */
    uint32_t change_list_entries;   /* of each lane (log/pending.h) */
    uint32_t deferred_entries;      /* of each lane; a power of two */
    unsigned cleaner_chunks;        /* for its read-ahead */
    uint32_t cleaner_copy_bytes;    /* for the payload that it moves */
    uint32_t admission_queue_bytes; /* of each of the two queues */
    uint32_t sample_keys;           /* a power of two */
    uint32_t hot_keys;
    uint32_t recent_misses; /* slots of that table; a power of two, or 0 */

    /* The division of the limit. Keys may have the rest: see gb_memory_plan_key_limit. */
    uint64_t tables_bytes; /* all that stays allocated while the store is open */
    uint64_t shadows_bytes;
    struct gb_reserves reserves; /* `other` is for the cleaner's buffers */
    uint64_t working_bytes;      /* the arena blocks without which the catalog cannot work */

    /* The arena blocks with which the packed index lets all lanes write at full speed. */
    uint64_t busy_bytes;
    /* The write blocks without which the lanes cannot work. */
    uint64_t min_lane_bytes;
};

/* Returns the plan for resolved options. */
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
    uint64_t expiry_bytes; /* by how much first expiries can enlarge them, with `shrink_reserve` */
};

/* Returns `bytes` of the hashed index's items plus the slack that new keys must leave. */
static inline uint64_t gb_memory_plan_with_slack(uint64_t bytes)
{
    return bytes + gb_memory_share(GB_MEMORY_GROWING_SLACK, bytes);
}

/* Returns `bytes` of the packed index's items with extents plus the slack for moving them. */
static inline uint64_t gb_memory_plan_with_extents_slack(uint64_t bytes)
{
    return bytes + gb_memory_share(GB_MEMORY_EXTENTS_SLACK, bytes);
}

/* Returns the size to which the packed index's tree may grow in a store that serves, given the
 * table and the items of `keys`. `uncharged_bytes` is the limit less the accounts, and
 * `remaining_bytes` the same less the unused reserves. */
uint64_t gb_memory_plan_tree_limit(const struct gb_memory_plan *plan,
                                   const struct gb_key_memory *keys, uint64_t uncharged_bytes,
                                   uint64_t remaining_bytes);

/* Returns the limit less the accounts, while all lanes write and readers hold `read_bytes`. */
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
