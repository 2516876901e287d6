/* Self-describing values. */
#include "lib/pattern.h"

#include <endian.h>
#include <string.h>

#include "base/bits.h"

#define PIECE_BYTES 4096u

/* Tests fill gigabytes. Words go into a buffer of our own without the sanitizers' checks, which
 * then see the caller's bytes in one memcpy or memcmp. Returns the byte at `offset`. */
__attribute__((no_sanitize("address", "thread", "undefined"))) static const unsigned char *
make_piece(uint64_t words[PIECE_BYTES / 8 + 1], size_t len, uint64_t seed, uint64_t offset)
{
    for (size_t i = 0; i * 8 < offset % 8 + len; i++) {
        words[i] = htole64(seed ^ ((offset / 8 + i) * UINT64_C(0x9e3779b97f4a7c15)));
    }
    return (const unsigned char *)words + offset % 8;
}

void gb_pattern_fill(void *to, size_t len, uint64_t seed, uint64_t offset)
{
    uint64_t words[PIECE_BYTES / 8 + 1];
    for (size_t at = 0; at < len; at += PIECE_BYTES) {
        size_t n = gb_min(len - at, PIECE_BYTES);
        memcpy((unsigned char *)to + at, make_piece(words, n, seed, offset + at), n);
    }
}

bool gb_pattern_holds(const void *bytes, size_t len, uint64_t seed, uint64_t offset)
{
    uint64_t words[PIECE_BYTES / 8 + 1];
    for (size_t at = 0; at < len; at += PIECE_BYTES) {
        size_t n = gb_min(len - at, PIECE_BYTES);
        const unsigned char *expected = make_piece(words, n, seed, offset + at);
        if (memcmp((const unsigned char *)bytes + at, expected, n) != 0) {
            return false;
        }
    }
    return true;
}

uint64_t gb_pattern_seed(const void *bytes)
{
    return gb_load_le64(bytes);
}
