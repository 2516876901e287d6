/*
 * Every member tells every other whether it is ready, how long its log is and what quota it can
 * hold, and which recorded addresses do not work. So any node can describe the cluster, and the
 * leader knows when the quota can rise. Reports are repeated and so may be lost.
 */
#include <string.h>

#include "base/bits.h"
#include "cluster/node/consensus.h"

#define REPORTS_PER_ELECTION 2
#define CURRENT_ELECTIONS    2

static int find(const struct gb_node *node, uint64_t id)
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

void gb_reports_greeted(struct gb_node *node, uint64_t id)
{
    int at = find(node, id);
    if (at >= 0) {
        node->reports.list[at].offered = (struct gb_quota){0, 0};
    }
}

void gb_reports_receive(struct gb_node *node, uint64_t from, const struct gb_message *message)
{
    if (gb_effect_find_member(&node->members, from) == NULL) {
        return;
    }
    int at = find(node, from);
    for (int i = 0; at < 0; i++) { /* this node has no report, so a place is free */
        at = gb_effect_find_member(&node->members, node->reports.list[i].id) == NULL ? i : -1;
    }
    node->reports.list[at] = (struct gb_report){
        .id = from,
        .heard_ms = node->now_ms,
        .ready = (message->flags & GB_MESSAGE_READY) != 0,
        .last_index = message->index,
        .lag = lag_behind(node, message->index),
        .offered = {.keys = message->step, .bytes = message->hint},
    };
    struct gb_inbuf in = gb_codec_reader(message->body);
    gb_message_get_reach(&in, &node->reports.list[at].reach);
}

static bool is_unreached(const struct gb_kv_reach *reach, uint64_t id)
{
    bool found = false;
    for (unsigned i = 0; i < reach->unreached_count; i++) {
        found |= reach->unreached[i] == id;
    }
    return found;
}

/* A connection is not enough: a member that sends reports must be heard, too. */
void gb_node_set_reach(struct gb_node *node, const struct gb_kv_reach *reach)
{
    struct gb_message_reach *own = &node->reports.own_reach;
    struct gb_kv_reach found = {.misplaced = reach->misplaced};
    for (unsigned i = 0; i < node->members.count; i++) {
        uint64_t id = node->members.list[i].id;
        if (id != node->id && (is_unreached(reach, id) || (gb_contacts_format(node, id) > 1 &&
                                                           gb_reports_current(node, id) == NULL))) {
            found.unreached[found.unreached_count++] = (uint32_t)id;
        }
    }
    if (own->members_index != node->applied.members_index ||
        memcmp(&own->found, &found, sizeof(found)) != 0) {
        *own = (struct gb_message_reach){node->applied.members_index, found};
        node->reports.tell_at_ms = 0;
    }
}

void gb_reports_turn(struct gb_node *node)
{
    struct gb_reports *reports = &node->reports;
    bool ready = node->ready && gb_node_is_led(node);
    if (node->now_ms < reports->tell_at_ms && ready == reports->told_ready) {
        return;
    }
    reports->tell_at_ms = node->now_ms + node->options.election_ms / REPORTS_PER_ELECTION;
    reports->told_ready = ready;
    gb_codec_reset(&node->body);
    gb_message_put_reach(&node->body, &reports->own_reach);
    struct gb_message message = {.type = GB_MESSAGE_REPORT,
                                 .flags = ready ? GB_MESSAGE_READY : 0u,
                                 .index = node->journal.last,
                                 .step = node->options.offered.keys,
                                 .hint = node->options.offered.bytes};
    for (unsigned i = 0; i < node->members.count; i++) {
        uint64_t id = node->members.list[i].id;
        unsigned format = gb_contacts_format(node, id);
        if (id != node->id && format > 1 && is_connected(node, id) && !node->body.failed) {
            message.body =
                format > 2 ? gb_codec_slice(&node->body) : (struct goblin_slice){NULL, 0};
            gb_node_send(node, id, &message);
        }
    }
}

const struct gb_report *gb_reports_current(const struct gb_node *node, uint64_t id)
{
    int at = find(node, id);
    bool current = at >= 0 && is_connected(node, id) &&
                   node->now_ms - node->reports.list[at].heard_ms <
                       CURRENT_ELECTIONS * (int64_t)node->options.election_ms;
    return current ? &node->reports.list[at] : NULL;
}

/* ---- the status ---------------------------------------------------------------------------- */

static enum gb_kv_health health_of(const struct gb_node *node, const struct gb_kv_status *status,
                                   unsigned i)
{
    uint64_t id = status->members.list[i].id;
    const struct gb_report *report = gb_reports_current(node, id);
    bool leads = status->role == GB_KV_LEADER;
    if (gb_contacts_is_excluded(node, id)) {
        return GB_KV_HEALTH_WITHDRAWN;
    }
    if (!is_connected(node, id)) {
        return GB_KV_HEALTH_UNREACHABLE;
    }
    if (report != NULL) {
        uint64_t checked = report->reach.members_index;
        bool behind = checked != 0 && checked < node->applied.members_index;
        bool ready = report->ready && !behind && (!leads || status->member_ready[i]);
        return ready ? GB_KV_HEALTH_GOOD : GB_KV_HEALTH_NOT_READY;
    }
    if (status->member_ready[i] || id == status->leader) {
        return GB_KV_HEALTH_GOOD;
    }
    if (gb_contacts_format(node, id) > 1) {
        return GB_KV_HEALTH_UNREACHABLE;
    }
    return leads ? GB_KV_HEALTH_NOT_READY : GB_KV_HEALTH_UNKNOWN;
}

static struct gb_kv_sighting sight_peer(const struct gb_node *node,
                                        const struct gb_kv_status *status, unsigned i)
{
    struct gb_kv_sighting sighting = {.health = health_of(node, status, i)};
    int at = find(node, status->members.list[i].id);
    if (at >= 0) {
        const struct gb_report *report = &node->reports.list[at];
        bool current = gb_reports_current(node, report->id) != NULL;
        sighting.has_lag = true;
        sighting.lag = current ? report->lag : lag_behind(node, report->last_index);
        sighting.capacity_keys = report->offered.keys;
        sighting.capacity_bytes = report->offered.bytes;
        sighting.reach = current ? report->reach.found : sighting.reach;
    }
    if (status->role == GB_KV_LEADER) {
        sighting.has_lag = true;
        sighting.lag = lag_behind(node, status->match_index[i]);
    }
    return sighting;
}

void gb_reports_describe(const struct gb_node *node, struct gb_kv_status *status)
{
    const struct gb_kv_sighting own = {
        .health = status->withdrawn != 0 ? GB_KV_HEALTH_WITHDRAWN
                  : status->ready        ? GB_KV_HEALTH_GOOD
                                         : GB_KV_HEALTH_NOT_READY,
        .has_lag = status->leader != 0,
        .capacity_keys = node->options.offered.keys,
        .capacity_bytes = node->options.offered.bytes,
        .reach = node->reports.own_reach.found,
    };
    for (unsigned i = 0; i < status->members.count; i++) {
        struct gb_kv_sighting *sighting = &status->sightings[i];
        *sighting = status->members.list[i].id == node->id ? own : sight_peer(node, status, i);
        if (sighting->health == GB_KV_HEALTH_GOOD && sighting->reach.misplaced != 0) {
            sighting->health = GB_KV_HEALTH_MISADDRESSED;
        }
    }
}
