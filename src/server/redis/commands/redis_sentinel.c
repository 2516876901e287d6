/*
 * The commands SENTINEL and ROLE, through which Redis clients find the leader of a Goblin cluster.
 *
 * In Redis, a client asks a monitoring process, a *Sentinel*, for the address of the *master* with
 * a given name, and sends its writes there. A Goblin cluster elects its leader by Raft and needs no
 * such process, so it only imitates one. The leader is reported as the master, and the other
 * *members* (nodes) of the cluster as its replicas. Every node is also reported as a Sentinel, at
 * the same address. Some clients insist that a Sentinel is nothing else, so a node can also have
 * listeners that offer only a Sentinel's commands.
 *
 * The replies are built from a struct gb_redis_members (core/redis_route.h), this node's view of
 * the cluster. If it has a leader, that is list[0]. During an election it may have a *presumed*
 * leader, the node that most likely leads. A node is *cut off* if it does not lead and reaches no
 * majority.
 *
 * redis_subscribe.c and session/redis_leader.c send a Sentinel's events. Lettuce, named below, is a
 * Java client.
 */
#include <stdio.h>

#include "server/redis/commands/commands.h"
#include "server/redis/core/redis_route.h"

#define NO_SUCH_MASTER "ERR No such master with that name"

enum sentinel_role { MASTER, REPLICA, SENTINEL };

static void reply_field(struct gb_redis_call *call, const char *name, const char *text)
{
    gb_reply_text(call, name);
    gb_reply_text(call, text);
}

/* Writes a field whose value is a number. Sentinel sends those as text. */
static void reply_count(struct gb_redis_call *call, const char *name, uint64_t number)
{
    gb_reply_text(call, name);
    gb_reply_digits(call, (int64_t)number);
}

/* Writes the map of fields with which Sentinel describes a server. A master that is only presumed
 * gets the flag s_down, which means that this Sentinel considers it down. */
static void describe_server(struct gb_redis_call *call, const struct gb_redis_members *members,
                            const struct gb_redis_server *server, enum sentinel_role role)
{
    static const char *const flags[] = {"master", "slave", "sentinel"};
    const bool is_presumed = role == MASTER && !members->has_leader;
    char id[GB_REDIS_ID_BYTES];
    char address[GB_SLOTS_ADDRESS_MAX + 16];
    (void)snprintf(address, sizeof(address), "%s:%u", server->host, server->port);
    const char *const names[] = {call->redis->options.name, address,
                                 gb_redis_server_id(server, id)};
    const unsigned field_count = role == SENTINEL ? 5 : 10;
    gb_reply_map(call, field_count);
    reply_field(call, "name", names[role]);
    reply_field(call, "ip", server->host);
    reply_count(call, "port", server->port);
    reply_field(call, "runid", id);
    reply_field(call, "flags", is_presumed ? "master,s_down" : flags[role]);
    if (role == MASTER) {
        reply_field(call, "role-reported", flags[role]);
        reply_count(call, "config-epoch", members->term);
        reply_count(call, "num-slaves", is_presumed ? members->count : members->count - 1);
        struct gb_redis_server others[GB_KV_MEMBERS_MAX];
        reply_count(call, "num-other-sentinels", gb_redis_list_sentinels(call, members, others));
        reply_count(call, "quorum", members->voters / 2 + 1);
    } else if (role == REPLICA) {
        reply_field(call, "role-reported", flags[role]);
        reply_field(call, "master-link-status", members->has_leader ? "ok" : "err");
        reply_field(call, "master-host", members->has_leader ? members->list[0].host : "?");
        reply_count(call, "master-port", members->has_leader ? members->list[0].port : 0);
        reply_count(call, "slave-priority", 100);
    }
}

/* Returns whether the command's argument is a master's name other than this cluster's. */
static bool names_other_master(const struct gb_redis_call *call)
{
    const char *name = call->redis->options.name;
    return call->argc >= 3 && (call->argv[2].len != strlen(name) ||
                               memcmp(call->argv[2].data, name, strlen(name)) != 0);
}

