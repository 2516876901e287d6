/*
 * The format of the file CLEARS (docs/internals/format.md), which makes goblin_group_clear durable.
 *
 * Keys are divided into 16 groups (<goblin/groups.h>), and every record of the log has a rising
 * sequence number. One block of the file holds the sequence number of each group's last clear, and
 * recovery ignores the group's older objects. core/catalog/group_clears_file.c does the I/O.
 */
#ifndef GB_ENGINE_FORMAT_CLEARS_H
#define GB_ENGINE_FORMAT_CLEARS_H

#include "engine/format/format.h"

#define GB_CLEARS_NAME   "CLEARS"
#define GB_CLEARS_GROUPS 16u

struct gb_clears_block {
    [[gnu::nonstring]] unsigned char store_id[16];
    uint64_t before[GB_CLEARS_GROUPS]; /* the group's objects with a lower sequence are cleared */
};

/* `block` is GB_BLOCK bytes. The decoder returns 0, GOBLIN_ENOTSTORE (wrong magic), GOBLIN_EFORMAT
 * (another version) or GOBLIN_ECORRUPT. */
void gb_clears_block_encode(const struct gb_clears_block *clears, unsigned char *block);
int gb_clears_block_decode(struct gb_clears_block *clears, const unsigned char *block);

#endif
