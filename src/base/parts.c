/*
 * Converts between the key of an *owner*, the object under a user's key, and the keys of its
 * *parts*, the hidden objects that hold the rest of a large value. Each part is in one of the
 * owner's numbered *slots*. parts.h describes such values.
 *
 * A key that begins with the prefix FF 'r' 'd' and a byte below 16 belongs to the *group* of that
 * number (<goblin/groups.h>), such as a Redis database. So an owner's key has one of 17 *forms*: 0
 * to 15 if it begins with the prefix and a group's byte, and 16 otherwise. A part's key is
 *
 *     prefix | one byte: 16 + 17 * slot + form | the owner's key without prefix and group
 *
 * For example, the part in slot 1 of the plain key "cart" has the byte 16 + 17 + 16 = 49, followed
 * by "cart".
 */
#include "base/parts.h"

#include <string.h>

#include "base/assert.h"

#define PREFIX_BYTES 3u
#define GROUPS       16u
#define NO_GROUP     GROUPS
#define FORMS        (GROUPS + 1)

static_assert(GROUPS + GB_PARTS_SLOTS * FORMS < 255, "255 stands for no prefix");

static const unsigned char prefix[PREFIX_BYTES] = {0xff, 'r', 'd'};

/* Returns 255 if the key does not begin with the prefix and one more byte. */
static unsigned byte_after_prefix(struct goblin_slice key)
{
    bool has_prefix = key.len > PREFIX_BYTES && memcmp(key.data, prefix, PREFIX_BYTES) == 0;
    return has_prefix ? ((const unsigned char *)key.data)[PREFIX_BYTES] : 255;
}

/* Returns the key without the prefix and the byte after it. */
static struct goblin_slice rest_of(struct goblin_slice key)
{
    return (struct goblin_slice){(const char *)key.data + PREFIX_BYTES + 1,
                                 key.len - PREFIX_BYTES - 1};
}

/* Writes the prefix, `byte` and `rest` to `buffer`. Returns that key, or an empty one if it would
 * be too long. */
static struct goblin_slice compose(unsigned byte, struct goblin_slice rest, unsigned char *buffer)
{
    if (PREFIX_BYTES + 1 + rest.len > GB_PARTS_KEY_BYTES) {
        return (struct goblin_slice){buffer, 0};
    }
    memcpy(buffer, prefix, PREFIX_BYTES);
    buffer[PREFIX_BYTES] = (unsigned char)byte;
    memcpy(buffer + PREFIX_BYTES + 1, rest.data, rest.len);
    return (struct goblin_slice){buffer, PREFIX_BYTES + 1 + rest.len};
}

struct goblin_slice gb_parts_key(struct goblin_slice owner, unsigned slot,
                                 unsigned char buffer[GB_PARTS_KEY_BYTES])
{
    GB_DEV_ASSERT(slot < GB_PARTS_SLOTS);
    const unsigned group = byte_after_prefix(owner);
    const unsigned slot_base = GROUPS + slot * FORMS;
    if (group < GROUPS) {
        return compose(slot_base + group, rest_of(owner), buffer);
    }
    return compose(slot_base + NO_GROUP, owner, buffer);
}

int gb_parts_slot_of(struct goblin_slice key)
{
    const unsigned byte = byte_after_prefix(key);
    bool is_part = byte >= GROUPS && byte < GROUPS + GB_PARTS_SLOTS * FORMS;
    return is_part ? (int)((byte - GROUPS) / FORMS) : -1;
}

unsigned gb_parts_group_of(struct goblin_slice key)
{
    const unsigned form = (byte_after_prefix(key) - GROUPS) % FORMS;
    return form == NO_GROUP ? 0 : form;
}

struct goblin_slice gb_parts_owner(struct goblin_slice key,
                                   unsigned char buffer[GB_PARTS_KEY_BYTES])
{
    GB_DEV_ASSERT(gb_parts_slot_of(key) >= 0);
    const unsigned form = (byte_after_prefix(key) - GROUPS) % FORMS;
    return form == NO_GROUP ? rest_of(key) : compose(form, rest_of(key), buffer);
}
