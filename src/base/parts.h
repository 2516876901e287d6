/*
 * Recognizes values that are stored as several objects, and derives the keys of those objects. The
 * server stores a large Redis collection that way, so that a small change need not rewrite it all.
 * The engine and the backup must know which objects belong together (ADR 63).
 *
 * The *owner* is the object under the user's key. Its *parts* are hidden objects that never change.
 * Each part has an id, and occupies one of the owner's 13 *slots*. The key of a part follows from
 * the owner's key and the slot's number (parts.c).
 *
 * The index keeps two small fields of every object in RAM: 32 bits of *flags*, and a few bits of
 * *marks*. An owner's flags name the slots in use and hold the sum of its parts' ids. So the index
 * alone shows whether a value has all its parts, and whether a part is still in use:
 *
 *     flags of an owner    0xc5 (8 bits) | sum of the ids (11) | a bit for each slot (13)
 *     flags of a part      0xc6 (8 bits) | id (24)
 *
 * For example, an owner with part 7 in slot 0 and part 9 in slot 2 has the sum 16 and the slot bits
 * 101. If slot 2 is found to hold part 10, the sum does not match, and the value is not whole.
 *
 * The *joined* form of such a value, which a backup holds, is one object without flags: the owner's
 * bytes, and then those of the parts in the order of their slots.
 */
#ifndef GB_BASE_PARTS_H
#define GB_BASE_PARTS_H

#include <stdint.h>

#include <goblin/slice.h>

#define GB_PARTS_SLOTS       13u
#define GB_PARTS_MARKS       0x0cu /* two marks: a part has both, and an owner at least one */
#define GB_PARTS_OWNER_TAG   0xc5u
#define GB_PARTS_PART_TAG    0xc6u
#define GB_PARTS_OWNER_BYTES 4096u /* an owner is padded to a multiple of this */
#define GB_PARTS_KEY_BYTES   4096u /* GOBLIN_KEY_MAX */

/* Returns a bit for each slot that an owner uses, or 0 if the object is no owner. */
static inline unsigned gb_parts_slots(uint8_t marks, uint32_t flags)
{
    bool is_owner = flags >> 24 == GB_PARTS_OWNER_TAG && (marks & GB_PARTS_MARKS) != 0;
    return is_owner ? flags % (1u << GB_PARTS_SLOTS) : 0;
}

/* Returns the flags of the part with this id. */
static inline uint32_t gb_parts_flags(uint32_t id)
{
    return GB_PARTS_PART_TAG << 24 | id % (1u << 24);
}

/* Returns an owner's flags after a part has been added in the unused `slot`. For the first part,
 * pass 0 as `owner_flags`. The sum of the ids wraps around within its 11 bits. */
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
/* Returns, for the key of a part, its owner's *group*: one of the 16 key spaces of a store
 * (<goblin/groups.h>), such as a Redis database. */
unsigned gb_parts_group_of(struct goblin_slice key);
/* Returns the owner's key for the key of a part. The result points into `key` or into `buffer`. */
struct goblin_slice gb_parts_owner(struct goblin_slice key,
                                   unsigned char buffer[GB_PARTS_KEY_BYTES]);

static inline bool gb_parts_is_part(struct goblin_slice key, uint8_t marks, uint32_t flags)
{
    return flags >> 24 == GB_PARTS_PART_TAG && (marks & GB_PARTS_MARKS) == GB_PARTS_MARKS &&
           gb_parts_slot_of(key) >= 0;
}

#endif
