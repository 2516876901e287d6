/*
 * Exchanges reports between members. Each member periodically reports to all others whether it is
 * ready, how long its log is, the quota that it can hold, its Redis address, and the recorded
 * addresses that do not work. So any node can describe the cluster, and the leader knows when the
 * quota can rise. Reports are repeated, so their loss is harmless.
 */
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "cluster/node/consensus.h"

/* The number of reports per election timeout, and the election timeouts for which one is
 * current. */
#define REPORTS_PER_ELECTION 2
#define CURRENT_ELECTIONS    2
/* A busy cluster reports more often, so that its journals still reach the reported entries. */
#define REPORTS_PER_JOURNAL  16u
#define UNCERTAIN_ENTRIES    512u

/* Returns the position of a member's report, or -1. */
static int find_report(const struct gb_node *node, uint64_t id)
{
    for (int i = 0; i < (int)GB_KV_MEMBERS_MAX; i++) {
        if (node->reports.list[i].id == id) {
            return i;
        }
    }
    return -1;
}

static bool is_connected(const struct gb_node *node, uint64_t id)
{
    return node->options.host.is_connected(node->options.host.arg, id);
}

static uint64_t lag_behind(const struct gb_node *node, uint64_t index)
{
    return node->commit - gb_min(index, node->commit);
}

void gb_reports_on_greeting(struct gb_node *node, uint64_t id)
{
    int at = find_report(node, id);
    node->reports.send_at_ms = 0;
    if (at >= 0) {
        node->reports.list[at].offered = (struct gb_quota){0, 0};
    }
}

/* Releases before 0.5 report no resume index. Their last entries may be unsynced or uncommitted. */
static uint64_t resume_index_of(const struct gb_message *report)
{
    return report->resume_index != 0 ? report->resume_index
                                     : report->index - gb_min(report->index, UNCERTAIN_ENTRIES);
}

void gb_reports_receive(struct gb_node *node, uint64_t from, const struct gb_message *message)
{
    if (gb_effect_find_member(&node->members, from) == NULL) {
        return;
    }
    int at = find_report(node, from);
    /* A restarted member reports its snapshot until it learns the commit index again. */
    uint64_t resume_index =
        gb_max(at >= 0 ? node->reports.list[at].resume_index : 0, resume_index_of(message));
    /* Take a slot that belongs to no member. There is one, because this node needs none for
     * itself. */
    for (int i = 0; at < 0; i++) {
        GB_DEV_ASSERT(i < (int)GB_KV_MEMBERS_MAX);
        at = gb_effect_find_member(&node->members, node->reports.list[i].id) == NULL ? i : -1;
    }
    node->reports.list[at] = (struct gb_member_report){
        .id = from,
        .heard_ms = node->now_ms,
        .heard_space = node->applied_space,
        .ready = (message->flags & GB_MESSAGE_READY) != 0,
        .last_index = message->index,
        .resume_index = resume_index,
        .lag = lag_behind(node, message->index),
        .offered = {.keys = message->step, .bytes = message->hint},
    };
    struct gb_inbuf in = gb_codec_reader(message->body);
    gb_message_get_reach(&in, &node->reports.list[at].reach);
}

static bool is_unreached(const struct gb_kv_reach *reach, uint64_t id)
{
    for (unsigned i = 0; i < reach->unreached_count; i++) {
        if (reach->unreached[i] == id) {
            return true;
        }
    }
    return false;
}

/* A connection is not enough: a member that has been met counts as unreached unless it has a
 * current report. */
void gb_node_set_reach(struct gb_node *node, const struct gb_kv_reach *reach)
{
    struct gb_message_reach *own = &node->reports.own_reach;
    struct gb_kv_reach found = {.misplaced = reach->misplaced};
    for (unsigned i = 0; i < node->members.count; i++) {
        uint64_t id = node->members.list[i].id;
        if (id != node->id && (is_unreached(reach, id) || (gb_contacts_has_met(node, id) &&
                                                           gb_reports_current(node, id) == NULL))) {
            found.unreached[found.unreached_count++] = (uint32_t)id;
        }
    }
    if (own->members_index != node->applied.members_index ||
        memcmp(&own->found, &found, sizeof(found)) != 0) {
        own->members_index = node->applied.members_index;
        own->found = found;
        node->reports.send_at_ms = 0;
    }
}

