/*
 * The state of the store's background threads and of their work. struct goblin embeds it, and
 * engine/maintenance.c runs the threads.
 */
#ifndef GB_ENGINE_WORKERS_STATE_H
#define GB_ENGINE_WORKERS_STATE_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

#include "engine/core/catalog/catalog.h"
#include "engine/disk/config.h"
#include "engine/index/earliest.h"
#include "engine/io/io.h"
#include "engine/util/backoff.h"

struct gb_store_thread {
    pthread_t thread;
    bool running;
    pthread_cond_t wake;
};

/* Bits that select the threads for gb_store_wake. */
#define GB_MAINTENANCE 1u
#define GB_SEALER      2u
#define GB_CLEANER     4u
#define GB_FLUSHER     8u /* wakes the sealer, but only for gb_drive_caches_tick */

/* The state for writing segment footers; see log/footers.h. */
struct gb_footers {
    pthread_mutex_t lock;     /* lets one thread write footers; taken before lane locks */
    struct gb_queue *queue;   /* guarded by `lock` */
    _Atomic uint32_t waiting; /* segments that still need their footer */
};

/* Buffers that the cleaner reuses from one segment to the next; see gc/relocate.h. */
struct gb_moving {
    unsigned char *chunks; /* read-ahead buffers; NULL: not allocated */
    unsigned char *buffer; /* holds a payload that is being moved; allocated with `chunks` */
    int64_t used_ns;       /* time of the last use */
};

/* The new store of a resize may forget its keys; see resize/resize_memory.c. */
struct gb_shedding {
    bool active;            /* set before the store has threads */
    _Atomic uint64_t bytes; /* on disk, of the objects that have left the index */
};

/* The limits on the moves of evictions; see gc/reinsertion.c. All zero is full credit. */
struct gb_reinsertion {
    uint64_t put_bytes;       /* that have earned their credit */
    uint64_t spent_bytes;     /* of the credit */
    uint64_t arrears_bytes;   /* that victims have freed too little while writers waited */
    _Atomic uint32_t reserve; /* further free segments that puts leave; a relaxed hint to them */
};

/* How far evictions for memory have passed through a lane; see gc/evict_keys.c. */
struct gb_lane_end {
    uint64_t generation; /* of the segment */
    uint64_t offset;     /* of the next record in it */
    uint64_t sequence;   /* of the last record that was passed */
    /* Volatile mode: the segment's evictable objects when its walk began; 0 once it found any. */
    uint32_t objects_at_start;
    struct gb_backoff backoff;
};

/* The space that some parts take; see gc/evictable_parts.h. */
struct gb_part_sums {
    uint64_t disk_bytes;
    uint64_t key_bytes; /* each key with a header */
};

struct gb_part_walk {
    uint64_t cursor;
    int64_t due_ms;
    struct gb_part_sums sums;
    /* The sums of the last complete walk. They are relaxed, because only gauges show them. */
    _Atomic uint64_t disk_bytes;
    _Atomic uint64_t key_bytes;
};

/* The cleaner's state. Writers read `failures` and update `waiting`. */
struct gb_cleaning {
    struct gb_queue *queue; /* for wiping headers and reading ahead */
    struct gb_moving moving;
    struct gb_shedding shed;
    struct gb_reinsertion reinsertion;
    struct gb_part_walk parts;
    struct gb_lane_end ends[GB_LANES_MAX];
    /* By lane: a synced watermark hides all records in segments below this generation. */
    _Atomic uint64_t hidden_below[GB_LANES_MAX];
    uint64_t expired_at_step;  /* `left_expired` at the last eviction for memory */
    struct gb_backoff prepare; /* after creating a segment file failed */
    struct gb_backoff records; /* after recording expiries, batches or the file list failed */
    struct gb_backoff rescues; /* after retrying the lanes' rescues to avoid an eviction */
    int64_t skipped_ms;        /* added to the back-off clock by a close, to skip pauses */
    _Atomic uint32_t failures; /* counts the ticks that found nothing to reclaim */
    _Atomic uint32_t waiting;  /* writers that are waiting for a free segment */
    _Atomic uint32_t waiting_deletes; /* those of them that delete */
    /* Of the last segment that a writer took from the reserve; relaxed (log/lane_reserve.h). */
    _Atomic uint64_t borrowed_generation;
    /* Number of objects at the last estimate of the checkpoint's size. */
    uint64_t checkpoint_objects;
    uint64_t checkpoint_estimate_bytes; /* the result of that estimate */
    bool prefer_tombstones; /* alternates: prefer lanes with many tombstones (gc/victim.c) */
};

/* The search for expired objects; see gc/expire.c. */
struct gb_expiry_scan {
    struct gb_earliest earliest; /* belongs to the catalog */
    pthread_mutex_t lock;        /* held during a search; comes before the lanes' locks */
    _Atomic bool hurried;        /* writes or scans suffer, so the cleaner must not pause */
};

/* The state that slows writers while free segments are short; see log/throttle.h. */
struct gb_throttle {
    _Atomic bool tight;        /* free segments are short, so writers must spend credit */
    _Atomic int64_t slack;     /* bytes that writers may append ahead of their credit */
    _Atomic int64_t waited_ns; /* when a writer last had to wait */
    _Atomic int64_t credit;    /* bytes that writers may still append */
    unsigned share; /* percentage of freed bytes credited to writers; set by the cleaner */
};

#define GB_FETCH_READERS_MAX 32u

/* The readers of goblin_fetch; see read/fetch.h. */
struct gb_fetch_pool {
    pthread_mutex_t lock; /* guards the rest; precedes all other locks of the store */
    pthread_cond_t changed;
    struct goblin_reader *idle[GB_FETCH_READERS_MAX];
    unsigned idle_count;
    unsigned count; /* idle or in use */
};

#endif
