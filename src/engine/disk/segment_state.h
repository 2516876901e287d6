/* The state of one segment. segment.h has the table of segments, its lock and its operations. */
#ifndef GB_ENGINE_SEGMENT_STATE_H
#define GB_ENGINE_SEGMENT_STATE_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "engine/disk/packing.h"
#include "engine/io/io.h"
#include "engine/util/backoff.h"

enum gb_segment_status {
    GB_SEGMENT_FREE,
    GB_SEGMENT_OPEN,
    GB_SEGMENT_SEALED,
    GB_SEGMENT_RECLAIMING,
    GB_SEGMENT_DRAINING,
    GB_SEGMENT_PREPARING, /* its file is being made */
    GB_SEGMENT_LOST,      /* its drive is missing, or it could not be read or written */
    GB_SEGMENT_PARKED,    /* it has no file, and its space is left to checkpoints */
    GB_SEGMENT_HELD,      /* it is out of the log, and kept for pins: see segment_hold.h */
};

/* How far the cleaner has come with a segment that is in the log. */
enum gb_segment_phase {
    GB_PHASE_NONE,
    GB_PHASE_REWRITTEN,  /* a sync failed, and its data was written again in place: see rewrite.h */
    GB_PHASE_UNREADABLE, /* a bad block has kept some of its records from being moved */
    GB_PHASE_EMPTIED,    /* its records were moved; it is freed when the copies are durable */
    GB_PHASE_BURIED,     /* its headers could not be wiped, so its keys got tombstones elsewhere */
};

/* Owned by the cleaner; other threads read only the errors. */
struct gb_segment_cleaning {
    enum gb_segment_phase phase;
    unsigned failures;         /* to collect it */
    struct gb_backoff collect; /* from the second failure on */
    struct gb_backoff rewrite; /* after writing it again failed */
    _Atomic int error;         /* why collecting it failed last; 0: it did not */
    _Atomic int stream_error;  /* for the streams that were unfinished when it was written again */
};

struct gb_segment {
    struct gb_file *file; /* NULL: not made yet */
    uint64_t generation;
    uint64_t salt;
    _Atomic uint64_t live_bytes; /* spans of records and extents that the index names */
    _Atomic uint64_t laid_bytes; /* spans of all records and rooms, dead ones too */
    _Atomic uint64_t batch;      /* the last one of which it has a member; 0: none */
    _Atomic uint64_t kept_bytes; /* of these, deletes and new expiries: they move on while anything
                                    older is there */
    _Atomic uint64_t written;    /* the device has everything below this offset */
    _Atomic uint64_t marked_end; /* no record that marks a damaged unit ends after this offset */
    _Atomic int64_t records;     /* that it must hold, without EXTENT and SUMMARY */
    uint64_t used_bytes;         /* end of the last record; final once sealed */
    struct gb_packing packing;   /* under its lane's lock; final once sealed */
    _Atomic uint32_t readers;    /* requests that may read it */
    _Atomic uint64_t pins;       /* see segment_hold.c */
    _Atomic uint32_t pending;    /* extents still being streamed */
    _Atomic bool stream_dirty;   /* streams wrote to it since it was last synced */
    _Atomic bool dirty;          /* its lane did: see gb_lane_clean */
    _Atomic bool unsafe;         /* a sync failed: see gb_segment_sync */
    _Atomic bool failing;        /* a write or sync failed: it takes no more records */
    _Atomic bool damaged;        /* a value in it has failed its checksum */
    _Atomic int lack; /* why it is failing, if not for the device (error_kinds.h); else 0 */
    uint32_t slot;
    uint32_t name; /* `names` of its drive when the file was made */
    uint8_t drive;
    uint8_t lane;
    uint8_t status;
    _Atomic uint8_t listing; /* enum gb_file_listing */
    bool guarded;            /* holds a CLEAR that older segments of its lane still need */
    bool stuck;              /* it is empty, but could not be wiped: retried after a probe */
    bool cramped;            /* emptying it failed for lack of a free segment; the cleaner's */
    bool named;              /* the checkpoint that was loaded tells of it */
    bool held;               /* and of objects in it */
    bool has_rooms;          /* of streams, or may have; under its lane's lock */
    bool outlived;           /* what replaced all of its contents is safe; the cleaner's */
    bool gone;               /* an exact one did, though it is free: they are lost */
    bool unpaired;           /* its second header could not be written; under its lane's lock */
    bool headless;           /* nor its first: no opening will find what is in it; the same */
    bool landed;             /* a block of records has reached it; the same */
    bool spare; /* of a lost one: it is empty all the same, its headers wiped or never written */
    uint32_t failed_in; /* its drive's `returns` when it failed */
    uint32_t unfound;   /* while opening: objects that were to be in it and are not */
    uint8_t mend;       /* while opening: a bit for each header to be written, or wiped, anew */
    struct gb_segment_cleaning cleaning;
    pthread_mutex_t sync_lock; /* one sync at a time; segments' lock comes after it */
    int doubt; /* negative: at opening neither header could be read, nothing is known of it */
};

/* A sync failed, and what it was to make durable has not been written again or moved. */
static inline bool gb_segment_is_in_doubt(const struct gb_segment *segment)
{
    return atomic_load(&segment->unsafe) &&
           (atomic_load(&segment->dirty) || atomic_load(&segment->stream_dirty));
}

#endif
