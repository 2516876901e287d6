/*
 * A stub: what the packed index stores of an object apart from its key. It is a value of a key map
 * (keymap.h), and has all fields of an item (item.h) except the resident bytes and the extent list.
 *
 *     +--------+------+----------+---------+------+-------+  +---------+-----------------+
 *     | length | heat | sequence | version | size | place |  | present | optional fields |
 *     +--------+------+----------+---------+------+-------+  +---------+-----------------+
 *         1       1        6          6       2     3 to 7        1
 *
 * Numbers are little-endian. The top bit of `size` means that the whole payload was resident before
 * the last close. `place` is the segment's slot followed by the offset in the segment, in as few
 * bytes as the store needs. An optional field is omitted if it is 0, and `present` has a bit for
 * each of the others; it is omitted too if there are none. stub.c lists the fields.
 *
 * The version is stored even if it equals the sequence, so that a relocation, which changes the
 * sequence, does not make the stub longer.
 */
#ifndef GB_ENGINE_STUB_H
#define GB_ENGINE_STUB_H

#include "engine/index/item.h"
#include "engine/index/keymap.h"

#define GB_STUB_HEAT_AT 1u

/* How a store's stubs encode a place. */
struct gb_stub_layout {
    unsigned offset_bits;
    unsigned place_bytes;
};

/* The fields of a stub, as item.h defines them. */
struct gb_stub {
    uint64_t place;
    uint64_t sequence;
    uint64_t version;
    uint64_t size;
    uint64_t expiry_meta;
    uint32_t flags;
    uint32_t warm;
    uint8_t heat;
};

/* Space for an item outside the arena, without resident bytes or extents. */
struct gb_unpacked {
    alignas(8) unsigned char bytes[GB_HEADER_WIDE_BYTES + GOBLIN_KEY_MAX];
};

static inline struct gb_item *gb_unpacked_item(struct gb_unpacked *unpacked)
{
    return (struct gb_item *)(void *)unpacked->bytes;
}

/* Returns the layout for `slots` segments of `segment_bytes`, a power of two. */
struct gb_stub_layout gb_stub_layout(uint32_t slots, uint64_t segment_bytes);

struct gb_stub gb_stub_of_item(const struct gb_item *item);
/* Builds the stub's item in `unpacked` and returns it. The item has a wide header. */
struct gb_item *gb_stub_unpack(const struct gb_stub *stub, struct goblin_slice key,
                               struct gb_unpacked *unpacked);

/* Encodes the stub. Returns its length, which is also value[0]. */
uint32_t gb_stub_encode(const struct gb_stub_layout *layout, const struct gb_stub *stub,
                        unsigned char value[GB_KEYMAP_VALUE_MAX]);
struct gb_stub gb_stub_decode(const struct gb_stub_layout *layout, const unsigned char *value);
/* Decodes only the expiry. `layout` is a struct gb_stub_layout; this is a gb_keymap_expiry_fn. */
int64_t gb_stub_expiry(const void *layout, const unsigned char *value);

#endif
