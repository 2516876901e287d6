/*
 * The benchmark's driver for etcd. It calls etcd's v3 API over the gRPC channel of
 * libgoblin-client.
 */
#include <errno.h>
#include <stdlib.h>

#include "base/bits.h"
#include "base/clock.h"
#include "base/explain.h"
#include "bench/cluster/scale.h"
#include "client/channel.h"
#include "generated/etcd.pb-c.h"

#define STATUS_TIMEOUT_NS 2000000000
#define RETAINED_ENTRIES  5000u /* that etcd keeps in its log at a snapshot */

static const char *const metadata[] = {"grpc-timeout", "10000m", NULL};

/* Returns the entries between two snapshots in the scale cases. From 2 million keys on, that is
 * etcd's default. */
static unsigned snapshot_entries(const struct gb_cbench_options *options)
{
    return (unsigned)gb_min(options->keys / 20 + 1, 100000);
}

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
    if (nodes->event_case == GB_CBENCH_WATCH_START) {
        gb_net_argv_add(argv, "--snapshot-count=%u", snapshot_entries(nodes->options));
        gb_net_argv_add(argv, "--listen-metrics-urls=http://%s",
                        gb_cbench_address(address, id, GB_CBENCH_HTTP_PORT));
    }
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
    if (count >= 0 && response->created) {
        *synced = true;
    }
    gb_rpc_arena_fini(&arena);
    return count;
}

/* ---- requests ------------------------------------------------------------------------------ */

/* One request in flight, followed by its encoded message. on_end frees it. */
struct etcd_call {
    struct gb_channel_call call;
    struct gb_cbench_request *request;
    int status;
    size_t value_bytes;
    unsigned char body[];
};

static void on_message(struct gb_channel_call *attempt, struct goblin_slice bytes)
{
    struct etcd_call *call = (struct etcd_call *)attempt;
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
    struct etcd_call *call = (struct etcd_call *)attempt;
    call->request->done(call->request, attempt->status == GB_RPC_OK ? call->status : -EIO,
                        call->value_bytes, attempt->text);
    free(call);
}

static int start_call(void *channel, struct gb_cbench_request *request, const char *path,
                      const ProtobufCMessage *message)
{
    size_t size = gb_rpc_encoded_bytes(message);
    struct etcd_call *call = malloc(sizeof(*call) + size);
    if (call == NULL) {
        return -ENOMEM;
    }
    *call = (struct etcd_call){
        .call = {.path = path,
                 .request = {call->body, size},
                 .on_message = on_message,
                 .on_end = on_end},
        .request = request,
        .status = -EPROTO,
    };
    gb_rpc_encode(message, call->body);
    if (!gb_channel_start(channel, &call->call, metadata)) {
        free(call);
        return -ECONNRESET;
    }
    return 0;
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
    return start_call(channel, request, paths[request->verb], &message.base);
}

/* ---- the scale cases ----------------------------------------------------------------------- */

static int put_batch(void *channel, struct gb_cbench_request *request, size_t count)
{
    Etcd__Request requests[GB_SCALE_BATCH_KEYS];
    Etcd__TxnRequest__Op ops[GB_SCALE_BATCH_KEYS];
    Etcd__TxnRequest__Op *list[GB_SCALE_BATCH_KEYS];
    for (size_t i = 0; i < count; i++) {
        etcd__request__init(&requests[i]);
        requests[i].key = gb_rpc_bytes(gb_scale_part(request->key, i, count));
        requests[i].value = gb_rpc_bytes(gb_scale_part(request->value, i, count));
        etcd__txn_request__op__init(&ops[i]);
        ops[i].put = &requests[i];
        list[i] = &ops[i];
    }
    Etcd__TxnRequest transaction = ETCD__TXN_REQUEST__INIT;
    transaction.n_success = count;
    transaction.success = list;
    return start_call(channel, request, "/etcdserverpb.KV/Txn", &transaction.base);
}

/* A call that its caller waits for. */
struct blocking_call {
    struct gb_channel_call call;
    unsigned char body[GB_CBENCH_PREFIX_REQUEST];
    uint64_t received_bytes;
    struct gb_scale_watch *watch;      /* this and the rest: only for sync_prefix */
    int64_t revision;                  /* of the first page */
    char next[GB_CBENCH_KEY_TEXT + 1]; /* the last key and a zero byte: the next page's start */
    bool more;
};

/* Runs a call to its end, or a watch until it is created. Returns whether that succeeded. */
static bool run_call(struct gb_channel *channel, struct blocking_call *blocking,
                     const ProtobufCMessage *message, int64_t until_ns, struct goblin_error *error)
{
    struct gb_channel_call *call = &blocking->call;
    gb_rpc_encode(message, blocking->body);
    call->request = (struct goblin_slice){blocking->body, gb_rpc_encoded_bytes(message)};
    call->on_end = on_status_end;
    (void)gb_channel_start(channel, call, (const char *const[]){NULL});
    while (call->connection != NULL) {
        if (call->long_lived && blocking->watch->synced_ns != 0) {
            return true;
        }
        if (gb_scale_is_late(until_ns)) {
            gb_channel_drop(channel, "not finished within --timeout");
        } else {
            gb_channel_poll(channel, 1, 500);
        }
    }
    if (call->status != GB_RPC_OK) {
        gb_explain_set(error, "%s: %s", call->path, call->text);
    }
    return call->status == GB_RPC_OK;
}

