/*
 * Keeps the watched keys in a hash table of fixed size, and notifies their watchers: see
 * watchers.h.
 */
#include "cluster/store/watchers.h"

#include <xxhash.h>

#include "base/assert.h"

static struct gb_watched **bucket_of(struct gb_watchers *watchers, struct goblin_slice key)
{
    return &watchers->buckets[XXH3_64bits(key.data, key.len) % GB_WATCHERS_BUCKETS];
}

static void lower_next_expiry(struct gb_watchers *watchers, int64_t expires_ms)
{
    if (expires_ms != 0 &&
        (watchers->next_expiry_ms == 0 || expires_ms < watchers->next_expiry_ms)) {
        watchers->next_expiry_ms = expires_ms;
    }
}

/* Records the key's version and expiry. `info` is NULL if the key is absent. */
static void set_state(struct gb_watchers *watchers, struct gb_watched *watched,
                      const struct goblin_info *info)
{
    watched->version = info != NULL ? info->version : 0;
    watched->expires_ms = info != NULL ? info->expires_ms : 0;
    lower_next_expiry(watchers, watched->expires_ms);
}

void gb_watchers_add(struct gb_watchers *watchers, struct gb_watched *watched, struct goblin *store,
                     int64_t time_ms)
{
    struct goblin_info info;
    bool found = goblin_stat(store, watched->key, &info) == GOBLIN_OK &&
                 !gb_effect_is_expired(&info, time_ms);
    set_state(watchers, watched, found ? &info : NULL);
    watched->link = bucket_of(watchers, watched->key);
    watched->next = *watched->link;
    if (watched->next != NULL) {
        watched->next->link = &watched->next;
    }
    *watched->link = watched;
    watchers->count++;
}

void gb_watchers_remove(struct gb_watchers *watchers, struct gb_watched *watched)
{
    if (watched->link == NULL) {
        return;
    }
    GB_DEV_ASSERT(*watched->link == watched && watchers->count > 0);
    *watched->link = watched->next;
    if (watched->next != NULL) {
        watched->next->link = watched->link;
    }
    watched->link = NULL;
    watchers->count--;
}

/* Updates all watchers of the effect's key, and notifies them unless the effect is a metadata
 * update. A delete is skipped for a watcher that already regards the key as absent. */
static void notify_key(struct gb_watchers *watchers, const struct gb_effect *effect)
{
    bool deletes = effect->kind == GB_EFFECT_DELETE;
    watchers->changes++;
    for (struct gb_watched *at = *bucket_of(watchers, effect->key); at != NULL; at = at->next) {
        if (!gb_codec_equal(at->key, effect->key) || (deletes && at->version == 0)) {
            continue;
        }
        set_state(watchers, at, deletes ? NULL : &effect->info);
        if (effect->kind != GB_EFFECT_AMEND) {
            watchers->notify(watchers->arg, at, effect);
        }
    }
}

void gb_watchers_on_change(struct gb_watchers *watchers, const struct gb_effect *effect)
{
    if (watchers->count > 0 && effect != NULL) {
        notify_key(watchers, effect);
    }
    for (unsigned i = 0; watchers->count > 0 && effect == NULL && i < GB_WATCHERS_BUCKETS; i++) {
        for (struct gb_watched *at = watchers->buckets[i]; at != NULL; at = at->next) {
            watchers->notify(watchers->arg, at, NULL);
        }
    }
}

void gb_watchers_advance_time(struct gb_watchers *watchers, int64_t time_ms)
{
    if (watchers->next_expiry_ms == 0 || time_ms < watchers->next_expiry_ms) {
        return;
    }
    /* Scan all keys: report those that have expired, and find the next expiry among the rest. */
    watchers->next_expiry_ms = 0;
    for (unsigned i = 0; i < GB_WATCHERS_BUCKETS; i++) {
        for (struct gb_watched *at = watchers->buckets[i]; at != NULL; at = at->next) {
            if (at->expires_ms != 0 && at->expires_ms <= time_ms) {
                const struct gb_effect removal = {
                    .kind = GB_EFFECT_DELETE, .key = at->key, .info = {.version = at->version}};
                notify_key(watchers, &removal);
            }
            lower_next_expiry(watchers, at->expires_ms);
        }
    }
}
