/*
 * Steers Redis clients to the leader of a Raft cluster, on a node that imitates Redis Sentinel
 * (commands/redis_sentinel.c). Such clients ask a Sentinel for the master's address, and then
 * connect there for their data. Lettuce, Jedis and StackExchange.Redis, named below, are client
 * libraries.
 *
 * Problem: Clients keep an address until something makes them ask again. Some wait for their data
 * connection to close (Lettuce), and others for the event +switch-master (Jedis). Neither kind
 * reacts to READONLY. A client can also have an outdated address without any change at this node,
 * for example from a Sentinel that is cut off, or that has not noticed this node's restart.
 *
 * Method: Each event loop polls the cluster's state, and acts on its own connections. To *announce*
 * the leader is to send +switch-master to the clients that have subscribed to that event. A *term*
 * is Raft's number of an election.
 *
 * - The leader of each new term is announced to the subscribers, also the first after a start.
 * - A node that loses the leadership closes all connections except those used only for Sentinel.
 * - A node that gains it closes those that it has told that it is a replica. StackExchange.Redis
 *   connects to all replicas, and would remember their roles for up to a minute.
 * - A client whose command is refused because this node is no working leader is *misdirected*. It
 *   is *dismissed*, that is disconnected, after a short time in which it can finish its pipeline or
 *   MULTI. The leader is then announced again, in case the client would return to this address.
 *
 * Invariant: A connection is closed only between two commands, so what got no reply has not run.
 */
#include <stdio.h>

#include "server/redis/commands/commands.h"
#include "server/redis/session/redis_session.h"

#define PERIOD_MS  50  /* between two polls of the cluster's state */
#define DISMISS_MS 250 /* how long a misdirected client stays connected */

static bool is_same_server(const struct gb_redis_server *a, const struct gb_redis_server *b)
{
    return a->port == b->port && strcmp(a->host, b->host) == 0;
}

/* Sends Sentinel's events for a change of master: +sdown ("it is down") for the former leader if
 * that is another server, and then +switch-master with the old and the new address. */
static void send_events(struct gb_redis_session *session)
{
    const struct gb_redis_leader *leader = &session->redis_loop->leader;
    const char *name = session->redis_loop->redis->options.name;
    const unsigned former_port = gb_redis_port_for(&session->peer, &leader->former);
    const unsigned port = gb_redis_port_for(&session->peer, &leader->current);
    char text[3 * GB_SLOTS_ADDRESS_MAX + 32];
    if (!is_same_server(&leader->former, &leader->current)) {
        (void)snprintf(text, sizeof(text), "master %.127s %s %u", name, leader->former.host,
                       former_port);
        gb_redis_send_event(&session->peer, &session->client, "+sdown", text);
    }
    (void)snprintf(text, sizeof(text), "%.127s %s %u %s %u", name, leader->former.host, former_port,
                   leader->current.host, port);
    gb_redis_send_event(&session->peer, &session->client, "+switch-master", text);
}

/* Sends the latest announcement to a subscriber that has not seen it. A client may ask for the
 * master first and subscribe afterwards, so an announcement between the two steps stays pending for
 * that client. A subscriber whose output is full is disconnected instead. */
static void pass_announcement(struct gb_redis_session *session)
{
    const uint32_t announcements = session->redis_loop->leader.changes.announcements;
    if (session->seen.announcements == announcements) {
        return;
    }
    const bool is_subscribed = gb_redis_count_subscriptions(&session->peer) > 0;
    if (!is_subscribed && session->client.uses_sentinel) {
        return;
    }
    session->seen.announcements = announcements;
    if (is_subscribed && gb_conn_full(session->peer.conn)) {
        gb_conn_finish(session->peer.conn); /* it will ask again when it reconnects */
    } else if (is_subscribed) {
        send_events(session);
    }
}

static void disconnect(struct gb_redis_session *session)
{
    /* In this stage, further input does not reset the connection before its replies are sent. */
    gb_conn_set_stage(session->peer.conn, GB_CONN_RECEIVING);
    gb_conn_finish(session->peer.conn);
}

