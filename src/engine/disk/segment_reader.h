/*
 * A tape: reading one segment file front to back (or in any order) through one aligned window,
 * decoding what lies in it. For recovery, reclaiming and checks; not for serving.
 *
 * Threads: one at a time. Blocks: on the device.
 */
#ifndef GB_ENGINE_SEGMENT_READER_H
#define GB_ENGINE_SEGMENT_READER_H

#include "engine/disk/segment.h"
#include "engine/format/format.h"
#include "engine/io/readahead.h"

/* A record that a scan passes over because it does not verify. */
struct gb_discard {
    struct gb_entry entry; /* `place` is its offset; only as good as its header */
    bool verified;         /* the header and key are: the payload is what is wrong */
    bool torn;             /* an interrupted write can explain it */
};

/* For going on without a bad block in a scan or a payload. Both return 0, or the error that ends
 * the read. */
struct gb_segment_reader_losses {
    int (*probe)(void *arg, const struct gb_segment *segment); /* whether other reads work */
    int (*give_up)(void *arg, const struct gb_segment *segment, int error); /* it reads as zeros */
};

struct gb_segment_reader {
    const struct gb_segment *segment;
    const struct gb_drive *drive;
    uint64_t segment_bytes;
    unsigned char *window;
    uint64_t window_bytes; /* read at once, besides what was asked for */
    uint64_t window_offset;
    uint64_t window_len;
    bool bad_block; /* the last read that failed did so on a drive that can be read: drive_read.h */
    const struct gb_segment_reader_losses *losses; /* NULL: a bad block is an error */
    void *losses_arg;
    struct gb_tally *tally;     /* where reads are counted, or NULL */
    struct gb_readahead *ahead; /* that is asked first, or NULL */
    /* Shown the entries of a summary several at a time, before they are visited; NULL: nobody is.
     * Returns a bit for each that needs no visit any more. */
    uint32_t (*preview)(void *arg, const struct gb_entry *entries, size_t count);
    /* Told of what a scan discards, with the visitor's `arg`; NULL: nobody is. A fault stops. */
    int (*discarded)(void *arg, const struct gb_discard *discard);
};

#define GB_SEGMENT_READER_PREVIEW 32u /* entries at once, at most */

int gb_segment_reader_open(struct gb_segment_reader *tape, const struct gb_segments *segments,
                           const struct gb_segment *segment);
/* In small reads: for work beside requests, which wait longer behind large ones than it gains by
 * them. */
int gb_segment_reader_open_narrow(struct gb_segment_reader *tape,
                                  const struct gb_segments *segments,
                                  const struct gb_segment *segment);
/* Reads through `ahead` from now on, which is the tape's until it is closed. */
void gb_segment_reader_read_ahead(struct gb_segment_reader *tape, struct gb_readahead *ahead);
void gb_segment_reader_close(struct gb_segment_reader *tape);

/* The segment has been written to since: the window is read anew. */
void gb_segment_reader_forget(struct gb_segment_reader *tape);

/* `len` (at most 64 KiB) bytes at `offset`. The pointer lives until the next call. Negative errno;
 * -ENODATA past the end of the segment. */
int gb_segment_reader_at(struct gb_segment_reader *tape, uint64_t offset, uint32_t len,
                         const unsigned char **bytes);

/* Verifies a payload and, if `out` is not NULL, copies it there. 0, GOBLIN_ECORRUPT or errno. */
int gb_segment_reader_payload(struct gb_segment_reader *tape, uint64_t offset, uint64_t len,
                              unsigned char *out);

/* Whether a payload was written completely: like gb_segment_reader_payload, but a marked unit
 * (damaged_units.h) passes. */
int gb_segment_reader_complete(struct gb_segment_reader *tape, uint64_t offset, uint64_t len);

/* Whether the segment has a valid footer: 1, 0, or a negative errno. */
int gb_segment_reader_has_footer(struct gb_segment_reader *tape);

/* A stretch of a payload, in whole units. */
struct gb_part {
    uint64_t offset; /* of the payload in the segment */
    uint64_t len;    /* of the payload */
    uint64_t from;   /* of the stretch in the payload, a multiple of GB_UNIT */
    uint64_t to;     /* a multiple of GB_UNIT, or len */
    bool marks_pass;
};

/* The same for a part: its first byte comes to out[0]. */
int gb_segment_reader_part(struct gb_segment_reader *tape, const struct gb_part *part,
                           unsigned char *out);

/* Called for every record that counts, in the order of the log; entry->place is its offset. Nonzero
 * stops. */
typedef int (*gb_segment_reader_fn)(void *arg, const struct gb_entry *entry);

/* Visits the records of a segment: by its summary if it has a valid footer, else by scanning it
 * with every payload verified. *used_bytes: end of the last record; *sealed (set
 * before the first visit): it had a footer. */
int gb_segment_reader_records(struct gb_segment_reader *tape, gb_segment_reader_fn visit, void *arg,
                              uint64_t *used_bytes, bool *sealed);

#endif
