/*
 * Segments: the files of the disk log, over one or more drives.
 *
 * Slots are numbered through all drives; each is a file of fixed size in its drive's directory,
 * made when first needed. A segment is taken for one lane, filled front to back, sealed, and freed
 * when nothing in it lives.
 *
 *   free -> open -> sealed -> reclaiming -> draining -> free
 *
 * A draining one is empty; requests that began before may still read it.
 *
 * Threads: any. `lock` guards states and the free list; the numbers that readers and lanes touch
 * are atomics. `generation`, `salt` and `file` of a segment do not change while a reader holds it.
 */
#ifndef GB_ENGINE_SEGMENT_H
#define GB_ENGINE_SEGMENT_H

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "engine/disk/drive_state.h"
#include "engine/disk/segment_state.h"
#include "engine/format/format.h"
#include "engine/io/io.h"
#include "engine/util/counters.h"

/* Names in a drive's directory. */
#define GB_SEGMENT_NAME    "%08u.seg"
#define GB_CHECKPOINT_NAME "CHECKPOINT"
#define GB_CHECKPOINT_NEW  ".new" /* behind it while it is being written */

struct gb_segments {
    struct gb_io *io;
    struct gb_tally *tally; /* of the store, for tapes and syncs; may be NULL */
    struct gb_drive *drives;
    unsigned drive_count;
    uint64_t segment_bytes;
    unsigned char store_id[16];
    uint32_t count;
    struct gb_segment *table;

    pthread_mutex_t lock;         /* taken in segment*.c only */
    pthread_cond_t freed;         /* a slot has become free */
    pthread_mutex_t streams_lock; /* one gb_segments_sync_streams at a time */
    pthread_mutex_t strays_lock;  /* a leaf: over the drives' identities while the store is open */
    uint32_t free_count;
    uint32_t draining_count;
    _Atomic uint32_t held_count;
    _Atomic uint32_t failing_count;   /* segments that have failed since open */
    unsigned next_drive;              /* where the search for a free slot begins */
    _Atomic uint64_t live_user_bytes; /* keys, metadata and values of what lives */
};

/* Builds the table from the drives' identities. Borrows io and drives for life. */
int gb_segments_init(struct gb_segments *segments, struct gb_io *io, struct gb_drive *drives,
                     unsigned drive_count);
void gb_segments_fini(struct gb_segments *segments);

static inline struct gb_segment *gb_segment_at(struct gb_segments *segments, uint64_t place)
{
    return &segments->table[gb_place_slot(place)];
}

/* The drive that a lane keeps to while there is room, so that all records of a key lie on one;
 * drive_count: none, where the lanes cannot be dealt evenly. */
static inline unsigned gb_segments_home(const struct gb_segments *segments, unsigned lane)
{
    unsigned lanes = segments->drives[0].identity.lanes;
    bool even = lanes % segments->drive_count == 0;
    return even ? lane % segments->drive_count : segments->drive_count;
}

/* The path of a slot's file. */
int gb_segment_path(const struct gb_segments *segments, uint32_t slot, char *path, size_t len);

/* Opens the file of a slot, making it with `create`; its name is safe once it has been synced. */
int gb_segment_open_file(struct gb_segments *segments, struct gb_segment *segment, bool create);

struct gb_taking {
    unsigned lane;
    uint64_t generation; /* its number from now on */
    uint32_t reserve;    /* free ones to leave, and as many with a file unless more can be made */
    bool at_hand;        /* only one with a file, and on the lane's own drive if it has one */
};

/* Takes a free segment for a lane, file open and preallocated. -ENOSPC: none free, or no room for
 * its file; a fault of the file system otherwise (unless it is a lack, the slot is set aside). */
int gb_segments_take(struct gb_segments *segments, const struct gb_taking *taking,
                     struct gb_segment **out);

/* For a lack the segment that was taken cannot be used: it is free again, as if its file
 * could not be made. What gb_segments_take says then. */
int gb_segments_give_back(struct gb_segments *segments, struct gb_segment *segment, int fault);

