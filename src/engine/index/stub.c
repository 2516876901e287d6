/* Converts between items, stubs and their encoding. stub.h shows the bytes. */
#include "engine/index/stub.h"

#include <string.h>

#include "base/assert.h"
#include "engine/index/item_make.h"

#define NUMBER_BYTES 6u /* of the sequence and the version */
#define NUMBER_BITS  (8 * NUMBER_BYTES)
#define SIZE_BITS    15u
#define ALL_WARM     (1u << SIZE_BITS)

enum offset { SEQUENCE_AT = 2, VERSION_AT = 8, SIZE_AT = 14, PLACE_AT = 16 };

/* The optional fields, in order. */
enum field {
    FIELD_EXPIRY,
    FIELD_FLAGS,
    FIELD_META, /* the length of the metadata, and the marks */
    FIELD_SIZE_HIGH,
    FIELD_SEQUENCE_HIGH,
    FIELD_VERSION_HIGH,
    FIELD_WARM, /* unless the whole payload was resident */
    FIELD_COUNT,
};

static const uint8_t field_bytes[FIELD_COUNT] = {6, 4, 3, 4, 2, 2, 4};

/* put_number stores eight bytes for the last field, which has four. */
static_assert(PLACE_AT + 7 + 1 + 25 + 4 <= GB_KEYMAP_VALUE_MAX, "the last field fits");

struct gb_stub_layout gb_stub_layout(uint32_t slots, uint64_t segment_bytes)
{
    GB_ASSERT(slots > 0 && gb_is_power_of_two(segment_bytes));
    unsigned place_bits = 64 - (unsigned)__builtin_clzll(slots * segment_bytes - 1);
    return (struct gb_stub_layout){.offset_bits = (unsigned)__builtin_ctzll(segment_bytes),
                                   .place_bytes = (place_bits + 7) / 8};
}

struct gb_stub gb_stub_of_item(const struct gb_item *item)
{
    return (struct gb_stub){
        .place = atomic_load_explicit(&item->place, memory_order_relaxed),
        .sequence = atomic_load_explicit(&item->sequence, memory_order_relaxed),
        .version = atomic_load_explicit(&item->version, memory_order_relaxed),
        .size = gb_item_size(item),
        .expiry_meta = gb_item_expiry_meta(item),
        .flags = gb_item_flags(item),
        .warm = gb_item_warm(item),
        .heat = atomic_load_explicit(&item->accesses, memory_order_relaxed),
    };
}

struct gb_item *gb_stub_unpack(const struct gb_stub *stub, struct goblin_slice key,
                               struct gb_unpacked *unpacked)
{
    struct gb_item *item = gb_unpacked_item(unpacked);
    gb_item_init_shape(
        item,
        &(struct gb_shape){.size = stub->size, .key_len = (uint32_t)key.len, .warm = stub->warm});
    atomic_init(&item->place, stub->place);
    atomic_init(&item->sequence, stub->sequence);
    atomic_init(&item->version, stub->version);
    atomic_init(&item->accesses, stub->heat);
    atomic_init(&item->flags, stub->flags);
    atomic_init(&gb_item_wide(item)->expiry_meta, stub->expiry_meta);
    memcpy(gb_item_key(item), key.data, key.len);
    return item;
}

/* Stores the low `bytes` of a number, and overwrites up to seven bytes after them. Returns the end
 * of the number. */
static unsigned char *put_number(unsigned char *to, uint64_t number, unsigned bytes)
{
    gb_store_le64(to, number);
    return to + bytes;
}

/* Loads the `bytes` before `end`. The eight bytes before `end` must be readable. */
static uint64_t number_before(const unsigned char *end, unsigned bytes)
{
    return gb_load_le64(end - 8) >> (64 - 8 * bytes);
}

