/* Reads a value with parts in its joined form (base/parts.h), while the store is in use. */
#ifndef GB_BACKUP_JOINED_H
#define GB_BACKUP_JOINED_H

#include <goblin/reader.h>

#include "base/parts.h"

/* Pins of the owner and its parts. A zeroed struct has none. */
struct gb_joined {
    struct goblin_info info; /* of the joined value; without pins, of the key's own object */
    unsigned count;
    unsigned submitted;
    struct {
        struct goblin_pin *pin;
        unsigned slot;
        uint64_t version;
    } objects[1 + GB_PARTS_SLOTS];
};

/* Pins one state of the key's value if that has parts and is whole, and otherwise nothing. Frees
 * any earlier pins. Returns 0 or an error. */
int gb_joined_open(struct gb_joined *joined, struct goblin *store, struct goblin_reader *reader,
                   struct goblin_slice key);
void gb_joined_close(struct gb_joined *joined, struct goblin_reader *reader);

/* After gb_joined_open, returns whether the key's object is an owner that lacks a part. Such a
 * value counts as absent. The size tells an owner from a program's object with the same flags. */
static inline bool gb_joined_is_broken(const struct gb_joined *joined)
{
    const struct goblin_info *info = &joined->info;
    return joined->count == 0 && gb_parts_slots(info->marks, info->flags) != 0 && info->size > 0 &&
           info->size % GB_PARTS_OWNER_BYTES == 0;
}

static inline bool gb_joined_has_next(const struct gb_joined *joined)
{
    return joined->submitted < joined->count;
}

/* Submits a request, which has the owner's key, for the next object. */
int gb_joined_submit(struct gb_joined *joined, struct goblin_reader *reader,
                     struct goblin_request *request);

#endif
