/*
 * A segment's *overlay*: bytes that belong in its file, but that a kill has left only in the file
 * BLOCKS (recovery/completion.h). The segment reader shows them in place of the file's bytes.
 *
 * Threads: the open builds it, and it is constant until the segment is reused.
 */
#ifndef GB_ENGINE_SEGMENT_OVERLAY_H
#define GB_ENGINE_SEGMENT_OVERLAY_H

#include <stdint.h>

/* One range. The list is in the order of the offsets. */
struct gb_segment_overlay {
    struct gb_segment_overlay *next;
    uint64_t offset;
    uint64_t len;
    uint64_t first_record; /* may begin before `offset` */
    unsigned char bytes[];
};

/* Copies the overlay's part of the `len` bytes at `offset` of the segment into `to`. */
void gb_segment_overlay_apply(const struct gb_segment_overlay *overlay, uint64_t offset,
                              unsigned char *to, uint64_t len);
void gb_segment_overlay_free(struct gb_segment_overlay **overlay);

#endif
