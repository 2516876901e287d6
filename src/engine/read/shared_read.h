/*
 * Shared reads: device reads that serve several requests of a scan (ADR 18).
 *
 * Values of neighbouring keys are often adjacent on disk. A scan that reads ahead plans the segment
 * ranges that it will need, and nearby ranges are merged into one read. Each request then takes its
 * bytes from that read, and verifies them as usual. The failure of a shared read fails no request:
 * each repeats the read for its own bytes.
 *
 * A shared read is first planned, and can grow until it is started. It then occupies a slice of a
 * chunk buffer, so many small ones fit in one buffer. It exists while it has plans or attached
 * pieces, or is in flight. All that time it counts as a reader of its segment, so the segment is
 * not reused and the bytes read still match the locations of the objects.
 *
 * Threads: the thread that uses the reader. Blocks: only where submitting to the queue does.
 */
#ifndef GB_ENGINE_SHARED_READ_H
#define GB_ENGINE_SHARED_READ_H

#include <stdint.h>

#include "engine/disk/segment.h"

struct goblin_reader;
struct gb_get;
struct gb_piece;

#define GB_SHARED_READS_MAX   128u
#define GB_SHARED_READS_DEPTH 64u /* maximum number in flight */

struct gb_shared_read {
    struct gb_segment *segment; /* NULL: this slot is free */
    uint64_t from;              /* segment range [from, to), aligned for the drive */
    uint64_t to;
    unsigned char *data; /* NULL: planned, but not started */
    struct goblin_reader *reader;
    uint32_t buffer; /* the chunk buffer that contains `data` */
    uint32_t plans;  /* scan entries that plan to use it */
    uint32_t pieces; /* pieces attached to it */
    int32_t result;
    bool reading;
    bool serves_several; /* more than one request planned to use it */
};

/* The shared reads of one reader, in a ring of slots. */
struct gb_shared_reads {
    uint32_t last; /* the slot allocated last */
    uint32_t reading;
    uint32_t waiting; /* number planned, but not started */
    struct gb_shared_read slots[GB_SHARED_READS_MAX];
};

void gb_shared_reads_init(struct gb_shared_reads *reads);
/* Releases the segments of all remaining shared reads. The device must have finished with them. */
void gb_shared_reads_fini(struct gb_shared_reads *reads);

/* Plans to get the range [from, to) of the segment from a shared read: one that covers the range, a
 * nearby one that has not started and can be extended, or a new one. Returns NULL if the range is
 * too long or not yet on the device, or no slot is free; the request then reads for itself. Call it
 * in the RCU read-side section in which the object was found at that location. */
struct gb_shared_read *gb_shared_read_plan(struct goblin_reader *reader, struct gb_segment *segment,
                                           uint64_t from, uint64_t to);

/* Drops one plan, after its request has started or the plan is abandoned. */
void gb_shared_read_unplan(struct gb_shared_read *shared);

/* Prepares the planned reads, as far as buffers and depth allow. The queue's next submit sends them
 * to the device. */
void gb_shared_reads_start(struct goblin_reader *reader);

/* Points the piece at its piece->len bytes from segment offset `read_from` in the shared read.
 * Returns false if `shared` is NULL, has not started, or does not cover those bytes. */
bool gb_shared_read_attach(struct gb_shared_read *shared, struct gb_piece *piece,
                           uint64_t read_from);

/* Returns the result of the completed shared read as the piece sees it: the number of bytes read
 * from piece->data on, or a negative error. */
int32_t gb_shared_read_result(const struct gb_piece *piece);

/* Records the completion of the read. */
void gb_shared_read_complete(struct gb_shared_read *shared, int32_t result);

/* Detaches the piece from its shared read. */
void gb_shared_read_detach(struct gb_piece *piece);

#endif
