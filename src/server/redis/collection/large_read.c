/*
 * Opens a large Redis hash, set or sorted set, and finds its members by name or by rank.
 *
 * As in an LSM tree, the collection is a stack of *levels*, sorted lists of entries that add,
 * replace or remove a member (large.h). The newest level is in the *root*, the object under the
 * user's key. The others, the *tables*, are separate objects, which the transaction layer calls
 * *parts* of the key. Each level is read through a cursor (level_cursor.h). A lookup by name tries
 * the levels from the newest down. A *walk* merges all cursors, and yields the newest entry of each
 * name.
 *
 * A member's *rank* is the number of members before it. Each entry has an *effect* of +1, 0 or -1
 * on the number of members, so a rank is the sum of the earlier effects in all levels. For example,
 * with a table {+a +b +c} under a root {-a +d}, c has the rank 2 - 1 = 1. Each level is divided
 * into *blocks* of entries, and has an index with a *mark* for every block but the first. A mark
 * holds the sum of the effects before it. The member at a given rank is therefore found by binary
 * searches over the marks, and a short walk from the last mark that is not beyond it.
 *
 * An absent member has a NULL name. A failed read makes the command's transaction repeat or fail,
 * and meanwhile leaves the cursor at its end.
 */
#include "base/assert.h"
#include "server/redis/collection/large.h"

#define STEPS_MAX 4096u /* a walk to a more distant rank would take longer than a search */

struct gb_large *gb_large_create(struct gb_redis_call *call, struct gb_redis_key *key)
{
    struct gb_large *large = gb_txn_alloc(call->txn, &call->heap, sizeof(*large));
    if (large == NULL) {
        return NULL;
    }
    *large = (struct gb_large){
        .call = call, .key = key, .padded_size = GB_TXN_OWNER_BYTES, .walk_rank = UINT64_MAX};
    for (unsigned i = 0; i <= GB_LEVELS_TABLES_MAX; i++) {
        large->levels[i].call = call;
        for (enum gb_order order = 0; order < GB_ORDERS; order++) {
            large->cursors[order][i].level = &large->levels[i];
            large->cursors[order][i].order = order;
        }
    }
    return large;
}

void gb_large_destroy(struct gb_large *large)
{
    for (unsigned i = 0; i <= GB_LEVELS_TABLES_MAX; i++) {
        gb_level_reset(&large->cursors[GB_BY_NAME][i]);
        gb_level_reset(&large->cursors[GB_BY_SCORE][i]);
    }
    gb_txn_free(large->call->txn, large->root);
    gb_txn_free(large->call->txn, large);
}

/* Finds a table of a collection that has been restored from a backup in its *joined* form: as one
 * object with the root, and then the tables in the order of their slots (base/parts.h). */
static int locate_joined(struct gb_level *table, const struct gb_root *root)
{
    unsigned char id[GB_LEVELS_ID_BYTES];
    table->offset = root->size;
    for (uint32_t i = 0; i < root->tables; i++) {
        table->offset += root->levels[i].slot < table->header.slot ? root->levels[i].size : 0;
    }
    if (table->offset + table->header.size > table->part.info.size) {
        return GOBLIN_ECORRUPT;
    }
    bool is_own = gb_level_read(table, 0, id, sizeof(id)) && gb_load_le32(id) == table->header.id;
    return is_own ? GOBLIN_OK : GOBLIN_MISS;
}

/* Finds a table that is an object of its own, in one of the key's numbered slots. Returns
 * GOBLIN_MISS if it is gone, as after an eviction. */
static int locate_part(struct gb_level *table)
{
    table->part.slot = table->header.slot;
    bool exists = gb_txn_find_part(table->call->txn, table->owner, table->header.id, &table->part);
    return exists && table->part.info.size == table->header.size ? GOBLIN_OK : GOBLIN_MISS;
}

