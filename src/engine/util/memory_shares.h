/*
 * The table of all fractions by which the engine divides a store's memory.
 *
 * A row such as X(READERS, 1, 2) means that all readers together may take half of the memory limit,
 * and gb_memory_share(GB_MEMORY_READERS, limit) returns that amount. The comment above each section
 * names the quantity that its rows are fractions of. No other file of the engine computes a
 * fraction of the memory, which scripts/check-shares enforces. docs/adr/0051 gives the reasons for
 * the values.
 *
 * The rows name these users of memory:
 * - The *arena* holds keys and the bytes of values that are kept in RAM, in blocks. The *clock
 *   hand* walks its oldest blocks and frees them, for which it needs some unused memory, the
 *   *slack*. The *warmer* loads values into the arena after an open.
 * - A *lane* is an append stream of the disk log, and collects records in *write blocks*. The file
 *   BLOCKS has copies of them that survive a kill. A *stream* writes one long value in pieces, the
 *   *extents*. The *cleaner* is the thread that garbage-collects the log.
 * - A *reader* is a thread's handle for reads, with its buffers. A *pin* keeps a value readable
 *   after its key has changed.
 * - The index is a hash table or, as the *packed index*, a *tree* of all keys. Writers may pass the
 *   tree's limit by an *overdraft*, and a *compaction* packs the tree again. The *ordered set*
 *   keeps keys in order for scans.
 *
 * A store that any release has filled must still open with the same memory limit, so no change here
 * may leave less memory for keys.
 */
#ifndef GB_ENGINE_MEMORY_SHARES_H
#define GB_ENGINE_MEMORY_SHARES_H

#include <stdint.h>

#include "base/bits.h"

