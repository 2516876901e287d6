/*
 * A segment's *overlay*: bytes that belong in a segment, one of the files of the log, but have not
 * been written to it.
 *
 * A killed process leaves copies of its write buffers in the file BLOCKS. The next open must read
 * those records before it may write anything, and a read-only open never writes. So it keeps them
 * in RAM as overlays (recovery/completion.h), and the segment reader (segment_reader.h) shows them
 * in place of the file's bytes.
 *
 * Threads: the open builds an overlay, which is then constant until the segment is reused.
 */
#ifndef GB_ENGINE_SEGMENT_OVERLAY_H
#define GB_ENGINE_SEGMENT_OVERLAY_H

#include <stdint.h>

/* One range of bytes. An overlay is a list of ranges in the order of their offsets; NULL is
 * empty. */
struct gb_segment_overlay {
    struct gb_segment_overlay *next;
    uint64_t offset; /* in the segment */
    uint64_t len;
    uint64_t first_record; /* the offset of its first record, which may be before `offset` */
    unsigned char bytes[];
};

/* `to` stands for the `len` bytes at `offset` of the segment. Overwrites those of them that the
 * overlay has, and leaves the others. */
void gb_segment_overlay_apply(const struct gb_segment_overlay *overlay, uint64_t offset,
                              unsigned char *to, uint64_t len);
void gb_segment_overlay_free(struct gb_segment_overlay **overlay);

#endif
