/*
 * The layout and accessors of an item, an object's entry in the arena. Its header is short or wide:
 *
 *     short   place:8 sequence:8 version:8 shape:2 key_low:1 accesses:1            28 bytes
 *     wide    the short header, then flags:4 size_resident:8 expiry_meta:8         48 bytes
 *
 * The header is followed by the key, the extent list of a streamed object, and the resident bytes
 * of the *payload* (the object's metadata, then its value). All are contiguous, so a hit on a small
 * object costs two cache misses: bucket and item. Items are packed into blocks, 8-byte aligned.
 *
 * The short header serves an object below 16 KiB with a key of up to 256 bytes, if it is resident
 * either fully or not at all, and is *plain*: without expiry, flags, marks and metadata. An item
 * never changes its kind of header; gb_store_amend_locked replaces a short item by a wide copy.
 *
 * `place`, `sequence`, `version`, `expiry_meta` and `flags` change only under the key's bucket
 * lock, but are read without it, so they are atomics. Relaxed order suffices for a reader that
 * checks the bucket's version. For other readers, `version` is stored last and loaded first, so the
 * other fields are never older than it. Two changes need no lock: a get turns GB_PLACE_RAM into
 * GB_PLACE_RAM_READ, and any thread increments the lossy counter `accesses`. Everything else is
 * written before the item is published, and never afterwards.
 */
#ifndef GB_ENGINE_ITEM_H
#define GB_ENGINE_ITEM_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#include <goblin/goblin.h>

#include "base/bits.h"
#include "engine/format/format.h"

struct gb_item {
    /* The payload's location on disk (gb_place), or GB_PLACE_*. This is not the item's own place in
     * the arena. */
    _Atomic uint64_t place;
    _Atomic uint64_t sequence; /* of the record from which recovery would restore the object */
    _Atomic uint64_t version;  /* the version that users see */
    /* Bits 0-1: enum gb_header. In a short header, bits 2-15 are the payload size. In a wide
     * header, bits 2-5 are the high bits of key length - 1, bit 6 is GB_SHAPE_EXTENTS, bit 7 is
     * GB_SHAPE_WARM, and bits 8-15 are the high bits of the resident length. */
    uint16_t shape;
    uint8_t key_low;          /* low 8 bits of key length - 1 */
    _Atomic uint8_t accesses; /* high 4 bits: access count; low 4: epoch of the last access */
    _Atomic uint32_t flags;   /* the user's flags; not part of a short header */
};

struct gb_item_wide {
    struct gb_item item;
    uint64_t size_resident; /* from bit 0: payload size (44), low bits of resident length (20) */
    /* From bit 0: expiry in ms since 1970 (44 bits), metadata length (13), marks (7). */
    _Atomic uint64_t expiry_meta;
};

#define GB_HEADER_SHORT_BYTES ((uint32_t)offsetof(struct gb_item, flags))
#define GB_HEADER_WIDE_BYTES  ((uint32_t)sizeof(struct gb_item_wide))

static_assert(GB_HEADER_SHORT_BYTES == 28 && GB_HEADER_WIDE_BYTES == 48, "headers have no gaps");

/* A *warm* item has no resident bytes, but records how many it had before the store was last
 * closed, so that warming can read them back. */
enum gb_header {
    GB_HEADER_BARE,  /* short; nothing is resident */
    GB_HEADER_WARM,  /* short; nothing is resident, but the whole payload was */
    GB_HEADER_WHOLE, /* short; the whole payload is resident */
    GB_HEADER_WIDE,
};

/* Values of `place` for an object that is in RAM only (admission.h). They cannot be real locations,
 * because no payload is stored that close to the start of a segment. */
#define GB_PLACE_RAM      UINT64_C(0)
#define GB_PLACE_RAM_READ UINT64_C(1) /* a get has found it and queued it for writing */

#define GB_SIZE_BITS     44
#define GB_SIZE_MASK     ((UINT64_C(1) << GB_SIZE_BITS) - 1)
#define GB_RESIDENT_MAX  (UINT32_C(64) << 20)
#define GB_RESIDENT_LOW  (64 - GB_SIZE_BITS)
#define GB_META_BITS     13
#define GB_MARKS_SHIFT   (GB_SIZE_BITS + GB_META_BITS)
#define GB_SHAPE_EXTENTS (1u << 6)
#define GB_SHAPE_WARM    (1u << 7)