/* X(name, numerator, denominator) */
#define GB_MEMORY_SHARES(X)                                                                        \
    /* Of the memory limit: sizes that are fixed at the open. */                                   \
    X(ARENA_BLOCK, 1, 256)   /* one block of the arena */                                          \
    X(WRITE_BLOCK, 1, 256)   /* one write block */                                                 \
    X(WRITE_BLOCKS, 1, 24)   /* all write blocks, but at least two for each lane */                \
    X(RECORD_BLOCKS, 1, 10)  /* two write blocks per lane, if record_bytes enlarges them */        \
    X(DIRTY_SHADOWS, 1, 256) /* the used pages of the file BLOCKS, but at least 4 MiB */           \
    X(READ_AHEAD, 1, 64)     /* the cleaner's reads */                                             \
    X(READ_RESERVE, 1, 8)    /* the maximum reserve for a reader */                                \
    X(SMALL_RESERVE, 1, 4)   /* that reserve, of the memory beyond the smallest limit */           \
    X(PACKED_ARENA, 1, 8)    /* the packed index leaves this to arena and hash table */            \
    X(TABLES, 1, 2)          /* the maximum for tables and two write blocks for each lane */       \
    /* Of the memory limit: the maximum for each use. */                                           \
    X(WRITES, 1, 4)         /* write blocks and streams */                                         \
    X(READERS, 1, 2)        /* all readers */                                                      \
    X(VALUE_SCANS, 3, 4)    /* all readers with their scans, so that each can scan */              \
    X(SMALL_READERS, 5, 8)  /* all readers, if the last one has the smallest size */               \
    X(FETCH_READERS, 1, 16) /* the readers of goblin_fetch */                                      \
    X(HUGE_READERS, 1, 16)  /* the readers that get huge pages */                                  \
    X(HUGE_WASTE, 1, 32)    /* the padding of each such reader */                                  \
    X(PIN_COPIES, 1, 16)    /* pinned values that are in RAM only */                               \
    X(SCAN_PAGE, 1, 32)     /* the keys of one scan without the ordered set */                     \
    X(ORDERED_SET, 1, 2)    /* the address range of the ordered set */                             \
    X(CURSORS, 1, 32)       /* the keys at which iterations of the packed index resume */          \
    X(WARMER, 1, 32)        /* a batch of keys whose values are reloaded after an open */          \
    X(RENEWALS, 1, 64)      /* recovery's filter of keys that got a later expiry */                \
    X(RESUMED_KEYS, 1, 32)  /* the keys that an interrupted resize keeps in RAM */                 \
    /* Of the memory limit: minimums. */                                                           \
    X(NOT_LENT, 1, 4)      /* memory lent to the program leaves this to the arena */               \
    X(DELETES_GAIN, 1, 64) /* recovery must gain this by applying deletes early */                 \
    /* Of the memory limit: counts. The first row gives one lane for each 32 MiB. */               \
    X(LANE_COUNT, 1, 32 * GB_MIB)     /* default lanes, if there are more than four */             \
    X(HOT_KEY_COUNT, 1, 128 * GB_KIB) /* counters of the hottest keys */                           \
    X(SAMPLE_COUNT, 1, 4 * GB_KIB)    /* keys sampled for statistics */                            \
    X(MISS_COUNT, 1, 2 * GB_KIB)      /* recent misses that a cache remembers */                   \
    X(MEMBER_COUNT, 1, 2 * GB_KIB)    /* records of batches not known to be on disk */             \
    /* Of the memory that keys may have. */                                                        \
    X(CACHE_KEYS, 72, 100)   /* a cache's key limit; more gives more hits, fewer from RAM */       \
    X(CACHE_AHEAD, 1, 16)    /* of that key limit, by which writers may pass it */                 \
    X(CACHE_PASSING, 1, 4)   /* short-lived buffers that displace values instead of keys */        \
    X(TREE_SLACK, 1, 20)     /* covers the tree's overdraft and its free nodes */                  \
    X(TREE_OVERDRAFT, 1, 64) /* of the tree's limit, by which writers may pass it */               \
    X(TREE_MARGIN, 1, 32)    /* of the tree's limit; a compaction begins this far below it */      \
    X(CHECKPOINT_KEYS, 3, 4) /* the keys for which recovery sizes the hash table at once */        \
    X(ORDERED_RETRY, 3, 4)   /* an ordered set that was dropped with less is built again */        \
    X(RESIZE_KEYS, 1, 2)     /* the keys that the new store of a resize keeps in RAM */            \
    /* Of the memory that keys take, in addition to it. */                                         \
    X(GROWING_SLACK, 1, 20) /* new keys leave this to the clock hand */                            \
    X(PRESENT_SLACK, 1, 32) /* readers, streams and loans leave this to the clock hand */          \
    X(EXTENTS_SLACK, 1, 4)  /* the same for the packed index's items with extents */               \
    X(TREE_NODES, 1, 8)     /* a compacted tree exceeds its entries by up to this */               \
    /* Of the blocks that the arena may use. */                                                    \
    X(HOT_BLOCKS, 1, 4)      /* hot objects that displace the first bytes of others */             \
    X(SPAN, 1, 5)            /* one object that is larger than a block */                          \
    X(FREE_OF_SPANS, 1, 2)   /* such an object leaves these free, unless it is hot */              \
    X(NOT_WARMED, 1, 32)     /* the warmer leaves these free */                                    \
    X(SPARE_BLOCKS, 1, 8)    /* the maximum that is kept free for puts */                          \
    X(STARVED_BLOCKS, 1, 32) /* the blocks that may stay free if puts still find none */

enum gb_memory_share {
#define GB_MEMORY_SHARE_NAME(name, numerator, denominator) GB_MEMORY_##name,
    GB_MEMORY_SHARES(GB_MEMORY_SHARE_NAME)
#undef GB_MEMORY_SHARE_NAME
};

/* Returns the share of `base`. Inline, so that the divisions on a put's path are by constants. */
static inline uint64_t gb_memory_share(enum gb_memory_share share, uint64_t base)
{
#define GB_MEMORY_SHARE_ROW(name, numerator, denominator) {numerator, denominator},
    static const struct {
        uint64_t numerator;
        uint64_t denominator;
    } rows[] = {GB_MEMORY_SHARES(GB_MEMORY_SHARE_ROW)};
#undef GB_MEMORY_SHARE_ROW
    return base / rows[share].denominator * rows[share].numerator;
}

#endif
