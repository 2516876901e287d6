/* Encodes and decodes the header and the records of the heads file. */
#include "engine/recovery/heads_codec.h"

#include <string.h>

#include <goblin/goblin.h>

#include "base/assert.h"
#include "base/bits.h"
#include "engine/index/item.h"

#define FILE_MAGIC UINT64_C(0x31534441454847) /* "GHEADS1" */
#define HEAD_MAGIC UINT32_C(0x44414547)       /* "GEAD" */

/* The header has the magic (8 bytes), the store id (16), the salt (8), a checksum of those 32 bytes
 * (8), and then zeros. */
void gb_heads_header_encode(const unsigned char *store_id, uint64_t salt, unsigned char *block)
{
    memset(block, 0, GB_BLOCK);
    gb_store_le64(block, FILE_MAGIC);
    memcpy(block + 8, store_id, 16);
    gb_store_le64(block + 24, salt);
    gb_store_le64(block + 32, gb_unit_sum(block, 32, salt, 0));
}

int gb_heads_header_decode(const unsigned char *store_id, uint64_t salt, const unsigned char *block)
{
    bool valid = gb_load_le64(block) == FILE_MAGIC && memcmp(block + 8, store_id, 16) == 0 &&
                 gb_load_le64(block + 24) == salt &&
                 gb_load_le64(block + 32) == gb_unit_sum(block, 32, salt, 0);
    return valid ? 0 : GOBLIN_ECORRUPT;
}

static void encode_fields(const struct gb_head *head, unsigned char *out)
{
    gb_store_le32(out, HEAD_MAGIC);
    gb_store_le32(out + 4, head->key_len);
    gb_store_le32(out + 8, head->resident);
    gb_store_le32(out + 12, 0);
    gb_store_le64(out + 16, head->sequence);
}

uint64_t gb_head_checksum(const struct gb_head *head, const unsigned char *key,
                          const unsigned char *bytes, uint64_t salt, uint64_t offset)
{
    GB_DEV_ASSERT(head->key_len <= GOBLIN_KEY_MAX);
    unsigned char first[24 + GOBLIN_KEY_MAX];
    encode_fields(head, first);
    memcpy(first + 24, key, head->key_len);
    return gb_unit_sum2(first, 24 + head->key_len, bytes, head->resident, salt, offset);
}

void gb_head_encode(struct gb_head *head, const unsigned char *key, const unsigned char *bytes,
                    uint64_t salt, uint64_t offset, unsigned char *out)
{
    head->sum = gb_head_checksum(head, key, bytes, salt, offset);
    encode_fields(head, out);
    gb_store_le64(out + 24, head->sum);
}

int gb_head_decode(struct gb_head *head, const unsigned char *in)
{
    *head = (struct gb_head){
        .key_len = gb_load_le32(in + 4),
        .resident = gb_load_le32(in + 8),
        .sequence = gb_load_le64(in + 16),
        .sum = gb_load_le64(in + 24),
    };
    bool valid = gb_load_le32(in) == HEAD_MAGIC && gb_load_le32(in + 12) == 0 &&
                 head->key_len >= 1 && head->key_len <= GOBLIN_KEY_MAX && head->resident > 0 &&
                 head->resident <= GB_RESIDENT_MAX;
    return valid ? 0 : GOBLIN_ECORRUPT;
}
