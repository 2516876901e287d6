/*
 * Reads, checks, repairs and wipes segment headers.
 *
 * Each segment has two copies of its header, at the start and before the footer, so that one bad
 * block does not lose its records, above all its tombstones. docs/internals/format.md defines how
 * free segments differ from damaged ones, and docs/adr/0012-two-headers.md gives the reasons.
 *
 * An open calls gb_headers_read, then gb_headers_check_lost and, if it is writable,
 * gb_headers_repair.
 *
 * Threads: an open is single-threaded. gb_headers_write and gb_headers_wipe are called by the
 * thread that owns the segment.
 */
#ifndef GB_ENGINE_HEADERS_H
#define GB_ENGINE_HEADERS_H

#include "engine/core/store.h"
#include "engine/format/format_headers.h"
#include "engine/io/io_many.h"

/* The condition of one of a segment's two header blocks. */
enum gb_copy {
    GB_COPY_GOOD,
    GB_COPY_ZERO,       /* wiped, or never written */
    GB_COPY_TORN,       /* partly written or partly wiped when a crash occurred */
    GB_COPY_DAMAGED,    /* anything else, including another segment's header */
    GB_COPY_UNREADABLE, /* in a bad block of an otherwise readable drive */
};

/* The result of reading both headers of a segment. */
struct gb_headers {
    enum gb_copy copies[GB_HEADER_COPIES];
    int error;  /* why a copy is unusable, a read error in preference to damage; else 0 */
    bool good;  /* at least one copy is good */
    bool empty; /* no copy is good, and a zero or torn copy shows that the segment is free */
    struct gb_segment_header header; /* if `good`: the newest good copy */
};

/* Reads and classifies both headers of a segment whose file is open. Returns 0, or an error that
 * fails the open: GOBLIN_EFORMAT, or a read error other than a bad block (drive_read.h). */
int gb_headers_look(struct goblin *store, const struct gb_segment *segment,
                    struct gb_headers *headers);

/* Reads the headers of all segments, as the first step of an open. A segment with a good header
 * becomes sealed, and an empty one stays free. Any other is marked lost, with the reason saved for
 * gb_headers_check_lost. Returns 0, or an error that fails the open. */
int gb_headers_read(struct goblin *store, struct goblin_error *error);

/* Decides what the segments without a usable header mean, once the checkpoint has been loaded or
 * found unusable. `exact` means that the checkpoint was the last thing written, so a segment in
 * which it lists no object is free. If a segment is lost, returns GOBLIN_ESEGMENT in store mode
 * without `degraded`. Otherwise returns 0. */
int gb_headers_check_lost(struct goblin *store, bool exact, struct goblin_error *error);

/* Rewrites bad headers from their good copies, and wipes the segments that are to be free. Call it
 * once the new epoch is durable, which ensures that lost records stay lost. A segment that cannot
 * be written is set aside. Returns 0, or a resource error that fails the open; a full file system
 * is not such an error. After a crash, also makes the wipes of the last process durable. */
int gb_headers_repair(struct goblin *store);

/* Encodes the header of a segment that has been assigned to a lane. */
void gb_headers_encode(const struct gb_segments *segments, const struct gb_segment *segment,
                       unsigned char *block);

/* Writes one copy of the header, without a sync. Returns 0 or the write's error. */
int gb_headers_write(struct goblin *store, const struct gb_segment *segment, unsigned copy);

/* Zeroes both copies and syncs them, which makes the segment free on disk. A crash between the two
 * writes leaves one good copy, and with it all records. Returns 0 or an error. */
int gb_headers_wipe(struct goblin *store, struct gb_segment *segment);

/* Like gb_headers_wipe, for up to GB_WIPES_MAX segments at once; results[i] receives the result for
 * segments[i]. Uses the cleaner's I/O queue. */
#define GB_WIPES_MAX GB_IO_MANY_MAX
void gb_headers_wipe_all(struct goblin *store, struct gb_segment *const *segments, unsigned count,
                         int *results);

#endif
