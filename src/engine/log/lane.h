/*
 * Lanes: the append streams of the disk log.
 *
 * A key belongs to the lane that its hash chooses, for good, so all records of a key lie in one
 * lane in the order of their sequence numbers. That is what lets the oldest segment of a lane
 * leave without a trace: nothing older of its keys can come back.
 *
 * A lane fills aligned write blocks and hands full ones to the device; a few are in flight at once.
 * Appending is in three steps under the lane's lock: gb_lane_begin lays key and payload and leaves
 * the header open; then the caller publishes under the key's bucket lock, which is when the
 * sequence number is drawn; then gb_lane_commit stamps the header, or gb_lane_cancel takes it all
 * back. A block is not written while a header in it is open.
 *
 * Lock order: lane -> bucket -> (arena, segments).
 */
#ifndef GB_ENGINE_LANE_H
#define GB_ENGINE_LANE_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "engine/core/store.h"
#include "engine/format/damaged_units.h"

int gb_lane_init(struct gb_lane *lane, struct goblin *store, unsigned number);
void gb_lane_fini(struct gb_lane *lane);

/* Only if nobody holds it for longer than an append takes. */
bool gb_lane_try_lock(struct gb_lane *lane);

/* Going to sleep and being woken take longer than that. */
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

/* The holder of the lock brackets what may wait for the file system with these, and leaves the
 * write blocks as they are in between. Readers then need not wait with it. */
void gb_lane_stall_begin(struct gb_lane *lane);
void gb_lane_stall_end(struct gb_lane *lane);

/* gb_residency_renew for the lane's cursor, as a stall. */
bool gb_lane_renew_cursor(struct gb_lane *lane);

/* ---- appending, all with the lane locked --------------------------------------------------- */

/* How far an append may go into the last free segments. */
enum gb_claim {
    GB_CLAIM_PLAIN,  /* waits, and fails in the end, while only the reserve is free */
    GB_CLAIM_DELETE, /* what makes room for others: all but the cleaner's one */
    GB_CLAIM_MOVE,   /* the cleaner's: the last one too */
};

struct gb_append {
    struct gb_record record; /* in: all but the sequence */
    const void *key;         /* in */
    const void *parts[2];    /* in: the inline payload, in up to two parts */
    size_t part_len[2];
    const unsigned char *extents; /* in: PUT with extent_count: the encoded list (also parts[0]) */
    const struct gb_damaged_units *damaged; /* in: units of the payload to mark, or NULL */
    enum gb_claim claim;                    /* in */
    bool nowait; /* in: gb_lane_begin says -EAGAIN rather than that it, or the
                                     commit, waits */
    bool steady; /* in: it says so rather than that it leaves the open segment */

    uint64_t offset;         /* out: of the record */
    struct gb_layout layout; /* out */
    unsigned char *header;   /* where it will be stamped */
    struct gb_write_block *first;
    uint32_t first_fill;
    uint64_t first_position;
};

/* What several records take. */
struct gb_load {
    uint64_t record_bytes;
    uint64_t entry_bytes; /* of the summary */
};

void gb_load_add(struct gb_load *load, const struct gb_record *record);
/* Makes room for all of it in the open segment. May unlock and lock the lane, and waits as
 * gb_lane_begin does. */
int gb_lane_make_room(struct gb_lane *lane, const struct gb_load *load, enum gb_claim claim);
/* Whether the open segment has it. */
bool gb_lane_takes(struct gb_lane *lane, const struct gb_load *load, enum gb_claim claim);

/* The largest inline payload a record may have. */
uint32_t gb_lane_inline_max(const struct goblin *store);

/* Lays key and payload. The lane may be unlocked and locked again while it waits for a free
 * segment. -ENOSPC: the store is full; -EAGAIN: see `nowait`; -EIO and others: the device. */
int gb_lane_begin(struct gb_lane *lane, struct gb_append *append);
/* Returns the serial to wait for. */
uint64_t gb_lane_commit(struct gb_lane *lane, struct gb_append *append, uint64_t sequence);
void gb_lane_cancel(struct gb_lane *lane, struct gb_append *append);

/* Room for a piece of a stream: an EXTENT record for up to `want` payload bytes, at least `least`.
 * The caller writes payload and table itself, then lowers segment->pending. */
struct gb_room {
    enum gb_claim claim; /* in */
    struct gb_segment *segment;
    uint64_t offset; /* of the payload, on a GB_BLOCK boundary */
    uint64_t len;
};
int gb_lane_reserve(struct gb_lane *lane, struct goblin_slice key, uint64_t stream, uint64_t want,
                    uint64_t least, struct gb_room *room);

/* ---- durability, with the lane unlocked ---------------------------------------------------- */

/* Hands the filling block to the device if it is older than `min_age_ns`. */
int gb_lane_flush(struct gb_lane *lane, int64_t min_age_ns);
/* Gives the memory of blocks back that have been free for `min_age_ns`. */
void gb_lane_trim(struct gb_lane *lane, int64_t min_age_ns);
/* Whether the device has not finished a write of it yet. */
bool gb_lane_is_writing(struct gb_lane *lane);
/* The newest serial begun. */
uint64_t gb_lane_serial(struct gb_lane *lane);
/* Blocks until the block `serial` and all before it are on the device (and synced). */
int gb_lane_written(struct gb_lane *lane, uint64_t serial);
int gb_lane_synced(struct gb_lane *lane, uint64_t serial);
/* Seals the open segment, if it has anything in it. */
int gb_lane_roll(struct gb_lane *lane);
/* A segment that waits for its footer, and whose last byte is on the device and whose streams have
 * ended, or NULL. Owns: the caller, who frees it. */
struct gb_sealing *gb_lane_take_settled(struct gb_lane *lane);

static inline enum goblin_durability gb_put_durability(const struct goblin *store,
                                                       enum goblin_durability durability)
{
    return durability == GOBLIN_DURABILITY_DEFAULT ? store->options.durability : durability;
}

/* Waits as `durability` asks (DEFAULT: the store's). */
int gb_make_durable(struct goblin *store, struct gb_lane *lane, uint64_t serial,
                    enum goblin_durability durability);

/* ---- reading what is not written yet ------------------------------------------------------- */

enum gb_lane_peeked {
    GB_PEEKED_NOTHING, /* the device has everything up to `end` */
    GB_PEEKED_BLOCKS,  /* copied from write blocks */
    GB_PEEKED_MIXED,   /* in part read from the device, and not verified */
};

/* Copies [offset, offset + len) of `segment` from the lane's blocks if all of it is there, and
 * otherwise waits for their writes. `end`: where the checksums of these bytes end. Returns an enum
 * gb_lane_peeked, or an error. */
int gb_lane_fetch(struct gb_lane *lane, struct gb_segment *segment, uint64_t offset, void *to,
                  uint32_t len, uint64_t end);

/* The same without waiting for any write. */
int gb_lane_peek(struct gb_lane *lane, struct gb_segment *segment, uint64_t offset, void *to,
                 uint32_t len, uint64_t end);

#endif
