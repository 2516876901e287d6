/*
 * The steps that all key-value calls share: checking the route, submitting the transaction, and
 * mapping the backend's status to a response header or gRPC status. Also KVManager.Router.
 *
 * The *route* is the list of the cluster's members, which a client fetches with Router. Its version
 * rises with every membership change. A client may send that version with a request, which is
 * refused if the node has a different one.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/bits.h"
#include "generated/goblin_kv.pb-c.h"
#include "server/grpc/grpc_kv.h"

#define SHARDS (1u << GOBLIN__PROTO__SHARD__SHARD_FACTOR__DEFAULT)

/* Router's timeout. It suffices for most elections; after that, the client should rather try
 * another node. */
#define ROUTER_WAIT_MS 1500

ProtobufCBinaryData gb_grpc_member_text(char text[GB_GRPC_MEMBER_TEXT],
                                        const struct gb_kv_member *member)
{
    (void)snprintf(text, GB_GRPC_MEMBER_TEXT, "%" PRIu64 "@%s", member->id, member->grpc);
    return gb_rpc_text(text);
}

ProtobufCBinaryData gb_grpc_id_text(char text[GB_GRPC_ID_TEXT], uint64_t id)
{
    char *at = text + GB_GRPC_ID_TEXT - 1;
    for (*at = '\0'; id > 0; id /= 10) {
        *--at = (char)('0' + id % 10);
    }
    return gb_rpc_text(at);
}

/* The members that have a gRPC address, as a message, and the status from which they were taken.
 * The struct points into itself, so it must not be copied. */
struct addresses {
    Goblin__Proto__Cluster__ClusterAddress cluster;
    Goblin__Proto__Cluster__ServerAddress servers[GB_KV_MEMBERS_MAX];
    Goblin__Proto__Cluster__ServerAddress *pointers[GB_KV_MEMBERS_MAX];
    char texts[GB_KV_MEMBERS_MAX][GB_GRPC_MEMBER_TEXT];
    struct gb_kv_status status;
};

static void list_members(struct addresses *out, const struct gb_grpc_call *call)
{
    gb_grpc_backend(call)->status(call->loop->backend, &out->status);
    goblin__proto__cluster__cluster_address__init(&out->cluster);
    out->cluster.servers = out->pointers;
    for (unsigned i = 0; i < out->status.members.count; i++) {
        const struct gb_kv_member *member = &out->status.members.list[i];
        if (member->grpc[0] != '\0') {
            goblin__proto__cluster__server_address__init(&out->servers[i]);
            out->servers[i].hostname = gb_grpc_member_text(out->texts[i], member);
            out->pointers[out->cluster.n_servers++] = &out->servers[i];
        }
    }
}

/* ---- errors -------------------------------------------------------------------------------- */

/* Finishes the call with a response that has only a header. The header is field 1 of every response
 * type, so a Connect response is valid for any method. */
static void reply_header(struct gb_grpc_call *call, Goblin__Proto__ResponseHeader *header)
{
    Goblin__Proto__Connect__Response response = GOBLIN__PROTO__CONNECT__RESPONSE__INIT;
    response.header = header;
    gb_grpc_reply(call, &response.base);
}

void gb_grpc_refuse(struct gb_grpc_call *call, const char *why)
{
    Goblin__Proto__ResponseHeader header = GOBLIN__PROTO__RESPONSE_HEADER__INIT;
    header.code = GOBLIN__PROTO__RESPONSE_CODE__BAD_REQUEST;
    header.message = gb_rpc_text(why);
    reply_header(call, &header);
}

