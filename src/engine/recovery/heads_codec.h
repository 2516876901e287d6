/*
 * Encodes and decodes the heads file; heads.c shows the layout. The decoders accept untrusted
 * bytes.
 */
#ifndef GB_ENGINE_HEADS_CODEC_H
#define GB_ENGINE_HEADS_CODEC_H

#include <stdint.h>

#include "engine/format/format.h"

#define GB_HEAD_SIZE 32u

/* The fixed part of a record, GB_HEAD_SIZE bytes when encoded. */
struct gb_head {
    uint32_t key_len;
    uint32_t resident; /* number of resident bytes that follow the key */
    uint64_t sequence;
    uint64_t sum; /* checksum: see gb_head_checksum */
};

void gb_heads_header_encode(const unsigned char *store_id, uint64_t salt, unsigned char *block);
/* Returns 0 if `block` is a valid header with this store id and salt, or else GOBLIN_ECORRUPT. */
int gb_heads_header_decode(const unsigned char *store_id, uint64_t salt,
                           const unsigned char *block);

/* Returns the checksum of the record at file offset `offset`, whose resident bytes are `bytes`. */
uint64_t gb_head_checksum(const struct gb_head *head, const unsigned char *key,
                          const unsigned char *bytes, uint64_t salt, uint64_t offset);
/* Computes head->sum and encodes the fixed part into `out`. */
void gb_head_encode(struct gb_head *head, const unsigned char *key, const unsigned char *bytes,
                    uint64_t salt, uint64_t offset, unsigned char *out);
/* Decodes the fixed part without verifying the checksum. Returns 0 or GOBLIN_ECORRUPT. */
int gb_head_decode(struct gb_head *head, const unsigned char *in);

#endif