uint32_t gb_stub_encode(const struct gb_stub_layout *layout, const struct gb_stub *stub,
                        unsigned char value[GB_KEYMAP_VALUE_MAX])
{
    GB_DEV_ASSERT(gb_place_offset(stub->place) >> layout->offset_bits == 0);
    bool all_warm = stub->warm > 0 && stub->warm == stub->size;
    const uint64_t fields[FIELD_COUNT] = {
        [FIELD_EXPIRY] = (uint64_t)gb_expiry_of(stub->expiry_meta),
        [FIELD_FLAGS] = stub->flags,
        [FIELD_META] = stub->expiry_meta >> GB_SIZE_BITS,
        [FIELD_SIZE_HIGH] = stub->size >> SIZE_BITS,
        [FIELD_SEQUENCE_HIGH] = stub->sequence >> NUMBER_BITS,
        [FIELD_VERSION_HIGH] = stub->version >> NUMBER_BITS,
        [FIELD_WARM] = all_warm ? 0 : stub->warm,
    };
    uint64_t place =
        (uint64_t)gb_place_slot(stub->place) << layout->offset_bits | gb_place_offset(stub->place);
    value[GB_STUB_HEAT_AT] = stub->heat;
    unsigned char *to = put_number(value + SEQUENCE_AT, stub->sequence, NUMBER_BYTES);
    to = put_number(to, stub->version, NUMBER_BYTES);
    to = put_number(to, stub->size % ALL_WARM | (all_warm ? ALL_WARM : 0), 2);
    unsigned char *present = put_number(to, place, layout->place_bytes);
    *present = 0;
    to = present + 1;
    for (unsigned i = 0; i < FIELD_COUNT; i++) {
        if (fields[i] != 0) {
            *present |= (unsigned char)(1u << i);
            to = put_number(to, fields[i], field_bytes[i]);
        }
    }
    value[0] = (unsigned char)((*present != 0 ? to : present) - value);
    return value[0];
}

struct gb_stub gb_stub_decode(const struct gb_stub_layout *layout, const unsigned char *value)
{
    const unsigned char *from = value + PLACE_AT + layout->place_bytes;
    uint64_t place = number_before(from, layout->place_bytes);
    uint64_t fields[FIELD_COUNT] = {};
    unsigned present = 0;
    if (from < value + value[0]) {
        present = *from++;
    }
    for (; present != 0; present &= present - 1) {
        unsigned i = (unsigned)__builtin_ctz(present);
        from += field_bytes[i];
        fields[i] = number_before(from, field_bytes[i]);
    }
    uint16_t size_and_warm = gb_load_le16(value + SIZE_AT);
    uint64_t size = fields[FIELD_SIZE_HIGH] << SIZE_BITS | size_and_warm % ALL_WARM;
    return (struct gb_stub){
        .place = gb_place((uint32_t)(place >> layout->offset_bits),
                          place & ((UINT64_C(1) << layout->offset_bits) - 1)),
        .sequence = fields[FIELD_SEQUENCE_HIGH] << NUMBER_BITS |
                    number_before(value + VERSION_AT, NUMBER_BYTES),
        .version = fields[FIELD_VERSION_HIGH] << NUMBER_BITS |
                   number_before(value + SIZE_AT, NUMBER_BYTES),
        .size = size,
        .expiry_meta = fields[FIELD_META] << GB_SIZE_BITS | fields[FIELD_EXPIRY],
        .flags = (uint32_t)fields[FIELD_FLAGS],
        .warm = (uint32_t)((size_and_warm & ALL_WARM) != 0 ? size : fields[FIELD_WARM]),
        .heat = value[GB_STUB_HEAT_AT],
    };
}

int64_t gb_stub_expiry(const void *layout, const unsigned char *value)
{
    static_assert(FIELD_EXPIRY == 0, "no optional field precedes the expiry");
    unsigned present_at = PLACE_AT + ((const struct gb_stub_layout *)layout)->place_bytes;
    if (present_at >= value[0] || (value[present_at] & 1u << FIELD_EXPIRY) == 0) {
        return 0;
    }
    unsigned bytes = field_bytes[FIELD_EXPIRY];
    return (int64_t)number_before(value + present_at + 1 + bytes, bytes);
}
