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
 * whose drive is retired, is *set aside* until the drive passes a health probe. segment_state.c has
 * the table of all legal changes.
 *
 * Invariants: in the table, free_count is the number of FREE and PREPARING segments, draining_count
 * that of DRAINING segments, and held_count that of HELD ones. A segment's
 * headers are durably wiped before it is reused.
 */
#ifndef GB_ENGINE_SEGMENT_STATE_H
#define GB_ENGINE_SEGMENT_STATE_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

#include "engine/disk/packing.h"
#include "engine/disk/segment_overlay.h"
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
    GB_SEGMENT_STUCK,     /* drained, but wiping its headers failed; retried after a health probe */
    GB_SEGMENT_HELD,      /* out of the log, but kept for pins: see segment_hold.h */
    GB_SEGMENT_PREPARING, /* counted as free, but its file is being created or probed */
    GB_SEGMENT_PARKED,    /* it has no file, and its space is left to checkpoints */
    GB_SEGMENT_SET_ASIDE, /* empty, but unused until its drive passes a health probe */
    GB_SEGMENT_LOST,      /* at open, its drive was missing or it could not be read or wiped */
};

/* The cleaner's progress with a segment that is in the log. */
enum gb_segment_phase {
    GB_PHASE_NONE,
    GB_PHASE_REWRITTEN,  /* a sync failed, and its data was written again in place: see rewrite.h */
    GB_PHASE_UNREADABLE, /* a bad block prevented some of its records from being moved */
    GB_PHASE_EMPTIED,    /* its records were moved; it is freed when the copies are durable */
    GB_PHASE_TOMBSTONED, /* its headers could not be wiped, so its keys got tombstones elsewhere */
};

/* Why the cleaner skips a segment, although it has had no error. */
enum gb_segment_wait {
    GB_WAIT_NONE,
    GB_WAIT_FOR_OLDER, /* it holds a CLEAR that older segments of its lane still need */
    GB_WAIT_FOR_SPACE, /* there was no free segment to move its records to */
};

/* Owned by the cleaner; other threads read only `error` and `stream_error`. */
struct gb_segment_cleaning {
    enum gb_segment_phase phase;
    enum gb_segment_wait wait;
    uint64_t clear_sequence;   /* of the record that causes GB_WAIT_FOR_OLDER */
    bool replacements_synced;  /* the records that replaced all of its contents are durable */
    uint32_t unfound_objects;  /* evictable objects that the last walk for them did not find */
    unsigned failures;         /* failed attempts to collect the segment */
    unsigned sync_failures;    /* those of them in which its replacements could not be synced */
    struct gb_backoff collect; /* delays collection, from the third failure on */
    struct gb_backoff rewrite; /* delays the next rewrite after one has failed */
    _Atomic int error;         /* why the last collection failed; 0: it did not */
    _Atomic int stream_error;  /* reported to streams that were unfinished at a rewrite; 0: none */
};

/* Bytes of a segment that have an expiry, and the time from which on they are worth measuring. */
struct gb_expiring {
    _Atomic uint64_t bytes;
    _Atomic int64_t due_ms; /* 0: never */
};

/* See gc/expired_space.c. Any thread adds to `noted`; the cleaner writes the others. These are
 * estimates, which decide only where the cleaner looks. */
struct gb_segment_expiry {
    struct gb_expiring noted;     /* since the last measurement */
    struct gb_expiring remaining; /* unexpired at the last measurement */
    /* Only in volatile mode, and exact: the live objects that have an expiry (segment_space.h). */
    _Atomic uint64_t evictable;
    _Atomic uint64_t dead_bytes; /* of the whole segment: no unexpired record had them then */
};

/* Which of a segment's two headers could not be written. */
enum gb_failed_headers {
    GB_FAILED_NO_HEADER,
    GB_FAILED_SECOND_HEADER,
    GB_FAILED_BOTH_HEADERS, /* recovery cannot find the segment's records */
};

/* Guarded by the lock of the segment's lane. */
struct gb_segment_writing {
    enum gb_failed_headers failed_headers;
    bool block_written; /* a block of records has been written to it */
    bool has_extents;   /* may contain extents of streams; final once sealed */
    /* One of its records replaces a record that a rescue has copied to a later segment. The cleaner
     * reads this without the lock. */
    _Atomic bool overrides_later;
    /* The records that start in this range were in blocks whose write failed, and a rescue has
     * taken them out of the segment's count. The cleaner reads this without the lock. */
    _Atomic uint64_t rescued_from;
    _Atomic uint64_t rescued_to;
};

/* The device errors of this generation. Any thread may report one. */
struct gb_segment_health {
    _Atomic bool failing;       /* a write or sync failed: it takes no more records */
    _Atomic bool unsafe;        /* a sync failed, so all later ones fail too: see gb_segment_sync */
    _Atomic bool damaged;       /* a value in it has failed its checksum */
    _Atomic int resource_error; /* why it is failing, if for a resource error; otherwise 0 */
    uint32_t failed_in_period;  /* the drive's `reinstatements` then; guarded by the table's lock */
    /* The table's `restores` when it last stopped failing; guarded by the table's lock. */
    uint64_t restored_at;
};

