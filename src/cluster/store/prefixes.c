/*
 * Matches changes against the watched prefixes of a node: see prefixes.h.
 *
 * Problem: Each change must reach every watch whose prefix starts its key, at a cost that does not
 * grow with the number of other watches. Expiries must be reported too, although no log entry marks
 * the moment at which a key expires.
 *
 * Method: Watches with the same prefix form a group, and the groups are in a hash table. A change
 * costs one lookup for each prefix length that is in use. The hash is computed incrementally, so
 * all prefixes of a key take one pass over it. Every key with an expiry that a watch has seen, in a
 * page or as a change, is tracked in `expiries`. When cluster time passes the expiry, a delete is
 * reported.
 *
 * Invariants: Every group has at least one watch, and is counted in `lengths`. `expiries` is empty
 * if there is no group. A watch never silently misses an expiry: if a key cannot be tracked, the
 * watches that cover it end.
 */
#include "cluster/store/prefixes.h"

#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/parts.h"

/* The watches of one prefix. There is at least one, in either list. */
struct gb_prefix_group {
    struct gb_key_entry entry; /* must be first: the table's entry is cast to this struct */
    LIST_ENTRY(gb_prefix_group) link;
    LIST_HEAD(gb_prefix_watches, gb_prefix_watch) watches;
    struct gb_prefix_watches muted;
    unsigned char prefix[];
};

/* ---- groups -------------------------------------------------------------------------------- */

/* An iterator over the prefixes of a key, from the shortest to the longest. */
struct prefix_iter {
    struct goblin_slice key;
    size_t len;    /* length of the next prefix to look up */
    size_t hashed; /* bytes that `hash` covers */
    uint64_t hash;
};

/* As in key_table.c, the seed is an address, so clients cannot choose prefixes that collide. */
static struct prefix_iter begin_prefixes(const struct gb_prefixes *prefixes,
                                         struct goblin_slice key)
{
    return (struct prefix_iter){.key = key, .hash = (uintptr_t)prefixes};
}

/* Extends the hash to the first `len` bytes of the key, and returns it. */
static uint64_t hash_up_to(struct prefix_iter *iter, size_t len)
{
    const unsigned char *bytes = iter->key.data;
    for (; iter->hashed < len; iter->hashed++) {
        iter->hash = (iter->hash + bytes[iter->hashed]) * UINT64_C(0x9e3779b97f4a7c15);
        iter->hash ^= iter->hash >> 32;
    }
    return iter->hash;
}

static uint64_t hash_of(const struct gb_prefixes *prefixes, struct goblin_slice prefix)
{
    struct prefix_iter iter = begin_prefixes(prefixes, prefix);
    return hash_up_to(&iter, prefix.len);
}

static struct gb_prefix_group *find_group(const struct gb_prefixes *prefixes,
                                          struct goblin_slice prefix, uint64_t hash)
{
    return (void *)gb_key_table_find_hashed(&prefixes->table, prefix, hash);
}

/* Returns the next group whose prefix starts the key, or NULL after the last. */
static struct gb_prefix_group *next_match(const struct gb_prefixes *prefixes,
                                          struct prefix_iter *iter)
{
    struct gb_prefix_group *group = NULL;
    for (; group == NULL && iter->len <= iter->key.len; iter->len++) {
        if (prefixes->lengths[iter->len] > 0) {
            group = find_group(prefixes, (struct goblin_slice){iter->key.data, iter->len},
                               hash_up_to(iter, iter->len));
        }
    }
    return group;
}

static bool is_watched(void *prefixes, struct goblin_slice key)
{
    struct prefix_iter iter = begin_prefixes(prefixes, key);
    return next_match(prefixes, &iter) != NULL;
}

