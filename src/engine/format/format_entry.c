/*
 * Encodes and decodes the entries of summaries and checkpoints. An entry is a record without its
 * payload, in as few bytes as possible:
 *
 * 1. One or two bytes hold the record type and a presence bit for each optional field.
 * 2. Key length, sequence, size and offset follow as variable-length integers.
 * 3. The optional fields that are present follow in the same form, and then the key.
 *
 * Every entry has exactly one encoding, and the decoder rejects any other.
 */
#include "engine/format/format.h"

#include <goblin/error.h>

#include "base/assert.h"
#include "base/bits.h"
#include "engine/format/format_seal.h"

/* The first byte holds the type in its low four bits and presence bits in the others. HAS_MORE
 * means that a second byte of presence bits follows. */
#define TYPE_MASK 0x0fu
enum presence {
    HAS_VERSION = 1u << 4, /* if clear, the version equals the sequence */
    HAS_EXPIRY = 1u << 5,
    HAS_FLAGS = 1u << 6,
    HAS_MORE = 1u << 7,
    HAS_META = 1u << 8, /* this bit and the following are in the second byte */
    HAS_EXTENTS = 1u << 9,
    HAS_LINK = 1u << 10,
    HAS_MEMBERS = 1u << 11, /* covers both `members` and `member` */
    HAS_SLOT = 1u << 12,
    HAS_RESIDENT = 1u << 13,
    HAS_ACCESS_COUNT = 1u << 14,
    HAS_MARKS = 1u << 15,
    HAS_ALL = 0xfff0,
};

/* ---- variable-length integers: 7 bits a byte, least significant first ---------------------- */

static unsigned char *put_varint(unsigned char *out, uint64_t value)
{
    while (value >= 0x80) {
        *out++ = (unsigned char)(value | 0x80);
        value >>= 7;
    }
    *out++ = (unsigned char)value;
    return out;
}

/* The decoder's position in its input. `bad` is set by the first error and stays set, so the caller
 * checks it once, at the end. A read that fails returns 0. */
struct entry_decoder {
    const unsigned char *at;
    const unsigned char *end;
    bool bad;
};

/* Reads an integer of at most `max`. Sets cursor->bad and returns 0 if the integer is truncated,
 * too large or not in its shortest form. */
static inline uint64_t get_varint(struct entry_decoder *cursor, uint64_t max)
{
    if (cursor->at < cursor->end && *cursor->at < 0x80 && *cursor->at <= max) {
        return *cursor->at++;
    }
    uint64_t value = 0;
    for (unsigned shift = 0; cursor->at < cursor->end && shift < 64; shift += 7) {
        unsigned char byte = *cursor->at++;
        if (shift == 63 && byte > 1) {
            break; /* more than 64 bits */
        }
        value |= (uint64_t)(byte & 0x7f) << shift;
        if (byte >= 0x80) {
            continue;
        }
        if ((byte == 0 && shift > 0) || value > max) {
            break; /* not the shortest form, or too large */
        }
        return value;
    }
    cursor->bad = true;
    return 0;
}

/* Reads an optional field, or returns 0 if its presence bit is clear. A stored 0 is an error,
 * because the encoder omits such a field. */
static uint64_t get_optional(struct entry_decoder *cursor, unsigned present, enum presence bit,
                             uint64_t max)
{
    if ((present & bit) == 0) {
        return 0;
    }
    uint64_t value = get_varint(cursor, max);
    if (value == 0) {
        cursor->bad = true;
    }
    return value;
}

static unsigned char *put_optional(unsigned char *out, unsigned present, enum presence bit,
                                   uint64_t value)
{
    return (present & bit) != 0 ? put_varint(out, value) : out;
}

/* ---- entries ------------------------------------------------------------------------------- */

static bool entry_valid(const struct gb_entry *entry)
{
    return gb_format_record_valid(&entry->record) && entry->resident <= entry->record.size;
}

/* Returns the presence bits of the optional fields that the entry needs. */
static unsigned presence_bits(const struct gb_entry *entry)
{
    const struct gb_record *record = &entry->record;
    unsigned present = 0;
    present |= record->version != record->sequence ? HAS_VERSION : 0u;
    present |= record->expires_ms != 0 ? HAS_EXPIRY : 0u;
    present |= record->flags != 0 ? HAS_FLAGS : 0u;
    present |= record->meta_len != 0 ? HAS_META : 0u;
    present |= record->extent_count != 0 ? HAS_EXTENTS : 0u;
    present |= record->link != 0 ? HAS_LINK : 0u;
    present |= record->members != 0 ? HAS_MEMBERS : 0u;
    present |= gb_place_slot(entry->place) != 0 ? HAS_SLOT : 0u;
    present |= entry->resident != 0 ? HAS_RESIDENT : 0u;
    present |= entry->heat != 0 ? HAS_ACCESS_COUNT : 0u;
    present |= record->marks != 0 ? HAS_MARKS : 0u;
    return present > 0xff ? present | HAS_MORE : present;
}

/* Writes the optional fields that `present` selects, and returns the end of the output. A plain put
 * to a cache has none of them. */
