/*
 * Removes incomplete values from the new store at the end of a resize, which has copied an old
 * store into it (resize.c). A large value may consist of an *owner*, the object under the user's
 * key, and hidden objects that are its *parts* (base/parts.h).
 *
 * A cache may evict any object, and a *volatile* store those with an expiry, so a copy into either
 * may leave objects out. It tries to leave an owner out together with its parts, but that can fail.
 * A resumed copy may choose differently than the interrupted one did, and a store that keeps no
 * index during the copy (resize_memory.c) cannot look up what it has. So the finished store is
 * checked as a whole. First the evictable owners that lack a part are deleted, and then the parts
 * that lack an owner, including those of the owners just deleted.
 */
#include "base/assert.h"
#include "base/parts.h"
#include "engine/resize/resize.h"

/* Returns whether all of the owner's parts exist. Each part has an id, and occupies a numbered
 * *slot* from which its key follows. The owner's flags hold a bit for each used slot and the sum of
 * the ids, so the parts that are found must add up to the same flags. For example, an owner of
 * parts 7 and 9 has the sum 16, and is not whole if parts 7 and 10 are found. */
static bool is_whole(struct goblin *store, struct goblin_slice key, const struct goblin_info *owner)
{
    uint32_t flags = 0;
    for (unsigned slots = gb_parts_slots(owner->marks, owner->flags); slots != 0;
         slots &= slots - 1) {
        unsigned char buffer[GB_PARTS_KEY_BYTES];
        const unsigned slot = (unsigned)__builtin_ctz(slots);
        struct goblin_info part;
        if (goblin_stat(store, gb_parts_key(key, slot, buffer), &part) != GOBLIN_OK) {
            return false;
        }
        flags = gb_parts_add(flags, slot, part.flags);
    }
    return flags == owner->flags;
}

static int remove_if_incomplete(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    const struct gb_copy_job *copy = arg;
    const bool is_evictable = copy->to->options.mode == GOBLIN_MODE_CACHE || info->expires_ms != 0;
    if (gb_parts_slots(info->marks, info->flags) == 0 || !is_evictable ||
        is_whole(copy->to, key, info)) {
        return 0;
    }
    copy->result->dropped++;
    const int rc = goblin_delete(copy->to, key, NULL);
    return rc < 0 ? rc : 0;
}

static int remove_if_ownerless(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    const struct gb_copy_job *copy = arg;
    unsigned char buffer[GB_PARTS_KEY_BYTES];
    struct goblin_info owner;
    if (!gb_parts_is_part(key, info->marks, info->flags) ||
        goblin_stat(copy->to, gb_parts_owner(key, buffer), &owner) != GOBLIN_MISS) {
        return 0;
    }
    const int rc = goblin_delete(copy->to, key, NULL);
    return rc < 0 ? rc : 0;
}

int gb_resize_remove_fragments(struct gb_copy_job *copy)
{
    if (copy->to->options.mode == GOBLIN_MODE_STORE) {
        return 0;
    }
    uint64_t cursor = 0;
    int rc = goblin_iterate(copy->to, &cursor, 0, remove_if_incomplete, copy);
    if (rc >= 0 && goblin_group_count_parts(copy->to) > 0) {
        GB_DEV_ASSERT(cursor == 0);
        rc = goblin_iterate(copy->to, &cursor, 0, remove_if_ownerless, copy);
    }
    return rc < 0 ? rc : 0;
}
