/* Bad blocks among the records that recovery has to read. */
#ifndef GB_ENGINE_BAD_BLOCKS_H
#define GB_ENGINE_BAD_BLOCKS_H

#include "engine/core/store.h"
#include "engine/disk/segment_reader.h"

struct gb_bad_blocks {
    struct goblin *store;
    struct goblin_error *error;
    const struct gb_segment *reported; /* last */
};

/* Lets the tape go on without such a block, in a cache or with `degraded`. That counts like the
 * loss of a segment. Otherwise the read fails with GOBLIN_ESEGMENT, which is explained in
 * `error`. */
void gb_bad_blocks_watch(struct gb_bad_blocks *blocks, struct gb_segment_reader *tape);

#endif
