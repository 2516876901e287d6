/* The format of the file CLEARS (docs/internals/format.md): the last clear of each group. */
#ifndef GB_ENGINE_FORMAT_CLEARS_H
#define GB_ENGINE_FORMAT_CLEARS_H

#include "engine/format/format.h"

#define GB_CLEARS_NAME   "CLEARS"
#define GB_CLEARS_GROUPS 16u

struct gb_clears_block {
    unsigned char store_id[16];
    uint64_t before[GB_CLEARS_GROUPS]; /* the group's objects with a lower sequence are cleared */
};

/* `block` is GB_BLOCK bytes. The decoder returns as those of format.h do. */
void gb_clears_block_encode(const struct gb_clears_block *clears, unsigned char *block);
int gb_clears_block_decode(struct gb_clears_block *clears, const unsigned char *block);

#endif
