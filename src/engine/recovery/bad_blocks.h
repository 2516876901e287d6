/* Decides what recovery does when it meets a bad block among the records that it has to read. */
#ifndef GB_ENGINE_BAD_BLOCKS_H
#define GB_ENGINE_BAD_BLOCKS_H

#include "engine/core/store.h"
#include "engine/disk/segment_reader.h"

struct gb_bad_blocks {
    struct goblin *store;
    struct goblin_error *error;
    const struct gb_segment *reported; /* the last segment logged, so that each is logged once */
};

/* Lets the segment reader skip bad blocks, in a cache or with the option `degraded`. A skipped
 * block counts like the loss of a segment. In store mode without `degraded`, the read fails with
 * GOBLIN_ESEGMENT, and `blocks->error` explains why. `blocks` must outlive the reader. */
void gb_bad_blocks_attach(struct gb_bad_blocks *blocks, struct gb_segment_reader *reader);

#endif