/* Fills `members`, and returns the server to name as the master, or NULL. During an election, a
 * node names the presumed leader, but only in reply to a connection's first query. Some clients ask
 * only one Sentinel, on a new connection each time, and fail without an address. Clients that keep
 * their connection get no address, and so turn to another Sentinel, which may know better. */
static const struct gb_redis_server *find_master(struct gb_redis_call *call,
                                                 struct gb_redis_members *members)
{
    const bool is_first_query = !call->client->uses_sentinel;
    call->client->uses_sentinel = true;
    gb_redis_find_members(call, members);
    if (members->has_leader) {
        return &members->list[0];
    }
    if (is_first_query && members->presumed.port != 0) {
        return &members->presumed;
    }
    return NULL;
}

/* SENTINEL GET-MASTER-ADDR-BY-NAME name */
static void run_master_address(struct gb_redis_call *call)
{
    struct gb_redis_members members;
    const struct gb_redis_server *master = find_master(call, &members);
    if (master == NULL || names_other_master(call)) {
        gb_reply_null_array(call);
        return;
    }
    gb_reply_array(call, 2);
    gb_reply_text(call, master->host);
    gb_reply_digits(call, master->port);
}

/* SENTINEL MASTERS */
static void run_masters(struct gb_redis_call *call)
{
    struct gb_redis_members members;
    const struct gb_redis_server *master = find_master(call, &members);
    if (master == NULL) {
        gb_reply_array(call, 0);
        return;
    }
    gb_reply_array(call, 1);
    describe_server(call, &members, master, MASTER);
}

/* SENTINEL MASTER name */
static void run_master(struct gb_redis_call *call)
{
    struct gb_redis_members members;
    const struct gb_redis_server *master = find_master(call, &members);
    if (names_other_master(call)) {
        gb_reply_error(call, NO_SUCH_MASTER);
    } else if (master == NULL) {
        gb_reply_error(call, GB_REDIS_CLUSTER_DOWN);
    } else {
        describe_server(call, &members, master, MASTER);
    }
}

/* SENTINEL REPLICAS name, and SENTINEL SENTINELS name. The command's variant is the role to
 * list. */
static void run_list_servers(struct gb_redis_call *call)
{
    const enum sentinel_role role = (enum sentinel_role)call->command->variant;
    struct gb_redis_members members;
    call->client->uses_sentinel = true;
    if (names_other_master(call)) {
        gb_reply_error(call, NO_SUCH_MASTER);
        return;
    }
    gb_redis_find_members(call, &members);
    if (role == SENTINEL) {
        struct gb_redis_server others[GB_KV_MEMBERS_MAX];
        const unsigned count = gb_redis_list_sentinels(call, &members, others);
        gb_reply_array(call, count);
        for (unsigned i = 0; i < count; i++) {
            describe_server(call, &members, &others[i], SENTINEL);
        }
        return;
    }
    const unsigned first = members.has_leader ? 1 : 0;
    gb_reply_array(call, members.count - first);
    for (unsigned i = first; i < members.count; i++) {
        describe_server(call, &members, &members.list[i], REPLICA);
    }
}

/* ROLE, which a standalone server answers too. The index of the last applied log entry serves as
 * Redis's replication offset. */
