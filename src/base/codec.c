/* Writes and reads little-endian fields in byte buffers. See codec.h. */
#include "base/codec.h"

#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"

#define CAPACITY_MIN  128u
/* gb_codec_reset frees larger buffers. */
#define CAPACITY_KEPT (512 * GB_KIB)

unsigned char *gb_codec_extend(struct gb_outbuf *out, size_t len)
{
    GB_DEV_ASSERT(out->len <= out->capacity);
    if (!out->failed && (out->data == NULL || len > out->capacity - out->len)) {
        size_t capacity = gb_max(out->len + len + CAPACITY_MIN, out->capacity + out->capacity / 2);
        unsigned char *data = realloc(out->data, capacity);
        out->failed = data == NULL;
        if (data != NULL) {
            out->data = data;
            out->capacity = capacity;
        }
    }
    if (out->failed) {
        return NULL;
    }
    out->len += len;
    return out->data + out->len - len;
}

void gb_codec_put(struct gb_outbuf *out, uint64_t value, unsigned bytes)
{
    GB_DEV_ASSERT(bytes <= sizeof(value));
    unsigned char *to = gb_codec_extend(out, bytes);
    for (unsigned i = 0; to != NULL && i < bytes; i++) {
        to[i] = (unsigned char)(value >> (8 * i));
    }
}

void gb_codec_put_raw(struct gb_outbuf *out, struct goblin_slice raw)
{
    unsigned char *to = raw.len > 0 ? gb_codec_extend(out, raw.len) : NULL;
    if (to != NULL) {
        memcpy(to, raw.data, raw.len);
    }
}

void gb_codec_put_sized(struct gb_outbuf *out, struct goblin_slice raw)
{
    gb_codec_put(out, raw.len, 4);
    gb_codec_put_raw(out, raw);
}

void gb_codec_join(struct gb_outbuf *out, struct gb_outbuf *tail)
{
    size_t len = tail->len;
    if (out->failed) {
        tail->failed = true;
    }
    if (out->len > 0 && gb_codec_extend(tail, out->len) != NULL) {
        memmove(tail->data + out->len, tail->data, len);
        memcpy(tail->data, out->data, out->len);
    }
    free(out->data);
    *out = *tail;
    *tail = (struct gb_outbuf){.data = NULL};
}

void gb_codec_reset(struct gb_outbuf *out)
{
    if (out->capacity > CAPACITY_KEPT) {
        gb_codec_free(out);
    }
    out->len = 0;
    out->failed = false;
}

void gb_codec_free(struct gb_outbuf *out)
{
    free(out->data);
    *out = (struct gb_outbuf){.data = NULL};
}

struct goblin_slice gb_codec_get_raw(struct gb_inbuf *in, size_t len)
{
    if (len > in->left) {
        in->failed = true;
    }
    if (in->failed || len == 0) {
        return (struct goblin_slice){"", 0};
    }
    in->at += len;
    in->left -= len;
    return (struct goblin_slice){in->at - len, len};
}

uint64_t gb_codec_get(struct gb_inbuf *in, unsigned bytes)
{
    GB_DEV_ASSERT(bytes <= sizeof(uint64_t));
    const struct goblin_slice raw = gb_codec_get_raw(in, bytes);
    uint64_t value = 0;
    for (size_t i = 0; i < raw.len; i++) {
        value |= (uint64_t)((const unsigned char *)raw.data)[i] << (8 * i);
    }
    return value;
}

uint64_t gb_codec_get_bounded(struct gb_inbuf *in, unsigned bytes, uint64_t max)
{
    uint64_t value = gb_codec_get(in, bytes);
    if (value > max) {
        in->failed = true;
    }
    return in->failed ? 0 : value;
}

struct goblin_slice gb_codec_get_sized(struct gb_inbuf *in)
{
    return gb_codec_get_raw(in, gb_codec_get(in, 4));
}

bool gb_codec_equal(struct goblin_slice a, struct goblin_slice b)
{
    return a.len == b.len && (a.len == 0 || memcmp(a.data, b.data, a.len) == 0);
}