static unsigned char *put_optional_fields(unsigned char *at, unsigned present,
                                          const struct gb_entry *entry)
{
    GB_DEV_ASSERT(((present & HAS_MORE) != 0) == (present > 0xff));
    const struct gb_record *record = &entry->record;
    at = put_optional(at, present, HAS_VERSION, record->version);
    at = put_optional(at, present, HAS_EXPIRY, (uint64_t)record->expires_ms);
    at = put_optional(at, present, HAS_FLAGS, record->flags);
    at = put_optional(at, present, HAS_META, record->meta_len);
    at = put_optional(at, present, HAS_EXTENTS, record->extent_count);
    at = put_optional(at, present, HAS_LINK, record->link);
    at = put_optional(at, present, HAS_MEMBERS, record->members);
    at = put_optional(at, present, HAS_MEMBERS, record->member);
    at = put_optional(at, present, HAS_SLOT, gb_place_slot(entry->place));
    at = put_optional(at, present, HAS_RESIDENT, entry->resident);
    at = put_optional(at, present, HAS_ACCESS_COUNT, entry->heat);
    at = put_optional(at, present, HAS_MARKS, record->marks);
    return at;
}

size_t gb_entry_encode(const struct gb_entry *entry, unsigned char *out)
{
    GB_ASSERT(entry_valid(entry));
    const struct gb_record *record = &entry->record;
    unsigned present = presence_bits(entry);
    unsigned char *at = out;
    *at++ = (unsigned char)((unsigned)record->type | (present & 0xf0));
    if ((present & HAS_MORE) != 0) {
        *at++ = (unsigned char)(present >> 8);
    }
    at = put_varint(at, record->key_len);
    at = put_varint(at, record->sequence);
    at = put_varint(at, record->size);
    at = put_varint(at, gb_place_offset(entry->place));
    if (present != 0) {
        at = put_optional_fields(at, present, entry);
    }
    if (record->key_len > 0) {
        memcpy(at, entry->key, record->key_len);
    }
    size_t len = (size_t)(at - out) + record->key_len;
    GB_ASSERT(len <= GB_ENTRY_MAX);
    return len;
}

/* Reads the first one or two bytes of an entry. Sets record->type and returns the presence bits. */
static unsigned get_type_and_presence(struct entry_decoder *cursor, struct gb_record *record)
{
    if (cursor->at == cursor->end) {
        cursor->bad = true;
        return 0;
    }
    unsigned first = *cursor->at++;
    record->type = (enum gb_record_type)(first & TYPE_MASK);
    if ((first & HAS_MORE) == 0) {
        return first & HAS_ALL;
    }
    unsigned second = 0;
    if (cursor->at < cursor->end) {
        second = *cursor->at++;
    }
    if (second == 0) {
        cursor->bad = true;
    }
    return (first & 0xf0) | second << 8;
}

/* Reads all integer fields of an entry, in the order in which gb_entry_encode writes them. */
static void get_fields(struct entry_decoder *cursor, unsigned present, struct gb_entry *entry)
{
    struct gb_record *record = &entry->record;
    record->key_len = (uint16_t)get_varint(cursor, UINT16_MAX);
    record->sequence = get_varint(cursor, UINT64_MAX);
    record->size = get_varint(cursor, UINT64_MAX);
    entry->place = get_varint(cursor, GB_PLACE_OFFSET_MASK);
    record->version = record->sequence;
    if ((present & HAS_VERSION) != 0) {
        record->version = get_varint(cursor, UINT64_MAX);
        if (record->version == record->sequence) {
            cursor->bad = true;
        }
    }
    record->expires_ms = (int64_t)get_optional(cursor, present, HAS_EXPIRY, INT64_MAX);
    record->flags = (uint32_t)get_optional(cursor, present, HAS_FLAGS, UINT32_MAX);
    record->meta_len = (uint16_t)get_optional(cursor, present, HAS_META, UINT16_MAX);
    record->extent_count = (uint32_t)get_optional(cursor, present, HAS_EXTENTS, UINT32_MAX);
    record->link = get_optional(cursor, present, HAS_LINK, UINT64_MAX);
    record->members = (uint32_t)get_optional(cursor, present, HAS_MEMBERS, GB_MEMBERS_MAX);
    record->member =
        (present & HAS_MEMBERS) != 0 ? (uint32_t)get_varint(cursor, GB_MEMBERS_MAX) : 0;
    uint64_t slot = get_optional(cursor, present, HAS_SLOT, GB_SLOTS_MAX - 1);
    entry->place |= slot << GB_PLACE_OFFSET_BITS;
    entry->resident = (uint32_t)get_optional(cursor, present, HAS_RESIDENT, UINT32_MAX);
    entry->heat = (uint8_t)get_optional(cursor, present, HAS_ACCESS_COUNT, UINT8_MAX);
    record->marks = (uint8_t)get_optional(cursor, present, HAS_MARKS, UINT8_MAX);
}

int gb_entry_decode(struct gb_entry *entry, const unsigned char *in, size_t len)
{
    struct entry_decoder cursor = {.at = in, .end = in + len};
    unsigned present = get_type_and_presence(&cursor, &entry->record);
    get_fields(&cursor, present, entry);
    if (cursor.bad || !entry_valid(entry) ||
        (size_t)(cursor.end - cursor.at) < entry->record.key_len) {
        return GOBLIN_ECORRUPT;
    }
    entry->key = cursor.at;
    return (int)(cursor.at - in) + entry->record.key_len;
}
