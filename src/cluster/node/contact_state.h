/* A node's knowledge of the other nodes, in any role. Only the node's thread uses it. */
#ifndef GB_CLUSTER_CONTACT_STATE_H
#define GB_CLUSTER_CONTACT_STATE_H

#include "cluster/wire/message.h"

#define GB_CONTACTS_MAX (2 * GB_KV_MEMBERS_MAX)

enum gb_contact_state {
    GB_CONTACT_GOOD,
    GB_CONTACT_SILENT,    /* connected, but sends nothing */
    GB_CONTACT_RECREATED, /* another incarnation is known under its id */
    GB_CONTACT_WITHDRAWN, /* reports that it has lost entries or votes, and takes no part */
};

/* Whether a sender with the id of a removed member is known to belong to this cluster. */
enum gb_contact_origin {
    GB_CONTACT_UNPROVEN,
    GB_CONTACT_PROVEN, /* this process has seen it as a member, or it knows of its removal */
};

/* The nodes that this process has heard from. */
struct gb_contacts {
    struct gb_contact {
        struct gb_sender sender; /* id 0: unused */
        int64_t heard_ms;
        enum gb_contact_state state;
        enum gb_contact_origin origin;
    } list[GB_CONTACTS_MAX];
    int64_t send_at_ms;
    /* A peer has reported that this node is not a member as of the entry with this index and term.
     * 0: no such report. */
    uint64_t removed_at;
    uint64_t removed_term;
};

/* The members' election timeouts, and the length of this node's promises (timeouts.c). */
struct gb_timeouts {
    /* Among this node and the members that it has heard from. */
    uint32_t shortest_ms;
    uint32_t longest_ms;
    int64_t started_ms;
    uint32_t previous_ms; /* the length that was recorded at the start; 0: none */
    uint32_t recorded_ms;
};

/* The latest report from each other member (reports.c). */
struct gb_reports {
    struct gb_member_report {
        uint64_t id; /* 0: unused */
        int64_t heard_ms;
        uint64_t heard_space; /* the node's applied_space at that time */
        bool ready;
        uint64_t last_index;
        uint64_t resume_index; /* the highest that the member has reported (retain.c) */
        uint64_t lag; /* committed entries that the member lacked when the report arrived */
        struct gb_quota offered;
        struct gb_message_reach reach;
    } list[GB_KV_MEMBERS_MAX];
    uint64_t unheard_index; /* the last entry that a member without a report may have */
    struct gb_message_reach own_reach;
    int64_t send_at_ms;
    uint64_t sent_space;
    bool sent_ready;
};

#endif
