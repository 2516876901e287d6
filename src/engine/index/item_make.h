/*
 * Creating, copying and updating items. The caller first describes the new item in a struct
 * gb_shape, which determines the kind of header and the bytes to allocate.
 */
#ifndef GB_ENGINE_ITEM_MAKE_H
#define GB_ENGINE_ITEM_MAKE_H

#include <string.h>

#include "base/assert.h"
#include "engine/index/item.h"

#define GB_SHORT_SIZE_MAX ((1u << 14) - 1)
#define GB_SHORT_KEY_MAX  256u

struct gb_shape {
    uint64_t size; /* payload bytes */
    uint32_t key_len;
    uint32_t side_len; /* bytes of the extent list; 0: GB_FORM_DIRECT */
    uint32_t resident;
    /* Bytes that were resident before the last close. Used only if `resident` is 0. A short header
     * can record only that the whole payload was resident. */
    uint32_t warm;
    /* The object has no expiry, flags, marks or metadata. */
    bool plain;
};

static inline bool gb_record_is_plain(const struct gb_record *record)
{
    return record->expires_ms == 0 && record->flags == 0 && record->marks == 0 &&
           record->meta_len == 0;
}

/* Returns the shape of a copy of the item with `resident` resident bytes. Unless the caller holds
 * the bucket lock, a metadata update can make `plain` outdated at any time. */
static inline struct gb_shape gb_shape_of(const struct gb_item *item, uint32_t resident)
{
    return (struct gb_shape){
        .size = gb_item_size(item),
        .key_len = gb_item_key_len(item),
        .side_len = gb_item_side_len(item),
        .resident = resident,
        .warm = gb_item_warm(item),
        .plain = gb_item_expiry_meta(item) == 0 && gb_item_flags(item) == 0,
    };
}

static inline bool gb_shape_is_short(const struct gb_shape *shape)
{
    return shape->plain && shape->size <= GB_SHORT_SIZE_MAX && shape->key_len <= GB_SHORT_KEY_MAX &&
           shape->side_len == 0 && (shape->resident == 0 || shape->resident == shape->size);
}

/* Returns an upper bound on the bytes before the resident bytes: header, key and extent list. */
static inline uint32_t gb_shape_fixed(const struct gb_shape *shape)
{
    return GB_HEADER_WIDE_BYTES + shape->key_len + shape->side_len;
}

static inline uint32_t gb_shape_footprint(const struct gb_shape *shape)
{
    uint32_t header = gb_shape_is_short(shape) ? GB_HEADER_SHORT_BYTES : GB_HEADER_WIDE_BYTES;
    return (uint32_t)gb_align_up(header + shape->key_len + shape->side_len + shape->resident, 8);
}

/* Encodes the shape in the item's header. Call it first: the accessors of item.h depend on it. */
static inline void gb_item_init_shape(struct gb_item *item, const struct gb_shape *shape)
{
    bool warm = shape->resident == 0 && shape->warm > 0;
    item->key_low = (uint8_t)(shape->key_len - 1);
    if (gb_shape_is_short(shape)) {
        enum gb_header bare = warm && shape->warm >= shape->size ? GB_HEADER_WARM : GB_HEADER_BARE;
        item->shape = (uint16_t)(shape->size << 2 | (shape->resident > 0 ? GB_HEADER_WHOLE : bare));
        return;
    }
    uint32_t kept = warm ? (uint32_t)gb_min(shape->warm, GB_RESIDENT_MAX) : shape->resident;
    item->shape = (uint16_t)(GB_HEADER_WIDE | (shape->key_len - 1) >> 8 << 2 |
                             (shape->side_len > 0 ? GB_SHAPE_EXTENTS : 0) |
                             (warm ? GB_SHAPE_WARM : 0) | kept >> GB_RESIDENT_LOW << 8);
    gb_item_wide(item)->size_resident = shape->size | (uint64_t)kept << GB_SIZE_BITS;
}

/* Sets the version, expiry, metadata length, marks and flags of an unpublished item from
 * `record`. */
static inline void gb_item_init_state(struct gb_item *item, const struct gb_record *record)
{
    atomic_init(&item->version, record->version);
    if (!gb_item_is_wide(item)) {
        GB_ASSERT(gb_record_is_plain(record));
        return;
    }
    atomic_init(&gb_item_wide(item)->expiry_meta,
                gb_item_pack_expiry(record->expires_ms, record->meta_len, record->marks));
    atomic_init(&item->flags, record->flags);
}

/* Copies the header, key and extent list of `from`, using a shape from gb_shape_of. The caller
 * fills in the resident bytes. The copy is exact only if the bucket has been locked since the call
 * to gb_shape_of. */
static inline void gb_item_copy_header(struct gb_item *to, const struct gb_item *from,
                                       const struct gb_shape *shape)
{
    gb_item_init_shape(to, shape);
    atomic_init(&to->place, atomic_load_explicit(&from->place, memory_order_relaxed));
    atomic_init(&to->sequence, atomic_load_explicit(&from->sequence, memory_order_relaxed));
    atomic_init(&to->version, atomic_load_explicit(&from->version, memory_order_relaxed));
    atomic_init(&to->accesses, atomic_load_explicit(&from->accesses, memory_order_relaxed));
    if (gb_item_is_wide(to)) {
        atomic_init(&gb_item_wide(to)->expiry_meta, gb_item_expiry_meta(from));
        atomic_init(&to->flags, gb_item_flags(from));
    }
    memcpy(gb_item_key(to), gb_item_key(from), shape->key_len + shape->side_len);
}

/* Copies an item with the first shape->resident of its resident bytes, which `from` must have. */
static inline void gb_item_copy(struct gb_item *to, const struct gb_item *from,
                                const struct gb_shape *shape)
{
    gb_item_copy_header(to, from, shape);
    memcpy(gb_item_bytes(to), gb_item_bytes(from), shape->resident);
}

/* Applies a metadata update: sets the item's expiry, marks, flags and version from `record`.
 * gb_item_can_hold must be true, and the bucket must be locked. */
static inline void gb_item_amend(struct gb_item *item, const struct gb_record *record)
{
    GB_ASSERT(gb_item_can_hold(item, record));
    if (gb_item_is_wide(item)) {
        uint32_t meta_len = gb_meta_len_of(gb_item_expiry_meta(item));
        atomic_store_explicit(&gb_item_wide(item)->expiry_meta,
                              gb_item_pack_expiry(record->expires_ms, meta_len, record->marks),
                              memory_order_relaxed);
        atomic_store_explicit(&item->flags, record->flags, memory_order_relaxed);
    }
    /* Release: pairs with the acquire load in gb_item_describe. */
    atomic_store_explicit(&item->version, record->version, memory_order_release);
}

#endif
