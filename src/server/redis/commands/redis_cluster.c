/*
 * The CLUSTER command. Redis Cluster hashes every key to one of 16,384 *slots*, and clients use
 * this command to learn which server has each slot. Its replies describe *shards*, each with a
 * master, that master's replicas, and slots. Goblin's three kinds of deployment appear as follows:
 * - Independent caches can share the slots by a *slot map*, a file that gives each slot to one of
 *   them (core/slot_manager.h). Each cache is then a shard without replicas.
 * - A Raft cluster is one shard with all slots. Its leader is the master, and the other nodes are
 *   replicas.
 * - A single server is one shard with all slots.
 *
 * Every subcommand that describes servers first takes a snapshot of this *layout*, and then formats
 * it. For example, a Raft cluster of A, B and C that B leads has the servers {B, A, C} and one
 * shard. The reply formats are those of Redis. Fields without a meaning in Goblin, such as the port
 * of the cluster bus, are constants.
 *
 * An allocation can fail, and gb_txn_require can move a command from the event loop to a worker
 * thread. The command then just returns, and its transaction repeats it or reports the error.
 */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/assert.h"
#include "server/conn/conn.h"
#include "server/redis/commands/commands.h"
#include "server/redis/core/redis_route.h"
#include "server/redis/core/slot_manager.h"

/* The servers as Redis Cluster describes them. */
struct shard_layout {
    struct gb_redis_call *call;
    struct gb_redis_server *servers; /* the masters, and then the replicas of the only shard */
    unsigned count;
    unsigned shards;
    unsigned own;     /* this server's position in `servers` plus one; 0: it is not listed */
    uint64_t epoch;   /* the slot map's generation, or the Raft term */
    bool is_down;     /* the Raft cluster has no leader that this node knows */
    uint16_t *owners; /* for each slot, its shard plus one; NULL: the first shard has all slots */
};

static void *allocate(struct shard_layout *layout, size_t bytes)
{
    return gb_txn_alloc(layout->call->txn, &layout->call->heap, bytes);
}

/* Fills the layout from the slot map. If the map leaves this server out, it is a master without
 * slots. Allocating may wait, so it is done without the map's lock; if the number of servers has
 * changed meanwhile, the command is repeated. */
static void copy_map(struct shard_layout *layout)
{
    struct gb_slot_manager *manager = layout->call->redis->slot_manager;
    unsigned count = gb_slot_manager_lock(manager, &layout->own)->server_count;
    gb_slot_manager_unlock(manager);
    layout->owners = allocate(layout, GB_SLOTS * sizeof(*layout->owners));
    layout->servers = allocate(layout, (count + 1) * sizeof(*layout->servers));
    const struct gb_slot_map *map = gb_slot_manager_lock(manager, &layout->own);
    if (map->server_count != count) {
        gb_txn_stop(layout->call->txn, GB_TXN_CONFLICT);
    } else if (layout->owners != NULL && layout->servers != NULL) {
        memcpy(layout->owners, map->owners, sizeof(map->owners));
        for (; layout->count < count; layout->count++) {
            layout->servers[layout->count] = gb_redis_server_at(map->servers[layout->count]);
        }
        layout->servers[count] = gb_redis_own_server(layout->call);
        if (layout->own == 0) {
            layout->own = ++layout->count;
        }
        layout->shards = layout->count;
        layout->epoch = map->generation;
    }
    gb_slot_manager_unlock(manager);
}

/* Puts a substitute for the missing leader first: a node that may know the leader, or else this
 * node. Clients that are given no master lose all their addresses, and the substitute redirects
 * them as soon as it can. */
static void name_substitute(const struct gb_redis_call *call, struct gb_redis_members *members)
{
    const bool is_own = members->elsewhere.port == 0;
    struct gb_redis_server substitute = members->elsewhere;
    unsigned former = members->count; /* the position that the substitute leaves */
    if (is_own && members->own != 0) {
        former = members->own - 1;
        substitute = members->list[former];
    } else {
        members->count++;
        if (is_own) {
            substitute = gb_redis_own_server(call);
        }
    }
    GB_ASSERT(former < GB_KV_MEMBERS_MAX);
    memmove(members->list + 1, members->list, former * sizeof(substitute));
    members->list[0] = substitute;
    if (is_own) {
        members->own = 1;
    } else if (members->own != 0) {
        members->own++;
    }
}

/* Takes the snapshot of the layout. Returns false if the command must return without a reply. */
static bool find_layout(struct shard_layout *layout, struct gb_redis_call *call)
{
    *layout = (struct shard_layout){.call = call};
    if (call->redis->slot_manager != NULL) {
        copy_map(layout);
        return gb_txn_is_running(call->txn);
    }
    struct gb_redis_members *members = allocate(layout, sizeof(*members));
    if (members == NULL) {
        return false;
    }
    if (call->redis->options.is_node) {
        gb_redis_find_members(call, members);
    } else {
        *members = (struct gb_redis_members){
            .list = {gb_redis_own_server(call)}, .count = 1, .own = 1, .has_leader = true};
    }
    if (!members->has_leader) {
        name_substitute(call, members);
    }
    *layout = (struct shard_layout){.call = call,
                                    .servers = members->list,
                                    .count = members->count,
                                    .shards = 1,
                                    .is_down = !members->has_leader,
                                    .own = members->own,
                                    .epoch = members->term};
    return true;
}

