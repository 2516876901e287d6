/*
 * The table of segments, the files that make up the disk log.
 *
 * A *slot* is the number of a segment, counted across all drives. Its file has a fixed size and is
 * created in the drive's directory when first needed. A lane takes a free segment and fills it from
 * front to back. The segment is then sealed, and freed once it has no live records. segment_state.h
 * describes the states.
 *
 * Threads: any. `lock` guards each segment's status and the counts of them; the numbers that
 * readers and lanes update are atomic. A segment's `generation`, `salt` and `file` do not change
 * while a reader holds it.
 */
#ifndef GB_ENGINE_SEGMENT_H
#define GB_ENGINE_SEGMENT_H

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

#include "engine/disk/drive_state.h"
#include "engine/disk/segment_state.h"
#include "engine/format/format.h"
#include "engine/io/io.h"
#include "engine/util/counters.h"

/* File names in a drive's directory. */
#define GB_SEGMENT_NAME    "%08u.seg"
#define GB_CHECKPOINT_NAME "CHECKPOINT"
#define GB_CHECKPOINT_NEW  ".new" /* suffix while the checkpoint is being written */

/* The free space that a new segment file must leave on its file system (volumes.c). It is all zero
 * in a store that a resize or a simulator has opened. */
struct gb_headroom {
    uint32_t min_files;           /* the store's first files leave only `always_bytes` */
    uint64_t always_bytes;        /* not 0 if overwrites need space */
    _Atomic uint64_t usual_bytes; /* the same, and a checkpoint */
    uint64_t trimmed_syncs;       /* device_syncs at the last file_trim_log; owned by the cleaner */
    struct gb_backoff retry;      /* of making space for overwrites; owned by the cleaner */
};

static inline bool gb_headroom_is_kept(const struct gb_headroom *headroom)
{
    return headroom->min_files > 0;
}

struct gb_segments {
    struct gb_io *io;
    struct gb_counters *counters; /* for segment readers and syncs; may be NULL */
    struct gb_drive *drives;
    unsigned drive_count;
    uint64_t segment_bytes;
    unsigned char store_id[16];
    uint32_t count;
    struct gb_segment *table;
    struct gb_headroom headroom;
    void (*on_data_lost)(void *arg); /* called when a sync fails; may be NULL */
    void *on_data_lost_arg;

    pthread_mutex_t lock;            /* taken in segment*.c only */
    pthread_cond_t freed;            /* signalled when a segment becomes free */
    pthread_mutex_t streams_lock;    /* serializes gb_segments_sync_streams */
    pthread_mutex_t superblock_lock; /* guards the drives' superblocks after open; a leaf */
    uint32_t free_count;
    uint32_t draining_count;
    _Atomic uint32_t held_count;
    _Atomic uint64_t restores;        /* times that a failing segment became usable again */
    _Atomic uint32_t failing_count;   /* segments that have failed since open */
    unsigned next_drive;              /* where the search for a free segment begins */
    _Atomic uint64_t live_user_bytes; /* keys, metadata and values of live objects */
};

/* Builds the table from the drives' superblocks. Borrows `io` and `drives` until the fini. */
int gb_segments_init(struct gb_segments *segments, struct gb_io *io, struct gb_drive *drives,
                     unsigned drive_count);
void gb_segments_fini(struct gb_segments *segments);

static inline struct gb_segment *gb_segment_at(struct gb_segments *segments, uint64_t place)
{
    return &segments->table[gb_place_slot(place)];
}

/* Returns the drive that a lane uses while it has space, so that all records of a key are on one
 * drive. Returns drive_count (none) if the lanes do not divide evenly among the drives. */
static inline unsigned gb_segments_home_drive(const struct gb_segments *segments, unsigned lane)
{
    unsigned lanes = segments->drives[0].identity.lanes;
    bool even = lanes % segments->drive_count == 0;
    return even ? lane % segments->drive_count : segments->drive_count;
}

/* Writes the path of a slot's file to `path`. Returns 0 or -ENAMETOOLONG. */
int gb_segment_path(const struct gb_segments *segments, uint32_t slot, char *path, size_t len);

/* Opens the segment's file, unless it is open. With `create`, also creates and preallocates the
 * file if necessary; its directory entry becomes durable with the segment's first sync. */
