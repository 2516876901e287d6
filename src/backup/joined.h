/*
 * Reads a value that is stored as several objects as if it were one, while the store is in use.
 *
 * A large Redis collection consists of an *owner*, the object under the user's key, and of hidden
 * *parts* (base/parts.h). A backup (dump.c) holds the *joined* form instead: the owner's bytes,
 * followed by those of each part.
 *
 * gb_joined_open *pins* the owner and its parts, which keeps their bytes readable even if a writer
 * replaces them. The caller then reads one object after another with gb_joined_submit, as long as
 * gb_joined_has_next is true, and ends with gb_joined_close.
 */
#ifndef GB_BACKUP_JOINED_H
#define GB_BACKUP_JOINED_H

#include <goblin/reader.h>

#include "base/parts.h"

/* The pinned objects of one value: first the owner, then its parts. A zeroed struct has none. */
struct gb_joined {
    struct goblin_info info; /* of the joined value; without pins, of the key's own object */
    unsigned count;          /* of pinned objects */
    unsigned submitted;      /* objects for which a read has been submitted */
    struct {
        struct goblin_pin *pin;
        unsigned slot; /* of a part; unused for the owner */
        uint64_t version;
    } objects[1 + GB_PARTS_SLOTS];
};

/* Frees any earlier pins. Then pins the key's object and the parts that belong to it, if it is an
 * owner and all its parts exist. Otherwise nothing is pinned, and `count` is 0. Returns 0 or an
 * error. */
int gb_joined_open(struct gb_joined *joined, struct goblin *store, struct goblin_reader *reader,
                   struct goblin_slice key);
void gb_joined_close(struct gb_joined *joined, struct goblin_reader *reader);

/* After gb_joined_open, returns whether the key's object is an owner that lacks a part. Such a
 * value counts as absent. An ordinary object may happen to have an owner's flags, so the size is
 * checked too: an owner is padded to a multiple of GB_PARTS_OWNER_BYTES. */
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

/* Submits `request` as a read of the next pinned object. The caller sets its key to that of the
 * owner. Returns the result of goblin_submit_pinned. */
int gb_joined_submit(struct gb_joined *joined, struct goblin_reader *reader,
                     struct goblin_request *request);

#endif
