/*
 * Why gets miss, what a larger or smaller cache would achieve, and which keys are read most.
 *
 * The figures come from samples in a fixed amount of the store's memory, and begin at the open. A
 * store that is read-only or open for maintenance takes no samples.
 */
#ifndef GOBLIN_HIT_RATIO_H
#define GOBLIN_HIT_RATIO_H

#include <goblin/goblin.h>

#ifdef __cplusplus
extern "C" {
#endif

/* The resource for lack of which a cache evicts. */
enum goblin_limit {
    GOBLIN_LIMIT_NONE = 0, /* it has evicted nothing, or is no longer full */
    GOBLIN_LIMIT_DISK = 1,
    GOBLIN_LIMIT_MEMORY = 2,    /* keys fill the memory */
    GOBLIN_LIMIT_ADMISSION = 3, /* values are not written, because of `admit` or the write budget */
};

#define GOBLIN_CURVE_POINTS 4

struct goblin_hit_report {
    /* Misses by cause. These counters only grow, and add up to `misses` of goblin_stats. They are
     * exact while the sample holds every key, and estimates after that. */
    uint64_t misses_unknown;   /* never stored, or gone since before the open or for very long */
    uint64_t misses_disk;      /* evicted for lack of disk */
    uint64_t misses_memory;    /* evicted because keys filled the memory */
    uint64_t misses_admission; /* dropped from RAM unwritten, or refused by the write budget */
    uint64_t misses_expired;   /* also if it was evicted first */
    uint64_t misses_deleted;   /* or cleared; also if it was evicted first */
    uint64_t misses_lost;      /* damaged or unreadable */

    /* By `limit`: size_bytes, memory_bytes or write_budget_day_bytes. It is less than size_bytes
     * if a file system is full or a drive is missing. */
    uint64_t limit_bytes;
    uint64_t eviction_age_ms; /* mean time from the last get or put to the eviction, recently */
    /* The hit ratio of recent gets, from 0 to 1, with half, all, twice and four times
     * `limit_bytes`. The second is measured. The others are estimates, which assume that the other
     * resource stays as it is. */
    double hit_ratio[GOBLIN_CURVE_POINTS];
    enum goblin_limit limit;
    bool has_eviction_age; /* false until an object is evicted that was used since the open */
    bool has_curve; /* disk or memory limits, and the cache has turned over and has had gets */
    uint8_t reserved[2];
};

/* Threads: any. */
void goblin_hit_report(struct goblin *store, struct goblin_hit_report *report);

#define GOBLIN_HOT_KEY_BYTES 256

/* This struct never changes. */
struct goblin_hot_key {
    double share;   /* of the gets in about the last minute, from 0 to 1; misses count too */
    size_t key_len; /* of the whole key, which may be longer than `key` */
    unsigned char key[GOBLIN_HOT_KEY_BYTES];
};

/* Finds the keys that are requested most, hottest first. It finds those with more than about 0.5 %
 * of the gets, or 2 % with the smallest memory, and may find others.
 * Returns: how many of `keys` it has filled, at most `max`.
 * Threads: any. */
size_t goblin_hot_keys(struct goblin *store, struct goblin_hot_key *keys, size_t max);

/* ---- for bindings that are written by hand: see <goblin/version.h> -------------------------- */

void goblin_hit_report_sized(struct goblin *store, struct goblin_hit_report *report,
                             size_t report_size);

#ifdef __cplusplus
}
#endif

#endif
