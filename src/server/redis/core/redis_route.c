/*
 * Decides whether a Redis command may run on this server, and otherwise redirects the client.
 *
 * Redis Cluster hashes each key to one of 16,384 *slots*. Independent caches can share the keys by
 * a *slot map*, a file that gives each slot to one of them. A command then belongs to the cache
 * that owns its keys' slot. In a Raft cluster, writes belong to the leader. With the Redis Cluster
 * protocol so do reads, unless the client has sent READONLY. For example, a follower refuses a SET
 * with an error like `MOVED 866 10.0.0.2:6379` under that protocol, and otherwise with READONLY.
 *
 * The first half of the file turns the Raft node's status into a struct gb_redis_members: the
 * addresses of the cluster's members, with the leader first. CLUSTER, SENTINEL, ROLE and INFO reply
 * from that too; each node also poses as a *Sentinel*, the service from which Redis clients get the
 * master's address. A node is *cut off* if it does not lead and reaches no majority of the voters.
 * A server with port 0 stands for "none".
 *
 * The second half routes commands by their *needs*: the slot of their keys, and whether they write.
 * A *peer* is a client's connection, and peer->slot is GB_SLOTS if its command has no slot.
 * redis_route.h describes the interface.
 */
#include "server/redis/core/redis_route.h"

#include <inttypes.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/address.h"
#include "base/clock.h"
#include "base/hash.h"
#include "server/conn/conn.h"
#include "server/redis/core/slot_manager.h"

/* ---- servers -------------------------------------------------------------------------------- */

/* Parses PORT or PORT/TLS_PORT, and returns the text after it. */
static const char *parse_ports(const char *text, unsigned *port, unsigned *tls_port)
{
    char *end = NULL;
    *port = (unsigned)strtoul(text, &end, 10);
    *tls_port = *port;
    if (*end == '/') {
        *tls_port = (unsigned)strtoul(end + 1, &end, 10);
    }
    return end;
}

struct gb_redis_server gb_redis_server_at(const char *address)
{
    struct gb_redis_server server = {.port = 0};
    struct gb_address parts;
    if (gb_address_split(&parts, address, strlen(address))) {
        (void)snprintf(server.host, sizeof(server.host), "%.*s", parts.host_len, parts.host);
        const char *rest = parse_ports(parts.port, &server.port, &server.tls_port);
        if (*rest == '+') {
            (void)parse_ports(rest + 1, &server.sentinel_port, &server.sentinel_tls_port);
        }
    }
    return server;
}

/* If the server's address has no host, the local address of the client's connection serves. */
struct gb_redis_server gb_redis_own_server(const struct gb_redis_call *call)
{
    struct gb_redis_server server = gb_redis_server_at(call->redis->address);
    struct sockaddr_storage local = {};
    socklen_t len = sizeof(local);
    if (server.host[0] == '\0' &&
        (getsockname(gb_conn_fd(call->peer->conn), (struct sockaddr *)&local, &len) != 0 ||
         local.ss_family == AF_UNIX ||
         getnameinfo((struct sockaddr *)&local, len, server.host, sizeof(server.host), NULL, 0,
                     NI_NUMERICHOST) != 0)) {
        (void)snprintf(server.host, sizeof(server.host), "127.0.0.1");
    }
    server.port = gb_redis_port_for(call->peer, &server);
    return server;
}

const char *gb_redis_server_id(const struct gb_redis_server *server, char id[GB_REDIS_ID_BYTES])
{
    const uint64_t hash =
        gb_hash_bytes((struct goblin_slice){server->host, strlen(server->host)}, server->port);
    const uint64_t more = gb_rng_mix(hash);
    (void)snprintf(id, GB_REDIS_ID_BYTES, "%016" PRIx64 "%016" PRIx64 "%08" PRIx32, hash, more,
                   (uint32_t)gb_rng_mix(more));
    return id;
}

/* Returns the Redis address of member `i`. Its host defaults to that of the member's Raft
 * address. */
