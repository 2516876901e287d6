/*
 * Little-endian fields in and out of byte buffers. Errors are sticky, so a run of calls is checked
 * once at its end.
 */
#ifndef GB_BACKUP_CODEC_H
#define GB_BACKUP_CODEC_H

#include <goblin/goblin.h>

/* Grows as needed. Zero it first. */
struct gb_outbuf {
    unsigned char *data;
    size_t len;
    size_t capacity;
    bool failed; /* out of memory: something is missing */
};

/* `len` more bytes at the end, or NULL. Earlier pointers into the buffer become invalid. */
unsigned char *gb_codec_extend(struct gb_outbuf *out, size_t len);
void gb_codec_put(struct gb_outbuf *out, uint64_t value, unsigned bytes);
void gb_codec_put_raw(struct gb_outbuf *out, struct goblin_slice raw);
/* A length of 4 bytes, then the bytes. */
void gb_codec_put_sized(struct gb_outbuf *out, struct goblin_slice raw);
/* Empties it, and frees it if it has grown large. */
void gb_codec_reset(struct gb_outbuf *out);
void gb_codec_free(struct gb_outbuf *out);

static inline struct goblin_slice gb_codec_slice(const struct gb_outbuf *out)
{
    return (struct goblin_slice){out->data, out->len};
}

struct gb_inbuf {
    const unsigned char *at;
    size_t left;
    bool failed; /* too short, or a value out of range; later reads give zero */
};

static inline struct gb_inbuf gb_codec_reader(struct goblin_slice bytes)
{
    return (struct gb_inbuf){.at = bytes.data, .left = bytes.len};
}

uint64_t gb_codec_get(struct gb_inbuf *in, unsigned bytes);
/* Fails if the value is above `most`. */
uint64_t gb_codec_get_to(struct gb_inbuf *in, unsigned bytes, uint64_t most);
/* The slices point into the input. */
struct goblin_slice gb_codec_get_raw(struct gb_inbuf *in, size_t len);
struct goblin_slice gb_codec_get_sized(struct gb_inbuf *in);

static inline bool gb_codec_is_done(const struct gb_inbuf *in)
{
    return !in->failed && in->left == 0;
}

bool gb_codec_equal(struct goblin_slice a, struct goblin_slice b);

#endif
