/* The state of a node. All of it belongs to one thread. */
#ifndef GB_CLUSTER_NODE_STATE_H
#define GB_CLUSTER_NODE_STATE_H

#include "cluster/node/contact_state.h"
#include "cluster/node/copy_state.h"
#include "cluster/node/leader_state.h"
#include "cluster/node/node.h"
#include "cluster/node/outage_state.h"
#include "cluster/node/repair_state.h"
#include "cluster/node/slice_state.h"
#include "cluster/store/data.h"
#include "cluster/store/journal.h"
#include "cluster/store/overlay.h"
#include "cluster/store/roster.h"

#define GB_READ_ROUNDS 8u

/* Tickets number the rounds of a leader and the questions of a follower. */
struct gb_reads {
    uint64_t first; /* of this process; random */
    uint64_t next;
    uint64_t wanted;    /* the highest that somebody waits for */
    uint64_t confirmed; /* as the leader, in this term; 0: none */
    uint64_t answered;  /* the highest with a read index */
    int64_t sent_ms[GB_READ_ROUNDS];
    uint64_t lease_from;       /* earlier rounds give no lease */
    int64_t promised_until_ms; /* no vote and no campaign before */
    uint64_t promised_term;
    struct gb_calls unconfirmed; /* by ticket */
    struct gb_calls unapplied;   /* wait for their index, version or readiness */
};

/* This node's estimate of cluster time. */
struct gb_clock {
    int64_t ahead_ms; /* of the monotonic clock */
    uint64_t term;    /* whose leader this process took it from; 0: it comes from `saved` */
    int64_t heard_ms;
    struct gb_journal_clock saved;
    int64_t majority_offset_ms; /* turns cluster time into the time of most wall clocks */
};

enum gb_health_state {
    GB_HEALTH_GOOD,
    GB_HEALTH_CUT_OFF,
    GB_HEALTH_STUCK, /* entries wait, and none commits */
    GB_HEALTH_STALLED,
    GB_HEALTH_UNREADABLE, /* reads of the journal or of the data keep failing */
    GB_HEALTH_REMOVED,
    GB_HEALTH_EXCLUDED, /* it has forgotten votes or entries */
};

struct gb_health {
    enum gb_health_state state;
    int64_t quorum_ms; /* when it last had a leader, or led a majority */
    uint64_t commit;
    int64_t commit_ms; /* when that last rose, or no entry waited */
    uint64_t term;     /* whose leader has been logged */
};

struct gb_evidence {
    uint64_t
        stored_version; /* the highest in the store at the start; 0: applied or cleared since */
    uint64_t logged_version; /* at the end of the journal, while the former is not 0 */
    bool is_estimate;        /* that entry could not be read, so it may be higher */
};

enum gb_data_sync { GB_DATA_SYNC_NONE, GB_DATA_SYNC_FLOOR, GB_DATA_SYNC_COPY, GB_DATA_SYNC_VOID };

struct gb_node {
    struct gb_node_options options;
    struct gb_view *view;
    uint64_t id;
    bool failed;
    bool retiring;
    int64_t now_ms;
    int64_t wall_ms;
    int64_t expired_ms; /* when deadlines were last looked at */
    struct gb_kv_status counts;

    struct gb_journal journal;
    bool journal_syncing;
    uint64_t journal_sync_to;
    int64_t journal_sync_ms; /* when it began; between two, when the last one ended */
    struct gb_journal_outage outage;
    struct gb_data_outage data_outage;
    uint64_t damaged_entry; /* an applied one; the journal is to begin after it */

    struct gb_roster roster;
    struct gb_contacts contacts;
    struct gb_reports reports;
    struct gb_health health;
    struct gb_clock clock;

    struct gb_consensus *consensus;
    struct gb_kv_members members; /* the latest in the log, committed or not */
    uint64_t commit;
    uint64_t leader;
    int64_t leader_heard_ms;
    int64_t leader_assured_ms; /* when it was last told that a long message is arriving */

    struct gb_data data;
    struct gb_evidence evidence;
    struct gb_snapshot applied;
    struct gb_snapshot before_parts; /* while data.parts has a writer */
    uint64_t unfloored_bytes;
    enum gb_data_sync data_sync;
    int64_t data_sync_ms; /* when it began */
    struct gb_snapshot next_floor;
    bool floor_asked;
    bool damaged; /* the store needs a copy, or is receiving one */
    bool ready;
    uint64_t ready_ticket;
    uint64_t ready_index; /* 0: not known yet */

    struct gb_slices slices;
    struct gb_reads reads;
    struct gb_leading leading;
    struct gb_overlay overlay;
    struct gb_copying copying;
    struct gb_copy_out copy_out;
    struct gb_backing backing;
    struct gb_repair repair;

    struct gb_calls waiting;   /* writes, not decided or forwarded yet */
    struct gb_calls urgent;    /* the same for administration and parts, which go first */
    struct gb_calls uploads;   /* long values that wait for their turn */
    struct gb_calls decided;   /* by index */
    struct gb_calls forwarded; /* by id */
    struct gb_calls pending;   /* administration that waits for a transfer or a floor */
    uint64_t next_id;          /* of forwarded calls and copies; random at first */
    uint64_t guest_bytes;      /* of calls from other nodes */

    struct gb_call_scratch scratch;
    struct gb_outbuf body; /* of a message being built */
};

#endif