static struct gb_redis_server server_of(const struct gb_kv_status *status, unsigned i)
{
    struct gb_redis_server server = gb_redis_server_at(status->member_status[i].redis);
    if (server.host[0] == '\0') {
        memcpy(server.host, gb_redis_server_at(status->members.list[i].peer).host,
               sizeof(server.host));
    }
    return server;
}

/* Appends member `i` to the list, unless it has no known Redis port. */
static void add_member(struct gb_redis_members *out, const struct gb_kv_status *status, unsigned i)
{
    const struct gb_redis_server server = server_of(status, i);
    if (server.port != 0) {
        out->list[out->count++] = server;
        out->own = status->members.list[i].id == status->id ? out->count : out->own;
    }
}

/* Finds out whether a node that does not lead is cut off. If so, and it has no leader,
 * out->elsewhere becomes one of the unreachable voters, to which clients are sent. That voter is
 * chosen at random, because some of them may be dead, and a client that retries then gets
 * another. */
static void check_majority(struct gb_redis_members *out, const struct gb_kv_status *status)
{
    struct gb_redis_server chosen = {.port = 0};
    unsigned unreachable = 0;
    for (unsigned i = 0; i < status->members.count; i++) {
        if (!status->members.list[i].voter ||
            status->member_status[i].health != GB_KV_HEALTH_UNREACHABLE) {
            continue;
        }
        unreachable++;
        if (gb_rng_mix(gb_clock_ns() + i) % unreachable == 0) {
            chosen = server_of(status, i);
        }
    }
    out->is_cut_off = 2 * unreachable >= out->voters;
    if (out->is_cut_off && !out->has_leader) {
        out->elsewhere = chosen;
    }
}

/* Guesses the leader while this node knows none, and normally returns the last one. If that was
 * this node, or others follow a leader that it does not hear, any other voter may lead, so one is
 * chosen at random. A client that is sent to a follower is disconnected there, and asks again. */
static struct gb_redis_server presume_leader(const struct gb_kv_status *status)
{
    struct gb_redis_server chosen = {.port = 0};
    unsigned candidates = 0;
    if (status->last_leader == 0) {
        return chosen;
    }
    for (unsigned i = 0; i < status->members.count; i++) {
        const uint64_t id = status->members.list[i].id;
        if (id == status->id) {
            continue;
        }
        if (id == status->last_leader && !status->is_leader_hidden) {
            return server_of(status, i);
        }
        if (status->members.list[i].voter) {
            candidates++;
            if (gb_rng_mix(gb_clock_ns() + i) % candidates == 0) {
                chosen = server_of(status, i);
            }
        }
    }
    return chosen;
}

void gb_redis_list_members(const struct gb_loop *loop, struct gb_redis_members *out)
{
    struct gb_kv_status status;
    loop->backend->ops->replicated->status(loop->backend, &status);
    *out = (struct gb_redis_members){.term = status.term,
                                     .applied_index = status.applied_index,
                                     .is_majority_recent = status.is_majority_recent};
    for (unsigned i = 0; i < status.members.count; i++) {
        if (status.members.list[i].voter) {
            out->voters++;
        }
        if (status.members.list[i].id == status.leader) {
            add_member(out, &status, i);
        }
    }
    out->has_leader = out->count > 0;
    /* A leader that is cut off together with this node keeps its role for two more election
     * timeouts, so having one proves nothing. */
    if (status.leader != status.id) {
        check_majority(out, &status);
    }
    out->has_lost_leader = out->is_cut_off && status.last_leader != 0;
    if (!out->has_leader) {
        out->presumed = presume_leader(&status);
    }
    for (unsigned i = 0; i < status.members.count; i++) {
        const enum gb_kv_health health = status.member_status[i].health;
        if (status.members.list[i].id != status.leader &&
            (health == GB_KV_HEALTH_GOOD || health == GB_KV_HEALTH_MISADDRESSED)) {
            add_member(out, &status, i);
        }
    }
}

unsigned gb_redis_port_for(const struct gb_redis_peer *peer, const struct gb_redis_server *server)
{
    return gb_conn_listener(peer->conn)->tls ? server->tls_port : server->port;
}

