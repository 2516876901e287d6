/*
 * Pins and reads a value that is stored as several objects, as a large Redis collection is. The
 * *owner* is the object under the user's key, and the hidden *parts* hold the rest, each in one of
 * the owner's numbered *slots*. A backup uses this file to save such a value as one *joined*
 * object: the owner's bytes, and then those of each part. A *pin* keeps an object's bytes readable
 * after its key has changed. joined.h describes the calls.
 *
 * Problem: The objects are looked up one at a time, so a writer may replace parts after the owner
 * has been looked up. The backup must not mix two states of the value.
 *
 * Method: All objects are pinned before any is read. The owner's flags name the slots in use and
 * hold the sum of the parts' ids (base/parts.h), so those flags are computed again from the parts
 * that were found. If they differ, or a part is missing, the owner is looked up again. If it has a
 * new version, a writer has interfered, and the pinning starts over. If it has not, the value
 * really lacks a part.
 *
 * Invariant: A writer deletes or replaces a part only after the owner has stopped naming it.
 */
#include "backup/joined.h"

#include <goblin/peek.h>

#include "base/assert.h"

static_assert(GB_PARTS_KEY_BYTES == GOBLIN_KEY_MAX, "base cannot include that header");

void gb_joined_close(struct gb_joined *joined, struct goblin_reader *reader)
{
    while (joined->count > 0) {
        goblin_unpin(reader, joined->objects[--joined->count].pin);
    }
    joined->submitted = 0;
}

/* Pins the object that `info` describes, and appends it to joined->objects. Returns GOBLIN_OK;
 * GOBLIN_MISS or GOBLIN_CHANGED if a writer has removed or replaced it; or an error. */
static int add_pin(struct gb_joined *joined, struct goblin *store, struct goblin_slice key,
                   const struct goblin_info *info)
{
    int rc = goblin_pin_version(store, key, info->version, info->size,
                                &joined->objects[joined->count].pin);
    joined->objects[joined->count].version = info->version;
    if (rc == GOBLIN_OK) {
        joined->count++;
    }
    return rc;
}

/* Pins the owner that joined->info describes, and its parts. Returns GOBLIN_OK if all belong
 * together, and then sets joined->info to the joined value. Otherwise returns GOBLIN_MISS or an
 * error, and may leave some objects pinned. */
static int pin_all(struct gb_joined *joined, struct goblin *store, struct goblin_slice key)
{
    struct goblin_info whole = joined->info;
    uint32_t expected_flags = 0;
    int rc = add_pin(joined, store, key, &whole);
    for (unsigned slots = gb_parts_slots(whole.marks, whole.flags); rc == GOBLIN_OK && slots != 0;
         slots &= slots - 1) {
        unsigned char buffer[GB_PARTS_KEY_BYTES];
        const unsigned slot = (unsigned)__builtin_ctz(slots);
        const struct goblin_slice part_key = gb_parts_key(key, slot, buffer);
        struct goblin_info part;
        if (goblin_stat(store, part_key, &part) != GOBLIN_OK ||
            !gb_parts_is_part(part_key, part.marks, part.flags)) {
            return GOBLIN_MISS;
        }
        joined->objects[joined->count].slot = slot;
        expected_flags = gb_parts_add(expected_flags, slot, part.flags);
        whole.size += part.size;
        rc = add_pin(joined, store, part_key, &part);
    }
    if (rc != GOBLIN_OK || expected_flags != whole.flags) {
        return rc < 0 ? rc : GOBLIN_MISS;
    }
    whole.flags = 0;
    joined->info = whole;
    return GOBLIN_OK;
}

/* Repeats until the pins belong together, the key is no owner, or the same version of the owner is
 * found again after a failure. */
int gb_joined_open(struct gb_joined *joined, struct goblin *store, struct goblin_reader *reader,
                   struct goblin_slice key)
{
    struct goblin_info *info = &joined->info;
    for (uint64_t tried_version = 0;; tried_version = info->version) {
        gb_joined_close(joined, reader);
        *info = (struct goblin_info){};
        if (goblin_stat(store, key, info) != GOBLIN_OK || info->version == tried_version ||
            gb_parts_slots(info->marks, info->flags) == 0) {
            return 0;
        }
        int rc = pin_all(joined, store, key);
        if (rc != GOBLIN_MISS) {
            return rc < 0 ? rc : 0;
        }
    }
}

int gb_joined_submit(struct gb_joined *joined, struct goblin_reader *reader,
                     struct goblin_request *request)
{
    GB_ASSERT(gb_joined_has_next(joined));
    unsigned char buffer[GB_PARTS_KEY_BYTES];
    const struct goblin_slice owner = request->key;
    const unsigned i = joined->submitted++;
    request->key = i > 0 ? gb_parts_key(owner, joined->objects[i].slot, buffer) : owner;
    int rc = goblin_submit_pinned(reader, request, joined->objects[i].pin);
    request->key = owner;
    return rc;
}