int gb_segment_open_file(struct gb_segments *segments, struct gb_segment *segment, bool create);

/* The arguments of gb_segments_take. */
struct gb_segment_request {
    unsigned lane;
    uint64_t generation; /* for the segment that is taken */
    /* Free segments to leave; as many must keep a file, unless more can be created. */
    uint32_t reserve;
    bool nowait; /* take only one that has a file, on the lane's home drive if any */
};

/* Takes a free segment for a lane, with its file open and preallocated. Returns -ENOSPC if none is
 * free or its file does not fit, or another error of the file system. Except after a resource
 * error or with `nowait`, the failed slot is set aside. */
int gb_segments_take(struct gb_segments *segments, const struct gb_segment_request *request,
                     struct gb_segment **out);

/* Returns a segment that was just taken but is unusable because of the resource error `error`, as
 * if creating its file had failed. Returns the error that gb_segments_take would have returned. */
int gb_segments_give_back(struct gb_segments *segments, struct gb_segment *segment, int error);

/* Creates files until `ahead` free segments have one, so that gb_segments_take need not wait for
 * the file system. Returns 0, a negative error, or 1 for an error that an earlier call returned. */
int gb_segments_prepare(struct gb_segments *segments, uint32_t ahead);
/* Returns the error that prevents lanes from getting a segment: files cannot be created, for a
 * reason other than space, and at most `reserve` free segments have one. Otherwise returns 0. */
int gb_segments_creation_error(struct gb_segments *segments, uint32_t reserve);

/* Parks or unparks slots of a drive until `count` are parked, but leaves `reserve` segments free.
 * Threads: the cleaner. */
void gb_segments_park(struct gb_segments *segments, unsigned drive, uint32_t count,
                      uint32_t reserve);
/* Removes the file of a free segment, which stays free. Threads: the one that opens the store. */
void gb_segments_drop_file(struct gb_segments *segments, struct gb_segment *segment);
/* Does so for any free segment of the drive, if more than `keep` free segments have a file. Returns
 * whether it did. Threads: the cleaner. */
bool gb_segments_drop_spare_file(struct gb_segments *segments, unsigned drive, uint32_t keep);
/* Gives a new file to a segment that the caller has parked for this, and frees the segment. */
void gb_segments_replace_file(struct gb_segments *segments, struct gb_segment *segment);
/* Clears `full` on all drives. Call it after freeing space in their file systems. */
void gb_segments_clear_full(struct gb_segments *segments);

/* Changes the segment's status. segment_state.c lists the legal changes. */
void gb_segments_set_status(struct gb_segments *segments, struct gb_segment *segment,
                            enum gb_segment_status status);
void gb_segments_set_status_locked(struct gb_segments *segments, struct gb_segment *segment,
                                   enum gb_segment_status status);
/* Makes a sealed segment that has no footer open again. */
void gb_segments_reopen(struct gb_segments *segments, struct gb_segment *segment);

/* Returns whether a segment with this status is part of the log, so that recovery may read it. A
 * tombstone may be dropped only when no such segment holds an older record of its key. */
static inline bool gb_segment_status_is_log(enum gb_segment_status status)
{
    return status == GB_SEGMENT_OPEN || status == GB_SEGMENT_SEALED ||
           status == GB_SEGMENT_RECLAIMING || gb_segment_status_awaits_wipe(status);
}

static inline bool gb_segment_is_log(const struct gb_segment *segment)
{
    return gb_segment_status_is_log(segment->status);
}

/*
 * Syncs the segment's file, and its directory if the file is newer than the directory's last sync.
 *
 * Syncs of one segment run one at a time, because the kernel may report a writeback error to only
 * one of several. After such an error, earlier writes may be lost even if later syncs succeed. The
 * segment is therefore marked as failing, and all its syncs fail until the cleaner has rewritten or
 * moved its data.
 */
int gb_segment_sync(struct gb_segments *segments, struct gb_segment *segment);

/* Like gb_segment_sync, for up to GB_IO_MANY_MAX segments in slot order; results[i] is the
 * result for list[i]. `queue` is as in gb_io_many. To pass several, the caller must hold the
 * footers lock. */
