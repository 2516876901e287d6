/*
 * The members of a cluster: their addresses, the administrative requests that change them, and
 * their health. kv.h includes this header.
 *
 * Threads: pure functions, any thread. Nothing is allocated.
 */
#ifndef GB_PROTO_KV_MEMBER_H
#define GB_PROTO_KV_MEMBER_H

#include <stdint.h>

#define GB_KV_MEMBERS_MAX 9u
#define GB_KV_ADDRESS_MAX 128u /* including the terminating NUL */

struct gb_kv_member {
    uint64_t id; /* 1 to INT32_MAX */
    bool voter;
    char peer[GB_KV_ADDRESS_MAX]; /* HOST:PORT */
    char grpc[GB_KV_ADDRESS_MAX]; /* HOST:PORT as clients reach it; may be empty */
};

struct gb_kv_members {
    unsigned count;
    struct gb_kv_member list[GB_KV_MEMBERS_MAX];
};

/* Parses "ID=PEER_HOST:PORT[,GRPC_HOST:PORT]" and makes the member a voter. Returns GOBLIN_OK or
 * -EINVAL. */
int gb_kv_member_parse(struct gb_kv_member *member, const char *text);
/* Checks that the two addresses of `member` differ from each other, and from the addresses of all
 * `members` with another id. Returns a message that describes the conflict, or NULL. */
const char *gb_kv_member_conflict(const struct gb_kv_member *member,
                                  const struct gb_kv_members *members);
#define GB_KV_MEMBER_TEXT (2 * GB_KV_ADDRESS_MAX + 24)
/* Writes the form that gb_kv_member_parse reads. */
void gb_kv_member_format(char text[GB_KV_MEMBER_TEXT], const struct gb_kv_member *member);

enum gb_kv_admin_kind {
    GB_KV_ADMIN_ADD,     /* add `member` as a standby */
    GB_KV_ADMIN_PROMOTE, /* this and the next two act on `member.id` */
    GB_KV_ADMIN_DEMOTE,
    GB_KV_ADMIN_REMOVE,
    GB_KV_ADMIN_TRANSFER, /* transfer leadership to `member.id`; 0: to any ready voter */
    GB_KV_ADMIN_SNAPSHOT, /* sync this node's data, so that its journal can be trimmed */
    /* Get a backup page from this node: the first, or the one `member.id` names. */
    GB_KV_ADMIN_BACKUP,
    GB_KV_ADMIN_READDRESS, /* change the addresses of `member.id` to those in `member` */
};

/* An administrative request. */
struct gb_kv_admin {
    enum gb_kv_admin_kind kind;
    struct gb_kv_member member;
};

static inline bool gb_kv_admin_has_addresses(enum gb_kv_admin_kind kind)
{
    return kind == GB_KV_ADMIN_ADD || kind == GB_KV_ADMIN_READDRESS;
}

enum gb_kv_health {
    GB_KV_HEALTH_UNKNOWN, /* connected, but runs a release that reports only to the leader */
    GB_KV_HEALTH_GOOD,
    GB_KV_HEALTH_NOT_READY,
    GB_KV_HEALTH_UNREACHABLE,
    /* Removed from the cluster, created again or rolled back. */
    GB_KV_HEALTH_WITHDRAWN,
    GB_KV_HEALTH_MISADDRESSED, /* ready, but does not listen at an address recorded for it */
};

enum gb_kv_misplaced { GB_KV_MISPLACED_PEER = 1u << 0, GB_KV_MISPLACED_GRPC = 1u << 1 };

/* The problems that a member has found with the addresses in the member list. All zero means
 * none. */
struct gb_kv_reach {
    unsigned misplaced; /* enum gb_kv_misplaced: own addresses at which it does not listen */
    unsigned unreached_count;
    uint32_t unreached[GB_KV_MEMBERS_MAX]; /* ids of members whose peer address it cannot reach */
};

/* The reason why a new node does not yet take part in founding its cluster. */
struct gb_kv_wait {
    enum gb_kv_wait_cause {
        GB_KV_WAIT_NONE,
        /* The member has not responded. */
        GB_KV_WAIT_RESPONSE,
        GB_KV_WAIT_OTHER_CLUSTER, /* the member belongs to another cluster of the same name */
    } cause;
    uint64_t id; /* the member that the node waits for */
};

/* The status of a member, as seen by one node. */
struct gb_kv_member_status {
    enum gb_kv_health health;
    bool has_lag;
    uint64_t lag; /* committed entries that the member lacks; valid if has_lag */
    /* The largest quota that the member could hold; 0: unknown. */
    uint64_t capacity_keys;
    uint64_t capacity_bytes;
    struct gb_kv_reach reach;
    /* Where it serves Redis clients, as HOST:PORT[/TLS_PORT][+PORT[/TLS_PORT]]; empty: nowhere, or
     * unknown. An empty host is that of its peer address. The ports after the plus are those of its
     * Sentinel listeners; release 0.6 ignores them. */
    char redis[GB_KV_ADDRESS_MAX];
};

#endif