bool gb_redis_is_at_sentinel(const struct gb_redis *redis, const struct gb_redis_peer *peer)
{
    return redis->options.is_node && gb_conn_listener(peer->conn)->sentinel;
}

/* The Java client Redisson forgets the Sentinels that are not listed, so a list of only a minority
 * could tie it to that minority. If `members` may lack a majority of the voters, this replaces its
 * list by all known members. */
static void ensure_majority(const struct gb_redis_call *call, struct gb_redis_members *members)
{
    struct gb_backend *backend = call->txn->loop->backend;
    struct gb_kv_status status;
    backend->ops->replicated->status(backend, &status);
    const int unlisted = (int)status.members.count - (int)members->count;
    if (2 * unlisted < (int)members->voters) {
        return;
    }
    members->count = members->own = 0;
    for (unsigned i = 0; i < status.members.count; i++) {
        add_member(members, &status, i);
    }
    for (unsigned i = 0; i < members->count; i++) {
        members->list[i].port = gb_redis_port_for(call->peer, &members->list[i]);
    }
}

unsigned gb_redis_list_sentinels(const struct gb_redis_call *call,
                                 const struct gb_redis_members *members,
                                 struct gb_redis_server out[GB_KV_MEMBERS_MAX])
{
    const struct gb_listener *listener = gb_conn_listener(call->peer->conn);
    struct gb_redis_members listed = *members;
    ensure_majority(call, &listed);
    unsigned count = 0;
    for (unsigned i = 0; i < listed.count; i++) {
        struct gb_redis_server server = listed.list[i];
        if (listener->sentinel) {
            server.port = listener->tls ? server.sentinel_tls_port : server.sentinel_port;
        }
        if (i + 1 != listed.own && server.port != 0) {
            out[count++] = server;
        }
    }
    return count;
}

void gb_redis_find_members(const struct gb_redis_call *call, struct gb_redis_members *out)
{
    gb_redis_list_members(call->txn->loop, out);
    for (unsigned i = 0; i < out->count; i++) {
        out->list[i].port = gb_redis_port_for(call->peer, &out->list[i]);
    }
    out->elsewhere.port = gb_redis_port_for(call->peer, &out->elsewhere);
    out->presumed.port = gb_redis_port_for(call->peer, &out->presumed);
}

/* ---- commands ------------------------------------------------------------------------------- */

/* Returns the server to which the commands for a slot should go. Its port is 0 if that is this
 * server, or unknown. */
static struct gb_redis_server find_owner(const struct gb_redis *redis, const struct gb_loop *loop,
                                         unsigned slot)
{
    struct gb_redis_server owner = {.port = 0};
    if (redis->slot_manager != NULL) {
        unsigned own = 0;
        const struct gb_slot_map *map = gb_slot_manager_lock(redis->slot_manager, &own);
        if (map->owners[slot] != own) {
            owner = gb_redis_server_at(map->servers[map->owners[slot] - 1]);
        }
        gb_slot_manager_unlock(redis->slot_manager);
        return owner;
    }
    struct gb_redis_members members;
    gb_redis_list_members(loop, &members);
    return members.has_leader && members.own != 1 ? members.list[0] : members.elsewhere;
}

const char *gb_redis_route_redirect(const struct gb_redis *redis, const struct gb_redis_peer *peer,
                                    char text[GB_REPLY_ERROR_MAX])
{
    const unsigned slot = peer->slot;
    if (slot >= GB_SLOTS) {
        return "READONLY You can't write against a read only replica.";
    }
    const struct gb_redis_server owner = find_owner(redis, gb_conn_loop(peer->conn), slot);
    if (owner.port == 0) {
        return redis->slot_manager != NULL ? "TRYAGAIN the slot map has just changed"
                                           : GB_REDIS_CLUSTER_DOWN;
    }
    (void)snprintf(text, GB_REPLY_ERROR_MAX, "MOVED %u %s:%u", slot, owner.host,
                   gb_redis_port_for(peer, &owner));
    return text;
}

