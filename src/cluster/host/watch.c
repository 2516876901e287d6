/*
 * Watches of keys and of prefixes. The node's thread finds the watchers of each key that changes
 * and, at the end of the log entry, posts each watcher's changes to its loop in one batch. A
 * watcher lives until its loop has destroyed it and has run all of its posts.
 */
#include <stdlib.h>
#include <string.h>

#include "cluster/host/run.h"

/* Of one entry, whose changes are told without a pause. More would hold up heartbeats. */
#define ENTRY_EVENTS_MAX 500000u

struct gb_watcher {
    struct gb_post loss; /* first */
    struct gb_cluster *cluster;
    struct gb_loop *loop;
    struct gb_watch *watch; /* the loop's; NULL: destroyed */
    _Atomic unsigned references;
    bool lost;           /* under the watch lock, as the next two */
    uint64_t told;       /* the change that it was last told of: a key may be watched twice */
    struct batch *batch; /* not posted yet */
    struct gb_watcher *next_told;  /* in gb_watch_entry */
    struct gb_prefix_watch prefix; /* its owner is NULL in a watch of keys */
    size_t count;
    struct gb_watched keys[]; /* their bytes follow, or those of the prefix */
};

/* Shared by the events of all watchers of the key. */
struct change {
    _Atomic unsigned references;
    size_t size;
    struct gb_watch_event event;
    unsigned char bytes[];
};

struct batch {
    struct gb_post post; /* first */
    struct gb_watcher *watcher;
    size_t count;
    size_t capacity;
    struct change *changes[];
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
    size += request->range != NULL ? request->range->keys.prefix.len : 0;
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
    if (request->range != NULL) {
        const struct goblin_slice prefix = request->range->keys.prefix;
        watcher->prefix = (struct gb_prefix_watch){.prefix = {(char *)watcher + at, prefix.len},
                                                   .owner = watcher};
        if (prefix.len > 0) {
            memcpy((char *)watcher + at, prefix.data, prefix.len);
        }
    }
    watcher->cluster->watcher_count++;
    return watcher;
}

static int add_page_locked(struct gb_watcher *watcher, const struct gb_call *call)
{
    struct gb_cluster *cluster = watcher->cluster;
    struct gb_call_scratch scratch = {.items = {.data = NULL}};
    struct gb_kv_response page;
    int rc = watcher->lost
                 ? GB_KV_EUNAVAILABLE
                 : gb_call_decode_answer(&page, gb_codec_slice(&call->response), &scratch);
    if (rc == 0) {
        cluster->prefixes.expiries.most_bytes = cluster->plan.call_bytes;
        rc = gb_prefixes_add(&cluster->prefixes, &watcher->prefix, &page, cluster->view.time_ms);
    }
    gb_call_scratch_free(&scratch);
    return rc;
}

void gb_watch_start(struct gb_watcher *watcher, struct gb_call *call)
{
    struct gb_cluster *cluster = watcher->cluster;
    (void)pthread_mutex_lock(&cluster->watch_lock);
    int rc = watcher->prefix.owner != NULL ? add_page_locked(watcher, call) : 0;
    if (rc < 0) {
        gb_call_set_status(call, rc);
    }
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
    gb_prefixes_remove(&watcher->cluster->prefixes, &watcher->prefix);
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
}

static void deliver_loss(struct gb_post *post)
{
    struct gb_watcher *watcher = (void *)post;
    deliver(watcher, NULL);
    release_watcher(watcher);
}

static void release_change(struct gb_cluster *cluster, struct change *change)
{
    if (change != NULL && --change->references == 0) {
        cluster->call_bytes -= change->size;
        free(change);
    }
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
    bool deleted = effect->kind == GB_EFFECT_DELETE;
    size_t value_len = deleted || gb_effect_is_partial(effect) ? 0 : effect->value.len;
    size_t size = sizeof(struct change) + effect->key.len + value_len;
    struct change *change = malloc(size);
    if (change == NULL || !take_bytes(cluster, size)) {
        free(change);
        return NULL;
    }
    change->references = 1;
    change->size = size;
    if (value_len > 0) {
        memcpy(change->bytes + effect->key.len, effect->value.data, value_len);
    }
    change->event = (struct gb_watch_event){
        .key = {memcpy(change->bytes, effect->key.data, effect->key.len), effect->key.len},
        .value = {change->bytes + effect->key.len, value_len},
        .size = deleted ? 0 : effect->info.size,
        .version = effect->info.version,
        .deleted = deleted,
    };
    return change;
}

static size_t batch_bytes(size_t capacity)
{
    return sizeof(struct batch) + capacity * sizeof(struct change *);
}

static void deliver_batch(struct gb_post *post)
{
    struct batch *batch = (void *)post;
    struct gb_watcher *watcher = batch->watcher;
    for (size_t i = 0; i < batch->count; i++) {
        deliver(watcher, &batch->changes[i]->event);
        release_change(watcher->cluster, batch->changes[i]);
    }
    watcher->cluster->call_bytes -= batch_bytes(batch->capacity);
    free(batch);
    release_watcher(watcher);
}

