/* The state of a drive. drive.h opens and closes drives. */
#ifndef GB_ENGINE_DRIVE_STATE_H
#define GB_ENGINE_DRIVE_STATE_H

#include <stdatomic.h>
#include <stdint.h>

#include "engine/disk/outage.h"
#include "engine/format/format.h"
#include "engine/io/io.h"

#define GB_DRIVE_CACHE_SAMPLES 5u

/* Measurements that decide how often the drive is synced while it is being read; log/drive_cache.h
 * has the algorithm. The *step* is the number of bytes written between two syncs. A step of *order*
 * n is the minimum step doubled n times. All members start at zero. */
struct gb_drive_cache {
    _Atomic uint64_t bytes;   /* written since the last sync began */
    _Atomic uint64_t step;    /* in bytes; 0: the minimum */
    _Atomic unsigned reading; /* seconds until the drive no longer counts as being read */
    _Atomic bool syncing;     /* the sealer is syncing the drive */
    struct gb_drive_samples {
        unsigned order;                      /* of the step that these samples measure */
        float waits[GB_DRIVE_CACHE_SAMPLES]; /* t^2 / d for syncs of d bytes that took t; a ring */
        uint64_t bytes;                      /* the last d; exceeds the step if writes are fast */
        /* Samples taken; the next one goes to waits[count % GB_DRIVE_CACHE_SAMPLES]. */
        uint64_t count;
    } best, tried;
    bool probing;       /* the step of `tried` is in use instead of that of `best` */
    unsigned probes;    /* probes since `best` changed or the drive was last idle */
    int64_t probed_ns;  /* when a probe last began, synced or ended */
    int64_t decayed_ns; /* when `reading` was last decremented */
};

/* Resets the count of unsynced bytes. Call it when a sync of the drive begins. */
static inline void gb_drive_cache_sync_started(struct gb_drive_cache *cache)
{
    atomic_store_explicit(&cache->bytes, 0, memory_order_relaxed);
}

/* The running boot of the system, as of the open: see gb_discard_may_be_torn. */
struct gb_drive_boot {
    bool recorded;           /* the drive's file STATE names it */
    uint64_t first_sequence; /* records below this were written in an earlier one; 0: unknown */
};

/* One drive of a store. The "identity" is the drive's superblock. Members marked (S) are guarded by
 * gb_segments.lock, and those marked (B) by gb_segments.superblock_lock. */
struct gb_drive {
    char *dir;
    /* For operations on paths. It may be a view that maps file names, unlike the `io` of its
     * files. */
    struct gb_io *io;
    struct gb_file *identity_file; /* the superblock file, which holds the lock */
    struct gb_identity identity;
    uint32_t strayed_unwritten; /* bits of identity.strayed not yet written to this drive (B) */
    bool rewrite_failed;        /* a rewrite failed, so the newest superblock may be torn (B) */
    bool one_block;             /* only one of the two superblocks was valid at open */
    struct gb_alignment alignment;
    /* Segment files are opened for direct I/O. */
    bool direct;
    bool read_only;       /* files are opened read-only */
    bool full;            /* the last new file did not fit; retried when a file is needed (S) */
    int reported_error;   /* the error that gb_segments_prepare last reported; 0: none (S) */
    int create_error;     /* from creating the last file; 0: none, or out of space (S) */
    bool directory_fails; /* `create_error` was not specific to that file (S) */
    bool full_reported;   /* gb_segments_prepare has reported `full` (S) */
    uint64_t writes;      /* superblock writes, of one block each, not yet added to the counters */
    uint64_t syncs;       /* superblock syncs not yet added to the counters */
    uint64_t read_bytes;  /* size of the one superblock read at open */
    uint32_t parked;      /* number of parked slots; owned by the cleaner */
    unsigned failures;    /* segments that failed with a device error (S) */
    bool retired;         /* too many failures: not written until a health probe passes (S) */
    uint32_t reinstatements; /* calls of gb_segments_reinstate_drive (S) */
    /* Serial number of the newest segment file. The files that existed at open all have number
     * 1. */
    _Atomic uint32_t files_created;
    _Atomic uint32_t files_durable; /* files up to this number have durable directory entries */
    struct gb_outage read_outage;
    struct gb_outage write_outage;
    struct gb_drive_cache cache;
    struct gb_drive_boot boot;
    bool created;      /* this open created the drive */
    bool refused;      /* the superblock of identity.epoch could not be stored at this open */
    bool missing;      /* unavailable: `identity` is derived from other drives, segments are lost */
    bool newly_lost;   /* its earlier contents are lost, and no superblock recorded that before */
    bool lost_segment; /* a segment is lost: its file or both of its headers */
};

#endif