enum gb_form {
    GB_FORM_DIRECT = 0, /* the payload is contiguous on disk, at `place` */
    /* The payload is in several extents. Their list is stored between the key and the resident
     * bytes, and `place` is the location of that list on disk. */
    GB_FORM_EXTENTS = 1,
};

static inline bool gb_item_is_wide(const struct gb_item *item)
{
    return (item->shape & 3) == GB_HEADER_WIDE;
}

/* Casts an item with a wide header. Like strchr, this function and gb_item_key drop const. */
static inline struct gb_item_wide *gb_item_wide(const struct gb_item *item)
{
    return (struct gb_item_wide *)(uintptr_t)item;
}

static inline unsigned char *gb_item_key(const struct gb_item *item)
{
    return (unsigned char *)(uintptr_t)item +
           (gb_item_is_wide(item) ? GB_HEADER_WIDE_BYTES : GB_HEADER_SHORT_BYTES);
}

static inline uint64_t gb_item_size(const struct gb_item *item)
{
    return gb_item_is_wide(item) ? gb_item_wide(item)->size_resident & GB_SIZE_MASK
                                 : (uint64_t)item->shape >> 2;
}

static inline uint32_t gb_item_key_len(const struct gb_item *item)
{
    return (gb_item_is_wide(item) ? (item->shape & 0x3cu) << 6 : 0) + item->key_low + 1u;
}

static inline enum gb_form gb_item_form(const struct gb_item *item)
{
    return gb_item_is_wide(item) && (item->shape & GB_SHAPE_EXTENTS) != 0 ? GB_FORM_EXTENTS
                                                                          : GB_FORM_DIRECT;
}

/* Returns the number of payload bytes that are resident or, with `warm`, that were resident before
 * the last close. An item stores only one of the two numbers; the other is 0. */
static inline uint32_t gb_item_head_len(const struct gb_item *item, bool warm)
{
    if (!gb_item_is_wide(item)) {
        int header = warm ? GB_HEADER_WARM : GB_HEADER_WHOLE;
        return (item->shape & 3) == header ? item->shape >> 2 : 0;
    }
    uint32_t low = (uint32_t)(gb_item_wide(item)->size_resident >> GB_SIZE_BITS);
    uint32_t high = (uint32_t)item->shape >> 8;
    return ((item->shape & GB_SHAPE_WARM) != 0) == warm ? high << GB_RESIDENT_LOW | low : 0;
}

static inline uint32_t gb_item_resident(const struct gb_item *item)
{
    return gb_item_head_len(item, false);
}

static inline uint32_t gb_item_warm(const struct gb_item *item)
{
    return gb_item_head_len(item, true);
}

static inline bool gb_item_ram_only(const struct gb_item *item)
{
    return atomic_load_explicit(&item->place, memory_order_relaxed) <= GB_PLACE_RAM_READ;
}

/* ---- the fields that a metadata update changes ---------------------------------------------- */

static inline uint64_t gb_item_pack_expiry(int64_t expires_ms, uint32_t meta_len, uint8_t marks)
{
    return ((uint64_t)expires_ms & GB_SIZE_MASK) | (uint64_t)meta_len << GB_SIZE_BITS |
           (uint64_t)marks << GB_MARKS_SHIFT;
}

static inline int64_t gb_expiry_of(uint64_t expiry_meta)
{
    return (int64_t)(expiry_meta & GB_SIZE_MASK);
}

static inline uint32_t gb_meta_len_of(uint64_t expiry_meta)
{
    return (uint32_t)(expiry_meta >> GB_SIZE_BITS & 0x1fff);
}

static inline uint8_t gb_marks_of(uint64_t expiry_meta)
{
    return (uint8_t)(expiry_meta >> GB_MARKS_SHIFT);
}

static inline uint64_t gb_item_expiry_meta(const struct gb_item *item)
{
    return gb_item_is_wide(item)
               ? atomic_load_explicit(&gb_item_wide(item)->expiry_meta, memory_order_relaxed)
               : 0;
}

static inline int64_t gb_item_expiry(const struct gb_item *item)
{
    return gb_expiry_of(gb_item_expiry_meta(item));
}