static void count_bytes(struct gb_channel_call *call, struct goblin_slice bytes)
{
    ((struct blocking_call *)call)->received_bytes += bytes.len;
}

/* Makes one call to node `id`. Returns the length of its responses, or 0 if it failed. */
static uint64_t call_node(unsigned id, const char *path, const char *key, int64_t until_ns,
                          struct goblin_error *error)
{
    char address[GB_CBENCH_ADDRESS_TEXT];
    struct gb_channel channel;
    struct blocking_call blocking = {.call = {.path = path, .on_message = count_bytes}};
    Etcd__Request request = ETCD__REQUEST__INIT;
    request.key = gb_rpc_text(key);
    gb_channel_init(&channel, gb_cbench_address(address, id, GB_CBENCH_PORT), NULL);
    bool ok = run_call(&channel, &blocking, &request.base, until_ns, error);
    gb_channel_drop(&channel, "closed");
    return ok ? blocking.received_bytes : 0;
}

static bool is_current(unsigned id)
{
    struct goblin_error error;
    return call_node(id, "/etcdserverpb.KV/Range", "absent", gb_now_ns() + STATUS_TIMEOUT_NS,
                     &error) > 0;
}

/* A member cannot return without its data, so this writes until the log no longer reaches it. */
static int force_copy(struct gb_scale_run *run, unsigned id)
{
    (void)id;
    struct gb_scale_writer writer = {.in_flight_max = 256};
    writer.keys =
        snapshot_entries(run->nodes->options) + RETAINED_ENTRIES + 2 * writer.in_flight_max;
    return gb_scale_writer_run(&writer, run);
}

static int backup(struct gb_scale_run *run, uint64_t *bytes)
{
    *bytes += call_node(run->nodes->leader, "/etcdserverpb.Maintenance/Snapshot", "",
                        gb_scale_deadline(run), &run->error);
    return *bytes > 0 ? 0 : -EIO;
}

static void on_page(struct gb_channel_call *call, struct goblin_slice bytes)
{
    struct blocking_call *blocking = (struct blocking_call *)call;
    struct gb_rpc_arena arena;
    gb_rpc_arena_init(&arena, bytes.len);
    const Etcd__RangeResponse *page =
        gb_rpc_decode(&arena, &etcd__range_response__descriptor, bytes);
    if (page != NULL && page->header != NULL) {
        blocking->more = page->more;
        blocking->revision = blocking->revision != 0 ? blocking->revision : page->header->revision;
        for (size_t i = 0; i < page->n_kvs; i++) {
            struct goblin_slice key = gb_rpc_slice(page->kvs[i]->key);
            gb_scale_digest_add(&blocking->watch->received, key, page->kvs[i]->value.len);
            memcpy(blocking->next, key.data, gb_min(key.len, GB_CBENCH_KEY_TEXT));
        }
    }
    gb_rpc_arena_fini(&arena);
}

static void on_watch_message(struct gb_channel_call *call, struct goblin_slice bytes)
{
    bool created = false;
    if (count_events(bytes, &created) >= 0 && created) {
        ((struct blocking_call *)call)->watch->synced_ns = gb_now_ns();
    }
}

/* Reads the prefix in pages of one revision, and watches it from the next. */
static void sync_prefix(struct gb_scale_watch *watch)
{
    const char end[] = {watch->prefix[0], (char)(watch->prefix[1] + 1), '\0'};
    struct blocking_call blocking = {.watch = watch};
    Etcd__Request request = ETCD__REQUEST__INIT;
    request.key = gb_rpc_text(watch->prefix);
    request.value = gb_rpc_text(end);
    request.limit = GB_CBENCH_PAGE_KEYS;
    do {
        blocking.call =
            (struct gb_channel_call){.path = gb_cbench_etcd.range.path, .on_message = on_page};
        blocking.more = false;
        if (!run_call(watch->connection, &blocking, &request.base, watch->until_ns,
                      &watch->error)) {
            return;
        }
        request.key = gb_rpc_bytes((struct goblin_slice){blocking.next, sizeof(blocking.next)});
        request.revision = blocking.revision;
    } while (blocking.more);
    request.key = gb_rpc_text(watch->prefix);
    request.limit = blocking.revision + 1;
    request.revision = 0;
    Etcd__WatchRequest creation = ETCD__WATCH_REQUEST__INIT;
    creation.create_request = &request;
    blocking.call = (struct gb_channel_call){
        .path = gb_cbench_etcd.watch.path, .long_lived = true, .on_message = on_watch_message};
    (void)run_call(watch->connection, &blocking, &creation.base, watch->until_ns, &watch->error);
    gb_channel_cancel(&blocking.call);
}

static const struct gb_scale_driver scale_driver = {
    .put_batch = put_batch,
    .is_current = is_current,
    .force_copy = force_copy,
    .backup = backup,
    .sync = sync_prefix,
    .copy_begun_metric = "etcd_network_snapshot_receive_inflights_total",
    .copies_metric = "etcd_network_snapshot_receive_success",
};

const struct gb_cbench_system gb_cbench_etcd = {
    .prepare = prepare,
    .find_leader = find_leader,
    .term = get_term,
    .range = {"/etcdserverpb.KV/Range", encode_range, count_entries},
    .watch = {"/etcdserverpb.Watch/Watch", encode_watch, count_events},
    .scale = &scale_driver,
    .connect = connect_to,
    .submit = submit,
    .poll = poll_channel,
    .close = close_channel,
};