static struct gb_prefix_group *create_group(struct gb_prefixes *prefixes,
                                            struct goblin_slice prefix)
{
    GB_DEV_ASSERT(prefix.len <= GOBLIN_KEY_MAX);
    struct gb_prefix_group *group = calloc(1, sizeof(*group) + prefix.len);
    if (group == NULL) {
        return NULL;
    }
    if (prefix.len > 0) {
        memcpy(group->prefix, prefix.data, prefix.len);
    }
    group->entry.key = (struct goblin_slice){group->prefix, prefix.len};
    if (!gb_key_table_add_hashed(&prefixes->table, &group->entry, hash_of(prefixes, prefix))) {
        free(group);
        return NULL;
    }
    LIST_INSERT_HEAD(&prefixes->groups, group, link);
    prefixes->lengths[prefix.len]++;
    return group;
}

/* Frees a group. After the last one, changes are no longer examined, so the tracked expiries would
 * become outdated and are dropped. */
static void destroy_group(struct gb_prefixes *prefixes, struct gb_prefix_group *group)
{
    GB_DEV_ASSERT(prefixes->lengths[group->entry.key.len] > 0);
    prefixes->lengths[group->entry.key.len]--;
    prefixes->groups_removed++;
    gb_key_table_remove(&prefixes->table, &group->entry);
    LIST_REMOVE(group, link);
    free(group);
    if (prefixes->table.count == 0) {
        gb_expiries_filter(&prefixes->expiries, NULL, NULL);
    }
}

/* Removes all watches of the group from the set, notifies those that are not muted, and frees the
 * group. */
static void end_group(struct gb_prefixes *prefixes, struct gb_prefix_group *group)
{
    for (struct gb_prefix_watch *at = LIST_FIRST(&group->watches); at != NULL;
         at = LIST_NEXT(at, link)) {
        at->group = NULL;
        prefixes->notify(prefixes->arg, at, NULL);
    }
    for (struct gb_prefix_watch *at = LIST_FIRST(&group->muted); at != NULL;
         at = LIST_NEXT(at, link)) {
        at->group = NULL;
    }
    destroy_group(prefixes, group);
}

/* ---- watches ------------------------------------------------------------------------------- */

/* Tracks the expiry of a key. Returns false if there is no space. Keys that are no longer watched
 * are dropped lazily, when their space is needed here. */
static bool track_expiry(struct gb_prefixes *prefixes, struct goblin_slice key,
                         const struct goblin_info *info)
{
    if (gb_expiries_set(&prefixes->expiries, key, info)) {
        return true;
    }
    /* Filtering cannot free anything unless a group was removed since the last time. */
    if (prefixes->filtered_at == prefixes->groups_removed) {
        return false;
    }
    prefixes->filtered_at = prefixes->groups_removed;
    gb_expiries_filter(&prefixes->expiries, is_watched, prefixes);
    return gb_expiries_set(&prefixes->expiries, key, info);
}

int gb_prefixes_add(struct gb_prefixes *prefixes, struct gb_prefix_watch *watch,
                    const struct gb_kv_response *page, int64_t time_ms)
{
    if (watch->group == NULL) {
        struct gb_prefix_group *group =
            find_group(prefixes, watch->prefix, hash_of(prefixes, watch->prefix));
        if (group != NULL) {
            watch->group = group;
        } else {
            watch->group = create_group(prefixes, watch->prefix);
        }
        if (watch->group == NULL) {
            return GB_KV_EWATCHES;
        }
        LIST_INSERT_HEAD(&watch->group->watches, watch, link);
    }
    prefixes->time_ms = time_ms;
    for (size_t i = 0; i < page->result_count; i++) {
        const struct gb_kv_result *result = &page->results[i];
        if (result->info.expires_ms != 0 &&
            !track_expiry(prefixes, gb_kv_range_key(result), &result->info)) {
            gb_prefixes_remove(prefixes, watch);
            return GB_KV_EWATCHES;
        }
    }
    return 0;
}

void gb_prefixes_remove(struct gb_prefixes *prefixes, struct gb_prefix_watch *watch)
{
    struct gb_prefix_group *group = watch->group;
    if (group == NULL) {
        return;
    }
    watch->group = NULL;
    LIST_REMOVE(watch, link);
    if (LIST_EMPTY(&group->watches) && LIST_EMPTY(&group->muted)) {
        destroy_group(prefixes, group);
    }
}

