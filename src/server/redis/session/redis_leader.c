/*
 * Notifies the clients of a node that speaks Sentinel of a new leader.
 *
 * Subscribers get Sentinel's events. Other clients ask for the leader only when they connect, so a
 * former leader closes their connections, each after the reply to its current command.
 */
#include <stdio.h>

#include "server/redis/commands/commands.h"
#include "server/redis/session/redis_session.h"

#define PERIOD_MS 50

void gb_redis_leader_notify(struct gb_redis_session *session)
{
    const struct gb_redis_leader *leader = &session->redis_loop->leader;
    const struct gb_redis_changes seen = session->seen;
    struct gb_conn *conn = session->peer.conn;
    session->seen = leader->changes;
    if (seen.switches != leader->changes.switches && gb_conn_full(conn) &&
        gb_redis_count_subscriptions(&session->peer) > 0) {
        gb_conn_finish(conn); /* it will ask again when it reconnects */
    } else if (seen.switches != leader->changes.switches) {
        const char *name = session->redis_loop->redis->options.name;
        const unsigned former_port = gb_redis_port_for(&session->peer, &leader->former);
        const unsigned port = gb_redis_port_for(&session->peer, &leader->current);
        char text[3 * GB_SLOTS_ADDRESS_MAX + 32];
        (void)snprintf(text, sizeof(text), "master %.127s %s %u", name, leader->former.host,
                       former_port);
        gb_redis_send_event(&session->peer, &session->client, "+sdown", text);
        (void)snprintf(text, sizeof(text), "%.127s %s %u %s %u", name, leader->former.host,
                       former_port, leader->current.host, port);
        gb_redis_send_event(&session->peer, &session->client, "+switch-master", text);
    }
    if (seen.losses != leader->changes.losses && session->client.purpose == GB_REDIS_FOR_DATA) {
        gb_conn_set_stage(conn, GB_CONN_RECEIVING); /* so that further input resets no reply */
        gb_conn_finish(conn);
    }
}

static void notify_idle_clients(struct gb_loop *loop)
{
    for (struct gb_conn *conn = gb_conn_next(loop, NULL), *next = NULL; conn != NULL; conn = next) {
        struct gb_redis_session *session = gb_conn_state(conn);
        gb_conn_ref(conn);
        if (gb_conn_listener(conn)->protocol == &gb_redis_protocol && !gb_conn_is_closed(conn) &&
            session->redis_loop != NULL && session->phase == GB_REDIS_RECEIVING) {
            gb_redis_leader_notify(session);
        }
        next = gb_conn_next(loop, conn);
        gb_conn_unref(conn);
    }
}

static void check_leader(struct gb_deadline *timer)
{
    struct gb_redis_leader *leader = GB_CONTAINER_OF(timer, struct gb_redis_leader, timer);
    struct gb_loop *loop = leader->loop;
    const struct gb_redis_changes before = leader->changes;
    struct gb_redis_members members;
    gb_redis_list_members(loop, &members);
    const struct gb_redis_server *current = &members.list[0];
    if (members.has_leader && (current->port != leader->current.port ||
                               strcmp(current->host, leader->current.host) != 0)) {
        leader->former = leader->current.port != 0 ? leader->current : *current;
        leader->changes.switches += leader->current.port != 0;
        leader->current = *current;
    }
    const bool leads = loop->backend->ops->replicated->replica(loop->backend).leads;
    leader->changes.losses += leader->is_own && !leads;
    leader->is_own = leads;
    if (memcmp(&before, &leader->changes, sizeof(before)) != 0) {
        notify_idle_clients(loop);
    }
    gb_loop_arm(loop, timer, loop->now_ms + PERIOD_MS);
}

void gb_redis_leader_watch(struct gb_redis_leader *leader, struct gb_loop *loop)
{
    *leader = (struct gb_redis_leader){.loop = loop, .timer.fire = check_leader};
    gb_loop_arm(loop, &leader->timer, 0);
}
