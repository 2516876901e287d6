/*
 * The prefixes that are watched on a node, and which changes their watchers are told of.
 *
 * A change costs one lookup for each length of a watched prefix, however many there are. As in
 * watchers.h, an expiry is told as a delete as soon as cluster time has passed it. For that the set
 * follows every key with an expiry that a watcher has seen, in a page or as a change.
 *
 * Threads: one at a time.
 */
#ifndef GB_CLUSTER_PREFIXES_H
#define GB_CLUSTER_PREFIXES_H

#include <sys/queue.h>

#include "cluster/store/expiries.h"
#include "cluster/wire/call.h"

/* Zero it, and set the first two. */
struct gb_prefix_watch {
    struct goblin_slice prefix;
    void *owner;
    struct gb_prefix_group *group; /* NULL: it is not in the set */
    LIST_ENTRY(gb_prefix_watch) link;
};

/* Zero it, and set the first two and `expiries.most_bytes`. Without watches it holds no memory. */
struct gb_prefixes {
    /* A put, a last part, or a delete with the version that it removes. NULL: the watch has left
     * the set, and misses what follows. It must not add or remove a watch, but may mute this
     * one. */
    void (*tell)(void *arg, struct gb_prefix_watch *watch, const struct gb_effect *effect);
    void *arg;
    uint64_t changes; /* numbers them: a change has one number for all its watchers */
    int64_t time_ms;  /* expiries up to here have been told */
    struct gb_expiries expiries;
    uint64_t groups_removed;
    uint64_t filtered_at; /* groups_removed when `expiries` last held watched keys only */
    LIST_HEAD(gb_prefix_groups, gb_prefix_group) groups;
    struct gb_key_table table;            /* of the groups */
    uint32_t lengths[GOBLIN_KEY_MAX + 1]; /* the number of groups for each */
};

/* Adds the watch unless it is in the set, and follows the keys of `page`. That is the answer to a
 * range under its prefix, read just now at cluster time `time_ms`. 0 or GB_KV_EWATCHES. */
int gb_prefixes_add(struct gb_prefixes *prefixes, struct gb_prefix_watch *watch,
                    const struct gb_kv_response *page, int64_t time_ms);
/* Harmless for one that is not in the set. */
void gb_prefixes_remove(struct gb_prefixes *prefixes, struct gb_prefix_watch *watch);
/* The watch is told of no more changes, so that they cost nothing for it. */
void gb_prefixes_mute(struct gb_prefix_watch *watch);

/* As `changed` and `passed` of gb_node_host. */
void gb_prefixes_change(struct gb_prefixes *prefixes, const struct gb_effect *effect);
void gb_prefixes_pass(struct gb_prefixes *prefixes, int64_t time_ms);

#endif