int gb_large_load(struct gb_large *large, unsigned char *bytes, size_t len)
{
    const struct gb_txn_object *object = &large->key->object;
    struct gb_root root;
    large->root = bytes;
    if (!gb_root_decode(&root, (struct goblin_slice){bytes, len}) || root.size > object->size) {
        return GOBLIN_ECORRUPT;
    }
    large->totals = large->opened = root.totals;
    large->merged_count = root.totals.count;
    large->tables = root.tables;
    /* A root with separate tables is padded, and its next version keeps that size. */
    if (gb_parts_slots(object->marks, object->flags) != 0) {
        /* An earlier command of the transaction may have enlarged the root only for the moment. */
        const uint64_t size = gb_min(root.size, gb_txn_stored_size(large->key->handle));
        large->padded_size =
            (uint32_t)gb_min(gb_max(gb_align_down(size, GB_TXN_OWNER_BYTES), GB_TXN_OWNER_BYTES),
                             GB_LARGE_PADDED_MAX_BYTES);
    }
    const struct gb_txn_part own = gb_txn_own_part(large->key->handle);
    int rc = GOBLIN_OK;
    for (uint32_t i = 0; rc == GOBLIN_OK && i <= root.tables; i++) {
        struct gb_level *level = &large->levels[i];
        level->header = root.levels[i];
        level->owner = large->key->handle;
        level->part = own;
        level->may_warm = true;
        if (i == root.tables) {
            level->offset = gb_root_header_size(root.tables);
            level->bytes = root.size <= len ? bytes + level->offset : NULL;
        } else if (gb_parts_slots(object->marks, object->flags) != 0) {
            rc = locate_part(level);
        } else {
            rc = locate_joined(level, &root);
        }
    }
    return rc;
}

/* ---- walks ---------------------------------------------------------------------------------- */

/* Returns the newest entry of the lowest name among the changes and the cursors, or NULL at the
 * end. Sets *effects to the sum of the effects of that name, merge->source to the entry's cursor
 * (NULL for a change), and in merge->equal a bit for each cursor at that name. */
static const struct gb_level_entry *find_lowest(struct gb_merge *merge, int *effects)
{
    const struct gb_level_entry *lowest = merge->change_count > 0 ? merge->changes : NULL;
    *effects = lowest != NULL ? lowest->effect : 0;
    merge->source = NULL;
    merge->equal = 0;
    for (uint32_t i = merge->last + 1; i-- > merge->first;) {
        const struct gb_level_entry *entry = &merge->cursors[i].entry;
        if (entry->name.data == NULL) {
            continue;
        }
        const int order = lowest != NULL ? gb_level_compare(entry, lowest) : -1;
        if (order < 0) {
            lowest = entry;
            merge->source = &merge->cursors[i];
            merge->equal = 1u << i;
            *effects = entry->effect;
        } else if (order == 0) {
            merge->equal |= 1u << i;
            *effects += entry->effect;
        }
    }
    return lowest;
}

bool gb_merge_next(struct gb_merge *merge)
{
    for (uint32_t skips = 1;; skips++) {
        for (; merge->equal != 0; merge->equal &= merge->equal - 1) {
            gb_level_next(&merge->cursors[__builtin_ctz(merge->equal)]);
        }
        int effects = 0;
        const struct gb_level_entry *lowest = find_lowest(merge, &effects);
        if (lowest == NULL || skips == merge->max_skips) {
            merge->entry.name.data = NULL;
            return false;
        }
        if (merge->source == NULL) {
            merge->changes++;
            merge->change_count--;
        }
        /* A name that was both added and removed within these levels is skipped. A removal is kept
         * if the addition is in an older level, outside the merge. */
        if (lowest->effect != GB_ENTRY_REMOVES || effects < 0) {
            merge->entry = *lowest;
            if (lowest->effect != GB_ENTRY_REMOVES) {
                merge->entry.effect = effects > 0 ? GB_ENTRY_ADDS : GB_ENTRY_REPLACES;
            }
            return true;
        }
    }
}

struct gb_member gb_large_member_of(const struct gb_large *large,
                                    const struct gb_level_cursor *cursor)
{
    const struct gb_level_entry *entry = &cursor->entry;
    struct gb_member member = {entry->name, entry->value, 0, gb_level_value_of(cursor),
                               entry->serial};
    if (cursor->order == GB_BY_SCORE) {
        member.score = gb_levels_score_of(entry->key);
    } else if (large->key->object.marks == GB_REDIS_ZSET && entry->value.len == sizeof(double)) {
        member.score = gb_levels_score_of(gb_load_le64(entry->value.data));
    }
    return member;
}

/* ---- searches, from the newest level down ---------------------------------------------------- */

/* Returns a cursor that the caller will move, so the walk of gb_large_at cannot continue. */
static struct gb_level_cursor *use_cursor(struct gb_large *large, enum gb_order order,
                                          uint32_t level)
{
    large->walk_rank = UINT64_MAX;
    return &large->cursors[order][level];
}

