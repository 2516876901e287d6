/*
 * The logic of a cluster node, without threads, sockets or clocks. Its *host* passes events in, and
 * sends messages and runs syncs and jobs through the callbacks of struct gb_node_host. run.c is the
 * host of a real node; the simulator hosts a whole cluster in one thread.
 *
 * The host sets the time, delivers the pending events, and then calls gb_node_tick. It does so at
 * least every GB_NODE_TICK_MS.
 *
 * Comments in this folder cite the "Raft paper" (Ongaro and Ousterhout, In Search of an
 * Understandable Consensus Algorithm, extended version, 2014) and the "Raft thesis" (Ongaro,
 * Consensus: Bridging Theory and Practice, 2014) by section. ADR 27 explains the design.
 *
 * Threads: one at a time.
 * Blocks: on the journal and the data store.
 */
#ifndef GB_CLUSTER_NODE_H
#define GB_CLUSTER_NODE_H

#include "cluster/store/view.h"
#include "cluster/wire/greeting.h"

#define GB_NODE_TICK_MS 10

enum gb_node_store { GB_NODE_JOURNAL, GB_NODE_DATA };

/* Work that the host runs beside the node's thread (jobs.c). */
enum gb_node_job {
    GB_JOB_FETCH,  /* reads values for calls */
    GB_JOB_COPY,   /* reads the next objects of a full copy */
    GB_JOB_BACKUP, /* likewise for a backup */
    GB_JOB_SORT,   /* puts the keys in order, for ranges */
    GB_NODE_JOBS
};

/* The host's callbacks. None of them may call back into the node. */
struct gb_node_host {
    void *arg;
    bool (*is_connected)(void *arg, uint64_t to);
    /* Returns whether the peer is connected and little output is queued for it. */
    bool (*can_send)(void *arg, uint64_t to);
    /* Sends a message. The network may lose or reorder messages, but must not duplicate a
     * GB_MESSAGE_FORWARD. */
    void (*send)(void *arg, uint64_t to, struct goblin_slice header, struct goblin_slice body);
    /* Starts a goblin_sync in the background; the host calls gb_node_synced when it ends. The node
     * starts one sync at a time for each store. */
    void (*sync)(void *arg, enum gb_node_store store);
    /* Returns a finished local call to the host. For a read, this happens between the application
     * of two entries. */
    void (*respond)(void *arg, struct gb_call *call);
    /* Returns whether pending responses take too much memory. The node then refuses reads. */
    bool (*is_busy)(void *arg);
    /* Reports that an object is about to change. NULL means that changes will be missed from here
     * on, so watches must end. */
    void (*changed)(void *arg, const struct gb_effect *effect);
    /* Reports that an entry has been applied, and the cluster time as of that entry. */
    void (*time_passed)(void *arg, int64_t time_ms);
    /* Reports the latest members in the log, committed or not. */
    void (*members)(void *arg, const struct gb_kv_members *members);
    /* Logs a line. `fatal` is set with GOBLIN_LOG_ERROR when the node has failed and does no
     * further work. */
    void (*log)(void *arg, enum goblin_log_level level, const char *text, bool fatal);
    /* Pauses because the journal cannot be written until reads work again. The node counts as
     * stalled meanwhile. Returns true to retry the write, or false to fail the node. May be
     * NULL. */
    bool (*wait_for_disk)(void *arg);
    /* Reads a monotonic clock that also advances within a tick. It only limits work. Jobs call it
     * too. */
    int64_t (*now_us)(void *arg);
    /* Sends the queued messages now, because the node is about to spend time on reads. May be
     * NULL. */
    void (*flush)(void *arg);
    /* Starts gb_node_run_job in the background; the host calls gb_node_end_job when it has
     * returned. The node starts one job of each kind at a time. */
    void (*start_job)(void *arg, enum gb_node_job kind);
    /* Returns whether more output is queued for the peer than bulk data alone can cause. */
    bool (*is_backlogged)(void *arg, uint64_t to);
};

/* The workarounds for defects of libraft 0.22.1. Each is explained where consensus.c or
 * consensus_receive.c applies it. */
enum gb_node_guard {
    GB_GUARD_STALE_RESPONSE = 1u << 0,
    GB_GUARD_SPLIT_APPEND = 1u << 1,
    GB_GUARD_CONFIRM_EARLIER = 1u << 2,
    GB_GUARD_STANDBY_VOTES = 1u << 3,
    GB_GUARD_PRE_VOTE_TERM = 1u << 4,
    GB_GUARD_LATE_VOTE = 1u << 5,
    GB_GUARD_HIGHEST_COMMIT = 1u << 6,
    GB_GUARD_TRIMMED_PREFIX = 1u << 7,
    GB_GUARD_SOLE_VOTER_TERM = 1u << 8,
    GB_GUARD_FIRST_SNAPSHOT = 1u << 9,
};