void gb_segments_sync_many(struct gb_segments *segments, struct gb_queue **queue,
                           struct gb_segment *const *list, unsigned count, int *results);

/* Syncs every segment that streams have written to since its last sync. Stops at the first
 * error. */
int gb_segments_sync_streams(struct gb_segments *segments);

/* Marks a segment as failing after a write or sync error: it takes no more records, and the cleaner
 * empties it. Retires the drive after GB_DRIVE_FAILURES_MAX such segments, and returns whether this
 * call did so. A resource error is not counted, and the segment is reused once it is empty. */
#define GB_DRIVE_FAILURES_MAX 3u
bool gb_segments_fail(struct gb_segments *segments, struct gb_segment *segment, int error);

/* Records that a failed sync may have dropped data that was written to the segment. */
void gb_segments_mark_unsafe(struct gb_segments *segments, struct gb_segment *segment, int error);
/* Clears the failure of a sealed segment whose data is known to be durable. */
void gb_segments_restore(struct gb_segments *segments, struct gb_segment *segment);

/* Returns the error for callers that wait for a failing segment. */
static inline int gb_segment_error(const struct gb_segment *segment)
{
    int error = atomic_load(&segment->health.resource_error);
    return error < 0 ? error : -EIO;
}

/* Frees a draining segment or, if it was failing, sets it aside until its drive is reinstated.
 * Returns false if the segment still has pins or readers, and is held instead. */
bool gb_segments_free(struct gb_segments *segments, struct gb_segment *segment);
/* Wakes the threads in gb_segments_wait when nothing can be freed, so that they retry or give up.
 * Does nothing while a segment is draining, because that one is worth waiting for. */
void gb_segments_wake_waiters(struct gb_segments *segments);

/* Returns whether every drive that is present has been retired. */
bool gb_segments_all_retired(struct gb_segments *segments);
bool gb_segments_is_retired(struct gb_segments *segments, unsigned drive);
/* Returns whether the drive has segments that are set aside or stuck. */
bool gb_segments_has_set_aside(struct gb_segments *segments, unsigned drive);
/* Returns the drive's first segment from slot `first` on that is free or set aside, or NULL. A
 * health probe may use it until gb_segments_end_borrow. */
struct gb_segment *gb_segments_borrow(struct gb_segments *segments, unsigned drive, uint32_t first);
void gb_segments_end_borrow(struct gb_segments *segments, struct gb_segment *segment);
/* Makes a drive writable after it has passed a probe, and releases its set-aside or stuck
 * segments. */
void gb_segments_reinstate_drive(struct gb_segments *segments, unsigned drive);

/* Returns the number of free segments that can be taken. On a full drive, these need a file. */
uint32_t gb_segments_free_count(struct gb_segments *segments);
/* Returns the number of slots or, while a drive is full, of those that have or can get a file. */
uint32_t gb_segments_usable_count(struct gb_segments *segments);
/* Returns the number of segments that have a file, or had one on a drive that is now missing. */
uint32_t gb_segments_file_count(struct gb_segments *segments);
/* Returns the number of segments that are not free. Unusable free ones count as free. */
uint32_t gb_segments_used_count(struct gb_segments *segments);
/* Returns gb_segments_free_count plus the draining segments, which will soon be free. */
uint32_t gb_segments_free_soon_count(struct gb_segments *segments);

/* Returns the number of segments that are empty but may still have readers. */
uint32_t gb_segments_draining_count(struct gb_segments *segments);
/* Waits until a segment is freed or `wait_ns` have passed, unless more than `count` are free. */
void gb_segments_wait(struct gb_segments *segments, uint32_t count, int64_t wait_ns);

enum gb_segment_status gb_segments_status(struct gb_segments *segments,
                                          const struct gb_segment *segment);
/* Calls `visit` for each segment from slot `first` on, under the table's lock, until it returns
 * true. Returns that segment, or NULL. `visit` must not call functions that take the lock. */
typedef bool (*gb_segment_fn)(void *arg, struct gb_segment *segment);
struct gb_segment *gb_segments_visit(struct gb_segments *segments, uint32_t first,
                                     gb_segment_fn visit, void *arg);

#endif
