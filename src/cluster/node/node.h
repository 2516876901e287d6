/*
 * A node without threads, sockets or clocks: events go in, and the host is asked to do the rest.
 * run.c is the host of a real node; the simulator hosts a whole cluster in one thread.
 *
 * The host sets the time, hands over what has happened, then calls gb_node_turn; it does so at
 * least every GB_NODE_TICK_MS.
 *
 * Threads: one at a time. Blocks: on the two stores.
 */
#ifndef GB_CLUSTER_NODE_H
#define GB_CLUSTER_NODE_H

#include "cluster/store/view.h"
#include "cluster/wire/greeting.h"

#define GB_NODE_TICK_MS 10

enum gb_node_store { GB_NODE_JOURNAL, GB_NODE_DATA };

/* None of these may call into the node. */
struct gb_node_host {
    void *arg;
    bool (*is_connected)(void *arg, uint64_t to);
    /* The peer is connected, and little is waiting for it. */
    bool (*can_send)(void *arg, uint64_t to);
    /* A message in two parts. It may be lost or overtaken; a FORWARD must not be duplicated. */
    void (*send)(void *arg, uint64_t to, struct goblin_slice header, struct goblin_slice body);
    /* Starts a goblin_sync elsewhere; gb_node_synced follows. One at a time for each store. */
    void (*sync)(void *arg, enum gb_node_store store);
    /* The call is the host's again. A read is answered between two entries. */
    void (*answer)(void *arg, struct gb_call *call);
    /* Answers take too much memory: reads are refused. */
    bool (*is_busy)(void *arg);
    /* An object is about to change; NULL: changes are skipped from here on. */
    void (*changed)(void *arg, const struct gb_effect *effect);
    /* An entry has been applied, and cluster time is now this. */
    void (*passed)(void *arg, int64_t time_ms);
    void (*members)(void *arg, const struct gb_kv_members *members);
    /* After a line of GOBLIN_LOG_ERROR with `fatal`, the node does nothing more. */
    void (*log)(void *arg, enum goblin_log_level level, const char *text, bool fatal);
    /* The journal cannot be written until reads work again. Pauses, during which the node counts as
     * stalled; false: it is to end instead. May be NULL. */
    bool (*wait_for_disk)(void *arg);
    /* A monotonic clock that also advances within a turn. It only bounds the turn's work. */
    int64_t (*now_us)(void *arg);
    /* Reads are about to be served: the messages so far should leave first. May be NULL. */
    void (*flush)(void *arg);
};

/* The defects of libraft 0.22.1 that consensus.c guards against. */
enum gb_node_guard {
    GB_GUARD_STALE_ANSWER = 1u << 0,
    GB_GUARD_SPLIT_APPEND = 1u << 1,
    GB_GUARD_CONFIRM_EARLIER = 1u << 2,
    GB_GUARD_STANDBY_VOTES = 1u << 3,
    GB_GUARD_PRE_VOTE_TERM = 1u << 4,
    GB_GUARD_LATE_VOTE = 1u << 5,
    GB_GUARD_HIGHEST_COMMIT = 1u << 6,
    GB_GUARD_TRIMMED_PREFIX = 1u << 7,
    GB_GUARD_SOLE_VOTER_TERM = 1u << 8,
    GB_GUARD_FIRST_FLOOR = 1u << 9,
};

struct gb_node_options {
    struct gb_node_host host;
    struct goblin *journal; /* borrowed, as `data` and `view` */
    struct goblin *data;
    struct gb_view *view;
    uint64_t seed;
    /* The cluster's versions count from here if this node decides its first write. */
    uint64_t version_base;
    int64_t now_ms;
    int64_t wall_ms;

    uint32_t election_ms;
    bool lease_reads;
    struct gb_quota capacity;   /* what the data store surely holds */
    struct gb_quota offered;    /* of that, what the quota may rise to; 0: nothing */
    uint64_t journal_bytes;     /* that a leader lets the journal take; a follower, half more */
    uint64_t journal_entries;   /* the same */
    uint64_t window_bytes;      /* decided and not applied; as much of the journal is cached */
    uint64_t batch_bytes;       /* at which an entry or a message closes */
    uint64_t range_expired_max; /* expired keys that a range may pass; else it awaits the sweep */
    unsigned without_guards;    /* enum gb_node_guard, for the tests that prove them necessary */
};

struct gb_node;

/* Errors are explained. */
int gb_node_create(struct gb_node **out, const struct gb_node_options *options,
                   struct goblin_error *error);
/* Answers all calls. Writes nothing. NULL is fine. */
void gb_node_destroy(struct gb_node *node);

/* `now_ms` is monotonic and counts while the host is suspended. It is read after the events that
 * follow have arrived. */
void gb_node_set_time(struct gb_node *node, int64_t now_ms, int64_t wall_ms);
/* A connection to a peer has opened. False: the node knows another incarnation of it. */
bool gb_node_greet(struct gb_node *node, const struct gb_sender *from);
/* More bytes of a message have arrived, but not all. */
void gb_node_expect(struct gb_node *node, const struct gb_sender *from);
/* False: the message is malformed, and was ignored. */
bool gb_node_receive(struct gb_node *node, const struct gb_sender *from, struct goblin_slice bytes);
void gb_node_call(struct gb_node *node, struct gb_call *call);
void gb_node_synced(struct gb_node *node, enum gb_node_store store, int result);
/* True: there is more to do at once. */
bool gb_node_turn(struct gb_node *node);

/* From now on the node gives leadership away. */
void gb_node_retire(struct gb_node *node);
/* Fills a greeting with all but the name and the options. */
void gb_node_introduce(const struct gb_node *node, struct gb_greeting *greeting);
/* What the host has found by checking the members that it was last given. */
void gb_node_set_reach(struct gb_node *node, const struct gb_kv_reach *reach);
void gb_node_status(const struct gb_node *node, struct gb_kv_status *status);

#endif