/* Whether the data store is the one that the node last ran with. */
enum gb_data_origin { GB_DATA_KEPT, GB_DATA_RECREATED };

struct gb_node_options {
    struct gb_node_host host;
    struct goblin *journal; /* borrowed, like `data` and `view` */
    struct goblin *data;
    struct gb_view *view;
    enum gb_data_origin data_origin;
    uint64_t seed;
    /* The cluster's versions count from here if this node evaluates the first write. */
    uint64_t version_base;
    int64_t now_ms;
    int64_t wall_ms;

    /* The minimum election timeout. Most other timeouts are multiples of it. */
    uint32_t election_ms;
    bool lease_reads;
    struct gb_quota capacity; /* the largest quota that the data store is certain to hold */
    struct gb_quota offered;  /* the part of `capacity` to which the quota may rise; 0: none */
    uint64_t journal_bytes;   /* a leader's limit for its journal; a follower allows 50% more */
    uint64_t journal_entries; /* the same limit, in entries */
    uint64_t retained_bytes;  /* the limit for the journal with its archive; 0: no archive */
    /* Limits the effects that are evaluated but not applied, and also the journal's cache and the
     * values that stay cached after a fetch. */
    uint64_t window_bytes;
    uint64_t batch_bytes; /* the size at which an entry closes; the unit of message sizes */
    /* The number of expired keys that a range read may skip. With more, it waits for the sweep to
     * delete them. */
    uint64_t range_expired_max;
    unsigned read_threads; /* for each job, where io_uring is unavailable */
    /* Bits of enum gb_node_guard to disable, for the tests that prove the guards necessary. */
    unsigned without_guards;
};

struct gb_node;

/* Creates a node from its two open stores. Returns GOBLIN_OK, or an error that is explained in
 * `error`. */
int gb_node_create(struct gb_node **out, const struct gb_node_options *options,
                   struct goblin_error *error);
/* Responds to all pending calls and frees the node, without writing anything. Accepts NULL. */
void gb_node_destroy(struct gb_node *node);

/* Sets the node's clocks. `now_ms` is monotonic and keeps counting while the machine is suspended.
 * The host must read it after the arrival of the events that it delivers next. */
void gb_node_set_time(struct gb_node *node, int64_t now_ms, int64_t wall_ms);
/* Reports that a connection to a peer has opened. Returns false if the peer is not admitted, as
 * when the node knows another incarnation under its id. */
bool gb_node_on_greeting(struct gb_node *node, const struct gb_sender *from);
/* Reports that more bytes of a message have arrived, but not all of them. */
void gb_node_receive_partial(struct gb_node *node, const struct gb_sender *from);
/* Handles a message from a peer. Returns false if it is malformed and was ignored. */
bool gb_node_receive(struct gb_node *node, const struct gb_sender *sender,
                     struct goblin_slice bytes);
/* Accepts a call. The node owns it until it has responded. */
void gb_node_call(struct gb_node *node, struct gb_call *call);
/* Reports the result of a sync that the node has started through its host. */
void gb_node_synced(struct gb_node *node, enum gb_node_store store, int result);
/* Does the work of a job that the node has started. Threads: any, beside all other calls except
 * gb_node_destroy. */
void gb_node_run_job(struct gb_node *node, enum gb_node_job kind);
void gb_node_end_job(struct gb_node *node, enum gb_node_job kind);
/* Returns for how long some job has seen no read end. It is as precise as its calls are
 * frequent. */
int64_t gb_node_read_wait_ms(struct gb_node *node);
/* Runs one tick, in which each kind of pending work advances. Returns true if more work can be done
 * at once. */
bool gb_node_tick(struct gb_node *node);

/* Makes the node transfer leadership away from now on, and avoid being elected. */
void gb_node_retire(struct gb_node *node);
/* Fills in a greeting, except for the cluster's name and the options. */
void gb_node_fill_greeting(const struct gb_node *node, struct gb_greeting *greeting);
/* Reports the result of the host's check of the addresses, for the members that it was last
 * given. */
void gb_node_set_reach(struct gb_node *node, const struct gb_kv_reach *reach);
/* Sets the address that the node reports for Redis clients. */
void gb_node_announce(struct gb_node *node, const char redis[GB_KV_ADDRESS_MAX]);
void gb_node_status(const struct gb_node *node, struct gb_kv_status *status);

#endif
