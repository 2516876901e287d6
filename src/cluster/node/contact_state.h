/* A node's knowledge of the other nodes, in any role. Only the node's thread uses it. */
#ifndef GB_CLUSTER_CONTACT_STATE_H
#define GB_CLUSTER_CONTACT_STATE_H

#include "cluster/wire/message.h"

#define GB_CONTACTS_MAX (2 * GB_KV_MEMBERS_MAX)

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

#endif
