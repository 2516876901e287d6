/*
 * Watches. The node's thread finds the watchers of each key that changes and posts the change to
 * their loops. A watcher lives until its loop has destroyed it and has run all of its posts.
 */
#include <stdlib.h>
#include <string.h>

#include "cluster/host/run.h"

struct gb_watcher {
    struct gb_post loss; /* first */
    struct gb_cluster *cluster;
    struct gb_loop *loop;
    struct gb_watch *watch; /* the loop's; NULL: destroyed */
    _Atomic unsigned references;
    bool lost;     /* under the watch lock, as the next one */
    uint64_t told; /* the change that it was last told of: a key may be watched twice */
    size_t count;
    struct gb_watched keys[]; /* their bytes follow */
};

/* Shared by the events of all watchers of the key. */
struct change {
    _Atomic unsigned references;
    size_t size;
    struct gb_watch_event event;
    unsigned char bytes[];
};

struct event {
    struct gb_post post; /* first */
    struct gb_watcher *watcher;
    struct change *change;
};

static void release_watcher(struct gb_watcher *watcher)
{
    if (--watcher->references == 0) {
        free(watcher);
    }
}

struct gb_watcher *gb_watch_create(struct gb_loop *loop, struct gb_watch *watch,
                                   const struct gb_kv_request *request)
{
    size_t size = sizeof(struct gb_watcher) + request->op_count * sizeof(struct gb_watched);
    size_t at = size;
    for (size_t i = 0; i < request->op_count; i++) {
        size += request->ops[i].key.len;
    }
    struct gb_watcher *watcher = calloc(1, size);
    if (watcher == NULL) {
        return NULL;
    }
    watcher->cluster = gb_run_cluster_of(loop->backend);
    watcher->loop = loop;
    watcher->watch = watch;
    watcher->references = 1;
    watcher->count = request->op_count;
    for (size_t i = 0; i < request->op_count; i++) {
        const struct goblin_slice key = request->ops[i].key;
        watcher->keys[i].owner = watcher;
        watcher->keys[i].key.data = memcpy((char *)watcher + at, key.data, key.len);
        watcher->keys[i].key.len = key.len;
        at += key.len;
    }
    watcher->cluster->watcher_count++;
    watch->internal = watcher;
    return watcher;
}

void gb_watch_start(struct gb_watcher *watcher)
{
    struct gb_cluster *cluster = watcher->cluster;
    (void)pthread_mutex_lock(&cluster->watch_lock);
    for (size_t i = 0; i < watcher->count; i++) {
        gb_watchers_add(&cluster->watchers, &watcher->keys[i], cluster->data,
                        cluster->view.time_ms);
    }
    (void)pthread_mutex_unlock(&cluster->watch_lock);
}

void gb_watch_destroy(struct gb_watcher *watcher)
{
    if (watcher == NULL) {
        return;
    }
    (void)pthread_mutex_lock(&watcher->cluster->watch_lock);
    for (size_t i = 0; i < watcher->count; i++) {
        gb_watchers_remove(&watcher->cluster->watchers, &watcher->keys[i]);
    }
    (void)pthread_mutex_unlock(&watcher->cluster->watch_lock);
    watcher->cluster->watcher_count--;
    watcher->watch = NULL;
    release_watcher(watcher);
}

/* ---- telling ------------------------------------------------------------------------------- */

static void deliver(struct gb_watcher *watcher, const struct gb_watch_event *event)
{
    if (watcher->watch != NULL) {
        watcher->watch->on_event(watcher->watch, event);
    }
    release_watcher(watcher);
}

static void deliver_loss(struct gb_post *post)
{
    deliver((struct gb_watcher *)(void *)post, NULL);
}

static void release_change(struct gb_cluster *cluster, struct change *change)
{
    if (change != NULL && --change->references == 0) {
        cluster->call_bytes -= change->size;
        free(change);
    }
}

