/* The state of a lane, which the store embeds. log/lane.h has its operations. */
#ifndef GB_ENGINE_LANE_STATE_H
#define GB_ENGINE_LANE_STATE_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "engine/disk/config.h"
#include "engine/disk/segment.h"
#include "engine/format/format.h"
#include "engine/index/arena.h"
#include "engine/io/io.h"
#include "engine/util/counters.h"

struct goblin;

#define GB_LANE_BLOCKS_MAX 6u
#define GB_LANE_WRITES_MAX (GB_LANE_BLOCKS_MAX + 1u) /* in flight: a header too */
#define GB_LANE_DIRTY_MAX  8u

enum gb_write_state { GB_WRITE_FREE, GB_WRITE_FILLING, GB_WRITE_HELD, GB_WRITE_IN_FLIGHT };

struct gb_write_block {
    unsigned char *data; /* NULL: not made, or given back */
    struct gb_segment *segment;
    uint64_t offset; /* of data[0] in its segment */
    uint32_t fill;
    uint32_t state;
    uint64_t serial;       /* rises with every block the lane starts */
    uint64_t spills_from;  /* offset of the record that began in the block before; 0: none */
    uint64_t first_record; /* offset of the first that begins here; 0: none */
    int64_t since_ns;      /* when its first byte came */
    uint64_t listed;       /* the lane's, when it was started */
};

/* A block that the device refused; see lane_rescue.c. */
struct gb_rescue {
    struct gb_rescue *next; /* of a higher serial */
    unsigned char *data;
    struct gb_segment *segment;
    uint64_t offset;
    uint32_t fill;
    uint64_t serial;
    uint64_t spills_from;
    uint64_t first_record;
    bool lost; /* some of it */
    bool done; /* its records are elsewhere, or it has been written after all */
};

/* A segment that waits for its footer: everything is submitted, not all written. */
struct gb_sealing {
    struct gb_sealing *next;
    struct gb_segment *segment;
    struct gb_segment_footer footer;
    bool whole; /* the summary is; without it there will be no footer, and recovery scans */
};

struct gb_deferred_entry {
    uint64_t index; /* in the file PENDING */
    uint64_t hash;
    uint64_t sequence;
};

/* Entries that wait for goblin_list_changes: a ring, filled under the lane's lock. */
struct gb_deferred {
    struct gb_deferred_entry *entries; /* NULL: they go to the file at once */
    uint32_t capacity;                 /* a power of two */
    _Atomic uint32_t added;            /* release; pairs with the acquire of whoever writes them */
    _Atomic uint32_t written;          /* release, under `lock` */
    pthread_mutex_t lock;              /* held while they are written */
};

/* While the lane's holder waits for the file system, readers may copy from the write blocks under
 * this lock instead. */
struct gb_lane_stall {
    pthread_mutex_t lock;
    unsigned depth; /* of nested waits; 0: the holder may be changing the lane */
};

struct gb_lane {
    pthread_mutex_t lock;
    struct gb_lane_stall stall;
    struct goblin *store;
    unsigned number;

    struct gb_segment *segment; /* open one, or NULL */
    uint64_t position;          /* where the next byte goes in it */
    unsigned kept_for; /* enum gb_claim: it was one of the last free ones, taken for such appends;
                          others may not fill it yet */
    unsigned refused_headers; /* segments in a row that were given back, their header unwritten */
    unsigned futile_waits;    /* for space, in a row, while no drive took writes */
    struct gb_write_block blocks[GB_LANE_BLOCKS_MAX];
    unsigned block_count;          /* that it may have at once; made when needed, freed when idle */
    struct gb_write_block *header; /* the second one of a segment, while the device takes it; NULL
                                      until a put that must not wait turns to another segment */
    struct gb_write_block *current; /* NULL: none */
    uint64_t next_serial;
    struct gb_rescue *rescues;
    struct gb_rescue *spare_rescue;
    struct gb_backoff rescue_backoff; /* of the maintenance thread */
    _Atomic int rescue_error;         /* of the last rescue; 0: no block waits for another */
    bool rescuing;
    _Atomic uint64_t lost_serial; /* a block that could not be saved; 0: none */
    _Atomic uint64_t moved_to;    /* what was to be in blocks up to here may be in this one */
    struct gb_queue *queue;

    unsigned char *summary; /* entries of the open segment since its last piece */
    uint32_t summary_len;
    uint32_t summary_count;
    uint32_t piece_bytes;            /* of it, that make one record */
    bool summary_failed;             /* some record is not in it */
    struct gb_segment_footer footer; /* of the open segment, as it grows */
    struct gb_sealing *sealing;

    /* Its ring in the list of pending changes; see log/pending.h. */
    uint64_t listed;         /* entries since open */
    uint64_t listed_written; /* of them, at least so many are of records on the device */
    uint32_t list_at;        /* where the next one goes */
    bool overflows;
    struct gb_deferred deferred;

    struct gb_cursor cursor; /* where this lane's new items go in RAM */
    struct gb_tally tally;

    pthread_mutex_t sync_lock; /* guards the next three; never taken with `lock` held */
    pthread_cond_t sync_done;
    bool syncing;
    uint64_t synced_serial; /* blocks up to here are safe */

    /* Written to since their last sync; under `lock`. More than these have only the flag that all
     * of them have. */
    struct gb_segment *dirty[GB_LANE_DIRTY_MAX];
    unsigned dirty_count;
    bool dirty_beyond;
};

#endif