/* Consecutive slots that belong to one shard. */
struct shard_range {
    unsigned first;
    unsigned end; /* after the last */
    unsigned shard;
};

#define ANY_SHARD UINT_MAX

/* Moves to the next range of `shard`, which may be ANY_SHARD, and returns false after the last.
 * Begin with a zeroed range. */
static bool next_range(const struct shard_layout *layout, unsigned shard, struct shard_range *range)
{
    while (range->end < GB_SLOTS) {
        const uint16_t *owners = layout->owners;
        range->first = range->end;
        range->end = owners != NULL ? gb_slots_range_end(owners, range->first) + 1 : GB_SLOTS;
        range->shard = owners != NULL ? owners[range->first] - 1u : 0;
        if (shard == ANY_SHARD || shard == range->shard) {
            return true;
        }
    }
    return false;
}

static unsigned count_ranges(const struct shard_layout *layout, unsigned shard)
{
    unsigned count = 0;
    for (struct shard_range range = {}; next_range(layout, shard, &range);) {
        count++;
    }
    return count;
}

/* ---- SLOTS and SHARDS ----------------------------------------------------------------------- */

static void reply_endpoint(struct gb_redis_call *call, const struct gb_redis_server *server)
{
    gb_reply_array(call, 4);
    gb_reply_text(call, server->host);
    gb_reply_integer(call, server->port);
    gb_reply_text(call, gb_redis_server_id(server, (char[GB_REDIS_ID_BYTES]){}));
    gb_reply_map(call, 0);
}

/* Each element of the reply has a range's first and last slot, its master, and the replicas. */
static void run_slots(struct gb_redis_call *call)
{
    struct shard_layout layout;
    if (!find_layout(&layout, call)) {
        return;
    }
    gb_reply_array(call, count_ranges(&layout, ANY_SHARD));
    for (struct shard_range range = {}; next_range(&layout, ANY_SHARD, &range);) {
        gb_reply_array(call, 3 + layout.count - layout.shards);
        gb_reply_integer(call, range.first);
        gb_reply_integer(call, range.end - 1);
        reply_endpoint(call, &layout.servers[range.shard]);
        for (unsigned i = layout.shards; i < layout.count; i++) {
            reply_endpoint(call, &layout.servers[i]);
        }
    }
}

static void reply_node(const struct shard_layout *layout, unsigned i)
{
    struct gb_redis_call *call = layout->call;
    const struct gb_redis_server *server = &layout->servers[i];
    char id[GB_REDIS_ID_BYTES];
    const char *const texts[] = {"id",       gb_redis_server_id(server, id),
                                 "ip",       server->host,
                                 "endpoint", server->host,
                                 "role",     i < layout->shards ? "master" : "replica",
                                 "health",   "online"};
    gb_reply_map(call, GB_ARRAY_LEN(texts) / 2 + 2);
    for (size_t at = 0; at < GB_ARRAY_LEN(texts); at++) {
        gb_reply_text(call, texts[at]);
    }
    gb_reply_text(call, gb_conn_listener(call->peer->conn)->tls ? "tls-port" : "port");
    gb_reply_integer(call, server->port);
    gb_reply_text(call, "replication-offset");
    gb_reply_integer(call, 0);
}

static void run_shards(struct gb_redis_call *call)
{
    struct shard_layout layout;
    if (!gb_txn_require(call->txn, GB_TXN_ON_WORKER) || !find_layout(&layout, call)) {
        return;
    }
    gb_reply_array(call, layout.shards);
    for (unsigned shard = 0; shard < layout.shards; shard++) {
        gb_reply_map(call, 2);
        gb_reply_text(call, "slots");
        gb_reply_array(call, 2 * (uint64_t)count_ranges(&layout, shard));
        for (struct shard_range range = {}; next_range(&layout, shard, &range);) {
            gb_reply_integer(call, range.first);
            gb_reply_integer(call, range.end - 1);
        }
        gb_reply_text(call, "nodes");
        gb_reply_array(call, 1 + layout.count - layout.shards);
        reply_node(&layout, shard);
        for (unsigned i = layout.shards; i < layout.count; i++) {
            reply_node(&layout, i);
        }
    }
}

/* ---- NODES and INFO ------------------------------------------------------------------------- */

/* Upper bounds for a line of CLUSTER NODES without its slots, and for a range like "
 * 10000-16383". */
#define LINE_BYTES  (GB_SLOTS_ADDRESS_MAX + 2 * GB_REDIS_ID_BYTES + 80)
#define RANGE_BYTES 12u

struct cluster_reply_text {
    char *bytes;
    size_t size;
    size_t len;
};