static Goblin__Proto__ResponseCode code_of(int status)
{
    switch (status) {
    case GOBLIN_OK:
        return GOBLIN__PROTO__RESPONSE_CODE__OK;
    case GOBLIN_CHANGED:
        return GOBLIN__PROTO__RESPONSE_CODE__PRECOND_NOT_MATCHED;
    case GB_KV_ENOTLEADER:
        return GOBLIN__PROTO__RESPONSE_CODE__NOT_LEADER;
    case GB_KV_ESERIAL:
    case GOBLIN_EKEY:
    case GOBLIN_EMETA:
    case GOBLIN_ETOOBIG:
    case -EINVAL:
        return GOBLIN__PROTO__RESPONSE_CODE__BAD_REQUEST;
    default:
        return GOBLIN__PROTO__RESPONSE_CODE__GENERAL_ERROR;
    }
}

static const char *explain_status(int status)
{
    switch (status) {
    case GOBLIN_CHANGED:
        return "a precondition does not hold";
    case GOBLIN_EKEY:
        return "a key must be 1 to 4,096 bytes and must not start with the internal prefix";
    case GOBLIN_ETOOBIG:
        return "a request or its answer is limited to 4,096 entries and 4 MiB";
    case -EINVAL:
        return "a metadata condition or a transfer does not fit what is stored or written";
    case -EBUSY:
        return GB_RPC_OVERLOADED;
    default:
        return gb_backend_strerror(status);
    }
}

/* Returns the text for an error that is reported as RESOURCE_EXHAUSTED, or NULL for any other
 * status. */
static const char *explain_exhaustion(int status)
{
    switch (status) {
    case -ENOSPC:
        return "the cluster's quota is used up";
    case GOBLIN_EUNORDERED:
        return "this node lacks the memory to keep its keys in order; raise its --memory";
    case GB_KV_EWATCHES:
        return gb_backend_strerror(status);
    default:
        return NULL;
    }
}

bool gb_grpc_accept_response(struct gb_grpc_call *call, const struct gb_kv_response *kv_response,
                             Goblin__Proto__ResponseHeader *header, char leader[GB_GRPC_ID_TEXT])
{
    if (call->finished) {
        return false;
    }
    goblin__proto__response_header__init(header);
    header->code = code_of(kv_response->status);
    header->latestversion = kv_response->latest_version;
    header->leaderhint = gb_grpc_id_text(leader, kv_response->leader);
    const char *exhausted = explain_exhaustion(kv_response->status);
    /* Clients retry at another node after any error code in a response header. They do not retry
     * after RESOURCE_EXHAUSTED or DATA_LOSS, so these errors are sent as a gRPC status. */
    if (exhausted != NULL) {
        gb_grpc_finish(call, GB_RPC_RESOURCE_EXHAUSTED, exhausted);
    } else if (kv_response->status == GOBLIN_ECORRUPT) {
        gb_grpc_finish(
            call, GB_RPC_DATA_LOSS,
            "a value is damaged, and no node supplies it; put its key again or delete it");
    } else if (kv_response->status != GOBLIN_OK) {
        header->message = gb_rpc_text(explain_status(kv_response->status));
        reply_header(call, header);
    }
    return kv_response->status == GOBLIN_OK;
}

/* ---- submitting ---------------------------------------------------------------------------- */

/* Returns true if the client's route version is 0 (not given) or equals this node's. Otherwise
 * responds which side is out of date, with the members if this node is ready, and returns false. */
static bool check_route(struct gb_grpc_call *call, uint64_t client_version)
{
    uint64_t version =
        client_version == 0 ? 0 : gb_grpc_backend(call)->route_version(call->loop->backend);
    if (client_version == version) {
        return true;
    }
    struct addresses addresses;
    Goblin__Proto__ResponseHeader header = GOBLIN__PROTO__RESPONSE_HEADER__INIT;
    list_members(&addresses, call);
    header.code = client_version < version ? GOBLIN__PROTO__RESPONSE_CODE__CLIENT_ROUTE_OUT_OF_DATE
                                           : GOBLIN__PROTO__RESPONSE_CODE__SERVER_ROUTE_OUT_OF_DATE;
    header.message = gb_rpc_text("routeVersion differs from this node's");
    header.latestversion = addresses.status.version;
    header.routehint = addresses.status.ready ? &addresses.cluster : NULL;
    reply_header(call, &header);
    return false;
}

