/*
 * The benchmark's driver for etcd. It calls etcd's v3 API over the gRPC channel of
 * libgoblin-client.
 */
#include <errno.h>
#include <stdlib.h>

#include "base/clock.h"
#include "bench/cluster/cluster.h"
#include "client/channel.h"
#include "generated/etcd.pb-c.h"

#define STATUS_TIMEOUT_NS 2000000000

static const char *const metadata[] = {"grpc-timeout", "10000m", NULL};

static int prepare(const struct gb_cbench_nodes *nodes, unsigned id, struct gb_net_argv *argv,
                   struct goblin_error *error)
{
    (void)error;
    char address[GB_CBENCH_ADDRESS_TEXT];
    char members[GB_WAN_NODES_MAX * (GB_CBENCH_ADDRESS_TEXT + 16)];
    int len = 0;
    for (unsigned i = 1; i <= nodes->options->nodes; i++) {
        len += snprintf(members + len, sizeof(members) - (size_t)len, "%sn%u=http://%s",
                        i > 1 ? "," : "", i, gb_cbench_address(address, i, GB_CBENCH_PEER_PORT));
    }
    gb_net_argv_add(argv, "--name=n%u", id);
    gb_net_argv_add(argv, "--data-dir=%s/data", nodes->servers[id].dir);
    gb_net_argv_add(argv, "--initial-cluster=%s", members);
    gb_net_argv_add(argv, "--listen-peer-urls=http://%s",
                    gb_cbench_address(address, id, GB_CBENCH_PEER_PORT));
    gb_net_argv_add(argv, "--initial-advertise-peer-urls=http://%s", address);
    gb_net_argv_add(argv, "--listen-client-urls=http://%s",
                    gb_cbench_address(address, id, GB_CBENCH_PORT));
    gb_net_argv_add(argv, "--advertise-client-urls=http://%s", address);
    /* etcd keeps every overwritten value until it is compacted. */
    gb_net_argv_add(argv, "--auto-compaction-retention=30s");
    gb_net_argv_add(argv, "--quota-backend-bytes=8589934592");
    gb_net_argv_add(argv, "--logger=zap");
    gb_net_argv_add(argv, "--log-level=error");
    return 0;
}

static void *connect_to(const struct gb_cbench_options *options, const char *address)
{
    (void)options;
    struct gb_channel *channel = malloc(sizeof(*channel));
    if (channel != NULL) {
        gb_channel_init(channel, address, NULL);
    }
    return channel;
}

static void poll_channel(void *channel, int timeout_ms)
{
    gb_channel_poll(channel, 1, timeout_ms);
}

static void close_channel(void *channel)
{
    gb_channel_drop(channel, "closed");
    free(channel);
}

/* ---- the leader ---------------------------------------------------------------------------- */

struct status_call {
    struct gb_channel_call call;
    bool is_leader;
    uint64_t term;
};

static void on_status_message(struct gb_channel_call *call, struct goblin_slice bytes)
{
    struct gb_rpc_arena arena;
    gb_rpc_arena_init(&arena, bytes.len);
    const Etcd__StatusResponse *status =
        gb_rpc_decode(&arena, &etcd__status_response__descriptor, bytes);
    ((struct status_call *)call)->is_leader =
        status != NULL && status->header != NULL && status->header->member_id == status->leader;
    ((struct status_call *)call)->term = status != NULL ? status->raft_term : 0;
    gb_rpc_arena_fini(&arena);
}

static void on_status_end(struct gb_channel_call *call)
{
    (void)call;
}

/* Calls the Status RPC of node `id` and waits for the response. If none arrives within the timeout,
 * is_leader stays false and term 0. */
static void request_status(struct status_call *status, unsigned id)
{
    static const unsigned char empty[GB_RPC_PREFIX_BYTES];
    char address[GB_CBENCH_ADDRESS_TEXT];
    struct gb_channel channel;
    *status = (struct status_call){.call = {.path = "/etcdserverpb.Maintenance/Status",
                                            .request = {empty, sizeof(empty)},
                                            .on_message = on_status_message,
                                            .on_end = on_status_end}};
    int64_t until_ns = gb_now_ns() + STATUS_TIMEOUT_NS;
    gb_channel_init(&channel, gb_cbench_address(address, id, GB_CBENCH_PORT), NULL);
    (void)gb_channel_start(&channel, &status->call, metadata);
    while (status->call.connection != NULL && gb_now_ns() < until_ns) {
        gb_channel_poll(&channel, 1, 100);
    }
    gb_channel_drop(&channel, "closed");
}

static unsigned find_leader(const struct gb_cbench_nodes *nodes)
{
    for (unsigned id = 1; id <= nodes->options->nodes; id++) {
        struct status_call status;
        request_status(&status, id);
        if (status.is_leader) {
            return id;
        }
    }
    return 0;
}

static uint64_t get_term(unsigned id)
{
    struct status_call status;
    request_status(&status, id);
    return status.term;
}

/* ---- prefixes ------------------------------------------------------------------------------ */

/* Encodes a range request or a watch request for all keys with `prefix`, and returns its length.
 * etcd expresses a prefix as a range that ends at the prefix with its last byte incremented. The
 * field `value` holds that end (see etcd.proto). */
