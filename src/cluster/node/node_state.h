/* The state of a node. All of it belongs to one thread. */
#ifndef GB_CLUSTER_NODE_STATE_H
#define GB_CLUSTER_NODE_STATE_H

#include "cluster/node/node.h"
#include "cluster/node/outage_state.h"
#include "cluster/node/repair_state.h"
#include "cluster/node/slice_state.h"
#include "cluster/store/data.h"
#include "cluster/store/journal.h"
#include "cluster/store/overlay.h"
#include "cluster/store/roster.h"

#define GB_PEER_ASKS    4u
#define GB_CONTACTS_MAX (2 * GB_KV_MEMBERS_MAX)

/* What a leader knows of another member, in its own term. */
struct gb_peer {
    uint64_t id;

    /* replicate.c: entries that the core has ordered sent. They are read when the peer has room. */
    bool has_append;
    uint64_t previous;
    uint64_t previous_term;
    uint64_t send_to;
    uint64_t commit_sent;
    uint64_t sent_from; /* the entries after this one, up to `sent_to`, are on their way */
    uint64_t sent_to;
    uint64_t sent_ticket; /* the first round after the first of them */

    /* read.c */
    uint64_t confirmed; /* the highest ticket */
    int64_t heard_ms;
    int64_t wall_ahead_ms; /* its wall clock less our monotonic one */
    int64_t time_ahead_ms; /* the same for its estimate of cluster time */
    bool ready;
    struct gb_peer_ask {
        uint64_t theirs; /* tickets */
        uint64_t ours;
    } asks[GB_PEER_ASKS];
    unsigned ask_count;
};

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

/* The long value whose parts a leader is logging. */
struct gb_parts {
    uint64_t upload; /* 0: none */
    uint64_t offset;
    uint64_t size;
    uint64_t from;       /* the node that forwards it; 0: none */
    uint64_t indexes[2]; /* of its last part but one, and of its last */
    int64_t heard_ms;
    uint64_t first_index; /* 0: the log has no unfinished value */
    uint64_t log_bytes;   /* of all entries since */
};

struct gb_leading {
    uint64_t term;         /* 0: this node does not lead */
    uint64_t first_ticket; /* of this term */
    int64_t since_ms;
    uint64_t time_term; /* of the last entry before its own that tells the time */
    uint64_t barrier;
    uint64_t first_stamp;     /* its first entry of effects; 0: none yet */
    struct gb_state state;    /* after all decisions; valid once `deciding` */
    struct gb_totals answers; /* of its totals, those of stored answers */
    bool deciding;
    int64_t stamped_ms; /* when the last entry of effects was closed */
    int64_t refused_ms; /* when the quota last refused a write */
    int64_t sweep_at_ms;
    uint64_t sweep_cursor;
    struct gb_outbuf open; /* the entry after the journal's last; empty: none */
    uint64_t window_bytes; /* of entries closed and not applied */
    struct gb_parts parts;
    uint64_t quota_index; /* of the last quota that it has logged */
    uint64_t handing_to;
    int64_t handing_until_ms;
    bool transferred; /* it has told a node to take over, and uses no lease any more */
    struct gb_peer peers[GB_KV_MEMBERS_MAX];
    unsigned peer_count;
};

/* The copy that this node receives. */
struct gb_copying {
    uint64_t id; /* 0: none is asked for */
    uint64_t source;
    uint64_t walk_id;
    uint64_t chunks;
    uint64_t index; /* no key that has arrived is older than this entry */
    uint64_t unsynced_bytes;
    int64_t progress_ms;
    bool complete;          /* all chunks are there; the store is being synced */
    uint64_t valid_through; /* a fresh copy serves any floor up to this index; 0: none is fresh */
    int64_t asked_ms;
    uint64_t offered_index;   /* a floor that the log does not reach, */
    int64_t offered_until_ms; /* and until when the leader is taken to need it */
};

/* The copy that this node sends. */
struct gb_copy_out {
    uint64_t to; /* 0: nobody */
    uint64_t id;
    uint64_t walk_id;
    bool logged;          /* the chunks have the log's effects, */
    uint64_t index;       /* up to this entry; else the walk began after it */
    uint64_t floor_index; /* at the last chunk */
    uint64_t sent;
    uint64_t acknowledged;
    uint64_t window; /* of chunks in flight */
    uint64_t match;
    int64_t progress_ms;
    int64_t offered_ms;
    int64_t paused_until_ms; /* after a failed read */
    bool takes_damage;       /* the receiver can store an object as damaged */
    struct gb_walk walk;
};

/* This node's estimate of cluster time. */
struct gb_clock {
    int64_t ahead_ms; /* of the monotonic clock */
    uint64_t term;    /* whose leader this process took it from; 0: it comes from `saved` */
    int64_t heard_ms;
    struct gb_journal_clock saved;
    int64_t majority_offset_ms; /* turns cluster time into the time of most wall clocks */
};

enum gb_contact_state {
    GB_CONTACT_GOOD,
    GB_CONTACT_SILENT,    /* it is connected and sends nothing */
    GB_CONTACT_STRANGER,  /* another incarnation is known under its id */
    GB_CONTACT_WITHDRAWN, /* it says that it takes no part */
};

/* Whether a sender with the id of a removed member is known to be of this cluster. */
enum gb_contact_origin {
    GB_CONTACT_UNPROVEN,
    GB_CONTACT_PROVEN, /* this process has heard it as a member, or it knows of its removal */
};

/* The nodes that this process has heard from. */
struct gb_contacts {
    struct gb_contact {
        struct gb_sender sender; /* id 0: unused */
        int64_t heard_ms;
        enum gb_contact_state state;
        enum gb_contact_origin origin;
    } list[GB_CONTACTS_MAX];
    int64_t tell_at_ms;
    uint64_t removed_at;   /* an entry as of which a peer says that this node is no member, */
    uint64_t removed_term; /* and its term */
};

/* What the other members have last said of themselves. */
struct gb_reports {
    struct gb_report {
        uint64_t id; /* 0: unused */
        int64_t heard_ms;
        bool ready;
        uint64_t last_index;
        uint64_t lag; /* when it arrived */
        struct gb_quota offered;
        struct gb_message_reach reach;
    } list[GB_KV_MEMBERS_MAX];
    struct gb_message_reach own_reach;
    int64_t tell_at_ms;
    bool told_ready;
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

/* The backup that is being served; a new one replaces it. */
struct gb_backing {
    uint64_t id;    /* 0: none */
    uint64_t epoch; /* of the view */
    uint64_t pages;
    uint64_t index;           /* of the last entry that a page had */
    struct gb_outbuf omitted; /* sized keys whose values are lost */
    struct gb_walk walk;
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