/* Whether the file list (file_list.h) requires a segment's file. */
enum gb_file_requirement {
    GB_FILE_UNRECORDED, /* nothing: there is no list, or it is out of date */
    GB_FILE_OPTIONAL,   /* the file was not created yet, or has been given up */
    GB_FILE_REQUIRED,
};

/* The findings of the open. Only the open and a check use them, and they do not follow
 * later changes of the segment. */
struct gb_segment_at_open {
    int header_error; /* negative: neither header was usable, so its contents are unknown */
    enum gb_file_requirement file;
    uint64_t min_sequence;     /* of the checkpoint's objects in it; 0: none */
    uint32_t missing_objects;  /* objects that should be in it but were not found */
    uint8_t headers_to_repair; /* a bit for each header that must be rewritten or wiped */
    bool in_checkpoint;        /* the checkpoint that was loaded lists this segment */
    bool live_in_checkpoint;   /* that checkpoint lists objects in it */
    bool contents_lost;        /* empty, although the checkpoint or the file list shows it in use */
};

struct gb_segment {
    /* Its place in the store; constant. */
    uint32_t slot;
    uint8_t drive;

    /* Guarded by the lock of the table, and constant while a lane or a reader holds the segment. */
    uint8_t status; /* an enum gb_segment_status; changes at any time */
    uint8_t lane;
    uint64_t generation;                /* the sequence number drawn when a lane took the segment */
    uint64_t salt;                      /* random seed of the checksums in this generation */
    struct gb_file *file;               /* NULL: the file has not been created */
    uint32_t file_serial;               /* the drive's files_created when this file was created */
    struct gb_segment_overlay *overlay; /* NULL: the file has all records */

    /* Its contents. The lane adds to these under its lock; any thread lowers `live_bytes`. */
    _Atomic uint64_t live_bytes; /* gb_span of the records and extents that the index refers to */
    _Atomic uint64_t appended_bytes; /* gb_span of all records and extents, live or dead */
    /* The part of appended_bytes in deletes, metadata updates and other records that hold no value.
     * Garbage collection must move them while the lane has an older segment. */
    _Atomic uint64_t tombstone_bytes;
    _Atomic uint64_t batch;      /* the latest batch with a record here; 0: none */
    _Atomic uint64_t written;    /* all bytes below this offset have been written to the device */
    _Atomic uint64_t marked_end; /* no record with a marked (damaged) unit ends after this offset */
    _Atomic int64_t records;     /* records that it must contain, excluding EXTENT and SUMMARY */
    uint64_t used_bytes;         /* end of the last record; final once sealed */
    struct gb_segment_expiry expiry;
    struct gb_packing packing; /* once sealed, guarded by the lock of the table */

    /* Its users; any thread. */
    _Atomic uint64_t pins;    /* pin count and generation: see segment_hold.c */
    _Atomic uint32_t readers; /* requests that may be reading it */
    _Atomic uint32_t pending; /* extents still being streamed */

    /* The state of its syncs. */
    pthread_mutex_t sync_lock; /* serializes its syncs; taken before gb_segments.lock */
    _Atomic bool dirty;        /* has unsynced writes of its lane: see gb_lane_mark_clean */
    _Atomic bool stream_dirty; /* has unsynced writes of streams */
    _Atomic uint8_t listing;   /* an enum gb_file_listing */

    struct gb_segment_writing writing;
    struct gb_segment_health health;
    struct gb_segment_cleaning cleaning;
    struct gb_segment_at_open at_open;
};

/* Returns whether the segment has no live records, but still has its headers. */
static inline bool gb_segment_status_awaits_wipe(enum gb_segment_status status)
{
    return status == GB_SEGMENT_DRAINING || status == GB_SEGMENT_STUCK;
}

/* Returns whether errors have taken the segment out of use. */
static inline bool gb_segment_is_out_of_use(const struct gb_segment *segment)
{
    return segment->status == GB_SEGMENT_LOST || segment->status == GB_SEGMENT_SET_ASIDE;
}

/* Returns whether a sync has failed, and the data that it covered has not been rewritten or
 * moved. */
static inline bool gb_segment_is_at_risk(const struct gb_segment *segment)
{
    return atomic_load(&segment->health.unsafe) &&
           (atomic_load(&segment->dirty) || atomic_load(&segment->stream_dirty));
}

/* Returns whether the record at `offset` was rescued. A failed write may have stored it anyway. It
 * is not counted, because it would hide the loss of another record. */
static inline bool gb_segment_is_rescued(const struct gb_segment *segment, uint64_t offset)
{
    return offset >= atomic_load(&segment->writing.rescued_from) &&
           offset < atomic_load(&segment->writing.rescued_to);
}

#endif