void gb_redis_route_add(struct gb_redis_needs *needs, const struct gb_redis_call *call)
{
    const struct gb_redis_command *command = call->command;
    const size_t end = call->redis->options.speaks_cluster ? gb_redis_table_keys_end(call) : 0;
    for (size_t i = (size_t)command->keys.first; i < end; i += (size_t)command->keys.step) {
        const unsigned slot = gb_slots_of_key(gb_redis_arg(call, i));
        const bool is_same = needs->slots == GB_REDIS_NO_SLOT ||
                             (needs->slots == GB_REDIS_ONE_SLOT && needs->slot == slot);
        needs->slots = is_same ? GB_REDIS_ONE_SLOT : GB_REDIS_MANY_SLOTS;
        needs->slot = slot;
    }
    if ((command->flags & GB_REDIS_WRITES) != 0) {
        needs->access = GB_REDIS_WILL_WRITE;
    } else if ((command->flags & (GB_REDIS_COUNTED_KEYS | GB_REDIS_READS)) ==
                   GB_REDIS_COUNTED_KEYS &&
               needs->access == GB_REDIS_ONLY_READS) {
        /* A script that is not declared read-only may write. */
        needs->access = GB_REDIS_MAY_WRITE;
    }
}

/* Returns whether the map gives the slot to this server. A slot that it has just gained is not
 * served before its stale keys are deleted. In that case this function also stops the transaction,
 * so that the command is repeated after a pause. A transaction that has committed some of its
 * writes (GB_TXN_IN_PIECES) cannot be repeated, and gets false. */
static bool owns_slot(struct gb_redis_call *call, unsigned slot)
{
    const struct gb_loop *loop = call->txn->loop;
    if (call->redis->slot_manager == NULL || gb_served_slots_include(loop->backend->slots, slot)) {
        return true;
    }
    if (find_owner(call->redis, loop, slot).port != 0 || call->txn->mode == GB_TXN_IN_PIECES) {
        return false;
    }
    gb_txn_stop(call->txn, GB_TXN_NEEDS_PAUSE);
    return true;
}

static bool may_run_on_node(const struct gb_redis_call *call, struct gb_redis_needs needs)
{
    const bool needs_leader =
        needs.access == GB_REDIS_WILL_WRITE ||
        (needs.slots == GB_REDIS_ONE_SLOT && call->client->reads == GB_REDIS_READS_LEADER);
    return !needs_leader || gb_redis_is_master(call);
}

bool gb_redis_route_admit(struct gb_redis_call *call, struct gb_redis_needs needs)
{
    const unsigned slot = needs.slots == GB_REDIS_ONE_SLOT ? needs.slot : GB_SLOTS;
    if (needs.slots == GB_REDIS_MANY_SLOTS) {
        return gb_reply_error(call, "CROSSSLOT Keys in request don't hash to the same slot");
    }
    call->peer->slot = slot;
    bool belongs_here = true;
    if (call->redis->options.is_node) {
        belongs_here = may_run_on_node(call, needs);
    } else if (slot != GB_SLOTS) {
        belongs_here = owns_slot(call, slot);
    }
    if (belongs_here) {
        return gb_txn_is_running(call->txn);
    }
    call->peer->is_misdirected = true;
    char text[GB_REPLY_ERROR_MAX];
    return gb_reply_error(call, "%s", gb_redis_route_redirect(call->redis, call->peer, text));
}

/* Checks a command that a script calls. The script is already running, so it gets no redirect. */
bool gb_redis_route_admit_inner(struct gb_redis_call *call)
{
    struct gb_redis_needs needs = {};
    gb_redis_route_add(&needs, call);
    if (needs.slots == GB_REDIS_MANY_SLOTS) {
        return gb_reply_error(
            call, "ERR Script attempted to access keys that do not hash to the same slot");
    }
    if (needs.slots == GB_REDIS_ONE_SLOT && !owns_slot(call, needs.slot)) {
        return gb_reply_error(call,
                              "ERR Script attempted to access a non local key in a cluster node");
    }
    if (needs.access == GB_REDIS_WILL_WRITE) {
        return gb_txn_expect_writes(call->txn);
    }
    return gb_txn_is_running(call->txn);
}
