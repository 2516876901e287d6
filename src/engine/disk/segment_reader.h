/*
 * The segment reader: reads one segment file through one aligned buffer, the *window*, and decodes
 * and verifies its records. It is fastest from front to back, but allows any order. Recovery,
 * garbage collection and checks use it; gets have their own read path.
 *
 * Threads: one at a time. Blocks: on the device.
 */
#ifndef GB_ENGINE_SEGMENT_READER_H
#define GB_ENGINE_SEGMENT_READER_H

#include "engine/disk/segment.h"
#include "engine/format/format.h"
#include "engine/io/readahead.h"

/* A record that a scan skips because it fails verification. */
struct gb_discard {
    struct gb_entry entry; /* `place` is the record's offset; unreliable unless `verified` */
    bool verified;         /* header and key are valid, and only the payload is damaged */
    bool torn;             /* the death of the process can explain the damage */
    uint64_t min_sequence; /* the record's, or unless `verified` that of the last valid one */
};

/* Returns whether an interrupted write can explain the discard. A killed process loses whole write
 * blocks, but a power loss can tear a write at any sector, which looks like any other damage. */
static inline bool gb_discard_may_be_torn(const struct gb_discard *discard,
                                          const struct gb_drive *drive)
{
    return discard->torn || discard->min_sequence < drive->boot.first_sequence;
}

/* Callbacks that let a scan or a payload read continue past a bad block. Both return 0, or an error
 * that ends the read. `probe` checks that other reads work. `give_up` accepts the loss of one
 * block, which then reads as zeros. */
struct gb_segment_reader_losses {
    int (*probe)(void *arg, const struct gb_segment *segment);
    int (*give_up)(void *arg, const struct gb_segment *segment, int error);
};

struct gb_segment_reader {
    const struct gb_segment *segment;
    const struct gb_drive *drive;
    uint64_t segment_bytes;
    void *allocation; /* of the window */
    unsigned char *window;
    uint64_t window_bytes; /* nominal size of one read; the buffer has some slack beyond it */
    /* The range of the file that the window holds; a length of 0 means none. */
    uint64_t window_offset;
    uint64_t window_len;
    bool bad_block;      /* the last failed read hit a bad block, not an outage (drive_read.h) */
    bool checked_before; /* an earlier walk has found all entries of the summaries valid */
    const struct gb_segment_reader_losses *losses; /* NULL: a bad block is an error */
    void *losses_arg;
    struct gb_counters *counters; /* where device reads are counted, or NULL */
    struct gb_readahead *ahead;   /* tried before the file itself, or NULL */
    /* If not NULL, receives the entries of a summary in groups, before they are visited. Returns a
     * mask with bit i set if entries[i] needs no visit. */
    uint32_t (*preview)(void *arg, const struct gb_entry *entries, size_t count);
    /* If not NULL, is called for each record that a scan discards, with the visitor's `arg`. A
     * negative result stops the scan. */
    int (*discarded)(void *arg, const struct gb_discard *discard);
};

#define GB_SEGMENT_READER_PREVIEW 32u /* maximum entries for one call of `preview` */

/* Initializes a reader for the segment, with a window of 1 MiB. Returns 0 or -ENOMEM. */
int gb_segment_reader_open(struct gb_segment_reader *reader, const struct gb_segments *segments,
                           const struct gb_segment *segment);
/* Like gb_segment_reader_open, with a window of 128 KiB. For background work while the store serves
 * requests: large reads would delay those by more than the background work gains. */
int gb_segment_reader_open_narrow(struct gb_segment_reader *reader,
                                  const struct gb_segments *segments,
                                  const struct gb_segment *segment);
/* Makes the reader use `ahead`, which it borrows until it is closed. */
void gb_segment_reader_read_ahead(struct gb_segment_reader *reader, struct gb_readahead *ahead);
void gb_segment_reader_close(struct gb_segment_reader *reader);

/* Discards the contents of the window. Call it after the segment has been written to. */
void gb_segment_reader_invalidate(struct gb_segment_reader *reader);

/* Points *bytes at the `len` bytes (at most 64 KiB) at `offset`. The pointer is valid until the
 * next call on this reader. Returns 0 or a negative errno; -ENODATA past the end of the segment. */
int gb_segment_reader_at(struct gb_segment_reader *reader, uint64_t offset, uint32_t len,
                         const unsigned char **bytes);

/* Verifies the checksums of the payload at `offset` and, if `out` is not NULL, copies the payload
 * there. Returns 0, GOBLIN_ECORRUPT or a negative errno. */
int gb_segment_reader_payload(struct gb_segment_reader *reader, uint64_t offset, uint64_t len,
                              unsigned char *out);

/* Checks that a payload was written completely. Like gb_segment_reader_payload, but accepts units
 * that are marked as damaged (damaged_units.h). */
int gb_segment_reader_check_complete(struct gb_segment_reader *reader, uint64_t offset,
                                     uint64_t len);

/* Verifies the record at *offset, and moves *offset past it, but not past the space that an EXTENT
 * record reserves. Returns 0, GOBLIN_ECORRUPT or a negative errno. */
int gb_segment_reader_verify(struct gb_segment_reader *reader, uint64_t *offset);

/* Returns 1 if the segment has a valid footer, 0 if it has none, or a negative errno. */
int gb_segment_reader_has_footer(struct gb_segment_reader *reader);

/* The byte range [from, to) of a payload, in whole checksum units. */
struct gb_part {
    uint64_t offset; /* of the payload in the segment */
    uint64_t len;    /* of the whole payload */
    uint64_t from;   /* relative to the payload; a multiple of GB_UNIT */
    uint64_t to;     /* a multiple of GB_UNIT, or `len` */
    /* Units that are marked as damaged count as valid. */
    bool accept_marked;
};

/* Like gb_segment_reader_payload, for a part of a payload. The byte at `from` goes to out[0]. */
int gb_segment_reader_part(struct gb_segment_reader *reader, const struct gb_part *part,
                           unsigned char *out);

/* Called for each valid record, in log order; entry->place is the record's offset in the segment. A
 * nonzero result stops the visit. */
typedef int (*gb_segment_reader_fn)(void *arg, const struct gb_entry *entry);

/* Visits the records of a segment. Reads them from its summaries if it has a valid footer;
 * otherwise scans the segment and verifies every inline payload. Sets *used_bytes to the end of the
 * last record and, before the first visit, *sealed to whether the footer is used. Returns 0, the
 * visitor's nonzero result, or an error. */
int gb_segment_reader_records(struct gb_segment_reader *reader, gb_segment_reader_fn visit,
                              void *arg, uint64_t *used_bytes, bool *sealed);

/* The records that begin in [from, to) of a segment, which may still be open. `from` is 0 or where
 * a record begins or ends. All bytes before `to` have been written. */
struct gb_stretch {
    uint64_t from;
    uint64_t to;
    const struct gb_segment_footer *footer; /* as far as the lane has built it; NULL: read it */
};

/* Like gb_segment_reader_records, but reads only the summaries of the stretch, and scans what they
 * do not list. `preview` may also get entries outside the stretch. */
int gb_segment_reader_stretch(struct gb_segment_reader *reader, struct gb_stretch stretch,
                              gb_segment_reader_fn visit, void *arg);

#endif
