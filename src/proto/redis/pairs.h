/*
 * The stored form of a hash, a set or a sorted set (docs/internals/server-format.md):
 *
 *     version (1)   { name length   value length   name   value } ...
 *
 * A length has one to three bytes of seven bits, lowest first; the high bit says that more follow.
 */
#ifndef GB_PROTO_PAIRS_H
#define GB_PROTO_PAIRS_H

#include <stdint.h>

#include <goblin/goblin.h>

#define GB_PAIRS_VERSION   1u
#define GB_PAIRS_MAX_BYTES (1u << 20)
#define GB_PAIRS_ANY_VALUE SIZE_MAX

struct gb_pair {
    struct goblin_slice name;
    struct goblin_slice value;
};

/* Returns the number of pairs, or 0 if the bytes are invalid or a value is not `value_len` long. */
size_t gb_pairs_count(struct goblin_slice encoded, size_t value_len);
/* Decodes the pair at `offset`. Returns the offset of the next, or 0 if the pair is invalid. */
size_t gb_pairs_read(struct goblin_slice encoded, size_t offset, struct gb_pair *pair);

size_t gb_pairs_size(const struct gb_pair *pair);
/* Writes gb_pairs_size bytes, and returns that number. */
size_t gb_pairs_write(unsigned char *to, const struct gb_pair *pair);

#endif
