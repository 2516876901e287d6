/*
 * Declarations shared by the files of the streaming writer: writer.c (begin, write, commit),
 * writer_extents.c (filling regions of segments), writer_read.c (reading back) and writer_rescue.c
 * (recovering from a failed write).
 *
 * Garbage collection also uses writers, to move part of a payload into new extents. It calls
 * gb_writer_begin_move, goblin_writer_write and gb_writer_finish_move, and publishes a record that
 * lists the extents. It always ends with goblin_writer_abort; extents that no record lists are
 * garbage.
 */
#ifndef GB_ENGINE_WRITER_INTERNAL_H
#define GB_ENGINE_WRITER_INTERNAL_H

#include <goblin/writer.h>

#include "engine/log/lane.h"

/* One of a writer's two buffers. */
struct gb_writer_block {
    unsigned char *data;
    struct gb_segment *segment; /* destination of its last write */
    uint64_t offset;            /* in that segment */
    uint32_t len;               /* payload bytes at that offset which `data` still holds; 0: none */
    bool in_flight;
};

struct goblin_writer {
    struct goblin *store;
    struct gb_lane *lane;
    uint64_t hash;
    bool follows_miss;                 /* the key was among the recent misses at the start */
    struct goblin_put_options options; /* meta.data is not valid: it was copied into the payload */
    uint64_t expected_len;             /* declared size of the payload, or GOBLIN_SIZE_UNKNOWN */
    uint64_t payload_len;              /* payload bytes received so far, including metadata */
    /* The stream's number, for its EXTENT records. */
    uint64_t stream;
    /* The first error, which later writes and the commit return; 0: none. */
    int error;
    enum {
        GB_WRITER_STREAM,
        GB_WRITER_PUT,  /* counts in pool.puts */
        GB_WRITER_MOVE, /* moves bytes that are in the store already */
    } kind;
    bool is_callers; /* so it keeps the store from closing, unlike the store's own writers */
    enum gb_priority priority;
    enum { GB_WRITER_REPLACES_ITS_KEY, GB_WRITER_REPLACES_OTHERS } replaces; /* see growth.h */
    struct gb_damaged_units damaged; /* numbered from the first byte that this writer received */

    struct gb_writer_block blocks[2];
    unsigned filling; /* index of the block that collects bytes */
    /* Bytes in that block. */
    uint32_t fill;
    uint32_t block_bytes;
    /* For the writes of the blocks; NULL until the first extent is opened. */
    struct gb_queue *queue;

    struct gb_reservation room; /* the region reserved for the open extent; segment NULL: none */
    uint64_t room_used;         /* payload bytes submitted to that region */
    bool write_failed;          /* one of those writes failed: see gb_writer_rescue */
    bool table_written;         /* the last of those writes included the table */
    unsigned char *table; /* checksums of the open extent; writer_extents.c shows the layout */
    uint64_t table_capacity;
    unsigned char *extents; /* encoded list of the closed extents, whose bytes are on the device */
    uint32_t extent_count;
    uint32_t extent_capacity;

    unsigned char *head; /* copy of the payload's first bytes, for the item */
    uint32_t head_len;
    uint32_t head_capacity;

    uint16_t key_len;
    unsigned char key[];
};

/* ---- writer_extents.c ---------------------------------------------------------------------- */

/* Submits the whole checksum units in the filling block, or with `last` all its bytes. Opens and
 * closes extents as needed. Returns 0 or an error. */
int gb_writer_drain(struct goblin_writer *writer, bool last);

/* Waits for the open extent's writes, writes its table of checksums, and adds it to the list of
 * closed extents. Returns 0 or an error. */
int gb_writer_close_extent(struct goblin_writer *writer);

/* Waits until no write is in flight. A failed write sets `write_failed` and is not returned as an
 * error. */
int gb_writer_wait(struct goblin_writer *writer);

/* Makes space for `count` more entries in the list of extents. Returns 0, -ENOMEM, or
 * GOBLIN_ETOOBIG if the enlarged list would not fit in a record. */
int gb_writer_grow_extents(struct goblin_writer *writer, uint32_t count);

/* Gives up the open extent, if there is one. Its bytes become garbage. */
void gb_writer_abandon_extent(struct goblin_writer *writer);

/* ---- writer_rescue.c ----------------------------------------------------------------------- */

/* Looks for the open extent's byte `at` in the writer's blocks. Returns a pointer to it, and sets
 * *until to the end of the buffered range. Returns NULL if only the device has the byte, and sets
 * *until to the end of the range for which that is so. */
const unsigned char *gb_writer_find_bytes(const struct goblin_writer *writer, uint64_t at,
                                          uint64_t *until);

/* Reads the whole units [at, until) of the open extent from the device, and verifies them. Returns
 * 0, GOBLIN_ECORRUPT or the error of the read. */
int gb_writer_read_back(const struct goblin_writer *writer, uint64_t at, uint64_t until,
                        unsigned char *buffer);

/* Copies the open extent to extents in other segments after one of its writes has failed, so that
 * the stream can continue. Returns 0 or an error:
 * - -EIO if the bytes cannot be read back, or no drive is left;
 * - -ENOSPC if there is no space;
 * - the segment's error (gb_segment_error) for a writer that moves data, whose caller still has the
 *   source. */
int gb_writer_rescue(struct goblin_writer *writer);

/* ---- moving part of a payload --------------------------------------------------------------- */

/* Creates a writer for `len` bytes that are in the store already. It may use the memory and the
 * reserved segments that users' writers may not. Returns 0 or -ENOMEM. */
int gb_writer_begin_move(struct goblin_writer **out, struct goblin *store, struct goblin_slice key,
                         uint64_t len);

/* Writes all remaining bytes to the device, and returns the encoded list of extents, which the
 * writer still owns. The extents may not be synced yet. Returns 0 or an error. */
int gb_writer_finish_move(struct goblin_writer *writer, const unsigned char **extents,
                          uint32_t *count);

#endif
