/*
 * The set of single keys that are watched on a node. It decides which watchers are notified of each
 * change. prefixes.h does the same for prefixes.
 *
 * A key's expiry is reported as a delete as soon as cluster time has passed it, which is when reads
 * stop finding the key. The delete that later frees the key's space is not reported again.
 *
 * Threads: one at a time.
 */
#ifndef GB_CLUSTER_WATCHERS_H
#define GB_CLUSTER_WATCHERS_H

#include "cluster/wire/effect.h"

#define GB_WATCHERS_BUCKETS 1024u

/* One watcher's interest in one key. The caller sets `key` and `owner`. */
struct gb_watched {
    struct goblin_slice key;
    void *owner;
    uint64_t version; /* the key's current version; 0: the key is absent */
    int64_t expires_ms;
    /* In the hash chain; left intact by a removal, so that a loop can continue. */
    struct gb_watched *next;
    struct gb_watched **link; /* the pointer that points to this struct; NULL: not in the set */
};

/* Zero it, and set `notify` and `arg`. */
struct gb_watchers {
    /* Reports a change to one watcher. The effect is a put, the last part of a long value, or a
     * delete with the version that it removes. A NULL effect means that changes will be skipped
     * from now on. The callback must not add a watched key, and may remove only `watched`. */
    void (*notify)(void *arg, struct gb_watched *watched, const struct gb_effect *effect);
    void *arg;
    /* Counts changes; during `notify`, it identifies the change across watchers. */
    uint64_t changes;
    size_t count;
    int64_t next_expiry_ms; /* no watched key expires before this time; 0: none expires */
    struct gb_watched *buckets[GB_WATCHERS_BUCKETS];
};

/* Starts watching a key from its current state in `store`, which must have applied all changes up
 * to cluster time `time_ms`. */
void gb_watchers_add(struct gb_watchers *watchers, struct gb_watched *watched, struct goblin *store,
                     int64_t time_ms);
/* Stops watching the key. Does nothing if `watched` is not in the set. */
void gb_watchers_remove(struct gb_watchers *watchers, struct gb_watched *watched);

/* Report a change that is about to be applied, and the expiries up to a new cluster time. They take
 * the arguments of `changed` and `time_passed` in struct gb_node_host. */
void gb_watchers_on_change(struct gb_watchers *watchers, const struct gb_effect *effect);
void gb_watchers_advance_time(struct gb_watchers *watchers, int64_t time_ms);

#endif
