/* Encodes and decodes collections: see pairs.h. */
#include "proto/redis/pairs.h"

#include <string.h>

static bool read_length(struct goblin_slice encoded, size_t *offset, size_t *len)
{
    *len = 0;
    for (unsigned shift = 0; shift < 21 && *offset < encoded.len; shift += 7) {
        unsigned char byte = ((const unsigned char *)encoded.data)[(*offset)++];
        *len |= (size_t)(byte & 0x7f) << shift;
        if (byte < 0x80) {
            return byte != 0 || shift == 0; /* only the shortest form */
        }
    }
    return false;
}

size_t gb_pairs_read(struct goblin_slice encoded, size_t offset, struct gb_pair *pair)
{
    if (!read_length(encoded, &offset, &pair->name.len) ||
        !read_length(encoded, &offset, &pair->value.len) ||
        pair->name.len + pair->value.len > encoded.len - offset) {
        return 0;
    }
    pair->name.data = (const char *)encoded.data + offset;
    pair->value.data = (const char *)pair->name.data + pair->name.len;
    return offset + pair->name.len + pair->value.len;
}

size_t gb_pairs_count(struct goblin_slice encoded, size_t value_len)
{
    if (encoded.len == 0 || *(const unsigned char *)encoded.data != GB_PAIRS_VERSION) {
        return 0;
    }
    size_t count = 0;
    for (size_t offset = 1; offset < encoded.len; count++) {
        struct gb_pair pair;
        offset = gb_pairs_read(encoded, offset, &pair);
        if (offset == 0 || (value_len != GB_PAIRS_ANY_VALUE && pair.value.len != value_len)) {
            return 0;
        }
    }
    return count;
}

static size_t size_with_length(size_t len)
{
    if (len < 1u << 7) {
        return len + 1;
    }
    return len < 1u << 14 ? len + 2 : len + 3;
}

size_t gb_pairs_size(const struct gb_pair *pair)
{
    return size_with_length(pair->name.len) + size_with_length(pair->value.len);
}

static unsigned char *write_length(unsigned char *to, size_t len)
{
    for (; len >= 0x80; len >>= 7) {
        *to++ = (unsigned char)(len | 0x80);
    }
    *to = (unsigned char)len;
    return to + 1;
}

size_t gb_pairs_write(unsigned char *to, const struct gb_pair *pair)
{
    to = write_length(write_length(to, pair->name.len), pair->value.len);
    memcpy(to, pair->name.data, pair->name.len);
    memcpy(to + pair->name.len, pair->value.data, pair->value.len);
    return gb_pairs_size(pair);
}
