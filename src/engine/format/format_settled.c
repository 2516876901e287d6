/* Encodes and decodes the block of the file BATCHES, which holds the highest settled batch. */
#include "engine/format/format.h"

#include <goblin/error.h>

#include "base/bits.h"
#include "engine/format/format_seal.h"

#define MAGIC "GOBLINBT"

/* Byte offsets of the fields; see docs/internals/format.md. */
enum settled_offset {
    SETTLED_RESERVED = 12,
    SETTLED_STORE_ID = 16,
    SETTLED_SETTLED = 32,
    SETTLED_END = 40,
};

void gb_settled_encode(const struct gb_settled *settled, unsigned char *block)
{
    gb_format_seal_begin(block, MAGIC, GB_FORMAT_VERSION);
    memcpy(block + SETTLED_STORE_ID, settled->store_id, sizeof(settled->store_id));
    gb_store_le64(block + SETTLED_SETTLED, settled->settled);
    gb_format_seal_end(block, 0);
}

int gb_settled_decode(struct gb_settled *settled, const unsigned char *block)
{
    int rc = gb_format_seal_check(block, MAGIC, 0);
    if (rc != 0) {
        return rc;
    }
    memcpy(settled->store_id, block + SETTLED_STORE_ID, sizeof(settled->store_id));
    settled->settled = gb_load_le64(block + SETTLED_SETTLED);
    if (gb_load_le32(block + SETTLED_RESERVED) != 0 ||
        !gb_format_seal_is_zero(block, SETTLED_END)) {
        return GOBLIN_ECORRUPT;
    }
    return 0;
}