void gb_node_announce(struct gb_node *node, const char redis[GB_KV_ADDRESS_MAX])
{
    if (strcmp(node->reports.own_reach.redis, redis) != 0) {
        memcpy(node->reports.own_reach.redis, redis, GB_KV_ADDRESS_MAX);
        node->reports.send_at_ms = 0;
    }
}

/* After its copy, a node continues from the snapshot on offer, which is older than the copy. */
static uint64_t own_resume_index(const struct gb_node *node)
{
    const struct gb_copy_in *copy = &node->copy_in;
    return gb_max(gb_min(node->commit, node->journal.synced),
                  gb_min(copy->saved.index, copy->offered_index));
}

void gb_reports_tick(struct gb_node *node)
{
    struct gb_reports *reports = &node->reports;
    bool ready = gb_lag_can_serve(node) && gb_node_has_live_leader(node);
    if (node->now_ms < reports->send_at_ms && ready == reports->sent_ready &&
        node->applied_space - reports->sent_space <
            node->options.journal_bytes / REPORTS_PER_JOURNAL) {
        return;
    }
    reports->send_at_ms = node->now_ms + node->options.election_ms / REPORTS_PER_ELECTION;
    reports->sent_ready = ready;
    reports->sent_space = node->applied_space;
    reports->own_reach.election_ms = node->options.election_ms;
    struct gb_message message = {.type = GB_MESSAGE_REPORT,
                                 .flags = ready ? GB_MESSAGE_READY : 0u,
                                 .resume_index = own_resume_index(node),
                                 .index = node->journal.last,
                                 .step = node->options.offered.keys,
                                 .hint = node->options.offered.bytes};
    for (unsigned i = 0; i < node->members.count; i++) {
        uint64_t id = node->members.list[i].id;
        gb_codec_reset(&node->body);
        gb_message_put_reach(&node->body, &reports->own_reach);
        if (id != node->id && gb_contacts_has_met(node, id) && is_connected(node, id) &&
            !node->body.failed) {
            message.body = gb_codec_slice(&node->body);
            gb_node_send(node, id, &message);
        }
    }
}

const struct gb_member_report *gb_reports_latest(const struct gb_node *node, uint64_t id)
{
    int at = find_report(node, id);
    return at >= 0 ? &node->reports.list[at] : NULL;
}

const struct gb_member_report *gb_reports_current(const struct gb_node *node, uint64_t id)
{
    int at = find_report(node, id);
    if (at < 0 || !is_connected(node, id)) {
        return NULL;
    }
    /* A member with a longer election timeout than this node's reports less often. */
    const struct gb_member_report *report = &node->reports.list[at];
    int64_t election_ms = (int64_t)gb_max(node->options.election_ms, report->reach.election_ms);
    return node->now_ms - report->heard_ms < CURRENT_ELECTIONS * election_ms ? report : NULL;
}

/* ---- the status ---------------------------------------------------------------------------- */

/* Returns the health of another member, at position `i` of the status, as this node sees it. */
static enum gb_kv_health peer_health(const struct gb_node *node, const struct gb_kv_status *status,
                                     unsigned i)
{
    uint64_t id = status->members.list[i].id;
    const struct gb_member_report *report = gb_reports_current(node, id);
    bool leads = status->role == GB_KV_LEADER;
    if (gb_contacts_is_excluded(node, id)) {
        return GB_KV_HEALTH_WITHDRAWN;
    }
    if (!is_connected(node, id)) {
        return GB_KV_HEALTH_UNREACHABLE;
    }
    if (report != NULL) {
        /* A member that has checked an older membership than ours does not count as ready yet. */
        uint64_t checked = report->reach.members_index;
        bool behind = checked != 0 && checked < node->applied.members_index;
        bool ready = report->ready && !behind && (!leads || status->member_ready[i]);
        return ready ? GB_KV_HEALTH_GOOD : GB_KV_HEALTH_NOT_READY;
    }
    /* There is no current report. A follower cannot judge a member that it has not met. */
    if (status->member_ready[i] || id == status->leader) {
        return GB_KV_HEALTH_GOOD;
    }
    if (gb_contacts_has_met(node, id)) {
        return GB_KV_HEALTH_UNREACHABLE;
    }
    return leads ? GB_KV_HEALTH_NOT_READY : GB_KV_HEALTH_UNKNOWN;
}

