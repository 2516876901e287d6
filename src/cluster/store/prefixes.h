/*
 * The set of prefix watches on a node. It decides which watches are notified of each change (ADR
 * 40). prefixes.c describes the method.
 *
 * As in watchers.h, an expiry is reported as a delete as soon as cluster time has passed it.
 *
 * Threads: one at a time.
 */
#ifndef GB_CLUSTER_PREFIXES_H
#define GB_CLUSTER_PREFIXES_H

#include <sys/queue.h>

#include "cluster/store/expiries.h"
#include "cluster/wire/call.h"

/* Zero it, and set `prefix` and `owner`. */
struct gb_prefix_watch {
    struct goblin_slice prefix;
    void *owner;
    struct gb_prefix_group *group; /* NULL: the watch is not in the set */
    LIST_ENTRY(gb_prefix_watch) link;
};

/* Zero it, and set `notify`, `arg` and `expiries.max_bytes`. Without watches it holds no memory. */
struct gb_prefixes {
    /* Reports a change to one watch. The effect is a put, the last part of a long value, or a
     * delete with the version that it removes. A NULL effect means that the watch has left the set
     * and will miss all later changes. The callback must not add or remove a watch, but may mute
     * this one. */
    void (*notify)(void *arg, struct gb_prefix_watch *watch, const struct gb_effect *effect);
    void *arg;
    uint64_t changes; /* counts changes; during `notify`, it identifies the change across watches */
    int64_t time_ms;  /* expiries up to this cluster time have been reported */
    struct gb_expiries expiries;
    uint64_t groups_removed;
    uint64_t filtered_at; /* value of groups_removed when unwatched keys last left `expiries` */
    LIST_HEAD(gb_prefix_groups, gb_prefix_group) groups;
    struct gb_key_table table;            /* the groups, by prefix */
    uint32_t lengths[GOBLIN_KEY_MAX + 1]; /* the number of groups with each prefix length */
};

/* Adds the watch unless it is in the set already, and tracks the expiries of the keys in `page`.
 * The page is the response to a range read under the watch's prefix, made just now at cluster time
 * `time_ms`. Returns 0, or GB_KV_EWATCHES if memory is short; the watch is then not in the set. */
int gb_prefixes_add(struct gb_prefixes *prefixes, struct gb_prefix_watch *watch,
                    const struct gb_kv_response *page, int64_t time_ms);
/* Removes the watch. Does nothing if it is not in the set. */
void gb_prefixes_remove(struct gb_prefixes *prefixes, struct gb_prefix_watch *watch);
/* Stops all notifications of the watch, so that changes cost nothing for it. It stays in the
 * set. */
void gb_prefixes_mute(struct gb_prefix_watch *watch);

/* Report a change that is about to be applied, and the expiries up to a new cluster time. They take
 * the arguments of `changed` and `time_passed` in struct gb_node_host. A NULL effect means that
 * changes will be skipped, which ends all watches. */
void gb_prefixes_on_change(struct gb_prefixes *prefixes, const struct gb_effect *effect);
void gb_prefixes_advance_time(struct gb_prefixes *prefixes, int64_t time_ms);

#endif