void gb_prefixes_mute(struct gb_prefix_watch *watch)
{
    if (watch->group != NULL) {
        LIST_REMOVE(watch, link);
        LIST_INSERT_HEAD(&watch->group->muted, watch, link);
    }
}

/* ---- changes ------------------------------------------------------------------------------- */

/* Reports the effect to every unmuted watch whose prefix starts its key. */
static void notify_matching(struct gb_prefixes *prefixes, const struct gb_effect *effect)
{
    struct prefix_iter iter = begin_prefixes(prefixes, effect->key);
    prefixes->changes++;
    for (struct gb_prefix_group *group = NULL; (group = next_match(prefixes, &iter)) != NULL;) {
        for (struct gb_prefix_watch *at = LIST_FIRST(&group->watches), *next = NULL; at != NULL;
             at = next) {
            next = LIST_NEXT(at, link);
            prefixes->notify(prefixes->arg, at, effect);
        }
    }
}

/* Updates the tracked expiry of the effect's key, and reports the effect unless it is a metadata
 * update or the delete of a key that has already expired. */
static void handle_change(struct gb_prefixes *prefixes, const struct gb_effect *effect)
{
    bool deletes = effect->kind == GB_EFFECT_DELETE;
    bool expires = !deletes && effect->info.expires_ms != 0 && is_watched(prefixes, effect->key);
    /* If the expiry cannot be tracked, end the watches that would miss it. */
    if (expires && !track_expiry(prefixes, effect->key, &effect->info)) {
        struct prefix_iter iter = begin_prefixes(prefixes, effect->key);
        for (struct gb_prefix_group *group = NULL; (group = next_match(prefixes, &iter)) != NULL;) {
            end_group(prefixes, group);
        }
        return;
    }
    struct gb_expiry *old_expiry =
        expires ? NULL : gb_expiries_find(&prefixes->expiries, effect->key);
    /* Such a delete only frees the space of an expired key. The watches have been notified of the
     * expiry, or never saw the key. */
    bool already_expired =
        deletes && old_expiry == NULL && gb_effect_is_expired(&effect->info, prefixes->time_ms);
    if (old_expiry != NULL) {
        gb_expiries_remove(&prefixes->expiries, old_expiry);
    }
    if (effect->kind != GB_EFFECT_AMEND && !already_expired) {
        notify_matching(prefixes, effect);
    }
}

void gb_prefixes_on_change(struct gb_prefixes *prefixes, const struct gb_effect *effect)
{
    GB_DEV_ASSERT(prefixes->table.count > 0 || prefixes->expiries.bytes == 0);
    GB_DEV_ASSERT((prefixes->table.count == 0) == LIST_EMPTY(&prefixes->groups));
    if (effect == NULL) {
        for (struct gb_prefix_group *at = LIST_FIRST(&prefixes->groups), *next = NULL; at != NULL;
             at = next) {
            next = LIST_NEXT(at, link);
            end_group(prefixes, at);
        }
    } else if (prefixes->table.count > 0 && !gb_kv_is_internal(effect->key) &&
               !gb_parts_is_part(effect->key, effect->info.marks, effect->info.flags)) {
        handle_change(prefixes, effect);
    }
}

void gb_prefixes_advance_time(struct gb_prefixes *prefixes, int64_t time_ms)
{
    prefixes->time_ms = time_ms;
    for (struct gb_expiry *due = NULL;
         (due = gb_expiries_earliest(&prefixes->expiries)) != NULL && due->expires_ms <= time_ms;) {
        const struct gb_effect removal = {
            .kind = GB_EFFECT_DELETE, .key = due->entry.key, .info = {.version = due->version}};
        notify_matching(prefixes, &removal);
        gb_expiries_remove(&prefixes->expiries, due);
    }
}
