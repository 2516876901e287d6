/*
 * Delivers the changes of watched keys and prefixes from the node's thread to the event loops.
 *
 * Problem: the node's thread applies changes, but each watch belongs to a loop. Many watchers, or a
 * slow loop, must neither delay the node nor use unbounded memory.
 *
 * Method: for each changed key, the node's thread makes one reference-counted copy of the change,
 * and adds it to the batch of every watcher of that key. At the end of the log entry, it posts each
 * batch to its watcher's loop. A watcher whose change cannot be queued is marked as lost, and gets
 * a final NULL event.
 *
 * Invariants: a watcher receives changes in log order, and none after its loss. It is freed only
 * after its loop has destroyed it and has run all of its posts.
 */
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "cluster/host/node_host.h"

/* The maximum number of events for one log entry: the longest request for each of 2,500 watchers.
 * An entry's events are queued without a pause, so more would delay heartbeats. */
#define ENTRY_EVENTS_MAX 10000000u
#define RESERVE_BYTES    (3u << 20)
#define CHAINS           4u /* overlapping sets of keys whose changes can form sequences */

struct gb_watcher {
    struct gb_post loss; /* the post that reports a loss; must be first */
    struct gb_cluster *cluster;
    struct gb_loop *loop;
    /* Used only by the loop; NULL once the watcher is destroyed. */
    struct gb_watch *watch;
    _Atomic unsigned references;
    bool lost; /* it has missed a change. The watch lock guards this field and the next two. */
    /* The number of its latest change, to skip duplicates if it watches a key twice. */
    uint64_t last_number;
    struct watcher_batch *batch; /* the events that have not been posted yet, or NULL */
    /* The batch that was posted last, while later events may join it. Also under the watch lock. */
    struct watcher_batch *posted;
    struct gb_watcher *next_notified; /* the link in the list of struct gb_watch_entry */
    struct gb_prefix_watch prefix;    /* `prefix.owner` is NULL in a watch of keys */
    size_t count;
    struct gb_watched keys[]; /* followed by the bytes of the keys, or of the prefix */
};

/* A copy of one change, shared by all watchers of its key. `bytes` holds the key and the value. */
struct watched_change {
    _Atomic unsigned references;
    size_t size;
    struct watched_change *next[CHAINS]; /* its successor in each chain; each is set once */
    struct gb_watch_event event;
    unsigned char bytes[];
};

/* Consecutive changes of a batch, linked by `next`. Watchers of the same keys have the same
 * sequences, so their memory does not grow with changes times watchers. */
struct change_sequence {
    struct watched_change *first;
    uint32_t count;
    uint32_t chain; /* the index into `next`, once `count` exceeds 1 */
};

/* The events of whole log entries for one watcher. It holds a reference to each change. */
struct watcher_batch {
    struct gb_post post; /* must be first */
    struct gb_watcher *watcher;
    size_t count;
    size_t capacity;
    struct watched_change *last;
    struct change_sequence sequences[];
};

