/*
 * Helpers of the format module: the frame of sealed blocks, and range checks. Outside the module,
 * only disk/drive.c uses this header, to read the version of an unsupported superblock.
 *
 * A *sealed block* is GB_BLOCK bytes that start with a magic and a version and end with a checksum.
 * Superblocks, segment headers and footers, checkpoint heads and the files BATCHES and STATE use
 * this frame. The term is unrelated to sealing a segment.
 */
#ifndef GB_ENGINE_FORMAT_SEAL_H
#define GB_ENGINE_FORMAT_SEAL_H

#include <stdint.h>

#include "engine/format/format.h"

#define GB_SEAL_VERSION_AT 8u
#define GB_SEAL_SUM_AT     (GB_BLOCK - 8u)

/* Zeroes the block, then writes magic (8 bytes) and version. */
void gb_format_seal_begin(unsigned char *block, const char *magic, uint32_t version);
/* Writes the checksum of all preceding bytes at the end of the block. */
void gb_format_seal_end(unsigned char *block, uint64_t seed);

/* Verifies the frame. Returns 0, GOBLIN_ENOTSTORE (wrong magic), GOBLIN_ECORRUPT (wrong checksum)
 * or GOBLIN_EFORMAT (another version), checked in this order. The three fields have the same
 * offsets in every format version, so the version is trusted only if the checksum matches. */
int gb_format_seal_check(const unsigned char *block, const char *magic, uint64_t seed);

/* Returns whether the bytes from offset `from` to the checksum are zero, as encoders leave them. */
bool gb_format_seal_is_zero(const unsigned char *block, uint32_t from);

/* Returns the XXH3 hash of `len` bytes, seeded with `seed`. */
uint64_t gb_format_seal_hash(const void *bytes, size_t len, uint64_t seed);

/* Returns whether this is a legal segment size: a power of two from 16 KiB to 32 GiB. */
bool gb_format_segment_bytes_valid(uint64_t segment_bytes);

/* Returns whether every field is in range, and the fields unused by the record's type are 0. */
bool gb_format_record_valid(const struct gb_record *record);

#endif
