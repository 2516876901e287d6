/*
 * Values that consist of several objects (ADR 63). Large Redis collections do.
 *
 * The *owner* is the object under the user's key. Its *parts* are hidden objects that never change.
 * The key of a part follows from the owner's key and a *slot*. The owner's flags list its slots and
 * the sum of its parts' ids, so the index alone tells whether a value is whole, and whether a part
 * is in use:
 *
 *     flags of an owner    0xc5 (8 bits) | sum of the ids (11) | a bit for each slot (13)
 *     flags of a part      0xc6 (8 bits) | id (24)
 *
 * The *joined* form of such a value is one object without flags: the owner's bytes, and then those
 * of the parts in the order of their slots.
 */
#ifndef GB_BASE_PARTS_H
#define GB_BASE_PARTS_H

#include <stdbool.h>
#include <stdint.h>

#include <goblin/slice.h>

#define GB_PARTS_SLOTS       13u
#define GB_PARTS_MARKS       0x0cu /* a part has both, and an owner at least one */
#define GB_PARTS_OWNER_TAG   0xc5u
#define GB_PARTS_PART_TAG    0xc6u
#define GB_PARTS_OWNER_BYTES 4096u /* an owner is padded to a multiple of this */
#define GB_PARTS_KEY_BYTES   4096u /* GOBLIN_KEY_MAX */

/* Returns a bit for each slot that an object uses; 0 for an ordinary object. */
static inline unsigned gb_parts_slots(uint8_t marks, uint32_t flags)
{
    bool is_owner = flags >> 24 == GB_PARTS_OWNER_TAG && (marks & GB_PARTS_MARKS) != 0;
    return is_owner ? flags % (1u << GB_PARTS_SLOTS) : 0;
}

static inline uint32_t gb_parts_flags(uint32_t id)
{
    return GB_PARTS_PART_TAG << 24 | id % (1u << 24);
}

/* Returns an owner's flags with one more part. Begin with 0. */
static inline uint32_t gb_parts_add(uint32_t owner_flags, unsigned slot, uint32_t part_flags)
{
    uint32_t sum_and_slots = owner_flags + (part_flags << GB_PARTS_SLOTS) + (1u << slot);
    return GB_PARTS_OWNER_TAG << 24 | sum_and_slots % (1u << 24);
}

/* Returns the key of an owner's part, in `buffer`; empty if the owner's key is too long. */
struct goblin_slice gb_parts_key(struct goblin_slice owner, unsigned slot,
                                 unsigned char buffer[GB_PARTS_KEY_BYTES]);
/* Returns the slot of a part's key, or -1 for any other key. */
int gb_parts_slot_of(struct goblin_slice key);
/* Returns the group (<goblin/groups.h>) of the owner, for the key of a part. */
unsigned gb_parts_group_of(struct goblin_slice key);
/* Returns the owner's key for the key of a part, within that or in `buffer`. */
struct goblin_slice gb_parts_owner(struct goblin_slice key,
                                   unsigned char buffer[GB_PARTS_KEY_BYTES]);

static inline bool gb_parts_is_part(struct goblin_slice key, uint8_t marks, uint32_t flags)
{
    return flags >> 24 == GB_PARTS_PART_TAG && (marks & GB_PARTS_MARKS) == GB_PARTS_MARKS &&
           gb_parts_slot_of(key) >= 0;
}

#endif
