/* The verdict on a status. */
#include "proto/kv/kv_verdict.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define FULL_PERCENT 95u

const char *gb_kv_verdict_health_name(enum gb_kv_health health)
{
    static const char *const names[] = {
        [GB_KV_HEALTH_UNKNOWN] = "unknown",     [GB_KV_HEALTH_GOOD] = "healthy",
        [GB_KV_HEALTH_NOT_READY] = "not ready", [GB_KV_HEALTH_UNREACHABLE] = "unreachable",
        [GB_KV_HEALTH_WITHDRAWN] = "withdrawn",
    };
    return names[health];
}

static void add_reason(struct gb_kv_verdict *verdict, const char *text)
{
    size_t len = strlen(verdict->reason);
    (void)snprintf(verdict->reason + len, sizeof(verdict->reason) - len, "%s%s",
                   len > 0 ? "; " : "", text);
}

/* Why this node cannot serve, or NULL. */
static const char *own_trouble(const struct gb_kv_status *status)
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
        return "this node is receiving a copy of the data";
    }
    return status->ready ? NULL : "this node is catching up";
}

/* Returns whether a member is known to be in trouble. */
static bool add_members(struct gb_kv_verdict *verdict, const struct gb_kv_status *status)
{
    bool troubled = false;
    for (unsigned i = 0; i < status->members.count; i++) {
        enum gb_kv_health health = status->sightings[i].health;
        uint64_t id = status->members.list[i].id;
        char text[64];
        if (id != status->id && health != GB_KV_HEALTH_GOOD) {
            bool known = health != GB_KV_HEALTH_UNKNOWN;
            (void)snprintf(text, sizeof(text), "node %" PRIu64 " is %s", id,
                           known ? gb_kv_verdict_health_name(health)
                                 : "older and reports only to the leader");
            add_reason(verdict, text);
            troubled |= known;
        }
    }
    return troubled;
}

static bool is_full(uint64_t used, uint64_t quota)
{
    return quota != 0 && used >= quota / 100 * FULL_PERCENT;
}

void gb_kv_verdict_reach(struct gb_kv_verdict *verdict, const struct gb_kv_status *status)
{
    const char *own = own_trouble(status);
    bool full = is_full(status->keys, status->quota_keys) ||
                is_full(status->bytes, status->quota_bytes) ||
                is_full(status->key_bytes, status->quota_key_bytes);
    verdict->reason[0] = '\0';
    if (own != NULL) {
        add_reason(verdict, own);
    }
    bool troubled = status->stalled == 0 && add_members(verdict, status);
    if (full) {
        add_reason(verdict, "the quota is nearly used up");
    }
    verdict->word = status->leader == 0               ? "no quorum"
                    : own != NULL || troubled || full ? "degraded"
                                                      : "healthy";
}