static void release_watcher(struct gb_watcher *watcher)
{
    GB_DEV_ASSERT(watcher->references > 0);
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
    watcher->cluster = gb_node_host_cluster_of(loop->backend);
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

/* Adds a prefix watcher to the watched prefixes unless it is there already, and tracks the expiries
 * of the keys in the call's response. Returns 0 or the error for that call. */
static int add_page_locked(struct gb_watcher *watcher, const struct gb_call *call)
{
    GB_ASSERT_LOCKED(&watcher->cluster->watch_lock);
    struct gb_cluster *cluster = watcher->cluster;
    struct gb_call_scratch scratch = {.items = {.data = NULL}};
    struct gb_kv_response page;
    int rc;
    if (watcher->lost) {
        rc = GB_KV_EUNAVAILABLE;
    } else {
        rc = gb_call_decode_response(&page, gb_codec_slice(&call->response), &scratch);
    }
    if (rc == 0) {
        cluster->prefixes.expiries.max_bytes = cluster->plan.call_bytes;
        rc = gb_prefixes_add(&cluster->prefixes, &watcher->prefix, &page, cluster->view.time_ms);
    }
    gb_call_scratch_free(&scratch);
    return rc;
}

void gb_watch_start(struct gb_watcher *watcher, struct gb_call *call)
{
    struct gb_cluster *cluster = watcher->cluster;
    GB_ASSERT_LOCKED(&cluster->stall.lock);
    (void)pthread_mutex_lock(&cluster->watch_lock);
    watcher->posted = NULL; /* later events must follow this response */
    int rc = 0;
    if (watcher->prefix.owner != NULL) {
        rc = add_page_locked(watcher, call);
    }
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
    GB_DEV_ASSERT(watcher->watch != NULL && watcher->cluster->watcher_count > 0);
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

/* ---- queueing and delivering events --------------------------------------------------------- */

static void deliver_event(struct gb_watcher *watcher, const struct gb_watch_event *event)
{
    if (watcher->watch != NULL) {
        watcher->watch->on_event(watcher->watch, event);
    }
}

static void deliver_loss(struct gb_post *post)
{
    struct gb_watcher *watcher = (void *)post;
    deliver_event(watcher, NULL);
    release_watcher(watcher);
}

static void release_change(struct gb_cluster *cluster, struct watched_change *change)
{
    if (change == NULL) {
        return;
    }
    if (--change->references == 0) {
        GB_DEV_ASSERT(cluster->event_bytes >= change->size);
        cluster->event_bytes -= change->size;
        free(change);
    }
}

static struct watched_change *change_of(const struct gb_watch_event *event)
{
    return (struct watched_change *)((uintptr_t)event - offsetof(struct watched_change, event));
}

void gb_watch_hold_event(const struct gb_watch_event *event)
{
    change_of(event)->references++;
}

void gb_watch_release_event(struct gb_loop *loop, const struct gb_watch_event *event)
{
    release_change(gb_node_host_cluster_of(loop->backend), change_of(event));
}

/* Charges `bytes` to the budget for events, or returns false. Long values, which slow watchers may
 * hold, leave a part of it for short ones. */
static bool reserve_event_bytes(struct gb_cluster *cluster, uint64_t bytes)
{
    uint64_t limit = cluster->plan.call_bytes;
    bool fits = cluster->event_bytes + bytes <=
                (bytes > GB_WATCH_SHORT_BYTES ? limit - RESERVE_BYTES : limit);
    cluster->event_bytes += fits ? bytes : 0;
    return fits;
}

/* Returns the unused memory for long values, but at least 1. After a short change, which can use
 * the reserve, it is at least a part of that. */
static uint64_t spare_event_bytes(const struct gb_cluster *cluster, uint64_t change_bytes)
{
    uint64_t unused = cluster->plan.call_bytes - cluster->event_bytes;
    return 1 + gb_max(unused - gb_min(unused, RESERVE_BYTES),
                      change_bytes <= GB_WATCH_SHORT_BYTES ? unused / 4 : 0);
}

/* Copies an effect into a change with one reference. The value is omitted if it was put in parts.
 * Returns NULL if memory or the budget is exhausted. */
static struct watched_change *create_change(struct gb_cluster *cluster,
                                            const struct gb_effect *effect)
{
    bool deleted = effect->kind == GB_EFFECT_DELETE;
    size_t value_len = deleted || gb_effect_is_partial(effect) ? 0 : effect->value.len;
    size_t size = sizeof(struct watched_change) + effect->key.len + value_len;
    struct watched_change *change = malloc(size);
    if (change == NULL || !reserve_event_bytes(cluster, size)) {
        free(change);
        return NULL;
    }
    change->references = 1;
    change->size = size;
    memset((void *)change->next, 0, sizeof(change->next));
    if (value_len > 0) {
        memcpy(change->bytes + effect->key.len, effect->value.data, value_len);
    }
    change->event = (struct gb_watch_event){
        .key = {memcpy(change->bytes, effect->key.data, effect->key.len), effect->key.len},
        .value = {change->bytes + effect->key.len, value_len},
        .size = deleted ? 0 : effect->info.size,
        .version = effect->info.version,
        .spare_bytes = spare_event_bytes(cluster, size),
        .deleted = deleted,
    };
    return change;
}

static size_t batch_bytes(size_t capacity)
{
    return sizeof(struct watcher_batch) + capacity * sizeof(struct change_sequence);
}

/* Passes a batch's events to the watch and frees the batch. Runs on the watcher's loop. */
static void deliver_batch(struct gb_post *post)
{
    struct watcher_batch *batch = (void *)post;
    struct gb_watcher *watcher = batch->watcher;
    (void)pthread_mutex_lock(&watcher->cluster->watch_lock);
    watcher->posted = watcher->posted != batch ? watcher->posted : NULL;
    (void)pthread_mutex_unlock(&watcher->cluster->watch_lock);
    for (size_t i = 0; i < batch->count; i++) {
        for (struct change_sequence *sequence = &batch->sequences[i]; sequence->count > 0;
             sequence->count--) {
            struct watched_change *change = sequence->first;
            sequence->first = sequence->count > 1 ? change->next[sequence->chain] : NULL;
            deliver_event(watcher, &change->event);
            release_change(watcher->cluster, change);
        }
    }
    GB_DEV_ASSERT(watcher->cluster->event_bytes >= batch_bytes(batch->capacity));
    watcher->cluster->event_bytes -= batch_bytes(batch->capacity);
    free(batch);
    release_watcher(watcher);
}

/* Appends a sequence to the last one of a batch, which may be NULL. Returns false if it does not
 * follow. */
static bool extend_sequence(struct watcher_batch *batch, struct change_sequence sequence,
                            struct watched_change *last)
{
    for (uint32_t chain = 0; batch != NULL && chain < CHAINS; chain++) {
        struct change_sequence *tail = &batch->sequences[batch->count - 1];
        struct watched_change **next = &batch->last->next[chain];
        if ((tail->count > 1 && tail->chain != chain) ||
            (sequence.count > 1 && sequence.chain != chain)) {
            continue;
        }
        if (*next == NULL) {
            *next = sequence.first;
        }
        if (*next == sequence.first) {
            *tail = (struct change_sequence){tail->first, tail->count + sequence.count, chain};
            batch->last = last;
            return true;
        }
    }
    return false;
}

/* Posts the watcher's batch, if it has one, to its loop. The post holds a reference to the
 * watcher. While the loop lags, the events join the batch that it has yet to deliver. */
static void post_batch(struct gb_watcher *watcher)
{
    GB_ASSERT_LOCKED(&watcher->cluster->watch_lock);
    struct watcher_batch *batch = watcher->batch;
    watcher->batch = NULL;
    if (batch != NULL && batch->count == 1 &&
        extend_sequence(watcher->posted, batch->sequences[0], batch->last)) {
        watcher->cluster->event_bytes -= batch_bytes(batch->capacity);
        free(batch);
    } else if (batch != NULL) {
        watcher->references++;
        watcher->posted = batch;
        gb_loop_post(watcher->loop, &batch->post);
    }
}

/* Makes space for one more sequence in the watcher's batch. Creating the batch also adds the
 * watcher to the list that gb_watch_flush posts. Returns false if memory or the budget is
 * exhausted. */
static bool grow_batch(struct gb_watcher *watcher)
{
    struct gb_cluster *cluster = watcher->cluster;
    struct watcher_batch *batch = watcher->batch;
    if (batch != NULL && batch->count < batch->capacity) {
        return true;
    }
    size_t capacity = batch != NULL ? 2 * batch->capacity : 1;
    size_t more = batch_bytes(capacity) - (batch != NULL ? batch_bytes(batch->capacity) : 0);
    if (!reserve_event_bytes(cluster, more)) {
        return false;
    }
    struct watcher_batch *grown = realloc(batch, batch_bytes(capacity));
    if (grown == NULL) {
        cluster->event_bytes -= more;
        return false;
    }
    if (watcher->batch == NULL) {
        *grown = (struct watcher_batch){.post.run = deliver_batch, .watcher = watcher};
        watcher->references++;
        watcher->next_notified = cluster->watch_entry.notified;
        cluster->watch_entry.notified = watcher;
    }
    grown->capacity = capacity;
    watcher->batch = grown;
    return true;
}

static bool add_to_batch(struct gb_watcher *watcher, struct watched_change *change)
{
    const struct change_sequence sequence = {.first = change, .count = 1};
    if (!extend_sequence(watcher->batch, sequence, change)) {
        if (!grow_batch(watcher)) {
            return false;
        }
        watcher->batch->sequences[watcher->batch->count++] = sequence;
        watcher->batch->last = change;
    }
    change->references++;
    change->event.watchers++;
    return true;
}

/* Adds a change to the watcher's batch. If `change` is NULL or exceeds a limit, posts the events so
 * far followed by the loss, and marks the watcher as lost. */
static void queue_change(struct gb_watcher *watcher, struct watched_change *change)
{
    GB_ASSERT_LOCKED(&watcher->cluster->watch_lock);
    if (watcher->lost) {
        return;
    }
    if (change != NULL) {
        const uint64_t earlier_events = watcher->cluster->watch_entry.events++;
        if (earlier_events < ENTRY_EVENTS_MAX && add_to_batch(watcher, change)) {
            return;
        }
    }
    post_batch(watcher);
    watcher->references++;
    watcher->lost = true;
    watcher->loss.run = deliver_loss;
    gb_loop_post(watcher->loop, &watcher->loss);
}

/* The context for the callbacks of gb_watchers and gb_prefixes. It caches the current change, so
 * that all of its watchers share one copy. */
struct notifier {
    struct gb_cluster *cluster;
    /* The effect being applied, or NULL for expiries. Keys and prefixes each give it a number. */
    const struct gb_effect *applied;
    /* The number of `change`; 0 before the first change. */
    uint64_t number;
    struct watched_change *change;
};

/* Queues an effect for one watcher, at most once. A NULL effect means that the watcher has missed
 * changes. */
static void notify_watcher(struct notifier *notifier, struct gb_watcher *watcher,
                           const struct gb_effect *effect)
{
    const struct gb_cluster *cluster = notifier->cluster;
    uint64_t number = cluster->watchers.changes + cluster->prefixes.changes;
    bool is_copied =
        effect == notifier->applied ? notifier->number != 0 : notifier->number == number;
    if (effect != NULL && !is_copied) {
        release_change(notifier->cluster, notifier->change);
        notifier->number = number;
        notifier->change = create_change(notifier->cluster, effect);
    }
    if (effect == NULL || watcher->last_number != number) {
        watcher->last_number = number;
        queue_change(watcher, effect != NULL ? notifier->change : NULL);
    }
}

/* Notifies the watcher of a key. Such a watcher's events must include the value, so a value that
 * was put in parts counts as a loss. A lost watcher's key is removed here at once: its loop
 * cannot remove the key during a burst of changes, and visiting it for each change would delay
 * the node. */
static void notify_key(void *arg, struct gb_watched *watched, const struct gb_effect *effect)
{
    struct notifier *notifier = arg;
    struct gb_watcher *watcher = watched->owner;
    notify_watcher(notifier, watcher,
                   effect != NULL && gb_effect_is_partial(effect) ? NULL : effect);
    if (watcher->lost) {
        gb_watchers_remove(&notifier->cluster->watchers, watched);
    }
}

static void notify_prefix(void *arg, struct gb_prefix_watch *watch, const struct gb_effect *effect)
{
    struct gb_watcher *watcher = watch->owner;
    notify_watcher(arg, watcher, effect);
    if (watcher->lost) {
        gb_prefixes_mute(watch);
    }
}

/* Takes the watch lock, and installs the callbacks that queue events. */
static void begin_notifying(struct notifier *notifier)
{
    (void)pthread_mutex_lock(&notifier->cluster->watch_lock);
    notifier->cluster->watchers.notify = notify_key;
    notifier->cluster->watchers.arg = notifier;
    notifier->cluster->prefixes.notify = notify_prefix;
    notifier->cluster->prefixes.arg = notifier;
}

static void end_notifying(struct notifier *notifier)
{
    notifier->cluster->watchers.arg = NULL;
    notifier->cluster->prefixes.arg = NULL;
    (void)pthread_mutex_unlock(&notifier->cluster->watch_lock);
    release_change(notifier->cluster, notifier->change);
}

void gb_watch_notify(struct gb_cluster *cluster, const struct gb_effect *effect)
{
    struct notifier notifier = {.cluster = cluster, .applied = effect};
    if (cluster->watcher_count > 0) {
        begin_notifying(&notifier);
        gb_watchers_on_change(&cluster->watchers, effect);
        gb_prefixes_on_change(&cluster->prefixes, effect);
        end_notifying(&notifier);
    }
}

void gb_watch_advance_time(struct gb_cluster *cluster, int64_t time_ms)
{
    struct notifier notifier = {.cluster = cluster};
    if (cluster->watcher_count > 0) {
        begin_notifying(&notifier);
        gb_watchers_advance_time(&cluster->watchers, time_ms);
        gb_prefixes_advance_time(&cluster->prefixes, time_ms);
        end_notifying(&notifier);
    }
    gb_watch_flush(cluster);
}

void gb_watch_flush(struct gb_cluster *cluster)
{
    struct gb_watcher *watcher = cluster->watch_entry.notified;
    cluster->watch_entry = (struct gb_watch_entry){.notified = NULL};
    if (watcher == NULL) {
        return;
    }
    (void)pthread_mutex_lock(&cluster->watch_lock);
    while (watcher != NULL) {
        struct gb_watcher *next = watcher->next_notified;
        post_batch(watcher);
        release_watcher(watcher);
        watcher = next;
    }
    (void)pthread_mutex_unlock(&cluster->watch_lock);
}