/* Disconnects a misdirected client if that is due, and otherwise schedules that. */
static void dismiss_when_due(struct gb_redis_session *session)
{
    struct gb_redis_leader *leader = &session->redis_loop->leader;
    if (session->dismiss_ms == 0) {
        session->dismiss_ms = leader->loop->now_ms + DISMISS_MS;
    }
    if (leader->loop->now_ms < session->dismiss_ms) {
        if (session->dismiss_ms < leader->dismiss_ms) {
            leader->dismiss_ms = session->dismiss_ms;
        }
        return;
    }
    session->peer.is_misdirected = false;
    session->dismiss_ms = 0;
    if (!leader->is_own) {
        atomic_fetch_add_explicit(&session->redis_loop->redis->dismissals, 1, memory_order_relaxed);
        disconnect(session);
    }
}

/* Applies the rules above to one connection, which must be between two commands. */
void gb_redis_leader_notify(struct gb_redis_session *session)
{
    const struct gb_redis_leader *leader = &session->redis_loop->leader;
    const bool has_lost = session->seen.losses != leader->changes.losses;
    session->seen.losses = leader->changes.losses;
    pass_announcement(session);
    if (gb_redis_is_at_sentinel(session->redis_loop->redis, &session->peer)) {
        return;
    }
    const bool has_outdated_role = has_lost || (leader->is_own && session->client.saw_replica);
    const bool is_for_data = session->client.uses_keys || !session->client.uses_sentinel;
    if (has_outdated_role && is_for_data) {
        session->peer.is_misdirected = false;
        disconnect(session);
    } else if (session->peer.is_misdirected) {
        dismiss_when_due(session);
    }
}

/* Notifies the Redis connections of this loop that are not running a command or replying to one. */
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

/* Counts a new announcement if the leader or its term has changed, or if any loop has dismissed a
 * client since the last announcement. */
static void follow_leader(struct gb_redis_leader *leader, const struct gb_redis *redis)
{
    struct gb_redis_members members;
    gb_redis_list_members(leader->loop, &members);
    const struct gb_redis_server *current = &members.list[0];
    const uint32_t dismissals = atomic_load_explicit(&redis->dismissals, memory_order_relaxed);
    const bool is_new = members.term != leader->term || !is_same_server(current, &leader->current);
    /* A follower that is cut off together with its leader must not repeat that address after the
     * majority has announced another, because Jedis believes the last event. */
    const bool repeats = dismissals != leader->dismissals && members.is_majority_recent;
    if (!members.has_leader || (!is_new && !repeats)) {
        return;
    }
    leader->former = leader->current.port != 0 ? leader->current : *current;
    leader->current = *current;
    leader->term = members.term;
    leader->dismissals = dismissals;
    leader->changes.announcements++;
}

/* The periodic poll. `leader->is_own` records whether this node was the leader at the last poll. */
static void check_leader(struct gb_deadline *timer)
{
    struct gb_redis_loop *redis_loop = GB_CONTAINER_OF(timer, struct gb_redis_loop, leader.timer);
    struct gb_redis_leader *leader = &redis_loop->leader;
    struct gb_loop *loop = leader->loop;
    const struct gb_redis_changes before = leader->changes;
    follow_leader(leader, redis_loop->redis);
    const bool leads = loop->backend->ops->replicated->replica(loop->backend).leads;
    if (leader->is_own && !leads) {
        leader->changes.losses++;
    }
    const bool has_gained = leads && !leader->is_own;
    leader->is_own = leads;
    if (has_gained || memcmp(&before, &leader->changes, sizeof(before)) != 0 ||
        loop->now_ms >= leader->dismiss_ms) {
        leader->dismiss_ms = INT64_MAX; /* the clients that are not yet due set it again */
        notify_idle_clients(loop);
    }
    gb_loop_arm(loop, timer, loop->now_ms + PERIOD_MS);
}

void gb_redis_leader_watch(struct gb_redis_leader *leader, struct gb_loop *loop)
{
    *leader =
        (struct gb_redis_leader){.loop = loop, .timer.fire = check_leader, .dismiss_ms = INT64_MAX};
    gb_loop_arm(loop, &leader->timer, 0);
}
