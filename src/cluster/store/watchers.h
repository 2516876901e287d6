/*
 * The keys that are watched on a node, and which changes their watchers are told of.
 *
 * A key's expiry is told as a delete as soon as cluster time has passed it, which is when reads
 * stop finding the key. The delete that later frees its space is not told again.
 *
 * Threads: one at a time.
 */
#ifndef GB_CLUSTER_WATCHERS_H
#define GB_CLUSTER_WATCHERS_H

#include "cluster/wire/effect.h"

#define GB_WATCHERS_BUCKETS 1024u

/* The owner sets the first two. */
struct gb_watched {
    struct goblin_slice key;
    void *owner;
    uint64_t version; /* 0: the key is absent */
    int64_t expires_ms;
    struct gb_watched *next;  /* stays after a removal, for a walk that is under way */
    struct gb_watched **link; /* what points to it; NULL: it is in no chain */
};

/* Zero it, and set the first two. */
struct gb_watchers {
    /* A put, a last part, or a delete with the version that it removes. NULL: changes are skipped
     * from here on. It must not add a watched key, or remove another than this one. */
    void (*tell)(void *arg, struct gb_watched *watched, const struct gb_effect *effect);
    void *arg;
    uint64_t changes; /* numbers them: a change has one number for all its watchers */
    size_t count;
    int64_t next_expiry_ms; /* of a watched key, or earlier; 0: none */
    struct gb_watched *buckets[GB_WATCHERS_BUCKETS];
};

/* From the key's state in `store`, which has applied everything up to `time_ms`. */
void gb_watchers_add(struct gb_watchers *watchers, struct gb_watched *watched, struct goblin *store,
                     int64_t time_ms);
/* Harmless for one that was never added. */
void gb_watchers_remove(struct gb_watchers *watchers, struct gb_watched *watched);

/* As `changed` and `passed` of gb_node_host. */
void gb_watchers_change(struct gb_watchers *watchers, const struct gb_effect *effect);
void gb_watchers_pass(struct gb_watchers *watchers, int64_t time_ms);

#endif
