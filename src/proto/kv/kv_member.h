/*
 * The members of a cluster: their addresses, the administrative requests that change them, and
 * their health. kv.h includes this header.
 *
 * Threads: pure functions, any thread. Nothing is allocated.
 */
#ifndef GB_PROTO_KV_MEMBER_H
#define GB_PROTO_KV_MEMBER_H

#include <stdbool.h>
#include <stdint.h>

#define GB_KV_MEMBERS_MAX 9u
#define GB_KV_ADDRESS_MAX 128u /* with its terminator */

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

/* "ID=PEER_HOST:PORT[,GRPC_HOST:PORT]", as a voter. GOBLIN_OK or -EINVAL. */
int gb_kv_member_parse(struct gb_kv_member *member, const char *text);
/* Why `member` cannot have its addresses beside the other ids in `members`, or NULL. */
const char *gb_kv_member_conflict(const struct gb_kv_member *member,
                                  const struct gb_kv_members *members);
#define GB_KV_MEMBER_TEXT (2 * GB_KV_ADDRESS_MAX + 24)
void gb_kv_member_format(char text[GB_KV_MEMBER_TEXT], const struct gb_kv_member *member);

enum gb_kv_admin_kind {
    GB_KV_ADMIN_ADD,     /* `member`, as a standby */
    GB_KV_ADMIN_PROMOTE, /* this and the next two: `member.id` */
    GB_KV_ADMIN_DEMOTE,
    GB_KV_ADMIN_REMOVE,
    GB_KV_ADMIN_TRANSFER,  /* leadership, to `member.id`; 0: to any ready voter */
    GB_KV_ADMIN_FLOOR,     /* this node syncs its data, so that its journal can be trimmed */
    GB_KV_ADMIN_BACKUP,    /* a page from this node: the first, or the one `member.id` names */
    GB_KV_ADMIN_READDRESS, /* the member with that id gets the addresses of `member` */
};

struct gb_kv_admin {
    enum gb_kv_admin_kind kind;
    struct gb_kv_member member;
};

static inline bool gb_kv_admin_has_addresses(enum gb_kv_admin_kind kind)
{
    return kind == GB_KV_ADMIN_ADD || kind == GB_KV_ADMIN_READDRESS;
}

enum gb_kv_health {
    GB_KV_HEALTH_UNKNOWN, /* it is connected, but of a release that tells only the leader */
    GB_KV_HEALTH_GOOD,
    GB_KV_HEALTH_NOT_READY,
    GB_KV_HEALTH_UNREACHABLE,
    GB_KV_HEALTH_WITHDRAWN,
    GB_KV_HEALTH_MISADDRESSED, /* it is ready, but does not listen at a recorded address */
};

enum gb_kv_misplaced { GB_KV_MISPLACED_PEER = 1u << 0, GB_KV_MISPLACED_GRPC = 1u << 1 };

/* What a member has found wrong with the recorded addresses. All zero: nothing. */
struct gb_kv_reach {
    unsigned misplaced; /* enum gb_kv_misplaced: its own, at which it does not listen */
    unsigned unreached_count;
    uint32_t
        unreached[GB_KV_MEMBERS_MAX]; /* members that it does not reach at their peer address */
};

/* Why a new node does not help to found its cluster. */
struct gb_kv_wait {
    enum gb_kv_wait_cause {
        GB_KV_WAIT_NONE,
        GB_KV_WAIT_ANSWER,
        GB_KV_WAIT_RIVAL, /* the member belongs to another cluster of the same name */
    } cause;
    uint64_t id; /* of the member that it waits for */
};

/* A member as one node sees it. */
struct gb_kv_sighting {
    enum gb_kv_health health;
    bool has_lag;
    uint64_t lag; /* committed entries that it lacks */
    /* The quota that it could hold; 0: unknown. */
    uint64_t capacity_keys;
    uint64_t capacity_bytes;
    struct gb_kv_reach reach;
};

#endif
