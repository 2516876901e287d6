/*
 * The meaning of a record's fields `members` and `member` (docs/internals/format.md).
 *
 * They usually hold the size of the batch and the record's index in it. The first record of an
 * ordered batch (log/order.h) uses values that no batch reaches. Its index is 0, and the other
 * records, if there are any, give the size:
 *
 *     members    1 (1 bit) | upper 15 bits of the distance
 *     member     lower 14 bits of the distance | the batch has other records (1 bit)
 */
#ifndef GB_ENGINE_FORMAT_MEMBERSHIP_H
#define GB_ENGINE_FORMAT_MEMBERSHIP_H

#include "engine/format/format.h"

#define GB_MEMBERS_ORDERED   32768u
#define GB_DISTANCE_LOW_BITS 14u
#define GB_DISTANCE_MAX      ((GB_MEMBERS_ORDERED << GB_DISTANCE_LOW_BITS) - 1)

struct gb_membership {
    uint32_t members; /* decoded as GB_MEMBERS_MAX if only the other records know it */
    uint32_t index;
    bool is_ordered;   /* only for index 0 */
    uint32_t distance; /* the batch's number less that of its predecessor; 0: it has none */
};

static inline void gb_record_set_membership(struct gb_record *record,
                                            struct gb_membership membership)
{
    record->members = membership.members;
    record->member = membership.index;
    if (membership.is_ordered) {
        record->members = GB_MEMBERS_ORDERED + (membership.distance >> GB_DISTANCE_LOW_BITS);
        record->member = membership.distance % (1u << GB_DISTANCE_LOW_BITS) << 1;
        if (membership.members > 1) {
            record->member |= 1;
        }
    }
}

static inline struct gb_membership gb_record_membership(const struct gb_record *record)
{
    if (record->members < GB_MEMBERS_ORDERED) {
        return (struct gb_membership){.members = record->members, .index = record->member};
    }
    const uint32_t upper = record->members - GB_MEMBERS_ORDERED;
    return (struct gb_membership){.members = (record->member & 1) != 0 ? GB_MEMBERS_MAX : 1,
                                  .is_ordered = true,
                                  .distance = upper << GB_DISTANCE_LOW_BITS | record->member >> 1};
}

#endif