static void run_role(struct gb_redis_call *call)
{
    if (gb_redis_is_at_sentinel(call->redis, call->peer)) {
        gb_reply_array(call, 2);
        gb_reply_text(call, "sentinel");
        gb_reply_array(call, 1);
        gb_reply_text(call, call->redis->options.name);
        return;
    }
    struct gb_redis_members members = {.count = 1, .own = 1, .has_leader = true};
    if (call->redis->options.is_node) {
        gb_redis_find_members(call, &members);
    }
    const bool is_master = gb_redis_report_role(call);
    if (!is_master) {
        gb_reply_array(call, 5);
        reply_field(call, "slave", members.has_leader ? members.list[0].host : "?");
        gb_reply_integer(call, members.has_leader ? members.list[0].port : 0);
        gb_reply_text(call, members.has_leader ? "connected" : "connect");
        gb_reply_integer(call, (int64_t)members.applied_index);
        return;
    }
    gb_reply_array(call, 3);
    gb_reply_text(call, "master");
    gb_reply_integer(call, (int64_t)members.applied_index);
    const unsigned first_replica = members.has_leader ? 1 : 0;
    gb_reply_array(call, members.count - first_replica);
    for (unsigned i = first_replica; i < members.count; i++) {
        gb_reply_array(call, 3);
        gb_reply_text(call, members.list[i].host);
        gb_reply_digits(call, members.list[i].port);
        gb_reply_digits(call, 0);
    }
}

/* Returns whether a listener that is only a Sentinel offers the call's command. */
bool gb_redis_sentinel_offers(const struct gb_redis_call *call)
{
    static const char *const names[] = {"acl",       "auth",        "client",     "hello",
                                        "info",      "ping",        "psubscribe", "punsubscribe",
                                        "quit",      "reset",       "role",       "sentinel",
                                        "subscribe", "unsubscribe", NULL};
    return gb_redis_arg_among(call, 0, names) >= 0;
}

/* Returns whether the connection should be closed instead of getting a reply to this command. A
 * node that is cut off cannot learn of a new leader. It then behaves like a Sentinel that is down,
 * which every client can handle. HELLO is included, because only a failed handshake sends Lettuce
 * to the next Sentinel. One exception: a node that has known no leader since its start still
 * answers SENTINEL on an ordinary listener, with no master. Its clients can then subscribe, and
 * hear of the first leader without delay. */
bool gb_redis_sentinel_is_down_for(const struct gb_redis_call *call)
{
    if (!call->redis->options.is_node || call->redis->options.speaks_cluster) {
        return false;
    }
    const bool is_handshake =
        gb_redis_is_at_sentinel(call->redis, call->peer) || gb_redis_arg_is(call, 0, "hello");
    if (!is_handshake && !gb_redis_arg_is(call, 0, "sentinel")) {
        return false;
    }
    struct gb_redis_members members;
    gb_redis_list_members(call->txn->loop, &members);
    return members.is_cut_off && (is_handshake || members.has_lost_leader);
}

const char *gb_redis_mode_name(const struct gb_redis_call *call)
{
    if (gb_redis_is_at_sentinel(call->redis, call->peer)) {
        return "sentinel";
    }
    return call->redis->options.speaks_cluster ? "cluster" : "standalone";
}

#define COMMAND(name, run, arity, variant)                                                         \
    {                                                                                              \
        "sentinel|" name, run, arity, GB_REDIS_NO_SCRIPT, GB_REDIS_NO_KEY, variant                 \
    }

/* The arity counts all arguments, and -2 means at least two. "primary" is a newer word for
 * "master", and "slave" an older one for "replica". */
const struct gb_redis_command gb_redis_sentinel_commands[] = {
    {"sentinel", NULL, -2, 0, GB_REDIS_NO_KEY, 0},
    COMMAND("get-master-addr-by-name", run_master_address, 3, 0),
    COMMAND("get-primary-addr-by-name", run_master_address, 3, 0),
    COMMAND("master", run_master, 3, 0),
    COMMAND("masters", run_masters, 2, 0),
    COMMAND("primaries", run_masters, 2, 0),
    COMMAND("primary", run_master, 3, 0),
    COMMAND("replicas", run_list_servers, 3, REPLICA),
    COMMAND("sentinels", run_list_servers, 3, SENTINEL),
    COMMAND("slaves", run_list_servers, 3, REPLICA),
    {},
};

const struct gb_redis_command gb_redis_role_commands[] = {
    {"role", run_role, 1, GB_REDIS_NO_SCRIPT, GB_REDIS_NO_KEY, 0},
    {},
};
