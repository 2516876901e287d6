/* The state of a node. Only the node's thread uses it. */
#ifndef GB_CLUSTER_NODE_STATE_H
#define GB_CLUSTER_NODE_STATE_H

#include "cluster/node/contact_state.h"
#include "cluster/node/copy_state.h"
#include "cluster/node/fetch_state.h"
#include "cluster/node/leader_state.h"
#include "cluster/node/node.h"
#include "cluster/node/outage_state.h"
#include "cluster/node/repair_state.h"
#include "cluster/store/data.h"
#include "cluster/store/journal.h"
#include "cluster/store/overlay.h"
#include "cluster/store/roster.h"

#define GB_READ_ROUNDS 8u

/* The state of read.c. Read ids number a leader's confirmation rounds and a follower's queries for
 * the read index. */
struct gb_reads {
    uint64_t first; /* the first read id of this process; random */
    uint64_t next;
    uint64_t wanted;    /* the highest read id that a read or other work waits for */
    uint64_t confirmed; /* the highest that a majority confirmed in this term as leader; 0: none */
    uint64_t resolved;  /* the highest read id that has received a read index */
    /* When the latest read ids were sent, indexed by read id modulo GB_READ_ROUNDS. */
    int64_t sent_ms[GB_READ_ROUNDS];
    uint64_t lease_from; /* rounds with lower read ids grant no lease */
    /* Until then, the node neither votes nor campaigns, because the leader of `promised_term` may
     * hold a lease. */
    int64_t promised_until_ms;
    uint64_t promised_term;
    struct gb_calls unconfirmed; /* reads that wait for a read index, in read id order */
    struct gb_calls unapplied;   /* reads that wait for their index, version or readiness */
};

/* The state of lag.c. */
struct gb_lag {
    enum { GB_PROBE_NONE, GB_PROBE_ASKING, GB_PROBE_APPLYING, GB_PROBE_DONE } probe;
    uint64_t read_id;
    uint64_t index; /* the read index for `read_id`, once it has arrived */
    int64_t began_ms;
    int64_t current_until_ms;
};

/* This node's estimate of cluster time. */
struct gb_clock {
    int64_t wall_ahead_ms; /* the wall clock minus this node's own, when last published */
    int64_t ahead_ms;      /* the estimate minus the monotonic clock */
    /* The term of the leader that supplied the estimate; 0: it derives from `saved`. */
    uint64_t term;
    /* When the leader's last round arrived. */
    int64_t round_ms;
    struct gb_journal_clock saved;
    int64_t majority_offset_ms; /* add it to cluster time to get the time of most wall clocks */
};

enum gb_health_state {
    GB_HEALTH_GOOD,
    /* The node reaches no leader, or leads and reaches no majority. */
    GB_HEALTH_CUT_OFF,
    GB_HEALTH_STUCK, /* entries are waiting, but none commits */
    /* A sync does not finish. */
    GB_HEALTH_STALLED,
    GB_HEALTH_UNREADABLE, /* reads of the journal or of the data keep failing */
    GB_HEALTH_REMOVED,
    GB_HEALTH_EXCLUDED, /* the node has lost its votes or acknowledged entries */
};

struct gb_health {
    enum gb_health_state state;
    int64_t quorum_ms; /* when the node last had a leader, or led a majority */
    uint64_t commit;
    int64_t commit_ms; /* when `commit` last rose, or no entry was waiting */
    uint64_t term;     /* the last term whose leader was reported in the log output */
};

/* The state of log_gap.c: compares the latest object versions in the data store and the journal. */
struct gb_log_gap {
    /* The highest version in the store at startup. 0: the log has been applied that far, or the
     * store was cleared. */
    uint64_t stored_version;
    /* The version at the journal's end; valid if stored_version is not 0. */
    uint64_t logged_version;
    bool is_estimate; /* the entry could not be read, so logged_version is a lower bound */
};

/* The purpose of the running sync of the data store: to take a snapshot, to record the progress of
 * a received copy, or to finish that copy. A plain sync has no follow-up action, so any other is
 * cancelled by making it plain. */
