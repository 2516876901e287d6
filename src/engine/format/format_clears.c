/*
 * Encodes and decodes the block of the file CLEARS. Keys are divided into 16 groups, and
 * goblin_group_clear removes all objects of one group at once. Every record of the log has a rising
 * sequence number, so one number per group makes a clear durable: if before[3] is 900, recovery
 * ignores the objects of group 3 whose sequence numbers are below 900.
 *
 * format_seal.h writes and checks the *seal*, which all such blocks have in common: the magic, the
 * format's version and the checksum. The decoder also requires that reserved and unused bytes are
 * zero. format_clears.h lists its errors.
 */
#include "engine/format/format_clears.h"

#include <string.h>

#include <goblin/error.h>

#include "base/bits.h"
#include "engine/format/format_seal.h"

#define MAGIC "GOBLINCL"

/* Byte offsets of the fields; see docs/internals/format.md. */
enum clears_offset {
    CLEARS_RESERVED = 12,
    CLEARS_STORE_ID = 16,
    CLEARS_BEFORE = 32,
    CLEARS_END = 160,
};

static_assert(CLEARS_BEFORE + 8 * GB_CLEARS_GROUPS == CLEARS_END, "the sequences fit");

void gb_clears_block_encode(const struct gb_clears_block *clears, unsigned char *block)
{
    gb_format_seal_begin(block, MAGIC, GB_FORMAT_VERSION);
    memcpy(block + CLEARS_STORE_ID, clears->store_id, sizeof(clears->store_id));
    for (size_t i = 0; i < GB_CLEARS_GROUPS; i++) {
        gb_store_le64(block + CLEARS_BEFORE + 8 * i, clears->before[i]);
    }
    gb_format_seal_end(block, 0);
}

int gb_clears_block_decode(struct gb_clears_block *clears, const unsigned char *block)
{
    int rc = gb_format_seal_check(block, MAGIC, 0);
    if (rc != 0) {
        return rc;
    }
    memcpy(clears->store_id, block + CLEARS_STORE_ID, sizeof(clears->store_id));
    bool valid =
        gb_load_le32(block + CLEARS_RESERVED) == 0 && gb_format_seal_is_zero(block, CLEARS_END);
    for (size_t i = 0; i < GB_CLEARS_GROUPS; i++) {
        clears->before[i] = gb_load_le64(block + CLEARS_BEFORE + 8 * i);
        valid = valid && clears->before[i] <= (uint64_t)INT64_MAX;
    }
    return valid ? 0 : GOBLIN_ECORRUPT;
}
