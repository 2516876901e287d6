/*
 * The state of a lane: one append stream of the disk log, with its open segment and its write
 * blocks. struct goblin embeds the lanes; log/lane.h declares the operations.
 */
#ifndef GB_ENGINE_LANE_STATE_H
#define GB_ENGINE_LANE_STATE_H

#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#include "engine/disk/config.h"
#include "engine/disk/segment.h"
#include "engine/format/format.h"
#include "engine/format/format_shadow.h"
#include "engine/index/arena.h"
#include "engine/io/io.h"
#include "engine/util/counters.h"

struct goblin;

#define GB_LANE_BLOCKS_MAX 6u
#define GB_LANE_WRITES_MAX (GB_LANE_BLOCKS_MAX + 1u) /* in flight: all blocks and a header */
#define GB_LANE_DIRTY_MAX  8u

/* A block is HELD when it is full but cannot be written yet, because the header of one of its
 * records has not been stamped. */
enum gb_write_state { GB_WRITE_FREE, GB_WRITE_FILLING, GB_WRITE_HELD, GB_WRITE_IN_FLIGHT };

/* A buffer that collects records and is written to a segment in one piece. */
struct gb_write_block {
    unsigned char *data; /* NULL: not allocated yet, or freed while idle */
    struct gb_segment *segment;
    uint64_t offset; /* position of data[0] in the segment */
    uint32_t fill;
    uint32_t state;
    uint64_t serial;      /* increases with every block that the lane starts */
    uint64_t spills_from; /* offset of the record that continues from the previous block; 0: none */
    uint64_t first_record;  /* offset of the first record that begins in this block; 0: none */
    int64_t since_ns;       /* when the first byte was appended */
    uint64_t changes_added; /* the lane's `changes_added` when this block was started */
};

/* A write block whose write failed. It is kept until its records have been saved; see
 * log/lane_rescue.c. Fields without a comment are copied from the struct gb_write_block. */
struct gb_rescue {
    struct gb_rescue *next; /* the list is in ascending order of serial */
    unsigned char *data;
    struct gb_segment *segment;
    uint64_t offset;
    uint32_t fill;
    uint64_t serial;
    uint64_t spills_from;
    uint64_t first_record;
    bool lost;          /* some of its records could not be saved */
    bool lacks_headers; /* its segment has written blocks, but no header for recovery to find */
    bool done;          /* its records were appended elsewhere, or a retry of the write succeeded */
};

/* A closed segment that needs its footer. All its writes are submitted, but some may be pending. */
struct gb_sealing {
    struct gb_sealing *next;
    struct gb_segment *segment;
    struct gb_segment_footer footer;
    bool summary_complete; /* false: the segment gets no footer, and recovery must scan it */
};

/* An entry of the change list that has not been written to the file yet. */
struct gb_deferred_entry {
    uint64_t index; /* position in the file PENDING */
    uint64_t hash;
    uint64_t sequence;
};

/* A ring of change list entries that wait for goblin_list_changes. Filled under the lane's lock. */
struct gb_deferred {
    struct gb_deferred_entry *entries; /* NULL: entries are written to the file at once */
    uint32_t capacity;                 /* a power of two */
    _Atomic uint32_t added;   /* stored with release; the thread that writes entries acquires it */
    _Atomic uint32_t written; /* stored with release, under `lock` */
    pthread_mutex_t lock;     /* held while entries are written to the file */
};

/* The copy of a write block in the file BLOCKS; see log/shadows.h. Its three counters never fall:
 * they add up the bytes of all uses of the block. */
struct gb_shadow {
    /* Set under the lane's lock, while `saved` equals `wanted`. */
    struct gb_shadow_entry entry; /* without the length */
    const unsigned char *data;
    uint64_t serial;
    uint64_t start;

    _Atomic uint64_t wanted; /* stored with release, under the lane's lock */
    _Atomic uint64_t saved;  /* stored with release, under the shadow blocks' lock */
    uint64_t recorded_len;   /* the same lock: the length in the file's table */
    /* The same lock: the bytes that the write budget was charged for, and in which period. */
    uint64_t charged_bytes;
    int64_t charged_period;
};

struct gb_shadows {
    pthread_mutex_t lock; /* held while bytes are copied to the file */
    struct gb_shadow of_block[GB_LANE_BLOCKS_MAX];
};

/* The bits of a lane's `write_through`; see log/write_through.h. They are cleared together, under
 * the lane's lock. */
enum gb_write_through {
    GB_WRITE_THROUGH_ON = 1,          /* changes wait for the drive */
    GB_WRITE_THROUGH_UNPROTECTED = 2, /* a kill would lose a change whose call may have returned */
};

/* While the thread that holds the lane's lock waits for the file system, readers may copy from the
 * write blocks under this lock instead. */