enum gb_data_sync {
    GB_DATA_SYNC_NONE,
    GB_DATA_SYNC_SNAPSHOT,
    GB_DATA_SYNC_PROGRESS,
    GB_DATA_SYNC_COPY,
    GB_DATA_SYNC_PLAIN
};

struct gb_job_state {
    bool running;
    struct gb_bulk bulk;
    uint64_t seen_ended; /* bulk.ended as of `progress_ms` */
    /* When the job was last seen to advance. For a sort, when the keys were last known to need
     * none. */
    int64_t progress_ms;
};

struct gb_node {
    struct gb_node_options options;
    struct gb_view *view;
    uint64_t id;
    /* Set permanently by gb_node_check after a fatal error. The node then sends nothing. */
    bool failed;
    bool retiring;
    int64_t now_ms;
    int64_t wall_ms;
    int64_t expired_ms; /* when the deadlines of calls were last checked */
    struct gb_kv_status counts;

    struct gb_journal journal;
    bool journal_syncing;
    /* The last entry that the running sync makes durable. */
    uint64_t journal_sync_to;
    int64_t journal_sync_ms; /* when the running sync began, or else when the last one ended */
    struct gb_journal_outage journal_outage;
    struct gb_data_outage data_outage;
    uint64_t damaged_entry; /* an applied entry that is unreadable and must be trimmed; 0: none */

    struct gb_roster roster;
    struct gb_contacts contacts;
    struct gb_timeouts timeouts;
    struct gb_reports reports;
    struct gb_health health;
    struct gb_lag lag;
    struct gb_clock clock;

    struct gb_consensus *consensus;
    struct gb_kv_members members; /* the latest membership in the log, committed or not */
    uint64_t commit;
    uint64_t leader;
    int64_t leader_heard_ms;
    int64_t keepalive_sent_ms; /* when the leader was last notified that its message is arriving */

    struct gb_data data;
    struct gb_log_gap log_gap;
    /* The cluster's state as of the last applied entry. */
    struct gb_snapshot applied;
    struct gb_snapshot before_parts; /* the state before the unfinished value in data.parts */
    uint64_t bytes_since_snapshot;
    /* Grows by journal_bytes whenever a journal's worth of bytes or of entries has been applied. */
    uint64_t applied_space;
    enum gb_data_sync data_sync;
    int64_t data_sync_ms; /* when the running sync began */
    /* Becomes the journal's snapshot when a GB_DATA_SYNC_SNAPSHOT ends. */
    struct gb_snapshot next_snapshot;
    bool snapshot_requested;
    bool damaged; /* the data store needs a full copy, or is receiving one */
    /* The data store has been checked against the log, so it may be read. To become ready, the node
     * obtains the read index for `ready_read_id`, applies up to it, and compares the totals
     * (apply.c). */
    bool ready;
    uint64_t ready_read_id;
    uint64_t ready_index; /* the read index for ready_read_id; 0: not known yet */

    int64_t slice_until_us;
    struct gb_job_state jobs[GB_NODE_JOBS];
    struct gb_fetches fetches;
    struct gb_reads reads;
    struct gb_leading leading;
    struct gb_overlay overlay;
    struct gb_copy_in copy_in;
    struct gb_copy_out copy_out;
    struct gb_export copy_export;
    struct gb_backup_source backup;
    struct gb_export backup_export;
    struct gb_repair repair;

    struct gb_calls waiting;   /* writes that are not evaluated or forwarded yet */
    struct gb_calls urgent;    /* likewise administrative calls and parts, which go first */
    struct gb_calls uploads;   /* uploads of long values that wait for the current one to end */
    struct gb_calls proposed;  /* calls that wait for their entry to be applied, in index order */
    struct gb_calls forwarded; /* calls that wait for the leader's response, in id order */
    struct gb_calls pending;   /* administrative calls that wait for a transfer or a snapshot */
    uint64_t next_id;      /* for forwarded calls, copies, repairs and backups; starts at random */
    uint64_t remote_bytes; /* memory charged for calls that other nodes have forwarded here */
    uint64_t remote_short_bytes; /* the part of it for short calls */

    struct gb_call_scratch scratch;
    struct gb_outbuf body; /* scratch buffer, mostly for the body of an outgoing message */
};

#endif