void gb_grpc_fail(struct gb_grpc_call *call, int status)
{
    Goblin__Proto__ResponseHeader unused;
    char leader[GB_GRPC_ID_TEXT];
    (void)gb_grpc_accept_response(call, &(struct gb_kv_response){.status = status}, &unused,
                                  leader);
}

bool gb_grpc_try_submit(struct gb_grpc_call *call, const Goblin__Proto__RequestHeader *header)
{
    struct gb_kv_request *request = &call->transaction.request;
    bool reads = gb_kv_is_read_only(request);
    if (!reads && !call->may_write) {
        gb_grpc_finish(call, GB_RPC_PERMISSION_DENIED, "this token may not write");
        return false;
    }
    request->allow_stale = request->allow_stale && reads;
    if (header != NULL && !request->allow_stale && !check_route(call, header->routeversion)) {
        return false;
    }
    request->leader_only = !request->allow_stale && !call->any_node;
    request->known_version = header != NULL ? header->knownversion : 0;
    request->timeout_ms = (uint32_t)gb_min((uint64_t)(call->deadline_ms - call->loop->now_ms),
                                           GB_REPLICATED_TIMEOUT_MS);
    request->client = (struct goblin_slice){call->client, call->client_len};
    request->slot = call->slot;
    request->serial = call->serial;
    call->transaction.arg = call;
    int rc = gb_grpc_backend(call)->transact(call->loop, &call->transaction);
    if (rc == GB_PENDING) {
        gb_grpc_hold(call);
        return true;
    }
    if (rc != -EBUSY) {
        gb_grpc_fail(call, rc);
    }
    return false;
}

bool gb_grpc_submit(struct gb_grpc_call *call, const Goblin__Proto__RequestHeader *header)
{
    bool is_pending = gb_grpc_try_submit(call, header);
    if (!is_pending) {
        gb_grpc_fail(call, -EBUSY);
    }
    return is_pending;
}

/* ---- Router -------------------------------------------------------------------------------- */

static Goblin__Proto__Shard__ShardInfo **list_shards(struct gb_rpc_arena *arena)
{
    Goblin__Proto__Shard__ShardInfo *shards = gb_rpc_alloc(arena, SHARDS, sizeof(*shards));
    Goblin__Proto__Shard__ShardInfo **pointers = gb_rpc_alloc(arena, SHARDS, sizeof(void *));
    if (shards == NULL || pointers == NULL) {
        return NULL;
    }
    for (unsigned i = 0; i < SHARDS; i++) {
        goblin__proto__shard__shard_info__init(&shards[i]);
        shards[i].id = i;
        pointers[i] = &shards[i];
    }
    return pointers;
}

/* Sends the route. The message can describe several clusters that divide the shards among them;
 * here one cluster owns all shards. */
static void reply_route(struct gb_grpc_call *call, Goblin__Proto__ResponseHeader *header,
                        struct addresses *addresses, Goblin__Proto__Shard__ShardInfo **shards)
{
    Goblin__Proto__Cluster__ClusterAddress *cluster = &addresses->cluster;
    Goblin__Proto__Partition partition = GOBLIN__PROTO__PARTITION__INIT;
    partition.n_allshards = SHARDS;
    partition.allshards = shards;

    Goblin__Proto__Placement__ClusterWithShardSet owner =
        GOBLIN__PROTO__PLACEMENT__CLUSTER_WITH_SHARD_SET__INIT;
    Goblin__Proto__Placement__ClusterWithShardSet *owners = &owner;
    owner.n_shards = SHARDS;
    owner.shards = shards;
    owner.cluster = cluster;
    Goblin__Proto__Placement__PlacementMap map = GOBLIN__PROTO__PLACEMENT__PLACEMENT_MAP__INIT;
    map.n_clusterwithshards = 1;
    map.clusterwithshards = &owners;
    Goblin__Proto__Cluster__ClusterAddressSet all =
        GOBLIN__PROTO__CLUSTER__CLUSTER_ADDRESS_SET__INIT;
    all.n_clusters = 1;
    all.clusters = &cluster;
    Goblin__Proto__Placement placement = GOBLIN__PROTO__PLACEMENT__INIT;
    placement.placementmap = &map;
    placement.allclusters = &all;