[[gnu::format(printf, 2, 3)]] static void print(struct cluster_reply_text *text, const char *format,
                                                ...)
{
    va_list arguments;
    va_start(arguments, format);
    int len = vsnprintf(text->bytes + text->len, text->size - text->len, format, arguments);
    va_end(arguments);
    text->len = gb_min(text->len + (size_t)len, text->size - 1);
}

/* Prints a line of CLUSTER NODES: id, address, flags, the id of its master, two times of pings, the
 * epoch, the state of the link, and the slots. */
static void print_node(struct cluster_reply_text *text, const struct shard_layout *layout,
                       unsigned i)
{
    const struct gb_redis_server *server = &layout->servers[i];
    const bool is_master = i < layout->shards;
    char id[GB_REDIS_ID_BYTES];
    print(text, "%s %s:%u@0 %s%s ", gb_redis_server_id(server, id), server->host, server->port,
          i + 1 == layout->own ? "myself," : "", is_master ? "master" : "slave");
    print(text, "%s 0 0 %" PRIu64 " connected",
          is_master ? "-" : gb_redis_server_id(layout->servers, id), layout->epoch);
    for (struct shard_range range = {}; is_master && next_range(layout, i, &range);) {
        print(text, " %u", range.first);
        if (range.end > range.first + 1) {
            print(text, "-%u", range.end - 1);
        }
    }
    print(text, "\n");
}

static void run_nodes(struct gb_redis_call *call)
{
    struct shard_layout layout;
    if (!gb_txn_require(call->txn, GB_TXN_ON_WORKER) || !find_layout(&layout, call)) {
        return;
    }
    struct cluster_reply_text text = {.size = 1 + layout.count * LINE_BYTES +
                                              count_ranges(&layout, ANY_SHARD) * RANGE_BYTES};
    text.bytes = allocate(&layout, text.size);
    for (unsigned i = 0; text.bytes != NULL && i < layout.count; i++) {
        print_node(&text, &layout, i);
    }
    gb_reply_verbatim(call, "txt", (struct goblin_slice){text.bytes, text.len});
}

static void run_info(struct gb_redis_call *call)
{
    struct shard_layout layout;
    char bytes[512];
    struct cluster_reply_text text = {bytes, sizeof(bytes), 0};
    if (!find_layout(&layout, call)) {
        return;
    }
    const unsigned slots = layout.is_down ? 0 : GB_SLOTS;
    print(&text, "cluster_state:%s\r\ncluster_slots_assigned:%u\r\ncluster_slots_ok:%u\r\n",
          slots > 0 ? "ok" : "fail", slots, slots);
    print(&text, "cluster_slots_pfail:0\r\ncluster_slots_fail:0\r\ncluster_known_nodes:%u\r\n",
          layout.count);
    print(&text,
          "cluster_size:%u\r\ncluster_current_epoch:%" PRIu64 "\r\ncluster_my_epoch:%" PRIu64
          "\r\n",
          layout.shards, layout.epoch, layout.epoch);
    gb_reply_verbatim(call, "txt", (struct goblin_slice){bytes, text.len});
}

static void run_myid(struct gb_redis_call *call)
{
    struct shard_layout layout;
    char id[GB_REDIS_ID_BYTES];
    if (!find_layout(&layout, call)) {
        return;
    }
    if (layout.own == 0) {
        gb_reply_error(call, GB_REDIS_CLUSTER_DOWN);
    } else {
        gb_reply_text(call, gb_redis_server_id(&layout.servers[layout.own - 1], id));
    }
}

static void run_keyslot(struct gb_redis_call *call)
{
    gb_reply_integer(call, gb_slots_of_key(gb_redis_arg(call, 2)));
}

static void run_disabled(struct gb_redis_call *call)
{
    gb_reply_error(call, "ERR This instance has cluster support disabled");
}

/* The columns are name, function, number of arguments (-n: at least n), flags, keys and variant. */
const struct gb_redis_command gb_redis_cluster_commands[] = {
    {"cluster", NULL, -2, 0, GB_REDIS_NO_KEY, 0},
    {"cluster|info", run_info, 2, 0, GB_REDIS_NO_KEY, 0},
    {"cluster|keyslot", run_keyslot, 3, 0, GB_REDIS_NO_KEY, 0},
    {"cluster|myid", run_myid, 2, 0, GB_REDIS_NO_KEY, 0},
    {"cluster|nodes", run_nodes, 2, 0, GB_REDIS_NO_KEY, 0},
    {"cluster|shards", run_shards, 2, 0, GB_REDIS_NO_KEY, 0},
    {"cluster|slots", run_slots, 2, 0, GB_REDIS_NO_KEY, 0},
    {},
};

/* Takes the place of the table above if the server does not speak the Redis Cluster protocol. */
const struct gb_redis_command gb_redis_no_cluster_commands[] = {
    {"cluster", run_disabled, -2, GB_REDIS_NO_SCRIPT, GB_REDIS_NO_KEY, 0},
    {},
};