static size_t encode_prefix(unsigned char *out, struct goblin_slice prefix, bool watch)
{
    unsigned char end[2];
    memcpy(end, prefix.data, prefix.len);
    end[prefix.len - 1]++;
    Etcd__Request range = ETCD__REQUEST__INIT;
    range.key = gb_rpc_bytes(prefix);
    range.value = gb_rpc_bytes((struct goblin_slice){end, prefix.len});
    range.limit = watch ? 0 : GB_CBENCH_PAGE_KEYS;
    Etcd__WatchRequest creation = ETCD__WATCH_REQUEST__INIT;
    creation.create_request = &range;
    const ProtobufCMessage *message = watch ? &creation.base : &range.base;
    gb_rpc_encode(message, out);
    return gb_rpc_encoded_bytes(message);
}

static size_t encode_range(unsigned char out[GB_CBENCH_PREFIX_REQUEST], struct goblin_slice prefix)
{
    return encode_prefix(out, prefix, false);
}

static size_t encode_watch(unsigned char out[GB_CBENCH_PREFIX_REQUEST], struct goblin_slice prefix)
{
    return encode_prefix(out, prefix, true);
}

static int count_entries(struct goblin_slice bytes, bool *synced)
{
    struct gb_rpc_arena arena;
    gb_rpc_arena_init(&arena, bytes.len);
    const Etcd__RangeResponse *page =
        gb_rpc_decode(&arena, &etcd__range_response__descriptor, bytes);
    int count = page != NULL ? (int)page->n_kvs : -1;
    gb_rpc_arena_fini(&arena);
    *synced = false;
    return count;
}

static int count_events(struct goblin_slice bytes, bool *synced)
{
    struct gb_rpc_arena arena;
    gb_rpc_arena_init(&arena, bytes.len);
    const Etcd__WatchResponse *response =
        gb_rpc_decode(&arena, &etcd__watch_response__descriptor, bytes);
    int count = response != NULL && !response->canceled ? (int)response->n_events : -1;
    *synced |= count >= 0 && response->created;
    gb_rpc_arena_fini(&arena);
    return count;
}

/* ---- requests ------------------------------------------------------------------------------ */

/* One request in flight, followed by its encoded message. on_end frees it. */
struct call {
    struct gb_channel_call call;
    struct gb_cbench_request *request;
    int status;
    size_t value_bytes;
    unsigned char body[];
};

static void on_message(struct gb_channel_call *attempt, struct goblin_slice bytes)
{
    struct call *call = (struct call *)attempt;
    struct gb_rpc_arena arena;
    gb_rpc_arena_init(&arena, bytes.len);
    if (call->request->verb == GB_CBENCH_PUT) {
        call->status = GOBLIN_OK;
    } else if (call->request->verb == GB_CBENCH_REMOVE) {
        const Etcd__DeleteRangeResponse *response =
            gb_rpc_decode(&arena, &etcd__delete_range_response__descriptor, bytes);
        if (response != NULL) {
            call->status = response->deleted > 0 ? GOBLIN_OK : GOBLIN_MISS;
        }
    } else {
        const Etcd__RangeResponse *response =
            gb_rpc_decode(&arena, &etcd__range_response__descriptor, bytes);
        if (response != NULL) {
            call->status = response->n_kvs > 0 ? GOBLIN_OK : GOBLIN_MISS;
            call->value_bytes = response->n_kvs > 0 ? response->kvs[0]->value.len : 0;
        }
    }
    gb_rpc_arena_fini(&arena);
}

static void on_end(struct gb_channel_call *attempt)
{
    struct call *call = (struct call *)attempt;
    call->request->done(call->request, attempt->status == GB_RPC_OK ? call->status : -EIO,
                        call->value_bytes, attempt->text);
    free(call);
}

static int submit(void *channel, struct gb_cbench_request *request)
{
    static const char *const paths[] = {
        [GB_CBENCH_PUT] = "/etcdserverpb.KV/Put",
        [GB_CBENCH_GET] = "/etcdserverpb.KV/Range",
        [GB_CBENCH_GET_STALE] = "/etcdserverpb.KV/Range",
        [GB_CBENCH_REMOVE] = "/etcdserverpb.KV/DeleteRange",
    };
    Etcd__Request message = ETCD__REQUEST__INIT;
    message.key = gb_rpc_bytes(request->key);
    message.value = gb_rpc_bytes(request->value);
    message.serializable = request->verb == GB_CBENCH_GET_STALE;
    size_t size = gb_rpc_encoded_bytes(&message.base);
    struct call *call = malloc(sizeof(*call) + size);
    if (call == NULL) {
        return -ENOMEM;
    }
    *call = (struct call){
        .call = {.path = paths[request->verb],
                 .request = {call->body, size},
                 .on_message = on_message,
                 .on_end = on_end},
        .request = request,
        .status = -EPROTO,
    };
    gb_rpc_encode(&message.base, call->body);
    if (!gb_channel_start(channel, &call->call, metadata)) {
        free(call);
        return -ECONNRESET;
    }
    return 0;
}

const struct gb_cbench_system gb_cbench_etcd = {
    .prepare = prepare,
    .find_leader = find_leader,
    .term = get_term,
    .range = {"/etcdserverpb.KV/Range", encode_range, count_entries},
    .watch = {"/etcdserverpb.Watch/Watch", encode_watch, count_events},
    .connect = connect_to,
    .submit = submit,
    .poll = poll_channel,
    .close = close_channel,
};