    Goblin__Proto__RouteInfo route = GOBLIN__PROTO__ROUTE_INFO__INIT;
    route.version = addresses->status.route_version;
    route.partitioninfo = &partition;
    route.placementinfo = &placement;
    Goblin__Proto__Router__Response response = GOBLIN__PROTO__ROUTER__RESPONSE__INIT;
    response.header = header;
    response.routeinfo = &route;
    gb_grpc_reply(call, &response.base);
}

static void refuse_route(struct gb_grpc_call *call)
{
    Goblin__Proto__ResponseHeader header = GOBLIN__PROTO__RESPONSE_HEADER__INIT;
    header.code = GOBLIN__PROTO__RESPONSE_CODE__GENERAL_ERROR;
    header.message = gb_rpc_text("this node cannot confirm the route; ask another");
    call->on_tick = NULL;
    reply_header(call, &header);
}

/* Sends the route after Router's read has succeeded. The backend's status may lag behind that
 * read by a moment, so poll every millisecond until it is current, and give up at the time in
 * call->tag. */
static void send_route(struct gb_grpc_call *call)
{
    struct addresses addresses;
    uint64_t version = gb_grpc_backend(call)->route_version(call->loop->backend);
    list_members(&addresses, call);
    if (!addresses.status.ready || addresses.status.route_version < version) {
        call->on_tick = call->loop->now_ms < (int64_t)call->tag ? send_route : refuse_route;
        gb_grpc_tick_in(call, 1);
        return;
    }
    struct gb_rpc_arena arena;
    gb_rpc_arena_init(&arena, 0);
    Goblin__Proto__Shard__ShardInfo **shards = list_shards(&arena);
    const struct gb_kv_response kv_response = {
        .status = addresses.cluster.n_servers > 0 ? GOBLIN_OK : GB_KV_EUNAVAILABLE,
        .latest_version = addresses.status.version,
        .leader = addresses.status.leader,
    };
    Goblin__Proto__ResponseHeader header;
    char leader[GB_GRPC_ID_TEXT];
    call->on_tick = NULL;
    if (shards == NULL) {
        gb_grpc_finish_no_memory(call);
    } else if (gb_grpc_accept_response(call, &kv_response, &header, leader)) {
        reply_route(call, &header, &addresses, shards);
    }
    gb_rpc_arena_fini(&arena);
}

static void on_router_read_done(struct gb_transaction *transaction,
                                const struct gb_kv_response *kv_response)
{
    struct gb_grpc_call *call = transaction->arg;
    if (kv_response->status != GOBLIN_OK) {
        refuse_route(call);
    } else if (!call->finished) {
        send_route(call);
    }
    gb_grpc_release(call);
}

/* Handles Router, on any node. It first submits an empty linearizable read, whose success shows
 * that this node has applied every membership change. The call fails after ROUTER_WAIT_MS. */
static void handle_router(struct gb_grpc_call *call, const void *request,
                          struct gb_rpc_arena *arena)
{
    (void)request;
    (void)arena;
    call->any_node = true;
    call->transaction = (struct gb_transaction){.done = on_router_read_done};
    if (gb_grpc_submit(call, NULL)) {
        call->tag = (uint64_t)(call->loop->now_ms + ROUTER_WAIT_MS);
        call->on_tick = refuse_route;
        gb_grpc_tick_in(call, ROUTER_WAIT_MS);
    }
}

const struct gb_grpc_method gb_grpc_route_methods[] = {
    {"/goblin.proto.KVManager/Router", GB_ROLE_READ, GB_METRICS_OP_other,
     &goblin__proto__router__request__descriptor, handle_router, false},
    {},
};
