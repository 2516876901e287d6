/*
 * Lanes: the append streams of the disk log.
 *
 * Problem: Many threads append small records, but a device needs large, aligned writes. And garbage
 * collection must be able to drop a segment without exposing an older value of a key.
 *
 * Method: A key's hash selects its lane, permanently. A lane has one open segment and a few aligned
 * *write blocks*. It copies records into the current block and submits the block when it is full;
 * several blocks may be in flight. Each block has a *serial* number, rising within the lane, and a
 * caller that needs durability waits for the serial of its record. An append has three steps, all
 * under the lane's lock:
 *
 * 1. gb_lane_begin copies the payload and leaves space for header and key: the header is *open*.
 * 2. The caller publishes the change under the key's bucket lock, and draws the sequence number.
 * 3. gb_lane_commit writes the header and key, or gb_lane_cancel removes the record again.
 *
 * Invariants: All records of a key are in one lane, in the order of their sequence numbers, so
 * dropping a lane's oldest segment cannot bring back an older value. A block with an open header is
 * not written.
 *
 * Locks: lane -> bucket -> (arena, segments).
 */
#ifndef GB_ENGINE_LANE_H
#define GB_ENGINE_LANE_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

#include "engine/core/store.h"
#include "engine/format/damaged_units.h"

/* Returns 0 or an error. Call gb_lane_fini in either case. */
int gb_lane_init(struct gb_lane *lane, struct goblin *store, unsigned number);
void gb_lane_fini(struct gb_lane *lane);

/* Spins for the lock for about as long as an append takes. Returns whether it got the lock. */
bool gb_lane_try_lock(struct gb_lane *lane);

/* Locks the lane. It spins first, because sleeping and waking take longer than an append. */
static inline void gb_lane_lock(struct gb_lane *lane)
{
    if (!gb_lane_try_lock(lane)) {
        (void)pthread_mutex_lock(&lane->lock);
    }
}

static inline void gb_lane_unlock(struct gb_lane *lane)
{
    (void)pthread_mutex_unlock(&lane->lock);
}

/* Bracket a *stall*: a call by the lock's holder that may wait for the file system. The holder must
 * not change the write blocks in between, so readers can copy from them without the lane's lock
 * (lane_stall.c). Stalls may nest. */
void gb_lane_stall_begin(struct gb_lane *lane);
void gb_lane_stall_end(struct gb_lane *lane);

/* Calls gb_residency_acquire for the lane, inside a stall. Drops the ordered set if that fails. */
struct gb_cursor *gb_lane_acquire_cursor(struct gb_lane *lane, uint32_t bytes, bool nowait);

/* ---- appending, with the lane locked -------------------------------------------------------- */

/* The priority of an append, in rising order: how many of the last free segments it may use. */
enum gb_priority {
    GB_PRIORITY_PLAIN,   /* must leave the reserve: waits for the cleaner, and finally fails */
    GB_PRIORITY_SHRINK,  /* adds no live data: may use what deletes can spare (lane_reserve.h) */
    GB_PRIORITY_REWRITE, /* the same for a value in extents, which may use as much as a delete */
    GB_PRIORITY_DELETE,  /* frees space, so it may use all but the last segment */
    GB_PRIORITY_MOVE,    /* for the cleaner's moves: may use the last segment too */
};

/* One append, from gb_lane_begin to gb_lane_commit or gb_lane_cancel. */
struct gb_append {
    struct gb_record record; /* in: all but the sequence */
    const void *key;         /* in */
    const void *parts[2];    /* in: the inline payload, in up to two parts */
    size_t part_len[2];
    const unsigned char *extents; /* in: for a streamed PUT, the encoded extents (also parts[0]) */
    const struct gb_damaged_units *damaged; /* in: units of the payload to mark, or NULL */
    enum gb_priority priority;              /* in */
    bool nowait; /* in: gb_lane_begin returns -EAGAIN if it or the commit would have to wait */
    bool same_segment; /* in: gb_lane_begin returns -EAGAIN rather than switch to another segment */

    uint64_t offset;         /* out: of the record in its segment */
    struct gb_layout layout; /* out */
    unsigned char *header;   /* the open header, inside a write block */
    /* The block in which the record starts, and that block's fill and the lane's position before
     * the append. gb_lane_cancel restores them. */
    struct gb_write_block *first_block;
    uint32_t first_fill;
    uint64_t first_position;
};

/* The space that several records need together, as for a batch. */
struct gb_load {
    uint64_t record_bytes;
    uint64_t entry_bytes; /* of their entries in the summary */
    uint32_t records;
};

/* Adds an upper bound of the record's space to the load. */
void gb_load_add(struct gb_load *load, const struct gb_record *record);
/* Ensures that the whole load fits into the open segment, switching segments if necessary. Like
 * gb_lane_begin, it may unlock the lane and wait, and it has the same errors. */
