/*
 * Validates the arguments of goblin_batch_commit, which applies several puts and deletes
 * atomically. batch.c calls it before it changes anything. Each change must pass the checks of a
 * single put or delete. In addition its condition must be one that batches support, and its value
 * must fit in one record of the log.
 */
#include "engine/write/batch_check.h"

#include <errno.h>

#include "engine/write/put.h"

/* Returns 0 or an error. A batch supports the conditions up to GOBLIN_IF_VERSION: always, if absent
 * (not for a delete), if present, and if the version matches. Higher values are option bits.
 * GOBLIN_IN_ORDER and a delete's GOBLIN_OR_ABSENT are removed before the test. Of the other bits,
 * only GOBLIN_KEEP_EXPIRY on a put is allowed. */
static int check_change(const struct goblin *store, const struct goblin_change *change)
{
    struct goblin_put_options options =
        change->remove ? gb_delete_options(*gb_batch_options(change)) : *gb_batch_options(change);
    /* These two options belong to the whole batch, so those of a change are ignored. */
    options.nowait = false;
    options.durability = GOBLIN_DURABILITY_DEFAULT;
    int rc = gb_check_put(store, change->key, change->remove ? 0 : change->value.len, &options);
    bool valid = change->remove
                     ? gb_condition_of(&options) != GOBLIN_IF_ABSENT
                     : gb_slice_is_valid(change->value) && gb_slice_is_valid(options.meta);
    const unsigned allowed = change->remove ? 0 : GOBLIN_KEEP_EXPIRY;
    if (rc == 0 && (!valid || (gb_condition_of(&options) & ~allowed) > GOBLIN_IF_VERSION)) {
        return -EINVAL;
    }
    if (rc == 0 && !change->remove &&
        options.meta.len + change->value.len > gb_lane_inline_max(store)) {
        return GOBLIN_ETOOBIG;
    }
    return rc;
}

int gb_batch_check(const struct goblin *store, const struct goblin_change *changes, size_t count,
                   enum goblin_durability durability, size_t *which)
{
    *which = GB_BATCH_NO_CHANGE;
    if (gb_store_is_inherited(store)) {
        return GOBLIN_EFORKED;
    }
    if (store->options.read_only) {
        return -EROFS;
    }
    if (count > GOBLIN_BATCH_MAX || (unsigned)durability > GOBLIN_DURABILITY_SYNCED) {
        return -EINVAL;
    }
    for (size_t i = 0; i < count; i++) {
        int rc = check_change(store, &changes[i]);
        if (rc < 0) {
            *which = i;
            return rc;
        }
    }
    return 0;
}