static void deliver_event(struct gb_post *post)
{
    struct event *event = (void *)post;
    struct gb_cluster *cluster = event->watcher->cluster;
    deliver(event->watcher, &event->change->event);
    release_change(cluster, event->change);
    cluster->call_bytes -= sizeof(*event);
    free(event);
}

/* Events may take as much again as the budget of calls, which writers alone can fill. */
static bool take_bytes(struct gb_cluster *cluster, uint64_t bytes)
{
    bool fits = cluster->call_bytes < 2 * cluster->plan.call_bytes;
    cluster->call_bytes += fits ? bytes : 0;
    return fits;
}

static struct change *create_change(struct gb_cluster *cluster, const struct gb_effect *effect)
{
    size_t size = sizeof(struct change) + effect->key.len + effect->value.len;
    struct change *change = malloc(size);
    if (change == NULL || !take_bytes(cluster, size)) {
        free(change);
        return NULL;
    }
    bool deleted = effect->kind == GB_EFFECT_DELETE;
    change->references = 1;
    change->size = size;
    if (!deleted) {
        memcpy(change->bytes + effect->key.len, effect->value.data, effect->value.len);
    }
    change->event = (struct gb_watch_event){
        .key = {memcpy(change->bytes, effect->key.data, effect->key.len), effect->key.len},
        .value = {change->bytes + effect->key.len, effect->value.len},
        .version = effect->info.version,
        .deleted = deleted,
    };
    return change;
}

/* `change` NULL: it is lost. */
static void post(struct gb_watcher *watcher, struct change *change)
{
    if (watcher->lost) {
        return;
    }
    struct event *event = change != NULL ? malloc(sizeof(*event)) : NULL;
    watcher->references++;
    if (event != NULL && take_bytes(watcher->cluster, sizeof(*event))) {
        *event = (struct event){{.run = deliver_event}, watcher, change};
        change->references++;
        gb_loop_post(watcher->loop, &event->post);
        return;
    }
    free(event);
    watcher->lost = true;
    watcher->loss.run = deliver_loss;
    gb_loop_post(watcher->loop, &watcher->loss);
}

/* The change that is being told, which its watchers share. */
struct telling {
    struct gb_cluster *cluster;
    uint64_t number;
    struct change *change;
};

static void tell(void *arg, struct gb_watched *watched, const struct gb_effect *effect)
{
    struct telling *telling = arg;
    struct gb_watcher *watcher = watched->owner;
    uint64_t number = telling->cluster->watchers.changes;
    if (effect != NULL && telling->number != number) {
        release_change(telling->cluster, telling->change);
        telling->number = number;
        /* A long value fits no event. */
        telling->change =
            gb_effect_is_partial(effect) ? NULL : create_change(telling->cluster, effect);
    }
    if (effect == NULL || watcher->told != number) {
        watcher->told = number;
        post(watcher, telling->change);
    }
}

static void begin_telling(struct telling *telling)
{
    (void)pthread_mutex_lock(&telling->cluster->watch_lock);
    telling->cluster->watchers.tell = tell;
    telling->cluster->watchers.arg = telling;
}

static void end_telling(struct telling *telling)
{
    telling->cluster->watchers.arg = NULL;
    (void)pthread_mutex_unlock(&telling->cluster->watch_lock);
    release_change(telling->cluster, telling->change);
}

void gb_watch_tell(struct gb_cluster *cluster, const struct gb_effect *effect)
{
    struct telling telling = {.cluster = cluster};
    if (cluster->watcher_count > 0) {
        begin_telling(&telling);
        gb_watchers_change(&cluster->watchers, effect);
        end_telling(&telling);
    }
}

void gb_watch_pass(struct gb_cluster *cluster, int64_t time_ms)
{
    struct telling telling = {.cluster = cluster};
    if (cluster->watcher_count > 0) {
        begin_telling(&telling);
        gb_watchers_pass(&cluster->watchers, time_ms);
        end_telling(&telling);
    }
}