/* Returns the health, lag and capacity of another member. A leader takes the lag from the match
 * index, and other nodes from the member's report. */
static struct gb_kv_member_status describe_peer(const struct gb_node *node,
                                                const struct gb_kv_status *status, unsigned i)
{
    struct gb_kv_member_status description = {.health = peer_health(node, status, i)};
    int at = find_report(node, status->members.list[i].id);
    if (at >= 0) {
        const struct gb_member_report *report = &node->reports.list[at];
        bool current = gb_reports_current(node, report->id) != NULL;
        description.has_lag = true;
        description.lag = current ? report->lag : lag_behind(node, report->last_index);
        description.capacity_keys = report->offered.keys;
        description.capacity_bytes = report->offered.bytes;
        description.reach = current ? report->reach.found : description.reach;
        memcpy(description.redis, report->reach.redis, sizeof(description.redis));
    }
    if (status->role == GB_KV_LEADER) {
        description.has_lag = true;
        description.lag = lag_behind(node, status->match_index[i]);
    }
    return description;
}

static enum gb_kv_health own_health(const struct gb_kv_status *status)
{
    if (status->withdrawn != 0) {
        return GB_KV_HEALTH_WITHDRAWN;
    }
    return status->ready ? GB_KV_HEALTH_GOOD : GB_KV_HEALTH_NOT_READY;
}

/* Returns whether a member has reported a live leader after this node's own had fallen silent. */
static bool has_later_leader(const struct gb_node *node, uint64_t id)
{
    const struct gb_member_report *report = gb_reports_current(node, id);
    return report != NULL && report->ready &&
           report->heard_ms > node->leader_heard_ms + (int64_t)node->options.election_ms;
}

static bool is_majority_recent(const struct gb_node *node, const struct gb_kv_status *status)
{
    unsigned voters = 0;
    unsigned recent = 0;
    for (unsigned i = 0; i < status->members.count; i++) {
        if (!status->members.list[i].voter) {
            continue;
        }
        voters++;
        const uint64_t id = status->members.list[i].id;
        const struct gb_member_report *report = gb_reports_current(node, id);
        if (id == node->id || (report != NULL && node->now_ms - report->heard_ms <
                                                     (int64_t)node->options.election_ms)) {
            recent++;
        }
    }
    return 2 * recent > voters;
}

void gb_reports_describe(const struct gb_node *node, struct gb_kv_status *status)
{
    struct gb_kv_member_status own = {
        .health = own_health(status),
        .has_lag = status->leader != 0,
        .capacity_keys = node->options.offered.keys,
        .capacity_bytes = node->options.offered.bytes,
        .reach = node->reports.own_reach.found,
    };
    memcpy(own.redis, node->reports.own_reach.redis, sizeof(own.redis));
    status->is_majority_recent = is_majority_recent(node, status);
    for (unsigned i = 0; i < status->members.count; i++) {
        struct gb_kv_member_status *description = &status->member_status[i];
        *description =
            status->members.list[i].id == node->id ? own : describe_peer(node, status, i);
        if (description->health == GB_KV_HEALTH_GOOD && description->reach.misplaced != 0) {
            description->health = GB_KV_HEALTH_MISADDRESSED;
        }
        if (status->leader == 0 && has_later_leader(node, status->members.list[i].id)) {
            status->is_leader_hidden = true;
        }
    }
}
