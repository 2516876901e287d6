/*
 * Writes and reads little-endian fields in byte buffers. Errors are sticky, so the caller checks
 * `failed` once after a series of calls.
 */
#ifndef GB_BASE_CODEC_H
#define GB_BASE_CODEC_H

#include <stdint.h>

#include <goblin/slice.h>

/* An output buffer that grows as needed. Zero it before use. */
struct gb_outbuf {
    unsigned char *data;
    size_t len;
    size_t capacity;
    bool failed; /* an allocation failed, so the contents are incomplete */
};

/* Adds `len` uninitialized bytes at the end and returns them, or NULL after a failure. Earlier
 * pointers into the buffer become invalid. */
unsigned char *gb_codec_extend(struct gb_outbuf *out, size_t len);
/* Appends the low `bytes` bytes of `value`; `bytes` is at most 8. */
void gb_codec_put(struct gb_outbuf *out, uint64_t value, unsigned bytes);
void gb_codec_put_raw(struct gb_outbuf *out, struct goblin_slice raw);
/* Appends a 4-byte length and then the bytes. */
void gb_codec_put_sized(struct gb_outbuf *out, struct goblin_slice raw);
/* Appends a long buffer to a short one without holding it twice, and leaves `tail` empty. */
void gb_codec_join(struct gb_outbuf *out, struct gb_outbuf *tail);
/* Empties the buffer and clears `failed`. Frees the memory if the buffer has grown large. */
void gb_codec_reset(struct gb_outbuf *out);
void gb_codec_free(struct gb_outbuf *out);

static inline struct goblin_slice gb_codec_slice(const struct gb_outbuf *out)
{
    return (struct goblin_slice){out->data, out->len};
}

/* The unread part of an input. */
struct gb_inbuf {
    const unsigned char *at;
    size_t left;
    bool failed; /* the input was too short or a value out of range; later reads return zero */
};

static inline struct gb_inbuf gb_codec_reader(struct goblin_slice bytes)
{
    return (struct gb_inbuf){.at = bytes.data, .left = bytes.len};
}

/* Reads an unsigned integer of `bytes` bytes, at most 8. */
uint64_t gb_codec_get(struct gb_inbuf *in, unsigned bytes);
/* Like gb_codec_get, but fails if the value is above `max`. */
uint64_t gb_codec_get_bounded(struct gb_inbuf *in, unsigned bytes, uint64_t max);
/* Read `len` bytes, or bytes written by gb_codec_put_sized. The slices point into the input, and
 * are empty after a failure. */
struct goblin_slice gb_codec_get_raw(struct gb_inbuf *in, size_t len);
struct goblin_slice gb_codec_get_sized(struct gb_inbuf *in);

/* Returns whether the whole input has been read without a failure. */
static inline bool gb_codec_is_done(const struct gb_inbuf *in)
{
    return !in->failed && in->left == 0;
}

bool gb_codec_equal(struct goblin_slice a, struct goblin_slice b);

#endif