/* Makes files ahead, so that `ahead` free segments have one and gb_segments_take need not wait for
 * the file system. Returns 0; a negative error; or 1 if it failed with the same error as the
 * last time, which has been reported. */
int gb_segments_prepare(struct gb_segments *segments, uint32_t ahead);
/* The error that keeps lanes from getting a segment: files cannot be made, other than for lack of
 * space, and no more than `reserve` free segments have one. Otherwise 0. */
int gb_segments_creation_error(struct gb_segments *segments, uint32_t reserve);

/* Parks or frees slots of a drive until `count` are parked, as far as `reserve` stay free. Threads:
 * the cleaner. */
void gb_segments_park(struct gb_segments *segments, unsigned drive, uint32_t count,
                      uint32_t reserve);
/* Space has been freed on the file systems: drives that were full are tried again. */
void gb_segments_hope(struct gb_segments *segments);

void gb_segments_seal(struct gb_segments *segments, struct gb_segment *segment);
/* The reverse, for a segment that recovery found without a footer. */
void gb_segments_reopen(struct gb_segments *segments, struct gb_segment *segment);

/* Holds records: what is older than a tombstone must not be there any more when that leaves. */
static inline bool gb_segment_status_is_log(enum gb_segment_status status)
{
    return status == GB_SEGMENT_OPEN || status == GB_SEGMENT_SEALED ||
           status == GB_SEGMENT_RECLAIMING || status == GB_SEGMENT_DRAINING;
}

static inline bool gb_segment_is_log(const struct gb_segment *segment)
{
    return gb_segment_status_is_log(segment->status);
}

/* fdatasync, and the directory's if the file has been made since that was synced. One at a time: of
 * several at once the kernel may tell but one that writing back has failed. Once it has, what was
 * written before may be lost though later ones succeed; so all later ones fail too; the segment is
 * failing, until the cleaner has written its data again or moved it. */
int gb_segment_sync(struct gb_segments *segments, struct gb_segment *segment);

/* The same for up to GB_IO_MANY_MAX at once, in the order of their slots; results[i] is that of
 * some[i]. `queue` as in gb_io_many. Only who holds the lock of the footers asks for several. */
void gb_segments_sync_many(struct gb_segments *segments, struct gb_queue **queue,
                           struct gb_segment *const *some, unsigned count, int *results);

/* Syncs every segment that streams wrote to since its last sync. */
int gb_segments_sync_streams(struct gb_segments *segments);

/* A write or sync failed in the segment: it takes no more records, and the cleaner empties it. Its
 * drive is retired after GB_DRIVE_FAILURES_MAX such segments; returns whether that happened now. A
 * `fault` that is a lack counts against neither: the segment is free again once it is empty. */
#define GB_DRIVE_FAILURES_MAX 3u
bool gb_segments_fail(struct gb_segments *segments, struct gb_segment *segment, int fault);
/* The reverse, for a sealed segment whose data is known to be durable. */
void gb_segments_restore(struct gb_segments *segments, struct gb_segment *segment);

/* What to tell whoever waits for a failing segment. */
static inline int gb_segment_fault(const struct gb_segment *segment)
{
    int lack = atomic_load(&segment->lack);
    return lack < 0 ? lack : -EIO;
}

/* Nothing names it any more, but readers may hold it still. */
void gb_segments_drain(struct gb_segments *segments, struct gb_segment *segment);
/* Its header could not be wiped: it stays as it is, until gb_segments_return. */
void gb_segments_strand(struct gb_segments *segments, struct gb_segment *segment);
/* No reader holds it: free again or, if it was failing, set aside until
 * gb_segments_return. False: it is held instead. */
bool gb_segments_free(struct gb_segments *segments, struct gb_segment *segment);
/* Nothing can be freed now: wakes whoever waits for a free segment, to look again or give up. Not
 * while readers hold an empty one: that is worth waiting for. */
void gb_segments_none(struct gb_segments *segments);
/* Back to sealed: it could not be emptied. */
void gb_segments_keep(struct gb_segments *segments, struct gb_segment *segment);

