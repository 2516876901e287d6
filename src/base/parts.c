/*
 * The keys of parts. An owner's key has one of 17 *forms*: the prefix of one of the 16 groups, or
 * none. A part's key has the same prefix with a higher byte, which holds the form and the slot.
 */
#include "base/parts.h"

#include <string.h>

#include "base/assert.h"

#define PREFIX_BYTES 3u
#define GROUPS       16u
#define NO_GROUP     GROUPS
#define FORMS        (GROUPS + 1)

_Static_assert(GROUPS + GB_PARTS_SLOTS * FORMS < 255, "255 stands for no prefix");

static const unsigned char prefix[PREFIX_BYTES] = {0xff, 'r', 'd'};

static unsigned byte_after_prefix(struct goblin_slice key)
{
    bool has_prefix = key.len > PREFIX_BYTES && memcmp(key.data, prefix, PREFIX_BYTES) == 0;
    return has_prefix ? ((const unsigned char *)key.data)[PREFIX_BYTES] : 255;
}

static struct goblin_slice rest_of(struct goblin_slice key)
{
    return (struct goblin_slice){(const char *)key.data + PREFIX_BYTES + 1,
                                 key.len - PREFIX_BYTES - 1};
}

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
    const unsigned first = GROUPS + slot * FORMS;
    if (group < GROUPS) {
        return compose(first + group, rest_of(owner), buffer);
    }
    return compose(first + NO_GROUP, owner, buffer);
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
