/* The prefixes that are watched on a node. */
#include "cluster/store/prefixes.h"

#include <stdlib.h>
#include <string.h>

/* The watches of one prefix; there is at least one. */
struct gb_prefix_group {
    struct gb_key_entry entry; /* first */
    LIST_ENTRY(gb_prefix_group) link;
    LIST_HEAD(gb_prefix_watches, gb_prefix_watch) watches;
    struct gb_prefix_watches muted;
    unsigned char prefix[];
};

/* ---- groups -------------------------------------------------------------------------------- */

/* A walk along a key. Its hash is extended byte by byte, so all prefixes cost one pass. */
struct matching {
    struct goblin_slice key;
    size_t len;    /* of the next prefix to look up */
    size_t hashed; /* bytes that `hash` covers */
    uint64_t hash;
};

/* As in key_table.c, an address is the seed. */
static struct matching begin_matching(const struct gb_prefixes *prefixes, struct goblin_slice key)
{
    return (struct matching){.key = key, .hash = (uintptr_t)prefixes};
}

static uint64_t hash_up_to(struct matching *matching, size_t len)
{
    const unsigned char *bytes = matching->key.data;
    for (; matching->hashed < len; matching->hashed++) {
        matching->hash = (matching->hash + bytes[matching->hashed]) * UINT64_C(0x9e3779b97f4a7c15);
        matching->hash ^= matching->hash >> 32;
    }
    return matching->hash;
}

static uint64_t hash_of(const struct gb_prefixes *prefixes, struct goblin_slice prefix)
{
    struct matching matching = begin_matching(prefixes, prefix);
    return hash_up_to(&matching, prefix.len);
}

static struct gb_prefix_group *find_group(const struct gb_prefixes *prefixes,
                                          struct goblin_slice prefix, uint64_t hash)
{
    return (void *)gb_key_table_find_hashed(&prefixes->table, prefix, hash);
}

/* The next group that the key belongs to, or NULL. */
static struct gb_prefix_group *next_match(const struct gb_prefixes *prefixes,
                                          struct matching *matching)
{
    struct gb_prefix_group *group = NULL;
    for (; group == NULL && matching->len <= matching->key.len; matching->len++) {
        if (prefixes->lengths[matching->len] > 0) {
            group = find_group(prefixes, (struct goblin_slice){matching->key.data, matching->len},
                               hash_up_to(matching, matching->len));
        }
    }
    return group;
}

static bool is_watched(void *prefixes, struct goblin_slice key)
{
    struct matching matching = begin_matching(prefixes, key);
    return next_match(prefixes, &matching) != NULL;
}

static struct gb_prefix_group *create_group(struct gb_prefixes *prefixes,
                                            struct goblin_slice prefix)
{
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

/* Without a watch, nobody keeps the expiries current. */
static void destroy_group(struct gb_prefixes *prefixes, struct gb_prefix_group *group)
{
    prefixes->lengths[group->entry.key.len]--;
    prefixes->groups_removed++;
    gb_key_table_remove(&prefixes->table, &group->entry);
    LIST_REMOVE(group, link);
    free(group);
    if (prefixes->table.count == 0) {
        gb_expiries_filter(&prefixes->expiries, NULL, NULL);
    }
}

static void end_group(struct gb_prefixes *prefixes, struct gb_prefix_group *group)
{
    for (struct gb_prefix_watch *at = LIST_FIRST(&group->watches); at != NULL;
         at = LIST_NEXT(at, link)) {
        at->group = NULL;
        prefixes->tell(prefixes->arg, at, NULL);
    }
    for (struct gb_prefix_watch *at = LIST_FIRST(&group->muted); at != NULL;
         at = LIST_NEXT(at, link)) {
        at->group = NULL;
    }
    destroy_group(prefixes, group);
}

/* ---- watches ------------------------------------------------------------------------------- */

/* The keys of watches that have ended are dropped only when their room is needed. */
static bool follow(struct gb_prefixes *prefixes, struct goblin_slice key,
                   const struct goblin_info *info)
{
    if (gb_expiries_set(&prefixes->expiries, key, info)) {
        return true;
    }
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
        watch->group = group != NULL ? group : create_group(prefixes, watch->prefix);
        if (watch->group == NULL) {
            return GB_KV_EWATCHES;
        }
        LIST_INSERT_HEAD(&watch->group->watches, watch, link);
    }
    prefixes->time_ms = time_ms;
    for (size_t i = 0; i < page->result_count; i++) {
        const struct gb_kv_result *result = &page->results[i];
        if (result->info.expires_ms != 0 &&
            !follow(prefixes, gb_kv_range_key(result), &result->info)) {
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

static void tell_all(struct gb_prefixes *prefixes, const struct gb_effect *effect)
{
    struct matching matching = begin_matching(prefixes, effect->key);
    prefixes->changes++;
    for (struct gb_prefix_group *group = NULL; (group = next_match(prefixes, &matching)) != NULL;) {
        for (struct gb_prefix_watch *at = LIST_FIRST(&group->watches), *next = NULL; at != NULL;
             at = next) {
            next = LIST_NEXT(at, link);
            prefixes->tell(prefixes->arg, at, effect);
        }
    }
}

static void change(struct gb_prefixes *prefixes, const struct gb_effect *effect)
{
    bool deletes = effect->kind == GB_EFFECT_DELETE;
    bool expires = !deletes && effect->info.expires_ms != 0 && is_watched(prefixes, effect->key);
    if (expires && !follow(prefixes, effect->key, &effect->info)) {
        struct matching matching = begin_matching(prefixes, effect->key);
        for (struct gb_prefix_group *group = NULL;
             (group = next_match(prefixes, &matching)) != NULL;) {
            end_group(prefixes, group);
        }
        return;
    }
    struct gb_expiry *ended = expires ? NULL : gb_expiries_find(&prefixes->expiries, effect->key);
    /* It only frees an expired key's space: the watchers have been told, or never saw the key. */
    bool is_old =
        deletes && ended == NULL && gb_effect_is_expired(&effect->info, prefixes->time_ms);
    if (ended != NULL) {
        gb_expiries_remove(&prefixes->expiries, ended);
    }
    if (effect->kind != GB_EFFECT_AMEND && !is_old) {
        tell_all(prefixes, effect);
    }
}

void gb_prefixes_change(struct gb_prefixes *prefixes, const struct gb_effect *effect)
{
    if (effect == NULL) {
        for (struct gb_prefix_group *at = LIST_FIRST(&prefixes->groups), *next = NULL; at != NULL;
             at = next) {
            next = LIST_NEXT(at, link);
            end_group(prefixes, at);
        }
    } else if (prefixes->table.count > 0 && !gb_kv_is_internal(effect->key)) {
        change(prefixes, effect);
    }
}

void gb_prefixes_pass(struct gb_prefixes *prefixes, int64_t time_ms)
{
    prefixes->time_ms = time_ms;
    for (struct gb_expiry *due = NULL;
         (due = gb_expiries_earliest(&prefixes->expiries)) != NULL && due->expires_ms <= time_ms;) {
        const struct gb_effect removal = {
            .kind = GB_EFFECT_DELETE, .key = due->entry.key, .info = {.version = due->version}};
        tell_all(prefixes, &removal);
        gb_expiries_remove(&prefixes->expiries, due);
    }
}
