/*
 * Encodes and decodes the two fields of a log record that give its place in a *batch*, a set of
 * records that survive a crash together or not at all (docs/internals/format.md).
 *
 * Usually `members` is the number of records in the batch, and `member` is the record's index in
 * it.
 *
 * An *ordered* batch survives a crash only if the ordered batch before it, its *predecessor*, does
 * too (log/order.h). Its first record must therefore name the predecessor, and does so by the
 * *distance* between the numbers of the two batches. That record's index is known to be 0, and the
 * other records, if there are any, give the size. So both fields are free to hold the distance. The
 * top bit of `members`, which no batch's size reaches, marks this use:
 *
 *     members    1 (1 bit) | the batch is listed (1 bit) | upper 14 bits of the distance
 *     member     lower 14 bits of the distance | the batch has other records (1 bit)
 *
 * For example, let batch 1000 have three records and the predecessor 990. Its first record has
 * `members` 32768 and `member` 21 (the distance 10, shifted left, plus 1). The other two have
 * `members` 3, and `member` 1 and 2.
 *
 * A *listed* batch is acknowledged before it is written, with entries in the change list
 * (log/pending.h).
 */
#ifndef GB_ENGINE_FORMAT_MEMBERSHIP_H
#define GB_ENGINE_FORMAT_MEMBERSHIP_H

#include "engine/format/format.h"

#define GB_MEMBERS_ORDERED   32768u
#define GB_MEMBERS_LISTED    16384u
#define GB_DISTANCE_LOW_BITS 14u
#define GB_DISTANCE_MAX      ((GB_MEMBERS_LISTED << GB_DISTANCE_LOW_BITS) - 1)

struct gb_membership {
    uint32_t members;  /* the batch's size; GB_MEMBERS_MAX if only the other records have it */
    uint32_t index;    /* of the record in its batch */
    bool is_ordered;   /* set only in the first record of an ordered batch */
    bool is_listed;    /* likewise */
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
        if (membership.is_listed) {
            record->members |= GB_MEMBERS_LISTED;
        }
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
    const uint32_t upper = record->members % GB_MEMBERS_LISTED;
    return (struct gb_membership){.members = (record->member & 1) != 0 ? GB_MEMBERS_MAX : 1,
                                  .is_ordered = true,
                                  .is_listed = (record->members & GB_MEMBERS_LISTED) != 0,
                                  .distance = upper << GB_DISTANCE_LOW_BITS | record->member >> 1};
}

#endif
