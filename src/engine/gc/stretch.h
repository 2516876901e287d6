/*
 * Walks a *stretch*, a range of consecutive records in one segment file of the log. The segment may
 * be sealed, or still open for appends. Evictions that do not empty a whole segment find their
 * objects in this way: they call gb_stretch_begin, and then gb_stretch_visit.
 *
 * Threads: the cleaner, which is the background thread that collects garbage.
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

/* Prepares a walk from the record at offset `from` to the segment's last record, and waits until
 * that record is written. Returns 0 or an error. */
int gb_stretch_begin(struct gb_stretch_walk *walk, struct goblin *store, struct gb_segment *segment,
                     uint64_t from);

/* Calls `visit` for each record, until it returns anything but 0. Skips the records in blocks that
 * cannot be read. Returns 0, or the error of a read or of `visit`. */
int gb_stretch_visit(const struct gb_stretch_walk *walk, struct goblin *store,
                     gb_segment_reader_fn visit, void *arg);

#endif