static void post_batch(struct gb_watcher *watcher)
{
    if (watcher->batch != NULL) {
        watcher->references++;
        gb_loop_post(watcher->loop, &watcher->batch->post);
        watcher->batch = NULL;
    }
}

/* False: memory is short. */
static bool make_room(struct gb_watcher *watcher)
{
    struct gb_cluster *cluster = watcher->cluster;
    struct batch *batch = watcher->batch;
    if (batch != NULL && batch->count < batch->capacity) {
        return true;
    }
    size_t capacity = batch != NULL ? 4 * batch->capacity : 2;
    size_t more = batch_bytes(capacity) - (batch != NULL ? batch_bytes(batch->capacity) : 0);
    if (!take_bytes(cluster, more)) {
        return false;
    }
    struct batch *grown = realloc(batch, batch_bytes(capacity));
    if (grown == NULL) {
        cluster->call_bytes -= more;
        return false;
    }
    if (watcher->batch == NULL) {
        *grown = (struct batch){.post.run = deliver_batch, .watcher = watcher};
        watcher->references++;
        watcher->next_told = cluster->entry.told;
        cluster->entry.told = watcher;
    }
    grown->capacity = capacity;
    watcher->batch = grown;
    return true;
}

/* `change` NULL: it is lost. */
static void post(struct gb_watcher *watcher, struct change *change)
{
    if (watcher->lost) {
        return;
    }
    if (change != NULL && watcher->cluster->entry.events++ < ENTRY_EVENTS_MAX &&
        make_room(watcher)) {
        watcher->batch->changes[watcher->batch->count++] = change;
        change->references++;
        return;
    }
    post_batch(watcher);
    watcher->references++;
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

/* `effect` NULL: the watcher has lost changes. */
static void tell(struct telling *telling, struct gb_watcher *watcher,
                 const struct gb_effect *effect)
{
    const struct gb_cluster *cluster = telling->cluster;
    uint64_t number = cluster->watchers.changes + cluster->prefixes.changes;
    if (effect != NULL && telling->number != number) {
        release_change(telling->cluster, telling->change);
        telling->number = number;
        telling->change = create_change(telling->cluster, effect);
    }
    if (effect == NULL || watcher->told != number) {
        watcher->told = number;
        post(watcher, effect != NULL ? telling->change : NULL);
    }
}

/* The events of a watch of keys cannot leave out a long value. A lost watcher is skipped from now
 * on: its loop cannot remove it during a burst of changes, and the burst would hold up the node. */
static void tell_key(void *arg, struct gb_watched *watched, const struct gb_effect *effect)
{
    struct telling *telling = arg;
    struct gb_watcher *watcher = watched->owner;
    tell(telling, watcher, effect != NULL && gb_effect_is_partial(effect) ? NULL : effect);
    if (watcher->lost) {
        gb_watchers_remove(&telling->cluster->watchers, watched);
    }
}

static void tell_prefix(void *arg, struct gb_prefix_watch *watch, const struct gb_effect *effect)
{
    struct gb_watcher *watcher = watch->owner;
    tell(arg, watcher, effect);
    if (watcher->lost) {
        gb_prefixes_mute(watch);
    }
}

static void begin_telling(struct telling *telling)
{
    (void)pthread_mutex_lock(&telling->cluster->watch_lock);
    telling->cluster->watchers.tell = tell_key;
    telling->cluster->watchers.arg = telling;
    telling->cluster->prefixes.tell = tell_prefix;
    telling->cluster->prefixes.arg = telling;
}

static void end_telling(struct telling *telling)
{
    telling->cluster->watchers.arg = NULL;
    telling->cluster->prefixes.arg = NULL;
    (void)pthread_mutex_unlock(&telling->cluster->watch_lock);
    release_change(telling->cluster, telling->change);
}

void gb_watch_tell(struct gb_cluster *cluster, const struct gb_effect *effect)
{
    struct telling telling = {.cluster = cluster};
    if (cluster->watcher_count > 0) {
        begin_telling(&telling);
        gb_watchers_change(&cluster->watchers, effect);
        gb_prefixes_change(&cluster->prefixes, effect);
        end_telling(&telling);
    }
}

void gb_watch_pass(struct gb_cluster *cluster, int64_t time_ms)
{
    struct telling telling = {.cluster = cluster};
    if (cluster->watcher_count > 0) {
        begin_telling(&telling);
        gb_watchers_pass(&cluster->watchers, time_ms);
        gb_prefixes_pass(&cluster->prefixes, time_ms);
        end_telling(&telling);
    }
    gb_watch_flush(cluster);
}

void gb_watch_flush(struct gb_cluster *cluster)
{
    struct gb_watcher *watcher = cluster->entry.told;
    cluster->entry = (struct gb_watch_entry){.told = NULL};
    if (watcher == NULL) {
        return;
    }
    (void)pthread_mutex_lock(&cluster->watch_lock);
    while (watcher != NULL) {
        struct gb_watcher *next = watcher->next_told;
        post_batch(watcher);
        release_watcher(watcher);
        watcher = next;
    }
    (void)pthread_mutex_unlock(&cluster->watch_lock);
}