/* Whether every drive that is there has been retired. */
bool gb_segments_retired(struct gb_segments *segments);
bool gb_segments_is_retired(struct gb_segments *segments, unsigned drive);
/* Whether gb_segments_return has anything to release on the drive. */
bool gb_segments_has_set_aside(struct gb_segments *segments, unsigned drive);
/* Lends the first empty segment of the drive from slot `first` on, for a probe: one that is free or
 * set aside. NULL: there is none. */
struct gb_segment *gb_segments_borrow(struct gb_segments *segments, unsigned drive, uint32_t first);
void gb_segments_end_borrow(struct gb_segments *segments, struct gb_segment *segment);
/* The drive has passed a probe: it is written to again, and what was set aside is released. */
void gb_segments_return(struct gb_segments *segments, unsigned drive);

/* Free ones that can be taken: where others have filled the file system, those with a file. */
uint32_t gb_segments_free_count(struct gb_segments *segments);
/* Those that are not free, whether they can be taken or not. */
uint32_t gb_segments_used_count(struct gb_segments *segments);
/* Free ones and those that will be when their readers are done. */
uint32_t gb_segments_coming_count(struct gb_segments *segments);

/* Those that are empty but still held by readers. */
uint32_t gb_segments_draining_count(struct gb_segments *segments);
/* Waits until a segment is freed or `wait_ns` have passed, unless more than `count` are free. */
void gb_segments_wait(struct gb_segments *segments, uint32_t count, int64_t wait_ns);

enum gb_segment_status gb_segments_status(struct gb_segments *segments,
                                          const struct gb_segment *segment);
/* Calls `visit` for the segments from slot `first` on while no state can change, until it returns
 * true. Returns that segment, or NULL. `visit` must not call into `segments`. */
typedef bool (*gb_segment_fn)(void *arg, struct gb_segment *segment);
struct gb_segment *gb_segments_visit(struct gb_segments *segments, uint32_t first,
                                     gb_segment_fn visit, void *arg);
/* The cleaner starts to empty a sealed one. */
void gb_segments_claim(struct gb_segments *segments, struct gb_segment *segment);

/* ---- accounts ------------------------------------------------------------------------------- */

/* Bytes that a record with such a key and payload counts for (without alignment). */
static inline uint64_t gb_span(uint32_t key_len, uint64_t payload_len)
{
    return GB_RECORD_HEADER + key_len + payload_len + gb_units(payload_len) * GB_SUM_SIZE;
}

/* A record was laid, or room for a piece of a stream; the lane is locked. */
static inline void gb_segment_count_laid(struct gb_segment *segment, const struct gb_record *record)
{
    bool extent = record->type == GB_RECORD_EXTENT;
    uint64_t payload = extent ? record->size : gb_record_inline_len(record);
    uint64_t span = gb_span(record->key_len, payload);
    atomic_fetch_add_explicit(&segment->laid_bytes, span, memory_order_relaxed);
    segment->has_rooms |= extent;
    /* No other thread changes it: this avoids a second atomic addition for each put. */
    int64_t records = atomic_load_explicit(&segment->records, memory_order_relaxed);
    atomic_store_explicit(&segment->records, records + !extent, memory_order_relaxed);
    gb_packing_add(&segment->packing, record->key_len, payload, extent);
    if (gb_record_is_member(record) && atomic_load(&segment->batch) < record->link) {
        atomic_store(&segment->batch, record->link);
    }
    if (!extent && record->type != GB_RECORD_PUT) {
        atomic_fetch_add_explicit(&segment->kept_bytes, span, memory_order_relaxed);
    }
}

/* Sums over all segments, which is how the sum is kept off the path of every put. */
uint64_t gb_segments_live_bytes(const struct gb_segments *segments);

static inline void gb_segments_born(struct gb_segments *segments, uint64_t place, uint64_t span)
{
    atomic_fetch_add_explicit(&gb_segment_at(segments, place)->live_bytes, span,
                              memory_order_relaxed);
}

static inline void gb_segments_died(struct gb_segments *segments, uint64_t place, uint64_t span)
{
    atomic_fetch_sub_explicit(&gb_segment_at(segments, place)->live_bytes, span,
                              memory_order_relaxed);
}

#endif
