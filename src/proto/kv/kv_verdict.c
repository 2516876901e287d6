/* Derives the health summary of a node from its status: see kv_verdict.h. */
#include "proto/kv/kv_verdict.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* A cluster counts as degraded once it uses this share of a quota. */
#define FULL_PERCENT 95u

const char *gb_kv_verdict_health_name(enum gb_kv_health health)
{
    static const char *const names[] = {
        [GB_KV_HEALTH_UNKNOWN] = "unknown",     [GB_KV_HEALTH_GOOD] = "healthy",
        [GB_KV_HEALTH_NOT_READY] = "not ready", [GB_KV_HEALTH_UNREACHABLE] = "unreachable",
        [GB_KV_HEALTH_WITHDRAWN] = "withdrawn", [GB_KV_HEALTH_MISADDRESSED] = "misaddressed",
    };
    return names[health];
}

static void add_reason(struct gb_kv_verdict *verdict, const char *text)
{
    size_t len = strlen(verdict->reason);
    (void)snprintf(verdict->reason + len, sizeof(verdict->reason) - len, "%s%s",
                   len > 0 ? "; " : "", text);
}

/* Returns the reason why this node cannot serve, or NULL if it can. */
static const char *own_problem(const struct gb_kv_status *status)
{
    if (status->withdrawn != 0) {
        return "this node was removed, created again or rolled back";
    }
    if (status->stalled != 0) {
        return "this node's disk does not answer";
    }
    if (status->leader == 0) {
        return status->members.count == 0 ? "this node has not been added to the cluster"
                                          : "this node reaches no leader with a working majority";
    }
    if (status->copying != 0) {
        return "this node awaits or is receiving a copy of the data";
    }
    return status->ready ? NULL : "this node is catching up";
}

static void add_wait_reason(struct gb_kv_verdict *verdict, const struct gb_kv_wait *wait)
{
    char text[128];
    if (wait->cause != GB_KV_WAIT_NONE) {
        (void)snprintf(
            text, sizeof(text), "this node founds no cluster while node %" PRIu64 " %s", wait->id,
            wait->cause == GB_KV_WAIT_OTHER_CLUSTER ? "belongs to another one of this name"
                                                    : "has not answered");
        add_reason(verdict, text);
    }
}

/* Returns whether the verdict names member `id` anyway because of its health, or `id` is not a
 * member. Either way, failures to reach it need no mention. */
static bool is_named_already(const struct gb_kv_status *status, uint64_t id)
{
    for (unsigned i = 0; i < status->members.count; i++) {
        enum gb_kv_health health = status->member_status[i].health;
        if (status->members.list[i].id == id) {
            return health != GB_KV_HEALTH_GOOD && health != GB_KV_HEALTH_UNKNOWN;
        }
    }
    return true;
}

static const char *misplaced_name(unsigned misplaced)
{
    if (misplaced == GB_KV_MISPLACED_PEER) {
        return "peer address";
    }
    return misplaced == GB_KV_MISPLACED_GRPC ? "gRPC address" : "addresses";
}

/* Adds the address problems that the member at position `i` has reported. Returns whether it added
 * any. */
static bool add_address_reasons(struct gb_kv_verdict *verdict, const struct gb_kv_status *status,
                                unsigned i)
{
    const struct gb_kv_reach *reach = &status->member_status[i].reach;
    uint64_t id = status->members.list[i].id;
    bool has_problem = status->member_status[i].health == GB_KV_HEALTH_MISADDRESSED;
    char text[96];
    if (has_problem && reach->misplaced == GB_KV_MISPLACED_GRPC &&
        status->members.list[i].grpc[0] == '\0') {
        (void)snprintf(text, sizeof(text), "node %" PRIu64 " has no recorded gRPC address", id);
        add_reason(verdict, text);
    } else if (has_problem) {
        (void)snprintf(text, sizeof(text), "node %" PRIu64 " does not listen at its recorded %s",
                       id, misplaced_name(reach->misplaced));
        add_reason(verdict, text);
    }
    for (unsigned j = 0; j < reach->unreached_count; j++) {
        if (!is_named_already(status, reach->unreached[j])) {
            (void)snprintf(text, sizeof(text),
                           "node %" PRIu64 " does not reach node %" PRIu32 " at its peer address",
                           id, reach->unreached[j]);
            add_reason(verdict, text);
            has_problem = true;
        }
    }
    return has_problem;
}

/* Adds a reason for each other member that is not healthy, and for all address problems. Returns
 * whether any member is known to have a problem; unknown health does not count. */
static bool add_member_reasons(struct gb_kv_verdict *verdict, const struct gb_kv_status *status)
{
    bool has_problem = false;
    for (unsigned i = 0; i < status->members.count; i++) {
        enum gb_kv_health health = status->member_status[i].health;
        uint64_t id = status->members.list[i].id;
        char text[64];
        if (health == GB_KV_HEALTH_GOOD || health == GB_KV_HEALTH_MISADDRESSED) {
            if (add_address_reasons(verdict, status, i)) {
                has_problem = true;
            }
        } else if (id != status->id) {
            bool known = health != GB_KV_HEALTH_UNKNOWN;
            (void)snprintf(text, sizeof(text), "node %" PRIu64 " is %s", id,
                           known ? gb_kv_verdict_health_name(health)
                                 : "older and reports only to the leader");
            add_reason(verdict, text);
            if (known) {
                has_problem = true;
            }
        }
    }
    return has_problem;
}

static bool is_nearly_full(uint64_t used, uint64_t quota)
{
    return quota != 0 && used >= quota / 100 * FULL_PERCENT;
}

void gb_kv_verdict_from_status(struct gb_kv_verdict *verdict, const struct gb_kv_status *status)
{
    const char *own = own_problem(status);
    bool full = is_nearly_full(status->keys, status->quota_keys) ||
                is_nearly_full(status->bytes, status->quota_bytes) ||
                is_nearly_full(status->key_bytes, status->quota_key_bytes);
    verdict->reason[0] = '\0';
    if (own != NULL) {
        add_reason(verdict, own);
    }
    add_wait_reason(verdict, &status->wait);
    bool has_problem = status->stalled == 0 && add_member_reasons(verdict, status);
    if (full) {
        add_reason(verdict, "the quota is nearly used up");
    }
    if (status->refusing != 0) {
        add_reason(verdict, "this node refuses connections or watches");
    }
    if (status->leader == 0) {
        verdict->word = "no quorum";
    } else if (own != NULL || has_problem || full || status->refusing != 0) {
        verdict->word = "degraded";
    } else {
        verdict->word = "healthy";
    }
}