struct gb_lane_stall {
    pthread_mutex_t lock;
    unsigned depth; /* number of nested waits; 0: the lock holder may be changing the lane */
};

/* An append that waits for space in the reserve. It is on the stack of its thread. */
struct gb_reserve_waiter {
    struct gb_reserve_waiter *next;
    uint64_t need;
    unsigned priority; /* an enum gb_priority */
};

/* A lane's use of the reserve (log/lane_reserve.h). The lane's lock guards it. */
struct gb_lane_reserve {
    struct gb_reserve_waiter *waiters;
    uint64_t full_generation; /* of the segment that was open when an append was refused */
    struct {                  /* the last plain append for which the cleaner found no space */
        uint64_t sequence;    /* of the store, before the wait; 0: none */
        int64_t at_ms;
    } refusal;
    uint64_t move_bytes;   /* at the end of the open segment, held for a compaction; 0: none */
    _Atomic bool supplied; /* relaxed; other lanes read it without the lock */
};

#define GB_LANE_BATCH_SERIALS 64u

struct gb_lane {
    pthread_mutex_t lock;
    struct gb_lane_stall stall;
    struct goblin *store;
    unsigned number;

    struct gb_segment *segment; /* the open segment, or NULL */
    uint64_t position;          /* offset of the next byte in the open segment */
    /* An enum gb_priority. If the open segment was one of the last free ones, it is reserved for
     * appends of this priority or higher; other appends may not use it yet. */
    unsigned reserved_for;
    struct gb_lane_reserve reserve;
    /* Consecutive segments given back because their header write failed. */
    unsigned refused_headers;
    unsigned futile_waits; /* consecutive waits for space while no drive accepted writes */
    struct gb_write_block blocks[GB_LANE_BLOCKS_MAX];
    unsigned block_count; /* maximum number of blocks; allocated on demand, freed when idle */
    /* A block takes no further record beyond this fill. With shadow blocks it may be less than the
     * size of a block (log/shadows.h). */
    uint32_t cut_bytes;
    /* Holds a new segment's second header while it is being written. NULL until a `nowait` put
     * first switches segments. */
    struct gb_write_block *header;
    struct gb_write_block *current; /* the block being filled, or NULL */
    uint64_t next_serial;
    struct gb_rescue *rescues;
    /* Allocated in advance, so that recording a failed write needs no memory. */
    struct gb_rescue *spare_rescue;
    struct gb_backoff rescue_backoff; /* for the maintenance thread's rescue attempts */
    _Atomic int rescue_error;         /* error of the last rescue; 0: no block waits for a retry */
    bool rescuing;
    _Atomic uint64_t lost_serial; /* the newest block that could not be saved; 0: none */
    _Atomic uint64_t moved_to;    /* records of earlier blocks may have moved to this serial */
    struct gb_queue *queue;

    unsigned char *summary; /* summary entries of the open segment that are not yet in the log */
    uint32_t summary_len;
    uint32_t summary_count;
    uint32_t piece_bytes;            /* summary bytes that are written together, as one record */
    bool omits_footer;               /* the summary is incomplete, or the segment must be resumed */
    struct gb_segment_footer footer; /* the open segment's footer so far */
    struct gb_sealing *sealing;      /* closed segments that still need their footer */

    /* The lane's ring in the change list; see log/pending.h. */
    uint64_t changes_added;   /* entries added since open */
    uint64_t changes_written; /* lower bound on the entries whose records are on the device */
    uint32_t list_at;         /* ring position of the next entry */
    /* The ring has overwritten entries that still matter, and the file is marked accordingly. */
    bool overflows;
    struct gb_deferred deferred;
    struct gb_shadows shadows;
    _Atomic unsigned write_through; /* bits of enum gb_write_through */
    /* The latest deferred batch for each class of keys; see log/deferred_batches.h. */
    uint64_t batch_serials[GB_LANE_BATCH_SERIALS];

    struct gb_cursor cursor; /* allocates this lane's new items in the arena */
    struct gb_counters counters;

    pthread_mutex_t sync_lock; /* guards the next three fields; never taken with `lock` held */
    pthread_cond_t sync_done;
    bool syncing;
    uint64_t synced_serial; /* blocks up to this serial are durable */

    /* The sequence of a CLEAR record that must begin the next segment (recovery/clears.h); 0: none.
     * Guarded by `lock`. */
    uint64_t owed_clear;

    /* Segments written since their last sync; guarded by `lock`. If there are more than fit,
     * dirty_overflow is set, and the others are found by the `dirty` flag that every segment
     * has. */
    struct gb_segment *dirty[GB_LANE_DIRTY_MAX];
    unsigned dirty_count;
    bool dirty_overflow;
};

#endif
