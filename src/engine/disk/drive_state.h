/* The state of a drive. drive.h opens and closes drives. */
#ifndef GB_ENGINE_DRIVE_STATE_H
#define GB_ENGINE_DRIVE_STATE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "engine/disk/outage.h"
#include "engine/format/format.h"
#include "engine/io/io.h"

#define GB_DRIVE_CACHE_SAMPLES 5u

/* See log/drive_cache.h. All zero at first. An order is how often the least step is doubled. */
struct gb_drive_cache {
    _Atomic uint64_t bytes;   /* written since the last sync began */
    _Atomic uint64_t step;    /* bytes; 0: the least */
    _Atomic unsigned reading; /* seconds until nobody counts as reading from the drive */
    _Atomic bool syncing;     /* by the sealer */
    struct gb_drive_samples {
        unsigned order;                      /* of the step that was asked for */
        float waits[GB_DRIVE_CACHE_SAMPLES]; /* t^2 / d, in a ring */
        uint64_t bytes; /* the last d: more than the step, if writes are fast */
        uint64_t count;
    } best, tried;
    bool probing;      /* the step is that of `tried` */
    unsigned probes;   /* since the best is that, and the drive is read */
    int64_t probed_ns; /* when a probe last began, synced or ended */
    int64_t faded_ns;  /* when `reading` was last counted down */
};

/* A sync of the drive begins. */
static inline void gb_drive_cache_emptied(struct gb_drive_cache *cache)
{
    atomic_store_explicit(&cache->bytes, 0, memory_order_relaxed);
}

struct gb_drive {
    char *dir;
    struct gb_io *io;              /* for names: it may be a view, which its files do not know */
    struct gb_file *identity_file; /* holds the lock */
    struct gb_identity identity;
    uint32_t strays_unwritten; /* bits of identity.strayed that it lacks; under the strays' lock */
    bool rewrite_failed;       /* its newest superblock may be torn; the same */
    bool one_block;            /* only one of its superblocks was valid when it was claimed */
    struct gb_alignment alignment;
    bool direct;
    bool read_only; /* and so its files are opened */
    bool full; /* had no room for the last file; tried again at need. Under the segments' lock */
    int lack_told;    /* any other error of making a file, as full_told */
    int create_error; /* of the last file that was to be made, unless for lack of space; the same */
    bool full_told;   /* by gb_segments_prepare; the same */
    uint64_t writes;  /* of one block each, to the identity, that are not counted yet */
    uint64_t syncs;   /* of the identity; the same */
    uint64_t read_bytes;         /* of the identity, in one read */
    uint32_t parked;             /* slots; the cleaner's */
    unsigned failures;           /* segments on it that failed; under the lock of the segments */
    bool retired;                /* too many have: it is not written to until a trial succeeds */
    uint32_t returns;            /* times that its failed segments were released; as failures */
    _Atomic uint32_t names;      /* files made on it, beginning with 1 for those that were there */
    _Atomic uint32_t names_safe; /* of these, whose names are still there after a power cut */
    struct gb_outage read_outage;
    struct gb_outage write_outage;
    struct gb_drive_cache cache;
    bool made;    /* by this opening */
    bool refused; /* it did not take the identity of `identity.epoch` while being opened */
    bool missing; /* it is not there: its identity is deduced, its segments are lost */
    bool bereft;  /* what it held before this opening is lost, and was not lost before */
    bool pierced; /* a segment of it is: its file or both headers */
};

#endif
