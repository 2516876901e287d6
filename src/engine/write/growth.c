/*
 * Decides whether a change may use the *reserve*, the last free *segments* (files of the log) of a
 * full store. Ordinary puts must leave the reserve to deletes and garbage collection, which free
 * space. But a full store should still accept a change that adds neither objects nor bytes. For
 * example, replacing a value of 100 bytes by one of 80 may use the reserve, and adding a key may
 * not. A cache evicts to make space, so the rule does not apply to it.
 *
 * This file measures a change by comparing its record with the key's present object. If the change
 * adds nothing, it raises the *priority* of the append, which determines how many of the free
 * segments the append may use. growth.h describes the functions.
 */
#include "engine/write/growth.h"

#include <errno.h>

#include "base/parts.h"

/* Returns the total size of the *parts*, the hidden objects that hold the rest of the large value
 * under the key `owner` (base/parts.h). `slots` has a bit for each part. */
static uint64_t size_of_parts(struct goblin *store, struct goblin_slice owner, unsigned slots)
{
    uint64_t bytes = 0;
    for (; slots != 0; slots &= slots - 1) {
        unsigned char buffer[GB_PARTS_KEY_BYTES];
        const struct goblin_slice key = gb_parts_key(owner, (unsigned)__builtin_ctz(slots), buffer);
        struct goblin_info part;
        bytes += goblin_stat(store, key, &part) == GOBLIN_OK ? part.size : 0;
    }
    return bytes;
}

void gb_growth_add(struct gb_growth *growth, struct goblin *store, struct goblin_slice key,
                   const struct gb_record *record)
{
    struct gb_lookup lookup;
    const struct gb_item *old = gb_catalog_lock(store, key.data, key.len, &lookup);
    struct goblin_info info = {};
    if (old != NULL) {
        gb_item_describe(old, &info);
        growth->objects--;
        growth->bytes -= (int64_t)(key.len + gb_item_size(old));
    }
    gb_catalog_unlock(&lookup);
    /* If a value without parts replaces one with parts, the caller then deletes the old parts. */
    if (record->type == GB_RECORD_PUT && gb_parts_slots(record->marks, record->flags) == 0) {
        growth->bytes -= (int64_t)size_of_parts(store, key, gb_parts_slots(info.marks, info.flags));
    }
    if (record->type == GB_RECORD_PUT) {
        growth->objects++;
        growth->bytes += (int64_t)(key.len + record->size);
    }
}

bool gb_growth_may_use_reserve(const struct gb_growth *growth, const struct goblin *store)
{
    return store->options.mode != GOBLIN_MODE_CACHE && growth->objects <= 0 && growth->bytes <= 0;
}

bool gb_growth_put_may_use_reserve(struct goblin *store, struct goblin_slice key, uint64_t size)
{
    struct gb_growth growth = {};
    gb_growth_add(&growth, store, key, &(struct gb_record){.type = GB_RECORD_PUT, .size = size});
    return gb_growth_may_use_reserve(&growth, store);
}

/* Raises the priority of an ordinary append if it may use the reserve, and returns whether it did.
 * A long value that is written in several pieces, its *extents*, gets GB_PRIORITY_REWRITE, which
 * may use more of the reserve than GB_PRIORITY_SHRINK. */
static bool raise_priority(struct goblin *store, struct gb_append *append)
{
    struct gb_growth growth = {};
    if (append->record.type == GB_RECORD_PUT) {
        const struct goblin_slice key = {append->key, append->record.key_len};
        gb_growth_add(&growth, store, key, &append->record);
    }
    bool raises =
        append->priority == GB_PRIORITY_PLAIN && gb_growth_may_use_reserve(&growth, store);
    if (raises) {
        append->priority =
            append->record.extent_count > 0 ? GB_PRIORITY_REWRITE : GB_PRIORITY_SHRINK;
    }
    return raises;
}

/* Measuring takes a lookup, so it is done only if the *lane*, the key's append stream in the log,
 * is known to be full or has just refused the append. */
int gb_growth_begin_append(struct gb_lane *lane, struct gb_append *append)
{
    if (gb_lane_is_full(lane)) {
        (void)raise_priority(lane->store, append);
    }
    int rc = gb_lane_begin(lane, append);
    if (rc != -ENOSPC) {
        return rc;
    }
    if (raise_priority(lane->store, append)) {
        rc = gb_lane_begin(lane, append);
    }
    return rc;
}
