/*
 * A queue of bytes in a file without a name, in which a small node keeps the long output of a link.
 * The file exists only while the queue has bytes. It is never synced, so it normally stays in the
 * page cache.
 *
 * Threads: one at a time.
 * Blocks: on the file system.
 */
#ifndef GB_CLUSTER_SPILL_H
#define GB_CLUSTER_SPILL_H

#include "base/codec.h"

/* All zeros is an empty queue. */
struct gb_spill {
    int fd;
    uint64_t offset; /* of the first byte */
    size_t len;
};

/* Appends all parts, of which some have bytes, or none of them. Returns 0 or a negative errno. */
int gb_spill_append(struct gb_spill *spill, const char *dir, const struct goblin_slice *parts,
                    size_t count);
/* Moves up to `max_len` bytes of a queue that has some to `out`. Returns 0 or a negative errno. */
int gb_spill_take(struct gb_spill *spill, struct gb_outbuf *out, size_t max_len);
void gb_spill_clear(struct gb_spill *spill);

#endif
