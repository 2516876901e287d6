/*
 * Walks a stretch of a lane's records, in an open or a sealed segment. Evictions that do not empty
 * a whole segment find their objects in this way.
 *
 * Threads: the cleaner.
 */
#ifndef GB_ENGINE_STRETCH_H
#define GB_ENGINE_STRETCH_H

#include "engine/core/store.h"
#include "engine/disk/segment_reader.h"

struct gb_stretch_walk {
    struct gb_segment *segment;
    struct gb_stretch stretch;
    struct gb_segment_footer footer; /* of a segment that has none on disk yet */
    bool is_final;                   /* no record will be added to the segment */
};

/* Prepares a walk from the record at offset `from` to the segment's last one, and waits until that
 * is written. Returns 0 or an error. */
int gb_stretch_begin(struct gb_stretch_walk *walk, struct goblin *store, struct gb_segment *segment,
                     uint64_t from);

/* Calls `visit` for each record, until that returns anything but 0. Skips the records in bad
 * blocks. Returns 0, or the error of a read or of `visit`. */
int gb_stretch_visit(const struct gb_stretch_walk *walk, struct goblin *store,
                     gb_segment_reader_fn visit, void *arg);

#endif