struct gb_member gb_large_find(struct gb_large *large, struct goblin_slice name)
{
    const struct gb_level_entry target = {.key = gb_levels_hash(name), .name = name};
    for (uint32_t i = large->tables + 1; i-- > 0;) {
        struct gb_level_cursor *cursor = use_cursor(large, GB_BY_NAME, i);
        gb_level_seek(cursor, &target);
        if (cursor->entry.name.data != NULL && gb_level_compare(&cursor->entry, &target) == 0) {
            return cursor->entry.effect != GB_ENTRY_REMOVES ? gb_large_member_of(large, cursor)
                                                            : (struct gb_member){.score = 0};
        }
    }
    return (struct gb_member){.score = 0};
}

uint64_t gb_large_seek(struct gb_large *large, enum gb_order order,
                       const struct gb_level_entry *target)
{
    int64_t below = 0;
    for (uint32_t i = large->tables + 1; i-- > 0;) {
        struct gb_level_cursor *cursor = use_cursor(large, order, i);
        if (target != &cursor->entry) {
            gb_level_seek(cursor, target);
        }
        below += cursor->below;
    }
    return below > 0 ? gb_min((uint64_t)below, large->merged_count) : 0;
}

/* The start of a block of one level. */
struct point {
    struct gb_level_cursor *cursor; /* NULL: the start or the end of all levels */
    uint32_t block;
};

/* Returns the entry at a point. After a failure, that is the lowest possible one. */
static const struct gb_level_entry *entry_at(struct point point)
{
    static const struct gb_level_entry lowest;
    if (point.cursor != NULL) {
        gb_level_rewind(point.cursor, point.block);
    }
    return point.cursor != NULL && point.cursor->entry.name.data != NULL ? &point.cursor->entry
                                                                         : &lowest;
}

/* A binary search over the marks of each level in turn, from the oldest and largest. Each narrows
 * the interval from `from` to `to` that the earlier levels have left. */
uint64_t gb_large_seek_near(struct gb_large *large, enum gb_order order, uint64_t rank)
{
    struct point from = {NULL, 0};
    struct point to = {NULL, 0};
    for (uint32_t i = 0; i <= large->tables; i++) {
        struct gb_level_cursor *cursor = use_cursor(large, order, i);
        uint32_t low = from.cursor != NULL ? gb_level_find_block(cursor, entry_at(from)) : 0;
        uint32_t high = to.cursor != NULL ? gb_level_find_block(cursor, entry_at(to))
                                          : large->levels[i].header.sections[order].marks;
        /* Most commands want one of the ends, so those are tried first. */
        uint32_t block = rank < large->merged_count / 2 ? low + 1 : high;
        for (; low < high; block = high - (high - low) / 2) {
            const struct point point = {cursor, block};
            if (gb_large_seek(large, order, entry_at(point)) <= rank) {
                from = point;
                low = block;
            } else {
                to = point;
                high = block - 1;
            }
        }
    }
    return gb_large_seek(large, order, entry_at(from));
}

static bool walk_to(struct gb_large *large, uint64_t rank)
{
    while (large->walk_rank < rank && gb_merge_next(&large->walk)) {
        large->walk_rank++;
    }
    return large->walk_rank == rank;
}

/* Continues the last walk if `rank` is a little ahead of it, and otherwise searches. A continued
 * walk also gives up after STEPS_MAX removed names in a row, because a search skips those
 * faster. */
struct gb_member gb_large_at(struct gb_large *large, uint64_t rank)
{
    const enum gb_order order =
        large->key->object.marks == GB_REDIS_ZSET ? GB_BY_SCORE : GB_BY_NAME;
    struct gb_merge *walk = &large->walk;
    const bool is_near = rank >= large->walk_rank && rank <= large->walk_rank + STEPS_MAX;
    if (!is_near || !walk_to(large, rank)) {
        large->walk_rank = gb_large_seek_near(large, order, rank);
        *walk = (struct gb_merge){.cursors = large->cursors[order], .last = large->tables};
        gb_merge_next(walk);
        walk_to(large, rank);
        walk->max_skips = STEPS_MAX;
    }
    if (walk->entry.name.data == NULL) {
        gb_txn_fail(large->call->txn, GOBLIN_ECORRUPT);
        return (struct gb_member){.score = 0};
    }
    GB_DEV_ASSERT(walk->source != NULL);
    return gb_large_member_of(large, walk->source);
}