int gb_lane_make_space(struct gb_lane *lane, const struct gb_load *load, enum gb_priority priority);
/* Returns whether the whole load fits into the open segment now. */
bool gb_lane_load_fits(struct gb_lane *lane, const struct gb_load *load, enum gb_priority priority);
/* Returns whether it fits, and its appends with `nowait` and `same_segment` need no wait. */
bool gb_lane_is_ready_for(struct gb_lane *lane, const struct gb_load *load,
                          enum gb_priority priority);

/* Returns the size of the largest payload that one record may hold. */
uint32_t gb_lane_inline_max(const struct goblin *store);

/* Returns whether a plain append was refused since the lane got its segment, and none has become
 * free. Another plain attempt would only wait for the cleaner, which flushes and pads all lanes. */
bool gb_lane_is_full(const struct gb_lane *lane);

/* Begins an append: copies the payload and its checksums, and leaves the header open. May unlock
 * the lane while it waits for a free segment. Returns 0; -ENOSPC if the store is full; -EAGAIN (see
 * `nowait` and `same_segment`); or another error, such as -EIO from the device. */
int gb_lane_begin(struct gb_lane *lane, struct gb_append *append);
/* Completes the record with its sequence number. Returns the serial to pass to gb_make_durable. */
uint64_t gb_lane_commit(struct gb_lane *lane, struct gb_append *append, uint64_t sequence);
/* Removes the record that gb_lane_begin has just appended. */
void gb_lane_cancel(struct gb_lane *lane, struct gb_append *append);

/* Space in a segment for one extent of a stream. */
struct gb_reservation {
    enum gb_priority priority; /* in */
    struct gb_segment *segment;
    uint64_t offset; /* out: of the payload, on a GB_BLOCK boundary */
    uint64_t len;
};
/* Appends an EXTENT record that reserves between `min_len` and `want` payload bytes. The caller
 * writes the payload and its checksum table itself, and then decrements segment->pending. Waits and
 * fails like gb_lane_begin. */
int gb_lane_reserve(struct gb_lane *lane, struct goblin_slice key, uint64_t stream, uint64_t want,
                    uint64_t min_len, struct gb_reservation *reservation);

/* ---- durability, with the lane unlocked ---------------------------------------------------- */

/* Submits the current block if it is older than `min_age_ns`, without waiting for the write. Also
 * collects finished writes and retries the rescue of failed ones. */
int gb_lane_flush(struct gb_lane *lane, int64_t min_age_ns);
/* Frees the memory of free write blocks that were last started at least `min_age_ns` ago. */
void gb_lane_trim(struct gb_lane *lane, int64_t min_age_ns);
/* Returns whether a write of the lane is in flight. */
bool gb_lane_is_writing(struct gb_lane *lane);
/* Returns the serial of the newest block, which covers every record appended so far. */
uint64_t gb_lane_serial(struct gb_lane *lane);
/* Wait until block `serial` and all earlier ones are written, or written and synced. Concurrent
 * callers share one sync. Return 0 or an error. */
int gb_lane_written(struct gb_lane *lane, uint64_t serial);
int gb_lane_synced(struct gb_lane *lane, uint64_t serial);
/* Closes the open segment for appends, unless it holds no records. Its footer follows later. If no
 * segment is free, it gets none, because the next open must continue in it (recovery/resume.c). */
int gb_lane_roll(struct gb_lane *lane);
/* Removes and returns a segment that is ready for its footer: its blocks are written and its
 * streams have ended. Returns NULL if there is none.
 * Owns: the caller frees the result. */
struct gb_sealing *gb_lane_pop_sealing(struct gb_lane *lane);

/* Resolves GOBLIN_DURABILITY_DEFAULT to the store's setting. */
static inline enum goblin_durability gb_put_durability(const struct goblin *store,
                                                       enum goblin_durability durability)
{
    return durability == GOBLIN_DURABILITY_DEFAULT ? store->options.durability : durability;
}

/* Waits until block `serial` is as durable as requested. Returns 0 or an error. */
int gb_make_durable(struct goblin *store, struct gb_lane *lane, uint64_t serial,
                    enum goblin_durability durability);

/* ---- reading bytes that may not be written yet ---------------------------------------------- */

enum gb_lane_peeked {
    GB_PEEKED_NOTHING, /* nothing was copied: the device has everything up to `end` */
    GB_PEEKED_BLOCKS,  /* copied from write blocks */
    GB_PEEKED_MIXED,   /* copied partly from the device, and not yet verified */
};

/* Copies [offset, offset + len) of `segment` from the write blocks if they hold all of it, and
 * otherwise waits for their writes. `end` is the offset at which the checksums of these bytes end.
 * Returns an enum gb_lane_peeked or an error. */
int gb_lane_fetch(struct gb_lane *lane, struct gb_segment *segment, uint64_t offset, void *to,
                  uint32_t len, uint64_t end);

/* Like gb_lane_fetch, but never waits for a write: it reads the missing parts from the device. */
int gb_lane_peek(struct gb_lane *lane, struct gb_segment *segment, uint64_t offset, void *to,
                 uint32_t len, uint64_t end);

#endif
