/*
 * Held segments. A segment that has been emptied and wiped is no longer part of the log, but it is
 * not reused while pins (read/pin.h) refer to it: draining -> held -> free. The cleaner may still
 * force it to be freed; reads through those pins then fail.
 */
#ifndef GB_ENGINE_SEGMENT_HOLD_H
#define GB_ENGINE_SEGMENT_HOLD_H

#include "engine/disk/segment.h"

/* Sets the generation of the segment's contents, which have no pins yet. */
void gb_segment_begin_generation(struct gb_segment *segment, uint64_t generation);

/* Increments (`add`) or decrements the number of pins on this generation of the segment.
 * Lock-free. */
void gb_segment_count_pin(struct gb_segment *segment, uint64_t generation, bool add);

/* Returns whether a read or a pin would keep the segment from being reused. */
bool gb_segment_is_in_use(const struct gb_segment *segment);

/* Increments segment->readers and returns true, if the segment still holds the data of `generation`
 * and has not failed since the table had counted `restores`. A segment that works again still lacks
 * the blocks whose records were appended elsewhere. Otherwise returns false. */
bool gb_segments_add_reader(struct gb_segments *segments, struct gb_segment *segment,
                            uint64_t generation, uint64_t restores);

/* Frees the held segments that have neither pins nor readers. If there are none and `force` is set,
 * frees the oldest one that has pins but no readers. Returns the number freed. Threads: the
 * cleaner. */
uint32_t gb_segments_free_held(struct gb_segments *segments, bool force);

#endif