static inline uint32_t gb_item_flags(const struct gb_item *item)
{
    return gb_item_is_wide(item) ? atomic_load_explicit(&item->flags, memory_order_relaxed) : 0;
}

/* Copies the item's version, flags, expiry and marks to `record`. The bucket must be locked. */
static inline void gb_item_fill_record(const struct gb_item *item, struct gb_record *record)
{
    uint64_t packed = gb_item_expiry_meta(item);
    record->version = atomic_load_explicit(&item->version, memory_order_relaxed);
    record->flags = gb_item_flags(item);
    record->expires_ms = gb_expiry_of(packed);
    record->marks = gb_marks_of(packed);
}

/* Returns whether the item's header can store the fields that gb_item_amend sets from `record`. */
static inline bool gb_item_can_hold(const struct gb_item *item, const struct gb_record *record)
{
    return gb_item_is_wide(item) ||
           (record->expires_ms == 0 && record->flags == 0 && record->marks == 0);
}

/* The *side* data after the key of a GB_FORM_EXTENTS item is a little-endian count of this many
 * bytes, followed by the extents in their disk encoding. */
#define GB_EXTENTS_HEADER 8u

static inline unsigned char *gb_item_side(const struct gb_item *item)
{
    return gb_item_key(item) + gb_item_key_len(item);
}

static inline struct goblin_slice gb_item_key_slice(const struct gb_item *item)
{
    return (struct goblin_slice){gb_item_key(item), gb_item_key_len(item)};
}

/* Returns the length of the side data, between the key and the resident bytes. */
static inline uint32_t gb_item_side_len(const struct gb_item *item)
{
    if (gb_item_form(item) != GB_FORM_EXTENTS) {
        return 0;
    }
    return GB_EXTENTS_HEADER + (uint32_t)gb_load_le64(gb_item_side(item)) * GB_EXTENT_SIZE;
}

/* Returns the item's resident bytes. */
static inline unsigned char *gb_item_bytes(const struct gb_item *item)
{
    return gb_item_side(item) + gb_item_side_len(item);
}

/* Returns the bytes that the item occupies in its block. */
static inline uint32_t gb_item_footprint(const struct gb_item *item)
{
    size_t fixed = (size_t)(gb_item_bytes(item) - (const unsigned char *)item);
    return (uint32_t)gb_align_up(fixed + gb_item_resident(item), 8);
}

/* Returns the item's footprint without its resident bytes. */
static inline uint32_t gb_item_fixed_bytes(const struct gb_item *item)
{
    return (uint32_t)gb_align_up((size_t)(gb_item_bytes(item) - (const unsigned char *)item), 8);
}

/* While the count in `accesses` is 0, its four bits of epoch can say more. An upload that nobody
 * has asked for (core/access/recent_misses.h) is first GB_HEAT_UNASKED. Its first read makes it
 * GB_HEAT_READ_ONCE, plus three bits of epoch: that is one access, but earns no reinsertion. */
#define GB_HEAT_UNASKED   1u
#define GB_HEAT_READ_ONCE 8u

/* Returns the access count without any decay. */
static inline unsigned gb_heat_accesses(uint8_t heat)
{
    return heat >> 3 == GB_HEAT_READ_ONCE >> 3 ? 1 : heat >> 4;
}

/* Fills in the public description of an item. The acquire load pairs with the release store in
 * gb_item_amend: no field is older than the version, so a compare-and-swap on that version is never
 * based on outdated fields. */
static inline void gb_item_describe(const struct gb_item *item, struct goblin_info *info)
{
    uint64_t version = atomic_load_explicit(&item->version, memory_order_acquire);
    uint64_t packed = gb_item_expiry_meta(item);
    uint32_t meta_len = gb_meta_len_of(packed);
    uint32_t resident = gb_item_resident(item);
    *info = (struct goblin_info){
        .size = gb_item_size(item) - meta_len,
        .version = version,
        .expires_ms = gb_expiry_of(packed),
        .resident = resident > meta_len ? resident - meta_len : 0,
        .flags = gb_item_flags(item),
        .meta_len = (uint16_t)meta_len,
        .marks = gb_marks_of(packed),
        .accesses =
            (uint8_t)gb_heat_accesses(atomic_load_explicit(&item->accesses, memory_order_relaxed)),
    };
}

#endif
