/*
 * The state of one segment. segment.h has the table of segments, its lock and its operations.
 *
 * Problem: lanes need preallocated segments without waiting for the file system, readers may still
 * use a segment that the cleaner has emptied, and a failing drive must stop receiving writes.
 *
 * Method: each segment has a status, which changes under the lock of the table. The normal cycle is
 *
 *     free -> open -> sealed -> reclaiming -> draining -> (held ->) free
 *
 * The cleaner creates files for free segments in advance. An empty segment that has failed, or
 * whose drive is retired, is *set aside*: its status is LOST until the drive passes a health probe.
 *
 * Invariants: in the table, free_count is the number of FREE and PREPARING segments, draining_count
 * that of DRAINING segments that are not stuck, and held_count that of HELD ones. A segment's
 * headers are durably wiped before it is reused.
 */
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
    /* A lane has taken it, and it has no footer yet. */
    GB_SEGMENT_OPEN,
    /* It takes no more records. */
    GB_SEGMENT_SEALED,
    /* The cleaner is moving its live records out. */
    GB_SEGMENT_RECLAIMING,
    /* It has no live records, but earlier requests may still read it. */
    GB_SEGMENT_DRAINING,
    GB_SEGMENT_PREPARING, /* counted as free, but its file is being created or probed */
    GB_SEGMENT_LOST,      /* its drive is missing, or it could not be read or written */
    GB_SEGMENT_PARKED,    /* it has no file, and its space is left to checkpoints */
    GB_SEGMENT_HELD,      /* out of the log, but kept for pins: see segment_hold.h */
};

/* The cleaner's progress with a segment that is in the log. */
enum gb_segment_phase {
    GB_PHASE_NONE,
    GB_PHASE_REWRITTEN,  /* a sync failed, and its data was written again in place: see rewrite.h */
    GB_PHASE_UNREADABLE, /* a bad block prevented some of its records from being moved */
    GB_PHASE_EMPTIED,    /* its records were moved; it is freed when the copies are durable */
    GB_PHASE_TOMBSTONED, /* its headers could not be wiped, so its keys got tombstones elsewhere */
};

/* Owned by the cleaner; other threads read only `error` and `stream_error`. */
struct gb_segment_cleaning {
    enum gb_segment_phase phase;
    unsigned failures;         /* failed attempts to collect the segment */
    struct gb_backoff collect; /* delays collection, from the second failure on */
    struct gb_backoff rewrite; /* delays the next rewrite after one has failed */
    _Atomic int error;         /* why the last collection failed; 0: it did not */
    _Atomic int stream_error;  /* reported to streams that were unfinished at a rewrite; 0: none */
};

struct gb_segment {
    struct gb_file *file; /* NULL: the file has not been created */
    /* The sequence number drawn when a lane took the segment. */
    uint64_t generation;
    /* Random seed of the checksums in this generation. */
    uint64_t salt;
    _Atomic uint64_t live_bytes; /* gb_span of the records and extents that the index refers to */
    _Atomic uint64_t appended_bytes; /* gb_span of all records and extents, live or dead */
    _Atomic uint64_t batch;          /* the latest batch with a record here; 0: none */
    /* The part of appended_bytes in deletes, metadata updates and other records that hold no value.
     * Garbage collection must move them while the lane has an older segment. */
    _Atomic uint64_t tombstone_bytes;
    _Atomic uint64_t written;    /* all bytes below this offset have been written to the device */
    _Atomic uint64_t marked_end; /* no record with a marked (damaged) unit ends after this offset */
    _Atomic int64_t records;     /* records that it must contain, excluding EXTENT and SUMMARY */
    uint64_t used_bytes;         /* end of the last record; final once sealed */
    struct gb_packing packing;   /* guarded by its lane's lock; final once sealed */
    _Atomic uint32_t readers;    /* requests that may be reading it */
    _Atomic uint64_t pins;       /* pin count and generation: see segment_hold.c */
    _Atomic uint32_t pending;    /* extents still being streamed */
    _Atomic bool stream_dirty;   /* has unsynced writes of streams */
    _Atomic bool dirty;          /* has unsynced writes of its lane: see gb_lane_mark_clean */
    _Atomic bool unsafe;        /* a sync failed, so all later ones fail too: see gb_segment_sync */
    _Atomic bool failing;       /* a write or sync failed: it takes no more records */
    _Atomic bool damaged;       /* a value in it has failed its checksum */
    _Atomic int resource_error; /* why it is failing, if for a resource error; otherwise 0 */
    uint32_t slot;
    uint32_t file_serial; /* the drive's files_created when this file was created */
    uint8_t drive;
    uint8_t lane;
    /* An enum gb_segment_status; guarded by the lock of the table. */
    uint8_t status;
    _Atomic uint8_t listing; /* enum gb_file_listing */
    bool has_needed_clear;   /* holds a CLEAR that older segments of its lane still need */
    bool stuck;         /* draining, but wiping its headers failed; retried after a health probe */
    bool no_space;      /* collecting it failed for lack of a free segment; owned by the cleaner */
    bool in_checkpoint; /* the checkpoint that was loaded lists this segment */
    bool live_in_checkpoint; /* that checkpoint also lists objects in it */
    bool has_extents;        /* may contain extents of streams; guarded by its lane's lock */
    /* The records that replaced all of its contents are synced; owned by the cleaner. */
    bool replacements_synced;
    /* Found empty at open, although a checkpoint or the file list shows that it was in use. */
    bool contents_lost;
    /* Its second header could not be written; guarded by its lane's lock. */
    bool second_header_failed;
    /* The first header failed too, so recovery cannot find its records; same lock. */
    bool both_headers_failed;
    bool block_written; /* a block of records has been written to it; same lock */
    bool set_aside;     /* LOST, but known to be empty: its headers were wiped or never written */
    uint32_t failed_in_period; /* the drive's `reinstatements` when the segment failed */
    uint32_t missing_objects;  /* during open: objects that should be in it but were not found */
    /* During open: a bit for each header that must be rewritten or wiped. */
    uint8_t headers_to_repair;
    struct gb_segment_cleaning cleaning;
    pthread_mutex_t sync_lock; /* serializes its syncs; taken before gb_segments.lock */
    int header_error; /* negative: neither header was usable at open, so its contents are unknown */
};

/* Returns whether a sync has failed, and the data that it covered has not been rewritten or
 * moved. */
static inline bool gb_segment_is_at_risk(const struct gb_segment *segment)
{
    return atomic_load(&segment->unsafe) &&
           (atomic_load(&segment->dirty) || atomic_load(&segment->stream_dirty));
}

#endif
